//! Keys whose values name each other: see [`keyspace::types::relations`].

use keyspace::dataset::{Txn, View};
use keyspace::types::relations::Relations;
use storage::Result;

use crate::budget;
use crate::error::{CommandError, CommandResult};

/// The keys that a value names.
pub struct Links {
    relations: &'static Relations,
    /// Never empty.
    pub keys: Vec<Vec<u8>>,
}

impl Links {
    /// The links of the value at `key`, if it has any. The view forgets its hits and misses.
    pub fn of(view: &View<'_>, key: &[u8]) -> Result<Option<Self>> {
        let found = view.peek_pages(key)?;
        view.forget_lookups();
        Ok(found.and_then(|found| {
            let relations = Relations::of(found.object.kind())?;
            let keys = (relations.links)(found.pages(relations.kind)?.header());
            (!keys.is_empty()).then_some(Self { relations, keys })
        }))
    }
}

/// Gives the linked keys of a value its next name. Changes nothing if it fails.
pub(crate) fn prepare_rename(txn: &mut Txn<'_>, from: &[u8], to: &[u8]) -> CommandResult {
    let Some(Links { relations, keys }) = Links::of(&txn.view(), from)? else {
        return Ok(());
    };
    for key in &keys {
        let bytes = relinked_bytes(
            &txn.view(),
            key,
            relations,
            to.len().saturating_sub(from.len()),
        )?;
        budget::reserve(txn, 2 * bytes)?;
    }
    for key in keys {
        txn.edit_pages(&key, relations.kind, |pages| {
            if pages.exists() {
                (relations.relink)(pages, from, to);
            }
        })?;
    }
    Ok(())
}

/// The length of the header at `key` once a link has grown.
fn relinked_bytes(
    view: &View<'_>,
    key: &[u8],
    relations: &Relations,
    growth: usize,
) -> CommandResult<usize> {
    let found = view.peek_pages(key)?;
    view.forget_lookups();
    match found.as_ref().and_then(|it| it.pages(relations.kind)) {
        Some(pages) if growth > (relations.link_room)(pages.header()) => Err(CommandError::reply(
            "ERR the new name is too long for a key that refers to this one. Choose a shorter name",
        )),
        pages => Ok(pages.map_or(0, |it| it.header().len() + growth)),
    }
}

/// Removes the links of a copy.
pub(crate) fn remove(txn: &mut Txn<'_>, key: &[u8]) -> Result<()> {
    let Some(Links { relations, .. }) = Links::of(&txn.view(), key)? else {
        return Ok(());
    };
    txn.edit_pages(key, relations.kind, relations.unlink)
        .map(drop)
}
