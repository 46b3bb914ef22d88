//! Drops the values that an entry has loaded between its commands, when memory is full. No command sees a difference.
//!
//! A key is dropped only once in an entry. Otherwise a script's loop could read the same collection from the disk at every turn.

use std::collections::BTreeSet;

use super::Txn;
use crate::Result;
use crate::dataset::position::Position;
use crate::dataset::record::{PhysicalDb, Stored};

/// Values are dropped when they take `maxmemory` divided by this. Most entries load less.
const LOADED_PARTS: u64 = 16;

/// The database, slot and hash of a key.
type Name = (PhysicalDb, u16, u32);

/// What an entry has read from the disk into memory.
#[derive(Default)]
pub(super) struct LoadedKeys {
    /// Since the last drop.
    keys: Vec<Name>,
    bytes: u64,
    earlier: BTreeSet<Name>,
}

impl Txn<'_> {
    /// Takes a record into memory.
    pub(super) fn admit(
        &mut self,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
        stored: &Stored,
    ) -> Result<()> {
        let before = self.dataset.database(db).entry_bytes();
        self.dataset.admit(db, at, key, stored)?;
        if self.dataset.process_limit_bytes() > 0 {
            self.loaded.keys.push((db, at.slot, at.hash));
            self.loaded.bytes += (self.dataset.database(db).entry_bytes() - before) as u64;
        }
        Ok(())
    }

    /// Drops what earlier commands have loaded, if that is much and memory is full. To be called only between commands.
    #[inline]
    pub fn make_room(&mut self) {
        if self.loaded.bytes > self.dataset.maxmemory() / LOADED_PARTS {
            self.drop_loaded();
        }
    }

    #[cold]
    fn drop_loaded(&mut self) {
        self.loaded.bytes = 0;
        if self.dataset.bytes_to_weigh() > self.dataset.drop_above_bytes() {
            // A changed value counts as clean until its record is in the write set.
            self.write_back_now();
            self.unfocus();
            let mut keys = std::mem::take(&mut self.loaded.keys);
            keys.retain(|&name| self.loaded.earlier.insert(name));
            keys.sort_unstable();
            for of_slot in keys.chunk_by(|a, b| (a.0, a.1) == (b.0, b.1)) {
                let Some(&(db, slot, _)) = of_slot.first() else {
                    continue;
                };
                let is_loaded = |hash| of_slot.binary_search(&(db, slot, hash)).is_ok();
                let dropped = self
                    .dataset
                    .drop_from(db, slot, |entry| is_loaded(entry.hash()));
                self.dataset.counters.dropped += dropped as u64;
            }
        }
        // Nobody else frees large values before the entry ends.
        for database in &mut self.dataset.databases {
            database.discarded.clear();
        }
    }
}
