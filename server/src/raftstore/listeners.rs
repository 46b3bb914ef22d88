//! Notifies followers of a commit at once if their clients listen for changes.
//!
//! A follower normally learns of a commit from the next append or heartbeat, because a separate message per commit would be half of all
//! messages. Without further writes, the delay is up to one heartbeat interval. Invalidations, keyspace notifications and messages of scripts
//! would arrive that much later on one Store than on another. So a follower reports in its heartbeat responses that it has clients for
//! them. The leader then sends a heartbeat as soon as it is idle. Under load the next append comes sooner.

use std::collections::BTreeSet;

use raft::eraftpb::{Entry, Message, MessageType};
use storage::ids::PeerId;

use super::peer::Peer;

/// What a Peer knows of clients that wait to hear of changes.
#[derive(Debug, Default)]
pub(super) struct Listeners {
    /// This Store has some.
    pub(super) are_here: bool,
    /// Followers that have some.
    followers: BTreeSet<PeerId>,
    /// The greatest commit index that followers were told.
    told: u64,
}

impl Listeners {
    /// A follower has told whether it has some.
    pub(super) fn record(&mut self, follower: PeerId, are_there: bool) {
        if are_there {
            self.followers.insert(follower);
        } else {
            self.followers.remove(&follower);
        }
    }

    /// A message leaves.
    pub(super) fn heed(&mut self, message: &Message) {
        if message.get_msg_type() == MessageType::MsgAppend {
            self.told = self.told.max(message.commit);
        }
    }
}

impl Peer {
    /// Notes whether clients of this Store wait to hear of changes.
    pub fn note_listeners(&mut self, are_here: bool) {
        self.listeners.are_here = are_here;
    }

    /// Tells all followers at once when entries are committed that other Regions act on: clients wait for that on every Store. An append
    /// does it, because a heartbeat tells nothing to a follower whose acknowledgement is still on its way.
    pub(super) fn tell_of_commit(&mut self, entries: &[Entry]) {
        if self.is_leader()
            && entries
                .iter()
                .any(|entry| self.storage().concerns_others(entry))
        {
            self.raw.raft.bcast_append();
        }
    }

    /// Tells followers of a commit that they have not heard of, if clients wait for that there and nothing else is to be done. True if there is
    /// something to send.
    pub(super) fn tell_listeners(&mut self, is_idle: impl Fn() -> bool) -> bool {
        let commit = self.raw.raft.raft_log.committed;
        let is_due = commit > self.listeners.told && !self.listeners.followers.is_empty();
        if !is_due || !self.is_leader() || !is_idle() {
            return false;
        }
        self.listeners.told = commit;
        self.raw.ping();
        true
    }
}
