//! Deletes the records that a part has discarded without holding them, as a long trim does.
//!
//! Each deletion takes memory until the next checkpoint. So if they are many, the checkpoint copies the other records to a new incarnation
//! instead, and the cleanup deletes the old one. No command sees the difference.

use std::sync::Arc;

use storage::Result;

use super::Txn;
use super::transfer::{Outline, TransferDestination};
use crate::dataset::cold::layers::RecordOrder;
use crate::dataset::format::record::{self, ElementPlace, RecordKey};
use crate::types::{Discard, Size};

/// The most records that are deleted one by one. Their deletions take about 12 MB.
const MOST_DELETIONS: usize = 1 << 16;
/// The most memory that a deletion takes on its way into a change set.
const SENT_DELETION_BYTES: usize = 1024;
/// A copy of `command-max-memory` divided by this fits into a change set easily.
const SENT_COPY_PARTS: usize = 16;

impl Txn<'_> {
    /// Carries out the discards of an edit that has led to `outline`, and returns where the collection's elements are then.
    pub(super) fn discard(
        &mut self,
        to: TransferDestination<'_>,
        outline: &Outline,
        size_before: Option<Size>,
        discards: Vec<Discard>,
    ) -> Result<ElementPlace> {
        let (place, records) = (
            outline.place,
            discards.iter().map(|it| it.records).sum::<usize>(),
        );
        let is_halved = outline
            .size
            .zip(size_before)
            .is_some_and(|(now, before)| now.bytes < before.bytes / 2);
        let (are_many, most_bytes) = (records > MOST_DELETIONS, self.limits.command_max_bytes);
        // A change set must hold the whole copy, and may be refused for that. So it has deletions instead, while memory allows.
        let avoids_copy = self.dataset.private.is_some()
            && outline.estimated_bytes() > most_bytes / SENT_COPY_PARTS
            && records <= MOST_DELETIONS.max(most_bytes / SENT_DELETION_BYTES);
        if records > 0
            && (is_halved || are_many)
            && !avoids_copy
            && self.dataset.may_be_source(place)
        {
            let rest = Arc::new(self.dataset.share_elements(place).without(discards));
            self.dataset
                .database_mut(to.db)
                .mark_elements_for_cleanup(place);
            return Ok(self.write_later(rest, outline.estimated_bytes(), to));
        }
        for discard in &discards {
            self.delete_each(place, discard)?;
        }
        Ok(place)
    }

    fn delete_each(&mut self, place: ElementPlace, discard: &Discard) -> Result<()> {
        let [start, end] =
            [&discard.keys.start, &discard.keys.end].map(|key| [&place.prefix()[..], key].concat());
        let (layers, mut keys) = (
            self.dataset.layers(place.db).of_collection(place),
            Vec::new(),
        );
        for found in layers.range(place, RecordOrder::Key, (&start, &end), false) {
            let (key, value) = found?;
            let (_, payload) = record::decode_element(&key, &value)?;
            if discard.only.as_ref().is_none_or(|only| only(&payload)) {
                // The key would keep its whole block in memory.
                keys.push(key.to_vec());
            }
        }
        let write_set = &mut self.dataset.database_mut(place.db).write_set;
        keys.iter()
            .filter_map(|key| RecordKey::of_element(key))
            .for_each(|key| write_set.delete(&key));
        Ok(())
    }
}
