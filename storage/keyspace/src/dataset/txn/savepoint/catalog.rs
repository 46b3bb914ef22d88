//! The part of a [savepoint](super) that belongs to no key: search definitions, words, scripts, functions, and the numbers
//! of the databases. Few scripts and transactions change these, so they are saved only at the first such change.

use std::sync::Arc;

use storage::ids::ALL_DB_COUNT;

use crate::dataset::Txn;
use crate::dataset::catalog::programs::Programs;
use crate::dataset::checkpoint::uploads::Uploads;
use crate::dataset::checkpoint::write_set::{Indexes, SearchIndex};
use crate::dataset::format::record::PhysicalDb;

/// It shares the contents of indexes and the programs with the data set. The vocabulary notes its own changes.
pub(super) struct SavedCatalog {
    mapping: [PhysicalDb; ALL_DB_COUNT as usize],
    /// By physical database.
    indexes: Vec<Indexes>,
    programs: Programs,
    /// A flush ends them.
    uploads: Uploads,
}

impl Txn<'_> {
    /// Extends the savepoint, if there is one, to the catalog.
    pub(in crate::dataset::txn) fn save_catalog(&mut self) {
        let Some(savepoint) = self.savepoint.as_mut().filter(|it| it.catalog.is_none()) else {
            return;
        };
        let dataset = &mut *self.dataset;
        dataset.catalog.vocabulary.set_savepoint();
        let write_sets = dataset.databases.write_sets();
        savepoint.catalog = Some(Box::new(SavedCatalog {
            mapping: dataset.databases.mapping,
            indexes: write_sets.map(|it| it.indexes.clone()).collect(),
            programs: dataset.catalog.programs.shared(),
            uploads: dataset.uploads.clone(),
        }));
    }

    /// Like [`Self::save_catalog`], before `index` is set. An altered index may add fields to its contents, so a rollback builds them anew.
    pub(in crate::dataset::txn) fn save_before_index(&mut self, index: &Arc<SearchIndex>) {
        self.save_catalog();
        let saved = self.savepoint.as_mut().and_then(|it| it.catalog.as_mut());
        let indexes = saved.and_then(|it| it.indexes.get_mut(usize::from(self.physical.0)));
        for former in indexes.into_iter().flat_map(|it| &mut it.all) {
            if former.shares_contents(index) {
                *former = former.emptied();
            }
        }
    }

    /// Returns to the saved catalog. Call it before keys are restored, so that the indexes are told of those.
    pub(super) fn restore_catalog(&mut self, saved: SavedCatalog) {
        let dataset = &mut *self.dataset;
        dataset.databases.mapping = saved.mapping;
        for (db, indexes) in (0..).map(PhysicalDb).zip(saved.indexes) {
            dataset.databases.change_indexes(db, |it| *it = indexes);
        }
        dataset.catalog.programs.restore(saved.programs);
        dataset.catalog.vocabulary.roll_back();
        dataset.uploads = saved.uploads;
        // The Root's lists of recent changes still have the undone ones, so the other Regions must compare everything.
        dataset.count_catalog_change(false);
        dataset.forget_catalog_items();
        let version = dataset.shard.catalog();
        dataset.catalog.vocabulary.forget_recent(version);
        self.select(self.db);
    }
}
