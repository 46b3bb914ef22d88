//! The health of the voters' disks. A leader whose disk is slow or nearly full hands over to a voter with a healthy disk.
//!
//! A leader sends no heartbeats while it waits for its disk. So a stall longer than an election timeout ends its leadership anyway. This
//! module handles a disk that is constantly slow, or was until just now. It also handles `everysec`, where nothing waits for the disk.
//!
//! Space runs out in two steps. From [`DiskRoom::Low`] on, the leader refuses writes that need more space. It proposes only deletions, so
//! that users can make room. It does the same when a majority of the voters is that low, because a commit needs them. Space for deletions
//! is reserved: [`storage::engine::reserve`]. At [`DiskRoom::None`] even that space is taken, and the leader proposes nothing. The engines
//! then refuse to write, and the Peer waits: [`Unsaved`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use raft::Ready;
use storage::engine::Engine;
use storage::engine::reserve::Reserve;
use storage::ids::PeerId;

use crate::peer::Peer;
use crate::store::driver::Driver;
use crate::store::{fatal, spawn};
use crate::time::clock::Now;

/// A disk with this latency or more counts as slow, if another voter's disk is fast.
const SLOW_US: u64 = 100_000;

/// The other disk must be faster by this factor.
const TIMES: u64 = 4;

/// A request of this size or more is compared with the free space. Smaller ones are accepted while there is any space.
pub(crate) const LARGE_BYTES: usize = 1 << 20;

/// The newest sample has a weight of `1 / PARTS` in the smoothed latency.
const PARTS: u64 = 8;

/// The fewest ticks between two leader transfers because of the disk.
const AGAIN_TICKS: u32 = 1_000;

/// The interval between retries of a Ready while the disk is full.
const RETRY_NS: u64 = 100_000_000;

/// How much room a disk has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskRoom {
    /// No room for any write.
    None,
    /// Room for deletions only.
    Low,
    /// Room for all writes.
    #[default]
    Enough,
}

/// A Ready that the disk had no room for. Until it is saved, Raft gets no entries or votes, and nothing is sent. To the others, this Peer
/// looks like one whose disk stalls. It still learns who leads.
pub(crate) struct Unsaved {
    pub(crate) ready: Ready,
    retry_ns: u64,
}

impl Unsaved {
    pub(crate) fn is_due(&self, now: Now) -> bool {
        now.monotonic_ns >= self.retry_ns
    }

    pub(crate) fn new(ready: Ready, now: Now) -> Self {
        Self {
            ready,
            retry_ns: now.monotonic_ns + RETRY_NS,
        }
    }
}

/// A voter's last report on its disk.
#[derive(Clone, Copy, Debug, Default)]
struct DiskReport {
    us: u64,
    low: bool,
}

/// The state of this node's disk, and the other voters' reports on theirs.
#[derive(Debug, Default)]
pub(crate) struct Disks {
    /// The smoothed latency of this node's disk, in microseconds.
    pub(crate) own_us: u64,
    pub(crate) own_room: DiskRoom,
    /// Bytes that ordinary writes may take; `None` if unknown.
    pub(crate) headroom_bytes: Option<u64>,
    reported: BTreeMap<PeerId, DiskReport>,
    wait_ticks: u32,
}

impl Disks {
    /// Records that this node's disk took `ns` to make a write durable.
    pub(crate) fn note_ns(&mut self, ns: u64) {
        self.own_us = self.own_us - self.own_us / PARTS + ns / 1_000 / PARTS;
    }

    /// Whether a request of this size fits: it goes to the log, and later to a checkpoint.
    pub(crate) fn fits(&self, bytes: usize) -> bool {
        let needed = 2 * bytes as u64;
        bytes < LARGE_BYTES
            || self
                .headroom_bytes
                .is_none_or(|headroom| needed <= headroom)
    }

    pub(crate) fn record(&mut self, voter: PeerId, us: u64, low: bool) {
        self.reported.insert(voter, DiskReport { us, low });
    }

    fn is_low(&self, voter: u64) -> bool {
        self.reported.get(&PeerId(voter)).is_some_and(|it| it.low)
    }

    /// Whether the voter's disk is worse than this node's: much slower, or nearly full while this one has room.
    pub(crate) fn is_worse(&self, voter: PeerId) -> bool {
        let reported = self.reported.get(&voter).copied().unwrap_or_default();
        let is_slow = reported.us >= SLOW_US && reported.us / TIMES >= self.own_us;
        is_slow || (reported.low && self.own_room == DiskRoom::Enough)
    }

    /// Returns the voter with the fastest disk that has room, if leadership should move there. It should if this node's disk is much
    /// slower, or nearly full.
    fn better(&self, voters: impl Iterator<Item = u64>) -> Option<PeerId> {
        let of = |voter: u64| Some((*self.reported.get(&PeerId(voter))?, PeerId(voter)));
        let with_room = voters.filter_map(of).filter(|(reported, _)| !reported.low);
        let fastest = with_room
            .map(|(reported, voter)| (reported.us, voter))
            .min();
        let is_slow = |us: u64| self.own_us >= SLOW_US && us <= self.own_us / TIMES;
        fastest
            .filter(|(us, _)| self.own_room < DiskRoom::Enough || is_slow(*us))
            .map(|(_, voter)| voter)
    }
}

impl Peer {
    /// Records the duration of a sync outside a Ready. The sync may still be running.
    pub fn note_disk_ns(&mut self, ns: u64) {
        self.disks.note_ns(ns);
    }

    /// Sets how much room the disk has.
    pub fn set_disk_room(&mut self, room: DiskRoom) {
        self.disks.own_room = room;
    }

    /// Whether this Peer waits for room on the disk, to persist what Raft has decided.
    pub fn waits_for_room(&self) -> bool {
        self.unsaved.is_some()
    }

    /// Which writes may be proposed. Both this node's disk and the disks of a majority must have room for them.
    pub fn room(&self) -> DiskRoom {
        if self.waits_for_room() {
            return DiskRoom::None;
        }
        let own = self.disks.own_room;
        if !self.disks.reported.values().any(|reported| reported.low) {
            return own;
        }
        let low_voters = self.other_voters().filter(|&id| self.disks.is_low(id));
        let low = low_voters.count() + usize::from(own < DiskRoom::Enough);
        let is_low = low > (self.voters().len().max(1) - 1) / 2;
        match is_low {
            true => own.min(DiskRoom::Low),
            false => own,
        }
    }

    /// Called once a tick: a leader with a slow or full disk hands over.
    pub(crate) fn tick_disk(&mut self, now: Now) {
        let disks = &mut self.disks;
        disks.wait_ticks = disks.wait_ticks.saturating_sub(1);
        if (disks.own_us < SLOW_US && disks.own_room == DiskRoom::Enough)
            || disks.wait_ticks > 0
            || !self.is_leader()
            || self.is_changing()
            || self.stopped
        {
            return;
        }
        let ready = self.other_voters().filter(|&id| self.has_caught_up(id));
        let Some(better) = self.disks.better(ready) else {
            return;
        };
        if self.disks.own_room < DiskRoom::Enough {
            tracing::warn!(
                "the disk is nearly full: transferring leadership to node {better}, which has free space"
            );
        } else {
            tracing::warn!(
                "the disk takes {} ms to make a write durable: transferring leadership to node {better}, whose disk takes {} ms. \
                 Check this node's disk",
                self.disks.own_us / 1_000,
                self.disks.reported.get(&better).map_or(0, |it| it.us) / 1_000
            );
        }
        self.disks.wait_ticks = AGAIN_TICKS;
        self.transfer_leader(better, now);
    }
}

/// What a driver last learned about the disk.
#[derive(Default)]
pub(crate) struct Volume {
    /// How often the free space had been measured.
    checks: u64,
    /// The kv engine is too far behind with compactions, so only deletions are accepted.
    is_behind: bool,
}

/// Watches the disk for all Regions.
pub(crate) struct DiskWatch {
    reserve: Arc<Reserve>,
    /// The reserve is being made larger.
    restoring: Arc<AtomicBool>,
}

impl DiskWatch {
    pub(crate) fn new(reserve: Arc<Reserve>) -> Self {
        Self {
            reserve,
            restoring: Arc::default(),
        }
    }

    /// Called once a second: checks the free space and the health of the engines.
    pub(crate) fn check(&self, raft: &dyn Engine, drivers: &mut [Driver]) {
        if let Err(error) = self.reserve.check() {
            tracing::warn!("cannot measure the free disk space: {error}");
        }
        if let Err(error) = raft.check() {
            fatal("the storage engine of the Raft log has failed", &error);
        }
        drivers.iter_mut().for_each(Driver::check_engine);
        if drivers
            .iter()
            .any(|driver| driver.peer.disks.own_room < DiskRoom::Enough && !driver.volume.is_behind)
        {
            tracing::warn!("the disk is nearly full: writes are refused until there is room");
        }
        if self.reserve.can_grow() && !self.restoring.swap(true, Ordering::Relaxed) {
            self.restore(Arc::clone(&self.reserve));
        }
    }

    /// Grows the reserve on another thread, because some file systems can reserve space only by writing it.
    fn restore(&self, reserve: Arc<Reserve>) {
        let restoring = Arc::clone(&self.restoring);
        let started = spawn("reserve", move || {
            if let Err(error) = reserve.restore() {
                tracing::warn!("cannot reserve disk space for deletions: {error}");
            }
            restoring.store(false, Ordering::Relaxed);
        });
        if let Err(error) = started {
            self.restoring.store(false, Ordering::Relaxed);
            tracing::error!("cannot start the thread that reserves space: {error}");
        }
    }
}

impl Driver {
    fn check_engine(&mut self) {
        let _named = self.named();
        let was_behind = self.volume.is_behind;
        self.volume.is_behind = match self.peer.storage().engines().kv.check() {
            Ok(()) => false,
            Err(storage::Error::Full) => true,
            Err(error) => fatal("the storage engine of the data has failed", &error),
        };
        if self.volume.is_behind && !was_behind {
            tracing::error!(
                "compactions keep failing, and their backlog is too large: writes are refused until they succeed. Check the disk \
                 and its free space"
            );
        }
        self.judge_room();
    }

    /// Called before each proposal, to pick up the free space that writers measure after each megabyte. A fast load writes hundreds of
    /// megabytes in a second.
    pub(crate) fn follow_disk(&mut self) {
        let checks = self.options.reserve.checks();
        if checks != self.volume.checks {
            self.volume.checks = checks;
            self.judge_room();
        }
    }

    fn judge_room(&mut self) {
        let reserve = &self.options.reserve;
        let headroom = reserve.headroom_bytes();
        let room = if reserve.is_exhausted() {
            DiskRoom::None
        } else if headroom == 0 || self.volume.is_behind {
            DiskRoom::Low
        } else {
            DiskRoom::Enough
        };
        self.peer.set_disk_room(room);
        self.peer.disks.headroom_bytes = Some(headroom);
        self.publish_room();
    }

    /// Publishes to the gates whether this node leads and lacks disk space.
    pub(crate) fn publish_room(&self) {
        let low = self.peer.is_leader() && self.peer.room() < DiskRoom::Enough;
        self.router.disk_low.store(low, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::{DiskRoom, Disks, LARGE_BYTES};
    use storage::ids::PeerId;

    #[test]
    fn leadership_moves_from_a_slow_disk_to_a_fast_one_only() {
        let mut disks = Disks::default();
        disks.record(PeerId(2), 1_000, false);
        disks.record(PeerId(3), 200_000, false);
        let voters = || [2, 3].into_iter();
        disks.note_ns(150_000_000);
        assert_eq!(disks.better(voters()), None, "once is not always");
        for _ in 0..20 {
            disks.note_ns(150_000_000);
        }
        assert!((100_000..150_000).contains(&disks.own_us));
        assert_eq!(disks.better(voters()), Some(PeerId(2)));
        assert_eq!(disks.better([3].into_iter()), None);
        disks.record(PeerId(2), 60_000, false);
        assert_eq!(disks.better(voters()), None, "it is slow as well");
        for _ in 0..40 {
            disks.note_ns(1_000_000);
        }
        assert!(disks.own_us < 5_000);
        assert!(disks.is_worse(PeerId(3)) && !disks.is_worse(PeerId(2)));
    }

    #[test]
    fn leadership_moves_from_a_full_disk_to_one_with_room_only() {
        let mut disks = Disks::default();
        disks.record(PeerId(2), 1_000, true);
        disks.record(PeerId(3), 2_000, false);
        assert_eq!(disks.better([2, 3].into_iter()), None);
        assert!(disks.is_worse(PeerId(2)) && !disks.is_worse(PeerId(3)));
        disks.own_room = DiskRoom::Low;
        assert_eq!(disks.better([2, 3].into_iter()), Some(PeerId(3)));
        assert_eq!(disks.better([2].into_iter()), None);
        assert!(!disks.is_worse(PeerId(2)), "it has as little as this one");
    }

    #[test]
    fn a_large_request_must_fit_twice() {
        let mut disks = Disks::default();
        assert!(disks.fits(usize::MAX / 4), "nobody tells");
        disks.headroom_bytes = Some(10 * LARGE_BYTES as u64);
        assert!(disks.fits(5 * LARGE_BYTES));
        assert!(!disks.fits(6 * LARGE_BYTES));
        disks.headroom_bytes = Some(0);
        assert!(disks.fits(100), "the gates have let it in");
    }
}
