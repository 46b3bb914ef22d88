//! Estimates the memory that a large collection takes once it is loaded. That bounds every load before it begins.
//!
//! The estimate follows from the size in the collection's own record. Without one, the elements are read, with the same result. So it is the
//! same on all replicas. Entries use it to refuse commands, so changing the formula needs a new level.

use storage::Result;

use super::part::{ELEMENT_BYTES, ElementReader};
use crate::dataset::Dataset;
use crate::dataset::format::record::{PhysicalDb, Stored, elements_of};
use crate::dataset::memory::collection::LargeValue;
use crate::types::listpack::ListpackRef;
use crate::types::paged::PAGE_OVERHEAD_BYTES;
use crate::types::stream::StreamShape;
use crate::types::{Kind, Layout, Size};

/// The key of an element's record begins with a hash.
const HASH_BYTES: usize = 4;
/// Reading this many bytes takes as long as reading one small element.
const BYTES_PER_ELEMENT: u64 = 512;
/// MEMORY USAGE reads this much of a collection whose record lacks its size.
const SAMPLE_BYTES: u64 = 256 << 10;

/// The bytes that a member counts besides those of its record. A short member takes about half of that.
fn of_member(kind: Kind) -> u64 {
    match kind.layout() {
        // A sorted set's member is in a table and in a tree.
        Layout::Members if kind == Kind::ZSet => 76,
        // A suggestion also has its folded form.
        Layout::Members if kind == Kind::Suggestions => 176,
        Layout::Members => 36,
        Layout::Nodes | Layout::Chunks | Layout::Blocks | Layout::Pages => 0,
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

impl Dataset {
    /// Whether a command that needs all elements should have them loaded first, without the lock.
    pub(crate) fn takes_long(&self, db: PhysicalDb, slot: u16, stored: &Stored) -> Result<bool> {
        self.takes_as_long_as(self.work.preload_from_elements, (db, slot), stored)
    }

    /// Whether the number of elements alone makes the load [take long](Self::takes_long). This needs no disk read.
    pub(crate) fn has_many(&self, stored: &Stored) -> Result<bool> {
        Ok(!stored.encoding.is_flat()
            && elements_of(stored.meta()?) >= self.work.preload_from_elements)
    }

    /// Whether loading a value takes at least as long as reading this number of small `elements`.
    pub(super) fn takes_as_long_as(
        &self,
        elements: u64,
        (db, slot): (PhysicalDb, u16),
        stored: &Stored,
    ) -> Result<bool> {
        if stored.encoding.is_flat() {
            return Ok(false);
        }
        let (place, meta) = stored.elements(db, slot)?;
        Ok(elements_of(meta) >= elements
            || exceeds(
                &self.reader(place, stored),
                stored,
                elements.saturating_mul(BYTES_PER_ELEMENT),
            )?)
    }
}

/// Whether the number of its elements tells a value's size, because they are stretches of bytes.
pub(super) fn counts_bytes(kind: Kind) -> bool {
    matches!(kind, Kind::String | Kind::Json | Kind::Bloom)
}

/// Whether a cold collection may take more than `most_bytes`.
pub(super) fn exceeds(
    reader: &ElementReader<'_>,
    stored: &Stored,
    most_bytes: u64,
) -> Result<bool> {
    Ok(match counts_bytes(stored.kind) {
        true => stored.guessed_footprint() > most_bytes,
        false => most_bytes < u64::MAX && of(reader, stored, most_bytes)? > most_bytes,
    })
}

/// About the memory that a cold collection takes once it is loaded, for MEMORY USAGE.
pub(crate) fn likely(reader: &ElementReader<'_>, stored: &Stored) -> Result<u64> {
    let (kind, count) = (stored.kind, stored.element_count());
    if counts_bytes(kind) {
        return Ok(stored.guessed_footprint());
    }
    let bytes = match stored.size() {
        Some(size) => size.bytes,
        None => sampled(reader, kind, count)?,
    };
    Ok(bytes + count * of_member(kind) / 2)
}

/// Estimates the bytes of `count` elements from the first ones.
fn sampled(reader: &ElementReader<'_>, kind: Kind, count: u64) -> Result<u64> {
    let (mut bytes, mut elements) = (0, 0);
    for record in reader.elements_from(0) {
        let (key, value) = record?;
        bytes += of_record(kind, &key, &value);
        elements += match kind {
            Kind::List => ListpackRef::new(&value).len(),
            Kind::Stream => StreamShape::entries_in(&key, &value),
            _ => 1,
        } as u64;
        if bytes >= SAMPLE_BYTES {
            return Ok(bytes.saturating_mul(count) / elements.max(1));
        }
    }
    Ok(bytes)
}

/// The bytes that an element's record counts for.
fn of_record(kind: Kind, key: &[u8], value: &[u8]) -> u64 {
    (match kind.layout() {
        Layout::Members => key.len().saturating_sub(HASH_BYTES) + value.len(),
        _ if kind == Kind::Stream => StreamShape::memory_bytes_of(key, value),
        _ => value.len(),
    }) as u64
}

/// About the bytes of a collection's records on disk, with their keys.
pub(crate) fn on_disk(kind: Kind, elements: u64, size: Size) -> u64 {
    match kind {
        // Each member has a second record, in the order of scores.
        Kind::ZSet => 2 * size.bytes + 32 * elements,
        Kind::List => size.bytes + 22 * size.nodes,
        Kind::Stream => size.bytes + 31 * size.nodes,
        _ if kind.is_paged() => size
            .bytes
            .saturating_sub((PAGE_OVERHEAD_BYTES as u64 - 22) * size.nodes),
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
        bytes += of_record(kind, &key, &value);
    }
    Ok(bytes)
}

/// An upper bound of the estimate, for a collection in memory. Reads nothing from the disk.
pub(crate) fn at_most(value: &LargeValue) -> u64 {
    value.content_bytes() as u64 + value.len() as u64 * of_member(value.kind())
}
