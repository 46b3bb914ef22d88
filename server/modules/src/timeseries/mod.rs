//! Time series, with the replies of Redis's module.
//!
//! | module | what it holds |
//! |---|---|
//! | `store` | the header, the chunks and their compression |
//! | `write`, `query` | the commands that name their series |
//! | `labels` | the commands that find series by their labels |
//! | `aggregate` | buckets and aggregators |
//! | `rule`, `links` | compaction rules, and the series at their other ends |
//! | `rdb` | Redis's encoding, and the import of a long series |
//! | `words`, `docs` | options and errors; COMMAND DOCS |

mod aggregate;
mod docs;
pub(crate) mod labels;
mod links;
mod query;
mod rdb;
mod rule;
mod store;
mod words;
mod write;

use commands::args::QUICK_COUNT;
use commands::cost::Cost;
use commands::effects::rules;
use commands::error::{CommandError, CommandResult};
use commands::key_specs::{DELETE, INSERT, KeySpec, MODIFY, READ, UPDATE};
use commands::spec::{DataCommand, Group};
use commands::traits::Time;
use keyspace::dataset::{Txn, View};
use keyspace::types::Kind;
use storage::level::REDIS_8_10;

use self::query::{info, join, tail};
pub(crate) use self::rdb::FORMAT;
use self::rdb::import;
use self::store::SeriesMut;
use self::write::{add, demand, effects};
use crate::value::{self, Value};

const KIND: Kind = Kind::TimeSeries;
const SERIES: Group = Group::Paged(KIND);
const RANGE_COST: Cost = Cost::Decodes {
    fuel: query::range_cost,
    reply_bytes: query::range_memory,
};
const COUNTED: &[KeySpec] = &[READ.counted(1)];
const JOIN_COST: Cost = Cost::Decodes {
    fuel: join::cost,
    reply_bytes: join::memory,
};

pub(crate) static COMMANDS: &[DataCommand] = &[
    DataCommand::write(docs::CREATE, -2, SERIES, &[INSERT], write::create)
        .effects(effects::create)
        .adds_labels(creates_labels)
        .cost(Cost::Fixed(200))
        .deny_oom()
        .fast(),
    DataCommand::write(docs::ALTER, -2, SERIES, &[UPDATE], write::alter)
        .effects(rules::same)
        .adds_labels(|args, _| creates_labels(args, false))
        .cost(Cost::Of(demand::header_cost))
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write(docs::ADD, -4, SERIES, &[INSERT], add::add)
        .effects(effects::add)
        .adds_labels(creates_labels)
        .takes_default_rules()
        .cost(Cost::Of(demand::add_cost))
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write(docs::MADD, -4, SERIES, &[INSERT.range(1, -1, 3)], add::madd)
        .effects(effects::madd)
        .follows_links()
        .cost(Cost::Of(demand::madd_cost))
        .time(Time::LongIf(|args| args.len() > QUICK_COUNT))
        .deny_oom(),
    DataCommand::write(docs::INCRBY, -3, SERIES, &[UPDATE], add::increment)
        .effects(effects::increment)
        .adds_labels(creates_labels)
        .takes_default_rules()
        .cost(Cost::Of(demand::increment_cost))
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write(docs::DECRBY, -3, SERIES, &[UPDATE], add::increment)
        .effects(effects::increment)
        .adds_labels(creates_labels)
        .takes_default_rules()
        .cost(Cost::Of(demand::increment_cost))
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write(docs::DEL, 4, SERIES, &[DELETE], write::del)
        .effects(rules::same)
        .follows_links()
        .cost(Cost::Of(demand::del_cost)),
    DataCommand::write(
        docs::CREATERULE,
        -5,
        SERIES,
        &[MODIFY, MODIFY.at(2)],
        write::create_rule,
    )
    .effects(rules::same)
    .follows_links()
    .cost(Cost::Of(demand::header_cost))
    .fast(),
    DataCommand::write(
        docs::DELETERULE,
        3,
        SERIES,
        &[UPDATE, UPDATE.at(2)],
        write::delete_rule,
    )
    .effects(rules::same)
    .follows_links()
    .cost(Cost::Of(demand::header_cost))
    .fast(),
    DataCommand::read(docs::RANGE, -4, SERIES, &[READ], query::range)
        .follows_links_if(has_latest)
        .cost(RANGE_COST),
    DataCommand::read(docs::REVRANGE, -4, SERIES, &[READ], query::range)
        .follows_links_if(has_latest)
        .cost(RANGE_COST),
    DataCommand::read(docs::NRANGE, -5, SERIES, COUNTED, join::range)
        .follows_links_if(has_latest)
        .cost(JOIN_COST)
        .since(REDIS_8_10),
    DataCommand::read(docs::NREVRANGE, -5, SERIES, COUNTED, join::range)
        .follows_links_if(has_latest)
        .cost(JOIN_COST)
        .since(REDIS_8_10),
    DataCommand::read(docs::READ, -3, SERIES, &[READ], tail::read)
        .waits_with_cursor(tail::BLOCKING, &tail::CURSOR)
        .cost(Cost::Decodes {
            fuel: tail::cost,
            reply_bytes: tail::memory,
        })
        .since(REDIS_8_10),
    DataCommand::read(docs::GET, -2, SERIES, &[READ], query::get)
        .follows_links_if(has_latest)
        .fast(),
    DataCommand::read(docs::INFO, -2, SERIES, &[READ], info::info)
        .follows_links()
        .cost(Cost::Of(info::cost))
        .time(Time::Long)
        .fast(),
    DataCommand::write(docs::LOAD, 3, SERIES, &[INSERT], import::load)
        .effects(import::effects)
        .adds_labels(|_, has_labels| !has_labels)
        .cost(Cost::Of(import::cost))
        .deny_oom(),
];

/// Many programs repeat the labels with each sample. They have no effect on a series that exists.
fn creates_labels(args: &[&[u8]], has_labels: bool) -> bool {
    !has_labels
        && args
            .iter()
            .skip(2)
            .rev()
            .skip(2)
            .any(|arg| arg.eq_ignore_ascii_case(b"LABELS"))
}

fn has_latest(args: &[&[u8]]) -> bool {
    words::Words(args).has("LATEST")
}

/// The latest time of a sample, and the longest duration.
const MAX_TIME: u64 = i64::MAX as u64;

const NO_KEY: CommandError = CommandError::of_text("ERR TSDB: the key does not exist");

/// The module puts a second code before it.
const WRONG_TYPE: CommandError =
    CommandError::of_text("ERR WRONGTYPE Operation against a key holding the wrong kind of value");

/// A value at a time in milliseconds.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Sample {
    #[prost(uint64, tag = "1")]
    time: u64,
    #[prost(double, required, tag = "2")]
    value: f64,
}

impl Sample {
    fn new(time: u64, value: f64) -> Self {
        let value = without_payload(value);
        Self { time, value }
    }
}

/// Gives every NaN the same bits. Those of a computed one depend on the processor.
fn without_payload(value: f64) -> f64 {
    const NAN_BITS: u64 = 0x7ff8 << 48;
    f64::from_bits(if value.is_nan() {
        NAN_BITS
    } else {
        value.to_bits()
    })
}

fn existing(found: CommandResult<Option<Value<'_>>>) -> CommandResult<Value<'_>> {
    match found {
        Err(CommandError::Reply(_)) => Err(WRONG_TYPE),
        found => found?.ok_or(NO_KEY),
    }
}

/// [`value::lookup`] of a series that must exist.
fn lookup<'a>(view: &View<'a>, key: &[u8]) -> CommandResult<Value<'a>> {
    existing(value::lookup(view, key, KIND))
}

/// [`value::peek`] at a series that must exist.
fn peek<'a>(view: &View<'a>, key: &[u8]) -> CommandResult<Value<'a>> {
    existing(value::peek(view, key, KIND))
}

/// Changes a series that must exist.
fn edit(
    txn: &mut Txn<'_>,
    key: &[u8],
    change: &mut dyn FnMut(&mut SeriesMut<'_, '_>) -> CommandResult,
) -> CommandResult {
    let result = txn.edit_pages(key, KIND, |pages| match pages.exists() {
        true => change(&mut SeriesMut::new(pages)),
        false => Err(NO_KEY),
    })?;
    result.unwrap_or(Err(WRONG_TYPE))
}
