//! The last five minutes, second by second, for the status page.

use std::collections::VecDeque;

use keyspace::dataset::Lookups;
use parking_lot::Mutex;
use storage::proto::stats::Second;

use super::counts::Latencies;

#[derive(Default)]
struct LoadHistoryState {
    seconds: VecDeque<Second>,
    /// As of the end of the last second.
    before: Latencies,
    lookups_before: Lookups,
}

/// The figures of each recent second.
#[derive(Default)]
pub struct LoadHistory(Mutex<LoadHistoryState>);

impl LoadHistory {
    /// Older seconds are forgotten.
    pub const MAX_SECONDS: usize = 300;

    /// Ends a second, with the counts and the memory of this moment.
    pub fn add(&self, now: Latencies, lookups: Lookups, used_bytes: u64, resident_bytes: u64) {
        let LoadHistoryState {
            seconds,
            before,
            lookups_before,
        } = &mut *self.0.lock();
        // CONFIG RESETSTAT, and a Region that leaves, lower these counts.
        let earlier = std::mem::replace(lookups_before, lookups);
        if seconds.len() == Self::MAX_SECONDS {
            seconds.pop_front();
        }
        let stages = now.stages.iter().zip(&before.stages);
        seconds.push_back(Second {
            commands: now.commands - before.commands,
            reads: now.reads.count() - before.reads.count(),
            reads_us: now.reads.sum_us() - before.reads.sum_us(),
            writes: now.writes.count() - before.writes.count(),
            stages_us: stages
                .map(|(now, before)| now.sum_us() - before.sum_us())
                .collect(),
            used_bytes,
            resident_bytes,
            memory_hits: lookups.memory_hits.saturating_sub(earlier.memory_hits),
            disk_hits: lookups.disk_hits.saturating_sub(earlier.disk_hits),
            misses: lookups.misses.saturating_sub(earlier.misses),
        });
        *before = now;
    }

    /// The newest last.
    pub fn seconds(&self) -> Vec<Second> {
        self.0.lock().seconds.iter().cloned().collect()
    }
}
