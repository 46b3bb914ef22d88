//! Measures how large the value of a payload is, before it is decoded.

use super::source::FileSource;
use super::{FUNCTION, layout};
use crate::types::Kind;
use crate::types::codec::{self, string};
use crate::types::listpack::ListpackRef;

/// The size of a payload's value. For a damaged payload, only the part before the damage counts.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// The type, if it is a list, set, sorted set, hash or array.
    pub kind: Option<Kind>,
    /// Its elements, members, scores, fields and values.
    pub strings: usize,
    /// Bytes without compression.
    pub bytes: usize,
}

/// Measures a payload of DUMP or FUNCTION DUMP. Above `most_bytes`, its strings are not counted.
pub fn size(payload: &[u8], most_bytes: usize) -> Size {
    let bytes = payload.len() + walk(payload).inflated() as usize;
    let counted = (bytes <= most_bytes).then(|| count(payload)).flatten();
    Size {
        kind: counted.map(|(kind, _)| kind),
        // Each string takes at least a byte, whatever a damaged count says.
        strings: counted.map_or(0, |(_, strings)| strings.min(bytes)),
        bytes,
    }
}

/// Reads up to the end of the value, or to its damage. Nothing is decompressed.
pub(super) fn walk(payload: &[u8]) -> FileSource<&[u8]> {
    let mut source = FileSource::new(payload);
    if payload.first() == Some(&FUNCTION) {
        while matches!(source.byte(), Ok(FUNCTION)) && source.string(&mut Vec::new()).is_ok() {}
        return source;
    }
    let mut slice = source.byte().and_then(|code| match code {
        codec::VALKEY_HASH => layout::copy(layout::VALKEY_HASH, &mut source),
        code => layout::copy(code, &mut source),
    });
    while let Ok((_, Some(remainder))) = slice {
        slice = remainder.next_slice(&mut source);
    }
    source
}

fn count(mut input: &[u8]) -> Option<(Kind, usize)> {
    let input = &mut input;
    let code = *input.split_off_first()?;
    if matches!(code, codec::HASH_METADATA | codec::HASH_LISTPACK_EX) {
        input.split_off(..size_of::<u64>())?;
    }
    Some(match code {
        codec::LIST => (Kind::List, string::read_length(input)?),
        codec::ARRAY => (Kind::Array, string::read_length(input)?),
        codec::SET => (Kind::Set, string::read_length(input)?),
        codec::ZSET | codec::ZSET_2 => (Kind::ZSet, string::read_length(input)?.saturating_mul(2)),
        codec::HASH | codec::HASH_METADATA | codec::VALKEY_HASH => {
            (Kind::Hash, string::read_length(input)?.saturating_mul(2))
        }
        codec::SET_LISTPACK => (Kind::Set, in_listpack(input)?),
        codec::ZSET_LISTPACK => (Kind::ZSet, in_listpack(input)?),
        codec::HASH_LISTPACK | codec::HASH_LISTPACK_EX => (Kind::Hash, in_listpack(input)?),
        codec::LIST_ZIPLIST => (Kind::List, at_most(input)?),
        codec::SET_INTSET => (Kind::Set, at_most(input)?),
        codec::ZSET_ZIPLIST => (Kind::ZSet, at_most(input)?),
        codec::HASH_ZIPLIST | codec::HASH_ZIPMAP => (Kind::Hash, at_most(input)?),
        codec::LIST_QUICKLIST => {
            let nodes = 0..string::read_length(input)?;
            (Kind::List, nodes.map_while(|_| at_most(input)).sum())
        }
        codec::LIST_QUICKLIST_2 => {
            let nodes = 0..string::read_length(input)?;
            let node = |_| string::read_length(input).and_then(|_| in_listpack(input));
            (Kind::List, nodes.map_while(node).sum())
        }
        _ => return None,
    })
}

/// The elements of the next string. If it is not a listpack, it is one element.
fn in_listpack(input: &mut &[u8]) -> Option<usize> {
    let bytes = string::read(input)?;
    Some(ListpackRef::validate(&bytes).map_or(1, |it| it.len()))
}

/// The most elements that the next string can hold in any packed encoding.
fn at_most(input: &mut &[u8]) -> Option<usize> {
    Some(string::read(input)?.len() / 2)
}
