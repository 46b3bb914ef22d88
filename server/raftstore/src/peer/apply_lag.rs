//! Apply lag: how long committed entries wait before they are applied.
//!
//! A replica can have the whole log and still be far behind, for example while its entries read cold keys from a slow disk. If it became the
//! leader, it could serve nothing until it has applied them. So each follower reports its lag, in time rather than in entries or bytes.

use std::collections::VecDeque;

use storage::ids::LogIndex;

use crate::peer::Peer;
use crate::time::clock::Now;

/// A member with this much lag has not caught up. It gets neither a vote nor the leadership by a transfer.
const CAUGHT_UP_MS: u64 = 1_000;

/// The most samples of the commit index. Beyond it, the newest sample is extended, which overstates the lag of the later entries.
const MAX_SAMPLES: usize = 1024;

/// The lag of this Peer.
#[derive(Debug, Default)]
pub(crate) struct ApplyLag {
    /// Commit indexes that are not applied yet, and when a tick first saw each.
    samples: VecDeque<(LogIndex, u64)>,
    pub(crate) own_ms: u64,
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
}

impl Peer {
    /// The lag that a member has last reported to this leader.
    pub(crate) fn apply_lag_ms_of(&self, member: u64) -> u64 {
        self.report_of(member).map_or(0, |it| it.apply_lag_ms)
    }

    pub(crate) fn keeps_up_with_applying(&self, member: u64) -> bool {
        self.apply_lag_ms_of(member) < CAUGHT_UP_MS
    }

    /// Called once a tick.
    pub(crate) fn tick_apply_lag(&mut self, now: Now) {
        let committed = LogIndex(self.raft.raft_log.committed);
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
