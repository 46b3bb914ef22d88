//! The subcommands of DEBUG that read data. DEBUG itself is an admin command, which calls them.

use keyspace::dataset::Object;
use keyspace::rdb;
use keyspace::types::ValueDigest;
use resp::Writer;
use sha2::{Digest, Sha256};

use crate::args::Args;
use crate::context::ReadContext;
use crate::error::{CommandError, CommandResult};
use crate::spec::{DataCommand, DataHandler, Group};

/// Rows named `debug|…`; not in the table of data commands.
pub static DEBUG: &[DataCommand] = &[
    DataCommand::new("debug|object", 3, Group::Server, DataHandler::Read(object)),
    DataCommand::new(
        "debug|digest-value",
        -2,
        Group::Server,
        DataHandler::Read(digest_value),
    ),
];

/// DEBUG OBJECT key: in Redis's form, but without revealing a memory address.
fn object(ctx: &ReadContext<'_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let object = ctx
        .view
        .peek(args.bytes()?)?
        .ok_or(CommandError::NO_SUCH_KEY)?;
    let encoding = object.kind().encoding_name(object.encoding());
    let serialized = rdb::encoded_bytes(&object);
    let idle_seconds = object.idle_ms() / 1000;
    let used_at = (ctx.view.now_ms() / 1000).saturating_sub(idle_seconds) & 0xff_ffff;
    out.simple(&format!(
        "Value at:0x0 refcount:1 encoding:{encoding} serializedlength:{serialized} lru:{used_at} \
         lru_seconds_idle:{idle_seconds}"
    ));
    Ok(())
}

/// DEBUG DIGEST-VALUE key [key ...]: the digest depends on the value and on whether the key has an expiry, but not on the encoding. The
/// digest of a missing key is zero.
fn digest_value(ctx: &ReadContext<'_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let keys = args.rest();
    out.array(keys.len());
    for key in keys {
        let digest = ctx
            .view
            .peek(key)?
            .map_or_else(ValueDigest::default, |object| digest(&object));
        out.simple(&hex::encode(digest));
    }
    Ok(())
}

fn digest(object: &Object<'_>) -> ValueDigest {
    let expires = u8::from(object.expire_at_ms().is_some());
    let content = object.value_digest(digest_of);
    digest_of(&[&[object.kind() as u8, expires], &content])
}

/// The digest of several byte strings. It also depends on where each of them ends.
fn digest_of(chunks: &[&[u8]]) -> ValueDigest {
    let mut hash = Sha256::new();
    for chunk in chunks {
        hash.update((chunk.len() as u64).to_le_bytes());
        hash.update(chunk);
    }
    let hash = hash.finalize();
    std::array::from_fn(|at| hash[at])
}
