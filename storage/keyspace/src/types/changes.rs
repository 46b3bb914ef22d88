//! The difference between two states of a large collection, as records.
//!
//! It has the form in which every type already stores and loads its elements, so it needs no code for a type. Savepoints and snapshots from
//! memory use it for the way back to a former state. Moves and cross-Region transactions use it for the way forward.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use smallvec::SmallVec;

use super::edit::Records;

/// The hash and the rest of a record's key.
type Key = SmallVec<u8, 32>;
type Record = SmallVec<u8, 16>;

/// The records that lead to another state. The first record that is noted for a key stays.
#[derive(Default)]
pub(crate) struct RecordChanges {
    /// `None`: the other state has no such record.
    records: BTreeMap<Key, Option<Record>>,
    /// They are all records of the other state, so they need no collection to start from.
    pub(crate) is_whole: bool,
    bytes: usize,
}

/// The memory of a record in the tree, besides its bytes.
const RECORD_BYTES: usize = 96;

impl RecordChanges {
    /// Notes the record of an element in the other state, as the parts of its value.
    pub(crate) fn note(&mut self, hash: u32, rest: &[u8], record: Option<&[&[u8]]>) {
        self.note_first(concat(&[&hash.to_be_bytes(), rest]), || record.map(concat));
    }

    fn note_first(&mut self, key: Key, record: impl FnOnce() -> Option<Record>) {
        if let Entry::Vacant(vacant) = self.records.entry(key) {
            let record = record();
            self.bytes +=
                RECORD_BYTES + vacant.key().len() + record.as_ref().map_or(0, |it| it.len());
            vacant.insert(record);
        }
    }

    /// Adds the way back from a later state to the one that these changes have started from.
    pub(crate) fn extend(&mut self, later: &Self) {
        for (key, record) in &later.records {
            self.note_first(key.clone(), || record.clone());
        }
        self.is_whole |= later.is_whole;
    }

    /// About the memory that they take.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// The keys and records, in the order that [`super::Large::set_record`] requires.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let all = self.records.iter();
        let all = all.map(|(key, record)| (key.as_slice(), record.as_deref()));
        let deletions = all.clone().rev().filter(|(_, record)| record.is_none());
        deletions.chain(all.filter(|(_, record)| record.is_some()))
    }
}

fn concat<const N: usize>(parts: &[&[u8]]) -> SmallVec<u8, N> {
    let mut bytes = SmallVec::with_capacity(parts.iter().map(|part| part.len()).sum());
    for part in parts {
        bytes.extend_from_slice_copy(part);
    }
    bytes
}

/// The order of expiries is left out, because a collection derives it from its elements.
impl Records for RecordChanges {
    fn begin(&mut self) {}

    fn put(&mut self, hash: u32, rest: &[u8], value: &[&[u8]], _is_new: bool) {
        self.note(hash, rest, Some(value));
    }

    fn put_shared(&mut self, hash: u32, value: &Arc<Vec<u8>>) {
        self.note(hash, &[], Some(&[value]));
    }

    fn delete(&mut self, hash: u32, rest: &[u8]) {
        self.note(hash, rest, None);
    }

    fn put_score(&mut self, hash: u32, member: &[u8], score: f64, _old: Option<f64>) {
        self.note(hash, member, Some(&[&score.to_le_bytes()]));
    }

    fn delete_score(&mut self, hash: u32, member: &[u8], _old: f64) {
        self.note(hash, member, None);
    }

    fn put_expiry(&mut self, _at_ms: u64, _hash: u32, _rest: &[u8]) {}

    fn delete_expiry(&mut self, _at_ms: u64, _hash: u32, _rest: &[u8]) {}

    fn end(&mut self) {}
}
