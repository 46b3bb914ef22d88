//! The records of one database that changed since the last checkpoint, coalesced.
//!
//! Small records are copied, in their disk format, into an append-only arena with a hash index. Writing a key again overwrites its record
//! in place if it fits. A large value is only marked: its bytes are shared with the checkpoint when the set is frozen. A freeze moves the
//! structures without walking them. It walks only the marks of large values.
//!
//! A writer may say that a record `is_new`: its key does not exist. If this set has not written the key before, no older layer has a live
//! record for it either. So if it is deleted again, the checkpoint need not write anything. That is the fate of most records of a queue.

mod changed;
mod chunk;
mod departures;
mod export;
mod followed;
mod frozen;
mod index;
mod indexed;
#[cfg(test)]
mod tests;
mod undo;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use smallvec::SmallVec;

use self::changed::Collections;
use self::chunk::RecordChunk;
pub(crate) use self::departures::{Departures, KeyChange};
pub(crate) use self::followed::Followed;
pub(crate) use self::frozen::{FrozenRecord, FrozenSet, rank_records};
use self::index::{BUCKET_BYTES, Index};
pub use self::indexed::{Indexes, SearchIndex};
pub(crate) use self::undo::{Former, UndoLog};
use super::copies::PendingCopies;
use crate::cpu_cache;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::detached::ATTACHED_MAX_BYTES;
use crate::dataset::format::record::order::ScoreChange;
use crate::dataset::format::record::{ElementPlace, ElementsPrefix, RecordKey};

/// Values above this are marked instead of copied at every write.
pub(crate) const LARGE_BYTES: usize = 4096;

const FIRST_CHUNK_BYTES: usize = 16 << 10;
const LAST_CHUNK_BYTES: usize = 1 << 20;

/// Lengths before each record: of the key, of the room for the value, of the value.
const LENGTHS_BYTES: usize = 12;
/// This bit of the key's length is set if the record was new at its first write.
const WAS_NEW: u32 = 1 << 31;
/// Markers that are stored in place of the value's length.
const TOMBSTONE: u32 = u32::MAX;
const LARGE: u32 = u32::MAX - 1;
const SHARED: u32 = u32::MAX - 2;
/// Room beyond the value, for a number or an expiry that becomes longer.
const SPARE_BYTES: usize = 3;

/// How many bytes of a record are prefetched. Most records are no longer.
const USUAL_BYTES: usize = 128;

/// The kind of a key's last write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LastWrite {
    Put,
    Delete,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RecordPlace {
    chunk: u32,
    offset: u32,
}

/// The records of a write set or a frozen set, found by engine key.
#[derive(Default)]
pub(crate) struct ChunkedRecords {
    index: Index,
    chunks: Vec<RecordChunk>,
    /// Where the records of elements are, by collection.
    collections: Collections,
    /// Values that are shared with their writer instead of copied.
    shared: BTreeMap<RecordPlace, SharedValue>,
}

/// A member's record keeps the score from before its first change at the end of its room. NaN means that the member is new.
const SCORE_BYTES: usize = size_of::<f64>();

struct Lengths {
    key: usize,
    room: usize,
    value: u32,
    was_new: bool,
}

impl ChunkedRecords {
    fn lengths(&self, place: RecordPlace) -> Option<Lengths> {
        let chunk = self.chunks.get(place.chunk as usize)?.as_ref();
        let bytes = chunk
            .get(place.offset as usize..)?
            .first_chunk::<LENGTHS_BYTES>()?;
        let &[a, b, c, d, e, f, g, h, i, j, k, l] = bytes;
        let key = u32::from_le_bytes([a, b, c, d]);
        Some(Lengths {
            was_new: key & WAS_NEW != 0,
            key: (key & !WAS_NEW) as usize,
            room: u32::from_le_bytes([e, f, g, h]) as usize,
            value: u32::from_le_bytes([i, j, k, l]),
        })
    }

    /// Whether a record came and went in this set, so that it hides nothing. A scan of a queue would pass thousands of these.
    fn is_void(&self, place: RecordPlace) -> bool {
        self.lengths(place)
            .is_some_and(|it| it.was_new && it.value == TOMBSTONE)
    }

    /// The engine key of a record.
    fn key(&self, place: RecordPlace) -> Option<&[u8]> {
        let lengths = self.lengths(place)?;
        let start = place.offset as usize + LENGTHS_BYTES;
        self.chunks
            .get(place.chunk as usize)?
            .as_ref()
            .get(start..start + lengths.key)
    }

    #[inline]
    fn holds(&self, place: RecordPlace, key: &RecordKey<'_>) -> bool {
        let head = key.head();
        self.key(place)
            .and_then(|key| key.split_at_checked(head.len()))
            .is_some_and(|(own_head, rest)| own_head == head && *rest == *key.rest)
    }

    fn find(&self, key: &RecordKey<'_>) -> Option<RecordPlace> {
        self.index
            .find(key.position.hash, |place| self.holds(place, key))
    }

    #[inline]
    fn warm_cache(&self, place: RecordPlace) {
        let chunk = self.chunks.get(place.chunk as usize);
        if let Some(record) = chunk.and_then(|chunk| chunk.as_ref().get(place.offset as usize..)) {
            cpu_cache::object(record.get(..USUAL_BYTES).unwrap_or(record));
        }
    }

    /// The last write of a key. `None` if this set did not write the key.
    pub(crate) fn pending(&self, key: &RecordKey<'_>) -> Option<LastWrite> {
        let lengths = self.lengths(self.find(key)?)?;
        Some(if lengths.value == TOMBSTONE {
            LastWrite::Delete
        } else {
            LastWrite::Put
        })
    }

    /// A record's value in two parts. `None` if it is deleted, or only marked and therefore in memory.
    fn value_parts(&self, place: RecordPlace) -> Option<[&[u8]; 2]> {
        let lengths = self.lengths(place)?;
        if lengths.value == TOMBSTONE || lengths.value == LARGE {
            return None;
        }
        if lengths.value == SHARED {
            let shared = self.shared.get(&place)?;
            return Some([&shared.head, &shared.bytes]);
        }
        let start = place.offset as usize + LENGTHS_BYTES + lengths.key;
        let chunk = self.chunks.get(place.chunk as usize)?.as_ref();
        Some([chunk.get(start..start + lengths.value as usize)?, &[]])
    }

    fn value(&self, place: RecordPlace) -> Option<Bytes> {
        Some(self.value_parts(place)?.concat().into())
    }

    /// The last record of a key. `None` if this set did not write the key, `Some(None)` if it deleted the key.
    pub(crate) fn get(&self, key: &RecordKey<'_>) -> Option<Option<Bytes>> {
        Some(self.value(self.find(key)?))
    }

    /// The changed records of a collection between two engine keys, in order. `None` if the collection has not changed.
    pub(crate) fn range<'r>(
        &'r self,
        collection: &ElementsPrefix,
        range: KeyRange<'_>,
    ) -> Option<impl DoubleEndedIterator<Item = (Bytes, Option<Bytes>)> + use<'r>> {
        let order = self.collections.in_order(
            collection,
            |place| self.key(place),
            |place| self.is_void(place),
        )?;
        let found = order.range::<[u8], _>(range);
        Some(found.map(|(key, &place)| (key.clone(), self.value(place))))
    }

    /// How the next checkpoint changes the order of a sorted set's members between two engine keys.
    pub(crate) fn by_score<'r>(
        &'r self,
        collection: &ElementsPrefix,
        range: KeyRange<'_>,
    ) -> Option<impl DoubleEndedIterator<Item = (Bytes, Option<Bytes>)> + use<'r>> {
        let order = self
            .collections
            .by_score(collection, |place| self.rank_records(place))?;
        let found = order.range::<[u8], _>(range);
        Some(found.map(|(key, value)| (key.clone(), value.clone())))
    }

    fn rank_records(&self, place: RecordPlace) -> SmallVec<(Bytes, Option<Bytes>), 2> {
        let member = self.score_change_at(place);
        let records = member.iter().flat_map(ScoreChange::rank_records);
        records.collect()
    }

    fn score_change_at(&self, place: RecordPlace) -> Option<ScoreChange<'_>> {
        let lengths = self.lengths(place)?;
        let chunk = self.chunks.get(place.chunk as usize)?.as_ref();
        let record = chunk.get(place.offset as usize + LENGTHS_BYTES..)?;
        let (key, rest) = record.split_at_checked(lengths.key)?;
        let (room, was) = rest.get(..lengths.room)?.split_last_chunk()?;
        let was = f64::from_le_bytes(*was);
        let value = match lengths.value {
            TOMBSTONE => None,
            length => Some(room.get(..length as usize)?),
        };
        Some(ScoreChange {
            key,
            value,
            was: (!was.is_nan()).then_some(was),
        })
    }
}

/// Bounds of engine keys.
pub(crate) type KeyRange<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

struct LargeMark {
    key: Box<[u8]>,
    bytes: usize,
}

/// Records since the last freeze.
#[derive(Default)]
pub(crate) struct WriteSet {
    pub(crate) records: ChunkedRecords,
    large: BTreeMap<RecordPlace, LargeMark>,
    arena_bytes: usize,
    large_bytes: usize,
    /// The changed keys that may have a detached string on disk.
    replaced: BTreeSet<Position>,
    /// The changes of collections being loaded.
    followed: Vec<Followed>,
    /// Notes what changes in the slots that move away.
    pub(crate) departures: Option<Arc<Mutex<Departures>>>,
    /// Whether the record that is being written differs only in its expiry.
    pub(crate) changes_only_expiry: bool,
    /// The database's search indexes, which are told of changed keys.
    pub(crate) indexes: Indexes,
    /// The most bytes that the order records of sorted sets will take on disk.
    ranks_bytes: usize,
    pub(crate) copies: PendingCopies,
    pub(crate) undo: UndoLog,
}

impl WriteSet {
    /// An empty set whose index has room for `records` records, so that writers need not wait for it to grow.
    pub(crate) fn with_capacity(records: usize) -> Self {
        let mut set = Self::default();
        set.records.index = Index::with_capacity(records);
        set
    }

    /// Starts to track the changes of a collection.
    pub(crate) fn follow(&mut self, followed: Followed) {
        self.followed.push(followed);
    }

    /// The changes tracked for the load with this number.
    pub(crate) fn followed(&mut self, load: u64) -> Option<&mut Followed> {
        self.followed
            .iter_mut()
            .find(|followed| followed.load() == load)
    }

    /// Stops tracking changes for this load.
    pub(crate) fn unfollow(&mut self, load: u64) {
        self.followed.retain(|followed| followed.load() != load);
    }

    /// Replaces this set with `next`, which takes over the tracking of changes. Returns the former set.
    pub(crate) fn replace(&mut self, mut next: Self) -> Self {
        next.followed = std::mem::take(&mut self.followed);
        next.departures = self.departures.take();
        next.indexes = std::mem::take(&mut self.indexes);
        std::mem::replace(self, next)
    }

    /// Notes that a flat value of this length is about to change or go.
    #[inline]
    pub(crate) fn note_replaced(&mut self, at: Position, bytes: usize) {
        if bytes > ATTACHED_MAX_BYTES {
            self.replaced.insert(at);
        }
    }

    /// Number of records.
    pub(crate) fn len(&self) -> usize {
        self.records.index.len()
    }

    /// Bytes held, including the large values that are only marked.
    pub(crate) fn size_bytes(&self) -> usize {
        self.arena_bytes + self.large_bytes + self.len() * BUCKET_BYTES
    }

    /// Bytes allocated here.
    pub(crate) fn memory_bytes(&self) -> usize {
        let chunks: usize = self
            .records
            .chunks
            .iter()
            .map(RecordChunk::memory_bytes)
            .sum();
        chunks
            + self.records.index.memory_bytes()
            + self.records.collections.memory_bytes()
            + self.copies.memory_bytes()
    }

    /// Prefetches the index bucket of the key with this hash.
    #[inline]
    pub(crate) fn warm_place(&self, hash: u32) {
        self.records.index.warm_cache(hash);
    }

    /// Prefetches the record of the key with this hash. Call it after [`Self::warm_place`].
    #[inline]
    pub(crate) fn warm_record(&self, hash: u32) {
        if let Some(place) = self.records.index.find(hash, |_| true) {
            self.records.warm_cache(place);
        }
    }

    /// Prefetches the buckets and then the records of several keys, so that the waits overlap.
    #[inline]
    pub(crate) fn warm(&self, hashes: impl Iterator<Item = u32>) {
        let hashes: SmallVec<u32, { cpu_cache::WARM_KEYS }> = hashes.collect();
        hashes.iter().for_each(|&hash| self.warm_place(hash));
        hashes.iter().for_each(|&hash| self.warm_record(hash));
    }

    /// Frees the sorted indexes of a collection's changed records. Once the collection is in memory, no reader needs them.
    pub(crate) fn forget_orders(&mut self, collection: &ElementsPrefix) {
        self.records.collections.forget_orders(collection);
    }

    /// Sets a member's record to `head` followed by `score`. `old` is the member's previous score.
    pub(crate) fn put_score(
        &mut self,
        key: &RecordKey<'_>,
        head: &[u8],
        score: f64,
        old: Option<f64>,
    ) {
        let length = head.len() + SCORE_BYTES;
        let place = self.member_place(key, length, old);
        self.change_rank(key, place, |set| {
            let score = score.to_le_bytes();
            set.write_value(place, length as u32, &[head, &score], key.len());
        });
    }

    /// Deletes the record of a member that had the score `old`. In the record, `head_bytes` bytes precede the score.
    pub(crate) fn delete_score(&mut self, key: &RecordKey<'_>, head_bytes: usize, old: f64) {
        let place = self.member_place(key, head_bytes + SCORE_BYTES, Some(old));
        self.change_rank(key, place, |set| {
            set.write_value(place, TOMBSTONE, &[], key.len());
        });
    }

    /// Writes a member's record, and updates the score order if a reader has built one.
    #[inline]
    fn change_rank(
        &mut self,
        key: &RecordKey<'_>,
        place: RecordPlace,
        write: impl FnOnce(&mut Self),
    ) {
        let collection = key.elements_prefix().copied();
        let is_ordered = collection.filter(|collection| {
            let order = self.records.collections.by_score_mut(collection);
            order.is_some()
        });
        let Some(collection) = is_ordered else {
            return write(self);
        };
        let before = self.records.rank_records(place);
        write(self);
        let now = self.records.rank_records(place);
        if let Some(order) = self.records.collections.by_score_mut(&collection) {
            for (key, _) in before {
                order.remove(&key);
            }
            order.extend(now);
        }
    }

    /// The place of a member's record, whose value always has `length` bytes. A new record keeps `old`.
    fn member_place(
        &mut self,
        key: &RecordKey<'_>,
        length: usize,
        old: Option<f64>,
    ) -> RecordPlace {
        self.note_change(key);
        if let Some(place) = self.records.find(key) {
            return place;
        }
        let place = self.append(key, length + SCORE_BYTES, old.is_none());
        let was = old.unwrap_or(f64::NAN).to_le_bytes();
        self.write_room(place, key.len() + length, &was);
        self.records.index.insert(key.position.hash, place);
        self.note_element(key, place, true);
        self.ranks_bytes += 2 * (LENGTHS_BYTES + key.len() + length);
        place
    }

    #[inline]
    fn chunk_mut(&mut self, place: RecordPlace) -> Option<&mut Vec<u8>> {
        let chunk = self.records.chunks.get_mut(place.chunk as usize);
        chunk.map(RecordChunk::writable)
    }

    /// Writes `bytes` into a record, at offset `at` after its lengths.
    fn write_room(&mut self, place: RecordPlace, at: usize, bytes: &[u8]) {
        let at = place.offset as usize + LENGTHS_BYTES + at;
        let chunk = self.chunk_mut(place);
        if let Some(room) = chunk.and_then(|chunk| chunk.get_mut(at..at + bytes.len())) {
            room.copy_from_slice(bytes);
        }
    }

    /// Sets the record to the concatenation of `parts`.
    #[inline]
    pub(crate) fn put(&mut self, key: &RecordKey<'_>, parts: &[&[u8]], is_new: bool) {
        let length = parts.iter().map(|part| part.len()).sum();
        let place = self.place(key, length, is_new);
        self.write_value(place, length as u32, parts, key.len());
    }

    /// Overwrites the bytes before `payload` in the key's record. Returns false unless the arena has that record, with an equally long head.
    pub(crate) fn replace_head(
        &mut self,
        key: &RecordKey<'_>,
        head: &[u8],
        payload: &[u8],
    ) -> bool {
        let length = (head.len() + payload.len()) as u32;
        let fits = |place: &RecordPlace| {
            self.records
                .lengths(*place)
                .is_some_and(|it| it.value == length)
        };
        let Some(place) = self.records.find(key).filter(fits) else {
            return false;
        };
        debug_assert!(
            self.records
                .value(place)
                .is_some_and(|it| it.ends_with(payload)),
            "the record is out of date"
        );
        self.note_change(key);
        self.write_value(place, length, &[head], key.len());
        true
    }

    /// Marks the value of `key` as too large to copy now. The freeze takes it from memory.
    pub(crate) fn put_large(
        &mut self,
        key: &RecordKey<'_>,
        full_key: &[u8],
        bytes: usize,
        is_new: bool,
    ) {
        let place = self.place(key, 0, is_new);
        self.write_value(place, LARGE, &[], key.len());
        let key = full_key.into();
        self.large.insert(place, LargeMark { key, bytes });
        self.large_bytes += bytes;
    }

    /// Sets the record to `head` followed by `bytes`. The bytes are shared, and stay unchanged as long as they are.
    pub(crate) fn put_shared(
        &mut self,
        key: &RecordKey<'_>,
        head: SmallVec<u8, 32>,
        bytes: Arc<Vec<u8>>,
    ) {
        let place = self.place(key, 0, false);
        self.write_value(place, SHARED, &[], key.len());
        self.large_bytes += bytes.len();
        let value = SharedValue { head, bytes };
        self.records.shared.insert(place, value);
    }

    /// The record is to be deleted.
    pub(crate) fn delete(&mut self, key: &RecordKey<'_>) {
        let place = self.place(key, 0, false);
        self.write_value(place, TOMBSTONE, &[], key.len());
        if key.elements_prefix().is_some()
            && self.records.is_void(place)
            && let Some(order) = self.records.collections.in_order_mut(key.elements_prefix())
        {
            order.remove(&key.to_vec()[..]);
        }
    }

    /// Releases a record's old value if it is kept outside the arena. `length` is the record's old length or marker.
    #[inline]
    fn unmark(&mut self, place: RecordPlace, length: u32) {
        if length != LARGE && length != SHARED {
            return;
        }
        if let Some(mark) = self.large.remove(&place) {
            self.large_bytes -= mark.bytes;
        }
        if let Some(value) = self.records.shared.remove(&place) {
            self.large_bytes -= value.bytes.len();
        }
    }

    /// A place for the key with room for `length` bytes of value. Releases the key's old value.
    #[inline]
    fn place(&mut self, key: &RecordKey<'_>, length: usize, is_new: bool) -> RecordPlace {
        self.note_change(key);
        let hash = key.position.hash;
        let Some(old) = self.records.find(key) else {
            let place = self.append(key, length + SPARE_BYTES, is_new);
            self.records.index.insert(hash, place);
            self.note_element(key, place, false);
            return place;
        };
        let lengths = self.records.lengths(old);
        let (room, was, was_new) =
            lengths.map_or((0, 0, false), |it| (it.room, it.value, it.was_new));
        self.unmark(old, was);
        if room >= length {
            if was == TOMBSTONE
                && let Some(order) = self.records.collections.in_order_mut(key.elements_prefix())
            {
                order.insert(key.to_vec().into(), old);
            }
            return old;
        }
        // A value that has grown is likely to grow again. With doubling, all abandoned copies together are no larger than the last one.
        let room = (2 * length).min(length.max(LARGE_BYTES)) + SPARE_BYTES;
        let place = self.append(key, room, was_new);
        self.records.index.replace(hash, old, place);
        self.note_element(key, place, false);
        place
    }

    /// Indexes an element's record by its collection too.
    #[inline]
    fn note_element(&mut self, key: &RecordKey<'_>, place: RecordPlace, has_scores: bool) {
        if let Some(prefix) = key.elements_prefix() {
            let collections = &mut self.records.collections;
            collections.note(prefix, place, has_scores, || key.to_vec());
        }
    }

    /// Tells all that follow the changes of records.
    #[inline]
    pub(crate) fn note_change(&mut self, key: &RecordKey<'_>) {
        if self.undo.is_on {
            self.undo.note(key, &self.records);
        }
        for followed in &mut self.followed {
            followed.note(key);
        }
        if let Some(departures) = &self.departures {
            let change = match self.changes_only_expiry {
                true => KeyChange::Expiry,
                false => KeyChange::Value,
            };
            departures.lock().note(key, change, || None);
        }
        if !self.indexes.all.is_empty()
            && let Some(key) = key.of_key
        {
            self.indexes.note(key);
        }
    }

    /// Tells a move of a change in a collection without records. `record` returns `None` for a deletion.
    pub(crate) fn note_omitted(&self, key: &RecordKey<'_>, record: impl FnOnce() -> Option<Bytes>) {
        if let Some(departures) = &self.departures {
            departures.lock().note(key, KeyChange::Value, record);
        }
    }

    fn append(&mut self, key: &RecordKey<'_>, room: usize, was_new: bool) -> RecordPlace {
        let total = LENGTHS_BYTES + key.len() + room;
        let chunks = &mut self.records.chunks;
        if chunks
            .last_mut()
            .map(RecordChunk::writable)
            .is_none_or(|last| last.capacity() - last.len() < total)
        {
            let doubled =
                FIRST_CHUNK_BYTES.saturating_mul(2usize.saturating_pow(chunks.len() as u32));
            let size = doubled.min(LAST_CHUNK_BYTES);
            chunks.push(RecordChunk::Own(Vec::with_capacity(size.max(total))));
        }
        let number = chunks.len() - 1;
        self.arena_bytes += total;
        let Some(chunk) = chunks.last_mut().map(RecordChunk::writable) else {
            return RecordPlace {
                chunk: 0,
                offset: 0,
            };
        };
        let offset = chunk.len();
        let mark = if was_new { WAS_NEW } else { 0 };
        chunk.extend_from_slice(&(key.len() as u32 | mark).to_le_bytes());
        chunk.extend_from_slice(&(room as u32).to_le_bytes());
        chunk.extend_from_slice(&0u32.to_le_bytes());
        chunk.extend_from_slice(key.head());
        chunk.extend_from_slice(&key.rest);
        chunk.resize(offset + total, 0);
        RecordPlace {
            chunk: number as u32,
            offset: offset as u32,
        }
    }

    /// Writes a record's value into the room that [`Self::place`] made.
    #[inline]
    fn write_value(&mut self, place: RecordPlace, marker: u32, parts: &[&[u8]], key_bytes: usize) {
        let Some(chunk) = self.chunk_mut(place) else {
            return;
        };
        let start = place.offset as usize;
        if let Some(length) = chunk.get_mut(start + 8..start + LENGTHS_BYTES) {
            length.copy_from_slice(&marker.to_le_bytes());
        }
        let mut at = start + LENGTHS_BYTES + key_bytes;
        for part in parts {
            if let Some(room) = chunk.get_mut(at..at + part.len()) {
                room.copy_from_slice(part);
            }
            at += part.len();
        }
    }

    /// Makes the set immutable. `value_of` returns a large value's head and bytes by its key. `dead` lists the deleted collections.
    pub(crate) fn freeze(
        mut self,
        dead: &[ElementPlace],
        mut value_of: impl FnMut(&[u8]) -> Option<SharedValue>,
    ) -> FrozenSet {
        let large = self.large.into_iter();
        let large = large
            .filter_map(|(place, mark)| Some((place, value_of(&mark.key)?)))
            .collect();
        self.records.chunks.iter_mut().for_each(RecordChunk::share);
        FrozenSet {
            records: self.records,
            large,
            size_bytes: self.arena_bytes + self.large_bytes + self.ranks_bytes,
            copies: self.copies,
            replaced: self.replaced,
            detached: Vec::new(),
            dead: dead
                .iter()
                .flat_map(|place| [place.prefix(), place.expiries().prefix()])
                .collect(),
        }
    }
}

/// A value that is shared, not copied.
#[derive(Clone)]
pub(crate) struct SharedValue {
    pub(crate) head: SmallVec<u8, 32>,
    pub(crate) bytes: Arc<Vec<u8>>,
}

impl SharedValue {
    fn to_bytes(&self) -> Bytes {
        [&self.head[..], &self.bytes].concat().into()
    }
}
