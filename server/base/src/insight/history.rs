//! The last five minutes, second by second, for the status page.

use std::collections::VecDeque;

use parking_lot::Mutex;
use storage::proto::insight::Second;

use super::counts::Latencies;

#[derive(Default)]
struct LoadHistoryState {
    seconds: VecDeque<Second>,
    /// As of the end of the last second.
    before: Latencies,
}

/// The figures of each recent second.
#[derive(Default)]
pub struct LoadHistory(Mutex<LoadHistoryState>);

impl LoadHistory {
    /// Older seconds are forgotten.
    pub const MAX_SECONDS: usize = 300;

    /// Ends a second, with the counts and the memory of this moment.
    pub fn add(&self, now: Latencies, used_bytes: u64, resident_bytes: u64) {
        let LoadHistoryState { seconds, before } = &mut *self.0.lock();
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
        });
        *before = now;
    }

    /// The newest last.
    pub fn seconds(&self) -> Vec<Second> {
        self.0.lock().seconds.iter().cloned().collect()
    }
}
