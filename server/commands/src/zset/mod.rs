//! Sorted sets: members with scores, ordered by score and then by their bytes. The table is here, the handlers in the modules below.

pub(super) mod add;
mod algebra;
mod blocking;
mod bounds;
mod docs;
mod member;
mod needs;
mod pop;
mod query;
mod range;
mod remove;

use resp::{Protocol, Writer};
use storage::dataset::{Object, Taken};
use storage::level::WAITS;
use storage::types::{Item, SortedSetRef};

use super::args;
use super::budget;
use super::context::WriteContext;
use super::cost::{self, Cost};
use super::effects::rules;
use super::error::{CommandError, CommandResult};
use super::key_specs::{DELETE, INSPECT, KeySpec, MODIFY, OVERWRITE, READ, TAKE, UPDATE};
use super::needs::{
    all_members, key_itself, member_after_number, one_member, shown_at_random, walked,
};
use super::reply::write_item;
use super::spec::{DataCommand, Group};
use super::traits::Time;
use super::unchanged;
use super::waiting::{AFTER_TIMEOUT, BEFORE_TIMEOUT};
use super::work::{self, Work};

const ZSET: Group = Group::SortedSet;
/// Destination, number of keys, keys.
const STORED: &[KeySpec] = &[OVERWRITE, READ.counted(2)];
const COUNTED: &[KeySpec] = &[READ.counted(1)];

/// The sorted set commands.
pub static COMMANDS: &[DataCommand] = &[
    DataCommand::read(docs::ZCARD, 2, ZSET, &[INSPECT], member::zcard)
        .selecting(key_itself)
        .fast(),
    DataCommand::read(docs::ZSCORE, 3, ZSET, &[READ], member::zscore)
        .selecting(one_member)
        .fast(),
    DataCommand::read(docs::ZMSCORE, -3, ZSET, &[READ], member::zmscore)
        .selecting(all_members)
        .fast(),
    DataCommand::read(docs::ZRANK, -3, ZSET, &[READ], member::zrank)
        .selecting(needs::rank)
        .fast(),
    DataCommand::read(docs::ZREVRANK, -3, ZSET, &[READ], member::zrevrank)
        .selecting(needs::rank)
        .fast(),
    DataCommand::read(docs::ZCOUNT, 4, ZSET, &[READ], member::zcount)
        .selecting(needs::counted_scores)
        .fast(),
    DataCommand::read(docs::ZLEXCOUNT, 4, ZSET, &[READ], member::zlexcount)
        .selecting(needs::counted_members)
        .fast(),
    DataCommand::read(docs::ZSCAN, -3, ZSET, &[READ], member::zscan)
        .newer_form(&super::scan::NO_SCORES)
        .cost(Cost::Of(cost::element_scan))
        .selecting(walked),
    DataCommand::read(docs::ZRANDMEMBER, -2, ZSET, &[READ], member::zrandmember)
        .selecting(shown_at_random),
    DataCommand::read(docs::ZRANGE, -4, ZSET, &[READ], range::zrange).selecting(needs::range),
    DataCommand::read(docs::ZRANGEBYSCORE, -4, ZSET, &[READ], range::zrangebyscore)
        .selecting(needs::by_score),
    DataCommand::read(docs::ZRANGEBYLEX, -4, ZSET, &[READ], range::zrangebylex)
        .selecting(needs::by_member),
    DataCommand::read(docs::ZREVRANGE, -4, ZSET, &[READ], range::zrevrange)
        .selecting(needs::range_backwards),
    DataCommand::read(
        docs::ZREVRANGEBYSCORE,
        -4,
        ZSET,
        &[READ],
        range::zrevrangebyscore,
    )
    .selecting(needs::by_score_backwards),
    DataCommand::read(
        docs::ZREVRANGEBYLEX,
        -4,
        ZSET,
        &[READ],
        range::zrevrangebylex,
    )
    .selecting(needs::by_member_backwards),
    DataCommand::read(docs::ZUNION, -3, ZSET, COUNTED, algebra::zunion)
        .newer_form(&algebra::COUNTING)
        .cost(Cost::Combines(Work::All)),
    DataCommand::read(docs::ZINTER, -3, ZSET, COUNTED, algebra::zinter)
        .newer_form(&algebra::COUNTING)
        .cost(Cost::Combines(Work::Smallest)),
    DataCommand::read(docs::ZINTERCARD, -3, ZSET, COUNTED, algebra::zintercard)
        .cost(Cost::Combines(Work::Smallest)),
    DataCommand::read(docs::ZDIFF, -3, ZSET, COUNTED, algebra::zdiff)
        .cost(Cost::Combines(Work::First)),
    DataCommand::write(docs::ZADD, -4, ZSET, &[UPDATE], add::zadd)
        .effects(rules::same)
        .brings(add::count_members)
        .selecting(needs::added)
        .probe(unchanged::ALL_SCORES)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::ZINCRBY, 4, ZSET, &[MODIFY], add::zincrby)
        .effects(rules::same)
        .brings(add::count_members)
        .selecting(member_after_number)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::ZREM, -3, ZSET, &[DELETE], remove::zrem)
        .effects(rules::same)
        .selecting(all_members)
        .probe(unchanged::NO_RANKED)
        .fast(),
    DataCommand::write(
        docs::ZREMRANGEBYRANK,
        4,
        ZSET,
        &[DELETE],
        remove::zremrangebyrank,
    )
    .effects(rules::same)
    .work(Work::Some(remove::count_by_rank))
    .selecting(needs::removed_ranks),
    DataCommand::write(
        docs::ZREMRANGEBYSCORE,
        4,
        ZSET,
        &[DELETE],
        remove::zremrangebyscore,
    )
    .effects(rules::same)
    .work(Work::Some(remove::count_by_score))
    .selecting(needs::removed_scores),
    DataCommand::write(
        docs::ZREMRANGEBYLEX,
        4,
        ZSET,
        &[DELETE],
        remove::zremrangebylex,
    )
    .effects(rules::same)
    .work(Work::Some(remove::count_by_member))
    .selecting(needs::removed_members),
    DataCommand::write(docs::ZPOPMIN, -2, ZSET, &[TAKE], pop::zpopmin)
        .effects(rules::same)
        .work(Work::Some(work::count))
        .selecting(needs::lowest)
        .takes(Taken::First)
        .time(Time::LongIf(args::has_large_count))
        .probe(unchanged::NOTHING_TO_TAKE_OF_MANY)
        .fast(),
    DataCommand::write(docs::ZPOPMAX, -2, ZSET, &[TAKE], pop::zpopmax)
        .effects(rules::same)
        .work(Work::Some(work::count))
        .selecting(needs::highest)
        .takes(Taken::Last)
        .time(Time::LongIf(args::has_large_count))
        .probe(unchanged::NOTHING_TO_TAKE_OF_MANY)
        .fast(),
    DataCommand::write(docs::ZMPOP, -4, ZSET, &[TAKE.counted(1)], pop::zmpop)
        .effects(rules::popped)
        .work(Work::Some(work::last_count))
        .time(Time::LongIf(args::has_large_count))
        .selecting(needs::ends),
    DataCommand::write(docs::BZPOPMIN, -3, ZSET, BEFORE_TIMEOUT, blocking::bzpopmin)
        .effects(rules::popped)
        .selecting(needs::lowest_of_each)
        .time(Time::Quick)
        .waits(blocking::FOR_KEYS)
        .since(WAITS)
        .fast(),
    DataCommand::write(docs::BZPOPMAX, -3, ZSET, BEFORE_TIMEOUT, blocking::bzpopmax)
        .effects(rules::popped)
        .selecting(needs::highest_of_each)
        .time(Time::Quick)
        .waits(blocking::FOR_KEYS)
        .since(WAITS)
        .fast(),
    DataCommand::write(docs::BZMPOP, -5, ZSET, AFTER_TIMEOUT, blocking::bzmpop)
        .effects(rules::popped)
        .selecting(needs::ends_after_timeout)
        .waits(blocking::FOR_COUNTED)
        .since(WAITS),
    DataCommand::write(
        docs::ZRANGESTORE,
        -5,
        ZSET,
        &[OVERWRITE, READ.at(2)],
        range::zrangestore,
    )
    .effects(rules::first_key)
    .work(Work::Some(range::count_stored))
    .selecting(needs::stored_range)
    .overwrites(0)
    .deny_oom(),
    DataCommand::write(docs::ZUNIONSTORE, -4, ZSET, STORED, algebra::zunionstore)
        .effects(rules::first_key)
        .newer_form(&algebra::COUNTING)
        .cost(Cost::Combines(Work::All))
        .work(Work::All)
        .overwrites(0)
        .deny_oom(),
    DataCommand::write(docs::ZINTERSTORE, -4, ZSET, STORED, algebra::zinterstore)
        .effects(rules::first_key)
        .newer_form(&algebra::COUNTING)
        .cost(Cost::Combines(Work::Smallest))
        .work(Work::Smallest)
        .overwrites(0)
        .deny_oom(),
    DataCommand::write(docs::ZDIFFSTORE, -4, ZSET, STORED, algebra::zdiffstore)
        .effects(rules::first_key)
        .cost(Cost::Combines(Work::First))
        .work(Work::First)
        .overwrites(0)
        .deny_oom(),
];

/// Returns the object as a sorted set. Refuses another type.
pub(super) fn zset<'o>(object: &'o Object<'_>) -> CommandResult<SortedSetRef<'o>> {
    object.zset().ok_or(CommandError::WRONG_TYPE)
}

/// A member in an array of [`super::reply::write_header`].
fn write_pair((member, score): (Item<'_>, f64), with_scores: bool, out: &mut Writer<'_>) {
    if with_scores && out.protocol() == Protocol::Resp3 {
        out.array(2);
    }
    write_item(member, out);
    if with_scores {
        out.double(score);
    }
}

/// Replaces the value at `key` by a sorted set of these members, added in this order. Sends `event`, and replies with the number of
/// members. Without members, the key is deleted.
pub(super) fn store(
    ctx: &mut WriteContext<'_, '_>,
    key: &[u8],
    members: &[(f64, Vec<u8>)],
    event: &'static str,
    out: &mut Writer<'_>,
) -> CommandResult {
    let bytes = members.iter().map(|(_, member)| member.len()).sum();
    budget::reserve(
        ctx.txn,
        budget::to_build(Group::SortedSet, 2 * members.len(), bytes),
    )?;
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
