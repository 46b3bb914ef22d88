//! Reads the keys of moving slots in chunks, while commands go on changing them.
//!
//! 1. The *pass* scans the slots once, and sends every key. Meanwhile the write set lists the records that change, in [`Departures`].
//! 2. The changed records are sent again. A chunk is *complete* if it leaves nothing to send.
//! 3. The source holds the slots, which stops all changes. After the next complete chunk, the target has exactly the source's data.
//!
//! A large collection is sent as its element records. It is never loaded, and a change resends only the elements that it has touched.
//! With `memory-only`, a collection without records is first sent in one piece, and so are all its changes each time. The target can then
//! keep it in memory. A long string whose expiry has changed is sent without its bytes.
//!
//! An export is local to one node, and ends with its process. The move is then aborted.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{ControlFlow, Deref};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use storage::engine::Reader;
use storage::ids::{DB_COUNT, DbIndex, Slot};
use storage::proto::shard::{MovedElement, MovedKey};
use storage::shard::Slots;
use storage::{Error, Result, level};

use crate::dataset::Dataset;
use crate::dataset::checkpoint::copies::CopySnapshot;
use crate::dataset::checkpoint::write_set::{Departures, KeyChange, LARGE_BYTES};
use crate::dataset::cold::walk::{self, Range};
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{
    self, ELEMENTS_PREFIX_BYTES, ElementPlace, LONG_KEY_BYTES, ParsedKey, PhysicalDb, RecordKey,
};
use crate::dataset::memory::entry::Entry;
use crate::dataset::memory::value_stream;
use crate::dataset::object::Object;
use crate::types::{Encoding, Kind, Size};

/// The overhead that each record adds to a chunk's size. It stands for the work that the record causes.
const RECORD_BYTES: usize = 160;
/// The same for a packed element. It has no allocation of its own, and takes memory mainly in the target's write set.
const PACKED_RECORD_BYTES: usize = 24;
/// The most keys that are read before the shared lock is released. Writes wait meanwhile.
const KEYS_PER_LOCK: usize = 128;

/// The next keys for the target.
#[derive(Debug, Default)]
pub struct Exported {
    /// In the order in which the target must take them.
    pub keys: Vec<MovedKey>,
    /// Whether nothing was left to send when the chunk ended.
    pub is_complete: bool,
    bytes_left: usize,
    records_left: usize,
    /// The elements of the last key, while they are being packed.
    packed: Option<Vec<u8>>,
}

impl Exported {
    fn push(&mut self, key: MovedKey) {
        self.count(&key.key, key.all_elements.as_ref().or(key.payload.as_ref()));
        self.keys.push(key);
    }

    /// Adds a record of the collection at `place` to the last key.
    fn push_element(
        &mut self,
        place: ElementPlace,
        engine_key: &[u8],
        record: Option<Bytes>,
        is_change: bool,
    ) {
        let (prefix, key) = engine_key.split_at(ELEMENTS_PREFIX_BYTES);
        self.count(key, record.as_ref());
        let element = MovedElement {
            key: Bytes::copy_from_slice(key),
            record,
            is_expiry: prefix != place.prefix(),
            is_change,
        };
        if let Some(packed) = &mut self.packed {
            packed.extend(element.encode_length_delimited_to_vec());
        } else if let Some(last) = self.keys.last_mut() {
            last.elements.push(element);
        }
    }

    fn end_packing(&mut self) {
        if let Some((packed, last)) = self.packed.take().zip(self.keys.last_mut()) {
            last.packed_elements = packed.into_boxed_slice().into();
        }
    }

    fn count(&mut self, key: &[u8], value: Option<&Bytes>) {
        let overhead = match self.packed {
            Some(_) => PACKED_RECORD_BYTES,
            None => RECORD_BYTES,
        };
        self.bytes_left = self
            .bytes_left
            .saturating_sub(overhead + key.len() + value.map_or(0, Bytes::len));
        self.records_left = self.records_left.saturating_sub(1);
    }

    fn is_full(&self) -> bool {
        self.bytes_left == 0 || self.records_left == 0
    }
}

/// The progress of sending the keys of moving slots to their target.
pub struct Export {
    departures: Arc<Mutex<Departures>>,
    /// Where the pass resumes, for each slot and database that had keys at the start. Keys created later are sent as changes.
    unvisited: VecDeque<(PhysicalDb, Position)>,
    visited_keys: u64,
    /// Keys that wait to be sent. Each is read when its turn comes.
    due: VecDeque<(PhysicalDb, Vec<u8>, KeyChange)>,
    /// The engine key of the last change that was taken.
    last_change: Vec<u8>,
    copying: Option<Copying>,
    known: KnownKeys,
    /// Whether whole collections go as [`MovedKey::packed_elements`]. That saves memory where all must be in one chunk.
    pub(crate) packs: bool,
}

/// Keys that the target already has, and whose changes cannot be sent from their engine key alone.
#[derive(Clone, Default)]
pub(crate) struct KnownKeys {
    /// The large collections, by the engine keys of their own records.
    pub(crate) places: BTreeMap<Vec<u8>, ElementPlace>,
    /// The full names of long keys. An engine key holds only the start of such a name.
    pub(crate) long_keys: BTreeMap<(PhysicalDb, Position), BTreeSet<Vec<u8>>>,
}

/// A large collection whose elements are being sent from a snapshot.
struct Copying {
    head: MovedKey,
    elements: Arc<CopySnapshot>,
    next: Vec<u8>,
}

impl Dataset {
    /// Begins to export the slots of the move `id`. `None` unless that is this Region's outgoing move, and this replica has its keys.
    pub fn export(&mut self, id: u64) -> Option<Export> {
        let plan = self.shard.outgoing();
        let slots = Slots::of(&plan.filter(|it| it.id == id && !self.is_witness())?.slots);
        let mut unvisited = VecDeque::new();
        for &db in self.databases.mapping.iter().take(DB_COUNT.into()) {
            let used = self.databases.used_slots(db, 0);
            let used = used.filter(|slot| slots.has(Slot(*slot)));
            unvisited.extend(used.map(|slot| (db, Position { slot, hash: 0 })));
        }
        let departures = Arc::new(Mutex::new(Departures::of(slots)));
        self.note_departures(Some(&departures));
        Some(Export {
            unvisited,
            ..Export::of_changes(departures, KnownKeys::default())
        })
    }

    pub(crate) fn note_departures(&mut self, departures: Option<&Arc<Mutex<Departures>>>) {
        for database in self.databases.iter_mut() {
            database.write_set.departures = departures.cloned();
        }
    }
}

impl Export {
    /// An export of only the changes that `departures` notes.
    pub(crate) fn of_changes(departures: Arc<Mutex<Departures>>, known: KnownKeys) -> Self {
        Self {
            departures,
            unvisited: VecDeque::new(),
            visited_keys: 0,
            due: VecDeque::new(),
            last_change: Vec::new(),
            copying: None,
            known,
            packs: false,
        }
    }

    /// The number of keys that the pass has copied completely so far.
    pub fn copied_keys(&self) -> u64 {
        self.visited_keys
            .saturating_sub(self.due.len() as u64 + u64::from(self.copying.is_some()))
    }

    /// Whether only changes are left.
    pub fn has_passed(&self) -> bool {
        self.unvisited.is_empty() && self.due.is_empty() && self.copying.is_none()
    }

    /// Whether the pass has ended. Unlike [`Self::has_passed`], it stays true while a changed key is being sent.
    pub fn has_visited_all(&self) -> bool {
        !self.last_change.is_empty() || self.has_passed()
    }

    /// The number of changed records that wait.
    pub fn changes(&self) -> usize {
        self.departures.lock().len()
    }

    /// Returns the next chunk, which ends at about `bytes` or `records`. `lock` locks the Region's memory, and is called several times,
    /// briefly. `None` if changes were missed: the move has ended, a snapshot has replaced the memory, or there were too many changes.
    pub fn next_chunk<D: Deref<Target = Dataset>>(
        &mut self,
        lock: impl Fn() -> D,
        bytes: usize,
        records: usize,
    ) -> Result<Option<Exported>> {
        let mut chunk = Exported {
            bytes_left: bytes,
            records_left: records,
            ..Exported::default()
        };
        loop {
            self.copy_elements(&mut chunk)?;
            chunk.end_packing();
            let dataset = lock();
            let noted = dataset
                .database(PhysicalDb(0))
                .write_set
                .departures
                .as_ref();
            if !noted.is_some_and(|it| Arc::ptr_eq(it, &self.departures))
                || self.departures.lock().is_lost()
            {
                return Ok(None);
            }
            let most_keys = chunk.keys.len() + KEYS_PER_LOCK;
            while self.copying.is_none()
                && !chunk.is_full()
                && chunk.keys.len() < most_keys
                && self.advance(&dataset, &mut chunk)?
            {}
            chunk.is_complete = self.has_passed() && self.changes() == 0;
            if chunk.is_complete || chunk.is_full() {
                return Ok(Some(chunk));
            }
        }
    }

    /// Does the next unit of work. Returns false if nothing is left.
    fn advance(&mut self, dataset: &Dataset, chunk: &mut Exported) -> Result<bool> {
        if let Some((db, key, change)) = self.due.pop_front() {
            let is_expiry = change == KeyChange::Expiry;
            match is_expiry.then(|| only_expiry(dataset, db, &key)).flatten() {
                Some(head) => chunk.push(head),
                None => self.send(dataset, db, &key, chunk)?,
            }
        } else if let Some((db, from)) = self.unvisited.pop_front() {
            self.visit(dataset, db, from, chunk)?;
        } else {
            let next = self.departures.lock().take_key_after(&self.last_change);
            let Some((changed, change)) = next else {
                return Ok(false);
            };
            self.make_due(dataset, &changed, change)?;
            self.last_change = changed;
        }
        Ok(true)
    }

    /// Continues the pass in one slot. Small values go into the chunk at once; large ones and long keys are queued.
    fn visit(
        &mut self,
        dataset: &Dataset,
        db: PhysicalDb,
        from: Position,
        chunk: &mut Exported,
    ) -> Result<()> {
        let most_keys = self.visited_keys + KEYS_PER_LOCK as u64;
        let range = Range::of_names(db, from, u32::MAX);
        let _ = walk::walk_slot(dataset, range, |hash, group| {
            if chunk.is_full() || self.visited_keys >= most_keys {
                self.unvisited.push_front((db, Position { hash, ..from }));
                return ControlFlow::Break(());
            }
            for found in group.drain(..) {
                self.visited_keys += 1;
                if found.object.encoding().is_flat() && found.key.len() < LONG_KEY_BYTES {
                    let name = named(dataset, db, &found.key);
                    chunk.push(moved(name, &found.object, found.object.payload()));
                } else {
                    self.due
                        .push_back((db, found.key.into_owned(), KeyChange::Value));
                }
            }
            ControlFlow::Continue(())
        })?;
        Ok(())
    }

    /// Queues the key of a changed record for sending.
    fn make_due(&mut self, dataset: &Dataset, engine_key: &[u8], change: KeyChange) -> Result<()> {
        let ParsedKey::Meta { db, position, rest } = record::parse_key(engine_key)? else {
            return Ok(());
        };
        if rest.len() < LONG_KEY_BYTES {
            self.due.push_back((db, rest.to_vec(), change));
            return Ok(());
        }
        let mut keys = self
            .known
            .long_keys
            .remove(&(db, position))
            .unwrap_or_default();
        let range = Range::of_names(db, position, position.hash).without_strings();
        walk::for_each(dataset, range, |found| {
            keys.insert(found.key.into_owned());
        })?;
        self.due
            .extend(keys.into_iter().map(|key| (db, key, KeyChange::Value)));
        Ok(())
    }

    /// Adds the current state of a key. For a collection that the target has already, it adds only the changed elements.
    fn send(
        &mut self,
        dataset: &Dataset,
        db: PhysicalDb,
        key: &[u8],
        chunk: &mut Exported,
    ) -> Result<()> {
        let record_key = RecordKey::new(&dataset.hasher, db, dataset.hasher.position(key), key);
        let (mut head, place) = read(dataset, db, record_key.position, key)?;
        if record_key.is_cut() && head.payload.is_some() {
            self.known
                .long_keys
                .entry((db, record_key.position))
                .or_default()
                .insert(key.to_vec());
        }
        let (engine_key, mut departures) = (record_key.to_vec(), self.departures.lock());
        // After a RENAME, the place may be tracked for another key.
        let sent = self
            .known
            .places
            .remove(&engine_key)
            .filter(|sent| departures.follows(*sent, &engine_key));
        if let Some(former) = sent.filter(|_| sent != place) {
            departures.unfollow(former);
        }
        let Some(place) = place else {
            chunk.push(head);
            return Ok(());
        };
        self.known.places.insert(engine_key.clone(), place);
        let may_go_on = place.has_records() || dataset.level() >= level::PARTIAL_CHANGES;
        if sent == Some(place) && may_go_on {
            chunk.push(MovedKey {
                goes_on: true,
                ..head
            });
            return send_changes(dataset, place, &mut departures, chunk);
        }
        departures.follow(place, engine_key);
        let entry = dataset.database(db).find(record_key.position, key);
        if let Some((_, object)) = entry
            .and_then(Entry::collected)
            .filter(|_| !place.has_records())
        {
            head.all_elements = Some(value_stream::encode_elements(object, &dataset.hasher).into());
            chunk.push(head);
            return Ok(());
        }
        let elements = dataset.snapshot_elements(place);
        self.copying = Some(Copying {
            head,
            next: elements.place().prefix().to_vec(),
            elements,
        });
        Ok(())
    }

    /// Continues to copy a large collection. This needs no lock.
    fn copy_elements(&mut self, chunk: &mut Exported) -> Result<()> {
        let Some(copying) = &mut self.copying else {
            return Ok(());
        };
        let place = copying.elements.place();
        // The target derives the order of scores.
        let end = if copying.head.kind == u32::from(Kind::ZSet.code()) {
            place.end()
        } else {
            place.end_of_all()
        };
        chunk.push(copying.head.clone());
        copying.head.goes_on = true;
        chunk.packed = self.packs.then(Vec::new);
        for (nth, element) in copying.elements.scan(&copying.next, &end).enumerate() {
            let (engine_key, record) = element?;
            if chunk.is_full() && nth > 0 {
                copying.next = engine_key.to_vec();
                return Ok(());
            }
            chunk.push_element(place, &engine_key, Some(record), false);
        }
        self.copying = None;
        Ok(())
    }
}

/// Adds changed elements of the collection at `place`, at least one.
fn send_changes(
    dataset: &Dataset,
    place: ElementPlace,
    departures: &mut Departures,
    chunk: &mut Exported,
) -> Result<()> {
    let layers = dataset.layers(place.db).of_collection(place);
    while let Some((engine_key, held)) = departures.take_element(place) {
        let record = match RecordKey::of_element(&engine_key) {
            Some(key) if place.has_records() => layers.get(&key)?,
            _ => held,
        };
        chunk.push_element(place, &engine_key, record, true);
        if chunk.is_full() && place.has_records() {
            break;
        }
    }
    departures.keep_rest(place);
    Ok(())
}

/// A long flat value without its bytes. `None` for any other value.
fn only_expiry(dataset: &Dataset, db: PhysicalDb, key: &[u8]) -> Option<MovedKey> {
    let entry = dataset
        .database(db)
        .find(dataset.hasher.position(key), key)?;
    let is_worth_it =
        entry.bytes().len() > LARGE_BYTES && dataset.level() >= level::PARTIAL_CHANGES;
    is_worth_it.then(|| MovedKey {
        goes_on: true,
        ..moved(named(dataset, db, key), &Object::memory(entry, 0), &[])
    })
}

/// A key as it is now, even if it has expired, and the place of its elements if it is large.
pub(crate) fn read(
    dataset: &Dataset,
    db: PhysicalDb,
    at: Position,
    key: &[u8],
) -> Result<(MovedKey, Option<ElementPlace>)> {
    let name = named(dataset, db, key);
    let mut meta = Vec::new();
    let (object, place) = if let Some(entry) = dataset.database(db).find(at, key) {
        let collected = entry
            .collected()
            .inspect(|(_, object)| object.meta(&mut meta));
        (Object::memory(entry, 0), collected.map(|(place, _)| place))
    } else if dataset.may_be_cold(db, at)
        && let Some(stored) = dataset.read_cold(db, at, key)?
    {
        let elements = (!stored.encoding.is_flat())
            .then(|| stored.elements(db, at.slot))
            .transpose()?;
        let place = elements
            .inspect(|(_, reported)| meta.extend_from_slice(reported))
            .map(|(place, _)| place);
        (Object::disk(stored, None, 0), place)
    } else {
        return Ok((name, None));
    };
    let payload = match place {
        Some(_) => &meta[..],
        None => object.payload(),
    };
    let mut moved = moved(name, &object, payload);
    if let Some(size) = object.size().filter(|_| dataset.level() >= level::BACKLOGS) {
        (moved.size_bytes, moved.size_nodes) = (Some(size.bytes), size.nodes);
    }
    Ok((moved, place))
}

/// The size of a large collection, if its source knows it.
pub(crate) fn size_of_moved(moved: &MovedKey) -> Option<Size> {
    Some(Size {
        bytes: moved.size_bytes?,
        nodes: moved.size_nodes,
    })
}

/// The type and the encoding of a key that has a payload.
pub(crate) fn type_of(moved: &MovedKey) -> Result<(Kind, Encoding)> {
    let kind = Kind::from_code(moved.kind as u8).ok_or_else(|| malformed("no such type"))?;
    let encoding = Encoding::from_code(kind, moved.encoding as u8);
    Ok((kind, encoding.ok_or_else(|| malformed("no such encoding"))?))
}

/// Validates a database number from another Region.
pub(crate) fn database_of(db: u32) -> Result<DbIndex> {
    let known = u8::try_from(db).ok().filter(|db| *db < DB_COUNT);
    known
        .map(DbIndex)
        .ok_or_else(|| malformed("no such database"))
}

/// The error for a malformed [`MovedKey`].
pub(crate) fn malformed(what: &str) -> Error {
    Error::corrupt("piece of a move", what)
}

/// A key with only its name. Without a payload, it means that the key is deleted.
pub(crate) fn named(dataset: &Dataset, db: PhysicalDb, key: &[u8]) -> MovedKey {
    let logical = dataset.databases.logical(db);
    MovedKey {
        db: logical.map_or(0, |db| db.get().into()),
        key: Bytes::copy_from_slice(key),
        is_blessed: dataset.is_blessed(db, key),
        ..MovedKey::default()
    }
}

pub(crate) fn moved(name: MovedKey, object: &Object<'_>, payload: &[u8]) -> MovedKey {
    MovedKey {
        payload: Some(Bytes::copy_from_slice(payload)),
        kind: object.kind().code().into(),
        encoding: object.encoding().code().into(),
        expire_at_ms: object.expire_at_ms(),
        ..name
    }
}
