//! A Peer's part in the leader lease: a leader stamps its messages and publishes the lease, and a voter echoes the stamps and stays loyal.
//! [`crate::shared::lease`] explains why that is safe.

use raft::eraftpb::{Message, MessageType};
use storage::proto::command::Voucher;

use crate::config::PeerConfig;
use crate::peer::leader::LeaderState;
use crate::peer::{Peer, asks_for_a_vote, store_of};
use crate::time::clock::Now;

/// The context that the `raft` crate gives to the votes of a transfer of leadership.
const CAMPAIGN_TRANSFER: &[u8] = b"CampaignTransfer";

/// What a voter owes to the leases of its leaders.
pub(super) struct Loyalty {
    /// The term, id and newest stamp of the leader that was heard last.
    heard: Option<(u64, u64, u64)>,
    votes_refused_until_ns: u64,
}

impl Loyalty {
    pub(super) fn after_start(config: &PeerConfig, now: Now) -> Self {
        Self {
            heard: None,
            votes_refused_until_ns: now.monotonic_ns + config.loyalty_ns(),
        }
    }
}

impl Peer {
    /// A restarted voter may have promised loyalty to a leader that it no longer knows. So it refuses all votes until such a promise has
    /// certainly expired. Votes for a leader transfer are allowed, because the leader itself has ended the promise.
    pub(super) fn may_vote(&self, message: &Message, now: Now) -> bool {
        !asks_for_a_vote(message.get_msg_type())
            || now.monotonic_ns >= self.loyalty.votes_refused_until_ns
            || &message.context[..] == CAMPAIGN_TRANSFER
    }

    /// Records a stamp of the present leader.
    pub(super) fn note_probe(&mut self, from: u64, term: u64, probe_ns: u64) {
        if probe_ns == 0 {
            return;
        }
        self.loyalty.heard = Some(match self.loyalty.heard {
            Some((t, f, newest)) if (t, f) == (term, from) => (t, f, newest.max(probe_ns)),
            _ => (term, from, probe_ns),
        });
    }

    /// The stamps of an outgoing message: (probe, echo).
    pub(super) fn stamps(&self, message: &Message, now: Now) -> (u64, u64) {
        match message.get_msg_type() {
            MessageType::MsgAppend | MessageType::MsgHeartbeat => (now.monotonic_ns, 0),
            MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse => {
                match self.loyalty.heard {
                    Some((term, from, newest)) if (term, from) == (message.term, message.to) => {
                        (0, newest)
                    }
                    _ => (0, 0),
                }
            }
            _ => (0, 0),
        }
    }

    /// Publishes the current state of the lease.
    pub(super) fn publish_lease(&mut self, now: Now) {
        let Some(leader) = &self.leader else {
            return self.lease.set(0);
        };
        self.lease.set_sufficient(self.sufficient_vouchers());
        let until_ns = self.lease_end_ns(leader, now);
        match leader.tenure.has_begun_transfer() || self.has_notified_ahead() {
            true => self.lease.set_suspended(until_ns),
            false => self.lease.set(until_ns),
        }
    }

    /// The vouchers of the voters that each form a majority with this leader.
    fn sufficient_vouchers(&self) -> [Option<Voucher>; 2] {
        let (voters, me) = (&self.roles.voters, self.config.peer.get());
        if voters.len() > 3 || !voters.contains(&me) || !self.roles.outgoing.is_empty() {
            return [None; 2];
        }
        let mut others = voters.iter().filter(|id| **id != me).map(|id| Voucher {
            store_id: store_of(*id).get(),
            term: self.raft.term,
        });
        [others.next(), others.next()]
    }

    /// When the lease ends, ignoring any suspension; 0 without a lease.
    fn lease_end_ns(&self, leader: &LeaderState, now: Now) -> u64 {
        if self.applied < leader.term_start || self.stopped {
            return 0;
        }
        if self.is_alone() {
            return u64::MAX;
        }
        let me = self.config.peer.get();
        let echo_ns = |voters| {
            leader
                .followers
                .quorum_echo_ns(voters, me, now.monotonic_ns)
        };
        let incoming = echo_ns(&self.roles.voters).unwrap_or(0);
        let outgoing = echo_ns(&self.roles.outgoing).unwrap_or(u64::MAX);
        match incoming.min(outgoing) {
            0 => 0,
            heard_ns => heard_ns + self.config.lease_ns(),
        }
    }
}
