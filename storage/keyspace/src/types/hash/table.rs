//! Large hashes and sets: fields with records of their own. The members of a set are fields whose values are empty.

use bytes::Bytes;
use storage::{Error, Result};

use super::{EXPIRED_TRIES, is_over};
use crate::types::arena::{Address, Element};
use crate::types::drawn::DrawNumbers;
use crate::types::edit::Edit;
use crate::types::element_table::ElementTable;
use crate::types::kind::Encoding;
use crate::types::table::{HashRange, LookupStage};
use crate::types::{
    Block, Draw, Drawn, Elements, KeySpan, Large, Missing, MissingExpiries, Multiset, Size,
    check_len, count_absent, digest, split_key,
};

/// For errors.
const NAME: &str = "hash or set";

/// A large hash, or the inside of a large set.
#[derive(Clone, Default)]
pub struct HashTable {
    pub(in crate::types) fields: ElementTable,
    /// The record of a set's member that does not expire is empty.
    pub(in crate::types) is_of_set: bool,
    expiries: Expiries,
    /// For a part: the number of fields that are only on disk.
    absent: usize,
    /// The expiries of the absent fields.
    absent_expiries: AbsentExpiries,
    /// The ranges of hashes in which no field is absent.
    complete: Vec<HashRange>,
}

/// Absent fields, of which only the expiry times are known.
#[derive(Clone, Copy, Default)]
struct AbsentExpiries {
    fields: usize,
    times: Option<MissingExpiries>,
}

/// When fields expire, earliest first, with their hashes.
#[derive(Clone, Default)]
struct Expiries(Multiset<(u64, u32)>);

impl Expiries {
    #[inline]
    fn replace(&mut self, hash: u32, old: Option<u64>, new: Option<u64>) {
        if old == new {
            return;
        }
        if let Some(at_ms) = old {
            let was_there = self.0.remove((at_ms, hash));
            debug_assert!(was_there, "the index knows every field that expires");
        }
        if let Some(at_ms) = new {
            self.0.insert((at_ms, hash));
        }
    }
}

/// Field, value and expiry.
pub(in crate::types) type Field<'a> = (&'a [u8], &'a [u8], Option<u64>);

/// The address and the expiry of a field that is there.
type Found = (Address, Option<u64>);

/// Reads an element of the table. Its value is the field's record.
#[inline]
pub(super) fn field_of(element: Element<'_>) -> Field<'_> {
    let parsed = RecordHead::parse(element.value);
    debug_assert!(parsed.is_some(), "only valid records are stored");
    let (expire_at_ms, value) = parsed.unwrap_or_default();
    (element.key, value, expire_at_ms)
}

/// Puts the records of a field that has none yet.
fn put_field(hash: u32, element: Element<'_>, edit: &mut Edit<'_>) {
    edit.put(hash, element.key, &[element.value]);
    edit.expire(hash, element.key, None, field_of(element).2);
}

/// The bytes before the value in a field's record: whether it expires, and when.
struct RecordHead([u8; 9], usize);

impl RecordHead {
    fn new(expire_at_ms: Option<u64>) -> Self {
        let mut bytes = [0; 9];
        let Some(at_ms) = expire_at_ms else {
            return Self(bytes, 1);
        };
        if let Some((flag, room)) = bytes.split_first_mut() {
            *flag = 1;
            room.copy_from_slice(&at_ms.to_le_bytes());
        }
        Self(bytes, 9)
    }

    fn bytes(&self) -> &[u8] {
        self.0.get(..self.1).unwrap_or_default()
    }

    /// Expiry and value of a record. `None` if it is damaged.
    #[inline]
    fn parse(record: &[u8]) -> Option<(Option<u64>, &[u8])> {
        match record {
            [] => Some((None, record)),
            [0, value @ ..] => Some((None, value)),
            [1, rest @ ..] => {
                let (at_ms, value) = rest.split_first_chunk()?;
                Some((Some(u64::from_le_bytes(*at_ms)), value))
            }
            _ => None,
        }
    }
}

/// The record of a field that expires, without its value. That is enough to remove the field.
pub(crate) fn record_without_value(expire_at_ms: u64) -> Bytes {
    Bytes::copy_from_slice(RecordHead::new(Some(expire_at_ms)).bytes())
}

impl HashTable {
    /// Sets a value; unless `keeps`, the field does not expire any more. True if the field is new at the entry's time.
    pub(super) fn set(
        &mut self,
        field: &[u8],
        value: &[u8],
        keeps: bool,
        edit: &mut Edit<'_>,
    ) -> bool {
        let hash = edit.hash(field);
        let found = self.find(hash, field);
        let old = found.and_then(|(_, old)| old);
        let is_new = found.is_none() || is_over(old, edit.expiry_ms());
        let expire_at_ms = old.filter(|_| keeps && !is_new);
        self.write(hash, found, (field, value, expire_at_ms), edit);
        is_new
    }

    /// Adds a set's member, unless it is there at the entry's time. Returns whether it has added it.
    #[inline]
    pub(in crate::types) fn add(&mut self, member: &[u8], edit: &mut Edit<'_>) -> bool {
        let hash = edit.hash(member);
        let found = self.find(hash, member);
        let is_new = found.is_none_or(|(_, old)| is_over(old, edit.expiry_ms()));
        if is_new {
            self.write(hash, found, (member, &[], None), edit);
        }
        is_new
    }

    /// Sets value and expiry.
    pub(in crate::types) fn put(
        &mut self,
        hash: u32,
        field: &[u8],
        value: &[u8],
        expire_at_ms: Option<u64>,
        edit: &mut Edit<'_>,
    ) {
        self.write(
            hash,
            self.find(hash, field),
            (field, value, expire_at_ms),
            edit,
        );
    }

    #[inline]
    fn find(&self, hash: u32, field: &[u8]) -> Option<Found> {
        let (address, element) = self.fields.find(hash, field)?;
        Some((address, field_of(element).2))
    }

    /// Sets a field and its records.
    #[inline]
    fn write(&mut self, hash: u32, found: Option<Found>, new: Field<'_>, edit: &mut Edit<'_>) {
        let (field, value, expire_at_ms) = new;
        let head = RecordHead::new(expire_at_ms);
        let record: &[&[u8]] = match (self.is_of_set, expire_at_ms) {
            (true, None) => &[],
            _ => &[head.bytes(), value],
        };
        self.save_field(hash, field, edit);
        edit.put_element(hash, field, record, found.is_none());
        edit.expire(hash, field, found.and_then(|(_, old)| old), expire_at_ms);
        self.store(hash, found, field, record, expire_at_ms);
        self.fields.compact(edit, |_, _| ());
    }

    #[inline]
    fn save_field(&self, hash: u32, field: &[u8], edit: &mut Edit<'_>) {
        edit.save_former(|former| {
            if let Some((_, element)) = self.fields.find(hash, field) {
                former.put(hash, field, &[element.value]);
            }
        });
    }

    /// Sets a field in memory only.
    #[inline]
    fn store(
        &mut self,
        hash: u32,
        found: Option<Found>,
        field: &[u8],
        record: &[&[u8]],
        expire_at_ms: Option<u64>,
    ) {
        match found {
            Some((address, _)) => self.fields.set_value(hash, address, field, record),
            None => _ = self.fields.insert(hash, field, record),
        }
        self.expiries
            .replace(hash, found.and_then(|(_, old)| old), expire_at_ms);
    }

    /// Sets or clears the expiry of a field. True if the field is there.
    pub(in crate::types) fn set_expiry(
        &mut self,
        field: &[u8],
        expire_at_ms: Option<u64>,
        edit: &mut Edit<'_>,
    ) -> bool {
        let hash = edit.hash(field);
        let Some((_, found)) = self.fields.find(hash, field) else {
            return false;
        };
        let value = field_of(found).1.to_vec();
        self.put(hash, field, &value, expire_at_ms, edit);
        true
    }

    /// Removes a field. True if it was there at the entry's time.
    pub(in crate::types) fn remove(&mut self, field: &[u8], edit: &mut Edit<'_>) -> bool {
        let hash = edit.hash(field);
        self.save_field(hash, field, edit);
        let Some((_, expire_at_ms)) = self.forget(hash, field) else {
            return false;
        };
        edit.delete(hash, field);
        edit.expire(hash, field, expire_at_ms, None);
        self.fields.merge_around(hash, edit);
        self.fields.compact(edit, |_, _| ());
        !is_over(expire_at_ms, edit.expiry_ms())
    }

    /// Removes a field in memory only.
    fn forget(&mut self, hash: u32, field: &[u8]) -> Option<Found> {
        let (address, expire_at_ms) = self.find(hash, field)?;
        self.fields.remove(hash, address);
        self.expiries.replace(hash, expire_at_ms, None);
        Some((address, expire_at_ms))
    }

    fn gather(elements: &mut Elements<'_>) -> Result<Self> {
        let mut table = Self::default();
        for element in elements {
            let (key, record) = element?;
            table.set_record(&key, Some(&record))?;
        }
        Ok(table)
    }

    /// Draws a field at random, perhaps an expired one. On a part, it fails if the draw needs absent fields.
    pub(in crate::types) fn draw(
        &self,
        random: &mut dyn FnMut() -> u64,
    ) -> Result<Option<Field<'_>>, HashRange> {
        let drawn = self.fields.draw(self.absent, &self.complete, random)?;
        Ok(drawn.map(|(_, element)| field_of(element)))
    }

    /// See [`ElementTable::draw_ahead`].
    pub(in crate::types) fn draw_ahead<'a>(
        &'a self,
        seeds: &[u64],
    ) -> impl Iterator<Item = (u32, Element<'a>)> + use<'a> {
        self.fields.draw_ahead(self.absent, &self.complete, seeds)
    }

    /// [`Large::missing_for`] of a draw that removes each element before it draws the next one.
    fn missing_to_take(&self, draw: Draw) -> Vec<HashRange> {
        if self.count_expired(draw.now_ms) > 0 {
            return vec![HashRange::ALL];
        }
        let (mut numbers, mut rest) = (DrawNumbers::of(draw), self.clone());
        for to_draw in (1..=draw.drawn.count()).rev() {
            let (hash, field) = match rest
                .fields
                .draw(rest.absent, &rest.complete, &mut || numbers.next())
            {
                Ok(Some((hash, element))) => (hash, element.key.to_vec()),
                Ok(None) => break,
                Err(missing) => return numbers.missing(missing, rest.len(), to_draw),
            };
            rest.forget(hash, &field);
        }
        Vec::new()
    }

    /// Removes up to `limit` fields that have expired at the entry's time, the earliest first; returns how many.
    pub(in crate::types) fn remove_over(&mut self, limit: usize, edit: &mut Edit<'_>) -> usize {
        for removed in 0..limit {
            let Some(field) = self.first_over(edit.expiry_ms()) else {
                return removed;
            };
            self.remove(&field, edit);
        }
        limit
    }

    /// The field that expired first; of several, the one that the index on disk has first.
    pub(super) fn first_over(&self, now_ms: u64) -> Option<Vec<u8>> {
        let (at_ms, hash) = self.expiries.0.first()?;
        let expiry = Some(at_ms).filter(|at_ms| is_over(Some(*at_ms), now_ms))?;
        let fields = self.fields.with_hash(hash).map(field_of);
        let found = fields
            .filter(|(_, _, expire_at_ms)| *expire_at_ms == Some(expiry))
            .min_by_key(|(field, ..)| *field);
        debug_assert!(
            found.is_some(),
            "the index knows only fields that are there"
        );
        found.map(|(field, ..)| field.to_vec())
    }

    /// How many fields have expired at `now_ms`.
    #[inline]
    pub(in crate::types) fn count_expired(&self, now_ms: u64) -> usize {
        match self.next_expiry() {
            Some(at_ms) if is_over(Some(at_ms), now_ms) => {
                let over = self
                    .expiries
                    .0
                    .iter()
                    .take_while(|(at_ms, _)| *at_ms < now_ms)
                    .count();
                // A part is read only at the time for which it was made.
                over + self.absent_expiries.times.map_or(0, |times| times.over)
            }
            _ => 0,
        }
    }

    /// The earliest expiry.
    #[inline]
    pub(in crate::types) fn next_expiry(&self) -> Option<u64> {
        let own = self.expiries.0.first().map(|(at_ms, _)| at_ms);
        match self.absent_expiries.times {
            None => own,
            Some(times) => Some(own.map_or(times.first, |own| own.min(times.first))),
        }
    }

    /// The latest expiry, if every field has one.
    pub(super) fn last_expiry(&self) -> Option<u64> {
        self.latest_expiry()
            .filter(|_| self.expiring() == self.len())
    }

    /// The latest expiry.
    fn latest_expiry(&self) -> Option<u64> {
        let own = self.expiries.0.last().map(|(at_ms, _)| at_ms);
        own.max(self.absent_expiries.times.map(|times| times.last))
    }

    /// How many fields expire.
    fn expiring(&self) -> usize {
        self.expiries.0.len() + self.absent_expiries.fields
    }
}

impl Large for HashTable {
    const ENCODING: Encoding = Encoding::Hashtable;

    fn len(&self) -> usize {
        self.fields.len() + self.absent
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.fields.memory_bytes() + self.expiries.0.memory_bytes()
    }

    fn size(&self) -> Option<Size> {
        Some(Size::new(self.content_bytes(), 0))
    }

    fn content_bytes(&self) -> usize {
        self.fields.arena().content_bytes()
    }

    /// The number of fields; if some expire, how many, the earliest expiry, and the latest.
    fn meta(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&(self.len() as u64).to_le_bytes());
        if let (Some(next), Some(latest)) = (self.next_expiry(), self.latest_expiry()) {
            for number in [self.expiring() as u64, next, latest] {
                out.extend_from_slice(&number.to_le_bytes());
            }
        }
    }

    fn load(meta: &[u8], elements: &mut Elements<'_>) -> Result<Self> {
        let mut table = Self::gather(elements)?;
        table.finish(meta)?;
        Ok(table)
    }

    fn load_part(
        meta: &[u8],
        elements: &mut Elements<'_>,
        missing: &Missing,
    ) -> Result<Option<Self>> {
        let mut table = Self::gather(elements)?;
        table.absent = count_absent(NAME, meta, table.fields.len())?;
        let expiring = numbers_of_meta(meta).map_or(0, |it| it.expiring);
        let absent = usize::try_from(expiring)
            .ok()
            .and_then(|expiring| expiring.checked_sub(table.expiries.0.len()));
        let absent = absent.filter(|absent| (*absent > 0) == missing.expiries.is_some());
        let Some(fields) = absent else {
            return Err(Error::corrupt(
                NAME,
                format!(
                    "{expiring} fields expire, {} are here, of others {:?}",
                    table.expiries.0.len(),
                    missing.expiries
                ),
            ));
        };
        table.absent_expiries = AbsentExpiries {
            fields,
            times: missing.expiries,
        };
        table.complete.clone_from(&missing.complete);
        Ok(Some(table))
    }

    fn missing_for(&self, draw: Draw) -> Vec<HashRange> {
        if let Drawn::Taken(_) = draw.drawn {
            return self.missing_to_take(draw);
        }
        draw.missing_of(self.len(), |random| {
            for _ in 0..EXPIRED_TRIES {
                let Some((field, _, expire_at_ms)) = self.draw(random)? else {
                    return Ok(None);
                };
                if !is_over(expire_at_ms, draw.now_ms) {
                    return Ok(Some(field));
                }
            }
            Err(HashRange::ALL)
        })
    }

    fn set_record(&mut self, key: &[u8], record: Option<&[u8]>) -> Result<()> {
        let (hash, field) = split_key(key)?;
        match record {
            Some(record) => {
                let (expire_at_ms, _) = RecordHead::parse(record)
                    .ok_or_else(|| Error::corrupt("field of a hash", format!("{record:02x?}")))?;
                self.store(hash, self.find(hash, field), field, &[record], expire_at_ms);
            }
            None => {
                self.forget(hash, field);
            }
        }
        Ok(())
    }

    fn finish(&mut self, meta: &[u8]) -> Result<()> {
        check_len(NAME, meta.get(..8).unwrap_or(meta), self.fields.len())?;
        let recorded = numbers_of_meta(meta).map_or(0, |it| it.expiring);
        let expiring = self.expiring();
        if recorded == expiring as u64 {
            return Ok(());
        }
        Err(Error::corrupt(
            NAME,
            format!("{expiring} fields expire where its record says {recorded}"),
        ))
    }

    fn write_all(&self, edit: &mut Edit<'_>) {
        for element in self.fields.iter() {
            put_field(edit.hash(element.key), element, edit);
        }
    }

    fn write_span(&self, span: KeySpan<'_>, edit: &mut Edit<'_>) {
        for (hash, element) in self.fields.in_span(span) {
            put_field(hash, element, edit);
        }
    }

    /// The key of an expiry begins with its time and the hash of its field.
    fn write_expiries(&self, span: KeySpan<'_>, edit: &mut Edit<'_>) {
        let [first, last] = span.prefixes::<12>().map(|key| {
            let [at_ms @ .., a, b, c, d] = key;
            (u64::from_be_bytes(at_ms), u32::from_be_bytes([a, b, c, d]))
        });
        let inside = self.expiries.0.iter_from(first);
        let mut inside = Vec::from_iter(inside.take_while(|it| *it <= last));
        inside.dedup();
        for (_, hash) in span.pick(inside.into_iter()) {
            for element in self.fields.with_hash(hash) {
                put_field(hash, element, edit);
            }
        }
    }

    fn tidy(&mut self, edit: &Edit<'_>) {
        self.fields.compact(edit, |_, _| ());
    }

    #[inline]
    fn warm_cache(&self, step: LookupStage, hash: u32) {
        self.fields.warm_cache(step, hash);
    }

    fn visit_blocks(&self, visit: &mut dyn FnMut(Block)) {
        self.fields.visit_blocks(visit);
    }

    fn digest(&self) -> u64 {
        let fields = self.fields.iter().map(field_of);
        fields.fold(0, |sum, (field, value, expire_at_ms)| {
            if self.is_of_set && expire_at_ms.is_none() {
                return sum.wrapping_add(digest(field));
            }
            // Two hashes, so that a byte that moves from field to value shows.
            let mixed = digest(field).rotate_left(32) ^ digest(value);
            let mixed = mixed ^ expire_at_ms.map_or(0, |at_ms| digest(&at_ms.to_le_bytes()));
            sum.wrapping_add(digest(&mixed.to_le_bytes()))
        })
    }
}

/// The summary of expiring fields in the key's own record: see [`HashTable::meta`].
struct ExpirySummary {
    fields: u64,
    expiring: u64,
    next: u64,
    latest: u64,
}

fn numbers_of_meta(meta: &[u8]) -> Option<ExpirySummary> {
    let number = |nth: usize| {
        let bytes = meta.get(nth * size_of::<u64>()..)?.first_chunk()?;
        Some(u64::from_le_bytes(*bytes))
    };
    Some(ExpirySummary {
        fields: number(0)?,
        expiring: number(1)?,
        next: number(2)?,
        latest: number(3)?,
    })
}

/// The earliest and the latest expiry of fields, from the key's own record; `None` if no field expires.
pub(crate) fn expiry_bounds_of_meta(meta: &[u8]) -> Option<(u64, u64)> {
    numbers_of_meta(meta).map(|it| (it.next, it.latest))
}

/// The earliest expiry of fields, and the latest one if all have one, from the key's own record.
pub(crate) fn expiries_of_meta(meta: &[u8]) -> (Option<u64>, Option<u64>) {
    let Some(meta_numbers) = numbers_of_meta(meta) else {
        return (None, None);
    };
    let last = (meta_numbers.expiring == meta_numbers.fields).then_some(meta_numbers.latest);
    (Some(meta_numbers.next), last)
}
