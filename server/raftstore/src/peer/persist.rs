//! Tracks the Readies whose changes are not persisted yet, and holds back the messages that depend on them.
//!
//! | a message | leaves |
//! |---|---|
//! | of a leader whose term is persisted | at once. Raft counts the leader's own copy of an entry only when it is persisted (Raft thesis, section 10.2.1) |
//! | that promises nothing about the log, such as a heartbeat response | at once, so a slow disk does not cost the leader its lease |
//! | any other, such as an acknowledgement or a vote | when everything that was staged before it is persisted |
//!
//! While the bootstrap state or the mark of a damaged log is unpersisted, no message leaves at all.

use raft::Ready;
use raft::eraftpb::{Message, MessageType};
use storage::peer_storage::{LogWrite, SavedReady};

use crate::peer::Peer;
use crate::peer::ready::Outbox;
use crate::time::clock::Now;

/// The messages of a follower that are true whatever its disk holds.
const INDEPENDENT_OF_DISK: [MessageType; 3] = [
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgReadIndex,
    MessageType::MsgTransferLeader,
];

/// The interval between retries while the disk is full.
pub(crate) const RETRY_NS: u64 = 100_000_000;

/// How a [`GroupCommit`](crate::GroupCommit) has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    /// The engine has all its writes.
    Written {
        /// They are durable, and so are all earlier writes.
        is_synced: bool,
        /// The commit was so large that its duration says nothing about the disk's latency.
        is_large: bool,
        /// The disk is so slow that Raft goes on during commits.
        is_disk_slow: bool,
        /// Its duration.
        took_ns: u64,
    },
    /// The disk is full. The writes stay in flight, and are retried.
    NoRoom,
}

/// What waits for one commit of the log writer.
#[derive(Default)]
struct Waiters {
    /// The number of the newest Ready; 0 if there is none.
    ready: u64,
    messages: Vec<Message>,
    changes_vote: bool,
    holds_all_messages: bool,
}

impl Waiters {
    fn extend(&mut self, later: Self) {
        self.ready = self.ready.max(later.ready);
        self.messages.extend(later.messages);
        self.changes_vote |= later.changes_vote;
        self.holds_all_messages |= later.holds_all_messages;
    }
}

/// What waits for the log writer. Nothing waits for a write that only compacts the log.
#[derive(Default)]
pub(crate) struct Unpersisted {
    in_flight: Option<Waiters>,
    staged: Option<Waiters>,
    /// The disk has refused a write that Raft waits for.
    lacks_room: bool,
    /// Raft goes on during the commits of the log writer.
    pub(crate) is_disk_slow: bool,
}

impl Unpersisted {
    /// Whether Raft waits for no write.
    pub(crate) fn is_empty(&self) -> bool {
        self.in_flight.is_none() && self.staged.is_none()
    }

    /// Holds back all messages until the changes that are staged now are persisted.
    pub(crate) fn hold_all_messages(&mut self) {
        self.staged.get_or_insert_default().holds_all_messages = true;
    }

    pub(crate) fn holds_all_messages(&self) -> bool {
        self.any(|it| it.holds_all_messages)
    }

    fn any(&self, has: impl Fn(&Waiters) -> bool) -> bool {
        self.in_flight.iter().chain(&self.staged).any(has)
    }

    /// Adds a Ready that was just staged. Takes its messages, and returns those that may leave now.
    pub(super) fn add(&mut self, ready: &mut Ready, saved: SavedReady) -> Vec<Message> {
        if saved.changes_vote || !ready.entries().is_empty() {
            self.staged.get_or_insert_default().changes_vote |= saved.changes_vote;
        }
        // A single voter leads before its term is persisted. After a crash it would use the same term for other entries.
        let is_term_persisted = !self.any(|it| it.changes_vote);
        let mut messages = ready.take_messages();
        let is_leading = !messages.is_empty();
        if !is_leading {
            messages = ready.take_persisted_messages();
        }
        let Some(waiters) = self.staged.as_mut().or(self.in_flight.as_mut()) else {
            return messages;
        };
        waiters.ready = ready.number();
        if !(is_leading && is_term_persisted) {
            let must_wait = |it: &mut Message| !INDEPENDENT_OF_DISK.contains(&it.get_msg_type());
            waiters.messages.extend(messages.extract_if(.., must_wait));
        }
        messages
    }

    /// Records whether the disk had room for a write that Raft waits for.
    pub(super) fn note_room(&mut self, has_room: bool) {
        match (std::mem::replace(&mut self.lacks_room, !has_room), has_room) {
            (false, false) => tracing::error!(
                "the disk is full: this node cannot write its Raft log, and takes no part in replication until it can. Reads continue \
                 where possible. Free space on the disk"
            ),
            (true, true) => {
                tracing::info!("the disk has room again: writing of the Raft log has resumed");
            }
            _ => {}
        }
    }
}

impl Peer {
    /// Hands the staged changes to the log writer.
    pub(crate) fn take_log_write(&mut self) -> Option<LogWrite> {
        let write = self.raft.storage_mut().take_write()?;
        let unpersisted = &mut self.unpersisted;
        match (&mut unpersisted.in_flight, unpersisted.staged.take()) {
            (Some(refused), Some(staged)) => refused.extend(staged),
            (in_flight @ None, staged) => *in_flight = staged,
            (Some(_), None) => {}
        }
        Some(write)
    }

    /// Handles the outcome of the log writer's commit, and sends the messages that have waited for it. Returns false if this Peer had no
    /// write in it. Otherwise call [`Self::handle_raft_ready`] next.
    pub fn on_persisted(&mut self, outcome: WriteOutcome, now: Now, out: &mut dyn Outbox) -> bool {
        if !self.storage().has_write_in_flight() {
            return false;
        }
        let _named = self.span.clone().entered();
        let WriteOutcome::Written {
            is_synced,
            is_large,
            is_disk_slow,
            took_ns,
        } = outcome
        else {
            if self.unpersisted.in_flight.is_some() || self.installation.is_some() {
                self.unpersisted.note_room(false);
            }
            return true;
        };
        self.raft.storage_mut().on_written();
        self.unpersisted.is_disk_slow = is_disk_slow;
        if self.raft.snap().is_none() {
            self.unpersisted.note_room(true);
        }
        let waiters = self.unpersisted.in_flight.take().unwrap_or_default();
        self.raft.on_persist_ready(waiters.ready);
        let written = self.written_last();
        let newest_first = self.uncommitted.entries.iter_mut().rev();
        for pending in newest_first.skip_while(|it| it.index > written) {
            if !pending.timeline.note_appended(now.monotonic_ns) {
                break;
            }
        }
        if is_synced {
            self.synced.on_saved(written);
            if !is_large {
                self.disks.note_ns(took_ns);
            }
        }
        if waiters.holds_all_messages {
            self.on_bootstrap_saved();
        }
        self.send_all(waiters.messages, now, out);
        true
    }

    /// Whether this Peer waits for room on the disk, to persist what Raft has decided.
    pub fn waits_for_room(&self) -> bool {
        self.unpersisted.lacks_room
    }

    /// Whether Raft's election timer must stand still. While a vote waits for the disk, the election has not begun for the other voters.
    /// And a single voter wins at once, which Raft allows only if its whole log is persisted. Nor can a Peer lead while it
    /// installs a snapshot.
    pub(super) fn must_delay_campaign(&self) -> bool {
        let waits_for_log = !self.unpersisted.is_empty()
            && (self.unpersisted.any(|it| it.changes_vote) || self.is_alone());
        !self.is_leader() && (waits_for_log || self.installation.is_some())
    }
}
