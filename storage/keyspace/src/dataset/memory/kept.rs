//! The values without records that have changed since a savepoint. With `memory-only`, the undo log has no records to restore for them.
//!
//! A large collection is edited in place, and only the former records of its changed elements are kept. A value that is deleted or
//! replaced is kept itself, which copies nothing. A small flat value is copied.

use bytes::Bytes;
use hashbrown::HashTable;
use smallvec::SmallVec;
use storage::{Error, Result};

use super::access::Access;
use super::collection::LargeValue;
use super::entry::{BoxedValue, Entry};
use crate::dataset::format::position::Position;
use crate::dataset::format::record::ElementPlace;
use crate::types::{Edit, KeyHasher, Kind, Limits, RecordChanges};

/// Room for more values than this is freed, instead of being kept for the next savepoint.
const KEPT_ROOM: usize = 256;

/// The kept values of one database.
#[derive(Default)]
pub(crate) struct KeptValues {
    values: Vec<KeptValue>,
    /// The hash of each key, and its position in `values`.
    index: HashTable<(u64, usize)>,
}

/// The way back to one key's value at the savepoint: `base`, with `edits` undone.
pub(crate) struct KeptValue {
    pub(crate) at: Position,
    pub(crate) key: SmallVec<u8, 32>,
    /// `None` while the key itself has the collection.
    base: Option<Entry>,
    edits: Option<Edits>,
}

/// What a collection was before it was edited in place.
struct Edits {
    kind: Kind,
    place: ElementPlace,
    expire_at_ms: Option<u64>,
    access: Access,
    meta: Vec<u8>,
    records: RecordChanges,
}

impl KeptValues {
    /// The number of the key's value, if it is kept.
    #[inline]
    pub(crate) fn find(&self, at: Position, key: &[u8]) -> Option<usize> {
        let has_key =
            |(_, nth): &(u64, usize)| self.values.get(*nth).is_some_and(|it| *it.key == *key);
        self.index
            .find(table_hash(at), has_key)
            .map(|(_, nth)| *nth)
    }

    pub(crate) fn get_mut(&mut self, nth: usize) -> Option<&mut KeptValue> {
        self.values.get_mut(nth)
    }

    /// Keeps a value that has not changed since the savepoint, and returns its number.
    pub(crate) fn add(&mut self, at: Position, entry: &mut Entry) -> usize {
        let edits = entry.collected().map(|(place, object)| {
            let mut meta = Vec::with_capacity(64);
            object.meta(&mut meta);
            Edits {
                kind: object.kind(),
                place,
                expire_at_ms: entry.expire_at_ms(),
                access: entry.access().clone(),
                meta,
                records: RecordChanges::default(),
            }
        });
        let (hash, nth) = (table_hash(at), self.values.len());
        self.values.push(KeptValue {
            at,
            key: SmallVec::from(entry.key()),
            base: edits.is_none().then(|| entry.share()).flatten(),
            edits,
        });
        self.index.insert_unique(hash, (hash, nth), |it| it.0);
        nth
    }

    /// Forgets all values.
    #[inline]
    pub(crate) fn clear(&mut self) {
        if self.values.capacity() > KEPT_ROOM {
            *self = Self::default();
        }
        self.values.clear();
        self.index.clear();
    }

    /// Takes all values.
    pub(crate) fn take(&mut self) -> Vec<KeptValue> {
        std::mem::take(self).values
    }
}

/// The table uses both ends of a hash.
fn table_hash(at: Position) -> u64 {
    u64::from(at.hash) << 32 | u64::from(at.hash)
}

impl KeptValue {
    /// The former records, as long as edits of the key must add to them.
    pub(crate) fn open_records(&mut self) -> Option<&mut RecordChanges> {
        let edits = self.edits.as_mut().filter(|_| self.base.is_none())?;
        (!edits.records.is_whole).then_some(&mut edits.records)
    }

    /// Keeps the collection of `entry`, because its key is about to lose it.
    pub(crate) fn detach(&mut self, entry: &mut Entry) {
        if self.open_records().is_some() {
            self.base = entry.share();
        }
    }

    /// The entry as it was at the savepoint. Call [`Self::detach`] first.
    pub(crate) fn into_entry(self, hasher: &KeyHasher) -> Result<Entry> {
        let lost = || {
            Error::corrupt(
                "undo log",
                format!("{} was not kept", self.key.escape_ascii()),
            )
        };
        let Some(edits) = self.edits else {
            return self.base.ok_or_else(lost);
        };
        let object = if edits.records.is_whole {
            let mut elements = edits.records.iter().filter_map(|(key, record)| {
                Some(Ok((
                    Bytes::copy_from_slice(key),
                    Bytes::copy_from_slice(record?),
                )))
            });
            LargeValue::load(edits.kind, &edits.meta, &mut elements)?
        } else {
            let mut object = self
                .base
                .and_then(|mut it| it.take_collected())
                .ok_or_else(lost)?;
            // The writes that it has deferred must not happen after the rollback.
            let (limits, mut dropped) = (Limits::default(), RecordChanges::default());
            object.write_unwritten(&mut Edit::new(&limits, hasher, 0, &mut dropped));
            for (key, record) in edits.records.iter() {
                object.set_record(key, record)?;
            }
            object.finish(&edits.meta)?;
            object
        };
        let place = edits.place;
        let value = BoxedValue::Elements { place, object };
        Ok(Entry::large(
            &self.key,
            value,
            edits.expire_at_ms,
            edits.access,
        ))
    }
}
