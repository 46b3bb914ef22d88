//! A value out of a payload, and the key that it becomes.

use storage::Result;
use storage::level::Level;

use super::Bitmap;
use crate::dataset::{Expiry, Txn};
use crate::types::bloom::WholeBloom;
use crate::types::codec::{self, ExpiringField, ExpiringMember};
use crate::types::json::JsonValue;
use crate::types::paged::WholePages;
use crate::types::stream::StreamLog;
use crate::types::suggestions::DecodedSuggestion;
use crate::types::{self, Collection, End, Expiring, collected, read_expiring_set};

/// A value out of a payload. Elements of collections in the order of the payload; sets, sorted sets and hashes have no member
/// or field twice.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// A string's bytes.
    String(Vec<u8>),
    /// A list's elements.
    List(Vec<Vec<u8>>),
    /// A set's members.
    Set(Vec<Vec<u8>>),
    /// A set's members, of which some may expire.
    ExpiringSet(Vec<ExpiringMember>),
    /// A string that Redis keeps as a compressed bitmap.
    Bitmap(Bitmap),
    /// A sorted set's members and scores, none of them NaN.
    ZSet(Vec<(Vec<u8>, f64)>),
    /// A hash's fields.
    Hash(Vec<ExpiringField>),
    /// A stream; it may be without entries.
    Stream(Box<StreamLog>),
    /// A JSON document.
    Json(JsonValue),
    /// A Bloom filter; it may be without items.
    Bloom(WholeBloom),
    /// Suggestions; there may be none.
    Suggestions(Vec<DecodedSuggestion>),
    /// A value of any paged type.
    Paged(WholePages),
}

/// The variant for a type. Only strings and the paged types have no method that edits them in their row.
macro_rules! variant {
    (String) => {
        Value::String
    };
    ($name:ident) => {
        Value::Paged
    };
    ($name:ident $edit:ident) => {
        Value::$name
    };
}

macro_rules! decoders {
    ($($name:ident = $code:literal, $word:literal, $type:ty, $ref:ty, $read:ident $(, $edit:ident)?;)*) => {
        impl Value {
            /// Decodes a value of the RDB type `code`. It may be without elements: old versions of Redis saved empty collections.
            pub(super) fn read(code: u8, input: &[u8], level: Level) -> Option<Self> {
                None$(.or_else(|| <$type>::read_rdb(code, &mut { input }, level).map(variant!($name $($edit)?))))*
            }
        }
    };
}
collected!(decoders);

impl Value {
    /// Decodes a value of a type that Redis 8.12 has added.
    pub(super) fn read_of_8_12(code: u8, mut input: &[u8]) -> Option<Self> {
        match code {
            codec::BITMAP => Bitmap::read(input).map(Self::Bitmap),
            _ => read_expiring_set(code, &mut input).map(Self::ExpiringSet),
        }
    }

    /// Whether it is a collection without elements, which no key can hold. A stream may be empty.
    pub fn is_vacant(&self) -> bool {
        match self {
            Self::String(_)
            | Self::Bitmap(_)
            | Self::Stream(_)
            | Self::Json(_)
            | Self::Bloom(_)
            | Self::Suggestions(_) => false,
            Self::Paged(whole) => whole.value.pages().header().is_empty(),
            Self::List(elements) | Self::Set(elements) => elements.is_empty(),
            Self::ExpiringSet(members) => members.is_empty(),
            Self::ZSet(members) => members.is_empty(),
            Self::Hash(fields) => fields.is_empty(),
        }
    }

    /// Sets `key` to this value, replacing any old one. The limits in force decide the representation.
    pub fn store(&self, txn: &mut Txn<'_>, key: &[u8], expire_at_ms: Option<u64>) -> Result<()> {
        if let Self::String(value) = self {
            let expiry = expire_at_ms.map_or(Expiry::Clear, Expiry::AtMs);
            return txn.set_string(key, value, expiry);
        }
        txn.remove_value(key, !self.is_vacant())?;
        match self {
            Self::String(_) => {}
            Self::List(elements) => txn.edit_list(key, |list, edit| {
                let bytes = elements.iter().map(Vec::len).sum();
                list.expect(elements.len(), bytes, edit);
                for element in elements {
                    list.push(End::Tail, element, edit);
                }
            })?,
            Self::Set(members) => txn.edit_set(key, |set, edit| {
                for member in members {
                    set.insert(member, edit);
                }
            })?,
            Self::ExpiringSet(members) => txn.edit_set(key, |set, edit| {
                for (member, expire_at_ms) in members {
                    set.insert(member, edit);
                    if expire_at_ms.is_some() {
                        set.set_expiry(member, *expire_at_ms, edit);
                    }
                }
            })?,
            Self::Bitmap(bitmap) => {
                txn.set_raw(key, b"", Expiry::Clear)?;
                txn.edit_string(key, |string, edit| {
                    string.grow(bitmap.len, edit);
                    for (at, bytes) in bitmap.stretches() {
                        string.write(at, &bytes, edit);
                    }
                })?;
            }
            Self::ZSet(members) => txn.edit_zset(key, |zset, edit| {
                // Choose the encoding first, as Redis does: a flat sorted set on the way would lose the sign of a zero.
                let longest = members.iter().map(|(member, _)| member.len()).max();
                let is_long = longest > Some(edit.limits().zset_max_listpack_value);
                zset.expect(if is_long { usize::MAX } else { members.len() }, edit);
                for (member, score) in members {
                    zset.insert(member, *score, edit);
                }
            })?,
            Self::Hash(fields) => txn.edit_hash(key, |hash, edit| {
                for (field, value, expire_at_ms) in fields {
                    hash.set(field, value, edit);
                    if expire_at_ms.is_some() {
                        hash.set_expiry(field, *expire_at_ms, edit);
                    }
                }
            })?,
            Self::Stream(log) => {
                txn.edit_stream(key, |stream, edit| stream.set_whole(log, edit))?;
            }
            Self::Json(root) => {
                txn.edit_json(key, |document, edit| document.set(&[], root.json(), edit))?
            }
            Self::Suggestions(decoded) => txn.edit_suggestions(key, |all, edit| {
                all.create(edit);
                for (text, score, payload) in decoded {
                    all.set(text, *score, payload, edit);
                }
            })?,
            Self::Paged(WholePages { kind, value }) => {
                txn.edit_pages(key, *kind, |pages| pages.copy_from(value))?
                    .transpose()?;
            }
            Self::Bloom(whole) => txn.edit_bloom(key, |filter, edit| {
                filter.replace(whole.header(), whole.bitmaps(), edit);
            })?,
        }
        if expire_at_ms.is_some() {
            txn.set_expiry(key, expire_at_ms)?;
        }
        Ok(())
    }
}
