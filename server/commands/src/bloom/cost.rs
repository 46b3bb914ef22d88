//! The fuel ([`crate::cost`]) and memory ([`crate::budget`]) that items take. Both depend on the numbers of sub-filters and hashes.

use keyspace::dataset::{KeyNeed, Object, Txn, View};
use keyspace::types::bloom::Header;

use crate::budget::{self, Budget};
use crate::cost::Cost;
use crate::error::CommandResult;

/// The cost of creating a filter, including a large filter's page table.
pub(super) const RESERVE: Cost = Cost::Fixed(500);

/// Fuel for a sub-filter that lacks the item, for testing a bit, and for setting a bit with its record.
const SUB_FILTER: u64 = 3;
const TESTED: u64 = 1;
const SET: u64 = 20;

/// The numbers of sub-filters and hashes assumed for a key that has no filter yet.
const OF_NEW_FILTER: (u64, u64) = (1, 16);

/// BF.EXISTS or BF.MEXISTS key item …
pub(super) fn finding(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    items(view, args, TESTED)
}

/// BF.ADD, BF.MADD or BF.INSERT key …
pub(super) fn adding(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    items(view, args, SET)
}

/// The value at `key`. Of a cold filter, only the header is read.
pub(super) fn outline<'v>(view: &View<'v>, key: &[u8]) -> storage::Result<Option<Object<'v>>> {
    let mut view = view.again(view.db());
    view.focus([KeyNeed::new(key, [])], 0);
    let object = view.peek(key)?;
    view.forget_lookups();
    Ok(object)
}

fn items(view: &View<'_>, args: &[&[u8]], each_bit: u64) -> CommandResult<u64> {
    let object = outline(view, args[1])?;
    let header = object.as_ref().and_then(Object::bloom).map(|it| it.header);
    let (sub_filters, hashes) = header.map_or(OF_NEW_FILTER, |header| {
        let hashes = header.sub_filters().map(|it| it.hashes).max();
        (header.sub_filter_count() as u64, hashes.unwrap_or(0).into())
    });
    Ok((args.len() as u64 - 2) * (sub_filters * SUB_FILTER + hashes * each_bit))
}

/// The most bits that the search for an item tests.
pub(super) fn most_bits(header: Header<'_>) -> usize {
    header.sub_filters().map(|it| it.hashes as usize).sum()
}

/// The most memory and work that adding items may take. The bits of an item are scattered over the whole filter.
pub(super) struct Adding {
    items: usize,
    /// The bits tested for one item.
    tested_bits: usize,
    set_bits: usize,
    /// The size of the bitmaps, including sub-filters that the items may add.
    bitmap_bytes: usize,
}

impl Adding {
    /// The first bit in a page allocates it.
    const PAGE_BYTES: usize = 4096;
    /// A changed block with its record, and its copies in the part of a cold filter.
    const BLOCK_BYTES: usize = 384;
    /// Pages and blocks together take at most this many times the bitmaps.
    const MOST_TIMES: usize = 4;

    pub(super) fn of(header: Header<'_>, items: usize) -> Self {
        let mut adding = Self {
            items,
            tested_bits: most_bits(header),
            set_bits: header
                .sub_filters()
                .next_back()
                .map_or(0, |it| it.hashes as usize),
            bitmap_bytes: header.bitmap_bytes(),
        };
        // If the filter cannot grow, further items cost nothing.
        let _ = header.grow_for(items as u64, |new| {
            adding.tested_bits += new.hashes as usize;
            adding.set_bits = new.hashes as usize;
            adding.bitmap_bytes += new.bytes as usize;
        });
        adding
    }

    /// Reserves the memory, or refuses all items.
    pub(super) fn reserve(&self, txn: &mut Txn<'_>, key: &[u8]) -> CommandResult {
        Budget::of_txn(txn).check_work(self.items, self.tested_bits)?;
        let bits = self.items * self.set_bits;
        let bytes = (bits * Self::PAGE_BYTES).min(self.bitmap_bytes) + bits * Self::BLOCK_BYTES;
        budget::reserve_in(txn, key, bytes, Self::MOST_TIMES * self.bitmap_bytes)
    }
}
