//! Ends a wait for sockets on time. The timeout of epoll counts whole milliseconds.

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::time::{Duration, Instant};

use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};
use rustix::time::{timerfd_create, timerfd_settime};

/// A timer that is this close to the wanted time stays as it is. Setting one is expensive in a virtual machine.
const TOLERANCE: Duration = Duration::from_micros(50);

/// A timer among the sources of a poll.
pub(crate) struct Alarm {
    timer: OwnedFd,
    /// The timer does not expire before this.
    due: Instant,
}

impl Alarm {
    pub(crate) fn new(registry: &Registry, token: Token) -> io::Result<Self> {
        let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
        let source = &mut SourceFd(&timer.as_raw_fd());
        registry.register(source, token, Interest::READABLE)?;
        let due = Instant::now();
        Ok(Self { timer, due })
    }

    /// Makes the next poll end after `timeout`, which is not zero. Returns the timeout to give to that poll.
    pub(crate) fn set(&mut self, timeout: Duration) -> io::Result<Option<Duration>> {
        let now = Instant::now();
        let left = self.due.saturating_duration_since(now);
        if left <= TOLERANCE || left.abs_diff(timeout) > TOLERANCE {
            let once = Itimerspec {
                it_interval: Timespec::default(),
                it_value: timeout.try_into().map_err(io::Error::other)?,
            };
            timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once)?;
            self.due = now + timeout;
        }
        Ok(None)
    }
}
