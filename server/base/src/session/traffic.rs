//! The totals of one connection, for CLIENT LIST.

use std::sync::atomic::{AtomicU64, Ordering};

/// The totals since the connection began. RESET does not clear them.
#[derive(Debug, Default)]
pub struct Traffic {
    /// Bytes read from it.
    pub received_bytes: Total,
    /// Bytes written to it.
    pub sent_bytes: Total,
    /// Reads that have brought bytes.
    pub reads: Total,
    /// Commands that have run to their end.
    pub commands: Total,
    /// Requests that were parsed.
    pub requests: Total,
    /// The runs of the pipeline in which requests were parsed. `requests / pipelines` is the mean length of a pipeline.
    pub pipelines: Total,
}

/// A sum that any thread may read. Only the connection's own thread adds to it, so that needs no locked instruction.
#[derive(Debug, Default)]
pub struct Total(AtomicU64);

impl Total {
    /// Adds to it.
    #[inline]
    pub fn add(&self, more: usize) {
        self.0.store(self.get() + more as u64, Ordering::Relaxed);
    }

    /// The sum.
    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
