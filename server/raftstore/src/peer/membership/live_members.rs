//! The live members: the nodes to which clients may be sent. The leader keeps the list and sends it with its heartbeats, so all nodes give
//! clients the same list (`services::members`). The leader omits the list for a member that has responded with the list's digest.
//!
//! | a member | effect on the list |
//! |---|---|
//! | is killed | it is removed as soon as its host refuses connections |
//! | shuts down | it is removed at its next response: it takes no new clients while it makes its last checkpoint |
//! | is frozen or cut off | it is removed after two silent election timeouts. An observer may not be asked until its link breaks |
//! | restarts, joins or resumes | it is added at its first response; if it needs a snapshot, after installing it |
//! | becomes the leader | it starts from the last list that it received, minus a silent leader, plus the members that voted |
//!
//! A process starts with an empty list.
//!
//! Nothing here matters for safety. The leader also uses the list to choose a successor, and to decide whether to refuse a removal.

use std::collections::BTreeSet;

use raft::ProgressState;
use raft::eraftpb::{Message, MessageType};
use storage::ids::StoreId;
use storage::proto::command::RaftMessage;

use crate::peer::{Peer, mix, peer_of, store_of};

/// The live members, as this Peer knows them.
#[derive(Debug, Default)]
pub(crate) struct LiveMembers {
    stores: BTreeSet<StoreId>,
    /// The digest of `stores`; 0 if that is empty.
    digest: u64,
    /// The leader that sent the list.
    sender: Option<StoreId>,
    /// This node is shutting down.
    pub(crate) is_stopping: bool,
    has_changed: bool,
}

impl LiveMembers {
    pub(crate) fn stores(&self) -> &BTreeSet<StoreId> {
        &self.stores
    }

    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    fn set(&mut self, store: StoreId, serves: bool) {
        let changes = match serves {
            true => self.stores.insert(store),
            false => self.stores.remove(&store),
        };
        if changes {
            self.digest ^= mix(store.get());
            self.has_changed = true;
        }
    }

    /// Called when this Peer campaigns because its leader is silent. Removes that leader.
    pub(crate) fn on_silence(&mut self) {
        if let Some(leader) = self.sender.take() {
            self.set(leader, false);
        }
    }

    /// Called when this Peer becomes leader. It keeps the list from now on.
    pub(crate) fn inherit(&mut self, own: StoreId) {
        self.sender = None;
        self.set(own, !self.is_stopping);
    }

    fn replace(&mut self, ids: &[u64]) {
        let stores = || ids.iter().map(|&id| StoreId(id));
        if !self.stores.iter().copied().eq(stores()) {
            self.stores = stores().collect();
            self.digest = stores().fold(0, |digest, store| digest ^ mix(store.get()));
            self.has_changed = true;
        }
    }
}

/// A leader that hands over sends the list too, so its successor knows at once whether the old leader is shutting down.
fn carries_live_members(kind: MessageType) -> bool {
    [MessageType::MsgHeartbeat, MessageType::MsgTimeoutNow].contains(&kind)
}

impl Peer {
    /// This node takes no new clients any more.
    pub fn begin_to_stop(&mut self) {
        self.live_members.is_stopping = true;
        self.live_members.set(self.config.store, false);
    }

    /// Whether the live members have changed since the last call.
    pub(crate) fn take_live_members_change(&mut self) -> bool {
        std::mem::take(&mut self.live_members.has_changed)
    }

    /// Whether a member has responded with the digest of the current list.
    pub(crate) fn knows_live_members(&self, member: u64) -> bool {
        let digest = self.follower(member).and_then(|it| it.live_members_digest);
        digest == Some(self.live_members.digest)
    }

    /// The list, or only its digest, to send with a message.
    pub(crate) fn live_members_to_send(&self, message: &Message) -> (Vec<u64>, u64) {
        let LiveMembers { stores, digest, .. } = &self.live_members;
        match message.get_msg_type() {
            MessageType::MsgHeartbeatResponse => (Vec::new(), *digest),
            MessageType::MsgHeartbeat if self.knows_live_members(message.to) => {
                (Vec::new(), *digest)
            }
            kind if carries_live_members(kind) => (stores.iter().map(|it| it.get()).collect(), 0),
            _ => (Vec::new(), 0),
        }
    }

    /// Updates the live members from a message. Call it before Raft sees the message, which may begin another term.
    pub(crate) fn on_live_members(&mut self, message: &Message, envelope: &RaftMessage) {
        let digest = envelope.live_members_digest;
        let (from, kind) = (store_of(message.from), message.get_msg_type());
        let votes = [
            MessageType::MsgRequestPreVoteResponse,
            MessageType::MsgRequestVoteResponse,
        ];
        if carries_live_members(kind) && message.term >= self.raft.term {
            self.live_members.sender = Some(from);
            if digest == 0 {
                self.live_members.replace(&envelope.live_members);
            }
        } else if kind == MessageType::MsgHeartbeatResponse
            && let Some(follower) = self.follower_entry(message.from)
        {
            follower.live_members_digest = Some(digest);
        } else if votes.contains(&kind) && self.leader_store().is_none() {
            self.live_members.set(from, !envelope.is_stopping);
        }
    }

    /// A member has answered this leader.
    pub(crate) fn note_answer(&mut self, id: u64, is_stopping: bool) {
        let serves = !is_stopping && self.answers(id) && !self.lacks_data(id);
        self.live_members.set(store_of(id), serves);
    }

    /// Whether a member waits for a snapshot, or may. Its clients' reads would wait as long.
    fn lacks_data(&self, id: u64) -> bool {
        let needed = self
            .storage()
            .first_available()
            .get()
            .saturating_sub(1)
            .max(1);
        self.progress_of(id).is_none_or(|progress| {
            // A new leader does not know the members' progress yet, so it trusts the list.
            progress.state == ProgressState::Snapshot
                || self.is_witness(id)
                || (progress.matched < needed && !self.live_members.stores.contains(&store_of(id)))
        })
    }

    /// Whether a member is live, or responds and only lacks data.
    pub(crate) fn is_active(&self, id: u64) -> bool {
        let has_answered = self.echo_ns_of(id).is_some();
        id == self.config.peer.get()
            || self.live_members.stores.contains(&store_of(id))
            || (has_answered && self.answers(id) && self.lacks_data(id))
    }

    /// Removes a node whose host refuses connections. A follower leaves that to its leader, unless the leader itself is gone.
    pub(crate) fn remove_from_live_members(&mut self, gone: StoreId) {
        if self.is_leader() || self.leader_store().is_none_or(|leader| leader == gone) {
            self.live_members.set(gone, false);
        }
    }

    /// Called once a tick: a leader removes silent members from the list.
    pub(crate) fn tick_live_members(&mut self) {
        if !self.is_leader() {
            return;
        }
        while let Some(&silent) = self
            .live_members
            .stores
            .iter()
            .find(|store| !self.answers(peer_of(**store)))
        {
            self.live_members.set(silent, false);
        }
    }
}
