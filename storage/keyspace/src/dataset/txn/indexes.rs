//! Writes that change the definitions of search indexes: see [`crate::dataset::SearchIndex`].

use std::sync::Arc;

use bytes::Bytes;
use storage::proto::shard::WordChange;

use super::Txn;
use crate::dataset::checkpoint::write_set::{Indexes, SearchIndex};

impl Txn<'_> {
    /// Adds an index to the selected database, replacing any of its name.
    pub fn set_index(&mut self, index: Arc<SearchIndex>) {
        self.save_before_index(&index);
        self.change_indexes(|indexes| {
            indexes.all.retain(|it| it.name != index.name);
            let (Ok(at) | Err(at)) = indexes.position(&index.name);
            indexes.all.insert(at, index);
        });
    }

    /// Removes an index of the selected database, with its aliases and synonyms.
    pub fn remove_index(&mut self, name: &[u8]) {
        self.save_catalog();
        self.dataset.remove_words(self.physical, Some(name));
        self.change_indexes(|indexes| {
            indexes.all.retain(|it| it.name != name);
            indexes.aliases.retain(|_, of| of != name);
        });
    }

    /// Lets an alias stand for the index of this name, or removes it.
    pub fn set_alias(&mut self, alias: &[u8], name: Option<Bytes>) {
        self.save_catalog();
        self.dataset.databases.set_alias(self.physical, alias, name);
        self.count_index_change();
    }

    /// Changes a dictionary or a group of synonyms in the selected database. Returns how many words were added or removed.
    pub fn change_words(&mut self, change: WordChange) -> usize {
        self.save_catalog();
        let count = self.dataset.change_words(self.db, change);
        self.dataset.counters.changes += count as u64;
        count
    }

    /// Tells the indexes of all changes of this entry so far. All replicas must do so at the same point, because it writes records.
    pub fn settle_indexes(&mut self) {
        self.write_back_now();
    }

    fn change_indexes(&mut self, change: impl FnOnce(&mut Indexes)) {
        self.dataset.databases.change_indexes(self.physical, change);
        self.count_index_change();
    }

    fn count_index_change(&mut self) {
        self.dataset.count_catalog_change(false);
        self.dataset.counters.changes += 1;
    }
}
