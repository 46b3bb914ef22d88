//! The undo log of a write set: its records as they were at a savepoint. See [`crate::dataset::Txn::set_savepoint`].
//!
//! Only the first change of a record is noted, and no older layer is read. So the log is never much larger than the write set.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use hashbrown::HashTable;
use smallvec::SmallVec;

use super::{ChunkedRecords, LARGE, SHARED, SharedValue};
use crate::dataset::format::position::Position;
use crate::dataset::format::record::RecordKey;
use crate::types::RecordChanges;

/// A log that has grown beyond this many bytes is freed, instead of being kept for the next savepoint.
const KEPT_BYTES: usize = 64 << 10;

/// A string that changes in place is saved in blocks of this size. Otherwise a SETBIT could copy a megabyte.
const BLOCK_BYTES: usize = 1024;

/// What a write set had for a key. `V` holds the bytes of a record.
pub(crate) enum Former<V> {
    /// Nothing, so an older layer decides.
    Unwritten,
    Deleted,
    /// Only the mark of a large value: see [`UndoLog::large_record`].
    Marked,
    Record(V),
}

enum SavedValue {
    Copied(Range<usize>),
    Shared(SharedValue),
}

struct SavedRecord {
    hash: u64,
    is_element: bool,
    /// The engine key of an element, or else the whole key.
    name: Range<usize>,
    former: Former<SavedValue>,
}

/// A large flat value, which may have been only in memory.
struct SavedLarge {
    head: SmallVec<u8, 32>,
    len: usize,
    /// The value after the changes of `blocks`.
    rest: Option<Arc<Vec<u8>>>,
    blocks: BTreeMap<usize, Box<[u8]>>,
}

#[derive(Default)]
pub(crate) struct UndoLog {
    /// Whether changes are noted.
    pub(crate) is_on: bool,
    /// The names and values of `records`.
    bytes: Vec<u8>,
    records: HashTable<SavedRecord>,
    /// By key. `None` for a value that the disk has too.
    large: BTreeMap<Box<[u8]>, Option<SavedLarge>>,
    /// The key of the large string that is being changed in place.
    pub(crate) edited: Option<Box<[u8]>>,
    /// The former records of the collection that is being edited, if it has no records.
    pub(crate) former: Option<RecordChanges>,
}

impl UndoLog {
    /// Turns the log off, and empties it.
    pub(crate) fn end(&mut self) {
        if self.bytes.len() > KEPT_BYTES {
            *self = Self::default();
        }
        self.is_on = false;
        self.bytes.clear();
        self.records.clear();
        if !self.large.is_empty() {
            self.large.clear();
        }
    }

    /// Saves a record that is about to change.
    #[inline(never)]
    pub(super) fn note(&mut self, key: &RecordKey<'_>, records: &ChunkedRecords) {
        let name = key.of_key.map_or([key.head(), &key.rest], |key| [key, &[]]);
        self.note_first(key.position, name, key.of_key.is_none(), |bytes| {
            let Some(place) = records.find(key) else {
                return Former::Unwritten;
            };
            let value = match records.lengths(place).map(|it| it.value) {
                Some(LARGE) => return Former::Marked,
                Some(SHARED) => records.shared.get(&place).cloned().map(SavedValue::Shared),
                _ => records
                    .value_parts(place)
                    .map(|parts| SavedValue::Copied(append(bytes, parts))),
            };
            value.map_or(Former::Deleted, Former::Record)
        });
    }

    /// Notes that a key without a record is about to change. Returns false if it has changed before.
    pub(crate) fn note_without_record(&mut self, at: Position, key: &[u8]) -> bool {
        self.note_first(at, [key, &[]], false, |_| Former::Deleted)
    }

    /// Notes that a large string without a record is about to change. [`Self::note_large`] must follow.
    pub(crate) fn note_marked(&mut self, at: Position, key: &[u8]) {
        self.note_first(at, [key, &[]], false, |_| Former::Marked);
    }

    /// Saves what `former` returns, unless the name is noted already. Returns whether it was not.
    #[inline]
    fn note_first(
        &mut self,
        at: Position,
        name: [&[u8]; 2],
        is_element: bool,
        former: impl FnOnce(&mut Vec<u8>) -> Former<SavedValue>,
    ) -> bool {
        // The table uses both ends of a hash.
        let (hash, bytes) = (
            u64::from(at.hash) << 32 | u64::from(at.hash),
            &mut self.bytes,
        );
        let name = append(bytes, name);
        let is_same = |it: &SavedRecord| {
            it.is_element == is_element && bytes.get(it.name.clone()) == bytes.get(name.clone())
        };
        if self.records.find(hash, is_same).is_some() {
            bytes.truncate(name.start);
            return false;
        }
        let saved = SavedRecord {
            hash,
            is_element,
            name,
            former: former(bytes),
        };
        self.records.insert_unique(hash, saved, |it| it.hash);
        true
    }

    /// Saves a large flat value that is about to change. A string that changes `in_place` reports to [`Self::note_overwrite`] instead.
    pub(crate) fn note_large(&mut self, key: &[u8], value: SharedValue, in_place: bool) {
        let first = SavedLarge {
            head: value.head,
            len: value.bytes.len(),
            rest: None,
            blocks: BTreeMap::new(),
        };
        match self.large.entry(key.into()).or_insert(Some(first)) {
            Some(SavedLarge { rest: None, .. }) if in_place => self.edited = Some(key.into()),
            Some(SavedLarge {
                rest: rest @ None, ..
            }) => *rest = Some(value.bytes),
            _ => {}
        }
    }

    /// Notes that a large flat value has come from the disk. Saving those could fill the memory.
    pub(crate) fn note_loaded(&mut self, key: &[u8]) {
        self.large.entry(key.into()).or_default();
    }

    /// Saves the part of a flat string that is about to be overwritten.
    pub(crate) fn note_overwrite(&mut self, string: &[u8], range: Range<usize>) {
        let Some(Some(saved)) = self.edited.as_ref().and_then(|it| self.large.get_mut(it)) else {
            return;
        };
        let blocks = string.chunks(BLOCK_BYTES).enumerate();
        for (nth, block) in blocks
            .take(range.end.div_ceil(BLOCK_BYTES))
            .skip(range.start / BLOCK_BYTES)
        {
            saved.blocks.entry(nth).or_insert_with(|| block.into());
        }
    }

    /// The keys that have changed, or the engine keys of the elements that have, each with its former record.
    pub(crate) fn changed(
        &self,
        of_elements: bool,
    ) -> impl Iterator<Item = (&[u8], Former<Bytes>)> {
        let bytes = |range: &Range<usize>| self.bytes.get(range.clone()).unwrap_or_default();
        let wanted = self
            .records
            .iter()
            .filter(move |it| it.is_element == of_elements);
        wanted.map(move |it| {
            let former = match &it.former {
                Former::Unwritten => Former::Unwritten,
                Former::Deleted => Former::Deleted,
                Former::Marked => Former::Marked,
                Former::Record(SavedValue::Shared(value)) => Former::Record(value.to_bytes()),
                Former::Record(SavedValue::Copied(range)) => {
                    Former::Record(Bytes::copy_from_slice(bytes(range)))
                }
            };
            (bytes(&it.name), former)
        })
    }

    /// The former record of a large flat value, whose bytes are `present` now.
    pub(crate) fn large_record(&self, key: &[u8], present: &[u8]) -> Option<Bytes> {
        let saved = self.large.get(key)?.as_ref()?;
        let rest = saved.rest.as_deref().map_or(present, Vec::as_slice);
        let mut record = saved.head.to_vec();
        for nth in 0..saved.len.div_ceil(BLOCK_BYTES) {
            let block = saved.blocks.get(&nth).map(AsRef::as_ref);
            record.extend_from_slice(block.or_else(|| rest.chunks(BLOCK_BYTES).nth(nth))?);
        }
        record.truncate(saved.head.len() + saved.len);
        Some(record.into())
    }
}

fn append(bytes: &mut Vec<u8>, parts: [&[u8]; 2]) -> Range<usize> {
    let start = bytes.len();
    parts.iter().for_each(|part| bytes.extend_from_slice(part));
    start..bytes.len()
}
