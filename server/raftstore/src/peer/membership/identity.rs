//! The cluster's identity: a number that tells two clusters apart, even if they were bootstrapped with the same configuration.
//!
//! Initial members derive the cluster id of their connections from their configuration. If a majority loses its disks and bootstraps again,
//! the new cluster has the old id, and its leader would overwrite the last copy of the data. So every Raft message carries the identity of
//! its sender, which each node stores with its bootstrap state.
//!
//! **Agreement.** A leader of the Root picks an identity if no member can have a settled one: either its log is still empty, or all members
//! have told it that they know identities and have none. A follower saves its leader's identity before it responds. The identity is
//! *settled* when that leader, or a later one, commits an entry that it has sent with the identity. Every later leader has that entry, and
//! so has the identity, unless it ran an older release at the time. Such a leader learns the identity from its followers.
//!
//! **The rule.** A node with a settled identity ignores a node with another settled one, and a leader with any other one, in all Regions.
//! Below [`level::PREVIOUS`], it still follows a leader that has no identity.
//!
//! **Former ids.** RAFT.RECOVER gives a cluster a new cluster id and a new identity. The former members may return as an older cluster, to
//! which no member must yield. So the Root's messages also carry the former cluster ids, and each node saves those that are new to it before
//! it responds. Each recovery adds 16 bytes.
//!
//! While the other cluster has a leader and the own Root has none, the node is *outvoted*, and ignores all messages of the other Regions.
//! In a placed cluster, the survivors may have the quorum of some Regions, which would serve beside the other cluster.

use std::collections::{BTreeMap, BTreeSet};

use storage::ids::{LogIndex, StoreId};
use storage::level;
use storage::peer_storage::bootstrap::FIRST_TERM;
use storage::proto::command::RaftMessage;
use storage::proto::raft::MessageType;
use storage::proto::store::ClusterIdentity;

use crate::peer::ready::Outbox;
use crate::peer::{Peer, mix};
use crate::shared::identity::SETTLED;
use crate::time::clock::Now;

/// A node is reported after this many messages in a row with another identity. A single one may be a late message from before the agreement.
const MESSAGES_TO_REPORT: u32 = 3;

/// The low bits of an identity are random. The others are the Unix time in ms, so the older of two clusters has the smaller identity.
const RANDOM_BITS: u32 = 21;

/// What a Peer knows about identities, besides its own.
#[derive(Debug, Default)]
pub(crate) struct Identities {
    /// If this Peer has picked the identity: the last entry that it may have sent without it.
    picked_after: LogIndex,
    /// The last term in which this Peer has adopted its leader's identity.
    adopted_in: u64,
    /// The number of messages in a row with another identity, by sender.
    foreign: BTreeMap<StoreId, u32>,
    /// The nodes of another cluster that have just asked for a vote, or sent a heartbeat.
    unanswered: BTreeSet<StoreId>,
}

impl Peer {
    /// The members whose ids are used by nodes of another cluster.
    pub(crate) fn foreign_members(&self) -> Vec<StoreId> {
        let counts = self.identities.foreign.iter();
        let reported = counts.filter(|(_, count)| **count >= MESSAGES_TO_REPORT);
        reported
            .map(|(store, _)| *store)
            .filter(|store| self.members.get(*store).is_some())
            .collect()
    }

    /// Sends an empty message to the candidates and the leader of another cluster. Otherwise they would take a follower, which is silent,
    /// for a member of their own cluster.
    pub(crate) fn answer_foreign_nodes(&mut self, out: &mut dyn Outbox) {
        while let Some(store) = self.identities.unanswered.pop_first() {
            out.send(self.envelope_of_response(store.get()));
        }
    }

    /// Called once a tick.
    pub(crate) fn tick_identity(&mut self) {
        if self.is_root() {
            (self.config.identity).tick(self.config.tick_ms, self.raft.leader_id != 0);
        }
    }

    /// Checks a message before Raft sees it. Returns the reason if it must be ignored.
    pub(crate) fn check_identity(&mut self, message: &RaftMessage) -> Option<&'static str> {
        if self.is_of_other_cluster(message) {
            return Some("from a node of another cluster");
        }
        (!self.is_root() && self.config.identity.is_outvoted())
            .then_some("while another cluster has taken the place of this one")
    }

    fn is_of_other_cluster(&mut self, message: &RaftMessage) -> bool {
        let theirs = message.identity.unwrap_or_default();
        let sender = StoreId(message.from_peer.map_or(0, |peer| peer.store_id));
        let kind = || message.message.as_ref().map(|inner| inner.msg_type());
        if (self.config.identity.settled()).is_none_or(|own| own == theirs.number) {
            self.identities.foreign.remove(&sender);
            return false;
        }
        let is_foreign_leader = kind().is_some_and(is_from_leader)
            && (theirs.number != 0 || self.level() >= level::PREVIOUS);
        if !theirs.is_settled && !is_foreign_leader {
            return false;
        }
        if self.is_root() {
            self.count_foreign(sender);
            let asks = matches!(
                kind(),
                Some(MessageType::MsgRequestPreVote | MessageType::MsgHeartbeat)
            );
            if asks && self.members.get(sender).is_some() {
                self.identities.unanswered.insert(sender);
            }
            if is_foreign_leader {
                self.config.identity.note_rival_leader();
            }
        }
        true
    }

    fn count_foreign(&mut self, sender: StoreId) {
        let count = self.identities.foreign.entry(sender).or_default();
        *count = count.saturating_add(1);
        if *count == MESSAGES_TO_REPORT {
            tracing::error!(
                "node {sender} belongs to another cluster with the same configuration: probably a majority of the nodes lost their \
                 disks, and bootstrapped a new cluster. This node ignores it, and keeps its own data. To keep the old data, stop the \
                 new nodes, and send RAFT.RECOVER to the node that has it. To discard it, replace that node"
            );
        }
    }

    /// Called when Raft has accepted a message of this `term` from the member `from`. `is_from_leader`: only leaders send its kind.
    pub(crate) fn on_identity(
        &mut self,
        from: u64,
        term: u64,
        is_from_leader: bool,
        theirs: Option<ClusterIdentity>,
    ) {
        let raft = &self.raft;
        if self.is_identity_settled() || !self.is_root() || term != raft.term {
            return;
        }
        let is_settled = theirs.is_some_and(|it| it.is_settled);
        let adopts = match from == raft.leader_id {
            // A late message may be from before the leader had its identity, such as its request for a vote.
            true => {
                is_settled
                    || is_from_leader && (theirs.is_some() || self.identities.adopted_in < term)
            }
            false => self.is_leader() && is_settled && self.bootstrap.identity().is_none(),
        };
        if adopts {
            self.identities.adopted_in = term;
            self.bootstrap.set_identity(theirs);
        }
    }

    /// Called before each Ready: the Root's leader picks an identity, and settles it when it can.
    pub(crate) fn advance_identity(&mut self, now: Now) {
        if self.is_identity_settled() || !self.is_root() || !self.is_leader() {
            return;
        }
        if self.supported_level() < level::PREVIOUS {
            // The simulation runs a version without identities.
            return;
        }
        let raft = &self.raft;
        if let Some(mut identity) = self.bootstrap.identity() {
            identity.is_settled = raft.commit_to_current_term()
                && raft.raft_log.committed > self.identities.picked_after.get();
            self.bootstrap.set_identity(Some(identity));
        } else if self.storage().last_term() <= FIRST_TERM
            || self.do_others_support(level::PREVIOUS)
        {
            let random = mix(self.config.seed ^ raft.term) >> (u64::BITS - RANDOM_BITS);
            self.identities.picked_after = self.storage().last_index();
            self.bootstrap.set_identity(Some(ClusterIdentity {
                number: ((now.wall_ms << RANDOM_BITS | random) & !SETTLED).max(1),
                is_settled: false,
            }));
        }
    }

    pub(crate) fn is_identity_settled(&self) -> bool {
        self.bootstrap.identity().is_some_and(|it| it.is_settled)
    }
}

fn is_from_leader(kind: MessageType) -> bool {
    use MessageType::{MsgAppend, MsgHeartbeat, MsgReadIndexResp, MsgSnapshot, MsgTimeoutNow};
    matches!(
        kind,
        MsgAppend | MsgHeartbeat | MsgSnapshot | MsgTimeoutNow | MsgReadIndexResp
    )
}
