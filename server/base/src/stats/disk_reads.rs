//! Whether reads of records wait for the device, or find their blocks in the page cache.
//!
//! A cached read takes a few microseconds, which is less than a change of threads. So a connection reads cold keys on its own thread, unless
//! reads have been slow lately.

use std::cell::Cell;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use super::process;

/// A read is slow if it takes longer than this, and its thread has read from a device.
const SLOW_US: u32 = 50;
/// A slow read counts for at most this long. Its thread may only have lost its core.
const MOST_US: u32 = 1000;
/// A quick read makes up for this much of the slow ones.
const QUICK_CREDIT_US: u32 = 4;
/// Reads are slow while the balance is above this. One slow read alone does not reach it.
const THRESHOLD_US: u32 = MOST_US;
/// The highest balance. So a few thousand quick reads always end a slow time.
const MOST_BALANCE_US: u32 = 16 * MOST_US;

thread_local! {
    static BLOCKS_READ: Cell<libc::c_long> = const { Cell::new(0) };
}

/// Whether this thread has read from a device since the last call.
fn has_used_device() -> bool {
    let blocks = process::blocks_read_by_thread();
    BLOCKS_READ.replace(blocks) != blocks
}

/// The recent time of slow reads, less a credit for each quick one. Threads may lose each other's updates, which does no harm.
#[derive(Default)]
pub struct DiskReads {
    balance_us: AtomicU32,
}

impl DiskReads {
    /// Notes the duration of a read of this thread.
    pub fn note(&self, duration: Duration) {
        self.note_if(duration, has_used_device);
    }

    /// Like [`Self::note`], but asks `has_used_device` instead of the system. The time alone would not do: prefetching threads wait for
    /// each other's cores and locks, and would keep themselves at work.
    pub fn note_if(&self, duration: Duration, has_used_device: impl FnOnce() -> bool) {
        let us = duration.as_micros().min(MOST_US.into()) as u32;
        let before = self.balance_us.load(Ordering::Relaxed);
        let balance = match us > SLOW_US && has_used_device() {
            true => (before + us).min(MOST_BALANCE_US),
            false => before.saturating_sub(QUICK_CREDIT_US),
        };
        if balance != before {
            self.balance_us.store(balance, Ordering::Relaxed);
        }
    }

    /// Whether the next read may well wait for the device.
    #[inline]
    pub fn are_slow(&self) -> bool {
        self.balance_us.load(Ordering::Relaxed) > THRESHOLD_US
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_of_slow_reads_counts_and_a_single_pause_does_not() {
        let reads = DiskReads::default();
        let note =
            |count, us| (0..count).for_each(|_| reads.note_if(Duration::from_micros(us), || true));
        note(1, 1_000_000);
        assert!(!reads.are_slow());
        note(1000, 3);
        for _ in 0..100 {
            note(1, 200);
            note(9, 3);
        }
        assert!(reads.are_slow());
        note(4000, 3);
        assert!(!reads.are_slow());
    }

    #[test]
    fn long_reads_without_a_device_are_not_slow() {
        let reads = DiskReads::default();
        (0..1000).for_each(|_| reads.note(Duration::from_millis(1)));
        assert!(!reads.are_slow());
    }
}
