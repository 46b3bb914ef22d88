//! The progress of a snapshot transfer, for operators.

use std::fmt;

use storage::ids::{FIRST_REGION, RegionId};
use storage::snapshot::{CHUNK_BYTES, SnapshotChunk};
use tokio::time::{Duration, Instant};

/// The progress, in percent, between two log lines.
const TENTH: u8 = 10;

/// The time left follows from the speed of the last one or two periods of this length.
const PERIOD: Duration = Duration::from_secs(5);

/// The progress of a snapshot transfer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotProgress {
    /// 0 to 100.
    pub percent: u8,
    /// The bytes sent or received so far.
    pub bytes: u64,
    /// The time left at the present speed. `None` before the first percent, and while nothing moves.
    pub seconds_left: Option<u64>,
}

impl SnapshotProgress {
    /// Combines the progress of two Regions' snapshots. The slower one sets the percentage and the time left.
    pub(crate) fn and(self, other: Self) -> Self {
        Self {
            percent: self.percent.min(other.percent),
            bytes: self.bytes + other.bytes,
            seconds_left: self.seconds_left.max(other.seconds_left),
        }
    }
}

/// The text that follows "snapshot" in log lines; empty for the Root.
pub(crate) fn of_region(region: RegionId) -> String {
    match region {
        FIRST_REGION => String::new(),
        _ => format!(" (Region {region})"),
    }
}

impl fmt::Display for SnapshotProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} %, {} MB", self.percent, self.bytes >> 20)?;
        match self.seconds_left {
            Some(seconds) => write!(f, ", about {seconds} s left"),
            None => Ok(()),
        }
    }
}

/// Measures one transfer.
#[derive(Debug)]
pub(crate) struct ProgressMeter {
    percent: u8,
    bytes: u64,
    /// The total size, as estimated when the last percent was reached.
    expected_bytes: u64,
    moved: Instant,
    /// The time and the bytes at the start of the last two periods, the older first.
    periods: [(Instant, u64); 2],
}

impl ProgressMeter {
    pub(crate) fn new() -> Self {
        let now = Instant::now();
        Self {
            percent: 0,
            bytes: 0,
            expected_bytes: 0,
            moved: now,
            periods: [(now, 0); 2],
        }
    }

    /// Notes that the transfer has reached this chunk. Returns true when it completes another tenth.
    pub(crate) fn note(&mut self, chunk: &SnapshotChunk) -> bool {
        let before = chunk.sequence.saturating_mul(CHUNK_BYTES as u64);
        self.bytes = before.saturating_add(chunk.bytes.len() as u64);
        self.moved = Instant::now();
        if self.moved - self.periods[1].0 >= PERIOD {
            self.periods = [self.periods[1], (self.moved, self.bytes)];
        }
        let percent = std::mem::replace(&mut self.percent, chunk.percent);
        if percent != chunk.percent {
            self.expected_bytes = self.bytes.saturating_mul(100) / u64::from(chunk.percent.max(1));
        }
        percent / TENTH < chunk.percent / TENTH && !chunk.last
    }

    pub(crate) fn progress(&self) -> SnapshotProgress {
        let (since, bytes_then) = self.periods[0];
        let moved_bytes = self.bytes.saturating_sub(bytes_then);
        let left_bytes = self.expected_bytes.saturating_sub(self.bytes);
        let is_known = self.percent > 0 && moved_bytes > 0 && self.moved.elapsed() < PERIOD;
        let seconds = || since.elapsed().as_secs_f64() * left_bytes as f64 / moved_bytes as f64;
        SnapshotProgress {
            percent: self.percent,
            bytes: self.bytes,
            seconds_left: is_known.then(|| seconds().ceil() as u64),
        }
    }
}
