//! Writes the changes that transactions have made on a [private data set](crate::dataset::PrivateDataset).

use bytes::Bytes;

use super::transfer::TransferDestination;
use super::{KeyEvent, Txn};
use crate::Result;
use crate::dataset::catalog::programs::Digest;
use crate::dataset::cold::loading::ChangedElements;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::ElementPlace;
use crate::dataset::watch::Happened;
use crate::dataset::watch::changed::Changed;
use crate::ids::DbIndex;
use crate::proto::shard::MovedKey;

/// All that a run of transactions has changed in a Region.
#[derive(Clone, Debug, Default)]
pub struct ChangeSet {
    /// The changed keys. A large collection that the Region has under the same key comes with only its changed elements.
    pub keys: Vec<MovedKey>,
    pub(crate) events: Vec<KeyEvent>,
    /// The changes for WATCH. `None` if there were too many to list: all keys then count as written.
    pub(crate) watched: Option<Vec<(DbIndex, Position, Happened)>>,
    /// The scripts that were run for the first time.
    pub(crate) scripts: Vec<(Digest, Bytes)>,
    /// The changes that count for `rdb_changes_since_last_save`.
    pub(crate) counted: u64,
}

impl Txn<'_> {
    /// Applies a change set. Its keys must be as they were when its private data set read them.
    pub fn apply_changes(&mut self, changes: &ChangeSet) -> Result<()> {
        self.write_back_now();
        for moved in &changes.keys {
            let to = self.destination(moved)?;
            let entry = self.dataset.database(to.db).find(to.at, to.key);
            match entry
                .and_then(|it| it.collected())
                .filter(|_| moved.goes_on)
            {
                Some((place, _)) => self.change_in_memory(to, place, moved)?,
                None => self.write_moved(to, moved)?,
            }
            self.note_quiet_change(to.db, to.at);
            self.dataset.note_changed(|| Changed::Key(to.key.into()));
            if changes.watched.is_none() {
                let db = self.logical(to.db);
                self.dataset
                    .note_change(self.index, db, to.at, Happened::Written);
            }
        }
        for &(db, at, happened) in changes.watched.iter().flatten() {
            self.dataset.note_change(self.index, db, at, happened);
        }
        for event in &changes.events {
            self.dataset.counters.expired_keys += u64::from(event.kind == "expired");
            self.note_event(event.kind, event.db, &event.key);
            self.name_fields(event.db, event.fields.iter().cloned());
        }
        for (digest, source) in &changes.scripts {
            self.keep_script(*digest, source, false);
        }
        self.dataset.counters.changes += changes.counted;
        Ok(())
    }

    /// Changes a large collection that is in memory. It takes the records as a load does, or else leaves memory.
    fn change_in_memory(
        &mut self,
        to: TransferDestination<'_>,
        place: ElementPlace,
        moved: &MovedKey,
    ) -> Result<()> {
        let outline = self.put_moved_elements(place, moved)?;
        let record_key = self.record_key(to.db, to.at, to.key);
        let database = self.dataset.database_mut(to.db);
        let is_whole = database.update(to.at, to.key, |entry| {
            entry.set_expire(outline.expire_at_ms);
            // A read snapshot may share it.
            let (_, object) = entry.collected_mut()?;
            ChangedElements::of_moved(place, moved)?
                .apply_to(object)
                .ok()?;
            object.finish(&outline.meta).ok()
        });
        if is_whole.flatten().is_some() {
            database.write_back(&record_key, to.key, self.index, false);
        } else {
            if let Some(entry) = database.take(to.at, to.key) {
                database.discard(entry);
            }
            self.write_cold(to, &outline);
        }
        Ok(())
    }
}
