//! A follower's backpressure: it takes the log no faster than it applies it. Each of its responses may ask for a smaller window.
//!
//! | the follower | its window |
//! |---|---|
//! | has more committed entries to apply than it may keep in memory | is closed |
//! | lags because entries read cold keys from a slow disk | opens for one append per [`PAUSE_NS`] |
//!
//! If the follower is needed for the majority, writes slow down to its pace. If it is not, its log falls behind. The leader then sees the
//! true lag, and the follower cannot win an election.

use raft::eraftpb::Message;
use storage::ids::LogIndex;

use crate::peer::Peer;
use crate::time::clock::Now;

/// From this apply lag on, a follower that waits for its disk pauses between appends.
const BACKPRESSURE_MS: u64 = 500;

/// The length of such a pause. Writes never wait longer, even while the follower replays its log for minutes.
const PAUSE_NS: u64 = 1_000_000_000;

/// A window that is closed as soon as one append is in flight.
const ONE_APPEND: u64 = 1;

/// A follower's state of backpressure.
#[derive(Debug, Default)]
pub(super) struct Receiver {
    /// Entries have to wait for reads of cold keys.
    waits_for_reads: bool,
    paused_until_ns: u64,
}

impl Peer {
    /// Notes whether entries currently wait for reads of cold keys. Other causes of lag, such as a long script, delay the leader as well.
    pub fn note_slow_reads(&mut self, are_slow: bool) {
        self.flow.receiver.waits_for_reads = are_slow;
    }

    /// The window that this follower asks for; `None` if the leader's own limit is enough.
    pub(crate) fn requested_window(&self, now: Now) -> Option<u64> {
        if self.is_paused(now) || self.unapplied_bytes() > self.storage().most_cached_bytes() {
            return Some(0);
        }
        self.lags_behind_disk().then_some(ONE_APPEND)
    }

    /// Called before Raft sees an append.
    #[inline]
    pub(crate) fn admit_append(&mut self, append: &Message, now: Now) {
        if append.entries.is_empty() {
            return;
        }
        if self.lags_behind_disk() && !self.is_paused(now) {
            self.flow.receiver.paused_until_ns = now.monotonic_ns + PAUSE_NS;
        }
    }

    fn lags_behind_disk(&self) -> bool {
        self.flow.receiver.waits_for_reads && self.apply_lag.own_ms >= BACKPRESSURE_MS
    }

    fn is_paused(&self, now: Now) -> bool {
        self.lags_behind_disk() && now.monotonic_ns < self.flow.receiver.paused_until_ns
    }

    /// The size of the committed entries that wait to be applied.
    fn unapplied_bytes(&self) -> u64 {
        let (storage, committed) = (self.storage(), LogIndex(self.raft.raft_log.committed));
        (storage.log_offset(committed)).saturating_sub(storage.log_offset(self.applied))
    }
}
