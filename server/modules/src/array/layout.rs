//! An array as a paged value, and how it is read.
//!
//! | record | content |
//! |---|---|
//! | the header | [`VERSION`]; the fields of [`Head`], 8 bytes each, little endian; the *tail*, which is the last [leaf](super::leaf) |
//! | page `n`, below `tail_from` | the leaf with the elements above the previous page's number, up to `n` |
//! | page 2^64 - 1, named by an index in big endian | the long value at that index |
//!
//! So a small array is one record, an append usually changes only that one, and a gap takes no space.

use std::ops::Range;

use commands::error::CommandResult;
use keyspace::types::paged::{Page, PageKey, Pages};
use storage::{Error, Result};

use super::leaf::{Leaf, Stored};

const VERSION: u8 = 1;
const FIELDS: usize = 5;
/// Where the tail begins in the header.
pub(super) const TAIL_AT: usize = 1 + FIELDS * size_of::<u64>();
pub(super) const MAX_INDEX: u64 = u64::MAX - 1;

/// The numbers in the header. All are 0 for a missing key.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Head {
    /// The number of elements.
    pub(super) count: u64,
    /// The highest index, plus 1.
    pub(super) len: u64,
    /// The index of the next ARINSERT.
    pub(super) cursor: u64,
    /// The elements from this index on are in the tail.
    pub(super) tail_from: u64,
    pub(super) long_values: u64,
}

impl Head {
    #[inline]
    pub(super) fn read(header: &[u8]) -> Self {
        let fields = header
            .get(1..)
            .and_then(|it| it.as_chunks().0.first_chunk::<FIELDS>());
        let [count, len, cursor, tail_from, long_values] =
            fields.map_or([0; FIELDS], |it| it.map(u64::from_le_bytes));
        Self {
            count,
            len,
            cursor,
            tail_from,
            long_values,
        }
    }

    pub(super) fn write(self, header: &mut [u8]) {
        let fields = [
            self.count,
            self.len,
            self.cursor,
            self.tail_from,
            self.long_values,
        ];
        header[0] = VERSION;
        header[1..TAIL_AT].copy_from_slice(fields.map(u64::to_le_bytes).as_flattened());
    }

    /// Whether the last element is within a span.
    pub(super) fn ends_in(self, span: Span) -> bool {
        span.low < self.len && self.len - 1 <= span.high
    }

    /// The last `count` indexes before `end`, newest first. They wrap from 0 to the array's end. `count` is at most `len`.
    pub(super) fn latest(self, end: u64, count: u64) -> [Option<Span>; 2] {
        let unwrapped = count.min(end);
        [(end, unwrapped), (self.len, count - unwrapped)]
            .map(|(end, count)| (count > 0).then(|| Span::new(end - 1, end - count)))
    }
}

/// A range of indexes with both ends, and a direction.
#[derive(Clone, Copy)]
pub(super) struct Span {
    pub(super) low: u64,
    pub(super) high: u64,
    pub(super) backwards: bool,
}

impl Span {
    pub(super) const ALL: Self = Self {
        low: 0,
        high: MAX_INDEX,
        backwards: false,
    };

    pub(super) fn new(start: u64, end: u64) -> Self {
        Self {
            low: start.min(end),
            high: start.max(end),
            backwards: start > end,
        }
    }

    pub(super) fn len(self) -> u64 {
        self.high - self.low + 1
    }

    /// The number of its indexes that come before `index`.
    #[inline]
    pub(super) fn before(self, index: u64) -> u64 {
        if self.backwards {
            self.high - index
        } else {
            index - self.low
        }
    }
}

pub(super) fn key_of_long(index: u64) -> PageKey {
    PageKey::named(u64::MAX, &index.to_be_bytes())
}

/// Takes a leaf's page number (`None` for the tail), the leaf, and its positions within a span. Returns whether to go on.
type LeafVisitor<'v> = dyn FnMut(Option<u64>, &Leaf<'_>, Range<usize>) -> CommandResult<bool> + 'v;

/// An array to read.
#[derive(Clone, Copy)]
pub(super) struct Array<'a> {
    pub(super) head: Head,
    pub(super) pages: Pages<'a>,
}

impl<'a> Array<'a> {
    #[inline]
    pub(super) fn new(pages: Pages<'a>) -> Self {
        Self {
            head: Head::read(pages.header()),
            pages,
        }
    }

    pub(super) fn tail(&self) -> &'a [u8] {
        self.pages.header().get(TAIL_AT..).unwrap_or_default()
    }

    /// The page to which an index belongs, with its number. `None` for an index above all pages.
    #[inline]
    pub(super) fn page_of(&self, index: u64) -> Result<Option<(u64, Page<'a>)>> {
        if index >= self.head.tail_from {
            return Ok(None);
        }
        self.pages.first(index, self.head.tail_from - 1)
    }

    /// The value of an element. An integer is written into `digits`.
    #[inline]
    pub(super) fn value<'v>(
        &self,
        index: u64,
        stored: Stored<'v>,
        digits: &'v mut itoa::Buffer,
    ) -> Result<Page<'v>>
    where
        'a: 'v,
    {
        match stored.integer() {
            Some(integer) => Ok(Page::Held(digits.format(integer).as_bytes())),
            None if stored.is_long() => self.long_value(index),
            None => Ok(Page::Held(stored.bytes)),
        }
    }

    fn long_value(&self, index: u64) -> Result<Page<'a>> {
        let page = self.pages.get(key_of_long(index))?;
        page.ok_or_else(|| Error::corrupt("array", format!("no value at {index}")))
    }

    /// Visits the leaves that have elements within a span, in its direction.
    pub(super) fn leaves(&self, span: Span, visit: &mut LeafVisitor<'_>) -> CommandResult {
        let mut visit = |number, bytes: &[u8]| {
            let leaf = Leaf::new(bytes);
            let positions = leaf.positions(span.low, span.high);
            if positions.is_empty() {
                Ok(true)
            } else {
                visit(number, &leaf, positions)
            }
        };
        if span.backwards && !visit(None, self.tail())? {
            return Ok(());
        }
        if span.low < self.head.tail_from {
            let highest = if span.backwards {
                self.page_of(span.high)?
            } else {
                None
            };
            let last = highest.map_or(self.head.tail_from - 1, |(number, _)| number);
            for page in self.pages.range(span.low, last, span.backwards) {
                let (key, page) = page?;
                if !visit(Some(key.number()), &page)?
                    || (!span.backwards && key.number() >= span.high)
                {
                    return Ok(());
                }
            }
        }
        if !span.backwards {
            visit(None, self.tail())?;
        }
        Ok(())
    }

    /// Visits the elements within a span, until `visit` returns false.
    #[inline]
    pub(super) fn elements(
        &self,
        span: Span,
        mut visit: impl FnMut(u64, Stored<'_>) -> CommandResult<bool>,
    ) -> CommandResult {
        self.leaves(span, &mut |_, leaf, positions| {
            for nth in 0..positions.len() {
                let at = if span.backwards {
                    positions.end - 1 - nth
                } else {
                    positions.start + nth
                };
                if !visit(leaf.index(at), leaf.stored(at))? {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }

    /// The index of the first element within a span.
    pub(super) fn first(&self, span: Span) -> CommandResult<Option<u64>> {
        let mut first = None;
        self.elements(span, |index, _| {
            first = Some(index);
            Ok(false)
        })?;
        Ok(first)
    }
}
