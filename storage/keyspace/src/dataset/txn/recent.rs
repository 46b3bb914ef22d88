//! Writes a collection's record once for all consecutive commands of an entry that change it.

use smallvec::SmallVec;

use super::Txn;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::PhysicalDb;
use crate::dataset::memory::collection::ElementRecords;
use crate::types::Edit;

/// A collection that was changed, and whose own record was not written since.
pub(super) struct Unwritten {
    db: PhysicalDb,
    at: Position,
    key: SmallVec<u8, 32>,
    /// The key did not exist before.
    is_new: bool,
}

impl Txn<'_> {
    /// Defers writing the record of a collection in memory until another collection is changed, or the entry ends. The collection's own
    /// deferred records are written with it. This writes the state at that moment, not at the call. Code that deletes or replaces the key
    /// must handle its records. Code that gives its value to another key must write them first.
    pub(super) fn write_back_later(
        &mut self,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
        is_new: bool,
    ) {
        if self.is_unwritten(db, key) {
            return;
        }
        self.write_back_now();
        self.unwritten = Some(Unwritten {
            db,
            at,
            key: SmallVec::from(key),
            is_new,
        });
    }

    #[inline]
    pub(super) fn is_unwritten(&self, db: PhysicalDb, key: &[u8]) -> bool {
        self.unwritten
            .as_ref()
            .is_some_and(|it| it.db == db && *it.key == *key)
    }

    /// Whether a key of the selected database has changed since the last checkpoint.
    #[inline(never)]
    pub(super) fn is_unsaved(&self, at: Position, key: &[u8]) -> bool {
        let db = self.physical;
        self.is_unwritten(db, key) || self.dataset.is_pending(db, &self.record_key(db, at, key))
    }

    /// Writes the record that [`Self::write_back_later`] deferred, and the collection's own deferred records, if the key still exists.
    pub(super) fn write_back_now(&mut self) {
        let Some(Unwritten {
            db,
            at,
            key,
            is_new,
        }) = self.unwritten.take()
        else {
            return;
        };
        let (now_ms, index, level) = (self.now_ms, self.index, self.level());
        let record_key = self.record_key(db, at, &key);
        let (dataset, limits) = (&mut *self.dataset, &self.limits);
        let (hasher, work) = (&dataset.hasher, &dataset.work);
        let database = dataset.databases.of_mut(db);
        let (omits, mut needs_records) = (database.omits(at), false);
        let there = database.edit(at, &key, |entry, write_set, dead| {
            let Some((place, object)) = entry.collected_mut() else {
                return;
            };
            let mut records = ElementRecords {
                write_set,
                dead,
                hasher,
                incarnations: &mut self.incarnations,
                db,
                slot: at.slot,
                place: Some(place),
                omits: false,
            };
            object.write_unwritten(&mut Edit::new(limits, hasher, now_ms, &mut records));
            work.note_size(at.slot, object);
            needs_records = !(place.has_records() || (omits && object.is_ordinary()));
        });
        if needs_records {
            dataset.record_elements(db, at, &key);
        }
        if there.is_some() {
            let database = dataset.databases.of_mut(db);
            database.write_back(&record_key, &key, (index, level), is_new);
        }
    }
}
