//! Streams of bits, and the codes of the paper "Gorilla" (VLDB 2015, section 4.1). Our chunks and Redis's both use them.
//!
//! A byte fills from its lowest bit.
//!
//! | code | bits |
//! |---|---|
//! | signed | N ones, a zero unless N is 6, and a number of `WIDTHS[N]` bits |
//! | time | signed: the change of the distance between samples |
//! | XOR with the last value | `0`: equal. `10`: its bits in the last window. `11`: 5 bits of leading zeros, 6 of the width less 1, its bits |

use crate::timeseries::Sample;

const WIDTHS: [u32; 7] = [0, 5, 8, 11, 15, 32, 64];
const MAX_PREFIX: u32 = 6;

/// The bits that describe a new window.
const WINDOW_BITS: u32 = 11;

fn low_bits(number: u64, width: u32) -> u64 {
    number & !u64::MAX.unbounded_shl(width)
}

/// Appends bits.
pub(crate) struct BitWriter<'a> {
    pub(crate) bytes: &'a mut Vec<u8>,
    /// The unused bits of the last byte.
    pub(crate) spare: u8,
}

impl BitWriter<'_> {
    pub(crate) fn put(&mut self, number: u64, width: u32) {
        let (mut number, mut room) = (low_bits(number, width), u32::from(self.spare));
        if let Some(last) = self.bytes.last_mut() {
            *last |= (number << (8 - room)) as u8;
        }
        number >>= room;
        while room < width {
            self.bytes.push(number as u8);
            (number, room) = (number >> 8, room + 8);
        }
        self.spare = (room - width) as u8;
    }

    pub(crate) fn put_signed(&mut self, number: i64) {
        if number == 0 {
            return self.put(0, 1);
        }
        let needed = 65 - (number ^ (number >> 63)).leading_zeros();
        let ones = WIDTHS.partition_point(|width| *width < needed);
        self.put((1 << ones) - 1, MAX_PREFIX.min(ones as u32 + 1));
        self.put(number as u64, WIDTHS[ones]);
    }
}

/// Takes bits. Beyond the end it finds zeros.
pub(crate) struct BitReader<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) taken: usize,
}

impl BitReader<'_> {
    /// At least the next 57 bits.
    #[inline]
    fn peek(&self) -> u64 {
        let rest = self.bytes.get(self.taken / 8..).unwrap_or_default();
        let word = match rest.first_chunk() {
            Some(word) => u64::from_le_bytes(*word),
            None => rest.iter().rfold(0, |word, it| word << 8 | u64::from(*it)),
        };
        word >> (self.taken % 8)
    }

    #[inline]
    pub(crate) fn take(&mut self, width: u32) -> u64 {
        if width > 56 {
            return self.take(32) | self.take(width - 32) << 32;
        }
        let number = low_bits(self.peek(), width);
        self.taken += width as usize;
        number
    }

    pub(crate) fn take_signed(&mut self) -> i64 {
        let ones = self.peek().trailing_ones().min(MAX_PREFIX);
        self.taken += MAX_PREFIX.min(ones + 1) as usize;
        match WIDTHS[ones as usize] {
            0 => 0,
            width => (self.take(width) << (64 - width)) as i64 >> (64 - width),
        }
    }
}

/// What the codes of the next sample refer to.
#[derive(Clone, Copy)]
pub(crate) struct Gorilla {
    pub(crate) last: Sample,
    /// The distance between the last two samples.
    pub(crate) step_ms: u64,
    /// The zeros before and after the window. Together at most 64.
    pub(crate) leading: u8,
    pub(crate) trailing: u8,
}

impl Gorilla {
    pub(crate) fn after(last: Sample) -> Self {
        Self {
            last,
            step_ms: 0,
            leading: 32,
            trailing: 32,
        }
    }

    fn width(&self) -> u32 {
        u32::from(64 - self.leading - self.trailing)
    }

    pub(crate) fn put_time(&mut self, time: u64, out: &mut BitWriter<'_>) {
        let step_ms = time - self.last.time;
        out.put_signed(step_ms.wrapping_sub(self.step_ms) as i64);
        (self.last.time, self.step_ms) = (time, step_ms);
    }

    pub(crate) fn take_time(&mut self, input: &mut BitReader<'_>) {
        self.step_ms = self.step_ms.wrapping_add_signed(input.take_signed());
        self.last.time = self.last.time.wrapping_add(self.step_ms);
    }

    pub(crate) fn put_xor(&mut self, value: f64, out: &mut BitWriter<'_>) {
        let xor = value.to_bits() ^ self.last.value.to_bits();
        if xor == 0 {
            return out.put(0, 1);
        }
        let (leading, trailing) = (xor.leading_zeros().min(31), xor.trailing_zeros());
        let fits = leading >= self.leading.into() && trailing >= self.trailing.into();
        if fits && self.width() < 64 - leading - trailing + WINDOW_BITS {
            out.put(0b01, 2);
        } else {
            (self.leading, self.trailing) = (leading as u8, trailing as u8);
            let window = leading | (self.width() - 1) << 5;
            out.put(u64::from(window << 2 | 0b11), WINDOW_BITS + 2);
        }
        out.put(xor >> self.trailing, self.width());
        self.last.value = value;
    }

    /// `None` if the window is impossible.
    pub(crate) fn take_xor(&mut self, input: &mut BitReader<'_>) -> Option<()> {
        if input.take(1) == 0 {
            return Some(());
        }
        if input.take(1) == 1 {
            let leading = input.take(5) as u8;
            self.trailing = (63 - leading).checked_sub(input.take(6) as u8)?;
            self.leading = leading;
        }
        let xor = input.take(self.width()) << self.trailing;
        self.last.value = f64::from_bits(self.last.value.to_bits() ^ xor);
        Some(())
    }
}
