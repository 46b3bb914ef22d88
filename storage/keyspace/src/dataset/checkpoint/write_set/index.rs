//! Finds the records of a write set by hash: linear probing, without removal.
//!
//! A lookup reads one place in memory, and that place can be prefetched. hashbrown reads two, and does not expose their addresses.

use std::num::NonZeroU32;

use super::RecordPlace;
use crate::cpu_cache;

/// The fewest buckets of an index that has any.
const MIN_BUCKETS: usize = 16;

/// The fewest bytes that one record takes in the index.
pub(super) const BUCKET_BYTES: usize = size_of::<IndexBucket>();

/// Tag, chunk and offset; all zero if it is empty. So a large index is fresh memory from the system, and a freeze need not fill it.
type IndexBucket = [u32; 3];

const EMPTY: IndexBucket = [0; 3];

#[inline]
fn content(&[tag, chunk, offset]: &IndexBucket) -> Option<(Tag, RecordPlace)> {
    Some((Tag(NonZeroU32::new(tag)?), RecordPlace { chunk, offset }))
}

/// A hash, mixed again: the keys of a scan come in order of their hashes, and would all land in the same few buckets.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Tag(NonZeroU32);

impl Tag {
    #[inline]
    fn of(hash: u32) -> Self {
        Self(NonZeroU32::MIN | hash.wrapping_mul(0x9e37_79b1))
    }
}

/// At most three quarters of the buckets are used, so every search meets an empty one soon.
#[derive(Default)]
pub(super) struct Index {
    buckets: Vec<IndexBucket>,
    len: usize,
}

impl Index {
    /// An index that holds `records` records, and a few more, before it grows.
    pub(super) fn with_capacity(records: usize) -> Self {
        Self {
            buckets: vec![EMPTY; records + records / 2],
            len: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.buckets.len() * BUCKET_BYTES
    }

    /// The places of all records, in no particular order.
    pub(super) fn places(&self) -> impl Iterator<Item = RecordPlace> {
        self.buckets
            .iter()
            .filter_map(content)
            .map(|(_, place)| place)
    }

    /// Prefetches the memory that a lookup of this hash reads.
    #[inline]
    pub(super) fn warm_cache(&self, hash: u32) {
        let from_home = self.buckets.get(self.home(Tag::of(hash))..);
        if let Some(buckets) = from_home.and_then(<[IndexBucket]>::first_chunk::<4>) {
            cpu_cache::object(buckets);
        }
    }

    /// The first record with this hash that passes the test. Some records with other hashes may be tested too.
    #[inline]
    pub(super) fn find(
        &self,
        hash: u32,
        is_it: impl Fn(RecordPlace) -> bool,
    ) -> Option<RecordPlace> {
        let (_, place) = content(self.buckets.get(self.search(Tag::of(hash), is_it))?)?;
        Some(place)
    }

    /// Adds a record for a key that is not in the index yet.
    #[inline]
    pub(super) fn insert(&mut self, hash: u32, place: RecordPlace) {
        self.len += 1;
        if self.len * 4 > self.buckets.len() * 3 {
            self.grow();
        }
        self.put(Tag::of(hash), None, place);
    }

    /// Notes that a record has moved from `old` to `new`.
    pub(super) fn replace(&mut self, hash: u32, old: RecordPlace, new: RecordPlace) {
        self.put(Tag::of(hash), Some(old), new);
    }

    #[inline]
    fn put(&mut self, tag: Tag, old: Option<RecordPlace>, new: RecordPlace) {
        let at = self.search(tag, |place| Some(place) == old);
        if let Some(bucket) = self.buckets.get_mut(at) {
            debug_assert_eq!(content(bucket).map(|(_, place)| place), old);
            *bucket = [tag.0.get(), new.chunk, new.offset];
        }
    }

    /// The bucket of the record that passes the test, or else the empty one where it would go.
    #[inline]
    fn search(&self, tag: Tag, is_it: impl Fn(RecordPlace) -> bool) -> usize {
        let mut at = self.home(tag);
        while let Some((other, place)) = self.buckets.get(at).and_then(content)
            && !(other == tag && is_it(place))
        {
            at = if at + 1 < self.buckets.len() {
                at + 1
            } else {
                0
            };
        }
        at
    }

    /// The first bucket to probe. It rises with the tag, so growing reads and writes memory in order.
    #[inline]
    fn home(&self, tag: Tag) -> usize {
        ((u64::from(tag.0.get()) * self.buckets.len() as u64) >> 32) as usize
    }

    #[cold]
    fn grow(&mut self) {
        let larger = vec![EMPTY; MIN_BUCKETS.max(2 * self.buckets.len())];
        for (tag, place) in std::mem::replace(&mut self.buckets, larger)
            .iter()
            .filter_map(content)
        {
            self.put(tag, None, place);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_that_share_hashes_are_found_through_growth_and_moves() {
        let place = |chunk, offset| RecordPlace { chunk, offset };
        for capacity in [0, 1, 2, 3, 700] {
            let mut index = Index::with_capacity(capacity);
            for n in 0..1000 {
                assert_eq!(index.find(n / 7, |at| at.offset == n), None);
                index.insert(n / 7, place(0, n));
                index.replace(n / 7, place(0, n), place(n % 2, n));
            }
            for n in 0..1000 {
                assert_eq!(
                    index.find(n / 7, |at| at.offset == n),
                    Some(place(n % 2, n))
                );
            }
            assert_eq!((index.len(), index.places().count()), (1000, 1000));
        }
    }
}
