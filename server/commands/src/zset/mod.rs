//! Sorted sets: members with scores, ordered by score and then by their bytes. The table is here, the handlers in the modules below.

pub(super) mod add;
mod algebra;
mod blocking;
mod bounds;
mod docs;
mod member;
mod moves;
mod needs;
mod pop;
mod query;
mod range;
mod remove;

use keyspace::dataset::{Object, Taken};
use keyspace::types::{Item, SortedSetRef};
use resp::{Protocol, Writer};
use storage::level::{REDIS_8_12, TRANSACTIONS};

use self::pop::End;
use super::algebra::{Operation, intersected, subtracted};
use super::args;
use super::budget;
use super::context::WriteContext;
use super::cost::{self, Cost};
use super::docs::Doc;
use super::effects::rules;
use super::error::{CommandError, CommandResult};
use super::key_specs::{DELETE, INSPECT, KeySpec, MODIFY, OVERWRITE, READ, TAKE, UPDATE};
use super::needs::{
    all_members, key_itself, member_after_number, one_member, shown_at_random, walked,
};
use super::reply::write_item;
use super::spec::{DataCommand, Group, ReadFn, WriteFn};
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
    DataCommand::read(docs::ZRANK, -3, ZSET, &[READ], |ctx, args, out| {
        member::rank(ctx, args, false, out)
    })
    .selecting(needs::rank)
    .fast(),
    DataCommand::read(docs::ZREVRANK, -3, ZSET, &[READ], |ctx, args, out| {
        member::rank(ctx, args, true, out)
    })
    .selecting(needs::rank)
    .fast(),
    DataCommand::read(docs::ZCOUNT, 4, ZSET, &[READ], member::zcount)
        .selecting(needs::counted_scores)
        .fast(),
    DataCommand::read(docs::ZLEXCOUNT, 4, ZSET, &[READ], member::zlexcount)
        .selecting(needs::counted_members)
        .fast(),
    DataCommand::read(docs::ZSCAN, -3, ZSET, &[READ], member::zscan)
        .cost(Cost::Of(cost::element_scan))
        .selecting(walked),
    DataCommand::read(docs::ZRANDMEMBER, -2, ZSET, &[READ], member::zrandmember)
        .selecting(shown_at_random),
    range_row(docs::ZRANGE, |ctx, args, out| {
        range::answer(ctx, args, range::ANY, out)
    })
    .selecting(needs::range),
    range_row(docs::ZRANGEBYSCORE, |ctx, args, out| {
        range::answer(ctx, args, range::SCORES, out)
    })
    .selecting(needs::by_score),
    range_row(docs::ZRANGEBYLEX, |ctx, args, out| {
        range::answer(ctx, args, range::MEMBERS, out)
    })
    .selecting(needs::by_member),
    range_row(docs::ZREVRANGE, |ctx, args, out| {
        range::answer(ctx, args, range::RANKS_BACKWARDS, out)
    })
    .selecting(needs::range_backwards),
    range_row(docs::ZREVRANGEBYSCORE, |ctx, args, out| {
        range::answer(ctx, args, range::SCORES_BACKWARDS, out)
    })
    .selecting(needs::by_score_backwards),
    range_row(docs::ZREVRANGEBYLEX, |ctx, args, out| {
        range::answer(ctx, args, range::MEMBERS_BACKWARDS, out)
    })
    .selecting(needs::by_member_backwards),
    DataCommand::read(docs::ZUNION, -3, ZSET, COUNTED, |ctx, args, out| {
        algebra::answer(Operation::Unite, "zunion", ctx, args, out)
    })
    .cost(Cost::Combines(Work::All)),
    DataCommand::read(docs::ZINTER, -3, ZSET, COUNTED, |ctx, args, out| {
        algebra::answer(Operation::Intersect, "zinter", ctx, args, out)
    })
    .selecting(intersected::<1, true>)
    .cost(Cost::Combines(Work::Smallest)),
    DataCommand::read(docs::ZINTERCARD, -3, ZSET, COUNTED, algebra::zintercard)
        .selecting(intersected::<1, true>)
        .cost(Cost::Combines(Work::Smallest)),
    DataCommand::read(docs::ZDIFF, -3, ZSET, COUNTED, |ctx, args, out| {
        algebra::answer(Operation::Subtract, "zdiff", ctx, args, out)
    })
    .selecting(subtracted::<1, true>)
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
    removal_row(docs::ZREMRANGEBYRANK, remove::zremrangebyrank)
        .work(Work::Some(remove::count_by_rank))
        .selecting(needs::removed_ranks),
    removal_row(docs::ZREMRANGEBYSCORE, remove::zremrangebyscore)
        .work(Work::Some(remove::count_by_score))
        .selecting(needs::removed_scores),
    removal_row(docs::ZREMRANGEBYLEX, remove::zremrangebylex)
        .work(Work::Some(remove::count_by_member))
        .selecting(needs::removed_members),
    DataCommand::write(docs::ZPOPMIN, -2, ZSET, &[TAKE], |ctx, args, out| {
        pop::pop_of_one(ctx, args, End::Min, out)
    })
    .effects(rules::same)
    .work(Work::Some(work::count))
    .selecting(needs::lowest)
    .takes(Taken::First)
    .time(Time::LongIf(args::has_large_count))
    .probe(unchanged::NOTHING_TO_TAKE_OF_MANY)
    .fast(),
    DataCommand::write(docs::ZPOPMAX, -2, ZSET, &[TAKE], |ctx, args, out| {
        pop::pop_of_one(ctx, args, End::Max, out)
    })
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
    blocking_row(docs::BZPOPMIN, |ctx, args, out| {
        blocking::pop_one(ctx, args, End::Min, out)
    })
    .selecting(needs::lowest_of_each),
    blocking_row(docs::BZPOPMAX, |ctx, args, out| {
        blocking::pop_one(ctx, args, End::Max, out)
    })
    .selecting(needs::highest_of_each),
    DataCommand::write(docs::BZMPOP, -5, ZSET, AFTER_TIMEOUT, blocking::bzmpop)
        .effects(rules::popped)
        .time(Time::LongIf(args::has_large_count))
        .selecting(needs::ends_after_timeout)
        .waits(blocking::FOR_COUNTED)
        .since(TRANSACTIONS),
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
    store_row(docs::ZUNIONSTORE, |ctx, args, out| {
        algebra::store_result(Operation::Unite, "zunionstore", ctx, args, out)
    })
    .cost(Cost::Combines(Work::All))
    .work(Work::All),
    store_row(docs::ZINTERSTORE, |ctx, args, out| {
        algebra::store_result(Operation::Intersect, "zinterstore", ctx, args, out)
    })
    .selecting(intersected::<2, true>)
    .cost(Cost::Combines(Work::Smallest))
    .work(Work::Smallest),
    store_row(docs::ZDIFFSTORE, |ctx, args, out| {
        algebra::store_result(Operation::Subtract, "zdiffstore", ctx, args, out)
    })
    .selecting(subtracted::<2, true>)
    .cost(Cost::Combines(Work::First))
    .work(Work::First),
    move_row(docs::ZMOVE, -4),
    move_row(docs::BZMOVE, -5).waits(moves::FOR_SOURCE),
    move_row(docs::ZMOVEMEMBER, -6),
];

/// A command that moves members to another key.
const fn move_row(doc: &'static Doc, arity: i32) -> DataCommand {
    const KEYS: &[KeySpec] = &[TAKE, UPDATE.at(2)];
    DataCommand::write(doc, arity, ZSET, KEYS, moves::zmove)
        .effects(moves::effects)
        .brings(moves::max_count)
        .selecting(moves::needs)
        .time(Time::LongIf(moves::may_move_many))
        .since(REDIS_8_12)
        .deny_oom()
}

/// A command that reads a range of members.
const fn range_row(doc: &'static Doc, handler: ReadFn) -> DataCommand {
    DataCommand::read(doc, -4, ZSET, &[READ], handler)
}

/// A command that removes a range of members.
const fn removal_row(doc: &'static Doc, handler: WriteFn) -> DataCommand {
    DataCommand::write(doc, 4, ZSET, &[DELETE], handler).effects(rules::same)
}

/// A command that waits for one member.
const fn blocking_row(doc: &'static Doc, handler: WriteFn) -> DataCommand {
    DataCommand::write(doc, -3, ZSET, BEFORE_TIMEOUT, handler)
        .effects(rules::popped)
        .time(Time::Quick)
        .waits(blocking::FOR_KEYS)
        .since(TRANSACTIONS)
        .fast()
}

/// A command that combines sets and stores the result.
const fn store_row(doc: &'static Doc, handler: WriteFn) -> DataCommand {
    DataCommand::write(doc, -4, ZSET, STORED, handler)
        .effects(rules::first_key)
        .overwrites(0)
        .deny_oom()
}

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
    let existed = ctx.txn.remove_value(key, !members.is_empty())?;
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
