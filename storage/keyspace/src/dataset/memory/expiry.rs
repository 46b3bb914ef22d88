//! The keys in memory that expire, earliest first.

use crate::dataset::format::position::Position;
use crate::types::{Mover, Multiset};

/// Positions by expiry.
#[derive(Default)]
pub(crate) struct ExpiryIndex {
    positions: Multiset<(u64, Position)>,
    /// Sum of the expiries, for the average time to live.
    sum_ms: u128,
}

impl ExpiryIndex {
    pub(crate) fn insert(&mut self, expire_at_ms: u64, position: Position) {
        self.positions.insert((expire_at_ms, position));
        self.sum_ms += u128::from(expire_at_ms);
    }

    pub(crate) fn remove(&mut self, expire_at_ms: u64, position: Position) {
        let was_there = self.positions.remove((expire_at_ms, position));
        debug_assert!(was_there, "the index knows every key that expires");
        if was_there {
            self.sum_ms -= u128::from(expire_at_ms);
        }
    }

    /// See [`Multiset::relocate`].
    pub(crate) fn relocate(
        &mut self,
        after: Option<(u64, Position)>,
        mover: &mut Mover<'_>,
    ) -> Option<(u64, Position)> {
        self.positions.relocate(after, mover)
    }

    /// Replaces one expiry of a key by another.
    #[inline]
    pub(crate) fn update(&mut self, old: Option<u64>, new: Option<u64>, position: Position) {
        if old == new {
            return;
        }
        if let Some(at_ms) = old {
            self.remove(at_ms, position);
        }
        if let Some(at_ms) = new {
            self.insert(at_ms, position);
        }
    }

    /// The positions of keys that have expired at `now_ms`, earliest first. Keys with the same position and expiry count as one.
    pub(crate) fn expired(&self, now_ms: u64) -> impl Iterator<Item = (u64, Position)> {
        let mut last = None;
        let expired = self
            .positions
            .iter()
            .take_while(move |(at_ms, _)| now_ms > *at_ms);
        expired.filter(move |next| last.replace(*next) != Some(*next))
    }

    /// Up to `count` positions in order of expiry, wrapping around. They start at a time that `random` picks between the first and the last
    /// expiry.
    pub(crate) fn sample(&self, random: u64, count: usize) -> impl Iterator<Item = Position> {
        let ends = [self.positions.first(), self.positions.last()];
        let [first, last] = ends.map(|end| end.map_or(0, |(at_ms, _)| at_ms));
        let from = first + random % (last - first + 1);
        let start = (from, Position { slot: 0, hash: 0 });
        let after = self.positions.iter_from(start);
        let before = self.positions.iter().take_while(move |it| *it < start);
        let all = after.chain(before).take(count);
        all.map(|(_, position)| position)
    }

    /// The number of keys in the index.
    pub(crate) fn keys(&self) -> u64 {
        self.positions.len() as u64
    }

    /// Average time to live of the keys in memory that expire.
    pub(crate) fn average_ttl_ms(&self, now_ms: u64) -> u64 {
        let average = self
            .sum_ms
            .checked_div(u128::from(self.keys()))
            .unwrap_or(0);
        u64::try_from(average)
            .unwrap_or(u64::MAX)
            .saturating_sub(now_ms)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.positions.memory_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earliest_first_and_exact_under_changes() {
        let mut index = ExpiryIndex::default();
        let at = |hash| Position { slot: 1, hash };
        index.update(None, Some(300), at(1));
        index.update(None, Some(100), at(2));
        index.update(None, Some(100), at(2));
        index.update(None, Some(200), at(3));
        assert_eq!(index.average_ttl_ms(75), 100);
        index.update(Some(100), Some(50), at(2));
        let expired = |index: &ExpiryIndex, now| index.expired(now).collect::<Vec<_>>();
        assert_eq!(expired(&index, 200), [(50, at(2)), (100, at(2))]);
        assert_eq!(expired(&index, 201).len(), 3);
        index.update(Some(50), None, at(2));
        index.update(Some(100), None, at(2));
        index.update(Some(200), None, at(3));
        assert_eq!(expired(&index, 1000), [(300, at(1))]);
        index.update(Some(300), None, at(1));
        assert_eq!(
            (
                expired(&index, 1000).len(),
                index.average_ttl_ms(0),
                index.memory_bytes()
            ),
            (0, 0, 0)
        );
    }
}
