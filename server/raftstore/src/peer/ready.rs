//! Handles Raft's Ready: persists, sends and applies it. The order matters.

use os::notifier;
use raft::eraftpb::{Entry, EntryType, Message};
use raft::prelude::MessageType;
use raft::{Ready, StateRole};
use smallvec::SmallVec;
use storage::ids::{LogIndex, StoreId, Term};
use storage::peer_storage::{LARGE_ENTRY_BYTES, LogWrite};
use storage::proto::command::RaftMessage;
use storage::proto::store as pb;
use storage::snapshot::SnapshotSource;

use crate::apply::{ApplyTask, CommittedEntry};
use crate::election::disk::{DiskRoom, Unsaved};
use crate::peer::{Peer, peer_of, store_of};
use crate::time::clock::Now;

/// The kinds of messages that are sent in [`Peer::envelope_of_response`].
const RESPONSES: [MessageType; 4] = [
    MessageType::MsgAppendResponse,
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgRequestPreVoteResponse,
    MessageType::MsgRequestVoteResponse,
];

/// Where a Peer's output goes. The store thread and the simulated world are its two implementations.
pub trait Outbox {
    /// Sends a message to another node, or loses it: Raft tolerates both.
    fn send(&mut self, message: RaftMessage);
    /// Streams a snapshot, then delivers its `MsgSnapshot`; the driver reports the end by `Peer::report_snapshot`.
    fn send_snapshot(&mut self, message: RaftMessage, source: SnapshotSource);
    /// Stops the snapshot transfer to `to`. The driver still reports its end.
    fn stop_snapshot(&mut self, to: StoreId);
    /// Hands committed entries to the apply worker without waiting for it.
    fn apply(&mut self, task: ApplyTask);
    /// The monotonic clock at this moment, in nanoseconds: to measure how long the disk takes.
    fn clock_ns(&self) -> u64;
    /// Records how long it took to write and sync the log.
    fn note_fsync(&self, _took_ns: u64) {}
    /// Returns when everything handed to the apply worker is executed and no checkpoint is under way: a snapshot is about
    /// to replace the kv engine's records.
    fn quiesce(&mut self);
    /// The kv engine now holds a snapshot: the Region's memory opens again from it.
    fn reopen(&mut self) -> storage::Result<()>;
}

/// [`Peer::handle_raft_ready`] for several Peers of one node: their Readies share one write and one sync of the raft engine, and their
/// messages share packets. False if none was handled. A Ready that brings a snapshot, or has waited for room, is saved by itself.
pub fn handle_raft_readies<'p>(
    peers: &'p mut [(&mut Peer, &mut dyn Outbox)],
    now: Now,
) -> storage::Result<bool> {
    let (mut write, mut waiting, mut handled) = (LogWrite::default(), Vec::new(), false);
    let (is_single, mut sharing) = (peers.len() == 1, SmallVec::<[_; 8]>::new());
    for (peer, out) in peers {
        if is_single || peer.waits_for_room() || peer.installs_next(now) {
            let _named = peer.span.clone().entered();
            handled |= peer.handle_raft_ready(now, *out)?;
        } else {
            sharing.push((&mut **peer, &mut **out as &mut dyn Outbox));
        }
    }
    let take = |(peer, out): (&'p mut Peer, &'p mut dyn Outbox)| {
        let _named = peer.span.clone().entered();
        let ready = peer.take_ready(now, out).transpose()?;
        Some(ready.map(|ready| (peer, out, ready)))
    };
    let taken: storage::Result<Vec<_>> =
        notifier::together(|| sharing.into_iter().filter_map(take).collect());
    for (peer, out, mut ready) in taken? {
        let _named = peer.span.clone().entered();
        peer.hand_over(ready.take_committed_entries(), now, out)?;
        match peer.raw.mut_store().stage_ready_state(&ready, &mut write)? {
            Some(staged) => waiting.push((peer, out, ready, staged)),
            None => {
                peer.advance(ready, false, now, out)?;
                handled = true;
            }
        }
    }
    let Some((first, out, ..)) = waiting.first() else {
        return Ok(handled);
    };
    let (before_ns, is_large) = (out.clock_ns(), write.size_bytes() >= LARGE_ENTRY_BYTES);
    let synced = match write.commit(first.storage().engines().raft.as_ref()) {
        Err(storage::Error::Full) => {
            report_full_disk();
            for (peer, _, ready, _) in waiting {
                peer.unsaved = Some(Unsaved::new(ready, now));
            }
            return Ok(handled);
        }
        synced => synced?,
    };
    let written = LogWriteResult {
        synced,
        is_large,
        before_ns,
        after_ns: out.clock_ns(),
    };
    if synced {
        out.note_fsync(written.took_ns());
    }
    let acknowledge =
        |(peer, out, mut ready, staged): (&'p mut Peer, &'p mut dyn Outbox, Ready, _)| {
            let _named = peer.span.clone().entered();
            peer.raw.mut_store().on_written(staged);
            peer.note_written(written);
            peer.send_all(ready.take_persisted_messages(), now, out);
            (peer, out, ready)
        };
    let saved: Vec<_> = notifier::together(|| waiting.into_iter().map(acknowledge).collect());
    for (peer, out, ready) in saved {
        let _named = peer.span.clone().entered();
        peer.advance(ready, false, now, out)?;
    }
    Ok(true)
}

/// The result and timing of a write to the log.
#[derive(Clone, Copy)]
struct LogWriteResult {
    synced: bool,
    /// A large write is no sign of a slow disk. A second for 150 MB must not cause a leader transfer.
    is_large: bool,
    before_ns: u64,
    after_ns: u64,
}

impl LogWriteResult {
    fn took_ns(self) -> u64 {
        self.after_ns.saturating_sub(self.before_ns)
    }
}

fn report_full_disk() {
    tracing::error!(
        "the disk is full: this node cannot write its Raft log, and takes no part in replication until it can. Reads continue \
         where possible. Free space on the disk"
    );
}

/// The values that all heartbeats of one Ready share. Each takes a pass over all members, so it is computed once.
#[derive(Clone, Copy, Default)]
struct Beat {
    round_trip_us: u64,
    majority_synced: LogIndex,
    all_matched: LogIndex,
}

impl Peer {
    /// Handles one Ready. Returns false if there was none, or if the disk has no room for it; later calls then retry it. Bootstrap messages
    /// are sent first.
    ///
    /// An error is fatal: state that Raft believes to be on disk may be missing, so nothing may be sent any more.
    pub fn handle_raft_ready(&mut self, now: Now, out: &mut dyn Outbox) -> storage::Result<bool> {
        if let Some(mut ready) = self.take_ready(now, out)? {
            // These were persisted by an earlier Ready and committed since: they need not wait for this one's fsync.
            self.hand_over(ready.take_committed_entries(), now, out)?;
            let saved = self.save(ready, false, now, out)?;
            if !saved {
                report_full_disk();
            }
            return Ok(saved);
        }
        let Some(unsaved) = self.unsaved.take_if(|unsaved| unsaved.is_due(now)) else {
            return Ok(false);
        };
        self.raw.raft.msgs.clear();
        let saved = self.save(unsaved.ready, true, now, out)?;
        if saved {
            tracing::info!("the disk has room again: writing of the Raft log has resumed");
        }
        Ok(saved)
    }

    /// Whether this Peer follows, more entries are arriving, and no client of its node waits for it to execute them.
    pub(crate) fn may_execute_later(&self) -> bool {
        let raft = &self.raw.raft;
        raft.state == StateRole::Follower
            && !raft.raft_log.unstable_entries().is_empty()
            && self.reads.is_empty()
            && !self.notices.has_listeners
    }

    /// Whether [`Self::handle_raft_ready`] would try to install a snapshot now, which may take minutes.
    pub(crate) fn installs_next(&self, now: Now) -> bool {
        self.raw.snap().is_some()
            && self
                .unsaved
                .as_ref()
                .is_none_or(|unsaved| unsaved.is_due(now))
    }

    /// The first half of handling a Ready: sends the messages that need not wait for the disk. `None` if there is no Ready, or the last is
    /// unsaved. The caller hands over the committed entries.
    fn take_ready(&mut self, now: Now, out: &mut dyn Outbox) -> storage::Result<Option<Ready>> {
        let marked = self.raw.mut_store().save_damage();
        match marked.and_then(|()| self.settle_bootstrap(now, out)) {
            // No message may leave before that state is saved. The next call tries again.
            Err(storage::Error::Full) => {
                self.raw.raft.msgs.clear();
                return Ok(None);
            }
            settled => settled?,
        }
        self.choose_what_to_store(now)?;
        self.send_log_ends(out);
        self.answer_foreign_nodes(out);
        self.transfers.stop_useless(out);
        self.propose_pending(now);
        if self.waits_for_room() || !self.raw.has_ready() {
            while let Some(batch) = self.batching.take_due(now) {
                self.send(batch, None, now, out);
            }
            return Ok(None);
        }
        let mut ready = self.raw.ready();
        self.notify_of_commit(ready.committed_entries(), now);
        // A leader's messages may leave before its own fsync: its vote for an entry is counted only after
        // `advance_append` (Raft thesis, section 10.2.1). Raft keeps everybody else's in `persisted_messages`.
        self.send_all(ready.take_messages(), now, out);
        self.on_read_states(ready.take_read_states());
        if let Some(first) = ready.entries().first() {
            self.synced.on_append(LogIndex(first.index));
        }
        Ok(Some(ready))
    }

    /// The second half of handling a Ready: saves it, and then sends and applies the rest. `waited` is true if the Ready has waited for
    /// disk space. Returns false if the disk has no room.
    fn save(
        &mut self,
        mut ready: Ready,
        waited: bool,
        now: Now,
        out: &mut dyn Outbox,
    ) -> storage::Result<bool> {
        let installs = !ready.snapshot().is_empty();
        if installs {
            if self.disks.own_room < DiskRoom::Enough {
                // `quiesce` below waits for a running checkpoint, which may itself be waiting for room.
                self.unsaved = Some(Unsaved::new(ready, now));
                return Ok(false);
            }
            out.quiesce();
        }
        let before_ns = out.clock_ns();
        let saved = match self.raw.mut_store().save_ready_state(&mut ready) {
            Err(storage::Error::Full) => {
                self.unsaved = Some(Unsaved::new(ready, now));
                return Ok(false);
            }
            saved => saved?,
        };
        let is_large = |entry: &Entry| entry.data.len() >= LARGE_ENTRY_BYTES;
        let written = LogWriteResult {
            synced: saved.synced,
            is_large: installs || ready.entries().iter().any(is_large),
            before_ns,
            after_ns: out.clock_ns(),
        };
        if saved.synced && !installs {
            out.note_fsync(written.took_ns());
        }
        self.note_written(written);
        self.advance(ready, waited, now, out)?;
        Ok(true)
    }

    fn note_written(&mut self, written: LogWriteResult) {
        for pending in self.pending.iter_mut().rev() {
            if !pending.timeline.note_appended(written.after_ns) {
                break;
            }
        }
        if written.synced {
            self.synced.on_saved(self.raw.store().last_index());
            if !written.is_large {
                self.disks.note_ns(written.took_ns());
            }
        }
    }

    /// Does the work that follows the saving of a Ready.
    fn advance(
        &mut self,
        mut ready: Ready,
        waited: bool,
        now: Now,
        out: &mut dyn Outbox,
    ) -> storage::Result<()> {
        let installs = !ready.snapshot().is_empty();
        let snapshot_index = LogIndex(ready.snapshot().get_metadata().index);
        if installs {
            out.reopen()?;
            // Do this first, because the entries that are handed over below may change the members.
            self.note_members();
        }
        // Send these only now: an acknowledgement or a vote must be on disk before it leaves.
        self.send_all(ready.take_persisted_messages(), now, out);
        // Raft may have learned of another leader or term since, or this leader has executed its own removal and still has messages to
        // send. The remaining work comes with the next Ready.
        if waited || (!self.is_leader() && !self.raw.raft.msgs.is_empty()) {
            let number = ready.number();
            self.raw.advance_append_async(ready);
            self.raw.on_persist_ready(number);
        } else {
            let mut light = self.raw.advance_append(ready);
            self.notify_of_commit(light.committed_entries(), now);
            self.send_all(light.take_messages(), now, out);
            self.hand_over(light.take_committed_entries(), now, out)?;
        }
        if installs {
            self.installed(snapshot_index, now);
        }
        if let Some(task) = self.raw.mut_store().snapshot_needed() {
            // A view of the last checkpoint: its cost does not depend on the size of the data.
            let source = task.run()?;
            self.raw.mut_store().set_snapshot(source);
        }
        self.observe(now);
        Ok(())
    }

    fn installed(&mut self, index: LogIndex, now: Now) {
        self.applied = index.max(self.applied);
        self.raw.advance_apply_to(index.get());
        self.release_reads();
        self.publish_lease(now);
    }

    fn send_all(&mut self, messages: Vec<Message>, now: Now, out: &mut dyn Outbox) {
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

    fn beat(&self) -> Beat {
        let measured_us = self.election.round_trip_us(self.voters());
        Beat {
            round_trip_us: measured_us.max(self.large.round_trip_us()),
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
        let (live_members, live_members_digest) = self.live_members.sent_with(&message);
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
            persist_us: if answers { self.disks.own_us } else { 0 },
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

    fn hand_over(
        &mut self,
        entries: Vec<Entry>,
        now: Now,
        out: &mut dyn Outbox,
    ) -> storage::Result<()> {
        if entries.is_empty() {
            return Ok(());
        }
        let mut committed = Vec::with_capacity(entries.len());
        for entry in entries {
            let (callbacks, mut timeline) =
                self.take_callbacks(LogIndex(entry.index), Term(entry.term));
            timeline.note_committed(now.monotonic_ns);
            if !callbacks.is_empty() {
                self.writing.add(&timeline);
            }
            let configuration = match entry.get_entry_type() {
                EntryType::EntryNormal => None,
                _ => Some(self.configure(&entry, now)?),
            };
            committed.push(CommittedEntry {
                entry,
                callbacks,
                timeline,
                configuration,
            });
        }
        out.apply(ApplyTask { entries: committed });
        Ok(())
    }
}

#[cfg(test)]
mod tests;
