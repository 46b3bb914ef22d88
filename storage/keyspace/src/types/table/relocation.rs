//! The allocations of a table, for [defragmentation](crate::dataset::defrag).

use super::{Segment, SegmentDirectory, Table};
use crate::types::{Block, Mover};

impl<T> Segment<T> {
    /// Its allocations.
    pub(crate) fn blocks(&self) -> [Block; 2] {
        [Block::of_vec(&self.hashes), Block::of_vec(&self.entries)]
    }
}

impl<T> Table<T> {
    /// Offers the arrays of the segment that holds `hash` to `mover`. Returns the segment's entries, and the first hash of the next segment.
    pub(crate) fn relocate_segment(
        &mut self,
        hash: u32,
        mover: &mut Mover<'_>,
    ) -> (&mut [T], Option<u32>) {
        let next = match self {
            Self::One(_) => None,
            Self::Many(directory) => {
                if hash == 0 {
                    mover.relocate(&mut directory.by_prefix);
                    mover.relocate(&mut directory.segments);
                }
                directory.next_segment_hash(hash)
            }
        };
        let Some(segment) = self.segment_mut(hash) else {
            return (&mut [], next);
        };
        mover.relocate(&mut segment.hashes);
        mover.relocate(&mut segment.entries);
        (&mut segment.entries, next)
    }
}

impl<T> SegmentDirectory<T> {
    /// The first hash of the segment after the one that holds `hash`.
    fn next_segment_hash(&self, hash: u32) -> Option<u32> {
        let prefix = Self::prefix(hash, self.depth);
        let (own, later) = self.by_prefix.get(prefix..)?.split_first()?;
        let next = prefix + 1 + later.iter().position(|segment| segment != own)?;
        Some((next as u32) << (u32::BITS - self.depth))
    }
}
