//! Records on disk: the keys and values of one database in the kv engine.
//!
//! | key | value |
//! |---|---|
//! | `01` slot:u16 db:u8 `00` hash:u32 key | one key: format, kind and encoding, write index, expiry, payload |
//! | `01` slot:u16 db:u8 `01` incarnation:u64 hash:u32 rest | one element of a large collection, or a node of a few: a byte of flags, payload |
//! | `01` slot:u16 db:u8 `01` incarnation:u64 number:u32 | one chunk of a large string: a byte of flags, its bytes |
//! | `01` slot:u16 db:u8 `01` incarnation + 1:u64 expiry:u64 hash:u32 field | one field of a large hash that expires, in the order of times: a byte of flags |
//! | `01` slot:u16 db:u8 `01` incarnation + 1:u64 score:u64 member | one member of a large sorted set, in their order: a byte of flags; one more for a score of -0 |
//! | `01` 16383:u16 db:u8 `01` incarnation:u64 engine key | a long string, which is [`detached`] from its key: its bytes |
//!
//! Integers are big endian, so that the order on disk is the order of SCAN. `db` is the physical database: SWAPDB only changes which
//! logical one it is. The engine limits key lengths, so a key of [`LONG_KEY_BYTES`] or more is truncated and ends with a keyed digest. The
//! value then holds the full key. A value has: a format byte; a byte of kind, encoding and flags; the write index as varint; the expiry as
//! varint, if flagged; the key, if it is long; and the payload. The payload of a string or flat collection is its bytes. That of a large
//! collection is its incarnation as varint (plus 1 if the elements' slot:u16 follows), its size as two varints if the
//! slot's highest bit is set, then data that its type defines.
//!
//! An incarnation is an even number, unique in the Region, made from the index of the entry in which the collection became large. So
//! RENAME, DEL and overwriting need not touch elements: a new incarnation hides the old one's elements. For members and fields,
//! `hash` is their keyed hash and `rest` their bytes, so they are in SCAN order on disk too. A member of [`LONG_KEY_BYTES`] or more is
//! truncated like a key. Its value then begins with its length as varint and the full member.
//!
//! A record counts as deleted if its write index, or the index in its incarnation, is below its database's `flushed_at`.

pub(crate) mod detached;
pub(crate) mod order;

use std::borrow::Cow;

use bytes::Bytes;
use smallvec::SmallVec;
use storage::ids::LogIndex;
use storage::{Error, Result};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::position::Position;
use crate::types::{Encoding, KeyHasher, Kind};

const DATA: u8 = 0x01;
const META: u8 = 0x00;
const ELEMENT: u8 = 0x01;

/// Keys of this length or more are truncated on disk.
pub(crate) const LONG_KEY_BYTES: usize = 1024;
const DIGEST_BYTES: usize = 16;
/// What a truncated key keeps. Longer keys that agree up to here are in no order on disk.
pub(crate) const ORDERED_KEY_BYTES: usize = LONG_KEY_BYTES - DIGEST_BYTES;

/// The length of the prefix before the key.
pub(crate) const PREFIX_BYTES: usize = 9;
/// The length of the prefix before an element's hash.
pub(crate) const ELEMENTS_PREFIX_BYTES: usize = 13;
/// The common prefix of the engine keys of one collection's elements.
pub(crate) type ElementsPrefix = [u8; ELEMENTS_PREFIX_BYTES];
/// The length of the prefix and the hash, before the rest of an element's key.
pub(crate) const ELEMENT_HEAD_BYTES: usize = 17;
/// Bits of an incarnation below the log index.
const INCARNATION_BITS: u32 = 21;
/// The distance between the incarnations of two collections. The odd number in between holds the order records: fields by expiry, or
/// members by score.
const INCARNATION_STEP: u64 = 2;
/// This bit of an incarnation marks a collection whose records are omitted. It is never stored on disk.
const OMITTED: u64 = 1 << 63;
/// The length of the time that begins the key of an expiry record.
pub(crate) const TIME_BYTES: usize = 8;
/// A flag in an element's value: the full member precedes the payload.
pub(crate) const LONG_MEMBER: u8 = 0x01;

const FORMAT: u8 = 1;
/// The format of a record whose string is [`detached`].
const DETACHED: u8 = 2;
const KIND_MASK: u8 = 0x0f;
const ENCODING_SHIFT: u8 = 4;
const ENCODING_MASK: u8 = 0x03;
const LONG_KEY: u8 = 0x40;
const EXPIRES: u8 = 0x80;

/// A physical database: SWAPDB changes which logical one it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PhysicalDb(pub(crate) u8);

/// Identifies one life of a large collection: the index of the entry in which it became large, and a number within that entry. Element
/// records are keyed by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Incarnation(pub(crate) u64);

impl Incarnation {
    /// The `nth` incarnation that begins in the entry `index`.
    pub(crate) fn new(index: LogIndex, nth: u32) -> Self {
        let nth = u64::from(nth) * INCARNATION_STEP;
        assert!(
            nth >> INCARNATION_BITS == 0,
            "an entry that makes a million large collections does not fit the log"
        );
        Self(index.get() << INCARNATION_BITS | nth)
    }

    /// The entry in which it began.
    pub(crate) fn index(self) -> LogIndex {
        LogIndex(self.0 >> INCARNATION_BITS)
    }
}

/// The engine key of a record, in two parts.
pub(crate) struct RecordKey<'a> {
    head: [u8; ELEMENT_HEAD_BYTES],
    head_bytes: u8,
    pub(crate) rest: Cow<'a, [u8]>,
    pub(crate) position: Position,
    /// The whole key, if this was made for a key's own record. `rest` may be cut.
    pub(crate) of_key: Option<&'a [u8]>,
}

impl<'a> RecordKey<'a> {
    /// The record key of `key`, which is at `position`.
    #[inline]
    pub(crate) fn new(
        hasher: &KeyHasher,
        db: PhysicalDb,
        position: Position,
        key: &'a [u8],
    ) -> Self {
        Self {
            of_key: Some(key),
            ..Self::at(db, position, bounded(hasher, key))
        }
    }

    #[inline]
    fn at(db: PhysicalDb, position: Position, rest: Cow<'a, [u8]>) -> Self {
        let [a, b, c, d, e, f, g, h, i] = prefix(db, position);
        Self {
            head: [a, b, c, d, e, f, g, h, i, 0, 0, 0, 0, 0, 0, 0, 0],
            head_bytes: PREFIX_BYTES as u8,
            rest,
            position,
            of_key: None,
        }
    }

    /// Parses the engine key of a key's record. `None` if it belongs to an element.
    pub(crate) fn of_key(key: &'a [u8]) -> Option<Self> {
        let ParsedKey::Meta { db, position, rest } = parse_key(key).ok()? else {
            return None;
        };
        Some(Self::at(db, position, Cow::Borrowed(rest)))
    }

    /// The record key of an element.
    #[inline]
    pub(crate) fn element(
        hasher: &KeyHasher,
        place: ElementPlace,
        hash: u32,
        rest: &'a [u8],
    ) -> Self {
        Self::with_rest(place, hash, bounded(hasher, rest))
    }

    /// Parses the engine key of an element's record. `None` for any other record.
    pub(crate) fn of_element(key: &'a [u8]) -> Option<Self> {
        let &[DATA, s0, s1, db, ELEMENT, a, b, c, d, e, f, g, h] = key.first_chunk()? else {
            return None;
        };
        let place = ElementPlace {
            slot: u16::from_be_bytes([s0, s1]),
            db: PhysicalDb(db),
            incarnation: Incarnation(u64::from_be_bytes([a, b, c, d, e, f, g, h])),
        };
        let (hash, rest) = key.get(ELEMENTS_PREFIX_BYTES..)?.split_first_chunk()?;
        Some(Self::with_rest(
            place,
            u32::from_be_bytes(*hash),
            Cow::Borrowed(rest),
        ))
    }

    /// The common prefix of all element keys in this element's collection. `None` if this is not an element's key.
    #[inline]
    pub(crate) fn elements_prefix(&self) -> Option<&ElementsPrefix> {
        let head = self.head.first_chunk();
        head.filter(|_| usize::from(self.head_bytes) == ELEMENT_HEAD_BYTES)
    }

    /// Whether the key, or the rest of an element's key, was truncated.
    pub(crate) fn is_cut(&self) -> bool {
        self.rest.len() >= LONG_KEY_BYTES
    }

    #[inline]
    fn with_rest(place: ElementPlace, hash: u32, rest: Cow<'a, [u8]>) -> Self {
        let [a, b, c, d, e, f, g, h, i, j, k, l, m] = place.prefix();
        let [n, o, p, q] = hash.to_be_bytes();
        // Members differ in the hash already; nodes of lists and records of streams differ in the rest.
        let mixed = xxh3_64_with_seed(&rest, place.incarnation.0 ^ u64::from(hash).rotate_left(32));
        Self {
            head: [a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p, q],
            head_bytes: ELEMENT_HEAD_BYTES as u8,
            rest,
            of_key: None,
            position: Position {
                slot: place.slot,
                hash: mixed as u32,
            },
        }
    }

    /// The bytes before the key, or before the rest of an element's key.
    #[inline]
    pub(crate) fn head(&self) -> &[u8] {
        self.head
            .get(..usize::from(self.head_bytes))
            .unwrap_or_default()
    }

    /// Number of bytes.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        usize::from(self.head_bytes) + self.rest.len()
    }

    /// The whole engine key in one buffer.
    pub(crate) fn to_vec(&self) -> Vec<u8> {
        [self.head(), &self.rest].concat()
    }
}

/// Where the elements of a large collection are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ElementPlace {
    pub(crate) slot: u16,
    pub(crate) db: PhysicalDb,
    pub(crate) incarnation: Incarnation,
}

impl ElementPlace {
    /// False if the collection is only in memory: see [`crate::dataset::checkpoint::fill`].
    #[inline]
    pub(crate) fn has_records(self) -> bool {
        self.incarnation.0 & OMITTED == 0
    }

    /// The same place, with another answer to [`Self::has_records`]. A place that has had records cannot lose them: that needs a new
    /// incarnation, because a cleanup deletes the old one's records later.
    pub(crate) fn with_records(self, has_records: bool) -> Self {
        let bit = if has_records { 0 } else { OMITTED };
        Self {
            incarnation: Incarnation(self.incarnation.0 & !OMITTED | bit),
            ..self
        }
    }

    /// The start of the engine keys of all elements.
    pub(crate) fn prefix(self) -> ElementsPrefix {
        let [s0, s1] = self.slot.to_be_bytes();
        let [a, b, c, d, e, f, g, h] = self.incarnation.0.to_be_bytes();
        [DATA, s0, s1, self.db.0, ELEMENT, a, b, c, d, e, f, g, h]
    }

    /// The exclusive end of the engine keys of all elements.
    pub(crate) fn end(self) -> ElementsPrefix {
        self.after(1).prefix()
    }

    /// The exclusive end of the engine keys of the elements and of their order records.
    pub(crate) fn end_of_all(self) -> ElementsPrefix {
        self.after(INCARNATION_STEP).prefix()
    }

    /// Where the elements' expiries are: see [`order`].
    pub(crate) fn expiries(self) -> Self {
        self.after(1)
    }

    /// Where a sorted set's members are in their order: see [`order`].
    pub(crate) fn ranks(self) -> Self {
        self.after(1)
    }

    fn after(self, step: u64) -> Self {
        Self {
            incarnation: Incarnation(self.incarnation.0 + step),
            ..self
        }
    }
}

/// An element as read from the disk: its key without the incarnation (hash and rest), and its payload.
pub(crate) fn decode_element(key: &Bytes, value: &Bytes) -> Result<(Bytes, Bytes)> {
    let decode = || {
        let (&flags, mut input) = value.split_first()?;
        let hash_and_rest = key.slice_ref(key.get(ELEMENTS_PREFIX_BYTES..)?);
        if flags & LONG_MEMBER == 0 {
            return Some((hash_and_rest, value.slice_ref(input)));
        }
        let length = usize::try_from(take_varint(&mut input)?).ok()?;
        let member = input.split_off(..length)?;
        let hash = hash_and_rest.get(..4)?;
        Some(([hash, member].concat().into(), value.slice_ref(input)))
    };
    decode().ok_or_else(|| Error::corrupt("element", format!("key {key:02x?}")))
}

/// The bytes that precede an element's payload.
#[inline]
pub(crate) fn element_head(rest: &[u8]) -> SmallVec<u8, 32> {
    let mut head = SmallVec::new();
    if rest.len() < LONG_KEY_BYTES {
        head.push(0);
    } else {
        head.push(LONG_MEMBER);
        put_varint(&mut head, rest.len() as u64);
        head.extend_from_slice_copy(rest);
    }
    head
}

#[inline]
fn bounded<'a>(hasher: &KeyHasher, key: &'a [u8]) -> Cow<'a, [u8]> {
    if key.len() < LONG_KEY_BYTES {
        Cow::Borrowed(key)
    } else {
        Cow::Owned(cut(hasher, key))
    }
}

#[cold]
fn cut(hasher: &KeyHasher, key: &[u8]) -> Vec<u8> {
    let mut rest = key.get(..ORDERED_KEY_BYTES).unwrap_or(key).to_vec();
    rest.extend_from_slice(&hasher.digest(key));
    rest
}

/// The start of the records of all keys at `position`, and of those at later hashes of the slot.
#[inline]
pub(crate) fn prefix(db: PhysicalDb, position: Position) -> [u8; PREFIX_BYTES] {
    let [slot_high, slot_low] = position.slot.to_be_bytes();
    let [a, b, c, d] = position.hash.to_be_bytes();
    [DATA, slot_high, slot_low, db.0, META, a, b, c, d]
}

/// The exclusive end of the records of all keys of a slot in a database.
pub(crate) fn slot_end(db: PhysicalDb, slot: u16) -> [u8; 5] {
    let [slot_high, slot_low] = slot.to_be_bytes();
    [DATA, slot_high, slot_low, db.0, META + 1]
}

/// What a key of the engine names.
pub(crate) enum ParsedKey<'a> {
    /// A key's record; `rest` is the key unless it is a long one.
    Meta {
        db: PhysicalDb,
        position: Position,
        rest: &'a [u8],
    },
    /// An element of a collection.
    Element {
        db: PhysicalDb,
        incarnation: Incarnation,
    },
}

/// Takes an engine key apart.
pub(crate) fn parse_key(key: &[u8]) -> Result<ParsedKey<'_>> {
    let parsed = match key.split_first_chunk::<PREFIX_BYTES>() {
        Some((&[DATA, s0, s1, db, META, h0, h1, h2, h3], rest)) => ParsedKey::Meta {
            db: PhysicalDb(db),
            position: Position {
                slot: u16::from_be_bytes([s0, s1]),
                hash: u32::from_be_bytes([h0, h1, h2, h3]),
            },
            rest,
        },
        Some((&[DATA, _, _, db, ELEMENT, a, b, c, d], &[e, f, g, h, ..])) => ParsedKey::Element {
            db: PhysicalDb(db),
            incarnation: Incarnation(u64::from_be_bytes([a, b, c, d, e, f, g, h])),
        },
        _ => return Err(Error::corrupt("record key", format!("{key:02x?}"))),
    };
    Ok(parsed)
}

/// A record's value without its payload.
#[derive(Clone, Copy)]
pub(crate) struct RecordHeader<'a> {
    pub(crate) kind: Kind,
    pub(crate) encoding: Encoding,
    pub(crate) index: LogIndex,
    pub(crate) expire_at_ms: Option<u64>,
    pub(crate) key: &'a [u8],
}

impl RecordHeader<'_> {
    /// Encodes the bytes that precede the payload.
    #[inline]
    pub(crate) fn encode(&self) -> SmallVec<u8, 32> {
        let long = self.key.len() >= LONG_KEY_BYTES;
        let mut flags = self.kind.code() | self.encoding.code() << ENCODING_SHIFT;
        flags |= self.expire_at_ms.map_or(0, |_| EXPIRES);
        flags |= if long { LONG_KEY } else { 0 };
        let mut out = SmallVec::new();
        out.push(FORMAT);
        out.push(flags);
        put_varint(&mut out, self.index.get());
        if let Some(expire_at_ms) = self.expire_at_ms {
            put_varint(&mut out, expire_at_ms);
        }
        if long {
            put_varint(&mut out, self.key.len() as u64);
            out.extend_from_slice_copy(self.key);
        }
        out
    }
}

/// A record as read from the disk.
#[derive(Clone)]
pub(crate) struct Stored {
    pub(crate) kind: Kind,
    pub(crate) encoding: Encoding,
    pub(crate) index: LogIndex,
    pub(crate) expire_at_ms: Option<u64>,
    /// The key when it is a long one.
    pub(crate) long_key: Option<Bytes>,
    pub(crate) payload: Bytes,
    /// The payload only tells where the string is, until [`Self::attach`].
    is_detached: bool,
}

impl Stored {
    /// Whether the key is unchanged according to its `newest` record. For a large collection, this covers the elements too.
    pub(crate) fn is_unchanged(&self, newest: &Self) -> bool {
        (self.index, &self.payload) == (newest.index, &newest.payload)
    }

    /// False if this is certainly not a large collection's own record. It is faster than decoding.
    #[inline]
    pub(crate) fn may_be_large(value: &[u8]) -> bool {
        let encoding = |flags: &u8| {
            Encoding::from_code(
                Kind::from_code(flags & KIND_MASK)?,
                flags >> ENCODING_SHIFT & ENCODING_MASK,
            )
        };
        value
            .get(1)
            .and_then(encoding)
            .is_some_and(|it| !it.is_flat())
    }

    /// Decodes a record's value.
    pub(crate) fn decode(value: &Bytes) -> Result<Self> {
        let mut input: &[u8] = value;
        Self::decode_parts(&mut input, value).ok_or_else(|| match value.first() {
            Some(&found) if found > DETACHED => Error::Format {
                what: "record",
                found: found.into(),
                known: DETACHED.into(),
            },
            _ => Error::corrupt(
                "record",
                format!("{} bytes starting {:02x?}", value.len(), value.get(..16)),
            ),
        })
    }

    fn decode_parts(input: &mut &[u8], value: &Bytes) -> Option<Self> {
        let &[format @ (FORMAT | DETACHED), flags] = input.split_off(..2)? else {
            return None;
        };
        let index = LogIndex(take_varint(input)?);
        let expire_at_ms = if flags & EXPIRES == 0 {
            None
        } else {
            Some(take_varint(input)?)
        };
        let long_key = if flags & LONG_KEY == 0 {
            None
        } else {
            let length = usize::try_from(take_varint(input)?).ok()?;
            Some(value.slice_ref(input.split_off(..length)?))
        };
        let kind = Kind::from_code(flags & KIND_MASK)?;
        Some(Self {
            kind,
            encoding: Encoding::from_code(kind, flags >> ENCODING_SHIFT & ENCODING_MASK)?,
            index,
            expire_at_ms,
            long_key,
            payload: value.slice_ref(input),
            is_detached: format == DETACHED,
        })
    }
}

/// The number of elements of a collection, from the `meta` in its record.
pub(crate) fn elements_of(meta: &[u8]) -> u64 {
    meta.first_chunk().map_or(0, |len| u64::from_le_bytes(*len))
}

/// The first bytes of an engine key as numbers. They decide nearly all comparisons without reading the keys. The alignment of a `u128`
/// would make each item of a sort up to half as large again.
pub(crate) fn sort_prefix(key: &[u8]) -> (u64, u64) {
    // All keys share the first byte.
    let key = key.get(1..).unwrap_or_default();
    let padded = || std::array::from_fn(|at| key.get(at).copied().unwrap_or(0));
    let prefix = u128::from_be_bytes(key.first_chunk().copied().unwrap_or_else(padded));
    ((prefix >> u64::BITS) as u64, prefix as u64)
}

/// The write index of a record's value, without decoding the rest.
pub(crate) fn write_index(value: &[u8]) -> Option<LogIndex> {
    let (&[FORMAT | DETACHED, _], mut rest) = value.split_first_chunk::<2>()? else {
        return None;
    };
    take_varint(&mut rest).map(LogIndex)
}

/// The database of a data record, and the entry that it dates from: a later flush hides it. `None` for any other record.
pub(crate) fn written_at(key: &[u8], value: &[u8]) -> Option<(PhysicalDb, LogIndex)> {
    match parse_key(key).ok()? {
        ParsedKey::Meta { db, .. } => Some((db, write_index(value)?)),
        ParsedKey::Element { db, incarnation } => Some((db, incarnation.index())),
    }
}

/// Appends `value` in groups of seven bits, the lowest first.
#[inline]
pub(crate) fn put_varint(out: &mut impl Extend<u8>, mut value: u64) {
    while value >= 0x80 {
        out.extend([value as u8 | 0x80]);
        value >>= 7;
    }
    out.extend([value as u8]);
}

/// Takes a number written by [`put_varint`] off the front.
pub(crate) fn take_varint(input: &mut &[u8]) -> Option<u64> {
    let mut value = 0u64;
    for shift in (0..64).step_by(7) {
        let byte = *input.split_off_first()?;
        let bits = u64::from(byte & 0x7f);
        if bits << shift >> shift != bits {
            return None;
        }
        value |= bits << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const DB: PhysicalDb = PhysicalDb(3);

    #[test]
    fn varints_round_trip() {
        for value in [0, 1, 127, 128, 300, 1 << 32, u64::MAX] {
            let mut bytes = Vec::new();
            put_varint(&mut bytes, value);
            assert_eq!(take_varint(&mut &bytes[..]), Some(value));
            assert_eq!(take_varint(&mut &bytes[..bytes.len() - 1]), None);
        }
        assert_eq!(take_varint(&mut &[0xff; 11][..]), None);
    }

    #[test]
    fn records_round_trip() {
        let long = vec![b'x'; LONG_KEY_BYTES];
        for key in [&b"key"[..], &long] {
            for expire_at_ms in [None, Some(1_700_000_000_000)] {
                let head = RecordHeader {
                    kind: Kind::String,
                    encoding: Encoding::Int,
                    index: LogIndex(77),
                    expire_at_ms,
                    key,
                };
                let mut value = head.encode().to_vec();
                value.extend_from_slice(b"12");
                assert_eq!(write_index(&value), Some(LogIndex(77)));
                let stored = Stored::decode(&Bytes::from(value.clone())).unwrap();
                assert_eq!(
                    (stored.kind, stored.encoding, stored.index),
                    (Kind::String, Encoding::Int, LogIndex(77))
                );
                assert_eq!(
                    (stored.expire_at_ms, &stored.payload[..]),
                    (expire_at_ms, &b"12"[..])
                );
                assert_eq!(
                    stored.long_key.as_deref(),
                    (key.len() >= LONG_KEY_BYTES).then_some(key)
                );
                for cut in 0..value.len() - 2 {
                    assert!(Stored::decode(&Bytes::from(value[..cut].to_vec())).is_err());
                }
            }
        }
        assert!(matches!(
            Stored::decode(&Bytes::from_static(&[9, 0, 0])),
            Err(Error::Format { found: 9, .. })
        ));
    }

    #[test]
    fn keys_sort_as_positions_do() {
        let hasher = KeyHasher::new(&[1; 16]);
        let key = |slot, hash, key: &'static [u8]| {
            RecordKey::new(&hasher, DB, Position { slot, hash }, key).to_vec()
        };
        let sorted = [
            key(0, 0, b""),
            key(0, 0, b"a"),
            key(0, 1, b""),
            key(0, u32::MAX, b"z"),
            slot_end(DB, 0).to_vec(),
            key(1, 0, b""),
            key(16383, u32::MAX, b"z"),
            slot_end(DB, 16383).to_vec(),
        ];
        assert!(sorted.is_sorted());
        let Ok(ParsedKey::Meta { db, position, rest }) = parse_key(&sorted[3]) else {
            panic!()
        };
        assert_eq!(
            (db, position, rest),
            (
                DB,
                Position {
                    slot: 0,
                    hash: u32::MAX
                },
                &b"z"[..]
            )
        );
        assert!(parse_key(b"short").is_err());
    }

    #[test]
    fn long_keys_have_bounded_and_distinct_records() {
        let hasher = KeyHasher::new(&[1; 16]);
        let position = Position { slot: 0, hash: 0 };
        let (a, mut b) = (vec![b'k'; 100_000], vec![b'k'; 100_000]);
        b[99_999] = b'l';
        let [a, b] = [&a, &b].map(|key| RecordKey::new(&hasher, DB, position, key).to_vec());
        assert_eq!(a.len(), PREFIX_BYTES + LONG_KEY_BYTES);
        assert_ne!(a, b);
    }
}
