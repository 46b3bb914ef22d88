//! One physical database: its keys in memory, its key counts, and its changes since the last checkpoint.

use std::collections::BTreeMap;
use std::sync::Arc;

use storage::ids::{LogIndex, SLOT_COUNT};
use storage::level::{BACKLOGS, Level};

use super::access::Access;
use super::blessed::BlessedKeys;
use super::capture::CaptureLinks;
use super::collection;
use super::counts::SlotCounts;
use super::entry::{Entry, Flat};
use super::expiry::ExpiryIndex;
use super::former::Change;
use super::kept::{KeptValue, KeptValues};
use super::labels::LabelIndex;
use super::slots::SlotTable;
use crate::dataset::checkpoint::write_set::{Indexes, LARGE_BYTES, SharedValue, WriteSet};
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{ElementPlace, RecordHeader, RecordKey, Stored};
use crate::types::relations::Relations;
use crate::types::{Kind, Mover, RecordChanges};

/// Objects with more elements than this are freed on another thread. Smaller ones are not worth the message.
const GARBAGE_MIN_ELEMENTS: usize = 64;

/// Invariants: memory holds a subset of the keys. Every other key is on disk or in `unsaved_cold_keys`. A flat value stays in memory
/// until a checkpoint has written it. `counts` and `expiring` count all keys, in memory or not.
#[derive(Default)]
pub(crate) struct Database {
    /// By slot; empty until the first key.
    slots: Vec<SlotTable>,
    pub(crate) counts: SlotCounts,
    /// Keys that have an expiry, in memory or not.
    pub(crate) expiring: u64,
    pub(crate) expiry: ExpiryIndex,
    /// Hashes in memory by when the first of their fields expires.
    pub(crate) field_expiry: ExpiryIndex,
    /// All keys that have labels, in memory or not.
    pub(crate) labels: LabelIndex,
    /// All keys that are never evicted, in memory or not.
    pub(crate) blessed: BlessedKeys,
    /// The index of the last flush. Records on disk that were written before it count as deleted.
    pub(crate) flushed_at: LogIndex,
    /// Flat values and ordinary collections from this cursor on get no records: see [`crate::dataset::checkpoint::fill`].
    pub(crate) omitted_from: Option<u64>,
    /// The records of flat values that were written before this index are out of date.
    pub(crate) flat_since: LogIndex,
    pub(crate) write_set: WriteSet,
    /// Engine keys of large collections that may be neither in memory nor on disk, so that walks find them. Each key stays until a
    /// checkpoint includes its log index.
    pub(crate) unsaved_cold_keys: BTreeMap<Vec<u8>, LogIndex>,
    /// Large collections deleted since the last freeze, whose element records still exist.
    pub(crate) dead: Vec<ElementPlace>,
    /// Removed large objects, to be freed on another thread.
    pub(crate) discarded: Vec<Entry>,
    /// The snapshots from memory that need the values as they were.
    pub(crate) captures: CaptureLinks,
    /// The values without records that have changed since the savepoint.
    pub(crate) kept: KeptValues,
    /// Entries in memory.
    pub(crate) resident: u64,
    entry_bytes: usize,
    table_bytes: usize,
}

impl Database {
    /// The tables by slot. Empty if there was no key yet.
    pub(crate) fn slots(&self) -> &[SlotTable] {
        &self.slots
    }

    #[inline]
    pub(crate) fn slot(&self, slot: u16) -> Option<&SlotTable> {
        self.slots.get(usize::from(slot))
    }

    #[inline]
    fn slot_mut(&mut self, slot: u16) -> Option<&mut SlotTable> {
        self.slots.get_mut(usize::from(slot))
    }

    #[inline]
    pub(crate) fn find(&self, at: Position, key: &[u8]) -> Option<&Entry> {
        self.slot(at.slot)?.find(at.hash, has(key))
    }

    /// Whether every key of the slot is in memory. A miss then needs no disk read.
    #[inline]
    pub(crate) fn is_complete(&self, slot: u16) -> bool {
        let count = self.counts.of(slot);
        count == 0 || self.slot(slot).map_or(0, SlotTable::len) == count as usize
    }

    /// True when every key is in memory.
    #[inline]
    pub(crate) fn is_all_in_memory(&self) -> bool {
        self.resident == self.counts.total()
    }

    /// Whether a record counts as deleted.
    pub(crate) fn hides(&self, stored: &Stored) -> bool {
        stored.index < self.flushed_at
            || (stored.index < self.flat_since && stored.encoding.is_flat())
    }

    /// Whether a flat value at this position has no record, and an ordinary collection needs none.
    #[inline]
    pub(crate) fn omits(&self, at: Position) -> bool {
        self.omitted_from.is_some_and(|from| at.cursor() >= from)
    }

    /// Call it when a value without element records replaces one that had them. Deletes the key's record, unless a new one will overwrite it.
    #[cold]
    pub(crate) fn note_flattened(&mut self, record_key: &RecordKey<'_>) {
        if self.omits(record_key.position) {
            self.write_set.delete(record_key);
        }
    }

    /// The bytes that the entries in memory have allocated.
    pub(crate) fn entry_bytes(&self) -> usize {
        self.entry_bytes
    }

    /// Bytes of memory without the write set: entries, tables and indexes.
    pub(crate) fn data_bytes(&self) -> usize {
        self.entry_bytes
            + self.table_bytes
            + self.slots.capacity() * size_of::<SlotTable>()
            + self.counts.memory_bytes()
            + self.expiry.memory_bytes()
            + self.field_expiry.memory_bytes()
            + self.labels.memory_bytes()
            + self.blessed.memory_bytes()
    }

    /// Adds an entry whose key is not in memory. The caller updates the key counts.
    pub(crate) fn insert(&mut self, at: Position, entry: Entry) {
        if self.slots.is_empty() {
            self.slots
                .resize_with(usize::from(SLOT_COUNT), SlotTable::default);
        }
        self.captures.before_change(&self.slots, at, Change::Whole);
        self.expiry.update(None, entry.expire_at_ms(), at);
        self.field_expiry
            .update(None, entry.next_field_expiry_ms(), at);
        self.entry_bytes += entry.allocated_bytes();
        if let Some(slot) = self.slot_mut(at.slot) {
            let change = slot.insert(at.hash, entry);
            self.table_bytes = self.table_bytes.wrapping_add_signed(change);
            self.resident += 1;
        }
    }

    /// Takes an entry out of memory. The caller updates the key counts.
    pub(crate) fn take(&mut self, at: Position, key: &[u8]) -> Option<Entry> {
        self.save_former_value(at, key, Change::Whole);
        let (entry, change) = self.slot_mut(at.slot)?.remove(at.hash, has(key))?;
        self.table_bytes = self.table_bytes.wrapping_add_signed(change);
        self.forget(at, &entry);
        before_change(&mut self.write_set, at, &entry, false);
        Some(entry)
    }

    /// Lets captures and the savepoint save a value that is about to change. Returns its number among the kept values, if it is one.
    #[inline]
    fn save_former_value(&mut self, at: Position, key: &[u8], change: Change) -> Option<usize> {
        self.captures.before_change(&self.slots, at, change);
        match self.write_set.undo.is_on && self.omits(at) {
            true => self.save_for_undo(at, key, change),
            false => None,
        }
    }

    /// The undo log restores records, so a value that has none is [kept](super::kept) instead.
    #[inline(never)]
    fn save_for_undo(&mut self, at: Position, key: &[u8], change: Change) -> Option<usize> {
        let table = self.slots.get_mut(usize::from(at.slot))?;
        let (entry, undo) = (table.find_mut(at.hash, has(key))?, &mut self.write_set.undo);
        let kept = self.kept.find(at, key).or_else(|| match change {
            Change::Edit => self.kept.attach(at, entry),
            Change::Expiry | Change::Whole => None,
        });
        let nth = match kept {
            Some(nth) => nth,
            None if entry.has_element_records() => return None,
            None if entry.kind() == Kind::String && entry.bytes().len() > LARGE_BYTES => {
                // The undo log saves the changed blocks of such a string, with or without a record.
                undo.note_marked(at, key);
                return None;
            }
            None if undo.note_without_record(at, key) => self.kept.add(at, entry),
            None => return None,
        };
        if change == Change::Whole {
            self.kept.get_mut(nth)?.detach(entry);
        }
        Some(nth)
    }

    /// Makes a rollback and the captures independent of what happens to the key's collection from now on.
    pub(crate) fn detach_from_savepoint(&mut self, at: Position, key: &[u8]) {
        self.save_former_value(at, key, Change::Whole);
    }

    /// A second entry with the same key and value: see [`Entry::share`]. This is no change.
    pub(crate) fn share(&mut self, at: Position, key: &[u8]) -> Option<Entry> {
        self.slot_mut(at.slot)?.find_mut(at.hash, has(key))?.share()
    }

    /// Takes the kept values for a rollback, each detached from its key.
    pub(crate) fn take_kept(&mut self) -> Vec<KeptValue> {
        let mut values = self.kept.take();
        for value in &mut values {
            let (at, key) = value.holder().clone();
            let table = self.slots.get_mut(usize::from(at.slot));
            if let Some(entry) = table.and_then(|it| it.find_mut(at.hash, has(&key))) {
                value.detach(entry);
            }
        }
        values
    }

    fn forget(&mut self, at: Position, entry: &Entry) {
        self.entry_bytes -= entry.allocated_bytes();
        self.resident -= 1;
        self.expiry.update(entry.expire_at_ms(), None, at);
        self.field_expiry
            .update(entry.next_field_expiry_ms(), None, at);
    }

    /// Drops the entries of a slot for which `goes`, given their hash, is true. Returns how many.
    pub(crate) fn drop_entries(
        &mut self,
        slot: u16,
        mut goes: impl FnMut(&WriteSet, u32, &Entry) -> bool,
    ) -> usize {
        let mut dropped = Vec::new();
        let Some(table) = self.slots.get_mut(usize::from(slot)) else {
            return 0;
        };
        let change = table.extract(
            |hash, entry| goes(&self.write_set, hash, entry),
            |hash, entry| dropped.push((hash, entry)),
        );
        self.table_bytes = self.table_bytes.wrapping_add_signed(change);
        let count = dropped.len();
        for (hash, entry) in dropped {
            self.forget(Position { slot, hash }, &entry);
            self.discard(entry);
        }
        count
    }

    /// Frees an entry that was taken out, or queues it for another thread if that takes long.
    pub(crate) fn discard(&mut self, entry: Entry) {
        if let Some((_, object)) = entry.collected()
            && object.len() > GARBAGE_MIN_ELEMENTS
        {
            self.discarded.push(entry);
        }
    }

    /// Deletes a key that is in memory: its entry, counts and record. Its element records are deleted later.
    pub(crate) fn erase(&mut self, record_key: &RecordKey<'_>, key: &[u8]) {
        let at = record_key.position;
        let Some(entry) = self.take(at, key) else {
            return;
        };
        self.delete_key(
            record_key,
            entry.expire_at_ms(),
            entry.has_element_records(),
        );
        self.mark_for_cleanup(&entry);
        self.discard(entry);
    }

    /// Takes a key with this expiry out of the counts, and deletes its record. The caller disposes of its value.
    pub(crate) fn delete_key(
        &mut self,
        record_key: &RecordKey<'_>,
        expire_at_ms: Option<u64>,
        has_element_records: bool,
    ) {
        self.counts.subtract(record_key.position.slot);
        if let Some(key) = record_key.of_key {
            self.labels.forget(record_key.position, key);
            self.blessed.forget(record_key.position, key);
        }
        self.count_expiring(expire_at_ms, None);
        match !has_element_records && self.omits(record_key.position) {
            true => self.write_set.note_change(record_key),
            false => self.write_set.delete(record_key),
        }
    }

    /// Marks the element records of an entry for cleanup.
    pub(crate) fn mark_for_cleanup(&mut self, entry: &Entry) {
        if let Some((place, _)) = entry.collected() {
            self.mark_elements_for_cleanup(place);
        }
    }

    /// Marks the element records at `place` for cleanup.
    pub(crate) fn mark_elements_for_cleanup(&mut self, place: ElementPlace) {
        if place.has_records() {
            self.write_set.copies.remove(place);
            self.dead.push(place);
        }
    }

    /// Changes an entry in memory, and updates the byte counts and expiry indexes.
    #[inline]
    pub(crate) fn update<R>(
        &mut self,
        at: Position,
        key: &[u8],
        change: impl FnOnce(&mut Entry) -> R,
    ) -> Option<R> {
        self.update_entry(at, key, Change::Whole, change)
    }

    /// Sets or clears the expiry of an entry in memory.
    #[inline]
    pub(crate) fn set_expiry(&mut self, at: Position, key: &[u8], expire_at_ms: Option<u64>) {
        self.update_entry(at, key, Change::Expiry, |entry| {
            entry.set_expire(expire_at_ms)
        });
        self.write_set.undo.edited = None;
    }

    #[inline]
    fn update_entry<R>(
        &mut self,
        at: Position,
        key: &[u8],
        extent: Change,
        change: impl FnOnce(&mut Entry) -> R,
    ) -> Option<R> {
        self.save_former_value(at, key, extent);
        let entry = self
            .slots
            .get_mut(usize::from(at.slot))?
            .find_mut(at.hash, has(key))?;
        let (old_bytes, old_expire) = (entry.allocated_bytes(), entry.expire_at_ms());
        let old_fields = entry.next_field_expiry_ms();
        before_change(&mut self.write_set, at, entry, extent == Change::Expiry);
        let result = change(entry);
        self.field_expiry
            .update(old_fields, entry.next_field_expiry_ms(), at);
        let (new_bytes, new_expire) = (entry.allocated_bytes(), entry.expire_at_ms());
        self.entry_bytes = self.entry_bytes + new_bytes - old_bytes;
        self.expiry.update(old_expire, new_expire, at);
        self.count_expiring(old_expire, new_expire);
        Some(result)
    }

    /// Changes a collection in memory, whose records go to the write set. Updates the byte counts and the index of field expiries.
    pub(crate) fn edit<R>(
        &mut self,
        at: Position,
        key: &[u8],
        change: impl FnOnce(&mut Entry, &mut WriteSet, &mut Vec<ElementPlace>) -> R,
    ) -> Option<R> {
        let kept = self.save_former_value(at, key, Change::Edit);
        let entry = self
            .slots
            .get_mut(usize::from(at.slot))?
            .find_mut(at.hash, has(key))?;
        let old_bytes = entry.allocated_bytes();
        let old_fields = entry.next_field_expiry_ms();
        before_change(&mut self.write_set, at, entry, true);
        let mut former = kept.and_then(|nth| self.kept.get_mut(nth)?.open_records());
        // A capture needs the former records of this edit, even if the savepoint has older ones.
        let is_captured = self.captures.follow(at);
        if is_captured {
            self.write_set.undo.former = Some(RecordChanges::default());
        } else if let Some(former) = &mut former {
            self.write_set.undo.former = Some(std::mem::take(*former));
        }
        let result = change(entry, &mut self.write_set, &mut self.dead);
        if is_captured {
            let records = self.write_set.undo.former.take().unwrap_or_default();
            former.into_iter().for_each(|it| it.extend(&records));
            self.captures.after_edit(at, entry, &records);
        } else if let Some(former) = former {
            *former = self.write_set.undo.former.take().unwrap_or_default();
        }
        self.write_set.undo.edited = None;
        self.field_expiry
            .update(old_fields, entry.next_field_expiry_ms(), at);
        self.entry_bytes = self.entry_bytes + entry.allocated_bytes() - old_bytes;
        Some(result)
    }

    /// Adjusts the number of expiring keys for a key whose expiry was `old` and is `new`.
    #[inline]
    pub(crate) fn count_expiring(&mut self, old: Option<u64>, new: Option<u64>) {
        self.expiring = self.expiring + u64::from(new.is_some()) - u64::from(old.is_some());
    }

    /// Counts a key that did not exist.
    #[inline]
    pub(crate) fn count_new(&mut self, at: Position, key: &[u8], expire_at_ms: Option<u64>) {
        self.counts.add(at.slot);
        self.count_expiring(None, expire_at_ms);
        if self.write_set.undo.is_on && self.omits(at) {
            // An outdated record must not pass for its former value.
            self.write_set.undo.note_without_record(at, key);
        }
    }

    /// Adds a flat value that did not exist.
    pub(crate) fn create_flat(&mut self, at: Position, key: &[u8], parts: Flat<'_>, now_ms: u64) {
        self.count_new(at, key, parts.expire_at_ms);
        self.insert(at, Entry::flat(key, parts, Access::new(now_ms)));
    }

    /// Writes the current state of an entry in memory to the write set.
    pub(crate) fn write_back(
        &mut self,
        record_key: &RecordKey<'_>,
        key: &[u8],
        (index, level): (LogIndex, Level),
        is_new: bool,
    ) {
        let at = record_key.position;
        let Some(entry) = self
            .slots
            .get(usize::from(at.slot))
            .and_then(|slot| slot.find(at.hash, has(key)))
        else {
            debug_assert!(false, "only what is in memory is written back");
            return;
        };
        let head = head(entry, index);
        let related = |relations| Some((relations, entry.collected()?.1.paged()?.pages().header()));
        match Relations::of(head.kind).and_then(related) {
            Some((relations, header)) => self.labels.note(at, key, relations, header),
            None => self.labels.forget(at, key),
        }
        if let Some((place, object)) = entry.collected().filter(|it| it.0.has_records()) {
            let mut payload = collection::payload_head(
                place,
                at.slot,
                object.size().filter(|_| level >= BACKLOGS),
            );
            object.meta(&mut payload);
            self.write_set
                .put(record_key, &[&head.encode(), &payload], is_new);
            return;
        }
        let payload = entry.bytes();
        assert!(
            self.omits(at) || entry.collected().is_none(),
            "the elements of a collection are written before its key"
        );
        if self.omits(at) {
            self.write_set.note_change(record_key);
        } else if payload.len() > LARGE_BYTES {
            self.write_set
                .put_large(record_key, key, payload.len(), is_new);
        } else {
            self.write_set
                .put(record_key, &[&head.encode(), payload], is_new);
        }
    }

    /// Like [`Self::write_back`], for a flat value whose bytes have not changed since. Returns false if the whole record must be written.
    pub(crate) fn write_head(
        &mut self,
        record_key: &RecordKey<'_>,
        key: &[u8],
        index: LogIndex,
    ) -> bool {
        let at = record_key.position;
        let slot = self
            .slots
            .get(usize::from(at.slot))
            .filter(|_| !self.omits(at));
        slot.and_then(|slot| slot.find(at.hash, has(key)))
            .is_some_and(|entry| {
                entry.collected().is_none()
                    && self.write_set.replace_head(
                        record_key,
                        &head(entry, index).encode(),
                        entry.bytes(),
                    )
            })
    }

    /// Writes a flat value to the write set. The value must be in memory already.
    #[inline]
    pub(crate) fn write_flat(
        &mut self,
        record_key: &RecordKey<'_>,
        key: &[u8],
        parts: Flat<'_>,
        index: LogIndex,
        is_new: bool,
    ) {
        self.labels.forget(record_key.position, key);
        if self.omits(record_key.position) {
            return self.write_set.note_change(record_key);
        }
        if parts.value.len() > LARGE_BYTES {
            self.write_set
                .put_large(record_key, key, parts.value.len(), is_new);
            return;
        }
        let head = RecordHeader {
            kind: parts.kind,
            encoding: parts.encoding,
            index,
            expire_at_ms: parts.expire_at_ms,
            key,
        };
        self.write_set
            .put(record_key, &[&head.encode(), parts.value], is_new);
    }

    /// The head and bytes of a large value, to be kept by a checkpoint.
    pub(crate) fn large_value(
        &self,
        at: Position,
        key: &[u8],
        index: LogIndex,
    ) -> Option<SharedValue> {
        let entry = self.find(at, key)?;
        Some(SharedValue {
            head: head(entry, index).encode(),
            bytes: entry.shared_bytes()?,
        })
    }

    /// Offers the allocations of the table segment that holds `at`, and of its keys, to `mover`. Tells `note_key` whether each key has
    /// moved. Returns the first hash of the slot's next segment.
    pub(crate) fn relocate_segment(
        &mut self,
        at: Position,
        mover: &mut Mover<'_>,
        mut note_key: impl FnMut(bool),
    ) -> Option<u32> {
        let table = self.slots.get_mut(usize::from(at.slot))?;
        let (entries, next) = table.relocate_segment(at.hash, mover);
        entries.iter().for_each(Entry::warm_cache);
        for entry in entries {
            let (moved_before, old_bytes) = (mover.moved, entry.allocated_bytes());
            entry.relocate(mover);
            self.entry_bytes = self.entry_bytes + entry.allocated_bytes() - old_bytes;
            note_key(mover.moved > moved_before);
        }
        next
    }

    /// Takes over the entries of `received`. This database has none in memory.
    pub(crate) fn adopt_entries(&mut self, received: Self) {
        assert_eq!(self.resident, 0, "the entries would be lost");
        (self.slots, self.resident) = (received.slots, received.resident);
        (self.expiry, self.field_expiry) = (received.expiry, received.field_expiry);
        (self.entry_bytes, self.table_bytes) = (received.entry_bytes, received.table_bytes);
    }

    /// Called when a checkpoint is durable. Frees the capacity of an empty write set, and the tables of an empty database.
    pub(crate) fn give_back(&mut self) {
        if self.write_set.len() == 0 {
            self.write_set.replace(WriteSet::default());
        }
        if self.counts.total() == 0 && self.resident == 0 {
            self.slots = Vec::new();
            self.table_bytes = 0;
            self.counts.give_back();
        }
    }

    /// Empties the database like [`Self::flush`], but returns it as it was, for a savepoint.
    pub(crate) fn set_aside(&mut self, index: LogIndex) -> Self {
        let empty = Self {
            counts: self.counts.cleared(),
            flushed_at: index,
            omitted_from: self.omitted_from,
            flat_since: self.flat_since,
            ..Self::default()
        };
        std::mem::replace(self, empty)
    }

    /// Empties the database. Returns its contents, to be freed on another thread.
    pub(crate) fn flush(&mut self, index: LogIndex) -> Garbage {
        self.counts.clear();
        self.expiring = 0;
        self.flushed_at = index;
        // The flush hides the records of dead collections too.
        self.dead.clear();
        self.unsaved_cold_keys.clear();
        let bytes = std::mem::take(&mut self.entry_bytes) + std::mem::take(&mut self.table_bytes);
        Garbage {
            objects: std::mem::take(&mut self.resident) + self.discarded.len() as u64,
            bytes: bytes
                + self
                    .discarded
                    .iter()
                    .map(Entry::allocated_bytes)
                    .sum::<usize>(),
            slots: (self.captures).before_flush(std::mem::take(&mut self.slots), bytes),
            _expiry: std::mem::take(&mut self.expiry),
            _field_expiry: std::mem::take(&mut self.field_expiry),
            _write_set: std::mem::take(&mut self.write_set),
            _entries: std::mem::take(&mut self.discarded),
            _indexes: Indexes::default(),
            _labels: std::mem::take(&mut self.labels),
            _blessed: std::mem::take(&mut self.blessed),
        }
    }
}

#[inline]
fn has(key: &[u8]) -> impl Fn(&Entry) -> bool {
    move |entry| entry.key() == key
}

/// Notes a long value that is about to change. Behind a savepoint it is saved too, because the write set only marks it.
#[inline]
fn before_change(write_set: &mut WriteSet, at: Position, entry: &Entry, is_edit: bool) {
    write_set.note_replaced(at, entry.bytes().len());
    if write_set.undo.is_on
        && entry.bytes().len() > LARGE_BYTES
        && let Some(bytes) = entry.shared_bytes()
    {
        let value = SharedValue {
            head: head(entry, LogIndex(0)).encode(),
            bytes,
        };
        write_set
            .undo
            .note_large(entry.key(), value, is_edit && entry.kind() == Kind::String);
    }
}

fn head(entry: &Entry, index: LogIndex) -> RecordHeader<'_> {
    RecordHeader {
        kind: entry.kind(),
        encoding: entry.encoding(),
        index,
        expire_at_ms: entry.expire_at_ms(),
        key: entry.key(),
    }
}

/// The contents of a flushed database, removed large objects, or indexes. Dropping it takes time in proportion to its size.
#[derive(Default)]
pub struct Garbage {
    objects: u64,
    bytes: usize,
    slots: Arc<Vec<SlotTable>>,
    _expiry: ExpiryIndex,
    _field_expiry: ExpiryIndex,
    _write_set: WriteSet,
    _entries: Vec<Entry>,
    _indexes: Indexes,
    _labels: LabelIndex,
    _blessed: BlessedKeys,
}

impl Garbage {
    /// How many values it holds.
    pub fn objects(&self) -> u64 {
        self.objects
    }

    /// The memory of its keys and values.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Garbage that consists of search indexes.
    pub(crate) fn of_indexes(indexes: Indexes) -> Self {
        Self {
            _indexes: indexes,
            ..Self::default()
        }
    }

    /// Frees it. Keys are freed in the order of their addresses, so pages become empty one after the other. In any other order, new keys
    /// would be scattered over all of them meanwhile.
    pub fn free(self) {
        let tables = Arc::into_inner(self.slots).unwrap_or_default();
        let mut entries = Vec::with_capacity(tables.iter().map(SlotTable::len).sum());
        for mut table in tables {
            table.extract(|_, _| true, |_, entry| entries.push(entry));
        }
        entries.sort_unstable_by_key(Entry::address);
    }

    /// Garbage that consists of single entries.
    pub(crate) fn of(entries: Vec<Entry>) -> Self {
        Self {
            objects: entries.len() as u64,
            bytes: entries.iter().map(Entry::allocated_bytes).sum(),
            _entries: entries,
            ..Self::default()
        }
    }
}
