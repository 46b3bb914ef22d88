//! The terms of all entries of the log, so that Raft never waits for the disk to learn one.

use std::collections::VecDeque;

use super::entry;
use crate::engine::Engine;
use crate::ids::{LogIndex, RegionId, Term};
use crate::{Error, Result, keys};

/// The first index of each term that has entries, ascending. The first item may begin before the log does.
#[derive(Debug)]
pub(super) struct LogTerms(VecDeque<(LogIndex, Term)>);

impl LogTerms {
    /// A log that ends with the entry at `index`.
    pub(super) fn ending_at(index: LogIndex, term: Term) -> Self {
        Self(VecDeque::from([(index, term)]))
    }

    /// Adds the stored entries up to `last`. Terms never decrease, so a binary search finds where each begins.
    pub(super) fn read_up_to(
        &mut self,
        raft: &dyn Engine,
        region: RegionId,
        last: LogIndex,
    ) -> Result<()> {
        let stored_term = |index: LogIndex| {
            let value = raft.get(&keys::log_entry(region, index))?;
            let missing = || Error::corrupt("log", format!("entry {index} is missing"));
            entry::term(index, value.ok_or_else(missing)?)
        };
        while let Some(&(first, term)) = self.0.back().filter(|(first, _)| *first < last) {
            let (mut same, mut later) = (first, (last, stored_term(last)?));
            if later.1 == term {
                break;
            }
            while same.next() < later.0 {
                let middle = LogIndex(same.get().midpoint(later.0.get()));
                match stored_term(middle)? {
                    found if found == term => same = middle,
                    found => later = (middle, found),
                }
            }
            self.0.push_back(later);
        }
        Ok(())
    }

    /// Records an entry. It replaces those at and after its index.
    pub(super) fn append(&mut self, index: LogIndex, term: Term) {
        while self.0.back().is_some_and(|(first, _)| *first >= index) {
            self.0.pop_back();
        }
        if self.0.back().is_none_or(|(_, last)| *last != term) {
            self.0.push_back((index, term));
        }
    }

    /// Forgets the terms that end before `index`.
    pub(super) fn compact(&mut self, index: LogIndex) {
        while self.0.get(1).is_some_and(|(first, _)| *first <= index) {
            self.0.pop_front();
        }
    }

    /// The term of the entry at `index`, which must not lie beyond the log's end.
    pub(super) fn get(&self, index: LogIndex) -> Option<Term> {
        let mut newest_first = self.0.iter().rev();
        newest_first.find_map(|(first, term)| (*first <= index).then_some(*term))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::memory::MemoryEngine;
    use crate::engine::{Durability, WriteBatch};
    use crate::ids::FIRST_REGION;

    fn terms_of(terms: &LogTerms, indexes: std::ops::RangeInclusive<u64>) -> Vec<u64> {
        let term = |index| terms.get(LogIndex(index)).map_or(0, Term::get);
        indexes.map(term).collect()
    }

    #[test]
    fn the_search_finds_the_term_of_every_stored_entry() {
        let stored = [2, 2, 2, 2, 2, 3, 5, 5, 5, 9, 9, 10];
        let (raft, mut batch) = (MemoryEngine::new(), WriteBatch::new());
        for (index, term) in (5..).zip(stored) {
            let value = entry::head(Default::default(), Term(term), b"").unwrap();
            batch.put(keys::log_entry(FIRST_REGION, LogIndex(index)), value);
        }
        raft.write(batch, Durability::Synced).unwrap();
        for last in 4..=16 {
            let mut terms = LogTerms::ending_at(LogIndex(4), Term(2));
            let read = terms.read_up_to(&*raft, FIRST_REGION, LogIndex(last));
            read.unwrap();
            assert_eq!(terms_of(&terms, 5..=last), stored[..last as usize - 4]);
        }
    }

    #[test]
    fn a_conflict_replaces_the_later_terms_and_compaction_keeps_the_truncated_one() {
        let mut terms = LogTerms::ending_at(LogIndex(1), Term(1));
        for (index, term) in [(2, 1), (3, 2), (4, 2), (5, 3), (4, 4)] {
            terms.append(LogIndex(index), Term(term));
        }
        assert_eq!(terms_of(&terms, 1..=4), [1, 1, 2, 4]);
        terms.compact(LogIndex(3));
        assert_eq!(terms_of(&terms, 1..=4), [0, 0, 2, 4]);
    }
}
