//! Cuckoo filters: sets that find a few items by mistake, and can delete items.

mod docs;
mod filter;
mod read;
mod transfer;
mod write;

use commands::args::QUICK_COUNT;
use commands::cost::Cost;
use commands::effects::rules;
use commands::error::{CommandError, CommandResult};
use commands::key_specs::{DELETE, INSERT, INSPECT, READ, UPDATE};
use commands::spec::{DataCommand, Group};
use commands::traits::{ItemFailure, Time};
use keyspace::dataset::View;
use keyspace::types::Kind;

use self::filter::{Effort, Filter, MAX_SUB_FILTERS};
pub(crate) use self::transfer::FORMAT;
use crate::sketch::{PAGE_BYTES, PAGE_FUEL, SketchType, fields};
use crate::value::Value;

const TYPE: SketchType = SketchType {
    kind: Kind::Cuckoo,
    missing: "ERR not found",
    query_fuel: |fields, items| items.len() as u64 * Filter::of(fields).sub_filters * PAIR_FUEL,
};
const GROUP: Group = Group::Paged(TYPE.kind);

const EXISTS: &str = "ERR item exists";

/// Fuel for an item's two buckets in one sub-filter.
const PAIR_FUEL: u64 = 2 * PAGE_FUEL;

const FINDING: Cost = Cost::Of(|view, args| TYPE.query_cost(view, args));
const ADDING: Cost = Cost::Of(adding_cost);

pub(crate) static COMMANDS: &[DataCommand] = &[
    DataCommand::write(docs::RESERVE, -3, GROUP, &[INSERT], write::reserve)
        .effects(rules::same)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::ADD, 3, GROUP, &[INSERT], write::add::<false>)
        .effects(rules::same)
        .cost(ADDING)
        .deny_oom(),
    DataCommand::write(docs::ADDNX, 3, GROUP, &[INSERT], write::add::<true>)
        .effects(rules::same)
        .cost(ADDING)
        .deny_oom(),
    DataCommand::write(docs::INSERT, -4, GROUP, &[INSERT], write::insert::<false>)
        .effects(write::insert_effects)
        .item_failure(ItemFailure::MinusOne(write::FULL))
        .cost(ADDING)
        .deny_oom(),
    DataCommand::write(docs::INSERTNX, -4, GROUP, &[INSERT], write::insert::<true>)
        .effects(write::insert_effects)
        .item_failure(ItemFailure::MinusOne(write::FULL))
        .cost(ADDING)
        .deny_oom(),
    DataCommand::write(docs::DEL, 3, GROUP, &[DELETE], write::del)
        .effects(rules::same)
        .cost(Cost::Of(deletion_cost))
        .time(Time::Long)
        .fast(),
    // Redis flags it as a read, but it changes the filter.
    DataCommand::write(docs::COMPACT, 2, GROUP, &[UPDATE], write::compact)
        .effects(rules::same)
        .cost(Cost::Of(compaction_cost)),
    DataCommand::read(docs::EXISTS, 3, GROUP, &[READ], read::exists)
        .cost(FINDING)
        .fast(),
    DataCommand::read(docs::MEXISTS, -3, GROUP, &[READ], read::mexists)
        .cost(FINDING)
        .time(Time::LongIf(|args| args.len() > QUICK_COUNT))
        .fast(),
    DataCommand::read(docs::COUNT, 3, GROUP, &[READ], read::count)
        .cost(FINDING)
        .fast(),
    DataCommand::read(docs::INFO, 2, GROUP, &[INSPECT], read::info).fast(),
    DataCommand::read(docs::DEBUG, 2, GROUP, &[INSPECT], read::debug).fast(),
    DataCommand::read(docs::SCANDUMP, 3, GROUP, &[READ], transfer::scandump)
        .cost(FINDING)
        .time(Time::Long)
        .fast(),
    DataCommand::write(docs::LOADCHUNK, 4, GROUP, &[UPDATE], transfer::loadchunk)
        .effects(rules::same)
        .cost(FINDING)
        .deny_oom(),
];

/// For the commands to which, as in Redis, a key of another type is the same as a missing one.
fn found(value: CommandResult<Value<'_>>) -> CommandResult<Option<Value<'_>>> {
    match value {
        Err(CommandError::Reply(_)) => Ok(None),
        value => value.map(Some),
    }
}

/// Any item may move others, and equal items add sub-filters.
fn adding_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let filter =
        found(TYPE.peek(view, args[1]))?.map_or(Filter::DEFAULT, |it| Filter::of(fields(&it)));
    let items = args.len() as u64 - 2;
    let added = (items / (4 * filter.bucket_size)).min(MAX_SUB_FILTERS / 2);
    Ok(items * (filter.sub_filters + added + filter.iterations) * PAIR_FUEL)
}

fn deletion_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let mut filter = Filter::of(fields(&TYPE.peek(view, args[1])?));
    filter.count_deletion();
    let compaction = match filter.needs_compaction() {
        true => compaction_cost(view, args)?.min(Effort::MAX_STEPS as u64 * PAGE_FUEL),
        false => 0,
    };
    Ok(filter.sub_filters * PAIR_FUEL + compaction)
}

/// This counts the stored bytes, because a loaded header may hold any number of items.
fn compaction_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let value = TYPE.peek(view, args[1])?;
    let filter = Filter::of(fields(&value));
    let searches = value.pages().footprint() as u64 * (filter.sub_filters - 1);
    Ok((searches + filter.bytes() / PAGE_BYTES as u64) * PAGE_FUEL)
}
