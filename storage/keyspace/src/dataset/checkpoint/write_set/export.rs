//! The changed records of one collection, for a snapshot.
//!
//! A few are copied at once. A collection that was just written may fill the write set, and copying it would hold the lock for 100 ms or
//! more. Then the snapshot shares the arena, and its first reader copies the records.

use bytes::Bytes;

use super::{ChunkedRecords, RecordChunk, RecordPlace, WriteSet};
use crate::dataset::cold::run::RunBuilder;
use crate::dataset::format::record::ElementPlace;

/// The arena is shared if more than one in this many of its records belong to the collection. Fewer are not worth holding it.
const SHARED_FROM_ONE_IN: usize = 4;

impl WriteSet {
    /// Lets the next [`ChunkedRecords::export`] of this collection share the arena, if that pays.
    pub(crate) fn prepare_export(&mut self, collection: ElementPlace) {
        if self.records.has_much_of(collection) {
            self.records.chunks.iter_mut().for_each(RecordChunk::share);
        }
    }
}

impl ChunkedRecords {
    fn has_much_of(&self, collection: ElementPlace) -> bool {
        let (places, _) = self.collections.places(&collection.prefix());
        places.len() * SHARED_FROM_ONE_IN > self.index.len()
    }

    /// Adds the changed records of a collection to `run`, with their order records.
    pub(crate) fn export(&self, collection: ElementPlace, run: &mut RunBuilder) {
        let lists = [collection, collection.expiries()]
            .map(|place| self.collections.places(&place.prefix()));
        let chunks: Option<Vec<Bytes>> = match self.has_much_of(collection) {
            true => self.chunks.iter().map(RecordChunk::shared).collect(),
            false => None,
        };
        let Some(chunks) = chunks else {
            return self.copy(lists, run);
        };
        let held_bytes = chunks.iter().map(Bytes::len).sum();
        let arena = Self {
            chunks: chunks.into_iter().map(RecordChunk::Shared).collect(),
            shared: self.shared.clone(),
            ..Self::default()
        };
        let lists = lists.map(|(places, has_scores)| (places.to_vec(), has_scores));
        run.push_later(held_bytes, move |run| arena.copy(lists, run));
    }

    fn copy(&self, lists: [(impl AsRef<[RecordPlace]>, bool); 2], run: &mut RunBuilder) {
        for (places, has_scores) in lists {
            let places = places.as_ref();
            let lengths = places.iter().filter_map(|&place| self.lengths(place));
            let bytes: usize = lengths.map(|lengths| lengths.key + lengths.room).sum();
            let times = 1 + usize::from(has_scores);
            run.reserve(places.len() * times, bytes * times);
            for &place in places {
                run.push(self.key(place).unwrap_or_default(), self.value_parts(place));
                if has_scores && let Some(member) = self.score_change_at(place) {
                    run.push_ranks(&member);
                }
            }
        }
    }
}
