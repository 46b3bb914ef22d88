//! One key and its value in memory.
//!
//! A small string or flat collection is one allocation that holds everything, because a million of them is the common case:
//! header, expiry only if there is one, key, value. Everything else is an [`Entry::Large`] with an object of its own.

use std::sync::Arc;

use super::access::Access;
use super::collection::LargeValue;
use crate::dataset::format::record::ElementPlace;
use crate::prefetch;
use crate::types::table::Keyed;
use crate::types::{Collection, Encoding, Hash, HashRef, Kind};

const HEADER_BYTES: usize = 13;
const EXPIRE_BYTES: usize = 8;
/// The most bytes (expiry, key, value) of a packed entry. Beyond that, a separate allocation costs little more.
const PACKED_MAX_BYTES: usize = 1024 - HEADER_BYTES;

const EXPIRES: u8 = 0x80;
const ENCODING: u8 = 0x03;
const KIND: u8 = Kind::MAX_CODE << KIND_SHIFT;
const KIND_SHIFT: u8 = 2;
/// Type and encoding of a flat hash whose fields may expire.
const EXPIRING_HASH: u8 = Kind::Hash.code() << KIND_SHIFT | Encoding::ListpackEx.code();

/// A key with its value. Two words, so that a table's slot is 16 bytes.
pub(crate) enum Entry {
    Packed(Box<Packed<[u8]>>),
    Large(Box<BoxedEntry>),
}

/// A flat value in one allocation. `data`: the expiry (8 bytes, if `EXPIRES`), the key, the value, unused bytes.
pub(crate) struct Packed<D: ?Sized> {
    access: Access,
    hash: u32,
    key_len: u16,
    value_len: u16,
    flags: u8,
    data: D,
}

/// An entry that is not packed.
pub(crate) struct BoxedEntry {
    access: Access,
    hash: u32,
    expire_at_ms: Option<u64>,
    key: Box<[u8]>,
    value: BoxedValue,
}

/// The value of a [`BoxedEntry`].
pub(crate) enum BoxedValue {
    /// A checkpoint may share the bytes. An edit then copies them.
    Flat {
        bytes: Arc<Vec<u8>>,
        kind: Kind,
        encoding: Encoding,
    },
    /// A large collection: its elements have records of their own.
    Elements {
        place: ElementPlace,
        object: LargeValue,
    },
    /// A large collection that a read snapshot may share. An edit copies it if it is still shared.
    Shared {
        place: ElementPlace,
        object: Arc<LargeValue>,
    },
    /// A collection that is being edited.
    Taken,
}

/// A flat value to be stored.
#[derive(Clone, Copy)]
pub(crate) struct Flat<'a> {
    pub(crate) value: &'a [u8],
    pub(crate) kind: Kind,
    pub(crate) encoding: Encoding,
    pub(crate) expire_at_ms: Option<u64>,
}

impl Entry {
    /// A new entry of a flat value.
    pub(crate) fn flat(hash: u32, key: &[u8], parts: Flat<'_>, access: Access) -> Self {
        let (flags, expire_bytes) = match parts.expire_at_ms {
            Some(_) => (EXPIRES, EXPIRE_BYTES),
            None => (0, 0),
        };
        let length = expire_bytes + key.len() + parts.value.len();
        if length > PACKED_MAX_BYTES {
            let value = BoxedValue::Flat {
                bytes: Arc::new(parts.value.to_vec()),
                kind: parts.kind,
                encoding: parts.encoding,
            };
            return Self::large(hash, key, value, parts.expire_at_ms, access);
        }
        let mut packed = Packed::allocate(length);
        packed.access = access;
        packed.hash = hash;
        packed.key_len = key.len() as u16;
        packed.flags = flags;
        if let Some(room) = packed.data.get_mut(expire_bytes..expire_bytes + key.len()) {
            room.copy_from_slice(key);
        }
        packed.fill(parts);
        Self::Packed(packed)
    }

    /// A new entry of a value with an object of its own.
    pub(crate) fn large(
        hash: u32,
        key: &[u8],
        value: BoxedValue,
        expire_at_ms: Option<u64>,
        access: Access,
    ) -> Self {
        Self::Large(Box::new(BoxedEntry {
            access,
            hash,
            expire_at_ms,
            key: key.into(),
            value,
        }))
    }

    /// A copy of a flat entry under another key. `None` for a large collection.
    pub(crate) fn with_key(&self, hash: u32, key: &[u8], access: Access) -> Option<Self> {
        match self {
            Self::Packed(packed) => Some(Self::flat(hash, key, packed.parts(), access)),
            Self::Large(large) => match &large.value {
                BoxedValue::Flat {
                    bytes,
                    kind,
                    encoding,
                } => {
                    let value = BoxedValue::Flat {
                        bytes: Arc::clone(bytes),
                        kind: *kind,
                        encoding: *encoding,
                    };
                    Some(Self::large(hash, key, value, large.expire_at_ms, access))
                }
                BoxedValue::Elements { .. } | BoxedValue::Shared { .. } | BoxedValue::Taken => None,
            },
        }
    }

    #[inline]
    pub(crate) fn key(&self) -> &[u8] {
        match self {
            Self::Packed(packed) => packed.key(),
            Self::Large(large) => &large.key,
        }
    }

    /// The upper 32 bits of the key's hash.
    #[inline]
    pub(crate) fn hash(&self) -> u32 {
        match self {
            Self::Packed(packed) => packed.hash,
            Self::Large(large) => large.hash,
        }
    }

    #[inline]
    pub(crate) fn access(&self) -> &Access {
        match self {
            Self::Packed(packed) => &packed.access,
            Self::Large(large) => &large.access,
        }
    }

    #[inline]
    pub(crate) fn expire_at_ms(&self) -> Option<u64> {
        match self {
            Self::Packed(packed) => packed.expire_at_ms(),
            Self::Large(large) => large.expire_at_ms,
        }
    }

    /// The earliest expiry of a hash's fields.
    #[inline]
    pub(crate) fn next_field_expiry_ms(&self) -> Option<u64> {
        self.expiring_hash()?.next_expiry_ms()
    }

    /// A hash that may have fields which expire.
    #[inline]
    pub(crate) fn expiring_hash(&self) -> Option<HashRef<'_>> {
        let flat = |bytes| Some(Hash::flat_ref(Encoding::ListpackEx, bytes));
        match self {
            Self::Packed(packed) if packed.flags & (KIND | ENCODING) == EXPIRING_HASH => {
                flat(packed.value())
            }
            Self::Packed(_) => None,
            Self::Large(large) => match &large.value {
                BoxedValue::Flat {
                    bytes,
                    encoding: Encoding::ListpackEx,
                    ..
                } => flat(bytes),
                BoxedValue::Elements { object, .. } => object.read::<Hash>(),
                BoxedValue::Shared { object, .. } => object.read::<Hash>(),
                _ => None,
            },
        }
    }

    pub(crate) fn kind(&self) -> Kind {
        match self {
            Self::Packed(packed) => packed.kind(),
            Self::Large(large) => match &large.value {
                BoxedValue::Flat { kind, .. } => *kind,
                BoxedValue::Elements { object, .. } => object.kind(),
                BoxedValue::Shared { object, .. } => object.kind(),
                BoxedValue::Taken => Kind::String,
            },
        }
    }

    pub(crate) fn encoding(&self) -> Encoding {
        match self {
            Self::Packed(packed) => packed.encoding(),
            Self::Large(large) => match &large.value {
                BoxedValue::Flat { encoding, .. } => *encoding,
                BoxedValue::Elements { object, .. } => object.encoding(),
                BoxedValue::Shared { object, .. } => object.encoding(),
                BoxedValue::Taken => Encoding::Raw,
            },
        }
    }

    /// Moves the value to another key.
    pub(crate) fn rekeyed(self, hash: u32, key: &[u8], access: Access) -> Self {
        match self {
            Self::Large(mut large) => {
                large.hash = hash;
                large.key = key.into();
                large.access = access;
                Self::Large(large)
            }
            Self::Packed(packed) => Self::flat(hash, key, packed.parts(), access),
        }
    }

    /// The bytes of a flat value. Empty for a large collection.
    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Self::Packed(packed) => packed.value(),
            Self::Large(large) => match &large.value {
                BoxedValue::Flat { bytes, .. } => bytes,
                BoxedValue::Elements { .. } | BoxedValue::Shared { .. } | BoxedValue::Taken => &[],
            },
        }
    }

    /// The bytes of a flat value with an object of its own, to be kept beyond the next edit.
    pub(crate) fn shared_bytes(&self) -> Option<Arc<Vec<u8>>> {
        match self {
            Self::Packed(_) => None,
            Self::Large(large) => match &large.value {
                BoxedValue::Flat { bytes, .. } => Some(Arc::clone(bytes)),
                BoxedValue::Elements { .. } | BoxedValue::Shared { .. } | BoxedValue::Taken => None,
            },
        }
    }

    /// A large collection.
    #[inline]
    pub(crate) fn collected(&self) -> Option<(ElementPlace, &LargeValue)> {
        match self {
            Self::Large(large) => match &large.value {
                BoxedValue::Elements { place, object } => Some((*place, object)),
                BoxedValue::Shared { place, object } => Some((*place, object)),
                BoxedValue::Flat { .. } | BoxedValue::Taken => None,
            },
            Self::Packed(_) => None,
        }
    }

    /// A large collection, for writing. `None` for a shared one, which has not changed since it was shared.
    pub(crate) fn collected_mut(&mut self) -> Option<(ElementPlace, &mut LargeValue)> {
        match self {
            Self::Large(large) => match &mut large.value {
                BoxedValue::Elements { place, object } => Some((*place, object)),
                BoxedValue::Flat { .. } | BoxedValue::Shared { .. } | BoxedValue::Taken => None,
            },
            Self::Packed(_) => None,
        }
    }

    /// Notes that the elements of a large collection have new records.
    pub(crate) fn set_place(&mut self, new: ElementPlace) {
        if let Self::Large(large) = self
            && let BoxedValue::Elements { place, .. } | BoxedValue::Shared { place, .. } =
                &mut large.value
        {
            *place = new;
        }
    }

    /// Takes a large collection out. The caller must put it, or another value, back at once.
    pub(crate) fn take_collected(&mut self) -> Option<LargeValue> {
        match self {
            Self::Large(large) => match std::mem::replace(&mut large.value, BoxedValue::Taken) {
                BoxedValue::Elements { object, .. } => Some(object),
                BoxedValue::Shared { object, .. } => Some(LargeValue::own(object)),
                value @ (BoxedValue::Flat { .. } | BoxedValue::Taken) => {
                    large.value = value;
                    None
                }
            },
            Self::Packed(_) => None,
        }
    }

    /// A second entry with the same key and value. It takes constant time: the two share a large value.
    pub(crate) fn share(&mut self) -> Option<Self> {
        let (hash, access) = (self.hash(), self.access().clone());
        let Self::Large(large) = self else {
            return self.with_key(hash, self.key(), access);
        };
        large.value = match std::mem::replace(&mut large.value, BoxedValue::Taken) {
            BoxedValue::Elements { place, object } => BoxedValue::Shared {
                place,
                object: Arc::new(object),
            },
            value => value,
        };
        let BoxedValue::Shared { place, object } = &large.value else {
            return self.with_key(hash, self.key(), access);
        };
        let value = BoxedValue::Shared {
            place: *place,
            object: Arc::clone(object),
        };
        let expire_at_ms = large.expire_at_ms;
        Some(Self::large(hash, &large.key, value, expire_at_ms, access))
    }

    /// A large collection that another entry still shares.
    pub(crate) fn shared(&self) -> Option<(ElementPlace, &Arc<LargeValue>)> {
        match self {
            Self::Large(large) => match &large.value {
                BoxedValue::Shared { place, object } if Arc::strong_count(object) > 1 => {
                    Some((*place, object))
                }
                _ => None,
            },
            Self::Packed(_) => None,
        }
    }

    /// Takes the bytes of a flat value out. Packed bytes are copied into the buffer of `scratch`. The caller must then call
    /// [`Self::put_bytes`].
    pub(crate) fn take_bytes(&mut self, scratch: &mut Vec<u8>) -> Vec<u8> {
        match self {
            Self::Packed(packed) => {
                let mut bytes = std::mem::take(scratch);
                bytes.clear();
                bytes.extend_from_slice(packed.value());
                bytes
            }
            Self::Large(large) => match &mut large.value {
                BoxedValue::Flat { bytes, .. } => std::mem::take(Arc::make_mut(bytes)),
                BoxedValue::Elements { .. } | BoxedValue::Shared { .. } | BoxedValue::Taken => {
                    Vec::new()
                }
            },
        }
    }

    /// Stores a flat value in place of a value of the same type that was taken out. A buffer that is left over goes to `scratch`.
    pub(crate) fn put_bytes(
        &mut self,
        kind: Kind,
        encoding: Encoding,
        value: Vec<u8>,
        scratch: &mut Vec<u8>,
    ) {
        if let Self::Large(large) = self
            && let BoxedValue::Flat {
                bytes,
                encoding: own,
                ..
            } = &mut large.value
            && value.len() + large.key.len() + EXPIRE_BYTES > PACKED_MAX_BYTES
        {
            *own = encoding;
            *Arc::make_mut(bytes) = value;
            return;
        }
        let parts = Flat {
            value: &value,
            kind,
            encoding,
            expire_at_ms: self.expire_at_ms(),
        };
        self.set_flat(parts);
        *scratch = value;
    }

    /// Makes the entry a large collection. Key, expiry and access statistics stay.
    pub(crate) fn set_collected(&mut self, place: ElementPlace, object: LargeValue) {
        let value = BoxedValue::Elements { place, object };
        match self {
            Self::Large(large) => large.value = value,
            Self::Packed(packed) => {
                *self = Self::large(
                    packed.hash,
                    packed.key(),
                    value,
                    packed.expire_at_ms(),
                    packed.access.clone(),
                );
            }
        }
    }

    /// Replaces value, type, encoding and expiry, in place where it fits.
    pub(crate) fn set_flat(&mut self, parts: Flat<'_>) {
        match self {
            Self::Packed(packed) if packed.fits(parts) => packed.fill(parts),
            Self::Large(large) if parts.value.len() > PACKED_MAX_BYTES => {
                large.expire_at_ms = parts.expire_at_ms;
                if let BoxedValue::Flat { bytes, .. } = &mut large.value
                    && let Some(bytes) = Arc::get_mut(bytes)
                    && bytes.capacity() / 2 <= parts.value.len()
                {
                    bytes.clear();
                    bytes.extend_from_slice(parts.value);
                } else {
                    large.value = BoxedValue::Flat {
                        bytes: Arc::new(parts.value.to_vec()),
                        kind: parts.kind,
                        encoding: parts.encoding,
                    };
                }
                if let BoxedValue::Flat { kind, encoding, .. } = &mut large.value {
                    (*kind, *encoding) = (parts.kind, parts.encoding);
                }
            }
            _ => *self = Self::flat(self.hash(), self.key(), parts, self.access().clone()),
        }
    }

    /// Sets or clears the expiry.
    pub(crate) fn set_expire(&mut self, expire_at_ms: Option<u64>) {
        match self {
            Self::Packed(packed) if packed.expire_at_ms().is_some() == expire_at_ms.is_some() => {
                packed.fill_expire(expire_at_ms);
            }
            Self::Large(large) => large.expire_at_ms = expire_at_ms,
            Self::Packed(packed) => {
                let parts = Flat {
                    expire_at_ms,
                    ..packed.parts()
                };
                *self = Self::flat(packed.hash, packed.key(), parts, packed.access.clone());
            }
        }
    }

    /// Bytes allocated for this entry, its slot in the table not included.
    #[inline]
    pub(crate) fn allocated_bytes(&self) -> usize {
        match self {
            Self::Packed(packed) => HEADER_BYTES + packed.data.len(),
            Self::Large(large) => {
                let value = match &large.value {
                    BoxedValue::Flat { bytes, .. } => {
                        size_of::<Vec<u8>>() + 2 * size_of::<usize>() + bytes.capacity()
                    }
                    BoxedValue::Elements { object, .. } => object.memory_bytes(),
                    BoxedValue::Shared { object, .. } => object.memory_bytes(),
                    BoxedValue::Taken => 0,
                };
                size_of::<BoxedEntry>() + large.key.len() + value
            }
        }
    }
}

impl Keyed for Entry {
    #[inline]
    fn key(&self) -> &[u8] {
        self.key()
    }

    #[inline]
    fn prefetch(&self) {
        match self {
            Self::Packed(packed) => prefetch::object(&**packed),
            Self::Large(large) => prefetch::object(&**large),
        }
    }
}

impl Packed<[u8]> {
    /// Allocates a zeroed entry with room for `length` bytes of data. It needs a table of sizes, because a header followed by a slice can
    /// only be made from an array.
    fn allocate(length: usize) -> Box<Self> {
        macro_rules! classes {
            ($($bytes:literal)*) => {
                match length + HEADER_BYTES {
                    $(total if total <= $bytes => Box::new(Packed::zeroed([0; $bytes - HEADER_BYTES])),)*
                    total => {
                        // Callers keep within PACKED_MAX_BYTES.
                        debug_assert!(total <= 1024);
                        Box::new(Packed::zeroed([0; PACKED_MAX_BYTES]))
                    }
                }
            };
        }
        // The size classes of common allocators, so that they add no padding.
        classes!(32 48 64 80 96 112 128 160 192 224 256 320 384 448 512 640 768 896 1024)
    }

    #[inline]
    fn expire_bytes(&self) -> usize {
        if self.flags & EXPIRES == 0 {
            0
        } else {
            EXPIRE_BYTES
        }
    }

    #[inline]
    fn key(&self) -> &[u8] {
        let start = self.expire_bytes();
        self.data
            .get(start..start + usize::from(self.key_len))
            .unwrap_or_default()
    }

    #[inline]
    fn value(&self) -> &[u8] {
        let start = self.expire_bytes() + usize::from(self.key_len);
        self.data
            .get(start..start + usize::from(self.value_len))
            .unwrap_or_default()
    }

    #[inline]
    fn expire_at_ms(&self) -> Option<u64> {
        if self.flags & EXPIRES == 0 {
            return None;
        }
        self.data
            .first_chunk()
            .map(|bytes| u64::from_le_bytes(*bytes))
    }

    #[inline]
    fn kind(&self) -> Kind {
        // Only valid codes are ever stored.
        Kind::from_code((self.flags & KIND) >> KIND_SHIFT).unwrap_or(Kind::String)
    }

    #[inline]
    fn encoding(&self) -> Encoding {
        Encoding::from_code(self.kind(), self.flags & ENCODING).unwrap_or(Encoding::Raw)
    }

    fn parts(&self) -> Flat<'_> {
        Flat {
            value: self.value(),
            kind: self.kind(),
            encoding: self.encoding(),
            expire_at_ms: self.expire_at_ms(),
        }
    }

    /// Whether the value fits in place: no expiry is added or removed, and at most half of the room would be unused.
    fn fits(&self, parts: Flat<'_>) -> bool {
        let needed = self.expire_bytes() + usize::from(self.key_len) + parts.value.len();
        parts.expire_at_ms.is_some() == (self.flags & EXPIRES != 0)
            && needed <= self.data.len()
            && (needed + HEADER_BYTES) * 2 >= self.data.len()
    }

    /// Writes value, encoding and expiry; the caller has made room.
    fn fill(&mut self, parts: Flat<'_>) {
        self.fill_expire(parts.expire_at_ms);
        let start = self.expire_bytes() + usize::from(self.key_len);
        let room = self.data.get_mut(start..start + parts.value.len());
        debug_assert!(room.is_some());
        if let Some(room) = room {
            room.copy_from_slice(parts.value);
            self.value_len = parts.value.len() as u16;
            self.flags =
                self.flags & EXPIRES | parts.kind.code() << KIND_SHIFT | parts.encoding.code();
        }
    }

    fn fill_expire(&mut self, expire_at_ms: Option<u64>) {
        if let (Some(expire_at_ms), Some(room)) = (expire_at_ms, self.data.first_chunk_mut()) {
            *room = expire_at_ms.to_le_bytes();
        }
    }
}

impl<const N: usize> Packed<[u8; N]> {
    fn zeroed(data: [u8; N]) -> Self {
        Self {
            access: Access::new(0),
            hash: 0,
            key_len: 0,
            value_len: 0,
            flags: 0,
            data,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(value: &[u8], expire_at_ms: Option<u64>) -> Flat<'_> {
        Flat {
            value,
            kind: Kind::String,
            encoding: Encoding::Embstr,
            expire_at_ms,
        }
    }

    /// Edits an entry the way string commands do.
    fn edit_string<R>(entry: &mut Entry, edit: impl FnOnce(&mut Vec<u8>) -> R) -> R {
        let mut scratch = Vec::new();
        let mut bytes = entry.take_bytes(&mut scratch);
        let result = edit(&mut bytes);
        entry.put_bytes(Kind::String, Encoding::Raw, bytes, &mut scratch);
        result
    }

    #[test]
    fn an_entry_is_two_words_and_a_packed_one_has_the_size_that_it_says() {
        assert_eq!(size_of::<Entry>(), 16);
        for length in 0..=PACKED_MAX_BYTES {
            let packed = Packed::allocate(length);
            assert_eq!(size_of_val(&*packed), HEADER_BYTES + packed.data.len());
            assert!(packed.data.len() >= length);
        }
        let entry = Entry::flat(1, &[b'k'; 16], parts(&[b'v'; 64], None), Access::new(0));
        assert_eq!(entry.allocated_bytes(), 96);
    }

    #[test]
    fn values_and_expiries_come_back_whatever_the_sizes() {
        for key_len in [0, 1, 16, 300, 2000] {
            let key = vec![b'k'; key_len];
            let mut entry = Entry::flat(9, &key, parts(b"", None), Access::new(0));
            for value_len in [
                0, 1, 44, 64, 700, 990, 998, 999, 1011, 1012, 5000, 3, 100_000, 60_000, 10, 0,
            ] {
                for expire_at_ms in [None, Some(1), Some(u64::MAX), None] {
                    let value = vec![b'v'; value_len];
                    entry.set_flat(parts(&value, expire_at_ms));
                    assert_eq!((entry.key(), entry.hash()), (&key[..], 9));
                    assert_eq!(entry.bytes(), value);
                    assert_eq!(entry.expire_at_ms(), expire_at_ms);
                    assert_eq!(entry.encoding(), Encoding::Embstr);
                    entry.set_expire(Some(77));
                    assert_eq!(
                        (entry.bytes(), entry.expire_at_ms()),
                        (&value[..], Some(77))
                    );
                    entry.set_expire(None);
                    assert_eq!((entry.bytes(), entry.expire_at_ms()), (&value[..], None));
                }
            }
        }
    }

    #[test]
    fn an_edit_makes_the_encoding_raw_and_spares_what_a_checkpoint_holds() {
        let mut entry = Entry::flat(1, b"k", parts(b"12", Some(5)), Access::new(0));
        assert_eq!(
            edit_string(&mut entry, |bytes| {
                bytes.extend_from_slice(b"34");
                bytes.len()
            }),
            4
        );
        assert_eq!(
            (entry.bytes(), entry.encoding(), entry.expire_at_ms()),
            (&b"1234"[..], Encoding::Raw, Some(5))
        );
        edit_string(&mut entry, |bytes| bytes.resize(9000, b'x'));
        assert_eq!((entry.bytes().len(), entry.expire_at_ms()), (9000, Some(5)));
        let held = entry.shared_bytes().unwrap();
        edit_string(&mut entry, |bytes| bytes.push(b'y'));
        assert_eq!((held.len(), entry.bytes().len()), (9000, 9001));
        let renamed = entry.with_key(2, b"other", Access::new(0)).unwrap();
        assert_eq!(
            (renamed.key(), renamed.bytes().len(), renamed.expire_at_ms()),
            (&b"other"[..], 9001, Some(5))
        );
    }
}
