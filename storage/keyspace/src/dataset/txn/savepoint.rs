//! Undoes the writes of a script or transaction.
//!
//! Memory is a cache of the records. So a rollback deletes the changed keys, and writes their former records again. A large collection
//! is cold afterwards. Loads, moves and search indexes see these writes like any others. Three things are saved in other ways:
//!
//! - With `memory-only`, a value that has no records is [kept](crate::dataset::memory::kept), and is put back.
//! - A flushed database is set aside as a whole.
//! - The catalog has [its own part](catalog).
//!
//! WATCH learns of changes only when they are kept. Tracking clients get their invalidations in any case, which is harmless.

mod catalog;

use std::collections::BTreeMap;

use bytes::Bytes;
use smallvec::SmallVec;
use storage::ids::LogIndex;
use storage::level::UNDONE_AT_LIMITS;
use storage::{Error, Result};

use self::catalog::SavedCatalog;
use super::Txn;
use super::capture::CaptureMark;
use super::transfer::{Outline, TransferDestination};
use crate::dataset::checkpoint::copies::PendingCopies;
use crate::dataset::checkpoint::write_set::{Former, LastWrite, UndoLog};
use crate::dataset::format::record::{PhysicalDb, RecordKey, Stored};
use crate::dataset::memory::database::Database;
use crate::dataset::memory::entry::{Entry, Flat};
use crate::dataset::memory::kept::KeptValue;

/// The state to return to, besides that in the undo logs of the write sets.
pub(super) struct Savepoint {
    /// The databases that were selected or flushed since.
    databases: SmallVec<SavedDatabase, 1>,
    catalog: Option<Box<SavedCatalog>>,
    captured: CaptureMark,
    changes: u64,
    expired_keys: u64,
}

struct SavedDatabase {
    db: PhysicalDb,
    /// `None` if there were none, as is usual.
    copies: Option<Box<PendingCopies>>,
    /// The database before its first flush, with its undo log. A rollback drops all later writes at once, so they need no log.
    flushed: Option<Box<Database>>,
}

impl Txn<'_> {
    /// Makes the next writes undoable, until [`Self::release_savepoint`] or [`Self::roll_back`]. One of them must follow in this entry.
    pub fn set_savepoint(&mut self) {
        self.write_back_now();
        self.savepoint = Some(Savepoint {
            databases: SmallVec::new(),
            catalog: None,
            captured: self.captured.mark(),
            changes: self.dataset.counters.changes,
            expired_keys: self.dataset.counters.expired_keys,
        });
        if self.level() >= UNDONE_AT_LIMITS {
            self.dataset.watches.defer();
        }
        self.save_database();
    }

    /// Whether a savepoint is set.
    #[inline]
    pub fn has_savepoint(&self) -> bool {
        self.savepoint.is_some()
    }

    /// Extends the savepoint, if there is one, to the selected database.
    #[inline]
    pub(super) fn save_database(&mut self) {
        self.save_physical(self.physical);
    }

    #[inline]
    fn save_physical(&mut self, db: PhysicalDb) {
        if let Some(savepoint) = &mut self.savepoint
            && savepoint.databases.iter().all(|it| it.db != db)
        {
            let database = self.dataset.database_mut(db);
            database.blessed.set_savepoint();
            let set = &mut database.write_set;
            set.undo.is_on = true;
            savepoint.databases.push(SavedDatabase {
                db,
                copies: (!set.copies.is_empty()).then(|| Box::new(set.copies.clone())),
                flushed: None,
            });
        }
    }

    /// Deletes all keys of a database, in a way that a savepoint can undo.
    pub(super) fn flush_keys(&mut self, db: PhysicalDb, index: LogIndex) {
        if self.has_savepoint() {
            // A key is noted in the undo log only when its record is written.
            self.write_back_now();
            self.save_physical(db);
        }
        let mut saved = self.savepoint.iter_mut().flat_map(|it| &mut it.databases);
        let databases = &mut self.dataset.databases;
        match saved.find(|it| it.db == db && it.flushed.is_none()) {
            Some(saved) => saved.flushed = Some(Box::new(databases.set_keys_aside(db, index))),
            None => databases.flush_keys(db, index),
        }
    }

    /// Keeps the writes since the savepoint.
    pub fn release_savepoint(&mut self) {
        let Some(savepoint) = self.savepoint.take() else {
            return;
        };
        for saved in savepoint.databases {
            let database = self.dataset.database_mut(saved.db);
            database.write_set.undo.end();
            database.kept.clear();
            database.blessed.release_savepoint();
            if let Some(flushed) = saved.flushed {
                self.dataset.databases.discard(*flushed);
            }
        }
        if savepoint.catalog.is_some() {
            self.dataset.catalog.vocabulary.release_savepoint();
        }
        self.dataset.watches.commit_deferred(self.index);
    }

    /// Undoes the writes since the savepoint. The caller drops their events and their effects.
    pub fn roll_back(&mut self) -> Result<()> {
        self.write_back_now();
        self.unfocus();
        let Some(mut savepoint) = self.savepoint.take() else {
            return Ok(());
        };
        for saved in &mut savepoint.databases {
            if let Some(flushed) = saved.flushed.take() {
                self.dataset.databases.put_keys_back(saved.db, *flushed);
            }
        }
        if let Some(catalog) = savepoint.catalog {
            self.restore_catalog(*catalog);
        }
        for saved in savepoint.databases {
            self.roll_back_in(saved.db, *saved.copies.unwrap_or_default())?;
            self.dataset.database_mut(saved.db).blessed.roll_back();
        }
        self.dataset.watches.drop_deferred();
        // The expired keys that were removed are back.
        self.take_side_effects();
        self.captured.roll_back(savepoint.captured);
        self.dataset.counters.changes = savepoint.changes;
        self.dataset.counters.expired_keys = savepoint.expired_keys;
        Ok(())
    }

    fn roll_back_in(&mut self, db: PhysicalDb, copies: PendingCopies) -> Result<()> {
        let log = std::mem::take(&mut self.dataset.database_mut(db).write_set.undo);
        let kept = self.dataset.database_mut(db).take_kept();
        // The large collections that are back. Any other changed element is of a collection that is gone.
        let mut restored = BTreeMap::new();
        for (key, former) in log.changed(false) {
            let at = self.position(key);
            let to = TransferDestination { db, at, key };
            let stored = self.former_record(to, former, &log)?;
            self.erase_unseen(db, at, key)?;
            match stored {
                None => {}
                Some(stored) if stored.encoding.is_flat() => self.write_new_flat(
                    to,
                    Flat {
                        value: &stored.payload,
                        kind: stored.kind,
                        encoding: stored.encoding,
                        expire_at_ms: stored.expire_at_ms,
                    },
                ),
                Some(stored) => {
                    let outline @ Outline { place, kind, .. } =
                        &Outline::of_record(&stored, db, at.slot)?;
                    self.count_new(to, outline.expire_at_ms);
                    self.write_cold(to, outline);
                    restored.extend(
                        [*place, place.expiries()].map(|it| (it.prefix(), (*place, *kind))),
                    );
                }
            }
        }
        self.restore_omitted(db, kept)?;
        let database = self.dataset.database_mut(db);
        database
            .dead
            .retain(|it| !restored.contains_key(&it.prefix()));
        database.write_set.copies = copies;
        for (engine_key, former) in log.changed(true) {
            let key = RecordKey::of_element(engine_key).ok_or_else(|| lost(engine_key))?;
            let Some(&(place, kind)) = key.elements_prefix().and_then(|it| restored.get(it)) else {
                continue;
            };
            let record = match former {
                Former::Unwritten => self
                    .dataset
                    .layers(db)
                    .of_collection(place)
                    .older()
                    .get(&key)?,
                Former::Record(record) => Some(record),
                Former::Deleted | Former::Marked => None,
            };
            self.put_element_record(place, kind, &key, record.as_deref(), true)?;
        }
        Ok(())
    }

    /// Puts back the values that had no records. Their keys are deleted already.
    fn restore_omitted(&mut self, db: PhysicalDb, kept: Vec<KeptValue>) -> Result<()> {
        // A collection that is still shared would have to be copied.
        let discarded = &mut self.dataset.database_mut(db).discarded;
        discarded.retain(|it| it.shared().is_none());
        for value in kept {
            let &(at, ref key) = &value.key.clone();
            let mut entry = value.into_entry(&self.dataset.hasher)?;
            let to = TransferDestination { db, at, key };
            if let Some((_, object)) = entry.collected() {
                // Its old incarnation may have got records meanwhile, which a cleanup will delete.
                let place = self.write_now(object, to);
                entry.set_place(place);
            }
            self.insert(to, entry);
        }
        Ok(())
    }

    /// The record that a key had at the savepoint. `None` if it did not exist.
    fn former_record(
        &self,
        TransferDestination { db, at, key }: TransferDestination<'_>,
        former: Former<Bytes>,
        log: &UndoLog,
    ) -> Result<Option<Stored>> {
        let (record_key, older) = (
            self.record_key(db, at, key),
            self.dataset.layers(db).older(),
        );
        let is_marked_in_checkpoint = || {
            let frozen = self.dataset.frozen.as_ref();
            frozen.is_some_and(|it| {
                it.index >= self.dataset.database(db).flushed_at
                    && it.pending(db, &record_key) == Some(LastWrite::Put)
            }) && older.waiting(&record_key) == Some(None)
        };
        let record = match former {
            Former::Deleted => return Ok(None),
            Former::Record(record) => record,
            Former::Unwritten if !is_marked_in_checkpoint() => {
                return self.dataset.read_any_record(older, db, &record_key);
            }
            Former::Unwritten | Former::Marked => {
                let present = self.dataset.database(db).find(at, key);
                log.large_record(key, present.map_or(&[], Entry::bytes))
                    .ok_or_else(|| lost(key))?
            }
        };
        Stored::decode(&record).map(Some)
    }
}

fn lost(key: &[u8]) -> Error {
    Error::corrupt("undo log", format!("{} was not saved", key.escape_ascii()))
}
