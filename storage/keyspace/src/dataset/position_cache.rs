//! Saves hashing the same key again within one entry.
//!
//! Commands look a key up before they change it, and the commands of a pipeline often share a key.

use smallvec::SmallVec;

use super::format::position::Position;
use crate::cpu_cache::WARM_KEYS;
use crate::types::KeyHasher;

/// Longer keys are not remembered.
const KEY_MAX_BYTES: usize = 32;

/// Caches the positions of the announced keys, or else of the key that was looked up last.
#[derive(Default)]
pub(super) struct PositionCache {
    known: SmallVec<KnownPosition, WARM_KEYS>,
    /// The index in `known` of the last lookup.
    current: usize,
}

struct KnownPosition {
    key: SmallVec<u8, KEY_MAX_BYTES>,
    at: Position,
}

impl PositionCache {
    /// Empties the cache.
    pub(super) fn forget(&mut self) {
        self.known.clear();
        self.current = 0;
    }

    /// Announces a key that will be looked up after the keys announced so far.
    #[inline]
    pub(super) fn announce(&mut self, key: &[u8], at: Position) {
        if key.len() <= KEY_MAX_BYTES && self.known.last().is_none_or(|known| *known.key != *key) {
            let key = SmallVec::from(key);
            self.known.push(KnownPosition { key, at });
        }
    }

    /// The position of `key`, if it was looked up last.
    #[inline]
    pub(super) fn last(&self, key: &[u8]) -> Option<Position> {
        let known = self.known.get(self.current)?;
        (*known.key == *key).then_some(known.at)
    }

    /// Slot and hash of `key`.
    #[inline]
    pub(super) fn position(&mut self, hasher: &KeyHasher, key: &[u8]) -> Position {
        let ahead = self.known.iter().skip(self.current).take(2);
        for (further, known) in ahead.enumerate() {
            if *known.key == *key {
                self.current += further;
                return known.at;
            }
        }
        let at = hasher.position(key);
        // The key was not the next announced one. Announced keys that are still to come stay cached.
        if self.current + 1 >= self.known.len() {
            self.forget();
            self.announce(key, at);
        }
        at
    }
}
