//! Linux's own calls and files.
#![expect(
    unsafe_code,
    reason = "prctl, mremap and these socket options have no safe form"
)]

use std::ffi::{c_int, c_void};
use std::fs::{self, File};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{OwnedFd, RawFd};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::fs::FileExt as _;
use std::os::unix::net::SocketAddr;
use std::time::Duration;

use rustix::event::PollFlags;
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::time::ClockId;

pub(crate) use super::alarm::Alarm;
pub(super) use super::epoll::until_closed;

/// A monotonic clock that goes on while the machine is suspended.
pub const BOOT_CLOCK: ClockId = ClockId::Boottime;
/// A few milliseconds behind [`ClockId::Monotonic`], and much cheaper to read.
pub const COARSE_CLOCK: ClockId = ClockId::MonotonicCoarse;
/// Asks getrusage about the calling thread.
pub const THREAD_USAGE: c_int = libc::RUSAGE_THREAD;
pub(super) const HUNG_UP: PollFlags = PollFlags::RDHUP;

/// The UUID that the system draws at each boot.
pub fn boot_id() -> Option<String> {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()
}

/// Resident memory of the process; `None` if the system does not report it.
pub fn resident_bytes() -> Option<u64> {
    bytes_in("/proc/self/status", "VmRSS:")
}

/// The machine's memory. Unlike sysconf, this file shows the limit of an LXC container.
pub fn machine_bytes() -> Option<u64> {
    bytes_in("/proc/meminfo", "MemTotal:")
}

/// The value of a line `Name:   123 kB`.
fn bytes_in(file: &str, name: &str) -> Option<u64> {
    let text = fs::read_to_string(file).ok()?;
    let value = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kilobytes: u64 = value.split_whitespace().next()?.parse().ok()?;
    Some(kilobytes * 1024)
}

/// The kernel's memory for the buffers of a socket, which another thread may own.
pub fn socket_buffer_bytes(socket: RawFd) -> Option<u64> {
    let memory = socket_memory(socket)?;
    let bytes = |place: c_int| u64::from(memory[place as usize]);
    Some(bytes(libc::SK_MEMINFO_RMEM_ALLOC) + bytes(libc::SK_MEMINFO_WMEM_QUEUED))
}

/// For how long a TCP socket has sent nothing although it has data to send. `None` for other sockets.
pub fn send_stall(socket: RawFd) -> Option<Duration> {
    // SAFETY: the structure consists of integers.
    let tcp: libc::tcp_info = unsafe { socket_option(socket, libc::IPPROTO_TCP, libc::TCP_INFO) }?;
    Some(
        match socket_memory(socket)?[libc::SK_MEMINFO_WMEM_QUEUED as usize] {
            0 => Duration::ZERO,
            _ => Duration::from_millis(tcp.tcpi_last_data_sent.into()),
        },
    )
}

fn socket_memory(socket: RawFd) -> Option<[u32; libc::SK_MEMINFO_DROPS as usize]> {
    // SAFETY: the array consists of integers.
    unsafe { socket_option(socket, libc::SOL_SOCKET, libc::SO_MEMINFO) }
}

/// # Safety
/// Any bytes are a valid `T`.
unsafe fn socket_option<T>(socket: RawFd, level: c_int, name: c_int) -> Option<T> {
    let (mut value, mut length) = (
        MaybeUninit::<T>::zeroed(),
        size_of::<T>() as libc::socklen_t,
    );
    // SAFETY: the call writes at most `length` bytes to `value`, and fails if the number is not an open socket.
    unsafe {
        let status = libc::getsockopt(
            socket,
            level,
            name,
            value.as_mut_ptr().cast(),
            &raw mut length,
        );
        (status == 0).then(|| value.assume_init())
    }
}

/// Turns off transparent huge pages for the process. mimalloc never asks for them, but the system may give them to all processes.
pub fn refuse_huge_pages() -> io::Result<()> {
    // SAFETY: sets a flag of the process, and touches no memory.
    match unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, 1, 0, 0, 0) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Resizes a mapping, and moves it if needed. After `MAP_FAILED` it is unchanged.
///
/// # Safety
/// `block` is a private, anonymous, writable mapping of `old` bytes. Both lengths are whole pages.
pub(crate) unsafe fn remap(block: *mut c_void, old: usize, new: usize) -> *mut c_void {
    // SAFETY: the caller's promise.
    unsafe { libc::mremap(block, old, new, libc::MREMAP_MAYMOVE) }
}

/// The address of a socket that has a name, but no file.
pub fn abstract_address(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// Standard input for another program. The bytes never reach the disk.
pub fn input_from_memory(bytes: &[u8]) -> io::Result<OwnedFd> {
    let input = File::from(memfd_create("input", MemfdFlags::CLOEXEC)?);
    input.write_all_at(bytes, 0)?;
    Ok(input.into())
}
