//! Entries by keyed hash, walked in order of hashes: extendible hashing (Fagin and others, 1979) over small segments. The keys
//! of a slot are in such a table, and so are the members of large sets, hashes and sorted sets.
//!
//! The table does not know the keys: as with hashbrown's `HashTable`, the caller passes a test or an order.
//!
//! A table starts as one segment: a pair of dense arrays that grow in small steps. Power-of-two tables would leave a third of their places
//! empty on average, and their outgrown allocations are too small to reuse. A full segment splits in two by the next upper bit of the hash.
//! So growth never moves more than one segment, even when all keys of a cluster share a hash tag. The segments in prefix order give the
//! table in hash order, which SCAN and related commands follow.

mod draw;
mod merge;
mod relocation;

use std::cmp::Ordering;

pub use self::draw::HashRange;
pub(crate) use self::draw::drawn_from;
use super::room::clone_with_room;
use crate::cpu_cache;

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
    /// Like `Common`, but at a segment's end, right after the last entry. For scripts before [`storage::level::REDIS_8`].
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
/// A full segment grows to the next multiple of this. Its arrays then fill the allocator's size classes.
const GROWTH_ENTRIES: usize = 8;
/// A segment with fewer entries grows in half steps. Most slots of a small database have one or two keys.
const FEW_ENTRIES: usize = 16;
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
    pub fn warm_cache(&self) {
        if let Some(entry) = self.segment.entries.get(self.place) {
            cpu_cache::object(entry);
        }
    }
}

impl<T> Segment<T> {
    /// Prefetches its first hashes and entries.
    #[inline]
    pub(crate) fn warm_cache(&self) {
        cpu_cache::object(self.hashes.as_slice());
        cpu_cache::object(self.entries.as_slice());
    }

    /// All entries, in no particular order.
    pub fn iter(&self) -> std::slice::Iter<'_, T> {
        self.entries.iter()
    }

    /// All entries with their hashes, in no particular order.
    pub fn hashed(&self) -> impl Iterator<Item = (u32, &T)> {
        self.hashes.iter().copied().zip(&self.entries)
    }

    /// The entries from hash `from` on with their hashes, ordered by hash and then by key.
    fn sorted(&self, from: u32, by_key: impl Fn(&T, &T) -> Ordering) -> Vec<(u32, &T)> {
        let mut entries: Vec<(u32, &T)> = self.hashed().filter(|(hash, _)| *hash >= from).collect();
        entries.sort_unstable_by(|(a, x), (b, y)| a.cmp(b).then_with(|| by_key(x, y)));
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
    fn place(&self, hash: u32, is_it: impl Fn(&T) -> bool) -> Option<usize> {
        let mut from = 0;
        loop {
            let place = self.next_place(hash, from)?;
            if self.entries.get(place).is_some_and(&is_it) {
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
            let more = room_for(self.entries.len() + 1) - self.entries.len();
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
        let room = room_for(self.entries.len() + self.entries.len() / 2);
        self.hashes.shrink_to(room);
        self.entries.shrink_to(room);
        self.allocated_bytes() as isize - before
    }

    fn allocated_bytes(&self) -> usize {
        self.hashes.capacity() * size_of::<u32>() + self.entries.capacity() * size_of::<T>()
    }
}

/// The capacity of a segment with this many entries.
fn room_for(entries: usize) -> usize {
    match entries {
        ..=FEW_ENTRIES => entries.next_multiple_of(GROWTH_ENTRIES / 2),
        _ => entries.next_multiple_of(GROWTH_ENTRIES),
    }
}

impl<T> Default for Table<T> {
    fn default() -> Self {
        Self::One(Segment::default())
    }
}

impl<T> Table<T> {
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

    /// The entry with this hash that passes the test.
    #[inline]
    pub fn find(&self, hash: u32, is_it: impl Fn(&T) -> bool) -> Option<&T> {
        let segment = self.segment(hash)?;
        segment.entries.get(segment.place(hash, is_it)?)
    }

    /// As [`Self::find`], for a change that keeps the hash.
    #[inline]
    pub fn find_mut(&mut self, hash: u32, is_it: impl Fn(&T) -> bool) -> Option<&mut T> {
        let segment = self.segment_mut(hash)?;
        let place = segment.place(hash, is_it)?;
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

    /// Prefetches the memory that a lookup of this hash reads in `step`. The earlier steps should have arrived. `owned` prefetches the
    /// memory that an entry owns.
    #[inline]
    pub fn warm_cache(&self, step: LookupStage, hash: u32, owned: impl FnOnce(&T)) {
        match (step, self) {
            (LookupStage::Directory, Self::Many(directory)) => cpu_cache::object(&**directory),
            (LookupStage::Prefix, Self::Many(directory)) => directory.warm_prefix(hash),
            (LookupStage::Segment, Self::Many(directory)) => {
                if let Some(segment) = directory.segment(hash) {
                    cpu_cache::object(segment);
                }
            }
            (LookupStage::Directory | LookupStage::Prefix | LookupStage::Segment, Self::One(_)) => {
            }
            (LookupStage::Hashes, _) => {
                if let Some(segment) = self.segment(hash) {
                    cpu_cache::object(segment.hashes.as_slice());
                }
            }
            (LookupStage::Place, _) => {
                if let Some(place) = self.probable(hash) {
                    place.warm_cache();
                }
            }
            (LookupStage::Entry, _) => {
                if let Some(entry) = self.probable(hash).and_then(Probable::entry) {
                    owned(entry);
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
    pub fn remove(&mut self, hash: u32, is_it: impl Fn(&T) -> bool) -> Option<(T, isize)> {
        let segment = self.segment_mut(hash)?;
        let (_, entry) = segment.swap_remove(segment.place(hash, is_it)?);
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

    /// All entries, ordered by hash and then by key.
    pub fn sorted(&self, by_key: impl Fn(&T, &T) -> Ordering) -> impl Iterator<Item = &T> {
        let segments = self.segments_from(0);
        let entries = segments.flat_map(move |segment| segment.sorted(0, &by_key));
        entries.map(|(_, entry)| entry)
    }

    /// The segments that hold the hashes from `hash` on, in ascending order of hashes.
    pub fn segments_from(&self, hash: u32) -> impl Iterator<Item = &Segment<T>> {
        self.segments_between(hash, u32::MAX)
    }

    /// About `count` entries from hash `from` on, ordered by hash and then by key. Entries with the same hash are never split between
    /// calls. Also returns the hash to continue from, or `None` at the end.
    pub fn scan(
        &self,
        from: u32,
        count: usize,
        cursors: Cursors,
        by_key: impl Fn(&T, &T) -> Ordering,
    ) -> (Option<u32>, Vec<&T>) {
        let (mut found, mut last) = (Vec::new(), None);
        for segment in self.segments_from(from) {
            for (hash, entry) in segment.sorted(from, &by_key) {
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

    /// The segments that hold the hashes from `first` to `last`, in ascending order of hashes.
    pub(crate) fn segments_between(
        &self,
        first: u32,
        last: u32,
    ) -> impl Iterator<Item = &Segment<T>> {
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

impl<T> SegmentDirectory<T> {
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
    fn warm_prefix(&self, hash: u32) {
        if let Some(number) = self.by_prefix.get(Self::prefix(hash, self.depth)) {
            cpu_cache::object(number);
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
            // All segments of a table grow at the same pace. In steps, they would leave one size class after the other nearly empty,
            // and the allocator could give none of its pages back. That takes more memory than room for a full segment does.
            let mut upper = Segment {
                hashes: Vec::with_capacity(SEGMENT_MAX_ENTRIES),
                entries: Vec::with_capacity(SEGMENT_MAX_ENTRIES),
            };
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

    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub(super) struct Entry(Vec<u8>);

    impl Entry {
        pub(super) fn key(&self) -> &[u8] {
            &self.0
        }
    }

    pub(super) fn has(key: &[u8]) -> impl Fn(&Entry) -> bool {
        move |entry| entry.key() == key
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
            assert!(table.find(hasher.hash(key), has(key)).is_none());
            bytes += table.insert(hasher.hash(key), entry(key));
            assert_eq!(
                table.find(hasher.hash(key), has(key)).map(Entry::key),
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
            let (taken, change) = table.remove(hasher.hash(key), has(key)).unwrap();
            bytes += change;
            assert_eq!(taken.key(), &key[..]);
            assert!(table.remove(hasher.hash(key), has(key)).is_none());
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
            assert!(table.find(42, has(&n.to_le_bytes())).is_some());
        }
    }

    #[test]
    fn extraction_removes_only_the_selected_entries() {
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
    fn only_common_cursors_are_independent_of_the_history_of_a_table() {
        let hasher = KeyHasher::new(&[7; 16]);
        let walk = |once: u32, cursors| {
            let mut table = Table::default();
            for key in (0..once).map(u32::to_le_bytes) {
                table.insert(hasher.hash(&key), entry(&key));
            }
            for key in (1000..once).map(u32::to_le_bytes) {
                table.remove(hasher.hash(&key), has(&key));
            }
            std::iter::successors(Some(0), |&from| table.scan(from, 10, cursors, Ord::cmp).0)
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
                let (next, found) = table.scan(from, count, Cursors::Common, Ord::cmp);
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
