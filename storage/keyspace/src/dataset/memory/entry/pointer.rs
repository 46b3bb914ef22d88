//! Owns an entry of either form in one word. As an enum of two boxes it would take two, in every place of every table.
#![expect(unsafe_code, reason = "Rust has no thin or tagged boxes")]

use std::ptr::NonNull;

use super::BoxedEntry;
use super::packed::Packed;
use crate::cpu_cache;

/// The bits of an address that are 0, because both forms are aligned.
const TAG: usize = 0b111;
/// The tag of a packed entry is its size in these units, as far as it fits.
const TAG_UNIT_BYTES: usize = 32;

const _: () = assert!(align_of::<BoxedEntry>() > TAG && align_of::<Packed<()>>() > TAG);

/// The two forms of an entry.
pub(super) enum Form<P, L> {
    Packed(P),
    Large(L),
}

/// A `Box<BoxedEntry>` if the tag is 0, and otherwise a `Box<Packed>`.
pub(super) struct Pointer(NonNull<u8>);

// SAFETY: it owns its target as a box does, and both forms are `Send` and `Sync`.
unsafe impl Send for Pointer
where
    Box<Packed>: Send,
    BoxedEntry: Send,
{
}
// SAFETY: as above.
unsafe impl Sync for Pointer
where
    Box<Packed>: Sync,
    BoxedEntry: Sync,
{
}

impl From<Box<Packed>> for Pointer {
    #[inline]
    fn from(packed: Box<Packed>) -> Self {
        let tag = size_of_val(&*packed).div_ceil(TAG_UNIT_BYTES).min(TAG);
        let start = NonNull::from(Box::leak(packed)).cast::<u8>();
        Self(start.map_addr(|address| address | tag))
    }
}

impl From<Box<BoxedEntry>> for Pointer {
    fn from(large: Box<BoxedEntry>) -> Self {
        Self(NonNull::from(Box::leak(large)).cast())
    }
}

impl Pointer {
    /// The address without its tag, and the tag.
    #[inline]
    fn split(&self) -> (*mut u8, usize) {
        let tagged = self.0.as_ptr();
        (tagged.map_addr(|it| it & !TAG), tagged.addr() & TAG)
    }

    #[inline]
    fn target(&self) -> Form<*mut Packed, *mut BoxedEntry> {
        match self.split() {
            (start, 0) => Form::Large(start.cast()),
            // SAFETY: only the address of a packed entry gets a tag, and `self` still owns that entry.
            (start, _) => Form::Packed(unsafe { Packed::at(start) }),
        }
    }

    #[inline]
    pub(super) fn get(&self) -> Form<&Packed, &BoxedEntry> {
        // SAFETY: the target lives as long as `self`, which is borrowed.
        unsafe {
            match self.target() {
                Form::Packed(packed) => Form::Packed(&*packed),
                Form::Large(large) => Form::Large(&*large),
            }
        }
    }

    #[inline]
    pub(super) fn get_mut(&mut self) -> Form<&mut Packed, &mut BoxedEntry> {
        // SAFETY: as above, and the borrow is exclusive.
        unsafe {
            match self.target() {
                Form::Packed(packed) => Form::Packed(&mut *packed),
                Form::Large(large) => Form::Large(&mut *large),
            }
        }
    }

    pub(super) fn address(&self) -> usize {
        self.split().0.addr()
    }

    /// Prefetches the target, without reading it.
    #[inline]
    pub(super) fn warm_cache(&self) {
        match self.split() {
            (start, 0) => cpu_cache::bytes(start, size_of::<BoxedEntry>()),
            (start, tag) => cpu_cache::bytes(start, tag * TAG_UNIT_BYTES),
        }
    }
}

impl Drop for Pointer {
    #[inline]
    fn drop(&mut self) {
        // SAFETY: the target came from a box of this type and size, and nothing else owns it.
        unsafe {
            match self.target() {
                Form::Packed(packed) => drop(Box::from_raw(packed)),
                Form::Large(large) => drop(Box::from_raw(large)),
            }
        }
    }
}
