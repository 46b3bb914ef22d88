//! Detects a read that does not return, without a clock or a lock.
//!
//! Each read is counted in the current of two generations. A poll begins a new generation only when all reads of the previous one have
//! ended. So a read that hangs keeps the previous generation from becoming empty, however many other reads succeed.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

/// The reads of one engine that are in progress.
#[derive(Default)]
pub(super) struct RunningReads {
    is_odd: AtomicBool,
    even: AtomicU32,
    odd: AtomicU32,
}

impl RunningReads {
    /// Runs a read.
    #[inline]
    pub(super) fn track<T>(&self, read: impl FnOnce() -> T) -> T {
        let count = self.generation(self.is_odd.load(Ordering::Relaxed));
        count.fetch_add(1, Ordering::Relaxed);
        let result = read();
        count.fetch_sub(1, Ordering::Relaxed);
        result
    }

    /// See [`crate::engine::Engine::has_overdue_read`].
    pub(super) fn poll(&self) -> bool {
        let is_odd = self.is_odd.load(Ordering::Relaxed);
        let is_overdue = self.generation(!is_odd).load(Ordering::Relaxed) > 0;
        if !is_overdue {
            self.is_odd.store(!is_odd, Ordering::Relaxed);
        }
        is_overdue
    }

    fn generation(&self, is_odd: bool) -> &AtomicU32 {
        if is_odd { &self.odd } else { &self.even }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_is_overdue_from_the_second_poll_until_it_ends() {
        let reads = RunningReads::default();
        reads.track(|| {
            assert!(!reads.poll());
            for _ in 0..3 {
                reads.track(|| assert!(reads.poll()));
            }
        });
        for _ in 0..3 {
            reads.track(|| assert!(!reads.poll()));
        }
    }
}
