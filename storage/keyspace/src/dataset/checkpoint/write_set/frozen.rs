//! A write set that no longer changes. A checkpoint writes it, and readers use it until then.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use storage::ids::LogIndex;

use super::{
    ChunkedRecords, LARGE, LENGTHS_BYTES, RecordChunk, RecordPlace, SHARED, SharedValue, TOMBSTONE,
};
use crate::dataset::checkpoint::copies::PendingCopies;
use crate::dataset::cold::run::{Run, RunBuilder};
use crate::dataset::format::position::Position;
use crate::dataset::format::record::order::ScoreChange;
use crate::dataset::format::record::{ElementsPrefix, detached, sort_prefix};

/// A database's part of a checkpoint.
pub(crate) struct FrozenSet {
    /// All its chunks are shared.
    pub(crate) records: ChunkedRecords,
    pub(super) large: BTreeMap<RecordPlace, SharedValue>,
    pub(crate) size_bytes: usize,
    pub(crate) copies: PendingCopies,
    /// The changed keys that may have a detached string on disk.
    pub(crate) replaced: BTreeSet<Position>,
    /// The records of the strings that it detaches.
    pub(crate) detached: Vec<(Bytes, Arc<Vec<u8>>)>,
    /// Deleted collections. Their records are not written: the cleanup would only have to delete them again.
    pub(super) dead: BTreeSet<ElementsPrefix>,
}

/// The place of a frozen record, and a prefix of its engine key that decides nearly all comparisons.
#[derive(Clone, Copy)]
pub(crate) struct FrozenRecord {
    /// Slot, database, kind; then hash and start of the key, or incarnation and hash of the element.
    pub(crate) order: (u64, u64),
    place: RecordPlace,
}

impl FrozenSet {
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

    /// Gives the long strings records of their own.
    pub(crate) fn detach_strings(&mut self, flushed_at: LogIndex) {
        for (&place, SharedValue { head, bytes }) in &mut self.large {
            detached::detach(head, bytes.len(), flushed_at);
            let key = detached::key_of_string(self.records.key(place).unwrap_or_default(), head);
            self.detached
                .extend(key.map(|key| (key, std::mem::take(bytes))));
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.records.index.len()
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
            (!is_dead && !self.was_created_and_deleted(place)).then(|| FrozenRecord {
                order: sort_prefix(key),
                place,
            })
        })
    }

    /// Whether a record was new, and is deleted again. There is nothing on disk to delete then.
    fn was_created_and_deleted(&self, place: RecordPlace) -> bool {
        let lengths = self.records.lengths(place);
        lengths.is_some_and(|it| it.was_new && it.value == TOMBSTONE)
    }

    /// The engine keys whose deletions [`Self::records`] leaves out for that reason.
    pub(crate) fn needless_deletions(&self) -> impl Iterator<Item = &[u8]> {
        let places = self.records.index.places();
        let needless = places.filter(|&place| self.was_created_and_deleted(place));
        needless.filter_map(|place| self.records.key(place))
    }

    /// Prefetches one of [`Self::records`].
    pub(crate) fn warm_cache(&self, record: FrozenRecord) {
        self.records.warm_cache(record.place);
    }

    /// The engine key of one of [`Self::records`].
    pub(crate) fn key(&self, record: FrozenRecord) -> &[u8] {
        self.records.key(record.place).unwrap_or_default()
    }

    /// The engine key and value of one of [`Self::records`]. A value of `None` deletes the key.
    pub(crate) fn record(&self, record: FrozenRecord) -> (Bytes, Option<Bytes>) {
        let place = record.place;
        let chunk = self.records.chunks.get(place.chunk as usize);
        let (Some(lengths), Some(RecordChunk::Shared(chunk))) =
            (self.records.lengths(place), chunk)
        else {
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
