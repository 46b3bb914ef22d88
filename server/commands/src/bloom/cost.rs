//! What items cost a script: see [`crate::cost`]. It depends on the numbers of sub-filters and hashes.

use storage::dataset::{KeyNeed, Object, View};

use crate::cost::Cost;
use crate::error::CommandResult;

/// Making a filter, and the table of a large one's pages.
pub(super) const RESERVE: Cost = Cost::Fixed(500);

/// Steps for a sub-filter that lacks the item, for a bit that is tested, and for a bit that is set with its record.
const SUB_FILTER: u64 = 3;
const TESTED: u64 = 1;
const SET: u64 = 20;

/// The sub-filters and hashes that count for a key that is no filter yet.
const OF_NEW_FILTER: (u64, u64) = (1, 16);

/// BF.EXISTS or BF.MEXISTS key item …
pub(super) fn finding(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    items(view, args, TESTED)
}

/// BF.ADD, BF.MADD or BF.INSERT key …
pub(super) fn adding(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    items(view, args, SET)
}

fn items(view: &View<'_>, args: &[&[u8]], each_bit: u64) -> CommandResult<u64> {
    // Of a cold filter, only the header is read.
    let mut view = view.again(view.db());
    view.focus([KeyNeed::new(args[1], [])], 0);
    let object = view.peek(args[1])?;
    view.forget_lookups();
    let header = object.as_ref().and_then(Object::bloom).map(|it| it.header);
    let (sub_filters, hashes) = header.map_or(OF_NEW_FILTER, |header| {
        let hashes = header.sub_filters().map(|it| it.hashes).max();
        (header.sub_filter_count() as u64, hashes.unwrap_or(0).into())
    });
    Ok((args.len() as u64 - 2) * (sub_filters * SUB_FILTER + hashes * each_bit))
}
