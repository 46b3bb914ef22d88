//! Measures the free disk space and the health of the engines, and passes both to the Peers.

use std::sync::atomic::Ordering;

use crate::peer::election::disk::DiskRoom;
use crate::store::driver::Driver;
use crate::store::event_loop::EventLoop;

/// What a driver last learned about the disk.
#[derive(Default)]
pub(crate) struct Volume {
    /// How often the free space had been measured.
    checks: u64,
    /// The kv engine is too far behind with compactions, so only deletions are accepted.
    is_behind: bool,
    /// For how long a read of the kv engine has been running. It is counted in ticks, so that a pause of the process does not count.
    read_wait_ms: u64,
}

impl EventLoop {
    /// Called once a second: checks the free space and the health of the engines.
    pub(super) fn check_disk(&mut self) {
        self.host.measure_space();
        if let Err(error) = self.raft.check() {
            (self.host).fail("the storage engine of the Raft log has failed", &error);
        }
        self.running.iter_mut().for_each(Driver::check_engine);
        let lacks_room =
            |it: &Driver| it.peer.own_room() < DiskRoom::Enough && !it.volume.is_behind;
        if self.running.iter().any(lacks_room) {
            tracing::warn!("the disk is nearly full: writes are refused until there is room");
        }
    }
}

impl Driver {
    /// Called before each tick: tells the Peer how long the oldest read or write has been waiting.
    pub(crate) fn watch_for_hang(&mut self, write_wait_ms: u64) {
        self.volume.read_wait_ms = match self.peer.storage().engines().kv.has_overdue_read() {
            true => self.volume.read_wait_ms + self.peer.config().tick_ms,
            false => 0,
        };
        self.peer
            .note_disk_wait(write_wait_ms.max(self.volume.read_wait_ms));
    }

    fn check_engine(&mut self) {
        let _named = self.named();
        let was_behind = self.volume.is_behind;
        self.volume.is_behind = match self.peer.storage().engines().kv.check() {
            Ok(()) => false,
            Err(storage::Error::Full) => true,
            Err(error) => self
                .host()
                .fail("the storage engine of the data has failed", &error),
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
        let checks = self.host().space_measurements();
        if checks != self.volume.checks {
            self.volume.checks = checks;
            self.judge_room();
        }
    }

    fn judge_room(&mut self) {
        let space = self.host().free_space();
        let room = if space.is_exhausted {
            DiskRoom::None
        } else if space.headroom_bytes == 0 || self.volume.is_behind {
            DiskRoom::Low
        } else {
            DiskRoom::Enough
        };
        self.peer.set_disk_room(room, space.headroom_bytes);
        self.publish_room();
    }

    /// Publishes to the gates whether this node leads and lacks disk space.
    pub(crate) fn publish_room(&self) {
        let low = self.peer.is_leader() && self.peer.room() < DiskRoom::Enough;
        self.router.disk_low.store(low, Ordering::Relaxed);
    }
}
