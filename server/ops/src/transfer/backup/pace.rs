//! Long work on the records of a backup: shows its progress, and leaves the CPU to clients while there are any.

use std::time::{Duration, Instant};

use keyspace::dataset::RECORD_FORMAT;
use os::cpu::{LoadGauge, process_cpu, thread_cpu};
use storage::snapshot::ScanProgress;

/// Bytes between two reads of the clocks: about a millisecond of work.
const SLICE_BYTES: usize = 256 << 10;

/// For each unit of CPU time that this thread takes, a busy process gets this many without it.
const REST_FACTOR: u32 = 24;

/// The process is busy if its other threads use more than this share of a core.
const BUSY_LOAD: f64 = 1.0 / 6.0;

/// In a shorter time, threads that this one has displaced would look idle.
const JUDGING_INTERVAL: Duration = Duration::from_millis(50);

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Throttles one activity, and logs its progress.
pub(super) struct BackupPace {
    activity: &'static str,
    yields: bool,
    bytes: usize,
    /// The CPU time of this thread when the slice began.
    slice_start: Duration,
    other_threads: LoadGauge,
    is_busy: bool,
    progress: ScanProgress,
    shown: Instant,
}

/// The CPU time of this thread, and of all others.
fn cpu_times() -> (Duration, Duration) {
    let own = thread_cpu();
    (own, process_cpu().saturating_sub(own))
}

impl BackupPace {
    /// Full speed, for a process without clients.
    pub(super) fn full(activity: &'static str) -> Self {
        let (own, others) = cpu_times();
        Self {
            activity,
            yields: false,
            bytes: 0,
            slice_start: own,
            other_threads: LoadGauge::new(Instant::now(), others),
            is_busy: true,
            progress: ScanProgress::default(),
            shown: Instant::now(),
        }
    }

    /// Yields the CPU to clients, for a server.
    pub(super) fn yielding(activity: &'static str) -> Self {
        Self {
            yields: true,
            ..Self::full(activity)
        }
    }

    /// The work has come to this record.
    pub(super) fn reach(&mut self, key: &[u8], value: &[u8]) {
        self.progress.reach(RECORD_FORMAT, key, value);
        self.bytes += key.len() + value.len();
        if self.bytes < SLICE_BYTES {
            return;
        }
        self.bytes = 0;
        let (now, (own, others)) = (Instant::now(), cpu_times());
        if now - self.other_threads.since >= JUDGING_INTERVAL {
            self.is_busy = self.other_threads.read(now, others) > BUSY_LOAD;
        }
        if self.yields && self.is_busy {
            std::thread::sleep((own - self.slice_start) * REST_FACTOR);
        }
        self.slice_start = own;
        if now - self.shown >= PROGRESS_INTERVAL {
            self.shown = now;
            tracing::info!("{}: {} %", self.activity, self.progress.percent());
        }
    }
}
