//! Hashes in RDB's encodings.

use super::HashRef;
use crate::types::Encoding;
use crate::types::codec::{self, Dialect, ExpiringField, Sink, old, string, write_item};

/// A field and its value.
type Pair = (Vec<u8>, Vec<u8>);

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
        codec::write_expiry(out, expire_at_ms, earliest_ms);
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
        codec::HASH_METADATA => flatten(codec::expiring(input, |it| {
            string::read(it).zip(string::read(it))
        })?),
        codec::HASH_LISTPACK_EX => flatten(codec::expiring_flat(input, |items| {
            Some((items.next()?.to_vec(), items.next()?.to_vec()))
        })?),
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

fn flatten(pairs: Vec<(Pair, Option<u64>)>) -> Vec<ExpiringField> {
    let fields = pairs
        .into_iter()
        .map(|((field, value), at_ms)| (field, value, at_ms));
    fields.collect()
}
