//! The catalog, which entries of every Region need: users, functions, loaded scripts, the definitions of search indexes, synonyms and
//! dictionaries, settings with the rules of change streams, the pause, and any Redis Cluster copy.
//!
//! It changes only in the Root, which counts the changes. Each other Region has a copy, which a shard command brings up to date.
//!
//! All of it stays in memory, and counts as data. The commands that add to it enforce its limits, so stored data of any size opens.

pub(super) mod functions;
pub(super) mod journal;
pub(super) mod primary;
pub(super) mod programs;
pub(super) mod update;
pub(super) mod users;
pub(super) mod vocabulary;

use std::sync::Arc;

use storage::level::ALL_SETTINGS;
use storage::proto::store::{ClusterSettings, Pause};

use super::Dataset;
use journal::{Item, Journal};
use programs::Programs;
use users::UserTable;

/// This setting exists while the data is a cache, whose keys may be evicted. No directive has this name.
pub const CACHE_SETTING: &str = "cache";

/// A Region's users, programs, settings and pause. They are kept with the data, so snapshots and backups have them.
#[derive(Default)]
pub struct StoredCatalog {
    pub(super) programs: Programs,
    pub(super) vocabulary: vocabulary::Vocabulary,
    pub(super) pause: Pause,
    pub(super) users: UserTable,
    pub(super) journal: Journal,
    /// Named texts that only the server understands, except for those that allow or forbid eviction.
    settings: ClusterSettings,
}

impl StoredCatalog {
    /// The users as of the last entry executed.
    pub fn users(&self) -> &UserTable {
        &self.users
    }

    /// Whether the users changed and no checkpoint was begun since.
    pub fn has_new_users(&self) -> bool {
        self.users.unsaved_bytes() > 0
    }

    /// The settings as of the last entry executed.
    pub fn settings(&self) -> &ClusterSettings {
        &self.settings
    }

    /// The last pause, as of the last entry executed. It may be over.
    pub fn pause(&self) -> &Pause {
        &self.pause
    }

    /// The memory of the programs, users and words.
    pub(super) fn memory_bytes(&self) -> usize {
        self.programs.memory_bytes()
            + self.users.memory_bytes()
            + self.vocabulary.bytes()
            + self.journal.bytes()
    }

    /// The memory of their changes since the last freeze.
    pub(super) fn unsaved_bytes(&self) -> usize {
        self.programs.unsaved_bytes() + self.users.unsaved_bytes() + self.vocabulary.unsaved_bytes()
    }
}

impl Dataset {
    /// Whether a pause lasts at the time of the last entry executed.
    #[inline]
    pub fn is_paused(&self) -> bool {
        self.catalog.pause.until_ms > self.now_ms()
    }

    /// Whether a client was told that no key is evicted. The leader may have chosen victims just before.
    pub fn forbids_eviction(&self) -> bool {
        const POLICY: &str = "maxmemory-policy";
        let policy = match self.level() >= ALL_SETTINGS {
            true => self.catalog.settings.get(POLICY),
            false => self.catalog.settings.override_of(POLICY),
        };
        policy.is_some_and(|it| it.value == "noeviction")
    }

    pub(super) fn set_settings(&mut self, settings: ClusterSettings) {
        let is_cache = settings.values.contains_key(CACHE_SETTING);
        self.capacity.declare_cache(is_cache);
        self.changes.set_rules(&settings.change_rules);
        self.catalog.settings = settings;
    }

    /// Counts a change of the catalog, if this is the Root of a sharded cluster.
    pub(super) fn count_catalog_change(&mut self, flushes_scripts: bool) {
        if self.shard.is_sharded() && self.shard.is_root() {
            let shard = Arc::make_mut(&mut self.shard);
            shard.set_catalog(
                shard.catalog() + 1,
                shard.script_flushes() + u64::from(flushes_scripts),
            );
        }
    }

    /// Notes the programs or users that the last counted change has affected.
    pub(super) fn note_catalog_items(&mut self, items: impl IntoIterator<Item = Item>) {
        if !(self.shard.is_sharded() && self.shard.is_root()) {
            return self.forget_catalog_items();
        }
        for item in items {
            self.catalog.journal.push(self.shard.catalog(), item);
        }
    }

    /// Makes the next update of each Region compare all programs and users.
    pub(super) fn forget_catalog_items(&mut self) {
        // Without sharding, a change has no version of its own.
        let version = self.shard.catalog() + u64::from(!self.shard.is_sharded());
        self.catalog.journal.forget(version);
    }
}
