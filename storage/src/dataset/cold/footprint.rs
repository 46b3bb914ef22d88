//! Estimates the memory that a large collection takes once it is loaded.
//!
//! The estimate follows from the size in the collection's own record. Without one, the elements are read, with the same result. So it is the
//! same on all replicas. Entries use it to refuse commands, so changing the formula needs a new level.

use super::part::{ELEMENT_BYTES, ElementReader};
use crate::Result;
use crate::dataset::format::record::{Stored, elements_of};
use crate::dataset::memory::collection::LargeValue;
use crate::types::stream::StreamShape;
use crate::types::{Kind, Layout, Size};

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

impl Stored {
    fn element_count(&self) -> u64 {
        self.meta().map_or(0, elements_of)
    }

    /// A large collection's memory, if its record has its size.
    pub(crate) fn footprint(&self) -> Option<u64> {
        Some(self.size()?.bytes + self.element_count() * of_member(self.kind))
    }

    /// Like [`Self::footprint`], but takes elements of unknown length for short ones. No result of a command may depend on it.
    pub(crate) fn guessed_footprint(&self) -> u64 {
        self.footprint()
            .unwrap_or_else(|| self.element_count().saturating_mul(ELEMENT_BYTES))
    }
}

/// About the memory that a cold collection takes once it is loaded, for MEMORY USAGE.
pub(crate) fn likely(reader: &ElementReader<'_>, stored: &Stored) -> Result<u64> {
    Ok(match stored.kind {
        // They count stretches of bytes as their elements.
        Kind::String | Kind::Json | Kind::Bloom => stored.guessed_footprint(),
        kind => of(reader, stored, u64::MAX)? - stored.element_count() * of_member(kind) / 2,
    })
}

/// About the bytes of a collection's records on disk, with their keys.
pub(crate) fn on_disk(kind: Kind, elements: u64, size: Size) -> u64 {
    match kind {
        // Each member has a second record, in the order of scores.
        Kind::ZSet => 2 * size.bytes + 32 * elements,
        Kind::List => size.bytes + 22 * size.nodes,
        Kind::Stream => size.bytes + 31 * size.nodes,
        _ => size.bytes + 18 * elements,
    }
}

/// Estimates a cold collection's memory. Keeps no record, and stops reading above `most_bytes`.
pub(crate) fn of(reader: &ElementReader<'_>, stored: &Stored, most_bytes: u64) -> Result<u64> {
    if let Some(bytes) = stored.footprint() {
        return Ok(bytes);
    }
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
