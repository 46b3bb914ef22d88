//! Carries snapshots between simulated nodes, in place of the transport.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::{Rc, Weak};
use std::time::Duration;

use keyspace::dataset::ReceivedValues;
use storage::ids::{FIRST_REGION, LogIndex, RegionId, StoreId};
use storage::proto::command::{RaftMessage, SnapshotArrival};
use storage::snapshot::{SnapshotChunk, SnapshotReceiver, SnapshotSource};

use super::World;
use super::scene::{Scene, addressee};
use super::store::Store;

/// The time between two chunks of a snapshot from memory, so that entries are applied in all phases of its capture.
const CHUNK_INTERVAL_NS: u64 = 5_000_000;

/// The snapshots of a world.
pub(super) struct Transfers {
    /// Numbered in the order of their start.
    under_way: BTreeMap<u64, Transfer>,
    /// How long each one takes.
    takes_ns: Range<u64>,
    sent: u64,
    from_memory: u64,
}

impl Default for Transfers {
    fn default() -> Self {
        Self {
            under_way: BTreeMap::new(),
            takes_ns: 1_000_000..30_000_000,
            sent: 0,
            from_memory: 0,
        }
    }
}

struct Transfer {
    sender: Weak<Store>,
    route: (RegionId, StoreId, StoreId),
    message: RaftMessage,
    source: SnapshotSource,
    /// The chunks that were read so far.
    chunks: Vec<SnapshotChunk>,
    time_ns: Range<u64>,
}

impl Transfer {
    /// Reads the next chunk, or `all` that are ready. Returns whether the snapshot is whole, or `None` if more is to come.
    fn read(&mut self, all: bool) -> Option<bool> {
        loop {
            let is_orphan = self.sender.strong_count() == 0;
            match self.source.next_chunk() {
                Ok(None) => return all.then_some(true),
                Ok(Some(chunk)) => {
                    // With an empty chunk, it waits for a checkpoint of its sender.
                    let waits = chunk.bytes.is_empty();
                    self.chunks.push(chunk);
                    if waits {
                        return is_orphan.then_some(false);
                    }
                }
                Err(storage::Error::Abandoned(_)) => return Some(false),
                Err(_) if is_orphan => return Some(false),
                Err(error) => panic!("cannot read a snapshot: {error}"),
            }
            all.then_some(())?;
        }
    }
}

impl Scene {
    pub(super) fn begin_snapshot(
        self: &Rc<Self>,
        from: &Rc<Store>,
        message: RaftMessage,
        source: SnapshotSource,
    ) {
        let (mut transfers, now_ns) = (self.transfers.borrow_mut(), self.tasks.time_ns());
        transfers.sent += 1;
        transfers.from_memory += u64::from(source.values().is_some());
        let transfer = Transfer {
            sender: Rc::downgrade(from),
            route: (RegionId(message.region_id), from.id, addressee(&message)),
            message,
            source,
            chunks: Vec::new(),
            time_ns: now_ns..now_ns + self.any(transfers.takes_ns.clone()),
        };
        let (scene, number) = (Rc::clone(self), transfers.sent);
        transfers.under_way.insert(number, transfer);
        self.tasks.spawn(&self.outside, async move {
            while let Some(wait_ns) = scene.advance_snapshot(number, false) {
                scene.tasks.sleep(Duration::from_nanos(wait_ns)).await;
            }
        });
    }

    /// Reads what is due, and delivers a snapshot that is whole. Returns the time until the next call.
    fn advance_snapshot(&self, number: u64, is_hurried: bool) -> Option<u64> {
        let mut transfers = self.transfers.borrow_mut();
        let transfer = transfers.under_way.get_mut(&number)?;
        let left_ns = transfer.time_ns.end.saturating_sub(self.tasks.time_ns());
        let is_due = left_ns == 0 || is_hurried;
        if !is_due && transfer.source.values().is_none() {
            return Some(left_ns);
        }
        let Some(is_whole) = transfer.read(is_due) else {
            return Some(CHUNK_INTERVAL_NS);
        };
        self.end_snapshot(transfers.under_way.remove(&number)?, is_whole);
        None
    }

    /// Hands a whole snapshot to its receiver, if the network allows that. Then reports to the sender.
    fn end_snapshot(&self, transfer: Transfer, is_whole: bool) {
        let ((region, from, to), source) = (transfer.route, &transfer.source);
        let is_lost = || self.any(0..1_000) < self.network.borrow().faults.lost_permille.into();
        let arrives = is_whole && !self.network.borrow().is_cut(from, to) && !is_lost();
        let receiver = self.store(to).filter(|_| arrives);
        let received = receiver.and_then(|store| {
            self.summary.borrow_mut().snapshots += 1;
            let dir = self.snapshots.path().join(to.to_string());
            store.with_router(region, |router| {
                let file = SnapshotReceiver::create(&dir, region, source.index(), source.term());
                let mut file = (file.expect("a file")).with_sink(Box::<ReceivedValues>::default());
                (transfer.chunks.iter())
                    .for_each(|chunk| file.accept(chunk).expect("a whole chunk"));
                router.step_snapshot(transfer.message, file.finish().expect("a whole snapshot"));
            })
        });
        if let Some(sender) = transfer.sender.upgrade() {
            let is_confirmed = received.is_some() && !is_lost();
            sender.with_router(region, |it| it.report_snapshot(to, is_confirmed));
        }
    }

    pub(super) fn stop_snapshot(&self, region: RegionId, from: StoreId, to: StoreId) {
        let under_way = &mut self.transfers.borrow_mut().under_way;
        let newest = under_way
            .iter()
            .rfind(|(_, it)| it.route == (region, from, to));
        if let Some(transfer) = newest
            .map(|(number, _)| *number)
            .and_then(|it| under_way.remove(&it))
        {
            self.end_snapshot(transfer, false);
        }
    }

    /// For each Region, the newest snapshot on its way to this node from a running sender. One nanosecond stands for one byte.
    pub(super) fn arriving_at(&self, store: StoreId) -> BTreeMap<RegionId, SnapshotArrival> {
        let arrival = |transfer: &Transfer| {
            let ((region, from, to), Range { start, end }) =
                (transfer.route, transfer.time_ns.clone());
            let passed_ns = self.tasks.time_ns().min(end) - start;
            let arrival = SnapshotArrival {
                sender: from.get(),
                index: transfer.source.index().get(),
                term: transfer.source.term().get(),
                percent: (passed_ns * 100 / (end - start).max(1)) as u32,
                bytes: passed_ns,
                seconds_left: (end - start - passed_ns).div_ceil(1_000_000_000),
            };
            let arrives = to == store
                && self.store(from).is_some()
                && !self.network.borrow().is_cut(from, to);
            arrives.then_some((region, arrival))
        };
        let transfers = self.transfers.borrow();
        transfers.under_way.values().filter_map(arrival).collect()
    }
}

impl World {
    /// From now on a snapshot transfer takes at most `ms`.
    pub fn slow_snapshots(&self, ms: u64) {
        self.scene.transfers.borrow_mut().takes_ns = ms * 1_000_000 / 30..ms * 1_000_000;
    }

    /// From now on a snapshot transfer takes exactly `ms`.
    pub fn time_snapshots(&self, ms: u64) {
        self.scene.transfers.borrow_mut().takes_ns = ms * 1_000_000..ms * 1_000_000 + 1;
    }

    /// The number of snapshots sent so far.
    pub fn snapshots_sent(&self) -> u64 {
        self.scene.transfers.borrow().sent
    }

    /// How many of them were from memory.
    pub fn snapshots_from_memory(&self) -> u64 {
        self.scene.transfers.borrow().from_memory
    }

    /// The rate, in bytes per second, to which this leader throttles writers.
    pub fn slowed_to(&self, leader: u64) -> Option<u64> {
        self.try_root(leader, |it| it.peer().status().slowed_to)?
    }

    /// The senders of the snapshots that are under way.
    pub fn snapshot_senders(&self) -> Vec<u64> {
        let transfers = self.scene.transfers.borrow();
        transfers
            .under_way
            .values()
            .map(|it| it.route.1.get())
            .collect()
    }

    /// The log indexes of the snapshots that are under way, the oldest first.
    pub fn snapshot_indexes(&self) -> Vec<LogIndex> {
        let transfers = self.scene.transfers.borrow();
        transfers
            .under_way
            .values()
            .map(|it| it.source.index())
            .collect()
    }

    /// Tells a sender that its snapshot has failed, although the snapshot stays under way.
    pub fn misreport_snapshot(&self, from: u64, to: u64) {
        (self.store(from)).with_router(FIRST_REGION, |it| it.report_snapshot(StoreId(to), false));
        self.settle();
    }

    /// Delivers all snapshots that are under way, the newest first. No receiver handles a Ready in between.
    pub fn deliver_snapshots_at_once(&self) {
        for number in (1..=self.snapshots_sent()).rev() {
            self.scene.advance_snapshot(number, true);
        }
        self.settle();
    }
}
