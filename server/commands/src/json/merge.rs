//! JSON.MERGE.

use resp::Writer;
use storage::types::Edit;
use storage::types::json::{Document, Json, JsonValue, Shape};

use super::path::Way;
use super::set::{Condition, Target, takes_format, write_stored};
use super::{NumberArrays, check_room, edit, outermost, parse_value};
use crate::args::Args;
use crate::context::WriteContext;
use crate::error::CommandResult;

/// JSON.MERGE key path value
pub(super) fn merge(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, path, text) = (args.bytes()?, args.bytes()?, args.bytes()?);
    while takes_format(args, "json.merge")? {}
    args.finish()?;
    let patch = parse_value(text, None)?;
    let number_arrays = NumberArrays::of(ctx);
    let is_stored = edit(ctx, key, "json.merge", |document, edit| {
        match (
            document.root(),
            Target::find(document.root(), path, &patch, Condition::Always)?,
        ) {
            (Some(root), Target::Values(mut ways)) => {
                number_arrays.check(root, &outermost(ways.clone()))?;
                // What is there may stay.
                check_room(root, 0, ways.len() * patch.json().bytes(), || None)?;
                ways.sort_unstable();
                Matches::of(root, &ways, 0).merge(document, &mut Way::new(), patch.json(), edit);
                Ok(!ways.is_empty())
            }
            // A new value keeps the nulls of the patch.
            (_, target) => Ok(target.store(document, patch.json(), edit)),
        }
    })?;
    write_stored(is_stored, out);
    Ok(())
}

/// The matches at a value and below it. A match may lie within another one, whose patch moves or removes it. So members are noted by name.
struct Matches {
    is_match: bool,
    below: Vec<(Child, Matches)>,
}

enum Child {
    Element(usize),
    Member(Vec<u8>),
}

impl Matches {
    /// The `ways` are sorted, and all pass `value` after `depth` steps.
    fn of(value: Json<'_>, ways: &[Way], depth: usize) -> Self {
        let (here, longer) = ways.split_at(ways.partition_point(|way| way.len() == depth));
        let by_child = longer.chunk_by(|one, next| one[depth] == next[depth]);
        let below = by_child.filter_map(|ways| {
            let nth = ways[0][depth] as usize;
            let (name, inner) = value.children_from(nth).next()?;
            let child = match value.shape() {
                Shape::Array => Child::Element(nth),
                _ => Child::Member(name.to_vec()),
            };
            Some((child, Self::of(inner, ways, depth + 1)))
        });
        Self {
            is_match: !here.is_empty(),
            below: below.collect(),
        }
    }

    /// From the outside in.
    fn merge(&self, document: &mut Document, way: &mut Way, patch: Json<'_>, edit: &mut Edit<'_>) {
        if self.is_match {
            merge_at(document, way, patch, edit);
        }
        for (child, matches) in &self.below {
            let found = document.at(way).and_then(|value| match child {
                &Child::Element(nth) if value.shape() == Shape::Array => {
                    value.child(nth).map(|_| nth)
                }
                Child::Element(_) => None,
                Child::Member(name) => value.member(name).map(|(nth, _)| nth),
            });
            if let Some(nth) = found {
                way.push(nth as u32);
                matches.merge(document, way, patch, edit);
                way.pop();
            }
        }
    }
}

/// Applies a merge patch (RFC 7396).
fn merge_at(document: &mut Document, way: &mut Way, patch: Json<'_>, edit: &mut Edit<'_>) {
    if patch.shape() != Shape::Object {
        return document.set(way, patch, edit);
    }
    let empty = JsonValue::of(Shape::Object);
    if document.at(way).map(Json::shape) != Some(Shape::Object) {
        document.set(way, empty.json(), edit);
    }
    for (name, patch) in patch.children() {
        let found = document.at(way).and_then(|object| object.member(name));
        let nth = match (found.map(|(nth, _)| nth), patch.shape()) {
            (None, Shape::Null) => continue,
            (Some(nth), Shape::Null) => {
                document.remove_member(way, nth, edit);
                continue;
            }
            (Some(nth), _) => nth,
            (None, _) => document.add_member(way, name, empty.json(), edit),
        };
        way.push(nth as u32);
        merge_at(document, way, patch, edit);
        way.pop();
    }
}
