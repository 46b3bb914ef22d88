//! Writes of keys, whatever they hold, and of whole databases.

use storage::Result;
use storage::ids::{DB_COUNT, DbIndex};
use storage::level::{SEARCH_PAGES, VOLATILE_VICTIMS};
use storage::proto::command::EvictedKey;

use super::Txn;
use crate::dataset::changes::ChangeOp;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::PhysicalDb;
use crate::dataset::object::is_expired;
use crate::dataset::watch::Happened;
use crate::dataset::watch::observers::Changed;

impl Txn<'_> {
    /// Deletes `key`. Returns whether it existed.
    pub fn remove(&mut self, key: &[u8]) -> Result<bool> {
        let at = self.position(key);
        let there = self.erase_if_there(at, key)?;
        if there {
            self.note_change(self.physical, at, key, Happened::Deleted);
        }
        Ok(there)
    }

    /// Like [`Self::remove`], but notes no change.
    #[inline]
    pub(super) fn erase_if_there(&mut self, at: Position, key: &[u8]) -> Result<bool> {
        if let Some(stored) = self.cold_collection(at, key)? {
            self.erase_cold(self.physical, at, key, &stored)?;
            return Ok(true);
        }
        let there = self.bring(self.physical, at, key)?;
        if there {
            self.erase(self.physical, at, key);
        }
        Ok(there)
    }

    /// Deletes `key` if its expiry is still `expire_at_ms` and has passed. The key may have changed since the leader found it with
    /// [`crate::dataset::Dataset::expired`]. Returns whether it was deleted. The deletion is counted, and noted as `expired`.
    pub fn remove_expired(&mut self, key: &[u8], expire_at_ms: u64) -> Result<bool> {
        let at = self.position(key);
        let database = self.dataset.database(self.physical);
        let goes = |own: Option<u64>, now_ms| {
            own == Some(expire_at_ms) && is_expired(Some(expire_at_ms), now_ms)
        };
        // It may be only on disk: found there, or dropped from memory by this replica.
        let (db, now_ms) = (self.physical, self.now_ms);
        if let Some(entry) = database.find(at, key) {
            if !goes(entry.expire_at_ms(), now_ms) {
                return Ok(false);
            }
            self.capture_expiry(db, at, key)?;
            self.erase(db, at, key);
        } else {
            if database.is_complete(at.slot) {
                return Ok(false);
            }
            let stored = self
                .dataset
                .read_cold(db, at, key)?
                .filter(|stored| goes(stored.expire_at_ms, now_ms));
            let Some(stored) = stored else {
                return Ok(false);
            };
            self.capture_expiry(db, at, key)?;
            self.erase_cold(db, at, key, &stored)?;
        }
        self.note_expired(db, key);
        Ok(true)
    }

    /// Deletes a key of the selected database to make room. Returns whether it existed. The deletion is counted, and noted as `evicted`.
    pub fn evict(&mut self, victim: &EvictedKey) -> Result<bool> {
        let (key, db) = (&victim.key[..], self.physical);
        if victim.needs_expiry && self.level() >= VOLATILE_VICTIMS && !self.has_expiry(key)? {
            return Ok(false);
        }
        // The protection may be newer than the leader's choice.
        if self.dataset.is_spared(db, key) {
            return Ok(false);
        }
        let (at, keys_before) = (self.position(key), self.dataset.database(db).counts.total());
        let record = self.prepare_removal(ChangeOp::Evicted, db, at, key)?;
        self.captured.is_evicting = true;
        let evicted = self.remove(key)?;
        self.captured.is_evicting = false;
        if let Some(record) = record.filter(|_| evicted) {
            self.capture_removal(record);
        }
        // An expired key makes room too.
        if self.dataset.database(db).counts.total() < keys_before {
            self.dataset.disk.note_eviction(victim);
        }
        if evicted {
            self.dataset.counters.evicted_keys += 1;
            // A follower learns from its leader's evictions that the data is a cache, if all of it is in memory.
            if self.dataset.cache().is_held_back() && !self.dataset.has_cold_keys() {
                self.dataset.presume_cache();
            }
            self.notify("evicted", key);
            self.note_removal(self.physical, key);
        }
        Ok(evicted)
    }

    fn has_expiry(&mut self, key: &[u8]) -> Result<bool> {
        let (db, at) = (self.physical, self.position(key));
        if let Some(entry) = self.dataset.database(db).find(at, key) {
            return Ok(entry.expire_at_ms().is_some());
        }
        let stored = self.dataset.read_if_cold(db, at, key)?;
        Ok(stored.is_some_and(|it| it.expire_at_ms.is_some()))
    }

    /// Sets or clears the expiry of `key`. Returns whether the key exists.
    pub fn set_expiry(&mut self, key: &[u8], expire_at_ms: Option<u64>) -> Result<bool> {
        let at = self.position(key);
        let db = self.physical;
        if !self.focus.is_empty()
            && let Some(part) = self.part(at, key)?
        {
            self.set_expiry_of_part(at, key, &part, expire_at_ms);
            self.dataset.schedule_expiry(db, at, expire_at_ms);
            self.note_change(db, at, key, Happened::Written);
            return Ok(true);
        }
        if !self.bring(db, at, key)? {
            return Ok(false);
        }
        self.write_expiry(db, at, key, expire_at_ms);
        self.note_change(db, at, key, Happened::Written);
        Ok(true)
    }

    /// Sets the expiry of a key in memory, and writes its record.
    #[inline]
    pub(super) fn write_expiry(
        &mut self,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
        expire_at_ms: Option<u64>,
    ) {
        let (record_key, index) = (self.record_key(db, at, key), self.index);
        let (is_unwritten, level) = (self.is_unwritten(db, key), self.level());
        let database = self.dataset.database_mut(db);
        database.set_expiry(at, key, expire_at_ms);
        database.write_set.changes_only_expiry = true;
        if is_unwritten || !database.write_head(&record_key, key, index) {
            database.write_back(&record_key, key, (index, level), false);
        }
        database.write_set.changes_only_expiry = false;
    }

    /// Notes a use of `key`. Returns whether it exists.
    pub fn touch(&mut self, key: &[u8]) -> Result<bool> {
        Ok(self.lookup(key)?.is_some())
    }

    /// Counts a use of `key` by a command that has read it before this entry. Does nothing under CLIENT NO-TOUCH.
    pub fn count_use(&self, key: &[u8]) {
        if self.touches {
            self.dataset
                .count_uses(self.db, key, 1, self.now_ms, self.seed);
        }
    }

    /// Sets the idle time or the frequency of `key` (RESTORE). Like all access statistics, they are local to each replica.
    pub fn pretend_use(
        &mut self,
        key: &[u8],
        idle_ms: Option<u64>,
        frequency: Option<u8>,
    ) -> Result<()> {
        if let Some(object) = self.peek(key)? {
            object.pretend_use(idle_ms, frequency);
        }
        Ok(())
    }

    /// Deletes all keys of the selected database. O(1): the thread that takes the garbage frees the memory.
    pub fn flush_db(&mut self) {
        self.flush(self.physical, self.db);
        self.dataset.observers.note_changed(|| Changed::All);
    }

    /// Deletes all keys of all databases. O(1).
    pub fn flush_all(&mut self) {
        for (db, physical) in (0..DB_COUNT).zip(self.dataset.databases.mapping) {
            self.flush(physical, DbIndex(db));
        }
        self.dataset.observers.note_changed(|| Changed::All);
    }

    pub(super) fn flush(&mut self, db: PhysicalDb, logical: DbIndex) {
        let index = self.index;
        self.save_catalog();
        self.abort_move_for_flush();
        self.capture_reset(logical);
        self.dataset.watches.note_flush(index, logical);
        self.dataset.observers.note_touch_of_all();
        self.dataset
            .uploads
            .retain(|_, upload| upload.place.db != db);
        // Only the Root changes the catalog, and never for the master of a Redis Cluster.
        let shard = &self.dataset.shard;
        let drops_definitions = !shard.is_sharded()
            || (shard.is_root() && self.level() >= SEARCH_PAGES && !self.suspends_expiry);
        if drops_definitions && self.dataset.has_definitions(logical) {
            self.dataset.count_catalog_change(false);
            self.dataset.remove_words(db, None);
        }
        // A witness keeps its flush indexes: see `Dataset::lose_keys`.
        let index = match self.dataset.is_witness() {
            true => self.dataset.database(db).flushed_at,
            false => index,
        };
        if drops_definitions {
            self.dataset.databases.take_indexes(db);
        }
        self.flush_keys(db, index);
    }

    /// Exchanges the contents of two databases. O(1), apart from the checks of watched keys.
    pub fn swap_db(&mut self, a: DbIndex, b: DbIndex) -> Result<()> {
        self.save_catalog();
        self.dataset.note_swap(self.index, a, b)?;
        if a != b {
            self.capture_reset(a);
            self.capture_reset(b);
        }
        self.dataset.observers.note_touch_of_all();
        self.dataset.observers.note_changed(|| Changed::All);
        // In a sharded cluster the definitions of indexes are the catalog's, so they stay with the logical database.
        let databases = &mut self.dataset.databases;
        let kept = self
            .dataset
            .shard
            .is_sharded()
            .then(|| [a, b].map(|db| (db, databases.take_indexes(databases.physical(db)))));
        databases.swap(a, b);
        if kept.is_some() {
            self.dataset
                .catalog
                .vocabulary
                .swap(databases.physical(a), databases.physical(b));
        }
        for (db, indexes) in kept.into_iter().flatten() {
            databases.change_indexes(databases.physical(db), |it| *it = indexes);
        }
        self.select(self.db);
        Ok(())
    }
}
