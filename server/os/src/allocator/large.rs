//! Blocks of many megabytes, each in its own mapping. On Linux, a growing block remaps its pages instead of copying its bytes.
//!
//! A buffer that receives a 150 MB value doubles many times. Without remapping, the new half and the copy of the old half would need fresh
//! pages each time, which cost the system more than the copy does.
//!
//! These blocks do not use huge pages either. When the host of a virtual machine reclaims free memory, it takes the memory that could
//! become huge pages, and getting it back is slow.
#![expect(unsafe_code, reason = "the system's memory cannot be had without")]

use std::ptr;

use libc::{MAP_ANONYMOUS, MAP_FAILED, MAP_PRIVATE, PROT_READ, PROT_WRITE, mmap, munmap};

use crate::system;

/// Smaller blocks come from mimalloc. It keeps freed memory for a moment, so the next block can reuse it.
pub(super) const MIN_BYTES: usize = 8 << 20;

/// A multiple of the page size of every machine.
pub(super) const PAGE: usize = 64 << 10;

/// A new block, all zeros; null when there is no memory.
pub(super) fn map(size: usize) -> *mut u8 {
    let (protection, flags) = (PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS);
    // SAFETY: a mapping at a place that the system chooses touches no other.
    match unsafe { mmap(ptr::null_mut(), length(size), protection, flags, -1, 0) } {
        MAP_FAILED => ptr::null_mut(),
        block => block.cast(),
    }
}

/// Resizes a block, and moves it if needed. Without memory it returns null, and the block stays unchanged.
///
/// # Safety
/// `block` comes from [`map`] or [`remap`], with `old` bytes; `size` is at least [`MIN_BYTES`].
pub(super) unsafe fn remap(block: *mut u8, old: usize, size: usize) -> *mut u8 {
    // SAFETY: the caller's block is a mapping of that length.
    match unsafe { system::remap(block.cast(), length(old), length(size)) } {
        MAP_FAILED => ptr::null_mut(),
        block => block.cast(),
    }
}

/// Gives a block back.
///
/// # Safety
/// `block` comes from [`map`] or [`remap`], with `size` bytes, and is not used any more.
pub(super) unsafe fn unmap(block: *mut u8, size: usize) {
    // SAFETY: the caller's block is a mapping of that length.
    unsafe { munmap(block.cast(), length(size)) };
}

/// The length of a block's mapping. Block sizes leave room for this rounding.
const fn length(size: usize) -> usize {
    size.next_multiple_of(PAGE)
}
