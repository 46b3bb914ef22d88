//! One key and its value in memory.
//!
//! A small string or flat collection is one allocation that holds everything, because a million of them is the common case
//! ([`Packed`]). Everything else is a [`BoxedEntry`] with an object of its own. The key's hash is kept only in its table.

mod packed;
mod pointer;
mod relocation;

use std::sync::Arc;

use self::packed::{EXPIRE_BYTES, PACKED_MAX_BYTES, Packed};
use self::pointer::{Form, Pointer};
use super::access::Access;
use super::collection::LargeValue;
use crate::dataset::format::record::ElementPlace;
use crate::types::{Collection, Encoding, Hash, HashRef, Kind, size_class};

/// The allocation of an `Arc<Vec<u8>>`: two counts and the vector.
const SHARED_VEC_BYTES: usize = size_of::<Vec<u8>>() + 2 * size_of::<usize>();

/// A key with its value. It takes one word in a table.
pub(crate) struct Entry(Pointer);

/// An entry that is not packed.
struct BoxedEntry {
    access: Access,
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
    pub(crate) fn flat(key: &[u8], parts: Flat<'_>, access: Access) -> Self {
        if let Some(packed) = Packed::new(key, parts, &access) {
            return Self(packed.into());
        }
        let value = BoxedValue::Flat {
            bytes: Arc::new(parts.value.to_vec()),
            kind: parts.kind,
            encoding: parts.encoding,
        };
        Self::large(key, value, parts.expire_at_ms, access)
    }

    /// A new entry of a value with an object of its own.
    pub(crate) fn large(
        key: &[u8],
        value: BoxedValue,
        expire_at_ms: Option<u64>,
        access: Access,
    ) -> Self {
        let large = BoxedEntry {
            access,
            expire_at_ms,
            key: key.into(),
            value,
        };
        Self(Box::new(large).into())
    }

    /// Prefetches the entry, without reading it.
    #[inline]
    pub(crate) fn warm_cache(&self) {
        self.0.warm_cache();
    }

    /// Where its first allocation is. Does not read the entry.
    pub(crate) fn address(&self) -> usize {
        self.0.address()
    }

    /// A copy of a flat entry under another key. `None` for a large collection.
    pub(crate) fn with_key(&self, key: &[u8], access: Access) -> Option<Self> {
        match self.0.get() {
            Form::Packed(packed) => Some(Self::flat(key, packed.parts(), access)),
            Form::Large(large) => match &large.value {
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
                    Some(Self::large(key, value, large.expire_at_ms, access))
                }
                BoxedValue::Elements { .. } | BoxedValue::Shared { .. } | BoxedValue::Taken => None,
            },
        }
    }

    #[inline]
    pub(crate) fn key(&self) -> &[u8] {
        match self.0.get() {
            Form::Packed(packed) => packed.key(),
            Form::Large(large) => &large.key,
        }
    }

    #[inline]
    pub(crate) fn access(&self) -> &Access {
        match self.0.get() {
            Form::Packed(packed) => &packed.access,
            Form::Large(large) => &large.access,
        }
    }

    #[inline]
    pub(crate) fn expire_at_ms(&self) -> Option<u64> {
        match self.0.get() {
            Form::Packed(packed) => packed.expire_at_ms(),
            Form::Large(large) => large.expire_at_ms,
        }
    }

    /// The earliest expiry of a hash's fields or a set's members.
    #[inline]
    pub(crate) fn next_field_expiry_ms(&self) -> Option<u64> {
        self.expiring_fields()?.next_expiry_ms()
    }

    /// The fields of a hash, or the members of a set, if some may expire.
    #[inline]
    pub(crate) fn expiring_fields(&self) -> Option<HashRef<'_>> {
        let flat = |bytes| Some(Hash::flat_ref(Encoding::ListpackEx, bytes));
        match self.0.get() {
            Form::Packed(packed) if packed.has_expiring_fields() => flat(packed.value()),
            Form::Packed(_) => None,
            Form::Large(large) => match &large.value {
                BoxedValue::Flat {
                    bytes,
                    encoding: Encoding::ListpackEx | Encoding::SetListpackEx,
                    ..
                } => flat(bytes),
                BoxedValue::Elements { object, .. } => object.expiring_fields(),
                BoxedValue::Shared { object, .. } => object.expiring_fields(),
                _ => None,
            },
        }
    }

    pub(crate) fn kind(&self) -> Kind {
        match self.0.get() {
            Form::Packed(packed) => packed.kind(),
            Form::Large(large) => match &large.value {
                BoxedValue::Flat { kind, .. } => *kind,
                BoxedValue::Elements { object, .. } => object.kind(),
                BoxedValue::Shared { object, .. } => object.kind(),
                BoxedValue::Taken => Kind::String,
            },
        }
    }

    pub(crate) fn encoding(&self) -> Encoding {
        match self.0.get() {
            Form::Packed(packed) => packed.encoding(),
            Form::Large(large) => match &large.value {
                BoxedValue::Flat { encoding, .. } => *encoding,
                BoxedValue::Elements { object, .. } => object.encoding(),
                BoxedValue::Shared { object, .. } => object.encoding(),
                BoxedValue::Taken => Encoding::Raw,
            },
        }
    }

    /// Moves the value to another key.
    pub(crate) fn rekeyed(mut self, key: &[u8], access: Access) -> Self {
        match self.0.get_mut() {
            Form::Large(large) => {
                large.key = key.into();
                large.access = access;
                self
            }
            Form::Packed(packed) => Self::flat(key, packed.parts(), access),
        }
    }

    /// The bytes of a flat value. Empty for a large collection.
    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        match self.0.get() {
            Form::Packed(packed) => packed.value(),
            Form::Large(large) => match &large.value {
                BoxedValue::Flat { bytes, .. } => bytes,
                BoxedValue::Elements { .. } | BoxedValue::Shared { .. } | BoxedValue::Taken => &[],
            },
        }
    }

    /// The bytes of a flat value with an object of its own, to be kept beyond the next edit.
    pub(crate) fn shared_bytes(&self) -> Option<Arc<Vec<u8>>> {
        match self.0.get() {
            Form::Packed(_) => None,
            Form::Large(large) => match &large.value {
                BoxedValue::Flat { bytes, .. } => Some(Arc::clone(bytes)),
                BoxedValue::Elements { .. } | BoxedValue::Shared { .. } | BoxedValue::Taken => None,
            },
        }
    }

    /// A large collection.
    #[inline]
    pub(crate) fn collected(&self) -> Option<(ElementPlace, &LargeValue)> {
        match self.0.get() {
            Form::Large(large) => match &large.value {
                BoxedValue::Elements { place, object } => Some((*place, object)),
                BoxedValue::Shared { place, object } => Some((*place, object)),
                BoxedValue::Flat { .. } | BoxedValue::Taken => None,
            },
            Form::Packed(_) => None,
        }
    }

    /// Whether the value is a large collection whose elements have records.
    #[inline]
    pub(crate) fn has_element_records(&self) -> bool {
        self.collected()
            .is_some_and(|(place, _)| place.has_records())
    }

    /// A large collection, for writing. `None` for a shared one, which has not changed since it was shared.
    pub(crate) fn collected_mut(&mut self) -> Option<(ElementPlace, &mut LargeValue)> {
        match self.0.get_mut() {
            Form::Large(large) => match &mut large.value {
                BoxedValue::Elements { place, object } => Some((*place, object)),
                BoxedValue::Flat { .. } | BoxedValue::Shared { .. } | BoxedValue::Taken => None,
            },
            Form::Packed(_) => None,
        }
    }

    /// Notes that the elements of a large collection have new records.
    pub(crate) fn set_place(&mut self, new: ElementPlace) {
        if let Form::Large(large) = self.0.get_mut()
            && let BoxedValue::Elements { place, .. } | BoxedValue::Shared { place, .. } =
                &mut large.value
        {
            *place = new;
        }
    }

    /// Takes a large collection out. The caller must put it, or another value, back at once.
    pub(crate) fn take_collected(&mut self) -> Option<LargeValue> {
        match self.0.get_mut() {
            Form::Large(large) => match std::mem::replace(&mut large.value, BoxedValue::Taken) {
                BoxedValue::Elements { object, .. } => Some(object),
                BoxedValue::Shared { object, .. } => Some(LargeValue::own(object)),
                value @ (BoxedValue::Flat { .. } | BoxedValue::Taken) => {
                    large.value = value;
                    None
                }
            },
            Form::Packed(_) => None,
        }
    }

    /// A second entry with the same key and value. It takes constant time: the two share a large value.
    pub(crate) fn share(&mut self) -> Option<Self> {
        let access = self.access().clone();
        let Form::Large(large) = self.0.get_mut() else {
            return self.with_key(self.key(), access);
        };
        large.value = match std::mem::replace(&mut large.value, BoxedValue::Taken) {
            BoxedValue::Elements { place, object } => BoxedValue::Shared {
                place,
                object: Arc::new(object),
            },
            value => value,
        };
        let BoxedValue::Shared { place, object } = &large.value else {
            return self.with_key(self.key(), access);
        };
        let value = BoxedValue::Shared {
            place: *place,
            object: Arc::clone(object),
        };
        let expire_at_ms = large.expire_at_ms;
        Some(Self::large(&large.key, value, expire_at_ms, access))
    }

    /// A large collection that another entry still shares.
    pub(crate) fn shared(&self) -> Option<(ElementPlace, &Arc<LargeValue>)> {
        match self.0.get() {
            Form::Large(large) => match &large.value {
                BoxedValue::Shared { place, object } if Arc::strong_count(object) > 1 => {
                    Some((*place, object))
                }
                _ => None,
            },
            Form::Packed(_) => None,
        }
    }

    /// Takes the bytes of a flat value out. Packed bytes are copied into the buffer of `scratch`. The caller must then call
    /// [`Self::put_bytes`].
    pub(crate) fn take_bytes(&mut self, scratch: &mut Vec<u8>) -> Vec<u8> {
        match self.0.get_mut() {
            Form::Packed(packed) => {
                let mut bytes = std::mem::take(scratch);
                bytes.clear();
                bytes.extend_from_slice(packed.value());
                bytes
            }
            Form::Large(large) => match &mut large.value {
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
        if let Form::Large(large) = self.0.get_mut()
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
        match self.0.get_mut() {
            Form::Large(large) => large.value = value,
            Form::Packed(packed) => {
                *self = Self::large(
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
        match self.0.get_mut() {
            Form::Packed(packed) if packed.fits(parts) => packed.fill(parts),
            Form::Large(large) if parts.value.len() > PACKED_MAX_BYTES => {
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
            _ => *self = Self::flat(self.key(), parts, self.access().clone()),
        }
    }

    /// Sets or clears the expiry.
    pub(crate) fn set_expire(&mut self, expire_at_ms: Option<u64>) {
        match self.0.get_mut() {
            Form::Packed(packed) if packed.expire_at_ms().is_some() == expire_at_ms.is_some() => {
                packed.fill_expire(expire_at_ms);
            }
            Form::Large(large) => large.expire_at_ms = expire_at_ms,
            Form::Packed(packed) => {
                let parts = Flat {
                    expire_at_ms,
                    ..packed.parts()
                };
                *self = Self::flat(packed.key(), parts, packed.access.clone());
            }
        }
    }

    /// Bytes allocated for this entry, its slot in the table not included.
    #[inline]
    pub(crate) fn allocated_bytes(&self) -> usize {
        match self.0.get() {
            Form::Packed(packed) => size_of_val(packed),
            Form::Large(large) => {
                let value = match &large.value {
                    BoxedValue::Flat { bytes, .. } => {
                        SHARED_VEC_BYTES + size_class(bytes.capacity())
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
    fn an_entry_is_one_word_and_takes_the_size_class_of_its_bytes_and_eight_more() {
        assert_eq!(size_of::<Option<Entry>>(), size_of::<usize>());
        let bytes = |length: usize, expire_at_ms| {
            let value = vec![b'v'; length];
            let entry = Entry::flat(&[b'k'; 16], parts(&value, expire_at_ms), Access::new(0));
            assert_eq!(entry.bytes(), value);
            entry.allocated_bytes()
        };
        assert_eq!([8, 9, 72, 73].map(|it| bytes(it, None)), [32, 48, 96, 112]);
        assert_eq!([0, 1].map(|it| bytes(it, Some(1))), [32, 48]);
        for length in 0..=1000 {
            assert!((length + 24..=1024).contains(&bytes(length, None)));
        }
    }

    #[test]
    fn values_and_expiries_of_any_size_round_trip() {
        for key_len in [0, 1, 16, 300, 1016, 2000] {
            let key = vec![b'k'; key_len];
            let mut entry = Entry::flat(&key, parts(b"", None), Access::new(0));
            for value_len in [
                0, 1, 44, 64, 700, 990, 1000, 1001, 1016, 1017, 5000, 3, 100_000, 60_000, 10, 0,
            ] {
                for expire_at_ms in [None, Some(1), Some(u64::MAX), None] {
                    let value = vec![b'v'; value_len];
                    entry.set_flat(parts(&value, expire_at_ms));
                    assert_eq!(entry.key(), key);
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
        let mut entry = Entry::flat(b"k", parts(b"12", Some(5)), Access::new(0));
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
        let renamed = entry.with_key(b"other", Access::new(0)).unwrap();
        assert_eq!(
            (renamed.key(), renamed.bytes().len(), renamed.expire_at_ms()),
            (&b"other"[..], 9001, Some(5))
        );
    }
}
