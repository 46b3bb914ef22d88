//! How large a value is, in terms that are the same in memory and on disk, and what an element of each type costs.

use storage::dataset::{Object, View};
use storage::types::Kind;

/// Bytes of a string that count as one element, as in [`Object::large_len`].
const STRING_ELEMENT_BYTES: u64 = 128;

/// The number of elements at a key; 0 if it does not exist.
pub(super) fn len_at(view: &View<'_>, key: &[u8]) -> storage::Result<u64> {
    Ok(view.head(key)?.as_ref().map_or(0, Object::element_count))
}

/// The length of the string at a key, rounded if it is in pieces; 0 if there is none.
pub(crate) fn string_bytes(view: &View<'_>, key: &[u8]) -> storage::Result<u64> {
    let string = view.head(key)?.filter(|it| it.kind() == Kind::String);
    Ok(string.map_or(0, |string| match string.large_len() {
        Some(len) => len as u64 * STRING_ELEMENT_BYTES,
        None => string.string_ref().map_or(0, |flat| flat.len() as u64),
    }))
}

/// The steps for storing one element, besides its bytes.
pub(super) fn steps_to_store(kind: Kind) -> u64 {
    match kind {
        Kind::String => 0,
        // Many elements share a record.
        Kind::List => 20,
        Kind::Json => 100,
        Kind::Set | Kind::ZSet | Kind::Hash | Kind::Stream | Kind::Bloom => 100,
    }
}

/// The steps for copying one element.
pub(super) fn steps_to_copy(kind: Kind) -> u64 {
    match kind {
        // Its elements are stretches of bytes, which are copied as they are.
        Kind::String => 1,
        // The same, but they are printed for DUMP.
        Kind::Json => 60,
        Kind::List | Kind::Set | Kind::ZSet | Kind::Hash | Kind::Stream | Kind::Bloom => 40,
    }
}

/// The steps for finding an element at a key, if the collection there is flat and so has no index. Whether it is flat is replicated.
pub(super) fn flat_search(view: &View<'_>, key: &[u8]) -> storage::Result<u64> {
    let flat = view.head(key)?.filter(|it| it.large_len().is_none());
    Ok(flat.map_or(0, |flat| match flat.kind() {
        // Scores are parsed on the way.
        Kind::ZSet => 2 * flat.element_count(),
        // Half of it is gone through, on average.
        Kind::Hash | Kind::Set => flat.element_count() / 2,
        // Most commands work at an end.
        Kind::List => flat.element_count() / 16,
        Kind::String | Kind::Stream | Kind::Json | Kind::Bloom => 0,
    }))
}
