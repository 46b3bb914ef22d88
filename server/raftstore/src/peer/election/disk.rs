//! The health of a node's disk. The [policy](super::leadership) moves leadership away from a disk that is slow or nearly full.
//!
//! | the disk | counts as |
//! |---|---|
//! | takes [`VERY_SLOW_US`] for a write, or has taken [`SLOW_US`] for each write during [`SLOW_RUN_US`] | slow |
//! | has not finished a read or write for [`HUNG_TIMEOUTS`] election timeouts | slow, with that time as its latency |
//! | has not finished it for [`STALLED_TIMEOUTS`] election timeouts, or has no room for the log | *stalled* |
//!
//! The first rule does not apply with `memory-only`, where no write waits for a sync, but an election does.
//!
//! A stalled Peer sends nothing, and accepts only heartbeats, from which it learns who leads. To the others it looks like a node that is down.
//! Its own clients' requests go to the leader.
//!
//! Space runs out in two steps. From [`DiskRoom::Low`] on, the leader refuses writes that need more space. It proposes only deletions, so
//! that users can make room. It does the same when a majority of the voters is that low, because a commit needs them. Space for deletions
//! is reserved: [`storage::engine::reserve`]. At [`DiskRoom::None`] even that space is taken, and the leader proposes nothing. The engines
//! then refuse to write, and the [log writer](crate::log_writer) retries.

use crate::peer::Peer;

/// A disk with this latency or more counts as slow, if another voter's disk is fast.
pub(super) const SLOW_US: u64 = 20_000;

/// A leader transfer interrupts writes, so it waits until consecutive slow writes have taken this long.
const SLOW_RUN_US: u64 = 2_000_000;

/// From this smoothed latency on, the transfer does not wait.
const VERY_SLOW_US: u64 = 100_000;

/// The election timeouts after which a read or write counts as hung.
const HUNG_TIMEOUTS: u64 = 2;

/// The election timeouts after which it stalls the Peer.
const STALLED_TIMEOUTS: u64 = 6;

/// A request of this size or more is compared with the free space. Smaller ones are accepted while there is any space.
pub(crate) const LARGE_BYTES: usize = 1 << 20;

/// The newest sample has a weight of `1 / PARTS` in the smoothed latency.
const PARTS: u64 = 8;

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

/// The state of this node's disk.
#[derive(Debug, Default)]
pub(crate) struct Disks {
    /// The smoothed latency of this node's disk, in microseconds.
    pub(crate) own_us: u64,
    /// The latest write's duration, if it was very slow. The smoothed latency alone would make a disk look fast right after such a write.
    outlier_us: u64,
    /// The durations of the last two writes.
    latest_us: [u64; 2],
    /// The total time of the latest writes, as far as each was slow.
    slow_run_us: u64,
    /// For how long the oldest read or write has been waiting for the disk.
    wait_us: u64,
    is_stalled: bool,
    pub(crate) own_room: DiskRoom,
    /// Bytes that ordinary writes may take; `None` if unknown.
    pub(crate) headroom_bytes: Option<u64>,
}

impl Disks {
    /// Records that this node's disk took `ns` to make a write durable.
    pub(crate) fn note_ns(&mut self, ns: u64) {
        self.own_us = self.own_us - self.own_us / PARTS + ns / 1_000 / PARTS;
        self.latest_us = [ns / 1_000, self.latest_us[0]];
        self.outlier_us = Some(ns / 1_000)
            .filter(|us| *us >= VERY_SLOW_US)
            .unwrap_or(0);
        self.slow_run_us = match ns / 1_000 {
            us @ SLOW_US.. => self.slow_run_us + us,
            _ => 0,
        };
    }

    /// The latency that the next write will probably have at least. A single slow write does not raise it.
    pub(crate) fn steady_us(&self) -> u64 {
        let [last_us, previous_us] = self.latest_us;
        last_us.min(previous_us)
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

    /// The latency by which a leader judges its own disk. A single slow write does not count.
    pub(super) fn recent_us(&self) -> u64 {
        self.own_us.max(self.wait_us)
    }

    /// Called when this leader gives up the leadership. Slow writes must add up again before the next transfer.
    pub(super) fn on_transfer(&mut self) {
        self.slow_run_us = 0;
    }
}

impl Peer {
    /// Records the duration of a sync outside a Ready. The sync may still be running.
    pub fn note_disk_ns(&mut self, ns: u64) {
        self.disks.note_ns(ns);
    }

    /// Sets how much room the disk has, and how many bytes ordinary writes may take.
    pub fn set_disk_room(&mut self, room: DiskRoom, headroom_bytes: u64) {
        (self.disks.own_room, self.disks.headroom_bytes) = (room, Some(headroom_bytes));
    }

    /// The room on this node's disk, whatever the other voters have.
    pub(crate) fn own_room(&self) -> DiskRoom {
        self.disks.own_room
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
        let is_low = |id: &u64| self.report_of(*id).is_some_and(|it| it.fitness.is_disk_low);
        let low_voters = self.other_voters().filter(is_low);
        let low = low_voters.count() + usize::from(own < DiskRoom::Enough);
        let is_low = low > (self.voters().len().max(1) - 1) / 2;
        match is_low {
            true => own.min(DiskRoom::Low),
            false => own,
        }
    }

    /// Whether this leader's disk is slow enough for a leader transfer, if another one is fast.
    pub(super) fn has_slow_disk(&self) -> bool {
        match self.storage().omits_data() {
            true => self.disks.wait_us >= self.hung_us(),
            false => self.disks.is_slow(self.hung_us()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Disks, LARGE_BYTES};

    const HUNG_US: u64 = 1_000_000;

    #[test]
    fn a_disk_is_slow_only_if_it_stays_slow() {
        let mut disks = Disks::default();
        let mut is_slow_after = |writes: usize, ms: u64| {
            (0..writes).for_each(|_| disks.note_ns(ms * 1_000_000));
            disks.is_slow(HUNG_US)
        };
        assert!(!is_slow_after(1, 150));
        assert!(is_slow_after(10, 150));
        assert!(!is_slow_after(40, 1));
        assert!(!is_slow_after(60, 30));
        assert!(!is_slow_after(1, 1));
        assert!(!is_slow_after(60, 30));
        assert!(is_slow_after(10, 30));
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
