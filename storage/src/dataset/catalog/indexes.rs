//! The definitions of search indexes, and the limits on their memory. See [`SearchIndex`].
//!
//! A definition belongs to its physical database, so SWAPDB takes it along, and a flush drops it. In a sharded cluster it is part of the
//! catalog instead: a Region's flush only empties the index.

use std::sync::Arc;

use bytes::Bytes;

use crate::dataset::Dataset;
use crate::dataset::checkpoint::write_set::{Indexes, SearchIndex};
use crate::dataset::format::record::PhysicalDb;
use crate::dataset::memory::database::Garbage;
use crate::ids::{ALL_DB_COUNT, DB_COUNT, DbIndex};
use crate::proto::shard::IndexDefinition;

/// A cache with `maxdisk` evicts the keys of indexes that take more than this many 32nds of `maxmemory`.
const EVICTED_ABOVE: u64 = 14;
/// Above this many, the excess is more than the usual lag of the leaders explains.
const FAR_ABOVE: u64 = 15;

/// Whether the indexes of a node may grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IndexRoom {
    /// They may.
    Free,
    /// They take half of `maxmemory`, so writes that would make them grow are refused.
    Scarce,
    /// They have grown further, and take no more keys.
    None,
}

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

    /// A number of a database that SWAPDB takes along with its keys and indexes.
    pub fn lasting_number(&self, db: DbIndex) -> u8 {
        self.physical(db).0
    }

    /// Whether any database has a search index.
    #[inline]
    pub fn has_indexes(&self) -> bool {
        self.has_indexes
    }

    /// The memory of the search indexes.
    pub fn index_bytes(&self) -> u64 {
        match self.has_indexes {
            true => self
                .databases
                .iter()
                .map(|it| it.write_set.indexes.bytes())
                .sum(),
            false => 0,
        }
    }

    /// Indexes cannot be dropped from memory as keys can. In a cache, eviction keeps them small.
    pub fn index_room(&self) -> IndexRoom {
        let (bytes, limit) = (
            self.index_bytes() + self.memory.indexes.others(),
            self.maxmemory_bytes,
        );
        match self.is_memory_cache() {
            _ if limit == 0 => IndexRoom::Free,
            true if bytes > limit => IndexRoom::None,
            false if bytes > limit / 8 * 5 => IndexRoom::None,
            false if bytes > limit / 2 => IndexRoom::Scarce,
            _ => IndexRoom::Free,
        }
    }

    /// Whether keys are evicted to free their share of the indexes. In a cache in memory, that share simply counts as data.
    pub fn evicts_for_indexes(&self) -> bool {
        self.has_indexes
            && self.maxdisk() > 0
            && self.maxmemory_bytes > 0
            && self.has_evictable_keys()
    }

    /// This Region's part of the memory that eviction has to free in the node's indexes.
    pub fn index_bytes_to_evict(&self) -> u64 {
        self.part_of_indexes_above(EVICTED_ABOVE)
    }

    /// What a follower asks its leader to free. Their nodes may have different Regions.
    pub fn index_bytes_to_ask_for(&self) -> u64 {
        self.part_of_indexes_above(FAR_ABOVE)
            .min(self.maxmemory_bytes / 64)
    }

    fn part_of_indexes_above(&self, parts_of_32: u64) -> u64 {
        if !self.evicts_for_indexes() {
            return 0;
        }
        let own = self.index_bytes();
        let all = own + self.memory.indexes.others();
        let over = all.saturating_sub(self.maxmemory_bytes / 32 * parts_of_32);
        (u128::from(over) * u128::from(own)).div_ceil(all.max(1).into()) as u64
    }

    /// Changes the indexes of a database, and frees the old ones on another thread.
    pub(crate) fn change_indexes(&mut self, db: PhysicalDb, change: impl FnOnce(&mut Indexes)) {
        let indexes = &mut self.database_mut(db).write_set.indexes;
        let before = indexes.clone();
        change(indexes);
        if before.all.is_empty() && indexes.all.is_empty() {
            return;
        }
        self.garbage.push(Garbage::of_indexes(before));
        self.has_indexes = self
            .databases
            .iter()
            .any(|it| !it.write_set.indexes.all.is_empty());
        self.has_new_indexes = true;
    }

    /// The definitions of a database, which have the number `number`.
    fn definitions_in(&self, db: PhysicalDb, number: u8) -> impl Iterator<Item = IndexDefinition> {
        let indexes = &self.database(db).write_set.indexes;
        indexes.all.iter().map(move |index| IndexDefinition {
            db: number.into(),
            name: index.name.clone(),
            arguments: index.arguments.clone(),
            prefixes: index.prefixes.clone(),
            aliases: indexes
                .aliases
                .iter()
                .filter(|(_, of)| **of == index.name)
                .map(|(alias, _)| alias.clone())
                .collect(),
        })
    }

    /// All definitions, by physical database.
    pub(crate) fn stored_definitions(&self) -> Vec<IndexDefinition> {
        (0..ALL_DB_COUNT)
            .flat_map(|number| self.definitions_in(PhysicalDb(number), number))
            .collect()
    }

    /// Loads what [`Self::stored_definitions`] has returned.
    pub(crate) fn load_definitions(&mut self, definitions: &[IndexDefinition]) {
        (0..ALL_DB_COUNT)
            .for_each(|number| self.set_definitions(PhysicalDb(number), number, definitions));
        self.garbage.clear();
    }

    /// The definitions that clients see, by logical database.
    pub fn definitions(&self) -> Vec<IndexDefinition> {
        (0..DB_COUNT)
            .flat_map(|number| self.definitions_in(self.physical(DbIndex(number)), number))
            .collect()
    }

    /// Takes over the [`Self::definitions`] of the Root.
    pub(super) fn adopt_definitions(&mut self, definitions: &[IndexDefinition]) {
        (0..DB_COUNT).for_each(|number| {
            self.set_definitions(self.physical(DbIndex(number)), number, definitions)
        });
    }

    /// Gives a database the definitions that have this number. An index that stays the same keeps its contents.
    fn set_definitions(&mut self, db: PhysicalDb, number: u8, definitions: &[IndexDefinition]) {
        let own = || definitions.iter().filter(|it| it.db == u32::from(number));
        self.change_indexes(db, |indexes| {
            let index = |it: &IndexDefinition| {
                let same = indexes
                    .named(&it.name)
                    .filter(|known| known.arguments == it.arguments);
                same.cloned().unwrap_or_else(|| {
                    SearchIndex::new(it.name.clone(), it.arguments.clone(), it.prefixes.clone())
                })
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
