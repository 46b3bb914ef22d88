//! Which keys were used recently, for a cache whose keys are mostly on disk.
//!
//! A cold key has no memory in which to note a use. So uses go into a Bloom filter of a fixed size. There are two filters: when the newer
//! one has served for a while, the older one is cleared and takes its place. A filter may take an unused key for a used one, but never
//! the other way round.
//!
//! Only the leader has the filters. A new leader begins with empty ones.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use storage::random;

use crate::dataset::format::position::Position;
use crate::dataset::format::record::PhysicalDb;

/// When a key was last used. Keys are evicted in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LastUse {
    /// In neither filter.
    Unknown,
    /// In the older filter.
    Earlier,
    /// In the newer filter.
    Recent,
}

/// The two filters. Readers update them under the shared lock.
pub(crate) struct RecentUses {
    /// The words of both filters lie side by side, so that a key costs one cache miss.
    words: Box<[[AtomicU64; 2]]>,
    second_is_newer: AtomicBool,
}

impl RecentUses {
    /// Empty filters that take `bytes` together.
    pub(crate) fn new(bytes: usize) -> Self {
        let words = std::iter::repeat_with(Default::default);
        Self {
            words: words.take(bytes / size_of::<[AtomicU64; 2]>()).collect(),
            second_is_newer: AtomicBool::new(false),
        }
    }

    /// Filters that take `bytes` together, and know all uses that these know.
    pub(crate) fn resized(&self, bytes: usize) -> Self {
        let mut resized = Self::new(bytes);
        *resized.second_is_newer.get_mut() = self.second_is_newer.load(Ordering::Relaxed);
        let (before, now) = (self.words.len() as u64, resized.words.len() as u64);
        for (nth, pair) in (0..).zip(&mut resized.words) {
            // Words are in the order of their keys' hashes, so a new word has the keys of a range of old ones.
            let (first, end) = (nth * before / now, ((nth + 1) * before).div_ceil(now));
            for old in self.words.iter().take(end as usize).skip(first as usize) {
                for (word, old) in pair.iter_mut().zip(old) {
                    *word.get_mut() |= old.load(Ordering::Relaxed);
                }
            }
        }
        resized
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of_val(&*self.words)
    }

    /// Notes a use.
    pub(crate) fn note(&self, db: PhysicalDb, at: Position) {
        // A key in constant use only reads, so cores do not fight over its word.
        if let Some(([newer, _], bits)) = self.bits_of(db, at)
            && !has(newer, bits)
        {
            newer.fetch_or(bits, Ordering::Relaxed);
        }
    }

    pub(crate) fn last_use(&self, db: PhysicalDb, at: Position) -> LastUse {
        match self.bits_of(db, at) {
            Some(([newer, _], bits)) if has(newer, bits) => LastUse::Recent,
            Some(([_, older], bits)) if has(older, bits) => LastUse::Earlier,
            _ => LastUse::Unknown,
        }
    }

    /// Forgets the earlier uses, and turns the recent ones into earlier ones. One thread calls it.
    pub(crate) fn age(&self) {
        for pair in &self.words {
            let [_, older] = self.newer_first(pair);
            older.store(0, Ordering::Relaxed);
        }
        self.second_is_newer.fetch_not(Ordering::Relaxed);
    }

    /// A key's words, and its two bits in each.
    fn bits_of(&self, db: PhysicalDb, at: Position) -> Option<([&AtomicU64; 2], u64)> {
        let hash = random::next(&mut (at.cursor() << u8::BITS | u64::from(db.0)));
        let nth = ((hash >> u32::BITS) * self.words.len() as u64) >> u32::BITS;
        let bits = 1 << (hash % 64) | 1 << (hash / 64 % 64);
        Some((self.newer_first(self.words.get(nth as usize)?), bits))
    }

    fn newer_first<'w>(&self, [first, second]: &'w [AtomicU64; 2]) -> [&'w AtomicU64; 2] {
        match self.second_is_newer.load(Ordering::Relaxed) {
            true => [second, first],
            false => [first, second],
        }
    }
}

fn has(word: &AtomicU64, bits: u64) -> bool {
    word.load(Ordering::Relaxed) & bits == bits
}

#[cfg(test)]
mod tests {
    use super::*;

    const DB: PhysicalDb = PhysicalDb(0);

    #[test]
    fn a_use_lasts_until_the_second_aging_and_few_others_seem_used() {
        let uses = RecentUses::new(16 << 10);
        let keys = |slot| (0..4000).map(move |hash| Position { slot, hash });
        let count = |slot, last| {
            keys(slot)
                .filter(|at| uses.last_use(DB, *at) == last)
                .count()
        };
        keys(1).for_each(|at| uses.note(DB, at));
        assert_eq!(count(1, LastUse::Recent), 4000);
        assert!(count(2, LastUse::Unknown) > 3800);
        uses.age();
        assert_eq!(count(1, LastUse::Earlier), 4000);
        uses.age();
        assert_eq!(count(1, LastUse::Unknown), 4000);
    }

    #[test]
    fn filters_of_any_other_size_know_the_same_uses() {
        let uses = RecentUses::new(16_000);
        let keys = |slot| (0..300).map(move |hash| Position { slot, hash });
        keys(1).for_each(|at| uses.note(DB, at));
        uses.age();
        keys(2).for_each(|at| uses.note(DB, at));
        for bytes in [4096, 7000, 16_000, 33_000, 1 << 20] {
            let resized = uses.resized(bytes);
            let count = |slot, least| {
                keys(slot)
                    .filter(|at| resized.last_use(DB, *at) >= least)
                    .count()
            };
            assert_eq!(count(1, LastUse::Earlier), 300, "{bytes}");
            assert_eq!(count(2, LastUse::Recent), 300, "{bytes}");
            assert!(count(1, LastUse::Recent) < 15, "{bytes}");
            assert!(count(3, LastUse::Earlier) < 15, "{bytes}");
        }
    }
}
