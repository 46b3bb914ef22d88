//! Keys that are known to be unchanged since an entry, however many other keys change.
//!
//! A transaction pins its watched keys when the list of recent changes is too short to decide it. A change of a key removes its pin. So the
//! next try is decided by the pins alone.
//!
//! Pins are replicated state: entries make and remove them, checkpoints and snapshots hold them. They belong to no client or node, and end
//! by the time of entries. A lost pin costs its transaction another try, and never lets one succeed wrongly.

use std::collections::BTreeMap;

use storage::ids::LogIndex;

use crate::dataset::format::record::{put_varint, take_varint};

/// The most pins. When a transaction needs more room, all earlier pins are removed.
const MOST_PINS: usize = 64 << 10;

/// All pins end this long after the newest one was made. Writes then need no lookup any more.
const LIFETIME_MS: u64 = 60_000;

/// The pins, by the fingerprint of the key.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Pins {
    /// The key has not changed after this entry.
    unchanged_since: BTreeMap<u64, LogIndex>,
    until_ms: u64,
}

impl Pins {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.unchanged_since.is_empty()
    }

    /// Pins keys in the entry `index`. An earlier pin stays, because another transaction may count on it.
    pub(crate) fn add(&mut self, places: &[u64], index: LogIndex, now_ms: u64) {
        if self.unchanged_since.len() + places.len() > MOST_PINS {
            self.unchanged_since.clear();
        }
        for place in places.iter().take(MOST_PINS) {
            self.unchanged_since.entry(*place).or_insert(index);
        }
        self.until_ms = now_ms.saturating_add(LIFETIME_MS);
    }

    /// Whether the key certainly has not changed after the entry `since`.
    pub(crate) fn prove_unchanged(&self, place: u64, since: LogIndex) -> bool {
        let pinned = self.unchanged_since.get(&place);
        pinned.is_some_and(|pinned| *pinned <= since)
    }

    /// Removes the pin of a key that changes.
    pub(crate) fn remove(&mut self, place: u64) {
        self.unchanged_since.remove(&place);
    }

    /// Removes the pins of all keys for which `changes` is true.
    pub(crate) fn remove_where(&mut self, changes: impl Fn(u64) -> bool) {
        self.unchanged_since.retain(|place, _| !changes(*place));
    }

    /// Removes all pins if their time is over.
    #[inline]
    pub(crate) fn expire(&mut self, now_ms: u64) {
        if !self.is_empty() && now_ms > self.until_ms {
            self.unchanged_since.clear();
        }
    }

    /// Encodes the pins as a system record. `None` if there are no pins.
    pub(crate) fn encode(&self) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        put_varint(&mut bytes, self.until_ms);
        for (place, index) in &self.unchanged_since {
            put_varint(&mut bytes, *place);
            put_varint(&mut bytes, index.get());
        }
        (!self.is_empty()).then_some(bytes)
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let until_ms = take_varint(&mut bytes)?;
        let mut unchanged_since = BTreeMap::new();
        while !bytes.is_empty() {
            let place = take_varint(&mut bytes)?;
            unchanged_since.insert(place, LogIndex(take_varint(&mut bytes)?));
        }
        Some(Self {
            unchanged_since,
            until_ms,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_transaction_gets_the_room() {
        let mut pins = Pins::default();
        pins.add(&[u64::MAX], LogIndex(1), 0);
        let many: Vec<u64> = (0..=MOST_PINS as u64).collect();
        pins.add(&many, LogIndex(2), 0);
        assert_eq!(pins.unchanged_since.len(), MOST_PINS);
        assert!(pins.prove_unchanged(0, LogIndex(2)));
        assert!(!pins.prove_unchanged(u64::MAX, LogIndex(2)));
    }
}
