//! The `raft` crate's state machine, and the only place that changes it.
//!
//! Other modules read its state through [`Deref`]. The first `impl` block passes on the crate's API. The others reach into its state, and
//! each method there says why that is safe. Most rest on two facts. Raft tolerates the loss, delay and repetition of any message. And a
//! follower's [`Progress`] decides only what is sent to it, except for `matched`, which counts for commits and is never raised here.

use std::ops::Deref;

use raft::eraftpb::{ConfChangeV2, ConfState, Entry, Message, MessageType};
use raft::{
    INVALID_ID, INVALID_INDEX, Inflights, Progress, ProgressState, Raft, RawNode, Ready,
    SnapshotStatus, StateRole,
};
use storage::ids::LogIndex;
use storage::peer_storage::PeerStorage;

use crate::config::PeerConfig;
use crate::logger::raft_logger;
use crate::peer::election::MAX_GROWTH;
use crate::peer::flow_control::{MAX_APPEND_BYTES, MAX_COMMITTED_BYTES, MAX_UNCOMMITTED_BYTES};

/// A Peer's Raft state machine, with its log.
pub(crate) struct RaftNode {
    raw: RawNode<PeerStorage>,
    /// A window for one append, which [`Self::send_append`] lends to a follower.
    lent_window: Inflights,
}

/// An append that [`RaftNode::send_append`] has made.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SentAppend {
    /// The index of its last entry.
    pub(crate) last_index: u64,
    /// The size of its entries' data.
    pub(crate) bytes: u64,
}

impl Deref for RaftNode {
    type Target = Raft<PeerStorage>;

    fn deref(&self) -> &Self::Target {
        &self.raw.raft
    }
}

/// The `raft` crate's own configuration.
fn raft_config(config: &PeerConfig, applied: LogIndex) -> raft::Config {
    raft::Config {
        id: config.peer.get(),
        election_tick: config.loyalty_ticks,
        // The timeout that the Peer draws replaces the one that Raft draws.
        max_election_tick: 2 * MAX_GROWTH * config.election_ticks,
        heartbeat_tick: config.rest_ticks(),
        applied: applied.get(),
        max_size_per_msg: MAX_APPEND_BYTES,
        // `flow_control::window` replaces this limit.
        max_inflight_msgs: 1,
        check_quorum: true,
        pre_vote: true,
        read_only_option: raft::ReadOnlyOption::Safe,
        max_uncommitted_size: MAX_UNCOMMITTED_BYTES,
        max_committed_size_per_ready: MAX_COMMITTED_BYTES,
        // A follower learns of a commit from the next append or heartbeat. A separate message and response for each group commit would
        // be half of all messages.
        skip_bcast_commit: true,
        ..raft::Config::default()
    }
}

/// The API of the `raft` crate.
impl RaftNode {
    pub(crate) fn new(config: &PeerConfig, storage: PeerStorage) -> raft::Result<Self> {
        let config = raft_config(config, storage.applied_index());
        let mut node = Self {
            raw: RawNode::new(&config, storage, &raft_logger())?,
            lent_window: Inflights::new(1),
        };
        node.close_windows();
        Ok(node)
    }

    pub(crate) fn storage_mut(&mut self) -> &mut PeerStorage {
        self.raw.mut_store()
    }

    pub(crate) fn tick(&mut self) {
        self.raw.tick();
    }

    /// Handles a message other than a snapshot.
    pub(crate) fn step(&mut self, message: Message) -> raft::Result<()> {
        debug_assert_ne!(message.get_msg_type(), MessageType::MsgSnapshot);
        self.raw.step(message)
    }

    pub(crate) fn campaign(&mut self) -> raft::Result<()> {
        self.raw.campaign()
    }

    pub(crate) fn ping(&mut self) {
        self.raw.ping();
    }

    pub(crate) fn propose(&mut self, context: Vec<u8>, data: Vec<u8>) -> raft::Result<()> {
        self.raw.propose(context, data)
    }

    pub(crate) fn propose_conf_change(
        &mut self,
        context: Vec<u8>,
        change: ConfChangeV2,
    ) -> raft::Result<()> {
        self.raw.propose_conf_change(context, change)
    }

    pub(crate) fn apply_conf_change(&mut self, change: &ConfChangeV2) -> raft::Result<ConfState> {
        let conf_state = self.raw.apply_conf_change(change);
        self.close_windows();
        conf_state
    }

    pub(crate) fn read_index(&mut self, context: Vec<u8>) {
        self.raw.read_index(context);
    }

    pub(crate) fn transfer_leader(&mut self, to: u64) {
        self.raw.transfer_leader(to);
    }

    pub(crate) fn report_unreachable(&mut self, member: u64) {
        self.raw.report_unreachable(member);
    }

    pub(crate) fn report_snapshot(&mut self, member: u64, status: SnapshotStatus) {
        self.raw.report_snapshot(member, status);
    }

    pub(crate) fn has_ready(&self) -> bool {
        self.raw.has_ready()
    }

    pub(crate) fn ready(&mut self) -> Ready {
        self.raw.ready()
    }

    pub(crate) fn advance_append_async(&mut self, ready: Ready) {
        self.raw.advance_append_async(ready);
    }

    pub(crate) fn on_persist_ready(&mut self, number: u64) {
        self.raw.on_persist_ready(number);
    }

    pub(crate) fn advance_apply_to(&mut self, index: u64) {
        self.raw.advance_apply_to(index);
    }
}

/// Appends and other outgoing messages.
impl RaftNode {
    /// Gives every member a window of zero messages, so that Raft sends only probes by itself, and [`crate::peer::flow_control`] sends all other
    /// appends. Raft's own window counts messages, and every heartbeat response opens it. A closed window only delays appends.
    fn close_windows(&mut self) {
        for (_, progress) in self.raw.raft.mut_prs().iter_mut() {
            progress.ins = Inflights::new(0);
        }
    }

    fn progress_mut(&mut self, member: u64) -> Option<&mut Progress> {
        self.raw.raft.mut_prs().get_mut(member)
    }

    fn swap_window(&mut self, member: u64) {
        if let Some(progress) = self.raw.raft.mut_prs().get_mut(member) {
            std::mem::swap(&mut progress.ins, &mut self.lent_window);
        }
    }

    /// Lets Raft send a member its next entries. `None` if it has sent none: they must be read from disk first, or a snapshot is needed.
    pub(crate) fn send_append(&mut self, member: u64) -> Option<SentAppend> {
        self.prs().get(member)?;
        let earlier = self.msgs.len();
        self.swap_window(member);
        self.raw.raft.send_append(member);
        self.swap_window(member);
        self.lent_window.free_first_one();
        let entries = &self.msgs.get(earlier)?.entries;
        Some(SentAppend {
            last_index: entries.last()?.index,
            bytes: entries.iter().map(|it| it.data.len() as u64).sum(),
        })
    }

    /// Sends an append without entries, which follows those that were sent before. The member learns the commit index from it, and rejects
    /// it if an earlier append was lost. Raft sends the same message when a member has been sent the whole log.
    pub(crate) fn send_empty_append(&mut self, member: u64) {
        assert_eq!(self.state, StateRole::Leader, "only a leader sends appends");
        let Some(index) = self.prs().get(member).map(|it| it.next_idx - 1) else {
            return;
        };
        // The term is 0 if the log does not reach there.
        let Ok(log_term @ 1..) = self.raft_log.term(index) else {
            return;
        };
        let mut append = Message {
            from: self.id,
            to: member,
            term: self.term,
            index,
            log_term,
            commit: self.raft_log.committed,
            ..Message::default()
        };
        append.set_msg_type(MessageType::MsgAppend);
        self.raw.raft.msgs.push(append);
    }

    /// Handles a heartbeat response of this term from a member whose probe is in flight. Raft would send the probe again, with all its
    /// entries. While it handles the response, the member is in the one state in which nothing is sent.
    pub(crate) fn step_without_probing(&mut self, response: Message) -> raft::Result<()> {
        assert_eq!(response.term, self.term, "a newer term resets all progress");
        let member = response.from;
        if let Some(progress) = self.progress_mut(member) {
            progress.state = ProgressState::Snapshot;
        }
        let stepped = self.raw.step(response);
        if let Some(progress) = self.progress_mut(member) {
            progress.state = ProgressState::Probe;
            progress.pause();
        }
        stepped
    }

    /// Stops probing a member, and continues after the last entry that it has acknowledged.
    pub(crate) fn end_probing(&mut self, member: u64) {
        if let Some(progress) = self.progress_mut(member) {
            progress.become_replicate();
        }
    }

    /// Forgets the acknowledgements of a member beyond `index`, and probes its log again. A lower `matched` only delays commits.
    pub(crate) fn probe_again(&mut self, member: u64, index: u64) {
        if let Some(progress) = self.progress_mut(member) {
            progress.matched = progress.matched.min(index);
            progress.snapshot_failure();
            progress.become_probe();
            self.raw.raft.send_append(member);
        }
    }

    /// Drops the outgoing messages for which `is_dropped` holds. For Raft, the network has lost them.
    pub(crate) fn drop_messages(&mut self, is_dropped: impl Fn(&Message) -> bool) {
        self.raw.raft.msgs.retain(|message| !is_dropped(message));
    }

    /// Sends messages that were taken from an earlier Ready and held back. For Raft, the network has delayed them.
    pub(crate) fn send_delayed(&mut self, messages: impl Iterator<Item = Message>) {
        self.raw.raft.msgs.extend(messages);
    }
}

/// The log and snapshots.
impl RaftNode {
    /// Proposes an entry whose data is not copied. It is the message that [`RawNode::propose`] builds.
    pub(crate) fn propose_entry(&mut self, entry: Entry) -> raft::Result<()> {
        let mut message = Message {
            from: self.id,
            entries: vec![entry].into(),
            ..Message::default()
        };
        message.set_msg_type(MessageType::MsgPropose);
        self.raw.raft.step(message)
    }

    /// On a follower, commits an entry that the leader has named as committed, if the log has it. An entry with the same index and term is
    /// the same entry, as are all before it.
    pub(crate) fn commit_if_present(&mut self, index: u64, term: u64) {
        if self.state == StateRole::Follower {
            self.raw.raft.raft_log.maybe_commit(index, term);
        }
    }

    /// Handles a snapshot. Raft ignores one whose last entry is in the log, unless it `replaces_log`. The caller sets that only for a
    /// snapshot that is at least as new as the whole log, so no acknowledged entry is forgotten.
    pub(crate) fn step_snapshot(
        &mut self,
        message: Message,
        replaces_log: bool,
    ) -> raft::Result<()> {
        if replaces_log {
            self.raw.raft.pending_request_snapshot = message.get_snapshot().get_metadata().index;
        }
        let stepped = self.raw.step(message);
        self.raw.raft.pending_request_snapshot = INVALID_INDEX;
        self.close_windows();
        stepped
    }

    /// Records that an installed snapshot is durable. Raft would wait for the entries of the same Ready, which may take longer.
    pub(crate) fn on_persist_snapshot(&mut self, index: u64) {
        self.raw.raft.on_persist_snap(index);
    }

    /// Makes Raft send a member a snapshot that reaches `least_index`, as if the member had asked for it.
    pub(crate) fn request_snapshot(&mut self, member: u64, least_index: u64) {
        if let Some(progress) = self.progress_mut(member)
            && progress.state != ProgressState::Snapshot
        {
            progress.become_probe();
            progress.pending_request_snapshot = least_index;
        }
    }

    /// Withdraws [`Self::request_snapshot`].
    pub(crate) fn cancel_snapshot_request(&mut self, member: u64) {
        if let Some(progress) = self.progress_mut(member) {
            progress.pending_request_snapshot = INVALID_INDEX;
        }
    }

    /// Makes Raft wait for a snapshot at `index` that another node is sending to a member. The member still has to acknowledge it.
    pub(crate) fn await_snapshot(&mut self, member: u64, index: u64) {
        if let Some(progress) = self.progress_mut(member) {
            progress.become_snapshot(index);
        }
    }
}

/// Elections.
impl RaftNode {
    /// Replaces the election timeout that Raft has drawn. Leases rely on its lower bound, which Raft asserts.
    pub(crate) fn set_election_timeout(&mut self, ticks: usize) {
        self.raw.raft.set_randomized_election_timeout(ticks);
    }

    /// Counts a member as active in the next quorum check. The leader then steps down later. Neither commits nor leases rely on that check.
    pub(crate) fn count_as_active(&mut self, member: u64) {
        if let Some(progress) = self.progress_mut(member) {
            progress.recent_active = true;
        }
    }

    /// Makes a follower forget its leader, so that it no longer refuses other candidates. The caller ensures that its loyalty has ended.
    pub(crate) fn forget_leader(&mut self) {
        self.raw.raft.leader_id = INVALID_ID;
    }

    /// Makes a leader a follower in the same term, as a failed quorum check does.
    pub(crate) fn step_down(&mut self) {
        self.raw
            .raft
            .become_follower(self.raw.raft.term, INVALID_ID);
    }

    /// Makes a leader transfer the leadership to itself, which begins a new term. The voters grant such votes despite their loyalty, which
    /// protects only this leader's lease. The caller has revoked that.
    pub(crate) fn renew_term(&mut self) -> raft::Result<()> {
        self.step_down();
        let mut order = Message {
            from: self.id,
            to: self.id,
            term: self.term,
            ..Message::default()
        };
        order.set_msg_type(MessageType::MsgTimeoutNow);
        self.raw.raft.step(order)
    }
}
