//! Draws entries at random. The same random numbers give the same entries on every replica.

use std::cmp::Ordering;

use smallvec::SmallVec;
use storage::random;

use super::{Cursors, LookupStage, Segment, Table};
use crate::cpu_cache;

/// A random entry is drawn from a window of the hash space. On average a window holds between half this many entries and this many.
const WINDOW_ENTRIES: u64 = 48;
/// A fuller window is drawn as if it had this many entries. At the highest load, one window in a hundred is fuller, by a few entries.
const WINDOW_MAX_ENTRIES: usize = 64;
/// After this many pairs of windows, any window is accepted. Normally more than a third of all windows are.
const WINDOW_TRIES: usize = 100;

/// The usual number of seeds that are drawn together.
const USUAL_SEEDS: usize = 16;

/// The hashes from a first to a last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashRange {
    /// The first.
    pub first: u32,
    /// The last, included.
    pub last: u32,
}

impl HashRange {
    /// All hashes.
    pub const ALL: Self = Self {
        first: 0,
        last: u32::MAX,
    };

    #[inline]
    fn contains(self, hash: u32) -> bool {
        hash.wrapping_sub(self.first) <= self.last - self.first
    }

    /// Whether it has all hashes of another one.
    pub fn covers(self, other: Self) -> bool {
        self.first <= other.first && other.last <= self.last
    }
}

/// How many windows the hash space is cut into: a power of two, so that a window is a part of one segment, or consists of few.
fn windows(len: usize) -> u64 {
    match len {
        ..=WINDOW_MAX_ENTRIES => 1,
        len => (len as u64)
            .div_ceil(WINDOW_ENTRIES)
            .next_power_of_two()
            .min(1 << 31),
    }
}

/// The window, out of `windows`, that a random number selects.
fn window(drawn: u64, windows: u64) -> HashRange {
    let width = (1 << u32::BITS) >> windows.trailing_zeros();
    let first = ((drawn >> 32) & (windows - 1)) * width;
    HashRange {
        first: first as u32,
        last: (first + width - 1) as u32,
    }
}

/// The hashes among which a number draws an entry of a table of `len`.
pub(crate) fn drawn_from(len: usize, drawn: u64) -> HashRange {
    window(drawn, windows(len))
}

impl<T> Table<T> {
    /// An entry drawn with equal chances from all; `None` for an empty table. The same numbers give the same entry on every replica,
    /// however its table came to be.
    ///
    /// The hash space is cut into windows. Windows are drawn until one is accepted, with a chance proportional to its entries. The result
    /// is the window's entry whose hash comes first in a random order. So only few entries are read. Each has the same chance, except for
    /// the effect of `WINDOW_MAX_ENTRIES` and for the few entries that share their whole hash with another.
    ///
    /// A part lacks `absent` entries, all with hashes outside `complete`. The draw fails if it needs hashes outside `complete`. The entry
    /// is returned with its hash.
    pub fn draw(
        &self,
        absent: usize,
        complete: &[HashRange],
        random: &mut dyn FnMut() -> u64,
        by_key: impl Fn(&T, &T) -> Ordering,
    ) -> Result<Option<(u32, &T)>, HashRange> {
        let len = self.len() + absent;
        if len == 0 {
            return Ok(None);
        }
        let is_here = |hashes| absent == 0 || complete.iter().any(|range| range.covers(hashes));
        let windows = windows(len);
        for attempt in 1..=WINDOW_TRIES {
            // Numbers are taken in pairs. That decides what later draws get, so all versions must do it.
            let drawn = [random(), random()].map(|drawn| (drawn, window(drawn, windows)));
            if let Some((_, window)) = drawn.iter().find(|(_, window)| !is_here(*window)) {
                return Err(*window);
            }
            for (drawn, window) in drawn {
                let (chance, salt) = (
                    drawn as u32 as usize % WINDOW_MAX_ENTRIES,
                    drawn as u32 / WINDOW_MAX_ENTRIES as u32,
                );
                let count = self.count_in(window);
                let accepted = windows == 1 || chance < count;
                if count > 0 && (accepted || attempt == WINDOW_TRIES) {
                    let hash = self.pick_in(window, salt);
                    let mut same: SmallVec<&T, 1> = self.with_hash(hash).collect();
                    same.sort_unstable_by(|a, b| by_key(a, b));
                    let nth = chance.checked_rem(same.len()).unwrap_or(0);
                    return Ok(same.get(nth).map(|entry| (hash, *entry)));
                }
            }
        }
        // Almost impossible: every window drawn was empty.
        if !is_here(HashRange::ALL) {
            return Err(HashRange::ALL);
        }
        let from = random() as u32;
        let found = [from, 0].into_iter().find_map(|from| {
            let (_, found) = self.scan(from, 1, Cursors::Common, &by_key);
            found.first().copied()
        });
        let mut entries = self.segments_from(0).flat_map(Segment::hashed);
        Ok(entries.find(|(_, entry)| found.is_some_and(|found| std::ptr::eq(*entry, found))))
    }

    /// The entries that [`Table::draw`] will draw from each of these seeds, if nothing changes in between. Their cache misses overlap.
    pub fn draw_ahead(
        &self,
        absent: usize,
        complete: &[HashRange],
        seeds: &[u64],
        by_key: impl Fn(&T, &T) -> Ordering,
    ) -> SmallVec<(u32, &T), USUAL_SEEDS> {
        let windows = windows(self.len() + absent);
        let first_two = |&(mut seed): &u64| [random::next(&mut seed), random::next(&mut seed)];
        let hashes: SmallVec<u32, { 4 * USUAL_SEEDS }> = seeds
            .iter()
            .flat_map(first_two)
            .map(|drawn| window(drawn, windows))
            .flat_map(|window| [window.first, window.last])
            .collect();
        for step in LookupStage::TO_HASHES {
            hashes
                .iter()
                .for_each(|&hash| self.warm_cache(step, hash, |_| ()));
        }
        let draw = |&(mut seed): &u64| {
            let drawn = self.draw(absent, complete, &mut || random::next(&mut seed), &by_key);
            drawn.ok().flatten()
        };
        let drawn: SmallVec<_, USUAL_SEEDS> = seeds.iter().filter_map(draw).collect();
        drawn
            .iter()
            .for_each(|(_, entry)| cpu_cache::object(*entry));
        drawn
    }

    /// How many entries have these hashes.
    fn count_in(&self, window: HashRange) -> usize {
        let count = |segment: &Segment<T>| {
            segment
                .hashes
                .iter()
                .map(|&hash| u32::from(window.contains(hash)))
                .sum::<u32>() as usize
        };
        self.segments_between(window.first, window.last)
            .map(count)
            .sum()
    }

    /// The hash of one of these entries, which `salt` decides.
    fn pick_in(&self, window: HashRange, salt: u32) -> u32 {
        let mut least = u32::MAX;
        for segment in self.segments_between(window.first, window.last) {
            // Without a branch, so that the compiler turns it into vector instructions.
            for &hash in &segment.hashes {
                least = least
                    .min(scrambled(hash ^ salt) | if window.contains(hash) { 0 } else { u32::MAX });
            }
        }
        unscrambled(least) ^ salt
    }
}

/// Two odd factors, and their inverses.
const FACTORS: [u32; 2] = [0x9e37_79b1, 0x85eb_ca6b];
const INVERSES: [u32; 2] = [inverse(FACTORS[0]), inverse(FACTORS[1])];

/// The inverse of `odd` modulo 2^32, by Newton's iteration: each step doubles the bits that are right.
const fn inverse(odd: u32) -> u32 {
    let (mut found, mut right_bits) = (odd, 3);
    while right_bits < u32::BITS {
        found = found.wrapping_mul(2_u32.wrapping_sub(odd.wrapping_mul(found)));
        right_bits *= 2;
    }
    found
}

/// A permutation of the numbers that looks random.
fn scrambled(number: u32) -> u32 {
    let mixed = number.wrapping_mul(FACTORS[0]);
    (mixed ^ (mixed >> 16)).wrapping_mul(FACTORS[1])
}

/// Undoes [`scrambled`].
fn unscrambled(number: u32) -> u32 {
    let mixed = number.wrapping_mul(INVERSES[1]);
    (mixed ^ (mixed >> 16)).wrapping_mul(INVERSES[0])
}

#[cfg(test)]
mod tests {
    use super::super::tests::{Entry, entry};
    use super::*;
    use crate::types::KeyHasher;

    fn draw<'t>(table: &'t Table<Entry>, state: &mut u64) -> Option<&'t Entry> {
        let drawn = table.draw(0, &[], &mut || random::next(state), Ord::cmp);
        drawn.expect("nothing is absent").map(|(_, entry)| entry)
    }

    #[test]
    fn random_entries_are_fair_and_do_not_depend_on_the_layout() {
        let hasher = KeyHasher::new(&[7; 16]);
        for len in [1u32, 2, 30, 700] {
            let mut table = Table::default();
            let mut other = Table::default();
            for n in 0..5000u32 {
                other.insert(hasher.hash(&n.to_le_bytes()), entry(&n.to_le_bytes()));
            }
            for n in (0..len).rev() {
                table.insert(hasher.hash(&n.to_le_bytes()), entry(&n.to_le_bytes()));
            }
            other.extract(
                |_, e| u32::from_le_bytes(*e.key().first_chunk().unwrap()) >= len,
                |_, _| (),
            );
            let mut counts = vec![0u32; len as usize];
            let mut state = 1u64;
            let mut twin = 1u64;
            for _ in 0..200 * len {
                let drawn = draw(&table, &mut state).unwrap();
                assert_eq!(Some(drawn), draw(&other, &mut twin));
                counts[u32::from_le_bytes(*drawn.key().first_chunk().unwrap()) as usize] += 1;
            }
            // Six standard deviations of a count of 200.
            assert!(
                counts.iter().all(|&count| (115..=285).contains(&count)),
                "{len}: {counts:?}"
            );
        }
        assert!(draw(&Table::default(), &mut 1).is_none());
    }

    #[test]
    fn predicted_random_picks_match_the_actual_ones() {
        let hasher = KeyHasher::new(&[7; 16]);
        for len in [0u32, 1, 40, 5000] {
            let mut table = Table::default();
            for n in 0..len {
                table.insert(hasher.hash(&n.to_le_bytes()), entry(&n.to_le_bytes()));
            }
            let seeds: Vec<u64> = (0..20).collect();
            let ahead = table.draw_ahead(0, &[], &seeds, Ord::cmp);
            let one_by_one = seeds.iter().filter_map(|&(mut seed)| {
                let drawn = table.draw(0, &[], &mut || random::next(&mut seed), Ord::cmp);
                drawn.unwrap()
            });
            assert!(ahead.into_iter().eq(one_by_one));
        }
    }
}
