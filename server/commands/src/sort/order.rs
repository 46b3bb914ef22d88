//! The sort order: numeric or by text, of the elements or of their weights.
//!
//! Elements whose weights are equal texts stay in the order in which they were collected. Redis leaves that order undefined, but here all
//! replicas must store the same result.

use std::cmp::Ordering;
use std::ops::Range;

use keyspace::types::Item;

use super::super::error::{CommandError, CommandResult};
use super::super::number;
use super::options::{Options, Pattern};
use super::source::Source;

/// Where an element lies in [`Elements::bytes`].
type Span = Range<usize>;

/// Elements in one buffer.
#[derive(Default)]
pub(super) struct Elements {
    bytes: Vec<u8>,
    spans: Vec<Span>,
}

impl Elements {
    pub(super) fn push(&mut self, element: &[u8]) {
        let span = self.store(element);
        self.spans.push(span);
    }

    /// Appends bytes without making them an element yet.
    fn store(&mut self, bytes: &[u8]) -> Span {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(bytes);
        start..self.bytes.len()
    }

    pub(super) fn extend<'i>(&mut self, items: impl Iterator<Item = Item<'i>>) {
        let mut buffer = itoa::Buffer::new();
        for item in items {
            self.push(item.bytes(&mut buffer));
        }
    }

    pub(super) fn len(&self) -> usize {
        self.spans.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.spans.iter().map(|span| self.at(span))
    }

    fn at(&self, span: &Span) -> &[u8] {
        &self.bytes[span.clone()]
    }

    /// Sorts the elements by their bytes.
    pub(super) fn sort(&mut self) {
        let mut sorted = Self::default();
        let mut all: Vec<&[u8]> = self.iter().collect();
        all.sort_unstable();
        for element in all {
            sorted.push(element);
        }
        *self = sorted;
    }

    /// Sorts the elements as the options say, and keeps only those within LIMIT.
    pub(super) fn order(
        &mut self,
        options: &Options<'_>,
        source: &mut Source<'_, '_>,
    ) -> CommandResult {
        let directed = |ordering: Ordering| {
            if options.descending {
                ordering.reverse()
            } else {
                ordering
            }
        };
        let ends_at_zero = options.store.is_none();
        let window = options.window(self.len());
        let spans = if !options.alpha {
            let weighed = self.numbers(options, source)?;
            select(weighed, window, |(a, a_span), (b, b_span)| {
                let elements = || self.at(a_span).cmp(self.at(b_span));
                directed(
                    a.partial_cmp(b)
                        .unwrap_or(Ordering::Equal)
                        .then_with(elements),
                )
            })
        } else if let Some(by) = &options.by {
            let mut texts = Self::default();
            let weighed = self.weigh(by, source, |value| Ok(value.map(|it| texts.store(it))))?;
            // Elements without a weight come first.
            let text = |span: &Option<Span>| {
                span.as_ref()
                    .map(|span| c_text(texts.at(span), ends_at_zero))
            };
            select(weighed, window, |(a, _), (b, _)| {
                directed(text(a).cmp(&text(b)))
            })
        } else {
            let weighed = self.spans.iter().map(|span| ((), span.clone())).collect();
            select(weighed, window, |(_, a), (_, b)| {
                let text = |span| c_text(self.at(span), ends_at_zero);
                directed(text(a).cmp(text(b)))
            })
        };
        self.spans = spans;
        Ok(())
    }

    fn numbers(
        &self,
        options: &Options<'_>,
        source: &mut Source<'_, '_>,
    ) -> CommandResult<Vec<(f64, Span)>> {
        let number =
            |text: &[u8]| number::parse_f64_in_range(text).ok_or(CommandError::NOT_SORTABLE);
        let by = options.by.as_ref().unwrap_or(&Pattern::Element);
        self.weigh(by, source, |value| value.map_or(Ok(0.0), number))
    }

    /// Each element with its weight.
    fn weigh<W>(
        &self,
        by: &Pattern<'_>,
        source: &mut Source<'_, '_>,
        mut weight: impl FnMut(Option<&[u8]>) -> CommandResult<W>,
    ) -> CommandResult<Vec<(W, Span)>> {
        let mut weighed = Vec::with_capacity(self.len());
        source.for_each_value(self.iter(), std::slice::from_ref(by), |value| {
            weighed.push((weight(value)?, self.spans[weighed.len()].clone()));
            Ok(())
        })?;
        Ok(weighed)
    }
}

/// The part of a text that is compared. Without STORE, Redis compares C strings, which end at a zero byte.
fn c_text(text: &[u8], ends_at_zero: bool) -> &[u8] {
    match text.iter().position(|&byte| byte == 0) {
        Some(end) if ends_at_zero => &text[..end],
        _ => text,
    }
}

/// Returns the elements in `window` of the sorted order. Only they are sorted; the others are just partitioned off.
fn select<W>(
    mut weighed: Vec<(W, Span)>,
    window: Range<usize>,
    compare: impl Fn(&(W, Span), &(W, Span)) -> Ordering,
) -> Vec<Span> {
    if window.is_empty() {
        return Vec::new();
    }
    let compare = |a: &(W, Span), b: &(W, Span)| {
        let place = |span: &Span| (span.start, span.end);
        compare(a, b).then_with(|| place(&a.1).cmp(&place(&b.1)))
    };
    if window.end < weighed.len() {
        weighed.select_nth_unstable_by(window.end, compare);
        weighed.truncate(window.end);
    }
    if window.start > 0 {
        weighed.select_nth_unstable_by(window.start, compare);
    }
    let wanted = &mut weighed[window.start..];
    wanted.sort_unstable_by(compare);
    wanted.iter().map(|(_, span)| span.clone()).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_partial_sort_matches_the_window_of_a_full_sort(numbers in proptest::collection::vec(0_u8..20, 0..60),
                                              start in 0_usize..70, len in 0_usize..70) {
            let weighed: Vec<(u8, Span)> =
                numbers.iter().enumerate().map(|(at, number)| (*number, at..at + 1)).collect();
            let window = start.min(numbers.len())..(start + len).min(numbers.len());
            let mut sorted = weighed.clone();
            sorted.sort_by_key(|(number, _)| *number);
            let expected: Vec<Span> = sorted[window.clone()].iter().map(|(_, span)| span.clone()).collect();
            prop_assert_eq!(select(weighed, window, |a, b| a.0.cmp(&b.0)), expected);
        }
    }
}
