//! A long flat string is *detached* on disk: its key's record says only where it is and how long, and its bytes have a record of their own.
//! So a scan of keys does not read them.
//!
//! Those records are elements of the last slot. In the slot of their key, they would share blocks with keys. Their incarnation is the last
//! one of their database's latest flush, so a new value overwrites the old one, and the next flush hides it. Only checkpoints make and
//! delete them: the write set and the memory have whole strings.

use bytes::Bytes;
use smallvec::SmallVec;
use storage::engine::Reader;
use storage::ids::{LogIndex, SLOT_COUNT};
use storage::{Error, Result};

use super::{
    DETACHED, ElementPlace, INCARNATION_BITS, INCARNATION_STEP, Incarnation, KIND_MASK, ParsedKey,
    RecordKey, Stored, parse_key, put_varint, take_varint,
};
use crate::types::Kind;

/// A string up to this length stays in its key's record. It is read in about the time of a second lookup.
pub(crate) const ATTACHED_MAX_BYTES: usize = 16 << 10;

/// The engine key of the string, from the engine key and the record of its key. `None` if it is not detached.
pub(crate) fn key_of_string(key: &[u8], record: &[u8]) -> Option<Bytes> {
    Some(string_of(key, record)?.0)
}

/// The length of the string that any record has detached, or 0.
pub(crate) fn detached_bytes(key: &[u8], record: &[u8]) -> u64 {
    string_of(key, record).map_or(0, |(_, len)| len)
}

fn string_of(key: &[u8], record: &[u8]) -> Option<(Bytes, u64)> {
    let is_detached = record.first() == Some(&DETACHED) && RecordKey::of_key(key).is_some();
    Stored::decode(&is_detached.then(|| Bytes::copy_from_slice(record))?)
        .ok()?
        .detached_string(key)
}

/// Turns the head of a flat value of `len` bytes into its key's whole record, if the value is to be detached.
pub(crate) fn detach(head: &mut SmallVec<u8, 32>, len: usize, flushed_at: LogIndex) {
    if let [format, flags, ..] = &mut head[..]
        && *flags & KIND_MASK == Kind::String.code()
        && len > ATTACHED_MAX_BYTES
    {
        *format = DETACHED;
        put_varint(
            head,
            (flushed_at.next().get() << INCARNATION_BITS) - INCARNATION_STEP,
        );
        put_varint(head, len as u64);
    }
}

impl Stored {
    /// The engine key and the length of its string, if that is detached. `key` is its own engine key.
    pub(crate) fn detached_string(&self, key: &[u8]) -> Option<(Bytes, u64)> {
        let input = &mut self.is_detached.then_some(&self.payload[..])?;
        let (ParsedKey::Meta { db, .. } | ParsedKey::Element { db, .. }) = parse_key(key).ok()?;
        let place = ElementPlace {
            slot: SLOT_COUNT - 1,
            db,
            incarnation: Incarnation(take_varint(input)?),
        };
        Some(([&place.prefix(), key].concat().into(), take_varint(input)?))
    }

    /// Reads its string into the payload, if that is detached. `key` gives its own engine key.
    #[inline]
    pub(crate) fn attach(
        &mut self,
        disk: &dyn Reader,
        key: impl FnOnce() -> Vec<u8>,
    ) -> Result<()> {
        if self.is_detached {
            let key = key();
            let string = self
                .detached_string(&key)
                .map_or(Ok(None), |(key, _)| disk.get(&key))?;
            self.payload = string.ok_or_else(|| {
                Error::corrupt("string", format!("its bytes are missing: {key:02x?}"))
            })?;
            self.is_detached = false;
        }
        Ok(())
    }
}
