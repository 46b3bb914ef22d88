//! Changes of keys that are only on disk, without bringing them into memory.

use storage::Result;
use storage::random;

use super::Txn;
use super::fields::EXPIRED_FIELDS_PER_WRITE;
use super::transfer::{Outline, TransferDestination};
use crate::dataset::cold::part::{Focus, KeyNeed, Selection};
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{ElementPlace, PhysicalDb, RecordHeader, Stored};
use crate::dataset::memory::collection::{ElementRecords, IsCollected, LargeValue};
use crate::dataset::memory::entry::Flat;
use crate::dataset::object::{Object, ReadValue, is_expired};
use crate::dataset::watch::Happened;
use crate::types::{Edit, Large, Parts, Records, Size};

/// A part of a collection that is only on disk.
pub(super) struct Part {
    pub(super) stored: Stored,
    pub(super) place: ElementPlace,
    pub(super) object: LargeValue,
    /// The length of the values that it has left out, because their fields are about to be removed.
    pub(super) unread_bytes: usize,
}

/// The part that a command has read, and may change next.
pub(super) struct CachedPart {
    db: PhysicalDb,
    key: Box<[u8]>,
    place: ElementPlace,
    found: ReadValue,
}

impl Txn<'_> {
    /// Declares that, until the next call, the command reads or changes only these elements of the collections at these keys. It may also
    /// ask for their sizes. A large cold collection then need not be loaded. Random draws are seeded by the next number of
    /// [`Self::random`].
    pub fn focus<'m>(&mut self, needs: impl IntoIterator<Item = KeyNeed<'m>>) {
        self.unfocus();
        for need in needs {
            let at = self.position(need.key);
            let database = self.dataset.database(self.physical);
            let may_use_part = match database.find(at, need.key) {
                Some(entry) => entry.shared().is_some(),
                None => self.dataset.may_be_cold(self.physical, at),
            };
            if may_use_part {
                let seed = random::next(&mut { self.seed });
                self.focus.push(
                    Focus::to_change(need, &self.limits, seed).delivering_at(self.delivery_ms()),
                );
            }
        }
    }

    /// Sets the focus for a command that uses only strings. It then loads no collection just to find that the type is wrong.
    pub fn focus_on_strings(&mut self) {
        self.unfocus();
        let need = KeyNeed {
            key: &[],
            selection: Selection::String,
        };
        self.focus.push(Focus::to_read(need, 0));
    }

    /// Whether a focus has no effect: all keys of the selected database are in memory, and no read snapshot is in use.
    pub fn is_complete(&self) -> bool {
        self.dataset.database(self.physical).is_all_in_memory()
            && !self.dataset.has_read_snapshots()
    }

    /// Avoids the copy that an edit of a shared collection needs, if the copy takes long and the focus gives a part. The command then works
    /// on the part.
    #[cold]
    pub(super) fn avoid_copy(&mut self, at: Position, key: &[u8]) -> Result<()> {
        let db = self.physical;
        if self.dataset.is_slow_to_copy(db, at, key)
            && let Some(focus) = self.focus.iter().find(|focus| *focus.key == *key)
            && let Some(stored) = self.dataset.read_cold(db, at, key)?
        {
            let part = self
                .dataset
                .part_of(db, at.slot, &stored, focus, self.expiry_ms)?;
            if part.is_some() {
                self.dataset.copy_later(db, at, key);
            }
        }
        Ok(())
    }

    /// Clears the focus, so that the command may use any element.
    pub fn unfocus(&mut self) {
        self.focus.clear();
        self.cached_part = None;
    }

    /// The part of `key` that the focus selects, if `key` is a large cold collection.
    ///
    /// Like every write to a hash, this removes a limited number of expired fields.
    #[cold]
    pub(super) fn part(&mut self, at: Position, key: &[u8]) -> Result<Option<Part>> {
        let db = self.physical;
        if let Some(part) = self.take_cached_part(key) {
            return Ok(Some(part));
        }
        let Some(nth) = self.focus.iter().position(|focus| focus.covers(key)) else {
            return Ok(None);
        };
        let Some(mut stored) = self.dataset.read_if_cold(db, at, key)? else {
            return Ok(None);
        };
        let (next, last) = stored.field_expiries_ms();
        if is_expired(stored.expire_at_ms, self.expiry_ms) || is_expired(last, self.expiry_ms) {
            return Ok(None);
        }
        if stored.encoding.is_flat() {
            // Load the flat value now, so that the command does not read it again.
            self.install_record(db, at, key, &stored)?;
            return Ok(None);
        }
        if is_expired(next, self.expiry_ms) {
            let (place, meta) = stored.elements(db, at.slot)?;
            let reader = self.dataset.reader(place, &stored);
            let is_above_level = |focus| self.dataset.is_above_level(focus);
            if self.focus.get(nth).is_some_and(is_above_level)
                || reader.has_many_expired(meta, self.expiry_ms)?
            {
                return Ok(None);
            }
            self.remove_fields_of_part(at, key, stored, EXPIRED_FIELDS_PER_WRITE)?;
            match self.dataset.read_cold(db, at, key)? {
                Some(rest) => stored = rest,
                None => return Ok(None),
            }
        }
        let Some(focus) = self.focus.get(nth) else {
            return Ok(None);
        };
        let part = self
            .dataset
            .part_of(db, at.slot, &stored, focus, self.expiry_ms)?;
        if part.is_some() {
            self.dataset.note_use_of_part(db, key, &stored);
        } else {
            // Otherwise the fallback would remove more fields than a replica that has the key in memory.
            self.has_removed_fields = is_expired(stored.field_expiries_ms().0, self.expiry_ms);
        }
        Ok(part.map(|(place, object)| Part {
            stored,
            place,
            object,
            unread_bytes: 0,
        }))
    }

    /// Returns the part as an object, and caches it. Most commands read what they then change, and a second read would cost as much.
    pub(super) fn part_object(&mut self, key: &[u8], part: Part) -> Object<'_> {
        let found = ReadValue {
            stored: part.stored,
            object: Some(part.object),
        };
        let order = self.order();
        let cached_part = self.cached_part.insert(CachedPart {
            db: self.physical,
            key: key.into(),
            place: part.place,
            found,
        });
        Object::fetched(&cached_part.found, self.expiry_ms).in_order(order)
    }

    fn take_cached_part(&mut self, key: &[u8]) -> Option<Part> {
        let (db, now_ms) = (self.physical, self.expiry_ms);
        let CachedPart { place, found, .. } = self.cached_part.take_if(|cached_part| {
            let (next, _) = cached_part.found.stored.field_expiries_ms();
            // Every access to a hash must remove some expired fields, so such a part is not reused.
            (cached_part.db, &*cached_part.key) == (db, key) && !is_expired(next, now_ms)
        })?;
        Some(Part {
            stored: found.stored,
            place,
            object: found.object?,
            unread_bytes: 0,
        })
    }

    /// Changes a part of a collection. Its own record is written at once.
    pub(super) fn edit_part<C: IsCollected, R>(
        &mut self,
        at: Position,
        key: &[u8],
        part: Part,
        change: impl FnOnce(&mut C, &mut Edit<'_>) -> R,
    ) -> Result<R> {
        self.cached_part = None;
        let db = self.physical;
        let (unix_ms, expiry_ms) = (self.unix_now_ms(), self.expiry_ms);
        let record_key = self.record_key(db, at, key);
        let Part {
            stored,
            place,
            object,
            unread_bytes,
        } = part;
        let absent_size = stored
            .size()
            .zip(object.size())
            .map(|(all, here)| all - here - Size::new(unread_bytes, 0));
        let (dataset, limits) = (&mut *self.dataset, &self.limits);
        let hasher = &dataset.hasher;
        let database = dataset.databases.of_mut(db);
        let Some(large) = C::unwrap(object) else {
            return Err(super::collections::wrong_type(key));
        };
        let mut records = ElementRecords {
            write_set: &mut database.write_set,
            dead: &mut database.dead,
            hasher,
            incarnations: &mut self.incarnations,
            db,
            slot: at.slot,
            place: Some(place),
            omits: false,
        };
        let mut value = C::from_large(large);
        let mut edit = Edit::new(limits, hasher, unix_ms, &mut records).with_expiry_ms(expiry_ms);
        let result = change(&mut value, &mut edit);
        let (changed, discards) = (edit.is_changed(), edit.into_discards());
        let (to, expire_at_ms, is_vacant) = (
            TransferDestination { db, at, key },
            stored.expire_at_ms,
            value.is_vacant(),
        );
        match value.into_parts() {
            Parts::Large(_) if !changed && !is_vacant => return Ok(result),
            Parts::Large(mut large) if !is_vacant => {
                large.write_unwritten(&mut Edit::new(limits, hasher, unix_ms, &mut records));
                let mut outline = Outline::of_object(&C::wrap(large), place, expire_at_ms);
                outline.size = outline
                    .size
                    .zip(absent_size)
                    .map(|(here, absent)| here + absent);
                outline.place = self.discard(to, &outline, stored.size(), discards)?;
                self.put_outline(to, &outline);
            }
            rest => {
                records.end();
                database.write_set.copies.remove(place);
                // A list that has become small is written anew.
                database.blessed.survives_deletion = !is_vacant;
                database.delete_key(&record_key, expire_at_ms, true);
                database.blessed.survives_deletion = false;
                if let (Parts::Flat(encoding, value), false) = (&rest, is_vacant) {
                    self.write_new_flat(
                        to,
                        Flat {
                            value,
                            kind: C::KIND,
                            encoding: *encoding,
                            expire_at_ms,
                        },
                    );
                }
            }
        }
        match is_vacant {
            true => self.note_change(db, at, key, Happened::Deleted),
            false => self.note_edit(db, at, key),
        }
        Ok(result)
    }

    /// Sets or clears the expiry of a collection that is only on disk.
    pub(super) fn set_expiry_of_part(
        &mut self,
        at: Position,
        key: &[u8],
        part: &Part,
        expire_at_ms: Option<u64>,
    ) {
        self.cached_part = None;
        let (db, index) = (self.physical, self.index);
        let record_key = self.record_key(db, at, key);
        let head = RecordHeader {
            kind: part.stored.kind,
            encoding: part.stored.encoding,
            index,
            expire_at_ms,
            key,
        };
        let database = self.dataset.database_mut(db);
        database.count_expiring(part.stored.expire_at_ms, expire_at_ms);
        database
            .write_set
            .put(&record_key, &[&head.encode(), &part.stored.payload], false);
    }

    /// Deletes a key that is only on disk.
    pub(super) fn erase_cold(
        &mut self,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
        stored: &Stored,
    ) -> Result<()> {
        self.cached_part = None;
        let record_key = self.record_key(db, at, key);
        let dead = if stored.encoding.is_flat() {
            None
        } else {
            Some(stored.elements(db, at.slot)?.0)
        };
        let database = self.dataset.database_mut(db);
        database.write_set.note_replaced(at, stored.payload.len());
        database.delete_key(&record_key, stored.expire_at_ms, dead.is_some());
        if let Some(place) = dead {
            database.mark_elements_for_cleanup(place);
        }
        Ok(())
    }

    /// The record of `key`, if it is a large cold collection that has not expired. Like every write to a hash, this removes some expired
    /// fields first.
    #[inline]
    pub(super) fn cold_collection(&mut self, at: Position, key: &[u8]) -> Result<Option<Stored>> {
        let db = self.physical;
        let Some(stored) = self.dataset.read_if_cold(db, at, key)? else {
            return Ok(None);
        };
        let (next, last) = stored.field_expiries_ms();
        if stored.encoding.is_flat()
            || is_expired(stored.expire_at_ms, self.expiry_ms)
            || is_expired(last, self.expiry_ms)
        {
            return Ok(None);
        }
        if !is_expired(next, self.expiry_ms) {
            return Ok(Some(stored));
        }
        self.remove_fields_of_part(at, key, stored, EXPIRED_FIELDS_PER_WRITE)?;
        self.dataset.read_cold(db, at, key)
    }
}
