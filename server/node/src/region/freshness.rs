//! Tracks how stale this node's memory may be, to bound stale reads and to share barriers.
//!
//! A completed ReadIndex round proves that memory has every write that any node acknowledged before the round began. So memory is never
//! older than the start of the last successful round. A read with a staleness bound starts a round when half of the bound has passed. It
//! waits only when the whole bound has passed. Such a client has chosen to rely on the clock, so `read-leases` does not matter here.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use raftstore::Barrier;
use raftstore::clock::monotonic_ns;
use tokio::sync::Notify;

use super::Region;

/// The state of the ReadIndex rounds that bound the memory's age.
#[derive(Debug, Default)]
pub(super) struct Freshness {
    /// When the last successful round began; 0 before the first.
    proven_ns: AtomicU64,
    /// A round is under way.
    asking: AtomicBool,
    ended: Notify,
}

impl Freshness {
    /// Whether memory reflects everything that was acknowledged longer than `bound` ago.
    pub(super) fn is_within(&self, bound: Duration) -> bool {
        match self.proven_ns.load(Ordering::Acquire) {
            0 => false,
            proven => u128::from(monotonic_ns().saturating_sub(proven)) <= bound.as_nanos(),
        }
    }

    /// Whether a round that began after `since_ns` has succeeded. Only the order of two readings counts, so the clock may have stopped.
    pub(super) fn is_proven_since(&self, since_ns: u64) -> bool {
        self.proven_ns.load(Ordering::Acquire) > since_ns
    }

    /// Records a round that has succeeded.
    pub(super) fn prove(&self, began_ns: u64) {
        self.proven_ns.fetch_max(began_ns, Ordering::Release);
    }

    fn end(&self, began_ns: u64, proves: bool) {
        if proves {
            self.prove(began_ns);
        }
        self.asking.store(false, Ordering::Release);
        self.ended.notify_waiters();
    }
}

/// Ready when memory is within the bound, and not older than `since_ns`; false if that could not be shown within the bound.
pub(super) async fn within(region: &Region, bound: Duration, since_ns: u64) -> bool {
    let freshness = &region.freshness;
    let is_shown = || freshness.is_within(bound) && freshness.is_proven_since(since_ns);
    if !freshness.is_within(bound / 2) {
        ask(region);
    }
    if is_shown() {
        return true;
    }
    let shown = async {
        loop {
            // It hears `notify_waiters` from now on, so an end during the check is not missed.
            let ended = freshness.ended.notified();
            if is_shown() {
                return;
            }
            let proven_ns = freshness.proven_ns.load(Ordering::Acquire);
            ask(region);
            ended.await;
            // A round fails at once if there is no leader, so pause before the next one.
            if !freshness.is_proven_since(proven_ns) {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    };
    tokio::time::timeout(bound, shown).await.is_ok()
}

/// The delay after a failed round.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// Starts a round unless one is under way.
fn ask(region: &Region) {
    if region.freshness.asking.swap(true, Ordering::AcqRel) {
        return;
    }
    let began_ns = monotonic_ns();
    let freshness = Arc::clone(&region.freshness);
    region.router.read_index(
        Barrier::Visible,
        Box::new(move |result| freshness.end(began_ns, result.is_ok())),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_round_that_succeeded_proves_anything() {
        let freshness = Freshness::default();
        let bound = Duration::from_secs(60);
        assert!(!freshness.is_within(bound));
        let now = monotonic_ns();
        freshness.end(now, false);
        assert!(!freshness.is_within(bound));
        freshness.end(now, true);
        assert!(freshness.is_within(bound));
        let old = Freshness::default();
        old.end(now - 61_000_000_000, true);
        assert!(!old.is_within(bound));
        old.end(now, true);
        old.end(now - 61_000_000_000, true);
        assert!(
            old.is_within(bound),
            "a later round counts, whatever ends last"
        );
    }
}
