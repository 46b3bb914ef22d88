//! How another Region's copy of the catalog is brought up to date: the Root takes a snapshot, the Region's replica reduces it to what the
//! Region lacks, and a shard command applies that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use storage::level::{BOUNDED_CATALOG, Level};
use storage::proto::shard::{Catalog, CatalogProgram, IndexDefinition};
use storage::{Error, Result};

use super::journal::Item;
use super::programs::Programs;
use super::users::{StoredUsers, UserTable};
use crate::dataset::Dataset;

/// The Root's catalog at one version. It shares the programs and users with the Root, so their number does not add to its cost.
pub struct CatalogSnapshot {
    /// All but the programs and users.
    rest: Catalog,
    programs: Programs,
    users: UserTable,
    /// The programs and users that have changed after the version `after`. `None` if they are not known.
    changed: Option<BTreeSet<Item>>,
    after: u64,
}

impl CatalogSnapshot {
    /// The version of the catalog.
    pub fn version(&self) -> u64 {
        self.rest.version
    }

    /// The Root's level.
    pub fn level(&self) -> Level {
        Level(self.rest.level)
    }

    fn programs_for(
        &self,
        own: &Programs,
        changed: Option<&BTreeSet<Item>>,
    ) -> Vec<CatalogProgram> {
        let Some(changed) = changed else {
            return own.changes_to(self.programs.loaded());
        };
        let change = |item: &Item| {
            let Item::Program(name) = item else {
                return None;
            };
            let source = self.programs.loaded_source(name);
            (source != own.loaded_source(name)).then(|| CatalogProgram {
                name: Bytes::copy_from_slice(name),
                source: source.cloned(),
            })
        };
        changed.iter().filter_map(change).collect()
    }

    /// `None` if the Region has these users.
    fn users_for(&self, own: &UserTable, changed: Option<&BTreeSet<Item>>) -> Option<StoredUsers> {
        match changed {
            Some(_) if own.version() == self.users.version() => None,
            // Version 0 stands for the users of a node's configuration, so no changes apply to it.
            Some(changed) if self.level() >= BOUNDED_CATALOG && own.version() > 0 => {
                let names = changed.iter().filter_map(|item| match item {
                    Item::User(name) => Some(&**name),
                    Item::Program(_) => None,
                });
                Some(self.users.changes(own.version(), names))
            }
            _ => (!own.is_same_as(&self.users)).then(|| self.users.whole()),
        }
    }
}

/// Definitions by database and name.
fn by_name(all: Vec<IndexDefinition>) -> BTreeMap<(u32, Bytes), IndexDefinition> {
    let named = all.into_iter().map(|it| ((it.db, it.name.clone()), it));
    named.collect()
}

/// The definitions in `wanted` that differ from `own`. A removed one has no arguments.
fn changed_definitions(
    own: Vec<IndexDefinition>,
    mut wanted: Vec<IndexDefinition>,
) -> Vec<IndexDefinition> {
    let mut own = by_name(own);
    wanted.retain(|it| own.remove(&(it.db, it.name.clone())).as_ref() != Some(it));
    wanted.extend(own.into_keys().map(|(db, name)| IndexDefinition {
        db,
        name,
        ..IndexDefinition::default()
    }));
    wanted
}

impl Dataset {
    /// The catalog, for a Region of any version.
    pub fn whole_catalog(&self) -> CatalogSnapshot {
        self.catalog_after(0)
    }

    /// The catalog, for Regions that have at least this version. It may leave out the words that they have.
    pub fn catalog_after(&self, version: u64) -> CatalogSnapshot {
        let (words, replaces_words) = self.words_after(version);
        let rest = Catalog {
            version: self.shard.catalog(),
            level: self.level().0,
            settings: Some(self.catalog.settings.clone()),
            pause: Some(self.catalog.pause),
            script_flushes: self.shard.script_flushes(),
            copy: self.shard.map().copy(),
            indexes: self.databases.definitions(),
            words,
            replaces_words,
            ..Catalog::default()
        };
        CatalogSnapshot {
            rest,
            programs: self.catalog.programs.shared(),
            users: self.catalog.users.clone(),
            changed: self.catalog.journal.after(version),
            after: version,
        }
    }

    /// Reduces the `root`'s catalog to the changes that this Region's copy lacks.
    pub fn lacking_of(&self, root: &CatalogSnapshot) -> Catalog {
        let (own, base) = (&self.catalog, self.shard.catalog());
        let changed = root.changed.as_ref().filter(|_| base >= root.after);
        let users = root.users_for(&own.users, changed);
        let mut lacking = Catalog {
            base,
            programs: root.programs_for(&own.programs, changed),
            users: users.map(|it| it.encode()).unwrap_or_default(),
            ..root.rest.clone()
        };
        if root.level() >= BOUNDED_CATALOG && base > 0 {
            lacking.indexes = changed_definitions(self.databases.definitions(), lacking.indexes);
            lacking.keeps_other_indexes = true;
        }
        lacking
    }

    /// Applies a catalog update. Returns true if the copy then has the update's version, or a later one.
    pub(crate) fn adopt_catalog(&mut self, catalog: &Catalog) -> Result<bool> {
        if catalog.base != self.shard.catalog() || catalog.version <= catalog.base {
            return Ok(self.shard.catalog() >= catalog.version);
        }
        if let Some(users) = StoredUsers::decode(&catalog.users) {
            self.catalog.users.apply(&users);
        }
        self.set_settings(catalog.settings.clone().unwrap_or_default());
        self.catalog.pause = catalog.pause.unwrap_or_default();
        self.adopt_indexes(catalog);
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

    fn adopt_indexes(&mut self, catalog: &Catalog) {
        if !catalog.keeps_other_indexes {
            self.databases.adopt_definitions(&catalog.indexes);
        } else if !catalog.indexes.is_empty() {
            let mut all = by_name(self.databases.definitions());
            all.append(&mut by_name(catalog.indexes.clone()));
            let kept = all.into_values().filter(|it| !it.arguments.is_empty());
            self.databases.adopt_definitions(&Vec::from_iter(kept));
        }
    }
}
