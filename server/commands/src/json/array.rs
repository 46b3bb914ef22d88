//! Changing arrays: JSON.ARRAPPEND JSON.ARRINSERT JSON.ARRPOP JSON.ARRTRIM.

use resp::Writer;
use storage::types::json::{self, Json, JsonValue, Shape};

use super::change::{Change, Results, change_each, write_len};
use super::path::clamp;
use super::{NOT_AN_ARRAY, integer, parse_value, path_or_root};
use crate::args::Args;
use crate::context::WriteContext;
use crate::error::{CommandError, CommandResult};

/// Changes each match that is an array. `plan` gets it with its length.
fn change_arrays<'v, R>(
    ctx: &mut WriteContext<'_, '_>,
    event: &'static str,
    key_and_path: (&[u8], &[u8]),
    plan: impl Fn(Json<'_>, usize) -> CommandResult<(Change<'v>, R)>,
) -> CommandResult<Results<R>> {
    change_each(ctx, event, key_and_path, |value| {
        let is_array = value.shape() == Shape::Array;
        is_array.then(|| plan(value, value.len())).transpose()
    })
}

fn parse_values(texts: &[&[u8]]) -> CommandResult<Vec<JsonValue>> {
    texts.iter().map(|text| parse_value(text, None)).collect()
}

/// JSON.ARRAPPEND key path value [value ...]
pub(super) fn arrappend(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, path, values) = (args.bytes()?, args.bytes()?, parse_values(args.rest())?);
    let results = change_arrays(ctx, "json.arrappend", (key, path), |_, len| {
        Ok((Change::Splice(len..len, &values), len + values.len()))
    })?;
    results.write(NOT_AN_ARRAY, out, write_len)
}

/// JSON.ARRINSERT key path index value [value ...]
pub(super) fn arrinsert(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, path, index) = (args.bytes()?, args.bytes()?, integer(args.bytes()?)?);
    let values = parse_values(args.rest())?;
    let results = change_arrays(ctx, "json.arrinsert", (key, path), |_, len| {
        if index.unsigned_abs() > len as u64 {
            return Err(CommandError::reply("ERR index out of bounds"));
        }
        let at = clamp(index, len);
        Ok((Change::Splice(at..at, &values), len + values.len()))
    })?;
    results.write(NOT_AN_ARRAY, out, write_len)
}

/// JSON.ARRPOP key [path [index]]
pub(super) fn arrpop(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, path) = (args.bytes()?, path_or_root(args));
    let index = args.bytes().map_or(Ok(-1), integer)?;
    args.finish()?;
    let mut results = change_arrays(ctx, "json.arrpop", (key, path), |array, len| {
        let at = clamp(index, len).min(len.saturating_sub(1));
        Ok((
            Change::Splice(at..len.min(at + 1), &[]),
            array.child(at).map(json::text),
        ))
    })?;
    // The older form gets the last result, and Redis goes through the elements of an array backwards here.
    if results.is_legacy && results.part_in_array {
        results.each.reverse();
    }
    results.write(NOT_AN_ARRAY, out, |popped, out| match popped {
        Some(text) => out.bulk(&text),
        None => out.null(),
    })
}

/// JSON.ARRTRIM key path start stop
pub(super) fn arrtrim(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, path) = (args.bytes()?, args.bytes()?);
    let (start, stop) = (integer(args.bytes()?)?, integer(args.bytes()?)?);
    let results = change_arrays(ctx, "json.arrtrim", (key, path), |_, len| {
        let end = len.min(clamp(stop, len) + 1);
        let kept = clamp(start, len).min(end)..end;
        Ok((Change::Keep(kept.clone(), len), kept.len()))
    })?;
    results.write(NOT_AN_ARRAY, out, write_len)
}
