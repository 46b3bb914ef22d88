//! Streams: entries by ascending id, and groups of consumers. The table first; handlers by concern in the files below.

mod add;
mod claim;
pub(super) mod effects;
mod group;
mod info;
mod parse;
mod points;
mod range;
mod read;

use resp::Writer;
use smallvec::SmallVec;
use storage::dataset::Object;
use storage::types::stream::{Entry, Group as ConsumerGroup, StreamId, StreamRef};

use super::conduct::Time;
use super::context::WriteContext;
use super::cost::{self, Cost};
use super::error::{CommandError, CommandResult};
use super::points::key_itself;
use super::spec::{DataCommand, Flags, Group, Keys};
use super::work::Work;

const STREAM: Group = Group::Stream;
const HELP: Flags = Flags::LOADING.with(Flags::STALE);

/// The family.
pub static COMMANDS: &[DataCommand] = &[
    DataCommand::read("xlen", 2, STREAM, Keys::FIRST, range::xlen)
        .selecting(key_itself)
        .fast(),
    DataCommand::read("xrange", -4, STREAM, Keys::FIRST, range::xrange)
        .cost(cost::STREAM_SEARCH)
        .selecting(points::entries),
    DataCommand::read("xrevrange", -4, STREAM, Keys::FIRST, range::xrevrange)
        .cost(cost::STREAM_SEARCH)
        .selecting(points::entries_backwards),
    DataCommand::read("xread", -4, STREAM, Keys::streams_from(1), read::xread)
        .cost(cost::STREAM_SEARCH)
        .selecting(points::read_after)
        .waits(read::FOR_ENTRIES)
        .flags(Flags::MOVABLEKEYS),
    DataCommand::read("xpending", -3, STREAM, Keys::FIRST, claim::xpending)
        .cost(Cost::Of(cost::xpending)),
    DataCommand::container("xinfo", STREAM, XINFO),
    DataCommand::write("xadd", -5, STREAM, Keys::FIRST, add::xadd)
        .brings(super::waiting::one)
        .selecting(points::added)
        .time(Time::LongIf(add::trims))
        .deny_oom()
        .fast(),
    DataCommand::write("xtrim", -4, STREAM, Keys::FIRST, add::xtrim)
        .cost(cost::STREAM_SEARCH)
        .selecting(points::trimmed)
        .probe(add::NOTHING_TO_TRIM),
    DataCommand::write("xdel", -3, STREAM, Keys::FIRST, add::xdel)
        .cost(cost::STREAM_SEARCHES)
        .selecting(points::deleted)
        .fast(),
    DataCommand::write("xsetid", -3, STREAM, Keys::FIRST, add::xsetid)
        .selecting(points::last_entry)
        .deny_oom()
        .fast(),
    DataCommand::write(
        "xreadgroup",
        -7,
        STREAM,
        Keys::streams_from(1),
        read::xreadgroup,
    )
    .cost(cost::STREAM_SEARCH)
    .waits(read::FOR_NEWS)
    .work(Work::Some(read::count_delivered))
    .in_steps(read::each_stream)
    .delivers()
    .time(Time::LongIf(read::may_deliver_many))
    .flags(Flags::MOVABLEKEYS),
    DataCommand::write("xack", -4, STREAM, Keys::FIRST, claim::xack).fast(),
    DataCommand::write("xclaim", -6, STREAM, Keys::FIRST, claim::xclaim)
        .cost(cost::STREAM_SEARCHES)
        .fast(),
    DataCommand::write("xautoclaim", -6, STREAM, Keys::FIRST, claim::xautoclaim)
        .cost(Cost::Of(cost::xautoclaim))
        .work(Work::Some(claim::count_claimed))
        .delivers()
        .time(Time::LongIf(claim::has_count))
        .fast(),
    DataCommand::container("xgroup", STREAM, XGROUP),
];

static XINFO: &[DataCommand] = &[
    DataCommand::read("xinfo|stream", -3, STREAM, Keys::SECOND, info::stream)
        .cost(cost::STREAM_SEARCH),
    DataCommand::read("xinfo|groups", 3, STREAM, Keys::SECOND, info::groups)
        .cost(cost::STREAM_SEARCH),
    DataCommand::read("xinfo|consumers", 4, STREAM, Keys::SECOND, info::consumers),
    DataCommand::free("xinfo|help", 2, STREAM, info::help).flags(HELP),
];

static XGROUP: &[DataCommand] = &[
    DataCommand::write("xgroup|create", -5, STREAM, Keys::SECOND, group::create).deny_oom(),
    DataCommand::write("xgroup|setid", -5, STREAM, Keys::SECOND, group::set_id).ends_waits(),
    DataCommand::write("xgroup|destroy", 4, STREAM, Keys::SECOND, group::destroy)
        .work(Work::Some(group::count_of_group))
        .ends_waits(),
    DataCommand::write(
        "xgroup|createconsumer",
        5,
        STREAM,
        Keys::SECOND,
        group::create_consumer,
    )
    .deny_oom(),
    DataCommand::write(
        "xgroup|delconsumer",
        5,
        STREAM,
        Keys::SECOND,
        group::delete_consumer,
    )
    .work(Work::Some(group::count_of_consumer)),
    DataCommand::free("xgroup|help", 2, STREAM, group::help).flags(HELP),
];

/// The stream that an object is; another type is refused.
fn stream<'o>(object: &'o Object<'_>) -> CommandResult<StreamRef<'o>> {
    object.stream().ok_or(CommandError::WRONG_TYPE)
}

/// Answers what `tell` finds in the stream at `key`; none without one.
fn look<R>(
    ctx: &mut WriteContext<'_, '_>,
    key: &[u8],
    tell: impl FnOnce(StreamRef<'_>) -> R,
) -> CommandResult<Option<R>> {
    match ctx.txn.lookup(key)? {
        Some(object) => Ok(Some(tell(stream(&object)?))),
        None => Ok(None),
    }
}

/// An id as a bulk string.
fn write_id(id: StreamId, out: &mut Writer<'_>) {
    out.bulk(id.to_string().as_bytes());
}

/// An entry: its id, and names and values in turn.
fn write_entry(entry: Entry<'_>, out: &mut Writer<'_>) {
    let mut buffer = itoa::Buffer::new();
    out.array(2);
    write_id(entry.id, out);
    out.array(entry.len * 2);
    for (name, value) in entry.fields() {
        out.bulk(name.bytes(&mut buffer));
        out.bulk(value.bytes(&mut buffer));
    }
}

/// Entries as an array.
fn write_entries<'s>(entries: impl Iterator<Item = Entry<'s>>, out: &mut Writer<'_>) {
    let (start, mut count) = (out.mark(), 0);
    for entry in entries {
        write_entry(entry, out);
        count += 1;
    }
    out.array_since(start, count);
}

/// The refusal of a key or group that is not there.
fn no_group(key: &[u8], group: &[u8]) -> CommandError {
    CommandError::quoting([
        b"NOGROUP No such key '",
        key,
        b"' or consumer group '",
        group,
        b"'",
    ])
}

/// The refusal of a group that is not there, of a key that is.
fn no_group_of_key(key: &[u8], group: &[u8]) -> CommandError {
    CommandError::quoting([
        b"NOGROUP No such consumer group '",
        group,
        b"' for key name '",
        key,
        b"'",
    ])
}

/// How many milliseconds ago a time was; 0 if it is still to come.
fn elapsed_ms(now_ms: u64, at_ms: u64) -> u64 {
    now_ms.saturating_sub(at_ms)
}

/// The consumers of a group that something is pending of.
fn busy_consumers(group: &ConsumerGroup) -> impl Iterator<Item = (&[u8], usize)> {
    let consumers = group.consumers.iter();
    consumers
        .filter(|(_, consumer)| !consumer.pending.is_empty())
        .map(|(name, consumer)| (&name[..], consumer.pending.len()))
}

/// Makes an XADD or XTRIM that Redis has propagated one that clients may send. Redis turns `~` into `=`, and leaves LIMIT standing.
pub fn drop_propagated_limit(args: &mut SmallVec<[&[u8]; 8]>) {
    let is = |at: usize, word: &str| {
        args.get(at)
            .is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
    };
    if !is(0, "XADD") && !is(0, "XTRIM") {
        return;
    }
    let mut at = 2;
    while at + 1 < args.len() {
        match &args[at].to_ascii_uppercase()[..] {
            b"NOMKSTREAM" => at += 1,
            b"MAXLEN" | b"MINID" => at += 2 + usize::from(args[at + 1] == b"="),
            b"LIMIT" => drop(args.drain(at..at + 2)),
            _ => return,
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_option_limit_is_dropped() {
        for (propagated, executed) in [
            ("XTRIM k MINID = 5 limit 9", "XTRIM k MINID = 5"),
            (
                "XADD k MAXLEN = 5 LIMIT 9 1-1 LIMIT 9",
                "XADD k MAXLEN = 5 1-1 LIMIT 9",
            ),
            ("HSET k LIMIT 9", "HSET k LIMIT 9"),
        ] {
            let mut args = propagated.split(' ').map(str::as_bytes).collect();
            super::drop_propagated_limit(&mut args);
            assert_eq!(args.join(&b' '), executed.as_bytes());
        }
    }
}
