//! Estimates the memory that a large collection takes once it is loaded.
//!
//! The estimate follows from the records alone, so it is the same on all replicas. Entries use it to refuse commands, so changing the
//! formula needs a new level.

use super::part::ElementReader;
use crate::Result;
use crate::dataset::format::record::{Stored, elements_of};
use crate::dataset::memory::collection::LargeValue;
use crate::types::stream::StreamShape;
use crate::types::{Kind, Layout};

/// The key of an element's record begins with a hash.
const HASH_BYTES: usize = 4;

/// The bytes that a member counts besides those of its record. A short member takes about half of that.
fn of_member(kind: Kind) -> u64 {
    match kind.layout() {
        // A sorted set's member is in a table and in a tree.
        Layout::Members if kind == Kind::ZSet => 76,
        Layout::Members => 36,
        Layout::Nodes | Layout::Chunks | Layout::Blocks => 0,
    }
}

/// Estimates a cold collection's memory. Keeps no record, and stops reading above `most_bytes`.
pub(crate) fn of(reader: &ElementReader<'_>, stored: &Stored, most_bytes: u64) -> Result<u64> {
    let kind = stored.kind;
    let mut bytes = elements_of(stored.meta()?).saturating_mul(of_member(kind));
    let mut records = reader.elements_from(0);
    while bytes <= most_bytes
        && let Some((key, value)) = records.next().transpose()?
    {
        bytes += match kind.layout() {
            Layout::Members => key.len().saturating_sub(HASH_BYTES) + value.len(),
            _ if kind == Kind::Stream => StreamShape::memory_bytes_of(&key, &value),
            _ => value.len(),
        } as u64;
    }
    Ok(bytes)
}

/// An upper bound of the estimate, for a collection in memory. Reads nothing from the disk.
pub(crate) fn at_most(value: &LargeValue) -> u64 {
    value.content_bytes() as u64 + value.len() as u64 * of_member(value.kind())
}
