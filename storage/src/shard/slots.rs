//! A set of slots.

use std::fmt;

use crate::ids::{SLOT_COUNT, Slot};
use crate::proto::shard::SlotRange;

const WORD_SLOTS: u32 = u64::BITS;
const WORDS: usize = SLOT_COUNT as usize / WORD_SLOTS as usize;

impl SlotRange {
    /// All slots.
    pub const ALL: Self = Self {
        first: 0,
        last: SLOT_COUNT as u32 - 1,
    };

    /// Only this slot.
    pub fn of(slot: Slot) -> Self {
        Self {
            first: slot.get().into(),
            last: slot.get().into(),
        }
    }

    /// Its slots that exist, ascending.
    pub fn slots(self) -> impl Iterator<Item = Slot> {
        (self.first..=self.last.min(Self::ALL.last)).map(|slot| Slot(slot as u16))
    }

    /// The words of a [`Slots`] that it touches, with its bits in each.
    fn words(self) -> impl Iterator<Item = (usize, u64)> {
        let last = self.last.min(Self::ALL.last);
        (self.first / WORD_SLOTS..=last / WORD_SLOTS).map(move |word| {
            let below = self.first.saturating_sub(word * WORD_SLOTS);
            let above = ((word + 1) * WORD_SLOTS - 1).saturating_sub(last);
            (word as usize, (u64::MAX << below) & (u64::MAX >> above))
        })
    }
}

/// A set of slots. It is shown as ranges: `0-99,120`.
#[derive(Clone, PartialEq, Eq)]
pub struct Slots(Box<[u64; WORDS]>);

impl Default for Slots {
    fn default() -> Self {
        Self(Box::new([0; WORDS]))
    }
}

impl Slots {
    /// The slots of these ranges.
    pub fn of(ranges: &[SlotRange]) -> Self {
        ranges.iter().copied().collect()
    }

    /// Whether it has this slot.
    #[inline]
    pub fn has(&self, slot: Slot) -> bool {
        let slot = u32::from(slot.get());
        self.word((slot / WORD_SLOTS) as usize) >> (slot % WORD_SLOTS) & 1 == 1
    }

    /// Whether it has every slot of these ranges.
    pub fn has_all(&self, ranges: &[SlotRange]) -> bool {
        ranges
            .iter()
            .all(|range| range.words().all(|(at, bits)| self.word(at) & bits == bits))
    }

    /// Whether it has any slot of these ranges.
    pub fn has_any(&self, ranges: &[SlotRange]) -> bool {
        ranges
            .iter()
            .any(|range| range.words().any(|(at, bits)| self.word(at) & bits != 0))
    }

    /// Adds slots.
    pub fn insert(&mut self, range: SlotRange) {
        self.change(range, |word, bits| word | bits);
    }

    /// Takes slots away.
    pub fn remove(&mut self, range: SlotRange) {
        self.change(range, |word, bits| word & !bits);
    }

    /// The number of slots.
    pub fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    /// The slots, ascending.
    pub fn iter(&self) -> impl Iterator<Item = Slot> {
        SlotRange::ALL.slots().filter(|slot| self.has(*slot))
    }

    /// The fewest ranges that hold them, ascending.
    pub fn ranges(&self) -> Vec<SlotRange> {
        let mut ranges: Vec<SlotRange> = Vec::new();
        for next in self.iter().map(SlotRange::of) {
            match ranges.last_mut() {
                Some(range) if range.last + 1 == next.first => range.last = next.last,
                _ => ranges.push(next),
            }
        }
        ranges
    }

    fn word(&self, at: usize) -> u64 {
        self.0.get(at).copied().unwrap_or(0)
    }

    /// The union of both sets.
    pub fn with(&self, others: &Self) -> Self {
        self.ranges().into_iter().chain(others.ranges()).collect()
    }

    /// The slots of this set that are not in `others`.
    pub fn without(&self, others: &Self) -> Self {
        let mut rest = self.clone();
        for (word, other) in rest.0.iter_mut().zip(others.0.iter()) {
            *word &= !other;
        }
        rest
    }

    fn change(&mut self, range: SlotRange, change: impl Fn(u64, u64) -> u64) {
        for (at, bits) in range.words() {
            if let Some(word) = self.0.get_mut(at) {
                *word = change(*word, bits);
            }
        }
    }
}

impl FromIterator<SlotRange> for Slots {
    fn from_iter<T: IntoIterator<Item = SlotRange>>(ranges: T) -> Self {
        let mut slots = Self::default();
        ranges.into_iter().for_each(|range| slots.insert(range));
        slots
    }
}

impl fmt::Display for Slots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let show = |range: &SlotRange| match range.first == range.last {
            true => range.first.to_string(),
            false => format!("{}-{}", range.first, range.last),
        };
        f.pad(&self.ranges().iter().map(show).collect::<Vec<_>>().join(","))
    }
}

impl fmt::Debug for Slots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{self}]")
    }
}

#[cfg(test)]
mod tests {
    use super::{SlotRange, Slots};

    #[test]
    fn ranges_are_exact_within_and_across_bitmap_words() {
        let range = |first, last| SlotRange { first, last };
        let mut slots = Slots::of(&[range(3, 200), range(16383, 20000), range(300, 299)]);
        slots.remove(range(63, 64));
        assert_eq!(
            (slots.to_string().as_str(), slots.len()),
            ("3-62,65-200,16383", 197)
        );
        assert!(slots.has_all(&[range(3, 62), range(65, 200)]));
        for partly in [range(2, 3), range(62, 65), range(128, 201)] {
            assert!(!slots.has_all(&[partly]), "{partly:?}");
        }
    }
}
