//! The result of a lookup: a value from memory or from the disk.

use std::borrow::Cow;
use std::ops::Deref;

use super::format::record::{Stored, elements_of};
use super::memory::collection::{IsCollected, LargeValue};
use super::memory::entry::Entry;
use crate::types::codec::{Dialect, Sink};
use crate::types::relations::Relations;
use crate::types::table::TableOrder;
use crate::types::{self, Collection, DigestFn, Encoding, Kind, Size, ValueDigest, collected};

/// A key's value: borrowed from memory, or just read from the disk.
pub struct Object<'a> {
    source: ObjectSource<'a>,
    now_ms: u64,
    order: TableOrder,
}

enum ObjectSource<'a> {
    Memory(&'a Entry),
    Disk(ValueOwner<'a>),
}

/// A value read from the disk. The elements of a large collection are present only if the reader asked for them.
pub(crate) struct ReadValue {
    pub(super) stored: Stored,
    pub(super) object: Option<LargeValue>,
}

/// The owner of a value read from the disk: the object itself, or the reader that fetched it.
enum ValueOwner<'a> {
    Own(Box<ReadValue>),
    Fetched(&'a ReadValue),
}

impl Deref for ValueOwner<'_> {
    type Target = ReadValue;

    fn deref(&self) -> &ReadValue {
        match self {
            Self::Own(found) => found,
            Self::Fetched(found) => found,
        }
    }
}

impl<'a> Object<'a> {
    #[inline]
    fn new(source: ObjectSource<'a>, now_ms: u64) -> Self {
        Self {
            source,
            now_ms,
            order: TableOrder::Any,
        }
    }

    #[inline]
    pub(super) fn memory(entry: &'a Entry, now_ms: u64) -> Self {
        Self::new(ObjectSource::Memory(entry), now_ms)
    }

    pub(super) fn disk(stored: Stored, object: Option<LargeValue>, now_ms: u64) -> Self {
        let found = Box::new(ReadValue { stored, object });
        Self::new(ObjectSource::Disk(ValueOwner::Own(found)), now_ms)
    }

    pub(super) fn fetched(found: &'a ReadValue, now_ms: u64) -> Self {
        Self::new(ObjectSource::Disk(ValueOwner::Fetched(found)), now_ms)
    }

    /// Sets the order in which the elements are returned.
    #[inline]
    pub(super) fn in_order(self, order: TableOrder) -> Self {
        Self { order, ..self }
    }

    /// Prepares a value for serialization while the Region's time is `skew_ms` ahead. Only the messages of a stream expire by Unix time.
    pub fn set_skew_ms(&mut self, skew_ms: u64) {
        if self.kind() == Kind::Stream {
            self.now_ms = self.now_ms.saturating_sub(skew_ms);
        }
    }

    /// The type.
    pub fn kind(&self) -> Kind {
        match &self.source {
            ObjectSource::Memory(entry) => entry.kind(),
            ObjectSource::Disk(found) => found.stored.kind,
        }
    }

    /// The representation.
    pub fn encoding(&self) -> Encoding {
        match &self.source {
            ObjectSource::Memory(entry) => entry.encoding(),
            ObjectSource::Disk(found) => found.stored.encoding,
        }
    }

    /// The expiry, in milliseconds of Unix time. `None` if the key never expires.
    #[inline]
    pub fn expire_at_ms(&self) -> Option<u64> {
        match &self.source {
            ObjectSource::Memory(entry) => entry.expire_at_ms(),
            ObjectSource::Disk(found) => found.stored.expire_at_ms,
        }
    }

    /// The bytes of a string, or `None` for any other type. Integers are in their decimal form. [`Self::string_ref`] does not copy a large
    /// string.
    #[inline]
    pub fn string(&self) -> Option<Cow<'_, [u8]>> {
        Some(self.string_ref()?.bytes())
    }

    /// The bytes of a flat value. Meaningless for a large collection.
    #[inline]
    pub(super) fn payload(&self) -> &[u8] {
        match &self.source {
            ObjectSource::Memory(entry) => entry.bytes(),
            ObjectSource::Disk(found) => &found.stored.payload,
        }
    }

    /// The number of elements of a large collection, as its record counts them. It is the same in memory and on disk. A chunked string
    /// counts one element per 128 bytes. `None` for a flat value.
    pub fn large_len(&self) -> Option<usize> {
        match &self.source {
            ObjectSource::Memory(entry) => {
                entry.collected().map(|(_, object)| object.recorded_len())
            }
            ObjectSource::Disk(found) if found.stored.encoding.is_flat() => None,
            ObjectSource::Disk(found) => {
                usize::try_from(elements_of(found.stored.meta().ok()?)).ok()
            }
        }
    }

    /// The size of a large collection, if it is known.
    pub(super) fn size(&self) -> Option<Size> {
        match &self.source {
            ObjectSource::Memory(entry) => entry.collected()?.1.size(),
            ObjectSource::Disk(found) => found.stored.size(),
        }
    }

    /// The record of a value that was read from the disk.
    pub(super) fn stored(&self) -> Option<&Stored> {
        match &self.source {
            ObjectSource::Memory(_) => None,
            ObjectSource::Disk(found) => Some(&found.stored),
        }
    }

    /// The length of a flat value's encoding, the same in memory and on disk. 0 for a large value.
    pub fn flat_bytes(&self) -> usize {
        match self.encoding().is_flat() {
            true => self.payload().len(),
            false => 0,
        }
    }

    /// The large collection, if the value is one and its elements were read.
    pub(super) fn collected(&self) -> Option<&LargeValue> {
        match &self.source {
            ObjectSource::Memory(entry) => entry.collected().map(|(_, object)| object),
            ObjectSource::Disk(found) => found.object.as_ref(),
        }
    }

    /// Whether it is a large collection whose elements were not read.
    pub(crate) fn lacks_elements(&self) -> bool {
        !self.encoding().is_flat() && self.collected().is_none()
    }

    /// The work of going through up to `elements` of its elements, or bytes of a string. A small element counts 1, and a long one more.
    /// Only large values in memory count: all others are bounded by their limits.
    #[inline]
    pub fn work(&self, elements: usize) -> u64 {
        match &self.source {
            ObjectSource::Memory(entry) => entry
                .collected()
                .map_or(0, |(_, object)| object.work(elements)),
            ObjectSource::Disk(_) => 0,
        }
    }

    /// The work of going through the whole value.
    #[inline]
    pub fn all_work(&self) -> u64 {
        self.work(usize::MAX)
    }

    /// The collection, or `None` for any other type.
    #[inline]
    fn collection<C: IsCollected>(&self) -> Option<C::Ref<'_>> {
        if self.kind() != C::KIND {
            return None;
        }
        let encoding = self.encoding();
        let value = if encoding.is_flat() {
            C::flat_ref(encoding, self.payload())
        } else {
            self.collected()?.read::<C>()?
        };
        Some(C::seen(value, self.now_ms, self.order))
    }

    /// When the first element of a hash or set expires, and when the last one does if all do.
    #[inline]
    pub(super) fn field_expiries_ms(&self) -> (Option<u64>, Option<u64>) {
        match &self.source {
            ObjectSource::Memory(entry) => entry.expiring_fields().map_or((None, None), |hash| {
                let next = hash.next_expiry_ms();
                (next, next.and_then(|_| hash.last_expiry_ms()))
            }),
            ObjectSource::Disk(found) => found.stored.field_expiries_ms(),
        }
    }

    /// When the key or one of its fields expires first.
    pub(super) fn first_expiry_ms(&self) -> Option<u64> {
        let (next_field, _) = self.field_expiries_ms();
        self.expire_at_ms().into_iter().chain(next_field).min()
    }

    /// Milliseconds since the last use; 0 for an object just read from the disk.
    pub fn idle_ms(&self) -> u64 {
        match &self.source {
            ObjectSource::Memory(entry) => entry.access().idle_ms(self.now_ms),
            ObjectSource::Disk(_) => 0,
        }
    }

    /// A logarithmic counter of uses, like Redis's LFU counter. By default it decays by one per minute. 0 for an object just read from the
    /// disk.
    pub fn freq(&self) -> u8 {
        match &self.source {
            ObjectSource::Memory(entry) => entry.access().frequency(self.now_ms),
            ObjectSource::Disk(_) => 0,
        }
    }

    /// Bytes that key and value take in memory, including their share of the table. For an object just read from the disk, the bytes that
    /// it would take.
    pub fn memory_bytes(&self) -> usize {
        let allocated = match &self.source {
            ObjectSource::Memory(entry) => entry.allocated_bytes(),
            ObjectSource::Disk(found) => {
                let elements = found.object.as_ref().map_or(0, LargeValue::memory_bytes);
                found.stored.payload.len() + size_of::<Stored>() + elements
            }
        };
        allocated + size_of::<Entry>() + 1
    }

    /// Notes a use. Returns true if that has raised the counter of a key that is used often.
    #[inline]
    pub(super) fn touch(&self, random: u64) -> bool {
        match &self.source {
            ObjectSource::Memory(entry) => entry.access().touch(self.now_ms, random),
            ObjectSource::Disk(_) => false,
        }
    }

    /// Sets the idle time or the frequency of an object in memory, for [`super::Txn::pretend_use`].
    pub(super) fn pretend_use(&self, idle_ms: Option<u64>, frequency: Option<u8>) {
        if let ObjectSource::Memory(entry) = &self.source {
            entry.access().pretend(self.now_ms, idle_ms, frequency);
        }
    }

    /// [`Self::write_rdb`] of the value at `key`. Redis keeps links in files, and leaves them out of payloads.
    pub(crate) fn write_rdb_at(
        &self,
        key: &[u8],
        with_links: bool,
        dialect: Dialect,
        out: &mut dyn Sink,
    ) -> u16 {
        let related = |relations| Some((relations, self.collected()?.paged()?));
        match Relations::of(self.kind()).and_then(related) {
            Some((Relations { write, .. }, value)) => write(value.pages(), key, with_links, out)
                .unwrap_or_else(|error| unreachable!("a value in memory can be encoded: {error}")),
            None => self.write_rdb(dialect, out),
        }
    }

    #[inline]
    pub(super) fn is_expired(&self) -> bool {
        is_expired(self.expire_at_ms(), self.now_ms)
    }
}

macro_rules! readers {
    ($($name:ident = $code:literal, $word:literal, $type:ty, $ref:ty, $read:ident $(, $edit:ident)?;)*) => {
        impl Object<'_> {
            $(
                #[doc = concat!("The ", $word, ", as of the time of the lookup. `None` for any other type.")]
                #[inline]
                pub fn $read(&self) -> Option<$ref> {
                    self.collection::<$type>()
                }
            )*

            /// The number of elements. The elements of a large value need not have been read.
            pub fn element_count(&self) -> u64 {
                let flat = || match self.kind() { $(Kind::$name => self.$read().map(<$type>::element_count),)* };
                self.large_len().or_else(flat).unwrap_or(0) as u64
            }

            /// The bytes for which a script pays when a command sorts, combines or stores one element.
            pub fn element_bytes(&self) -> u64 {
                let bytes = match self.kind() { $(Kind::$name => self.$read().map(<$type>::element_bytes),)* };
                bytes.unwrap_or(0) as u64
            }

            /// A digest that is equal for equal contents, whatever the representation.
            pub fn value_digest(&self, hash: DigestFn) -> ValueDigest {
                let digest = match self.kind() { $(Kind::$name => self.$read().map(|it| <$type>::value_digest(it, hash)),)* };
                digest.unwrap_or_default()
            }

            /// Writes the value in the RDB format, with [`Collection::write_rdb`].
            pub(crate) fn write_rdb(&self, dialect: Dialect, out: &mut dyn Sink) -> u16 {
                let version = match self.kind() { $(Kind::$name => self.$read().map(|it| <$type>::write_rdb(it, dialect, out)),)* };
                version.unwrap_or_else(|| unreachable!("a value is written with its elements at hand"))
            }
        }
    };
}
collected!(readers);

/// Whether the expiry has passed. A key still exists in its last millisecond, as in Redis.
#[inline]
pub(super) fn is_expired(expire_at_ms: Option<u64>, now_ms: u64) -> bool {
    expire_at_ms.is_some_and(|at_ms| now_ms > at_ms)
}
