//! Large entries. The log keeps them in the buffer in which they were received or encoded.
//!
//! A log value starts with a head ([`super::entry`]), so an entry's data is normally copied after it. Copying 150 MB causes a noticeable
//! delay. So the creator of such an entry leaves room for the head before the data, and hands over the whole buffer before Raft gets the
//! entry.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use raft::eraftpb::{Entry, EntryType};

use super::{PeerStorage, entry};
use crate::ids::Term;

/// An entry of this size keeps a link and a disk busy. A follower copies smaller ones out of their packets.
pub const LARGE_ENTRY_BYTES: usize = 8 << 20;

/// The value of an ordinary entry as the log keeps it.
#[derive(Debug)]
pub struct LargeEntry {
    value: Bytes,
    data: Bytes,
}

impl LargeEntry {
    /// Bytes that are needed before the data.
    pub fn room_bytes(context: &[u8]) -> usize {
        entry::HEAD_BYTES + context.len()
    }

    /// Builds the entry from the data at `place` in `buffer`, and overwrites the bytes right before it. Returns the buffer as the error if
    /// there is not enough room.
    pub fn new(
        mut buffer: BytesMut,
        place: Range<usize>,
        term: Term,
        context: &[u8],
    ) -> Result<Self, BytesMut> {
        let Ok(head) = entry::head(EntryType::EntryNormal, term, context) else {
            return Err(buffer);
        };
        let Some(start) = place.start.checked_sub(head.len()) else {
            return Err(buffer);
        };
        let before = buffer
            .get_mut(start..place.end)
            .and_then(|value| value.get_mut(..head.len()));
        let Some(before) = before else {
            return Err(buffer);
        };
        before.copy_from_slice(&head);
        let value = buffer.freeze().slice(start..place.end);
        let data = value.slice(head.len()..);
        Ok(Self { value, data })
    }

    /// The entry's data.
    pub fn data(&self) -> Bytes {
        self.data.clone()
    }

    /// The log value of `entry`, if its data is this very buffer and not just equal bytes.
    fn value_of(&self, entry: &Entry) -> Option<Bytes> {
        let place = |data: &Bytes| (data.as_ptr(), data.len());
        let head = entry::head(entry.entry_type, Term(entry.term), &entry.context).ok()?;
        let is_same = place(&entry.data) == place(&self.data) && self.value.starts_with(&head);
        is_same.then(|| self.value.clone())
    }
}

impl PeerStorage {
    /// Registers a large entry that the next Ready may bring.
    pub fn expect_large(&mut self, entry: LargeEntry) {
        self.expected.push(entry);
    }

    /// The log's value for `entry`.
    pub(super) fn value_of(&self, entry: &Entry) -> crate::Result<Bytes> {
        let known = self.expected.iter().find_map(|large| large.value_of(entry));
        known.map_or_else(|| entry::encode(entry), Ok)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_entry_is_stored_like_any_other() {
        for context in [&b""[..], b"takes long"] {
            let mut buffer = BytesMut::from(&[7; 60][..]);
            buffer.extend_from_slice(b"data, and more");
            let too_early = LargeEntry::new(buffer.clone(), 3..7, Term(5), context);
            assert_eq!(too_early.expect_err("no room").len(), 74);
            let large = LargeEntry::new(buffer, 60..64, Term(5), context).expect("there is room");
            let mut entry = Entry {
                term: 5,
                index: 9,
                data: large.data(),
                context: context.to_vec().into(),
                ..Entry::default()
            };
            let value = large.value_of(&entry).expect("it is the same");
            assert_eq!(value, entry::encode(&entry).expect("it is short"));
            assert_eq!(value.slice(value.len() - 4..).as_ptr(), entry.data.as_ptr());
            entry.term = 6;
            assert_eq!(large.value_of(&entry), None);
            entry.term = 5;
            entry.data = Bytes::copy_from_slice(&entry.data);
            assert_eq!(large.value_of(&entry), None, "another one's");
        }
    }
}
