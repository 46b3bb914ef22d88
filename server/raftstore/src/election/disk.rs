//! The health of the voters' disks. A leader whose disk is slow, hung or nearly full transfers leadership to a voter with a healthy disk.
//!
//! | the disk | the Peer |
//! |---|---|
//! | is [`TIMES`] times slower than another voter's | transfers leadership: at once from [`VERY_SLOW_US`] on, and after [`SLOW_RUN_US`] from [`SLOW_US`] on |
//! | has not finished a read or write for [`HUNG_TIMEOUTS`] election timeouts | counts that time as its latency, so the same rule applies |
//! | has not finished it for [`STALLED_TIMEOUTS`] election timeouts, or has no room for the log | is *stalled* |
//!
//! The first two rules compare disks, so equally slow disks cause no elections. The first does not apply with `memory-only`, where no write
//! waits for a sync, but an election does.
//!
//! A stalled Peer sends nothing, and accepts only heartbeats, from which it learns who leads. To the others it looks like a node that is down.
//! Its own clients' requests go to the leader.
//!
//! Space runs out in two steps. From [`DiskRoom::Low`] on, the leader refuses writes that need more space. It proposes only deletions, so
//! that users can make room. It does the same when a majority of the voters is that low, because a commit needs them. Space for deletions
//! is reserved: [`storage::engine::reserve`]. At [`DiskRoom::None`] even that space is taken, and the leader proposes nothing. The engines
//! then refuse to write, and the [log writer](crate::log_writer) retries.

use std::collections::BTreeMap;

use storage::ids::PeerId;

use crate::peer::Peer;
use crate::time::clock::Now;

/// A disk with this latency or more counts as slow, if another voter's disk is fast.
const SLOW_US: u64 = 20_000;

/// A leader transfer interrupts writes, so it waits until consecutive slow writes have taken this long.
const SLOW_RUN_US: u64 = 2_000_000;

/// From this smoothed latency on, the transfer does not wait.
const VERY_SLOW_US: u64 = 100_000;

/// The election timeouts after which a read or write counts as hung.
const HUNG_TIMEOUTS: u64 = 2;

/// The election timeouts after which it stalls the Peer.
const STALLED_TIMEOUTS: u64 = 6;

/// The other disk must be faster by this factor.
const TIMES: u64 = 4;

/// A request of this size or more is compared with the free space. Smaller ones are accepted while there is any space.
pub(crate) const LARGE_BYTES: usize = 1 << 20;

/// The newest sample has a weight of `1 / PARTS` in the smoothed latency.
const PARTS: u64 = 8;

/// The fewest ticks between two leader transfers because of the disk.
const AGAIN_TICKS: u32 = 1_000;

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
    /// The latest write's duration, if it was very slow. The smoothed latency alone would make a disk look fast right after such a write.
    outlier_us: u64,
    /// The total time of the latest writes, as far as each was slow.
    slow_run_us: u64,
    /// For how long the oldest read or write has been waiting for the disk.
    wait_us: u64,
    is_stalled: bool,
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
        self.outlier_us = Some(ns / 1_000)
            .filter(|us| *us >= VERY_SLOW_US)
            .unwrap_or(0);
        self.slow_run_us = match ns / 1_000 {
            us @ SLOW_US.. => self.slow_run_us + us,
            _ => 0,
        };
    }

    /// The latency that this node reports to its leader.
    pub(crate) fn latency_us(&self) -> u64 {
        self.own_us.max(self.outlier_us).max(self.wait_us)
    }

    /// Whether the disk is slow enough for a leader transfer, if another one is fast. A read or write counts as hung after `hung_us`.
    fn is_slow(&self, hung_us: u64) -> bool {
        self.own_us >= VERY_SLOW_US || self.slow_run_us >= SLOW_RUN_US || self.wait_us >= hung_us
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
    fn better(&self, voters: impl Iterator<Item = u64>, hung_us: u64) -> Option<PeerId> {
        let of = |voter: u64| Some((*self.reported.get(&PeerId(voter))?, PeerId(voter)));
        let with_room = voters.filter_map(of).filter(|(reported, _)| !reported.low);
        let fastest = with_room
            .map(|(reported, voter)| (reported.us, voter))
            .min();
        let is_slow =
            |us: u64| self.is_slow(hung_us) && us <= self.own_us.max(self.wait_us) / TIMES;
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

    /// Records for how long the oldest read or write has been waiting for the disk. Call it before each tick.
    pub fn note_disk_wait(&mut self, wait_ms: u64) {
        self.disks.wait_us = wait_ms * 1_000;
        // A disk that is always this slow still makes progress.
        let usual_us = self.disks.own_us.max(self.disks.outlier_us);
        let limit_us = STALLED_TIMEOUTS * self.config.min_timeout_ns() / 1_000 + 2 * usual_us;
        // No other node could take over from the only voter, so it just waits.
        let is_stalled = self.disks.wait_us >= limit_us && !self.is_alone();
        match (
            std::mem::replace(&mut self.disks.is_stalled, is_stalled),
            is_stalled,
        ) {
            (false, true) => tracing::error!(
                "the disk has not completed a request for {wait_ms} ms: this node takes no part in replication until it does, and \
                 forwards its clients' commands to the leader. Check this node's disk"
            ),
            (true, false) => tracing::warn!("the disk responds again"),
            _ => {}
        }
    }

    /// For how long the disk has been hanging, in milliseconds; 0 if it is not.
    pub(crate) fn disk_hang_ms(&self) -> u64 {
        match self.disks.wait_us >= self.hung_us() {
            true => self.disks.wait_us / 1_000,
            false => 0,
        }
    }

    /// Whether a read or a write had lasted for a whole tick at the last tick.
    pub(crate) fn is_waiting_for_disk(&self) -> bool {
        self.disks.wait_us > 0
    }

    fn hung_us(&self) -> u64 {
        HUNG_TIMEOUTS * self.config.min_timeout_ns() / 1_000
    }

    /// Whether this Peer takes no part in replication, because its disk hangs or is full, or because it installs a snapshot.
    pub fn is_stalled(&self) -> bool {
        self.disks.is_stalled || self.waits_for_room() || self.installation.is_some()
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
        let (hung_us, omits_data) = (self.hung_us(), self.storage().omits_data());
        let disks = &mut self.disks;
        let is_slow = match omits_data {
            true => disks.wait_us >= hung_us,
            false => disks.is_slow(hung_us),
        };
        disks.wait_ticks = disks.wait_ticks.saturating_sub(1);
        if (!is_slow && disks.own_room == DiskRoom::Enough)
            || disks.wait_ticks > 0
            || !self.is_leader()
            || self.is_changing()
            || self.stopped
        {
            return;
        }
        let ready = self.other_voters().filter(|&id| self.has_caught_up(id));
        let Some(better) = self.disks.better(ready, hung_us) else {
            return;
        };
        if self.disks.own_room < DiskRoom::Enough {
            tracing::warn!(
                "the disk is nearly full: transferring leadership to node {better}, which has free space"
            );
        } else {
            tracing::warn!(
                "the disk takes {} ms for a request: transferring leadership to node {better}, whose disk takes {} ms. \
                 Check this node's disk",
                self.disks.latency_us() / 1_000,
                self.disks.reported.get(&better).map_or(0, |it| it.us) / 1_000
            );
        }
        (self.disks.wait_ticks, self.disks.slow_run_us) = (AGAIN_TICKS, 0);
        self.transfer_leader(better, now);
    }
}

#[cfg(test)]
mod tests {
    use super::{DiskRoom, Disks, LARGE_BYTES};
    use storage::ids::PeerId;

    const HUNG_US: u64 = 1_000_000;

    #[test]
    fn leadership_moves_from_a_slow_disk_to_a_fast_one_only() {
        let mut disks = Disks::default();
        disks.record(PeerId(2), 1_000, false);
        disks.record(PeerId(3), 200_000, false);
        let voters = || [2, 3].into_iter();
        disks.note_ns(150_000_000);
        assert_eq!(disks.better(voters(), HUNG_US), None, "once is not always");
        for _ in 0..20 {
            disks.note_ns(150_000_000);
        }
        assert!((100_000..150_000).contains(&disks.own_us));
        assert_eq!(disks.better(voters(), HUNG_US), Some(PeerId(2)));
        assert_eq!(disks.better([3].into_iter(), HUNG_US), None);
        disks.record(PeerId(2), 60_000, false);
        assert_eq!(disks.better(voters(), HUNG_US), None, "it is slow as well");
        for _ in 0..40 {
            disks.note_ns(1_000_000);
        }
        assert!(disks.own_us < 5_000);
        assert!(disks.is_worse(PeerId(2)));
        disks.record(PeerId(2), 10_000, false);
        assert!(disks.is_worse(PeerId(3)) && !disks.is_worse(PeerId(2)));
    }

    #[test]
    fn a_moderately_slow_disk_loses_the_leadership_only_if_it_stays_slow() {
        let mut disks = Disks::default();
        disks.record(PeerId(2), 1_000, false);
        let mut better_after = |writes: usize, ms: u64| {
            (0..writes).for_each(|_| disks.note_ns(ms * 1_000_000));
            disks.better([2].into_iter(), HUNG_US)
        };
        assert_eq!(better_after(60, 30), None);
        assert_eq!(better_after(1, 1), None);
        assert_eq!(better_after(60, 30), None);
        assert_eq!(better_after(10, 30), Some(PeerId(2)));
    }

    #[test]
    fn leadership_moves_from_a_full_disk_to_one_with_room_only() {
        let mut disks = Disks::default();
        disks.record(PeerId(2), 1_000, true);
        disks.record(PeerId(3), 2_000, false);
        assert_eq!(disks.better([2, 3].into_iter(), HUNG_US), None);
        assert!(disks.is_worse(PeerId(2)) && !disks.is_worse(PeerId(3)));
        disks.own_room = DiskRoom::Low;
        assert_eq!(disks.better([2, 3].into_iter(), HUNG_US), Some(PeerId(3)));
        assert_eq!(disks.better([2].into_iter(), HUNG_US), None);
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
