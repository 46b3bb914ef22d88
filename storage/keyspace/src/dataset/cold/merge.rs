//! The one iterator that merges changed records with the older records below them.

use std::iter::Peekable;

use bytes::Bytes;
use storage::Result;
use storage::engine::Scan;

/// Engine keys and records in the order of the merge. `None` deletes the key.
pub(crate) type Overrides<'d> = Box<dyn Iterator<Item = (Bytes, Option<Bytes>)> + 'd>;

/// Turns ascending records into the order of a merge.
pub(crate) fn directed<'d>(
    records: impl DoubleEndedIterator<Item = (Bytes, Option<Bytes>)> + 'd,
    backwards: bool,
) -> Overrides<'d> {
    match backwards {
        true => Box::new(records.rev()),
        false => Box::new(records),
    }
}

/// The newest records of a range, each once.
pub(crate) struct Merge<'d> {
    /// The newest first.
    waiting: [Option<Peekable<Overrides<'d>>>; 2],
    disk: Peekable<Scan<'d>>,
    backwards: bool,
}

impl<'d> Merge<'d> {
    /// The first of `waiting` wins over the second, and both over `disk`.
    pub(crate) fn new(
        waiting: [Option<Overrides<'d>>; 2],
        disk: Scan<'d>,
        backwards: bool,
    ) -> Self {
        Self {
            waiting: waiting.map(|records| records.map(Iterator::peekable)),
            disk: disk.peekable(),
            backwards,
        }
    }
}

impl Iterator for Merge<'_> {
    type Item = Result<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let mut waiting = self.waiting.iter_mut().flatten();
            let mut first = waiting.next().and_then(Peekable::peek).map(|(key, _)| key);
            for other in waiting.filter_map(Peekable::peek).map(|(key, _)| key) {
                if first.is_none_or(|first| (other < first) != self.backwards && other != first) {
                    first = Some(other);
                }
            }
            let Some(first) = first.cloned() else {
                return self.disk.next();
            };
            if let Some(found) = self.disk.next_if(|found| match found {
                Ok((key, _)) => (*key < first) != self.backwards && *key != first,
                Err(_) => true,
            }) {
                return Some(found);
            }
            // Older records of the same key are passed over.
            self.disk
                .next_if(|found| found.as_ref().is_ok_and(|(key, _)| *key == first));
            let mut newest = None;
            for waiting in self.waiting.iter_mut().flatten() {
                let found = waiting.next_if(|(key, _)| *key == first);
                newest = newest.or(found);
            }
            if let Some((key, Some(value))) = newest {
                return Some(Ok((key, value)));
            }
        }
    }
}
