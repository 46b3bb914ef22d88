//! Drops values from memory between the commands of an entry, when memory is full. No command sees a difference.
//!
//! The values that the entry has loaded are dropped first, but each only once. Otherwise a script's loop could read the same collection
//! from the disk in every iteration. Values that the entry has written must stay until a checkpoint, so others are dropped instead.
//!
//! A private data set has no `maxmemory`. It keeps what its entries have loaded within a part of `command-max-memory`.

use std::collections::BTreeSet;

use storage::Result;

use super::Txn;
use crate::dataset::checkpoint::write_set::LARGE_BYTES;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{PhysicalDb, Stored};

/// Values are dropped each time that an entry has loaded or written `maxmemory` divided by this. Most entries take less.
const LOADED_PARTS: u64 = 16;

/// A private data set drops its values each time that it has loaded `command-max-memory` divided by this.
const PRIVATE_PARTS: usize = 16;

/// Values that one call of `drop_cold` may drop.
const DROPPED_AT_ONCE: usize = 256;

/// The database, slot and hash of a key.
type LoadedKeyId = (PhysicalDb, u16, u32);

/// The keys that an entry has loaded from the disk.
#[derive(Default)]
pub(in crate::dataset) struct LoadedKeys {
    /// The keys loaded since the last drop.
    keys: Vec<LoadedKeyId>,
    bytes: u64,
    earlier: BTreeSet<LoadedKeyId>,
    /// The entry's reserved bytes when other values were last dropped for it.
    reserved_bytes: usize,
}

impl Txn<'_> {
    /// Takes a record into memory.
    pub(super) fn install_record(
        &mut self,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
        stored: &Stored,
    ) -> Result<()> {
        let before = self.dataset.database(db).entry_bytes();
        self.dataset.install_record(db, at, key, stored)?;
        if self.has_savepoint() && stored.payload.len() > LARGE_BYTES {
            self.dataset
                .database_mut(db)
                .write_set
                .undo
                .note_loaded(key);
        }
        let bytes = self.dataset.database(db).entry_bytes() - before;
        let loaded = match &mut self.dataset.private {
            Some(notes) => &mut notes.loaded,
            None if self.dataset.capacity.process_limit_bytes() > 0 => &mut self.loaded,
            None => return Ok(()),
        };
        loaded.keys.push((db, at.slot, at.hash));
        loaded.bytes += bytes as u64;
        Ok(())
    }

    /// Drops values if earlier commands have loaded or written much, and memory is full. To be called only between commands.
    #[inline]
    pub fn make_room(&mut self) {
        if self.dataset.private.is_some() {
            return self.drop_private();
        }
        let most_bytes = self.dataset.limits().maxmemory_bytes / LOADED_PARTS;
        if most_bytes == 0 {
            return;
        }
        if self.loaded.bytes > most_bytes {
            self.drop_loaded();
        }
        if (self.reserved_bytes() - self.loaded.reserved_bytes) as u64 > most_bytes {
            self.drop_others();
        }
    }

    #[cold]
    fn drop_others(&mut self) {
        self.loaded.reserved_bytes = self.reserved_bytes();
        if self.dataset.capacity.process_limit_bytes() > 0 {
            self.prepare_drop();
            while self.dataset.drop_cold(DROPPED_AT_ONCE) == DROPPED_AT_ONCE {}
            self.free_discarded();
        }
    }

    fn prepare_drop(&mut self) {
        // A changed value counts as clean until its record is in the write set.
        self.write_back_now();
        self.unfocus();
    }

    /// Frees the dropped large values here, because no other thread can before the entry ends.
    fn free_discarded(&mut self) {
        for database in self.dataset.databases.iter_mut() {
            database.discarded.clear();
        }
    }

    #[cold]
    fn drop_loaded(&mut self) {
        self.loaded.bytes = 0;
        if self.dataset.bytes_to_weigh() > self.dataset.drop_above_bytes() {
            self.prepare_drop();
            let mut keys = std::mem::take(&mut self.loaded.keys);
            keys.retain(|&name| self.loaded.earlier.insert(name));
            self.drop_keys(keys);
        }
        self.free_discarded();
    }

    fn drop_private(&mut self) {
        let most_bytes = (self.limits.command_max_bytes / PRIVATE_PARTS) as u64;
        let loaded = self.dataset.private.as_mut().map(|it| &mut it.loaded);
        if let Some(loaded) = loaded.filter(|it| it.bytes > most_bytes && it.keys.len() > 1) {
            // The newest stays until the next time, because further commands often use it.
            let mut keys = std::mem::take(loaded).keys;
            loaded.keys.extend(keys.pop());
            self.prepare_drop();
            self.drop_keys(keys);
            self.free_discarded();
        }
    }

    fn drop_keys(&mut self, mut keys: Vec<LoadedKeyId>) {
        keys.sort_unstable();
        for of_slot in keys.chunk_by(|a, b| (a.0, a.1) == (b.0, b.1)) {
            let Some(&(db, slot, _)) = of_slot.first() else {
                continue;
            };
            let is_loaded = |hash| of_slot.binary_search(&(db, slot, hash)).is_ok();
            let dropped = self.dataset.drop_from(db, slot, |hash, _| is_loaded(hash));
            self.dataset.counters.dropped += dropped as u64;
        }
    }
}
