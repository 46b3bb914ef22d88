//! Hashes in RDB's encodings.

use super::HashRef;
use crate::types::Encoding;
use crate::types::codec::{self, Dialect, ExpiringField, Sink, old, string, write_item};
use crate::types::listpack::ListpackRef;

pub(super) fn write(out: &mut dyn Sink, hash: HashRef<'_>, dialect: Dialect) -> u16 {
    let expiries = hash.iter_expiring().filter_map(|(_, _, at_ms)| at_ms);
    if let Some(earliest_ms) = expiries.min() {
        match dialect {
            Dialect::Redis => write_expiring_hash(out, hash, earliest_ms),
            Dialect::Valkey => write_valkey_hash(out, hash),
        }
        return dialect.version_with_expiring_fields();
    }
    if let Some((Encoding::Listpack, listpack)) = hash.flat() {
        out.push(codec::HASH_LISTPACK);
        string::write(out, listpack.bytes());
        return codec::COMMON;
    }
    out.push(codec::HASH);
    string::write_length(out, hash.len());
    for (field, value) in hash.iter() {
        write_item(out, field);
        write_item(out, value);
    }
    codec::COMMON
}

fn write_expiring_hash(out: &mut dyn Sink, hash: HashRef<'_>, earliest_ms: u64) {
    out.push(codec::HASH_METADATA);
    out.extend_from_slice(&earliest_ms.to_le_bytes());
    string::write_length(out, hash.len());
    for (field, value, expire_at_ms) in hash.iter_expiring() {
        let beyond = expire_at_ms.map_or(0, |at_ms| at_ms - earliest_ms + 1);
        string::write_length(out, beyond as usize);
        write_item(out, field);
        write_item(out, value);
    }
}

fn write_valkey_hash(out: &mut dyn Sink, hash: HashRef<'_>) {
    out.push(codec::VALKEY_HASH);
    string::write_length(out, hash.len());
    for (field, value, expire_at_ms) in hash.iter_expiring() {
        write_item(out, field);
        write_item(out, value);
        out.extend_from_slice(&expire_at_ms.map_or(-1, |at_ms| at_ms as i64).to_le_bytes());
    }
}

pub(super) fn read(code: u8, input: &mut &[u8]) -> Option<Vec<ExpiringField>> {
    distinct(match code {
        codec::HASH => lasting(codec::strings(input, 2)?)?,
        codec::HASH_LISTPACK => lasting(codec::listpack(input)?)?,
        codec::HASH_ZIPLIST => lasting(old::ziplist(&string::read(input)?)?)?,
        codec::HASH_ZIPMAP => lasting(old::zipmap(&string::read(input)?)?)?,
        codec::HASH_METADATA => expiring(input)?,
        codec::HASH_LISTPACK_EX => expiring_flat(input)?,
        _ => return None,
    })
}

/// `None` if a field is there twice.
fn distinct(fields: Vec<ExpiringField>) -> Option<Vec<ExpiringField>> {
    codec::are_different(fields.iter().map(|(field, ..)| field)).then_some(fields)
}

/// A hash with fields that expire, as Valkey 9 writes it: fields with their values and times; -1: never.
pub(crate) fn read_valkey_hash(input: &mut &[u8]) -> Option<Vec<ExpiringField>> {
    let fields = string::read_length(input)?;
    let mut read = Vec::new();
    for _ in 0..fields {
        let (field, value) = (string::read(input)?, string::read(input)?);
        let at_ms = i64::from_le_bytes(*input.split_off(..8)?.first_chunk()?);
        read.push((field, value, u64::try_from(at_ms).ok()));
    }
    distinct(read).filter(|read| input.is_empty() && !read.is_empty())
}

/// Alternating fields and values, without expiries.
fn lasting(elements: Vec<Vec<u8>>) -> Option<Vec<ExpiringField>> {
    let pairs = codec::pairs(elements)?.into_iter();
    Some(pairs.map(|(field, value)| (field, value, None)).collect())
}

/// Fields and values with expiries.
fn expiring(input: &mut &[u8]) -> Option<Vec<ExpiringField>> {
    let earliest_ms = u64::from_le_bytes(*input.split_off(..8)?.first_chunk()?);
    let count = string::read_length(input)?;
    if count > input.len() {
        return None;
    }
    let field = |input: &mut &[u8]| {
        let expire_at_ms = match string::read_length(input)? as u64 {
            0 => None,
            beyond => Some(earliest_ms.checked_add(beyond - 1)?),
        };
        Some((string::read(input)?, string::read(input)?, expire_at_ms))
    };
    (0..count).map(|_| field(input)).collect()
}

/// A listpack of fields, values and expiries.
fn expiring_flat(input: &mut &[u8]) -> Option<Vec<ExpiringField>> {
    input.split_off(..8)?;
    let bytes = string::read(input)?;
    let mut items = ListpackRef::validate(&bytes)?.iter();
    let mut fields = Vec::new();
    while let Some(field) = items.next() {
        let (value, expire_at_ms) = (items.next()?, items.next()?.int()?);
        let expire_at_ms = u64::try_from(expire_at_ms).ok()?;
        let expire_at_ms = Some(expire_at_ms).filter(|&at_ms| at_ms > 0);
        fields.push((field.to_vec(), value.to_vec(), expire_at_ms));
    }
    Some(fields)
}
