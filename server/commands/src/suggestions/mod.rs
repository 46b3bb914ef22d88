//! Suggestions: FT.SUGADD FT.SUGDEL FT.SUGLEN, and FT.SUGGET in `get`. They are a type of key, and have nothing to do with indexes.

mod docs;
mod get;

use keyspace::dataset::{KeyNeed, Object, Txn, View};
use keyspace::types::suggestions::{MAX_TEXT_BYTES, Suggestions};
use resp::Writer;
use storage::level::REDIS_8_10;

use crate::args::Args;
use crate::budget;
use crate::context::{ReadContext, WriteContext};
use crate::cost::Cost;
use crate::effects::{Effects, Write, rules};
use crate::error::{CommandError, CommandResult};
use crate::key_specs::{DELETE, INSPECT, READ, UPDATE};
use crate::needs;
use crate::number::parse_f64;
use crate::spec::{DataCommand, Group};
use crate::traits::Time;

const GROUP: Group = Group::Suggestions;

/// The most characters of a string that Redis stores.
const MAX_TEXT_LETTERS: usize = 255;

/// The commands for suggestions.
pub static COMMANDS: &[DataCommand] = &[
    DataCommand::write(docs::SUGADD, -4, GROUP, &[UPDATE], add)
        .effects(effects_of_add)
        .selecting(needs::one_member)
        .cost(Cost::Of(cost_of_change))
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write(docs::SUGDEL, 3, GROUP, &[DELETE], delete)
        .effects(rules::same)
        .selecting(needs::one_member)
        .cost(Cost::Of(cost_of_change))
        .time(Time::Quick),
    DataCommand::read(docs::SUGLEN, 2, GROUP, &[INSPECT], len)
        .selecting(needs::key_itself)
        .time(Time::Quick),
    DataCommand::read(docs::SUGGET, -3, GROUP, &[READ], get::get).cost(Cost::Of(get::cost)),
];

/// Returns the object as suggestions. Refuses another type.
fn suggestions<'o>(object: &'o Object<'_>) -> CommandResult<&'o Suggestions> {
    object.suggestions().ok_or(CommandError::WRONG_TYPE)
}

fn count_letters(text: &[u8]) -> usize {
    String::from_utf8_lossy(text).chars().count()
}

fn parse_score(text: &[u8]) -> f32 {
    parse_f64(text).map_or(f32::NAN, |it| it as f32)
}

/// Whether the command is an FT.SUGADD with a score or increment of 0, which Redis ignores before 8.10.
pub fn adds_zero_score(args: &[&[u8]]) -> bool {
    matches!(args, [name, _, _, score, ..] if name.eq_ignore_ascii_case(b"FT.SUGADD") && parse_score(score) == 0.0)
}

/// The fuel for folding and finding a string, and for writing its old payload again.
fn cost_of_change(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let (key, text) = (args[1], args[2]);
    let mut view = view.again(view.db());
    view.focus([KeyNeed::new(key, [text])], 0);
    let object = view.peek(key)?;
    view.forget_lookups();
    let old = object.as_ref().and_then(|it| it.suggestions()?.get(text));
    Ok((100 + 8 * text.len() + old.map_or(0, |it| it.payload.len() / 16)) as u64)
}

/// FT.SUGADD key string score [INCR] [PAYLOAD payload]
fn add(ctx: &mut WriteContext<'_, '_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let (key, text, score) = (args.bytes()?, args.bytes()?, args.bytes()?);
    let (mut increments, mut payload) = (false, &[][..]);
    while let Some(option) = args.peek() {
        if args.flag("INCR") {
            increments = true;
        } else if args.flag("PAYLOAD") {
            payload = args.bytes().map_err(|_| {
                CommandError::reply("Invalid payload: Expected an argument, but none provided")
            })?;
        } else {
            return Err(CommandError::quoting([b"Unknown argument `", option, b"`"]));
        }
    }
    let (old_score, old_bytes) = match ctx.txn.lookup(key)? {
        Some(object) => suggestions(&object)?
            .get(text)
            .map(|it| (it.score, it.payload.len()))
            .unwrap_or_default(),
        None => (0.0, 0),
    };
    let given = parse_score(score);
    let score = if increments { old_score + given } else { given };
    if score.is_nan() {
        return Err(CommandError::reply("ERR invalid score"));
    }
    if payload.is_empty() {
        // The old payload is written again.
        budget::reserve(ctx.txn, old_bytes)?;
    }
    // Redis answers the others with the unchanged length, and sends them to its replicas. An error would stop such a link.
    let is_stored = (given != 0.0 || ctx.txn.level() >= REDIS_8_10)
        && (1..=MAX_TEXT_BYTES).contains(&text.len())
        && count_letters(text) <= MAX_TEXT_LETTERS;
    let len = ctx.txn.edit_suggestions(key, |all, edit| {
        match is_stored {
            true => all.set(text, score, payload, edit),
            false => all.create(edit),
        }
        all.len()
    })?;
    ctx.txn.notify("ft.sugadd", key);
    out.integer(len as i64);
    Ok(())
}

/// The FT.SUGADD commands that store a suggestion on a server of any version. `send` gets the arguments that follow the text of each.
pub fn add_on_any_version(score: f32, payload: &[u8], mut send: impl FnMut(&[&[u8]])) {
    if score != 0.0 {
        return send(&[f64::from(score).to_string().as_bytes(), b"PAYLOAD", payload]);
    }
    // Below level 17, and before Redis 8.10, only an increment leads to this score.
    send(&[b"1", b"PAYLOAD", payload]);
    send(&[b"-1", b"INCR"]);
}

/// The command itself, unless an older replica would ignore it.
fn effects_of_add(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> storage::Result<()> {
    if !adds_zero_score(write.args) || txn.level() < REDIS_8_10 {
        return rules::same(write, txn, effects);
    }
    let (name, key, text) = (write.args[0], write.args[1], write.args[2]);
    let (db, view) = (txn.db(), txn.view());
    let object = view.peek(key)?;
    let mut add = |rest: &[&[u8]]| effects.push(db, &[&[name, key, text], rest].concat());
    match object.as_ref().and_then(|it| it.suggestions()?.get(text)) {
        None => add(&write.args[3..]),
        Some(stored) => add_on_any_version(stored.score, stored.payload, add),
    }
    Ok(())
}

/// FT.SUGDEL key string
fn delete(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, text) = (args.bytes()?, args.bytes()?);
    let (is_there, len) = match ctx.txn.lookup(key)? {
        Some(object) => suggestions(&object).map(|all| (all.get(text).is_some(), all.len()))?,
        None => (false, 0),
    };
    if is_there {
        ctx.txn
            .edit_suggestions(key, |all, edit| all.remove(text, edit))?;
        ctx.txn.notify("ft.sugdel", key);
    }
    if len == usize::from(is_there) {
        ctx.delete(key)?;
    }
    out.integer(is_there.into());
    Ok(())
}

/// FT.SUGLEN key
fn len(ctx: &ReadContext<'_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let object = ctx.view.lookup(args.bytes()?)?;
    let all = object.as_ref().map(suggestions).transpose()?;
    out.integer(all.map_or(0, Suggestions::len) as i64);
    Ok(())
}
