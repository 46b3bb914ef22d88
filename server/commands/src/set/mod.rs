//! Sets of distinct members. The table is here, the handlers in the modules below.

mod algebra;
mod docs;
mod draw;
mod expiring;
mod member;

use keyspace::dataset::{Object, Taken};
use keyspace::types::SetRef;
use storage::level::{REDIS_8_10, REDIS_8_12};

use super::algebra::{Operation, intersected, subtracted};
use super::args;
use super::cost::{self, Cost};
use super::docs::Doc;
use super::effects::rules;
use super::elements::{MEMBERS, options};
use super::error::{CommandError, CommandResult};
use super::expiry::Unit;
use super::key_specs::{DELETE, INSERT, INSPECT, KeySpec, OVERWRITE, READ, TAKE, UPDATE};
use super::needs;
use super::spec::{DataCommand, Group, ReadFn, WriteFn};
use super::traits::{Time, UnixTime};
use super::unchanged;
use super::work::{self, Work};

const SET: Group = Group::Set;
const SOURCES: &[KeySpec] = &[READ.from(1)];
/// The number of sources, sources.
const COUNTED: &[KeySpec] = &[READ.counted(1)];
/// Destination, sources.
const STORED: &[KeySpec] = &[OVERWRITE, READ.from(2)];

/// The set commands.
pub static COMMANDS: &[DataCommand] = &[
    DataCommand::read(docs::SCARD, 2, SET, &[INSPECT], member::scard)
        .selecting(needs::key_itself)
        .fast(),
    DataCommand::read(docs::SISMEMBER, 3, SET, &[INSPECT], member::sismember)
        .selecting(needs::one_member)
        .fast(),
    DataCommand::read(docs::SMISMEMBER, -3, SET, &[READ], member::smismember)
        .selecting(needs::all_members)
        .fast(),
    DataCommand::read(docs::SMEMBERS, 2, SET, &[READ], member::smembers),
    DataCommand::read(docs::SSCAN, -3, SET, &[READ], member::sscan)
        .cost(Cost::Of(cost::element_scan))
        .selecting(needs::walked),
    DataCommand::read(docs::SRANDMEMBER, -2, SET, &[READ], draw::srandmember)
        .selecting(needs::shown_at_random),
    DataCommand::read(docs::SINTER, -2, SET, SOURCES, |ctx, args, out| {
        algebra::answer(Operation::Intersect, ctx, args, out)
    })
    .selecting(intersected::<1, false>)
    .cost(Cost::Combines(Work::Smallest)),
    DataCommand::read(docs::SINTERCARD, -3, SET, COUNTED, |ctx, args, out| {
        algebra::count(Operation::Intersect, ctx, args, out)
    })
    .selecting(intersected::<1, true>)
    .cost(Cost::Combines(Work::Smallest)),
    DataCommand::read(docs::SUNION, -2, SET, SOURCES, |ctx, args, out| {
        algebra::answer(Operation::Unite, ctx, args, out)
    })
    .cost(Cost::Combines(Work::All)),
    DataCommand::read(docs::SUNIONCARD, -3, SET, COUNTED, |ctx, args, out| {
        algebra::count(Operation::Unite, ctx, args, out)
    })
    .cost(Cost::Combines(Work::All))
    .since(REDIS_8_10),
    DataCommand::read(docs::SDIFFCARD, -3, SET, COUNTED, |ctx, args, out| {
        algebra::count(Operation::Subtract, ctx, args, out)
    })
    .selecting(subtracted::<1, true>)
    .cost(Cost::Combines(Work::First))
    .since(REDIS_8_10),
    DataCommand::read(docs::SDIFF, -2, SET, SOURCES, |ctx, args, out| {
        algebra::answer(Operation::Subtract, ctx, args, out)
    })
    .selecting(subtracted::<1, false>)
    .cost(Cost::Combines(Work::First)),
    DataCommand::write(docs::SADD, -3, SET, &[INSERT], member::sadd)
        .effects(rules::added_members)
        .selecting(needs::all_members)
        .probe(unchanged::ALL_MEMBERS)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::SREM, -3, SET, &[DELETE], member::srem)
        .effects(rules::same)
        .selecting(needs::all_members)
        .probe(unchanged::NO_MEMBERS)
        .fast(),
    DataCommand::write(docs::SMOVE, 4, SET, &[TAKE, INSERT.at(2)], member::smove)
        .effects(rules::same)
        .selecting(needs::member_of_two)
        .fast(),
    DataCommand::write(docs::SPOP, -2, SET, &[TAKE], draw::spop)
        .effects(rules::drawn_members)
        .work(Work::Some(work::count))
        .selecting(needs::taken_at_random)
        .takes(Taken::Drawn)
        .time(Time::LongIf(args::has_large_count))
        .probe(unchanged::NOTHING_TO_TAKE)
        .fast(),
    DataCommand::write(
        docs::SINTERSTORE,
        -3,
        SET,
        &[UPDATE, READ.from(2)],
        |ctx, args, out| algebra::store(Operation::Intersect, "sinterstore", ctx, args, out),
    )
    .effects(rules::first_key)
    .selecting(intersected::<2, false>)
    .cost(Cost::Combines(Work::Smallest))
    .work(Work::Smallest)
    .overwrites(0)
    .deny_oom(),
    DataCommand::write(docs::SUNIONSTORE, -3, SET, STORED, |ctx, args, out| {
        algebra::store(Operation::Unite, "sunionstore", ctx, args, out)
    })
    .effects(rules::first_key)
    .cost(Cost::Combines(Work::All))
    .work(Work::All)
    .overwrites(0)
    .deny_oom(),
    DataCommand::write(docs::SDIFFSTORE, -3, SET, STORED, |ctx, args, out| {
        algebra::store(Operation::Subtract, "sdiffstore", ctx, args, out)
    })
    .effects(rules::first_key)
    .selecting(subtracted::<2, false>)
    .cost(Cost::Combines(Work::First))
    .work(Work::First)
    .overwrites(0)
    .deny_oom(),
    ttl_row(docs::STTL, |ctx, args, out| {
        MEMBERS.reply_expiries(Unit::Seconds, ctx, args, out)
    }),
    ttl_row(docs::SPTTL, |ctx, args, out| {
        MEMBERS.reply_expiries(Unit::Millis, ctx, args, out)
    }),
    ttl_row(docs::SEXPIRETIME, |ctx, args, out| {
        MEMBERS.reply_expiries(Unit::AtSeconds, ctx, args, out)
    }),
    ttl_row(docs::SPEXPIRETIME, |ctx, args, out| {
        MEMBERS.reply_expiries(Unit::AtMillis, ctx, args, out)
    }),
    expiry_row(docs::SEXPIRE, -6, |ctx, args, out| {
        MEMBERS.expire("sexpire", Unit::Seconds, ctx, args, out)
    }),
    expiry_row(docs::SPEXPIRE, -6, |ctx, args, out| {
        MEMBERS.expire("spexpire", Unit::Millis, ctx, args, out)
    }),
    expiry_row(docs::SEXPIREAT, -6, |ctx, args, out| {
        MEMBERS.expire("sexpireat", Unit::AtSeconds, ctx, args, out)
    })
    .unix_time(&UnixTime::Second(1_000, "spexpireat")),
    expiry_row(docs::SPEXPIREAT, -6, |ctx, args, out| {
        MEMBERS.expire("spexpireat", Unit::AtMillis, ctx, args, out)
    })
    .unix_time(&UnixTime::Second(1, "spexpireat")),
    expiry_row(docs::SPERSIST, -5, |ctx, args, out| {
        MEMBERS.persist(ctx, args, out)
    }),
    expiry_row(docs::SADDEX, -5, expiring::saddex)
        .unix_time(&options::TIME_OF_ADD)
        .deny_oom(),
];

/// A command that reads the expiries of members.
const fn ttl_row(doc: &'static Doc, handler: ReadFn) -> DataCommand {
    DataCommand::read(doc, -5, SET, &[READ], handler)
        .selecting(needs::listed_members)
        .since(REDIS_8_12)
        .fast()
}

/// A command that changes the expiries of members.
const fn expiry_row(doc: &'static Doc, arity: i32, handler: WriteFn) -> DataCommand {
    DataCommand::write(doc, arity, SET, &[UPDATE], handler)
        .effects(rules::listed_members)
        .selecting(needs::listed_members)
        .since(REDIS_8_12)
        .fast()
}

/// Returns the object as a set. Refuses another type.
fn set<'o>(object: &'o Object<'_>) -> CommandResult<SetRef<'o>> {
    object.set().ok_or(CommandError::WRONG_TYPE)
}
