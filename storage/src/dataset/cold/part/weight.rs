//! Decides whether a cold collection may be read under the lock.
//!
//! Its record tells that. If the record lacks the size, a collection with few elements is read until it exceeds a byte limit.

use bytes::Bytes;

use crate::Result;
use crate::dataset::Dataset;
use crate::dataset::format::record::{PhysicalDb, Stored, elements_of};
use crate::dataset::memory::collection::LargeValue;
use crate::types::Layout;

/// Reading this many bytes takes as long as reading one small element.
const BYTES_PER_ELEMENT: u64 = 512;

/// The key and the value of each record of a collection.
type CollectionRecords = Vec<(Bytes, Bytes)>;

impl Dataset {
    /// Whether a command that needs all elements should have them loaded first, without the lock.
    pub(crate) fn takes_long(&self, db: PhysicalDb, slot: u16, stored: &Stored) -> Result<bool> {
        let elements = self.work.preload_from_elements;
        Ok(match stored.size() {
            Some(size) => {
                self.has_many(stored)? || size.bytes >= elements.saturating_mul(BYTES_PER_ELEMENT)
            }
            None => {
                !stored.encoding.is_flat()
                    && self.short_records(db, slot, stored, elements)?.is_none()
            }
        })
    }

    /// Whether the number of elements alone makes the load [take long](Self::takes_long). This needs no disk read.
    pub(crate) fn has_many(&self, stored: &Stored) -> Result<bool> {
        Ok(!stored.encoding.is_flat()
            && elements_of(stored.meta()?) >= self.work.preload_from_elements)
    }

    /// Reads a large collection. `None` if that takes at least as long as reading `elements` small elements.
    pub(crate) fn read_if_short(
        &self,
        db: PhysicalDb,
        slot: u16,
        stored: &Stored,
        elements: u64,
    ) -> Result<Option<LargeValue>> {
        let Some(records) = self.short_records(db, slot, stored, elements)? else {
            return Ok(None);
        };
        let mut records = records.into_iter().map(Ok);
        LargeValue::load(stored.kind, stored.meta()?, &mut records).map(Some)
    }

    /// All records of a large collection. `None` if reading them takes at least as long as reading `elements` small elements.
    fn short_records(
        &self,
        db: PhysicalDb,
        slot: u16,
        stored: &Stored,
        elements: u64,
    ) -> Result<Option<CollectionRecords>> {
        let (place, meta) = stored.elements(db, slot)?;
        if elements_of(meta) >= elements {
            return Ok(None);
        }
        let most_bytes = match stored.kind.layout() {
            Layout::Members | Layout::Nodes => elements.saturating_mul(BYTES_PER_ELEMENT),
            // Their elements have a fixed size.
            Layout::Chunks | Layout::Blocks => u64::MAX,
        };
        let most_bytes = match stored.size() {
            Some(size) if size.bytes >= most_bytes => return Ok(None),
            Some(_) => u64::MAX,
            None => most_bytes,
        };
        let (mut records, mut bytes) = (CollectionRecords::new(), 0);
        for record in self.reader(place, stored).elements_from(0) {
            let (key, value) = record?;
            bytes += (key.len() + value.len()) as u64;
            if bytes >= most_bytes {
                return Ok(None);
            }
            records.push((key, value));
        }
        Ok(Some(records))
    }
}
