//! What the commands share that change each match by itself, and answer for each.

use std::ops::Range;

use resp::Writer;
use smallvec::SmallVec;
use storage::types::json::{Json, JsonValue, Shape};

use super::path::{self, Path, Way};
use super::{NO_KEY, check_room, edit};
use crate::context::WriteContext;
use crate::error::{CommandError, CommandResult};

/// What happens to a value.
pub(super) enum Change<'v> {
    /// This one takes its place.
    Set(JsonValue),
    /// These elements take the place of those at the positions.
    Splice(Range<usize>, &'v [JsonValue]),
    /// Only the elements at the positions stay, of an array of this length.
    Keep(Range<usize>, usize),
}

impl Change<'_> {
    /// The levels that it has below the value, and the bytes that it adds at most.
    fn size(&self, old: Json<'_>) -> (usize, usize) {
        match self {
            Self::Set(new) => (new.depth(), new.json().bytes().saturating_sub(old.bytes())),
            Self::Keep(..) => (0, 0),
            Self::Splice(_, new) => (
                1 + new.iter().map(JsonValue::depth).max().unwrap_or(0),
                new.iter().map(|value| value.json().bytes()).sum(),
            ),
        }
    }
}

/// The change of a value, and its result for the reply. `None` of a value of the wrong type.
pub(super) type Plan<'v, R> = CommandResult<Option<(Change<'v>, R)>>;

/// A result for each match; `None` where the type was wrong.
pub(super) struct Results<R> {
    pub(super) each: SmallVec<[Option<R>; 1]>,
    pub(super) is_legacy: bool,
    /// The ways to the first and the last match part in an array.
    pub(super) part_in_array: bool,
}

/// Changes each match as `plan` says. An error for any of them changes none.
pub(super) fn change_each<'v, R>(
    ctx: &mut WriteContext<'_, '_>,
    event: &'static str,
    (key, path): (&[u8], &[u8]),
    plan: impl Fn(Json<'_>) -> Plan<'v, R>,
) -> CommandResult<Results<R>> {
    let mut part_in_array = false;
    let each = edit(ctx, key, event, |document, edit| {
        let root = document.root().ok_or(NO_KEY)?;
        let (mut ways, mut values) = (SmallVec::<[Way; 1]>::new(), SmallVec::<[_; 1]>::new());
        Path::parse(path)?.select(root, &mut |value, way| {
            ways.push(Way::from_slice(way));
            values.push(value);
        })?;
        if let [first, .., last] = &ways[..] {
            let common = first
                .iter()
                .zip(last)
                .take_while(|(one, other)| one == other);
            part_in_array =
                root.at(&first[..common.count()]).map(Json::shape) == Some(Shape::Array);
        }
        let (mut only_plan, mut added_bytes) = (None, 0);
        for (way, value) in ways.iter().zip(values) {
            let planned = plan(value)?;
            if let Some((change, _)) = &planned {
                let (depth, bytes) = change.size(value);
                added_bytes += bytes;
                check_room(root, way.len() + depth, added_bytes, || None)?;
            }
            only_plan = (ways.len() == 1).then_some(planned);
        }
        let mut apply = |way: &[u32]| {
            // A match may lie within an earlier one, or be the same. So it is planned again, and may be gone.
            let again = || plan(document.at(way)?).ok().flatten();
            let (change, result) = only_plan.take().unwrap_or_else(again)?;
            match change {
                Change::Set(value) => document.set(way, value.json(), edit),
                Change::Splice(positions, new) => document.splice(way, positions, new, edit),
                Change::Keep(kept, len) => {
                    document.remove_elements(way, &[kept.end..len, 0..kept.start], edit);
                }
            }
            Some(result)
        };
        Ok(ways.iter().map(|way| apply(way)).collect())
    })?;
    Ok(Results {
        each,
        is_legacy: path::is_legacy(path),
        part_in_array,
    })
}

impl<R> Results<R> {
    /// An array of all results, or for a path in the older form the last one. `lack` is the error if there is none.
    pub(super) fn write(
        self,
        lack: CommandError,
        out: &mut Writer<'_>,
        write: impl Fn(R, &mut Writer<'_>),
    ) -> CommandResult {
        if self.is_legacy {
            write(
                self.each.into_iter().flatten().next_back().ok_or(lack)?,
                out,
            );
            return Ok(());
        }
        out.array(self.each.len());
        for result in self.each {
            match result {
                Some(result) => write(result, out),
                None => out.null(),
            }
        }
        Ok(())
    }
}

/// Writes a length.
pub(super) fn write_len(len: usize, out: &mut Writer<'_>) {
    out.integer(len as i64);
}
