//! How far a cache exceeds its memory limit, as seen by the thread that executes an entry. Eviction starts as soon as the limit is
//! exceeded, and writers wait when eviction lags behind. Memory is *full* when no key may be evicted.
//!
//! It is derived from the Region's memory before an entry's answers leave, on every replica. So it is never older than a reply, and a new
//! leader knows it from its first entry on.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use storage::dataset::Dataset;
use tokio::sync::{Notify, watch};

/// Writers wait from one part in so many of the limit above it on, and go on at half of that.
const HIGH_PARTS: u64 = 64;

/// Shared by those who execute, delete and wait.
#[derive(Default)]
pub struct Pressure {
    over_bytes: AtomicU64,
    is_full: AtomicBool,
    /// For a look that costs nothing.
    is_high: AtomicBool,
    high: watch::Sender<bool>,
    risen: Notify,
}

impl Pressure {
    /// To be called under the lock, when the data, the limit or the policy may have changed.
    pub fn look(&self, dataset: &Dataset) {
        let over = dataset.bytes_to_evict();
        if over == 0 && self.over_bytes.load(Ordering::Relaxed) == 0 {
            return;
        }
        if self.over_bytes.swap(over, Ordering::Relaxed) == 0 {
            self.risen.notify_one();
        }
        let is_full = over > 0 && !dataset.has_evictable_keys();
        self.is_full.store(is_full, Ordering::Relaxed);
        let was_high = self.is_high.load(Ordering::Relaxed);
        let bound = dataset.maxmemory() / HIGH_PARTS;
        let is_high = !is_full && over > if was_high { bound / 2 } else { bound };
        if is_high != was_high {
            self.set_high(is_high);
        }
    }

    /// The limit has changed, or what happens beyond it: that is to be looked at now.
    pub fn rouse(&self) {
        self.risen.notify_one();
    }

    /// Ready when a limit was exceeded that was not before, or has changed.
    pub async fn risen(&self) {
        self.risen.notified().await;
    }

    /// Whether the limit is exceeded and no key may be evicted.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Whether writers are to wait.
    #[inline]
    pub fn is_high(&self) -> bool {
        self.is_high.load(Ordering::Relaxed)
    }

    /// Ready when they need not.
    pub async fn relieved(&self) {
        // The sender is this one's own.
        let _ = self.high.subscribe().wait_for(|high| !high).await;
    }

    /// This Store evicts nothing for now: nobody waits for it.
    pub fn give_up(&self) {
        if self.is_high() {
            self.set_high(false);
        }
    }

    fn set_high(&self, is_high: bool) {
        self.is_high.store(is_high, Ordering::Relaxed);
        self.high.send_replace(is_high);
    }
}
