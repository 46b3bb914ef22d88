//! Hashes: values by field.
//!
//! **Expiry of fields.** An expired field is invisible to every [`HashRef`] that was given the time ([`HashRef::at`]), and every change
//! treats it as missing. A log entry removes it: the data set finds hashes by [`HashRef::next_expiry_ms`], and calls
//! [`Expiring::remove_expired`].

pub(super) mod flat;
mod rdb;
mod table;

use storage::level::Level;

pub(crate) use rdb::read_valkey_hash;
pub use table::HashTable;
pub(crate) use table::{expiries_of_meta, expiry_bounds_of_meta, record_without_value};

use super::arena::Element;
use super::codec::{Dialect, ExpiringField, Sink};
use super::edit::Edit;
use super::item::Item;
use super::kind::Encoding;
use super::listpack::{self, Listpack, ListpackRef};
use super::table::{Cursors, TableOrder};
use super::{Collection, DigestFn, Expiring, Large, Layout, Parts, ValueDigest, unordered};
use flat::Triples;
use table::field_of;

/// After this many random draws of expired fields, the first live field is taken instead.
const EXPIRED_TRIES: usize = 100;

/// A hash.
pub enum Hash {
    /// Few short fields; field and value in turn, in order of insertion.
    Listpack(Listpack),
    /// Few short fields of which some expire or once did; field, value and expiry in turn, the earliest expiry first.
    ListpackEx(Listpack),
    /// Anything else.
    Table(Box<HashTable>),
}

/// A hash to read, at a time.
#[derive(Clone, Copy)]
pub struct HashRef<'a> {
    source: Source<'a>,
    now_ms: u64,
    order: TableOrder,
}

#[derive(Clone, Copy)]
enum Source<'a> {
    Listpack(ListpackRef<'a>),
    ListpackEx(ListpackRef<'a>),
    Table(&'a HashTable),
}

/// A field still exists in its last millisecond, as a key does.
#[inline]
fn is_over(expire_at_ms: Option<u64>, now_ms: u64) -> bool {
    expire_at_ms.is_some_and(|at_ms| now_ms > at_ms)
}

impl Default for Hash {
    fn default() -> Self {
        Self::Listpack(Listpack::new())
    }
}

impl Hash {
    /// A view for reading, including expired fields.
    #[inline]
    pub fn as_ref(&self) -> HashRef<'_> {
        let source = match self {
            Self::Listpack(listpack) => Source::Listpack(listpack.as_ref()),
            Self::ListpackEx(listpack) => Source::ListpackEx(listpack.as_ref()),
            Self::Table(table) => Source::Table(table),
        };
        HashRef::of(source)
    }

    /// Announces that these fields are about to be set. As in Redis, the hash becomes large at once if they would not fit a flat one, even
    /// if some of them are the same field.
    pub fn expect(&mut self, pairs: &[[&[u8]; 2]], edit: &mut Edit<'_>) {
        let limits = edit.limits();
        let longest = limits.hash_max_listpack_value;
        let is_long = |pair: &[&[u8]; 2]| pair.iter().any(|bytes| bytes.len() > longest);
        let fits = pairs.len() <= limits.hash_max_listpack_entries && !pairs.iter().any(is_long);
        if !fits && self.as_ref().is_flat() {
            self.enlarge(edit);
        }
    }

    /// Sets the value of `field`, which does not expire any more. True if the field is new.
    pub fn set(&mut self, field: &[u8], value: &[u8], edit: &mut Edit<'_>) -> bool {
        self.put(field, value, false, edit)
    }

    /// Sets the value of `field`, and keeps its expiry. True if the field is new.
    pub fn set_keeping_expiry(&mut self, field: &[u8], value: &[u8], edit: &mut Edit<'_>) -> bool {
        self.put(field, value, true, edit)
    }

    fn put(&mut self, field: &[u8], value: &[u8], keeps: bool, edit: &mut Edit<'_>) -> bool {
        if !self.has_room(field, value, edit) {
            self.enlarge(edit);
        }
        match self {
            Self::Listpack(listpack) => {
                edit.changed();
                set_flat(listpack, field, value)
            }
            Self::ListpackEx(listpack) => {
                edit.changed();
                flat::set(listpack, field, value, keeps, edit.expiry_ms())
            }
            Self::Table(table) => table.set(field, value, keeps, edit),
        }
    }

    /// False if a flat hash has to become large first.
    fn has_room(&self, field: &[u8], value: &[u8], edit: &Edit<'_>) -> bool {
        let (listpack, step) = match self {
            Self::Listpack(listpack) => (listpack.as_ref(), 2),
            Self::ListpackEx(listpack) => (listpack.as_ref(), flat::STEP),
            Self::Table(_) => return true,
        };
        let limits = edit.limits();
        let longest = limits.hash_max_listpack_value;
        field.len() <= longest
            && value.len() <= longest
            && (listpack.len() / step < limits.hash_max_listpack_entries
                || listpack.find(field, step).is_some())
    }

    /// Removes `field`. True if it was there.
    pub fn remove(&mut self, field: &[u8], edit: &mut Edit<'_>) -> bool {
        match self {
            Self::Listpack(listpack) => {
                let Some(at) = listpack.as_ref().find(field, 2) else {
                    return false;
                };
                listpack.remove(at, 2);
                edit.changed();
                true
            }
            Self::ListpackEx(listpack) => flat::remove(listpack, field, edit),
            Self::Table(table) => table.remove(field, edit),
        }
    }

    /// Becomes large.
    fn enlarge(&mut self, edit: &mut Edit<'_>) {
        let mut table = Box::<HashTable>::default();
        edit.begin();
        let (mut field_buffer, mut value_buffer) = (itoa::Buffer::new(), itoa::Buffer::new());
        for (field, value, expire_at_ms) in self.as_ref().iter_expiring() {
            let (field, value) = (
                field.bytes(&mut field_buffer),
                value.bytes(&mut value_buffer),
            );
            table.put(edit.hash(field), field, value, expire_at_ms, edit);
        }
        *self = Self::Table(table);
    }
}

impl Expiring for Hash {
    fn expiry_of(&self, field: &[u8], edit: &Edit<'_>) -> Option<Option<u64>> {
        let fields = self.as_ref().at(edit.expiry_ms());
        Some(fields.get_expiring(field, |it| edit.hash(it))?.1)
    }

    fn remove_element(&mut self, field: &[u8], edit: &mut Edit<'_>) -> bool {
        self.remove(field, edit)
    }

    /// As in Redis, a flat hash switches to the encoding with expiries, even if no field gets one.
    fn expect_expiry(&mut self, edit: &mut Edit<'_>) {
        if let Self::Listpack(listpack) = self {
            *self = Self::ListpackEx(flat::from_pairs(listpack.as_ref()));
            edit.changed();
        }
    }

    fn set_expiry(&mut self, field: &[u8], expire_at_ms: Option<u64>, edit: &mut Edit<'_>) -> bool {
        self.expect_expiry(edit);
        match self {
            Self::Listpack(_) => false,
            Self::ListpackEx(listpack) => flat::set_expiry(listpack, field, expire_at_ms, edit),
            Self::Table(table) => table.set_expiry(field, expire_at_ms, edit),
        }
    }

    fn remove_expired(&mut self, limit: usize, edit: &mut Edit<'_>) -> usize {
        match self {
            Self::Listpack(_) => 0,
            Self::ListpackEx(listpack) => flat::remove_over(listpack, limit, edit),
            Self::Table(table) => table.remove_over(limit, edit),
        }
    }

    fn first_expired(&self, now_ms: u64) -> Option<Vec<u8>> {
        self.as_ref().first_expired(now_ms)
    }

    fn is_emptied(&self) -> bool {
        self.as_ref().is_empty()
    }
}

/// True if the field is new.
fn set_flat(listpack: &mut Listpack, field: &[u8], value: &[u8]) -> bool {
    match listpack.as_ref().find(field, 2) {
        Some(at) => {
            let mut entries = listpack.as_ref().iter_from(at);
            entries.next();
            let at = entries.offset();
            listpack.replace(at, value);
            false
        }
        None => {
            listpack.push_back(field);
            listpack.push_back(value);
            true
        }
    }
}

impl<'a> HashRef<'a> {
    /// The hash as of a time: fields that expired before it are hidden.
    #[inline]
    pub fn at(self, now_ms: u64) -> Self {
        Self { now_ms, ..self }
    }

    /// The hash with its fields iterated in this order.
    #[inline]
    pub fn in_order(self, order: TableOrder) -> Self {
        Self { order, ..self }
    }

    #[inline]
    fn of(source: Source<'a>) -> Self {
        Self {
            source,
            now_ms: 0,
            order: TableOrder::Any,
        }
    }

    /// Number of fields.
    #[inline]
    pub fn len(self) -> usize {
        match self.source {
            Source::Listpack(listpack) => listpack.len() / 2,
            Source::ListpackEx(listpack) => {
                listpack.len() / flat::STEP - flat::count_expired(listpack, self.now_ms)
            }
            Source::Table(table) => table.len() - table.count_expired(self.now_ms),
        }
    }

    /// True without fields.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Whether the hash is flat: few short fields, which have an order.
    #[inline]
    pub fn is_flat(self) -> bool {
        !matches!(self.source, Source::Table(_))
    }

    /// The encoding and bytes of a flat hash, including expired fields; `None` for a large hash.
    pub fn flat(self) -> Option<(Encoding, ListpackRef<'a>)> {
        match self.source {
            Source::Listpack(listpack) => Some((Encoding::Listpack, listpack)),
            Source::ListpackEx(listpack) => Some((Encoding::ListpackEx, listpack)),
            Source::Table(_) => None,
        }
    }

    /// The value of `field`. `hash` is called for the field's keyed hash only if that is needed.
    #[inline]
    pub fn get(self, field: &[u8], hash: impl FnOnce(&[u8]) -> u32) -> Option<Item<'a>> {
        Some(self.get_expiring(field, hash)?.0)
    }

    /// The value of `field`, and when it expires. See [`Self::get`].
    #[inline]
    pub fn get_expiring(
        self,
        field: &[u8],
        hash: impl FnOnce(&[u8]) -> u32,
    ) -> Option<(Item<'a>, Option<u64>)> {
        let (value, expire_at_ms) = match self.source {
            Source::Listpack(listpack) => {
                let mut entries = listpack.iter_from(listpack.find(field, 2)?);
                entries.next();
                (entries.next()?, None)
            }
            Source::ListpackEx(listpack) => {
                let (_, value, expire_at_ms) =
                    flat::triple(listpack, listpack.find(field, flat::STEP)?)?;
                (value, expire_at_ms)
            }
            Source::Table(table) => {
                let (_, value, expire_at_ms) = field_of(table.fields.find(hash(field), field)?.1);
                (Item::Bytes(value), expire_at_ms)
            }
        };
        (!is_over(expire_at_ms, self.now_ms)).then_some((value, expire_at_ms))
    }

    /// All fields with their values, each once.
    pub fn iter(self) -> impl Iterator<Item = (Item<'a>, Item<'a>)> + use<'a> {
        self.iter_expiring().map(|(field, value, _)| (field, value))
    }

    /// All fields with their values and expiries, each once.
    pub fn iter_expiring(self) -> HashIter<'a> {
        let walk = match self.source {
            Source::Listpack(listpack) => Walk::Listpack(listpack.iter()),
            Source::ListpackEx(listpack) => Walk::ListpackEx(Triples(listpack.iter())),
            Source::Table(table) => Walk::Table(table.fields.iter_in(self.order)),
        };
        HashIter {
            walk,
            now_ms: self.now_ms,
        }
    }

    /// A pair drawn with equal chances; the same numbers give the same pair on every replica.
    pub fn random(self, random: &mut dyn FnMut() -> u64) -> Option<(Item<'a>, Item<'a>)> {
        match self.source {
            Source::Listpack(listpack) => {
                let nth = random().checked_rem(self.len() as u64)?;
                let mut entries = listpack.iter_at(nth as usize * 2);
                Some((entries.next()?, entries.next()?))
            }
            Source::ListpackEx(listpack) => {
                // Expired fields come first.
                let over = flat::count_expired(listpack, self.now_ms);
                let nth = random().checked_rem(self.len() as u64)? as usize + over;
                let (field, value, _) = Triples(listpack.iter_at(nth * flat::STEP)).next()?;
                Some((field, value))
            }
            Source::Table(table) => {
                for _ in 0..EXPIRED_TRIES {
                    let drawn = table.draw(random);
                    debug_assert!(drawn.is_ok(), "a part has what is drawn from it");
                    let (field, value, expire_at_ms) = drawn.ok().flatten()?;
                    if !is_over(expire_at_ms, self.now_ms) {
                        return Some((Item::Bytes(field), Item::Bytes(value)));
                    }
                }
                self.iter().next()
            }
        }
    }

    /// Continues a scan from a cursor (0: from the start) over about `count` fields. Returns the next cursor, 0 at the end. A flat hash is
    /// returned whole.
    pub fn scan(
        self,
        cursor: u64,
        count: usize,
        cursors: Cursors,
    ) -> (u64, Vec<(Item<'a>, Item<'a>)>) {
        let Source::Table(table) = self.source else {
            return (0, self.iter().collect());
        };
        let (next, fields) = table.fields.scan(cursor, count, cursors);
        let fields = fields.map(field_of);
        let there = fields.filter(|(_, _, expire_at_ms)| !is_over(*expire_at_ms, self.now_ms));
        let items = there.map(|(field, value, _)| (Item::Bytes(field), Item::Bytes(value)));
        (next, items.collect())
    }

    /// The field that expired first at `now_ms`. The view must not hide expired fields.
    pub(super) fn first_expired(self, now_ms: u64) -> Option<Vec<u8>> {
        if let Source::Table(table) = self.source {
            return table.first_over(now_ms);
        }
        let (field, _, expire_at_ms) = self.iter_expiring().next()?;
        is_over(expire_at_ms, now_ms).then(|| field.to_vec())
    }

    /// The earliest expiry of a field, whether it has passed or not.
    #[inline]
    pub fn next_expiry_ms(self) -> Option<u64> {
        match self.source {
            Source::Listpack(_) => None,
            Source::ListpackEx(listpack) => flat::next_expiry(listpack),
            Source::Table(table) => table.next_expiry(),
        }
    }

    /// The latest expiry, if every field has one: the hash no longer exists after that time.
    pub fn last_expiry_ms(self) -> Option<u64> {
        match self.source {
            Source::Listpack(_) => None,
            Source::ListpackEx(listpack) => flat::last_expiry(listpack),
            Source::Table(table) => table.last_expiry(),
        }
    }
}

/// Fields with their values and expiries, each once. See [`HashRef::iter_expiring`].
pub struct HashIter<'a> {
    walk: Walk<'a>,
    now_ms: u64,
}

enum Walk<'a> {
    Listpack(listpack::Iter<'a>),
    ListpackEx(Triples<'a>),
    Table(Box<dyn Iterator<Item = Element<'a>> + 'a>),
}

impl<'a> Iterator for HashIter<'a> {
    type Item = (Item<'a>, Item<'a>, Option<u64>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let triple = match &mut self.walk {
                Walk::Listpack(entries) => return Some((entries.next()?, entries.next()?, None)),
                Walk::ListpackEx(triples) => triples.next()?,
                Walk::Table(fields) => {
                    let (field, value, expire_at_ms) = field_of(fields.next()?);
                    (Item::Bytes(field), Item::Bytes(value), expire_at_ms)
                }
            };
            if !is_over(triple.2, self.now_ms) {
                return Some(triple);
            }
        }
    }
}

impl Collection for Hash {
    const LAYOUT: Layout = Layout::Members;
    type Large = HashTable;
    type Ref<'a> = HashRef<'a>;
    type Decoded = Vec<ExpiringField>;

    fn from_flat(encoding: Encoding, bytes: Vec<u8>) -> Self {
        let listpack = Listpack::from_bytes(bytes);
        match encoding {
            Encoding::ListpackEx => Self::ListpackEx(listpack),
            _ => Self::Listpack(listpack),
        }
    }

    fn from_large(large: Box<HashTable>) -> Self {
        Self::Table(large)
    }

    fn into_parts(self) -> Parts<HashTable> {
        match self {
            Self::Listpack(listpack) => Parts::Flat(Encoding::Listpack, listpack.into_bytes()),
            Self::ListpackEx(listpack) => Parts::Flat(Encoding::ListpackEx, listpack.into_bytes()),
            Self::Table(table) => Parts::Large(table),
        }
    }

    fn flat_ref(encoding: Encoding, bytes: &[u8]) -> HashRef<'_> {
        let listpack = ListpackRef::new(bytes);
        let source = match encoding {
            Encoding::ListpackEx | Encoding::SetListpackEx => Source::ListpackEx(listpack),
            _ => Source::Listpack(listpack),
        };
        HashRef::of(source)
    }

    fn large_ref(large: &HashTable) -> HashRef<'_> {
        HashRef::of(Source::Table(large))
    }

    fn is_vacant(&self) -> bool {
        self.as_ref().is_empty()
    }

    #[inline]
    fn seen(hash: Self::Ref<'_>, now_ms: u64, order: TableOrder) -> Self::Ref<'_> {
        hash.at(now_ms).in_order(order)
    }

    fn element_count(hash: HashRef<'_>) -> usize {
        hash.len()
    }

    fn element_bytes(_: HashRef<'_>) -> usize {
        0
    }

    fn value_digest(fields: HashRef<'_>, hash: DigestFn) -> ValueDigest {
        unordered(fields.iter_expiring().map(|(field, value, at_ms)| {
            let at_ms = at_ms.unwrap_or(0).to_le_bytes();
            hash(&[&field.to_vec(), &value.to_vec(), &at_ms])
        }))
    }

    fn write_rdb(hash: HashRef<'_>, dialect: Dialect, out: &mut dyn Sink) -> u16 {
        rdb::write(out, hash, dialect)
    }

    fn read_rdb(code: u8, input: &mut &[u8], _: Level) -> Option<Self::Decoded> {
        rdb::read(code, input)
    }
}

#[cfg(test)]
mod tests;
