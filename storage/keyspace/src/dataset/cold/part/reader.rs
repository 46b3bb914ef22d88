//! Reads the elements of one collection from its records, by key or in order.

use std::collections::BTreeMap;

use bytes::Bytes;
use storage::{Error, Result};

use crate::dataset::cold::layers::{Layers, RecordOrder};
use crate::dataset::format::record::{self, ElementPlace, RecordKey};
use crate::dataset::memory::collection::LargeValue;
use crate::types::{KeyHasher, Kind, Missing};

/// Nodes and other records of a part, by the elements' keys (hash and rest).
pub(crate) type PartRecords = BTreeMap<Bytes, Bytes>;

/// The records of a part, and a summary of the elements that it lacks.
#[derive(Default)]
pub(crate) struct PartElements {
    pub(crate) records: PartRecords,
    pub(crate) missing: Missing,
}

impl PartElements {
    /// Builds the part of a collection with this `meta`. `None` for a type that has no parts.
    pub(crate) fn load(&self, kind: Kind, meta: &[u8]) -> Result<Option<LargeValue>> {
        let records = self.records.iter();
        let mut elements = records.map(|(key, value)| Ok((key.clone(), value.clone())));
        LargeValue::load_part(kind, meta, &mut elements, &self.missing)
    }

    /// Like [`Self::load`], but frees each record once the part has it.
    pub(crate) fn into_part(self, kind: Kind, meta: &[u8]) -> Result<Option<LargeValue>> {
        LargeValue::load_part(
            kind,
            meta,
            &mut self.records.into_iter().map(Ok),
            &self.missing,
        )
    }
}

/// Reads the element records of one collection.
#[derive(Clone, Copy)]
pub(crate) struct ElementReader<'d> {
    pub(crate) layers: Layers<'d>,
    pub(crate) hasher: &'d KeyHasher,
    pub(crate) place: ElementPlace,
}

impl<'d> ElementReader<'d> {
    fn records(
        &self,
        range: (&[u8], &[u8]),
        backwards: bool,
    ) -> impl Iterator<Item = Result<(Bytes, Bytes)>> + use<'d> {
        let found = self
            .layers
            .range(self.place, RecordOrder::Key, range, backwards);
        found.map(|record| {
            let (key, value) = record?;
            record::decode_element(&key, &value)
        })
    }

    /// The records of elements whose keys are in a range, both ends included, in order or in opposite order.
    pub(crate) fn walk(
        &self,
        from: &[u8],
        to: &[u8],
        backwards: bool,
    ) -> impl Iterator<Item = Result<(Bytes, Bytes)>> + use<'d> {
        // One more zero byte is the next possible key.
        self.between(from, &[to, &[0]].concat(), backwards)
    }

    /// Like [`Self::walk`], for the keys from `start` up to `end`, which is excluded.
    pub(super) fn between(
        &self,
        start: &[u8],
        end: &[u8],
        backwards: bool,
    ) -> impl Iterator<Item = Result<(Bytes, Bytes)>> + use<'d> {
        let [start, end] = [start, end].map(|key| [&self.place.prefix()[..], key].concat());
        self.records((&start, &end), backwards)
    }

    /// The elements whose keys begin with `prefix`, in order.
    pub(crate) fn with_prefix(
        &self,
        prefix: &[u8],
    ) -> impl Iterator<Item = Result<(Bytes, Bytes)>> + use<'d> {
        // No key on disk is longer.
        self.walk(
            prefix,
            &[prefix, &[u8::MAX; record::LONG_KEY_BYTES]].concat(),
            false,
        )
    }

    /// The elements from `hash` on, in key order. That is the order of their hashes, or of a list's nodes.
    pub(crate) fn elements_from(
        &self,
        hash: u32,
    ) -> impl Iterator<Item = Result<(Bytes, Bytes)>> + use<'d> {
        let start = [&self.place.prefix()[..], &hash.to_be_bytes()].concat();
        self.records((&start, &self.place.end()), false)
    }

    /// The element with this key, which must exist.
    pub(crate) fn element(&self, key: &[u8]) -> Result<(Bytes, Bytes)> {
        self.find(key)?
            .ok_or_else(|| Error::corrupt("collection", format!("no record {key:02x?}")))
    }

    /// The element with this key, if it exists.
    pub(crate) fn find(&self, key: &[u8]) -> Result<Option<(Bytes, Bytes)>> {
        let (hash, rest) = crate::types::split_key(key)?;
        self.get(hash, rest)
    }

    /// The element whose key is `hash` followed by `rest`, if it exists.
    pub(super) fn get(&self, hash: u32, rest: &[u8]) -> Result<Option<(Bytes, Bytes)>> {
        let record = RecordKey::element(self.hasher, self.place, hash, rest);
        let value = self.layers.get(&record)?;
        let element = value.map(|value| record::decode_element(&record.to_vec().into(), &value));
        element.transpose()
    }
}

/// Turns inclusive indexes into a half-open range. Negative indexes count from the end. `None` if the range is empty.
#[inline]
pub fn index_range(start: i64, stop: i64, len: usize) -> Option<(usize, usize)> {
    let len = i64::try_from(len).unwrap_or(i64::MAX);
    let from_end = |index: i64| {
        if index < 0 {
            index.saturating_add(len)
        } else {
            index
        }
    };
    let (start, stop) = (from_end(start).max(0), from_end(stop).min(len - 1));
    (start <= stop).then(|| (start as usize, stop as usize + 1))
}
