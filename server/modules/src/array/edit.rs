//! Changes of an array's [pages](super::layout). Leaves are split, and removed when they are empty, but never merged.

use std::ops::Range;

use commands::error::CommandResult;
use keyspace::types::paged::{PageRun, PagesMut};
use smallvec::SmallVec;
use storage::Result;

use super::layout::{Array, Head, Span, TAIL_AT, key_of_long};
use super::leaf::{Leaf, LeafMut, Stored};

/// The leaves in pages that lie entirely within one span, and their long values.
#[derive(Default)]
pub(super) struct WholeLeaves {
    leaves: PageRun,
    long_values: PageRun,
    element_count: u64,
    long_count: u64,
}

impl WholeLeaves {
    /// Takes the next leaf of an ascending [walk](Array::leaves), unless it is the tail or has elements outside the span.
    pub(super) fn visit(&mut self, page: Option<u64>, leaf: &Leaf<'_>, positions: Range<usize>) {
        let Some(number) = page.filter(|_| positions.len() == leaf.count) else {
            return;
        };
        self.leaves.push(number.into(), leaf.page_bytes());
        self.element_count += leaf.count as u64;
        for at in positions.filter(|at| leaf.stored(*at).is_long()) {
            self.long_values
                .push(key_of_long(leaf.index(at)), leaf.stored(at).len());
            self.long_count += 1;
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.leaves.is_empty()
    }
}

/// An array to change. [`Self::finish`] must follow.
pub(super) struct ArrayMut<'p, 'a> {
    pub(super) head: Head,
    /// The head that is in the header.
    stored: Head,
    pages: &'p mut PagesMut<'a>,
    /// An index and the number of its page. It saves the search for the next indexes.
    recent: Option<(u64, u64)>,
}

impl<'p, 'a> ArrayMut<'p, 'a> {
    pub(super) fn new(pages: &'p mut PagesMut<'a>) -> Self {
        let head = Head::read(pages.read().header());
        Self {
            head,
            stored: head,
            pages,
            recent: None,
        }
    }

    fn read(&self) -> Array<'_> {
        Array {
            head: self.head,
            pages: self.pages.read(),
        }
    }

    /// Changes the leaf in a page, or the tail.
    #[inline]
    fn change(&mut self, page: Option<u64>, change: impl FnOnce(LeafMut<'_>)) -> Result<()> {
        if let Some(number) = page {
            return self
                .pages
                .update(number, |bytes| change(LeafMut { bytes, start: 0 }));
        }
        let bytes = self.pages.header_mut();
        bytes.resize(bytes.len().max(TAIL_AT), 0);
        change(LeafMut {
            bytes,
            start: TAIL_AT,
        });
        Ok(())
    }

    /// Sets an element.
    pub(super) fn set(&mut self, index: u64, value: &[u8]) -> Result<()> {
        let page = match self.recent {
            Some((low, number)) if (low..=number).contains(&index) => Some(number),
            _ => self.read().page_of(index)?.map(|(number, leaf)| {
                // All of it will be copied, and its parts would otherwise be awaited one by one.
                search::warm_all(&leaf);
                number
            }),
        };
        let mut room = [0; 8];
        let stored = Stored::of(value, &mut room);
        let (mut was_long, mut lower) = (None, Vec::new());
        self.change(page, |mut leaf| {
            was_long = leaf.set(index, stored);
            if leaf.is_overfull() {
                lower = leaf.split(was_long.is_none().then_some(index));
            }
        })?;
        self.recent = page
            .filter(|_| lower.is_empty())
            .map(|number| (index, number));
        if page.is_none() {
            self.head.tail_from = lower
                .last()
                .map_or(self.head.tail_from.min(index), |(last, _)| last + 1);
        }
        for (last, leaf) in lower {
            self.pages.put(last, leaf)?;
        }
        if stored.is_long() {
            self.pages.put(key_of_long(index), value.to_vec())?;
            self.head.long_values += u64::from(was_long != Some(true));
        } else if was_long == Some(true) {
            self.remove_long(index)?;
        }
        self.head.count += u64::from(was_long.is_none());
        self.head.len = self.head.len.max(index + 1);
        Ok(())
    }

    fn remove_long(&mut self, index: u64) -> Result<()> {
        self.head.long_values -= 1;
        self.pages.remove(key_of_long(index)).map(drop)
    }

    /// Removes the leaves inside a span without reading them again. [`Self::remove`] of that span must follow.
    pub(super) fn remove_leaves(&mut self, whole: &WholeLeaves) -> Result<()> {
        self.head.count -= whole.element_count;
        self.head.long_values -= whole.long_count;
        self.pages.remove_run(&whole.leaves)?;
        self.pages.remove_run(&whole.long_values)
    }

    /// Removes all elements.
    pub(super) fn clear(&mut self) -> CommandResult {
        let mut whole = WholeLeaves::default();
        self.read()
            .leaves(Span::ALL, &mut |page, leaf, positions| {
                whole.visit(page, leaf, positions);
                Ok(true)
            })?;
        self.remove_leaves(&whole)?;
        self.remove(Span::ALL)
    }

    /// Removes the elements within a span, leaf by leaf.
    pub(super) fn remove(&mut self, span: Span) -> CommandResult {
        let (mut found, mut long) = (SmallVec::<_, 1>::new(), Vec::new());
        self.read().leaves(span, &mut |page, leaf, positions| {
            for at in positions.clone().filter(|at| leaf.stored(*at).is_long()) {
                long.push(leaf.index(at));
            }
            found.push((page, positions));
            Ok(true)
        })?;
        for (page, positions) in found {
            self.head.count -= positions.len() as u64;
            self.change(page, |mut leaf| leaf.remove(positions))?;
        }
        long.into_iter()
            .try_for_each(|index| self.remove_long(index))?;
        self.recent = None;
        if self.head.ends_in(span) {
            self.find_end()?;
        }
        Ok(())
    }

    /// Finds the last element. Moves an empty tail down to it, so that later reads do not pass the records of removed pages.
    fn find_end(&mut self) -> CommandResult {
        let mut end = (0, 0);
        self.read().leaves(
            Span {
                backwards: true,
                ..Span::ALL
            },
            &mut |page, leaf, _| {
                end = (
                    leaf.index(leaf.count - 1) + 1,
                    page.map_or(self.head.tail_from, |number| number + 1),
                );
                Ok(false)
            },
        )?;
        (self.head.len, self.head.tail_from) = end;
        Ok(())
    }

    /// Writes the header. An array whose count is 0 is deleted with all its pages.
    pub(super) fn finish(self) {
        match self.head.count {
            _ if self.head == self.stored => {}
            0 => self.pages.header_mut().clear(),
            _ => self.head.write(self.pages.header_mut()),
        }
    }
}
