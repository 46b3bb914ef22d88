//! Writes the keys that a move brings, and deletes the keys that a move has left behind.
//!
//! The Region does not own their slots. So nothing here is an event or a change, and nothing expires.

use std::ops::ControlFlow;

use bytes::Bytes;
use prost::Message;
use storage::Result;
use storage::level::BOUNDED_UPKEEP;
use storage::proto::shard::{MovedElement, MovedKey};

use super::Txn;
use super::transfer::{Outline, TransferDestination};
use crate::dataset::cold::DiskPosition;
use crate::dataset::cold::walk::{self, Range, WalkedKey};
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{ElementPlace, PhysicalDb, RecordKey, Stored};
use crate::dataset::memory::access::Access;
use crate::dataset::memory::entry::{BoxedValue, Entry, Flat};
use crate::dataset::memory::value_stream;
use crate::dataset::sharded::export::{database_of, malformed, size_of_moved, type_of};

use crate::types::Kind;

/// A purge ends after this many bytes of keys and flat values. It reads them under the lock.
const PURGE_BYTES: usize = 4 << 20;

impl Txn<'_> {
    /// Copies a key from the move's source. A collection that comes in pieces gets only records until the move is committed.
    pub(super) fn arrive(&mut self, moved: &MovedKey) -> Result<()> {
        let to = self.destination(moved)?;
        assert!(
            !self.dataset.owns(to.at.slot),
            "a move brings a key of slot {}, which is here already",
            to.at.slot
        );
        self.write_moved(to, moved)
    }

    /// Where a key of an export belongs.
    pub(super) fn destination<'k>(
        &mut self,
        moved: &'k MovedKey,
    ) -> Result<TransferDestination<'k>> {
        Ok(TransferDestination {
            db: self.dataset.physical(database_of(moved.db)?),
            at: self.position(&moved.key),
            key: &moved.key,
        })
    }

    /// Writes a key of an export.
    pub(super) fn write_moved(
        &mut self,
        to: TransferDestination<'_>,
        moved: &MovedKey,
    ) -> Result<()> {
        let (db, key) = (to.db, to.key);
        if !moved.goes_on {
            self.erase_unseen(db, to.at, key)?;
        }
        let Some(payload) = &moved.payload else {
            return Ok(());
        };
        self.note_blessing(db, key, moved.is_blessed);
        let (kind, encoding) = type_of(moved)?;
        let expire_at_ms = moved.expire_at_ms;
        if moved.goes_on {
            let entry = self.dataset.database(db).find(to.at, key);
            match entry.and_then(Entry::collected) {
                _ if encoding.is_flat() => return self.change_expiry(to, expire_at_ms),
                Some((place, _)) => return self.change_in_memory(to, place, moved),
                None => {}
            }
        }
        if encoding.is_flat() {
            let parts = Flat {
                value: payload,
                kind,
                encoding,
                expire_at_ms,
            };
            self.write_new_flat(to, parts);
            return Ok(());
        }
        if let Some(elements) = &moved.all_elements {
            let object = value_stream::load(kind, payload, elements);
            let object = object.ok_or_else(|| malformed("a malformed collection"))?;
            let place = self.write_now(&object, to);
            let (value, access) = (
                BoxedValue::Elements { place, object },
                Access::new(self.now_ms),
            );
            self.insert(to, Entry::large(key, value, expire_at_ms, access));
            return Ok(());
        }
        let place = self.place_of_arrival(to, moved)?;
        let outline = self.put_moved_elements(place, moved)?;
        self.write_cold(to, &outline);
        Ok(())
    }

    /// Sets the expiry of a key that is here already.
    fn change_expiry(
        &mut self,
        to: TransferDestination<'_>,
        expire_at_ms: Option<u64>,
    ) -> Result<()> {
        let TransferDestination { db, at, key } = to;
        if self.dataset.database(db).find(at, key).is_none() {
            let stored = self.unseen_record(db, at, key)?;
            let stored = stored.ok_or_else(|| malformed("an expiry without its key"))?;
            self.dataset.install_record(db, at, key, &stored)?;
        }
        self.write_expiry(db, at, key, expire_at_ms);
        Ok(())
    }

    /// Creates a key with a flat value.
    pub(super) fn write_new_flat(&mut self, to: TransferDestination<'_>, parts: Flat<'_>) {
        let record_key = self.record_key(to.db, to.at, to.key);
        let database = self.dataset.database_mut(to.db);
        database.create_flat(to.at, to.key, parts, self.now_ms);
        database.write_flat(&record_key, to.key, parts, self.index, false);
    }

    /// Writes the element records of a large collection. Returns the rest of it.
    pub(super) fn put_moved_elements(
        &mut self,
        place: ElementPlace,
        moved: &MovedKey,
    ) -> Result<Outline> {
        let (kind, encoding) = type_of(moved)?;
        for element in &moved.elements {
            self.put_element(place, kind, element)?;
        }
        let mut packed = moved.packed_elements.clone();
        while !packed.is_empty() {
            let element = MovedElement::decode_length_delimited(&mut packed)
                .map_err(|_| malformed("a truncated element"))?;
            self.put_element(place, kind, &element)?;
        }
        Ok(Outline {
            kind,
            encoding,
            expire_at_ms: moved.expire_at_ms,
            place,
            meta: moved.payload.as_deref().unwrap_or_default().to_vec(),
            size: size_of_moved(moved),
        })
    }

    /// Counts an arriving large collection, and returns the place for its elements.
    fn place_of_arrival(
        &mut self,
        to: TransferDestination<'_>,
        moved: &MovedKey,
    ) -> Result<ElementPlace> {
        if !moved.goes_on {
            self.count_new(to, moved.expire_at_ms);
            return Ok(self.new_place(to));
        }
        let before = self
            .unseen_record(to.db, to.at, to.key)?
            .ok_or_else(|| malformed("a collection without its start"))?;
        self.dataset
            .database_mut(to.db)
            .count_expiring(before.expire_at_ms, moved.expire_at_ms);
        Ok(before.elements(to.db, to.at.slot)?.0)
    }

    fn put_element(
        &mut self,
        place: ElementPlace,
        kind: Kind,
        element: &MovedElement,
    ) -> Result<()> {
        let prefix = match element.is_expiry {
            true => place.expiries().prefix(),
            false => place.prefix(),
        };
        let engine_key = [&prefix[..], &element.key].concat();
        let key = RecordKey::of_element(&engine_key)
            .ok_or_else(|| malformed("an element without a hash"))?;
        self.put_element_record(
            place,
            kind,
            &key,
            element.record.as_deref(),
            element.is_change,
        )
    }

    /// Writes or deletes the record of an element. Unless it `is_change`, the element has no record yet.
    pub(super) fn put_element_record(
        &mut self,
        place: ElementPlace,
        kind: Kind,
        key: &RecordKey<'_>,
        record: Option<&[u8]>,
        is_change: bool,
    ) -> Result<()> {
        if !place.has_records() {
            let write_set = &self.dataset.database(place.db).write_set;
            write_set.note_omitted(key, || record.map(Bytes::copy_from_slice));
            return Ok(());
        }
        let has_score = kind == Kind::ZSet;
        let old = match has_score && is_change {
            true => self
                .dataset
                .layers(place.db)
                .of_collection(place)
                .get(key)?,
            false => None,
        };
        let write_set = &mut self.dataset.database_mut(place.db).write_set;
        match (record, old.as_deref().map(split_score).transpose()?) {
            (Some(record), _) if !has_score => write_set.put(key, &[record], false),
            (None, _) if !has_score => write_set.delete(key),
            (Some(record), old) => {
                let (head, score) = split_score(record)?;
                write_set.put_score(key, head, score, old.map(|(_, score)| score));
            }
            (None, Some((head, score))) => write_set.delete_score(key, head.len(), score),
            (None, None) => {}
        }
        Ok(())
    }

    /// Deletes about `most` keys that moves have left behind, and fewer if they are large. Returns false if no such key is left.
    pub(super) fn purge(&mut self, most: usize) -> Result<bool> {
        let (mut keys, mut bytes) = (Vec::new(), 0);
        let counts_bytes = self.level() >= BOUNDED_UPKEEP;
        for (db, slot) in self.dataset.leftover_slots() {
            let start = DiskPosition::of(db, Position { slot, hash: 0 });
            let purged = self.dataset.moving.purged;
            // Resume after the last purge. Otherwise each purge of a large slot would read the records of all earlier ones.
            let from = if purged.is_with(start) { purged } else { start };
            let range = Range::of_names(db, from.position(), u32::MAX);
            let flow = walk::walk_slot(self.dataset, range, |hash, group| {
                let at = Position { slot, hash };
                bytes += group.iter().map(WalkedKey::flat_bytes).sum::<usize>();
                keys.extend(group.drain(..).map(|it| (db, at, it.key.into_owned())));
                if keys.len() < most && (bytes < PURGE_BYTES || !counts_bytes) {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            })?;
            if flow.is_break() {
                break;
            }
        }
        for (db, at, key) in &keys {
            self.erase_unseen(*db, *at, key)?;
            self.dataset.moving.purged = DiskPosition::of(*db, *at);
            self.dataset.moving.purged_at = self.index;
        }
        Ok(!keys.is_empty())
    }

    pub(super) fn erase_unseen(&mut self, db: PhysicalDb, at: Position, key: &[u8]) -> Result<()> {
        if self.dataset.database(db).find(at, key).is_some() {
            self.erase(db, at, key);
        } else if let Some(stored) = self.unseen_record(db, at, key)? {
            self.erase_cold(db, at, key, &stored)?;
        }
        Ok(())
    }

    /// The record of a key that is not in memory.
    fn unseen_record(&self, db: PhysicalDb, at: Position, key: &[u8]) -> Result<Option<Stored>> {
        if self.dataset.database(db).is_complete(at.slot) {
            return Ok(None);
        }
        self.dataset
            .read_any_record(self.dataset.layers(db), db, &self.record_key(db, at, key))
    }
}

/// The record of a sorted set's member ends with its score.
fn split_score(record: &[u8]) -> Result<(&[u8], f64)> {
    let (head, score) = record
        .split_last_chunk()
        .ok_or_else(|| malformed("a member without a score"))?;
    Ok((head, f64::from_le_bytes(*score)))
}
