//! What the unions, intersections and differences of sets and of sorted sets share.

use keyspace::dataset::{Object, Selection, View};
use keyspace::types::Limits;

use super::budget;
use super::error::{CommandError, CommandResult};
use super::needs::{KeyNeeds, at_each};
use super::number::parse_usize;
use super::work::Work;

/// With more sources, each is read whole: every part would look up all of them.
const MOST_SOURCES_IN_PARTS: usize = 64;

/// An operation on several sets or sorted sets.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Intersect,
    Unite,
    Subtract,
}

impl Operation {
    /// The sources that it visits.
    pub(crate) fn work(self) -> Work {
        match self {
            Self::Intersect => Work::Smallest,
            Self::Unite => Work::All,
            Self::Subtract => Work::First,
        }
    }
}

/// Looks up the sources with `find`. Refuses keys that are repeated too often, and stops at the first key of a wrong type.
pub(crate) fn look_up<'v>(
    view: &View<'v>,
    keys: &[&[u8]],
    find: impl Fn(&View<'v>, &[u8]) -> storage::Result<Option<Object<'v>>>,
    has_right_type: impl Fn(&Object<'_>) -> bool,
) -> CommandResult<Vec<Option<Object<'v>>>> {
    budget::check_repeated_keys(view, keys)?;
    let look_up = |key: &&[u8]| match find(view, key)? {
        Some(object) if !has_right_type(&object) => Err(CommandError::WRONG_TYPE),
        object => Ok(object),
    };
    keys.iter().map(look_up).collect()
}

/// An intersection of the keys from position `FROM` on. With `IS_COUNTED`, their number stands there.
pub(crate) fn intersected<'a, const FROM: usize, const IS_COUNTED: bool>(
    args: &[&'a [u8]],
    _: &Limits,
) -> Option<KeyNeeds<'a>> {
    let keys = sources(args.get(FROM..)?, IS_COUNTED)?;
    Some(at_each(keys, &members_of(keys)))
}

/// A difference of such keys.
pub(crate) fn subtracted<'a, const FROM: usize, const IS_COUNTED: bool>(
    args: &[&'a [u8]],
    _: &Limits,
) -> Option<KeyNeeds<'a>> {
    let (first, others) = sources(args.get(FROM..)?, IS_COUNTED)?.split_at_checked(1)?;
    Some(at_each(others, &members_of(first)))
}

fn members_of<M>(keys: &[&[u8]]) -> Selection<M> {
    Selection::MembersOf(keys.iter().map(|&key| key.into()).collect())
}

/// `None` if they are read whole. The limit on repeated keys depends on their first members.
fn sources<'r, 'a>(rest: &'r [&'a [u8]], is_counted: bool) -> Option<&'r [&'a [u8]]> {
    let keys = match is_counted {
        true => rest.get(1..)?.get(..parse_usize(rest.first()?)?)?,
        false => rest,
    };
    (keys.len() <= MOST_SOURCES_IN_PARTS && budget::repeated(keys).is_empty()).then_some(keys)
}
