//! Reserves memory for a load or a reply that is not counted yet. Other objects are dropped for it in advance.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::Dataset;

/// Headroom is `maxmemory` divided by this, at most. More would drop objects in use, and still not be enough.
const MOST_PARTS: u64 = 2;

/// Bytes that somebody is about to use: a collection on its way into memory, the reply that holds all of it. Given back when dropped.
pub struct Headroom {
    total: Arc<AtomicU64>,
    bytes: u64,
}

impl Headroom {
    /// Asks for so many in all, instead of what was asked for before.
    pub fn set(&mut self, bytes: u64) {
        self.total.fetch_add(bytes, Ordering::Relaxed);
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
        self.bytes = bytes;
    }
}

impl Drop for Headroom {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl Dataset {
    /// An empty reservation. After raising it, the caller runs [`Self::drop_cold`], or waits for the next slice of upkeep.
    pub fn headroom(&self) -> Headroom {
        Headroom {
            total: Arc::clone(&self.headroom),
            bytes: 0,
        }
    }

    /// Bytes below the limit of memory that must be free.
    pub(super) fn headroom_bytes(&self) -> u64 {
        let reserved = self.headroom.load(Ordering::Relaxed);
        reserved.min(self.maxmemory_bytes / MOST_PARTS)
    }
}
