//! Estimates what it costs to load a collection that is only on disk.
//!
//! Its record tells the number of elements, not their size. So where they are few, the first one stands for all.

use super::{ELEMENT_BYTES, LOADED_MAX_ELEMENTS};
use crate::Result;
use crate::dataset::Dataset;
use crate::dataset::record::{PhysicalDb, Stored, elements_of};
use crate::types::Layout;

/// Reading this many bytes takes as long as reading one small element.
const BYTES_PER_ELEMENT: u64 = 512;

/// A longer node of a list or stream holds a single long element, as a rule.
const LONGEST_NODE_BYTES: u64 = 8 << 10;

impl Dataset {
    /// Whether a command that needs all elements should have them loaded first, without the lock.
    pub(in crate::dataset) fn takes_long(
        &self,
        db: PhysicalDb,
        slot: u16,
        stored: &Stored,
    ) -> Result<bool> {
        self.weighs(db, slot, stored, self.preload_from_elements)
    }

    /// The same by their number alone, which needs no read.
    pub(in crate::dataset) fn has_many(&self, stored: &Stored) -> Result<bool> {
        Ok(!stored.encoding.is_flat() && elements_of(stored.meta()?) >= self.preload_from_elements)
    }

    /// Whether a collection that nobody waits for is too large to be read under the lock.
    pub(in crate::dataset) fn is_loaded_later(
        &self,
        db: PhysicalDb,
        slot: u16,
        stored: &Stored,
    ) -> Result<bool> {
        self.weighs(db, slot, stored, LOADED_MAX_ELEMENTS + 1)
    }

    /// The number of small elements that take as much memory as the collection.
    pub(in crate::dataset) fn size_in_elements(
        &self,
        db: PhysicalDb,
        slot: u16,
        stored: &Stored,
    ) -> Result<u64> {
        let bytes = self.sampled_bytes(db, slot, stored)?;
        Ok(elements_of(stored.meta()?).max(bytes / ELEMENT_BYTES))
    }

    /// Whether reading all of it takes at least as long as reading this many small elements.
    fn weighs(&self, db: PhysicalDb, slot: u16, stored: &Stored, elements: u64) -> Result<bool> {
        Ok(!stored.encoding.is_flat()
            && (elements_of(stored.meta()?) >= elements
                || self.sampled_bytes(db, slot, stored)? / BYTES_PER_ELEMENT >= elements))
    }

    /// The bytes of all elements, if they are like the first. 0 where their number tells enough.
    fn sampled_bytes(&self, db: PhysicalDb, slot: u16, stored: &Stored) -> Result<u64> {
        let has_nodes = match stored.kind.layout() {
            Layout::Members => false,
            Layout::Nodes => true,
            Layout::Pieces | Layout::Blocks => return Ok(0),
        };
        let (place, meta) = stored.elements(db, slot)?;
        let first = self.reader(place, stored).elements_from(0).next();
        let bytes = first
            .transpose()?
            .map_or(0, |(key, value)| (key.len() + value.len()) as u64);
        if has_nodes && bytes <= LONGEST_NODE_BYTES {
            return Ok(0);
        }
        Ok(elements_of(meta).saturating_mul(bytes))
    }
}
