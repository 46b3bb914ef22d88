//! Information about a stream: XINFO.
//!
//! The fields that Redis 8 has added come last, unlike in Redis. So programs that read the other fields by position still find them.

use keyspace::types::stream::{Consumer, Group, StreamId, StreamRef};
use resp::Writer;
use storage::level::{Level, REDIS_8};

use super::super::args::Args;
use super::super::context::ReadContext;
use super::super::error::{CommandError, CommandResult};
use super::super::reply::help_lines;
use super::{elapsed_ms, no_group_of_key, stream as of_type, write_entries, write_entry, write_id};
use crate::budget::Budget;

/// The entries and pending entries that XINFO STREAM FULL shows without COUNT.
const DEFAULT_COUNT: usize = 10;

/// XINFO STREAM key [FULL [COUNT count]]
pub(super) fn stream(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let object = ctx.view.lookup(args.bytes()?)?;
    let object = object.ok_or(CommandError::NO_SUCH_KEY)?;
    let stream = of_type(&object)?;
    let count = full(args)?;
    if ctx.defers(object.work(count.unwrap_or(0)) + stream.messages_stored() as u64) {
        return Ok(());
    }
    // Each pending entry repeats the name of its consumer.
    let pending = stream
        .groups()
        .flat_map(|(_, group)| group.pending.values().take(count.unwrap_or(0)));
    Budget::of(&ctx.view).check(pending.map(|it| it.consumer.len()).sum())?;
    let level = ctx.view.dataset().level();
    let skew_ms = ctx.skew_ms();
    let idmp = (level >= REDIS_8).then(|| idmp_fields(stream.at_unix_time(skew_ms)));
    out.map(if count.is_some() { 9 } else { 10 } + idmp.map_or(0, |fields| fields.len()));
    write_number("length", stream.len() as u64, out);
    write_number("radix-tree-keys", stream.nodes() as u64, out);
    write_number("radix-tree-nodes", stream.nodes() as u64 + 1, out);
    write_id(stream.last_id(), out.field("last-generated-id"));
    write_id(stream.max_deleted_id(), out.field("max-deleted-entry-id"));
    write_number("entries-added", stream.entries_added(), out);
    write_id(stream.first_id(), out.field("recorded-first-entry-id"));
    match count {
        Some(count) => write_full(stream, count, level, skew_ms, out),
        None => write_ends(stream, out),
    }
    for (name, number) in idmp.into_iter().flatten() {
        write_number(name, number, out);
    }
    Ok(())
}

/// Writes a field of a map whose value is a number.
fn write_number(name: &str, number: u64, out: &mut Writer<'_>) {
    out.field(name).integer(number as i64);
}

fn idmp_fields(stream: StreamRef<'_>) -> [(&'static str, u64); 6] {
    let (mut producers, mut messages) = (0, 0);
    for (_, remembered) in stream.producers() {
        producers += 1;
        messages += remembered.len() as u64;
    }
    [
        ("idmp-duration", stream.window().duration_s),
        ("idmp-maxsize", stream.window().max_size),
        ("pids-tracked", producers),
        ("iids-tracked", messages),
        ("iids-added", stream.messages_added()),
        ("iids-duplicates", stream.duplicates()),
    ]
}

/// Takes `[FULL [COUNT count]]`. A count of 0 means no limit.
pub(super) fn full(args: &mut Args<'_>) -> CommandResult<Option<usize>> {
    let given = args.all().get(1).copied().unwrap_or_default();
    let refusal = || CommandError::wrong_subcommand("XINFO", given);
    if args.is_empty() {
        return Ok(None);
    }
    if !args.flag("FULL") {
        return Err(refusal());
    }
    match args.remaining() {
        0 => Ok(Some(DEFAULT_COUNT)),
        2 if args.flag("COUNT") => Ok(Some(match usize::try_from(args.int()?) {
            Ok(0) => usize::MAX,
            Ok(count) => count,
            Err(_) => DEFAULT_COUNT,
        })),
        _ => Err(refusal()),
    }
}

fn write_ends(stream: StreamRef<'_>, out: &mut Writer<'_>) {
    write_number("groups", stream.groups().len() as u64, out);
    let all = StreamId::MIN..=StreamId::MAX;
    for (name, entry) in [
        ("first-entry", stream.entries(all.clone()).next()),
        ("last-entry", stream.entries_back(all).next()),
    ] {
        out.bulk(name.as_bytes());
        match entry {
            Some(entry) => write_entry(entry, out),
            None => out.null(),
        }
    }
}

/// Groups store the Region's times, so that idle times never jump. The reply has Unix times.
fn unix_ms(region_ms: u64, skew_ms: u64) -> i64 {
    region_ms.saturating_sub(skew_ms) as i64
}

fn write_full(
    stream: StreamRef<'_>,
    count: usize,
    level: Level,
    skew_ms: u64,
    out: &mut Writer<'_>,
) {
    out.bulk(b"entries");
    write_entries(
        stream.entries(StreamId::MIN..=StreamId::MAX).take(count),
        out,
    );
    out.field("groups").array(stream.groups().len());
    for (name, group) in stream.groups() {
        out.map(7 + usize::from(level >= REDIS_8));
        out.field("name").bulk(name);
        write_id(group.last_id, out.field("last-delivered-id"));
        write_progress(stream, group, level, out);
        write_number("pel-count", group.pending_len() as u64, out);
        out.field("pending").array(group.pending_len().min(count));
        for (&id, pending) in group.pending.iter().take(count) {
            out.array(4);
            write_id(id, out);
            out.bulk(&pending.consumer);
            out.integer(unix_ms(pending.delivered_ms, skew_ms));
            out.integer(pending.count as i64);
        }
        out.field("consumers").array(group.consumers_len());
        for (name, consumer) in &group.consumers {
            write_consumer(name, consumer, group, count, skew_ms, out);
        }
        if level >= REDIS_8 {
            write_number("nacked-count", group.released_len() as u64, out);
        }
    }
}

fn write_progress(stream: StreamRef<'_>, group: &Group, level: Level, out: &mut Writer<'_>) {
    for (name, number) in [
        ("entries-read", group.entries_read),
        ("lag", stream.lag(group, level)),
    ] {
        out.bulk(name.as_bytes());
        match number {
            Some(number) => out.integer(number as i64),
            None => out.null(),
        }
    }
}

fn write_consumer(
    name: &[u8],
    consumer: &Consumer,
    group: &Group,
    count: usize,
    skew_ms: u64,
    out: &mut Writer<'_>,
) {
    out.map(5);
    out.field("name").bulk(name);
    out.field("seen-time")
        .integer(unix_ms(consumer.seen_ms, skew_ms));
    out.field("active-time").integer(
        consumer
            .active_ms
            .map_or(-1, |at_ms| unix_ms(at_ms, skew_ms)),
    );
    write_number("pel-count", consumer.pending_len() as u64, out);
    out.bulk(b"pending");
    let pending = consumer.pending.iter().take(count);
    let (start, mut written) = (out.mark(), 0);
    for (&id, pending) in pending.filter_map(|id| group.pending.get_key_value(id)) {
        out.array(3);
        write_id(id, out);
        out.integer(unix_ms(pending.delivered_ms, skew_ms));
        out.integer(pending.count as i64);
        written += 1;
    }
    out.array_since(start, written);
}

/// XINFO GROUPS key
pub(super) fn groups(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let object = ctx.view.lookup(args.bytes()?)?;
    let object = object.ok_or(CommandError::NO_SUCH_KEY)?;
    let stream = of_type(&object)?;
    out.array(stream.groups().len());
    for (name, group) in stream.groups() {
        out.map(6);
        out.field("name").bulk(name);
        write_number("consumers", group.consumers_len() as u64, out);
        write_number("pending", group.pending_len() as u64, out);
        write_id(group.last_id, out.field("last-delivered-id"));
        write_progress(stream, group, ctx.view.dataset().level(), out);
    }
    Ok(())
}

/// XINFO CONSUMERS key group
pub(super) fn consumers(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, name) = (args.bytes()?, args.bytes()?);
    let object = ctx.view.lookup(key)?;
    let object = object.ok_or(CommandError::NO_SUCH_KEY)?;
    let group = of_type(&object)?.group(name);
    let group = group.ok_or_else(|| no_group_of_key(key, name))?;
    let now_ms = ctx.view.now_ms();
    out.array(group.consumers_len());
    for (name, consumer) in &group.consumers {
        out.map(4);
        out.field("name").bulk(name);
        write_number("pending", consumer.pending_len() as u64, out);
        write_number("idle", elapsed_ms(now_ms, consumer.seen_ms), out);
        let inactive = consumer.active_ms.map(|at_ms| elapsed_ms(now_ms, at_ms));
        out.field("inactive")
            .integer(inactive.map_or(-1, |ms| ms as i64));
    }
    Ok(())
}

/// XINFO HELP
pub(super) fn help(
    _: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    args.finish()?;
    let subcommands = [
        ("CONSUMERS <key> <group>", "Show the consumers of a group."),
        ("GROUPS <key>", "Show the groups of a stream."),
        (
            "STREAM <key> [FULL [COUNT <count>]]",
            "Show what a stream is made of.",
        ),
    ];
    help_lines("XINFO", &subcommands, out);
    Ok(())
}
