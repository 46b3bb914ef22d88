//! Loads cold keys that are in use. Readers choose the keys under the shared lock, and the apply worker loads them later.
//!
//! A reader hands over the record that it has read. Otherwise the worker would read it again, while all readers wait for its lock.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use storage::ids::LogIndex;
use storage::{Result, random};

use super::SLICE_BYTES;
use crate::dataset::Dataset;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{PhysicalDb, RecordKey, Stored, elements_of};
use crate::types::Size;

/// Keys that may be noted between two calls of [`Dataset::promote`]; further ones stay on disk.
const WANTED_MAX: usize = 4096;
/// When the records that wait take this much, further keys are noted without theirs.
const HANDED_OVER_MAX_BYTES: usize = 1 << 20;
/// A key on disk is loaded after this many uses, on average. So hot keys reach memory soon, and others are read only once.
const USES_PER_LOAD: u64 = 8;
/// Each read of a part of a collection pays for loading this many of its elements, on average.
const ELEMENTS_PER_USE: u64 = 4;

/// Keys on disk that are to be loaded, because they were used.
#[derive(Default)]
pub(crate) struct Promotions {
    queue: Mutex<WantedKeys>,
    /// Counts the uses. It seeds the random choice of the uses that load their keys.
    uses: AtomicU64,
}

#[derive(Default)]
struct WantedKeys {
    keys: VecDeque<WantedKey>,
    record_bytes: usize,
}

struct WantedKey {
    db: PhysicalDb,
    key: Box<[u8]>,
    read: Option<Box<ReadRecord>>,
}

/// The record of a flat value, and the checkpoint whose state it is.
struct ReadRecord {
    stored: Stored,
    checkpoint_index: LogIndex,
}

impl WantedKey {
    fn record_bytes(&self) -> usize {
        self.read.as_ref().map_or(0, |it| it.stored.payload.len())
    }
}

impl Promotions {
    /// True once in `uses` calls, on average.
    fn is_drawn(&self, uses: u64) -> bool {
        let mut state = self.uses.fetch_add(1, Ordering::Relaxed);
        random::next(&mut state).is_multiple_of(uses)
    }

    /// Adds keys, ignoring `WANTED_MAX`.
    pub(crate) fn extend(&mut self, keys: impl IntoIterator<Item = (PhysicalDb, Box<[u8]>)>) {
        let wanted = keys.into_iter().map(|(db, key)| WantedKey {
            db,
            key,
            read: None,
        });
        self.queue.get_mut().keys.extend(wanted);
    }

    fn push(&self, db: PhysicalDb, key: &[u8], read: Option<Box<ReadRecord>>) {
        // If the lock is taken, its holder is noting another key. Skipping this key does no harm.
        if let Some(mut queue) = self.queue.try_lock()
            && queue.keys.len() < WANTED_MAX
        {
            let read = read.filter(|_| queue.record_bytes < HANDED_OVER_MAX_BYTES);
            let wanted = WantedKey {
                db,
                key: key.into(),
                read,
            };
            queue.record_bytes += wanted.record_bytes();
            queue.keys.push_back(wanted);
        }
    }

    fn pop(&mut self) -> Option<WantedKey> {
        let queue = self.queue.get_mut();
        let wanted = queue.keys.pop_front()?;
        queue.record_bytes -= wanted.record_bytes();
        Some(wanted)
    }
}

impl Dataset {
    /// Notes that a key's whole value was read from the disk. A random draw decides whether the key is loaded.
    pub(crate) fn note_cold_use(&self, db: PhysicalDb, key: &[u8], stored: &Stored) {
        if self.residency.promotions.is_drawn(USES_PER_LOAD) {
            let read = stored.encoding.is_flat().then(|| ReadRecord {
                stored: stored.clone(),
                checkpoint_index: self.checkpoint_index,
            });
            self.residency.promotions.push(db, key, read.map(Box::new));
        }
    }

    /// Notes that a part of a large collection was read from the disk. The more elements it has, the less likely it is to be loaded.
    pub(crate) fn note_use_of_part(&self, db: PhysicalDb, key: &[u8], stored: &Stored) {
        let Ok(meta) = stored.meta() else {
            return;
        };
        let uses = (elements_of(meta) / ELEMENTS_PER_USE).max(USES_PER_LOAD);
        self.load_one_in(uses, db, key, stored.guessed_footprint());
    }

    /// Notes that one page of a paged value was read from the disk. One command may read thousands, so the pages count besides the
    /// command. On average, the value is loaded when it has been read [`USES_PER_LOAD`] times over.
    pub(super) fn note_use_of_page(&self, db: PhysicalDb, key: &[u8], size: Size) {
        self.load_one_in(size.nodes.max(1) * USES_PER_LOAD, db, key, size.bytes);
    }

    /// Chooses a collection of `bytes` to be loaded, once in `uses` calls on average.
    fn load_one_in(&self, uses: u64, db: PhysicalDb, key: &[u8], bytes: u64) {
        if self.residency.promotions.is_drawn(uses) && self.fits_if_used(bytes) {
            self.residency.promotions.push(db, key, None);
        }
    }

    /// Loads the cold keys that were chosen because of their use: at most `budget`, fewer if they are large. Returns how many it checked.
    /// With `is_disk_slow`, all large collections are left to the loader thread, which reads without the lock.
    pub fn promote(&mut self, budget: usize, is_disk_slow: bool) -> Result<usize> {
        let (mut seen, end_bytes) = (0, self.data_bytes() + SLICE_BYTES);
        while seen < budget
            && self.data_bytes() < end_bytes
            && let Some(WantedKey { db, key, read }) = self.residency.promotions.pop()
        {
            seen += 1;
            let at = self.hasher.position(&key);
            let stored = match read.filter(|read| self.is_still_on_disk(db, at, &key, read)) {
                Some(read) => Some(read.stored),
                None => self.read_if_cold(db, at, &key)?,
            };
            match stored {
                Some(stored) if is_disk_slow && !stored.encoding.is_flat() => {
                    self.residency.loads.push(db, &key);
                }
                Some(stored) => self.load_now_or_later(db, at, &key, &stored)?,
                None => {}
            }
        }
        Ok(seen)
    }

    /// Whether [`Self::read_if_cold`] would return this record again.
    fn is_still_on_disk(
        &self,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
        read: &ReadRecord,
    ) -> bool {
        read.checkpoint_index == self.checkpoint_index
            && !self.database(db).hides(&read.stored)
            && self.owns(at.slot)
            && self.is_cold_at(db, at, key)
            && !self.is_pending(db, &RecordKey::new(&self.hasher, db, at, key))
    }
}
