//! DEBUG POPULATE: creates many keys, for tests.

use base::session::Reads;
use bytes::BytesMut;
use commands::error::{CommandError, CommandResult};
use commands::number::parse_i64;
use node::region::batch::CommandBatch;
use node::services::AdminCall;
use state_machine::framing;
use storage::proto::command::Request;

/// The approximate size of one batch of commands.
const BATCH_BYTES: usize = 256 << 10;

const DEFAULT_PREFIX: &[u8] = b"key";

/// POPULATE count [prefix [size]]: sets `prefix:0`, `prefix:1` and so on to `value:0`, `value:1` and so on, cut or filled up
/// with zeros to `size` bytes; existing keys stay. It uses the log.
pub(super) async fn populate(call: &AdminCall, args: &[&[u8]]) -> CommandResult {
    let count = number(args.first())?;
    let prefix = args.get(1).copied().unwrap_or(DEFAULT_PREFIX);
    let size = args.get(2).map(|size| number(Some(size))).transpose()?;
    let longest = call.shared.store.config.load().proto_max_bulk_len_bytes;
    if size.is_some_and(|size| size > longest) {
        return Err(CommandError::NOT_INTEGER);
    }
    let mut commands = BytesMut::new();
    for at in 0..count {
        let key = [prefix, b":", at.to_string().as_bytes()].concat();
        let mut value = format!("value:{at}").into_bytes();
        if let Some(size) = size.filter(|size| *size > 0) {
            value.resize(size as usize, 0);
        }
        framing::push(&mut commands, &[b"SET", &key, &value, b"NX"]);
        if commands.len() >= BATCH_BYTES {
            propose(call, commands.split()).await?;
        }
    }
    if commands.is_empty() {
        return Ok(());
    }
    propose(call, commands).await
}

fn number(arg: Option<&&[u8]>) -> CommandResult<u64> {
    let number = arg.copied().and_then(parse_i64);
    let number = number.ok_or(CommandError::NOT_INTEGER)?;
    u64::try_from(number)
        .map_err(|_| CommandError::reply("ERR value is out of range, must be positive"))
}

/// Proposes a batch and waits until it is executed.
async fn propose(call: &AdminCall, commands: BytesMut) -> CommandResult {
    let request = Request {
        db: call.db.get().into(),
        protocol: 2,
        commands: commands.freeze(),
        takes_long: true,
        respects_pause: Some(false),
        ..Request::default()
    };
    let response = call
        .shared
        .regions
        .run(&CommandBatch::own(request), Reads::Leader)
        .await?;
    // Each reply is one line. A Region that has failed answers errors for its part.
    let mut lines = response.replies.split(|byte| *byte == b'\n');
    let error = lines.find_map(|line| line.trim_ascii_end().strip_prefix(b"-"));
    error.map_or(Ok(()), |text| Err(CommandError::quoting([text])))
}
