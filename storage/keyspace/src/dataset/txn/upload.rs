//! Adds to an upload, and gives it to a key: see [`crate::dataset::checkpoint::uploads`].

use storage::Result;

use super::transfer::{Outline, TransferDestination};
use super::{Expiry, Txn};
use crate::dataset::checkpoint::uploads::PendingUpload;
use crate::dataset::format::record::ElementPlace;
use crate::types::{CHUNK_BYTES, ChunkedString, Encoding, Kind};

impl Txn<'_> {
    /// The upload, if it has exactly `len` bytes and belongs to the selected database. A flush or SWAPDB loses it.
    fn upload_of_len(&self, id: u64, len: u64) -> Option<PendingUpload> {
        let upload = self.dataset.uploads.get(&id).copied();
        upload.filter(|upload| upload.place.db == self.physical && upload.len == len)
    }

    /// Adds a part to an upload for `key`; offset 0 begins it. All parts but the last must end with a whole chunk. Returns false if the
    /// upload is lost, or does not end at `offset`.
    pub fn add_to_upload(&mut self, id: u64, key: &[u8], offset: u64, part: &[u8]) -> bool {
        let place = match self.upload_of_len(id, offset) {
            Some(upload) if offset.is_multiple_of(CHUNK_BYTES as u64) => upload.place,
            None if offset == 0 && !self.dataset.uploads.contains_key(&id) => ElementPlace {
                slot: self.position(key).slot,
                db: self.physical,
                incarnation: self.incarnations.next(),
            },
            _ => return false,
        };
        self.put_elements(place, |edit| {
            ChunkedString::put_records(offset as usize, part, edit)
        });
        let upload = PendingUpload {
            place,
            len: offset + part.len() as u64,
            last_part_ms: self.now_ms,
        };
        self.dataset.uploads.insert(id, upload);
        true
    }

    /// Until [`Self::end_upload`], this upload replaces the empty value of one [`Self::set_string`]. False if it is lost, or has another
    /// length.
    pub fn use_upload(&mut self, id: u64, len: u64) -> bool {
        self.upload = self
            .upload_of_len(id, len)
            .and_then(|_| self.dataset.uploads.remove(&id));
        self.upload.is_some()
    }

    /// Discards the upload unless a key has taken it.
    pub fn end_upload(&mut self) {
        if let Some(PendingUpload { place, .. }) = self.upload.take() {
            self.dataset
                .database_mut(place.db)
                .mark_elements_for_cleanup(place);
        }
    }

    #[cold]
    pub(super) fn store_upload(
        &mut self,
        key: &[u8],
        upload: PendingUpload,
        expiry: Expiry,
    ) -> Result<()> {
        // An empty string replaces the old value, and updates counts, expiry and watchers. After that, only the key's record changes.
        self.set_raw(key, b"", expiry)?;
        self.write_back_now();
        let (db, at) = (self.physical, self.position(key));
        let empty = self.dataset.database_mut(db).take(at, key);
        let outline = Outline {
            size: None,
            kind: Kind::String,
            encoding: Encoding::Chunks,
            expire_at_ms: empty.and_then(|entry| entry.expire_at_ms()),
            place: upload.place,
            meta: ChunkedString::meta_of_len(upload.len as usize),
        };
        self.write_cold(TransferDestination { db, at, key }, &outline);
        Ok(())
    }
}
