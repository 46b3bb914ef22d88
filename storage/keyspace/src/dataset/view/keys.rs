//! Finds the keys of a view: scans, walks, and random draws.

use std::borrow::Cow;
use std::ops::ControlFlow;

use storage::Result;
use storage::ids::{SLOT_COUNT, Slot};
use storage::random;

use super::View;
use crate::dataset::cold::walk::{self, Range, SharedScan, WalkedKey};
use crate::dataset::format::position::Position;
use crate::dataset::object::Object;
use crate::types::Kind;

/// Keys that a window of the hash space holds on average, when a random key is drawn from it.
const WINDOW_KEYS: u64 = 8;
/// In practice a window never has more keys than this: the average is 8 to 16.
const WINDOW_MAX_KEYS: u64 = 48;
/// After this many tries, any window is accepted. At worst, one try in six succeeds.
const WINDOW_TRIES: usize = 200;
/// After drawing this many expired keys, the search takes the next key in order instead.
const EXPIRED_TRIES: usize = 100;

/// A shorter scan reads each slot by itself, and so never passes the deleted elements between two slots.
const SHARED_SCAN_FROM_KEYS: usize = 100;

/// A key that a scan found.
pub struct ScannedKey<'a> {
    /// The key.
    pub key: Cow<'a, [u8]>,
    /// Its type.
    pub kind: Kind,
}

impl<'a> View<'a> {
    /// Scans from `cursor` (0 at the start) until about `count` keys were visited. Returns the next cursor (0 at the end) and the keys. A
    /// key that exists during the whole scan is returned exactly once, whatever else changes, and whichever replica serves each call. Any
    /// number is accepted as a cursor.
    pub fn scan(&self, cursor: u64, count: usize) -> Result<(u64, Vec<ScannedKey<'a>>)> {
        let Some(start) = Position::from_cursor(cursor) else {
            return Ok((0, Vec::new()));
        };
        let mut keys = Vec::new();
        let mut visited = 0;
        let shared = (count >= SHARED_SCAN_FROM_KEYS).then(SharedScan::default);
        for slot in self.dataset.owned_slots(self.physical, start.slot) {
            let from = if slot == start.slot {
                start
            } else {
                Position { slot, hash: 0 }
            };
            let mut next = None;
            let flow = walk::walk_slot_with(
                self.dataset,
                self.range(from, u32::MAX),
                shared.as_ref(),
                |hash, group| {
                    visited += group.len();
                    let there = group.drain(..).filter(|found| self.finds(found));
                    keys.extend(there.map(|found| ScannedKey {
                        kind: found.object.kind(),
                        key: found.key,
                    }));
                    next = Position { slot, hash }.next();
                    if visited >= count {
                        ControlFlow::Break(())
                    } else {
                        ControlFlow::Continue(())
                    }
                },
            )?;
            if flow.is_break() {
                return Ok((next.map_or(0, Position::cursor), keys));
            }
        }
        Ok((0, keys))
    }

    /// Whether BLESS protects a key that this view has found.
    pub fn is_blessed(&self, key: &[u8]) -> bool {
        self.dataset.is_blessed(self.physical, key)
    }

    /// The number of blessed keys.
    pub fn blessed_len(&self) -> usize {
        self.dataset.database(self.physical).blessed.len()
    }

    /// Like [`Self::scan`], for the blessed keys.
    pub fn scan_blessed(&self, cursor: u64, count: usize) -> Result<(u64, Vec<Cow<'a, [u8]>>)> {
        let blessed = &self.dataset.database(self.physical).blessed;
        if blessed.held.is_some() {
            // A private data set learns of a blessing only when it reads the key.
            let (next, found) = self.scan(cursor, count)?;
            let keys = found.into_iter().map(|it| it.key);
            return Ok((next, keys.filter(|key| self.is_blessed(key)).collect()));
        }
        let all = Position::from_cursor(cursor).map(|start| blessed.starting_at(start));
        let owned = all
            .into_iter()
            .flatten()
            .filter(|(at, _)| self.dataset.owns(at.slot));
        let (mut keys, mut last) = (Vec::new(), None);
        for (visited, (at, key)) in owned.enumerate() {
            if last.replace(at) != Some(at) && visited >= count {
                return Ok((at.cursor(), keys));
            }
            if self.head(key)?.is_some() {
                keys.push(Cow::Borrowed(&**key));
            }
            self.forget_lookups();
        }
        Ok((0, keys))
    }

    /// Gives `visit` every key in the order of [`Self::scan`]. Its value may lack its elements or its string.
    pub fn for_each_key(&self, mut visit: impl FnMut(&[u8], &Object<'a>)) -> Result<()> {
        let shared = SharedScan::default();
        for slot in self.dataset.owned_slots(self.physical, 0) {
            self.for_each_in_slot(slot, Some(&shared), |key, object| {
                visit(key, object);
                ControlFlow::Continue(())
            })?;
        }
        Ok(())
    }

    /// Calls `visit` with every key and its whole value, in the order of [`Self::scan`], until it breaks. This reads the elements of cold
    /// collections too, up to `most_bytes`. The value is `None` for a key that has expired but is still counted.
    pub fn for_each_value(
        &self,
        most_bytes: u64,
        mut visit: impl FnMut(&[u8], Option<&Object<'a>>) -> ControlFlow<()>,
    ) -> Result<()> {
        for slot in self.dataset.owned_slots(self.physical, 0) {
            let mut range = self.range(Position { slot, hash: 0 }, u32::MAX);
            (range.elements, range.strings, range.most_bytes) = (true, true, most_bytes);
            let flow = walk::walk_slot(self.dataset, range, |_, group| {
                group.iter_mut().try_for_each(|found| {
                    let is_there = self.finds(found);
                    found.object.set_skew_ms(self.skew_ms);
                    visit(&found.key, is_there.then_some(&found.object))
                })
            })?;
            if flow.is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Number of keys of a slot, counted as [`Self::len`] counts.
    pub fn count_keys_in_slot(&self, slot: Slot) -> u64 {
        self.dataset
            .database(self.physical)
            .counts
            .of(slot.get())
            .into()
    }

    /// The first keys of a slot in the order of [`Self::scan`], at most `limit`.
    pub fn keys_in_slot(&self, slot: Slot, limit: usize) -> Result<Vec<Vec<u8>>> {
        let mut keys = Vec::new();
        if limit > 0 && slot.get() < SLOT_COUNT {
            self.for_each_in_slot(slot.get(), None, |key, _| {
                keys.push(key.to_vec());
                if keys.len() < limit {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            })?;
        }
        Ok(keys)
    }

    fn for_each_in_slot(
        &self,
        slot: u16,
        shared: Option<&SharedScan<'a>>,
        mut visit: impl FnMut(&[u8], &Object<'a>) -> ControlFlow<()>,
    ) -> Result<()> {
        let range = self.range(Position { slot, hash: 0 }, u32::MAX);
        let _ = walk::walk_slot_with(self.dataset, range, shared, |_, group| {
            let mut there = group.iter().filter(|found| self.finds(found));
            there.try_for_each(|found| visit(&found.key, &found.object))
        })?;
        Ok(())
    }

    #[inline]
    fn finds(&self, found: &WalkedKey<'_>) -> bool {
        self.is_there(&found.key, &found.object)
    }

    fn range(&self, from: Position, last_hash: u32) -> Range {
        Range {
            now_ms: self.now_ms,
            ..Range::of_names(self.physical, from, last_hash).without_strings()
        }
    }

    /// Draws a key uniformly from all keys, in memory or on disk. `None` if the database is empty. The same `random` gives the same key on
    /// every replica.
    pub fn random_key(&self, random: u64) -> Result<Option<Vec<u8>>> {
        let mut state = random;
        let counts = &self.dataset.database(self.physical).counts;
        for _ in 0..EXPIRED_TRIES {
            let Some(nth) = random::next(&mut state).checked_rem(counts.total()) else {
                return Ok(None);
            };
            let Some(slot) = counts.slot_of_nth(nth) else {
                return Ok(None);
            };
            if self.dataset.owns(slot)
                && let Some(key) = self.random_in_slot(slot, &mut state)?
            {
                return Ok(Some(key));
            }
        }
        self.next_key(random::next(&mut state))
    }

    /// Draws narrow windows of the slot's hashes until one is accepted, with a chance in proportion to its number of keys. Then draws a key
    /// in that window. So all keys have the same chance, and only few are read. `None` if the drawn key has expired.
    fn random_in_slot(&self, slot: u16, state: &mut u64) -> Result<Option<Vec<u8>>> {
        let count = u64::from(self.dataset.database(self.physical).counts.of(slot));
        let bits = (count / WINDOW_KEYS).checked_ilog2().unwrap_or(0).min(31);
        let width = (u64::from(u32::MAX) + 1) >> bits;
        for attempt in 0..WINDOW_TRIES {
            let first = (u64::from(random::next(state) as u32) / width) * width;
            let (first, last) = (first as u32, (first + width - 1) as u32);
            let (choice, chance) = (random::next(state), random::next(state));
            let mut keys: Vec<Option<Vec<u8>>> = Vec::new();
            let range = self.range(Position { slot, hash: first }, last);
            walk::for_each(self.dataset, range, |found| {
                keys.push(self.finds(&found).then(|| found.key.into_owned()));
            })?;
            let found = keys.len() as u64;
            let accepted =
                bits == 0 || chance % WINDOW_MAX_KEYS < found || attempt + 1 == WINDOW_TRIES;
            if accepted && found > 0 {
                return Ok(keys.swap_remove((choice % found) as usize));
            }
        }
        Ok(None)
    }

    /// The first live key from a random position on, wrapping around. Used when most keys have expired.
    fn next_key(&self, random: u64) -> Result<Option<Vec<u8>>> {
        let start = Position {
            slot: (random >> 32) as u16 % SLOT_COUNT,
            hash: random as u32,
        };
        for mut cursor in [start.cursor(), 0] {
            loop {
                let (next, mut keys) = self.scan(cursor, 1)?;
                if !keys.is_empty() {
                    return Ok(Some(keys.swap_remove(0).key.into_owned()));
                }
                cursor = next;
                if cursor == 0 {
                    break;
                }
            }
        }
        Ok(None)
    }
}
