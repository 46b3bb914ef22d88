//! A range of a large collection's records, for reading them from memory as if it were the disk.

use std::ops::Range;

use super::table::HashRange;

/// The first or last few records between two keys. A key is a hash and a rest.
#[derive(Clone, Copy)]
pub(crate) struct KeySpan<'a> {
    pub(crate) start: &'a [u8],
    /// It is excluded. `None`: the span has no end.
    pub(crate) end: Option<&'a [u8]>,
    /// Whether the last records are wanted.
    pub(crate) backwards: bool,
    /// How many are wanted.
    pub(crate) most: usize,
}

impl<'a> KeySpan<'a> {
    /// The span of one key. `after` is that key and a zero byte, which is the next possible key.
    pub(crate) fn before(after: &'a [u8]) -> Self {
        Self {
            start: after.split_last().map_or(after, |(_, key)| key),
            end: Some(after),
            backwards: false,
            most: 1,
        }
    }

    /// The key, if the span has room for only one.
    pub(super) fn only_key(self) -> Option<&'a [u8]> {
        let key = self.end?.strip_suffix(&[0])?;
        (key == self.start).then_some(key)
    }

    /// Bounds of the first `N` bytes of its keys. Both are included.
    pub(super) fn prefixes<const N: usize>(self) -> [[u8; N]; 2] {
        let padded = |key: &[u8]| std::array::from_fn(|at| key.get(at).copied().unwrap_or(0));
        [padded(self.start), self.end.map_or([u8::MAX; N], padded)]
    }

    /// Bounds of the hashes of its keys.
    pub(super) fn hashes(self) -> HashRange {
        let [first, last] = self.prefixes().map(u32::from_be_bytes);
        HashRange { first, last }
    }

    /// For records whose hashes are their positions: those of the span, out of `count`.
    pub(super) fn positions_below(self, count: usize) -> Range<usize> {
        let HashRange { first, last } = self.hashes();
        first as usize..count.min(last as usize + 1)
    }

    /// The wanted ones of `records`, which are in order. Bounds from [`Self::prefixes`] may let in one too many at either end.
    pub(super) fn pick<T>(
        self,
        mut records: impl DoubleEndedIterator<Item = T>,
    ) -> impl Iterator<Item = T> {
        let next = move || match self.backwards {
            true => records.next_back(),
            false => records.next(),
        };
        std::iter::from_fn(next).take(self.most.saturating_add(1))
    }
}
