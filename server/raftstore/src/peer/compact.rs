//! Truncates the log up to a durable checkpoint.

use storage::ids::LogIndex;

use crate::peer::election::disk::DiskRoom;
use crate::peer::{Peer, store_of};

/// The log may grow to this multiple of `log_retention_bytes` for a member that catches up, or that lags but responds. Otherwise a snapshot
/// that takes longer than the retention covers would always be followed by another one.
const CATCH_UP_FACTOR: u64 = 8;

/// While uploads succeed, the logs of a node may keep this much for backups, however small the retention is. Even a backup that keeps up
/// lags by an object of 4 MB per Region, and by the writes of a second or two. Beyond the limit, the backups get a gap.
const UPLOAD_BACKLOG_BYTES: u64 = 2 << 30;

impl Peer {
    /// Compacts the log after a checkpoint up to `index` has become durable. Entries that followers still need are kept, up to
    /// `log_retention_bytes`, or up to `log_limit` for followers that are catching up. A follower that is further behind gets a snapshot.
    pub fn on_checkpoint(&mut self, index: LogIndex) -> storage::Result<()> {
        self.raft.storage_mut().checkpointed(index);
        // Stubs without their data serve nobody.
        let unavailable = LogIndex(self.storage().first_available().get() - 1);
        let to = index.min(self.needed().min(self.backed_up()).max(unavailable));
        if to >= self.raft.store().first_index() {
            self.raft.storage_mut().compact(to)?;
        } else {
            self.raft.storage_mut().spill();
        }
        Ok(())
    }

    /// On a leader, the last index that all members have in their logs.
    pub(crate) fn least_matched(&self) -> LogIndex {
        let matched = self.raft.prs().iter().map(|(_, it)| it.matched);
        LogIndex(matched.min().unwrap_or(0))
    }

    /// This Region's part of `log_retention_bytes`.
    pub(crate) fn log_retention(&self) -> u64 {
        self.storage().part_of(self.config.log_retention_bytes)
    }

    /// The index up to which backups do not need the log, or may not keep it. Updates this Region's share of the node's backlog.
    fn backed_up(&self) -> LogIndex {
        let (storage, everything) = (self.storage(), LogIndex(u64::MAX));
        let Some(pin) = self.log_pin.as_ref().filter(|pin| pin.is_on()) else {
            storage.backup_backlog().set(0);
            return everything;
        };
        let saved = pin.saved();
        let (backlog, bytes) = (storage.backup_backlog(), storage.log_bytes_after(saved));
        backlog.set(bytes);
        let limit = self.backlog_limit(pin.uploads_fail());
        if self.disks.own_room == DiskRoom::Enough && bytes <= backlog.allowance(limit) {
            return saved;
        }
        backlog.set(0);
        everything
    }

    /// The most bytes that all logs of the node keep for backups. They always get as much as a follower that catches up. Beyond that, they
    /// get at most half of the disk space that is available to them.
    fn backlog_limit(&self, uploads_fail: bool) -> u64 {
        let retained = (self.config.log_retention_bytes).saturating_mul(CATCH_UP_FACTOR);
        if uploads_fail {
            return retained;
        }
        let kept = self.storage().backup_backlog().sum().bytes();
        let space = (self.disks.headroom_bytes).map_or(u64::MAX, |free| free.midpoint(kept));
        retained.max(UPLOAD_BACKLOG_BYTES.min(space))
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
        let (storage, tracker) = (self.raft.store(), self.raft.prs());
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
            .chain(self.memory_only.snapshot_index)
            .filter(fits)
            .min()
            .unwrap_or(everything)
    }
}
