//! Estimates the bytes between two indexes of the log, without reading the entries.

use std::collections::VecDeque;

use crate::ids::LogIndex;

/// Marks are at least this far apart.
const MIN_SPACING_BYTES: u64 = 4 << 10;

/// A new mark is also at least the log's size divided by this away from the last one. So a log of any size has a few thousand marks.
const SPACING_PARTS: u64 = 1024;

/// The end of an entry, as the total bytes appended up to there.
#[derive(Clone, Copy, Debug)]
struct SizeMark {
    index: LogIndex,
    offset: u64,
}

/// The offsets of some entries. The entries between two marks are assumed to have equal sizes.
#[derive(Debug)]
pub(super) struct LogSizes {
    start: SizeMark,
    /// Ascending, between `start` and `end`.
    marks: VecDeque<SizeMark>,
    end: SizeMark,
}

impl LogSizes {
    /// Counts the entries after `index`.
    pub(super) fn after(index: LogIndex) -> Self {
        let start = SizeMark { index, offset: 0 };
        Self {
            start,
            marks: VecDeque::new(),
            end: start,
        }
    }

    /// Records that the entries from `first` on, `bytes` in total, are overwritten.
    pub(super) fn cut(&mut self, first: LogIndex, bytes: u64) {
        if first > self.end.index {
            return;
        }
        while self.marks.back().is_some_and(|mark| mark.index >= first) {
            self.marks.pop_back();
        }
        self.end = SizeMark {
            index: LogIndex(first.get().saturating_sub(1)),
            offset: (self.end.offset.saturating_sub(bytes)).max(self.newest().offset),
        };
    }

    /// Records that entries up to `last` were appended, `bytes` in total.
    pub(super) fn append(&mut self, last: LogIndex, bytes: u64) {
        let spacing = MIN_SPACING_BYTES.max(self.bytes() / SPACING_PARTS);
        if self.end.offset + bytes - self.newest().offset >= spacing {
            self.marks.push_back(self.end);
        }
        self.end = SizeMark {
            index: last,
            offset: self.end.offset + bytes,
        };
    }

    /// The entries up to `index` are gone.
    pub(super) fn compact(&mut self, index: LogIndex) {
        self.start = SizeMark {
            index: index.max(self.start.index),
            offset: self.offset(index),
        };
        while self.marks.front().is_some_and(|mark| mark.index <= index) {
            self.marks.pop_front();
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.end.offset - self.start.offset
    }

    /// The end of the entry at `index`, or the nearest end of the log.
    pub(super) fn offset(&self, index: LogIndex) -> u64 {
        if index >= self.end.index {
            return self.end.offset;
        }
        let at = self.marks.partition_point(|mark| mark.index <= index);
        let before = at.checked_sub(1).and_then(|at| self.marks.get(at));
        let (low, high) = (
            before.unwrap_or(&self.start),
            self.marks.get(at).unwrap_or(&self.end),
        );
        let entries = high.index.get().saturating_sub(low.index.get()).max(1);
        let passed = index.get().saturating_sub(low.index.get());
        let bytes = u128::from(high.offset - low.offset) * u128::from(passed) / u128::from(entries);
        low.offset + u64::try_from(bytes).unwrap_or(0)
    }

    fn newest(&self) -> SizeMark {
        self.marks.back().copied().unwrap_or(self.start)
    }
}
