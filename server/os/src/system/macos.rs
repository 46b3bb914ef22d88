//! The counterparts on macOS of all that `linux` has.
#![expect(unsafe_code, reason = "sysctl and proc_pid_rusage have no safe form")]

use std::ffi::{CStr, c_int};
use std::mem::MaybeUninit;
use std::os::fd::RawFd;
use std::os::unix::net::SocketAddr;
use std::time::Duration;
use std::{io, ptr};

use rustix::event::PollFlags;
use rustix::time::ClockId;

pub(crate) use super::portable::remap;
pub(super) use super::portable::until_closed;
pub use super::portable::{input_from_memory, machine_bytes};

/// Unlike Linux's clock of this name, it goes on while the machine sleeps.
pub const BOOT_CLOCK: ClockId = ClockId::Monotonic;
/// macOS has no cheaper clock.
pub const COARSE_CLOCK: ClockId = ClockId::Monotonic;
/// getrusage knows only the whole process.
pub const THREAD_USAGE: c_int = libc::RUSAGE_SELF;
/// A poll for input reports this as soon as the other end has closed its sending half.
pub(super) const HUNG_UP: PollFlags = PollFlags::HUP;

/// The timeout of kqueue is exact, so it needs no timer.
pub(crate) struct Alarm;

impl Alarm {
    pub(crate) fn new(_: &mio::Registry, _: mio::Token) -> io::Result<Self> {
        Ok(Self)
    }

    pub(crate) fn set(&mut self, timeout: Duration) -> io::Result<Option<Duration>> {
        Ok(Some(timeout))
    }
}

/// The UUID that the system draws at each boot.
pub fn boot_id() -> Option<String> {
    let (name, mut id) = (c"kern.bootsessionuuid", [0u8; 64]);
    let mut length = id.len();
    // SAFETY: the call writes at most `length` bytes to `id`.
    let status = unsafe {
        libc::sysctlbyname(
            name.as_ptr(),
            id.as_mut_ptr().cast(),
            &raw mut length,
            ptr::null_mut(),
            0,
        )
    };
    let id = CStr::from_bytes_until_nul(&id).ok()?;
    (status == 0).then(|| id.to_string_lossy().into_owned())
}

/// The footprint of the process. The resident size would include pages that the allocator has given back.
pub fn resident_bytes() -> Option<u64> {
    let mut usage = MaybeUninit::<libc::rusage_info_v0>::zeroed();
    // SAFETY: the call fills the structure of this version, for which all zeros are valid too.
    unsafe {
        let status = libc::proc_pid_rusage(
            libc::getpid(),
            libc::RUSAGE_INFO_V0,
            usage.as_mut_ptr().cast(),
        );
        (status == 0).then_some(usage.assume_init().ri_phys_footprint)
    }
}

/// macOS does not report it.
pub fn socket_buffer_bytes(_socket: RawFd) -> Option<u64> {
    None
}

/// macOS does not report it.
pub fn send_stall(_socket: RawFd) -> Option<Duration> {
    None
}

/// macOS has no transparent huge pages.
pub fn refuse_huge_pages() -> io::Result<()> {
    Ok(())
}

/// Always fails, because macOS has no abstract sockets.
pub fn abstract_address(_name: &[u8]) -> io::Result<SocketAddr> {
    Err(io::Error::other("only Linux has abstract sockets"))
}
