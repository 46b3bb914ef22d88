//! Documents in RDB's encoding: a module's value with one string.

use super::print::emit_text;
use super::{Json, JsonValue, cbor, text};
use crate::types::ModuleType;
use crate::types::codec::Sink;
use crate::types::codec::module::{ModuleReader, Writer};

/// The string is JSON text. Every version of Redis's module reads this one, and Valkey's does.
pub(super) const AS_TEXT: ModuleType = ModuleType::new(b"ReJSON-RL", 3);
/// The string is CBOR.
pub(super) const AS_CBOR: ModuleType = ModuleType::new(b"ReJSON-RL", 4);

/// The text of a larger document is not built in memory: escapes can make it six times the document's size.
const SMALL_BYTES: usize = 128 << 10;

pub(super) fn write(root: Json<'_>, out: &mut dyn Sink) {
    Writer::value(AS_TEXT, out, |writer| {
        if root.document_bytes() <= SMALL_BYTES {
            return writer.string(&text(root));
        }
        let mut len = 0;
        emit_text(root, &mut |part| len += part.len());
        writer.string_from(len, &mut |emit| emit_text(root, emit));
    });
}

pub(super) fn read(mut reader: ModuleReader<'_, '_>) -> Option<JsonValue> {
    let root = match reader.module_type {
        AS_TEXT => JsonValue::parse_copy(&reader.string()?).ok()?,
        AS_CBOR => cbor::decode(&reader.string()?)?,
        _ => return None,
    };
    reader.end().map(|()| root)
}
