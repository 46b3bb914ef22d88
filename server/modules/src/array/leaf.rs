//! A leaf: some elements in the order of their indexes. A leaf without elements has no bytes. Numbers are little endian.
//!
//! | bytes | content |
//! |---|---|
//! | 8 | the base: no index is lower |
//! | 1 | the number of elements |
//! | 1 | the width of an offset, 1 to 8 |
//! | 2 + width, for each element | its slot: where its value ends among the values, plus its [`Form`]; its index less the base |
//! | the rest | the values |

use std::ops::Range;

use keyspace::types::parse_int;

/// A longer leaf is split. Each write copies its leaf to the disk.
pub(super) const MAX_BYTES: usize = 512;
/// A leaf with more elements is split.
pub(super) const MAX_ELEMENTS: usize = 128;
/// A longer value gets its own page. Two of this length fit into a leaf.
const MAX_VALUE_BYTES: usize = 240;

const COUNT_AT: usize = 8;
const WIDTH_AT: usize = 9;
const HEAD_BYTES: usize = 10;
const END_BYTES: usize = 2;
/// The bits of a slot's first two bytes that hold the end.
const END_MASK: usize = (1 << 14) - 1;

/// What a leaf has of a value.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Form {
    /// The value itself.
    Text = 0,
    /// The number of which it is the canonical text, in as few bytes as its two's complement needs.
    Integer = 1 << 14,
    /// Only its length, in 8 bytes.
    Long = 1 << 15,
}

#[inline]
fn number(bytes: &[u8]) -> u64 {
    match *bytes {
        [byte] => byte.into(),
        _ => bytes
            .iter()
            .rfold(0, |number, byte| number << 8 | u64::from(*byte)),
    }
}

fn width_of(offset: u64) -> usize {
    (offset | 1).ilog2() as usize / 8 + 1
}

/// A value as its leaf holds it.
#[derive(Clone, Copy)]
pub(super) struct Stored<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) form: Form,
}

impl<'a> Stored<'a> {
    /// The form for a value. Its bytes may lie in `room`.
    pub(super) fn of(value: &'a [u8], room: &'a mut [u8; 8]) -> Self {
        let (bytes, form) = if let Some(integer) = parse_int(value) {
            *room = integer.to_le_bytes();
            let magnitude = (integer ^ (integer >> 63)) as u64;
            (&room[..width_of(magnitude << 1)], Form::Integer)
        } else if value.len() > MAX_VALUE_BYTES {
            *room = (value.len() as u64).to_le_bytes();
            (&room[..], Form::Long)
        } else {
            (value, Form::Text)
        };
        Self { bytes, form }
    }

    #[inline]
    pub(super) fn is_long(self) -> bool {
        self.form == Form::Long
    }

    #[inline]
    pub(super) fn integer(self) -> Option<i64> {
        (self.form == Form::Integer).then(|| {
            let unused = 64 - 8 * self.bytes.len();
            (number(self.bytes) as i64) << unused >> unused
        })
    }

    /// The length of the value.
    #[inline]
    pub(super) fn len(self) -> usize {
        match self.integer() {
            Some(integer) => {
                usize::from(integer < 0) + integer.unsigned_abs().max(1).ilog10() as usize + 1
            }
            None if self.is_long() => number(self.bytes) as usize,
            None => self.bytes.len(),
        }
    }
}

/// A leaf to read. A *position* counts its elements from 0.
#[derive(Clone, Copy, Default)]
pub(super) struct Leaf<'a> {
    base: u64,
    pub(super) count: usize,
    slot_bytes: usize,
    slots: &'a [u8],
    values: &'a [u8],
    bytes: &'a [u8],
}

impl<'a> Leaf<'a> {
    #[inline]
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        let Some((&[base @ .., count, width], rest)) = bytes.split_first_chunk::<HEAD_BYTES>()
        else {
            return Self::default();
        };
        let (count, slot_bytes) = (usize::from(count), END_BYTES + usize::from(width));
        let (slots, values) = rest.split_at(count * slot_bytes);
        Self {
            base: u64::from_le_bytes(base),
            count,
            slot_bytes,
            slots,
            values,
            bytes,
        }
    }

    /// The length of its page.
    pub(super) fn page_bytes(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    pub(super) fn index(&self, at: usize) -> u64 {
        self.base + number(&self.slots[at * self.slot_bytes..][END_BYTES..self.slot_bytes])
    }

    #[inline]
    fn flagged_end(&self, at: usize) -> usize {
        let end = &self.slots[at * self.slot_bytes..][..END_BYTES];
        u16::from_le_bytes([end[0], end[1]]).into()
    }

    #[inline]
    fn start(&self, at: usize) -> usize {
        at.checked_sub(1)
            .map_or(0, |before| self.flagged_end(before) & END_MASK)
    }

    #[inline]
    pub(super) fn stored(&self, at: usize) -> Stored<'a> {
        let end = self.flagged_end(at);
        Stored {
            bytes: &self.values[self.start(at)..end & END_MASK],
            form: match end & !END_MASK {
                0 => Form::Text,
                form if form == Form::Integer as usize => Form::Integer,
                _ => Form::Long,
            },
        }
    }

    /// Combines some elements, from `first` on. `None` unless all are integers.
    #[inline(always)]
    pub(super) fn fold_integers<T>(
        &self,
        positions: Range<usize>,
        first: T,
        combine: impl Fn(T, i64) -> T,
    ) -> Option<T> {
        // The 8 bytes up to the end of a value have its sign at the top, and begin within the leaf.
        let words = &self.bytes[self.bytes.len() - self.values.len() - 8..];
        let slots = &self.slots[positions.start * self.slot_bytes..positions.end * self.slot_bytes];
        let (mut start, mut result) = (self.start(positions.start), first);
        for slot in slots.chunks_exact(self.slot_bytes) {
            // Any other form gives an end outside the leaf.
            let end =
                usize::from(u16::from_le_bytes(*slot.first_chunk()?)) ^ Form::Integer as usize;
            let word = i64::from_le_bytes(words.get(end..end + 8)?.try_into().ok()?);
            result = combine(
                result,
                word.wrapping_shr(start.wrapping_sub(end).wrapping_mul(8) as u32),
            );
            start = end;
        }
        Some(result)
    }

    /// The number of elements below `index`.
    #[inline]
    fn rank(&self, index: u64) -> usize {
        let (mut low, mut high) = (
            0,
            index.saturating_sub(self.base).min(self.count as u64) as usize,
        );
        // Without gaps, the first try decides.
        let mut middle = high.saturating_sub(1);
        while low < high {
            match self.index(middle) < index {
                true => low = middle + 1,
                false => high = middle,
            }
            middle = low.midpoint(high);
        }
        low
    }

    /// The positions of the elements from `low` to `high`.
    #[inline]
    pub(super) fn positions(&self, low: u64, high: u64) -> Range<usize> {
        let start = self.rank(low);
        match low == high {
            true => start..start + usize::from(start < self.count && self.index(start) == low),
            false => start..self.rank(high + 1),
        }
    }

    /// A new leaf of some elements, whose slots can hold the indexes from `low` to `high`.
    fn copy(&self, positions: Range<usize>, low: u64, high: u64) -> Vec<u8> {
        let (width, start) = (width_of(high - low), self.start(positions.start));
        let values = &self.values[start..self.start(positions.end)];
        let mut bytes =
            Vec::with_capacity(HEAD_BYTES + positions.len() * (END_BYTES + width) + values.len());
        bytes.extend_from_slice(&low.to_le_bytes());
        bytes.extend_from_slice(&[positions.len() as u8, width as u8]);
        for at in positions {
            bytes.extend_from_slice(&((self.flagged_end(at) - start) as u16).to_le_bytes());
            bytes.extend_from_slice(&(self.index(at) - low).to_le_bytes()[..width]);
        }
        bytes.extend_from_slice(values);
        bytes
    }

    /// Appends leaves within the limits, each with its last index. Cuts before `cut` first, and then in halves.
    fn divide(&self, positions: Range<usize>, cut: usize, leaves: &mut Vec<(u64, Vec<u8>)>) {
        for part in [positions.start..cut, cut..positions.end] {
            let last = self.index(part.end - 1);
            let bytes = self.copy(part.clone(), self.index(part.start), last);
            match fits(&bytes) {
                true => leaves.push((last, bytes)),
                false => self.divide(part.clone(), part.start.midpoint(part.end), leaves),
            }
        }
    }
}

fn fits(leaf: &[u8]) -> bool {
    leaf.len() <= MAX_BYTES && usize::from(leaf[COUNT_AT]) <= MAX_ELEMENTS
}

/// A leaf to change: the bytes from `start` on.
pub(super) struct LeafMut<'a> {
    pub(super) bytes: &'a mut Vec<u8>,
    pub(super) start: usize,
}

impl LeafMut<'_> {
    #[inline]
    pub(super) fn read(&self) -> Leaf<'_> {
        Leaf::new(&self.bytes[self.start..])
    }

    /// Sets an element. If it existed, returns whether its value was long. The leaf may then be [overfull](Self::is_overfull).
    pub(super) fn set(&mut self, index: u64, value: Stored<'_>) -> Option<bool> {
        self.widen_for(index);
        let leaf = self.read();
        let positions = leaf.positions(index, index);
        let was_long = (!positions.is_empty()).then(|| leaf.stored(positions.start).is_long());
        let end = leaf.start(positions.start) + value.bytes.len() + value.form as usize;
        let slot = (u128::from(index - leaf.base) << u16::BITS | end as u128).to_le_bytes();
        self.replace(positions, &slot[..leaf.slot_bytes], value.bytes);
        was_long
    }

    pub(super) fn remove(&mut self, positions: Range<usize>) {
        match positions.len() == self.read().count {
            true => self.bytes.truncate(self.start),
            false => self.replace(positions, &[], &[]),
        }
    }

    /// Whether it exceeds a limit, and must be [split](Self::split).
    #[inline]
    pub(super) fn is_overfull(&self) -> bool {
        !fits(&self.bytes[self.start..])
    }

    /// Keeps only the last elements. Returns leaves of the others, each with its last index.
    #[cold]
    pub(super) fn split(&mut self, added: Option<u64>) -> Vec<(u64, Vec<u8>)> {
        let (leaf, mut leaves) = (self.read(), Vec::new());
        // An array that grows at one end leaves full leaves behind.
        let cut = match added {
            Some(index) if index == leaf.index(leaf.count - 1) => leaf.count - 1,
            Some(index) if index + 1 == leaf.index(1) => 1,
            _ => leaf.count / 2,
        };
        leaf.divide(0..leaf.count, cut, &mut leaves);
        self.assign(&leaves.pop().unwrap_or_default().1);
        leaves
    }

    /// Changes base and width, unless a slot can hold `index`.
    fn widen_for(&mut self, index: u64) {
        let leaf = self.read();
        let (low, high) = match (leaf.count, index.checked_sub(leaf.base)) {
            (0, _) => (index, index),
            (_, Some(offset)) if width_of(offset) <= self.bytes[self.start + WIDTH_AT].into() => {
                return;
            }
            (count, _) => (leaf.index(0).min(index), leaf.index(count - 1).max(index)),
        };
        self.assign(&leaf.copy(0..leaf.count, low, high));
    }

    /// Replaces elements by one, or by none if `slot` is empty.
    #[inline(always)]
    fn replace(&mut self, positions: Range<usize>, slot: &[u8], value: &[u8]) {
        let leaf = self.read();
        let Leaf {
            count, slot_bytes, ..
        } = leaf;
        let (from, to) = (leaf.start(positions.start), leaf.start(positions.end));
        let [first, after, values] = [positions.start, positions.end, count]
            .map(|at| self.start + HEAD_BYTES + at * slot_bytes);
        let growth = value.len().wrapping_sub(to - from) as u16;
        if growth != 0 {
            for later in self.bytes[after..values].chunks_mut(slot_bytes) {
                let end = u16::from_le_bytes([later[0], later[1]]).wrapping_add(growth);
                later[..END_BYTES].copy_from_slice(&end.to_le_bytes());
            }
        }
        self.splice(values + from..values + to, value);
        self.splice(first..after, slot);
        self.bytes[self.start + COUNT_AT] =
            (count - positions.len()) as u8 + u8::from(!slot.is_empty());
    }

    fn assign(&mut self, leaf: &[u8]) {
        self.splice(self.start..self.bytes.len(), leaf);
    }

    /// Unlike `Vec::splice`, it keeps the capacity near the length.
    #[inline(always)]
    fn splice(&mut self, old: Range<usize>, new: &[u8]) {
        let (bytes, end) = (&mut *self.bytes, old.start + new.len());
        if end != old.end {
            let (before, after) = (bytes.len(), bytes.len() - old.end + end);
            if after > bytes.capacity() {
                bytes.reserve_exact(after + after / 4 - before);
            }
            if old.start == before {
                return bytes.extend_from_slice(new);
            }
            bytes.resize(before.max(after), 0);
            bytes.copy_within(old.end..before, end);
            bytes.truncate(after);
            // The leaf in the header keeps its room for the next appends.
            if self.start == 0 && bytes.capacity() > after + after / 2 {
                bytes.shrink_to_fit();
            }
        }
        bytes[old.start..end].copy_from_slice(new);
    }
}
