//! What a Peer knows only while it leads. An election creates a [`LeaderState`], and the end of that term drops it.
//!
//! Some state of a leader outlives its term on purpose, and is part of the Peer:
//!
//! | state | why it stays |
//! |---|---|
//! | `uncommitted` | the next leader may still commit these entries, and their clients wait for the outcome |
//! | `pending_proposals`, `parked`, `stops`, the throttle | each waiting proposal still needs an answer |
//! | `catch_ups`, `transfers`, `live_members` | the next leader continues where this one has stopped |
//! | `notices` | an answer to ReadIndex stays valid once a quorum has confirmed it, and listeners stay connected |
//! | the last transfer and its target | a new term must not repeat a transfer that has just failed |
//! | the newest term that it has led | voters with a gap in their log trust such a candidate |

use storage::ids::LogIndex;

use crate::peer::Peer;
use crate::peer::confirmers::Confirmers;
use crate::peer::consistency::Consistency;
use crate::peer::election::leadership::Tenure;
use crate::peer::flow_control::LeaderFlow;
use crate::peer::followers::{FollowerReport, FollowerState, Followers};
use crate::peer::heartbeats::Heartbeats;
use crate::time::clock::Now;

/// The state of a leader, for one term.
pub(super) struct LeaderState {
    /// The index of the first entry of the term, or of the Reset after it.
    pub(super) term_start: LogIndex,
    /// When the term began, by the monotonic clock.
    pub(super) since_ns: u64,
    pub(super) followers: Followers,
    pub(super) heartbeats: Heartbeats,
    pub(super) confirmers: Confirmers,
    pub(super) flow: LeaderFlow,
    pub(super) tenure: Tenure,
    pub(super) consistency: Consistency,
    /// The nodes that the newest proposed change of members removes.
    pub(super) leaving: Vec<u64>,
    /// The last entry proposed to raise the level.
    pub(super) level_change: LogIndex,
    /// The last entry proposed to turn `memory-only` on or off.
    pub(super) memory_only_change: LogIndex,
}

impl Peer {
    /// Called when this Peer has become the leader. Raft has just appended the empty entry that opens the term, and nothing else yet.
    pub(super) fn on_lead(&mut self, now: Now) {
        self.lead_memory_only(now);
        self.leader = Some(LeaderState {
            term_start: LogIndex(self.raft.raft_log.last_index()),
            since_ns: now.monotonic_ns,
            followers: Followers::default(),
            heartbeats: Heartbeats::default(),
            confirmers: Confirmers::default(),
            flow: LeaderFlow::default(),
            tenure: Tenure::new(now),
            consistency: Consistency::new(),
            leaving: Vec::new(),
            level_change: LogIndex(0),
            memory_only_change: LogIndex(0),
        });
        self.lost_tail.note_led_term(self.raft.term);
        self.live_members.inherit(self.config.store);
        self.inherit_catch_ups(now);
    }

    /// Ends the term that this Peer has led, if any. A single voter that renews its term `leads_again` at once.
    pub(super) fn end_leadership(&mut self, leads_again: bool, now: Now) {
        let Some(leader) = &self.leader else {
            return;
        };
        let was_transferring = leader.tenure.has_begun_transfer();
        // Other threads read under the lease, so it ends before anything else does.
        self.lease.set(0);
        self.leader = None;
        if leads_again {
            return;
        }
        if self.leader_store().is_none() {
            self.election.on_step_down();
        }
        self.judge_step_down(was_transferring, now);
        self.await_stale_proposals(now);
    }

    /// This leader's record of a member.
    pub(super) fn follower(&self, member: u64) -> Option<&FollowerState> {
        self.leader.as_ref()?.followers.get(member)
    }

    pub(super) fn follower_mut(&mut self, member: u64) -> Option<&mut FollowerState> {
        self.leader.as_mut()?.followers.get_mut(member)
    }

    /// Like [`Self::follower_mut`], but a leader creates the record if there is none.
    pub(super) fn follower_entry(&mut self, member: u64) -> Option<&mut FollowerState> {
        Some(self.leader.as_mut()?.followers.entry(member))
    }

    /// What a member has last reported to this leader about itself.
    pub(super) fn report_of(&self, member: u64) -> Option<&FollowerReport> {
        self.follower(member)?.report.as_ref()
    }

    /// The newest stamp of this leader that a member has echoed; `None` if it has not responded in this term.
    pub(super) fn echo_ns_of(&self, member: u64) -> Option<u64> {
        self.leader.as_ref()?.followers.echo_ns(member)
    }
}
