//! What an index counts only for its [`Summary`]. All of it begins anew when the index is built anew.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use roaring::RoaringBitmap;

use super::{Column, DocId, FieldId, Index};
use crate::summary::{FieldSummary, Summary};

#[derive(Default)]
pub(super) struct Figures {
    /// By the first malformed field. `None` is for what concerns a whole document.
    failures: BTreeMap<Option<FieldId>, Failures>,
    last_failed: Option<FieldId>,
    /// By field, its [`FieldSummary::indexed`].
    pub(super) indexed: Vec<u64>,
    indexing_time: Duration,
    uses: AtomicU64,
    dialects: AtomicU32,
}

/// The documents that are left out.
#[derive(Default)]
struct Failures {
    documents: RoaringBitmap,
    last_key: Bytes,
    last_reason: String,
}

impl Figures {
    pub(super) fn note_failure(
        &mut self,
        id: DocId,
        key: &[u8],
        field: Option<FieldId>,
        reason: String,
    ) {
        let failures = self.failures.entry(field).or_default();
        failures.documents.insert(id);
        (failures.last_key, failures.last_reason) = (Bytes::copy_from_slice(key), reason);
        self.last_failed = field;
    }

    /// The document has changed, or is gone.
    pub(super) fn forget_failure(&mut self, id: DocId) {
        for failures in self.failures.values_mut() {
            failures.documents.remove(id);
        }
    }

    /// FT.INFO, or a query in this dialect.
    pub(super) fn note_use(&self, dialect: Option<usize>) {
        self.uses.fetch_add(1, Ordering::Relaxed);
        self.dialects
            .fetch_or(dialect.map_or(0, |it| 1 << it), Ordering::Relaxed);
    }

    fn failures_of(&self, field: Option<FieldId>) -> FieldSummary {
        self.failures
            .get(&field)
            .map_or_else(FieldSummary::default, |it| FieldSummary {
                failures: it.documents.len(),
                failed_key: it.last_key.clone(),
                failure: it.last_reason.clone(),
                ..FieldSummary::default()
            })
    }
}

impl Index {
    /// Counts the time that a [put](Self::put) has taken.
    pub fn note_time(&mut self, time: Duration) {
        self.figures.indexing_time += time;
    }

    /// Its state, for FT.INFO and INFO.
    pub fn summary(&self) -> Summary {
        let last = self.figures.failures_of(self.figures.last_failed);
        let mut summary = Summary {
            documents: self.live.len(),
            document_numbers: self.docs.end().into(),
            document_bytes: self.doc_bytes as u64,
            words: self.words.len() as u64,
            records: self.words.postings() as u64,
            record_bytes: self.words.bytes() as u64,
            bytes: self.bytes() as u64,
            failures: self.docs.len() as u64 - self.live.len() - self.filtered.len(),
            failed_key: last.failed_key,
            failure: last.failure,
            indexing_micros: self.figures.indexing_time.as_micros() as u64,
            uses: self.figures.uses.load(Ordering::Relaxed),
            dialects: self.figures.dialects.load(Ordering::Relaxed),
            ..Summary::default()
        };
        for (number, column) in (0..).zip(&self.columns) {
            let mut field = self.figures.failures_of(Some(number));
            field.indexed = self.figures.indexed[usize::from(number)];
            let (records, bytes) = match column {
                Column::Text => (0, 0),
                Column::Tags(tags) => (tags.postings(), tags.bytes()),
                Column::Ordered(set) => (set.len(), set.bytes()),
                Column::Shapes(shapes) => {
                    summary.shape_bytes += shapes.bytes() as u64;
                    (0, 0)
                }
                Column::Vectors(vectors) => {
                    (field.bytes, field.unlinked_vectors) =
                        (vectors.bytes() as u64, vectors.unlinked());
                    (0, 0)
                }
            };
            summary.records += records as u64;
            summary.record_bytes += bytes as u64;
            summary.vector_bytes += field.bytes;
            summary.unlinked_vectors += field.unlinked_vectors;
            summary.fields.push(field);
        }
        summary
    }
}
