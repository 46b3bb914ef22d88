//! The writes that change the catalog.

use std::sync::Arc;

use bytes::Bytes;
use storage::proto::command::SettingChange;
use storage::proto::store::{ClusterSetting, Pause};

use super::Txn;
use crate::dataset::catalog::journal::Item;
use crate::dataset::catalog::programs::{Digest, Program, library_name, script_name};
use crate::dataset::catalog::users::StoredUsers;

impl Txn<'_> {
    /// Begins a pause of writes, or of `all` commands. Of two pauses, the later end and the stricter mode count.
    pub fn begin_pause(&mut self, length_ms: u64, all: bool) {
        let before = self.dataset.catalog.pause;
        // The entry's time is rounded down, and a pause must not be shorter than requested.
        let until_ms = self.now_ms.saturating_add(length_ms).saturating_add(1);
        self.dataset.count_catalog_change(false);
        self.dataset.catalog.pause = Pause {
            version: before.version + 1,
            all: all || (before.all && self.dataset.is_paused()),
            since_ms: self.now_ms,
            until_ms: until_ms.max(before.until_ms),
        };
    }

    /// Ends the pause. This counts as a change of the catalog even if no pause is active.
    pub fn end_pause(&mut self) {
        self.dataset.count_catalog_change(false);
        self.dataset.catalog.pause = Pause {
            version: self.dataset.catalog.pause.version + 1,
            ..Pause::default()
        };
    }

    /// Makes all changes as one new version. A value counts as changed even if it was the same before.
    pub fn change_settings(&mut self, changes: &[SettingChange]) {
        let mut settings = self.dataset.catalog.settings().clone();
        settings.version += 1;
        let version = settings.version;
        for SettingChange { name, value } in changes.iter().cloned() {
            match value {
                Some(value) => settings
                    .values
                    .insert(name, ClusterSetting { value, version }),
                None => settings.values.remove(&name),
            };
        }
        self.dataset.set_settings(settings);
        self.dataset.count_catalog_change(false);
    }

    /// Stores a script. A script that was only run goes into a cache that evicts the oldest. A loaded one (`for_good`) stays.
    pub fn keep_script(&mut self, digest: Digest, source: &[u8], for_good: bool) -> Arc<Program> {
        if for_good && !self.dataset.catalog.programs.is_loaded(&digest) {
            self.count_program_change(script_name(&digest));
        }
        let programs = &mut self.dataset.catalog.programs;
        programs.keep_script(digest, source, for_good)
    }

    /// Applies the `table` of a [`StoredUsers`] if the users still have `version`. False if another change came first.
    pub fn replace_users(&mut self, version: u64, table: &Bytes) -> bool {
        if self.dataset.catalog.users().version() != version {
            return false;
        }
        let (version, table) = (version + 1, table.clone());
        let users = &mut self.dataset.catalog.users;
        let changed = users.apply(&StoredUsers { version, table });
        self.dataset.count_catalog_change(false);
        self.dataset
            .note_catalog_items(changed.into_iter().map(Item::User));
        true
    }

    /// Forgets all scripts.
    pub fn forget_scripts(&mut self) {
        self.save_catalog();
        self.dataset.catalog.programs.forget_scripts();
        self.dataset.count_catalog_change(true);
        self.dataset.forget_catalog_items();
    }

    /// Stores a library of functions, replacing any of this name.
    pub fn set_library(&mut self, name: &[u8], source: &[u8]) -> Arc<Program> {
        self.count_program_change(library_name(name));
        self.dataset.catalog.programs.set_library(name, source)
    }

    /// Forgets a library; true if there was one.
    pub fn remove_library(&mut self, name: &[u8]) -> bool {
        self.count_program_change(library_name(name));
        self.dataset.catalog.programs.remove_library(name)
    }

    fn count_program_change(&mut self, record: Vec<u8>) {
        self.save_catalog();
        self.dataset.count_catalog_change(false);
        self.dataset
            .note_catalog_items([Item::Program(record.into())]);
    }
}
