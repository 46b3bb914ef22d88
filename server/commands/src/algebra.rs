//! What the unions, intersections and differences of sets and of sorted sets share.

use storage::dataset::{Object, View};

use super::budget;
use super::error::{CommandError, CommandResult};
use super::work::Work;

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
