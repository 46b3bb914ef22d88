//! Large strings that are on their way through the log, part by part.
//!
//! An upload is an incarnation without a key. Its chunks are ordinary records, which no reader finds. The command that completes it writes
//! only the key's own record. An upload whose sender is gone is cleaned up like a deleted collection.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};
use storage::ids::ALL_DB_COUNT;

use crate::dataset::Dataset;
use crate::dataset::format::record::{ElementPlace, Incarnation, PhysicalDb};

/// An upload that gets no part for this long is given up. All members must agree on it.
const ABANDONED_MS: u64 = 60_000;

#[derive(Clone, Copy)]
pub(crate) struct PendingUpload {
    pub(crate) place: ElementPlace,
    pub(crate) len: u64,
    pub(crate) last_part_ms: u64,
}

/// The uploads under way, by the random id that each sender chose.
pub(crate) type Uploads = BTreeMap<u64, PendingUpload>;

/// Encodes the uploads as a system record. `None` if there are no uploads.
pub(crate) fn encode(uploads: &Uploads) -> Option<Bytes> {
    let mut bytes = Vec::new();
    for (&id, upload) in uploads {
        bytes.put_u64(id);
        bytes.put_u16(upload.place.slot);
        bytes.put_u8(upload.place.db.0);
        bytes.put_u64(upload.place.incarnation.0);
        bytes.put_u64(upload.len);
        bytes.put_u64(upload.last_part_ms);
    }
    (!bytes.is_empty()).then(|| bytes.into())
}

pub(crate) fn decode(mut bytes: &[u8]) -> Option<Uploads> {
    let mut uploads = Uploads::new();
    while !bytes.is_empty() {
        let id = bytes.try_get_u64().ok()?;
        let place = ElementPlace {
            slot: bytes.try_get_u16().ok()?,
            db: PhysicalDb(bytes.try_get_u8().ok().filter(|db| *db < ALL_DB_COUNT)?),
            incarnation: Incarnation(bytes.try_get_u64().ok()?),
        };
        let (len, last_part_ms) = (bytes.try_get_u64().ok()?, bytes.try_get_u64().ok()?);
        uploads.insert(
            id,
            PendingUpload {
                place,
                len,
                last_part_ms,
            },
        );
    }
    Some(uploads)
}

impl Dataset {
    /// Discards the abandoned uploads. It runs before each entry, and uses that entry's time.
    #[cold]
    pub(crate) fn discard_abandoned_uploads(&mut self) {
        let mut uploads = std::mem::take(&mut self.uploads);
        uploads.retain(|_, upload| {
            let is_alive = self.now_ms() < upload.last_part_ms + ABANDONED_MS;
            if !is_alive {
                self.database_mut(upload.place.db)
                    .mark_elements_for_cleanup(upload.place);
            }
            is_alive
        });
        self.uploads = uploads;
    }
}
