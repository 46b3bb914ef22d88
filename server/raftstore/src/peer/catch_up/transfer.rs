//! Snapshot transfers, and how they survive an election.
//!
//! A snapshot is committed state, so it is valid from any sender. But Raft ignores a snapshot of an earlier term, and a new leader would
//! send its own. To avoid that:
//!
//! 1. A member reports in its responses which snapshot it is receiving.
//! 2. A new leader whose log can continue from that snapshot waits for it, and lists it in its heartbeats (`catch_up`).
//! 3. The former leader goes on sending as long as the snapshot is listed.
//! 4. The member keeps the finished file until a heartbeat lists it. Then it treats the file as the new leader's snapshot.
//!
//! If the sender has died, the new leader sends its own snapshot.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use raft::eraftpb::{Message, MessageType};
use raft::{ProgressState, SnapshotStatus};
use storage::ids::{LogIndex, StoreId};
use storage::proto::command::{RaftMessage, SnapshotArrival};
use storage::snapshot::{Backlog, ReceivedSnapshot, ValueSource};

use crate::peer::catch_up::{Lagging, SECOND_NS};
use crate::peer::ready::Outbox;
use crate::peer::{Peer, peer_of, store_of};
use crate::time::clock::Now;

/// A transfer that the leader does not list is stopped after this time. That is long enough for a new leader to learn of it.
const UNLISTED_NS: u64 = SECOND_NS;

/// How long a leader waits for another node's snapshot after the member has stopped reporting it. The link may come back.
const UNREPORTED_NS: u64 = 3 * SECOND_NS;

/// The snapshots that this Peer is sending and receiving.
#[derive(Default)]
pub(crate) struct Transfers {
    /// Transfers from this node, until their end is reported.
    outgoing: BTreeMap<StoreId, OutgoingSnapshot>,
    /// The receivers of transfers that the driver should stop.
    useless: Vec<StoreId>,
    /// The transfer to this node.
    arriving: Option<SnapshotArrival>,
    pending: Option<PendingSnapshot>,
}

struct OutgoingSnapshot {
    index: LogIndex,
    /// When it was last known to be wanted. `None` once it is stopped.
    wanted_ns: Option<u64>,
    /// Set for a snapshot from memory.
    values: Option<Weak<dyn ValueSource>>,
}

/// A completely received snapshot that Raft has not seen: it is of an earlier term, or came while another one was to be installed.
struct PendingSnapshot {
    message: Message,
    file: ReceivedSnapshot,
    arrival: SnapshotArrival,
}

impl Transfers {
    fn stop(&mut self, to: StoreId) {
        if let Some(outgoing) = self.outgoing.get_mut(&to)
            && outgoing.wanted_ns.take().is_some()
        {
            self.useless.push(to);
        }
    }

    /// How far writes are ahead of the snapshot from memory that goes to this node.
    pub(crate) fn backlog(&self, to: StoreId) -> Backlog {
        let values = self.outgoing.get(&to).and_then(|it| it.values.as_ref());
        values
            .and_then(Weak::upgrade)
            .map_or(Backlog::Small, |it| it.backlog())
    }

    /// Has the driver stop the snapshots that are of no use.
    pub(crate) fn stop_useless(&mut self, out: &mut dyn Outbox) {
        while let Some(to) = self.useless.pop() {
            out.stop_snapshot(to);
        }
    }

    /// The report on the incoming snapshot that a message of this kind carries.
    pub(crate) fn reported(&self, kind: MessageType) -> Option<SnapshotArrival> {
        let pending = self.pending.as_ref().map(|pending| pending.arrival);
        self.arriving.or(pending).filter(|_| is_answer(kind))
    }
}

fn is_answer(kind: MessageType) -> bool {
    matches!(
        kind,
        MessageType::MsgHeartbeatResponse | MessageType::MsgAppendResponse
    )
}

impl Peer {
    /// Sets the snapshot that this node is receiving. The driver calls it before each tick.
    pub fn note_arriving(&mut self, arriving: Option<SnapshotArrival>) {
        self.transfers.arriving = arriving;
    }

    /// Sends the snapshot at `index` with its `MsgSnapshot`.
    pub(crate) fn send_snapshot(
        &mut self,
        to: StoreId,
        index: LogIndex,
        envelope: RaftMessage,
        out: &mut dyn Outbox,
    ) {
        if self.transfers.outgoing.contains_key(&to) {
            // The member no longer waits for the running transfer. Raft asks again when its end is reported.
            return self.transfers.stop(to);
        }
        let is_witness = self.is_witness(peer_of(to));
        let from_memory = is_witness.then(|| self.raft.storage_mut().take_from_memory(Some(index)));
        let from_disk = || self.raft.store().snapshot_source(index);
        let Some(source) = from_memory.flatten().or_else(from_disk) else {
            // Replaced since Raft read its metadata: Raft asks again after the failure.
            return self
                .raft
                .report_snapshot(peer_of(to), SnapshotStatus::Failure);
        };
        let snapshot = SnapshotArrival {
            sender: self.config.store.get(),
            index: index.get(),
            term: source.term().get(),
            ..SnapshotArrival::default()
        };
        let matched = self.progress_of(peer_of(to)).map_or(0, |it| it.matched);
        let lagging = Lagging::of_snapshot(snapshot, matched, self.last_tick_ns);
        self.catch_ups.insert(to, lagging);
        let outgoing = OutgoingSnapshot {
            index,
            wanted_ns: Some(self.last_tick_ns),
            values: source.values().map(Arc::downgrade),
        };
        self.transfers.outgoing.insert(to, outgoing);
        out.send_snapshot(envelope, source);
    }

    /// Reports the end of a transfer to `store`. `ok` is true if the whole snapshot arrived.
    pub fn report_snapshot(&mut self, store: StoreId, ok: bool) {
        let sent = self.transfers.outgoing.remove(&store);
        self.note_snapshot_sent(store);
        // The next snapshot should be of the newest checkpoint, and the view keeps old files on disk.
        self.raft.storage_mut().release_snapshot();
        let own = self.config.store.get();
        if let (Some(sent), Some(lagging)) = (sent, self.catch_ups.get_mut(&store))
            && lagging.awaits(own, sent.index.get())
        {
            match &mut lagging.snapshot {
                Some(snapshot) if ok => (snapshot.percent, snapshot.seconds_left) = (100, 0),
                _ => drop(self.catch_ups.remove(&store)),
            }
        }
        let status = match ok {
            true => SnapshotStatus::Finish,
            false => SnapshotStatus::Failure,
        };
        self.raft.report_snapshot(peer_of(store), status);
    }

    /// Stops waiting for a snapshot to `store`, from any sender.
    pub(crate) fn abandon_snapshot(&mut self, store: StoreId) {
        self.transfers.stop(store);
        let progress = self.progress_of(peer_of(store));
        if progress.is_some_and(|it| it.state == ProgressState::Snapshot) {
            self.raft
                .report_snapshot(peer_of(store), SnapshotStatus::Failure);
        }
    }

    /// Records a member's report on its snapshot. Call it before Raft sees the response, or Raft would send a snapshot of its own.
    pub(crate) fn on_snapshot_arrival(
        &mut self,
        answer: &Message,
        reported: Option<SnapshotArrival>,
        now: Now,
    ) {
        if !is_answer(answer.get_msg_type()) || !self.is_leader() || answer.term != self.raft.term {
            return;
        }
        let (store, now_ns) = (store_of(answer.from), now.monotonic_ns);
        // An answer can be older than the end of this node's own transfer.
        let has_ended = |it: &SnapshotArrival| {
            it.sender == self.config.store.get() && !self.transfers.outgoing.contains_key(&store)
        };
        let reported = reported.filter(|it| it.percent >= 100 || !has_ended(it));
        if let Some(reported) = reported {
            self.adopt(store, reported, now_ns);
        }
        let Some(lagging) = self.catch_ups.get_mut(&store) else {
            return;
        };
        lagging.is_lost = false;
        if let Some(reported) =
            reported.filter(|reported| lagging.awaits(reported.sender, reported.index))
        {
            lagging.note_arrival(reported, now_ns);
        } else if lagging.snapshot.is_some()
            && !self.transfers.outgoing.contains_key(&store)
            && now_ns >= *lagging.unreported_ns.get_or_insert(now_ns) + UNREPORTED_NS
        {
            self.abandon_snapshot(store);
        }
    }

    /// Waits for a snapshot that is already under way, if the member needs one and this log can continue from it.
    fn adopt(&mut self, store: StoreId, reported: SnapshotArrival, now_ns: u64) {
        let progress = self.progress_of(peer_of(store));
        let probed = progress.filter(|it| it.state == ProgressState::Probe);
        let Some(matched) = probed.map(|progress| progress.matched) else {
            return;
        };
        let log = &self.raft.raft_log;
        let is_stopped = |own: &OutgoingSnapshot| own.wanted_ns.is_none();
        if self.log_reaches(matched)
            || !self.log_reaches(reported.index)
            || !log.match_term(reported.index, reported.term)
            || self.transfers.outgoing.get(&store).is_some_and(is_stopped)
        {
            return;
        }
        self.raft.await_snapshot(peer_of(store), reported.index);
        let listed = self.catch_ups.get(&store);
        if !listed.is_some_and(|lagging| lagging.awaits(reported.sender, reported.index)) {
            self.catch_ups
                .insert(store, Lagging::of_snapshot(reported, matched, now_ns));
        }
    }

    /// Takes the file of a `MsgSnapshot`. Returns the message if Raft is to see it now.
    pub(crate) fn accept_snapshot(
        &mut self,
        message: Message,
        file: ReceivedSnapshot,
    ) -> Option<Message> {
        // Files of the same index have the same name.
        let accepted = self.raft.snap().map(|it| LogIndex(it.get_metadata().index));
        if let Some(pending) = self.transfers.pending.take()
            && ![Some(file.index()), accepted].contains(&Some(pending.file.index()))
        {
            self.raft.storage_mut().discard(pending.file);
        }
        self.transfers.arriving = None;
        // The file of a snapshot that Raft has accepted must stay until the next Ready installs it.
        if message.term >= self.raft.term && !self.installs() {
            self.raft.storage_mut().receive(file);
            return Some(message);
        }
        let arrival = SnapshotArrival {
            sender: message.from,
            index: file.index().get(),
            term: file.term().get(),
            percent: 100,
            ..SnapshotArrival::default()
        };
        self.transfers.pending = Some(PendingSnapshot {
            message,
            file,
            arrival,
        });
        None
    }

    /// Called after the leader's heartbeat: steps the pending snapshot, if the leader has listed it.
    pub(crate) fn step_pending_snapshot(&mut self, now: Now) {
        let listed = self
            .catch_ups
            .get(&self.config.store)
            .and_then(|own| own.snapshot);
        let Some(listed) = listed.filter(|_| !self.installs()) else {
            return;
        };
        let is_listed = |pending: &mut PendingSnapshot| {
            (pending.arrival.index, pending.arrival.term) == (listed.index, listed.term)
        };
        let Some(PendingSnapshot {
            mut message, file, ..
        }) = self.transfers.pending.take_if(is_listed)
        else {
            return;
        };
        (message.from, message.term) = (self.raft.leader_id, self.raft.term);
        self.raft.storage_mut().receive(file);
        if let Err(error) = self.step_snapshot(message) {
            tracing::debug!("a snapshot of an earlier term is refused: {error}");
        }
        self.observe(now);
    }

    /// Whether Raft has accepted a snapshot that is not installed yet, or could not accept one now.
    fn installs(&self) -> bool {
        self.raft.snap().is_some() || self.is_stalled()
    }

    /// Called once a tick: stops the snapshots that nobody waits for, and removes a file that is of no use.
    pub(crate) fn tick_transfers(&mut self, now: Now) {
        let (own, has_leader) = (self.config.store.get(), self.leader_store().is_some());
        let Transfers {
            outgoing, useless, ..
        } = &mut self.transfers;
        for (
            to,
            OutgoingSnapshot {
                index, wanted_ns, ..
            },
        ) in outgoing
        {
            let is_listed = self
                .catch_ups
                .get(to)
                .is_some_and(|it| it.awaits(own, index.get()));
            match wanted_ns {
                Some(at_ns) if is_listed || !has_leader => *at_ns = now.monotonic_ns,
                Some(at_ns) if now.monotonic_ns >= *at_ns + UNLISTED_NS => {
                    *wanted_ns = None;
                    useless.push(*to);
                }
                _ => {}
            }
        }
        let (applied, arriving) = (self.applied, self.transfers.arriving);
        let is_useless = |pending: &mut PendingSnapshot| {
            pending.file.index() <= applied
                || arriving.is_some_and(|it| it.index != pending.arrival.index)
        };
        if !self.installs()
            && let Some(pending) = self.transfers.pending.take_if(is_useless)
        {
            self.raft.storage_mut().discard(pending.file);
        }
    }
}
