//! A snapshot of a large cold collection. It is read without the lock, while commands go on.

use std::sync::Arc;

use storage::Result;

use super::layers::Layers;
use super::part::ElementReader;
use crate::dataset::Dataset;
use crate::dataset::checkpoint::copies::CopySnapshot;
use crate::dataset::format::record::{ElementPlace, PhysicalDb, Stored};
use crate::types::KeyHasher;

/// A cold collection's key, record and elements at one moment.
pub(crate) struct CollectionSnapshot {
    pub(crate) key: Box<[u8]>,
    pub(crate) stored: Stored,
    pub(crate) place: ElementPlace,
    elements: Arc<CopySnapshot>,
    hasher: KeyHasher,
}

impl CollectionSnapshot {
    pub(crate) fn reader(&self) -> ElementReader<'_> {
        ElementReader {
            layers: Layers::only(&*self.elements),
            hasher: &self.hasher,
            place: self.elements.place(),
        }
    }
}

impl Dataset {
    /// Takes a snapshot of the collection at `key`, whose newest record is `stored`.
    pub(crate) fn collection_snapshot(
        &self,
        db: PhysicalDb,
        slot: u16,
        key: &[u8],
        stored: Stored,
    ) -> Result<CollectionSnapshot> {
        let (place, _) = stored.elements(db, slot)?;
        Ok(CollectionSnapshot {
            key: key.into(),
            elements: self.snapshot_elements(place),
            stored,
            place,
            hasher: self.hasher.clone(),
        })
    }
}
