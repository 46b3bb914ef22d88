//! The size of a value, measured the same way in memory and on disk, and the cost of an element of each type.

use keyspace::dataset::{Object, View};
use keyspace::types::Kind;

/// Bytes of a string that count as one element, as in [`Object::large_len`].
const STRING_ELEMENT_BYTES: u64 = 128;

/// The number of elements at a key; 0 if it does not exist.
pub(super) fn len_at(view: &View<'_>, key: &[u8]) -> storage::Result<u64> {
    Ok(view.head(key)?.as_ref().map_or(0, Object::element_count))
}

/// The length of the string at a key, rounded if it is stored in chunks; 0 if there is no string.
pub(crate) fn string_bytes(view: &View<'_>, key: &[u8]) -> storage::Result<u64> {
    let string = view.head(key)?.filter(|it| it.kind() == Kind::String);
    Ok(string.map_or(0, |string| match string.large_len() {
        Some(len) => len as u64 * STRING_ELEMENT_BYTES,
        None => string.string_ref().map_or(0, |flat| flat.len() as u64),
    }))
}

/// The fuel for storing one element, besides its bytes.
pub(super) fn fuel_to_store(kind: Kind) -> u64 {
    match kind {
        Kind::String => 0,
        // Many elements share a record.
        Kind::List => 20,
        Kind::Json => 100,
        Kind::Suggestions => 200,
        _ => 100,
    }
}

/// The fuel for copying one element.
pub(super) fn fuel_to_copy(kind: Kind) -> u64 {
    match kind {
        // Its elements are stretches of bytes, which are copied as they are.
        Kind::String => 1,
        // Its elements are stretches of bytes too, but DUMP prints them.
        Kind::Json => 60,
        // DUMP sorts them.
        Kind::Suggestions => 80,
        // DUMP encodes each of the samples or values in such a stretch of bytes.
        _ if kind.is_paged() => 400,
        _ => 40,
    }
}

/// The fuel for finding an element in a flat collection, which has no index. All replicas agree on whether a collection is flat.
pub(super) fn flat_search(view: &View<'_>, key: &[u8]) -> storage::Result<u64> {
    let flat = view.head(key)?.filter(|it| it.large_len().is_none());
    Ok(flat.map_or(0, |flat| match flat.kind() {
        // Scores are parsed on the way.
        Kind::ZSet => 2 * flat.element_count(),
        // On average, half of the elements are visited.
        Kind::Hash | Kind::Set => flat.element_count() / 2,
        // Most commands work at an end.
        Kind::List => flat.element_count() / 16,
        _ => 0,
    }))
}
