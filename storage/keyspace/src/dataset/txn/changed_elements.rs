//! Applies the changed elements of a move or a change set to a large collection in memory.

use bytes::Bytes;
use storage::Result;
use storage::proto::shard::MovedKey;

use super::Txn;
use super::transfer::{Outline, TransferDestination};
use crate::dataset::format::record::{self, ElementPlace, RecordKey};
use crate::dataset::memory::collection::{LargeValue, with_records};
use crate::dataset::memory::entry::Entry;
use crate::dataset::sharded::export::malformed;
use crate::types::{KeyHasher, RecordChanges, split_key};

impl Txn<'_> {
    /// Changes the collection at `place`. One that has records leaves memory if that is cheaper, or if only some of its changes have come.
    pub(super) fn change_in_memory(
        &mut self,
        to: TransferDestination<'_>,
        place: ElementPlace,
        moved: &MovedKey,
    ) -> Result<()> {
        let TransferDestination { db, at, key } = to;
        let outline = self.put_moved_elements(place, moved)?;
        let database = self.dataset.database_mut(db);
        database.set_expiry(at, key, outline.expire_at_ms);
        // An edit would copy a collection that a read snapshot shares.
        let is_shared = database.find(at, key).and_then(Entry::shared).is_some();
        if !place.has_records() {
            self.apply_elements(to, &outline, moved)?;
        } else if is_shared || self.apply_elements(to, &outline, moved).is_err() {
            let database = self.dataset.database_mut(db);
            if let Some(entry) = database.take(at, key) {
                database.discard(entry);
            }
            self.write_cold(to, &outline);
            return Ok(());
        }
        self.write_back_later(db, at, key, false);
        self.write_back_now();
        Ok(())
    }

    fn apply_elements(
        &mut self,
        TransferDestination { db, at, key }: TransferDestination<'_>,
        Outline { place, meta, .. }: &Outline,
        moved: &MovedKey,
    ) -> Result<()> {
        let hasher = &self.dataset.hasher;
        let database = self.dataset.databases.of_mut(db);
        let applied = database.edit(at, key, |entry, write_set, _| {
            let mut object = entry.take_collected()?;
            let applied = changes_of(moved, &object, hasher, *place).and_then(|changes| {
                with_records(write_set, hasher, *place, |edit| {
                    object.apply(&changes, meta, edit)
                })
            });
            entry.set_collected(*place, object);
            Some(applied)
        });
        applied
            .flatten()
            .ok_or_else(|| malformed("elements without their collection"))?
    }
}

/// The changes that `moved` has for `object`.
fn changes_of(
    moved: &MovedKey,
    object: &LargeValue,
    hasher: &KeyHasher,
    place: ElementPlace,
) -> Result<RecordChanges> {
    let (place, mut changes) = (place.with_records(true), RecordChanges::default());
    for element in moved.elements.iter().filter(|it| !it.is_expiry) {
        let engine_key = Bytes::from([&place.prefix()[..], &element.key].concat());
        let is_cut = RecordKey::of_element(&engine_key).is_some_and(|it| it.is_cut());
        let record = match &element.record {
            // Only its record has the whole name of a long element.
            None if is_cut => object.record(hasher, place, &engine_key)?,
            record => record.clone(),
        };
        let (key, payload) = match record {
            Some(record) => record::decode_element(&engine_key, &record)?,
            None if is_cut => continue,
            None => (element.key.clone(), Bytes::new()),
        };
        let (hash, rest) = split_key(&key)?;
        changes.note(hash, rest, element.record.is_some().then_some(&[&payload]));
    }
    Ok(changes)
}
