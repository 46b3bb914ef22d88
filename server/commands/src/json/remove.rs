//! Removing values: JSON.DEL JSON.FORGET JSON.CLEAR.

use std::cmp::Reverse;

use resp::Writer;
use storage::types::Edit;
use storage::types::json::{Document, Json, JsonValue, Number, Shape};

use super::path::{self, Path, Way};
use super::{NO_KEY, NumberArrays, edit, outermost, path_or_root};
use crate::args::Args;
use crate::context::WriteContext;
use crate::error::CommandResult;

/// A child that is to go. The order is that of removal, in which Redis's members end up.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Doomed {
    /// From the last one on, so that the positions of the others hold.
    Element(Reverse<usize>),
    /// By name, since a removal moves another member.
    Member(Vec<u8>),
}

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
        // As in Redis, a position that is matched twice is removed twice.
        let is_in_array = |way: &[u32]| {
            way.split_last()
                .and_then(|(_, parent)| root.at(parent))
                .map(Json::shape)
                == Some(Shape::Array)
        };
        ways.dedup_by(|way, same| way == same && !is_in_array(way));
        let mut doomed: Vec<_> = ways.into_iter().filter_map(|way| doom(root, way)).collect();
        doomed.sort_unstable();
        let remove = |(_, parent, child): &&(_, Way, Doomed)| {
            remove(document, parent, child, edit).is_some()
        };
        let removed = doomed.iter().filter(remove).count();
        if removed > 0 && document.root().is_some_and(Json::is_empty) {
            document.remove_root(edit);
        }
        Ok(removed)
    })?;
    out.integer(removed as i64);
    Ok(())
}

/// The deepest ones come first: a removal changes only the ways that lead through its parent.
fn doom(root: Json<'_>, mut way: Way) -> Option<(Reverse<usize>, Way, Doomed)> {
    let nth = way.pop()? as usize;
    let parent = root.at(&way)?;
    let child = match parent.shape() {
        Shape::Array => Doomed::Element(Reverse(nth)),
        _ => Doomed::Member(parent.children_from(nth).next()?.0.to_vec()),
    };
    Some((Reverse(way.len()), way, child))
}

/// `None` if the child is gone already.
fn remove(document: &mut Document, way: &[u32], child: &Doomed, edit: &mut Edit<'_>) -> Option<()> {
    let parent = document.at(way)?;
    match child {
        &Doomed::Element(Reverse(nth)) => {
            parent.child(nth)?;
            document.splice(way, nth..nth + 1, &[], edit);
        }
        Doomed::Member(name) => document.remove_member(way, parent.member(name)?.0, edit),
    }
    Some(())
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
