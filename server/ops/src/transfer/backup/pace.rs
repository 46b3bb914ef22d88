//! Long work on the records of a backup: shows its progress, and leaves the CPU to clients while there are any.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};
use storage::ids::SLOT_COUNT;
use storage::keys;

/// Bytes between two reads of the clocks: about a millisecond of work.
const SLICE_BYTES: usize = 256 << 10;

/// For each unit of CPU time that this thread takes, a busy process gets this many without it.
const REST_FACTOR: u32 = 24;

/// The process is busy if its other threads use more than 1/`BUSY_PARTS` of a core.
const BUSY_PARTS: u32 = 6;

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
    /// When the process was last judged, and the CPU time of its other threads then.
    judged: (Instant, Duration),
    is_busy: bool,
    shown: Instant,
}

/// The CPU time of this thread, and of all others.
fn cpu_times() -> (Duration, Duration) {
    let cpu = |clock| Duration::try_from(clock_gettime(clock)).unwrap_or_default();
    let own = cpu(ClockId::ThreadCPUTime);
    (own, cpu(ClockId::ProcessCPUTime).saturating_sub(own))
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
            judged: (Instant::now(), others),
            is_busy: true,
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
        self.bytes += key.len() + value.len();
        if self.bytes < SLICE_BYTES {
            return;
        }
        self.bytes = 0;
        let (now, (own, others)) = (Instant::now(), cpu_times());
        if now - self.judged.0 >= JUDGING_INTERVAL {
            self.is_busy =
                others.saturating_sub(self.judged.1) > (now - self.judged.0) / BUSY_PARTS;
            self.judged = (now, others);
        }
        if self.yields && self.is_busy {
            std::thread::sleep((own - self.slice_start) * REST_FACTOR);
        }
        self.slice_start = own;
        if now - self.shown >= PROGRESS_INTERVAL {
            self.shown = now;
            let percent =
                100 * u32::from(keys::slot_of_record(key).unwrap_or(0)) / u32::from(SLOT_COUNT);
            tracing::info!("{}: {percent} %", self.activity);
        }
    }
}
