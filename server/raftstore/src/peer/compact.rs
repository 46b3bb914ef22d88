//! Truncates the log up to a durable checkpoint.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use storage::ids::LogIndex;

use crate::election::disk::DiskRoom;
use crate::peer::{Peer, store_of};

/// The log may grow to this multiple of `log_retention_bytes` for a member that catches up, or that lags but responds. Otherwise a snapshot
/// that takes longer than the retention covers would always be followed by another one.
const CATCH_UP_FACTOR: u64 = 8;

/// Keeps entries in the log until backups have them. At first it keeps all entries. Clones share the value.
#[derive(Clone, Debug, Default)]
pub struct LogPin(Arc<AtomicU64>);

impl LogPin {
    /// Releases the entries before `index`.
    pub fn keep_from(&self, index: LogIndex) {
        self.0.store(index.get(), Ordering::Relaxed);
    }
}

impl Peer {
    /// Compacts the log after a checkpoint up to `index` has become durable. Entries that followers still need are kept, up to
    /// `log_retention_bytes`, or up to `log_limit` for followers that are catching up. A follower that is further behind gets a snapshot.
    pub fn on_checkpoint(&mut self, index: LogIndex) -> storage::Result<()> {
        if index < self.storage().checkpoint_index() {
            // A snapshot was installed while this report waited in the inbox.
            return Ok(());
        }
        self.raw.mut_store().checkpointed(index);
        // Stubs without their data serve nobody.
        let unavailable = LogIndex(self.storage().first_available().get() - 1);
        let to = index.min(self.needed().min(self.backed_up()).max(unavailable));
        if to >= self.raw.store().first_index() {
            match self.raw.mut_store().compact(to) {
                // The next checkpoint tries again.
                Err(storage::Error::Full) => {}
                compacted => compacted?,
            }
        } else {
            self.raw.store().spill();
        }
        Ok(())
    }

    /// On a leader, the last index that all members have in their logs.
    pub(crate) fn least_matched(&self) -> LogIndex {
        let matched = self.raw.raft.prs().iter().map(|(_, it)| it.matched);
        LogIndex(matched.min().unwrap_or(0))
    }

    /// This Region's part of `log_retention_bytes`.
    pub(crate) fn log_retention(&self) -> u64 {
        self.storage().part_of(self.config.log_retention_bytes)
    }

    /// The index up to which backups do not need the log. They get as much room as a follower that catches up.
    fn backed_up(&self) -> LogIndex {
        let limit = self.log_retention().saturating_mul(CATCH_UP_FACTOR);
        let has_room =
            self.raw.store().log_bytes() <= limit && self.disks.own_room == DiskRoom::Enough;
        let pin = self.log_pin.as_ref().filter(|_| has_room);
        LogIndex(pin.map_or(u64::MAX, |pin| {
            pin.0.load(Ordering::Relaxed).saturating_sub(1)
        }))
    }

    /// The most bytes of log that are kept for members that catch up. It is at most half of the disk space available to the log.
    pub(crate) fn log_limit(&self) -> u64 {
        let retention = self.log_retention();
        let most = retention.saturating_mul(CATCH_UP_FACTOR);
        match (self.disks.own_room, self.disks.headroom_bytes) {
            (DiskRoom::Enough, None) => most,
            (DiskRoom::Enough, Some(headroom)) => self
                .storage()
                .part_of(headroom)
                .midpoint(self.storage().log_bytes())
                .clamp(retention, most),
            (DiskRoom::Low | DiskRoom::None, _) => 0,
        }
    }

    /// The index up to which the log can be compacted without harm to the members that it is kept for.
    fn needed(&self) -> LogIndex {
        let (storage, tracker) = (self.raw.store(), self.raw.raft.prs());
        let everything = LogIndex(u64::MAX);
        if tracker.iter().len() <= 1 {
            return everything;
        }
        let is_short = storage.log_bytes() <= self.log_retention();
        if is_short && !self.is_leader() {
            // This Peer may become leader and have to serve lagging members. The entries that it keeps are written again, into tables.
            return self.all_matched;
        }
        let lagging = tracker.iter().filter(|&(&id, _)| {
            self.is_leader()
                && id != self.config.peer.get()
                && !self.catch_ups.contains_key(&store_of(id))
                && (is_short || self.answers(id))
        });
        let matched = lagging.map(|(_, progress)| LogIndex(progress.matched));
        let listed = self.catch_ups.values().map(|lagging| lagging.index);
        let limit = self.log_limit();
        let fits = |index: &LogIndex| is_short || storage.log_bytes_after(*index) <= limit;
        matched
            .chain(listed)
            .filter(fits)
            .min()
            .unwrap_or(everything)
    }
}
