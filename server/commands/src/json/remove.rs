//! Removing values: JSON.DEL JSON.FORGET JSON.CLEAR.

use std::collections::BTreeSet;

use keyspace::types::json::{Json, JsonValue, Number, Shape};
use resp::Writer;
use storage::proto::store::JsonModule;

use super::editor::Editor;
use super::path::{self, Path};
use super::{NO_KEY, Rules, check_number_arrays, edit, plan};
use crate::args::Args;
use crate::context::WriteContext;
use crate::error::CommandResult;

/// JSON.DEL key [path], and JSON.FORGET
pub(super) fn del(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let rules = &Rules::of_write(ctx);
    let (key, path) = rules.key_and_path(args)?;
    let ways = plan(ctx, rules, key, |root| {
        let Some(root) = root else {
            return Ok(None);
        };
        let mut ways = Path::parse(path, rules)?.ways(root, rules)?.outermost();
        ways.check_prefixes(root, rules)?;
        for (way, positions) in ways.families().filter(|(_, positions)| positions.len() > 1) {
            if let Some(object) = root.at(way).filter(|it| it.shape() == Shape::Object) {
                rules.meter.remove_members(object, positions.len())?;
            }
        }
        Ok(Some(ways))
    })?;
    let removed = edit(ctx, key, "json.del", |editor| {
        let Some(mut ways) = ways else {
            return 0;
        };
        if path::is_root(path) {
            editor.remove_root();
            return 1;
        }
        // The deepest ones come first: a removal changes only the ways that lead through its parent.
        let removed: usize = ways
            .families()
            .map(|(way, positions)| remove(editor, way, positions, rules))
            .sum();
        let keeps_root = rules.module.is_some_and(JsonModule::keeps_empty_root);
        if removed > 0 && !keeps_root && editor.at(&[]).is_some_and(Json::is_empty) {
            editor.remove_root();
        }
        removed
    })?;
    out.integer(removed as i64);
    Ok(())
}

/// Removes the children at sorted positions of the value at `way`, and returns their number.
fn remove(
    editor: &mut Editor<'_, '_>,
    way: &[u32],
    mut positions: Vec<usize>,
    rules: &Rules,
) -> usize {
    let Some(container) = editor.at(way) else {
        return 0;
    };
    let len = container.len();
    if container.shape() == Shape::Array {
        // As in Redis, a position that is matched twice is removed twice.
        let runs = positions.chunk_by(|one, next| one + 1 == *next);
        let ranges = runs.map(|run| run[0]..run[0] + run.len());
        editor.remove_elements(way, &ranges.rev().collect::<Vec<_>>());
    } else {
        positions.dedup();
        // Redis removes members in the order of their names, which decides where the others end up.
        let name = |nth| Some(container.children_from(nth).next()?.0.into());
        for name in positions
            .into_iter()
            .filter_map(name)
            .collect::<BTreeSet<Box<[u8]>>>()
        {
            if let Some((nth, _)) = editor.at(way).and_then(|object| object.member(&name)) {
                editor.remove_member(way, nth, rules.is_valkey());
            }
        }
    }
    len - editor.at(way).map_or(0, Json::len)
}

/// JSON.CLEAR key [path]
pub(super) fn clear(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let rules = &Rules::of_write(ctx);
    let (key, path) = rules.key_and_path(args)?;
    let ways = plan(ctx, rules, key, |root| {
        let root = root.ok_or(NO_KEY)?;
        let mut ways = Path::parse(path, rules)?.ways(root, rules)?.outermost();
        ways.retain(|way| {
            root.at(way)
                .and_then(|value| cleared(value, rules))
                .is_some()
        });
        check_number_arrays(root, &ways, rules).map(|()| ways)
    })?;
    edit(ctx, key, "json.clear", |editor| {
        for way in ways.iter() {
            if let Some(shape) = editor.at(way).and_then(|value| cleared(value, rules)) {
                editor.set(way, JsonValue::of(shape).json());
            }
        }
    })?;
    out.integer(ways.len() as i64);
    Ok(())
}

/// The value after JSON.CLEAR. `None` if it does not change.
fn cleared(value: Json<'_>, rules: &Rules) -> Option<Shape<'static>> {
    Some(match value.shape() {
        Shape::Number(number) if number.to_float() == 0.0 => return None,
        Shape::Number(Number::Float(_)) if rules.is_valkey() => Shape::Number(Number::Float(0.0)),
        Shape::Number(_) => Shape::Number(Number::Integer(0)),
        Shape::Boolean(true) if rules.is_valkey() => Shape::Boolean(false),
        Shape::String([_, ..]) if rules.is_valkey() => Shape::String(b""),
        Shape::Array if !value.is_empty() => Shape::Array,
        Shape::Object if !value.is_empty() => Shape::Object,
        _ => return None,
    })
}
