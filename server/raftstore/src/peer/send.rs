//! Wraps Raft's messages in envelopes with this Peer's reports, and sends them.

use raft::eraftpb::{Message, MessageType};
use storage::ids::LogIndex;
use storage::proto::command::RaftMessage;
use storage::proto::store as pb;

use crate::peer::election::disk::DiskRoom;
use crate::peer::ready::Outbox;
use crate::peer::{Peer, peer_of, store_of};
use crate::time::clock::Now;

/// The kinds of messages that are sent in [`Peer::envelope_of_response`].
const RESPONSES: [MessageType; 4] = [
    MessageType::MsgAppendResponse,
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgRequestPreVoteResponse,
    MessageType::MsgRequestVoteResponse,
];

/// The values that all heartbeats of one Ready share. Each takes a pass over all members, so it is computed once.
#[derive(Clone, Copy, Default)]
struct Beat {
    round_trip_us: u64,
    majority_synced: LogIndex,
    all_matched: LogIndex,
}

impl Peer {
    /// Sends messages of Raft. An append to a follower that the next commit does not need may wait for later ones.
    pub(super) fn send_all(&mut self, messages: Vec<Message>, now: Now, out: &mut dyn Outbox) {
        let is_beat = |message: &Message| message.get_msg_type() == MessageType::MsgHeartbeat;
        let beat = messages.iter().any(is_beat).then(|| {
            self.note_changes(now);
            self.beat()
        });
        for message in messages {
            let Some(message) = self.limit_to_applied(message) else {
                continue;
            };
            for message in self.batch(message, now).into_iter().flatten() {
                let beat = beat.filter(|_| is_beat(&message));
                if beat.is_none() || self.is_heartbeat_due(message.to) {
                    self.send(message, beat, now, out);
                }
            }
        }
    }

    /// Sends the appends that have waited long enough.
    pub(super) fn send_due_batches(&mut self, now: Now, out: &mut dyn Outbox) {
        while let Some(batch) = self.take_due_batch(now) {
            self.send(batch, None, now, out);
        }
    }

    fn beat(&self) -> Beat {
        let measured_us = self.longest_round_trip_us();
        Beat {
            round_trip_us: measured_us.max(self.announced_round_trip_us()),
            majority_synced: self.majority_synced(),
            all_matched: self.least_matched(),
        }
    }

    /// Adds this Peer's reports to a message, and sends it. `beat` is `Some` for a heartbeat.
    fn send(&mut self, message: Message, beat: Option<Beat>, now: Now, out: &mut dyn Outbox) {
        let to_store = store_of(message.to);
        let (probe_ns, probe_echo_ns) = self.stamps(&message, now);
        let (wall_ms, clocks) = self.clocks_to_send(&message, now);
        let snapshot = (message.get_msg_type() == MessageType::MsgSnapshot)
            .then(|| LogIndex(message.get_snapshot().get_metadata().index));
        let (beats, beat) = (beat.is_some(), beat.unwrap_or_default());
        let from_address = beats.then(|| self.own_address().cloned()).flatten();
        let answers = message.get_msg_type() == MessageType::MsgHeartbeatResponse;
        let acknowledges = message.get_msg_type() == MessageType::MsgAppendResponse;
        let appends = message.get_msg_type() == MessageType::MsgAppend;
        // Followers keep the entries after it in memory, so they should not wait for the next heartbeat.
        let all_matched = match appends && self.config.memory_only {
            true => self.least_matched(),
            false => beat.all_matched,
        };
        let (checked_index, checked_digest) = if answers { self.found() } else { (0, 0) };
        let (synced_index, sync_wanted_index) =
            self.synced_stamps(message.get_msg_type(), beat.majority_synced);
        let (gap, log_end) = self.gap_stamps(&message);
        self.on_answer_sent(&message);
        let (live_members, live_members_digest) = self.live_members_to_send(&message);
        let empty = match RESPONSES.contains(&message.get_msg_type()) {
            true => self.envelope_of_response(peer_of(to_store)),
            false => self.envelope(peer_of(to_store)),
        };
        let envelope = RaftMessage {
            arrival: self.transfers.reported(message.get_msg_type()),
            catch_ups: if beats {
                self.catch_ups_to_send(now)
            } else {
                Vec::new()
            },
            wall_ms,
            clocks,
            message: Some(message.into()),
            probe_ns,
            probe_echo_ns,
            from_address,
            round_trip_us: beat.round_trip_us,
            leader_priority: self.priority_to_send(),
            checked_index,
            checked_digest,
            executes_level: if answers { self.supported_level().0 } else { 0 },
            persist_us: if answers { self.disks.latency_us() } else { 0 },
            apply_lag_ms: if answers { self.apply_lag.own_ms } else { 0 },
            has_listeners: answers && self.notices.has_listeners,
            accepts_batches: acknowledges && self.accepts_batches(now),
            disk_low: answers && self.disks.own_room < DiskRoom::Enough,
            synced_index: synced_index.get(),
            all_matched_index: all_matched.get(),
            opens_term: appends && !self.is_leader_and_applied(),
            wants_memory_only: answers && self.config.memory_only,
            sync_wanted_index: sync_wanted_index.get(),
            gap,
            log_end,
            live_members,
            live_members_digest,
            window_bytes: (answers || acknowledges)
                .then(|| self.requested_window(now))
                .flatten(),
            connectivity: self.leadership.connectivity.filter(|_| answers),
            is_on_probation: answers && self.leadership.is_on_probation(now.monotonic_ns),
            is_stopping: self.live_members.is_stopping,
            ..empty
        };
        match snapshot {
            Some(index) => self.send_snapshot(to_store, index, envelope, out),
            None => out.send(envelope),
        }
    }

    /// An empty message to the Peer `to`.
    pub(crate) fn envelope(&self, to: u64) -> RaftMessage {
        RaftMessage {
            region_id: self.config.region.get(),
            from_peer: Some(pb::Peer {
                id: self.config.peer.get(),
                store_id: self.config.store.get(),
                replica_id: self.config.replica_id,
            }),
            to_peer: Some(pb::Peer {
                id: to,
                store_id: store_of(to).get(),
                replica_id: self.replica_id_of(to),
            }),
            epoch: self.region().epoch,
            is_witness: self.storage().is_witness(),
            identity: self.config.identity.get(),
            former_cluster_ids: self.bootstrap.former_cluster_ids().clone(),
            ..RaftMessage::default()
        }
    }

    /// An empty message without the receiver's replica id. A lagging Peer may know only the requester's former id, and must still respond.
    pub(crate) fn envelope_of_response(&self, to: u64) -> RaftMessage {
        let mut envelope = self.envelope(to);
        if let Some(to) = &mut envelope.to_peer {
            to.replica_id = 0;
        }
        envelope
    }
}
