//! A large collection that is only on disk, as it is at one moment: to be read without the lock, while commands go on.

use std::sync::Arc;

use super::Dataset;
use super::copies::Snapshot;
use super::layers::Layers;
use super::part::ElementReader;
use super::record::{ElementPlace, PhysicalDb, Stored};
use crate::Result;
use crate::types::KeyHasher;

/// See the module's page.
pub(super) struct CollectionSnapshot {
    pub(super) key: Box<[u8]>,
    pub(super) stored: Stored,
    pub(super) place: ElementPlace,
    elements: Arc<Snapshot>,
    hasher: KeyHasher,
}

impl CollectionSnapshot {
    pub(super) fn reader(&self) -> ElementReader<'_> {
        ElementReader {
            layers: Layers::only(&*self.elements),
            hasher: &self.hasher,
            place: self.elements.place(),
        }
    }
}

impl Dataset {
    /// Of the collection at a key whose newest record this is.
    pub(super) fn collection_snapshot(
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
