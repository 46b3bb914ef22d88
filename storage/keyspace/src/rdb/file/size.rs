//! Measures how large the value of a payload is, before it is decoded.

use storage::level::{FIRST, Level, REDIS_8_10, REDIS_8_12};

use super::source::FileSource;
use super::{FUNCTION, FileError, layout};
use crate::rdb::{FOOTER_BYTES, OF_REDIS_8_12, backlen, compact};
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

/// Like [`size_at`], for the encodings that all levels measure alike: those of modules and of FUNCTION DUMP.
pub fn size(payload: &[u8], most_bytes: usize) -> Size {
    size_at(payload, most_bytes, FIRST)
}

/// Measures a payload as all members do at `level`. Above `most_bytes`, its strings are not counted.
pub fn size_at(payload: &[u8], most_bytes: usize, level: Level) -> Size {
    let bytes = payload.len() + walk(payload, level).inflated() as usize;
    let counted = (bytes <= most_bytes)
        .then(|| count(payload, level))
        .flatten();
    Size {
        kind: counted.map(|(kind, _)| kind),
        // Each string takes at least a byte, whatever a damaged count says.
        strings: counted.map_or(0, |(_, strings)| strings.min(bytes)),
        bytes,
    }
}

/// Reads up to the end of the value, or to its damage. Nothing is decompressed.
pub(super) fn walk(payload: &[u8], level: Level) -> FileSource<&[u8]> {
    let mut source = FileSource::new(payload);
    if payload.first() == Some(&FUNCTION) {
        while matches!(source.byte(), Ok(FUNCTION)) && source.string(&mut Vec::new()).is_ok() {}
        return source;
    }
    if level >= REDIS_8_10
        && payload
            .first()
            .is_some_and(|kind| compact::has_names(*kind))
    {
        let _ends_or_is_damaged =
            walk_compact(&mut source, payload.len().saturating_sub(FOOTER_BYTES));
        return source;
    }
    if level < REDIS_8_12 && payload.first().is_some_and(|it| OF_REDIS_8_12.contains(it)) {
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

/// Reads strings up to `end`. Their number is not known, because the names may be compressed.
fn walk_compact(source: &mut FileSource<&[u8]>, end: usize) -> Result<(), FileError> {
    let _kind = source.byte()?;
    if source.number()? as usize == compact::NAMES_LISTED {
        source.number()?;
    }
    let mut string = Vec::new();
    while source.position() < end as u64 {
        string.clear();
        source.string(&mut string)?;
    }
    Ok(())
}

fn count(mut input: &[u8], level: Level) -> Option<(Kind, usize)> {
    let input = &mut input;
    let code = *input.split_off_first()?;
    if level < REDIS_8_12 && OF_REDIS_8_12.contains(&code) {
        return None;
    }
    if matches!(
        code,
        codec::HASH_METADATA
            | codec::HASH_LISTPACK_EX
            | codec::SET_METADATA
            | codec::SET_LISTPACK_EX
    ) {
        input.split_off(..size_of::<u64>())?;
    }
    let in_listpack = |input: &mut &[u8]| in_listpack(input, level);
    Some(match code {
        codec::LIST => (Kind::List, string::read_length(input)?),
        codec::ARRAY => (Kind::Array, string::read_length(input)?),
        codec::SET | codec::SET_METADATA => (Kind::Set, string::read_length(input)?),
        codec::ZSET | codec::ZSET_2 => (Kind::ZSet, string::read_length(input)?.saturating_mul(2)),
        codec::HASH | codec::HASH_METADATA | codec::VALKEY_HASH => {
            (Kind::Hash, string::read_length(input)?.saturating_mul(2))
        }
        codec::SET_LISTPACK | codec::SET_LISTPACK_EX => (Kind::Set, in_listpack(input)?),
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
        _ if level >= REDIS_8_10 && compact::has_names(code) => {
            (Kind::Hash, compact::count_names(input)?.saturating_mul(2))
        }
        _ => return None,
    })
}

/// The elements of the next string. If it is not a listpack, it is one element.
fn in_listpack(input: &mut &[u8], level: Level) -> Option<usize> {
    let bytes = string::read(input)?;
    if let Some(listpack) = ListpackRef::validate(&bytes) {
        return Some(listpack.len());
    }
    let wide = (level >= REDIS_8_10)
        .then(|| backlen::widen(&bytes))
        .flatten();
    Some(wide.map_or(1, |wide| ListpackRef::new(&wide).len()))
}

/// The most elements that the next string can hold in any packed encoding.
fn at_most(input: &mut &[u8]) -> Option<usize> {
    Some(string::read(input)?.len() / 2)
}
