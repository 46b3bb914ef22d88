//! A data set that has lost its keys, and the entry that lets all replicas begin empty. Both exist only with `memory-only`.

use storage::ids::{ALL_DB_COUNT, LogIndex};
use storage::proto::shard::Catalog;
use storage::proto::store::Pause;
use storage::{Error, Result};

use super::Dataset;
use super::catalog::programs::LIBRARY;
use super::checkpoint::fill::FlatRecords;
use super::format::record::PhysicalDb;
use super::memory::capture::CaptureLinks;
use super::watch::Watches;

/// No entry changes the pause more often than this power of two.
const PAUSE_VERSION_BITS: u32 = 20;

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

    /// Whether the keys are lost. Only members, level, users, settings and [definitions](Self::definitions) are then up to date.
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
        }
        self.forget_changes();
    }

    /// The functions, search indexes and words, which a Reset keeps.
    pub fn definitions(&self) -> Catalog {
        let mut programs = self.catalog.programs.loaded();
        programs.retain(|program| program.name.first() == Some(&LIBRARY));
        Catalog {
            programs,
            indexes: self.databases.definitions(),
            words: self.words_after(0).0,
            ..Catalog::default()
        }
    }

    /// Prepares the entry at `index`, which is a Reset. It keeps members, level, users and settings, and *sets* all else, because the
    /// replicas differ before it. The caller then executes that entry, and calls [`Self::forget_changes`].
    pub fn reset(&mut self, index: LogIndex, now_ms: u64, kept: Option<&Catalog>) -> Result<()> {
        self.clear(Some(index));
        self.flat_records = FlatRecords::All;
        for db in (0..ALL_DB_COUNT).map(PhysicalDb) {
            self.databases
                .change_indexes(db, |it| *it = Default::default());
            self.remove_words(db, None);
        }
        self.databases.mapping.sort_unstable();
        self.catalog.programs.clear();
        if let Some(kept) = kept {
            self.databases.adopt_definitions(&kept.indexes);
            self.adopt_words(kept);
            for program in &kept.programs {
                let adopted = self.catalog.programs.adopt(program);
                adopted.ok_or_else(|| Error::corrupt("Reset", format!("{:?}", program.name)))?;
            }
        }
        self.forget_catalog_items();
        // Nodes believe the pause of the highest version.
        self.catalog.pause = Pause {
            version: index.get() << PAUSE_VERSION_BITS,
            ..Pause::default()
        };
        let applied = &mut self.applied;
        (applied.now_ms, applied.reply_digest) = (now_ms, 0);
        (applied.resets, applied.reset_ms) = (applied.resets + 1, now_ms);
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
