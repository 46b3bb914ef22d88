//! What is measured or tidied at intervals: the peak of memory, rates, the history, idle clients and freed buffers.

use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::info::gather::sample_rates;
use crate::client::closing;
use crate::os::allocator::{self, resident};
use crate::os::beat;
use crate::services::{Shared, good_replicas};

const TICKS_PER_SECOND: u32 = 10;
const TICKS_PER_TIDYING: u32 = 5;

/// Runs for as long as it is polled.
pub async fn run(shared: &Shared) -> Infallible {
    let insight = &shared.store.insight;
    let mut dataset_bytes = 0;
    loop {
        for tick in 1..=TICKS_PER_SECOND {
            beat::next(Duration::from_secs(1) / TICKS_PER_SECOND).await;
            if tick.is_multiple_of(TICKS_PER_TIDYING) {
                allocator::ask_for_freed();
                closing::look(shared);
            }
            insight.recorder.stop_if_due();
            good_replicas::count(shared);
            // While a writer holds the lock, the last figure will do.
            if let Some(dataset) = shared.regions.all().try_memory(Duration::ZERO) {
                dataset_bytes = dataset.memory_used();
                let used_bytes = dataset_bytes + shared.clients.memory_bytes();
                shared
                    .store
                    .stats
                    .memory_peak_bytes
                    .fetch_max(used_bytes, Ordering::Relaxed);
            }
        }
        let has_leader = shared.regions.all().leader().is_some();
        shared.regions.all().backlog().tick(
            shared.store.config.snapshot(),
            has_leader,
            Instant::now(),
        );
        insight.hot.advance(Instant::now());
        sample_rates(shared);
        let used_bytes = dataset_bytes + shared.clients.memory_bytes();
        insight.history.add(
            insight.counts.latencies(),
            used_bytes,
            resident::bytes().unwrap_or(0),
        );
    }
}
