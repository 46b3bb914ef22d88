//! Removing values: JSON.DEL JSON.FORGET JSON.CLEAR.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use resp::Writer;
use storage::types::Edit;
use storage::types::json::{Document, Json, JsonValue, Number, Shape};

use super::path::{self, Path, Way};
use super::{NO_KEY, NumberArrays, edit, outermost, path_or_root};
use crate::args::Args;
use crate::context::WriteContext;
use crate::error::CommandResult;

/// JSON.DEL key [path], and JSON.FORGET
pub(super) fn del(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, path) = (args.bytes()?, path_or_root(args));
    let removed = edit(ctx, key, "json.del", |document, edit| {
        let Some(root) = document.root() else {
            return Ok(0);
        };
        if path::is_root(path) {
            document.remove_root(edit);
            return Ok(1);
        }
        let mut ways = outermost(Path::parse(path)?.ways(root)?);
        // The deepest ones come first: a removal changes only the ways that lead through its parent.
        ways.sort_by_key(|way| Reverse(way.len()));
        let families = ways.chunk_by(|one, next| parent(one) == parent(next));
        let removed: usize = families
            .map(|siblings| remove(document, siblings, edit))
            .sum();
        if removed > 0 && document.root().is_some_and(Json::is_empty) {
            document.remove_root(edit);
        }
        Ok(removed)
    })?;
    out.integer(removed as i64);
    Ok(())
}

fn parent(way: &[u32]) -> Option<&[u32]> {
    way.split_last().map(|(_, parent)| parent)
}

/// Removes the values at sorted ways that have one parent, and returns their number.
fn remove(document: &mut Document, siblings: &[Way], edit: &mut Edit<'_>) -> usize {
    let found = parent(&siblings[0]).and_then(|way| Some((way, document.at(way)?)));
    let Some((way, container)) = found else {
        return 0;
    };
    let (len, position) = (container.len(), |child: &Way| child[way.len()] as usize);
    if container.shape() == Shape::Array {
        // As in Redis, a position that is matched twice is removed twice.
        let runs = siblings.chunk_by(|one, next| position(one) + 1 == position(next));
        let ranges = runs.map(|run| position(&run[0])..position(&run[0]) + run.len());
        document.remove_elements(way, &ranges.rev().collect::<Vec<_>>(), edit);
    } else {
        // Redis removes members in the order of their names, which decides where the others end up.
        let name = |child| Some(container.children_from(position(child)).next()?.0.to_vec());
        for name in siblings.iter().filter_map(name).collect::<BTreeSet<_>>() {
            if let Some((nth, _)) = document.at(way).and_then(|object| object.member(&name)) {
                document.remove_member(way, nth, edit);
            }
        }
    }
    len - document.at(way).map_or(0, Json::len)
}

/// JSON.CLEAR key [path]
pub(super) fn clear(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, path) = (args.bytes()?, path_or_root(args));
    let number_arrays = NumberArrays::of(ctx);
    let count = edit(ctx, key, "json.clear", |document, edit| {
        let root = document.root().ok_or(NO_KEY)?;
        let mut ways = outermost(Path::parse(path)?.ways(root)?);
        ways.retain(|way| root.at(way).and_then(cleared).is_some());
        number_arrays.check(root, &ways)?;
        for way in &ways {
            if let Some(value) = document.at(way).and_then(cleared) {
                document.set(way, value.json(), edit);
            }
        }
        Ok(ways.len())
    })?;
    out.integer(count as i64);
    Ok(())
}

/// What JSON.CLEAR makes of a value; `None` if it stays.
fn cleared(value: Json<'_>) -> Option<JsonValue> {
    match value.shape() {
        Shape::Number(number) if number.to_float() != 0.0 => {
            Some(JsonValue::of(Shape::Number(Number::Integer(0))))
        }
        shape @ (Shape::Array | Shape::Object) if !value.is_empty() => Some(JsonValue::of(shape)),
        _ => None,
    }
}
