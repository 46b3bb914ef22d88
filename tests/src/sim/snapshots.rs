//! Carries snapshots between simulated nodes, in place of the transport.

use std::path::Path;

use keyspace::dataset::ReceivedValues;
use rand::RngExt as _;
use storage::ids::{FIRST_REGION, LogIndex, RegionId, StoreId};
use storage::proto::command::{RaftMessage, SnapshotArrival};
use storage::snapshot::{ReceivedSnapshot, SnapshotChunk, SnapshotReceiver, SnapshotSource};

use super::world::World;

/// A snapshot under way.
pub(super) struct Transfer {
    from: StoreId,
    to: StoreId,
    message: RaftMessage,
    source: SnapshotSource,
    /// The chunks that were read so far.
    chunks: Vec<SnapshotChunk>,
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

    /// How many of them were from memory.
    pub fn snapshots_from_memory(&self) -> u64 {
        self.snapshots_from_memory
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
        self.snapshots_from_memory += u64::from(source.values().is_some());
        let transfer = Transfer {
            from,
            to,
            message,
            source,
            chunks: Vec::new(),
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

    /// Reads one more chunk of each snapshot from this node's memory, so that entries are applied in all phases of its capture.
    pub(super) fn read_snapshots_of(&mut self, from: StoreId) {
        let mut abandoned = Vec::new();
        for (number, transfer) in &mut self.transfers {
            if transfer.from == from && transfer.source.values().is_some() {
                match transfer.source.next_chunk() {
                    Ok(chunk) => transfer.chunks.extend(chunk),
                    Err(storage::Error::Abandoned(_)) => abandoned.push(*number),
                    // The power has failed, which the next write notices too.
                    Err(_) => {}
                }
            }
        }
        abandoned.into_iter().for_each(|it| self.fail_snapshot(it));
    }

    /// Receives the snapshot, steps the message and reports to the sender.
    pub(super) fn deliver_snapshot(&mut self, number: u64) {
        let Some(mut transfer) = self.transfers.remove(&number) else {
            return;
        };
        let (from, to) = (transfer.from, transfer.to);
        if transfer.source.values().is_some() {
            // The transport would wait for it.
            self.finish_checkpoint(from);
        }
        let ok = !self.network.is_cut(from, to) && transfer.read_rest();
        if ok {
            let path = self.snapshots.path().join(to.to_string());
            let file = receive(&path, FIRST_REGION, &transfer.source, transfer.chunks);
            self.deliver(to, transfer.message, Some(file));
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

impl Transfer {
    /// Reads all further chunks. Returns false if a snapshot from memory was abandoned, or its sender has crashed before its checkpoint.
    fn read_rest(&mut self) -> bool {
        loop {
            match self.source.next_chunk() {
                Ok(None) => return true,
                Ok(Some(chunk)) if !chunk.bytes.is_empty() => self.chunks.push(chunk),
                Ok(Some(_)) | Err(storage::Error::Abandoned(_)) => return false,
                Err(error) => panic!("cannot read a snapshot: {error}"),
            }
        }
    }
}

/// Writes the chunks into a file in `dir`, as the transport does.
pub(super) fn receive(
    dir: &Path,
    region: RegionId,
    source: &SnapshotSource,
    chunks: Vec<SnapshotChunk>,
) -> ReceivedSnapshot {
    let mut receiver = SnapshotReceiver::create(dir, region, source.index(), source.term())
        .expect("a snapshot file")
        .with_sink(Box::<ReceivedValues>::default());
    for chunk in chunks {
        receiver.accept(&chunk).expect("a whole chunk");
    }
    receiver.finish().expect("a whole snapshot")
}
