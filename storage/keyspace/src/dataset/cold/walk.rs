//! Walks the keys of a slot in order, merging those in memory with those only on disk.

use std::borrow::Cow;
use std::cell::RefCell;
use std::hash::Hasher;
use std::iter::Peekable;
use std::ops::ControlFlow;
use std::rc::Rc;

use bytes::Bytes;
use siphasher::sip::SipHasher13;
use smallvec::SmallVec;
use storage::engine::Scan;
use storage::ids::{DbIndex, SLOT_COUNT};
use storage::{Result, keys};

use super::merge::Merge;
use crate::dataset::Dataset;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{self, ParsedKey, PhysicalDb, RecordKey, Stored};
use crate::dataset::memory::database::Database;
use crate::dataset::memory::entry::Entry;
use crate::dataset::object::Object;

/// A key that a walk has found. It may have expired.
pub(crate) struct WalkedKey<'a> {
    pub(crate) key: Cow<'a, [u8]>,
    pub(crate) object: Object<'a>,
}

impl WalkedKey<'_> {
    /// The bytes of the key and of a flat value. They are the same on every replica.
    pub(crate) fn flat_bytes(&self) -> usize {
        match self.object.encoding().is_flat() {
            true => self.key.len() + self.object.payload().len(),
            false => self.key.len(),
        }
    }
}

/// Keys with the same hash, in order of their bytes.
pub(crate) type HashGroup<'a> = SmallVec<WalkedKey<'a>, 1>;

/// Which keys of a slot to walk, and at what time.
#[derive(Clone, Copy)]
pub(crate) struct Range {
    pub(crate) db: PhysicalDb,
    pub(crate) from: Position,
    /// The last hash to walk, inclusive.
    pub(crate) last_hash: u32,
    pub(crate) now_ms: u64,
    /// Whether the elements of large collections that are only on disk are wanted.
    pub(crate) elements: bool,
    /// A collection whose elements have more bytes comes without them.
    pub(crate) most_bytes: u64,
    /// Whether the bytes of strings are wanted.
    pub(crate) strings: bool,
}

impl Range {
    /// A range that reads no elements, at time 0, when nothing has expired.
    pub(crate) fn of_names(db: PhysicalDb, from: Position, last_hash: u32) -> Self {
        Self {
            db,
            from,
            last_hash,
            now_ms: 0,
            elements: false,
            most_bytes: u64::MAX,
            strings: true,
        }
    }

    /// For a walk that reads no string.
    pub(crate) fn without_strings(self) -> Self {
        Self {
            strings: false,
            ..self
        }
    }
}

/// Gives `visit` the keys of one slot in ascending order of hashes, all keys of one hash together, until it breaks.
/// `visit` may take the keys.
pub(crate) fn walk_slot<'a>(
    dataset: &'a Dataset,
    range: Range,
    visit: impl FnMut(u32, &mut HashGroup<'a>) -> ControlFlow<()>,
) -> Result<ControlFlow<()>> {
    walk_slot_with(dataset, range, None, visit)
}

/// One scan of the disk for the walks of ascending slots. Opening a scan takes as long as reading dozens of keys.
#[derive(Default)]
pub(crate) struct SharedScan<'a>(Rc<RefCell<Option<Peekable<Scan<'a>>>>>);

impl<'a> SharedScan<'a> {
    /// The most records of elements or of other databases that are passed between two slots. Behind more, a new scan begins.
    const MOST_PASSED: usize = 4;

    fn range(&self, dataset: &'a Dataset, start: &[u8], end: Vec<u8>) -> Scan<'a> {
        let is_before =
            |pair: &Result<(Bytes, Bytes)>| pair.as_ref().is_ok_and(|(key, _)| key < start);
        let mut scan = self.0.borrow_mut();
        if scan
            .as_mut()
            .is_none_or(|scan| (0..Self::MOST_PASSED).all(|_| scan.next_if(is_before).is_some()))
        {
            *scan = Some(
                dataset
                    .engine
                    .scan(start, &keys::data_records(0, SLOT_COUNT).1)
                    .peekable(),
            );
        }
        let scan = Rc::clone(&self.0);
        Box::new(std::iter::from_fn(move || {
            scan.borrow_mut()
                .as_mut()?
                .next_if(|pair| pair.as_ref().map_or(true, |(key, _)| *key < end))
        }))
    }
}

/// Like [`walk_slot`], perhaps as one of many.
pub(crate) fn walk_slot_with<'a>(
    dataset: &'a Dataset,
    range: Range,
    shared: Option<&SharedScan<'a>>,
    mut visit: impl FnMut(u32, &mut HashGroup<'a>) -> ControlFlow<()>,
) -> Result<ControlFlow<()>> {
    let database = dataset.database(range.db);
    let mut disk = match database.is_complete(range.from.slot) {
        true => None,
        false => Some(Box::new(SlotOnDisk::new(dataset, range, shared)?)),
    };
    if shared.is_some() {
        warm_ahead(database, range.from.slot);
    }
    // A walk of all keys comes here for each slot, which often has only one key. So nothing is allocated for a short table.
    let (mut ordered, hashes) = (
        SmallVec::<(u32, &Entry), 64>::new(),
        range.from.hash..=range.last_hash,
    );
    let walked = |&(_, entry): &(u32, &'a Entry)| WalkedKey {
        key: Cow::Borrowed(entry.key()),
        object: Object::memory(entry, range.now_ms),
    };
    if let Some(table) = database.slot(range.from.slot) {
        for segment in table.segments_between(range.from.hash, range.last_hash) {
            ordered.clear();
            for (hash, entry) in segment.hashed().filter(|(hash, _)| hashes.contains(hash)) {
                if shared.is_some() {
                    entry.warm_cache();
                }
                ordered.push((hash, entry));
            }
            ordered.sort_unstable_by_key(|(hash, _)| *hash);
            for same in ordered.chunk_by(|a, b| a.0 == b.0) {
                let (hash, mut group) = match same {
                    [] => continue,
                    [only] => (only.0, HashGroup::inline([walked(only)])),
                    [first, ..] => (first.0, same.iter().map(walked).collect()),
                };
                if let Some(disk) = &mut disk {
                    if disk.visit_before(Some(hash), &mut visit)?.is_break() {
                        return Ok(ControlFlow::Break(()));
                    }
                    disk.take(hash, &mut group)?;
                }
                sort(&mut group);
                if visit(hash, &mut group).is_break() {
                    return Ok(ControlFlow::Break(()));
                }
            }
        }
    }
    disk.map_or(Ok(ControlFlow::Continue(())), |mut disk| {
        disk.visit_before(None, &mut visit)
    })
}

/// Prefetches for a walk over many slots: the tables of a later slot, and the first entry of a nearer one, whose table has arrived by now.
#[inline]
fn warm_ahead(database: &Database, slot: u16) {
    const SLOTS_AHEAD: u16 = 4;
    let segment = |ahead| database.slot(slot + ahead)?.segments_from(0).next();
    segment(2 * SLOTS_AHEAD).inspect(|it| it.warm_cache());
    segment(SLOTS_AHEAD)
        .and_then(|it| it.iter().next())
        .inspect(|it| it.warm_cache());
}

#[inline]
fn sort(group: &mut HashGroup<'_>) {
    if group.len() > 1 {
        group.sort_unstable_by(|a, b| a.key.cmp(&b.key));
    }
}

/// Like [`walk_slot`], but gives `visit` one key at a time, and walks the whole range.
pub(crate) fn for_each<'a>(
    dataset: &'a Dataset,
    range: Range,
    mut visit: impl FnMut(WalkedKey<'a>),
) -> Result<()> {
    let _ = walk_slot(dataset, range, |_, group| {
        group.drain(..).for_each(&mut visit);
        ControlFlow::Continue(())
    })?;
    Ok(())
}

/// The keys of a slot that are only on disk, in order.
struct SlotOnDisk<'a> {
    dataset: &'a Dataset,
    range: Range,
    scan: Merge<'a>,
    next: Option<(u32, WalkedKey<'a>)>,
}

impl<'a> SlotOnDisk<'a> {
    fn new(dataset: &'a Dataset, range: Range, shared: Option<&SharedScan<'a>>) -> Result<Self> {
        let start = record::prefix(range.db, range.from);
        let slot = range.from.slot;
        let end = match range.last_hash.checked_add(1) {
            Some(hash) => record::prefix(range.db, Position { slot, hash }).to_vec(),
            None => record::slot_end(range.db, slot).to_vec(),
        };
        // The disk of a private data set is read slot by slot, and its scans omit strings.
        assert!(dataset.private.is_none() || !range.strings);
        let disk = match shared.filter(|_| dataset.private.is_none()) {
            Some(shared) => shared.range(dataset, &start, end.clone()),
            None => dataset.engine.scan(&start, &end),
        };
        let unsaved = &dataset.database(range.db).unsaved_cold_keys;
        let layers = dataset.layers(range.db);
        let unsaved = unsaved
            .range(start.to_vec()..end)
            .filter_map(move |(key, _)| {
                let newest = layers.waiting(&RecordKey::of_key(key)?)?;
                Some((key.clone().into(), newest))
            });
        let scan = Merge::new([Some(Box::new(unsaved)), None], disk, false);
        let mut cold = Self {
            dataset,
            range,
            scan,
            next: None,
        };
        cold.advance()?;
        Ok(cold)
    }

    /// Visits the remaining keys whose hashes are below `end`, or all of them.
    fn visit_before(
        &mut self,
        end: Option<u32>,
        visit: &mut dyn FnMut(u32, &mut HashGroup<'a>) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>> {
        while let Some((hash, _)) = self.next
            && end.is_none_or(|end| hash < end)
        {
            let mut group = HashGroup::new();
            self.take(hash, &mut group)?;
            sort(&mut group);
            if visit(hash, &mut group).is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Moves the next keys to `group`, as long as they have this hash.
    fn take(&mut self, hash: u32, group: &mut HashGroup<'a>) -> Result<()> {
        while let Some((_, found)) = self.next.take_if(|(at, _)| *at == hash) {
            group.push(found);
            self.advance()?;
        }
        Ok(())
    }

    fn object(&self, at: Position, stored: Stored) -> Result<Object<'a>> {
        let mut object = None;
        if self.range.elements
            && !stored.encoding.is_flat()
            && stored
                .size()
                .is_none_or(|size| size.bytes <= self.range.most_bytes)
        {
            let (_, elements) = self
                .dataset
                .read_elements(self.range.db, at.slot, &stored)?;
            object = Some(elements);
        }
        Ok(Object::disk(stored, object, self.range.now_ms))
    }

    /// Finds the next key that is on disk, is not deleted, and is not in memory.
    fn advance(&mut self) -> Result<()> {
        let Range { db, .. } = self.range;
        let database = self.dataset.database(db);
        self.next = None;
        for pair in &mut self.scan {
            let (engine_key, value) = pair?;
            let ParsedKey::Meta { position, rest, .. } = record::parse_key(&engine_key)? else {
                continue;
            };
            let mut stored = Stored::decode(&value)?;
            if stored.index < database.flushed_at {
                continue;
            }
            let key = stored.long_key.as_deref().unwrap_or(rest).to_vec();
            if database.find(position, &key).is_some() {
                continue;
            }
            let record_key = RecordKey::new(&self.dataset.hasher, db, position, &key);
            match self.dataset.layers(db).waiting(&record_key) {
                Some(Some(newer)) => stored = Stored::decode(&newer)?,
                Some(None) => continue,
                None => {}
            }
            if database.hides(&stored) {
                continue;
            }
            if self.range.strings {
                stored.attach(&*self.dataset.engine, || engine_key.to_vec())?;
            }
            let key = Cow::Owned(key);
            let object = self.object(position, stored)?;
            self.next = Some((position.hash, WalkedKey { key, object }));
            break;
        }
        Ok(())
    }
}

/// The sum over all keys of a hash of database, key, type, encoding, expiry and value. It does not depend on which keys are in memory, or
/// on their order.
pub(crate) fn digest(dataset: &Dataset) -> Result<u64> {
    let mut digest = 0u64;
    let mut bytes = Vec::new();
    for (db, &physical) in (0..).map(DbIndex).zip(&dataset.databases.mapping) {
        for slot in dataset.owned_slots(physical, 0) {
            let mut range = Range::of_names(physical, Position { slot, hash: 0 }, u32::MAX);
            range.elements = true;
            for_each(dataset, range, |found| {
                digest = digest.wrapping_add(digest_of(db, &found, &mut bytes));
            })?;
        }
    }
    Ok(digest)
}

fn digest_of(db: DbIndex, found: &WalkedKey<'_>, bytes: &mut Vec<u8>) -> u64 {
    begin_digest(db, found, bytes);
    match found.object.collected() {
        Some(collected) => bytes.extend_from_slice(&collected.digest().to_le_bytes()),
        None => bytes.extend_from_slice(found.object.payload()),
    }
    end_digest(bytes)
}

/// The digest of one key, without the elements of a large collection.
pub(crate) fn outline(db: DbIndex, found: &WalkedKey<'_>, bytes: &mut Vec<u8>) -> u64 {
    begin_digest(db, found, bytes);
    if found.object.encoding().is_flat() {
        bytes.extend_from_slice(found.object.payload());
    }
    end_digest(bytes)
}

fn begin_digest(db: DbIndex, found: &WalkedKey<'_>, bytes: &mut Vec<u8>) {
    let object = &found.object;
    bytes.clear();
    bytes.extend_from_slice(&[db.get(), object.kind().code(), object.encoding().code()]);
    let expiry = object.expire_at_ms();
    record::put_varint(bytes, expiry.map_or(0, |at_ms| at_ms.saturating_add(1)));
    record::put_varint(bytes, found.key.len() as u64);
    bytes.extend_from_slice(&found.key);
}

fn end_digest(bytes: &[u8]) -> u64 {
    let mut hasher = SipHasher13::new();
    hasher.write(bytes);
    hasher.finish()
}
