//! Removal of expired keys that are only on disk, while memory does not hold all keys.
//!
//! Such a key is invisible once it expires, and is removed when a client accesses it. That may never happen, so the leader scans the
//! records of the kv engine. The scan is slow, and speeds up where many keys have expired. A large hash with some expired fields stays on
//! disk. These fields are removed in bounded batches, as for a hash in memory.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use base::os::beat;
use storage::dataset::{SweepCursor, UnreadKey};

use super::Region;
use crate::store::unreadable;

/// The interval between two slices of the scan.
const INTERVAL: Duration = Duration::from_millis(100);

/// The longest duration of a slice. It reads from the disk all that time.
const SLICE_TIME: Duration = Duration::from_millis(25);

/// Records checked under one acquisition of the shared lock. A write may have to wait that long.
const RECORDS_PER_LOCK: usize = 256;

/// The delay between two removals of one hash's fields, and the most removals before other hashes get their turn.
const FIELDS_INTERVAL: Duration = Duration::from_millis(50);
const REMOVALS_PER_HASH: usize = 100;

/// A slice continues while at least one in `WORTH_ONE_IN` records has expired.
const WORTH_ONE_IN: usize = 10;

/// Scans the records again and again, for as long as it is polled.
pub async fn sweep(region: &Arc<Region>) -> Infallible {
    let mut from = SweepCursor::default();
    loop {
        beat::next(if region.machine.may_be_cold() {
            INTERVAL
        } else {
            beat::SLOW
        })
        .await;
        let leads = region.has_leader_duties();
        if !leads || !region.store.active_expire.load(Ordering::Relaxed) {
            continue;
        }
        if !region.machine.may_be_cold() {
            from = SweepCursor::default();
            continue;
        }
        // The scan blocks on the disk, so it must not run on a runtime's thread.
        let swept = Arc::clone(region);
        let done = tokio::task::spawn_blocking(move || slice(&swept, from)).await;
        let (next, partly) = done.unwrap_or_default();
        from = next.unwrap_or_default();
        for key in partly {
            remove_fields(region, key).await;
        }
    }
}

/// Proposes the removal of the expired fields of a large hash on disk, in up to `REMOVALS_PER_HASH` requests.
async fn remove_fields(region: &Arc<Region>, key: UnreadKey) {
    for _ in 0..REMOVALS_PER_HASH {
        region.lazy_expiry.settled().await;
        let (looking, key) = (Arc::clone(region), key.clone());
        let check = move || {
            let now_ms = looking.store.time.now_ms();
            let dataset = looking.memory();
            let found = dataset.expired_fields_on_disk(&key, now_ms);
            found.unwrap_or_else(unreadable)
        };
        let Ok(Some(found)) = tokio::task::spawn_blocking(check).await else {
            return;
        };
        if !region.has_leader_duties() {
            return;
        }
        region.lazy_expiry.remove(&region.router, vec![found]);
        tokio::time::sleep(FIELDS_INTERVAL).await;
    }
}

/// Scans one slice. Returns the cursor for the next slice (`None` to start over), and the hashes that may still have expired fields.
fn slice(region: &Arc<Region>, from: SweepCursor) -> (Option<SweepCursor>, Vec<UnreadKey>) {
    let started = Instant::now();
    let (mut from, mut partly) = (from, Vec::new());
    loop {
        let now_ms = region.store.time.now_ms();
        let swept = {
            let dataset = region.memory();
            if !dataset.has_cold_keys() {
                return (None, partly);
            }
            dataset
                .expired_on_disk(from, now_ms, RECORDS_PER_LOCK)
                .unwrap_or_else(unreadable)
        };
        let worth_it = swept.expired.len() * WORTH_ONE_IN >= swept.cost;
        region.lazy_expiry.remove(&region.router, swept.expired);
        partly.extend(swept.partly);
        let Some(next) = swept.next else {
            return (None, partly);
        };
        from = next;
        if !worth_it || started.elapsed() >= SLICE_TIME {
            return (Some(from), partly);
        }
    }
}
