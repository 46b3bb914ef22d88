//! A chunk: a head of six words, and samples in order. A word has eight bytes, in little endian.
//!
//! | word | content |
//! |---|---|
//! | 0, 1 | the first and the last time |
//! | 2, 3, 4 | the last value, the last distance, the last decimal's digits |
//! | 5 | bytes: the count (2), uncompressed, spare bits, decimal places, leading zeros, trailing zeros, 0 |
//!
//! So a sample is appended without decoding the others. An uncompressed sample is two words. A compressed one is the
//! [code](super::bits) of its time, and then one of these:
//!
//! | bits | value |
//! |---|---|
//! | `0`, signed | a decimal with the places of the last one: the change of its digits |
//! | `10`, XOR | any value |
//! | `11`, 4 bits, signed | a decimal: its places and digits |
//!
//! Most measurements are short decimals. From 21.3 to 21.4 the digits change by 1, but the XOR has about 45 bits.

use super::bits::{BitReader, BitWriter, Gorilla};
use super::{read_words, write_words};
use crate::timeseries::Sample;

pub(super) const HEAD_BYTES: usize = 48;

const POWERS: [f64; 10] = [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9];

/// A greater change of the digits makes the encoder look for fewer places.
const SMALL_CHANGE: u64 = 127;

fn decimal(digits: i64, places: u8) -> f64 {
    digits as f64 / POWERS[usize::from(places)]
}

/// The digits from which [`decimal`] makes exactly this value.
fn digits_of(value: f64, places: u8) -> Option<i64> {
    let scaled = value * POWERS[usize::from(places)];
    let digits = (scaled + 0.5_f64.copysign(scaled)) as i64;
    let is_exact = decimal(digits, places).to_bits() == value.to_bits();
    (is_exact && scaled.abs() < 1e15).then_some(digits)
}

/// The head of a chunk.
#[derive(Clone, Copy)]
pub(crate) struct Head {
    pub(crate) first_ms: u64,
    pub(crate) count: u16,
    pub(crate) is_uncompressed: bool,
    codes: Gorilla,
    digits: i64,
    places: u8,
    spare: u8,
}

impl Head {
    pub(super) fn empty(is_uncompressed: bool) -> Self {
        let codes = Gorilla::after(Sample::default());
        Self {
            first_ms: 0,
            count: 0,
            is_uncompressed,
            codes,
            digits: 0,
            places: 0,
            spare: 0,
        }
    }

    pub(super) fn read(chunk: &[u8]) -> Self {
        let [first_ms, time, value, step_ms, digits, small] = read_words(chunk);
        let [_, _, uncompressed, spare, places, leading, trailing, _] = small.to_le_bytes();
        let last = Sample::new(time, f64::from_bits(value));
        Self {
            first_ms,
            count: small as u16,
            is_uncompressed: uncompressed != 0,
            codes: Gorilla {
                last,
                step_ms,
                leading,
                trailing,
            },
            digits: digits as i64,
            places,
            spare,
        }
    }

    pub(super) fn write(&self, chunk: &mut [u8]) {
        let Gorilla {
            last,
            step_ms,
            leading,
            trailing,
        } = self.codes;
        let ([low, high], raw) = (self.count.to_le_bytes(), self.is_uncompressed.into());
        let small = u64::from_le_bytes([
            low,
            high,
            raw,
            self.spare,
            self.places,
            leading,
            trailing,
            0,
        ]);
        let (value, digits) = (last.value.to_bits(), self.digits as u64);
        write_words(
            &[self.first_ms, last.time, value, step_ms, digits, small],
            chunk,
        );
    }

    /// Zeros if the chunk is empty.
    pub(crate) fn last(&self) -> Sample {
        self.codes.last
    }

    /// Appends a later sample to the chunk at the end of `bytes`. The caller writes the head.
    pub(super) fn push(&mut self, sample: Sample, bytes: &mut Vec<u8>) {
        if self.count == 0 {
            (self.first_ms, self.codes.last.time) = (sample.time, sample.time);
        }
        let mut out = BitWriter {
            bytes,
            spare: self.spare,
        };
        if self.is_uncompressed {
            out.put(sample.time, 64);
            out.put(sample.value.to_bits(), 64);
        } else {
            self.codes.put_time(sample.time, &mut out);
            self.put_value(sample.value, &mut out);
        }
        (self.codes.last, self.spare, self.count) = (sample, out.spare, self.count + 1);
    }

    fn put_value(&mut self, value: f64, out: &mut BitWriter<'_>) {
        let same_places = digits_of(value, self.places);
        let mut other_places = match same_places {
            Some(digits) if digits.abs_diff(self.digits) <= SMALL_CHANGE => 0..0,
            // One or two zeros at the end are often chance.
            Some(_) => 0..self.places.saturating_sub(2),
            None => 0..POWERS.len() as u8,
        };
        let better = other_places.find_map(|places| Some((places, digits_of(value, places)?)));
        if let Some((places, digits)) = better {
            out.put(u64::from(places << 2 | 0b11), 6);
            out.put_signed(digits);
            (self.places, self.digits) = (places, digits);
        } else if let Some(digits) = same_places {
            out.put(0, 1);
            out.put_signed(digits - self.digits);
            self.digits = digits;
        } else {
            out.put(0b01, 2);
            self.codes.put_xor(value, out);
        }
    }
}

/// The samples of a chunk up to the time `until`.
pub(super) fn decode(chunk: &[u8], until: u64) -> Vec<Sample> {
    let head = Head::read(chunk);
    let mut input = BitReader {
        bytes: &chunk[HEAD_BYTES..],
        taken: 0,
    };
    let mut codes = Gorilla::after(Sample::new(head.first_ms, 0.0));
    let (mut digits, mut places) = (0, 0);
    let mut samples = Vec::with_capacity(usize::from(head.count) + 1);
    for _ in 0..head.count {
        if head.is_uncompressed {
            codes.last = Sample::new(input.take(64), f64::from_bits(input.take(64)));
        } else {
            codes.take_time(&mut input);
            if input.take(1) == 0 {
                digits += input.take_signed();
                codes.last.value = decimal(digits, places);
            } else if input.take(1) == 0 {
                codes.take_xor(&mut input).expect("`push` wrote the chunk");
            } else {
                (places, digits) = (input.take(4) as u8, input.take_signed());
                codes.last.value = decimal(digits, places);
            }
        }
        if codes.last.time > until {
            break;
        }
        samples.push(codes.last);
    }
    samples
}
