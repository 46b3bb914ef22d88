//! The log writer: commits the changes that the Peers of a node have staged, in order, with group commit.
//!
//! One commit is in flight at a time, because the recovery of the journal relies on that. Everything that is staged meanwhile, for any
//! Region, shares the next commit and its fsync. A commit that the disk has no room for is retried, together with the later changes.
//!
//! The writer has no thread and no clock. Its driver takes a [`GroupCommit`] from [`LogWriter::begin`], runs it on any thread, and passes
//! the outcome from [`LogWriter::finish`] to [`Peer::on_persisted`] of each Peer.

use storage::engine::Engine;
use storage::ids::RegionId;
use storage::peer_storage::{LARGE_ENTRY_BYTES, LogWrite};

use crate::peer::Peer;
use crate::peer::flow_control::large::BYTES_PER_MS;
use crate::peer::persist::{RETRY_NS, WriteOutcome};

/// A disk is *slow* if [`SLOW_COMMITS`] commits in a row take this long. Raft then goes on while the log is written. On a faster disk, the
/// thread switches would cost more than they gain.
const SLOW_COMMIT_NS: u64 = 700_000;

/// An average would not do: on a busy machine, some commits of a fast disk take milliseconds.
const SLOW_COMMITS: u64 = 12;

/// The writes of all Peers that share one commit.
#[derive(Clone)]
#[must_use = "the Peers wait for it"]
pub struct GroupCommit {
    writes: Vec<LogWrite>,
    began_ns: u64,
}

impl GroupCommit {
    /// Writes to the Raft engine, and blocks meanwhile. Pass the result to [`LogWriter::finish`].
    pub fn run(&self, raft: &dyn Engine) -> storage::Result<bool> {
        LogWrite::commit_all(&self.writes, raft)
    }
}

/// The commit that is in flight.
struct RunningCommit {
    bytes: usize,
    /// Counted in ticks, so that a pause of the process does not count.
    waited_ms: u64,
}

/// The only writer of the running Peers' logs. It commits what they have staged, as a group.
#[derive(Default)]
pub struct LogWriter {
    running: Option<RunningCommit>,
    /// The writes that the disk had no room for, and when they are retried.
    refused: Vec<LogWrite>,
    retry_ns: u64,
    /// The number of commits since the last fast one.
    slow_commits: u64,
}

impl LogWriter {
    /// Takes the staged changes of `peers`. Returns `None` if there are none, or if they have to wait for an earlier commit.
    pub fn begin<'p>(
        &mut self,
        peers: impl IntoIterator<Item = &'p mut Peer>,
        now_ns: u64,
    ) -> Option<GroupCommit> {
        if self.running.is_some() || now_ns < self.retry_ns {
            return None;
        }
        let mut writes = std::mem::take(&mut self.refused);
        writes.extend(peers.into_iter().filter_map(Peer::take_log_write));
        if writes.is_empty() {
            return None;
        }
        self.running = Some(RunningCommit {
            bytes: writes.iter().map(LogWrite::size_bytes).sum(),
            waited_ms: 0,
        });
        Some(GroupCommit {
            writes,
            began_ns: now_ns,
        })
    }

    /// Ends a commit with the `result` of [`GroupCommit::run`]. An error is fatal: the Peers' state in memory is ahead of the disk for good.
    pub fn finish(
        &mut self,
        commit: GroupCommit,
        result: storage::Result<bool>,
        now_ns: u64,
    ) -> storage::Result<WriteOutcome> {
        let running = self.running.take().expect("a commit is in flight");
        let is_synced = match result {
            Err(storage::Error::Full) => {
                (self.refused, self.retry_ns) = (commit.writes, now_ns + RETRY_NS);
                return Ok(WriteOutcome::NoRoom);
            }
            result => result?,
        };
        let took_ns = now_ns.saturating_sub(commit.began_ns);
        self.slow_commits = match took_ns {
            SLOW_COMMIT_NS.. => self.slow_commits + 1,
            _ => 0,
        };
        Ok(WriteOutcome::Written {
            is_synced,
            is_large: running.bytes >= LARGE_ENTRY_BYTES,
            is_disk_slow: self.is_slow(),
            took_ns,
        })
    }

    /// Gives up the refused writes of a Peer that has stopped. To its log, that is like a crash.
    pub fn abandon(&mut self, region: RegionId) {
        self.refused.retain(|write| write.region() != region);
    }

    /// Called once a tick. Returns how much longer the current commit has taken than its size explains: see [`Peer::note_disk_wait`].
    pub fn tick(&mut self, tick_ms: u64) -> u64 {
        self.running.as_mut().map_or(0, |running| {
            let allowed_ms = running.bytes as u64 / BYTES_PER_MS;
            // The first tick may follow the start of the commit at once.
            let overdue_ms = running.waited_ms.saturating_sub(allowed_ms);
            running.waited_ms += tick_ms;
            overdue_ms
        })
    }

    /// Whether a commit is in flight.
    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Whether the disk is slow: see [`SLOW_COMMIT_NS`].
    pub(crate) fn is_slow(&self) -> bool {
        self.slow_commits >= SLOW_COMMITS
    }
}
