//! Read snapshots: some keys as they are at one moment, for a command that takes too long to run under the lock.
//!
//! A read snapshot is a data set of its own, so every handler runs on it unchanged. Making one takes constant time for each key: it shares
//! large collections with the Region's memory. A shared collection never changes. A write to it makes a copy first, or works on a part
//! while the loader makes the copy ([`crate::dataset::cold::loading`]).

use std::sync::Arc;

use crate::Result;
use crate::dataset::Dataset;
use crate::dataset::checkpoint::write_set::SearchIndex;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::PhysicalDb;
use crate::dataset::memory::entry::Entry;
use crate::dataset::object::Object;
use crate::engine::memory::MemoryEngine;
use crate::ids::{DB_COUNT, DbIndex};

/// A read snapshot: a private data set with some keys as they were at one moment.
pub struct ReadSnapshot {
    pub(crate) dataset: Dataset,
    /// Counts this snapshot among the Region's read snapshots in use.
    _counted: Arc<()>,
}

impl ReadSnapshot {
    /// The snapshot's data set. Its keys are in the same database as in the Region.
    pub fn dataset(&self) -> &Dataset {
        &self.dataset
    }
}

impl Dataset {
    /// Takes a read snapshot of these keys. Each counts as a lookup. `None` if one is a cold collection that takes long to load.
    pub fn read_snapshot(
        &mut self,
        logical: DbIndex,
        keys: &[&[u8]],
    ) -> Result<Option<ReadSnapshot>> {
        let db = self.physical(logical);
        let mut dataset = self.scratch()?;
        let mut hits = 0;
        for key in keys {
            let at = self.hasher.position(key);
            if !self.load_if_quick(db, at, key)? {
                return Ok(None);
            }
            let shared = self.database_mut(db).update(at, key, Entry::share);
            let Some(entry) = shared.flatten() else {
                continue;
            };
            hits += 1;
            let database = dataset.database_mut(db);
            if database.find(at, key).is_none() {
                database.counts.add(at.slot);
                database.count_expiring(None, entry.expire_at_ms());
                database.insert(at, entry);
            }
        }
        self.counters.add_lookups(hits, keys.len() as u64 - hits);
        let _counted = Arc::clone(&self.read_snapshots);
        Ok(Some(ReadSnapshot { dataset, _counted }))
    }

    /// Loads a cold `key` if that is quick. Returns false if the key stays on disk.
    fn load_if_quick(&mut self, db: PhysicalDb, at: Position, key: &[u8]) -> Result<bool> {
        match self.read_if_cold(db, at, key)? {
            Some(stored) if self.takes_long(db, at.slot, &stored)? => Ok(false),
            Some(stored) => self.install_record(db, at, key, &stored).map(|()| true),
            None => Ok(true),
        }
    }

    /// A data set without keys and without a disk, which executes commands as this one does.
    pub(crate) fn scratch(&self) -> Result<Self> {
        let mut scratch = Self::read(self.region, MemoryEngine::new(), self.hasher.clone())?;
        scratch.applied.level = self.applied.level;
        scratch.applied.applied_index = self.applied.applied_index;
        scratch.databases.mapping = self.databases.mapping;
        scratch.shard = Arc::clone(&self.shard);
        scratch.work.preload_from_elements = self.work.preload_from_elements;
        scratch.set_primary(self.primary.clone());
        let mut limits = *self.limits();
        (limits.maxmemory_bytes, limits.maxdisk_bytes) = (0, 0);
        scratch.set_limits(limits);
        if self.has_indexes() {
            let of = |db| self.indexes(DbIndex(db)).clone();
            scratch.lent_indexes = (0..DB_COUNT).map(of).collect();
        }
        Ok(scratch)
    }

    /// In a read snapshot or a private data set: a search index of its Region. Read only its definition, because it follows other keys.
    pub fn lent_index(&self, db: DbIndex, name: &[u8]) -> Option<&Arc<SearchIndex>> {
        self.lent_indexes.get(usize::from(db.get()))?.get(name)
    }

    /// Whether any read snapshot of this data set is in use.
    #[inline]
    pub(crate) fn has_read_snapshots(&self) -> bool {
        Arc::strong_count(&self.read_snapshots) > 1
    }

    /// The value of `key` if it is in memory, even if it has expired. Does not count as a use or a lookup.
    pub fn resident(&self, db: DbIndex, key: &[u8]) -> Option<Object<'_>> {
        let database = self.database(self.physical(db));
        let entry = database.find(self.hasher.position(key), key)?;
        Some(Object::memory(entry, self.now_ms()))
    }
}
