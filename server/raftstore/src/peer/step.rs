//! Handles a message from another node: decides whether Raft may see it, and records the reports that travel with it.

use raft::eraftpb::{Message, MessageType};
use storage::ids::{LogIndex, PeerId};
use storage::proto::command::RaftMessage;
use storage::snapshot::ReceivedSnapshot;

use crate::peer::followers::FollowerReport;
use crate::peer::{Peer, asks_for_a_vote};
use crate::time::clock::Now;

/// The kinds of messages that only a leader sends.
const OF_LEADERS: [MessageType; 3] = [
    MessageType::MsgAppend,
    MessageType::MsgHeartbeat,
    MessageType::MsgSnapshot,
];

/// What [`Peer::step`] did with a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepResult {
    /// Given to Raft.
    Stepped,
    /// Dropped, with the reason for a log line.
    Ignored(&'static str),
}

/// An error is the reason why a message is dropped.
type Checked<T = ()> = Result<T, &'static str>;

/// The fields of a Raft message that are still needed after Raft has consumed it.
#[derive(Clone, Copy)]
struct Header {
    from: u64,
    term: u64,
    kind: MessageType,
    commit: u64,
}

impl Peer {
    /// Takes a message from another node. A `MsgSnapshot` comes with the file that was received before it.
    pub fn step(
        &mut self,
        mut envelope: RaftMessage,
        file: Option<ReceivedSnapshot>,
        now: Now,
    ) -> StepResult {
        if let Err(why) = self.check_address(&envelope) {
            return StepResult::Ignored(why);
        }
        if envelope.bootstrap.is_some() {
            return self.step_bootstrap(envelope);
        }
        if !self.is_admitted() {
            return StepResult::Ignored("while this node is still bootstrapping");
        }
        if let Some(why) = self.check_identity(&envelope) {
            return StepResult::Ignored(why);
        }
        (self.bootstrap).learn_former_cluster_ids(&envelope.former_cluster_ids);
        let stepped = match (envelope.message.take(), envelope.log_end) {
            (None, Some(end)) => return self.step_log_end(&envelope, end, now),
            (None, None) => Err("without content"),
            (Some(message), _) => Message::try_from(message)
                .map_err(|_| "of an unknown kind")
                .and_then(|message| self.step_message(message, &envelope, file, now)),
        };
        stepped.map_or_else(StepResult::Ignored, |()| StepResult::Stepped)
    }

    fn check_address(&self, envelope: &RaftMessage) -> Checked {
        if envelope.region_id != self.config.region.get() {
            return Err("for another Region");
        }
        if envelope.to_peer.map(|peer| peer.id) != Some(self.config.peer.get()) {
            return Err("for another replica");
        }
        match self.is_of_other_replica(envelope) {
            true => Err("for or from a former replica"),
            false => Ok(()),
        }
    }

    fn step_message(
        &mut self,
        mut message: Message,
        envelope: &RaftMessage,
        file: Option<ReceivedSnapshot>,
        now: Now,
    ) -> Checked {
        let header = Header {
            from: message.from,
            term: message.term,
            kind: message.get_msg_type(),
            commit: message.commit,
        };
        // An observer's silences say nothing about the network. A silence that has led to an election was an outage.
        let silent_ticks = match self.observes() || self.raft.leader_id != header.from {
            true => 0,
            false => self.raft.election_elapsed,
        };
        self.check_message(&mut message, envelope, now)?;
        if header.kind == MessageType::MsgSnapshot {
            let file = file.ok_or("with a snapshot whose file is missing")?;
            let accepted = self.accept_snapshot(message, file);
            message = accepted.ok_or("with a snapshot that the leader has not confirmed yet")?;
        }
        self.on_snapshot_arrival(&message, envelope.arrival, now);
        self.on_live_members(&message, envelope);
        let stepped = self.step_raft(message, envelope, now);
        self.observe(now);
        stepped.map_err(|_| "refused by Raft")?;

        let Header { from, term, .. } = header;
        let is_of_term = term == self.raft.term;
        let is_from_leader =
            is_of_term && from == self.raft.leader_id && OF_LEADERS.contains(&header.kind);
        let is_to_leader = is_of_term && self.is_leader();
        let echo_ns = u64::from(is_to_leader) * envelope.probe_echo_ns;
        self.on_identity(from, term, is_from_leader, envelope.identity);
        self.note_clocks(PeerId(from), envelope, echo_ns, now);
        self.want_synced(LogIndex(envelope.sync_wanted_index));
        if is_from_leader {
            self.on_leader_message(header, envelope, silent_ticks, now);
        }
        if echo_ns > 0 {
            self.on_follower_response(header, envelope, now);
        }
        if is_to_leader {
            self.continue_replication(from, header.kind, envelope, now);
        }
        Ok(())
    }

    /// Decides whether Raft may see a message.
    fn check_message(
        &mut self,
        message: &mut Message,
        envelope: &RaftMessage,
        now: Now,
    ) -> Checked {
        let kind = message.get_msg_type();
        if raft::raw_node::is_local_msg(kind) {
            return Err("of a local kind");
        }
        let conf_ver = envelope.epoch.map_or(0, |epoch| epoch.conf_ver);
        if !self.may_hear(PeerId(message.from), conf_ver) {
            return Err("from a node that is not a member");
        }
        // A Peer that cannot persist has nothing to acknowledge, and entries would pile up in its memory.
        if self.is_stalled()
            && !matches!(kind, MessageType::MsgHeartbeat | MessageType::MsgSnapshot)
        {
            return Err("while the disk is full, hangs or receives a snapshot");
        }
        if !self.knows_members() && asks_for_a_vote(kind) {
            return Err("that asks for a vote, before this node knows the members");
        }
        if !self.may_vote(message, now) {
            return Err("that asks for a vote too soon after a restart");
        }
        if kind == MessageType::MsgTransferLeader && self.is_witness(message.from) {
            return Err("that would transfer leadership to a node without keys");
        }
        (self.check_witnesses(kind, envelope, now))
            .or_else(|| self.check_gap(message, envelope.log_end.as_ref()))
            .map_or(Ok(()), Err)
    }

    /// Gives a message to Raft, after the work that must see Raft's earlier state.
    fn step_raft(
        &mut self,
        message: Message,
        envelope: &RaftMessage,
        now: Now,
    ) -> raft::Result<()> {
        let is_to_leader = self.is_leader() && message.term == self.raft.term;
        match message.get_msg_type() {
            MessageType::MsgSnapshot => return self.step_snapshot(message),
            MessageType::MsgAppend => self.admit_append(&message, now),
            MessageType::MsgTransferLeader => self.begin_transfer(message.from, now),
            MessageType::MsgAppendResponse if is_to_leader => {
                self.note_acknowledgement(&message, envelope.accepts_batches);
                // It has just installed a partial snapshot, and must not pass for a complete replica until its next heartbeat response.
                if let Some(follower) = self.follower_entry(message.from) {
                    follower.keys.is_witness |= envelope.is_witness;
                }
            }
            MessageType::MsgHeartbeatResponse if is_to_leader => {
                self.on_key_report(message.from, envelope);
                self.note_confirmation(&message);
                return self.step_heartbeat_response(message);
            }
            _ => {}
        }
        self.raft.step(message)
    }

    /// Records what a message of the present leader reports. It has ended a silence of `silent_ticks`.
    fn on_leader_message(
        &mut self,
        header: Header,
        envelope: &RaftMessage,
        silent_ticks: usize,
        now: Now,
    ) {
        let is_heartbeat = header.kind == MessageType::MsgHeartbeat;
        self.note_probe(header.from, header.term, envelope.probe_ns);
        self.on_majority_synced(envelope.synced_index);
        self.on_gap_report(envelope.gap);
        (self.election).on_leader_message(silent_ticks, envelope.round_trip_us);
        if is_heartbeat || envelope.all_matched_index > 0 {
            self.all_matched = LogIndex(envelope.all_matched_index);
        }
        if is_heartbeat {
            self.memory_only.contacts.clear();
            self.on_catch_ups(&envelope.catch_ups, now);
            self.step_pending_snapshot(now);
        }
    }

    /// Records what a member reports in a response that echoes one of this leader's stamps.
    fn on_follower_response(&mut self, header: Header, envelope: &RaftMessage, now: Now) {
        let Header { from, commit, .. } = header;
        let Some(leader) = &mut self.leader else {
            return;
        };
        let follower = leader.followers.entry(from);
        follower.echo_ns = follower.echo_ns.max(envelope.probe_echo_ns);
        follower.synced = LogIndex(envelope.synced_index);
        let answers_heartbeat = header.kind == MessageType::MsgHeartbeatResponse;
        if answers_heartbeat {
            follower.report = Some(FollowerReport::of(envelope));
            (follower.round_trip).record(envelope.probe_echo_ns, now.monotonic_ns);
            let (index, digest) = (envelope.checked_index, envelope.checked_digest);
            leader.consistency.record(PeerId(from), index, digest);
        }
        self.note_answer(from, envelope.is_stopping);
        if answers_heartbeat {
            self.on_voter_gap(from, envelope.gap, commit);
            self.note_heartbeat_answer(from, commit, envelope.gap.is_some());
            self.notices.record(PeerId(from), envelope.has_listeners);
        }
        self.publish_lease(now);
    }
}
