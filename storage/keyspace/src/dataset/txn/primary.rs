//! Writes for the copy of a Redis server: see [`crate::dataset::catalog::primary`].

use storage::Result;
use storage::ids::{DB_COUNT, DbIndex};
use storage::level::REDIS_8_12;
use storage::proto::store::{JsonModule, Primary};

use super::Txn;

impl Txn<'_> {
    /// Sets the server that the Region copies.
    pub fn set_primary(&mut self, primary: Option<Primary>) {
        self.dataset.set_primary(primary);
    }

    /// Ends REPLICAOF. The Root of a sharded cluster ends it for all Regions.
    pub fn leave_primary(&mut self) {
        self.clear_staging();
        self.set_primary(None);
        if self.dataset.shard.map().source.is_some() {
            let now_ms = self.now_ms;
            self.shard().end_copy(now_ms);
        }
    }

    /// Joins the copy of a Redis Cluster with this number. 0 leaves any such copy.
    pub(super) fn take_part_in_copy(&mut self, copy: u64) {
        if copy != self.dataset.primary().map_or(0, |primary| primary.copy) {
            self.clear_staging();
            self.set_primary((copy > 0).then(|| Primary {
                copy,
                ..Primary::default()
            }));
        }
    }

    /// Sets whether commands see expired keys and fields. Commands from a primary must see them.
    pub fn suspend_expiry(&mut self, holds: bool) {
        self.show_expired(holds);
        self.suspends_expiry = holds;
    }

    /// Like [`Self::suspend_expiry`], for the writes of CLIENT IMPORT-SOURCE. They stay a client's in every other way.
    pub fn show_expired(&mut self, shows: bool) {
        self.unfocus();
        self.expiry_ms = if shows { 0 } else { self.now_ms };
    }

    /// Whether commands see expired keys and fields. If so, another server has already executed the current commands.
    pub fn suspends_expiry(&self) -> bool {
        self.suspends_expiry
    }

    /// Sets the module that has executed the next JSON commands on another server. They follow its rules.
    pub fn set_json_module(&mut self, module: Option<JsonModule>) {
        self.json_module = module;
    }

    /// The module set by [`Self::set_json_module`]. `None` for the commands of clients.
    pub fn json_module(&self) -> Option<JsonModule> {
        self.json_module
    }

    /// Whether a write has the result that Redis 8.12 gives it. The write of an older server keeps the result that it had there.
    pub fn follows_redis_8_12(&self) -> bool {
        self.level() >= REDIS_8_12
            && (!self.suspends_expiry || self.json_module.is_some_and(JsonModule::is_of_redis_8_12))
    }

    /// Deletes all keys of the staging databases. O(1).
    pub fn clear_staging(&mut self) {
        for db in (0..DB_COUNT).map(|db| DbIndex(db).staging()) {
            if !self.view_of(db).is_empty() || self.dataset.has_definitions(db) {
                self.flush(self.dataset.physical(db), db);
            }
        }
    }

    /// Replaces the client databases with the staging databases, and deletes the old keys. O(1).
    pub fn switch_to_staging(&mut self) -> Result<()> {
        for db in (0..DB_COUNT).map(DbIndex) {
            self.swap_db(db, db.staging())?;
        }
        self.clear_staging();
        Ok(())
    }
}
