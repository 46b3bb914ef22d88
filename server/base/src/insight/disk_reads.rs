//! Whether reads of records wait for the device, or find their blocks in the page cache.
//!
//! A cached read takes a few microseconds, which is less than a change of threads. So a connection reads cold keys on its own thread, unless
//! reads have been slow lately.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// A read that takes longer than this has waited for the device.
const SLOW_US: u32 = 50;
/// A slow read counts for at most this long. Its thread may only have lost its core.
const MOST_US: u32 = 1000;
/// A quick read makes up for this much of the slow ones.
const QUICK_CREDIT_US: u32 = 4;
/// Reads are slow while the balance is above this. One slow read alone does not reach it.
const THRESHOLD_US: u32 = MOST_US;
/// The highest balance. So a few thousand quick reads always end a slow time.
const MOST_BALANCE_US: u32 = 16 * MOST_US;

/// The recent time of slow reads, less a credit for each quick one. Threads may lose each other's updates, which does no harm.
#[derive(Default)]
pub struct DiskReads {
    balance_us: AtomicU32,
}

impl DiskReads {
    /// Notes the duration of a read.
    pub fn note(&self, duration: Duration) {
        let us = duration.as_micros().min(MOST_US.into()) as u32;
        let before = self.balance_us.load(Ordering::Relaxed);
        let balance = match us > SLOW_US {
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
        let note = |count, us| (0..count).for_each(|_| reads.note(Duration::from_micros(us)));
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
}
