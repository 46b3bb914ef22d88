//! DEBUG: for developers and tests. Closed unless `enable-debug-command` opens it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use base::config::kind::memory_bytes;
use base::config::settings::DebugAccess;
use bytes::BytesMut;
use commands::args::{Args, is_one_of};
use commands::context::ReadContext;
use commands::error::{CommandError, CommandResult};
use commands::key::DEBUG as OF_DATA;
use commands::number::parse_i64;
use commands::spec::{DataCommand, DataHandler, Flags};
use keyspace::skew::ClockSkew;
use node::services::{AdminCall, AdminCommand};
use resp::{Protocol, Writer};
use storage::shard::slot_of;

use super::answer::{self, encode, try_encode};
use super::settle::Whole;
use super::{ANY_TIME, populate, row, settle};

/// Longest DEBUG SLEEP, so that no number of seconds overflows.
const MAX_SLEEP_SECONDS: f64 = 86_400.0;

/// The DEBUG command.
pub static COMMANDS: &[AdminCommand] = &[row("debug", -2, |call| Box::pin(debug(call)))
    .flags(ANY_TIME.with(Flags::ADMIN).with(Flags::NOSCRIPT))];

/// DEBUG subcommand [argument ...]
async fn debug(call: AdminCall) -> CommandResult<BytesMut> {
    if !is_allowed(&call) {
        return Err(CommandError::reply(
            "ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", you can run it \
             from a local connection, otherwise you need to set this option in the configuration file, and then \
             restart the server.",
        ));
    }
    let args = call.slices();
    let name = args[1].to_ascii_lowercase();
    match (name.as_slice(), &args[2..]) {
        (b"sleep", [seconds]) => sleep(&call, seconds).await,
        (b"set-active-expire", [enabled]) => set_active_expire(&call, enabled),
        (b"log", [message]) => {
            tracing::warn!("DEBUG LOG: {}", String::from_utf8_lossy(message));
            answer::ok(&call)
        }
        (b"quicklist-packed-threshold", [size]) => packed_threshold(&call, size),
        (b"protocol", [kind]) => try_encode(&call, |out| protocol(kind, out)),
        (b"reload", options) => reload(&call, options).await,
        (b"loadaof", []) => reload(&call, &[]).await,
        (b"populate", args @ ([_] | [_, _] | [_, _, _])) => {
            populate::populate(&call, args).await?;
            answer::ok(&call)
        }
        (b"error", [text]) => Err(CommandError::quoting([text])),
        (b"digest", []) => digest(&call).await,
        (b"help", []) => encode(&call, help),
        (name, _) => match of_data(name, args.len()) {
            Some(command) => read(&call, command).await,
            None => Err(CommandError::wrong_subcommand("DEBUG", args[1])),
        },
    }
}

fn is_allowed(call: &AdminCall) -> bool {
    match call.shared.store.config.load().enable_debug_command {
        DebugAccess::No => false,
        DebugAccess::Local => call.is_local,
        DebugAccess::Yes => true,
    }
}

/// DEBUG SLEEP seconds: holds up this connection, and no other.
async fn sleep(call: &AdminCall, seconds: &[u8]) -> CommandResult<BytesMut> {
    // Redis reads what is not a number as 0.
    let seconds = std::str::from_utf8(seconds)
        .ok()
        .and_then(|text| text.parse::<f64>().ok())
        .filter(|seconds| seconds.is_finite())
        .unwrap_or(0.0);
    tokio::time::sleep(Duration::from_secs_f64(
        seconds.clamp(0.0, MAX_SLEEP_SECONDS),
    ))
    .await;
    answer::ok(call)
}

/// DEBUG SET-ACTIVE-EXPIRE 0|1: whether this node, while it leads, removes expired keys on its own.
fn set_active_expire(call: &AdminCall, enabled: &[u8]) -> CommandResult<BytesMut> {
    let enabled = parse_i64(enabled).unwrap_or(0) != 0;
    call.shared
        .store
        .active_expire
        .store(enabled, Ordering::Relaxed);
    answer::ok(call)
}

/// DEBUG QUICKLIST-PACKED-THRESHOLD size: in Redis, the size from which a list element gets a list node of its own. Here every element
/// larger than a list node gets one, on all replicas alike. So the size is only validated.
fn packed_threshold(call: &AdminCall, size: &[u8]) -> CommandResult<BytesMut> {
    const MOST_BYTES: u64 = (4 << 30) - (1 << 20);
    let size = std::str::from_utf8(size).ok().and_then(memory_bytes);
    if size.is_none_or(|size| size > MOST_BYTES) {
        return Err(CommandError::reply(
            "ERR argument must be a memory value bigger than 1 and smaller than 4gb",
        ));
    }
    answer::ok(call)
}

/// DEBUG RELOAD [MERGE] [NOFLUSH] [NOSAVE], DEBUG LOADAOF: writes a checkpoint and drops the data from memory, so the next reads come from
/// disk. With NOSAVE there is no checkpoint, and data that is only in memory stays there: no acknowledged write is lost. MERGE and NOFLUSH
/// have no effect, because the reloaded data is all the data.
async fn reload(call: &AdminCall, options: &[&[u8]]) -> CommandResult<BytesMut> {
    let known = |option: &&[u8]| is_one_of(option, &["MERGE", "NOFLUSH", "NOSAVE"]);
    if !options.iter().all(known) {
        return Err(CommandError::reply(
            "ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.",
        ));
    }
    call.shared.regions.catch_up().await?;
    if !options.iter().any(|option| is_one_of(option, &["NOSAVE"])) {
        settle::checkpoint(&call.shared).await?;
    }
    let mut dropped = 0;
    for region in call.shared.regions.each() {
        dropped += region.tune(|dataset| dataset.drop_all_clean())?;
    }
    tracing::info!("DEBUG RELOAD: {dropped} objects dropped from memory");
    answer::ok(call)
}

/// DEBUG DIGEST: a digest of all databases; equal on nodes at the same log index.
async fn digest(call: &AdminCall) -> CommandResult<BytesMut> {
    let digest = Whole::read(&call.shared, |whole| whole.digest()).await?;
    encode(call, |out| out.simple(&format!("{digest:040x}")))
}

/// Finds a subcommand that reads data.
fn of_data(name: &[u8], argc: usize) -> Option<&'static DataCommand> {
    OF_DATA
        .iter()
        .find(|row| row.spec.last_name().as_bytes() == name && row.spec.accepts(argc))
}

async fn read(call: &AdminCall, command: &'static DataCommand) -> CommandResult<BytesMut> {
    let DataHandler::Read(handler) = command.handler else {
        return Err(CommandError::reply("ERR DEBUG does not write"));
    };
    let (store, args) = (&call.shared.store, call.slices());
    let of_key = async |args: &[&[u8]]| {
        let key = args.get(2).copied().unwrap_or_default();
        Whole::read_slot(&call.shared, slot_of(key), |dataset| {
            let view = dataset.view(call.db, store.time.now_ms());
            let context = ReadContext::new(view, store.random(), ClockSkew::default());
            try_encode(call, |out| {
                handler(&context, &mut Args::of_subcommand(args), out)
            })
        })
        .await
    };
    if command.spec.last_name() != "digest-value" {
        return of_key(&args).await;
    }
    // Its keys may lie in several Regions.
    let mut replies = Vec::new();
    for key in &args[2..] {
        replies.push(of_key(&[args[0], args[1], key]).await?);
    }
    encode(call, |out| {
        out.array(replies.len());
        for reply in &replies {
            out.raw(reply.strip_prefix(b"*1\r\n").unwrap_or(reply));
        }
    })
}

/// DEBUG PROTOCOL kind: a reply of each kind, for tests of clients.
fn protocol(kind: &[u8], out: &mut Writer<'_>) -> CommandResult {
    match kind.to_ascii_lowercase().as_slice() {
        b"string" => out.bulk(b"Hello World"),
        b"integer" => out.integer(12345),
        b"double" => out.double(3.5),
        b"null" => out.null(),
        b"array" => {
            out.array(3);
            (0..3).for_each(|number| out.integer(number));
        }
        b"set" => {
            out.set(3);
            (0..3).for_each(|number| out.integer(number));
        }
        b"map" => {
            out.map(3);
            for number in 0..3 {
                out.integer(number);
                out.boolean(number == 1);
            }
        }
        b"attrib" => {
            if out.attribute(1) {
                out.bulk(b"key-popularity");
                out.array(2);
                out.bulk(b"key:123");
                out.integer(90);
            }
            out.bulk(b"Some real reply following the attribute");
        }
        b"push" if out.protocol() == Protocol::Resp2 => {
            return Err(CommandError::reply(
                "ERR RESP2 is not supported by this command",
            ));
        }
        b"push" => {
            out.push(2);
            out.bulk(b"server-cpu-usage");
            out.integer(42);
            out.bulk(b"Some real reply following the push reply");
        }
        b"verbatim" => out.verbatim("txt", b"This is a verbatim\nstring"),
        b"true" => out.boolean(true),
        b"false" => out.boolean(false),
        b"bignum" => out.big_number("1234567999999999999999999999999999999"),
        _ => {
            return Err(CommandError::reply(
                "ERR Wrong protocol type name. Please use one of the following: \
                 string|integer|double|bignum|null|array|set|map|attrib|push|verbatim|true|false",
            ));
        }
    }
    Ok(())
}

fn help(out: &mut Writer<'_>) {
    const LINES: &[(&str, &str)] = &[
        (
            "DIGEST",
            "Digest of all data; equal on nodes that have applied the same log entries.",
        ),
        ("DIGEST-VALUE <key> [<key> ...]", "Digests of values."),
        ("ERROR <text>", "Answer with this error."),
        ("LOADAOF", "As RELOAD."),
        ("LOG <message>", "Write a message to the log."),
        ("OBJECT <key>", "Describe the value of a key."),
        (
            "POPULATE <count> [<prefix> [<size>]]",
            "Create <count> keys with values of this size. Existing keys are kept.",
        ),
        ("PROTOCOL <kind>", "Answer with a reply of this kind."),
        (
            "QUICKLIST-PACKED-THRESHOLD <size>",
            "Accepted for Redis's tests; changes nothing.",
        ),
        (
            "RELOAD [MERGE] [NOFLUSH] [NOSAVE]",
            "Write a checkpoint (not with NOSAVE), drop from memory what is on disk and read it again.",
        ),
        (
            "SET-ACTIVE-EXPIRE <0|1>",
            "Turn the background deletion of expired keys off or on.",
        ),
        ("SLEEP <seconds>", "Block this connection for that time."),
    ];
    answer::help("DEBUG", LINES, out);
}
