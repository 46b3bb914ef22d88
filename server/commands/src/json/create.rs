//! Creates the missing objects on the path of a write (`json-auto-create-deep-paths`).
//!
//! Only the names at the end of a path are created. The steps before them select existing values, in the document as it was.

use std::borrow::Cow;

use keyspace::types::json::{Json, JsonError, JsonValue, MAX_DEPTH, Shape};

use super::editor::Editor;
use super::path::{Path, Way, Ways};
use super::rules::Rules;
use super::{check_room, refusal};
use crate::error::CommandResult;

/// The bytes of a new member besides its name and its value.
const MEMBER_BYTES: usize = 16;

/// The places of a write of which at least one is missing.
pub(super) struct Creation<'a> {
    /// The values from which `names` lead to a place, or to a missing member.
    starts: Ways,
    names: Vec<Cow<'a, [u8]>>,
}

/// How many of `names` are missing below `value`. `None` if a value that is not an object is in the way.
fn missing_names(mut value: Json<'_>, names: &[Cow<'_, [u8]>]) -> Option<usize> {
    for (found, name) in names.iter().enumerate() {
        if value.shape() != Shape::Object {
            return None;
        }
        match value.member(name) {
            Some((_, member)) => value = member,
            None => return Some(names.len() - found),
        }
    }
    Some(0)
}

impl<'a> Creation<'a> {
    /// Checks that the document has room for a value of this depth and size in each missing place. `None` if no place is missing.
    pub(super) fn find(
        root: Json<'_>,
        path: &Path<'a>,
        (depth, bytes): (usize, usize),
        rules: &Rules,
    ) -> CommandResult<Option<Self>> {
        let names = path.last_names();
        let starts = path.ways_before(names.len(), root, rules, |it| {
            missing_names(it, &names).is_some()
        })?;
        let bytes = bytes
            + names
                .iter()
                .map(|it| MEMBER_BYTES + it.len())
                .sum::<usize>();
        let mut places = 0;
        for way in starts.iter() {
            if root.at(way).and_then(|it| missing_names(it, &names)) != Some(0) {
                places += 1;
                check_room(
                    root,
                    way.len() + names.len() + depth,
                    places * bytes,
                    || None,
                )?;
                for level in 0..names.len() {
                    rules.meter.change(way.len() + level)?;
                }
            }
        }
        rules.meter.store_copies(places, bytes)?;
        Ok((places > 0).then_some(Self { starts, names }))
    }

    /// The creation of a whole document around `value`. `None` unless the path has only names.
    pub(super) fn of_document(path: &Path<'a>, value: &JsonValue) -> CommandResult<Option<Self>> {
        let (mut starts, names) = (Ways::default(), path.last_names());
        if !path.has_only_names() {
            return Ok(None);
        } else if names.len() + value.depth() > MAX_DEPTH {
            return Err(refusal(JsonError::TooDeep));
        }
        starts.push(&[]);
        Ok(Some(Self { starts, names }))
    }

    /// The most places.
    pub(super) fn len(&self) -> usize {
        self.starts.len()
    }

    /// Puts `value` in each missing place. Returns the ways to all places, in the order of the path. Members are only added at the end of
    /// their objects, so earlier ways stay valid.
    pub(super) fn create(&self, editor: &mut Editor<'_, '_>, value: Json<'_>) -> Ways {
        let empty = JsonValue::of(Shape::Object);
        if editor.at(&[]).is_none() {
            editor.set(&[], empty.json());
        }
        // A new value may be on the way to a deeper place.
        let mut starts: Vec<_> = self.starts.iter().enumerate().collect();
        starts.sort_by_key(|(_, start)| start.len());
        let mut places = vec![None; starts.len()];
        for (nth, start) in starts {
            let mut way = Way::from(start);
            let reached = self.names.iter().enumerate().try_for_each(|(level, name)| {
                let object = editor.at(&way).filter(|it| it.shape() == Shape::Object)?;
                let new = if level + 1 == self.names.len() {
                    value
                } else {
                    empty.json()
                };
                let found = object.member(name).map(|(nth, _)| nth);
                let position = found.unwrap_or_else(|| editor.add_member(&way, name, new));
                way.push(position as u32);
                Some(())
            });
            places[nth] = reached.map(|()| way);
        }
        let mut ways = Ways::default();
        places.iter().flatten().for_each(|way| ways.push(way));
        ways
    }
}
