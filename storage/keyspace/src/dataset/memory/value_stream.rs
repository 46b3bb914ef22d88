//! The format in which a snapshot from memory carries what a partial checkpoint omits.
//!
//! A batch is a sequence of items. Integers are little endian. A *string* is its length as a varint, and its bytes.
//!
//! | item | bytes |
//! |---|---|
//! | recent changes | `fe`, string |
//! | key counts | `ff`, db:u8, chunk:u8, string |
//! | flat value | db:u8, slot:u16, hash:u32, access:u32, kind:u8, encoding:u8, expires:u8, expiry:u64 if it does, key string, value string |
//! | collection | the same with its metadata as the value; then slot:u16, incarnation:u64, and one string with its elements |
//!
//! Each element is two strings: hash (big endian) and rest of its engine key, and its payload. Values come in no order.
//! A slot move sends the elements of an omitted collection in the same form, so that part is also a format of the log.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use storage::ids::{ALL_DB_COUNT, SLOT_COUNT};

use super::access::Access;
use super::collection::LargeValue;
use super::entry::{BoxedValue, Entry, Flat};
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{
    ElementPlace, Incarnation, PhysicalDb, put_varint, take_varint,
};
use crate::types::{Edit, Encoding, KeyHasher, Kind, Limits, Records};

const RECENT_CHANGES: u8 = 0xfe;
const COUNTS: u8 = 0xff;

/// One item of a batch.
pub(crate) enum Item<'b> {
    /// The system record of the changes that decide WATCH.
    RecentChanges(&'b [u8]),
    /// The system record of one chunk of a database's key counts.
    Counts(PhysicalDb, u8, &'b [u8]),
    /// A key with its value.
    Value(PhysicalDb, Position, Entry),
}

/// Appends [`Item::RecentChanges`].
pub(crate) fn put_recent_changes(out: &mut Vec<u8>, record: &[u8]) {
    out.push(RECENT_CHANGES);
    put_string(out, &[record]);
}

/// Appends [`Item::Counts`].
pub(crate) fn put_counts(out: &mut Vec<u8>, db: PhysicalDb, chunk: u8, record: &[u8]) {
    out.extend([COUNTS, db.0, chunk]);
    put_string(out, &[record]);
}

/// Appends [`Item::Value`], unless the checkpoint has the value.
pub(crate) fn put_value(
    out: &mut Vec<u8>,
    hasher: &KeyHasher,
    (db, at): (PhysicalDb, Position),
    entry: &Entry,
) {
    if entry.has_element_records() {
        return;
    }
    out.push(db.0);
    out.put_u16_le(at.slot);
    out.put_u32_le(at.hash);
    out.put_u32_le(entry.access().to_bits());
    let expire_at_ms = entry.expire_at_ms();
    let (kind, encoding) = (entry.kind().code(), entry.encoding().code());
    out.extend([kind, encoding, expire_at_ms.is_some().into()]);
    expire_at_ms.inspect(|at_ms| out.put_u64_le(*at_ms));
    put_string(out, &[entry.key()]);
    let Some((place, object)) = entry.collected() else {
        return put_string(out, &[entry.bytes()]);
    };
    let mut meta = Vec::new();
    object.meta(&mut meta);
    put_string(out, &[&meta]);
    out.put_u16_le(place.slot);
    out.put_u64_le(place.incarnation.0);
    put_string(out, &[&encode_elements(object, hasher)]);
}

/// All elements of a collection, for [`load`].
pub(crate) fn encode_elements(object: &LargeValue, hasher: &KeyHasher) -> Vec<u8> {
    let mut elements = ElementWriter::default();
    object.write_all(&mut Edit::new(&Limits::default(), hasher, 0, &mut elements));
    elements.0
}

/// Takes the first item off a batch. `None` if it is malformed.
pub(crate) fn take_item<'b>(input: &mut &'b [u8]) -> Option<Item<'b>> {
    let database = |number| (number < ALL_DB_COUNT).then_some(PhysicalDb(number));
    match input.try_get_u8().ok()? {
        RECENT_CHANGES => Some(Item::RecentChanges(take_string(input)?)),
        COUNTS => {
            let [db, chunk] = *input.split_off(..2)?.first_chunk()?;
            Some(Item::Counts(database(db)?, chunk, take_string(input)?))
        }
        db => take_value(database(db)?, input),
    }
}

fn take_value<'b>(db: PhysicalDb, input: &mut &'b [u8]) -> Option<Item<'b>> {
    let at = Position {
        slot: take_slot(input)?,
        hash: input.try_get_u32_le().ok()?,
    };
    let access = Access::from_bits(input.try_get_u32_le().ok()?);
    let [kind, encoding, expires] = *input.split_off(..3)?.first_chunk()?;
    let kind = Kind::from_code(kind)?;
    let encoding = Encoding::from_code(kind, encoding)?;
    let expire_at_ms = match expires {
        0 => None,
        _ => Some(input.try_get_u64_le().ok()?),
    };
    let (key, value) = (take_string(input)?, take_string(input)?);
    if encoding.is_flat() {
        let parts = Flat {
            value,
            kind,
            encoding,
            expire_at_ms,
        };
        return Some(Item::Value(db, at, Entry::flat(key, parts, access)));
    }
    let place = ElementPlace {
        slot: take_slot(input)?,
        db,
        incarnation: Incarnation(input.try_get_u64_le().ok()?),
    };
    let object = load(kind, value, take_string(input)?).filter(|_| !place.has_records())?;
    let value = BoxedValue::Elements { place, object };
    let entry = Entry::large(key, value, expire_at_ms, access);
    Some(Item::Value(db, at, entry))
}

/// Builds a collection as a load from the disk does, which gets the records in the order of their keys.
pub(crate) fn load(kind: Kind, meta: &[u8], elements: &[u8]) -> Option<LargeValue> {
    let elements = Bytes::copy_from_slice(elements);
    let (mut input, mut records) = (&elements[..], Vec::new());
    while !input.is_empty() {
        records.push((take_string(&mut input)?, take_string(&mut input)?));
    }
    records.sort_unstable();
    let shared = |(key, value)| Ok((elements.slice_ref(key), elements.slice_ref(value)));
    LargeValue::load(kind, meta, &mut records.into_iter().map(shared)).ok()
}

fn take_slot(input: &mut &[u8]) -> Option<u16> {
    let slot = input.try_get_u16_le().ok()?;
    (slot < SLOT_COUNT).then_some(slot)
}

fn put_string(out: &mut Vec<u8>, parts: &[&[u8]]) {
    put_varint(out, parts.iter().map(|part| part.len() as u64).sum());
    parts.iter().for_each(|part| out.extend_from_slice(part));
}

fn take_string<'b>(input: &mut &'b [u8]) -> Option<&'b [u8]> {
    let length = usize::try_from(take_varint(input)?).ok()?;
    input.split_off(..length)
}

/// Encodes the records of a whole collection. It leaves out the indexes by score and by expiry, which a load does not read.
#[derive(Default)]
struct ElementWriter(Vec<u8>);

impl Records for ElementWriter {
    fn put(&mut self, hash: u32, rest: &[u8], value: &[&[u8]], _is_new: bool) {
        put_string(&mut self.0, &[&hash.to_be_bytes(), rest]);
        put_string(&mut self.0, value);
    }

    fn put_shared(&mut self, hash: u32, value: &Arc<Vec<u8>>) {
        self.put(hash, &[], &[value], true);
    }

    fn put_score(&mut self, hash: u32, member: &[u8], score: f64, _old: Option<f64>) {
        self.put(hash, member, &[&score.to_le_bytes()], true);
    }

    fn put_expiry(&mut self, _at_ms: u64, _hash: u32, _rest: &[u8]) {}
    fn begin(&mut self) {}
    fn delete(&mut self, _hash: u32, _rest: &[u8]) {}
    fn delete_score(&mut self, _hash: u32, _member: &[u8], _old: f64) {}
    fn delete_expiry(&mut self, _at_ms: u64, _hash: u32, _rest: &[u8]) {}
    fn end(&mut self) {}
}
