//! Filters in RDB's encoding. Each is written in the form of the server whose hash function it has.
//!
//! | module type | items of the filter | items of each sub-filter |
//! |---|---|---|
//! | [`REDIS`] | items, sub-filters, options, expansion | capacity, error rate, hashes, bits per item, bits, log2 of bits, bitmap, items |
//! | [`VALKEY`] | sub-filters, expansion, error rate, tightening, whether the seed is random | capacity, items (only of the last), bitmap |
//!
//! Valkey's bitmap begins with a version (1 byte), its length (8), the number of hashes (4) and the seed (32), little endian.

use std::ops::Range;

use super::header::{self, EXACT_SIZES, Header, NON_SCALING, OF_VALKEY, WIDE_HASH};
use super::{BloomRef, MAX_SUB_FILTERS, Seed, SubFilter, ValkeyOptions, WholeBloom, sizes};
use crate::types::codec::Sink;
use crate::types::codec::module::{ModuleReader, ModuleType, Writer};

pub(super) const REDIS: ModuleType = ModuleType::new(b"MBbloom--", 4);
pub(super) const VALKEY: ModuleType = ModuleType::new(b"bloomfltr", 1);

const VALKEY_BITMAP_VERSION: u8 = 1;

/// `None` if the value is another module's, is damaged, or exceeds the limits.
pub(super) fn read(mut reader: ModuleReader<'_, '_>) -> Option<WholeBloom> {
    let filter = match reader.module_type {
        REDIS => read_redis(&mut reader)?,
        VALKEY => read_valkey(&mut reader)?,
        _ => return None,
    };
    reader.end()?;
    Header::parse(&filter.header)?;
    Some(filter)
}

fn read_count(reader: &mut ModuleReader<'_, '_>) -> Option<u64> {
    let count = reader.unsigned();
    count.filter(|count| *count <= MAX_SUB_FILTERS as u64)
}

fn read_redis(reader: &mut ModuleReader<'_, '_>) -> Option<WholeBloom> {
    let (items, count) = (reader.unsigned()?, read_count(reader)?);
    let options = u32::try_from(reader.unsigned()?).ok();
    let options = options.filter(|options| options & OF_VALKEY == 0)?;
    let expansion = reader.unsigned()?.try_into().ok()?;
    let (mut header, mut bitmaps) = (header::begin(items, options, expansion, None), Vec::new());
    for _ in 0..count {
        let mut sub_filter = SubFilter {
            capacity: reader.unsigned()?,
            error_rate: reader.double()?,
            hashes: reader.unsigned()?.try_into().ok()?,
            bits_per_item: reader.double()?,
            bits: reader.unsigned()?,
            log2_bits: reader.unsigned()?.try_into().ok()?,
            ..SubFilter::default()
        };
        let bitmap = reader.string()?;
        (sub_filter.bytes, sub_filter.items) = (bitmap.len() as u64, reader.unsigned()?);
        sub_filter.append_to(&mut header);
        bitmaps.extend_from_slice(&bitmap);
    }
    Some(WholeBloom { header, bitmaps })
}

fn read_valkey(reader: &mut ModuleReader<'_, '_>) -> Option<WholeBloom> {
    let (count, expansion) = (read_count(reader)?, reader.unsigned()?.try_into().ok()?);
    let (mut error_rate, tightening) = (reader.double()?, reader.double()?);
    let _is_seed_random = reader.unsigned()?;
    let (mut sub_filters, mut bitmaps, mut common_seed) = (Vec::new(), Vec::new(), None);
    for nth in 1..=count {
        let capacity = reader.unsigned()?;
        let items = match nth == count {
            true => reader.unsigned()?,
            false => capacity,
        };
        let bitmap = reader.string()?;
        let (hashes, seed, bitmap) = split_valkey_bitmap(&bitmap)?;
        if *common_seed.get_or_insert(seed) != seed {
            return None;
        }
        sub_filters.push(SubFilter {
            bytes: bitmap.len() as u64,
            bits: bitmap.len() as u64 * 8,
            items,
            error_rate,
            bits_per_item: sizes::bits_per_item(error_rate),
            hashes,
            capacity,
            log2_bits: 0,
        });
        bitmaps.extend_from_slice(bitmap);
        error_rate *= tightening;
    }
    let items = sub_filters.iter().map(|sub_filter| sub_filter.items);
    let items = items.fold(0, u64::saturating_add);
    let options = EXACT_SIZES | WIDE_HASH | if expansion == 0 { NON_SCALING } else { 0 };
    let seed = common_seed?;
    let valkey = ValkeyOptions { tightening, seed };
    let mut header = header::begin(items, options, expansion, Some(valkey));
    for sub_filter in sub_filters {
        sub_filter.append_to(&mut header);
    }
    Some(WholeBloom { header, bitmaps })
}

impl WholeBloom {
    /// Decodes the argument of Valkey's BF.LOAD, after its version byte. It has the items of `VALKEY` in another order, little endian.
    pub fn of_valkey_load(mut input: &[u8]) -> Option<Self> {
        fn number(input: &mut &[u8], len: usize) -> Option<u64> {
            let bytes = input.split_off(..len)?.iter();
            Some(bytes.rfold(0, |number, byte| number << 8 | u64::from(*byte)))
        }
        let (input, mut encoded) = (&mut input, Vec::new());
        let [expansion, error_rate, tightening, is_seed_random, count] =
            [4, 8, 8, 1, 8].map(|len| number(input, len));
        Writer::value(VALKEY, &mut encoded, |writer| {
            writer.unsigned(count?);
            writer.unsigned(expansion?);
            writer.double(f64::from_bits(error_rate?));
            writer.double(f64::from_bits(tightening?));
            writer.unsigned(is_seed_random?);
            for remaining in (0..count?).rev() {
                let len = number(input, 8)? as usize;
                let (bitmap, items, capacity) = (
                    input.split_off(..len)?,
                    number(input, 8)?,
                    number(input, 8)?,
                );
                writer.unsigned(capacity);
                if remaining == 0 {
                    writer.unsigned(items);
                }
                writer.string(bitmap);
            }
            Some(())
        })?;
        read(ModuleReader::new(&mut encoded.get(1..)?)?)
    }
}

/// The number of hashes, the seed, and the bits.
fn split_valkey_bitmap(bytes: &[u8]) -> Option<(u32, Seed, &[u8])> {
    let (&version, bytes) = bytes.split_first()?;
    let (len, bytes) = bytes.split_first_chunk()?;
    let (hashes, bytes) = bytes.split_first_chunk()?;
    let (seed, bits) = bytes.split_first_chunk()?;
    let is_sound =
        (version, u64::from_le_bytes(*len)) == (VALKEY_BITMAP_VERSION, bits.len() as u64);
    is_sound.then_some((u32::from_le_bytes(*hashes), *seed, bits))
}

/// Appends the RDB type and the value.
pub(super) fn write(filter: BloomRef<'_>, out: &mut dyn Sink) {
    match filter.header.valkey() {
        None => Writer::value(REDIS, out, |writer| write_redis(filter, writer)),
        Some(valkey) => Writer::value(VALKEY, out, |writer| write_valkey(filter, valkey, writer)),
    }
}

fn write_redis(filter: BloomRef<'_>, writer: &mut Writer<'_>) {
    let header = filter.header;
    writer.unsigned(header.items());
    writer.unsigned(header.sub_filter_count() as u64);
    writer.unsigned(header.options().into());
    writer.unsigned(header.stored_expansion().into());
    for (sub_filter, bitmap) in filter.with_ranges() {
        writer.unsigned(sub_filter.capacity);
        writer.double(sub_filter.error_rate);
        writer.unsigned(sub_filter.hashes.into());
        writer.double(sub_filter.bits_per_item);
        writer.unsigned(sub_filter.bits);
        writer.unsigned(sub_filter.log2_bits.into());
        write_bitmap(filter, &[], bitmap, writer);
        writer.unsigned(sub_filter.items);
    }
}

fn write_valkey(filter: BloomRef<'_>, valkey: ValkeyOptions, writer: &mut Writer<'_>) {
    let (header, count) = (filter.header, filter.header.sub_filter_count());
    writer.unsigned(count as u64);
    writer.unsigned(header.expansion().unwrap_or(0).into());
    writer.double(header.sub_filters().next().unwrap_or_default().error_rate);
    writer.double(valkey.tightening);
    // Valkey accepts any seed that is marked as random.
    writer.unsigned(1);
    for (nth, (sub_filter, bitmap)) in (1..).zip(filter.with_ranges()) {
        writer.unsigned(sub_filter.capacity);
        if nth == count {
            writer.unsigned(sub_filter.items);
        }
        let head: [&[u8]; 4] = [
            &[VALKEY_BITMAP_VERSION],
            &sub_filter.bytes.to_le_bytes(),
            &sub_filter.hashes.to_le_bytes(),
            &valkey.seed,
        ];
        write_bitmap(filter, &head.concat(), bitmap, writer);
    }
}

/// Appends `head` and a range of the bitmaps as one string.
fn write_bitmap(filter: BloomRef<'_>, head: &[u8], range: Range<usize>, writer: &mut Writer<'_>) {
    const COPIED_BYTES: usize = 64 << 10;
    writer.string_from(head.len() + range.len(), &mut |emit| {
        emit(head);
        for start in range.clone().step_by(COPIED_BYTES) {
            emit(&filter.bytes(start..range.end.min(start + COPIED_BYTES)));
        }
    });
}
