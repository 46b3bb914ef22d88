//! Serializes a value of any type within a memory limit.

use super::{CRC64, Dialect, FOOTER_BYTES, file};
use crate::dataset::Object;
use crate::types::codec::{Buffered, Sink};

/// Passes the reply to DUMP to `emit`, in parts. The payload omits the value's links to other keys.
///
/// Returns false if the payload is longer than `max_bytes`; the caller then discards the parts. The encoder's temporary memory is at most
/// about `max_bytes` too. The outcome and the bytes depend only on the value and on `max_bytes`, so all replicas agree on them.
pub fn dump_to(
    key: &[u8],
    object: &Object<'_>,
    max_bytes: usize,
    emit: &mut dyn FnMut(&[u8]),
) -> bool {
    write(max_bytes, emit, |out| {
        object.write_rdb_at(key, false, Dialect::Redis, out)
    })
}

/// The payload of a whole value in a given dialect. `None` if it is longer than `max_bytes`.
pub fn dump_as(dialect: Dialect, object: &Object<'_>, max_bytes: usize) -> Option<Vec<u8>> {
    let mut payload = Vec::new();
    let emit = &mut |part: &[u8]| payload.extend_from_slice(part);
    write(max_bytes, emit, |out| object.write_rdb(dialect, out)).then_some(payload)
}

/// The length in bytes of a value in an RDB file, without its type and key.
pub fn encoded_bytes(object: &Object<'_>) -> usize {
    let (mut buffer, mut bytes) = (Vec::new(), 0);
    let mut count = |part: &[u8]| {
        bytes += part.len();
        true
    };
    let mut out = Buffered::new(&mut buffer, file::SCRATCH_BYTES, &mut count);
    object.write_rdb(Dialect::Redis, &mut out);
    out.finish();
    bytes.saturating_sub(1)
}

/// Emits what `encode` writes, then the version that it returns, and the checksum.
fn write(
    max_bytes: usize,
    emit: &mut dyn FnMut(&[u8]),
    encode: impl FnOnce(&mut dyn Sink) -> u16,
) -> bool {
    let (mut buffer, mut checksum, mut bytes) = (Vec::new(), CRC64.digest(), FOOTER_BYTES);
    let mut drain = |part: &[u8]| {
        bytes += part.len();
        if bytes <= max_bytes {
            checksum.update(part);
            emit(part);
        }
        bytes <= max_bytes
    };
    // A string that is compressed as a whole is in memory twice.
    let mut out = Buffered::new(&mut buffer, max_bytes / 2, &mut drain);
    let version = encode(&mut out).to_le_bytes();
    if !out.finish() {
        return false;
    }
    checksum.update(&version);
    emit(&version);
    emit(&checksum.finalize().to_le_bytes());
    true
}
