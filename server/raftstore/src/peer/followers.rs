//! What a leader knows about each other member, in addition to Raft's `Progress`. It lasts for one term.

use std::collections::BTreeMap;

use smallvec::SmallVec;
use storage::ids::LogIndex;
use storage::level::Level;
use storage::proto::command::{LogGap, RaftMessage};

use crate::peer::election::fitness::Fitness;
use crate::peer::election::round_trip::RoundTrip;
use crate::peer::flow_control::window::SendWindow;
use crate::peer::memory_only::KeyReport;

/// A leader's record of one member.
#[derive(Debug, Default)]
pub(crate) struct FollowerState {
    /// The newest stamp of this leader that the member has echoed; 0 before its first response. See [`crate::shared::lease`].
    pub(crate) echo_ns: u64,
    pub(crate) round_trip: RoundTrip,
    pub(crate) window: SendWindow,
    /// How far its log is synced to disk. Its tail may differ from the leader's.
    pub(crate) synced: LogIndex,
    /// `None` before its first heartbeat response.
    pub(crate) report: Option<FollowerReport>,
    pub(crate) keys: KeyReport,
    /// The digest of the live members with which it has last responded.
    pub(crate) live_members_digest: Option<u64>,
    /// What this leader tells it about the gap in its log: see [`crate::peer::election::lost_tail`].
    pub(crate) gap: Option<LogGap>,
}

/// What a member says about itself in a heartbeat response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FollowerReport {
    pub(crate) fitness: Fitness,
    /// The newest level that it supports.
    pub(crate) executes: Level,
    pub(crate) apply_lag_ms: u64,
}

impl FollowerReport {
    pub(crate) fn of(envelope: &RaftMessage) -> Self {
        Self {
            fitness: Fitness::reported(envelope),
            executes: Level(envelope.executes_level),
            apply_lag_ms: envelope.apply_lag_ms,
        }
    }
}

/// The records of all members, by Raft's id.
#[derive(Debug, Default)]
pub(crate) struct Followers(BTreeMap<u64, FollowerState>);

impl Followers {
    pub(crate) fn get(&self, member: u64) -> Option<&FollowerState> {
        self.0.get(&member)
    }

    pub(crate) fn get_mut(&mut self, member: u64) -> Option<&mut FollowerState> {
        self.0.get_mut(&member)
    }

    /// The record of a member, which is created if there is none.
    pub(crate) fn entry(&mut self, member: u64) -> &mut FollowerState {
        self.0.entry(member).or_default()
    }

    pub(crate) fn retain(&mut self, is_member: impl Fn(u64) -> bool) {
        self.0.retain(|id, _| is_member(*id));
    }

    /// The newest stamp that a member has echoed; `None` if it has not responded in this term.
    pub(crate) fn echo_ns(&self, member: u64) -> Option<u64> {
        self.get(member).map(|it| it.echo_ns).filter(|ns| *ns > 0)
    }

    /// The newest stamp that a majority of `voters` has echoed; `me` echoes `now_ns`. `None` for an empty set.
    pub(crate) fn quorum_echo_ns(&self, voters: &[u64], me: u64, now_ns: u64) -> Option<u64> {
        let stamp = |&voter: &u64| match voter == me {
            true => now_ns,
            false => self.echo_ns(voter).unwrap_or(0),
        };
        let mut stamps: SmallVec<u64, 9> = voters.iter().map(stamp).collect();
        stamps.sort_unstable_by(|a, b| b.cmp(a));
        stamps.get(voters.len() / 2).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lease_starts_at_the_timestamp_that_a_majority_echoed() {
        let mut followers = Followers::default();
        let voters = [1, 2, 3, 4, 5];
        assert_eq!(followers.quorum_echo_ns(&voters, 1, 100), Some(0));
        followers.entry(2).echo_ns = 50;
        assert_eq!(followers.quorum_echo_ns(&voters, 1, 100), Some(0));
        followers.entry(3).echo_ns = 70;
        assert_eq!(followers.quorum_echo_ns(&voters, 1, 100), Some(50));
        assert_eq!(followers.quorum_echo_ns(&[1], 1, 100), Some(100));
        assert_eq!(followers.quorum_echo_ns(&[], 1, 100), None);
    }
}
