//! Loads a large collection without the lock.
//!
//! The loader reads a snapshot, while commands go on working on parts. It then reads again, in batches, the elements that have changed
//! meanwhile. Only the last batch is applied under the lock.
//!
//! A collection is loaded when a command needs all of it, when it is used often, or after a start if memory has room. A collection that is
//! written while a read snapshot shares it is reloaded the same way. Its loader copies the shared value, and reads only the changes.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use storage::ids::{DbIndex, LogIndex};
use storage::{Result, level};

use super::footprint;
use super::part::{Effort, Focus, KeyNeed, Selection};
use super::schedule::first_expiry_of_entry_ms;
use super::snapshot::CollectionSnapshot;
use crate::dataset::Dataset;
use crate::dataset::checkpoint::write_set::Followed;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{
    self, ELEMENTS_PREFIX_BYTES, ElementPlace, PhysicalDb, RecordKey, Stored,
};
use crate::dataset::memory::collection::LargeValue;
use crate::dataset::memory::entry::Entry;
use crate::dataset::object::is_expired;
use crate::types::{Kind, Layout, Limits};

/// Other keys make room for a collection of up to `maxmemory` divided by this. A larger one is loaded only into free memory.
const LOADED_PARTS: u64 = 8;
/// Use brings a collection into free memory only if its size divided by this stays free. Otherwise it would soon be dropped again.
const SPARE_PARTS: u64 = 8;
/// The most changes that are read again under the lock at once. They take a few milliseconds.
const CHANGES_AT_ONCE: usize = 2048;
/// A load reports its progress each time it has read this many bytes.
const PROGRESS_BYTES: u64 = 256 << 10;

/// The loads that have not begun, and the counter that numbers loads.
#[derive(Default)]
pub(crate) struct PendingLoads {
    due: VecDeque<(PhysicalDb, Box<[u8]>)>,
    /// Copies of shared collections. Their changes are tracked already.
    copies: VecDeque<CollectionLoad>,
    begun: u64,
}

impl PendingLoads {
    /// Queues the load of a collection that no client waits for.
    pub(crate) fn push(&mut self, db: PhysicalDb, key: &[u8]) {
        let mut due = self.due.iter();
        if !due.any(|(other, known)| (*other, &**known) == (db, key)) {
            self.due.push_back((db, key.into()));
        }
    }

    /// Gives up the loads that have not begun.
    pub(crate) fn forget_due(&mut self) {
        self.due.clear();
    }
}

/// Identifies a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoadId {
    pub(crate) db: PhysicalDb,
    pub(crate) number: u64,
}

/// A large collection that is to be loaded.
pub struct CollectionLoad {
    subject: Subject,
    source: LoadSource,
    /// The limit set by [`Self::within`].
    most_bytes: u64,
    fits_free_memory: bool,
}

/// Which collection is loaded.
struct Subject {
    id: LoadId,
    key: Box<[u8]>,
    place: ElementPlace,
}

/// The collection as it was when its load began.
enum LoadSource {
    Records(Box<CollectionSnapshot>),
    Shared(Arc<LargeValue>),
}

/// A large collection that was read, on its way into memory.
pub struct Loaded {
    subject: Subject,
    object: LargeValue,
}

/// The state of a loaded collection that commands may have changed during its load.
pub enum LoadOutcome {
    /// The caller applies these changes without the lock, and then calls [`Dataset::install_loaded`] again.
    Behind(Box<Loaded>, ChangedElements),
    /// The collection is in memory now.
    Installed,
    /// The load is discarded: the collection is gone, is in memory already, or has changed too much.
    Left,
}

/// Elements that have changed, with their newest records, in order.
pub struct ChangedElements(Vec<(Bytes, Option<Bytes>)>);

impl CollectionLoad {
    /// The id to pass to [`Dataset::end_load`] if the read fails.
    pub fn id(&self) -> LoadId {
        self.subject.id
    }

    /// Whether no client waits for the collection, and free memory has room for it. No other value need be dropped then.
    pub fn fits_free_memory(&self) -> bool {
        self.fits_free_memory
    }

    /// Estimates the collection's memory. Stops reading once the estimate exceeds `most_bytes`, and keeps no record.
    pub fn footprint(&self, most_bytes: u64) -> Result<u64> {
        match &self.source {
            LoadSource::Records(it) => footprint::of(&it.reader(), &it.stored, most_bytes),
            LoadSource::Shared(shared) => {
                Ok(footprint::at_most(shared).max(shared.memory_bytes() as u64))
            }
        }
    }

    /// Makes the load give up if the collection takes more than `most_bytes`.
    pub fn within(self, most_bytes: u64) -> Self {
        Self { most_bytes, ..self }
    }

    /// Reads the collection, or returns `None` if the load gives up. A million elements take about a second. After every 256 KB, `progress`
    /// gets the bytes of elements read so far.
    pub fn read(self, mut progress: impl FnMut(u64)) -> Result<Option<Loaded>> {
        let subject = self.subject;
        let object = match self.source {
            LoadSource::Records(collection) => {
                read_records(&collection, self.most_bytes, progress)?
            }
            LoadSource::Shared(shared) => {
                progress(shared.memory_bytes() as u64);
                Some(LargeValue::own(shared))
            }
        };
        Ok(object.map(|object| Loaded { subject, object }))
    }
}

/// `None` if the elements take more than `most_bytes`.
fn read_records(
    collection: &CollectionSnapshot,
    most_bytes: u64,
    mut progress: impl FnMut(u64),
) -> Result<Option<LargeValue>> {
    let (stored, reader) = (&collection.stored, collection.reader());
    let meta = stored.meta()?;
    if footprint::exceeds(&reader, stored, most_bytes)? {
        return Ok(None);
    }
    let (mut read, mut reported) = (0, 0);
    let mut elements = reader.elements_from(0).inspect(|element| {
        let bytes = |(key, value): &(Bytes, Bytes)| (key.len() + value.len()) as u64;
        read += element.as_ref().map_or(0, bytes);
        if read - reported >= PROGRESS_BYTES {
            reported = read;
            progress(read);
        }
    });
    LargeValue::load(stored.kind, meta, &mut elements).map(Some)
}

impl Loaded {
    /// Applies the changes to the collection.
    pub fn catch_up(&mut self, changes: &ChangedElements) -> Result<()> {
        changes.apply_to(&mut self.object)
    }
}

impl ChangedElements {
    /// Applies them in the order that `Large::set_record` requires.
    pub(crate) fn apply_to(&self, object: &mut LargeValue) -> Result<()> {
        let Self(changes) = self;
        let gone = changes.iter().rev().filter(|(_, value)| value.is_none());
        for (key, _) in gone {
            object.set_record(&key.slice(ELEMENTS_PREFIX_BYTES..), None)?;
        }
        for (key, value) in changes {
            if let Some(value) = value {
                let (key, value) = record::decode_element(key, value)?;
                object.set_record(&key, Some(&value))?;
            }
        }
        Ok(())
    }
}

impl Dataset {
    /// Whether the collection at `key` may have to be loaded before a command runs: it is large and cold, and no quick part of it is
    /// enough. `need` names the elements that the command needs; `None` means all.
    pub fn is_to_be_loaded(
        &self,
        db: DbIndex,
        key: &[u8],
        need: Option<&KeyNeed<'_>>,
    ) -> Result<bool> {
        let db = self.physical(db);
        let Some((slot, stored)) = self.only_on_disk(db, key)? else {
            return Ok(false);
        };
        let Some(need) = need else {
            return self.takes_long(db, slot, &stored);
        };
        if stored.encoding.is_flat() {
            return Ok(false);
        }
        let now_ms = self.now_ms();
        let (next, _) = stored.field_expiries_ms();
        let is_small = match need.selection {
            Selection::Draw(drawn) => self.may_draw(&stored, drawn)?,
            _ => need.selection.is_small() || self.has_part_for_certain(&stored, &need.selection),
        };
        if is_small && !is_expired(next, now_ms) {
            return Ok(false);
        }
        let limits = self.limits();
        let load_max_bytes = match stored.kind {
            Kind::Stream => limits.read_load_max_bytes(),
            _ => Limits::load_limit(limits.maxmemory_bytes, limits.command_max_bytes) as u64,
        };
        let focus = Focus::to_read(need.clone(), 0);
        let focus = match self.effort_for(&stored).is_quick() {
            true => focus.within(load_max_bytes),
            false => focus.on_trial(),
        };
        let part = self.part_within(Effort::QUICK, (db, slot), &stored, &focus, now_ms)?;
        Ok(part.is_none() && self.takes_long(db, slot, &stored)?)
    }

    /// Whether a part of at most `most_bytes` serves a write to a collection for which memory has no room. This may read all its records.
    pub fn has_slow_part(
        &self,
        db: DbIndex,
        need: &KeyNeed<'_>,
        limits: &Limits,
        most_bytes: u64,
    ) -> Result<bool> {
        let db = self.physical(db);
        let found = self.only_on_disk(db, need.key)?;
        let Some((slot, stored)) =
            found.filter(|(_, it)| !it.encoding.is_flat() && !self.effort_for(it).is_quick())
        else {
            return Ok(false);
        };
        let focus = Focus::to_change(need.clone(), limits, 0).within(most_bytes);
        Ok(self
            .part_of(db, slot, &stored, &focus, self.now_ms())?
            .is_some())
    }

    /// The slot and the record of a key that is only on disk, and has not expired.
    fn only_on_disk(&self, db: PhysicalDb, key: &[u8]) -> Result<Option<(u16, Stored)>> {
        let at = self.hasher.position(key);
        let stored = self.read_if_cold(db, at, key)?;
        let stored = stored.filter(|stored| !is_expired(stored.expire_at_ms, self.now_ms()));
        Ok(stored.map(|stored| (at.slot, stored)))
    }

    /// Begins to load the collection at `key`. `None` if there is no large collection, or it is in memory.
    pub fn begin_load(&mut self, db: DbIndex, key: &[u8]) -> Result<Option<CollectionLoad>> {
        let db = self.physical(db);
        match self.only_on_disk(db, key)? {
            Some((slot, stored)) if self.takes_long(db, slot, &stored)? => {
                self.load_of(db, slot, key, stored).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn load_of(
        &mut self,
        db: PhysicalDb,
        slot: u16,
        key: &[u8],
        stored: Stored,
    ) -> Result<CollectionLoad> {
        let (place, _) = stored.elements(db, slot)?;
        self.database_mut(db).write_set.prepare_export(place);
        let collection = self.collection_snapshot(db, slot, key, stored)?;
        Ok(self.follow(key, place, LoadSource::Records(Box::new(collection))))
    }

    /// Creates a load, and starts to track which elements change.
    fn follow(&mut self, key: &[u8], place: ElementPlace, source: LoadSource) -> CollectionLoad {
        self.residency.loads.begun += 1;
        let (db, number) = (place.db, self.residency.loads.begun);
        let followed = Followed::new(number, place.prefix());
        self.database_mut(db).write_set.follow(followed);
        let subject = Subject {
            id: LoadId { db, number },
            key: key.into(),
            place,
        };
        CollectionLoad {
            subject,
            source,
            most_bytes: u64::MAX,
            fits_free_memory: false,
        }
    }

    /// Whether a read snapshot shares the collection at `key`, and copying it under the lock would take too long. Strings share chunks.
    pub(crate) fn is_slow_to_copy(&self, db: PhysicalDb, at: Position, key: &[u8]) -> bool {
        let shared = self.database(db).find(at, key).and_then(Entry::shared);
        // The loader's copy has its elements in another order. Below this level, the results of entries depend on that order.
        let shared = shared.filter(|_| self.level() >= level::LARGE_VALUES);
        shared.is_some_and(|(place, object)| {
            place.has_records()
                && object.kind().layout() != Layout::Chunks
                && self.work.is_long(object.work(usize::MAX))
        })
    }

    /// Drops a shared collection from memory, and has the loader bring a copy back. Commands work on parts until then.
    pub(crate) fn copy_later(&mut self, db: PhysicalDb, at: Position, key: &[u8]) {
        let shared = self.database(db).find(at, key).and_then(Entry::shared);
        let Some((place, object)) = shared else {
            return;
        };
        let load = self.follow(key, place, LoadSource::Shared(Arc::clone(object)));
        self.residency.loads.copies.push_back(load);
        let record_key = RecordKey::new(&self.hasher, db, at, key).to_vec();
        let index = LogIndex(self.applied.applied_index);
        let database = self.database_mut(db);
        database.unsaved_cold_keys.insert(record_key, index);
        if let Some(entry) = database.take(at, key) {
            self.schedule_expiry(db, at, first_expiry_of_entry_ms(&entry));
        }
    }

    /// Begins the next queued load, if there is one and memory seems to have room.
    pub fn next_load(&mut self) -> Result<Option<CollectionLoad>> {
        if let Some(copy) = self.residency.loads.copies.pop_front() {
            return Ok(Some(copy));
        }
        while let Some((db, key)) = self.residency.loads.due.pop_front() {
            let at = self.hasher.position(&key);
            if self.database(db).find(at, &key).is_some() {
                continue;
            }
            let stored = self.read_cold(db, at, &key)?;
            let Some(stored) = stored.filter(|stored| !stored.encoding.is_flat()) else {
                continue;
            };
            let free_bytes = self.free_bytes();
            let room_bytes = self.load_share_bytes().max(free_bytes);
            if stored.guessed_footprint() < room_bytes {
                let fits = stored.footprint().is_some_and(|bytes| bytes < free_bytes);
                let mut load = self.load_of(db, at.slot, &key, stored)?;
                load.fits_free_memory = fits;
                return Ok(Some(load.within(room_bytes)));
            }
        }
        Ok(None)
    }

    /// Takes a loaded collection into memory, or returns the changes since its load began.
    pub fn install_loaded(&mut self, mut loaded: Loaded) -> Result<LoadOutcome> {
        let (id, place) = (loaded.subject.id, loaded.subject.place);
        // The data set in which the load began may have been replaced.
        let followed = self.database_mut(id.db).write_set.followed(id.number);
        let Some(followed) = followed.filter(|followed| !followed.is_lost()) else {
            self.end_load(id);
            return Ok(LoadOutcome::Left);
        };
        let (keys, is_behind) = followed.take(CHANGES_AT_ONCE);
        let mut changes = ChangedElements(Vec::with_capacity(keys.len()));
        for key in keys {
            let newest = match RecordKey::of_element(&key) {
                Some(record_key) => {
                    let newest = self.layers(id.db).get(&record_key)?;
                    // The key of a long element is truncated. If such an element was deleted, its key cannot identify it.
                    (newest.is_some() || !record_key.is_cut()).then_some(newest)
                }
                None => None,
            };
            let Some(newest) = newest else {
                self.end_load(id);
                return Ok(LoadOutcome::Left);
            };
            changes.0.push((Bytes::from(key.into_vec()), newest));
        }
        if is_behind {
            return Ok(LoadOutcome::Behind(Box::new(loaded), changes));
        }
        self.end_load(id);
        let key = &loaded.subject.key;
        let at = self.hasher.position(key);
        let now = self.read_cold(id.db, at, key)?;
        let is_cold = self.database(id.db).find(at, key).is_none();
        let Some(now) = now.filter(|now| is_cold && !now.encoding.is_flat()) else {
            return Ok(LoadOutcome::Left);
        };
        let (own, meta) = now.elements(id.db, at.slot)?;
        // Changes that came in several batches may contradict each other. The load is then discarded.
        let is_whole =
            own == place && loaded.catch_up(&changes).is_ok() && loaded.object.finish(meta).is_ok();
        if !is_whole {
            return Ok(LoadOutcome::Left);
        }
        let Loaded { subject, object } = loaded;
        self.install_large((at, &subject.key), place, object, now.expire_at_ms);
        Ok(LoadOutcome::Installed)
    }

    /// Ends a load, whatever its result, and stops tracking its changes.
    pub fn end_load(&mut self, id: LoadId) {
        self.database_mut(id.db).write_set.unfollow(id.number);
    }

    /// Whether a cold collection that is in use, and takes `bytes` once it is loaded, belongs in memory.
    pub(super) fn fits_if_used(&self, bytes: u64) -> bool {
        bytes < self.load_share_bytes()
            || bytes.saturating_add(bytes / SPARE_PARTS) < self.free_bytes()
    }

    /// The most bytes for which other keys make room, if no client waits for the load.
    fn load_share_bytes(&self) -> u64 {
        self.capacity.share_bytes(LOADED_PARTS).unwrap_or(u64::MAX)
    }

    /// The bytes that can be loaded before any value is dropped.
    fn free_bytes(&self) -> u64 {
        self.drop_above_bytes()
            .saturating_sub(self.bytes_to_weigh())
    }
}
