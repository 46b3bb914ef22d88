//! A write set that no longer changes. A checkpoint writes it, and readers use it until then.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{
    ChunkedRecords, KeyRange, LARGE, LENGTHS_BYTES, LastWrite, RecordPlace, SHARED, SharedValue,
    TOMBSTONE,
};
use crate::dataset::checkpoint::copies::PendingCopies;
use crate::dataset::cold::run::{Run, RunBuilder};
use crate::dataset::format::record::order::ScoreChange;
use crate::dataset::format::record::{ElementPlace, ElementsPrefix, RecordKey, sort_prefix};

/// A database's part of a checkpoint.
pub(crate) struct FrozenSet {
    pub(super) records: ChunkedRecords<Bytes>,
    pub(super) large: BTreeMap<RecordPlace, SharedValue>,
    pub(super) size_bytes: usize,
    pub(crate) copies: PendingCopies,
    /// Deleted collections. Their records are not written: the cleanup would only have to delete them again.
    pub(super) dead: BTreeSet<ElementsPrefix>,
}

/// The place of a frozen record, and a prefix of its engine key that decides nearly all comparisons.
#[derive(Clone, Copy)]
pub(crate) struct FrozenRecord {
    order: u128,
    place: RecordPlace,
}

impl FrozenRecord {
    /// Slot, database, kind; then hash and start of the key, or incarnation and hash of the element.
    pub(crate) fn order(self) -> u128 {
        self.order
    }
}

impl FrozenSet {
    /// The last record of a key. `None` if this set did not write the key, `Some(None)` if it deleted the key.
    pub(crate) fn get(&self, key: &RecordKey<'_>) -> Option<Option<Bytes>> {
        self.records.get(key)
    }

    /// The changed records of a collection's elements, like [`super::WriteSet::range`].
    pub(crate) fn range<'s>(
        &'s self,
        collection: &ElementsPrefix,
        range: KeyRange<'_>,
    ) -> Option<impl DoubleEndedIterator<Item = (Bytes, Option<Bytes>)> + use<'s>> {
        self.records.range(collection, range)
    }

    /// The changes to a sorted set's score order, like [`super::WriteSet::by_score`].
    pub(crate) fn by_score<'s>(
        &'s self,
        collection: &ElementsPrefix,
        range: KeyRange<'_>,
    ) -> Option<impl DoubleEndedIterator<Item = (Bytes, Option<Bytes>)> + use<'s>> {
        self.records.by_score(collection, range)
    }

    /// Adds the changed records of a collection to `run`, like [`super::WriteSet::export`].
    pub(crate) fn export(&self, collection: ElementPlace, run: &mut RunBuilder) {
        self.records
            .export(collection, |chunk| Some(chunk.clone()), run);
    }

    /// The records of all sorted sets' members, in no particular order.
    pub(crate) fn score_changes(&self) -> impl Iterator<Item = ScoreChange<'_>> {
        let sorted_sets = self
            .records
            .collections
            .with_scores()
            .filter(|(prefix, _)| !self.dead.contains(*prefix));
        let places = sorted_sets.flat_map(|(_, places)| places.iter().copied());
        places.filter_map(|place| self.records.score_change_at(place))
    }

    pub(crate) fn pending(&self, key: &RecordKey<'_>) -> Option<LastWrite> {
        self.records.pending(key)
    }

    pub(crate) fn len(&self) -> usize {
        self.records.index.len()
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// The records to be written, in no particular order.
    pub(crate) fn records(&self) -> impl Iterator<Item = FrozenRecord> {
        let mut places: Vec<_> = self.records.index.places().collect();
        // In the order of the index, each record would be a cache miss.
        places.sort_unstable_by_key(|place| u64::from(place.chunk) << 32 | u64::from(place.offset));
        places.into_iter().filter_map(|place| {
            let key = self.records.key(place)?;
            let is_dead = key
                .first_chunk()
                .is_some_and(|prefix: &ElementsPrefix| self.dead.contains(prefix));
            (!is_dead).then(|| FrozenRecord {
                order: sort_prefix(key),
                place,
            })
        })
    }

    /// Prefetches one of [`Self::records`].
    pub(crate) fn prefetch(&self, record: FrozenRecord) {
        self.records.prefetch(record.place);
    }

    /// The engine key of one of [`Self::records`].
    pub(crate) fn key(&self, record: FrozenRecord) -> &[u8] {
        self.records.key(record.place).unwrap_or_default()
    }

    /// The engine key and value of one of [`Self::records`]. A value of `None` deletes the key.
    pub(crate) fn record(&self, record: FrozenRecord) -> (Bytes, Option<Bytes>) {
        let place = record.place;
        let (Some(lengths), Some(chunk)) = (
            self.records.lengths(place),
            self.records.chunks.get(place.chunk as usize),
        ) else {
            return (Bytes::new(), None);
        };
        let start = place.offset as usize + LENGTHS_BYTES;
        let end = start + lengths.key;
        let value = match lengths.value {
            TOMBSTONE => None,
            LARGE => self.large.get(&place).map(SharedValue::to_bytes),
            SHARED => self.records.shared.get(&place).map(SharedValue::to_bytes),
            length => Some(chunk.slice(end..end + length as usize)),
        };
        (chunk.slice(start..end), value)
    }
}

/// The records by which a checkpoint changes the order of scores on disk.
pub(crate) fn rank_records(sets: &[FrozenSet]) -> Run {
    let mut run = RunBuilder::default();
    for member in sets.iter().flat_map(FrozenSet::score_changes) {
        run.push_ranks(&member);
    }
    run.sort()
}
