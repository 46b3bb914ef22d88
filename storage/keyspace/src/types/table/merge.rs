//! Undoes splits while a table shrinks. Otherwise a draw or a scan in a table that once was large would visit all its empty segments.

use super::{SEGMENT_MAX_ENTRIES, Segment, SegmentDirectory, Table};

/// A segment with more entries does not try to merge with its buddy.
const SPARSE_ENTRIES: usize = SEGMENT_MAX_ENTRIES / 4;

/// The most entries of a merged segment. The room that is left keeps it from splitting again at once.
const MERGED_MAX_ENTRIES: usize = SEGMENT_MAX_ENTRIES / 4 * 3;

impl<T> Table<T> {
    /// Call it after removing an entry with this hash. Returns the change in the segments' bytes.
    #[inline]
    pub fn merge_around(&mut self, hash: u32) -> isize {
        let mut change = 0;
        if let Self::Many(directory) = self {
            while let Some(more) = directory.merge(hash) {
                change += more;
            }
        }
        change
    }
}

impl<T> SegmentDirectory<T> {
    /// Moves a sparse segment into its *buddy*, whose prefix differs in the last bit. `None` if it stays.
    fn merge(&mut self, hash: u32) -> Option<isize> {
        let len = self.segment(hash)?.entries.len();
        if len > SPARSE_ENTRIES {
            return None;
        }
        let depth = self.depth_of(hash);
        let buddy = hash ^ 1_u32.checked_shl(32 - depth)?;
        if self.depth_of(buddy) != depth
            || self.segment(buddy)?.entries.len() + len > MERGED_MAX_ENTRIES
        {
            return None;
        }
        let number = *self.by_prefix.get(Self::prefix(buddy, self.depth))?;
        let sparse = std::mem::take(self.segment_mut(hash)?);
        let change = self.segment_mut(buddy)?.absorb(sparse);
        self.assign(hash, depth, number);
        self.unused += 1;
        if self.unused * 2 >= self.segments.len() {
            self.shrink();
        }
        Some(change)
    }

    /// Drops the unused segments, and the bits of the prefixes that distinguish nothing. It moves no entry.
    #[cold]
    fn shrink(&mut self) {
        while self.depth > 0 && self.by_prefix.as_chunks().0.iter().all(|[a, b]| a == b) {
            self.by_prefix = self.by_prefix.iter().copied().step_by(2).collect();
            self.depth -= 1;
        }
        let mut used = Vec::with_capacity(self.segments.len() - self.unused);
        for prefixes in self.by_prefix.chunk_by_mut(|a, b| a == b) {
            let segment = prefixes
                .first()
                .and_then(|&number| self.segments.get_mut(number as usize));
            prefixes.fill(used.len() as u32);
            used.extend(segment.map(std::mem::take));
        }
        debug_assert_eq!(used.len() + self.unused, self.segments.len());
        (self.segments, self.unused) = (used, 0);
    }
}

impl<T> Segment<T> {
    /// Takes over the entries of `other`. Returns the change in the bytes of both.
    fn absorb(&mut self, mut other: Self) -> isize {
        let before = self.allocated_bytes() + other.allocated_bytes();
        self.hashes.reserve_exact(other.hashes.len());
        self.entries.reserve_exact(other.entries.len());
        self.hashes.append(&mut other.hashes);
        self.entries.append(&mut other.entries);
        self.allocated_bytes() as isize - before as isize
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::KeyHasher;
    use crate::types::table::tests::{entry, has};

    #[test]
    fn a_table_that_shrinks_and_grows_again_keeps_its_entries_in_few_segments() {
        let hasher = KeyHasher::new(&[7; 16]);
        let hashed = |n: u32| (hasher.hash(&n.to_le_bytes()), n.to_le_bytes());
        let (mut table, mut bytes, mut len) = (Table::default(), 0, 0);
        for next in [30_000, 5_000, 9_000, 100, 0, 3_000, 1] {
            for (hash, key) in (len..next).map(hashed) {
                bytes += table.insert(hash, entry(&key));
            }
            for (hash, key) in (next..len).map(hashed) {
                bytes += table.remove(hash, has(&key)).unwrap().1 + table.merge_around(hash);
            }
            len = next;
            assert!(
                (0..len)
                    .map(hashed)
                    .all(|(hash, key)| table.find(hash, has(&key)).is_some())
            );
            assert_eq!(table.iter().count(), len as usize);
            assert_eq!(bytes, table.allocated_bytes() as isize);
            let Table::Many(directory) = &table else {
                panic!("it has split")
            };
            let most = len as usize / 6 + 1;
            assert!(
                directory.segments.len() <= most && directory.by_prefix.len() <= 2 * most,
                "with {len}"
            );
        }
    }
}
