//! Periodic measurements and cleanup: the peak of memory, rates, the history, idle clients and freed buffers.

use std::cell::Cell;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use keyspace::dataset::Lookups;
use node::client::closing;
use node::services::{Shared, good_replicas};
use os::allocator;
use os::beat;
use os::system;

use super::info::facts::Facts;

/// Time between two checks of values that change quickly. An idle node checks only at each [`beat::SLOW`].
const INTERVAL: Duration = Duration::from_millis(100);

/// How long the count of a second's lookups waits for a writer.
const LOCK_TIMEOUT: Duration = Duration::from_millis(5);

/// Runs for as long as it is polled.
pub async fn run(shared: &Shared) -> ! {
    let dataset_bytes = Cell::new(0);
    tokio::select! {
        biased;
        never = check_often(shared, &dataset_bytes) => never,
        never = tidy(shared) => never,
        never = check_each_second(shared, &dataset_bytes) => never,
    }
}

async fn check_often(shared: &Shared, dataset_bytes: &Cell<u64>) -> ! {
    let (stats, counters) = (&shared.store.stats, &shared.store.counters);
    loop {
        stats.recorder.stop_if_due();
        let mut is_idle = good_replicas::count(shared).is_none() && !stats.recorder.is_active();
        // While a writer holds the lock, the last figure will do.
        let memory: Option<u64> = shared
            .regions
            .each()
            .iter()
            .map(|region| Some(region.try_memory(Duration::ZERO)?.memory_used()))
            .sum();
        is_idle &= memory == Some(dataset_bytes.get());
        if let Some(bytes) = memory {
            dataset_bytes.set(bytes);
            counters
                .memory_peak_bytes
                .fetch_max(bytes + shared.clients.memory_bytes(), Ordering::Relaxed);
        }
        beat::next(if is_idle { beat::SLOW } else { INTERVAL }).await;
    }
}

async fn tidy(shared: &Shared) -> ! {
    loop {
        beat::next(beat::SLOW).await;
        allocator::ask_for_freed();
        closing::check(shared);
    }
}

async fn check_each_second(shared: &Shared, dataset_bytes: &Cell<u64>) -> ! {
    let (stats, mut lookups) = (&shared.store.stats, Lookups::default());
    loop {
        beat::next(Duration::from_secs(1)).await;
        shared.regions.root().backlog().tick(
            shared.store.config.snapshot(),
            super::sync::is_current(shared),
            Instant::now(),
        );
        stats.hot.advance(Instant::now());
        // So INFO shows the last second's rates, even after a long time without INFO.
        Facts::of(shared).rates();
        let used_bytes = dataset_bytes.get() + shared.clients.memory_bytes();
        lookups = count_lookups(shared).unwrap_or(lookups);
        stats.history.add(
            stats.counts.latencies(),
            lookups,
            used_bytes,
            system::resident_bytes().unwrap_or(0),
        );
    }
}

/// The lookups in all Regions. `None` if one is busy.
fn count_lookups(shared: &Shared) -> Option<Lookups> {
    let mut lookups = Lookups::default();
    for region in shared.regions.each() {
        region
            .try_memory(LOCK_TIMEOUT)?
            .add_lookups_to(&mut lookups);
    }
    Some(lookups)
}
