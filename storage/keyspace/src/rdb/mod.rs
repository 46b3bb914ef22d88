//! Redis's payload format of DUMP and RESTORE: one value as in an RDB file, a version, a checksum.
//!
//! A payload is a type byte, the value, the RDB version (2 bytes, little endian) and a CRC64 (8 bytes, little endian) of all
//! before it. Payloads written here are read by redis-server from 7.0 on, and equal to its own byte for byte where the
//! representation is the same. Whole files are in [`mod@file`].

mod backlen;
mod bitmap;
mod compact;
pub mod file;
mod newer;
mod payload;
mod value;

#[cfg(test)]
mod newer_tests;

use std::ops::RangeInclusive;

use crc::{CRC_64_REDIS, Crc, Table};
use storage::level::{
    self, FUTURE_PAYLOADS, Level, NEWER_PAYLOADS, REDIS_8, REDIS_8_10, REDIS_8_12,
};

use crate::dataset::Object;
use crate::types::codec::module::ModuleReader;
use crate::types::codec::{self, COMMON, VALKEY_VERSION, string};
use crate::types::stream::{self, StreamRef};
use crate::types::{Kind, ModuleType, read_valkey_hash};

pub use crate::types::codec::{Dialect, ExpiringField};
pub use bitmap::Bitmap;
pub use file::size::{Size, size, size_at};
pub use newer::NewerFeature;
pub use payload::{dump_as, dump_to, encoded_bytes};
pub use value::Value;

static CRC64: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

/// The newest version that every release reads, that of Redis 7.4 and 8.0.
const VERSION_MAX: u16 = 12;
/// The newest version of Redis that is read below [`FUTURE_PAYLOADS`], that of Redis 8.8.
const REDIS_8_8_VERSION: u16 = 14;
/// The newest version of Redis whose types are all known, that of Redis 8.10.
const REDIS_VERSION_MAX: u16 = 15;
/// Newer versions are read up to this one, as far as their types are known: Redis and Valkey give each new encoding a new type.
const FUTURE_VERSION_MAX: u16 = 999;

/// The types that Redis 8.12 has added.
const OF_REDIS_8_12: RangeInclusive<u8> = codec::BITMAP..=codec::SET_METADATA;

const FOOTER_BYTES: usize = 10;
const CHECKSUM_BYTES: usize = 8;

/// Why a payload is refused. The texts are Redis's replies, or begin with them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PayloadError {
    /// The version is not supported, the checksum does not match, or the bytes are not a payload at all.
    #[error("ERR DUMP payload version or checksum are wrong")]
    VersionOrChecksum,
    /// Version and checksum are right, but the value does not decode.
    #[error("ERR Bad data format")]
    Format,
    /// The value needs a feature of a newer server.
    #[error("ERR Bad data format: TinyKV does not support {0}")]
    Newer(NewerFeature),
    /// The same for a feature that waits for its level. All members must give a script this text.
    #[error("ERR Bad data format: TinyKV does not support the {0} of Redis 8.12")]
    BelowLevel(&'static str),
    /// It holds something other than libraries of functions.
    #[error("ERR given type is not a function")]
    NoFunction,
}

/// The payload of [`dump_to`] in one buffer. It has no limit, so the value must be known to be small.
pub fn dump_key(key: &[u8], object: &Object<'_>) -> Vec<u8> {
    let mut payload = Vec::new();
    dump_to(key, object, usize::MAX, &mut |part| {
        payload.extend_from_slice(part)
    });
    payload
}

/// The payload of [`dump_as`] for Redis. It has no limit, so the value must be known to be small.
pub fn dump(object: &Object<'_>) -> Vec<u8> {
    dump_as(Dialect::Redis, object, usize::MAX).unwrap_or_default()
}

/// The payload of a string.
pub fn dump_string(value: &[u8]) -> Vec<u8> {
    let mut out = vec![codec::STRING];
    string::write(&mut out, value);
    finish(&mut out, COMMON);
    out
}

/// The payload of a stream that never had an entry, with the groups, consumers and pending entries of `stream`.
pub fn dump_stream_without_entries(stream: StreamRef<'_>) -> Vec<u8> {
    let mut out = Vec::new();
    stream::rdb::write_without_entries(&mut out, stream);
    finish(&mut out, VERSION_MAX);
    out
}

/// The payload of FUNCTION DUMP, of the sources of libraries.
pub fn dump_functions<'a>(sources: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut out = Vec::new();
    for source in sources {
        out.push(file::FUNCTION);
        string::write(&mut out, source);
    }
    finish(&mut out, COMMON);
    out
}

/// The sources in a payload of FUNCTION RESTORE.
pub fn restore_functions(payload: &[u8], level: Level) -> Result<Vec<Vec<u8>>, PayloadError> {
    let (_, mut input) = check(payload, level).ok_or(PayloadError::VersionOrChecksum)?;
    let mut sources = Vec::new();
    while let Some(kind) = input.split_off_first() {
        if *kind != file::FUNCTION {
            return Err(PayloadError::NoFunction);
        }
        sources.push(string::read(&mut input).ok_or(PayloadError::Format)?);
    }
    Ok(sources)
}

/// The checksum of a payload that consists of `bytes` so far.
pub fn checksum(bytes: &[u8]) -> u64 {
    CRC64.checksum(bytes)
}

/// Appends version and checksum, which make an encoded value a payload.
pub fn finish(out: &mut Vec<u8>, version: u16) {
    out.extend_from_slice(&version.to_le_bytes());
    out.extend_from_slice(&CRC64.checksum(out).to_le_bytes());
}

/// The greatest compression ratio: one byte of a payload decompresses to at most this many.
pub const MOST_COMPRESSION: usize = 88;

/// The length in bytes of the longest string in a payload of RESTORE, or the payload's own length if that is greater.
pub fn longest_string(payload: &[u8]) -> usize {
    usize::try_from(file::longest_decompressed(payload))
        .unwrap_or(usize::MAX)
        .max(payload.len())
}

/// The level that the type of a payload's value needs.
pub fn level_of(payload: &[u8]) -> Level {
    match payload.first() {
        Some(&codec::MODULE) => (module_kind_of(payload).map(Kind::level))
            .max(module_type_of(payload).map(ModuleType::level))
            .unwrap_or(level::REDIS_8),
        Some(code) if OF_REDIS_8_12.contains(code) => REDIS_8_12,
        Some(&codec::ARRAY) => Kind::Array.level(),
        Some(&kind) if compact::has_names(kind) => REDIS_8_10,
        _ => level::FIRST,
    }
}

/// The type of a payload's value, if that is a module's in Redis.
pub fn module_kind_of(payload: &[u8]) -> Option<Kind> {
    let module_type = module_type_of(payload)?;
    Kind::ALL
        .into_iter()
        .find(|kind| kind.module_types().contains(&module_type))
}

/// The encoding of a payload, if it is a module's.
pub fn module_type_of(payload: &[u8]) -> Option<ModuleType> {
    let (&code, mut value) = payload.split_first()?;
    Some(ModuleReader::begin(code, &mut value, level::REDIS_8)?.module_type)
}

/// The value in a payload of RESTORE. All replicas must agree on it, so the versions that are read depend on the level in force.
pub fn restore(payload: &[u8], level: Level) -> Result<Value, PayloadError> {
    let (version, encoded) = check(payload, level).ok_or(PayloadError::VersionOrChecksum)?;
    let value = decode(version, encoded, level);
    if value.is_some() || level < REDIS_8_10 {
        return value.ok_or(PayloadError::Format);
    }
    let &kind = encoded.first().ok_or(PayloadError::Format)?;
    if level < REDIS_8_12 && is_of_redis_8_12(version, kind) {
        return Err(PayloadError::BelowLevel(match kind {
            codec::BITMAP => "compressed bitmaps",
            _ => "expiring set members",
        }));
    }
    if let Some(feature) = NewerFeature::of_value(version, encoded) {
        return Err(PayloadError::Newer(feature));
    }
    let widened = backlen::widen_value(encoded);
    widened
        .and_then(|encoded| decode(version, &encoded, level))
        .ok_or(PayloadError::Format)
}

/// Decodes the type and the value of a payload.
fn decode(version: u16, mut input: &[u8], level: Level) -> Option<Value> {
    let &kind = input.split_off_first()?;
    match (version, kind) {
        (VALKEY_VERSION.., codec::VALKEY_HASH) => read_valkey_hash(&mut input).map(Value::Hash),
        // Valkey and Redis use the higher numbers for different types.
        _ if version > VALKEY_VERSION && kind > codec::VALKEY_HASH => None,
        _ if compact::has_names(kind)
            && compact::VERSIONS.contains(&version)
            && level >= REDIS_8_10 =>
        {
            compact::read(kind, input).map(Value::Hash)
        }
        _ if level >= REDIS_8_12 && is_of_redis_8_12(version, kind) => {
            Value::read_of_8_12(kind, input).filter(|value| !value.is_vacant())
        }
        _ => Value::read(kind, input, level).filter(|value| !value.is_vacant()),
    }
}

/// Whether a type in a file or payload of this version is one that Redis 8.12 has added.
fn is_of_redis_8_12(version: u16, kind: u8) -> bool {
    let since = match kind {
        codec::BITMAP => codec::WITH_BITMAPS,
        _ => codec::WITH_EXPIRING_MEMBERS,
    };
    OF_REDIS_8_12.contains(&kind) && (since..VALKEY_VERSION).contains(&version)
}

/// Whether a payload comes from a server that may have types which are not known here.
pub fn is_of_future_version(payload: &[u8]) -> bool {
    check(payload, FUTURE_PAYLOADS).is_some_and(|(version, _)| is_future(version))
}

fn is_future(version: u16) -> bool {
    version > REDIS_VERSION_MAX && version != VALKEY_VERSION
}

fn is_known(version: u16, level: Level) -> bool {
    match version > REDIS_8_8_VERSION && version != VALKEY_VERSION {
        true => level >= FUTURE_PAYLOADS && version <= FUTURE_VERSION_MAX,
        false => level >= NEWER_PAYLOADS || version <= VERSION_MAX,
    }
}

/// Returns the version and the typed value of a payload, if its version is known and its checksum matches.
fn check(payload: &[u8], level: Level) -> Option<(u16, &[u8])> {
    let (value, footer) = payload.split_at_checked(payload.len().checked_sub(FOOTER_BYTES)?)?;
    let (version, checksum) = footer.split_first_chunk::<2>()?;
    let covered = payload.get(..payload.len() - CHECKSUM_BYTES)?;
    // For Redis 8, a checksum of zeros means that the payload has no checksum.
    let has_none = level >= REDIS_8 && checksum == [0; CHECKSUM_BYTES];
    let matches = has_none || checksum == CRC64.checksum(covered).to_le_bytes();
    let version = u16::from_le_bytes(*version);
    (is_known(version, level) && matches).then_some((version, value))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use storage::level::{FIRST, NEWEST};

    use super::*;

    /// Values and what DUMP of redis-server 7.0.15 gave for them, in hexadecimal.
    const VECTORS: &str = include_str!("vectors.txt");

    /// Names and what DUMP of redis-server 7.0.15 gave for collections of every encoding, in hexadecimal.
    const COLLECTIONS: &str = include_str!("collections.txt");

    /// Type and value of each.
    fn collections() -> Vec<(&'static str, Vec<u8>)> {
        let lines = COLLECTIONS.lines().filter(|line| !line.starts_with('#'));
        let named = lines.map(|line| line.split_once(' ').unwrap());
        named
            .map(|(name, payload)| (name, check(&unhex(payload), NEWEST).unwrap().1.to_vec()))
            .collect()
    }

    fn unhex(text: &str) -> Vec<u8> {
        let digits = text
            .as_bytes()
            .chunks(2)
            .map(|pair| std::str::from_utf8(pair).unwrap());
        digits
            .map(|pair| u8::from_str_radix(pair, 16).unwrap())
            .collect()
    }

    #[test]
    fn payloads_match_redis() {
        let mut vectors = 0;
        for line in VECTORS.lines().filter(|line| !line.starts_with('#')) {
            let (value, payload) = line.split_once(' ').unwrap();
            let (value, payload) = (unhex(value), unhex(payload));
            assert_eq!(dump_string(&value), payload, "{line}");
            assert_eq!(
                restore(&payload, NEWEST),
                Ok(Value::String(value)),
                "{line}"
            );
            vectors += 1;
        }
        assert!(vectors > 50);
    }

    #[test]
    fn collections_of_redis_are_read() {
        let words = |words: &str| -> Vec<Vec<u8>> {
            let words = words.split(' ');
            words.map(|word| word.as_bytes().to_vec()).collect()
        };
        let fields = |pairs: Vec<Vec<u8>>| {
            let pairs = pairs
                .chunks(2)
                .map(|pair| (pair[0].clone(), pair[1].clone(), None));
            Value::Hash(pairs.collect())
        };
        let (m, v) = ("m".repeat(70), "v".repeat(70));
        let mut list = words("a b c 1 -1 300 70000 9223372036854775807 1.5");
        list.push(vec![b'x'; 70]);
        let mut quicklist: Vec<Vec<u8>> = (0..8).map(|n| format!("element {n}").into()).collect();
        quicklist.extend(words("7 8 9"));
        let expected = |name| match name {
            "list" => Value::List(list.clone()),
            "intset16" => Value::Set(words("-5 1 2 3")),
            "intset32" => Value::Set(words("-5 3 100000")),
            "intset64" => Value::Set(words("3 100000 9223372036854775807")),
            "hash" => fields(vec![
                b"f".into(),
                b"v".into(),
                b"1".into(),
                b"2".into(),
                b"empty".into(),
                b"".into(),
                b"n".into(),
                b"-0".into(),
            ]),
            "quicklist" => Value::List(quicklist.clone()),
            "plainlist" => Value::List(vec![b"x".into(), vec![b'y'; 9000], b"z".into()]),
            "set" => Value::Set(vec![
                b"1".into(),
                b"a".into(),
                b"b".into(),
                b"longer member".into(),
            ]),
            "hashtable" => Value::Set(words(&format!("5 {m} n"))),
            "hashtable2" => fields(words(&format!("f {v} g 5"))),
            "zset" => Value::ZSet(
                [
                    ("least", f64::NEG_INFINITY),
                    ("eighth", 0.125),
                    ("one", 1.0),
                    ("two", 2.5),
                    ("3", 3.0),
                    ("far", 1e100),
                    ("most", f64::INFINITY),
                ]
                .map(|(member, score)| (member.into(), score))
                .to_vec(),
            ),
            _ => Value::ZSet(
                [
                    ("p", f64::INFINITY),
                    ("r", 2.0),
                    (m.as_str(), 1.5),
                    ("n", -3.0),
                    ("q", f64::NEG_INFINITY),
                ]
                .map(|(member, score)| (member.into(), score))
                .to_vec(),
            ),
        };
        let mut names = Vec::new();
        for (name, body) in collections() {
            let mut value = Value::read(body[0], &body[1..], NEWEST).unwrap();
            match &mut value {
                Value::Set(members) if name.contains("set") && !name.starts_with("int") => {
                    members.sort()
                }
                Value::Set(members) if name == "hashtable" => members.sort(),
                Value::Hash(fields) if name == "hashtable2" => fields.sort(),
                _ => {}
            }
            assert_eq!(value, expected(name), "{name}");
            names.push(name);
        }
        assert_eq!(names.len(), 12);
    }

    #[test]
    fn damage_is_distinguished_from_a_bad_format() {
        let good = dump_string(b"value");
        for cut in 0..good.len() {
            assert_eq!(
                restore(&good[..cut], NEWEST),
                Err(PayloadError::VersionOrChecksum)
            );
        }
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 1;
            assert_eq!(restore(&bad, NEWEST), Err(PayloadError::VersionOrChecksum));
        }
        let with_footer = |body: &[u8], version: u16| {
            let mut payload = [body, &version.to_le_bytes()].concat();
            payload.extend_from_slice(&CRC64.checksum(&payload).to_le_bytes());
            payload
        };
        assert_eq!(
            restore(&with_footer(b"\x00\x05value", 12), NEWEST),
            Ok(Value::String(b"value".to_vec()))
        );
        assert_eq!(
            restore(&with_footer(b"\x00\x05value", 6), NEWEST),
            Ok(Value::String(b"value".to_vec()))
        );
        assert_eq!(
            restore(&with_footer(b"\x00\x05value", 1000), NEWEST),
            Err(PayloadError::VersionOrChecksum)
        );
        for version in [15, 81] {
            let future = with_footer(b"\x00\x05value", version);
            assert_eq!(
                restore(&future, FUTURE_PAYLOADS),
                Ok(Value::String(b"value".to_vec()))
            );
            assert_eq!(
                restore(&future, Level(14)),
                Err(PayloadError::VersionOrChecksum)
            );
        }
        let hash_of_redis = b"\x18\0\0\0\0\0\0\0\0\x01\0\x01f\x01v";
        assert!(restore(&with_footer(hash_of_redis, 15), NEWEST).is_ok());
        assert_eq!(
            restore(&with_footer(hash_of_redis, 81), NEWEST),
            Err(PayloadError::Format)
        );
        let bad_bodies: [&[u8]; 9] = [
            b"",
            b"\x00",
            b"\x00\x05valu",
            b"\x0d\x01x",
            b"\x00\xc4",
            b"\x00\xc2\x01\x02\x03",
            b"\x00\x81\xff\xff\xff\xff\xff\xff\xff\xffx",
            b"\x00\xc3\x02\x80\xff\xff\xff\xff\x00x",
            b"\x00\xc3\x03\x0a\x20\x05x",
        ];
        for body in bad_bodies {
            assert_eq!(
                restore(&with_footer(body, 10), NEWEST),
                Err(PayloadError::Format),
                "{body:02x?}"
            );
        }
        assert_eq!(PayloadError::Format.to_string(), "ERR Bad data format");
    }

    proptest! {
        #[test]
        fn every_string_round_trips(value in proptest::collection::vec(prop_oneof![Just(b'a'), Just(b'b'), any::<u8>()], 0..600)) {
            prop_assert_eq!(restore(&dump_string(&value), NEWEST), Ok(Value::String(value)));
        }

        /// Bytes of every encoding that were changed, cut or lengthened are read or refused, and nothing else. What is read is
        /// no larger than the bytes can stand for.
        #[test]
        fn hostile_collections_only_cause_an_error(
            which in any::<prop::sample::Index>(),
            kind in prop_oneof![4 => Just(None), 1 => (0..=25u8).prop_map(Some)],
            changes in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..5),
            cut in any::<prop::sample::Index>(),
            more in proptest::collection::vec(any::<u8>(), 0..4),
        ) {
            let collections = collections();
            let mut body = which.get(&collections).1.clone();
            for (at, byte) in changes {
                let at = at.index(body.len());
                body[at] = byte;
            }
            if cut.index(3) == 0 {
                body.truncate(1 + cut.index(body.len()));
            }
            body.extend(more);
            body[0] = kind.unwrap_or(body[0]);
            let elements = match Value::read(body[0], &body[1..], NEWEST) {
                None => 0,
                Some(Value::String(value)) => value.len(),
                Some(Value::List(elements) | Value::Set(elements)) => elements.len(),
                Some(Value::ZSet(members)) => members.len(),
                Some(Value::ExpiringSet(_) | Value::Bitmap(_)) => unreachable!("they have their own reader"),
                Some(Value::Hash(fields)) => fields.len(),
                Some(Value::Stream(log)) => log.view().len(),
                Some(Value::Json(root)) => root.json().bytes(),
                Some(Value::Bloom(filter)) => filter.bitmaps().len(),
                Some(Value::Suggestions(all)) => all.len(),
                Some(Value::Paged(whole)) => whole.value.pages().count(),
            };
            prop_assert!(elements <= body.len() * 264);
        }

        #[test]
        fn hostile_values_only_cause_an_error(body in proptest::collection::vec(any::<u8>(), 0..60)) {
            let mut payload = [b"\x00\xc3", &body[..], &10u16.to_le_bytes()].concat();
            payload.extend_from_slice(&CRC64.checksum(&payload).to_le_bytes());
            if let Ok(Value::String(value)) = restore(&payload, NEWEST) {
                prop_assert!(value.len() <= body.len() * 264);
            }
        }
    }

    /// All members refuse them while one member cannot read them.
    #[test]
    fn newer_payloads_are_accepted_once_all_members_support_them() {
        let hash = b"\x16\x02\x01f\x01v\x40\x38\x70\x51\x78\x02\x00\x00\x01g\x01w\xff\xff\xff\xff\xff\xff\xff\xff";
        let fields = vec![
            (b"f".to_vec(), b"v".to_vec(), Some(2_715_785_640_000)),
            (b"g".to_vec(), b"w".to_vec(), None),
        ];
        let string = Value::String(b"value".to_vec());
        let with_footer = |body: &[u8], version: u16| {
            let mut payload = body.to_vec();
            finish(&mut payload, version);
            payload
        };
        for (body, version, value) in [
            (&b"\x00\x05value"[..], 13, &string),
            (b"\x00\x05value", 80, &string),
            (hash, 80, &Value::Hash(fields)),
        ] {
            let payload = with_footer(body, version);
            assert_eq!(restore(&payload, NEWEST).as_ref(), Ok(value));
            assert_eq!(
                restore(&payload, FIRST),
                Err(PayloadError::VersionOrChecksum)
            );
        }
        // Redis has another type under that number.
        assert_eq!(
            restore(&with_footer(hash, 13), NEWEST),
            Err(PayloadError::Format)
        );
        assert_eq!(
            restore(&with_footer(hash, 79), NEWEST),
            Err(PayloadError::Format)
        );
    }
}
