//! HeavyKeeper (Gong and others 2018): each cell counts one item, and other items wear its count down.
//!
//! The fields are k, the width, the depth, the bits of the decay, and the number of used slots. The cells follow the [heap], row by row.
//! A cell is a fingerprint and a count: 32 bits each, little endian.

use commands::error::CommandResult;
use storage::random;

use super::heap::{self, ENTRY_BYTES, Entry};
use crate::sketch::{Draft, Fields, Grid, murmur2};

/// An item is searched among all k. A larger sketch is refused.
const MAX_K: u64 = 100_000;

const FINGERPRINT_SEED: u32 = 1919;

/// The index of the last field.
const USED_SLOTS: usize = 4;

/// The settings of a sketch.
#[derive(Clone, Copy)]
pub(super) struct Keeper {
    pub(super) k: u64,
    pub(super) grid: Grid,
    /// Another item lowers a count `n` with the probability `decay^n`.
    pub(super) decay: f64,
}

pub(super) fn fingerprint(item: &[u8]) -> u32 {
    murmur2(item, FINGERPRINT_SEED)
}

/// A slot for an entry that was vacant.
pub(super) fn new_slot(draft: &mut Draft<'_>) -> u32 {
    draft.fields[USED_SLOTS] += 1;
    draft.fields[USED_SLOTS] as u32
}

impl Keeper {
    /// The fields of an empty sketch. `None` if it exceeds the limits.
    pub(super) fn plan(k: u64, width: u64, depth: u64, decay: f64) -> Option<Fields> {
        let fields = [k, width, depth, decay.to_bits(), 0, 0, 0, 0];
        let fits = (1..=MAX_K).contains(&k) && Self::of(fields).grid.is_valid();
        (fits && decay > 0.0 && decay <= 1.0).then_some(fields)
    }

    pub(super) fn of([k, width, depth, decay, ..]: Fields) -> Self {
        Self {
            k,
            grid: Grid {
                width,
                depth,
                cell_bytes: 8,
            },
            decay: f64::from_bits(decay),
        }
    }

    pub(super) fn grid_start(&self) -> u64 {
        self.k * ENTRY_BYTES as u64
    }

    /// A fingerprint and its count.
    fn cell(&self, draft: &mut Draft<'_>, offset: u64) -> CommandResult<(u32, u32)> {
        let bits = u64::from_le_bytes(draft.array(self.grid_start() + offset)?);
        Ok((bits as u32, (bits >> 32) as u32))
    }

    pub(super) fn is_listed(&self, draft: &mut Draft<'_>, item: &[u8]) -> CommandResult<bool> {
        Ok(heap::find(draft, self.k, fingerprint(item), item)?.is_some())
    }

    /// The item's highest count. As in Redis, a listed item has 0 once its cells are worn below the lowest count of the list.
    pub(super) fn count(&self, draft: &mut Draft<'_>, item: &[u8]) -> CommandResult<u32> {
        let (own, mut highest) = (fingerprint(item), 0);
        for offset in self.grid.cells(item) {
            let (owner, count) = self.cell(draft, offset)?;
            if owner == own {
                highest = highest.max(count);
            }
        }
        let is_worn =
            (1..Entry::at(draft, 0)?.count).contains(&highest) && self.is_listed(draft, item)?;
        Ok(if is_worn { 0 } else { highest })
    }

    /// Counts an item `increment` times. Returns the item that this expels from the list.
    pub(super) fn add(
        &self,
        draft: &mut Draft<'_>,
        item: &[u8],
        increment: u32,
        seed: &mut u64,
    ) -> CommandResult<Option<Vec<u8>>> {
        let (own, mut highest) = (fingerprint(item), 0);
        for offset in self.grid.cells(item) {
            let (mut owner, mut count) = self.cell(draft, offset)?;
            let gain = match owner == own || count == 0 {
                true => Some(increment),
                false => self.wear(draft, &mut count, increment, seed)?,
            };
            if let Some(gain) = gain {
                (owner, count) = (own, count.saturating_add(gain));
                highest = highest.max(count);
            }
            let cell = [owner, count].map(u32::to_le_bytes);
            draft.write(self.grid_start() + offset, cell.as_flattened())?;
        }
        self.list(draft, item, own, highest)
    }

    /// Tries `tries` times to lower another item's count. If it reaches 0, returns the remaining tries, including the one that succeeded.
    ///
    /// This draws the number of failures before each success, so a large increment needs only a few draws.
    fn wear(
        &self,
        draft: &mut Draft<'_>,
        count: &mut u32,
        mut tries: u32,
        seed: &mut u64,
    ) -> CommandResult<Option<u32>> {
        while tries > 0 {
            draft.spend(1)?;
            let uniform = ((random::next(seed) >> 11) | 1) as f64 / (1_u64 << 53) as f64;
            let chance = libm::pow(self.decay, f64::from(*count));
            let failures = (libm::log(uniform) / libm::log1p(-chance)) as u32;
            if failures >= tries {
                break;
            }
            *count -= 1;
            if *count == 0 {
                return Ok(Some(tries - failures));
            }
            tries -= failures + 1;
        }
        Ok(None)
    }

    /// Puts an item on the list if its count is high enough. Returns the item that it replaces.
    fn list(
        &self,
        draft: &mut Draft<'_>,
        item: &[u8],
        fingerprint: u32,
        count: u32,
    ) -> CommandResult<Option<Vec<u8>>> {
        let (lowest, mut expelled) = (Entry::at(draft, 0)?, None);
        if count < lowest.count {
            return Ok(None);
        }
        let listed = heap::find(draft, self.k, fingerprint, item)?;
        let (index, mut entry) = listed.unwrap_or((0, lowest));
        if listed.is_none() {
            match entry.slot {
                0 => entry.slot = new_slot(draft),
                _ => expelled = Some(entry.item(draft)?),
            }
            entry.set_item(draft, item)?;
        }
        (entry.fingerprint, entry.count) = (fingerprint, count);
        heap::replace(draft, self.k, index, entry).map(|()| expelled)
    }
}
