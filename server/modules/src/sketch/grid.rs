//! Rows of cells, in each of which an item has one cell. Count-Min and Top-K are such grids.

use commands::error::CommandResult;

use super::{Draft, MAX_BYTES, PAGE_FUEL};

/// Hashing this many bytes takes a unit of fuel, and this many a step.
const BYTES_OF_FUEL: usize = 16;
const BYTES_OF_STEP: usize = 256;

#[derive(Clone, Copy)]
pub(crate) struct Grid {
    pub(crate) width: u64,
    pub(crate) depth: u64,
    pub(crate) cell_bytes: u64,
}

impl Grid {
    /// Saturates, so it takes any sizes.
    pub(crate) fn bytes(self) -> u64 {
        self.width
            .saturating_mul(self.depth)
            .saturating_mul(self.cell_bytes)
    }

    pub(crate) fn is_valid(self) -> bool {
        (1..=MAX_BYTES).contains(&self.bytes())
    }

    /// The offsets of an item's cells, row by row.
    pub(crate) fn cells(self, item: &[u8]) -> impl Iterator<Item = u64> {
        (0..self.depth).map(move |row| {
            let column = u64::from(murmur2(item, row as u32)) % self.width;
            (row * self.width + column) * self.cell_bytes
        })
    }

    /// Refuses arguments if hashing each for each row would take too long.
    pub(crate) fn check_work(self, draft: &Draft<'_>, items: &[&[u8]]) -> CommandResult {
        let steps: usize = items
            .iter()
            .map(|item| 1 + item.len() / BYTES_OF_STEP)
            .sum();
        draft.expect_steps(steps.saturating_mul(self.depth as usize))
    }

    /// The fuel for reading the cells of these items.
    pub(crate) fn fuel(self, items: &[&[u8]]) -> u64 {
        let of_row = items
            .iter()
            .map(|item| PAGE_FUEL + (item.len() / BYTES_OF_FUEL) as u64);
        self.depth.saturating_mul(of_row.sum())
    }
}

/// Austin Appleby's MurmurHash2 of 32 bits.
pub(crate) fn murmur2(bytes: &[u8], seed: u32) -> u32 {
    let mix = |number: u32| number.wrapping_mul(0x5bd1_e995);
    let (words, tail) = bytes.as_chunks();
    let mut hash = seed ^ bytes.len() as u32;
    for word in words {
        let word = mix(u32::from_le_bytes(*word));
        hash = mix(hash) ^ mix(word ^ (word >> 24));
    }
    if !tail.is_empty() {
        hash = mix(hash
            ^ tail
                .iter()
                .rfold(0, |word, byte| word << 8 | u32::from(*byte)));
    }
    hash = mix(hash ^ (hash >> 13));
    hash ^ (hash >> 15)
}
