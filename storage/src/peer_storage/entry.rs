//! One log entry as a value of the raft engine: type:u8, term:u64, context length:u32 (big endian), context, data. The index is in the key.
//! With a fixed head instead of a message, the payload is copied exactly once and the term is read without decoding. The engine checksums
//! what it stores.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft::eraftpb::{Entry, EntryType};

use crate::ids::{LogIndex, Term};
use crate::proto::convert;
use crate::{Error, Result};

/// The size of the fixed fields before the context.
pub(super) const HEAD_BYTES: usize = 1 + 8 + 4;

/// The value for `entry`.
pub(super) fn encode(entry: &Entry) -> Result<Bytes> {
    let mut value = BytesMut::with_capacity(HEAD_BYTES + entry.context.len() + entry.data.len());
    put_head(
        &mut value,
        entry.entry_type,
        Term(entry.term),
        &entry.context,
    )?;
    value.put_slice(&entry.data);
    Ok(value.freeze())
}

/// The part of the value before the data.
pub(super) fn head(entry_type: EntryType, term: Term, context: &[u8]) -> Result<Bytes> {
    let mut head = BytesMut::with_capacity(HEAD_BYTES + context.len());
    put_head(&mut head, entry_type, term, context)?;
    Ok(head.freeze())
}

fn put_head(value: &mut BytesMut, entry_type: EntryType, term: Term, context: &[u8]) -> Result<()> {
    let context_length = u32::try_from(context.len()).map_err(|_| {
        Error::corrupt("log entry", format!("a context of {} bytes", context.len()))
    })?;
    value.put_u8(entry_type as u8);
    value.put_u64(term.get());
    value.put_u32(context_length);
    value.put_slice(context);
    Ok(())
}

/// The entry at `index`. Context and data share the value's memory.
pub(super) fn decode(index: LogIndex, mut value: Bytes) -> Result<Entry> {
    let (entry_type, term, context_length) = take_head(index, &mut value)?;
    if context_length > value.len() {
        return Err(short(index));
    }
    let context = value.split_to(context_length);
    Ok(Entry {
        entry_type: convert::entry_type(entry_type.into())?,
        term: term.get(),
        index: index.get(),
        data: value,
        context,
        ..Default::default()
    })
}

/// The term of the entry at `index`.
pub(super) fn term(index: LogIndex, mut value: Bytes) -> Result<Term> {
    take_head(index, &mut value).map(|(_, term, _)| term)
}

fn take_head(index: LogIndex, value: &mut Bytes) -> Result<(u8, Term, usize)> {
    if value.len() < HEAD_BYTES {
        return Err(short(index));
    }
    Ok((
        value.get_u8(),
        Term(value.get_u64()),
        value.get_u32() as usize,
    ))
}

fn short(index: LogIndex) -> Error {
    Error::corrupt("log entry", format!("entry {index} is too short"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use raft::eraftpb::EntryType;

    use super::*;

    proptest! {
        #[test]
        fn round_trip(
            kind in 0..3usize,
            term: u64,
            index: u64,
            data in prop::collection::vec(any::<u8>(), 0..64),
            context in prop::collection::vec(any::<u8>(), 0..8),
        ) {
            let types = [EntryType::EntryNormal, EntryType::EntryConfChange, EntryType::EntryConfChangeV2];
            let entry = Entry {
                entry_type: types[kind],
                term,
                index,
                data: data.into(),
                context: context.into(),
                ..Default::default()
            };
            let value = encode(&entry).unwrap();
            prop_assert_eq!(super::term(LogIndex(index), value.clone()).unwrap(), Term(term));
            prop_assert_eq!(decode(LogIndex(index), value.clone()).unwrap(), entry);
            for length in 0..value.len().min(HEAD_BYTES) {
                prop_assert!(decode(LogIndex(index), value.slice(..length)).is_err());
            }
        }

        #[test]
        fn hostile_bytes_do_not_panic(value in prop::collection::vec(any::<u8>(), 0..32)) {
            drop(decode(LogIndex(1), value.into()));
        }
    }
}
