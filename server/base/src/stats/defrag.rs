//! The state and the counters of defragmentation.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use os::allocator::Fragmentation;
use parking_lot::Mutex;

/// Shared by the defragmentation of a node and the commands that ask about it.
#[derive(Default)]
pub struct DefragStats {
    /// MEMORY PURGE has asked for a run.
    pub is_requested: AtomicBool,
    /// The CPU percentage that the present run may use. 0 while no values are moved.
    pub running_percent: AtomicU32,
    /// The time in which it has held a Region's lock.
    pub busy_ns: AtomicU64,
    /// Allocations that were moved.
    pub hits: AtomicU64,
    /// Allocations that a run has left in place.
    pub misses: AtomicU64,
    /// Keys that were moved.
    pub key_hits: AtomicU64,
    /// Keys that a run has left in place.
    pub key_misses: AtomicU64,
    fragmentation: Mutex<Fragmentation>,
}

impl DefragStats {
    /// The result of the last measurement of the keys' pages. All zero before the first.
    pub fn fragmentation(&self) -> Fragmentation {
        *self.fragmentation.lock()
    }

    /// Records a measurement.
    pub fn note_fragmentation(&self, measured: Fragmentation) {
        *self.fragmentation.lock() = measured;
    }

    /// The four counts of hits and misses, in the order of the fields.
    pub fn counts(&self) -> [&AtomicU64; 4] {
        [&self.hits, &self.misses, &self.key_hits, &self.key_misses]
    }

    pub(super) fn reset(&self) {
        for count in self.counts().into_iter().chain([&self.busy_ns]) {
            count.store(0, Ordering::Relaxed);
        }
    }
}
