//! All that differs between Linux and macOS.
//!
//! Linux is for production. macOS is for development, and gets plain substitutes. Those in `portable` run on Linux too, where the tests
//! compare them with the originals. The crate `storage` does not depend on this one, and has its own substitutes.

#[cfg(target_os = "linux")]
mod alarm;
mod arguments;
#[cfg(target_os = "linux")]
mod epoll;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
#[cfg(any(target_os = "macos", test))]
mod portable;

cfg_select! {
    target_os = "linux" => {
        use linux as native;
    }
    target_os = "macos" => {
        use macos as native;
    }
    _ => {
        compile_error!("TinyKV needs Linux or macOS. Use its container image or a virtual machine");
    }
}

pub use arguments::overwrite_arguments;
pub(crate) use native::{Alarm, remap};
pub use native::{BOOT_CLOCK, boot_id, input_from_memory, refuse_huge_pages, resident_bytes};
pub use native::{COARSE_CLOCK, THREAD_USAGE, abstract_address, machine_bytes};
pub use native::{send_stall, socket_buffer_bytes};

use std::os::fd::{BorrowedFd, FromRawFd as _, OwnedFd, RawFd};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// Whether the other end has closed by now, even if input is unread.
pub fn has_hung_up(socket: BorrowedFd<'_>) -> bool {
    let mut polled = [PollFd::from_borrowed_fd(
        socket,
        PollFlags::IN | native::HUNG_UP,
    )];
    let at_once = Timespec::default();
    poll(&mut polled, Some(&at_once)).is_ok() && polled[0].revents().contains(native::HUNG_UP)
}

/// Ready when the other end has closed, even if input is unread.
pub async fn hang_up(socket: BorrowedFd<'_>) {
    if let Err(error) = native::until_closed(socket).await {
        tracing::warn!("cannot detect whether a blocked client disconnects: {error}");
        std::future::pending().await
    }
}

/// Whether the other end has reset the connection since the last call. One that has closed only its sending half does not reset it.
pub fn was_reset(socket: BorrowedFd<'_>) -> bool {
    matches!(socket2::SockRef::from(&socket).take_error(), Ok(Some(_)))
}

/// Duplicates a file descriptor that another thread owns. That thread may have closed it, so check what the copy refers to.
#[expect(unsafe_code, reason = "the safe functions need the descriptor's owner")]
pub fn duplicate(descriptor: RawFd) -> std::io::Result<OwnedFd> {
    // SAFETY: the call touches no memory, and fails if the number is not open.
    match unsafe { libc::fcntl(descriptor, libc::F_DUPFD_CLOEXEC, 0) } {
        -1 => Err(std::io::Error::last_os_error()),
        // SAFETY: the descriptor is new, so nothing else owns it.
        copy => Ok(unsafe { OwnedFd::from_raw_fd(copy) }),
    }
}

#[cfg(test)]
mod tests;
