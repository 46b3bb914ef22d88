//! What JSON commands cost a script: the steps of their paths, and the work for each match. See [`crate::cost`].

use resp::Protocol;
use storage::dataset::View;
use storage::types::json::Json;

use super::ROOT;
use super::path::Path;
use super::read::Options;
use crate::args::Args;
use crate::error::CommandResult;

/// The steps for changing one value, besides its bytes.
const STEPS_OF_CHANGE: u64 = 200;
/// Bytes for one step: those that are parsed and stored, or compared value by value; those of a string that is copied.
const BYTES_OF_VALUES: u64 = 2;
const BYTES_COPIED: u64 = 16;

/// The steps of a path, and `each` for each match.
fn of_path(
    view: &View<'_>,
    key: &[u8],
    path: &[u8],
    each: impl Fn(Json<'_>) -> u64,
) -> CommandResult<u64> {
    let object = view.peek(key)?;
    let Some(root) = object.as_ref().and_then(|object| object.json()) else {
        return Ok(0);
    };
    let mut steps = path.len() as u64;
    // A path that is refused has used its whole budget.
    let selected = Path::parse(path)?.select(root, &mut |value, _| steps += each(value));
    Ok(steps + selected.unwrap_or_else(|_| super::path::budget(root) as u64))
}

fn key_and_path<'a>(args: &[&'a [u8]]) -> (&'a [u8], &'a [u8]) {
    (args[1], args.get(2).copied().unwrap_or(ROOT))
}

/// key [path], where the reply pays for the rest
pub(super) fn read(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let (key, path) = key_and_path(args);
    of_path(view, key, path, |value| value.search_steps() as u64)
}

/// JSON.GET
pub(super) fn get(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let options = Options::parse(&mut Args::behind(args, 1), Protocol::Resp3)?;
    options
        .paths
        .iter()
        .map(|path| of_path(view, args[1], path, of_values))
        .sum()
}

/// JSON.MGET
pub(super) fn mget(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let (keys, path) = (&args[1..args.len() - 1], args[args.len() - 1]);
    keys.iter()
        .map(|key| of_path(view, key, path, of_values))
        .sum()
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
    let of_triple =
        |&[key, path, value]: &[&[u8]; 3]| Ok(2 * write(view, &[args[0], key, path, value])?);
    triples.iter().map(of_triple).sum()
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

/// The steps for going through a value and all below it.
fn of_values(value: Json<'_>) -> u64 {
    value.bytes() as u64 / BYTES_OF_VALUES
}

fn of_texts(texts: &[&[u8]]) -> u64 {
    texts
        .iter()
        .map(|text| text.len() as u64 / BYTES_OF_VALUES)
        .sum()
}
