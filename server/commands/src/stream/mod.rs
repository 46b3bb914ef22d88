//! Streams: entries by ascending id, and consumer groups. The table is here, the handlers in the modules below.

mod add;
mod cap;
mod claim;
mod costs;
mod delete;
pub(crate) mod delivery;
mod docs;
mod effects;
mod group;
mod idmp;
mod info;
mod limits;
pub(crate) mod needs;
mod parse;
mod range;
mod read;
mod release;

use keyspace::dataset::Object;
use keyspace::types::stream::{Entry, Group as ConsumerGroup, StreamId, StreamRef};
use resp::Writer;
use storage::level::{Level, REDIS_8};

use super::context::WriteContext;
use super::cost::{self, Cost};
use super::effects::rules;
use super::error::{CommandError, CommandResult};
use super::key_specs::{DELETE, INSERT, INSPECT, KeySpec, READ, TAKE, UPDATE};
use super::needs::key_itself;
use super::spec::{DataCommand, Flags, Group};
use super::traits::{Time, UnixTime};
use super::work::Work;

const STREAM: Group = Group::Stream;
const HELP: Flags = Flags::LOADING.with(Flags::STALE);
const UPDATE_AND_DELETE: KeySpec = KeySpec::new(&["RW", "update", "delete"]);

/// The delivery count that XNACK FATAL sets. It grows no further.
const MOST_DELIVERIES: u64 = i64::MAX as u64;

/// The stream commands.
pub static COMMANDS: &[DataCommand] = &[
    DataCommand::read(docs::XLEN, 2, STREAM, &[INSPECT], range::xlen)
        .selecting(key_itself)
        .fast(),
    DataCommand::read(docs::XRANGE, -4, STREAM, &[READ], range::xrange)
        .cost(cost::STREAM_SEARCH)
        .selecting(needs::entries),
    DataCommand::read(docs::XREVRANGE, -4, STREAM, &[READ], range::xrevrange)
        .cost(cost::STREAM_SEARCH)
        .selecting(needs::entries_backwards),
    DataCommand::read(docs::XREAD, -4, STREAM, read::KEYS, read::xread)
        .cost(cost::STREAM_SEARCH)
        .selecting(needs::read_after)
        .waits(read::FOR_ENTRIES),
    DataCommand::read(docs::XPENDING, -3, STREAM, &[READ], claim::xpending)
        .selecting(needs::listed)
        .cost(Cost::Of(cost::xpending)),
    DataCommand::container(docs::XINFO, STREAM, XINFO),
    DataCommand::write(docs::XADD, -5, STREAM, &[UPDATE], add::xadd)
        .effects(effects::added)
        .cost(Cost::Of(costs::trim::<true>))
        .brings(super::waiting::one)
        .selecting(needs::added)
        .time(Time::LongIf(add::trims))
        .deny_oom()
        .fast(),
    DataCommand::write(docs::XTRIM, -4, STREAM, &[DELETE], add::xtrim)
        .effects(effects::trimmed)
        .cost(Cost::Of(costs::trim::<false>))
        .selecting(needs::trimmed)
        .probe(add::NOTHING_TO_TRIM),
    DataCommand::write(docs::XDEL, -3, STREAM, &[DELETE], delete::xdel)
        .effects(rules::same)
        .cost(cost::STREAM_SEARCHES)
        .selecting(needs::deleted)
        .fast(),
    DataCommand::write(docs::XDELEX, -5, STREAM, &[DELETE], delete::xdelex)
        .effects(effects::deleted)
        .cost(cost::STREAM_SEARCHES)
        .selecting(needs::deleted_with_references)
        .since(REDIS_8)
        .fast(),
    DataCommand::write(
        docs::XACKDEL,
        -6,
        STREAM,
        &[UPDATE_AND_DELETE],
        delete::xackdel,
    )
    .effects(effects::acknowledged_and_deleted)
    .selecting(needs::acknowledged_and_deleted)
    .cost(cost::STREAM_SEARCHES)
    .since(REDIS_8)
    .fast(),
    DataCommand::write(docs::XCFGSET, -2, STREAM, &[UPDATE], idmp::xcfgset)
        .effects(effects::same_alone)
        .selecting(needs::messages)
        .time(Time::Long)
        .since(REDIS_8)
        .fast(),
    DataCommand::write(docs::XIDMPRECORD, 5, STREAM, &[UPDATE], idmp::xidmprecord)
        .effects(effects::same_alone)
        .cost(cost::STREAM_SEARCH)
        .selecting(needs::recorded)
        .since(REDIS_8)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::XSETID, -3, STREAM, &[UPDATE], add::xsetid)
        .effects(effects::id_set)
        .selecting(needs::last_entry)
        .deny_oom()
        .fast(),
    DataCommand::write(
        docs::XREADGROUP,
        -7,
        STREAM,
        read::KEYS_OF_GROUP,
        read::xreadgroup,
    )
    .effects(effects::delivered)
    .selecting(needs::delivered)
    .cost(Cost::Of(costs::xreadgroup))
    .waits(read::FOR_NEW_ENTRIES)
    .work(Work::Some(read::count_delivered))
    .in_steps(read::each_stream)
    .delivers()
    .time(Time::LongIf(read::may_deliver_many)),
    DataCommand::write(docs::XACK, -4, STREAM, &[UPDATE], claim::xack)
        .effects(rules::same)
        .selecting(needs::acknowledged)
        .fast(),
    DataCommand::write(docs::XNACK, -7, STREAM, &[UPDATE], release::xnack)
        .effects(effects::same_alone)
        .selecting(needs::released)
        .cost(cost::STREAM_SEARCHES)
        .ends_waits()
        .since(REDIS_8)
        .fast(),
    DataCommand::write(docs::XCLAIM, -6, STREAM, &[UPDATE], claim::xclaim)
        .effects(effects::claimed)
        .selecting(needs::claimed)
        .cost(cost::STREAM_SEARCHES)
        .fast()
        .unix_time(&UnixTime::Option(5, &[("TIME", 1, "TIME")])),
    DataCommand::write(docs::XAUTOCLAIM, -6, STREAM, &[TAKE], claim::xautoclaim)
        .effects(effects::claimed_idle)
        .selecting(needs::auto_claimed)
        .cost(Cost::Of(cost::xautoclaim))
        .work(Work::Some(claim::count_claimed))
        .delivers()
        .time(Time::LongIf(claim::has_count))
        .fast(),
    DataCommand::container(docs::XGROUP, STREAM, XGROUP),
];

static XINFO: &[DataCommand] = &[
    DataCommand::read(docs::XINFO_STREAM, -3, STREAM, &[READ.at(2)], info::stream)
        .selecting(needs::described)
        .cost(Cost::Of(costs::xinfo_stream)),
    DataCommand::read(docs::XINFO_GROUPS, 3, STREAM, &[READ.at(2)], info::groups)
        .selecting(needs::groups)
        .cost(cost::STREAM_SEARCH),
    DataCommand::read(
        docs::XINFO_CONSUMERS,
        4,
        STREAM,
        &[READ.at(2)],
        info::consumers,
    )
    .selecting(needs::consumers),
    DataCommand::free(docs::XINFO_HELP, 2, STREAM, info::help).flags(HELP),
];

static XGROUP: &[DataCommand] = &[
    DataCommand::write(
        docs::XGROUP_CREATE,
        -5,
        STREAM,
        &[INSERT.at(2)],
        group::create,
    )
    .effects(rules::same)
    .selecting(needs::group)
    .deny_oom(),
    DataCommand::write(
        docs::XGROUP_SETID,
        -5,
        STREAM,
        &[UPDATE.at(2)],
        group::set_id,
    )
    .effects(rules::same)
    .selecting(needs::group)
    .ends_waits(),
    DataCommand::write(
        docs::XGROUP_DESTROY,
        4,
        STREAM,
        &[DELETE.at(2)],
        group::destroy,
    )
    .effects(rules::same)
    .selecting(needs::group)
    .work(Work::Some(group::count_of_group))
    .ends_waits(),
    DataCommand::write(
        docs::XGROUP_CREATECONSUMER,
        5,
        STREAM,
        &[INSERT.at(2)],
        group::create_consumer,
    )
    .effects(rules::same)
    .selecting(needs::consumer)
    .deny_oom(),
    DataCommand::write(
        docs::XGROUP_DELCONSUMER,
        5,
        STREAM,
        &[DELETE.at(2)],
        group::delete_consumer,
    )
    .effects(rules::same)
    .selecting(needs::deleted_consumer)
    .work(Work::Some(group::count_of_consumer)),
    DataCommand::free(docs::XGROUP_HELP, 2, STREAM, group::help).flags(HELP),
];

/// Returns the object as a stream. Refuses another type.
fn stream<'o>(object: &'o Object<'_>) -> CommandResult<StreamRef<'o>> {
    object.stream().ok_or(CommandError::WRONG_TYPE)
}

/// Calls `read` with the stream at `key`, and returns its result. `None` if the key does not exist.
fn look<R>(
    ctx: &mut WriteContext<'_, '_>,
    key: &[u8],
    read: impl FnOnce(StreamRef<'_>) -> R,
) -> CommandResult<Option<R>> {
    let skew_ms = ctx.txn.skew_ms();
    match ctx.txn.lookup(key)? {
        Some(object) => Ok(Some(read(stream(&object)?.at_unix_time(skew_ms)))),
        None => Ok(None),
    }
}

/// Whether the command comes from a primary or an append-only file. Expiry is suspended only for such commands.
fn is_replayed(ctx: &WriteContext<'_, '_>) -> bool {
    ctx.txn.suspends_expiry()
}

/// The delivery count after one more delivery.
fn one_more(count: u64, level: Level) -> u64 {
    count.wrapping_add(u64::from(count != MOST_DELIVERIES || level < REDIS_8))
}

/// An id as a bulk string.
fn write_id(id: StreamId, out: &mut Writer<'_>) {
    out.bulk(id.to_string().as_bytes());
}

/// Writes an entry: its id, then alternating field names and values.
fn write_entry(entry: Entry<'_>, out: &mut Writer<'_>) {
    out.array(2);
    write_id_and_fields(entry, out);
}

fn write_id_and_fields(entry: Entry<'_>, out: &mut Writer<'_>) {
    let mut buffer = itoa::Buffer::new();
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

/// The error for a missing key or group.
fn no_group(key: &[u8], group: &[u8]) -> CommandError {
    CommandError::quoting([
        b"NOGROUP No such key '",
        key,
        b"' or consumer group '",
        group,
        b"'",
    ])
}

/// The error for a missing group of an existing key.
fn no_group_of_key(key: &[u8], group: &[u8]) -> CommandError {
    CommandError::quoting([
        b"NOGROUP No such consumer group '",
        group,
        b"' for key name '",
        key,
        b"'",
    ])
}

/// The milliseconds since `at_ms`; 0 if that is in the future.
fn elapsed_ms(now_ms: u64, at_ms: u64) -> u64 {
    now_ms.saturating_sub(at_ms)
}

/// The consumers of a group that have pending entries.
fn busy_consumers(group: &ConsumerGroup) -> impl Iterator<Item = (&[u8], usize)> {
    let consumers = group.consumers.iter();
    consumers
        .filter(|(_, consumer)| consumer.pending_len() > 0)
        .map(|(name, consumer)| (&name[..], consumer.pending_len()))
}

/// Makes an XADD or XTRIM that Redis has propagated valid for clients. Redis turns `~` into `=`, but keeps LIMIT.
pub fn drop_propagated_limit(args: &mut resp::Arguments<'_>) {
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
            b"NOMKSTREAM" | b"KEEPREF" | b"DELREF" | b"ACKED" => at += 1,
            b"IDMPAUTO" => at += 2,
            b"IDMP" => at += 3,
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
            (
                "XADD k ACKED IDMP limit 1 MAXLEN = 5 LIMIT 9 1-1 f v",
                "XADD k ACKED IDMP limit 1 MAXLEN = 5 1-1 f v",
            ),
            ("HSET k LIMIT 9", "HSET k LIMIT 9"),
        ] {
            let mut args = propagated.split(' ').map(str::as_bytes).collect();
            super::drop_propagated_limit(&mut args);
            assert_eq!(args.join(&b' '), executed.as_bytes());
        }
    }
}
