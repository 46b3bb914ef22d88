//! Loads the saved keys into memory after a start, in the order of the disk. Only the insertions need the lock.
//!
//! The keys come in batches. [`Dataset::next_batch`] chooses one, [`LoadBatch::read`] reads and decodes it without the lock, and
//! [`Dataset::install_batch`] inserts it. There are two kinds:
//!
//! - A *scan* reads the next records of slots that have cold keys. Most records hold their whole value.
//! - A large collection or a detached string has further records. Its key is queued, and a *fetch* reads these if the key is still cold.
//!
//! Commands run between the three steps. A key that they have changed is in memory, or has a record in the write set, so the batch's version
//! is ignored. That record is gone after the next checkpoint. A scan is therefore repeated if a checkpoint has ended meanwhile. A fetch may
//! take too long for that, so it compares the records of its keys instead.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use storage::Result;
use storage::engine::Reader;
use storage::ids::LogIndex;

use super::layers::Layers;
use super::part::{ElementReader, LOADED_MAX_ELEMENTS};
use super::{DiskPosition, SLICE_BYTES, flat_entry, load_elements};
use crate::dataset::Dataset;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{
    self, ElementPlace, ParsedKey, PhysicalDb, RecordKey, Stored,
};
use crate::dataset::memory::collection::LargeValue;
use crate::dataset::memory::entry::Entry;
use crate::types::KeyHasher;

/// The idle time given to keys that are loaded from the disk after a start. Any key that was used since is worth more.
const UNKNOWN_IDLE_MS: u64 = 3_600_000;

/// The progress of one pass over the records.
#[derive(Default)]
pub(super) struct WarmUp {
    /// Its batches hold a clone.
    id: Arc<()>,
    /// Where the next scan begins.
    next: DiskPosition,
    /// The keys that wait for a fetch. They all come from the last scan.
    queued: VecDeque<SavedKey>,
    done: bool,
    /// Set once objects were dropped, except in a cache in memory. Loading more would read the whole disk, and push out keys in use.
    has_filled_memory: bool,
}

impl WarmUp {
    /// Ends the pass because memory is full. Returns false if that has happened before.
    pub(super) fn end(&mut self) -> bool {
        let is_first = !self.has_filled_memory;
        if is_first {
            *self = Self {
                done: true,
                has_filled_memory: true,
                ..Self::default()
            };
        }
        is_first
    }
}

/// A key's record, as a scan has found it.
struct SavedKey {
    db: PhysicalDb,
    at: Position,
    engine_key: Bytes,
    /// Where the key's name begins in `engine_key`.
    name_from: usize,
    stored: Stored,
    /// The last checkpoint that had ended before the record was read.
    checkpoint_index: LogIndex,
}

/// A value that is ready to be inserted.
enum Value {
    Flat(Entry),
    Large(ElementPlace, Box<LargeValue>),
}

/// Some keys on their way into memory.
pub struct LoadBatch {
    pass: Arc<()>,
    disk: Arc<dyn Reader>,
    hasher: KeyHasher,
    now_ms: u64,
    /// `None` for a fetch.
    scan: Option<SlotScan>,
    keys: Vec<(SavedKey, Option<Value>)>,
}

/// The part of the disk that a scan reads.
struct SlotScan {
    /// The slots with cold keys, in order. The first may begin in its middle.
    slots: Vec<DiskPosition>,
    budget: usize,
    checkpoint_index: LogIndex,
    /// Where the next scan begins. `None` until this one is read.
    next: Option<DiskPosition>,
}

impl SavedKey {
    fn name(&self) -> &[u8] {
        let rest = self.engine_key.get(self.name_from..).unwrap_or_default();
        self.stored.long_key.as_deref().unwrap_or(rest)
    }

    /// About the bytes of the value that are outside the key's record. `None` if the record has the whole value.
    fn bytes_elsewhere(&self) -> Option<u64> {
        match self.stored.encoding.is_flat() {
            true => Some(self.stored.detached_string(&self.engine_key)?.1),
            // A record from before sizes were saved may stand for much.
            false => Some(self.stored.footprint().unwrap_or(SLICE_BYTES)),
        }
    }

    fn read_value(&self, disk: &dyn Reader, hasher: &KeyHasher, now_ms: u64) -> Result<Value> {
        if self.stored.encoding.is_flat() {
            let mut whole = self.stored.clone();
            whole.attach(disk, || self.engine_key.to_vec())?;
            return Ok(Value::Flat(flat_entry(self.name(), &whole, now_ms)));
        }
        let (place, _) = self.stored.elements(self.db, self.at.slot)?;
        let reader = ElementReader {
            layers: Layers::only(disk),
            hasher,
            place,
        };
        let object = load_elements(&reader, &self.stored)?;
        Ok(Value::Large(place, Box::new(object)))
    }
}

impl SlotScan {
    /// Passes the keys of the slots to `found`, until the batch is full. Returns where the next scan begins.
    fn run(
        &self,
        disk: &dyn Reader,
        mut found: impl FnMut(SavedKey) -> Result<()>,
    ) -> Result<DiskPosition> {
        let start_of = |it: DiskPosition| record::prefix(PhysicalDb(it.db), it.position());
        let end_of = |it: DiskPosition| record::slot_end(PhysicalDb(it.db), it.slot);
        let Some(&last_slot) = self.slots.last() else {
            return Ok(DiskPosition::END);
        };
        let mut slots = self.slots.iter().copied().peekable();
        let (mut count, mut bytes, mut last) = (0, 0, None);
        'seek: while let Some(&from) = slots.peek() {
            for pair in disk.scan(&start_of(from), &end_of(last_slot)) {
                let (engine_key, value) = pair?;
                while slots.next_if(|it| *engine_key >= end_of(*it)[..]).is_some() {}
                let is_wanted = |it: &DiskPosition| *engine_key >= start_of(*it)[..];
                let parsed = (slots.peek().copied().filter(is_wanted))
                    .map(|_| record::parse_key(&engine_key))
                    .transpose()?;
                // Elements and complete slots are jumped over.
                let Some(ParsedKey::Meta { db, position, rest }) = parsed else {
                    continue 'seek;
                };
                let place = DiskPosition::of(db, position);
                // Keys with the same position go together, or the next scan would not know where to begin.
                let is_new_place = last.replace(place).is_some_and(|last| last != place);
                if is_new_place && (count >= self.budget || bytes >= SLICE_BYTES) {
                    return Ok(place);
                }
                count += 1;
                bytes += (engine_key.len() + value.len()) as u64;
                found(SavedKey {
                    db,
                    at: position,
                    name_from: engine_key.len() - rest.len(),
                    engine_key,
                    stored: Stored::decode(&value)?,
                    checkpoint_index: self.checkpoint_index,
                })?;
            }
            break;
        }
        Ok(last_slot.next_database())
    }
}

impl LoadBatch {
    /// Reads and decodes the batch. Call it once, without the lock.
    pub fn read(&mut self) -> Result<()> {
        let disk = &*self.disk;
        let read = |key: &SavedKey| key.read_value(disk, &self.hasher, self.now_ms);
        let Some(scan) = &mut self.scan else {
            for (key, value) in &mut self.keys {
                *value = Some(read(key)?);
            }
            return Ok(());
        };
        scan.next = Some(scan.run(disk, |key| {
            let value = key.bytes_elsewhere().is_none().then(|| read(&key));
            self.keys.push((key, value.transpose()?));
            Ok(())
        })?);
        Ok(())
    }
}

impl Dataset {
    /// The number of keys that are only on disk.
    pub fn cold_key_count(&self) -> u64 {
        let databases = self.databases.iter();
        databases
            .map(|it| it.counts.total().saturating_sub(it.resident))
            .sum()
    }

    /// Whether [`Self::next_batch`] may have a batch.
    pub fn is_warming_up(&self) -> bool {
        !self.residency.warm_up.done && self.has_cold_keys() && self.has_room_to_load()
    }

    /// Chooses about `budget` further keys to load, and fewer if they are large. `None` when nothing is left to load, or memory is full.
    pub fn next_batch(&mut self, budget: usize) -> Result<Option<LoadBatch>> {
        if self.residency.warm_up.done || !self.has_room_to_load() {
            return Ok(None);
        }
        let (disk, scan, keys) = if self.residency.warm_up.queued.is_empty() {
            let Some(scan) = self.next_scan(budget) else {
                self.residency.warm_up.done = true;
                return Ok(None);
            };
            (Arc::clone(&self.engine), Some(scan), Vec::new())
        } else {
            // A later checkpoint may change the elements.
            (self.disk_view(), None, self.next_fetch()?)
        };
        Ok(Some(LoadBatch {
            pass: Arc::clone(&self.residency.warm_up.id),
            disk,
            hasher: self.hasher.clone(),
            now_ms: self.now_ms(),
            scan,
            keys,
        }))
    }

    /// A scan of the next slots with cold keys, which have about `budget` keys.
    fn next_scan(&self, budget: usize) -> Option<SlotScan> {
        let mut last = self.next_incomplete(self.residency.warm_up.next)?;
        // The keys of the first slot do not count: the last scan may have read nearly all of them.
        let (mut slots, mut keys) = (vec![last], 0);
        while keys < budget
            && let Some(next) = self.next_incomplete(last.next_database())
        {
            keys += self.database(PhysicalDb(next.db)).counts.of(next.slot) as usize;
            slots.push(next);
            last = next;
        }
        Some(SlotScan {
            slots,
            budget,
            checkpoint_index: self.checkpoint_index,
            next: None,
        })
    }

    /// Takes the next keys off the queue, and returns those whose values can be read from the disk alone.
    fn next_fetch(&mut self) -> Result<Vec<(SavedKey, Option<Value>)>> {
        let (mut keys, mut bytes) = (Vec::new(), 0);
        while bytes < SLICE_BYTES
            && let Some(key) = self.residency.warm_up.queued.pop_front()
        {
            let (db, at, name) = (key.db, key.at, key.name());
            if !self.is_cold_at(db, at, name) || self.database(db).hides(&key.stored) {
                continue;
            }
            if !self.is_unchanged(&key)? {
                // The key was deleted, or a part of it was changed, as by the entries that a start replays.
                if let Some(newest) = self.read_cold(db, at, name)? {
                    bytes += newest.footprint().unwrap_or(SLICE_BYTES);
                    self.load_now_or_later(db, at, name, &newest)?;
                }
            } else if !self.owns(at.slot) && !key.stored.encoding.is_flat() {
                self.moving.arrived.insert((db, name.into()));
            } else if self.takes_as_long_as(LOADED_MAX_ELEMENTS + 1, (db, at.slot), &key.stored)? {
                self.residency.loads.push(db, name);
            } else {
                bytes += key.bytes_elsewhere().unwrap_or(0);
                keys.push((key, None));
            }
        }
        Ok(keys)
    }

    /// Whether the record that a scan has found is still the key's newest.
    fn is_unchanged(&self, key: &SavedKey) -> Result<bool> {
        if self.is_pending(
            key.db,
            &RecordKey::new(&self.hasher, key.db, key.at, key.name()),
        ) {
            return Ok(false);
        }
        if key.checkpoint_index == self.checkpoint_index {
            return Ok(true);
        }
        Ok(match self.engine.get(&key.engine_key)? {
            Some(newest) => key.stored.is_unchanged(&Stored::decode(&newest)?),
            None => false,
        })
    }

    /// Inserts the keys of a batch that was read, unless they have changed meanwhile. Drop the batch after releasing the lock.
    pub fn install_batch(&mut self, batch: &mut LoadBatch) -> Result<()> {
        if !Arc::ptr_eq(&batch.pass, &self.residency.warm_up.id) {
            return Ok(());
        }
        if let Some(scan) = &batch.scan {
            match scan.next {
                Some(next) if scan.checkpoint_index == self.checkpoint_index => {
                    self.residency.warm_up.next = next;
                }
                _ => return Ok(()),
            }
        }
        let mut kept = 0;
        for nth in 0..batch.keys.len() {
            if let Some((key, value)) = batch.keys.get_mut(nth)
                && self.install_saved(key, value)?
            {
                batch.keys.swap(kept, nth);
                kept += 1;
            }
        }
        let unread = batch.keys.drain(..kept).map(|(key, _)| key);
        self.residency.warm_up.queued.extend(unread);
        Ok(())
    }

    /// Inserts a value, if it is needed and up to date. Returns whether the key has to be queued instead.
    fn install_saved(&mut self, key: &SavedKey, value: &mut Option<Value>) -> Result<bool> {
        let (db, at, name) = (key.db, key.at, key.name());
        if !self.is_cold_at(db, at, name) || self.database(db).hides(&key.stored) {
            return Ok(false);
        }
        if !self.is_unchanged(key)? {
            return Ok(true);
        }
        match value.take() {
            Some(Value::Flat(entry)) => self.install_flat(db, at, entry),
            Some(Value::Large(place, object)) if self.owns(at.slot) => {
                self.install_large((at, name), place, *object, key.stored.expire_at_ms);
            }
            _ => return Ok(true),
        }
        if self.capacity.is_memory_cache()
            && let Some(entry) = self.database(db).find(at, name)
        {
            let access = entry.access();
            access.pretend(self.now_ms(), Some(UNKNOWN_IDLE_MS), None);
        }
        Ok(false)
    }

    /// Runs all steps of the next batches at once, for about `budget` keys, and fewer if they are large. Returns false when nothing is left
    /// to load, or memory is full.
    pub fn load_next(&mut self, budget: usize) -> Result<bool> {
        let (mut seen, end_bytes) = (0, self.data_bytes() + SLICE_BYTES);
        while seen < budget && self.data_bytes() < end_bytes {
            let Some(mut batch) = self.next_batch(budget - seen)? else {
                return Ok(false);
            };
            batch.read()?;
            self.install_batch(&mut batch)?;
            seen += batch.keys.len().max(1);
        }
        Ok(true)
    }

    /// Begins a new pass over the records, if the last one has come to its end.
    pub fn load_again(&mut self) {
        if self.residency.warm_up.done {
            self.residency.restart_warm_up();
        }
    }
}
