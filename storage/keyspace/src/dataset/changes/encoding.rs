//! The fields of a change's record, and their packed form in an outbox.
//!
//! A packed record is a list of names and values, each after its length as a varint. An empty name ends it. The field `prev` is not in
//! it, because only the stream knows its value.

use prost::encoding::{decode_varint, encode_varint};
use smallvec::SmallVec;
use storage::{Error, Result};

use crate::dataset::object::Object;
use crate::types::Kind;
use crate::types::json::{Printer, Style};

/// A record has no larger value. Changing this figure or the next one needs a new level.
const MAX_VALUE_BYTES: usize = 16 << 10;
/// Nor does it have a hash with more fields.
const MAX_FIELDS: usize = 1024;

/// The packed record `reset`.
pub(in crate::dataset) const RESET: &[u8] = b"\x02op\x05reset\x00";

/// Ends a packed record.
pub(in crate::dataset) const END: u8 = 0;

/// The names and values of one record.
pub(in crate::dataset) type Fields<'r> = SmallVec<[&'r [u8]; 2], 8>;

/// What has happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeOp {
    /// Its value or its expiry has changed.
    Set = 1,
    /// A command has removed it.
    Del = 2,
    /// It has expired.
    Expired = 4,
    /// It was removed to make room.
    Evicted = 8,
}

impl ChangeOp {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Set, Self::Del, Self::Expired, Self::Evicted];

    /// Its bit in a rule's `ops`.
    pub const fn bit(self) -> u32 {
        self as u32
    }

    /// The value of the field `op`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Set => "set",
            Self::Del => "del",
            Self::Expired => "expired",
            Self::Evicted => "evicted",
        }
    }
}

#[inline]
fn push_field(name: &[u8], value: &[u8], out: &mut Vec<u8>) {
    for bytes in [name, value] {
        encode_varint(bytes.len() as u64, out);
        out.extend_from_slice(bytes);
    }
}

/// Begins a record with all fields but the value. The Region's time is `skew_ms` ahead of Unix time.
#[inline]
pub(in crate::dataset) fn push_head(
    op: ChangeOp,
    key: &[u8],
    object: Option<&Object<'_>>,
    skew_ms: u64,
    out: &mut Vec<u8>,
) {
    push_field(b"op", op.name().as_bytes(), out);
    push_field(b"key", key, out);
    let Some(object) = object else {
        return;
    };
    push_field(b"type", object.kind().name().as_bytes(), out);
    if let Some(at_ms) = object.expire_at_ms() {
        let mut digits = itoa::Buffer::new();
        let unix_ms = digits.format(at_ms.saturating_sub(skew_ms));
        push_field(b"expire-at", unix_ms.as_bytes(), out);
    }
}

/// False if the record certainly gets no value. It needs no elements, so that a large value on disk is not read.
///
/// A record on disk may lack the size. Then the elements are read, and [`push_value`] comes to the result of the other replicas.
#[inline]
pub(in crate::dataset) fn may_have_value(object: &Object<'_>) -> bool {
    matches!(object.kind(), Kind::String | Kind::Hash | Kind::Json)
        // An element of a string or a document has 128 bytes, so this bounds their size too.
        && object.large_len().is_none_or(|len| len <= MAX_FIELDS)
        && (object.size()).is_none_or(|size| size.bytes <= MAX_VALUE_BYTES as u64)
}

/// Adds the fields of the value, if it is small enough.
#[inline]
pub(in crate::dataset) fn push_value(object: &Object<'_>, out: &mut Vec<u8>) {
    if !may_have_value(object) {
        return;
    }
    if let Some(string) = object.string_ref() {
        if string.len() <= MAX_VALUE_BYTES {
            push_field(b"value", &string.bytes(), out);
        }
    } else if let Some(root) = object.json() {
        let mut printer = Printer::new(Style::default(), MAX_VALUE_BYTES);
        printer.value(root);
        if let Some(text) = printer.finish() {
            push_field(b"value", &text, out);
        }
    } else if let Some(hash) = object.hash().filter(|it| it.len() <= MAX_FIELDS) {
        let (start, mut bytes, mut digits) = (out.len(), 0, itoa::Buffer::new());
        let mut dotted = SmallVec::<u8, 64>::from(*b".");
        for (name, value) in hash.iter() {
            bytes += name.len() + value.len();
            if bytes > MAX_VALUE_BYTES {
                return out.truncate(start);
            }
            dotted.truncate(1);
            dotted.extend(name.bytes(&mut digits));
            push_field(&dotted, value.bytes(&mut digits), out);
        }
    }
}

/// Splits the first record off the packed `records`, and passes each name and value to `take`.
#[inline]
pub(in crate::dataset) fn split_record<'r>(
    records: &mut &'r [u8],
    mut take: impl FnMut([&'r [u8]; 2]),
) -> Result<()> {
    let mut name = split_part(records)?;
    if name.is_empty() {
        return Err(Error::corrupt("change record", "it is empty"));
    }
    while !name.is_empty() {
        take([name, split_part(records)?]);
        name = split_part(records)?;
    }
    Ok(())
}

#[inline]
fn split_part<'r>(records: &mut &'r [u8]) -> Result<&'r [u8]> {
    let len = decode_varint(records).ok();
    let part = len.and_then(|len| records.split_off(..len.try_into().ok()?));
    part.ok_or_else(|| Error::corrupt("change record", "it is cut off"))
}
