//! Calls and latencies of commands. Each I/O thread counts in a stripe of its own; a reader adds the stripes up.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::{Mutex, MutexGuard};

use super::histogram::Histogram;
use super::sampler::{CommandSample, Sampler};
use super::stages::{STAGES, Stages};

/// Further threads share a stripe with an earlier one.
const STRIPES: usize = 32;

static THREADS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static OWN_STRIPE: usize = THREADS.fetch_add(1, Ordering::Relaxed) % STRIPES;
}

/// One command of a batch.
#[derive(Clone, Copy, Debug)]
pub struct ExecutedCommand {
    /// Its id in the registry.
    pub id: usize,
    /// The length of its reply.
    pub reply_bytes: usize,
}

/// The path that a batch took.
#[derive(Clone, Copy, Debug)]
pub enum BatchKind {
    /// Data commands that needed no entry of the log.
    Read,
    /// Through the log.
    Write(Stages),
    /// Other commands, and writes whose stages are unknown.
    Other,
}

/// The time of commands that ran together.
#[derive(Clone, Copy, Debug)]
pub struct BatchTime {
    /// The path that the commands took.
    pub kind: BatchKind,
    /// Each of them waited this long for its reply.
    pub took_ns: u64,
    /// The monotonic clock at their end.
    pub ended_ns: u64,
}

/// The executions of one command.
#[derive(Clone, Debug, Default)]
pub struct CommandTimes {
    /// The number of calls.
    pub calls: u64,
    /// Their shares in the times of their batches.
    pub shares_ns: u64,
    /// The whole times of their batches.
    pub latency: Histogram,
}

/// All commands since the start.
#[derive(Clone, Debug, Default)]
pub struct Latencies {
    /// The number of commands of any kind.
    pub commands: u64,
    /// The latencies of [`BatchKind::Read`].
    pub reads: Histogram,
    /// The latencies of [`BatchKind::Write`].
    pub writes: Histogram,
    /// The latencies of writes in each of [`STAGES`].
    pub stages: [Histogram; STAGES.len()],
}

#[derive(Default)]
struct CountsStripe {
    by_id: Vec<CommandTimes>,
    all: Latencies,
    sampler: Sampler,
}

/// Keeps stripes out of each other's cache lines.
#[derive(Default)]
#[repr(align(128))]
struct Padded(Mutex<CountsStripe>);

/// The counters of all threads, in stripes.
#[derive(Default)]
pub struct CommandCounts {
    stripes: [Padded; STRIPES],
    tracks_latency: AtomicBool,
}

impl CommandCounts {
    /// `latency-tracking`: whether [`CommandTimes::latency`] is kept.
    pub fn track_latency(&self, is_on: bool) {
        self.tracks_latency.store(is_on, Ordering::Relaxed);
    }

    /// Counts a batch. Returns the commands that are sampled for hot keys; nearly always there are no samples.
    #[inline]
    pub fn add(&self, batch: &BatchTime, commands: &[ExecutedCommand]) -> Vec<CommandSample> {
        let (count, took_us) = (commands.len() as u64, batch.took_ns / 1000);
        let stripe = &mut *self.stripes[OWN_STRIPE.with(|own| *own)].0.lock();
        for run in commands.chunk_by(|one, next| one.id == next.id) {
            let (id, calls) = (run[0].id, run.len() as u64);
            if id >= stripe.by_id.len() {
                stripe.by_id.resize_with(id + 1, CommandTimes::default);
            }
            let times = &mut stripe.by_id[id];
            times.calls += calls;
            times.shares_ns += batch.took_ns / count * calls;
            if self.tracks_latency.load(Ordering::Relaxed) {
                times.latency.record(took_us, calls);
            }
        }
        stripe.all.commands += count;
        match batch.kind {
            BatchKind::Read => stripe.all.reads.record(took_us, count),
            BatchKind::Write(stages) => {
                stripe.all.writes.record(took_us, count);
                for (histogram, us) in stripe.all.stages.iter_mut().zip(stages.0) {
                    histogram.record(us, count);
                }
            }
            BatchKind::Other => {}
        }
        let mut samples = Vec::new();
        stripe.sampler.choose(count, batch.ended_ns, &mut samples);
        samples
    }

    fn stripes(&self) -> impl Iterator<Item = MutexGuard<'_, CountsStripe>> {
        self.stripes.iter().map(|stripe| stripe.0.lock())
    }

    /// The commands with ids below `ids`, since the start or since CONFIG RESETSTAT.
    pub fn by_id(&self, ids: usize) -> Vec<CommandTimes> {
        let mut sums = vec![CommandTimes::default(); ids];
        for stripe in self.stripes() {
            for (sum, times) in sums.iter_mut().zip(&stripe.by_id) {
                sum.calls += times.calls;
                sum.shares_ns += times.shares_ns;
                sum.latency += &times.latency;
            }
        }
        sums
    }

    /// The sum of the calls in [`Self::by_id`].
    pub fn calls(&self) -> u64 {
        let calls = |stripe: &CountsStripe| stripe.by_id.iter().map(|it| it.calls).sum::<u64>();
        self.stripes().map(|stripe| calls(&stripe)).sum()
    }

    /// All commands together.
    pub fn latencies(&self) -> Latencies {
        let mut sum = Latencies::default();
        for stripe in self.stripes() {
            sum.commands += stripe.all.commands;
            sum.reads += &stripe.all.reads;
            sum.writes += &stripe.all.writes;
            for (sum, stage) in sum.stages.iter_mut().zip(&stripe.all.stages) {
                *sum += stage;
            }
        }
        sum
    }

    pub(super) fn reset_commands(&self) {
        self.stripes().for_each(|mut stripe| stripe.by_id.clear());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_splits_its_time_but_each_command_records_the_full_latency() {
        let counts = CommandCounts::default();
        counts.track_latency(true);
        let batch = BatchTime {
            kind: BatchKind::Read,
            took_ns: 8_000,
            ended_ns: 0,
        };
        let commands = [2, 2, 0, 2].map(|id| ExecutedCommand { id, reply_bytes: 5 });
        std::thread::scope(|threads| {
            threads.spawn(|| counts.add(&batch, &commands));
            threads.spawn(|| counts.add(&batch, &commands));
        });
        let times = &counts.by_id(3)[2];
        assert_eq!((times.calls, times.shares_ns), (6, 12_000));
        assert_eq!(times.latency.percentile_us(0.0), 8);
        counts.reset_commands();
        assert_eq!(counts.by_id(3)[2].calls, 0);
        assert_eq!(counts.latencies().reads.count(), 8);
    }
}
