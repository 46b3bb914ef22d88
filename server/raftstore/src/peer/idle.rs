//! Tells the driver whether a Peer is idle, and through how many ticks it may sleep.

use crate::peer::Peer;

impl Peer {
    /// Whether this leader's last tick sent Raft's own heartbeat. `None` if this Peer sends no heartbeats.
    pub(crate) fn has_just_sent_heartbeat(&self) -> Option<bool> {
        (self.is_leader() && !self.is_only_member()).then(|| self.raft.heartbeat_elapsed() == 0)
    }

    /// Whether no request, write or catch-up needs this Peer's ticks.
    pub(crate) fn has_nothing_under_way(&self) -> bool {
        self.leader_store().is_some()
            && self.applied == self.storage().last_index()
            && self.pending_proposals.is_empty()
            && self.parked.is_empty()
            && self.reads.is_empty()
            && !self.is_confirming()
            && self.catch_ups.is_empty()
            && !(self.is_leader() && self.is_changing())
            && self.storage().is_written()
            && !self.is_stalled()
    }

    /// The ticks before a leader's next heartbeat. On a follower: until a resting leader's heartbeat is overdue, long before any election.
    pub(crate) fn idle_ticks(&self) -> u32 {
        let (raft, most) = (&self.raft, self.config.rest_ticks());
        if self.observes() {
            return most as u32;
        }
        if !self.is_leader() {
            return (most + 1).saturating_sub(raft.election_elapsed) as u32;
        }
        let next = raft.heartbeat_elapsed() + 1;
        next.next_multiple_of(self.beat_ticks())
            .min(most)
            .saturating_sub(next) as u32
    }
}
