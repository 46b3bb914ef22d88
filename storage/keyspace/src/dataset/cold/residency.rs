//! Which objects are in memory: loads keys after the start, and drops unused objects when memory is full.

use std::sync::Arc;

use bytes::Bytes;
use storage::ids::{ALL_DB_COUNT, LogIndex, SLOT_COUNT};
use storage::{Error, Result, keys};

use super::loading::PendingLoads;
use super::promotion::Promotions;
use super::schedule::first_expiry_of_entry_ms;
use super::{DiskPosition, SLICE_BYTES};
use crate::dataset::Dataset;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{self, ParsedKey, PhysicalDb, RecordKey, Stored};
use crate::dataset::memory::databases::Databases;
use crate::dataset::memory::entry::Entry;
use crate::dataset::memory::slots::SlotTable;

/// The idle time given to keys that are loaded from the disk after a start. Any key that was used since is worth more.
const UNKNOWN_IDLE_MS: u64 = 3_600_000;

/// The size of a sample of objects, of which the less used half is dropped. A larger sample chooses better and costs more.
const SAMPLE_ENTRIES: usize = 256;
/// The most entries checked per object to be dropped. Most entries may be in the write set, and one call must not take long.
const CHECKS_PER_DROP: usize = 32;

/// The progress of loading keys after the start.
#[derive(Default)]
struct WarmUp {
    next: DiskPosition,
    done: bool,
    /// Set once objects were dropped, except in a cache in memory. Loading more would read the whole disk, and push out keys in use.
    has_filled_memory: bool,
}

/// Where sampling for drops resumes. It moves over the slots of one database after another.
#[derive(Default)]
struct Hand {
    db: u8,
    slot: u16,
}

/// What is loaded next, and what is dropped next.
#[derive(Default)]
pub(crate) struct Residency {
    warm_up: WarmUp,
    hand: Hand,
    pub(crate) promotions: Promotions,
    pub(crate) loads: PendingLoads,
}

impl Residency {
    /// Called when the memory limit has grown.
    pub(crate) fn restart_warm_up(&mut self) {
        self.warm_up = WarmUp::default();
    }

    /// Called when memory is full. From now on only keys that are used are loaded.
    fn end_warm_up(&mut self) {
        if !self.warm_up.has_filled_memory {
            (self.warm_up.has_filled_memory, self.warm_up.done) = (true, true);
            self.loads.forget_due();
        }
    }

    /// The next slots that have objects in memory, enough of them for a sample, and how many objects they have.
    fn next_sample(&mut self, databases: &Databases) -> Option<(Vec<(PhysicalDb, u16)>, usize)> {
        let mut sample = Vec::new();
        let mut entries = 0;
        // At most one full circle, from the place where the last sample ended.
        for _ in 0..=ALL_DB_COUNT {
            let db = PhysicalDb(self.hand.db);
            let mut full = None;
            for slot in databases.used_slots(db, self.hand.slot) {
                let found = databases.of(db).slot(slot).map_or(0, SlotTable::len);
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
}

impl Dataset {
    /// Returns a job that brings the records for the next [`Self::load_next`] into the caches. Run it without the lock.
    pub fn read_ahead_of_load(&self, budget: usize) -> Option<impl FnOnce() + use<>> {
        let warm_up = &self.residency.warm_up;
        let from = (!warm_up.done).then(|| self.next_incomplete(warm_up.next))??;
        let start = record::prefix(PhysicalDb(from.db), from.position());
        let (engine, (_, end)) = (Arc::clone(&self.engine), keys::data_records(0, SLOT_COUNT));
        self.has_room_to_load().then_some(move || {
            let mut bytes = 0;
            // After an error, the load meets the same error.
            for (key, value) in engine
                .scan(&start, &end)
                .take(budget + 1)
                .map_while(Result::ok)
            {
                bytes += (key.len() + value.len()) as u64;
                if bytes > SLICE_BYTES {
                    break;
                }
            }
        })
    }

    /// Loads about `budget` further records after [`Dataset::open`], in disk order, and fewer if they are large. Returns false when nothing
    /// is left to load, or memory is full.
    pub fn load_next(&mut self, budget: usize) -> Result<bool> {
        if self.residency.warm_up.done || !self.has_room_to_load() {
            return Ok(false);
        }
        let (mut seen, end_bytes) = (0, self.data_bytes() + SLICE_BYTES);
        while seen < budget && self.data_bytes() < end_bytes {
            let Some(from) = self.next_incomplete(self.residency.warm_up.next) else {
                self.residency.warm_up.done = true;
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
        self.residency.warm_up.next = from;
        for pair in engine.scan(&start, &end) {
            let (key, value) = pair?;
            let ParsedKey::Meta { db, position, rest } = record::parse_key(&key)? else {
                // Elements come after all keys of their slot and database, and are read with their keys.
                self.residency.warm_up.next = self.residency.warm_up.next.next_database();
                return Ok(seen);
            };
            let place = DiskPosition::of(db, position);
            let resumed = place != self.residency.warm_up.next;
            self.residency.warm_up.next = place;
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
        self.residency.warm_up.next = DiskPosition::END;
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
        if self.database(db).hides(&stored) || self.database(db).find(at, key).is_some() {
            return Ok(());
        }
        if self.is_pending(db, &RecordKey::new(&self.hasher, db, at, key)) {
            // This record is outdated: the key was deleted, or a part of it was changed, as by the entries that a start replays.
            return match self.read_if_cold(db, at, key)? {
                Some(newest) => self.load_now_or_later(db, at, key, &newest),
                None => Ok(()),
            };
        }
        if !self.owns(at.slot) && !stored.encoding.is_flat() {
            self.moving.arrived.insert((db, key.into()));
            return Ok(());
        }
        let mut whole = stored.clone();
        whole.attach(&*self.engine, || {
            RecordKey::new(&self.hasher, db, at, key).to_vec()
        })?;
        self.load_now_or_later(db, at, key, &whole)?;
        if self.capacity.is_memory_cache()
            && let Some(entry) = self.database(db).find(at, key)
        {
            entry
                .access()
                .pretend(self.now_ms(), Some(UNKNOWN_IDLE_MS), None);
        }
        Ok(())
    }

    /// Lets [`Self::load_next`] begin again, if it has come to the end.
    pub fn load_again(&mut self) {
        if self.residency.warm_up.done {
            self.residency.warm_up = WarmUp::default();
        }
    }

    /// Drops up to `budget` objects from memory while it exceeds its limit, and returns how many. It picks long-unused objects that are
    /// saved on disk. Commands see no difference.
    pub fn drop_cold(&mut self, budget: usize) -> usize {
        let mut dropped = 0;
        let mut selection = budget.saturating_mul(CHECKS_PER_DROP).max(SAMPLE_ENTRIES);
        while dropped < budget
            && selection > 0
            && self.has_all_records()
            && self.limits().maxmemory_bytes > 0
            && self.bytes_to_weigh() > self.drop_above_bytes()
        {
            let Some((sample, entries)) = self.residency.next_sample(&self.databases) else {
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
            self.capacity.note_drops();
            // A cache in memory needs all keys, and keeps loading.
            if !self.capacity.is_memory_cache() {
                self.residency.end_warm_up();
            }
        }
        dropped
    }

    /// Drops every object that is saved on disk, whatever the limit. Returns how many.
    pub fn drop_all_clean(&mut self) -> usize {
        let mut dropped = 0;
        for db in (0..ALL_DB_COUNT).map(PhysicalDb) {
            let slots: Vec<u16> = self.databases.used_slots(db, 0).collect();
            for slot in slots {
                dropped += self.drop_from(db, slot, |_, _| true);
            }
        }
        self.counters.dropped += dropped as u64;
        dropped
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
    pub(crate) fn drop_from(
        &mut self,
        db: PhysicalDb,
        slot: u16,
        mut goes: impl FnMut(u32, &Entry) -> bool,
    ) -> usize {
        // A value without a record would pass for a saved one.
        if !self.has_all_records() {
            return 0;
        }
        let (frozen, index) = (&self.frozen, LogIndex(self.applied.applied_index));
        let database = self.databases.of_mut(db);
        let (mut unsaved, mut expiries) = (Vec::new(), Vec::new());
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
            if !is_clean() {
                if entry.collected().is_none() {
                    return false;
                }
                unsaved.push((key.to_vec(), index));
            }
            expiries.extend(first_expiry_of_entry_ms(entry).map(|at_ms| (hash, at_ms)));
            true
        });
        database.unsaved_cold_keys.extend(unsaved);
        for (hash, at_ms) in expiries {
            self.schedule_expiry(db, Position { slot, hash }, Some(at_ms));
        }
        dropped
    }
}
