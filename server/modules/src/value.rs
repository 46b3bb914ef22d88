//! How handlers reach the value at a key. A key of another type is refused with WRONGTYPE.

use commands::context::ReadContext;
use commands::error::{CommandError, CommandResult};
use keyspace::dataset::{PagedObject, Txn, View};
use keyspace::types::Kind;
use keyspace::types::paged::{Pages, PagesMut};

/// A value whose type is checked.
pub(crate) struct Value<'a>(PagedObject<'a>, Kind);

impl<'a> Value<'a> {
    #[inline]
    fn checked(found: Option<PagedObject<'a>>, kind: Kind) -> CommandResult<Option<Self>> {
        match found {
            Some(found) if found.object.kind() != kind => Err(CommandError::WRONG_TYPE),
            found => Ok(found.map(|found| Self(found, kind))),
        }
    }

    #[inline]
    pub(crate) fn pages(&self) -> Pages<'_> {
        self.0.pages(self.1).expect("the type is checked")
    }

    /// [`ReadContext::defers`] for as much work as replying with `elements` small elements. A cold value is read under the lock.
    pub(crate) fn defers(&self, ctx: &ReadContext<'_>, elements: u64) -> bool {
        !self.pages().is_cold() && ctx.defers(elements)
    }
}

/// For a read. Counts as a use of the key, and as a hit or a miss.
#[inline]
pub(crate) fn lookup<'a>(
    view: &View<'a>,
    key: &[u8],
    kind: Kind,
) -> CommandResult<Option<Value<'a>>> {
    Value::checked(view.lookup_pages(key)?, kind)
}

/// For a cost, or for a write before its change. It is no use of the key, and the view forgets its hits and misses.
pub(crate) fn peek<'a>(
    view: &View<'a>,
    key: &[u8],
    kind: Kind,
) -> CommandResult<Option<Value<'a>>> {
    let found = view.peek_pages(key)?;
    view.forget_lookups();
    Value::checked(found, kind)
}

/// For a write: see [`Txn::edit_pages`].
#[inline]
pub(crate) fn edit<R>(
    txn: &mut Txn<'_>,
    key: &[u8],
    kind: Kind,
    change: impl FnOnce(&mut PagesMut<'_>) -> CommandResult<R>,
) -> CommandResult<R> {
    let result = txn.edit_pages(key, kind, change)?;
    result.unwrap_or_else(|| Err(CommandError::WRONG_TYPE))
}
