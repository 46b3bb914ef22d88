//! Documents in RDB's encoding: a module's value with one string.

use super::{Json, JsonValue, cbor, text};
use crate::types::ModuleType;
use crate::types::codec::module::{ModuleReader, Writer};

/// The string is JSON text. Every version of Redis's module reads this one, and Valkey's does.
pub(super) const AS_TEXT: ModuleType = ModuleType::new(b"ReJSON-RL", 3);
/// The string is CBOR.
pub(super) const AS_CBOR: ModuleType = ModuleType::new(b"ReJSON-RL", 4);

pub(super) fn write(root: Json<'_>, out: &mut Vec<u8>) {
    Writer::value(AS_TEXT, out, |writer| writer.string(&text(root)));
}

pub(super) fn read(mut reader: ModuleReader<'_, '_>) -> Option<JsonValue> {
    let root = match reader.module_type {
        AS_TEXT => JsonValue::parse_copy(&reader.string()?).ok()?,
        AS_CBOR => cbor::decode(&reader.string()?)?,
        _ => return None,
    };
    reader.end().map(|()| root)
}
