//! The catalog, which entries of every Region need: users, functions, loaded scripts, the definitions of search indexes, settings, the
//! pause, and any Redis Cluster copy.
//!
//! It changes only in the Root, which counts the changes. Each other Region has a copy, which a shard command brings up to date.

pub(super) mod indexes;
pub(super) mod pause;
pub(super) mod primary;
pub(super) mod programs;
pub(super) mod settings;
pub(super) mod users;

use std::sync::Arc;

use super::Dataset;
use crate::proto::shard::Catalog;
use crate::{Error, Result};
use users::StoredUsers;

impl Dataset {
    /// The whole catalog. It costs one pointer copy for each script or library.
    pub fn catalog(&self) -> Catalog {
        Catalog {
            base: 0,
            version: self.shard.catalog(),
            level: self.level().0,
            users: self.users.encode(),
            settings: Some(self.settings.clone()),
            pause: Some(self.pause),
            programs: self.programs.loaded(),
            script_flushes: self.shard.script_flushes(),
            copy: self.shard.map().copy(),
            indexes: self.definitions(),
        }
    }

    /// Reduces the Root's `whole` catalog to the changes that this Region's copy lacks.
    pub fn lacking_of(&self, mut whole: Catalog) -> Catalog {
        whole.base = self.shard.catalog();
        whole.programs = self.programs.changes_to(whole.programs);
        if whole.users == self.users.encode() {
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
            (self.users, self.has_new_users) = (users, true);
        }
        self.set_settings(catalog.settings.clone().unwrap_or_default());
        self.pause = catalog.pause.unwrap_or_default();
        self.adopt_definitions(&catalog.indexes);
        if catalog.script_flushes != self.shard.script_flushes() {
            self.programs.forget_cached();
        }
        for program in &catalog.programs {
            self.programs.adopt(program).ok_or_else(|| {
                Error::corrupt("catalog", format!("a program named {:?}", program.name))
            })?;
        }
        Arc::make_mut(&mut self.shard).set_catalog(catalog.version, catalog.script_flushes);
        Ok(true)
    }
}
