//! The parts that the RDB encodings of all types share. A value is a type byte, followed by data of that type.
//!
//! | type | value |
//! |---|---|
//! | 0 | a string |
//! | 1, 2, 4 | a list, set, hash: number of elements (pairs), then as many strings |
//! | 3, 5 | a sorted set: number of members, then member and score; as text (3), as a double (5) |
//! | 7 | a value of a module: see [`module`] |
//! | 9, 10, 12, 13 | a zipmap, ziplists of a list, sorted set, hash, as one string |
//! | 11 | an intset, as one string |
//! | 14, 18 | a list: number of nodes; each a ziplist (14), or a kind and an element or a listpack (18) |
//! | 16, 17, 20 | listpacks of a hash, sorted set, set |
//! | 15, 19, 21, 26, 27 | a stream: see `stream::rdb` |
//! | 22 | of Valkey, a hash whose fields may expire: number of fields, then field, value, expiry (8 bytes; -1: none) |
//! | 24 | a hash whose fields may expire: the earliest expiry, number of fields, then expiry (offset from the earliest, plus 1; 0: none), field, value |
//! | 25 | a hash whose fields may expire: the earliest expiry, a listpack of field, value, expiry (0: none) in turn |
//! | 33 | a compressed bitmap: its length in bytes, and a Roaring bitmap of 64 bits as one string |
//! | 34, 35 | a set whose members may expire: like 25 and 24, without values |
//!
//! TinyKV writes 0, 2, 4, 5, 7, 11, 16, 17, 18, 19, which every server from 7.0 on reads: a set that is a listpack here goes out member by
//! member. A hash with fields that expire goes out as 24 or as 22, such a set as 35, and a stream with newer state as 26 or 27: see
//! [`Dialect`].

mod lzf;
pub mod module;
pub(crate) mod old;
mod sink;
pub mod string;

use std::collections::BTreeSet;

use smallvec::SmallVec;

pub(crate) use self::sink::Buffered;
pub use self::sink::Sink;
use super::item::Item;
use super::listpack::{self, ListpackRef};

pub(crate) const STRING: u8 = 0;
pub(crate) const LIST: u8 = 1;
pub(crate) const SET: u8 = 2;
pub(crate) const ZSET: u8 = 3;
pub(crate) const HASH: u8 = 4;
pub(crate) const ZSET_2: u8 = 5;
pub(crate) const MODULE: u8 = 7;
pub(crate) const HASH_ZIPMAP: u8 = 9;
pub(crate) const LIST_ZIPLIST: u8 = 10;
pub(crate) const SET_INTSET: u8 = 11;
pub(crate) const ZSET_ZIPLIST: u8 = 12;
pub(crate) const HASH_ZIPLIST: u8 = 13;
pub(crate) const LIST_QUICKLIST: u8 = 14;
pub(crate) const HASH_LISTPACK: u8 = 16;
pub(crate) const ZSET_LISTPACK: u8 = 17;
pub(crate) const LIST_QUICKLIST_2: u8 = 18;
pub(crate) const SET_LISTPACK: u8 = 20;
/// Of Valkey 9 only.
pub(crate) const VALKEY_HASH: u8 = 22;
pub(crate) const HASH_METADATA: u8 = 24;
pub(crate) const HASH_LISTPACK_EX: u8 = 25;
/// The type of an array.
pub const ARRAY: u8 = 28;
pub(crate) const BITMAP: u8 = 33;
pub(crate) const SET_LISTPACK_EX: u8 = 34;
pub(crate) const SET_METADATA: u8 = 35;

/// Up to this many elements are compared one by one.
const FEW: usize = 16;

/// The version that every server from 7.0 on reads.
pub const COMMON: u16 = 10;
/// The version of 7.4.
const WITH_EXPIRING_FIELDS: u16 = 12;
/// The first version with compressed bitmaps. Some builds of Redis 8.10 use their number for another type.
pub(crate) const WITH_BITMAPS: u16 = 16;
/// The version of Redis 8.12.
pub(crate) const WITH_EXPIRING_MEMBERS: u16 = 17;
/// The version of Valkey 9. Older releases write version 11.
pub(crate) const VALKEY_VERSION: u16 = 80;

/// A field, its value, and when it expires in milliseconds of Unix time; `None`: never.
pub type ExpiringField = (Vec<u8>, Vec<u8>, Option<u64>);

/// A set's member, and when it expires.
pub type ExpiringMember = (Vec<u8>, Option<u64>);

/// Whose format is written where Redis and Valkey differ. Neither reads the other's hashes with fields that expire. Valkey's streams
/// have no producers and no released entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// Redis 7.4 and later.
    #[default]
    Redis,
    /// Valkey 9.0 and later.
    Valkey,
}

impl Dialect {
    /// The version of a file or payload with such a hash.
    pub(crate) fn version_with_expiring_fields(self) -> u16 {
        match self {
            Self::Redis => WITH_EXPIRING_FIELDS,
            Self::Valkey => VALKEY_VERSION,
        }
    }
}

/// Appends an element as a string.
pub(super) fn write_item(out: &mut dyn Sink, item: Item<'_>) {
    string::write(out, item.bytes(&mut itoa::Buffer::new()));
}

/// Appends an element's expiry, relative to the earliest one of its collection.
pub(super) fn write_expiry(out: &mut dyn Sink, expire_at_ms: Option<u64>, earliest_ms: u64) {
    let beyond = expire_at_ms.map_or(0, |at_ms| at_ms - earliest_ms + 1);
    string::write_length(out, beyond as usize);
}

/// Reads the earliest expiry, a count, and elements that each follow their expiry.
pub(super) fn expiring<E>(
    input: &mut &[u8],
    read: fn(&mut &[u8]) -> Option<E>,
) -> Option<Vec<(E, Option<u64>)>> {
    let earliest_ms = u64::from_le_bytes(*input.split_off(..8)?.first_chunk()?);
    let count = string::read_length(input)?;
    if count > input.len() {
        return None;
    }
    let element = |_| {
        let expire_at_ms = match string::read_length(input)? as u64 {
            0 => None,
            beyond => Some(earliest_ms.checked_add(beyond - 1)?),
        };
        Some((read(input)?, expire_at_ms))
    };
    (0..count).map(element).collect()
}

/// Reads the earliest expiry, and a listpack of elements that each precede their expiry.
pub(super) fn expiring_flat<E>(
    input: &mut &[u8],
    read: fn(&mut listpack::Iter<'_>) -> Option<E>,
) -> Option<Vec<(E, Option<u64>)>> {
    input.split_off(..8)?;
    let bytes = string::read(input)?;
    let (mut items, mut elements) = (ListpackRef::validate(&bytes)?.iter(), Vec::new());
    while items.clone().next().is_some() {
        let (element, expire_at_ms) =
            (read(&mut items)?, u64::try_from(items.next()?.int()?).ok()?);
        elements.push((element, Some(expire_at_ms).filter(|&at_ms| at_ms > 0)));
    }
    Some(elements)
}

/// True if no element is there twice.
pub(super) fn are_different<'v>(elements: impl ExactSizeIterator<Item = &'v Vec<u8>>) -> bool {
    let count = elements.len();
    if count <= FEW {
        // Most collections are small: no set is made for them.
        let elements: SmallVec<&Vec<u8>, FEW> = elements.collect();
        let mut rest = elements.as_slice();
        while let Some((first, others)) = rest.split_first() {
            if others.contains(first) {
                return false;
            }
            rest = others;
        }
        return true;
    }
    let different: BTreeSet<&Vec<u8>> = elements.collect();
    different.len() == count
}

/// Reads an element count, and then `each` strings per element.
pub(super) fn strings(input: &mut &[u8], each: usize) -> Option<Vec<Vec<u8>>> {
    let count = string::read_length(input)?.checked_mul(each)?;
    // Each string takes at least a byte, so a count that the input cannot hold allocates nothing.
    if count > input.len() {
        return None;
    }
    (0..count).map(|_| string::read(input)).collect()
}

/// The elements of a listpack that is encoded as one string.
pub(super) fn listpack(input: &mut &[u8]) -> Option<Vec<Vec<u8>>> {
    let bytes = string::read(input)?;
    let listpack = ListpackRef::validate(&bytes)?;
    Some(listpack.iter().map(Item::to_vec).collect())
}

/// Groups consecutive elements into pairs; `None` if their number is odd.
pub(super) fn pairs(elements: Vec<Vec<u8>>) -> Option<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut elements = elements.into_iter();
    let mut pairs = Vec::with_capacity(elements.len() / 2);
    while let Some(first) = elements.next() {
        pairs.push((first, elements.next()?));
    }
    Some(pairs)
}
