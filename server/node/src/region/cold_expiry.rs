//! Removal of expired keys that are only on disk, while memory does not hold all keys.
//!
//! Such a key is invisible once it expires, and is removed when a client accesses it. That may never happen, so the leader scans the
//! records of the kv engine. The scan reads only where a key may have expired. It is slow, and speeds up where many have. A large hash with
//! some expired fields stays on disk. These fields are removed in bounded batches, as for a hash in memory.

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

/// The bytes that the scan reads in a second while it finds little.
const BYTES_PER_SECOND: f64 = 2_500_000.0;
/// The same while no cold key has an expiry. It then looks only for fields of hashes, which few programs let expire.
const BYTES_PER_SECOND_FOR_FIELDS: f64 = 250_000.0;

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
        if !leads
            || !region.machine.may_be_cold()
            || !region.store.active_expire.load(Ordering::Relaxed)
        {
            continue;
        }
        // The scan blocks on the disk, so it must not run on a runtime's thread.
        let swept = Arc::clone(region);
        let done = tokio::task::spawn_blocking(move || slice(&swept, from)).await;
        let done = done.unwrap_or_default();
        from = done.next;
        for key in done.partly {
            remove_fields(region, key).await;
        }
        tokio::time::sleep(done.rest.saturating_sub(INTERVAL)).await;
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

/// The result of a slice of the scan.
#[derive(Default)]
struct Slice {
    next: SweepCursor,
    /// The hashes that may still have expired fields.
    partly: Vec<UnreadKey>,
    /// The least time until the next slice.
    rest: Duration,
}

fn slice(region: &Arc<Region>, next: SweepCursor) -> Slice {
    let started = Instant::now();
    let mut slice = Slice {
        next,
        ..Slice::default()
    };
    loop {
        let (now_ms, dataset) = (region.store.time.now_ms(), region.memory());
        let swept = dataset
            .expired_on_disk(slice.next, now_ms, RECORDS_PER_LOCK)
            .unwrap_or_else(unreadable);
        let rate = match dataset.databases().has_expiring_cold_keys() {
            true => BYTES_PER_SECOND,
            false => BYTES_PER_SECOND_FOR_FIELDS,
        };
        drop(dataset);
        let worth_it =
            !swept.expired.is_empty() && swept.expired.len() * WORTH_ONE_IN >= swept.records;
        region.lazy_expiry.remove(&region.router, swept.expired);
        slice.partly.extend(swept.partly);
        slice.next = swept.next.unwrap_or_default();
        if !worth_it {
            slice.rest = Duration::from_secs_f64(swept.bytes as f64 / rate);
        }
        if !worth_it || swept.next.is_none() || started.elapsed() >= SLICE_TIME {
            return slice;
        }
    }
}
