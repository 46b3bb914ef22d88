//! The catalog, which entries of every Region need: users, functions, loaded scripts, the definitions of search indexes, synonyms and
//! dictionaries, settings, the pause, and any Redis Cluster copy.
//!
//! It changes only in the Root, which counts the changes. Each other Region has a copy, which a shard command brings up to date.

pub(super) mod primary;
pub(super) mod programs;
pub(super) mod users;
pub(super) mod vocabulary;

use std::sync::Arc;

use super::Dataset;
use crate::proto::shard::Catalog;
use crate::proto::store::{ClusterSettings, Pause};
use crate::{Error, Result};
use programs::Programs;
use users::StoredUsers;

/// This setting exists while the data is a cache, whose keys may be evicted. No directive has this name.
pub const CACHE_SETTING: &str = "cache";

/// A Region's users, programs, settings and pause. They are kept with the data, so snapshots and backups have them.
#[derive(Default)]
pub struct StoredCatalog {
    pub(super) programs: Programs,
    pub(super) vocabulary: vocabulary::Vocabulary,
    pub(super) pause: Pause,
    users: StoredUsers,
    has_new_users: bool,
    /// Named texts that only the server understands, except for those that allow or forbid eviction.
    settings: ClusterSettings,
}

impl StoredCatalog {
    /// The users as of the last entry executed.
    pub fn users(&self) -> &StoredUsers {
        &self.users
    }

    /// Whether the users changed and no checkpoint was begun since.
    pub fn has_new_users(&self) -> bool {
        self.has_new_users
    }

    /// The settings as of the last entry executed.
    pub fn settings(&self) -> &ClusterSettings {
        &self.settings
    }

    /// Whether a client was told that no key is evicted. The leader may have chosen victims just before.
    pub fn forbids_eviction(&self) -> bool {
        self.settings
            .override_of("maxmemory-policy")
            .is_some_and(|it| it.value == "noeviction")
    }

    /// The last pause, as of the last entry executed. It may be over.
    pub fn pause(&self) -> &Pause {
        &self.pause
    }

    pub(super) fn set_users(&mut self, users: StoredUsers) {
        (self.users, self.has_new_users) = (users, true);
    }

    /// The record of the users, if they have changed since the last call.
    pub(super) fn take_new_users(&mut self) -> Option<bytes::Bytes> {
        std::mem::take(&mut self.has_new_users).then(|| self.users.encode())
    }

    /// Loads that record.
    pub(super) fn load_users(&mut self, record: &[u8]) -> Result<()> {
        let users = StoredUsers::decode(record);
        self.users = users.ok_or_else(|| Error::corrupt("users", "no version"))?;
        Ok(())
    }
}

impl Dataset {
    /// Whether a pause lasts at the time of the last entry executed.
    #[inline]
    pub fn is_paused(&self) -> bool {
        self.catalog.pause.until_ms > self.now_ms()
    }

    pub(super) fn set_settings(&mut self, settings: ClusterSettings) {
        let is_cache = settings.values.contains_key(CACHE_SETTING);
        self.capacity.declare_cache(is_cache);
        self.catalog.settings = settings;
    }

    /// The whole catalog. It costs one pointer copy for each script, library and word.
    pub fn whole_catalog(&self) -> Catalog {
        self.catalog_after(0)
    }

    /// The same for Regions that have at least this version. It may leave out the words that they have.
    pub fn catalog_after(&self, version: u64) -> Catalog {
        let (words, replaces_words) = self.words_after(version);
        Catalog {
            base: 0,
            version: self.shard.catalog(),
            level: self.level().0,
            users: self.catalog.users.encode(),
            settings: Some(self.catalog.settings.clone()),
            pause: Some(self.catalog.pause),
            programs: self.catalog.programs.loaded(),
            script_flushes: self.shard.script_flushes(),
            copy: self.shard.map().copy(),
            indexes: self.databases.definitions(),
            words,
            replaces_words,
        }
    }

    /// Reduces the Root's `whole` catalog to the changes that this Region's copy lacks.
    pub fn lacking_of(&self, mut whole: Catalog) -> Catalog {
        whole.base = self.shard.catalog();
        whole.programs = self.catalog.programs.changes_to(whole.programs);
        if whole.users == self.catalog.users.encode() {
            whole.users.clear();
        }
        whole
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

    /// Applies a catalog update. Returns true if the copy then has the update's version, or a later one.
    pub(super) fn adopt_catalog(&mut self, catalog: &Catalog) -> Result<bool> {
        if catalog.base != self.shard.catalog() || catalog.version <= catalog.base {
            return Ok(self.shard.catalog() >= catalog.version);
        }
        if let Some(users) = StoredUsers::decode(&catalog.users) {
            self.catalog.set_users(users);
        }
        self.set_settings(catalog.settings.clone().unwrap_or_default());
        self.catalog.pause = catalog.pause.unwrap_or_default();
        self.databases.adopt_definitions(&catalog.indexes);
        self.adopt_words(catalog);
        if catalog.script_flushes != self.shard.script_flushes() {
            self.catalog.programs.forget_cached();
        }
        for program in &catalog.programs {
            self.catalog.programs.adopt(program).ok_or_else(|| {
                Error::corrupt("catalog", format!("a program named {:?}", program.name))
            })?;
        }
        Arc::make_mut(&mut self.shard).set_catalog(catalog.version, catalog.script_flushes);
        Ok(true)
    }
}
