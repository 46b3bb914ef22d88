//! Long work on the records of a backup: shows its progress, and leaves the CPU to clients while there are any.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};
use storage::ids::SLOT_COUNT;
use storage::keys;

/// Between two looks at the clocks: about a millisecond of work.
const SLICE_BYTES: usize = 256 << 10;

/// For each unit of CPU time that this thread takes, a busy process gets this many without it.
const REST_FACTOR: u32 = 19;

/// The process is busy if its other threads take more than one part in this many of a core.
const BUSY_PARTS: u32 = 3;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// See the module's page.
pub(super) struct Pace {
    activity: &'static str,
    yields: bool,
    bytes: usize,
    /// The time, and the CPU time of this thread and of the process, at the last look.
    looked: (Instant, Duration, Duration),
    shown: Instant,
}

fn clocks() -> (Instant, Duration, Duration) {
    let cpu = |clock| clock_gettime(clock).try_into().unwrap_or_default();
    (
        Instant::now(),
        cpu(ClockId::ThreadCPUTime),
        cpu(ClockId::ProcessCPUTime),
    )
}

impl Pace {
    /// For a process without clients.
    pub(super) fn full(activity: &'static str) -> Self {
        Self {
            activity,
            yields: false,
            bytes: 0,
            looked: clocks(),
            shown: Instant::now(),
        }
    }

    /// For a server.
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
        let before = std::mem::replace(&mut self.looked, clocks());
        let (now, thread, process) = self.looked;
        let own = thread - before.1;
        if self.yields && (process - before.2).saturating_sub(own) > (now - before.0) / BUSY_PARTS {
            std::thread::sleep(own * REST_FACTOR);
        }
        if now - self.shown >= PROGRESS_INTERVAL {
            self.shown = now;
            let percent =
                100 * u32::from(keys::slot_of_record(key).unwrap_or(0)) / u32::from(SLOT_COUNT);
            tracing::info!("{}: {percent} %", self.activity);
        }
    }
}
