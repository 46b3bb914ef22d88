//! Sorted sets: members with scores, in order of scores and then of their bytes. The table first; handlers by concern in the
//! files below.

pub(super) mod add;
mod algebra;
mod blocking;
mod bounds;
mod draw;
mod member;
mod points;
mod pop;
mod query;
mod range;
mod remove;

use resp::{Protocol, Writer};
use storage::dataset::{Object, Taken};
use storage::level::WAITS;
use storage::types::{Item, SortedSetRef};

use super::args;
use super::conduct::Time;
use super::context::WriteContext;
use super::cost::{self, Cost};
use super::error::{CommandError, CommandResult};
use super::points::{
    all_members, key_itself, member_behind_number, one_member, shown_at_random, walked,
};
use super::spec::{DataCommand, Flags, Group, Keys};
use super::unchanged;
use super::work::{self, Work};

const ZSET: Group = Group::SortedSet;
/// Destination, number of keys, keys.
const STORED: Keys = Keys::FIRST.and_counted_at(2);
const COUNTED: Keys = Keys::counted_at(1);

/// The family.
pub static COMMANDS: &[DataCommand] = &[
    DataCommand::read("zcard", 2, ZSET, Keys::FIRST, member::zcard)
        .selecting(key_itself)
        .fast(),
    DataCommand::read("zscore", 3, ZSET, Keys::FIRST, member::zscore)
        .selecting(one_member)
        .fast(),
    DataCommand::read("zmscore", -3, ZSET, Keys::FIRST, member::zmscore)
        .selecting(all_members)
        .fast(),
    DataCommand::read("zrank", -3, ZSET, Keys::FIRST, member::zrank)
        .selecting(points::rank)
        .fast(),
    DataCommand::read("zrevrank", -3, ZSET, Keys::FIRST, member::zrevrank)
        .selecting(points::rank)
        .fast(),
    DataCommand::read("zcount", 4, ZSET, Keys::FIRST, member::zcount)
        .selecting(points::counted_scores)
        .fast(),
    DataCommand::read("zlexcount", 4, ZSET, Keys::FIRST, member::zlexcount)
        .selecting(points::counted_members)
        .fast(),
    DataCommand::read("zscan", -3, ZSET, Keys::FIRST, member::zscan)
        .cost(Cost::Of(cost::element_scan))
        .selecting(walked),
    DataCommand::read("zrandmember", -2, ZSET, Keys::FIRST, draw::zrandmember)
        .selecting(shown_at_random),
    DataCommand::read("zrange", -4, ZSET, Keys::FIRST, range::zrange).selecting(points::range),
    DataCommand::read("zrangebyscore", -4, ZSET, Keys::FIRST, range::zrangebyscore)
        .selecting(points::by_score),
    DataCommand::read("zrangebylex", -4, ZSET, Keys::FIRST, range::zrangebylex)
        .selecting(points::by_member),
    DataCommand::read("zrevrange", -4, ZSET, Keys::FIRST, range::zrevrange)
        .selecting(points::range_backwards),
    DataCommand::read(
        "zrevrangebyscore",
        -4,
        ZSET,
        Keys::FIRST,
        range::zrevrangebyscore,
    )
    .selecting(points::by_score_backwards),
    DataCommand::read(
        "zrevrangebylex",
        -4,
        ZSET,
        Keys::FIRST,
        range::zrevrangebylex,
    )
    .selecting(points::by_member_backwards),
    DataCommand::read("zunion", -3, ZSET, COUNTED, algebra::zunion)
        .cost(Cost::Combines(Work::All))
        .flags(Flags::MOVABLEKEYS),
    DataCommand::read("zinter", -3, ZSET, COUNTED, algebra::zinter)
        .cost(Cost::Combines(Work::Smallest))
        .flags(Flags::MOVABLEKEYS),
    DataCommand::read("zintercard", -3, ZSET, COUNTED, algebra::zintercard)
        .cost(Cost::Combines(Work::Smallest))
        .flags(Flags::MOVABLEKEYS),
    DataCommand::read("zdiff", -3, ZSET, COUNTED, algebra::zdiff)
        .cost(Cost::Combines(Work::First))
        .flags(Flags::MOVABLEKEYS),
    DataCommand::write("zadd", -4, ZSET, Keys::FIRST, add::zadd)
        .brings(add::count_members)
        .selecting(points::added)
        .probe(unchanged::ALL_SCORES)
        .deny_oom()
        .fast(),
    DataCommand::write("zincrby", 4, ZSET, Keys::FIRST, add::zincrby)
        .brings(add::count_members)
        .selecting(member_behind_number)
        .deny_oom()
        .fast(),
    DataCommand::write("zrem", -3, ZSET, Keys::FIRST, remove::zrem)
        .selecting(all_members)
        .probe(unchanged::NO_RANKED)
        .fast(),
    DataCommand::write(
        "zremrangebyrank",
        4,
        ZSET,
        Keys::FIRST,
        remove::zremrangebyrank,
    )
    .work(Work::Some(remove::count_by_rank))
    .selecting(points::removed_ranks),
    DataCommand::write(
        "zremrangebyscore",
        4,
        ZSET,
        Keys::FIRST,
        remove::zremrangebyscore,
    )
    .work(Work::Some(remove::count_by_score))
    .selecting(points::removed_scores),
    DataCommand::write(
        "zremrangebylex",
        4,
        ZSET,
        Keys::FIRST,
        remove::zremrangebylex,
    )
    .work(Work::Some(remove::count_by_member))
    .selecting(points::removed_members),
    DataCommand::write("zpopmin", -2, ZSET, Keys::FIRST, pop::zpopmin)
        .work(Work::Some(work::count))
        .selecting(points::lowest)
        .takes(Taken::First)
        .time(Time::LongIf(args::has_large_count))
        .probe(unchanged::NOTHING_TO_TAKE_OF_MANY)
        .fast(),
    DataCommand::write("zpopmax", -2, ZSET, Keys::FIRST, pop::zpopmax)
        .work(Work::Some(work::count))
        .selecting(points::highest)
        .takes(Taken::Last)
        .time(Time::LongIf(args::has_large_count))
        .probe(unchanged::NOTHING_TO_TAKE_OF_MANY)
        .fast(),
    DataCommand::write("zmpop", -4, ZSET, COUNTED, pop::zmpop)
        .work(Work::Some(work::last_count))
        .time(Time::LongIf(args::has_large_count))
        .selecting(points::ends)
        .flags(Flags::MOVABLEKEYS),
    DataCommand::write("bzpopmin", -3, ZSET, Keys::ALL_BUT_LAST, blocking::bzpopmin)
        .selecting(points::lowest_of_each)
        .time(Time::Quick)
        .waits(blocking::FOR_KEYS)
        .since(WAITS)
        .fast(),
    DataCommand::write("bzpopmax", -3, ZSET, Keys::ALL_BUT_LAST, blocking::bzpopmax)
        .selecting(points::highest_of_each)
        .time(Time::Quick)
        .waits(blocking::FOR_KEYS)
        .since(WAITS)
        .fast(),
    DataCommand::write("bzmpop", -5, ZSET, Keys::counted_at(2), blocking::bzmpop)
        .selecting(points::ends_behind_timeout)
        .waits(blocking::FOR_COUNTED)
        .flags(Flags::MOVABLEKEYS)
        .since(WAITS),
    DataCommand::write("zrangestore", -5, ZSET, Keys::TWO, range::zrangestore)
        .work(Work::Some(range::count_stored))
        .selecting(points::stored_range)
        .overwrites(0)
        .deny_oom(),
    DataCommand::write("zunionstore", -4, ZSET, STORED, algebra::zunionstore)
        .cost(Cost::Combines(Work::All))
        .work(Work::All)
        .overwrites(0)
        .deny_oom()
        .flags(Flags::MOVABLEKEYS),
    DataCommand::write("zinterstore", -4, ZSET, STORED, algebra::zinterstore)
        .cost(Cost::Combines(Work::Smallest))
        .work(Work::Smallest)
        .overwrites(0)
        .deny_oom()
        .flags(Flags::MOVABLEKEYS),
    DataCommand::write("zdiffstore", -4, ZSET, STORED, algebra::zdiffstore)
        .cost(Cost::Combines(Work::First))
        .work(Work::First)
        .overwrites(0)
        .deny_oom()
        .flags(Flags::MOVABLEKEYS),
];

/// The sorted set that an object is; another type is refused.
pub(super) fn zset<'o>(object: &'o Object<'_>) -> CommandResult<SortedSetRef<'o>> {
    object.zset().ok_or(CommandError::WRONG_TYPE)
}

/// A member as a bulk string.
fn write_item(item: Item<'_>, out: &mut Writer<'_>) {
    out.bulk(item.bytes(&mut itoa::Buffer::new()));
}

/// Opens an array of members. With scores RESP3 has pairs, RESP2 a flat list.
fn write_header(count: usize, with_scores: bool, out: &mut Writer<'_>) {
    let flat = with_scores && out.protocol() == Protocol::Resp2;
    out.array(if flat { 2 * count } else { count });
}

/// A member in an array of [`write_header`].
fn write_pair((member, score): (Item<'_>, f64), with_scores: bool, out: &mut Writer<'_>) {
    if with_scores && out.protocol() == Protocol::Resp3 {
        out.array(2);
    }
    write_item(member, out);
    if with_scores {
        out.double(score);
    }
}

/// Puts a sorted set in place of whatever is at `key`, its members in this order, notes it as `event`, and answers the number of members. Without members
/// the key goes.
pub(super) fn store(
    ctx: &mut WriteContext<'_, '_>,
    key: &[u8],
    members: &[(f64, Vec<u8>)],
    event: &'static str,
    out: &mut Writer<'_>,
) -> CommandResult {
    let existed = ctx.txn.remove(key)?;
    if !members.is_empty() {
        ctx.txn.edit_zset(key, |set, edit| {
            set.expect(members.len(), edit);
            for (score, member) in members {
                set.insert(member, *score, edit);
            }
        })?;
        ctx.txn.notify(event, key);
    } else if existed {
        ctx.txn.notify("del", key);
    }
    out.integer(members.len() as i64);
    Ok(())
}
