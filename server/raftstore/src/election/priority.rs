//! Which node should lead (`leader-priority`, `replica-priority`): a leader hands over to a voter of higher priority that has caught up.
//!
//! A voter of [`LAST_RESORT`] lets the others campaign first. It cannot stay out for good: it may be the only one left that has the newest
//! entries. It then leads until another voter has them.
//!
//! The `raft` crate's own priorities are not used. With them, a voter refuses a candidate of lower priority unless the candidate's log has
//! a higher index, regardless of its term. A voter with a longer log from an older term would then refuse the only electable candidate for
//! ever.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use base::config::replication::LAST_RESORT;
use raft::StateRole;
use storage::ids::{FIRST_REGION, PeerId};

use crate::peer::{Peer, store_of};
use crate::time::clock::Now;

/// Ticks after which a transfer is tried again. One that fails costs the lease of the term, so it is not tried often.
const AGAIN_TICKS: u32 = 1_000;

/// Ticks after which a new leader may hand over.
const FIRST_TICKS: u32 = 100;

/// A Peer with more committed entries to execute would keep its clients waiting as a leader.
const MOST_UNAPPLIED: u64 = 64;

/// A leader of last resort divides its waits by this number.
const LAST_RESORT_SPEEDUP: u32 = 10;

/// Election timeouts without a leader for which a voter of last resort asks for no votes.
const STAND_BACK_ELECTIONS: usize = 2;

/// This node's priority, as the operator last set it. Clones share the value.
#[derive(Clone, Debug, Default)]
pub struct SharedPriority(Arc<AtomicI64>);

impl SharedPriority {
    /// Creates the shared value.
    pub fn new(priority: i64) -> Self {
        Self(Arc::new(AtomicI64::new(priority)))
    }

    /// Changes the priority.
    pub fn set(&self, priority: i64) {
        self.0.store(priority, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> i64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The priorities that voters have reported to this leader, and the timers that go with them.
#[derive(Debug, Default)]
pub(crate) struct Priorities {
    reported: BTreeMap<PeerId, i64>,
    wait_ticks: u32,
    /// Ticks since this Peer last knew a leader.
    leaderless_ticks: usize,
}

impl Priorities {
    /// Called when this Peer becomes leader.
    pub(crate) fn on_lead(&mut self) {
        self.reported.clear();
        self.wait_ticks = FIRST_TICKS;
    }

    pub(crate) fn record(&mut self, voter: PeerId, priority: i64) {
        self.reported.insert(voter, priority);
    }

    /// Counts one tick. Returns true when the leader may hand over.
    fn tick(&mut self, own: i64) -> bool {
        let ticks = if own == LAST_RESORT {
            LAST_RESORT_SPEEDUP
        } else {
            1
        };
        self.wait_ticks = self.wait_ticks.saturating_sub(ticks);
        self.wait_ticks == 0
    }

    /// Returns the voter with the highest priority above `own`. The lowest id wins a tie.
    fn better(&self, own: i64, voters: impl Iterator<Item = u64>) -> Option<PeerId> {
        let of = |voter: u64| Some((*self.reported.get(&PeerId(voter))?, voter));
        let higher = voters
            .filter_map(of)
            .filter(|(priority, _)| *priority > own);
        let best = higher.max_by_key(|(priority, voter)| (*priority, std::cmp::Reverse(*voter)));
        best.map(|(_, voter)| PeerId(voter))
    }
}

impl Peer {
    /// Called once a tick, after any campaign of that tick has begun: a leader hands over to a better voter.
    pub(crate) fn tick_priority(&mut self, now: Now) {
        let own = self.priority();
        self.stand_back(own);
        if !self.is_leader() || !self.priorities.tick(own) || self.is_changing() || self.stopped {
            return;
        }
        let ready = self.other_voters().filter(|&id| self.is_fit_to_lead(id));
        if let Some(better) = self.priorities.better(own, ready) {
            tracing::info!("transferring leadership to node {better}, which has a higher priority");
            self.priorities.wait_ticks = AGAIN_TICKS;
            self.transfer_leader(better, now);
        }
    }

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
        let reported = self.priorities.reported.get(&PeerId(member));
        reported.copied().unwrap_or(self.priority())
    }

    fn is_fit_to_lead(&self, voter: u64) -> bool {
        self.has_caught_up(voter)
            && self.live_members.stores().contains(&store_of(voter))
            && !self.disks.is_worse(PeerId(voter))
    }

    /// Whether a voter could take over from this leader, and would keep the leadership.
    pub(crate) fn may_lead(&self, voter: u64) -> bool {
        if voter == self.config.peer.get() {
            return self.priority() != LAST_RESORT && !self.live_members.is_stopping;
        }
        let reported = self.priorities.reported.get(&PeerId(voter));
        reported.is_some_and(|priority| *priority != LAST_RESORT) && self.is_fit_to_lead(voter)
    }

    /// The priority reported to the leader. A node is offered Regions soon after its start, so it declines while it replays their logs.
    pub(crate) fn priority_to_send(&self) -> i64 {
        let is_replaying = self.raw.raft.raft_log.committed > self.applied.get() + MOST_UNAPPLIED;
        match is_replaying && self.config.region != FIRST_REGION {
            true => LAST_RESORT,
            false => self.priority(),
        }
    }

    fn stand_back(&mut self, own: i64) {
        self.priorities.leaderless_ticks = match self.leader_store() {
            Some(_) => 0,
            None => self.priorities.leaderless_ticks + 1,
        };
        // Only pre-votes are withheld. A candidate has already raised its term, because a leader has handed over to it.
        if own == LAST_RESORT
            && self.raw.raft.state == StateRole::PreCandidate
            && self.priorities.leaderless_ticks
                <= STAND_BACK_ELECTIONS * self.election.min_timeout_ticks(&self.config)
        {
            self.withhold_candidacy();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_priority_above_this_node_wins() {
        let mut priorities = Priorities::default();
        assert_eq!(priorities.better(0, [1, 2, 3].into_iter()), None);
        priorities.record(PeerId(1), 50);
        priorities.record(PeerId(2), 60);
        priorities.record(PeerId(3), 60);
        assert_eq!(
            priorities.better(50, [1, 2, 3].into_iter()),
            Some(PeerId(2))
        );
        assert_eq!(priorities.better(50, [1, 3].into_iter()), Some(PeerId(3)));
        assert_eq!(priorities.better(60, [1, 2, 3].into_iter()), None);
    }
}
