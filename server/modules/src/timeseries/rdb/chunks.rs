//! Redis's chunks. A series has at least one, which may be empty.
//!
//! | chunk | items |
//! |---|---|
//! | before version 2 | one time and its value |
//! | uncompressed | the first time, the count, the size, a string of times and values |
//! | compressed | the size, the count, the used bits, the first value and time, the state of [`Gorilla`], a string of the other samples |

use keyspace::types::codec::module::{ModuleReader, Writer};
use storage::Result;

use crate::timeseries::store::bits::{BitReader, BitWriter, Gorilla};
use crate::timeseries::store::{CHUNK_SAMPLES, Header, Samples, SeriesMut};
use crate::timeseries::{MAX_TIME, Sample};

/// The last chunk is padded for Redis's next samples, up to this size.
const PADDED_BYTES: u32 = 4096;

/// What Redis takes for a chunk besides its samples.
const OVERHEAD_BYTES: usize = 48;

/// Our chunks may take this many times the memory of those that are read. Only a forged payload takes more.
const MAX_GROWTH: usize = 24;

/// Writes the next `count` samples. All chunks get equally many, so the result does not depend on the order of earlier writes.
pub(super) fn write(
    header: &Header,
    samples: &mut Samples<'_>,
    count: u64,
    out: &mut Writer<'_>,
) -> Result<()> {
    let is_uncompressed = header.tail.is_uncompressed;
    let each = u64::from(header.chunk_size) / if is_uncompressed { 16 } else { 4 };
    let (chunks, mut part) = (count.div_ceil(each).max(1), Vec::new());
    out.unsigned(chunks);
    for nth in 0..chunks {
        if out.is_closed() {
            break;
        }
        part.clear();
        for _ in 0..each.min(count - nth * each) {
            part.extend(samples.next()?);
        }
        let least_bytes = if nth + 1 == chunks {
            header.chunk_size.min(PADDED_BYTES)
        } else {
            0
        };
        write_chunk(&part, is_uncompressed, least_bytes as usize, out);
    }
    Ok(())
}

fn write_chunk(
    samples: &[Sample],
    is_uncompressed: bool,
    least_bytes: usize,
    out: &mut Writer<'_>,
) {
    let (first, mut bytes) = (samples.first().copied().unwrap_or_default(), Vec::new());
    let mut bits = BitWriter {
        bytes: &mut bytes,
        spare: 0,
    };
    let mut codes = Gorilla::after(first);
    for (nth, sample) in samples.iter().enumerate() {
        if is_uncompressed {
            bits.put(sample.time, 64);
            bits.put(sample.value.to_bits(), 64);
        } else if nth > 0 {
            codes.put_time(sample.time, &mut bits);
            codes.put_xor(sample.value, &mut bits);
        }
    }
    let used = 8 * bits.bytes.len() as u64 - u64::from(bits.spare);
    bytes.resize(bytes.len().next_multiple_of(8).max(least_bytes), 0);
    let (size, count) = (bytes.len() as u64, samples.len() as u64);
    let numbers: &[u64] = match is_uncompressed {
        true => &[first.time, count, size],
        false => &[
            size,
            count,
            used,
            first.value.to_bits(),
            first.time,
            codes.last.time,
            codes.step_ms,
            codes.last.value.to_bits(),
            codes.leading.into(),
            codes.trailing.into(),
        ],
    };
    numbers.iter().for_each(|number| out.unsigned(*number));
    out.string(&bytes);
}

/// Fills an empty series.
pub(super) fn read(input: &mut ModuleReader<'_, '_>, series: &mut SeriesMut<'_, '_>) -> Option<()> {
    let mut loader = Loader {
        read_bytes: series.read().pages.footprint(),
        series,
        waiting: Vec::new(),
    };
    for _ in 0..input.unsigned()? {
        loader.read_bytes += OVERHEAD_BYTES;
        if input.module_type.version() < 2 {
            loader.push(Sample::new(input.unsigned()?, input.double()?))?;
        } else if loader.series.header.tail.is_uncompressed {
            loader.uncompressed(input)?;
        } else {
            loader.compressed(input)?;
        }
    }
    loader.flush()
}

struct Loader<'l, 's, 'a> {
    series: &'l mut SeriesMut<'s, 'a>,
    waiting: Vec<Sample>,
    read_bytes: usize,
}

impl Loader<'_, '_, '_> {
    fn uncompressed(&mut self, input: &mut ModuleReader<'_, '_>) -> Option<()> {
        let (_, count, size) = (input.unsigned()?, input.unsigned()?, input.unsigned()?);
        let bytes = input.string().filter(|it| it.len() as u64 == size)?;
        self.read_bytes += bytes.len();
        for [time, value] in bytes.as_chunks().0.as_chunks().0.get(..count as usize)? {
            self.push(Sample::new(
                u64::from_le_bytes(*time),
                f64::from_le_bytes(*value),
            ))?;
        }
        Some(())
    }

    fn compressed(&mut self, input: &mut ModuleReader<'_, '_>) -> Option<()> {
        let mut numbers = [0; 10];
        for number in &mut numbers {
            *number = input.unsigned()?;
        }
        let [_, count, used, value, time, ..] = numbers;
        let bytes = input
            .string()
            .filter(|it| used.max(1) <= 8 * it.len() as u64)?;
        self.read_bytes += bytes.len();
        let mut bits = BitReader {
            bytes: &bytes,
            taken: 0,
        };
        let value = f64::from_bits(value);
        let mut codes = Gorilla::after(Sample { time, value });
        for nth in 0..count {
            if nth > 0 {
                codes.take_time(&mut bits);
                codes
                    .take_xor(&mut bits)
                    .filter(|()| bits.taken as u64 <= used)?;
            }
            self.push(Sample::new(codes.last.time, codes.last.value))?;
        }
        Some(())
    }

    fn push(&mut self, sample: Sample) -> Option<()> {
        let last_ms = self.waiting.last().map(|last| last.time);
        if Some(sample.time) < last_ms || sample.time > MAX_TIME {
            return None;
        } else if Some(sample.time) == last_ms {
            // A time has one sample here: the later one.
            self.waiting.pop();
        } else if self.waiting.len() == usize::from(CHUNK_SAMPLES) {
            self.flush()?;
        }
        self.waiting.push(sample);
        Some(())
    }

    fn flush(&mut self) -> Option<()> {
        self.series.extend(&self.waiting).ok()?;
        self.waiting.clear();
        (self.series.read().pages.footprint() <= MAX_GROWTH * self.read_bytes).then_some(())
    }
}
