//! Before a node without placed replicas is removed, it takes its blocked clients out of all queues.
//!
//! The removal ends its links, and no local replica could show which elements were popped for them. So the Root's leader waits for this.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::sleep;

use crate::route::Regions;

/// The poll interval while the removal is neither done nor given up.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Counts the remote waiters: clients that may be in the queue of a Region that this node lacks.
#[derive(Default)]
pub(in crate::route) struct RemoteWaiters(AtomicUsize);

/// Counts one remote waiter until it is dropped.
pub(super) struct Permit<'a>(&'a RemoteWaiters);

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Regions {
    /// Whether this node is the next to be removed, and has no placed replica left.
    pub(super) fn departs(&self) -> bool {
        let (shard, own) = (self.root.shard(), self.store.id);
        let map = shard.map();
        map.leaving.first() == Some(&own.get())
            && map
                .placements
                .values()
                .all(|it| it.replica_of(own).is_none())
    }

    /// Whether this node knows that it departs, and no element can be on its way to it.
    pub fn is_ready_to_depart(&self) -> bool {
        self.departs() && self.remote_waiters.0.load(Ordering::SeqCst) == 0
    }

    /// Ready when a client may enter a remote queue. `None` once this node is removed.
    pub(super) async fn permit(&self) -> Option<Permit<'_>> {
        while !self.was_removed() {
            // Count before the check, so that `is_ready_to_depart` cannot miss this client.
            self.remote_waiters.0.fetch_add(1, Ordering::SeqCst);
            let permit = Permit(&self.remote_waiters);
            if !self.departs() {
                return Some(permit);
            }
            drop(permit);
            sleep(POLL_INTERVAL).await;
        }
        None
    }
}
