//! A node's priority as a leader (`leader-priority`, `replica-priority`). The [policy](super::leadership) acts on it.
//!
//! A voter of [`LAST_RESORT`] lets the others campaign first. It cannot stay out for good: it may be the only one left that has the newest
//! entries. It then leads until another voter has them.
//!
//! The `raft` crate's own priorities are not used. With them, a voter refuses a candidate of lower priority unless the candidate's log has
//! a higher index, regardless of its term. A voter with a longer log from an older term would then refuse the only electable candidate for
//! ever.

use base::config::replication::LAST_RESORT;
use raft::StateRole;
use storage::ids::FIRST_REGION;

use crate::peer::Peer;

/// A Peer with more committed entries to execute would keep its clients waiting as a leader.
const MOST_UNAPPLIED: u64 = 64;

/// Election timeouts without a leader for which a voter of last resort asks for no votes.
const STAND_BACK_ELECTIONS: usize = 2;

impl Peer {
    /// This Peer's priority. Outside the Root only [`LAST_RESORT`] counts, because the other Regions' leaders are spread over all nodes.
    pub(crate) fn priority(&self) -> i64 {
        let own = self.config.priority.get();
        if self.is_root() || own == LAST_RESORT {
            own
        } else {
            0
        }
    }

    /// The priority that a member has reported to this leader. Without a report, it equals the leader's.
    pub(crate) fn priority_of(&self, member: u64) -> i64 {
        let report = self.report_of(member);
        report.map_or(self.priority(), |it| it.fitness.priority)
    }

    /// The priority reported to the leader. A node is offered Regions soon after its start, so it declines while it replays their logs.
    /// It also declines below the floor, where it would serve nobody.
    pub(crate) fn priority_to_send(&self) -> i64 {
        let is_replaying = self.raft.raft_log.committed > self.applied.get() + MOST_UNAPPLIED;
        match (is_replaying && self.config.region != FIRST_REGION) || self.is_below_floor() {
            true => LAST_RESORT,
            false => self.priority(),
        }
    }

    /// Called once a tick: withholds the campaign of a voter that lets the others go first.
    pub(super) fn stand_back(&mut self) {
        self.leadership.leaderless_ticks = match self.leader_store() {
            Some(_) => 0,
            None => self.leadership.leaderless_ticks + 1,
        };
        // Only pre-votes are withheld. A candidate has already raised its term, because a leader has handed over to it.
        if self.raft.state == StateRole::PreCandidate
            && (self.leadership.stands_back || self.priority() == LAST_RESORT)
            && self.leadership.leaderless_ticks
                <= STAND_BACK_ELECTIONS * self.election.min_timeout_ticks(&self.config)
        {
            self.withhold_candidacy();
        }
    }
}
