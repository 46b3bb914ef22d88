//! Removal of expired keys that reads meet.
//!
//! A key is invisible once it expires. But until an entry removes it, it takes space, is counted, and its expiry is not announced. The
//! leader's own search finds expired keys within tens of milliseconds. A key that a client accesses should vanish at once, even if that
//! search is off or has not reached it.
//!
//! So a read that meets an expired key has its removal proposed, and does not wait for it. Only commands that count keys (DBSIZE, INFO)
//! wait, so a client's count never includes an expired key that it has met. The same applies to a hash with expired fields
//! ([`ExpiredKey::fields`]).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use raftstore::{Proposal, RaftRouter};
use storage::proto::command::{ExpiredKey, Request};
use tokio::sync::Notify;

/// The most keys whose removal is under way at once. Further keys are left to the next read or to the leader's search.
const MAX_KEYS: usize = 16 << 10;

/// The longest wait of a command that counts keys. Without a majority nothing is removed, but the command must still reply.
const SETTLE_LIMIT: Duration = Duration::from_secs(1);

/// Removals under way.
#[derive(Default)]
pub(super) struct LazyExpiry {
    under_way: Mutex<UnderWay>,
    /// The number of proposals, readable without the lock.
    count: AtomicUsize,
    finished: Notify,
}

#[derive(Default)]
struct UnderWay {
    last: u64,
    proposals: BTreeSet<u64>,
    keys: BTreeSet<(u32, Bytes)>,
}

/// One proposed removal. Dropping it records its end, whatever the outcome.
struct RemovalGuard {
    lazy_expiry: Arc<LazyExpiry>,
    number: u64,
    keys: Vec<(u32, Bytes)>,
}

impl Drop for RemovalGuard {
    fn drop(&mut self) {
        let mut under_way = self.lazy_expiry.under_way.lock();
        under_way.proposals.remove(&self.number);
        for key in &self.keys {
            under_way.keys.remove(key);
        }
        let count = under_way.proposals.len();
        self.lazy_expiry.count.store(count, Ordering::Release);
        drop(under_way);
        self.lazy_expiry.finished.notify_waiters();
    }
}

impl LazyExpiry {
    /// Proposes the removal of keys that a read met, except keys whose removal is under way. Does not wait.
    pub(super) fn remove(self: &Arc<Self>, router: &RaftRouter, met: Vec<ExpiredKey>) {
        if met.is_empty() {
            return;
        }
        if let Some((removal, expired)) = self.begin(met) {
            let request = Request {
                protocol: 2,
                expired,
                ..Request::default()
            };
            // After a refusal the key stays, until a read or the leader's search finds it again.
            let callback = Box::new(move |_| drop(removal));
            router.propose(Proposal::new(None, request, callback));
        }
    }

    fn begin(self: &Arc<Self>, met: Vec<ExpiredKey>) -> Option<(RemovalGuard, Vec<ExpiredKey>)> {
        let mut under_way = self.under_way.lock();
        let mut keys = Vec::new();
        let mut expired = Vec::new();
        for key in met {
            let place = (key.db, key.key.clone());
            if under_way.keys.len() < MAX_KEYS && under_way.keys.insert(place.clone()) {
                keys.push(place);
                expired.push(key);
            }
        }
        if expired.is_empty() {
            return None;
        }
        under_way.last += 1;
        let number = under_way.last;
        under_way.proposals.insert(number);
        self.count
            .store(under_way.proposals.len(), Ordering::Release);
        let removal = RemovalGuard {
            lazy_expiry: Arc::clone(self),
            number,
            keys,
        };
        Some((removal, expired))
    }

    /// True when no removal is under way.
    pub(super) fn is_idle(&self) -> bool {
        self.count.load(Ordering::Acquire) == 0
    }

    /// Ready when the removals that are under way now have ended, or after a bounded time.
    pub(super) async fn settled(&self) {
        if self.is_idle() {
            return;
        }
        let last = self.under_way.lock().last;
        let all_ended = async {
            loop {
                // It hears `notify_waiters` from now on, so an end during the check is not missed.
                let finished = self.finished.notified();
                let oldest = self.under_way.lock().proposals.first().copied();
                if oldest.is_none_or(|oldest| oldest > last) {
                    return;
                }
                finished.await;
            }
        };
        if tokio::time::timeout(SETTLE_LIMIT, all_ended).await.is_err() {
            tracing::debug!(
                "timed out waiting for expired keys to be deleted: the key count may include them"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn met(names: &[&'static str]) -> Vec<ExpiredKey> {
        let key = |name: &&'static str| ExpiredKey {
            db: 1,
            key: Bytes::from_static(name.as_bytes()),
            expire_at_ms: 5,
            fields: false,
        };
        names.iter().map(key).collect()
    }

    #[test]
    fn a_key_has_at_most_one_removal_in_flight() {
        let lazy_expiry = Arc::new(LazyExpiry::default());
        let (first, expired) = lazy_expiry.begin(met(&["a", "b"])).expect("new keys");
        assert_eq!(expired, met(&["a", "b"]));
        assert!(lazy_expiry.begin(met(&["b"])).is_none());
        let (_second, expired) = lazy_expiry.begin(met(&["b", "c"])).expect("a new key");
        assert_eq!(expired, met(&["c"]));
        drop(first);
        assert!(lazy_expiry.begin(met(&["b"])).is_some(), "it may be back");
    }

    #[tokio::test]
    async fn counting_keys_waits_for_removals_in_flight() {
        let lazy_expiry = Arc::new(LazyExpiry::default());
        lazy_expiry.settled().await;
        let (first, _) = lazy_expiry.begin(met(&["a"])).expect("a new key");
        let waiting = tokio::spawn({
            let lazy_expiry = Arc::clone(&lazy_expiry);
            async move { lazy_expiry.settled().await }
        });
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished());
        // What begins later is not waited for.
        let (_later, _) = lazy_expiry.begin(met(&["b"])).expect("a new key");
        drop(first);
        waiting.await.expect("settled");
        assert!(!lazy_expiry.is_idle());
    }
}
