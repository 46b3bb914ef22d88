//! Vectors as Redis stores them: scaled to length 1, and then quantised.
//!
//! A *record* is the original length and the range, both `f32` in little endian, and then the code:
//!
//! | quantisation | code |
//! |---|---|
//! | `NOQUANT` | an `f32` for each dimension |
//! | `Q8` | a signed byte for each. 127 stands for the range, which is the largest magnitude |
//! | `BIN` | a bit for each, the lowest first, set if it is positive. Zeros fill the last 64-bit word |

use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::number::parse_f64;

/// Redis's limit. It also keeps the product of two `Q8` codes within 32 bits.
pub(super) const MAX_DIMENSIONS: usize = 65_536;
/// The bytes of a record before its code.
pub(super) const HEAD_BYTES: usize = 8;

pub(super) const INVALID: CommandError = CommandError::of_text("ERR invalid vector specification");

/// The numbers are those of headers and RDB files.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Quantisation {
    Floats = 0,
    Bytes = 1,
    Bits = 2,
}

impl Quantisation {
    /// The options of VADD, in the order of the numbers.
    pub(super) const OPTIONS: [(&str, Self); 3] = [
        ("NOQUANT", Self::Floats),
        ("Q8", Self::Bytes),
        ("BIN", Self::Bits),
    ];

    pub(super) fn of_number(number: usize) -> Option<Self> {
        Self::OPTIONS.get(number).map(|it| it.1)
    }

    pub(super) fn name(self) -> &'static str {
        ["f32", "int8", "bin"][self as usize]
    }
}

/// Takes `FP32 blob` or `VALUES count number…`.
pub(super) fn parse(args: &mut Args<'_>) -> CommandResult<Vec<f32>> {
    let is_allowed = |count| (1..=MAX_DIMENSIONS).contains(&count);
    if args.flag("FP32") {
        let blob = args
            .bytes()
            .ok()
            .filter(|it| it.len().is_multiple_of(4) && is_allowed(it.len() / 4));
        return Ok(floats(blob.ok_or(INVALID)?).collect());
    }
    if args.flag("VALUES")
        && let Ok(count) = args.int()
        && is_allowed(count as usize)
        && let Ok(texts) = args.several(count as usize)
    {
        return texts
            .iter()
            .map(|it| Ok(parse_f64(it).ok_or(INVALID)? as f32))
            .collect();
    }
    Err(INVALID)
}

fn floats(bytes: &[u8]) -> impl Iterator<Item = f32> {
    bytes.as_chunks().0.iter().map(|it| f32::from_le_bytes(*it))
}

/// The original length of a record's vector, and its range.
#[inline]
pub(super) fn head(record: &[u8]) -> (f32, f32) {
    let words = record.as_chunks().0;
    (f32::from_le_bytes(words[0]), f32::from_le_bytes(words[1]))
}

fn length(vector: &[f32]) -> f32 {
    // Sums of four give Redis's last digits.
    let (fours, rest) = vector.as_chunks::<4>();
    let sums = fours
        .iter()
        .map(|[a, b, c, d]| a * a + b * b + c * c + d * d);
    match sums.chain(rest.iter().map(|it| it * it)).sum::<f32>() {
        squares if squares.is_normal() => squares.sqrt(),
        _ => vector
            .iter()
            .map(|it| f64::from(*it) * f64::from(*it))
            .sum::<f64>()
            .sqrt() as f32,
    }
}

/// The form that all vectors of a set have.
#[derive(Clone, Copy)]
pub(super) struct Shape {
    pub(super) quantisation: Quantisation,
    pub(super) dimensions: usize,
}

impl Shape {
    pub(super) fn record_bytes(self) -> usize {
        HEAD_BYTES
            + match self.quantisation {
                Quantisation::Floats => 4 * self.dimensions,
                Quantisation::Bytes => self.dimensions,
                Quantisation::Bits => 8 * self.dimensions.div_ceil(64),
            }
    }

    /// The fuel for finding a record and computing its distance.
    pub(super) fn fuel(self) -> usize {
        8 + self.record_bytes() / 64
    }

    pub(super) fn mismatch(self, given: usize) -> CommandError {
        CommandError::reply(format!(
            "ERR Vector dimension mismatch - got {given} but set has {}",
            self.dimensions
        ))
    }

    /// The record of a vector. One without a finite length counts as zeros: a Redis primary may send it, so it cannot be refused.
    pub(super) fn encode(self, vector: &[f32]) -> Vec<u8> {
        let (length, unit) = match length(vector) {
            length if length.is_normal() => (length, vector.iter().map(|it| it / length).collect()),
            _ => (1.0, Vec::new()),
        };
        let (mut record, mut range) = (vec![0; self.record_bytes()], 0.0);
        let code = &mut record[HEAD_BYTES..];
        match self.quantisation {
            Quantisation::Floats => {
                for (word, number) in code.as_chunks_mut().0.iter_mut().zip(&unit) {
                    *word = number.to_le_bytes();
                }
            }
            Quantisation::Bytes => {
                range = unit.iter().map(|it| it.abs()).fold(0.0, f32::max);
                for (byte, number) in code.iter_mut().zip(&unit) {
                    // `as` cuts off the fraction, and is much faster than `round`.
                    let scaled = f64::from(number * (127.0 / range));
                    *byte = (scaled + 0.5_f64.copysign(scaled)) as i8 as u8;
                }
            }
            Quantisation::Bits => {
                for (nth, number) in unit.iter().enumerate() {
                    code[nth / 8] |= u8::from(*number > 0.0) << (nth % 8);
                }
            }
        }
        record[..HEAD_BYTES].copy_from_slice([length, range].map(f32::to_le_bytes).as_flattened());
        record
    }

    /// The vector of a record. Bits become 1 and -1.
    pub(super) fn decode(self, record: &[u8]) -> Vec<f32> {
        let ((length, range), code) = (head(record), &record[HEAD_BYTES..]);
        let number = |nth: usize| match self.quantisation {
            Quantisation::Floats => f32::from_le_bytes(code.as_chunks().0[nth]) * length,
            Quantisation::Bytes => f32::from(code[nth] as i8) * range / 127.0 * length,
            Quantisation::Bits => f32::from(code[nth / 8] >> (nth % 8) & 1) * 2.0 - 1.0,
        };
        (0..self.dimensions).map(number).collect()
    }

    /// Whether no computation with a record of another server can give NaN.
    pub(super) fn is_finite(self, record: &[u8]) -> bool {
        let ((length, range), is_small) = (head(record), |it: f32| it.abs() <= 2.0);
        length.is_finite()
            && match self.quantisation {
                Quantisation::Floats => floats(&record[HEAD_BYTES..]).all(is_small),
                Quantisation::Bytes => is_small(range),
                Quantisation::Bits => true,
            }
    }
}

/// A record that is compared with many others.
pub(super) struct Probe {
    shape: Shape,
    pub(super) code: Vec<u8>,
    /// For `Q8`: the code in the form that the kernel takes, and the number that 1 stands for.
    wide: Vec<i16>,
    step: f32,
}

impl Probe {
    pub(super) fn new(shape: Shape, record: &[u8]) -> Self {
        let code = record[HEAD_BYTES..].to_vec();
        let wide = match shape.quantisation {
            Quantisation::Bytes => code.iter().map(|it| i16::from(*it as i8)).collect(),
            _ => Vec::new(),
        };
        Self {
            shape,
            code,
            wide,
            step: head(record).1 / 127.0,
        }
    }

    /// 0 for the same direction, and 2 for the opposite one.
    #[inline(always)]
    pub(super) fn distance(&self, record: &[u8]) -> f32 {
        let code = &record[HEAD_BYTES..];
        let distance = match self.shape.quantisation {
            Quantisation::Floats => 1.0 - search::float_product(&self.code, code),
            Quantisation::Bytes => {
                1.0 - search::product(&self.wide, code) as f32
                    * (self.step * (head(record).1 / 127.0))
            }
            Quantisation::Bits => {
                2.0 * search::differing_bits(&self.code, code) as f32 / self.shape.dimensions as f32
            }
        };
        distance.clamp(0.0, 2.0)
    }
}
