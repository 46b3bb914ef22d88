//! The two clocks that a driver passes to its Peer, which never reads a clock itself. `crate::time` derives the Region's time.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The readings of a [`Now`] are at most this far apart.
const READ_WITHIN_NS: u64 = 500_000;

/// The most attempts to read both clocks that close together. If all fail, the wall clock seems behind, which expires no key.
const READ_TRIES: usize = 4;

/// Nanoseconds of a monotonic clock that goes on while the machine is suspended. It may stop while a host pauses its virtual machine.
pub fn monotonic_ns() -> u64 {
    let now = rustix::time::clock_gettime(os::system::BOOT_CLOCK);
    (now.tv_sec as u64) * 1_000_000_000 + now.tv_nsec as u64
}

/// Milliseconds of Unix time. It may jump, so callers that need monotonic time must ensure that themselves.
pub fn wall_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as u64)
}

/// A point in time, as a reading of [`monotonic_ns`].
pub(crate) type Uptime = Duration;

/// One reading of both clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Monotonic nanoseconds, from an arbitrary start.
    pub monotonic_ns: u64,
    /// Milliseconds of Unix time.
    pub wall_ms: u64,
}

impl Now {
    /// Reads both clocks.
    pub fn read() -> Self {
        Self::read_from(monotonic_ns, wall_ms)
    }

    pub(crate) fn uptime(self) -> Uptime {
        Duration::from_nanos(self.monotonic_ns)
    }

    /// Reads both clocks, and repeats after a stall between the readings, which would look like a jump of the wall clock.
    fn read_from(monotonic_ns: impl Fn() -> u64, wall_ms: impl Fn() -> u64) -> Self {
        let mut now = Self {
            monotonic_ns: monotonic_ns(),
            wall_ms: 0,
        };
        for _ in 0..READ_TRIES {
            let before_ns = now.monotonic_ns;
            now.wall_ms = wall_ms();
            now.monotonic_ns = monotonic_ns();
            if now.monotonic_ns <= before_ns + READ_WITHIN_NS {
                break;
            }
        }
        now
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn both_readings_are_of_one_moment_wherever_the_thread_stalls() {
        for stalls_after in 0..5 {
            let readings = Cell::new(0);
            let ms = || match readings.replace(readings.get() + 1) > stalls_after {
                true => 70,
                false => 10,
            };
            let now = Now::read_from(|| ms() * 1_000_000, ms);
            assert_eq!(now.monotonic_ns, now.wall_ms * 1_000_000);
        }
    }
}
