//! Strings and lengths in RDB's encoding.
//!
//! The two upper bits of the first byte give the form: `00` a length of 6 bits, `01` of 14, `10` of 32 (low bits 0) or 64 (low bits 1), big
//! endian, before the bytes themselves; `11` no length but an integer of 8, 16 or 32 bits, little endian, or a compressed string.

use super::{Sink, lzf};
use crate::types::parse_int;

const LENGTH_32: u8 = 0x80;
const LENGTH_64: u8 = 0x81;
const INT_8: u8 = 0xc0;
const INT_16: u8 = 0xc1;
const INT_32: u8 = 0xc2;
pub(crate) const COMPRESSED: u8 = 0xc3;

/// Redis looks for an integer in strings up to the length of a 32-bit one.
const INT_MAX_BYTES: usize = 11;
/// Redis compresses strings above this, if it saves more than 4 bytes.
const PLAIN_MAX_BYTES: usize = 20;
const SAVED_BYTES: usize = 4;

/// A long string is compressed in parts of this size. Scripts see the result, so another size needs a new level.
const PART_BYTES: usize = 256 << 10;

/// Passes all bytes of a string to its argument, in slices of any length. It may be called more than once.
pub type Source<'a> = dyn FnMut(&mut dyn FnMut(&[u8])) + 'a;

/// Appends a string as Redis writes it with `rdbcompression yes`. A string beyond [`Sink::scratch_bytes`] is compressed in parts instead.
pub fn write(out: &mut dyn Sink, value: &[u8]) {
    if value.len() <= INT_MAX_BYTES
        && let Some(number) = parse_int(value).and_then(|number| i32::try_from(number).ok())
    {
        write_int(out, number);
        return;
    }
    if needs_parts(out, value.len()) {
        return write_parts(out, value.len(), &mut |emit| emit(value));
    }
    if value.len() > PLAIN_MAX_BYTES
        && !out.is_closed()
        && let Some(compressed) = lzf::compress(value, value.len() - SAVED_BYTES)
    {
        write_compressed_head(out, compressed.len(), value.len());
        out.extend_from_slice(&compressed);
        return;
    }
    write_length(out, value.len());
    out.extend_from_slice(value);
}

/// Like [`write()`], for a string of `len` bytes that is not in one buffer.
pub(crate) fn write_from(out: &mut dyn Sink, len: usize, source: &mut Source<'_>) {
    match needs_parts(out, len) {
        true => write_parts(out, len, source),
        false => write(out, &gather(len, source)),
    }
}

fn needs_parts(out: &dyn Sink, len: usize) -> bool {
    len > PART_BYTES && len > out.scratch_bytes()
}

fn gather(len: usize, source: &mut Source<'_>) -> Vec<u8> {
    let mut whole = Vec::with_capacity(len);
    source(&mut |bytes| whole.extend_from_slice(bytes));
    whole
}

/// Appends a string of `len` bytes, and never holds more than a part of it. Compressed parts in a row are a compressed string.
pub(super) fn write_parts(out: &mut dyn Sink, len: usize, source: &mut Source<'_>) {
    if len <= PART_BYTES {
        return write(out, &gather(len, source));
    }
    if out.is_closed() {
        return;
    }
    // The compressed length comes first. So parts that do not fit into the scratch memory are compressed twice.
    let (mut kept, mut compressed_len, scratch_bytes) = (Vec::new(), 0, out.scratch_bytes());
    compress_parts(source, &mut |part| {
        compressed_len += part.len();
        match compressed_len <= scratch_bytes {
            true => kept.extend_from_slice(part),
            false => kept = Vec::new(),
        }
    });
    if compressed_len <= scratch_bytes {
        write_compressed_head(out, compressed_len, len);
        out.extend_from_slice(&kept);
    } else if compressed_len < len {
        write_compressed_head(out, compressed_len, len);
        compress_parts(source, &mut |part| out.extend_from_slice(part));
    } else {
        write_length(out, len);
        source(&mut |bytes| out.extend_from_slice(bytes));
    }
}

/// Emits the compressed form of each [`PART_BYTES`] of a string.
fn compress_parts(source: &mut Source<'_>, emit: &mut dyn FnMut(&[u8])) {
    let (mut previous, mut compressed) = (Vec::new(), Vec::new());
    let mut end_part = |part: &mut Vec<u8>| {
        // A long gap is compressed only once.
        if *part != previous {
            compressed = lzf::compress(part, PART_BYTES + PART_BYTES / 16)
                .unwrap_or_else(|| unreachable!("LZF adds one byte in 32 at most"));
            previous.clone_from(part);
        }
        emit(&compressed);
        part.clear();
    };
    let mut part = Vec::with_capacity(PART_BYTES);
    source(&mut |mut bytes| {
        while let Some(rest_of_part) = bytes.split_off(..PART_BYTES - part.len()) {
            part.extend_from_slice(rest_of_part);
            end_part(&mut part);
        }
        part.extend_from_slice(bytes);
    });
    if !part.is_empty() {
        end_part(&mut part);
    }
}

fn write_compressed_head(out: &mut dyn Sink, compressed_len: usize, len: usize) {
    out.push(COMPRESSED);
    write_length(out, compressed_len);
    write_length(out, len);
}

fn write_int(out: &mut dyn Sink, number: i32) {
    if let Ok(number) = i8::try_from(number) {
        out.push(INT_8);
        out.extend_from_slice(&number.to_le_bytes());
    } else if let Ok(number) = i16::try_from(number) {
        out.push(INT_16);
        out.extend_from_slice(&number.to_le_bytes());
    } else {
        out.push(INT_32);
        out.extend_from_slice(&number.to_le_bytes());
    }
}

/// Appends a length.
pub fn write_length(out: &mut dyn Sink, length: usize) {
    match length {
        0..0x40 => out.push(length as u8),
        0x40..0x4000 => out.extend_from_slice(&(length as u16 | 0x4000).to_be_bytes()),
        0x4000..=0xffff_ffff => {
            out.push(LENGTH_32);
            out.extend_from_slice(&(length as u32).to_be_bytes());
        }
        _ => {
            out.push(LENGTH_64);
            out.extend_from_slice(&(length as u64).to_be_bytes());
        }
    }
}

/// Takes a string off the front; `None` if it does not decode. Never allocates more than the input can stand for.
pub fn read(input: &mut &[u8]) -> Option<Vec<u8>> {
    let &first = input.first()?;
    let number = match first {
        INT_8 => i64::from(i8::from_le_bytes(take_after_tag(input)?)),
        INT_16 => i64::from(i16::from_le_bytes(take_after_tag(input)?)),
        INT_32 => i64::from(i32::from_le_bytes(take_after_tag(input)?)),
        COMPRESSED => {
            input.split_off_first()?;
            let compressed_len = read_length(input)?;
            let length = read_length(input)?;
            return lzf::decompress(input.split_off(..compressed_len)?, length);
        }
        _ => {
            let length = read_length(input)?;
            return input.split_off(..length).map(<[u8]>::to_vec);
        }
    };
    Some(itoa::Buffer::new().format(number).as_bytes().to_vec())
}

/// How many bytes follow the first one of a length; `None` if that byte does not begin a length.
pub(crate) fn length_bytes(first: u8) -> Option<u64> {
    match first {
        0x00..0x40 => Some(0),
        0x40..0x80 => Some(1),
        LENGTH_32 => Some(4),
        LENGTH_64 => Some(8),
        _ => None,
    }
}

/// How many bytes follow the first one of a string that is a number; `None` for other strings.
pub(crate) fn number_bytes(first: u8) -> Option<u64> {
    match first {
        INT_8 => Some(1),
        INT_16 => Some(2),
        INT_32 => Some(4),
        _ => None,
    }
}

/// Takes the first byte and `N` more.
fn take_after_tag<const N: usize>(input: &mut &[u8]) -> Option<[u8; N]> {
    input.split_off_first()?;
    input.split_off(..N)?.first_chunk().copied()
}

/// Takes a length off the front.
pub fn read_length(input: &mut &[u8]) -> Option<usize> {
    let &first = input.first()?;
    let length = match first {
        0x00..0x40 => {
            input.split_off_first()?;
            u64::from(first)
        }
        0x40..0x80 => {
            let &[high, low] = input.split_off(..2)?.first_chunk()?;
            u64::from(u16::from_be_bytes([high & 0x3f, low]))
        }
        LENGTH_32 => u64::from(u32::from_be_bytes(take_after_tag(input)?)),
        LENGTH_64 => u64::from_be_bytes(take_after_tag(input)?),
        _ => return None,
    };
    usize::try_from(length).ok()
}
