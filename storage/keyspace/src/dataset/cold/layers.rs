//! Finds the newest record of a key: in the write set, in the checkpoint under way, or on disk.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use storage::Result;
use storage::engine::Reader;

use super::merge::{Merge, directed};
use super::run::RunBuilder;
use crate::dataset::Dataset;
use crate::dataset::checkpoint::copies::{CopySnapshot, PendingCopies, PendingCopy};
use crate::dataset::checkpoint::write_set::ChunkedRecords;
use crate::dataset::format::record::{ElementPlace, PhysicalDb, RecordKey, order};

/// Records that are newer than those below them.
#[derive(Clone, Copy)]
struct RecordLayer<'d> {
    records: &'d ChunkedRecords,
    copies: &'d PendingCopies,
}

/// The order in which a collection's records are searched.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordOrder {
    /// By engine key: elements by hash, list nodes by id, field expiries by time.
    Key,
    /// Members of a sorted set by score.
    Score,
}

/// The places that may hold a database's records, newest first.
#[derive(Clone, Copy)]
pub(crate) struct Layers<'d> {
    newest: Option<RecordLayer<'d>>,
    frozen: Option<RecordLayer<'d>>,
    pub(super) disk: &'d dyn Reader,
}

impl Dataset {
    /// All layers of a database.
    pub(crate) fn layers(&self, db: PhysicalDb) -> Layers<'_> {
        let frozen = self.frozen.as_ref().and_then(|frozen| frozen.set(db));
        let newest = &self.database(db).write_set;
        let layer = |records, copies| RecordLayer { records, copies };
        Layers {
            newest: Some(layer(&newest.records, &newest.copies)),
            frozen: frozen.map(|set| layer(&set.records, &set.copies)),
            disk: match &self.early_reads {
                Some(early) => early,
                None => self.engine.as_ref(),
            },
        }
    }

    /// Whether a pending copy may be made of this collection.
    pub(crate) fn may_be_source(&self, place: ElementPlace) -> bool {
        let copy = self.layers(place.db).pending_copy(place);
        place.has_records() && copy.is_none_or(PendingCopy::may_be_source)
    }

    /// Like [`Self::snapshot_elements`], but quick even if the collection was just written.
    pub(crate) fn share_elements(&mut self, place: ElementPlace) -> Arc<CopySnapshot> {
        self.database_mut(place.db).write_set.prepare_export(place);
        self.snapshot_elements(place)
    }

    /// A snapshot of a large collection's records. Copies only the records that changed since the last checkpoint.
    pub(crate) fn snapshot_elements(&self, place: ElementPlace) -> Arc<CopySnapshot> {
        let layers = self.layers(place.db);
        let mut changes = RunBuilder::default();
        for layer in [layers.frozen, layers.newest].into_iter().flatten() {
            layer.records.export(place, &mut changes);
        }
        match layers.pending_copy(place) {
            Some(copy) => copy.snapshot(changes),
            None => Arc::new(CopySnapshot::new(place, changes, self.disk_view())),
        }
    }
}

impl<'d> Layers<'d> {
    /// Layers that consist of `disk` alone, which must have the newest records.
    pub(crate) fn only(disk: &'d dyn Reader) -> Self {
        Self {
            newest: None,
            frozen: None,
            disk,
        }
    }

    /// Replaces the reader of the disk, and keeps the layers above it.
    pub(crate) fn above(self, disk: &'d dyn Reader) -> Self {
        Self { disk, ..self }
    }

    /// The layers below the write set.
    pub(crate) fn older(self) -> Self {
        Self {
            newest: None,
            ..self
        }
    }

    /// Only the disk, for records that have not changed since the last checkpoint.
    pub(crate) fn settled(self) -> Self {
        Self::only(self.disk)
    }

    /// The layers of one collection. The source of a copy takes the place of the disk until the copy is written.
    pub(crate) fn of_collection(self, place: ElementPlace) -> Self {
        match self.pending_copy(place) {
            Some(copy) => self.above(copy),
            None => self,
        }
    }

    /// The copy that made this collection, if no checkpoint has written it yet.
    pub(crate) fn pending_copy(&self, place: ElementPlace) -> Option<&'d PendingCopy> {
        let newest = self.newest.and_then(|layer| layer.copies.get(place));
        newest.or_else(|| self.frozen?.copies.get(place))
    }

    /// The unsaved record of this key. `Some(None)` means an unsaved deletion.
    pub(crate) fn waiting(&self, key: &RecordKey<'_>) -> Option<Option<Bytes>> {
        let newest = self.newest.and_then(|layer| layer.records.get(key));
        newest.or_else(|| self.frozen?.records.get(key))
    }

    /// The newest record with this key.
    pub(crate) fn get(&self, key: &RecordKey<'_>) -> Result<Option<Bytes>> {
        match self.waiting(key) {
            Some(record) => Ok(record),
            None => self.disk.get(&key.to_vec()),
        }
    }

    /// The unsaved changes of a sorted set's order before the engine key `end`.
    fn order_changes(
        &self,
        place: ElementPlace,
        end: Bound<&[u8]>,
    ) -> impl Iterator<Item = (Bytes, Option<Bytes>)> + use<'d> {
        let changes = self.newest.and_then(|it| {
            it.records
                .by_score(&place.prefix(), (Bound::Unbounded, end))
        });
        changes.into_iter().flatten()
    }

    /// [`Reader::rank_of`] with the unsaved changes. Only a private data set has a disk that knows ranks, and it makes no checkpoints.
    pub(crate) fn rank_of(&self, place: ElementPlace, key: &[u8]) -> Result<Option<usize>> {
        let Some(mut rank) = self.disk.rank_of(key)?.filter(|_| self.frozen.is_none()) else {
            return Ok(None);
        };
        for (key, value) in self.order_changes(place, Bound::Excluded(key)) {
            let Some(value) = value else {
                rank -= 1;
                continue;
            };
            // A change between 0 and -0 overwrites a record.
            let is_old = order::decode(&key, &value)?.0 == 0.0
                && self
                    .disk
                    .scan(&key, &[&key, &[0][..]].concat())
                    .next()
                    .transpose()?
                    .is_some();
            rank += usize::from(!is_old);
        }
        Ok(Some(rank))
    }

    /// [`Reader::key_near`] with the unsaved changes.
    pub(crate) fn key_near(&self, place: ElementPlace, rank: usize) -> Result<Option<Vec<u8>>> {
        let prefix = place.ranks().prefix();
        let added = self
            .order_changes(place, Bound::Unbounded)
            .filter(|(_, value)| value.is_some());
        match rank.checked_sub(added.take(rank + 1).count()) {
            Some(rank) => self.disk.key_near(&prefix, rank),
            None => Ok(None),
        }
    }

    /// The records of a collection with `start <= key < end`.
    pub(crate) fn range(
        &self,
        place: ElementPlace,
        by: RecordOrder,
        (start, end): (&[u8], &[u8]),
        backwards: bool,
    ) -> Merge<'d> {
        let range = (Bound::Included(start), Bound::Excluded(end));
        if start >= end {
            return Merge::new([None, None], Box::new(std::iter::empty()), backwards);
        }
        let collection = place.prefix();
        let waiting = [self.newest, self.frozen].map(|layer| {
            let records = layer?.records;
            Some(match by {
                RecordOrder::Key => directed(records.range(&collection, range)?, backwards),
                RecordOrder::Score => directed(records.by_score(&collection, range)?, backwards),
            })
        });
        let disk = match backwards {
            true => self.disk.scan_back(start, end),
            false => self.disk.scan(start, end),
        };
        Merge::new(waiting, disk, backwards)
    }
}
