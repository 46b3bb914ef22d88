//! Limits the combined rate of the snapshots that this node sends.
//!
//! Unless the operator has set a rate, it adapts to the clients' *load*, a number from 0 to 1. The load is the greater of two fractions:
//! the time in which a write waits for disks or the network, and the process's use of half the cores for work other than snapshots. The
//! rate is [`LOADED_BYTES_PER_SECOND`] divided by the square of the load. So an idle node sends as fast as it can, and a snapshot that
//! delays writes raises the load and slows itself.

use std::num::NonZero;
use std::sync::atomic::{AtomicU64, Ordering};

use os::cpu::{LoadGauge, process_cpu, thread_cpu};
use parking_lot::Mutex;
use tokio::time::{Duration, Instant};

/// The rate under full load. Clients hardly notice it.
const LOADED_BYTES_PER_SECOND: f64 = (16 << 20) as f64;

/// The lowest load that is assumed. Its rate is beyond any disk or network.
const LEAST_LOAD: f64 = 0.01;

/// The time between two measurements of the load.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Turns that were missed can be made up for this long. A timer is late by a millisecond, which is several chunks.
const SLACK: Duration = Duration::from_millis(4);

/// The rate limiter that all outgoing snapshots share. It gives each chunk a *turn*: the time at which it may be sent.
#[derive(Debug)]
pub(crate) struct SnapshotPace {
    /// CPU time that snapshots have taken.
    own_cpu_ns: AtomicU64,
    /// Half of the cores, at least one.
    cores: f64,
    state: Mutex<PaceState>,
}

#[derive(Debug)]
struct PaceState {
    /// Bytes per second as the operator has set them; 0 means no limit.
    limit: Option<u64>,
    next: Instant,
    load: f64,
    /// For the CPU time, and for the time in which writes wait.
    gauges: Option<(LoadGauge, LoadGauge)>,
}

impl SnapshotPace {
    /// `limit` is in bytes per second. 0 means no limit, and `None` follows the load.
    pub(crate) fn new(limit: Option<u64>) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        Self {
            own_cpu_ns: AtomicU64::new(0),
            cores: (cores / 2).max(1) as f64,
            state: Mutex::new(PaceState {
                limit,
                next: Instant::now(),
                load: 1.0,
                gauges: None,
            }),
        }
    }

    /// Sets the limit, from the next turn on.
    pub(crate) fn set(&self, limit: Option<u64>) {
        self.state.lock().limit = limit;
    }

    /// Whether the operator has set a rate.
    pub(crate) fn has_limit(&self) -> bool {
        self.state.lock().limit.is_some()
    }

    /// Does work for a snapshot, whose CPU time must not count as load.
    pub(crate) fn work<T>(&self, work: impl FnOnce() -> T) -> T {
        let before = thread_cpu();
        let result = work();
        let took_ns = thread_cpu().saturating_sub(before).as_nanos() as u64;
        self.own_cpu_ns.fetch_add(took_ns, Ordering::Relaxed);
        result
    }

    /// Takes a turn for `bytes`, and returns the time at which they may be sent. For `writing_ns` see [`crate::Handler::writing_ns`].
    pub(crate) fn reserve(
        &self,
        bytes: usize,
        now: Instant,
        writing_ns: impl FnOnce() -> u64,
    ) -> Instant {
        let mut state = self.state.lock();
        let bytes_per_second = match state.limit {
            Some(0) => return now,
            Some(limit) => limit as f64,
            None => {
                let since = state.gauges.map(|(cpu, _)| Instant::from_std(cpu.since));
                if since.is_none_or(|since| now - since >= POLL_INTERVAL) {
                    self.measure(&mut state, now, writing_ns());
                }
                LOADED_BYTES_PER_SECOND / state.load.powi(2)
            }
        };
        let turn = state.next.max(now.checked_sub(SLACK).unwrap_or(now));
        state.next = turn + Duration::from_secs_f64(bytes as f64 / bytes_per_second);
        turn
    }

    fn measure(&self, state: &mut PaceState, at: Instant, writing_ns: u64) {
        let own = Duration::from_nanos(self.own_cpu_ns.load(Ordering::Relaxed));
        let (at, cpu) = (at.into_std(), process_cpu().saturating_sub(own));
        let writing = Duration::from_nanos(writing_ns);
        let Some((of_cpu, of_writing)) = &mut state.gauges else {
            state.gauges = Some((LoadGauge::new(at, cpu), LoadGauge::new(at, writing)));
            return;
        };
        let load = (of_cpu.read(at, cpu) / self.cores).max(of_writing.read(at, writing));
        // Average with the old load, so that a pause between two bursts of writes is not taken for idleness.
        state.load = f64::midpoint(state.load, load).clamp(LEAST_LOAD, 1.0);
    }
}

#[cfg(test)]
mod tests {
    use super::{POLL_INTERVAL, SLACK, SnapshotPace};
    use tokio::time::{Duration, Instant};

    #[test]
    fn a_fixed_rate_paces_chunks_and_allows_no_bursts() {
        let pace = SnapshotPace::new(Some(1000));
        let turn = |bytes, now| pace.reserve(bytes, now, || 0) + SLACK;
        let start = Instant::now() + Duration::from_secs(1);
        assert_eq!(turn(500, start), start);
        assert_eq!(turn(500, start), start + Duration::from_millis(500));
        assert_eq!(turn(1, start), start + Duration::from_secs(1));
        pace.set(Some(2000));
        let later = start + Duration::from_secs(60);
        assert_eq!(turn(1000, later), later);
        assert_eq!(turn(1, later), later + Duration::from_millis(500));
        pace.set(Some(0));
        assert_eq!(pace.reserve(usize::MAX, start, || 0), start);
    }

    #[test]
    fn the_automatic_rate_follows_the_writes() {
        // The periods are long, so that the CPU time of other tests is negligible.
        let period = POLL_INTERVAL * 10_000;
        for (writing_percent, megabytes_per_second) in [(100, 16.0), (50, 64.0), (10, 1600.0)] {
            let (pace, start) = (SnapshotPace::new(None), Instant::now());
            let mut took = Duration::ZERO;
            for round in 1..20 {
                let now = start + period * round;
                let writing_ns = || (period * round * writing_percent / 100).as_nanos() as u64;
                let first = pace.reserve(1 << 20, now, writing_ns);
                took = pace.reserve(1, now, writing_ns) - first;
            }
            let ratio = took.as_secs_f64() * megabytes_per_second;
            assert!(
                (0.99..1.01).contains(&ratio),
                "{writing_percent} %: {took:?}"
            );
        }
    }
}
