//! The k most frequent items: a binary heap with the lowest count at its root.
//!
//! The heap is at the start of the bytes. An [`Entry`] is four numbers of 32 bits, little endian. The item of slot `n` is at `n << 32`, so it
//! stays there while its entry moves.

use commands::error::CommandResult;

use crate::sketch::{Draft, PAGE_BYTES};

pub(super) const ENTRY_BYTES: usize = 16;
pub(super) const ENTRIES_OF_PAGE: u64 = (PAGE_BYTES / ENTRY_BYTES) as u64;

#[derive(Clone, Copy)]
pub(super) struct Entry {
    pub(super) fingerprint: u32,
    pub(super) count: u32,
    /// From 1 on. 0 in a vacant entry.
    pub(super) slot: u32,
    /// Of the item.
    pub(super) len: u32,
}

impl Entry {
    fn of(bytes: [u8; ENTRY_BYTES]) -> Self {
        let bits = u128::from_le_bytes(bytes);
        Self {
            fingerprint: bits as u32,
            count: (bits >> 32) as u32,
            slot: (bits >> 64) as u32,
            len: (bits >> 96) as u32,
        }
    }

    pub(super) fn at(draft: &mut Draft<'_>, index: u64) -> CommandResult<Self> {
        draft.array(index * ENTRY_BYTES as u64).map(Self::of)
    }

    pub(super) fn put(self, draft: &mut Draft<'_>, index: u64) -> CommandResult {
        let words = [self.fingerprint, self.count, self.slot, self.len].map(u32::to_le_bytes);
        draft.write(index * ENTRY_BYTES as u64, words.as_flattened())
    }

    pub(super) fn item(self, draft: &mut Draft<'_>) -> CommandResult<Vec<u8>> {
        draft.bytes(u64::from(self.slot) << 32, self.len as usize)
    }

    /// The entry must have a slot.
    pub(super) fn set_item(&mut self, draft: &mut Draft<'_>, item: &[u8]) -> CommandResult {
        let at = u64::from(self.slot) << 32;
        draft.clear(at + item.len() as u64..at + u64::from(self.len))?;
        self.len = item.len() as u32;
        draft.write(at, item)
    }
}

/// All entries, in the heap's order.
pub(super) fn entries(draft: &mut Draft<'_>, k: u64) -> CommandResult<Vec<Entry>> {
    (0..k).map(|index| Entry::at(draft, index)).collect()
}

/// The entry of an item, with its index. Frequent items are near the end, so the search begins there.
pub(super) fn find(
    draft: &mut Draft<'_>,
    k: u64,
    fingerprint: u32,
    item: &[u8],
) -> CommandResult<Option<(u64, Entry)>> {
    for number in (0..k.div_ceil(ENTRIES_OF_PAGE)).rev() {
        let page: [u8; PAGE_BYTES] = draft.array(number * PAGE_BYTES as u64)?;
        for (index, bytes) in (number * ENTRIES_OF_PAGE..k).zip(page.as_chunks().0) {
            let entry = Entry::of(*bytes);
            if entry.fingerprint == fingerprint
                && entry.slot > 0
                && entry.len as usize == item.len()
                && entry.item(draft)? == item
            {
                return Ok(Some((index, entry)));
            }
        }
    }
    Ok(None)
}

/// Replaces the entry at `start`, and lets the new one sink. It passes an equal count only in its first step: that decides which of equal
/// items Redis expels.
pub(super) fn replace(draft: &mut Draft<'_>, k: u64, start: u64, entry: Entry) -> CommandResult {
    let mut hole = start;
    loop {
        let (mut bound, mut lowest) = (u64::from(entry.count) + u64::from(hole == start), None);
        for index in 2 * hole + 1..k.min(2 * hole + 3) {
            let child = Entry::at(draft, index)?;
            if u64::from(child.count) < bound {
                (bound, lowest) = (child.count.into(), Some((index, child)));
            }
        }
        let Some((index, child)) = lowest else {
            return entry.put(draft, hole);
        };
        child.put(draft, hole)?;
        hole = index;
    }
}
