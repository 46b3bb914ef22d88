//! Measures how full the allocator's pages are, from the addresses of live blocks.
//!
//! mimalloc's own test for sparse pages assumes that one thread allocates and frees. A census needs only the sizes of its pages. It knows
//! nothing of the blocks that it is not told about, so a page that has some looks emptier than it is.

use std::collections::{HashMap, HashSet};

use super::mimalloc::{good_size, page_bytes};

/// A page is sparse if less than this percentage is in use. A full page of the largest blocks has 87 %.
const SPARSE_BELOW_PERCENT: u64 = 80;

/// A page: its size, and its address divided by that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Page {
    bytes: usize,
    number: usize,
}

impl Page {
    /// `None` for a block that has pages of its own.
    fn of(address: usize, block_bytes: usize) -> Option<Self> {
        let bytes = page_bytes(block_bytes)?;
        let number = address / bytes;
        Some(Self { bytes, number })
    }

    fn is_sparse(self, live_bytes: u64) -> bool {
        live_bytes * 100 < self.bytes as u64 * SPARSE_BELOW_PERCENT
    }
}

/// The live bytes of each page.
#[derive(Default)]
pub struct PageCensus(HashMap<Page, u64>);

/// The result of a [`PageCensus`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fragmentation {
    /// The bytes of the counted blocks.
    pub allocated_bytes: u64,
    /// The bytes of the pages that hold them.
    pub active_bytes: u64,
    /// The unused bytes of the sparse pages. Moving their blocks would free about this much.
    pub reclaimable_bytes: u64,
}

/// The pages that are to be emptied.
pub struct SparsePages {
    pages: HashSet<Page>,
    /// Their unused bytes.
    pub reclaimable_bytes: u64,
}

impl PageCensus {
    /// Counts a block for which `bytes` were requested.
    pub fn add(&mut self, address: usize, bytes: usize) {
        if let Some(page) = Page::of(address, bytes) {
            *self.0.entry(page).or_default() += good_size(bytes) as u64;
        }
    }

    /// The sparse pages, each with its live bytes.
    fn sparse(&self) -> impl Iterator<Item = (Page, u64)> {
        let pages = self.0.iter().map(|(page, live)| (*page, *live));
        pages.filter(|(page, live)| page.is_sparse(*live))
    }

    /// The live bytes of the pages that have been filled since an earlier census.
    pub fn filled_since(&self, earlier: &Self) -> u64 {
        let was_dense = |page: &Page| {
            earlier
                .0
                .get(page)
                .is_some_and(|live| !page.is_sparse(*live))
        };
        let filled = self
            .0
            .iter()
            .filter(|(page, live)| !page.is_sparse(**live) && !was_dense(page));
        filled.map(|(_, live)| live).sum()
    }

    /// Sums up the pages.
    pub fn fragmentation(&self) -> Fragmentation {
        Fragmentation {
            allocated_bytes: self.0.values().sum(),
            active_bytes: self.0.keys().map(|page| page.bytes as u64).sum(),
            reclaimable_bytes: (self.sparse().map(|(page, live)| page.bytes as u64 - live)).sum(),
        }
    }

    /// Chooses the sparsest pages, until their blocks take `most_live_bytes`. A page is freed only when its last block has moved, so that
    /// much memory may be needed twice for a while.
    pub fn choose(&self, most_live_bytes: u64) -> SparsePages {
        let mut sparse: Vec<_> = self.sparse().collect();
        sparse.sort_unstable_by_key(|(page, live)| (live << u16::BITS) / page.bytes as u64);
        let (mut pages, mut live_bytes, mut reclaimable_bytes) = (HashSet::new(), 0, 0);
        for (page, live) in sparse {
            if live_bytes >= most_live_bytes {
                break;
            }
            pages.insert(page);
            live_bytes += live;
            reclaimable_bytes += page.bytes as u64 - live;
        }
        SparsePages {
            pages,
            reclaimable_bytes,
        }
    }
}

impl SparsePages {
    /// Whether a block is in one of the pages.
    pub fn hold(&self, address: usize, bytes: usize) -> bool {
        Page::of(address, bytes).is_some_and(|page| self.pages.contains(&page))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KB: usize = 1 << 10;

    #[test]
    fn the_sparsest_pages_are_chosen_first_and_dense_ones_never() {
        let mut census = PageCensus::default();
        // Pages of 64 KB with 2, 16 and 30 blocks of 2 KB, and one huge block.
        for (page, blocks) in [(1, 16), (2, 2), (3, 30)] {
            (0..blocks).for_each(|nth| census.add(page * 64 * KB + nth * 2 * KB, 1900));
        }
        census.add(1 << 30, 4 << 20);
        let kilobytes = |count: usize| (count * KB) as u64;
        assert_eq!(
            census.fragmentation(),
            Fragmentation {
                allocated_bytes: kilobytes(96),
                active_bytes: kilobytes(192),
                reclaimable_bytes: kilobytes(32 + 60),
            }
        );
        let chosen = |most_live_bytes| {
            let pages = census.choose(most_live_bytes);
            [1, 2, 3].map(|page| pages.hold(page * 64 * KB + 10, 1900))
        };
        assert_eq!(census.filled_since(&PageCensus::default()), kilobytes(60));
        assert_eq!(census.filled_since(&census), 0);
        assert_eq!(chosen(1), [false, true, false]);
        assert_eq!(chosen(u64::MAX), [true, true, false]);
    }
}
