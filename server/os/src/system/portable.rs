//! Substitutes that work on both systems, but are slower or more limited than Linux's own calls.
#![expect(unsafe_code, reason = "sysconf and mmap have no safe form")]

use std::ffi::c_void;
use std::io::{self, Write as _};
use std::os::fd::{BorrowedFd, OwnedFd};
use std::ptr;
use std::time::Duration;

use libc::{MAP_ANONYMOUS, MAP_FAILED, MAP_PRIVATE, PROT_READ, PROT_WRITE};

/// A hang-up is noticed at most this late.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) async fn until_closed(socket: BorrowedFd<'_>) -> io::Result<()> {
    while !super::has_hung_up(socket) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// The machine's memory.
#[cfg_attr(
    target_os = "linux",
    expect(unreachable_pub, reason = "only the tests use it here")
)]
pub fn machine_bytes() -> Option<u64> {
    // SAFETY: sysconf only returns a number.
    let read = |name| u64::try_from(unsafe { libc::sysconf(name) }).ok();
    read(libc::_SC_PHYS_PAGES)?.checked_mul(read(libc::_SC_PAGESIZE)?)
}

/// Resizes a mapping. One that grows is copied. After `MAP_FAILED` it is unchanged.
///
/// # Safety
/// `block` is a private, anonymous, writable mapping of `old` bytes. Both lengths are whole pages.
pub(crate) unsafe fn remap(block: *mut c_void, old: usize, new: usize) -> *mut c_void {
    let (protection, flags) = (PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS);
    // SAFETY: only the caller's pages are unmapped. A new mapping overlaps no other, and is longer than `old`.
    unsafe {
        if new < old {
            libc::munmap(block.byte_add(new), old - new);
        }
        if new <= old {
            return block;
        }
        let grown = libc::mmap(ptr::null_mut(), new, protection, flags, -1, 0);
        if grown != MAP_FAILED {
            ptr::copy_nonoverlapping::<u8>(block.cast(), grown.cast(), old);
            libc::munmap(block, old);
        }
        grown
    }
}

/// Standard input for another program. The bytes never reach the disk, and must fit into a pipe.
#[cfg_attr(
    target_os = "linux",
    expect(unreachable_pub, reason = "only the tests use it here")
)]
pub fn input_from_memory(bytes: &[u8]) -> io::Result<OwnedFd> {
    let (input, mut output) = io::pipe()?;
    // Nobody reads yet, so a full pipe would block for ever.
    rustix::io::ioctl_fionbio(&output, true)?;
    let written = output.write_all(bytes);
    written.map_err(|error| {
        io::Error::other(format!("standard input does not fit into a pipe: {error}"))
    })?;
    Ok(input.into())
}
