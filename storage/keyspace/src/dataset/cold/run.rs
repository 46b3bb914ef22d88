//! A run: records in one buffer, gathered in any order and sorted once.

use std::ops::Range;

use bytes::Bytes;

use crate::dataset::format::record::order::ScoreChange;
use crate::dataset::format::record::sort_prefix;

/// In place of a value's length: the key is deleted.
const TOMBSTONE: u32 = u32::MAX;

/// Where a record is in the buffer. The value follows the key.
#[derive(Clone, Copy)]
struct Extent {
    start: usize,
    key_bytes: u32,
    value_bytes: u32,
}

impl Extent {
    fn key_range(self) -> Range<usize> {
        self.start..self.start + self.key_bytes as usize
    }

    fn key(self, buffer: &[u8]) -> &[u8] {
        buffer.get(self.key_range()).unwrap_or_default()
    }
}

/// Gathers records. The last record of a key wins.
#[derive(Default)]
pub(crate) struct RunBuilder {
    buffer: Vec<u8>,
    extents: Vec<Extent>,
    /// Builds the records that come before those in the buffer.
    earlier: Option<Box<dyn FnOnce() -> RunBuilder + Send>>,
    earlier_bytes: usize,
}

impl RunBuilder {
    /// Defers `push` until the run is sorted. Its records still count as added now. Until then, `push` holds `held_bytes` of memory.
    pub(crate) fn push_later(
        &mut self,
        held_bytes: usize,
        push: impl FnOnce(&mut Self) + Send + 'static,
    ) {
        let before = std::mem::take(self);
        self.earlier_bytes = before.memory_bytes() + held_bytes;
        self.earlier = Some(Box::new(move || {
            let mut all = before.gathered();
            push(&mut all);
            all
        }));
    }

    /// Runs the deferred pushes, so that all records are in the buffer.
    fn gathered(mut self) -> Self {
        let Some(earlier) = self.earlier.take() else {
            return self;
        };
        let mut all = earlier();
        let moved = |extent: &Extent| Extent {
            start: extent.start + all.buffer.len(),
            ..*extent
        };
        all.extents.extend(self.extents.iter().map(moved));
        all.buffer.extend_from_slice(&self.buffer);
        all
    }

    /// Adds a record whose value is given in two parts; `None` deletes the key.
    pub(crate) fn push(&mut self, key: &[u8], value: Option<[&[u8]; 2]>) {
        let start = self.buffer.len();
        self.buffer.extend_from_slice(key);
        self.end_record(start, value);
    }

    /// Adds the records that move a member in the order of scores.
    pub(crate) fn push_ranks(&mut self, member: &ScoreChange<'_>) {
        for change in member.changes() {
            let start = self.buffer.len();
            member.write_rank_key(change.score, &mut self.buffer);
            self.end_record(start, change.value);
        }
    }

    fn end_record(&mut self, start: usize, value: Option<[&[u8]; 2]>) {
        self.extents.push(Extent {
            start,
            key_bytes: (self.buffer.len() - start) as u32,
            value_bytes: value.map_or(TOMBSTONE, |[a, b]| (a.len() + b.len()) as u32),
        });
        for part in value.into_iter().flatten() {
            self.buffer.extend_from_slice(part);
        }
    }

    /// Makes room for more records, whose keys and values take `bytes` together.
    pub(crate) fn reserve(&mut self, records: usize, bytes: usize) {
        self.extents.reserve(records);
        self.buffer.reserve(bytes);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.extents.is_empty() && self.earlier.is_none()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.buffer.len() + size_of_val(self.extents.as_slice()) + self.earlier_bytes
    }

    pub(crate) fn sort(self) -> Run {
        let Self {
            buffer, extents, ..
        } = self.gathered();
        let with_prefix = |extent: Extent| (sort_prefix(extent.key(&buffer)), extent);
        let mut order: Vec<_> = extents.into_iter().map(with_prefix).collect();
        // Among equal keys the newest record sorts first, and is kept.
        order.sort_unstable_by(|(a_prefix, a), (b_prefix, b)| {
            let by_key = || (a.key(&buffer), b.start).cmp(&(b.key(&buffer), a.start));
            a_prefix.cmp(b_prefix).then_with(by_key)
        });
        order.dedup_by(|a, b| a.0 == b.0 && a.1.key(&buffer) == b.1.key(&buffer));
        Run {
            extents: order.iter().map(|&(_, extent)| extent).collect(),
            buffer: buffer.into(),
        }
    }
}

/// Records in order of their keys, each key once.
pub(crate) struct Run {
    buffer: Bytes,
    extents: Vec<Extent>,
}

impl Run {
    /// The record of a key. `Some(None)` if the run deletes the key.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        let (found, value) = self.range(key, &[]).next()?;
        (found == key).then_some(value)
    }

    /// The records with `start <= key < end`. An empty `end` means no upper bound.
    pub(crate) fn range(
        &self,
        start: &[u8],
        end: &[u8],
    ) -> impl DoubleEndedIterator<Item = (Bytes, Option<Bytes>)> + use<'_> {
        let before = |key: &[u8]| {
            self.extents
                .partition_point(|extent| extent.key(&self.buffer) < key)
        };
        let end = if end.is_empty() {
            self.extents.len()
        } else {
            before(end)
        };
        let extents = self.extents.get(before(start)..end).unwrap_or_default();
        extents.iter().map(|extent| {
            let key = extent.key_range();
            let value = || {
                self.buffer
                    .slice(key.end..key.end + extent.value_bytes as usize)
            };
            let value = (extent.value_bytes != TOMBSTONE).then(value);
            (self.buffer.slice(key), value)
        })
    }
}
