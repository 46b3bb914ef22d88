//! The definitions of search indexes. See [`SearchIndex`].
//!
//! A definition belongs to its physical database, so SWAPDB takes it along, and a flush drops it. In a sharded cluster it is part of the
//! catalog instead: the Root's flush drops it, and that of another Region only empties the index.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use storage::ids::{ALL_DB_COUNT, DB_COUNT, DbIndex, LogIndex};
use storage::proto::shard::IndexDefinition;

use super::Databases;
use crate::dataset::Dataset;
use crate::dataset::checkpoint::write_set::{Indexes, SearchIndex};
use crate::dataset::format::record::PhysicalDb;
use crate::dataset::memory::database::{Database, Garbage};

impl Dataset {
    /// The search indexes of a database.
    pub fn indexes(&self, db: DbIndex) -> &Indexes {
        &self.database(self.physical(db)).write_set.indexes
    }

    /// The search indexes of all databases that clients see.
    pub fn all_indexes(&self) -> impl Iterator<Item = (DbIndex, &Arc<SearchIndex>)> {
        (0..DB_COUNT)
            .map(DbIndex)
            .flat_map(|db| self.indexes(db).all().iter().map(move |index| (db, index)))
    }

    /// Whether any database has a search index.
    #[inline]
    pub fn has_indexes(&self) -> bool {
        self.databases.most_fields > 0
    }

    /// Whether a database has a search index or a dictionary.
    pub fn has_definitions(&self, db: DbIndex) -> bool {
        !self.indexes(db).all().is_empty() || self.word_bytes(db) > 0
    }
}

impl Databases {
    /// A number of a database that SWAPDB takes along with its keys and indexes.
    pub fn lasting_number(&self, db: DbIndex) -> u8 {
        self.physical(db).0
    }

    /// At least the number of fields in all indexes. 0 without an index.
    #[inline]
    pub fn most_fields(&self) -> usize {
        self.most_fields
    }

    /// The memory of the search indexes.
    pub fn index_bytes(&self) -> u64 {
        match self.most_fields > 0 {
            true => self.write_sets().map(|it| it.indexes.bytes()).sum(),
            false => 0,
        }
    }

    /// The memory of all definitions and aliases.
    pub(crate) fn definition_bytes(&self) -> usize {
        match self.most_fields > 0 {
            true => self.definition_bytes.iter().sum(),
            false => 0,
        }
    }

    /// The memory of the definitions and aliases of one database. It is the same on all replicas.
    pub fn definition_bytes_of(&self, db: DbIndex) -> usize {
        let bytes = self.definition_bytes.get(usize::from(self.physical(db).0));
        bytes.copied().unwrap_or(0)
    }

    /// Whether a definition or an alias has changed since the last freeze.
    pub fn has_new_definitions(&self) -> bool {
        self.has_new_indexes
    }

    /// Points an alias at the index of this name, or removes it.
    pub(crate) fn set_alias(&mut self, db: PhysicalDb, alias: &[u8], name: Option<Bytes>) {
        let (aliases, exists) = (
            &mut self.of_mut(db).write_set.indexes.aliases,
            name.is_some(),
        );
        let old = match name {
            Some(name) => aliases.insert(Bytes::copy_from_slice(alias), name),
            None => aliases.remove(alias),
        };
        if let Some(bytes) = self.definition_bytes.get_mut(usize::from(db.0)) {
            *bytes += usize::from(exists) * Indexes::alias_bytes(alias);
            *bytes -= usize::from(old.is_some()) * Indexes::alias_bytes(alias);
        }
        self.has_new_indexes = true;
    }

    /// Changes the indexes of a database, and frees the old ones on another thread.
    pub(crate) fn change_indexes(&mut self, db: PhysicalDb, change: impl FnOnce(&mut Indexes)) {
        let indexes = &mut self.of_mut(db).write_set.indexes;
        let before = indexes.clone();
        change(indexes);
        if before.all.is_empty() && indexes.all.is_empty() {
            return;
        }
        let after = indexes.definition_bytes();
        if let Some(bytes) = self.definition_bytes.get_mut(usize::from(db.0)) {
            *bytes = after;
        }
        self.garbage.push(Garbage::of_indexes(before));
        // A field takes two arguments or more.
        let all = self.write_sets().flat_map(|it| &it.indexes.all);
        let most_fields = all.map(|it| (it.arguments.len() / 2).max(1)).sum();
        (self.most_fields, self.has_new_indexes) = (most_fields, true);
    }

    /// Takes the indexes of a database, and returns their definitions.
    pub(crate) fn take_indexes(&mut self, db: PhysicalDb) -> Indexes {
        let mut taken = Indexes::default();
        self.change_indexes(db, |it| taken = std::mem::take(it).emptied());
        taken
    }

    /// Like [`Self::flush`], but keeps the definitions of the database's indexes.
    pub(crate) fn flush_keys(&mut self, db: PhysicalDb, index: LogIndex) {
        let kept = self.take_indexes(db);
        self.flush(db, index);
        self.change_indexes(db, |it| *it = kept);
    }

    /// Like [`Self::flush_keys`], but returns the database as it was, without its indexes.
    pub(crate) fn set_keys_aside(&mut self, db: PhysicalDb, index: LogIndex) -> Database {
        let kept = self.take_indexes(db);
        let former = self.of_mut(db).set_aside(index);
        self.change_indexes(db, |it| *it = kept);
        former
    }

    /// Undoes [`Self::set_keys_aside`]. The database has no indexes afterwards.
    pub(crate) fn put_keys_back(&mut self, db: PhysicalDb, former: Database) {
        self.take_indexes(db);
        let newer = std::mem::replace(self.of_mut(db), former);
        self.discard(newer);
    }

    /// The definitions of a database, which have the number `number`.
    fn definitions_in(&self, db: PhysicalDb, number: u8) -> impl Iterator<Item = IndexDefinition> {
        let indexes = &self.of(db).write_set.indexes;
        let mut aliases = BTreeMap::<&Bytes, Vec<Bytes>>::new();
        for (alias, index) in &indexes.aliases {
            aliases.entry(index).or_default().push(alias.clone());
        }
        indexes.all.iter().map(move |index| IndexDefinition {
            db: number.into(),
            name: index.name.clone(),
            arguments: index.arguments.clone(),
            prefixes: index.prefixes.clone(),
            aliases: aliases.remove(&index.name).unwrap_or_default(),
        })
    }

    /// All definitions, by physical database, if they have changed since the last call.
    pub(crate) fn take_new_definitions(&mut self) -> Option<Vec<IndexDefinition>> {
        let are_new = std::mem::take(&mut self.has_new_indexes);
        let of = |number| self.definitions_in(PhysicalDb(number), number);
        are_new.then(|| (0..ALL_DB_COUNT).flat_map(of).collect())
    }

    /// Loads what [`Self::take_new_definitions`] has returned.
    pub(crate) fn load_definitions(&mut self, definitions: &[IndexDefinition]) {
        (0..ALL_DB_COUNT)
            .for_each(|number| self.set_definitions(PhysicalDb(number), number, definitions));
        self.garbage.clear();
        self.has_new_indexes = false;
    }

    /// The definitions that clients see, by logical database.
    pub fn definitions(&self) -> Vec<IndexDefinition> {
        (0..DB_COUNT)
            .flat_map(|number| self.definitions_in(self.physical(DbIndex(number)), number))
            .collect()
    }

    /// Takes over the [`Self::definitions`] of the Root.
    pub(crate) fn adopt_definitions(&mut self, definitions: &[IndexDefinition]) {
        (0..DB_COUNT).for_each(|number| {
            self.set_definitions(self.physical(DbIndex(number)), number, definitions)
        });
    }

    /// Gives a database the definitions that have this number. An index that stays the same, or gets more arguments, keeps its contents.
    fn set_definitions(&mut self, db: PhysicalDb, number: u8, definitions: &[IndexDefinition]) {
        let own = || definitions.iter().filter(|it| it.db == u32::from(number));
        self.change_indexes(db, |indexes| {
            let index = |it: &IndexDefinition| match indexes
                .named(&it.name)
                .filter(|known| known.prefixes == it.prefixes)
            {
                Some(known) if it.arguments == known.arguments => Arc::clone(known),
                Some(known) if it.arguments.starts_with(&known.arguments) => {
                    known.altered(it.arguments.clone())
                }
                _ => SearchIndex::new(it.name.clone(), it.arguments.clone(), it.prefixes.clone()),
            };
            let aliases = |it: &IndexDefinition| -> Vec<(Bytes, Bytes)> {
                it.aliases
                    .iter()
                    .map(|alias| (alias.clone(), it.name.clone()))
                    .collect()
            };
            *indexes = Indexes {
                all: own().map(index).collect(),
                aliases: own().flat_map(aliases).collect(),
            };
        });
    }
}
