//! This node's statistics: how long things take, and which clients cause the load. Nothing here changes what a command does.
//!
//! The unit of measurement is a *batch*: the commands of one connection that run together. A batch costs one reading of the clock and one
//! lock that only its own thread takes. Keys and arguments are inspected only for a sample, and when a batch was slow or large.
//!
//! | file | what it holds |
//! |---|---|
//! | `counts` | calls and latencies of commands, for each thread |
//! | [`metrics`] | counters by name |
//! | `histogram` | a distribution of durations |
//! | `stages` | the five stages of a write |
//! | [`command_log`] | the last commands that were slow or large |
//! | [`events`] | fsyncs, checkpoints, elections and other things that take time |
//! | [`hot`], `sampler`, `top` | the heaviest keys and clients of the last minute |
//! | [`recording`] | the heaviest keys between HOTKEYS START and STOP |
//! | `history` | the last minutes, second by second |
//! | `disk_reads` | whether reads of records wait for the device |
//! | [`process`] | the operating system's figures for this process |

pub mod command_log;
mod counts;
mod defrag;
mod disk_reads;
pub mod events;
mod histogram;
mod history;
pub mod hot;
pub mod metrics;
pub mod process;
pub mod recording;
mod sampler;
mod stages;
mod top;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};

use storage::engine::lsm::{ReadTimer, Stopwatch};

pub use command_log::CommandLog;
pub use counts::{BatchKind, BatchTime, CommandCounts, CommandTimes, ExecutedCommand, Latencies};
pub use defrag::DefragStats;
pub use disk_reads::DiskReads;
pub use events::LatencyEvent;
pub use histogram::Histogram;
pub use history::LoadHistory;
pub use sampler::CommandSample;
pub use stages::{STAGES, Stages, WriteStage};
pub use top::Measure;

/// All measurements of a node.
#[derive(Default)]
pub struct Stats {
    /// Calls and latencies of commands.
    pub counts: CommandCounts,
    /// Counters by name.
    pub metrics: Arc<metrics::MetricsRecorder>,
    /// SLOWLOG, which is also the log `slow` of COMMANDLOG.
    pub slow_log: CommandLog,
    /// The log `large-request` of COMMANDLOG.
    pub large_requests: CommandLog,
    /// The log `large-reply` of COMMANDLOG.
    pub large_replies: CommandLog,
    /// LATENCY.
    pub events: events::Events,
    /// The heaviest keys and clients.
    pub hot: hot::Hot,
    /// HOTKEYS START.
    pub recorder: recording::HotKeysRecorder,
    /// The last minutes.
    pub history: LoadHistory,
    /// How long reads of records have taken lately.
    pub disk_reads: DiskReads,
    /// Defragmentation.
    pub defrag: DefragStats,
    /// Keys that are only on disk, in the Regions that are loading their keys after a start.
    pub keys_to_load: AtomicU64,
    /// Objects that the checkpoint thread is about to free.
    pub objects_to_free: AtomicU64,
}

impl Stats {
    /// Lets the storage record an event.
    pub fn stopwatch(self: &Arc<Self>, event: LatencyEvent) -> Stopwatch {
        let stats = Arc::clone(self);
        Arc::new(move || {
            let (stats, started) = (Arc::clone(&stats), Instant::now());
            Box::new(move || stats.events.record(event, started.elapsed()))
        })
    }

    /// Lets the storage record its reads in [`Self::disk_reads`].
    pub fn read_timer(self: &Arc<Self>) -> ReadTimer {
        let stats = Arc::clone(self);
        Arc::new(move |read| {
            let started = Instant::now();
            read();
            stats.disk_reads.note(started.elapsed());
        })
    }

    /// CONFIG RESETSTAT. As in Redis, the command logs and the events have their own RESET.
    pub fn reset(&self) {
        self.counts.reset_commands();
        self.metrics.reset();
    }
}

/// The least amount that is recorded. Off by default.
struct Threshold(AtomicU64);

impl Default for Threshold {
    fn default() -> Self {
        Self(AtomicU64::new(u64::MAX))
    }
}

impl Threshold {
    fn set(&self, threshold: Option<u64>) {
        self.0
            .store(threshold.unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    #[inline]
    fn is_reached_by(&self, amount: u64) -> bool {
        amount >= self.0.load(Ordering::Relaxed)
    }
}

fn unix_time() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}
