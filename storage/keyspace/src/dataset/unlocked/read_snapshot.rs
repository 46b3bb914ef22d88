//! Read snapshots: some keys as they are at one moment, for a command that takes too long to run under the lock.
//!
//! A read snapshot is a data set of its own, so every handler runs on it unchanged. Making one takes constant time for each key: it shares
//! large collections with the Region's memory. A shared collection never changes. A write to it makes a copy first, or works on a part
//! while the loader makes the copy ([`crate::dataset::cold::loading`]).
//!
//! A cold paged value need not be loaded. The read snapshot reads its pages from a view of the disk, below a copy of its unsaved changes.

use std::sync::Arc;

use storage::Result;
use storage::engine::memory::MemoryEngine;
use storage::ids::{DB_COUNT, DbIndex};

use crate::dataset::Dataset;
use crate::dataset::checkpoint::copies::{CopySnapshot, PendingCopy};
use crate::dataset::checkpoint::write_set::SearchIndex;
use crate::dataset::cold::run::RunBuilder;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{ElementPlace, Incarnation, PhysicalDb, RecordKey, Stored};
use crate::dataset::memory::labels::LabelledKey;
use crate::dataset::object::Object;

/// A read snapshot: a private data set with some keys as they were at one moment.
pub struct ReadSnapshot {
    pub(crate) dataset: Dataset,
    /// The keys that wait for [`Self::index_labels`].
    labelled: Vec<Arc<LabelledKey>>,
    db: PhysicalDb,
    /// Counts this snapshot among the Region's read snapshots in use.
    _counted: Arc<()>,
}

impl ReadSnapshot {
    /// The snapshot's data set. Its keys are in the same database as in the Region.
    pub fn dataset(&self) -> &Dataset {
        &self.dataset
    }

    /// Lets queries find the paged keys by their labels. It is a step of its own, so that it runs without the Region's lock.
    pub fn index_labels(&mut self) {
        let index = &mut self.dataset.database_mut(self.db).labels;
        self.labelled.drain(..).for_each(|it| index.add(it));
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
            let Some(entry) = self.database_mut(db).share(at, key) else {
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
        Ok(Some(ReadSnapshot {
            dataset,
            labelled: Vec::new(),
            db,
            _counted,
        }))
    }

    /// Like [`Self::read_snapshot`], with further keys of which commands read only pages. Those must be distinct, and may stay on disk.
    pub fn read_snapshot_with_pages(
        &mut self,
        logical: DbIndex,
        whole: &[&[u8]],
        paged: &[&[u8]],
    ) -> Result<Option<ReadSnapshot>> {
        let db = self.physical(logical);
        let (mut keys, mut cold, mut labelled) = (whole.to_vec(), Vec::new(), Vec::new());
        for &key in paged {
            let at = self.hasher.position(key);
            labelled.extend(self.database(db).labels.find(at, key).cloned());
            match self.is_cold_at(db, at, key) && !whole.contains(&key) {
                true => cold.push(key),
                false => keys.push(key),
            }
        }
        let Some(mut snapshot) = self.read_snapshot(logical, &keys)? else {
            return Ok(None);
        };
        snapshot.labelled = labelled;
        if !cold.is_empty() {
            self.share_disk(&mut snapshot, &keys, &cold)?;
            self.counters.add_lookups(cold.len() as u64, 0);
        }
        Ok(Some(snapshot))
    }

    /// Lets a snapshot of `keys` also read the `cold` keys, as they are now. Reads nothing from the disk.
    fn share_disk(
        &mut self,
        snapshot: &mut ReadSnapshot,
        keys: &[&[u8]],
        cold: &[&[u8]],
    ) -> Result<()> {
        let (db, mut unsaved) = (snapshot.db, RunBuilder::default());
        let (own, shared) = (self.database(db), snapshot.dataset.database_mut(db));
        (shared.flushed_at, shared.flat_since) = (own.flushed_at, own.flat_since);
        shared.expiring = own.expiring;
        for key in keys {
            // The disk may still have the record of a deleted key.
            let at = self.hasher.position(key);
            if shared.find(at, key).is_none() {
                unsaved.push(&RecordKey::new(&self.hasher, db, at, key).to_vec(), None);
            }
        }
        for key in cold {
            let at = self.hasher.position(key);
            shared.counts.add(at.slot);
            let record_key = RecordKey::new(&self.hasher, db, at, key);
            // Every change of a page also changes the key's own record.
            let Some(record) = self.layers(db).waiting(&record_key) else {
                continue;
            };
            unsaved.push(&record_key.to_vec(), record.as_deref().map(|it| [it, &[]]));
            let stored = record.as_ref().map(Stored::decode).transpose()?;
            if let Some(stored) = stored.filter(|it| !it.encoding.is_flat()) {
                let (place, _) = stored.elements(db, at.slot)?;
                shared.write_set.copies.insert(PendingCopy {
                    source: self.share_elements(place),
                    place,
                    disk_bytes: 0,
                });
            }
        }
        // These are the records of keys, which belong to no collection.
        let nowhere = ElementPlace {
            slot: 0,
            db,
            incarnation: Incarnation(0),
        };
        snapshot.dataset.engine = Arc::new(CopySnapshot::new(nowhere, unsaved, self.disk_view()));
        Ok(())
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
