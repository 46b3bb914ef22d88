//! Changing arrays: JSON.ARRAPPEND JSON.ARRINSERT JSON.ARRPOP JSON.ARRTRIM.

use keyspace::types::json::{self, Json, JsonValue, Shape};
use resp::Writer;

use super::change::{Change, Changes, EachMatch, Match, Results, write_len};
use super::path::clamp;
use super::{NOT_AN_ARRAY, Rules, integer};
use crate::args::Args;
use crate::context::WriteContext;
use crate::error::{CommandError, CommandResult};

impl EachMatch<'_> {
    /// Changes each match that is an array. `decide` gets it with its length.
    fn run_on_arrays<'v, R>(
        &self,
        ctx: &mut WriteContext<'_, '_>,
        decide: impl Fn(Match<'_>, usize) -> CommandResult<(Change<'v>, R)>,
    ) -> CommandResult<Results<R>> {
        self.run(ctx, |found| {
            let is_array = found.value.shape() == Shape::Array;
            is_array
                .then(|| decide(found, found.value.len()))
                .transpose()
        })
    }
}

fn parse_values(texts: &[&[u8]], rules: &Rules) -> CommandResult<Vec<JsonValue>> {
    texts
        .iter()
        .map(|text| rules.parse_value(text, None))
        .collect()
}

/// JSON.ARRAPPEND key path value [value ...]
pub(super) fn arrappend(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let rules = &Rules::of_write(ctx);
    let mut each = EachMatch::parse(rules, "json.arrappend", Changes::ArrayEnds, args)?;
    each.seed = Some(Shape::Array);
    let values = parse_values(args.rest(), rules)?;
    let results = each.run_on_arrays(ctx, |_, len| {
        Ok((Change::Insert(len, &values), len + values.len()))
    })?;
    results.write(NOT_AN_ARRAY, out, write_len)
}

/// JSON.ARRINSERT key path index value [value ...]
pub(super) fn arrinsert(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let rules = &Rules::of_write(ctx);
    let mut each = EachMatch::parse(rules, "json.arrinsert", Changes::Arrays, args)?;
    let (index, values) = (integer(args.bytes()?)?, parse_values(args.rest(), rules)?);
    each.seed = (index == 0).then_some(Shape::Array);
    let results = each.run_on_arrays(ctx, |_, len| {
        // Valkey accepts any negative index for an empty array.
        if index.unsigned_abs() > len as u64 && !(rules.is_valkey() && len == 0 && index < 0) {
            return Err(CommandError::reply("ERR index out of bounds"));
        }
        Ok((
            Change::Insert(clamp(index, len), &values),
            len + values.len(),
        ))
    })?;
    results.write(NOT_AN_ARRAY, out, write_len)
}

/// JSON.ARRPOP key [path [index]]
pub(super) fn arrpop(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let rules = &Rules::of_write(ctx);
    let each = EachMatch::parse(rules, "json.arrpop", Changes::Arrays, args)?;
    let index = args.bytes().map_or(Ok(-1), integer)?;
    args.finish()?;
    let mut results = each.run_on_arrays(ctx, |array, len| {
        let at = clamp(index, len).min(len.saturating_sub(1));
        let popped = array.value.child(at).filter(|_| !array.is_trial);
        let text = |value: Json<'_>| json::text(value).into_boxed_slice();
        Ok((
            Change::Remove([at..len.min(at + 1), 0..0]),
            popped.map(text),
        ))
    })?;
    // A legacy path returns the last result, and here Redis visits the elements of an array backwards.
    if !rules.is_exact && results.is_legacy && results.part_in_array {
        results.each.reverse();
    }
    results.write(NOT_AN_ARRAY, out, |popped, out| out.bulk_or_null(popped))
}

/// JSON.ARRTRIM key path start stop
pub(super) fn arrtrim(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let rules = &Rules::of_write(ctx);
    let each = EachMatch::parse(rules, "json.arrtrim", Changes::Arrays, args)?;
    let (start, stop) = match (integer(args.bytes()?)?, integer(args.bytes()?)?) {
        // Valkey does not count from the end.
        (_, ..0) if rules.is_valkey() => (i64::MAX, 0),
        (..0, stop) if rules.is_valkey() => (0, stop),
        bounds => bounds,
    };
    let results = each.run_on_arrays(ctx, |_, len| {
        let end = len.min(clamp(stop, len) + 1);
        let start = clamp(start, len).min(end);
        Ok((Change::Remove([end..len, 0..start]), end - start))
    })?;
    results.write(NOT_AN_ARRAY, out, write_len)
}
