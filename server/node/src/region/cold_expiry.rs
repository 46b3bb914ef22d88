//! Removal of expired keys that are only on disk, while memory does not hold all keys.
//!
//! Such a key is invisible once it expires, and is removed when a client accesses it. That may never happen, so the leader checks the keys
//! whose scheduled time has come. It also scans the records of the kv engine for the keys that the schedule does not have. The scan is
//! slow, and speeds up where many keys have expired. A large hash stays on disk while its expired fields are removed in bounded batches.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use keyspace::dataset::SweepCursor;
use os::beat;

use super::Region;
use crate::store::unreadable;

/// The interval between two checks of the schedule, and between two slices of the scan.
const INTERVAL: Duration = Duration::from_millis(100);
/// The interval between two checks of the schedule while expired keys or fields may be left.
const BUSY_INTERVAL: Duration = Duration::from_millis(50);

/// The bytes that the scan reads in a second while it finds little.
const BYTES_PER_SECOND: f64 = 2_500_000.0;
/// The same while no cold key has an expiry. It then looks only for fields of hashes, which few programs let expire.
const BYTES_PER_SECOND_FOR_FIELDS: f64 = 250_000.0;

/// The longest duration of a slice, and of a check of the schedule. It reads from the disk all that time.
const SLICE_TIME: Duration = Duration::from_millis(25);

/// Records checked under one acquisition of the shared lock. A write may have to wait that long.
const RECORDS_PER_LOCK: usize = 256;

/// A slice continues while at least one in `WORTH_ONE_IN` records has expired.
const WORTH_ONE_IN: usize = 10;

/// Removes expired cold keys, for as long as it is polled.
pub async fn sweep(region: &Arc<Region>) -> ! {
    let (mut scan, mut is_busy) = (Scan::default(), false);
    loop {
        beat::next(match region.machine.may_be_cold() {
            true if std::mem::take(&mut is_busy) => BUSY_INTERVAL,
            true => INTERVAL,
            false => beat::SLOW,
        })
        .await;
        let leads = region.has_leader_duties();
        if !leads
            || !region.machine.may_be_cold()
            || !region.store.active_expire.load(Ordering::Relaxed)
        {
            continue;
        }
        // Both block on the disk, so they must not run on a runtime's thread.
        let region = Arc::clone(region);
        let round = move || (remove_scheduled(&region), slice(&region, scan));
        (is_busy, scan) = tokio::task::spawn_blocking(round).await.unwrap_or_default();
    }
}

/// Proposes the removal of the scheduled keys and fields that have expired. Returns whether more may be left.
fn remove_scheduled(region: &Arc<Region>) -> bool {
    let (started, now_ms) = (Instant::now(), region.store.time.now_ms());
    let mut has_fields = false;
    while started.elapsed() < SLICE_TIME {
        let found = region.memory().expired_on_schedule(now_ms);
        let Some(expired) = found.unwrap_or_else(unreadable) else {
            // One entry removes only a few thousand fields.
            return has_fields;
        };
        has_fields |= expired.iter().any(|key| key.fields);
        region.lazy_expiry.remove(&region.router, expired);
    }
    true
}

/// Where and when the scan continues.
#[derive(Clone, Copy, Default)]
struct Scan {
    next: SweepCursor,
    rests_until: Option<Instant>,
}

/// Reads a slice of the records, unless the scan is resting.
fn slice(region: &Arc<Region>, mut scan: Scan) -> Scan {
    let started = Instant::now();
    if scan.rests_until.is_some_and(|until| started < until) {
        return scan;
    }
    loop {
        let (now_ms, dataset) = (region.store.time.now_ms(), region.memory());
        let swept = dataset
            .expired_on_disk(scan.next, now_ms, RECORDS_PER_LOCK)
            .unwrap_or_else(unreadable);
        let rate = match dataset.databases().has_expiring_cold_keys() {
            true => BYTES_PER_SECOND,
            false => BYTES_PER_SECOND_FOR_FIELDS,
        };
        drop(dataset);
        let worth_it =
            !swept.expired.is_empty() && swept.expired.len() * WORTH_ONE_IN >= swept.records;
        region.lazy_expiry.remove(&region.router, swept.expired);
        scan.next = swept.next.unwrap_or_default();
        if !worth_it || swept.next.is_none() || started.elapsed() >= SLICE_TIME {
            let paid_bytes = if worth_it { 0 } else { swept.bytes };
            let rest = Duration::from_secs_f64(paid_bytes as f64 / rate).max(INTERVAL);
            // Rounds begin at fixed times. The rest must end before the one that is nearest to its end.
            scan.rests_until = Some(started + (rest - BUSY_INTERVAL / 2));
            return scan;
        }
    }
}
