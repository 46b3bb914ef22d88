//! Asks the processor for memory that will be read soon, without waiting for it.
//!
//! A processor starts an ordinary read early too. But a read that misses the caches keeps all later instructions from completing, so few
//! such reads are in flight at a time. A prefetch completes at once, so dozens can be in flight. On processors other than x86-64 and
//! AArch64 this module does nothing.

/// Bytes that a processor's caches fetch at a time.
const LINE_BYTES: usize = 64;

/// The most bytes of an object that are prefetched. A longer object is read in order, and processors detect that by themselves.
const MOST_BYTES: usize = 4 * LINE_BYTES;

/// The number of keys that are prefetched together. More would push each other out of the first-level cache.
pub const WARM_KEYS: usize = 16;

/// Asks for the bytes of an object.
#[inline(always)]
pub(crate) fn object<T: ?Sized>(object: &T) {
    bytes(std::ptr::from_ref(object).cast(), size_of_val(object));
}

/// Asks for bytes that need not all exist, such as those of an object whose size is written in it.
#[inline(always)]
pub(crate) fn bytes(start: *const u8, bytes: usize) {
    let bytes = bytes.min(MOST_BYTES);
    for offset in (0..bytes).step_by(LINE_BYTES) {
        line(start.wrapping_add(offset));
    }
    // The object may begin anywhere in a cache line, so its last byte may be in one more line.
    if bytes > 1 {
        line(start.wrapping_add(bytes - 1));
    }
}

#[expect(unsafe_code, reason = "intrinsics that take pointers are unsafe")]
#[inline(always)]
fn line(at: *const u8) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: a prefetch has no effect but on time, whatever the address.
    unsafe {
        std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(at.cast());
    }
    #[cfg(target_arch = "aarch64")]
    // SAFETY: as above.
    unsafe {
        std::arch::asm!("prfm pldl1keep, [{at}]", at = in(reg) at, options(nostack, readonly, preserves_flags));
    }
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    let _ = at;
}

#[cfg(test)]
mod tests {
    #[test]
    fn any_address_is_safe_to_prefetch() {
        super::object(&());
        super::object(&[0u8; 0][..]);
        super::object(&[1u8; 10_000][..]);
        super::line(std::ptr::null());
    }
}
