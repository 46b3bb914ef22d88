//! An index of the changed records of each large collection, for readers of collections that are not in memory.
//!
//! A write only notes where its record is. The first reader sorts the records of a collection. Later writes keep that order, until the
//! collection is loaded ([`Collections::forget_orders`]).

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use hashbrown::HashTable;
use smallvec::SmallVec;
use storage::random;

use super::RecordPlace;
use crate::dataset::format::record::{ELEMENTS_PREFIX_BYTES, ElementsPrefix};

/// The approximate bytes that a record takes in a sorted index, besides its key.
const ORDERED_BYTES: usize = 72;

/// Where records are, by engine key.
pub(super) type RecordPlaces = BTreeMap<Bytes, RecordPlace>;

/// Records as a checkpoint will write them, by engine key. `None` means deleted.
pub(super) type WrittenRecords = BTreeMap<Bytes, Option<Bytes>>;

/// The changed records of one collection.
pub(super) struct ChangedRecords {
    prefix: ElementsPrefix,
    /// Whether these are members with scores.
    has_scores: bool,
    /// A record that has moved is listed twice, and its last place counts.
    places: SmallVec<RecordPlace, 2>,
    in_order: OnceLock<Box<RecordPlaces>>,
    /// The order records that the checkpoint changes.
    by_score: OnceLock<Box<WrittenRecords>>,
}

/// The changed records of all large collections.
#[derive(Default)]
pub(super) struct Collections {
    table: HashTable<ChangedRecords>,
    places: usize,
    /// The number of collections whose changes have a score order.
    by_score: AtomicUsize,
    /// Whether a reader has ever sorted records by key.
    has_orders: AtomicBool,
    /// The approximate bytes of all sorted indexes.
    ordered_bytes: AtomicUsize,
}

/// Mixes the incarnation: incarnations are sequential numbers, and the table needs all bits to vary.
fn hash_of(prefix: &ElementsPrefix) -> u64 {
    let incarnation = prefix.last_chunk().copied().map_or(0, u64::from_be_bytes);
    random::next(&mut { incarnation })
}

impl Collections {
    fn get(&self, prefix: &ElementsPrefix) -> Option<&ChangedRecords> {
        self.table
            .find(hash_of(prefix), |changed| changed.prefix == *prefix)
    }

    fn get_mut(&mut self, prefix: &ElementsPrefix) -> Option<&mut ChangedRecords> {
        self.table
            .find_mut(hash_of(prefix), |changed| changed.prefix == *prefix)
    }

    /// Notes that a collection's record is in a new place.
    #[inline]
    pub(super) fn note(
        &mut self,
        prefix: &ElementsPrefix,
        place: RecordPlace,
        has_scores: bool,
        key: impl FnOnce() -> Vec<u8>,
    ) {
        let changed = self
            .table
            .entry(
                hash_of(prefix),
                |changed| changed.prefix == *prefix,
                |changed| hash_of(&changed.prefix),
            )
            .or_insert_with(|| ChangedRecords {
                prefix: *prefix,
                has_scores,
                places: SmallVec::new(),
                in_order: OnceLock::new(),
                by_score: OnceLock::new(),
            })
            .into_mut();
        changed.places.push(place);
        self.places += 1;
        if let Some(order) = changed.in_order.get_mut() {
            let key = key();
            *self.ordered_bytes.get_mut() += key.len() + ORDERED_BYTES;
            order.insert(key.into(), place);
        }
    }

    /// The changed records of a collection, oldest first, and whether they are members with scores.
    pub(super) fn places(&self, prefix: &ElementsPrefix) -> (&[RecordPlace], bool) {
        let changed = self.get(prefix);
        changed.map_or((&[], false), |changed| {
            (&changed.places, changed.has_scores)
        })
    }

    /// The records of a collection in order; `key_of` gives the engine key of one. Void records are left out: they came and went in this set.
    pub(super) fn in_order<'c>(
        &'c self,
        prefix: &ElementsPrefix,
        key_of: impl Fn(RecordPlace) -> Option<&'c [u8]>,
        is_void: impl Fn(RecordPlace) -> bool,
    ) -> Option<&'c RecordPlaces> {
        let changed = self.get(prefix)?;
        let order = changed.in_order.get_or_init(|| {
            let places = changed.places.iter();
            let keyed =
                places.filter_map(|&place| Some((Bytes::copy_from_slice(key_of(place)?), place)));
            let mut order: RecordPlaces = keyed.collect();
            self.add_ordered(order.keys());
            self.has_orders.store(true, Ordering::Relaxed);
            // The members of sorted sets are revived in another way, which does not keep this order.
            order.retain(|_, place| changed.has_scores || !is_void(*place));
            Box::new(order)
        });
        Some(order)
    }

    /// The coming changes to a sorted set's score order on disk. `written` returns the changes for one member.
    pub(super) fn by_score<I: IntoIterator<Item = (Bytes, Option<Bytes>)>>(
        &self,
        prefix: &ElementsPrefix,
        written: impl Fn(RecordPlace) -> I,
    ) -> Option<&WrittenRecords> {
        let changed = self.get(prefix).filter(|changed| changed.has_scores)?;
        let order = changed.by_score.get_or_init(|| {
            let order: WrittenRecords = changed.places.iter().copied().flat_map(written).collect();
            self.add_ordered(order.keys());
            self.by_score.fetch_add(1, Ordering::Relaxed);
            Box::new(order)
        });
        Some(order)
    }

    fn add_ordered<'k>(&self, keys: impl Iterator<Item = &'k Bytes>) {
        let bytes: usize = keys.map(|key| key.len() + ORDERED_BYTES).sum();
        self.ordered_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// The order by key, if a reader has built one.
    #[inline]
    pub(super) fn in_order_mut(
        &mut self,
        prefix: Option<&ElementsPrefix>,
    ) -> Option<&mut RecordPlaces> {
        let prefix = prefix.filter(|_| *self.has_orders.get_mut())?;
        self.get_mut(prefix)?
            .in_order
            .get_mut()
            .map(|order| &mut **order)
    }

    /// The score order, if a reader has built one. The caller must keep it up to date.
    #[inline]
    pub(super) fn by_score_mut(&mut self, prefix: &ElementsPrefix) -> Option<&mut WrittenRecords> {
        if *self.by_score.get_mut() == 0 {
            return None;
        }
        let order = self.get_mut(prefix)?.by_score.get_mut();
        order.map(|order| &mut **order)
    }

    /// Frees a collection's sorted indexes. Once the collection is in memory, no reader needs them.
    pub(super) fn forget_orders(&mut self, prefix: &ElementsPrefix) {
        let Some(changed) = self.get_mut(prefix) else {
            return;
        };
        let (in_order, by_score) = (changed.in_order.take(), changed.by_score.take());
        let keys = in_order.iter().flat_map(|order| order.keys());
        let keys = keys.chain(by_score.iter().flat_map(|order| order.keys()));
        let bytes: usize = keys.map(|key| key.len() + ORDERED_BYTES).sum();
        let ordered_bytes = self.ordered_bytes.get_mut();
        *ordered_bytes = ordered_bytes.saturating_sub(bytes);
        *self.by_score.get_mut() -= usize::from(by_score.is_some());
    }

    /// The sorted sets, and where the records of their members are.
    pub(super) fn with_scores(&self) -> impl Iterator<Item = (&ElementsPrefix, &[RecordPlace])> {
        let sorted_sets = self.table.iter().filter(|changed| changed.has_scores);
        sorted_sets.map(|changed| (&changed.prefix, &changed.places[..]))
    }

    /// The approximate bytes allocated.
    pub(super) fn memory_bytes(&self) -> usize {
        self.table.allocation_size()
            + self.places * size_of::<RecordPlace>()
            + self.ordered_bytes.load(Ordering::Relaxed)
    }
}

const _: () = assert!(ELEMENTS_PREFIX_BYTES > size_of::<u64>());
