//! Errors and rates for INFO, and the handles of the counters that every request adds to. Other counts are in [`base::stats`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use base::stats::metrics::MetricsRecorder;
use keyspace::dataset::DatasetStats;
use parking_lot::Mutex;
use state_machine::{CommandFigures, error_code};

/// Errors of one command.
#[derive(Debug, Default)]
pub struct CommandStats {
    rejected: AtomicU64,
    failed: AtomicU64,
}

/// Shortest time over which [`Rates`] are taken.
const MIN_RATE_TIME: Duration = Duration::from_millis(100);

/// Rates per second, since the last query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rates {
    /// Commands executed.
    pub commands: u64,
    /// Bytes read from clients.
    pub input_bytes: u64,
    /// Bytes written to clients.
    pub output_bytes: u64,
}

/// The last sample of [`Rates`].
#[derive(Debug)]
struct RateSample {
    at: Instant,
    totals: Rates,
    rates: Rates,
}

/// The most error codes that are counted separately. Further ones count as `OTHER`, so that clients cannot fill the memory.
const MAX_ERROR_CODES: usize = 128;

/// Counters of this process since its start, or since CONFIG RESETSTAT.
#[derive(Debug, Default)]
pub struct Counters {
    commands: Vec<CommandStats>,
    errors: Mutex<BTreeMap<String, u64>>,
    sample: Mutex<Option<RateSample>>,
    /// The final counters of Regions that have ended. It is locked while a Region ends, so that sums never decrease.
    pub ended_regions: Mutex<DatasetStats>,
    /// Bytes read from clients.
    pub net_input_bytes: Arc<AtomicU64>,
    /// Bytes written to clients.
    pub net_output_bytes: Arc<AtomicU64>,
    /// Commands that this node has answered from its memory as a follower.
    pub follower_reads: Arc<AtomicU64>,
    /// When a cache last had to shrink below `maxmemory`, in milliseconds of Unix time. 0 if it never had to.
    pub lacked_memory_ms: AtomicU64,
    /// The most memory that the data set and clients were seen to take together; CONFIG RESETSTAT leaves it.
    pub memory_peak_bytes: AtomicU64,
}

impl Counters {
    /// Creates counters for `commands` commands.
    pub fn new(commands: usize, metrics: &MetricsRecorder) -> Self {
        Self {
            commands: (0..commands).map(|_| CommandStats::default()).collect(),
            net_input_bytes: metrics.counter("total_net_input_bytes"),
            net_output_bytes: metrics.counter("total_net_output_bytes"),
            follower_reads: metrics.counter("follower_reads"),
            ..Self::default()
        }
    }

    /// Counts an error reply. `rejected` means that the command was not executed. `reply` is the encoded error.
    pub fn add_error(&self, id: Option<usize>, rejected: bool, reply: &[u8]) {
        if let Some(command) = id.and_then(|id| self.commands.get(id)) {
            let counter = if rejected {
                &command.rejected
            } else {
                &command.failed
            };
            counter.fetch_add(1, Ordering::Relaxed);
        }
        let code = error_code(reply);
        let mut errors = self.errors.lock();
        let known = errors.contains_key(&code) || errors.len() < MAX_ERROR_CODES;
        *errors
            .entry(if known { code } else { "OTHER".to_owned() })
            .or_default() += 1;
    }

    /// The errors of the command with this id.
    pub fn command(&self, id: usize) -> CommandFigures {
        self.commands
            .get(id)
            .map_or_else(CommandFigures::default, |command| CommandFigures {
                rejected: command.rejected.load(Ordering::Relaxed),
                failed: command.failed.load(Ordering::Relaxed),
                ..CommandFigures::default()
            })
    }

    /// Error replies by their code.
    pub fn errors(&self) -> BTreeMap<String, u64> {
        self.errors.lock().clone()
    }

    /// Returns the rates since the last sample, or zeros at the first call. `commands` is the total executed so far.
    pub fn rates(&self, now: Instant, commands: u64) -> Rates {
        let totals = Rates {
            commands,
            input_bytes: self.net_input_bytes.load(Ordering::Relaxed),
            output_bytes: self.net_output_bytes.load(Ordering::Relaxed),
        };
        let mut sample = self.sample.lock();
        let rates = match &*sample {
            Some(last) => {
                let elapsed = now.saturating_duration_since(last.at);
                if elapsed < MIN_RATE_TIME {
                    return last.rates;
                }
                // CONFIG RESETSTAT may have set a total back.
                let rate = |total: u64, before: u64| {
                    (total.saturating_sub(before) as f64 / elapsed.as_secs_f64()) as u64
                };
                Rates {
                    commands: rate(totals.commands, last.totals.commands),
                    input_bytes: rate(totals.input_bytes, last.totals.input_bytes),
                    output_bytes: rate(totals.output_bytes, last.totals.output_bytes),
                }
            }
            None => Rates::default(),
        };
        *sample = Some(RateSample {
            at: now,
            totals,
            rates,
        });
        rates
    }

    /// CONFIG RESETSTAT.
    pub fn reset(&self) {
        for command in &self.commands {
            for counter in [&command.rejected, &command.failed] {
                counter.store(0, Ordering::Relaxed);
            }
        }
        self.errors.lock().clear();
        *self.ended_regions.lock() = DatasetStats::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_taken_between_two_calls() {
        let counters = Counters::new(1, &MetricsRecorder::default());
        let start = Instant::now();
        assert_eq!(counters.rates(start, 0), Rates::default());
        counters.net_input_bytes.fetch_add(1000, Ordering::Relaxed);
        assert_eq!(
            counters.rates(start + MIN_RATE_TIME / 2, 0),
            Rates::default()
        );
        let rates = counters.rates(start + Duration::from_millis(500), 50);
        assert_eq!((rates.commands, rates.input_bytes), (100, 2000));
        counters.net_input_bytes.store(0, Ordering::Relaxed);
        assert_eq!(
            counters.rates(start + Duration::from_secs(1), 0),
            Rates::default()
        );
    }
}
