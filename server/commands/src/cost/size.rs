//! How large a value is, in terms that are the same in memory and on disk.

use storage::dataset::{Object, View};
use storage::types::{Item, Kind};

/// Bytes of a string that count as one element, as in [`Object::large_len`].
const STRING_ELEMENT_BYTES: u64 = 128;

/// The first elements of a collection, which tell how long its elements are.
const SAMPLED: usize = 16;

/// The number of elements. Those of a large collection need not be at hand.
pub(super) fn len(object: &Object<'_>) -> u64 {
    let flat = || match object.kind() {
        Kind::List => Some(object.list()?.len()),
        Kind::Set => Some(object.set()?.len()),
        Kind::Hash => Some(object.hash()?.len()),
        Kind::ZSet => Some(object.zset()?.len()),
        Kind::String => Some(object.string_ref()?.len() / STRING_ELEMENT_BYTES as usize),
        Kind::Stream => None,
    };
    object.large_len().or_else(flat).unwrap_or(0) as u64
}

/// The same of a key; 0 if it does not exist.
pub(super) fn len_at(view: &View<'_>, key: &[u8]) -> storage::Result<u64> {
    Ok(view.head(key)?.as_ref().map_or(0, len))
}

/// The length of the string at a key, rounded if it is in pieces; 0 if there is none.
pub(super) fn string_bytes(view: &View<'_>, key: &[u8]) -> storage::Result<u64> {
    let string = view.head(key)?.filter(|it| it.kind() == Kind::String);
    Ok(string.map_or(0, |string| match string.large_len() {
        Some(len) => len as u64 * STRING_ELEMENT_BYTES,
        None => string.string_ref().map_or(0, |flat| flat.len() as u64),
    }))
}

/// The mean bytes of the first elements of a whole list, set or sorted set. All replicas meet the same ones first.
pub(super) fn element_bytes(object: &Object<'_>) -> u64 {
    fn mean<'a>(items: impl Iterator<Item = Item<'a>>) -> usize {
        let lens = items.take(SAMPLED).map(Item::len);
        let (count, bytes) = lens.fold((0, 0), |(count, bytes), len| (count + 1, bytes + len));
        bytes / count.max(1)
    }
    let bytes = match object.kind() {
        Kind::List => object.list().map(|list| mean(list.iter())),
        Kind::Set => object.set().map(|set| mean(set.iter())),
        Kind::ZSet => object.zset().map(|set| mean(set.iter().map(|it| it.0))),
        Kind::String => Some(STRING_ELEMENT_BYTES as usize),
        Kind::Hash | Kind::Stream => None,
    };
    bytes.unwrap_or(0) as u64
}

/// The steps for finding an element at a key, if the collection there is flat and so has no index. Whether it is flat is replicated.
pub(super) fn flat_search(view: &View<'_>, key: &[u8]) -> storage::Result<u64> {
    let flat = view.head(key)?.filter(|it| it.large_len().is_none());
    Ok(flat.map_or(0, |flat| match flat.kind() {
        // Scores are parsed on the way.
        Kind::ZSet => 2 * len(&flat),
        // Half of it is gone through, on average.
        Kind::Hash | Kind::Set => len(&flat) / 2,
        // Most commands work at an end.
        Kind::List => len(&flat) / 16,
        Kind::String | Kind::Stream => 0,
    }))
}
