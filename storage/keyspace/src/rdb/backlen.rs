//! Converts the listpacks of newer servers, which differ for three sizes of an entry.
//!
//! Each entry ends with its own size, the *backlen*, in groups of seven bits. For a size whose bits fill all its groups, older servers and
//! TinyKV write one more group, of zeros. Redis from 8.8 on and Valkey from 9.1 on omit that group.

use crate::types::codec::{self, string};
use crate::types::listpack::ListpackRef;
use crate::types::stream::rdb as stream;

/// The sizes of an entry, without its backlen, for which the servers differ.
const SIZES: [usize; 3] = [(1 << 14) - 1, (1 << 21) - 1, (1 << 28) - 1];

/// The bytes before the first entry of a listpack.
const HEADER_BYTES: usize = 6;

/// The bytes of an entry before a long string.
const STRING_HEAD_BYTES: usize = 5;

/// The first byte of a backlen that lacks the group of zeros.
const NARROW: u8 = 0x7f;

/// The kind of a list's node that is a listpack.
const PACKED_NODE: usize = 2;

/// A valid listpack with the entries of `narrow`. `None` if `narrow` needs no conversion, or is damaged.
pub(super) fn widen(narrow: &[u8]) -> Option<Vec<u8>> {
    (u32::from_le_bytes(*narrow.first_chunk()?) as usize == narrow.len()).then_some(())?;
    let (mut wide, mut copied, mut at) = (Vec::new(), 0, HEADER_BYTES);
    while at + 1 < narrow.len() {
        let mut entries = ListpackRef::new(narrow).iter_from(at);
        let size = STRING_HEAD_BYTES + entries.next()?.len();
        let backlen = at + size;
        at = entries.offset();
        if SIZES.contains(&size) && narrow.get(backlen) == Some(&NARROW) {
            wide.extend_from_slice(narrow.get(copied..backlen)?);
            // The high bit says that another group comes before this one.
            wide.extend([0, NARROW | 0x80]);
            (copied, at) = (backlen + 1, at - 1);
        }
    }
    (copied > 0).then_some(())?;
    wide.extend_from_slice(narrow.get(copied..)?);
    *wide.first_chunk_mut()? = u32::try_from(wide.len()).ok()?.to_le_bytes();
    ListpackRef::validate(&wide).is_some().then_some(wide)
}

/// Converts all listpacks of a type and a value. `None` if none needs it, or if the value is damaged. Only listpacks that are long enough
/// to need it are decompressed.
pub(super) fn widen_value(encoded: &[u8]) -> Option<Vec<u8>> {
    let (&kind, mut input) = encoded.split_first()?;
    let input = &mut input;
    let count = match kind {
        codec::HASH_LISTPACK | codec::ZSET_LISTPACK | codec::SET_LISTPACK => 1,
        codec::HASH_LISTPACK_EX | codec::SET_LISTPACK_EX => {
            input.split_off(..size_of::<u64>()).map(|_| 1)?
        }
        codec::LIST_QUICKLIST_2 => string::read_length(input)?,
        _ if stream::is_one(kind) => string::read_length(input)?,
        _ => return None,
    };
    let (mut out, mut copied) = (Vec::new(), 0);
    for _ in 0..count {
        if stream::is_one(kind) {
            let _first_id = skip_string(input)?;
        }
        let is_listpack =
            kind != codec::LIST_QUICKLIST_2 || string::read_length(input)? == PACKED_NODE;
        let mut start = *input;
        let offset = encoded.len() - start.len();
        if skip_string(input)? > SIZES[0]
            && is_listpack
            && let Some(wide) = widen(&string::read(&mut start)?)
        {
            out.extend_from_slice(encoded.get(copied..offset)?);
            // Compressed again, so that the result is about as large as the input.
            string::write(&mut out, &wide);
            copied = encoded.len() - input.len();
        }
    }
    (copied > 0).then_some(())?;
    out.extend_from_slice(encoded.get(copied..)?);
    Some(out)
}

/// Takes a string off the front without decoding it. Returns its length when it is decompressed, or 0 for a number.
fn skip_string(input: &mut &[u8]) -> Option<usize> {
    let &first = input.first()?;
    if let Some(bytes) = string::number_bytes(first) {
        return input.split_off(..=bytes as usize).map(|_| 0);
    }
    let is_compressed = first == string::COMPRESSED;
    input.split_off(..usize::from(is_compressed))?;
    let stored = string::read_length(input)?;
    let length = match is_compressed {
        true => string::read_length(input)?,
        false => stored,
    };
    input.split_off(..stored).map(|_| length)
}
