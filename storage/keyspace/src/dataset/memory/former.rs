//! The way back from a large collection without records to an earlier state of it. Savepoints and captures keep this instead of a copy.

use bytes::Bytes;
use storage::{Error, Result};

use super::access::Access;
use super::collection::LargeValue;
use super::entry::{BoxedValue, Entry};
use crate::dataset::format::record::ElementPlace;
use crate::types::{Edit, KeyHasher, Kind, Limits, RecordChanges};

/// How a value is about to change.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    /// Only its expiry changes.
    Expiry,
    /// It is edited in place. A large collection reports its former records.
    Edit,
    /// It leaves its key, or comes to it.
    Whole,
}

/// What a collection was before it was edited in place.
pub(super) struct FormerCollection {
    kind: Kind,
    place: ElementPlace,
    expire_at_ms: Option<u64>,
    access: Access,
    meta: Vec<u8>,
    /// The former records of the elements that have changed since.
    pub(super) records: RecordChanges,
}

impl FormerCollection {
    /// The present state. `None` for a flat value.
    pub(super) fn of(entry: &Entry) -> Option<Self> {
        let (place, object) = entry.collected()?;
        let mut meta = Vec::with_capacity(64);
        object.meta(&mut meta);
        Some(Self {
            kind: object.kind(),
            place,
            expire_at_ms: entry.expire_at_ms(),
            access: entry.access().clone(),
            meta,
            records: RecordChanges::default(),
        })
    }

    /// The entry as it was. `present` returns the collection with all edits since, and is not called if the records are complete.
    pub(super) fn into_entry(
        self,
        key: &[u8],
        hasher: &KeyHasher,
        present: impl FnOnce() -> Option<LargeValue>,
    ) -> Result<Entry> {
        let object = if self.records.is_whole {
            let mut elements = self.records.iter().filter_map(|(key, record)| {
                Some(Ok((
                    Bytes::copy_from_slice(key),
                    Bytes::copy_from_slice(record?),
                )))
            });
            LargeValue::load(self.kind, &self.meta, &mut elements)?
        } else {
            let mut object = present().ok_or_else(|| not_kept(key))?;
            // The writes that it has deferred must not happen afterwards.
            let (limits, mut dropped) = (Limits::default(), RecordChanges::default());
            let edit = &mut Edit::new(&limits, hasher, 0, &mut dropped);
            object.write_unwritten(edit);
            object.apply(&self.records, &self.meta, edit)?;
            object
        };
        let place = self.place;
        let value = BoxedValue::Elements { place, object };
        Ok(Entry::large(key, value, self.expire_at_ms, self.access))
    }
}

/// The error for a value whose former state is missing.
pub(super) fn not_kept(key: &[u8]) -> Error {
    Error::corrupt(
        "former value",
        format!("{} was not kept", key.escape_ascii()),
    )
}
