//! Apply lag: how long committed entries wait before they are applied.
//!
//! A replica can have the whole log and still be far behind, for example while its entries read cold keys from a slow disk. If it became the
//! leader, it could serve nothing until it has applied them. So each follower reports its lag, in time rather than in entries or bytes.
//!
//! A follower that lags because of its disk also applies backpressure: it accepts only one append per [`PAUSE_NS`]. If it is needed for the
//! majority, writes slow down to its pace. If it is not, its log falls behind, so it cannot win an election.

use std::collections::{BTreeMap, VecDeque};

use storage::ids::{LogIndex, PeerId};

use crate::peer::Peer;
use crate::time::clock::Now;

/// A member with this much lag has not caught up. It gets neither a vote nor the leadership by a transfer.
const CAUGHT_UP_MS: u64 = 1_000;

/// From this lag on, a follower that waits for its disk pauses between appends.
const BACKPRESSURE_MS: u64 = 500;

/// The length of such a pause. Writes never wait longer, even while the follower replays its log for minutes.
const PAUSE_NS: u64 = 1_000_000_000;

/// The most samples of the commit index. Beyond it, the newest sample is extended, which overstates the lag of the later entries.
const MAX_SAMPLES: usize = 1024;

/// The lag of this Peer and, on a leader, of the other members.
#[derive(Debug, Default)]
pub(crate) struct ApplyLag {
    /// Commit indexes that are not applied yet, and when a tick first saw each.
    samples: VecDeque<(LogIndex, u64)>,
    pub(crate) own_ms: u64,
    /// Entries have to wait for reads of cold keys.
    waits_for_reads: bool,
    paused_until_ns: u64,
    reported_ms: BTreeMap<PeerId, u64>,
}

impl ApplyLag {
    fn tick(&mut self, applied: LogIndex, committed: LogIndex, now_ns: u64) {
        let done = self.samples.partition_point(|(index, _)| *index <= applied);
        self.samples.drain(..done);
        let is_full = self.samples.len() == MAX_SAMPLES;
        match self.samples.back_mut() {
            Some((newest, _)) if is_full || *newest == committed => *newest = committed,
            _ if committed > applied => self.samples.push_back((committed, now_ns)),
            _ => {}
        }
        let oldest_ns = self.samples.front().map_or(now_ns, |(_, at_ns)| *at_ns);
        self.own_ms = now_ns.saturating_sub(oldest_ns) / 1_000_000;
    }

    /// Whether an append with entries may be accepted now.
    pub(crate) fn admits_append(&mut self, now: Now) -> bool {
        if !self.waits_for_reads || self.own_ms < BACKPRESSURE_MS {
            return true;
        }
        let is_due = now.monotonic_ns >= self.paused_until_ns;
        if is_due {
            self.paused_until_ns = now.monotonic_ns + PAUSE_NS;
        }
        is_due
    }

    pub(crate) fn record(&mut self, member: PeerId, lag_ms: u64) {
        self.reported_ms.insert(member, lag_ms);
    }

    pub(crate) fn on_lead(&mut self) {
        self.reported_ms.clear();
    }

    /// The lag that a member has last reported to this leader. An earlier release reports none.
    pub(crate) fn of(&self, member: PeerId) -> u64 {
        self.reported_ms.get(&member).copied().unwrap_or(0)
    }

    pub(crate) fn keeps_up(&self, member: PeerId) -> bool {
        self.of(member) < CAUGHT_UP_MS
    }
}

impl Peer {
    /// Notes whether entries currently wait for reads of cold keys. Other causes of lag, such as a long script, delay the leader as well.
    pub fn note_slow_reads(&mut self, are_slow: bool) {
        self.apply_lag.waits_for_reads = are_slow;
    }

    /// Called once a tick.
    pub(crate) fn tick_apply_lag(&mut self, now: Now) {
        let committed = LogIndex(self.raw.raft.raft_log.committed);
        self.apply_lag
            .tick(self.applied, committed, now.monotonic_ns);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_the_age_of_the_oldest_unapplied_commit() {
        let mut lag = ApplyLag::default();
        let ticks = [(0, 0), (0, 5), (0, 5), (2, 9), (5, 9), (8, 12), (12, 12)];
        let lags: Vec<u64> = (0..)
            .zip(ticks)
            .map(|(tick, (applied, committed))| {
                lag.tick(LogIndex(applied), LogIndex(committed), tick * 10_000_000);
                lag.own_ms
            })
            .collect();
        assert_eq!(lags, [0, 0, 10, 20, 10, 20, 0]);
    }
}
