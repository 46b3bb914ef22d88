//! JSON documents, with the replies of Redis's JSON module. The table is here, the handlers in the modules below.
//!
//! A write checks all its matches before it changes one, so an error leaves the document unchanged. `meter` limits a command's memory and
//! work, `rules` knows the modules of other servers, and `editor` records the changes for Redis replicas.

mod array;
mod change;
mod cost;
mod create;
mod docs;
mod editor;
mod found;
mod inspect;
mod merge;
mod meter;
pub mod path;
mod read;
mod remove;
mod rules;
mod scalar;
mod set;

use std::collections::BTreeSet;

use keyspace::dataset::Object;
use keyspace::types::json::{Json, JsonError, MAX_BYTES, MAX_DEPTH, Number, Shape};
use storage::level::Level;

use self::editor::{Editor, Log};
use self::path::Ways;
pub use self::rules::Rules;
use super::context::WriteContext;
use super::cost::{Cost, CostFn};
use super::docs::Doc;
use super::effects;
use super::error::{CommandError, CommandResult};
use super::key_specs::{DELETE, KeySpec, MODIFY, READ, TAKE, UPDATE};
use super::number::parse_i64;
use super::spec::{DataCommand, Group, ReadFn, WriteFn};
use super::traits::Time;

/// The JSON commands.
pub static COMMANDS: &[DataCommand] = &[
    read(docs::GET, -2, &[READ], read::get, cost::get),
    read(
        docs::MGET,
        -3,
        &[READ.range(1, -2, 1)],
        read::mget,
        cost::mget,
    ),
    read(docs::RESP, -2, &[READ], read::resp, cost::read),
    read(
        docs::DEBUG,
        -2,
        &[READ.range(2, -1, 2)],
        read::debug,
        cost::debug,
    ),
    read(docs::TYPE, -2, &[READ], inspect::type_of, cost::read),
    read(docs::STRLEN, -2, &[READ], inspect::strlen, cost::read),
    read(docs::ARRLEN, -2, &[READ], inspect::arrlen, cost::read),
    read(docs::ARRINDEX, -4, &[READ], inspect::arrindex, cost::search),
    read(docs::OBJLEN, -2, &[READ], inspect::objlen, cost::read),
    read(docs::OBJKEYS, -2, &[READ], inspect::objkeys, cost::read),
    write(docs::SET, -4, &[UPDATE], set::set, cost::write).deny_oom(),
    write(
        docs::MSET,
        -4,
        &[UPDATE.range(1, -1, 3)],
        set::mset,
        cost::mset,
    )
    .deny_oom(),
    write(docs::MERGE, -4, &[UPDATE], merge::merge, cost::merge).deny_oom(),
    write(docs::DEL, -2, &[DELETE], remove::del, cost::write),
    write(docs::FORGET, -2, &[DELETE], remove::del, cost::write),
    write(docs::CLEAR, -2, &[DELETE], remove::clear, cost::write),
    write(
        docs::NUMINCRBY,
        4,
        &[MODIFY],
        scalar::numincrby,
        cost::write,
    ),
    write(
        docs::NUMMULTBY,
        4,
        &[MODIFY],
        scalar::nummultby,
        cost::write,
    ),
    write(docs::NUMPOWBY, 4, &[MODIFY], scalar::numpowby, cost::write),
    write(
        docs::STRAPPEND,
        -3,
        &[MODIFY],
        scalar::strappend,
        cost::strappend,
    )
    .deny_oom(),
    write(docs::TOGGLE, 3, &[MODIFY], scalar::toggle, cost::write),
    write(
        docs::ARRAPPEND,
        -4,
        &[MODIFY],
        array::arrappend,
        cost::write,
    )
    .deny_oom(),
    write(
        docs::ARRINSERT,
        -5,
        &[MODIFY],
        array::arrinsert,
        cost::write,
    )
    .deny_oom(),
    write(docs::ARRPOP, -2, &[TAKE], array::arrpop, cost::write),
    write(docs::ARRTRIM, 5, &[MODIFY], array::arrtrim, cost::write),
];

const fn read(
    doc: &'static Doc,
    arity: i32,
    keys: &'static [KeySpec],
    handler: ReadFn,
    cost: CostFn,
) -> DataCommand {
    DataCommand::read(doc, arity, Group::Json, keys, handler).cost(Cost::Of(cost))
}

const fn write(
    doc: &'static Doc,
    arity: i32,
    keys: &'static [KeySpec],
    handler: WriteFn,
    cost: CostFn,
) -> DataCommand {
    DataCommand::write(doc, arity, Group::Json, keys, handler)
        // The handler adds the effects: see `editor`.
        .effects(effects::rules::nothing)
        .cost(Cost::Of(cost))
        .time(Time::LongIf(may_write_long))
}

/// A write is quick if it has one path that names one place, and short values.
fn may_write_long(args: &[&[u8]]) -> bool {
    const QUICK_BYTES: usize = 4096;
    args.len() > 6
        || args.get(2).is_some_and(|text| path::may_search(text))
        || args.get(5).is_some_and(|text| path::may_search(text))
        || args.iter().any(|arg| arg.len() > QUICK_BYTES)
}

/// The default path.
const ROOT: &[u8] = b".";

const WRONG_TYPE: CommandError = CommandError::of_text("Existing key has wrong Redis type");
const NO_KEY: CommandError =
    CommandError::of_text("ERR could not perform this operation on a key that doesn't exist");
const NO_PATH: CommandError = CommandError::of_text("ERR Path does not exist");
const NOT_AN_ARRAY: CommandError = CommandError::of_text("ERR Path does not exist or not an array");
const NOT_A_STRING_VALUE: CommandError =
    CommandError::of_text("WRONGTYPE wrong type of path value - expected string");

fn integer(text: &[u8]) -> CommandResult<i64> {
    parse_i64(text).ok_or(CommandError::of_text("Couldn't parse as integer"))
}

/// The errors of Redis's parser have no code.
#[cold]
fn refusal(error: JsonError) -> CommandError {
    match error {
        JsonError::Syntax(_) | JsonError::OutOfRange(_) => CommandError::reply(error.to_string()),
        JsonError::TooDeep | JsonError::TooLarge => CommandError::reply(format!("ERR {error}")),
    }
}

/// Returns the root of the object's document. Refuses another type.
fn document<'o>(object: &'o Object<'_>) -> CommandResult<Json<'o>> {
    object.json().ok_or(WRONG_TYPE)
}

/// The first half of a write, which may still refuse it. Calls `check` with the root of the document at `key`, if there is one.
fn plan<P>(
    ctx: &mut WriteContext<'_, '_>,
    rules: &Rules,
    key: &[u8],
    check: impl FnOnce(Option<Json<'_>>) -> CommandResult<P>,
) -> CommandResult<P> {
    let object = ctx.txn.lookup(key)?;
    let root = object.as_ref().map(document).transpose()?;
    let planned = check(root.inspect(|root| rules.meter.allow_for(*root)))?;
    let document_bytes = root.map_or(0, Json::document_bytes);
    drop(object);
    rules.meter.reserve(ctx.txn, key, document_bytes)?;
    Ok(planned)
}

/// The second half of a write: changes the document, which has no root if the key is missing. A change sends the keyspace event.
fn edit<R>(
    ctx: &mut WriteContext<'_, '_>,
    key: &[u8],
    event: &'static str,
    change: impl FnOnce(&mut Editor<'_, '_>) -> R,
) -> CommandResult<R> {
    let mut log = ctx.effects.map(|_| Log::new(key));
    let (result, is_changed) = ctx.txn.edit_json(key, |document, edit| {
        let log = log.as_mut();
        (
            change(&mut Editor {
                document,
                edit,
                log,
            }),
            edit.is_changed(),
        )
    })?;
    if is_changed {
        ctx.txn.notify(event, key);
        if let Some((log, (effects, skew))) = log.zip(ctx.effects) {
            log.send(ctx.txn, &mut effects.borrow_mut(), skew)?;
        }
    }
    Ok(result)
}

/// Refuses a write if the document would become too deep (`depth`) or too large (`bytes` more, minus the `replaced` value).
fn check_room<'d>(
    root: Json<'d>,
    depth: usize,
    bytes: usize,
    replaced: impl FnOnce() -> Option<Json<'d>>,
) -> CommandResult {
    if depth > MAX_DEPTH {
        return Err(refusal(JsonError::TooDeep));
    }
    let excess = (root.document_bytes() + bytes).saturating_sub(MAX_BYTES);
    match excess == 0 || excess <= replaced().map_or(0, Json::bytes) {
        true => Ok(()),
        false => Err(refusal(JsonError::TooLarge)),
    }
}

/// Refuses JSON.CLEAR and JSON.MERGE on an element of an array that has only integers, or only floats, as Redis 8.8 does. A command that
/// another server has executed is never refused.
fn check_number_arrays(root: Json<'_>, ways: &Ways, rules: &Rules) -> CommandResult {
    let is_float = |value: Json<'_>| match value.shape() {
        Shape::Number(number) => Some(matches!(number, Number::Float(_))),
        _ => None,
    };
    let numbers = ways.iter().filter(|_| !rules.is_copied).filter_map(|way| {
        let (_, parent) = way.split_last()?;
        Some((parent, is_float(root.at(way)?)?))
    });
    let mut seen = BTreeSet::new();
    for (parent, kind) in numbers.filter(|array| seen.insert(*array)) {
        let array = root
            .at(parent)
            .filter(|parent| parent.shape() == Shape::Array);
        if array.is_some_and(|array| {
            array
                .children()
                .all(|(_, value)| is_float(value) == Some(kind))
        }) {
            return Err(CommandError::reply("ERR bad object type"));
        }
    }
    Ok(())
}

/// Checks a path for a search index.
pub(crate) fn check_path(ctx: &WriteContext<'_, '_>, path: &[u8]) -> CommandResult {
    path::Path::parse(path, &Rules::of_search(ctx.txn.level())).map(drop)
}

/// Whether the text is a path or a projection. If so, an error of [`for_each_match`] is due to the document.
pub(crate) fn is_query(level: Level, text: &[u8]) -> bool {
    path::Query::parse(text, &Rules::of_search(level)).is_ok()
}

/// Calls `visit` with each match of a path, for a search index. Returns the fuel used, or `None` if `max_steps` were too few.
///
/// As in Redis, a projection has no matches.
pub(crate) fn for_each_match<'d>(
    level: Level,
    root: Json<'d>,
    path: &[u8],
    max_steps: usize,
    mut visit: impl FnMut(Json<'d>) -> CommandResult,
) -> CommandResult<Option<usize>> {
    let mut rules = Rules::of_search(level);
    // Otherwise the limits of all paths come first, and more fuel would not help.
    let is_limited = max_steps < meter::FREE_SEARCH_STEPS + path::budget(root);
    if is_limited {
        rules.meter.max_steps = max_steps;
    }
    rules.meter.allow_for(root);
    let query = path::Query::parse(path, &rules)?;
    let Some(path) = query.path() else {
        return Ok(Some(0));
    };
    match path.select(root, &rules, &mut |found, _| visit(found)) {
        Ok(steps) => Ok(Some(rules.meter.steps().max(steps as usize))),
        Err(error) if is_limited && error.to_string() == path::too_much_work().to_string() => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}
