//! A data set that has lost its keys, and the entry that lets all replicas begin empty. Both exist only with `memory-only`.

use std::sync::Arc;

use storage::engine::memory::MemoryEngine;
use storage::ids::{ALL_DB_COUNT, LogIndex};
use storage::proto::changes::ChangeState;
use storage::proto::shard::Catalog;
use storage::proto::store::Pause;
use storage::{Error, Result};

use super::catalog::programs::LIBRARY;
use super::checkpoint::fill::FlatRecords;
use super::format::record::PhysicalDb;
use super::memory::capture::CaptureLinks;
use super::sharded::Moving;
use super::watch::Watches;
use super::{Dataset, DatasetOptions};

/// No entry changes the pause more often than this power of two.
const PAUSE_VERSION_BITS: u32 = 20;

/// A Reset of the Root raises the version of the catalog by this. A witness cannot know all definitions from before sharding began, so it
/// may have counted fewer changes than the other Regions have seen. With the higher version, they all get its catalog.
const VERSIONS_PER_RESET: u64 = 1 << 32;

impl Dataset {
    /// Whether the log has turned `memory-only` on.
    pub fn is_memory_only(&self) -> bool {
        self.applied.is_memory_only()
    }

    /// Turns `memory-only` on or off, in the present entry.
    pub fn set_memory_only(&mut self, is_on: bool) {
        self.applied.is_memory_only = Some(is_on);
        self.capacity.is_memory_only = is_on;
    }

    /// Whether the keys are lost. Only members, level, catalog and the state of sharding are then up to date.
    #[inline]
    pub fn is_witness(&self) -> bool {
        matches!(self.flat_records, FlatRecords::Lost)
    }

    /// Gives up all keys, because the data set cannot follow the log any more. A snapshot or [`Self::reset`] ends that.
    pub fn lose_keys(&mut self) {
        if !self.is_witness() {
            // The flush indexes stay. With higher ones, compactions would drop records of the next snapshot.
            self.clear(None);
            self.flat_records = FlatRecords::Lost;
            if self.shard.incoming().is_some() {
                Arc::make_mut(&mut self.shard).set_lacks_keys(true);
            }
        }
        self.forget_changes();
    }

    /// The functions, search indexes and words, which a Reset of the Root keeps. With sharding it keeps the loaded scripts too.
    pub fn definitions(&self) -> Catalog {
        let mut programs = self.catalog.programs.loaded();
        programs.retain(|it| self.shard.is_sharded() || it.name.first() == Some(&LIBRARY));
        Catalog {
            version: self.shard.catalog() + VERSIONS_PER_RESET,
            programs,
            indexes: self.databases.definitions(),
            words: self.words_after(0).0,
            ..Catalog::default()
        }
    }

    /// A witness without a disk that has this data set's definitions, and all that decides whether a request may change them.
    pub fn scratch_witness(&self) -> Result<Self> {
        let mut copy = Self::open(self.region, MemoryEngine::new(), DatasetOptions::default())?;
        copy.replace_definitions(&self.definitions())?;
        (copy.applied, copy.catalog.pause) = (self.applied.clone(), self.catalog.pause);
        (copy.shard, copy.commits) = (Arc::clone(&self.shard), Arc::clone(&self.commits));
        copy.lose_keys();
        Ok(copy)
    }

    /// Prepares the entry at `index`, which is a Reset. It keeps the state that witnesses follow exactly, and *sets* all else, because the
    /// replicas differ before it. The caller then executes that entry, and calls [`Self::forget_changes`].
    pub fn reset(&mut self, index: LogIndex, now_ms: u64, kept: Option<&Catalog>) -> Result<()> {
        self.clear(Some(index));
        self.flat_records = FlatRecords::All;
        Arc::make_mut(&mut self.shard).reset(now_ms);
        Arc::make_mut(&mut self.commits).reset();
        match self.shard.is_root() {
            true => self.replace_definitions(kept.unwrap_or(&Catalog::default()))?,
            // Its catalog has come only by shard commands.
            false => self.catalog.programs.forget_cached(),
        }
        if !self.shard.is_sharded() {
            // Nodes believe the pause of the highest version.
            self.catalog.pause = Pause {
                version: index.get() << PAUSE_VERSION_BITS,
                ..Pause::default()
            };
        }
        let applied = &mut self.applied;
        (applied.now_ms, applied.reply_digest) = (now_ms, 0);
        (applied.resets, applied.reset_ms) = (applied.resets + 1, now_ms);
        Ok(())
    }

    /// Replaces all programs, search indexes and words of the Root, which has no keys.
    fn replace_definitions(&mut self, kept: &Catalog) -> Result<()> {
        for db in (0..ALL_DB_COUNT).map(PhysicalDb) {
            self.databases
                .change_indexes(db, |it| *it = Default::default());
            self.remove_words(db, None);
        }
        self.databases.mapping.sort_unstable();
        self.catalog.programs.clear();
        self.databases.adopt_definitions(&kept.indexes);
        self.adopt_words(kept);
        for program in &kept.programs {
            let adopted = self.catalog.programs.adopt(program);
            adopted.ok_or_else(|| Error::corrupt("Reset", format!("{:?}", program.name)))?;
        }
        if kept.version > 0 && self.shard.record().is_some() {
            let shard = Arc::make_mut(&mut self.shard);
            shard.set_catalog(kept.version, shard.script_flushes());
            self.catalog.vocabulary.forget_recent(kept.version);
        }
        self.forget_catalog_items();
        Ok(())
    }

    /// Deletes all keys, and empties the search indexes.
    fn clear(&mut self, flushed_at: Option<LogIndex>) {
        for db in (0..ALL_DB_COUNT).map(PhysicalDb) {
            let database = self.database_mut(db);
            database.captures = CaptureLinks::default();
            (database.omitted_from, database.flat_since) = (None, LogIndex(0));
            let flushed_at = flushed_at.unwrap_or(database.flushed_at);
            self.databases.flush_keys(db, flushed_at);
        }
        self.residency.loads.forget_due();
        self.uploads.clear();
        self.changes.state = ChangeState::default();
        self.moving = Moving::default();
        self.checked = None;
    }

    /// Makes all watched keys count as changed, up to the last entry executed.
    pub fn forget_changes(&mut self) {
        self.watches = Watches::default();
        self.watches
            .recent
            .begin(LogIndex(self.applied.applied_index));
    }
}
