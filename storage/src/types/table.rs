//! Entries by keyed hash, walked in order of hashes: extendible hashing (Fagin and others, 1979) over small segments. The keys
//! of a slot are in such a table, and so are the members of large sets, hashes and sorted sets.
//!
//! A table starts as one segment: a pair of dense arrays that grow in small steps. Power-of-two tables would leave a third of their places
//! empty on average, and their outgrown allocations are too small to reuse. A full segment splits in two by the next upper bit of the hash.
//! So growth never moves more than one segment, even when all keys of a cluster share a hash tag. The segments in prefix order give the
//! table in hash order, which SCAN and related commands follow.

mod draw;
mod merge;

use std::cmp::Ordering;

pub use self::draw::HashRange;
pub(crate) use self::draw::drawn_from;
use super::room::clone_with_room;
use crate::prefetch;

/// An entry of a table, which is found by its key.
pub trait Keyed {
    /// The bytes whose hash is the entry's.
    fn key(&self) -> &[u8];

    /// Prefetches the memory that the entry owns, without reading it.
    fn prefetch(&self);
}

/// In which order the entries of a table come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableOrder {
    /// The quickest. It depends on how the table came to be, so it differs between replicas.
    Any,
    /// The same on all replicas: by hash.
    Common,
}

/// How a scan chooses its next cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cursors {
    /// At the hash of the next entry: the same on all replicas.
    Common,
    /// Like `Common`, but at a segment's end, right after the last entry. For scripts before [`crate::level::COMMON_CURSORS`].
    BySegment,
}

/// The memory reads of a lookup, in order. For several keys, each step can be prefetched together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LookupStage {
    /// The directory of a table with several segments.
    Directory,
    /// The directory's slot for the hash's prefix, which names the segment.
    Prefix,
    /// The segment itself.
    Segment,
    /// Its hashes.
    Hashes,
    /// The entry's place in the segment.
    Place,
    /// The memory that the entry owns.
    Entry,
}

impl LookupStage {
    /// The steps up to the hashes, which need no comparison of hashes.
    pub const TO_HASHES: [Self; 4] = [Self::Directory, Self::Prefix, Self::Segment, Self::Hashes];
    /// The remaining steps.
    pub const TO_ENTRY: [Self; 2] = [Self::Place, Self::Entry];
}

/// A segment splits rather than grow beyond this. That many hashes fill four cache lines.
const SEGMENT_MAX_ENTRIES: usize = 64;
/// The directory stops doubling here; segments grow instead. 2^24 segments hold billions of keys.
const MAX_DEPTH: u32 = 24;
/// A full segment grows by its length divided by this.
const GROWTH_PARTS: usize = 8;
/// The fewest entries by which a full segment grows.
const GROWTH_MIN_ENTRIES: usize = 4;
/// A segment gives memory back when it uses less than its capacity divided by this.
const SHRINK_BELOW: usize = 4;
/// Hashes compared at a time: a width that the compiler turns into vector instructions.
const HASHES_AT_ONCE: usize = 16;

/// A hash table of entries, which can be walked in order of their keyed hashes.
#[derive(Clone)]
pub enum Table<T> {
    /// The common case: few entries.
    One(Segment<T>),
    /// More entries than one segment should hold.
    Many(Box<SegmentDirectory<T>>),
}

/// Segments by the upper `depth` bits of the hash. Several prefixes may share a segment whose own depth is less.
#[derive(Clone)]
pub struct SegmentDirectory<T> {
    len: usize,
    depth: u32,
    by_prefix: Vec<u32>,
    segments: Vec<Segment<T>>,
    /// Segments that were merged into others, and that no prefix names.
    unused: usize,
}

/// Entries in no order. An entry's hash is at the same index in the other array, so a lookup nearly always touches only the entry that it
/// wants.
pub struct Segment<T> {
    hashes: Vec<u32>,
    entries: Vec<T>,
}

impl<T: Clone> Clone for Segment<T> {
    fn clone(&self) -> Self {
        Self {
            hashes: clone_with_room(&self.hashes),
            entries: clone_with_room(&self.entries),
        }
    }
}

impl<T> Default for Segment<T> {
    fn default() -> Self {
        Self {
            hashes: Vec::new(),
            entries: Vec::new(),
        }
    }
}

/// A place in a segment, whose entry has not been read yet.
pub struct Probable<'a, T> {
    segment: &'a Segment<T>,
    place: usize,
}

impl<'a, T> Probable<'a, T> {
    /// The entry.
    #[inline]
    pub fn entry(self) -> Option<&'a T> {
        self.segment.entries.get(self.place)
    }

    /// Prefetches the entry.
    #[inline]
    pub fn prefetch(&self) {
        if let Some(entry) = self.segment.entries.get(self.place) {
            prefetch::object(entry);
        }
    }
}

impl<T: Keyed> Segment<T> {
    /// All entries, in no particular order.
    pub fn iter(&self) -> std::slice::Iter<'_, T> {
        self.entries.iter()
    }

    /// All entries with their hashes, in no particular order.
    pub fn hashed(&self) -> impl Iterator<Item = (u32, &T)> {
        self.hashes.iter().copied().zip(&self.entries)
    }

    /// All entries with their hashes, ordered by hash and then by key.
    fn sorted(&self) -> Vec<(u32, &T)> {
        let mut entries: Vec<(u32, &T)> = self.hashed().collect();
        entries.sort_unstable_by(by_hash);
        entries
    }

    /// The first place from `from` on that has this hash.
    #[inline]
    fn next_place(&self, hash: u32, from: usize) -> Option<usize> {
        let hashes = self.hashes.get(from..)?;
        let Some(last_start) = hashes.len().checked_sub(HASHES_AT_ONCE) else {
            return Some(from + hashes.iter().position(|&other| other == hash)?);
        };
        // The last block overlaps the one before it.
        let mut starts = (0..hashes.len())
            .step_by(HASHES_AT_ONCE)
            .map(|start| start.min(last_start));
        starts.find_map(|start| {
            let block: &[u32; HASHES_AT_ONCE] = hashes.get(start..)?.first_chunk()?;
            // Without an early end, so that the whole block is compared at once.
            let equal = (0..).zip(block).fold(0_u32, |bits, (nth, &other)| {
                bits | u32::from(other == hash) << nth
            });
            (equal != 0).then(|| from + start + equal.trailing_zeros() as usize)
        })
    }

    #[inline]
    fn place(&self, hash: u32, key: &[u8]) -> Option<usize> {
        let mut from = 0;
        loop {
            let place = self.next_place(hash, from)?;
            if self
                .entries
                .get(place)
                .is_some_and(|entry| entry.key() == key)
            {
                return Some(place);
            }
            from = place + 1;
        }
    }

    /// Adds an entry; returns the change in allocated bytes.
    #[inline]
    fn push(&mut self, hash: u32, entry: T) -> isize {
        let before = self.allocated_bytes();
        if self.entries.len() == self.entries.capacity() {
            let more = (self.entries.len() / GROWTH_PARTS).max(GROWTH_MIN_ENTRIES);
            self.hashes.reserve_exact(more);
            self.entries.reserve_exact(more);
        }
        self.hashes.push(hash);
        self.entries.push(entry);
        self.allocated_bytes() as isize - before as isize
    }

    fn swap_remove(&mut self, place: usize) -> (u32, T) {
        (
            self.hashes.swap_remove(place),
            self.entries.swap_remove(place),
        )
    }

    /// Takes out every entry for which `goes` is true; returns the change in allocated bytes.
    fn extract(
        &mut self,
        mut goes: impl FnMut(u32, &T) -> bool,
        mut taken: impl FnMut(u32, T),
    ) -> isize {
        let mut place = 0;
        while let (Some(&hash), Some(entry)) = (self.hashes.get(place), self.entries.get(place)) {
            if goes(hash, entry) {
                let (hash, entry) = self.swap_remove(place);
                taken(hash, entry);
            } else {
                place += 1;
            }
        }
        self.shrink()
    }

    /// Gives memory back when most is unused; returns the change in allocated bytes.
    fn shrink(&mut self) -> isize {
        if self.entries.len() * SHRINK_BELOW >= self.entries.capacity() {
            return 0;
        }
        let before = self.allocated_bytes() as isize;
        // Room for half as many again, or a removal and an insertion in turn would move everything each time.
        let room = self.entries.len() + self.entries.len() / 2;
        self.hashes.shrink_to(room);
        self.entries.shrink_to(room);
        self.allocated_bytes() as isize - before
    }

    fn allocated_bytes(&self) -> usize {
        self.hashes.capacity() * size_of::<u32>() + self.entries.capacity() * size_of::<T>()
    }
}

fn by_hash<T: Keyed>((a, x): &(u32, &T), (b, y): &(u32, &T)) -> Ordering {
    a.cmp(b).then_with(|| x.key().cmp(y.key()))
}

impl<T> Default for Table<T> {
    fn default() -> Self {
        Self::One(Segment::default())
    }
}

impl<T: Keyed> Table<T> {
    /// True without entries.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of entries.
    #[inline]
    pub fn len(&self) -> usize {
        match self {
            Self::One(segment) => segment.entries.len(),
            Self::Many(directory) => directory.len,
        }
    }

    #[inline]
    fn count(&mut self, change: isize) {
        if let Self::Many(directory) = self {
            directory.len = directory.len.wrapping_add_signed(change);
        }
    }

    #[inline]
    fn segment(&self, hash: u32) -> Option<&Segment<T>> {
        match self {
            Self::One(segment) => Some(segment),
            Self::Many(directory) => directory.segment(hash),
        }
    }

    #[inline]
    fn segment_mut(&mut self, hash: u32) -> Option<&mut Segment<T>> {
        match self {
            Self::One(segment) => Some(segment),
            Self::Many(directory) => directory.segment_mut(hash),
        }
    }

    /// The entry of this key.
    #[inline]
    pub fn find(&self, hash: u32, key: &[u8]) -> Option<&T> {
        let segment = self.segment(hash)?;
        segment.entries.get(segment.place(hash, key)?)
    }

    /// The entry of this key, to be changed; its key must stay.
    #[inline]
    pub fn find_mut(&mut self, hash: u32, key: &[u8]) -> Option<&mut T> {
        let segment = self.segment_mut(hash)?;
        let place = segment.place(hash, key)?;
        segment.entries.get_mut(place)
    }

    /// Where an entry with this hash probably is.
    #[inline]
    pub fn probable(&self, hash: u32) -> Option<Probable<'_, T>> {
        let segment = self.segment(hash)?;
        Some(Probable {
            segment,
            place: segment.next_place(hash, 0)?,
        })
    }

    /// Prefetches the memory that a lookup of this hash reads in `step`. The earlier steps should have arrived.
    #[inline]
    pub fn prefetch(&self, step: LookupStage, hash: u32) {
        match (step, self) {
            (LookupStage::Directory, Self::Many(directory)) => prefetch::object(&**directory),
            (LookupStage::Prefix, Self::Many(directory)) => directory.prefetch_prefix(hash),
            (LookupStage::Segment, Self::Many(directory)) => {
                if let Some(segment) = directory.segment(hash) {
                    prefetch::object(segment);
                }
            }
            (LookupStage::Directory | LookupStage::Prefix | LookupStage::Segment, Self::One(_)) => {
            }
            (LookupStage::Hashes, _) => {
                if let Some(segment) = self.segment(hash) {
                    prefetch::object(segment.hashes.as_slice());
                }
            }
            (LookupStage::Place, _) => {
                if let Some(place) = self.probable(hash) {
                    place.prefetch();
                }
            }
            (LookupStage::Entry, _) => {
                if let Some(entry) = self.probable(hash).and_then(Probable::entry) {
                    entry.prefetch();
                }
            }
        }
    }

    /// The entries whose keys have this hash: almost always one.
    pub fn with_hash(&self, hash: u32) -> impl Iterator<Item = &T> {
        let (segment, mut from) = (self.segment(hash), 0);
        std::iter::from_fn(move || {
            let place = segment?.next_place(hash, from)?;
            from = place + 1;
            segment?.entries.get(place)
        })
    }

    /// Adds an entry whose key is not there. Returns the change in the segments' bytes.
    #[inline]
    pub fn insert(&mut self, hash: u32, entry: T) -> isize {
        let mut change = 0;
        let is_full = |segment: &Segment<T>| segment.entries.len() >= SEGMENT_MAX_ENTRIES;
        if self.segment(hash).is_some_and(is_full) {
            change += self.split(hash);
        }
        self.count(1);
        if let Some(segment) = self.segment_mut(hash) {
            change += segment.push(hash, entry);
        }
        change
    }

    #[cold]
    fn split(&mut self, hash: u32) -> isize {
        if let Self::One(segment) = self {
            let first = std::mem::take(segment);
            let len = first.entries.len();
            *self = Self::Many(Box::new(SegmentDirectory {
                len,
                depth: 0,
                by_prefix: vec![0],
                segments: vec![first],
                unused: 0,
            }));
        }
        match self {
            Self::One(_) => 0,
            Self::Many(directory) => directory.split(hash),
        }
    }

    /// Takes an entry out. Also returns the change in the segments' bytes.
    pub fn remove(&mut self, hash: u32, key: &[u8]) -> Option<(T, isize)> {
        let segment = self.segment_mut(hash)?;
        let (_, entry) = segment.swap_remove(segment.place(hash, key)?);
        let change = segment.shrink();
        self.count(-1);
        Some((entry, change))
    }

    /// Takes out every entry for which `goes` is true, in no particular order. Returns the change in the segments' bytes.
    pub fn extract(
        &mut self,
        mut goes: impl FnMut(u32, &T) -> bool,
        mut taken: impl FnMut(u32, T),
    ) -> isize {
        match self {
            Self::One(segment) => segment.extract(goes, taken),
            Self::Many(directory) => {
                let segments = directory.segments.iter_mut();
                let change = segments
                    .map(|segment| segment.extract(&mut goes, &mut taken))
                    .sum();
                directory.len = directory
                    .segments
                    .iter()
                    .map(|segment| segment.entries.len())
                    .sum();
                change
            }
        }
    }

    /// All entries, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.segments_from(0).flat_map(Segment::iter)
    }

    /// All entries.
    pub fn iter_in(&self, order: TableOrder) -> Box<dyn Iterator<Item = &T> + '_> {
        match order {
            TableOrder::Any => Box::new(self.iter()),
            TableOrder::Common => {
                let segments = self.segments_from(0);
                Box::new(segments.flat_map(Segment::sorted).map(|(_, entry)| entry))
            }
        }
    }

    /// The segments that hold the hashes from `hash` on, in ascending order of hashes.
    pub fn segments_from(&self, hash: u32) -> impl Iterator<Item = &Segment<T>> {
        self.segments_between(hash, u32::MAX)
    }

    /// About `count` entries from hash `from` on, ordered by hash and then by key. Entries with the same hash are never split between
    /// calls. Also returns the hash to continue from, or `None` at the end.
    pub fn scan(&self, from: u32, count: usize, cursors: Cursors) -> (Option<u32>, Vec<&T>) {
        let (mut found, mut last) = (Vec::new(), None);
        for segment in self.segments_from(from) {
            let mut entries: Vec<(u32, &T)> =
                segment.hashed().filter(|(hash, _)| *hash >= from).collect();
            entries.sort_unstable_by(by_hash);
            for (hash, entry) in entries {
                if found.len() >= count && last.is_some_and(|last| last != hash) {
                    return (Some(hash), found);
                }
                last = Some(hash);
                found.push(entry);
            }
            if let Some(last) =
                last.filter(|_| cursors == Cursors::BySegment && found.len() >= count)
            {
                return (last.checked_add(1), found);
            }
        }
        (None, found)
    }

    /// [`Self::scan`] with a client's cursor, which is 0 at the start and at the end.
    pub(super) fn scan_cursor(
        &self,
        cursor: u64,
        count: usize,
        cursors: Cursors,
    ) -> (u64, Vec<&T>) {
        let Ok(from) = u32::try_from(cursor) else {
            return (0, Vec::new());
        };
        let (next, entries) = self.scan(from, count, cursors);
        (next.map_or(0, u64::from), entries)
    }

    /// The segments that hold the hashes from `first` to `last`, in ascending order of hashes.
    fn segments_between(&self, first: u32, last: u32) -> impl Iterator<Item = &Segment<T>> {
        let (one, many) = match self {
            Self::One(segment) => (Some(segment), None),
            Self::Many(directory) => (None, Some(directory.segments_between(first, last))),
        };
        one.into_iter().chain(many.into_iter().flatten())
    }

    /// Bytes of the segments, the directory of them not included.
    #[cfg(test)]
    fn allocated_bytes(&self) -> usize {
        self.segments_from(0).map(Segment::allocated_bytes).sum()
    }
}

impl<T: Keyed> SegmentDirectory<T> {
    #[inline]
    fn prefix(hash: u32, depth: u32) -> usize {
        // In 64 bits, because `depth` may be 0.
        (u64::from(hash) >> (32 - depth)) as usize
    }

    #[inline]
    fn segment(&self, hash: u32) -> Option<&Segment<T>> {
        let segment = *self.by_prefix.get(Self::prefix(hash, self.depth))?;
        self.segments.get(segment as usize)
    }

    #[inline]
    fn prefetch_prefix(&self, hash: u32) {
        if let Some(number) = self.by_prefix.get(Self::prefix(hash, self.depth)) {
            prefetch::object(number);
        }
    }

    #[inline]
    fn segment_mut(&mut self, hash: u32) -> Option<&mut Segment<T>> {
        let segment = *self.by_prefix.get(Self::prefix(hash, self.depth))?;
        self.segments.get_mut(segment as usize)
    }

    fn segments_between(&self, first: u32, last: u32) -> impl Iterator<Item = &Segment<T>> {
        let prefixes = Self::prefix(first, self.depth)..=Self::prefix(last, self.depth);
        let numbers = self.by_prefix.get(prefixes).unwrap_or_default();
        // The prefixes of one segment are adjacent.
        let mut before = None;
        let different = numbers
            .iter()
            .filter(move |&&number| before.replace(number) != Some(number));
        different.filter_map(|&number| self.segments.get(number as usize))
    }

    /// Splits the segment of `hash` until it has room, unless all its entries have the same hash. Returns the change in the segments'
    /// bytes.
    fn split(&mut self, hash: u32) -> isize {
        let mut change = 0;
        loop {
            let depth = self.depth_of(hash) + 1;
            let Some(full) = self.segment_mut(hash) else {
                return change;
            };
            if full.entries.len() < SEGMENT_MAX_ENTRIES || depth > MAX_DEPTH {
                return change;
            }
            let bit = 1u32 << (32 - depth);
            let mut upper = Segment::default();
            change += full.extract(
                |hash, _| hash & bit != 0,
                |hash, entry| {
                    upper.push(hash, entry);
                },
            );
            change += upper.allocated_bytes() as isize;
            self.add_segment(upper, hash | bit, depth);
        }
    }

    /// How many upper bits the entries of the segment of `hash` share.
    fn depth_of(&self, hash: u32) -> u32 {
        let at = Self::prefix(hash, self.depth);
        let number = self.by_prefix.get(at);
        // A segment of depth d is listed at all prefixes that agree in d bits.
        let narrower = (0..self.depth).take_while(|&bits| {
            let neighbour = at ^ (1 << bits);
            self.by_prefix.get(neighbour) == number
        });
        self.depth - narrower.count() as u32
    }

    /// Enters a segment for the prefix of `hash` at `depth`.
    fn add_segment(&mut self, segment: Segment<T>, hash: u32, depth: u32) {
        if depth > self.depth {
            self.by_prefix = self
                .by_prefix
                .iter()
                .flat_map(|&number| [number, number])
                .collect();
            self.depth = depth;
        }
        self.assign(hash, depth, self.segments.len() as u32);
        self.segments.push(segment);
    }

    /// Lets the prefix of `hash` at `depth` name the segment of this number.
    fn assign(&mut self, hash: u32, depth: u32, number: u32) {
        let run = 1 << (self.depth - depth);
        let start = Self::prefix(hash, depth) * run;
        if let Some(prefixes) = self.by_prefix.get_mut(start..start + run) {
            prefixes.fill(number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::KeyHasher;

    #[derive(Clone, Debug, PartialEq)]
    pub(super) struct Entry(Vec<u8>);

    impl Keyed for Entry {
        fn key(&self) -> &[u8] {
            &self.0
        }

        fn prefetch(&self) {
            prefetch::object(self.0.as_slice());
        }
    }

    pub(super) fn entry(key: &[u8]) -> Entry {
        Entry(key.to_vec())
    }

    #[test]
    fn a_giant_table_stays_in_order_in_small_tables_and_accounts_for_its_bytes() {
        let hasher = KeyHasher::new(&[7; 16]);
        let mut table = Table::default();
        let mut bytes = 0;
        let keys: Vec<Vec<u8>> = (0..50_000)
            .map(|n| format!("key:{n}").into_bytes())
            .collect();
        for key in &keys {
            assert!(table.find(hasher.hash(key), key).is_none());
            bytes += table.insert(hasher.hash(key), entry(key));
            assert_eq!(
                table.find(hasher.hash(key), key).map(Entry::key),
                Some(&key[..])
            );
        }
        assert_eq!((table.len(), table.iter().count()), (50_000, 50_000));
        assert_eq!(bytes, table.allocated_bytes() as isize);
        let mut above = 0;
        for segment in table.segments_from(0) {
            assert!(segment.entries.len() <= SEGMENT_MAX_ENTRIES);
            assert!(segment.hashed().all(|(hash, _)| hash >= above));
            above = segment
                .hashed()
                .map(|(hash, _)| hash)
                .max()
                .unwrap_or(above);
        }
        let middle = 0x8000_0000;
        let from_middle: usize = table
            .segments_from(middle)
            .map(|segment| segment.hashed().filter(|(hash, _)| *hash >= middle).count())
            .sum();
        assert_eq!(
            from_middle,
            table
                .iter()
                .filter(|e| hasher.hash(e.key()) >= middle)
                .count()
        );
        for key in &keys {
            let (taken, change) = table.remove(hasher.hash(key), key).unwrap();
            bytes += change;
            assert_eq!(taken.key(), &key[..]);
            assert!(table.remove(hasher.hash(key), key).is_none());
        }
        assert_eq!((table.len(), bytes), (0, table.allocated_bytes() as isize));
        assert!(bytes < 25_000, "empty tables keep no buckets: {bytes}");
    }

    #[test]
    fn equal_hashes_neither_clash_nor_split_for_ever() {
        let mut table = Table::default();
        for n in 0..3000u32 {
            table.insert(42, entry(&n.to_le_bytes()));
        }
        assert_eq!(table.with_hash(42).count(), 3000);
        assert_eq!(table.with_hash(43).count(), 0);
        for n in 0..3000u32 {
            assert!(table.find(42, &n.to_le_bytes()).is_some());
        }
    }

    #[test]
    fn extraction_takes_what_it_is_told() {
        let hasher = KeyHasher::new(&[7; 16]);
        let mut table = Table::default();
        let mut bytes = 0;
        for n in 0..5000u32 {
            let key = n.to_le_bytes();
            bytes += table.insert(hasher.hash(&key), entry(&key));
        }
        let mut taken = 0;
        bytes += table.extract(|hash, _| hash % 10 != 0, |_, _| taken += 1);
        assert_eq!(table.len() + taken, 5000);
        assert!(
            table
                .iter()
                .all(|e| hasher.hash(e.key()).is_multiple_of(10))
        );
        assert_eq!(bytes, table.allocated_bytes() as isize);
    }

    #[test]
    fn only_common_cursors_are_the_same_whatever_a_table_once_held() {
        let hasher = KeyHasher::new(&[7; 16]);
        let walk = |once: u32, cursors| {
            let mut table = Table::default();
            for key in (0..once).map(u32::to_le_bytes) {
                table.insert(hasher.hash(&key), entry(&key));
            }
            for key in (1000..once).map(u32::to_le_bytes) {
                table.remove(hasher.hash(&key), &key);
            }
            std::iter::successors(Some(0), |&from| table.scan(from, 10, cursors).0)
                .collect::<Vec<_>>()
        };
        assert_eq!(walk(1000, Cursors::Common).len(), 100);
        assert_eq!(walk(1000, Cursors::Common), walk(9000, Cursors::Common));
        assert_ne!(
            walk(1000, Cursors::BySegment),
            walk(9000, Cursors::BySegment)
        );
    }

    #[test]
    fn a_scan_gives_everything_once_in_order() {
        let hasher = KeyHasher::new(&[7; 16]);
        let mut table = Table::default();
        for n in 0..3000u32 {
            let key = n.to_le_bytes();
            table.insert(hasher.hash(&key) & 0xffff_ff00, entry(&key));
        }
        for count in [1, 10, 1000, 10_000] {
            let (mut from, mut keys) = (0, Vec::new());
            loop {
                let (next, found) = table.scan(from, count, Cursors::Common);
                keys.extend(found.iter().map(|entry| entry.key().to_vec()));
                match next {
                    Some(next) => from = next,
                    None => break,
                }
            }
            let hash = |key: &Vec<u8>| hasher.hash(key) & 0xffff_ff00;
            assert!(keys.is_sorted_by_key(|key| (hash(key), key.clone())));
            keys.sort_unstable();
            keys.dedup();
            assert_eq!(keys.len(), 3000, "count {count}");
        }
    }
}
