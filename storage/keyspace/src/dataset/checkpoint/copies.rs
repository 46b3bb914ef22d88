//! Copies of large collections that the next checkpoint makes.
//!
//! COPY, MOVE and RESTORE need the records of all elements under a new incarnation. Writing a million records under the lock would stop
//! every client for a second. So the command only notes a [`CopySnapshot`] of the source. Reads of the new collection go to that snapshot
//! in place of the disk, and changes go to the write set as usual. The next checkpoint streams the snapshot into its ingestion.
//!
//! The disk never holds a pending copy: after a crash, the log repeats the command.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use storage::Result;
use storage::engine::{Reader, Scan};

use crate::dataset::cold::merge::{Merge, directed};
use crate::dataset::cold::run::{Run, RunBuilder};
use crate::dataset::format::record::{self, ELEMENTS_PREFIX_BYTES, ElementPlace, Incarnation};
use crate::types::Discard;

/// The longest chain of pending copies, each made from a changed copy. A read passes through all. A further copy is written at once.
const MAX_DEPTH: usize = 8;

/// The records of one collection at one moment. It can be read without the lock, and holds back the removal of old files.
pub(crate) struct CopySnapshot {
    place: ElementPlace,
    /// Sorted lazily by the first reader, which usually does not hold the lock.
    changes: LazyLock<Run, Box<dyn FnOnce() -> Run + Send>>,
    below: Arc<dyn Reader>,
    /// The places of the snapshots below it, from the disk upwards.
    ancestors: Vec<ElementPlace>,
    memory_bytes: usize,
}

impl CopySnapshot {
    /// A snapshot made of `changes` on top of `below`: a view of the disk, or a pending copy.
    pub(crate) fn new(place: ElementPlace, changes: RunBuilder, below: Arc<dyn Reader>) -> Self {
        Self {
            place,
            memory_bytes: changes.memory_bytes(),
            changes: LazyLock::new(Box::new(|| changes.sort())),
            below,
            ancestors: Vec::new(),
        }
    }

    /// The same snapshot without some of its records.
    pub(crate) fn without(self: Arc<Self>, mut discards: Vec<Discard>) -> Self {
        let (place, ancestors, memory_bytes) =
            (self.place, self.places().collect(), self.memory_bytes);
        for key in discards
            .iter_mut()
            .flat_map(|it| [&mut it.keys.start, &mut it.keys.end])
        {
            key.splice(..0, place.prefix());
        }
        discards.sort_unstable_by(|a, b| a.keys.start.cmp(&b.keys.start));
        let rest = Arc::new(Remainder {
            all: self,
            discards,
        });
        Self {
            ancestors,
            memory_bytes,
            ..Self::new(place, RunBuilder::default(), rest)
        }
    }

    /// The place that its engine keys name. For an unchanged copy, this is the place of the source.
    pub(crate) fn place(&self) -> ElementPlace {
        self.place
    }

    /// The places of all collections that its records come from.
    fn places(&self) -> impl Iterator<Item = ElementPlace> {
        self.ancestors.iter().copied().chain([self.place])
    }

    /// Sorts the changes now, so that the first read need not.
    pub(crate) fn sort(&self) {
        LazyLock::force(&self.changes);
    }
}

impl Reader for CopySnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.changes
            .get(key)
            .map_or_else(|| self.below.get(key), Ok)
    }

    fn scan(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        let changes = Some(directed(self.changes.range(start, end), false));
        let below = self.below.scan(start, end);
        Box::new(Merge::new([changes, None], below, false))
    }

    fn scan_back(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        let changes = Some(directed(self.changes.range(start, end), true));
        let below = self.below.scan_back(start, end);
        Box::new(Merge::new([changes, None], below, true))
    }
}

/// The pieces of a range that are not discarded as a whole. A scan must not read through the others. `discards` are in order.
pub(crate) fn kept_ranges<'k>(
    discards: &'k [Discard],
    mut start: &'k [u8],
    end: &[u8],
) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut pieces = Vec::new();
    for Discard { keys, .. } in discards.iter().filter(|it| it.only.is_none()) {
        pieces.push((start.to_vec(), end.min(&keys.start).to_vec()));
        start = start.max(&keys.end);
    }
    pieces.push((start.to_vec(), end.to_vec()));
    pieces.retain(|(start, end)| start < end);
    pieces
}

/// The records of a snapshot that were not discarded.
struct Remainder {
    all: Arc<CopySnapshot>,
    /// With engine keys, in their order.
    discards: Vec<Discard>,
}

impl Remainder {
    fn has(&self, key: &Bytes, value: &Bytes) -> bool {
        let mut around = self
            .discards
            .iter()
            .filter(|it| *key >= it.keys.start && *key < it.keys.end);
        !around.any(|it| {
            it.only.as_ref().is_none_or(|only| {
                record::decode_element(key, value).is_ok_and(|(_, payload)| only(&payload))
            })
        })
    }

    fn filter<'s>(&'s self, scans: impl Iterator<Item = Scan<'s>> + 's) -> Scan<'s> {
        Box::new(scans.flatten().filter(|found| {
            found
                .as_ref()
                .map_or(true, |(key, value)| self.has(key, value))
        }))
    }
}

impl Reader for Remainder {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self
            .all
            .get(key)?
            .filter(|value| self.has(&Bytes::copy_from_slice(key), value)))
    }

    fn scan(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.filter(
            kept_ranges(&self.discards, start, end)
                .into_iter()
                .map(|(start, end)| self.all.scan(&start, &end)),
        )
    }

    fn scan_back(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.filter(
            kept_ranges(&self.discards, start, end)
                .into_iter()
                .rev()
                .map(|(start, end)| self.all.scan_back(&start, &end)),
        )
    }
}

/// A snapshot, read under the engine keys of another collection. Only that collection's keys may be looked up in it.
#[derive(Clone)]
pub(crate) struct PendingCopy {
    pub(crate) source: Arc<CopySnapshot>,
    pub(crate) place: ElementPlace,
    /// An estimate of the bytes that the checkpoint will write.
    pub(crate) disk_bytes: usize,
}

impl PendingCopy {
    /// Whether another pending copy may build on this one.
    pub(crate) fn may_be_source(&self) -> bool {
        self.source.ancestors.len() < MAX_DEPTH
    }

    /// A snapshot of the copy, with the `changes` made to it since.
    pub(crate) fn snapshot(&self, changes: RunBuilder) -> Arc<CopySnapshot> {
        if changes.is_empty() {
            return Arc::clone(&self.source);
        }
        let mut snapshot = CopySnapshot::new(self.place, changes, Arc::new(self.clone()));
        snapshot.ancestors = self.source.places().collect();
        snapshot.memory_bytes += self.source.memory_bytes;
        Arc::new(snapshot)
    }

    /// Whether it takes the place of a deleted collection, as after RENAME or a long trim.
    pub(crate) fn replaces(&self, is_deleted: impl Fn(&ElementPlace) -> bool) -> bool {
        self.source.places().any(|place| is_deleted(&place))
    }

    /// All its records, in order.
    pub(crate) fn records(&self) -> Scan<'_> {
        self.scan(&self.place.prefix(), &self.place.end_of_all())
    }

    fn source_key(&self, key: &[u8]) -> Vec<u8> {
        relocate(key, self.place, self.source.place)
    }

    fn with_own_keys<'s>(&'s self, records: Scan<'s>) -> Scan<'s> {
        Box::new(records.map(|record| {
            let (key, value) = record?;
            Ok((relocate(&key, self.source.place, self.place).into(), value))
        }))
    }
}

impl Reader for PendingCopy {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.source.get(&self.source_key(key))
    }

    fn scan(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        let (start, end) = (self.source_key(start), self.source_key(end));
        self.with_own_keys(self.source.scan(&start, &end))
    }

    fn scan_back(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        let (start, end) = (self.source_key(start), self.source_key(end));
        self.with_own_keys(self.source.scan_back(&start, &end))
    }
}

/// Moves an engine key from one collection to another. Order records and range ends keep their offset from the incarnation.
pub(crate) fn relocate(key: &[u8], from: ElementPlace, to: ElementPlace) -> Vec<u8> {
    let (prefix, element) = key.split_at(ELEMENTS_PREFIX_BYTES);
    debug_assert!((&from.prefix()[..]..=&from.end_of_all()[..]).contains(&prefix));
    let own = prefix.last_chunk().copied().map_or(0, u64::from_be_bytes);
    let incarnation = Incarnation(to.incarnation.0 + (own - from.incarnation.0));
    [&ElementPlace { incarnation, ..to }.prefix()[..], element].concat()
}

/// The pending copies of one database's write set.
#[derive(Clone, Default)]
pub(crate) struct PendingCopies {
    by_place: BTreeMap<ElementPlace, PendingCopy>,
    memory_bytes: usize,
    disk_bytes: usize,
}

impl PendingCopies {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_place.is_empty()
    }

    pub(crate) fn insert(&mut self, copy: PendingCopy) {
        self.memory_bytes += copy.source.memory_bytes;
        self.disk_bytes += copy.disk_bytes;
        let replaced = self.by_place.insert(copy.place, copy);
        assert!(replaced.is_none(), "a copy has a new incarnation");
    }

    /// Forgets the copy of a collection that is gone.
    pub(crate) fn remove(&mut self, place: ElementPlace) {
        if let Some(copy) = self.by_place.remove(&place) {
            self.memory_bytes -= copy.source.memory_bytes;
            self.disk_bytes -= copy.disk_bytes;
        }
    }

    pub(crate) fn get(&self, place: ElementPlace) -> Option<&PendingCopy> {
        self.by_place.get(&place)
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &PendingCopy> {
        self.by_place.values()
    }

    /// Bytes that their snapshots hold.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Bytes that count towards the limit of the write set. A single copy is free, so that it makes no other writer wait for the
    /// checkpoint under way.
    pub(crate) fn backlog_bytes(&self) -> usize {
        if self.by_place.len() > 1 {
            self.disk_bytes
        } else {
            0
        }
    }

    /// An estimate of the bytes that the checkpoint will write.
    pub(crate) fn disk_bytes(&self) -> usize {
        self.disk_bytes
    }
}
