//! The state of defragmentation.

use std::sync::atomic::{AtomicBool, AtomicU32};

use os::allocator::Fragmentation;
use parking_lot::Mutex;

/// Shared by the defragmentation of a node and the commands that ask about it.
#[derive(Default)]
pub struct DefragStats {
    /// MEMORY PURGE has asked for a run.
    pub is_requested: AtomicBool,
    /// The CPU percentage that the present run may use. 0 while no values are moved.
    pub running_percent: AtomicU32,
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
}
