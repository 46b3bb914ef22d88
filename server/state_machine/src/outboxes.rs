//! Publishes which outboxes of change streams have records, for threads that must not wait for the Region's lock.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use keyspace::dataset::{Dataset, MAX_OUTBOX_BYTES};
use tokio::sync::watch;

use crate::Machine;

/// Writers are slowed when the outboxes have more bytes than this.
const THROTTLE_FROM_BYTES: u64 = MAX_OUTBOX_BYTES / 2;

/// The delay of a write when the outboxes are about to overflow.
const MAX_THROTTLE_MS: u64 = 250;

/// The outboxes as of the last entry.
#[derive(Default)]
pub(crate) struct PublishedOutboxes {
    bytes: AtomicU64,
    rules: watch::Sender<Vec<u64>>,
}

impl PublishedOutboxes {
    pub(crate) fn of(dataset: &Dataset) -> Self {
        let published = Self::default();
        published.note(dataset);
        published
    }

    /// Call it under the Region's lock.
    #[inline]
    pub(crate) fn note(&self, dataset: &Dataset) {
        let changes = dataset.changes();
        if !changes.has_rules() && self.bytes.load(Ordering::Relaxed) == 0 {
            return;
        }
        self.bytes.store(changes.outbox_bytes(), Ordering::Relaxed);
        self.rules.send_if_modified(|known| {
            let differs = !changes.undelivered_rules().eq(known.iter().copied());
            if differs {
                *known = changes.undelivered_rules().collect();
            }
            differs
        });
    }
}

impl Machine {
    /// Follows the rules whose outboxes have records. Borrow from the receiver only briefly: a borrow blocks the next entry.
    pub fn undelivered_rules(&self) -> watch::Receiver<Vec<u64>> {
        self.outboxes.rules.subscribe()
    }

    /// How long a write has to wait, because the outboxes fill faster than they are delivered.
    #[inline]
    pub fn outbox_delay(&self) -> Option<Duration> {
        let bytes = self.outboxes.bytes.load(Ordering::Relaxed);
        let excess = bytes.checked_sub(THROTTLE_FROM_BYTES)?;
        let ms = 1 + excess * MAX_THROTTLE_MS / (MAX_OUTBOX_BYTES - THROTTLE_FROM_BYTES);
        Some(Duration::from_millis(ms))
    }
}
