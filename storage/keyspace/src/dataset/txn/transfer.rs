//! Gives a value to another key: RENAME, MOVE, COPY, and the installation of a speculative result.
//!
//! These operations do not read or write the elements of a very large collection. RENAME leaves the elements where they are. The others
//! need a new incarnation, which the next checkpoint writes ([`crate::dataset::checkpoint::copies`]). MOVE needs one because a flush drops
//! all records of its database.

use std::sync::Arc;

use storage::ids::DbIndex;
use storage::{Result, level};

use super::Txn;
use crate::dataset::checkpoint::copies::{CopySnapshot, PendingCopy};
use crate::dataset::cold::footprint;
use crate::dataset::cold::part::{ELEMENT_BYTES, LOADED_MAX_ELEMENTS};
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{ElementPlace, PhysicalDb, RecordHeader, Stored, elements_of};
use crate::dataset::memory::access::Access;
use crate::dataset::memory::collection::{self, ElementRecords, LargeValue};
use crate::dataset::memory::entry::{BoxedValue, Entry};
use crate::dataset::watch::Happened;
use crate::types::paged::Paged;
use crate::types::relations::Relations;
use crate::types::{Edit, Encoding, Kind, Layout, Size, expiries_of_meta};

/// An entry copies collections in memory until they take `maxmemory` divided by this. It leaves further ones to the checkpoint.
const COPIED_PARTS: u64 = 8;

/// Where an existing key's value is.
enum Residence {
    Memory,
    /// A collection that is too large to be loaded under the lock.
    Disk(Outline),
}

/// A large collection without its elements.
pub(super) struct Outline {
    pub(super) kind: Kind,
    pub(super) encoding: Encoding,
    pub(super) expire_at_ms: Option<u64>,
    pub(super) place: ElementPlace,
    pub(super) meta: Vec<u8>,
    pub(super) size: Option<Size>,
}

impl Outline {
    pub(super) fn of_record(stored: &Stored, db: PhysicalDb, slot: u16) -> Result<Self> {
        let (place, meta) = stored.elements(db, slot)?;
        Ok(Self {
            kind: stored.kind,
            encoding: stored.encoding,
            expire_at_ms: stored.expire_at_ms,
            place,
            meta: meta.to_vec(),
            size: stored.size(),
        })
    }

    pub(super) fn of_object(
        object: &LargeValue,
        place: ElementPlace,
        expire_at_ms: Option<u64>,
    ) -> Self {
        let mut meta = Vec::new();
        object.meta(&mut meta);
        Self {
            kind: object.kind(),
            encoding: object.encoding(),
            expire_at_ms,
            place,
            meta,
            size: object.size(),
        }
    }

    /// When the key or its first field expires.
    fn first_expiry_ms(&self) -> Option<u64> {
        let of_field =
            matches!(self.kind, Kind::Hash | Kind::Set).then(|| expiries_of_meta(&self.meta).0);
        self.expire_at_ms
            .into_iter()
            .chain(of_field.flatten())
            .min()
    }

    pub(super) fn estimated_bytes(&self) -> usize {
        let elements = elements_of(&self.meta);
        self.size.map_or(elements * ELEMENT_BYTES, |size| {
            footprint::on_disk(self.kind, elements, size)
        }) as usize
    }
}

/// A key that does not exist, and is about to get a value.
#[derive(Clone, Copy)]
pub(super) struct TransferDestination<'k> {
    pub(super) db: PhysicalDb,
    pub(super) at: Position,
    pub(super) key: &'k [u8],
}

impl Txn<'_> {
    /// Gives the value and expiry of `from` to `to`, replacing any old value. Returns false if `from` does not exist.
    pub fn rename(&mut self, from: &[u8], to: &[u8]) -> Result<bool> {
        let Some(residence) = self.residence(from)? else {
            return Ok(false);
        };
        if from != to {
            let to = self.clear(from, self.db, to)?;
            self.transfer(from, residence, to);
        }
        Ok(true)
    }

    /// Moves `key` to another database. Returns false if it does not exist here, or exists there and `replaces` is false.
    pub fn move_to(&mut self, key: &[u8], to_db: DbIndex, replaces: bool) -> Result<bool> {
        if to_db == self.db {
            return Ok(false);
        }
        let Some(residence) = self.residence(key)? else {
            return Ok(false);
        };
        if !replaces && self.in_database(to_db, |txn| txn.residence(key))?.is_some() {
            return Ok(false);
        }
        let to = self.clear(key, to_db, key)?;
        self.transfer(key, residence, to);
        Ok(true)
    }

    /// Copies the value and expiry of `from` to `to` in database `to_db`, replacing any old value. Returns false if `from` does not exist.
    /// Source and destination must differ.
    pub fn copy(&mut self, from: &[u8], to: &[u8], to_db: DbIndex) -> Result<bool> {
        let Some(residence) = self.residence(from)? else {
            return Ok(false);
        };
        if from != to || to_db != self.db {
            let to = self.clear(from, to_db, to)?;
            match residence {
                Residence::Memory => self.copy_from_memory(from, to),
                Residence::Disk(outline) => self.copy_outline(outline, to),
            }
        }
        Ok(true)
    }

    /// Sets `key` to an entry that was built in another data set, or deletes it. Notes no change or event. A large collection without
    /// `records` is written at once. Returns whether the key existed.
    pub(in crate::dataset) fn install(
        &mut self,
        key: &[u8],
        entry: Option<Entry>,
        records: Option<Arc<CopySnapshot>>,
    ) -> Result<bool> {
        let (db, at) = (self.physical, self.position(key));
        self.write_back_now();
        let existed =
            self.keeping_blessing(key, entry.is_some(), |it| it.erase_if_there(at, key))?;
        // Removing a hash may have deferred a write of its record.
        self.write_back_now();
        let Some(entry) = entry else {
            return Ok(existed);
        };
        let to = TransferDestination { db, at, key };
        let mut entry = entry.rekeyed(key, Access::new(self.now_ms));
        if let Some((_, object)) = entry.collected() {
            let stays_in_memory = self.dataset.database(db).omits(at) && object.is_ordinary();
            let place = match records.filter(|_| !stays_in_memory) {
                Some(records) => self.write_later(records, footprint::at_most(object) as usize, to),
                None => self.write_now(object, to),
            };
            entry.set_place(place);
        }
        self.insert(to, entry);
        Ok(existed)
    }

    /// Finds `key`, and loads it if that is quick. `None` if it does not exist.
    fn residence(&mut self, key: &[u8]) -> Result<Option<Residence>> {
        let (db, at) = (self.physical, self.position(key));
        self.cached_part = None;
        let Some(stored) = self.cold_collection(at, key)? else {
            return Ok(self.bring(db, at, key)?.then_some(Residence::Memory));
        };
        let outline = Outline::of_record(&stored, db, at.slot)?;
        if self.dataset.takes_long(db, at.slot, &stored)?
            && self.dataset.may_be_source(outline.place)
        {
            return Ok(Some(Residence::Disk(outline)));
        }
        self.install_record(db, at, key, &stored)?;
        Ok(Some(Residence::Memory))
    }

    pub(super) fn in_database<R>(&mut self, db: DbIndex, run: impl FnOnce(&mut Self) -> R) -> R {
        let before = self.db;
        self.select(db);
        let result = run(self);
        self.select(before);
        result
    }

    /// Deletes the old value of a destination, gives it the blessing of the source `from`, and brings the source's records up to date.
    fn clear<'k>(
        &mut self,
        from: &[u8],
        db: DbIndex,
        key: &'k [u8],
    ) -> Result<TransferDestination<'k>> {
        self.write_back_now();
        self.in_database(db, |txn| txn.remove(key))?;
        // Removing a hash may have deferred a write of its record.
        self.write_back_now();
        let db = self.dataset.physical(db);
        self.note_blessing(db, key, self.is_blessed(from));
        Ok(TransferDestination {
            db,
            at: self.position(key),
            key,
        })
    }

    /// Moves the value of `from` to `to`, and deletes `from`.
    fn transfer(&mut self, from: &[u8], residence: Residence, to: TransferDestination<'_>) {
        let (db, at) = (self.physical, self.position(from));
        let elements_stay =
            db == to.db && (at.slot == to.at.slot || self.level() >= level::LARGE_VALUES);
        if let Residence::Disk(outline) = residence {
            self.delete_name(at, from, outline.expire_at_ms, true);
            if elements_stay {
                return self.create_cold(to, &outline);
            }
            let old = outline.place;
            self.copy_outline(outline, to);
            return self.dataset.database_mut(db).mark_elements_for_cleanup(old);
        }
        let Some(entry) = self.dataset.database_mut(db).take(at, from) else {
            return;
        };
        self.delete_name(at, from, entry.expire_at_ms(), entry.has_element_records());
        let mut entry = entry.rekeyed(to.key, Access::new(self.now_ms));
        if !elements_stay && let Some((old, object)) = entry.collected() {
            let place = self.write_elements(object, old, to);
            entry.set_place(place);
            self.dataset.database_mut(db).mark_elements_for_cleanup(old);
        }
        self.create(to, entry);
    }

    /// Deletes a key, but not its elements.
    fn delete_name(
        &mut self,
        at: Position,
        key: &[u8],
        expire_at_ms: Option<u64>,
        has_element_records: bool,
    ) {
        let record_key = self.record_key(self.physical, at, key);
        let database = self.dataset.database_mut(self.physical);
        database.delete_key(&record_key, expire_at_ms, has_element_records);
        self.note_change(self.physical, at, key, Happened::Deleted);
    }

    fn copy_from_memory(&mut self, from: &[u8], to: TransferDestination<'_>) {
        let at = self.position(from);
        let Some(source) = self.dataset.database(self.physical).find(at, from) else {
            return;
        };
        let expire_at_ms = source.expire_at_ms();
        let Some((place, object)) = source.collected() else {
            if let Some(entry) = source.with_key(to.key, Access::new(self.now_ms)) {
                self.create(to, entry);
            }
            return;
        };
        if object.len() as u64 > LOADED_MAX_ELEMENTS && self.is_written_later(object, place) {
            // Even a copy in memory takes too long.
            return self.copy_outline(Outline::of_object(object, place, expire_at_ms), to);
        }
        if object.kind().layout() != Layout::Chunks {
            let bytes = footprint::at_most(object) as usize;
            self.copied_bytes += bytes as u64;
            let limit = self.dataset.capacity.process_limit_bytes();
            if limit > 0
                && self.copied_bytes > limit / COPIED_PARTS
                && self.dataset.may_be_source(place)
            {
                let outline = Outline::of_object(object, place, expire_at_ms);
                let source = self.dataset.share_elements(place);
                let place = self.write_later(source, bytes, to);
                return self.create_cold(to, &Outline { place, ..outline });
            }
        }
        let object = object.duplicate();
        let place = self.write_elements(&object, place, to);
        let value = BoxedValue::Elements { place, object };
        let access = Access::new(self.now_ms);
        let entry = Entry::large(to.key, value, expire_at_ms, access);
        self.create(to, entry);
    }

    /// Makes a copy that is not in memory.
    fn copy_outline(&mut self, outline: Outline, to: TransferDestination<'_>) {
        let source = self.dataset.share_elements(outline.place);
        let place = self.write_later(source, outline.estimated_bytes(), to);
        self.create_cold(to, &Outline { place, ..outline });
    }

    /// Whether a copy of this object is left to the checkpoint. A string's is not: the write set shares its chunks.
    fn is_written_later(&self, object: &LargeValue, place: ElementPlace) -> bool {
        object.kind().layout() != Layout::Chunks
            && object.len() as u64 >= self.dataset.work.preload_from_elements
            && self.dataset.may_be_source(place)
    }

    /// Gives the elements of an object, whose records are at `from`, a new incarnation. Returns its place.
    fn write_elements(
        &mut self,
        object: &LargeValue,
        from: ElementPlace,
        to: TransferDestination<'_>,
    ) -> ElementPlace {
        if self.is_written_later(object, from) {
            let source = self.dataset.share_elements(from);
            return self.write_later(source, footprint::at_most(object) as usize, to);
        }
        self.write_now(object, to)
    }

    /// Gives the elements of an object a new incarnation, and writes their records unless they are omitted. Returns its place.
    pub(super) fn write_now(
        &mut self,
        object: &LargeValue,
        to: TransferDestination<'_>,
    ) -> ElementPlace {
        let omits = self.dataset.database(to.db).omits(to.at) && object.is_ordinary();
        let place = self.new_place(to).with_records(!omits);
        if !omits {
            self.put_elements(place, |edit| object.write_all(edit));
        }
        place
    }

    /// Lets `put` write the records of elements that no key has yet.
    pub(super) fn put_elements(&mut self, place: ElementPlace, put: impl FnOnce(&mut Edit<'_>)) {
        let hasher = self.dataset.hasher.clone();
        let database = self.dataset.database_mut(place.db);
        let mut records = ElementRecords {
            write_set: &mut database.write_set,
            dead: &mut database.dead,
            hasher: &hasher,
            incarnations: &mut self.incarnations,
            db: place.db,
            slot: place.slot,
            place: Some(place),
            omits: false,
        };
        let mut edit = Edit::new(&self.limits, &hasher, self.now_ms, &mut records);
        put(&mut edit);
    }

    pub(super) fn write_later(
        &mut self,
        source: Arc<CopySnapshot>,
        disk_bytes: usize,
        to: TransferDestination<'_>,
    ) -> ElementPlace {
        let place = self.new_place(to);
        let copies = &mut self.dataset.database_mut(to.db).write_set.copies;
        copies.insert(PendingCopy {
            source,
            place,
            disk_bytes,
        });
        place
    }

    pub(super) fn new_place(&mut self, to: TransferDestination<'_>) -> ElementPlace {
        ElementPlace {
            slot: to.at.slot,
            db: to.db,
            incarnation: self.incarnations.next(),
        }
    }

    /// Creates a key in memory, and writes its record.
    fn create(&mut self, to: TransferDestination<'_>, entry: Entry) {
        self.insert(to, entry);
        self.note_created(to);
    }

    /// Like [`Self::create`], but notes no event or change.
    pub(super) fn insert(&mut self, to: TransferDestination<'_>, entry: Entry) {
        self.count_new(to, entry.expire_at_ms());
        if let Some((_, object)) = entry.collected() {
            self.dataset.work.note_size(to.at.slot, object);
        }
        let record_key = self.record_key(to.db, to.at, to.key);
        let level = self.level();
        let lacks_records = entry.collected().is_some_and(|it| !it.0.has_records());
        self.dataset.database_mut(to.db).insert(to.at, entry);
        if lacks_records {
            self.dataset.record_elements(to.db, to.at, to.key);
        }
        let database = self.dataset.database_mut(to.db);
        database.write_back(&record_key, to.key, (self.index, level), false);
    }

    /// Creates a key by its record alone.
    fn create_cold(&mut self, to: TransferDestination<'_>, outline: &Outline) {
        self.count_new(to, outline.expire_at_ms);
        self.note_created(to);
        self.write_cold(to, outline);
    }

    /// Puts the record of a large cold collection's key.
    pub(super) fn put_outline(&mut self, to: TransferDestination<'_>, outline: &Outline) {
        self.dataset
            .schedule_expiry(to.db, to.at, outline.first_expiry_ms());
        let record_key = self.record_key(to.db, to.at, to.key);
        let head = RecordHeader {
            kind: outline.kind,
            encoding: outline.encoding,
            index: self.index,
            expire_at_ms: outline.expire_at_ms,
            key: to.key,
        };
        let place = collection::payload_head(
            outline.place,
            to.at.slot,
            outline.size.filter(|_| self.level() >= level::BACKLOGS),
        );
        let database = self.dataset.database_mut(to.db);
        database
            .write_set
            .put(&record_key, &[&head.encode(), &place, &outline.meta], false);
        let related = |relations| Some((relations, Paged::part(&outline.meta).ok()?));
        match Relations::of(outline.kind).and_then(related) {
            Some((relations, part)) => {
                database
                    .labels
                    .note(to.at, to.key, relations, part.header())
            }
            None => database.labels.forget(to.at, to.key),
        }
    }

    /// Writes the record of a key that is counted, and not in memory.
    pub(super) fn write_cold(&mut self, to: TransferDestination<'_>, outline: &Outline) {
        self.put_outline(to, outline);
        let record_key = self.record_key(to.db, to.at, to.key);
        self.dataset
            .database_mut(to.db)
            .unsaved_cold_keys
            .insert(record_key.to_vec(), self.index);
        if !self.dataset.owns(to.at.slot) {
            self.dataset.moving.arrived.insert((to.db, to.key.into()));
        } else if self.dataset.capacity.process_limit_bytes() == 0 {
            // A cache, and a store without a limit, keep all keys in memory.
            let loads = &mut self.dataset.residency.loads;
            loads.push(to.db, to.key);
        }
    }

    pub(super) fn count_new(&mut self, to: TransferDestination<'_>, expire_at_ms: Option<u64>) {
        let database = self.dataset.database_mut(to.db);
        database.count_new(to.at, to.key, expire_at_ms);
    }

    fn note_created(&mut self, to: TransferDestination<'_>) {
        self.note_new(to.db, to.key);
        self.note_change(to.db, to.at, to.key, Happened::Written);
    }
}
