//! CPU time and load, for background work that gives way to clients.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

/// The CPU time that all threads of this process have taken.
pub fn process_cpu() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}

/// The CPU time that the calling thread has taken.
pub fn thread_cpu() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// Measures how fast a total of busy time grows.
#[derive(Clone, Copy, Debug)]
pub struct LoadGauge {
    /// When the current measurement began.
    pub since: Instant,
    total: Duration,
}

impl LoadGauge {
    /// Begins to measure.
    pub fn new(since: Instant, total: Duration) -> Self {
        Self { since, total }
    }

    /// Returns the load, where 1 is one busy core, and begins the next measurement.
    pub fn read(&mut self, now: Instant, total: Duration) -> f64 {
        let last = std::mem::replace(self, Self::new(now, total));
        let busy = total.saturating_sub(last.total);
        busy.div_duration_f64(now - last.since)
    }
}
