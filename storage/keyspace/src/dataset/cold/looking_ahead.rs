//! Reads cold keys before their commands are executed, without making readers wait.

use std::sync::Arc;

use storage::Result;
use storage::engine::Reader;
use storage::ids::DbIndex;

use super::early_reads::EarlyReads;
use super::part::{Effort, Focus, KeyNeed, Selection};
use crate::dataset::Dataset;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{PhysicalDb, RecordKey, Stored, detached, elements_of};
use crate::types::{Kind, Limits};

/// A Bloom filter's blocks are read early only for up to this many items.
const MOST_EARLY_ITEMS: usize = 100;

/// Keys whose newest records are on disk. They are read without any lock, to find out whether one may have to be loaded.
pub struct ColdKeys {
    disk: Arc<dyn Reader>,
    /// The engine key of each, and the number of elements from which its collection may be loaded.
    keys: Vec<(Vec<u8>, u64)>,
}

impl ColdKeys {
    /// The number of keys.
    pub fn count(&self) -> usize {
        self.keys.len()
    }

    /// False if [`Dataset::is_to_be_loaded`] is false for all of them.
    pub fn may_need_loading(&self) -> Result<bool> {
        let mut is_any = false;
        // Read all keys, so that the next check finds them in a cache.
        for (key, from_elements) in &self.keys {
            if let Some(record) = self.disk.get(key)? {
                detached::key_of_string(key, &record)
                    .map(|string| self.disk.get(&string))
                    .transpose()?;
                let stored = Stored::decode(&record)?;
                is_any |=
                    !stored.encoding.is_flat() && elements_of(stored.meta()?) >= *from_elements;
            }
        }
        Ok(is_any)
    }
}

impl Dataset {
    /// An empty list for [`Self::add_cold_key`].
    pub fn cold_keys(&self) -> ColdKeys {
        ColdKeys {
            disk: Arc::clone(&self.engine),
            keys: Vec::new(),
        }
    }

    /// Adds `key` and returns true if only the disk has its record. `need` is as for [`Self::is_to_be_loaded`].
    pub fn add_cold_key(
        &self,
        cold: &mut ColdKeys,
        db: DbIndex,
        key: &[u8],
        need: Option<&KeyNeed<'_>>,
    ) -> bool {
        let db = self.physical(db);
        let Some(at) = self.cold_position(db, key) else {
            return false;
        };
        let key = RecordKey::new(&self.hasher, db, at, key);
        if self.is_pending(db, &key) {
            return false;
        }
        let from_elements = match need.map(|need| &need.selection) {
            Some(Selection::Elements(_) | Selection::Add(_)) => self.work.preload_from_elements,
            _ => 0,
        };
        cold.keys.push((key.to_vec(), from_elements));
        true
    }

    /// Begins the reads for the next entry.
    pub fn early_reads(&self) -> EarlyReads {
        EarlyReads::new(Arc::clone(&self.engine), self.checkpoint_index)
    }

    /// Reads the record of `key` if it is not in memory, and the part of its collection that `need` gives.
    pub fn read_early<'k>(
        &self,
        early: &EarlyReads,
        (db, key): (DbIndex, &[u8]),
        need: impl FnOnce() -> Option<KeyNeed<'k>>,
        limits: &Limits,
    ) -> Result<()> {
        let db = self.physical(db);
        let Some(at) = self.cold_position(db, key) else {
            return Ok(());
        };
        let layers = self.layers(db).above(early);
        let stored = self.read_record(layers, db, &RecordKey::new(&self.hasher, db, at, key))?;
        let Some(stored) = stored.filter(|stored| !stored.encoding.is_flat()) else {
            return Ok(());
        };
        // Only the entry knows the seed of a draw.
        let need = need().filter(|need| !matches!(need.selection, Selection::Draw(_)));
        // Each item of a filter needs up to a thousand blocks, and the entry may refuse them.
        let is_too_much = |need: &KeyNeed<'_>| {
            stored.kind == Kind::Bloom
                && matches!(&need.selection, Selection::Elements(items) if items.len() > MOST_EARLY_ITEMS)
        };
        if let Some(need) = need.filter(|need| !is_too_much(need)) {
            let reader = self.reader_in(layers, stored.elements(db, at.slot)?.0, &stored);
            let focus = Focus::to_change(need, limits, 0).on_trial();
            self.read_part(reader, &stored, &focus, self.now_ms(), Effort::QUICK)?;
        }
        Ok(())
    }

    /// Runs `execute` with the early reads in place of the disk. `execute` must not finish a checkpoint.
    pub fn with_early_reads<R>(
        &mut self,
        early: Option<EarlyReads>,
        execute: impl FnOnce(&mut Self) -> R,
    ) -> R {
        self.early_reads = early.and_then(|early| early.finish(self.checkpoint_index));
        let result = execute(self);
        self.early_reads = None;
        result
    }

    /// Whether `key` may exist, and is not in memory.
    pub fn is_cold(&self, db: DbIndex, key: &[u8]) -> bool {
        self.cold_position(self.physical(db), key).is_some()
    }

    /// The position of a key that may exist, and is not in memory.
    fn cold_position(&self, db: PhysicalDb, key: &[u8]) -> Option<Position> {
        let at = self.hasher.position(key);
        self.is_cold_at(db, at, key).then_some(at)
    }
}
