//! Keys that are only on disk: reads their records, loads them, and drops unused objects from memory.

pub(super) mod early_reads;
pub(super) mod fetching;
pub(super) mod footprint;
pub(super) mod layers;
pub(super) mod loading;
pub(super) mod looking_ahead;
pub(super) mod merge;
pub(super) mod part;
pub(super) mod promotion;
pub(super) mod run;
pub(super) mod snapshot;
pub(super) mod sweep;
pub(super) mod victims;
pub(super) mod walk;

use std::sync::Arc;

use bytes::Bytes;

use super::Dataset;
use super::format::position::Position;
use super::format::record::{self, ElementPlace, ParsedKey, PhysicalDb, RecordKey, Stored};
use super::memory::access::Access;
use super::memory::collection::LargeValue;
use super::memory::database::SlotTable;
use super::memory::entry::{BoxedValue, Entry, Flat};
use crate::ids::{ALL_DB_COUNT, LogIndex, SLOT_COUNT};
use crate::{Error, Result, keys};
use layers::Layers;
use loading::LoadRoom;
use part::LOADED_MAX_ELEMENTS;

/// One call stops when it has loaded or swept this much. It holds the lock, and one record may stand for thousands of elements.
const SLICE_BYTES: u64 = 256 << 10;

/// The size of a sample of objects, of which the less used half is dropped. A larger sample chooses better and costs more.
const SAMPLE_ENTRIES: usize = 256;
/// The most entries checked per object to be dropped. Most entries may be in the write set, and one call must not take long.
const CHECKS_PER_DROP: usize = 32;

/// The progress of loading keys after the start.
#[derive(Default)]
pub(super) struct WarmUp {
    next: DiskPosition,
    done: bool,
    /// Set once objects were dropped, except in a cache in memory. Loading more would read the whole disk, and push out keys in use.
    has_filled_memory: bool,
}

/// A place in the order of records on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DiskPosition {
    pub(super) slot: u16,
    pub(super) db: u8,
    pub(super) hash: u32,
}

impl DiskPosition {
    /// After all records.
    pub(super) const END: Self = Self {
        slot: SLOT_COUNT,
        db: 0,
        hash: 0,
    };

    pub(super) fn of(db: PhysicalDb, position: Position) -> Self {
        Self {
            slot: position.slot,
            db: db.0,
            hash: position.hash,
        }
    }

    pub(super) fn position(self) -> Position {
        Position {
            slot: self.slot,
            hash: self.hash,
        }
    }

    /// Whether both are in the same slot of the same database.
    pub(super) fn is_with(self, other: Self) -> bool {
        (self.slot, self.db) == (other.slot, other.db)
    }

    /// The beginning of the next database's records of the slot, or of the next slot.
    pub(super) fn next_database(self) -> Self {
        let (slot, db) = if self.db + 1 < ALL_DB_COUNT {
            (self.slot, self.db + 1)
        } else {
            (self.slot + 1, 0)
        };
        Self { slot, db, hash: 0 }
    }
}

/// Where sampling for drops resumes. It moves over the slots of one database after another.
#[derive(Default)]
pub(super) struct Hand {
    db: u8,
    slot: u16,
}

impl Dataset {
    /// Whether a key may exist, and is not in memory.
    #[inline]
    pub(super) fn is_cold_at(&self, db: PhysicalDb, at: Position, key: &[u8]) -> bool {
        self.may_be_cold(db, at) && self.database(db).find(at, key).is_none()
    }

    /// The record of a key that is only on disk. `None` if the key is in memory, or does not exist.
    #[inline]
    pub(super) fn read_if_cold(
        &self,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
    ) -> Result<Option<Stored>> {
        match self.is_cold_at(db, at, key) {
            true => self.read_cold(db, at, key),
            false => Ok(None),
        }
    }

    /// The record of a key that is not in memory. The caller knows that the slot is not complete.
    #[cold]
    pub(super) fn read_cold(
        &self,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
    ) -> Result<Option<Stored>> {
        let record_key = RecordKey::new(&self.hasher, db, at, key);
        self.read_record(self.layers(db), db, &record_key)
    }

    /// Like [`Self::read_cold`], through `layers`. Finds nothing in a slot of another Region: a collection there may lack elements.
    pub(super) fn read_record(
        &self,
        layers: Layers<'_>,
        db: PhysicalDb,
        key: &RecordKey<'_>,
    ) -> Result<Option<Stored>> {
        match self.owns(key.position.slot) {
            true => self.read_any_record(layers, db, key),
            false => Ok(None),
        }
    }

    /// Like [`Self::read_record`], but also in slots of other Regions.
    pub(super) fn read_any_record(
        &self,
        layers: Layers<'_>,
        db: PhysicalDb,
        key: &RecordKey<'_>,
    ) -> Result<Option<Stored>> {
        let Some(value) = layers.get(key)? else {
            return Ok(None);
        };
        let stored = Stored::decode(&value)?;
        Ok((stored.index >= self.database(db).flushed_at).then_some(stored))
    }

    /// Whether the key has changed since the last durable checkpoint. For a key that is not in memory, this means that it was deleted, or
    /// that a part of it was changed.
    pub(super) fn is_pending(&self, db: PhysicalDb, key: &RecordKey<'_>) -> bool {
        self.database(db).write_set.records.pending(key).is_some()
            || self
                .frozen
                .as_ref()
                .is_some_and(|frozen| frozen.pending(db, key).is_some())
    }

    /// Takes a record into memory.
    pub(super) fn admit(
        &mut self,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
        stored: &Stored,
    ) -> Result<()> {
        if !stored.encoding.is_flat() {
            let (place, object) = self.read_elements(db, at.slot, stored)?;
            self.admit_large((at, key), place, object, stored.expire_at_ms);
            return Ok(());
        }
        let parts = Flat {
            value: &stored.payload,
            kind: stored.kind,
            encoding: stored.encoding,
            expire_at_ms: stored.expire_at_ms,
        };
        let entry = Entry::flat(key, parts, Access::new(self.now_ms()));
        self.database_mut(db).insert(at, entry);
        self.counters.loads += 1;
        Ok(())
    }

    /// Takes a large collection into memory after its elements were read.
    pub(super) fn admit_large(
        &mut self,
        (at, key): (Position, &[u8]),
        place: ElementPlace,
        object: LargeValue,
        expire_at_ms: Option<u64>,
    ) {
        self.note_size(at.slot, &object);
        let value = BoxedValue::Elements { place, object };
        let access = Access::new(self.now_ms());
        let entry = Entry::large(key, value, expire_at_ms, access);
        let database = self.database_mut(place.db);
        database.write_set.forget_orders(&place.prefix());
        database.insert(at, entry);
        self.counters.loads += 1;
    }

    /// Reads the elements of a large collection whose record was found.
    pub(super) fn read_elements(
        &self,
        db: PhysicalDb,
        slot: u16,
        stored: &Stored,
    ) -> Result<(ElementPlace, LargeValue)> {
        let (place, meta) = stored.elements(db, slot)?;
        let reader = self.reader(place, stored);
        let object = LargeValue::load(stored.kind, meta, &mut reader.elements_from(0))?;
        Ok((place, object))
    }

    /// Loads a record that no client waits for. If that would take long, it is left to the loader thread.
    fn admit_now_or_later(
        &mut self,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
        stored: &Stored,
        room: LoadRoom,
    ) -> Result<()> {
        if stored.encoding.is_flat() {
            return self.admit(db, at, key, stored);
        }
        let (place, _) = stored.elements(db, at.slot)?;
        match self.read_if_short(db, at.slot, stored, LOADED_MAX_ELEMENTS + 1)? {
            Some(object) => self.admit_large((at, key), place, object, stored.expire_at_ms),
            None => self.load_later(db, key, room),
        }
        Ok(())
    }

    /// Loads about `budget` further records after [`Dataset::open`], in disk order, and fewer if they are large. Returns false when nothing
    /// is left to load, or memory is full.
    pub fn load_next(&mut self, budget: usize) -> Result<bool> {
        if self.warm_up.done || self.bytes_to_weigh() >= self.load_below_bytes() {
            return Ok(false);
        }
        let (mut seen, end_bytes) = (0, self.data_bytes() + SLICE_BYTES);
        while seen < budget && self.data_bytes() < end_bytes {
            let Some(from) = self.next_incomplete(self.warm_up.next) else {
                self.warm_up.done = true;
                return Ok(false);
            };
            seen += self.load_from(from, budget - seen, end_bytes)?.max(1);
        }
        Ok(true)
    }

    /// Loads up to `budget` records from `from` on, and notes where to go on. Stops at a complete slot, or when the data takes `end_bytes`.
    fn load_from(&mut self, from: DiskPosition, budget: usize, end_bytes: u64) -> Result<usize> {
        let engine = Arc::clone(&self.engine);
        let start = record::prefix(PhysicalDb(from.db), from.position());
        let (_, end) = keys::data_records(0, SLOT_COUNT);
        let mut seen = 0;
        // The first record may be an element whose key is not on disk yet, such as a chunk of an upload.
        self.warm_up.next = from;
        for pair in engine.scan(&start, &end) {
            let (key, value) = pair?;
            let ParsedKey::Meta { db, position, rest } = record::parse_key(&key)? else {
                // Elements come after all keys of their slot and database, and are read with their keys.
                self.warm_up.next = self.warm_up.next.next_database();
                return Ok(seen);
            };
            let place = DiskPosition::of(db, position);
            let resumed = place != self.warm_up.next;
            self.warm_up.next = place;
            // Keys with the same position are loaded together, or the next call would not know where to resume.
            if resumed
                && (seen >= budget
                    || self.data_bytes() >= end_bytes
                    || (db.0 < ALL_DB_COUNT && self.database(db).is_complete(place.slot)))
            {
                return Ok(seen);
            }
            // Large records take long even if they are not loaded.
            seen += 1 + (value.len() >> 10);
            self.load_record(db, position, rest, &value)?;
        }
        self.warm_up.next = DiskPosition::END;
        Ok(seen)
    }

    fn load_record(
        &mut self,
        db: PhysicalDb,
        at: Position,
        rest: &[u8],
        value: &Bytes,
    ) -> Result<()> {
        if db.0 >= ALL_DB_COUNT {
            return Err(Error::corrupt("record key", format!("database {}", db.0)));
        }
        let stored = Stored::decode(value)?;
        let key = stored.long_key.as_deref().unwrap_or(rest);
        if stored.index < self.database(db).flushed_at || self.database(db).find(at, key).is_some()
        {
            return Ok(());
        }
        if self.is_pending(db, &RecordKey::new(&self.hasher, db, at, key)) {
            // This record is outdated. A cache must count the key all the same, or one that is written all the time could grow for ever.
            if self.is_memory_cache() {
                self.promotions.push(db, key, None);
            }
            return Ok(());
        }
        if !self.owns(at.slot) && !stored.encoding.is_flat() {
            self.moving.arrived.insert((db, key.into()));
            return Ok(());
        }
        self.admit_now_or_later(db, at, key, &stored, LoadRoom::Free)?;
        if let Some(idle_ms) = self.unknown_idle_ms()
            && let Some(entry) = self.database(db).find(at, key)
        {
            entry.access().pretend(self.now_ms(), Some(idle_ms), None);
        }
        Ok(())
    }

    /// The first position at or after `from` in a slot that has cold keys.
    pub(super) fn next_incomplete(&self, from: DiskPosition) -> Option<DiskPosition> {
        let incomplete = |slot: u16, db: u8| !self.database(PhysicalDb(db)).is_complete(slot);
        let with_cold_keys: Vec<u8> = (0..ALL_DB_COUNT)
            .filter(|&db| !self.database(PhysicalDb(db)).is_all_in_memory())
            .collect();
        (from.slot..SLOT_COUNT).find_map(|slot| {
            let first = if slot == from.slot { from.db } else { 0 };
            let db = *with_cold_keys
                .iter()
                .find(|&&db| db >= first && incomplete(slot, db))?;
            let same = slot == from.slot && db == from.db;
            Some(DiskPosition {
                slot,
                db,
                hash: if same { from.hash } else { 0 },
            })
        })
    }

    /// The memory limit in bytes. 0 means no limit.
    pub fn maxmemory(&self) -> u64 {
        self.maxmemory_bytes
    }

    /// Sets the memory limit in bytes. 0 means no limit. Call [`Self::set_eviction_policy`] after it: that decides whether the data fits
    /// into a cache, by all new limits together.
    pub fn set_maxmemory(&mut self, bytes: u64) {
        let grown = bytes == 0 || (self.maxmemory_bytes > 0 && bytes > self.maxmemory_bytes);
        self.maxmemory_bytes = bytes;
        if grown {
            self.warm_up = WarmUp::default();
        }
    }

    /// Lets [`Self::load_next`] begin again, if it has come to the end.
    pub fn load_again(&mut self) {
        if self.warm_up.done {
            self.warm_up = WarmUp::default();
        }
    }

    /// Sets how much of the memory limit the data may take. The process needs the rest: for the engines' caches, the log, buffers and the
    /// allocator's free memory. Objects are dropped above this budget. Keys are evicted only above the limit itself.
    pub fn set_data_budget(&mut self, bytes: u64) {
        self.data_budget_bytes = bytes;
    }

    /// Drops up to `budget` objects from memory while it exceeds its limit, and returns how many. It picks long-unused objects that are
    /// saved on disk. Commands see no difference.
    pub fn drop_cold(&mut self, budget: usize) -> usize {
        let mut dropped = 0;
        let mut selection = budget.saturating_mul(CHECKS_PER_DROP).max(SAMPLE_ENTRIES);
        while dropped < budget
            && selection > 0
            && self.maxmemory_bytes > 0
            && self.bytes_to_weigh() > self.drop_above_bytes()
        {
            let Some((sample, entries)) = self.next_sample() else {
                break;
            };
            let gone = self.drop_half(&sample, budget - dropped);
            dropped += gone;
            selection = selection.saturating_sub(entries);
            if gone == 0 && entries < SAMPLE_ENTRIES {
                // The sample had all objects, and finding them took a walk over all slots.
                break;
            }
        }
        self.counters.dropped += dropped as u64;
        if dropped > 0 {
            self.note_drops();
            self.end_warm_up();
        }
        dropped
    }

    /// Called when memory is full. From now on only keys that are used are loaded. A cache in memory needs all keys, and keeps loading.
    fn end_warm_up(&mut self) {
        if !self.warm_up.has_filled_memory && !self.is_memory_cache() {
            (self.warm_up.has_filled_memory, self.warm_up.done) = (true, true);
            self.loads.forget_due();
        }
    }

    /// Drops every object that is saved on disk, whatever the limit. Returns how many.
    pub fn drop_all_clean(&mut self) -> usize {
        let mut dropped = 0;
        for db in (0..ALL_DB_COUNT).map(PhysicalDb) {
            let slots: Vec<u16> = self.used_slots(db, 0).collect();
            for slot in slots {
                dropped += self.drop_from(db, slot, |_, _| true);
            }
        }
        self.counters.dropped += dropped as u64;
        dropped
    }

    /// The next slots that have objects in memory, enough of them for a sample, and how many objects they have.
    pub(super) fn next_sample(&mut self) -> Option<(Vec<(PhysicalDb, u16)>, usize)> {
        let mut sample = Vec::new();
        let mut entries = 0;
        // At most one full circle, from the place where the last sample ended.
        for _ in 0..=ALL_DB_COUNT {
            let db = PhysicalDb(self.hand.db);
            let mut full = None;
            for slot in self.used_slots(db, self.hand.slot) {
                let found = self.database(db).slot(slot).map_or(0, SlotTable::len);
                if found > 0 {
                    sample.push((db, slot));
                    entries += found;
                }
                if entries >= SAMPLE_ENTRIES {
                    full = Some(slot);
                    break;
                }
            }
            if let Some(slot) = full {
                self.hand.slot = slot + 1;
                return Some((sample, entries));
            }
            self.hand = Hand {
                db: (db.0 + 1) % ALL_DB_COUNT,
                slot: 0,
            };
        }
        (entries > 0).then_some((sample, entries))
    }

    /// Drops the less used half of the objects of some slots, at most `budget`.
    fn drop_half(&mut self, sample: &[(PhysicalDb, u16)], budget: usize) -> usize {
        let now_ms = self.now_ms();
        // Longest unused first, then least often used. Among equals the address decides, so that neighbours in memory go together:
        // the allocator gives a page back only when all its objects are gone.
        let staleness = |entry: &Entry| {
            let access = entry.access();
            let rarity = u64::from(u8::MAX - access.frequency(now_ms));
            let address = (entry.key().as_ptr().addr() >> 4) as u32;
            (access.idle_ms(now_ms) / 1000) << 40 | rarity << 32 | u64::from(address)
        };
        let slots = sample
            .iter()
            .filter_map(|(db, slot)| self.database(*db).slot(*slot));
        let mut stale: Vec<u64> = slots.flat_map(|slot| slot.iter().map(staleness)).collect();
        let middle = stale.len() / 2;
        let threshold = *stale.select_nth_unstable(middle).1;
        let mut dropped = 0;
        for &(db, slot) in sample {
            let mut left = budget - dropped;
            dropped += self.drop_from(db, slot, |_, entry| {
                let goes = left > 0 && staleness(entry) >= threshold;
                left -= usize::from(goes);
                goes
            });
        }
        dropped
    }

    /// Drops the objects of a slot for which `goes` is true and that are saved on disk. A large collection is dropped even with unsaved
    /// changes, because reads find them in the write set. Otherwise a collection that changes all the time could never be dropped.
    pub(super) fn drop_from(
        &mut self,
        db: PhysicalDb,
        slot: u16,
        mut goes: impl FnMut(u32, &Entry) -> bool,
    ) -> usize {
        let (frozen, index) = (&self.frozen, LogIndex(self.applied.applied_index));
        let Some(database) = self.databases.get_mut(usize::from(db.0)) else {
            return 0;
        };
        let mut unsaved = Vec::new();
        let dropped = database.drop_entries(slot, |write_set, hash, entry| {
            let key = RecordKey::new(&self.hasher, db, Position { slot, hash }, entry.key());
            let is_clean = || {
                write_set.records.pending(&key).is_none()
                    && frozen
                        .as_ref()
                        .is_none_or(|frozen| frozen.pending(db, &key).is_none())
            };
            if !goes(hash, entry) {
                return false;
            }
            if is_clean() {
                self.cold_expiries.note_drop(slot, entry);
                return true;
            }
            let has_parts = entry.collected().is_some();
            if has_parts {
                unsaved.push((key.to_vec(), index));
            }
            has_parts
        });
        database.unsaved_cold_keys.extend(unsaved);
        dropped
    }
}
