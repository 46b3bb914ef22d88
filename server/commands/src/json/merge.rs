//! JSON.MERGE.

use keyspace::types::json::{Json, JsonValue, Shape};
use resp::Writer;

use super::editor::Editor;
use super::meter::Meter;
use super::path::{NamedWay, Way, Ways};
use super::rules::{Rules, uncertain};
use super::set::{Condition, Target, takes_format, write_stored};
use super::{check_number_arrays, check_room, edit, plan};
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
    let rules = &Rules::of_write(ctx);
    uncertain(rules.is_valkey(), "JSON.MERGE")?;
    let patch = rules.parse_value(text, None)?;
    let (creation, places) = plan(ctx, rules, key, |root| {
        let mut target = Target::find(root, path, &patch, Condition::Always, rules)?;
        match root {
            Some(root) if !target.values.is_empty() => Ok((
                target.creation.take(),
                Places::check(root, target.values, patch.json(), rules)?,
            )),
            _ => Ok((None, Places::New(target))),
        }
    })?;
    let is_stored = edit(ctx, key, "json.merge", |editor| {
        if let Some(creation) = creation {
            creation.create(editor, patch.json());
        }
        places.merge(editor, patch.json())
    })?;
    write_stored(is_stored, out);
    Ok(())
}

/// Where a patch goes.
enum Places<'a> {
    /// There is no value yet. The new one keeps the nulls of the patch.
    New(Target<'a>),
    Apart(Ways),
    /// A match lies within another one, whose patch may move or remove it. The outer one comes first.
    Nested(Vec<NamedWay>),
}

impl Places<'_> {
    fn check(root: Json<'_>, ways: Ways, patch: Json<'_>, rules: &Rules) -> CommandResult<Self> {
        check_number_arrays(root, &ways.clone().outermost(), rules)?;
        // The old contents may stay, so they free no room.
        check_room(root, 0, ways.len() * patch.bytes(), || None)?;
        let ways = ways.distinct();
        for way in ways.iter() {
            count_work(root.at(way), patch, way.len(), &rules.meter)?;
        }
        match ways.are_nested() {
            true => ways.named(root, &rules.meter).map(Self::Nested),
            false => Ok(Self::Apart(ways)),
        }
    }

    /// Applies the patch. Returns false if there is no place for it.
    fn merge(self, editor: &mut Editor<'_, '_>, patch: Json<'_>) -> bool {
        match self {
            Self::New(target) => return target.store(editor, patch),
            Self::Apart(ways) => ways
                .iter()
                .for_each(|way| merge_at(editor, &mut Way::from(way), patch)),
            Self::Nested(ways) => {
                for named in ways {
                    if let Some(mut way) = editor.at(&[]).and_then(|root| named.find(root)) {
                        merge_at(editor, &mut way, patch);
                    }
                }
            }
        }
        true
    }
}

/// Each member of a patch is a change of its own.
fn count_work(
    value: Option<Json<'_>>,
    patch: Json<'_>,
    depth: usize,
    meter: &Meter,
) -> CommandResult {
    if patch.shape() != Shape::Object {
        return Ok(());
    }
    let (large, mut removed) = (value.filter(|value| value.is_paged()), 0);
    for (name, patch) in patch.children() {
        let member = large
            .and_then(|object| object.member(name))
            .map(|(_, member)| member);
        removed += usize::from(member.is_some() && patch.shape() == Shape::Null);
        meter.change(depth + 1)?;
        count_work(member, patch, depth + 1, meter)?;
    }
    large.map_or(Ok(()), |object| meter.remove_members(object, removed))
}

/// Applies a merge patch (RFC 7396).
fn merge_at(editor: &mut Editor<'_, '_>, way: &mut Way, patch: Json<'_>) {
    if patch.shape() != Shape::Object {
        return editor.set(way, patch);
    }
    let empty = JsonValue::of(Shape::Object);
    if editor.at(way).map(Json::shape) != Some(Shape::Object) {
        editor.set(way, empty.json());
    }
    for (name, patch) in patch.children() {
        let found = editor.at(way).and_then(|object| object.member(name));
        let nth = match (found.map(|(nth, _)| nth), patch.shape()) {
            (None, Shape::Null) => continue,
            (Some(nth), Shape::Null) => {
                editor.remove_member(way, nth, false);
                continue;
            }
            (Some(nth), _) => nth,
            (None, _) => editor.add_member(way, name, empty.json()),
        };
        way.push(nth as u32);
        merge_at(editor, way, patch);
        way.pop();
    }
}
