//! Where a key belongs: its slot, and its place within the slot.

use storage::ids::{SLOT_COUNT, Slot};
use storage::shard::slot_of;

use crate::types::KeyHasher;

/// Bits of a cursor below the slot.
const HASH_BITS: u32 = 32;

/// The cursor of SCAN before all keys of a slot.
pub fn first_cursor(slot: Slot) -> u64 {
    Position {
        slot: slot.get(),
        hash: 0,
    }
    .cursor()
}

/// The slot in which a SCAN cursor resumes. `None` beyond the last slot.
pub fn slot_of_cursor(cursor: u64) -> Option<Slot> {
    Position::from_cursor(cursor).map(|at| Slot(at.slot))
}

/// A key's place in the order of SCAN, in memory and on disk: by slot, then by hash. It never changes, even when tables grow or shrink, or
/// keys are loaded or dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    pub(crate) slot: u16,
    pub(crate) hash: u32,
}

impl Position {
    /// Before all keys.
    pub(crate) const FIRST: Self = Self { slot: 0, hash: 0 };

    /// As a cursor of SCAN: 14 bits of slot, 32 of hash.
    pub(crate) fn cursor(self) -> u64 {
        (u64::from(self.slot) << HASH_BITS) | u64::from(self.hash)
    }

    /// The position that a cursor names. `None` beyond the last slot; SCAN never returns such a cursor.
    pub(crate) fn from_cursor(cursor: u64) -> Option<Self> {
        let slot = u16::try_from(cursor >> HASH_BITS)
            .ok()
            .filter(|&slot| slot < SLOT_COUNT)?;
        Some(Self {
            slot,
            hash: cursor as u32,
        })
    }

    /// The next position. `None` after the last.
    pub(crate) fn next(self) -> Option<Self> {
        Self::from_cursor(self.cursor() + 1)
    }
}

impl KeyHasher {
    /// Slot and hash of `key`.
    #[inline]
    pub(crate) fn position(&self, key: &[u8]) -> Position {
        Position {
            slot: slot_of(key).get(),
            hash: self.hash(key),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_name_positions() {
        let last = Position {
            slot: SLOT_COUNT - 1,
            hash: u32::MAX,
        };
        assert_eq!(last.next(), None);
        assert!(last.cursor() < 1 << 46);
        let edge = Position {
            slot: 5,
            hash: u32::MAX,
        };
        assert_eq!(edge.next(), Some(Position { slot: 6, hash: 0 }));
        for cursor in [0, 1, edge.cursor(), last.cursor()] {
            assert_eq!(
                Position::from_cursor(cursor).map(Position::cursor),
                Some(cursor)
            );
        }
        assert_eq!(Position::from_cursor(1 << 46), None);
        assert_eq!(Position::from_cursor(u64::MAX), None);
    }
}
