//! A small flat value with its key, in one allocation.

use super::Flat;
use crate::dataset::memory::access::Access;
use crate::types::{Encoding, Kind};

const HEADER_BYTES: usize = size_of::<Packed<[u8; 0]>>();
pub(super) const EXPIRE_BYTES: usize = 8;
/// The most bytes (expiry, key, value) of a packed entry. Beyond that, a separate allocation costs little more.
pub(super) const PACKED_MAX_BYTES: usize = (1 << LENGTH_BITS) - HEADER_BYTES;

/// The lower bits of `key_and_flags` and `value_and_size` are a length.
const LENGTH_BITS: u16 = 10;
const LENGTH: u16 = (1 << LENGTH_BITS) - 1;
/// The size of each allocation is a multiple of this.
const SIZE_UNIT: usize = 16;

const ENCODING: u8 = 0x03;
const KIND_SHIFT: u8 = 2;
const KIND: u8 = Kind::MAX_FLAT_CODE << KIND_SHIFT;
const EXPIRES: u8 = 0x20;
/// Type and encoding of a flat hash and of a flat set whose elements may expire.
const EXPIRING_HASH: u8 = Kind::Hash.code() << KIND_SHIFT | Encoding::ListpackEx.code();
const EXPIRING_SET: u8 = Kind::Set.code() << KIND_SHIFT | Encoding::SetListpackEx.code();

const _: () = assert!(HEADER_BYTES == 8 && KIND < EXPIRES);

/// A header of eight bytes, and `data`: the expiry (if `EXPIRES`), the key, the value, unused bytes.
#[repr(C, align(8))]
pub(super) struct Packed<D: ?Sized = [u8]> {
    pub(super) access: Access,
    key_and_flags: u16,
    /// The size is that of the whole allocation, and never changes: [`Self::at`] relies on it.
    value_and_size: u16,
    data: D,
}

impl<const N: usize> Packed<[u8; N]> {
    fn zeroed() -> Self {
        const { assert!((HEADER_BYTES + N).is_multiple_of(SIZE_UNIT) && N <= PACKED_MAX_BYTES) };
        Self {
            access: Access::new(0),
            key_and_flags: 0,
            value_and_size: (((HEADER_BYTES + N) / SIZE_UNIT - 1) as u16) << LENGTH_BITS,
            data: [0; N],
        }
    }
}

impl Packed {
    /// Packs a key and its value. `None` if they are too long.
    #[inline]
    pub(super) fn new(key: &[u8], parts: Flat<'_>, access: &Access) -> Option<Box<Self>> {
        let (flags, start) = match parts.expire_at_ms {
            Some(_) => (EXPIRES, EXPIRE_BYTES),
            None => (0, 0),
        };
        let mut packed = Self::allocate(start + key.len() + parts.value.len())?;
        packed.access = access.clone();
        packed.key_and_flags = key.len() as u16 | u16::from(flags) << LENGTH_BITS;
        let room = packed.data.get_mut(start..start + key.len())?;
        room.copy_from_slice(key);
        packed.fill(parts);
        Some(packed)
    }

    /// Allocates a zeroed entry with room for `length` bytes of data. It needs a table of sizes, because a header followed by a slice can
    /// only be made from an array.
    fn allocate(length: usize) -> Option<Box<Self>> {
        macro_rules! classes {
            ($($bytes:literal)*) => {
                match length + HEADER_BYTES {
                    $(total if total <= $bytes => Some(Box::new(Packed::<[u8; $bytes - HEADER_BYTES]>::zeroed())),)*
                    _ => None,
                }
            };
        }
        // The size classes of common allocators, so that they add no padding.
        classes!(16 32 48 64 80 96 112 128 160 192 224 256 320 384 448 512 640 768 896 1024)
    }

    /// The whole entry that begins at `start`.
    ///
    /// # Safety
    /// `start` comes from a `Box<Packed>` that has not been freed.
    #[expect(unsafe_code, reason = "the length is not in the pointer")]
    #[inline]
    pub(super) unsafe fn at(start: *mut u8) -> *mut Self {
        // SAFETY: each entry begins with the header, whose layout `repr(C)` fixes.
        let size = unsafe { (*start.cast::<Packed<[u8; 0]>>()).value_and_size } >> LENGTH_BITS;
        let data_bytes = (usize::from(size) + 1) * SIZE_UNIT - HEADER_BYTES;
        std::ptr::slice_from_raw_parts_mut(start, data_bytes) as *mut Self
    }

    #[inline]
    fn flags(&self) -> u8 {
        (self.key_and_flags >> LENGTH_BITS) as u8
    }

    #[inline]
    fn expires(&self) -> bool {
        self.flags() & EXPIRES != 0
    }

    #[inline]
    fn key_start(&self) -> usize {
        usize::from(self.expires()) * EXPIRE_BYTES
    }

    #[inline]
    fn value_start(&self) -> usize {
        self.key_start() + usize::from(self.key_and_flags & LENGTH)
    }

    #[inline]
    pub(super) fn key(&self) -> &[u8] {
        let key = self.data.get(self.key_start()..self.value_start());
        key.unwrap_or_default()
    }

    #[inline]
    pub(super) fn value(&self) -> &[u8] {
        let start = self.value_start();
        let end = start + usize::from(self.value_and_size & LENGTH);
        self.data.get(start..end).unwrap_or_default()
    }

    #[inline]
    pub(super) fn expire_at_ms(&self) -> Option<u64> {
        let bytes = self.data.first_chunk().filter(|_| self.expires())?;
        Some(u64::from_le_bytes(*bytes))
    }

    #[inline]
    pub(super) fn kind(&self) -> Kind {
        // Only valid codes are ever stored.
        Kind::from_code((self.flags() & KIND) >> KIND_SHIFT).unwrap_or(Kind::String)
    }

    #[inline]
    pub(super) fn encoding(&self) -> Encoding {
        Encoding::from_code(self.kind(), self.flags() & ENCODING).unwrap_or(Encoding::Raw)
    }

    /// Whether the value is a hash or set whose elements may expire.
    #[inline]
    pub(super) fn has_expiring_fields(&self) -> bool {
        matches!(
            self.flags() & (KIND | ENCODING),
            EXPIRING_HASH | EXPIRING_SET
        )
    }

    pub(super) fn parts(&self) -> Flat<'_> {
        Flat {
            value: self.value(),
            kind: self.kind(),
            encoding: self.encoding(),
            expire_at_ms: self.expire_at_ms(),
        }
    }

    /// Whether the value fits in place: no expiry is added or removed, and at most half of the room would be unused.
    #[inline]
    pub(super) fn fits(&self, parts: Flat<'_>) -> bool {
        let needed = self.value_start() + parts.value.len();
        parts.expire_at_ms.is_some() == self.expires()
            && needed <= self.data.len()
            && (needed + HEADER_BYTES) * 2 >= self.data.len()
    }

    /// Writes value, encoding and expiry; the caller has made room.
    #[inline]
    pub(super) fn fill(&mut self, parts: Flat<'_>) {
        self.fill_expire(parts.expire_at_ms);
        let start = self.value_start();
        let room = self.data.get_mut(start..start + parts.value.len());
        debug_assert!(room.is_some());
        if let Some(room) = room {
            room.copy_from_slice(parts.value);
            let code = parts.kind.code() << KIND_SHIFT | parts.encoding.code();
            let flags = u16::from(self.flags() & EXPIRES | code);
            self.key_and_flags = self.key_and_flags & LENGTH | flags << LENGTH_BITS;
            self.value_and_size = self.value_and_size & !LENGTH | parts.value.len() as u16;
        }
    }

    /// Writes the expiry of an entry that has one.
    pub(super) fn fill_expire(&mut self, expire_at_ms: Option<u64>) {
        if let (Some(expire_at_ms), Some(room)) = (expire_at_ms, self.data.first_chunk_mut()) {
            *room = expire_at_ms.to_le_bytes();
        }
    }
}
