//! Which objects are in memory: drops unused objects when memory is full.

use storage::ids::{ALL_DB_COUNT, LogIndex};

use super::loading::PendingLoads;
use super::promotion::Promotions;
use super::schedule::first_expiry_of_entry_ms;
use super::warm_up::WarmUp;
use crate::dataset::Dataset;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{PhysicalDb, RecordKey};
use crate::dataset::memory::databases::Databases;
use crate::dataset::memory::entry::Entry;
use crate::dataset::memory::slots::SlotTable;

/// The size of a sample of objects, of which the less used half is dropped. A larger sample chooses better and costs more.
const SAMPLE_ENTRIES: usize = 256;
/// The most entries checked per object to be dropped. Most entries may be in the write set, and one call must not take long.
const CHECKS_PER_DROP: usize = 32;

/// Where sampling for drops resumes. It moves over the slots of one database after another.
#[derive(Default)]
struct Hand {
    db: u8,
    slot: u16,
}

/// What is loaded next, and what is dropped next.
#[derive(Default)]
pub(crate) struct Residency {
    pub(super) warm_up: WarmUp,
    hand: Hand,
    pub(crate) promotions: Promotions,
    pub(crate) loads: PendingLoads,
}

impl Residency {
    /// Begins a new pass over the records, as when the memory limit has grown.
    pub(crate) fn restart_warm_up(&mut self) {
        self.warm_up = WarmUp::default();
    }

    /// Called when memory is full. From now on only keys that are used are loaded.
    fn end_warm_up(&mut self) {
        if self.warm_up.end() {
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
            let gone = match self.drop_half(&sample, budget - dropped) {
                0 => self.drop_dominant(&sample),
                gone => gone,
            };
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

    /// Drops the collections of some slots that take over half of the memory. One that is in use never belongs to the less used half, as
    /// long as unsaved keys keep arriving, and would outgrow the limit.
    fn drop_dominant(&mut self, sample: &[(PhysicalDb, u16)]) -> usize {
        let most_bytes = self.drop_above_bytes() / 2;
        let is_dominant = |_, entry: &Entry| entry.allocated_bytes() as u64 > most_bytes;
        let dropped = sample
            .iter()
            .map(|&(db, slot)| self.drop_from(db, slot, is_dominant));
        dropped.sum()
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
