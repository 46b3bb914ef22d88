//! How values are stored and used: OBJECT and MEMORY.

use keyspace::dataset::Object;
use keyspace::types::{Encoding, parse_int};
use resp::Writer;
use storage::level::REDIS_8;

use crate::args::Args;
use crate::context::ReadContext;
use crate::error::{CommandError, CommandResult};
use crate::reply::help_lines;

/// Redis 7 shares one object for each of these integers, and reports that its references are too many to count.
const SHARED_INTEGERS: std::ops::Range<i64> = 0..10_000;

const NO_FREQUENCY: CommandError = CommandError::Reply(std::borrow::Cow::Borrowed(
    b"ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between \
policies at runtime LRU and LFU data will take some time to adjust.",
));
const NO_IDLE_TIME: CommandError = CommandError::Reply(std::borrow::Cow::Borrowed(
    b"ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that when switching between policies at \
runtime LRU and LFU data will take some time to adjust.",
));

/// Replies with `write`, or null for a missing key. Does not count as an access of the key.
fn about(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
    write: fn(&Object<'_>, &mut Writer<'_>),
) -> CommandResult {
    match ctx.view.peek(args.bytes()?)? {
        Some(object) => write(&object, out),
        None => out.null(),
    }
    Ok(())
}

/// Replies with a value's access frequency or idle time. Redis tracks only one of the two at a time.
fn about_use(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
    how_often: bool,
    number: fn(&Object<'_>) -> i64,
) -> CommandResult {
    let Some(object) = ctx.view.peek(args.bytes()?)? else {
        out.null();
        return Ok(());
    };
    match (how_often, ctx.view.eviction_policy().is_lfu()) {
        // Replicas count accesses differently, and a script could store the count.
        (true, false) if ctx.in_script => Err(NO_FREQUENCY),
        (false, true) => Err(NO_IDLE_TIME),
        _ => {
            out.integer(number(&object));
            Ok(())
        }
    }
}

/// OBJECT ENCODING key
pub(super) fn encoding(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    about(ctx, args, out, |object, out| {
        out.bulk(object.kind().encoding_name(object.encoding()).as_bytes())
    })
}

/// OBJECT FREQ key: with any policy, so that `redis-cli --hotkeys` always works.
pub(super) fn freq(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    about_use(ctx, args, out, true, |object| object.freq().into())
}

/// OBJECT IDLETIME key: refused under an LFU policy.
pub(super) fn idletime(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    about_use(ctx, args, out, false, |object| {
        (object.idle_ms() / 1000) as i64
    })
}

/// OBJECT REFCOUNT key: no value is shared, here as in Redis 8.
pub(super) fn refcount(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    if ctx.may_answer_as(REDIS_8) {
        return about(ctx, args, out, |_, out| out.integer(1));
    }
    about(ctx, args, out, |object, out| {
        out.integer(references_in_redis_7(object))
    })
}

fn references_in_redis_7(object: &Object<'_>) -> i64 {
    let integer = object
        .string()
        .filter(|_| object.encoding() == Encoding::Int)
        .and_then(|text| parse_int(&text));
    if integer.is_some_and(|integer| SHARED_INTEGERS.contains(&integer)) {
        i32::MAX.into()
    } else {
        1
    }
}

/// MEMORY USAGE key [SAMPLES count]: it reads no elements, so the number of samples makes no difference.
pub(super) fn memory_usage(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    while !args.is_empty() {
        if !args.flag("SAMPLES") || args.is_empty() || args.int()? < 0 {
            return Err(CommandError::SYNTAX);
        }
    }
    match ctx.view.memory_usage(key)? {
        Some(bytes) => out.integer(bytes as i64),
        None => out.null(),
    }
    Ok(())
}

/// OBJECT HELP
pub(super) fn object_help(
    _: &ReadContext<'_>,
    _: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    const SUBCOMMANDS: &[(&str, &str)] = &[
        (
            "ENCODING <key>",
            "The internal representation of the value.",
        ),
        (
            "FREQ <key>",
            "How often the key is used, on a logarithmic scale from 0 to 255.",
        ),
        ("IDLETIME <key>", "Seconds since the key was last used."),
        ("REFCOUNT <key>", "Number of references to the value."),
    ];
    help_lines("OBJECT", SUBCOMMANDS, out);
    Ok(())
}

/// MEMORY HELP
pub(super) fn memory_help(
    _: &ReadContext<'_>,
    _: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    const ALL: &[(&str, &str)] = &[
        (
            "DOCTOR",
            "What is wrong with the memory of this node, and what to do.",
        ),
        ("MALLOC-STATS", "The statistics of the allocator."),
        ("PURGE", "Give free memory back to the system."),
        ("STATS", "What the memory of this node is used for."),
        (
            "USAGE <key> [SAMPLES <count>]",
            "Bytes of memory that the key and its value take.",
        ),
    ];
    help_lines("MEMORY", ALL, out);
    Ok(())
}
