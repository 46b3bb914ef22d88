//! Bloom filters, with the replies of Redis's module. Many of its errors have no code.
//!
//! Redis's module has no keyspace events, so the events have Valkey's names.

mod add;
mod chunks;
mod cost;
mod docs;
mod options;
mod read;

use keyspace::dataset::Object;
use keyspace::types::bloom::{BloomError, BloomRef};

use super::args::QUICK_COUNT;
use super::cost::Cost;
use super::effects::rules;
use super::error::{CommandError, CommandResult};
use super::key_specs::{INSERT, INSPECT, READ, UPDATE};
use super::needs;
use super::spec::{DataCommand, Group};
use super::traits::Time;

const BLOOM: Group = Group::Bloom;

/// The Bloom filter commands.
pub static COMMANDS: &[DataCommand] = &[
    DataCommand::write(docs::RESERVE, -4, BLOOM, &[INSERT], add::reserve)
        .effects(rules::same)
        .cost(cost::RESERVE)
        .selecting(needs::key_itself)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::ADD, 3, BLOOM, &[INSERT], add::add)
        .effects(rules::same)
        .cost(Cost::Of(cost::adding))
        .selecting(needs::one_member)
        .probe(add::IS_FOUND)
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write(docs::MADD, -3, BLOOM, &[INSERT], add::madd)
        .effects(add::madd_effects)
        .cost(Cost::Of(cost::adding))
        .selecting(needs::all_members)
        .time(Time::LongIf(has_many_items))
        .deny_oom(),
    DataCommand::write(docs::INSERT, -4, BLOOM, &[INSERT], add::insert)
        .effects(add::insert_effects)
        .cost(Cost::Of(cost::adding))
        .selecting(options::inserted_items)
        .time(Time::LongIf(has_many_items))
        .deny_oom(),
    DataCommand::read(docs::EXISTS, 3, BLOOM, &[READ], read::exists)
        .cost(Cost::Of(cost::finding))
        .selecting(needs::one_member)
        .fast(),
    DataCommand::read(docs::MEXISTS, -3, BLOOM, &[READ], read::mexists)
        .cost(Cost::Of(cost::finding))
        .selecting(needs::all_members)
        .time(Time::LongIf(has_many_items))
        .fast(),
    DataCommand::read(docs::CARD, 2, BLOOM, &[INSPECT], read::card)
        .selecting(needs::key_itself)
        .fast(),
    DataCommand::read(docs::INFO, -2, BLOOM, &[INSPECT], read::info)
        .selecting(needs::key_itself)
        .fast(),
    DataCommand::read(docs::DEBUG, 2, BLOOM, &[INSPECT], read::debug)
        .selecting(needs::key_itself)
        .fast(),
    DataCommand::read(docs::SCANDUMP, 3, BLOOM, &[READ], chunks::scandump)
        .selecting(chunks::dumped_bytes),
    DataCommand::write(docs::LOADCHUNK, 4, BLOOM, &[UPDATE], chunks::loadchunk)
        .effects(rules::same)
        .selecting(chunks::loaded_bytes)
        .deny_oom(),
    DataCommand::write(docs::LOAD, 3, BLOOM, &[INSERT], chunks::load)
        .effects(rules::same)
        .selecting(needs::key_itself)
        .since(storage::level::PAGED_TYPES)
        .deny_oom(),
];

const NOT_FOUND: &str = "ERR not found";

fn has_many_items(args: &[&[u8]]) -> bool {
    args.len() > QUICK_COUNT
}

/// The filter of an object that may be missing; another type is refused.
#[inline]
fn filter<'o>(object: Option<&'o Object<'_>>) -> CommandResult<Option<BloomRef<'o>>> {
    let filter = object.map(|object| object.bloom().ok_or(CommandError::WRONG_TYPE));
    filter.transpose()
}

/// Like [`filter`], but refuses a missing key too.
fn existing<'o>(object: Option<&'o Object<'_>>) -> CommandResult<BloomRef<'o>> {
    filter(object)?.ok_or(CommandError::reply(NOT_FOUND))
}

fn error_text(error: BloomError) -> &'static str {
    match error {
        BloomError::Full => "ERR non scaling filter is full",
        BloomError::CannotGrow => "ERR problem inserting into filter",
        BloomError::TooLarge => "ERR the filter would exceed 512 MB or 2048 sub-filters",
    }
}

impl From<BloomError> for CommandError {
    fn from(error: BloomError) -> Self {
        Self::reply(error_text(error))
    }
}
