//! How many keys each slot of a database has, in memory or on disk: exact at all times.

use storage::ids::SLOT_COUNT;

use crate::dataset::format::record::{put_varint, take_varint};

/// The number of slots whose counts are summed and persisted together. One changed slot writes about this many bytes, and finding the slot
/// of the n-th key takes about this many steps.
const CHUNK_SLOTS: usize = 128;
/// Number of chunks.
pub(crate) const CHUNKS: usize = SLOT_COUNT as usize / CHUNK_SLOTS;

/// Keys per slot, with sums.
#[derive(Clone)]
pub(crate) struct SlotCounts {
    per_slot: Vec<u32>,
    per_chunk: [u64; CHUNKS],
    total: u64,
    /// One bit for each chunk that has changed since it was persisted.
    changed: u128,
    /// The count of each slot while `per_slot` is empty: 0, except in [`Self::unknown`].
    otherwise: u32,
}

const _: () = assert!(CHUNKS == u128::BITS as usize);

impl Default for SlotCounts {
    fn default() -> Self {
        Self {
            per_slot: Vec::new(),
            per_chunk: [0; CHUNKS],
            total: 0,
            changed: 0,
            otherwise: 0,
        }
    }
}

impl SlotCounts {
    /// Counts by which no slot is ever complete, for a private data set that does not know its keys.
    pub(crate) fn unknown() -> Self {
        Self {
            total: u64::MAX / 2,
            otherwise: u32::MAX,
            ..Self::default()
        }
    }

    /// Keys of the database.
    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    /// Keys of the slot.
    #[inline]
    pub(crate) fn of(&self, slot: u16) -> u32 {
        self.per_slot
            .get(usize::from(slot))
            .copied()
            .unwrap_or(self.otherwise)
    }

    /// Counts one more key in the slot.
    #[inline]
    pub(crate) fn add(&mut self, slot: u16) {
        self.add_many(slot, 1);
    }

    /// Counts more keys in the slot.
    #[inline]
    pub(crate) fn add_many(&mut self, slot: u16, keys: u32) {
        if self.per_slot.is_empty() && self.otherwise == 0 {
            self.per_slot = vec![0; usize::from(SLOT_COUNT)];
        }
        if let Some(count) = self.per_slot.get_mut(usize::from(slot)) {
            *count += keys;
        }
        self.total += u64::from(keys);
        self.change(slot, keys.into());
    }

    /// Counts one key less in the slot.
    #[inline]
    pub(crate) fn subtract(&mut self, slot: u16) {
        if let Some(count) = self.per_slot.get_mut(usize::from(slot)) {
            *count -= 1;
        }
        self.total -= 1;
        self.change(slot, -1);
    }

    #[inline]
    fn change(&mut self, slot: u16, by: i64) {
        let chunk = usize::from(slot) / CHUNK_SLOTS;
        if let Some(sum) = self.per_chunk.get_mut(chunk) {
            *sum = sum.wrapping_add_signed(by);
        }
        self.changed |= 1 << chunk;
    }

    /// Sets all counts to 0.
    pub(crate) fn clear(&mut self) {
        *self = self.cleared();
    }

    /// The counts after [`Self::clear`].
    pub(crate) fn cleared(&self) -> Self {
        Self {
            changed: self.changed | self.used_chunk_bits(),
            ..Self::default()
        }
    }

    /// Takes over other counts. All chunks that either has used count as changed.
    pub(crate) fn replace(&mut self, mut counts: Self) {
        self.clear();
        counts.changed = self.changed | counts.used_chunk_bits();
        *self = counts;
    }

    fn used_chunk_bits(&self) -> u128 {
        let used = (self.per_chunk.iter().enumerate()).filter(|(_, sum)| **sum > 0);
        used.fold(0, |bits, (chunk, _)| bits | 1 << chunk)
    }

    /// The chunks that have keys, encoded.
    pub(crate) fn used_chunks(&self) -> impl Iterator<Item = (u8, Vec<u8>)> {
        (0..CHUNKS).filter_map(|chunk| Some((chunk as u8, self.encode_chunk(chunk)?)))
    }

    /// Gives back the memory of an empty database's counts.
    pub(crate) fn give_back(&mut self) {
        if self.total == 0 {
            self.per_slot = Vec::new();
        }
    }

    /// The first slot from `slot` on that has keys.
    pub(crate) fn next_used(&self, slot: u16) -> Option<u16> {
        let mut at = usize::from(slot);
        while at < self.per_slot.len() {
            let in_chunk = at % CHUNK_SLOTS;
            if in_chunk == 0 && self.per_chunk.get(at / CHUNK_SLOTS) == Some(&0) {
                at += CHUNK_SLOTS;
                continue;
            }
            let rest = self.per_slot.get(at..at - in_chunk + CHUNK_SLOTS)?;
            // The compiler tests a whole group with vector instructions.
            let is_unused = |group: &&[u32; 16]| group.iter().fold(0, |all, it| all | it) == 0;
            let unused = 16 * rest.as_chunks().0.iter().take_while(is_unused).count();
            if let Some(skip) = rest.iter().skip(unused).position(|&count| count > 0) {
                return u16::try_from(at + unused + skip).ok();
            }
            at += rest.len();
        }
        None
    }

    /// The slot that holds the n-th key, counted from 0 in order of slots. `None` beyond the last key.
    pub(crate) fn slot_of_nth(&self, mut n: u64) -> Option<u16> {
        for (chunk, &sum) in self.per_chunk.iter().enumerate() {
            if n >= sum {
                n -= sum;
                continue;
            }
            let start = chunk * CHUNK_SLOTS;
            for (offset, &count) in self
                .per_slot
                .get(start..start + CHUNK_SLOTS)?
                .iter()
                .enumerate()
            {
                if n < u64::from(count) {
                    return u16::try_from(start + offset).ok();
                }
                n -= u64::from(count);
            }
        }
        None
    }

    /// Takes the chunks that changed since the last call, encoded. A chunk without keys is `None`.
    pub(crate) fn take_changed(&mut self) -> Vec<(u8, Option<Vec<u8>>)> {
        let changed = std::mem::take(&mut self.changed);
        let chunks = (0..CHUNKS).filter(|chunk| changed >> chunk & 1 == 1);
        chunks
            .map(|chunk| (chunk as u8, self.encode_chunk(chunk)))
            .collect()
    }

    fn encode_chunk(&self, chunk: usize) -> Option<Vec<u8>> {
        if self.per_chunk.get(chunk).is_none_or(|&sum| sum == 0) {
            return None;
        }
        let counts = self
            .per_slot
            .get(chunk * CHUNK_SLOTS..(chunk + 1) * CHUNK_SLOTS)?;
        let mut bytes = Vec::with_capacity(CHUNK_SLOTS + 16);
        counts
            .iter()
            .for_each(|&count| put_varint(&mut bytes, count.into()));
        Some(bytes)
    }

    /// Loads a persisted chunk. Returns `None` if it does not decode.
    pub(crate) fn load_chunk(&mut self, chunk: u8, mut bytes: &[u8]) -> Option<()> {
        if self.per_slot.is_empty() {
            self.per_slot = vec![0; usize::from(SLOT_COUNT)];
        }
        let chunk = usize::from(chunk);
        let sum = self.per_chunk.get_mut(chunk)?;
        for count in self
            .per_slot
            .get_mut(chunk * CHUNK_SLOTS..(chunk + 1) * CHUNK_SLOTS)?
        {
            *count = u32::try_from(take_varint(&mut bytes)?).ok()?;
            *sum += u64::from(*count);
            self.total += u64::from(*count);
        }
        bytes.is_empty().then_some(())
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.per_slot.capacity() * size_of::<u32>() + size_of::<Self>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_follow_and_persist() {
        let mut counts = SlotCounts::default();
        assert_eq!((counts.next_used(0), counts.slot_of_nth(0)), (None, None));
        for (slot, keys) in [(0, 2), (127, 1), (128, 3), (9000, 1), (16383, 200)] {
            (0..keys).for_each(|_| counts.add(slot));
        }
        counts.subtract(128);
        assert_eq!(
            (counts.total(), counts.of(128), counts.of(129)),
            (206, 2, 0)
        );
        let used: Vec<u16> =
            std::iter::successors(counts.next_used(0), |&slot| counts.next_used(slot + 1))
                .collect();
        assert_eq!(used, [0, 127, 128, 9000, 16383]);
        let slots: Vec<_> = (0..7).map(|n| counts.slot_of_nth(n).unwrap()).collect();
        assert_eq!(slots, [0, 0, 127, 128, 128, 9000, 16383]);
        assert_eq!(
            (counts.slot_of_nth(205), counts.slot_of_nth(206)),
            (Some(16383), None)
        );

        let changed = counts.take_changed();
        assert_eq!(changed.len(), 4);
        assert!(counts.take_changed().is_empty());
        let mut loaded = SlotCounts::default();
        for (chunk, bytes) in &changed {
            loaded.load_chunk(*chunk, bytes.as_ref().unwrap()).unwrap();
        }
        assert_eq!(
            (loaded.total(), loaded.of(16383), loaded.slot_of_nth(5)),
            (206, 200, Some(9000))
        );
        assert_eq!(loaded.load_chunk(0, b"x"), None);

        counts.clear();
        let cleared = counts.take_changed();
        assert_eq!(cleared.len(), 4);
        assert!(cleared.iter().all(|(_, bytes)| bytes.is_none()));
        assert_eq!((counts.total(), counts.next_used(0)), (0, None));
    }
}
