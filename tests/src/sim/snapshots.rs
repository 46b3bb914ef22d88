//! Carries snapshots between simulated nodes, in place of the transport.

use std::path::Path;

use rand::Rng;
use storage::ids::{FIRST_REGION, LogIndex, RegionId, StoreId};
use storage::proto::command::{RaftMessage, SnapshotArrival};
use storage::snapshot::{ReceivedSnapshot, SnapshotReceiver, SnapshotSource};

use super::world::World;

/// A snapshot under way.
pub(super) struct Transfer {
    from: StoreId,
    to: StoreId,
    message: RaftMessage,
    source: SnapshotSource,
    start_ns: u64,
    takes_ns: u64,
}

impl World {
    /// From now on a snapshot transfer takes at most `ms`.
    pub fn slow_snapshots(&mut self, ms: u64) {
        self.snapshot_ns = ms * 1_000_000 / 30..ms * 1_000_000;
    }

    /// From now on a snapshot transfer takes exactly `ms`.
    pub fn time_snapshots(&mut self, ms: u64) {
        self.snapshot_ns = ms * 1_000_000..ms * 1_000_000 + 1;
    }

    /// The number of snapshots sent so far.
    pub fn snapshots_sent(&self) -> u64 {
        self.snapshots_sent
    }

    /// The rate, in bytes per second, to which this leader throttles writers.
    pub fn slowed_to(&self, leader: u64) -> Option<u64> {
        let running = self.nodes[&StoreId(leader)].running.as_ref()?;
        running.peer().status().slowed_to
    }

    /// The senders of the snapshots that are under way.
    pub fn snapshot_senders(&self) -> Vec<u64> {
        self.transfers.values().map(|it| it.from.get()).collect()
    }

    /// The log indexes of the snapshots that are under way, the oldest first.
    pub fn snapshot_indexes(&self) -> Vec<LogIndex> {
        let transfers = self.transfers.values();
        transfers.map(|it| it.source.index()).collect()
    }

    /// Tells a sender that its snapshot has failed, although the snapshot stays under way.
    pub fn misreport_snapshot(&mut self, from: u64, to: u64) {
        self.report_snapshot(StoreId(from), StoreId(to), false);
    }

    /// Delivers all snapshots that are under way, the newest first. No receiver handles a Ready in between.
    pub fn deliver_snapshots_at_once(&mut self) {
        while let Some((&number, _)) = self.transfers.last_key_value() {
            self.deliver_snapshot(number);
        }
    }

    /// Starts a transfer. Returns the receiver and the duration.
    pub(super) fn begin_snapshot(
        &mut self,
        from: StoreId,
        message: RaftMessage,
        source: SnapshotSource,
    ) -> (StoreId, u64) {
        let to = StoreId(message.to_peer.as_ref().expect("an addressee").store_id);
        let takes_ns = self.rng.random_range(self.snapshot_ns.clone());
        self.snapshots_sent += 1;
        let transfer = Transfer {
            from,
            to,
            message,
            source,
            start_ns: self.time_ns,
            takes_ns,
        };
        self.transfers.insert(self.snapshots_sent, transfer);
        (to, takes_ns)
    }

    /// The newest snapshot on its way to this node from a running sender. One nanosecond stands for one byte.
    pub(super) fn arriving_at(&self, store: StoreId) -> Option<SnapshotArrival> {
        let arrives = |it: &&Transfer| {
            it.to == store && self.is_up(it.from.get()) && !self.network.is_cut(it.from, store)
        };
        let transfer = self.transfers.values().rfind(arrives)?;
        let passed_ns = (self.time_ns - transfer.start_ns).min(transfer.takes_ns);
        Some(SnapshotArrival {
            sender: transfer.from.get(),
            index: transfer.source.index().get(),
            term: transfer.source.term().get(),
            percent: (passed_ns * 100 / transfer.takes_ns.max(1)) as u32,
            bytes: passed_ns,
            seconds_left: (transfer.takes_ns - passed_ns).div_ceil(1_000_000_000),
        })
    }

    /// Receives the snapshot, steps the message and reports to the sender.
    pub(super) fn deliver_snapshot(&mut self, number: u64) {
        let Some(Transfer {
            from,
            to,
            message,
            source,
            ..
        }) = self.transfers.remove(&number)
        else {
            return;
        };
        let ok = !self.network.is_cut(from, to);
        if ok {
            let path = self.snapshots.path().join(to.to_string());
            self.deliver(to, message, Some(receive(&path, FIRST_REGION, source)));
        }
        self.report_snapshot(from, to, ok);
    }

    pub(super) fn stop_snapshot(&mut self, from: StoreId, to: StoreId) {
        let mut transfers = self.transfers.iter();
        if let Some((&number, _)) = transfers.rfind(|(_, it)| (it.from, it.to) == (from, to)) {
            self.fail_snapshot(number);
        }
    }

    pub(super) fn fail_snapshot(&mut self, number: u64) {
        if let Some(transfer) = self.transfers.remove(&number) {
            self.report_snapshot(transfer.from, transfer.to, false);
        }
    }

    fn report_snapshot(&mut self, from: StoreId, to: StoreId, ok: bool) {
        self.with_router(from, |it| it.report_snapshot(to, ok));
        self.settle(from);
    }
}

/// Writes the chunks into a file in `dir`, as the transport does.
pub(super) fn receive(
    dir: &Path,
    region: RegionId,
    mut source: SnapshotSource,
) -> ReceivedSnapshot {
    let mut receiver = SnapshotReceiver::create(dir, region, source.index(), source.term())
        .expect("a snapshot file");
    while let Some(chunk) = source.next_chunk().expect("a chunk") {
        receiver.accept(&chunk).expect("a whole chunk");
    }
    receiver.finish().expect("a whole snapshot")
}
