//! The fuel that JSON commands cost a script: for following their paths, and for each match. See [`crate::cost`].

use keyspace::dataset::View;
use keyspace::types::json::Json;
use resp::Protocol;

use super::path::Query;
use super::read::Options;
use super::{ROOT, Rules, meter};
use crate::args::Args;
use crate::error::CommandResult;

const STEPS_OF_CHANGE: u64 = meter::STEPS_OF_CHANGE as u64;
const BYTES_COPIED: u64 = meter::BYTES_COPIED as u64;
/// Bytes per unit of fuel, when they are parsed and stored, or compared value by value.
const BYTES_OF_VALUES: u64 = 2;

/// The fuel for following paths in their keys. `each` gets the index of the path and a match, and returns the fuel for that match.
fn of_paths<'a>(
    view: &View<'_>,
    paths: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    each: impl Fn(usize, Json<'_>) -> u64,
) -> CommandResult<u64> {
    let (rules, mut steps) = (Rules::of_estimate(view), 0);
    for (nth, (key, path)) in paths.enumerate() {
        let object = view.peek(key)?;
        let Some(root) = object.as_ref().and_then(|object| object.json()) else {
            continue;
        };
        rules.meter.allow_for_key(key, root);
        steps += path.len() as u64;
        let selected = Query::parse(path, &rules)?.for_each(root, &rules, |value| {
            let of_match = each(nth, value);
            steps += of_match;
            rules.meter.work(of_match as usize)
        });
        // A path that is refused has used its whole budget, and the command ends there.
        steps += selected
            .as_ref()
            .map_or(super::path::budget(root) as u64, |steps| *steps);
        if selected.and(rules.meter.work(path.len())).is_err() && rules.meter.is_on {
            break;
        }
    }
    // The meter has also counted the work of large patterns.
    Ok(steps.max(rules.meter.search_steps() as u64))
}

/// The fuel for following a path, plus `each` for each match.
fn of_path(
    view: &View<'_>,
    key: &[u8],
    path: &[u8],
    each: impl Fn(Json<'_>) -> u64,
) -> CommandResult<u64> {
    of_paths(view, [(key, path)].into_iter(), |_, value| each(value))
}

fn key_and_path<'a>(args: &[&'a [u8]]) -> (&'a [u8], &'a [u8]) {
    (args[1], args.get(2).copied().unwrap_or(ROOT))
}

/// key [path]. The reply is charged separately.
pub(super) fn read(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let (key, path) = key_and_path(args);
    of_path(view, key, path, |value| value.search_steps() as u64)
}

/// JSON.GET
pub(super) fn get(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let options = Options::parse(&mut Args::after(args, 1), Protocol::Resp3)?;
    of_paths(
        view,
        options.paths.iter().map(|path| (args[1], *path)),
        |_, value| of_values(value),
    )
}

/// JSON.MGET
pub(super) fn mget(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let (keys, path) = (&args[1..args.len() - 1], args[args.len() - 1]);
    of_paths(view, keys.iter().map(|key| (*key, path)), |_, value| {
        of_values(value)
    })
}

/// JSON.ARRINDEX
pub(super) fn search(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    Ok(of_texts(&args[3..]) + of_path(view, args[1], args[2], of_values)?)
}

/// JSON.DEBUG
pub(super) fn debug(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    if args.len() < 3 {
        return Ok(0);
    }
    let (key, path) = key_and_path(&args[1..]);
    of_path(view, key, path, of_values)
}

/// key [path] [value ...]
pub(super) fn write(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let (key, path) = key_and_path(args);
    let values = of_texts(args.get(3..).unwrap_or_default());
    Ok(values + of_path(view, key, path, |_| STEPS_OF_CHANGE + values)?)
}

/// JSON.MERGE changes the document once for each member of the patch.
pub(super) fn merge(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let members = args[3].iter().filter(|byte| **byte == b':').count() as u64;
    let each = (1 + members) * STEPS_OF_CHANGE + of_texts(&args[3..]);
    Ok(each + of_path(view, args[1], args[2], |_| each)?)
}

/// JSON.MSET follows each path twice.
pub(super) fn mset(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let (triples, _) = args[1..].as_chunks::<3>();
    let of_value = |nth: usize| of_texts(&triples[nth][2..]);
    let paths = triples.iter().map(|&[key, path, _]| (key, path));
    let steps = of_paths(view, paths, |nth, _| STEPS_OF_CHANGE + of_value(nth))?;
    Ok(2 * (steps + (0..triples.len()).map(of_value).sum::<u64>()))
}

/// JSON.STRAPPEND copies each string.
pub(super) fn strappend(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let (key, path) = key_and_path(&args[..args.len() - 1]);
    let each = STEPS_OF_CHANGE + of_texts(&args[args.len() - 1..]);
    of_path(view, key, path, |value| match value.is_paged() {
        true => 0,
        false => each + value.bytes() as u64 / BYTES_COPIED,
    })
}

/// The fuel for visiting a value and all its descendants.
fn of_values(value: Json<'_>) -> u64 {
    value.bytes() as u64 / BYTES_OF_VALUES
}

fn of_texts(texts: &[&[u8]]) -> u64 {
    texts
        .iter()
        .map(|text| text.len() as u64 / BYTES_OF_VALUES)
        .sum()
}
