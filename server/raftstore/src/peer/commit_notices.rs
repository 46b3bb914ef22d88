//! When and how a leader notifies its followers of commits.
//!
//! **No follower executes an entry that a read on the leader would miss,** because the follower's clients may see the result.
//!
//! | the leader | until it has applied the entry |
//! |---|---|
//! | has committed an entry that other nodes act on | notifies them at once, and suspends its lease |
//! | answers a follower's ReadIndex | delays the answer |
//! | is asked for its read index under the lease | names the entry only once it holds the lock for it, so that its own reads wait |
//! | sends any other message | names at most its applied index as the commit index |
//!
//! **A follower normally learns of a commit from the next append or heartbeat,** because a separate message per commit would be half of all
//! messages. Without further writes, the delay is up to one heartbeat interval. Invalidations, keyspace notifications and messages of
//! scripts would arrive that much later on one node than on another. So a follower reports in its heartbeat responses that it has clients
//! for them. The leader then sends a heartbeat as soon as it is idle. Under load the next append comes sooner.

use std::collections::BTreeMap;

use raft::eraftpb::{Entry, Message, MessageType};
use storage::ids::{LogIndex, PeerId};

use crate::peer::Peer;
use crate::time::clock::Now;

/// The most answers to ReadIndex that are delayed. Further ones are lost, and the follower asks again.
const MAX_DELAYED_ANSWERS: usize = 1024;

/// The state of commit notifications to followers.
#[derive(Debug, Default)]
pub(crate) struct CommitNotices {
    /// This node has clients that wait for notifications of changes.
    pub(crate) has_listeners: bool,
    /// Followers that have such clients, each with the greatest commit index that it was sent.
    listening: BTreeMap<PeerId, u64>,
    /// The newest entry whose commit is announced even before it is applied.
    urgent: u64,
    /// ReadIndex responses that wait until their index is applied.
    delayed: Vec<Message>,
}

impl CommitNotices {
    /// Records whether a follower has listeners.
    pub(crate) fn record(&mut self, follower: PeerId, has_listeners: bool) {
        if has_listeners {
            self.listening.entry(follower).or_default();
        } else {
            self.listening.remove(&follower);
        }
    }
}

impl Peer {
    /// Notes whether this node has clients that wait for notifications of changes.
    pub fn note_listeners(&mut self, are_here: bool) {
        self.notices.has_listeners = are_here;
    }

    /// Caps the commit index of an outgoing message. Returns `None` if the message is delayed.
    pub(crate) fn limit_to_applied(&mut self, mut message: Message) -> Option<Message> {
        let Some(leader) = &self.leader else {
            return Some(message);
        };
        let (applied, notices) = (self.applied.get(), &mut self.notices);
        message.commit = message.commit.min(applied.max(notices.urgent));
        match message.get_msg_type() {
            MessageType::MsgAppend => {
                if let Some(reported) = notices.listening.get_mut(&PeerId(message.to)) {
                    *reported = message.commit.max(*reported);
                }
            }
            // Raft does not use this field in a heartbeat. With it, a follower can tell that its log was rolled back.
            MessageType::MsgHeartbeat if message.commit >= leader.term_start.get() => {
                message.log_term = message.term;
            }
            // A lower index would not do: the apply worker answers clients before it reports to this Peer.
            MessageType::MsgReadIndexResp if message.index > applied => {
                if notices.delayed.len() < MAX_DELAYED_ANSWERS {
                    notices.delayed.push(message);
                }
                return None;
            }
            _ => {}
        }
        Some(message)
    }

    /// Hands the delayed answers whose index is applied back to Raft.
    pub(crate) fn release_answers(&mut self) {
        let applied = self.applied.get();
        let due = self
            .notices
            .delayed
            .extract_if(.., |it| it.index <= applied);
        self.raft.send_delayed(due);
    }

    /// Whether followers may execute an entry that this leader has not.
    pub(crate) fn has_notified_ahead(&self) -> bool {
        self.notices.urgent > self.applied.get()
    }

    /// The newest entry that another node may have executed before this leader: one of an earlier term, or one that was announced early.
    /// `None` unless this Peer leads.
    pub(crate) fn visible_elsewhere(&self) -> Option<LogIndex> {
        let term_start = self.leader.as_ref()?.term_start;
        Some(term_start.max(LogIndex(self.notices.urgent)))
    }

    /// Notifies all followers at once of committed entries that other nodes act on, because clients on every node wait for them. It sends
    /// an append: a heartbeat cannot advance the commit index of a follower whose acknowledgement is still on its way.
    ///
    /// Call it before the messages of the same Ready leave: later ones do not reach a member that such an entry removes.
    pub(crate) fn notify_of_commit(&mut self, entries: &[Entry], now: Now) {
        if !self.is_leader() || self.is_only_member() {
            return;
        }
        let concerns_others = |entry: &&Entry| self.storage().concerns_others(entry);
        if let Some(entry) = entries.iter().rfind(concerns_others) {
            self.notices.urgent = entry.index;
            self.publish_lease(now);
            for member in self.other_members() {
                self.announce_commit(member);
            }
        }
    }

    /// Notifies followers of a new commit, if any of them has listeners and this leader is idle. Returns true if there is something to
    /// send.
    pub(crate) fn notify_listeners(&mut self, is_idle: impl Fn() -> bool) -> bool {
        if self.notices.listening.is_empty() || !self.is_leader() || !is_idle() {
            return false;
        }
        let mut is_due = false;
        for (follower, reported) in &mut self.notices.listening {
            // A heartbeat commits only what its follower has acknowledged, and the other follower may have been faster.
            let matched = self.raft.prs().get(follower.get()).map(|it| it.matched);
            let commit = matched.unwrap_or(0).min(self.applied.get());
            is_due |= commit > *reported;
            *reported = commit.max(*reported);
        }
        if is_due {
            self.raft.ping();
        }
        is_due
    }
}
