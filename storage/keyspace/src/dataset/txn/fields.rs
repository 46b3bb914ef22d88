//! Removes expired fields of hashes, and expired members of sets. Both are called fields here.
//!
//! Like a key, a field is invisible once it expires, and an entry removes it later. Every write to its key removes a limited number. The
//! leader also proposes removals, when a read or its expiry index finds expired fields.

use storage::Result;

use super::Txn;
use super::parts::Part;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{PhysicalDb, Stored, elements_of};
use crate::dataset::object::is_expired;
use crate::types::{Edit, Expiring, Hash, HashRef, Kind, Set};

/// The most expired fields that a write to a hash removes, so that the write itself is not delayed. The others stay invisible, and are
/// found again.
pub(super) const EXPIRED_FIELDS_PER_WRITE: usize = 256;

/// The most fields, of all hashes together, that one entry removes at the leader's request: a few milliseconds' work, every 50 ms.
pub(super) const REMOVED_FIELDS: usize = 4096;

impl Txn<'_> {
    /// Changes the set at `key` if `kind` says so, and otherwise the hash.
    pub fn edit_expiring<R>(
        &mut self,
        key: &[u8],
        kind: Kind,
        change: impl FnOnce(&mut dyn Expiring, &mut Edit<'_>) -> R,
    ) -> Result<R> {
        match kind {
            Kind::Set => self.edit_set(key, |set, edit| change(set, edit)),
            _ => self.edit_hash(key, |hash, edit| change(hash, edit)),
        }
    }

    /// Removes expired fields of the hash at `key`, and the hash itself if all have expired. Does nothing if no field is expired, or the
    /// key has another type by now. Once this entry has used up its limit, the fields are left to be found again.
    pub fn remove_expired_fields(&mut self, key: &[u8]) -> Result<()> {
        let at = self.position(key);
        let db = self.physical;
        if self.dataset.is_slow_to_copy(db, at, key) {
            self.dataset.copy_later(db, at, key);
        }
        let database = self.dataset.database(db);
        if database.find(at, key).is_none() {
            if database.is_complete(at.slot) {
                return Ok(());
            }
            let stored = self
                .dataset
                .read_cold(db, at, key)?
                .filter(|stored| !is_expired(stored.expire_at_ms, self.now_ms));
            // If the key itself has expired, this function leaves it alone, whether it is in memory or not.
            let Some(stored) = stored else {
                return Ok(());
            };
            if !stored.encoding.is_flat() {
                return self.remove_fields_on_disk(at, key, stored);
            }
            self.install_record(db, at, key, &stored)?;
        }
        let entry = self.dataset.database(db).find(at, key);
        let next = entry.and_then(|entry| entry.next_field_expiry_ms());
        let key_is_there =
            entry.is_some_and(|entry| !is_expired(entry.expire_at_ms(), self.now_ms));
        if key_is_there && is_expired(next, self.now_ms) && self.removable_fields > 0 {
            let removed = self.remove_fields(db, at, key, self.removable_fields)?;
            self.removable_fields -= removed.unwrap_or(1).min(self.removable_fields);
        }
        Ok(())
    }

    /// Removes expired fields of a large cold hash, without loading it.
    fn remove_fields_on_disk(&mut self, at: Position, key: &[u8], stored: Stored) -> Result<()> {
        let (next, last) = stored.field_expiries_ms();
        if !is_expired(next, self.now_ms) || self.removable_fields == 0 {
            return Ok(());
        }
        let removed = if is_expired(last, self.now_ms) {
            self.erase_expired_hash(at, key, &stored)?;
            1
        } else {
            self.remove_fields_of_part(at, key, stored, self.removable_fields)?
        };
        self.removable_fields -= removed.min(self.removable_fields);
        Ok(())
    }

    /// Deletes a large cold hash whose fields have all expired.
    pub(super) fn erase_expired_hash(
        &mut self,
        at: Position,
        key: &[u8],
        stored: &Stored,
    ) -> Result<()> {
        let db = self.physical;
        self.capture_expiry(db, at, key)?;
        self.dataset.counters.expired_fields += elements_of(stored.meta()?);
        self.note(db, event(stored.kind), key);
        if self.dataset.observers.records_fields() {
            let all = self
                .dataset
                .expired_part(db, at.slot, stored, self.now_ms, usize::MAX)?;
            let hash = all
                .as_ref()
                .and_then(|(_, object)| object.expiring_fields());
            self.dataset.observers.name_fields(self.db, names(hash));
        }
        self.erase_cold(db, at, key, stored)?;
        self.note(db, "del", key);
        self.note_removal(db, key);
        Ok(())
    }

    /// Removes up to `limit` expired fields of a large cold hash that has live fields too. Returns how many.
    pub(super) fn remove_fields_of_part(
        &mut self,
        at: Position,
        key: &[u8],
        stored: Stored,
        limit: usize,
    ) -> Result<usize> {
        let (db, now_ms) = (self.physical, self.now_ms);
        let part = self
            .dataset
            .expired_part(db, at.slot, &stored, now_ms, limit)?;
        let Some((place, object)) = part else {
            return Ok(0);
        };
        let unread_bytes = match stored.size() {
            Some(_) => self.dataset.reader(place, &stored).expired_value_bytes(
                stored.meta()?,
                now_ms,
                limit,
            )?,
            None => 0,
        };
        let kind = stored.kind;
        let part = Part {
            stored,
            place,
            object,
            unread_bytes,
        };
        self.note(db, event(kind), key);
        let (removed, names) = match kind {
            Kind::Set => self.edit_part(at, key, part, self.remover::<Set>(limit))?,
            _ => self.edit_part(at, key, part, self.remover::<Hash>(limit))?,
        };
        self.note_expired_fields(db, key, kind, removed, names);
        Ok(removed)
    }

    /// Removes up to `limit` expired fields of a hash in memory. Returns how many, or `None` if the whole hash was deleted.
    #[cold]
    pub(super) fn remove_fields(
        &mut self,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
        limit: usize,
    ) -> Result<Option<usize>> {
        let entry = self.dataset.database(db).find(at, key);
        let kind = entry.map_or(Kind::Hash, |entry| entry.kind());
        let hash = entry.and_then(|entry| entry.expiring_fields());
        let last = hash.and_then(|hash| hash.last_expiry_ms());
        let fields = hash.map_or(0, |hash| hash.len());
        let is_over = is_expired(last, self.now_ms);
        let all = names(hash.filter(|_| is_over && self.dataset.observers.records_fields()));
        self.note(db, event(kind), key);
        if is_over {
            self.capture_expiry(db, at, key)?;
            self.dataset.observers.name_fields(self.logical(db), all);
            // The whole hash is deleted at once, however many fields it has.
            self.dataset.counters.expired_fields += fields as u64;
            self.erase(db, at, key);
            self.note(db, "del", key);
            self.note_removal(db, key);
            return Ok(None);
        }
        let (removed, names) = match kind {
            Kind::Set => self.edit_present(db, at, key, self.remover::<Set>(limit))?,
            _ => self.edit_present(db, at, key, self.remover::<Hash>(limit))?,
        };
        self.note_expired_fields(db, key, kind, removed, names);
        Ok(Some(removed))
    }

    /// Notes the result of [`Self::remover`].
    fn note_expired_fields(
        &mut self,
        db: PhysicalDb,
        key: &[u8],
        kind: Kind,
        count: usize,
        names: Vec<Vec<u8>>,
    ) {
        self.dataset
            .observers
            .name_fields(self.logical(db), names.iter().cloned());
        if !names.is_empty() {
            let command = if kind == Kind::Set { b"SREM" } else { b"HDEL" };
            let head = [command.into(), key.into()];
            self.note_side_effect(self.logical(db), || head.into_iter().chain(names).collect());
        }
        self.dataset.counters.expired_fields += count as u64;
    }

    /// An edit that removes up to `limit` expired fields. It returns their number, and their names if side effects or fields are recorded.
    fn remover<C: Expiring>(
        &self,
        limit: usize,
    ) -> impl FnOnce(&mut C, &mut Edit<'_>) -> (usize, Vec<Vec<u8>>) + use<C> {
        let wants_names = self.side_effects.is_some() || self.dataset.observers.records_fields();
        move |hash, edit| {
            let mut names = Vec::new();
            if !wants_names {
                return (hash.remove_expired(limit, edit), names);
            }
            while names.len() < limit
                && let Some(name) = hash.first_expired(edit.expiry_ms())
            {
                hash.remove_expired(1, edit);
                names.push(name);
            }
            (names.len(), names)
        }
    }
}

/// The event of expired fields.
fn event(kind: Kind) -> &'static str {
    if kind == Kind::Set {
        "sexpired"
    } else {
        "hexpired"
    }
}

/// The names of all fields, expired or not.
fn names(hash: Option<HashRef<'_>>) -> Vec<Vec<u8>> {
    let fields = hash.into_iter().flat_map(HashRef::iter);
    fields.map(|(field, _)| field.to_vec()).collect()
}
