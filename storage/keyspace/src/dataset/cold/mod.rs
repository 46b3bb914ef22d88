//! Keys that are only on disk: reads their records, and loads them.

pub(super) mod early_reads;
pub(super) mod fetching;
pub(super) mod footprint;
pub(super) mod layers;
pub(super) mod loading;
pub(super) mod looking_ahead;
pub(super) mod merge;
pub(super) mod part;
pub(super) mod promotion;
pub(super) mod residency;
pub(super) mod run;
mod schedule;
pub(super) mod snapshot;
pub(super) mod sweep;
pub(super) mod victims;
pub(super) mod walk;
pub(super) mod warm_up;

use storage::Result;
use storage::ids::{ALL_DB_COUNT, SLOT_COUNT};

use super::Dataset;
use super::format::position::Position;
use super::format::record::{ElementPlace, PhysicalDb, RecordKey, Stored};
use super::memory::access::Access;
use super::memory::collection::LargeValue;
use super::memory::entry::{BoxedValue, Entry, Flat};
use layers::Layers;
use part::{ElementReader, LOADED_MAX_ELEMENTS};

/// One call stops when it has loaded or swept this much. It holds the lock, and one record may stand for thousands of elements.
const SLICE_BYTES: u64 = 256 << 10;

/// A place in the order of records on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DiskPosition {
    pub(super) slot: u16,
    pub(super) db: u8,
    pub(super) hash: u32,
}

impl DiskPosition {
    /// After all records.
    pub(super) const END: Self = Self {
        slot: SLOT_COUNT,
        db: 0,
        hash: 0,
    };

    pub(super) fn of(db: PhysicalDb, position: Position) -> Self {
        Self {
            slot: position.slot,
            db: db.0,
            hash: position.hash,
        }
    }

    pub(super) fn position(self) -> Position {
        Position {
            slot: self.slot,
            hash: self.hash,
        }
    }

    /// Whether both are in the same slot of the same database.
    pub(super) fn is_with(self, other: Self) -> bool {
        (self.slot, self.db) == (other.slot, other.db)
    }

    /// The beginning of the next database's records of the slot, or of the next slot.
    pub(super) fn next_database(self) -> Self {
        let (slot, db) = if self.db + 1 < ALL_DB_COUNT {
            (self.slot, self.db + 1)
        } else {
            (self.slot + 1, 0)
        };
        Self { slot, db, hash: 0 }
    }
}

/// The entry of a flat value, from its whole record.
fn flat_entry(key: &[u8], stored: &Stored, now_ms: u64) -> Entry {
    let parts = Flat {
        value: &stored.payload,
        kind: stored.kind,
        encoding: stored.encoding,
        expire_at_ms: stored.expire_at_ms,
    };
    Entry::flat(key, parts, Access::new(now_ms))
}

/// Reads all elements of the large collection whose own record is `stored`.
fn load_elements(reader: &ElementReader<'_>, stored: &Stored) -> Result<LargeValue> {
    let object = LargeValue::load(stored.kind, stored.meta()?, &mut reader.elements_from(0))?;
    debug_assert!(
        stored.size().is_none_or(|size| object.size() == Some(size)),
        "the record has the size of the elements"
    );
    Ok(object)
}

impl Dataset {
    /// Whether a key may exist, and is not in memory.
    #[inline]
    pub(super) fn is_cold_at(&self, db: PhysicalDb, at: Position, key: &[u8]) -> bool {
        self.may_be_cold(db, at) && self.database(db).find(at, key).is_none()
    }

    /// The record of a key that is only on disk. `None` if the key is in memory, or does not exist.
    #[inline]
    pub(super) fn read_if_cold(
        &self,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
    ) -> Result<Option<Stored>> {
        match self.is_cold_at(db, at, key) {
            true => self.read_cold(db, at, key),
            false => Ok(None),
        }
    }

    /// The record of a key that is not in memory. The caller knows that the slot is not complete.
    #[cold]
    pub(super) fn read_cold(
        &self,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
    ) -> Result<Option<Stored>> {
        let record_key = RecordKey::new(&self.hasher, db, at, key);
        self.read_record(self.layers(db), db, &record_key)
    }

    /// Like [`Self::read_cold`], through `layers`. Finds nothing in a slot of another Region: a collection there may lack elements.
    pub(super) fn read_record(
        &self,
        layers: Layers<'_>,
        db: PhysicalDb,
        key: &RecordKey<'_>,
    ) -> Result<Option<Stored>> {
        match self.owns(key.position.slot) {
            true => self.read_any_record(layers, db, key),
            false => Ok(None),
        }
    }

    /// Like [`Self::read_record`], but also in slots of other Regions.
    pub(super) fn read_any_record(
        &self,
        layers: Layers<'_>,
        db: PhysicalDb,
        key: &RecordKey<'_>,
    ) -> Result<Option<Stored>> {
        let Some(value) = layers.get(key)? else {
            return Ok(None);
        };
        let mut stored = Stored::decode(&value)?;
        if self.database(db).hides(&stored) {
            return Ok(None);
        }
        stored.attach(layers.disk, || key.to_vec())?;
        Ok(Some(stored))
    }

    /// Whether the key has changed since the last durable checkpoint. For a key that is not in memory, this means that it was deleted, or
    /// that a part of it was changed.
    pub(super) fn is_pending(&self, db: PhysicalDb, key: &RecordKey<'_>) -> bool {
        self.database(db).write_set.records.pending(key).is_some()
            || self
                .frozen
                .as_ref()
                .is_some_and(|frozen| frozen.pending(db, key).is_some())
    }

    /// Takes a record into memory.
    pub(super) fn install_record(
        &mut self,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
        stored: &Stored,
    ) -> Result<()> {
        if !stored.encoding.is_flat() {
            let (place, object) = self.read_elements(db, at.slot, stored)?;
            self.install_large((at, key), place, object, stored.expire_at_ms);
            return Ok(());
        }
        self.install_flat(db, at, flat_entry(key, stored, self.now_ms()));
        Ok(())
    }

    fn install_flat(&mut self, db: PhysicalDb, at: Position, entry: Entry) {
        self.database_mut(db).insert(at, entry);
        self.counters.loads += 1;
    }

    /// Takes a large collection into memory after its elements were read.
    pub(super) fn install_large(
        &mut self,
        (at, key): (Position, &[u8]),
        place: ElementPlace,
        object: LargeValue,
        expire_at_ms: Option<u64>,
    ) {
        self.work.note_size(at.slot, &object);
        let value = BoxedValue::Elements { place, object };
        let access = Access::new(self.now_ms());
        let entry = Entry::large(key, value, expire_at_ms, access);
        let database = self.database_mut(place.db);
        database.write_set.forget_orders(&place.prefix());
        database.insert(at, entry);
        self.counters.loads += 1;
    }

    /// Reads the elements of a large collection whose record was found.
    pub(super) fn read_elements(
        &self,
        db: PhysicalDb,
        slot: u16,
        stored: &Stored,
    ) -> Result<(ElementPlace, LargeValue)> {
        let (place, _) = stored.elements(db, slot)?;
        Ok((place, load_elements(&self.reader(place, stored), stored)?))
    }

    /// Loads a record that no client waits for. If that would take long, it is left to the loader thread.
    fn load_now_or_later(
        &mut self,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
        stored: &Stored,
    ) -> Result<()> {
        if !self.takes_as_long_as(LOADED_MAX_ELEMENTS + 1, (db, at.slot), stored)? {
            return self.install_record(db, at, key, stored);
        }
        self.residency.loads.push(db, key);
        Ok(())
    }

    /// The first position at or after `from` in a slot that has cold keys.
    pub(super) fn next_incomplete(&self, from: DiskPosition) -> Option<DiskPosition> {
        let incomplete = |slot: u16, db: u8| !self.database(PhysicalDb(db)).is_complete(slot);
        let with_cold_keys: Vec<u8> = (0..ALL_DB_COUNT)
            .filter(|&db| !self.database(PhysicalDb(db)).is_all_in_memory())
            .collect();
        (from.slot..SLOT_COUNT).find_map(|slot| {
            let first = if slot == from.slot { from.db } else { 0 };
            let db = *with_cold_keys
                .iter()
                .find(|&&db| db >= first && incomplete(slot, db))?;
            let same = slot == from.slot && db == from.db;
            Some(DiskPosition {
                slot,
                db,
                hash: if same { from.hash } else { 0 },
            })
        })
    }
}
