//! Measures the free disk space and the health of the engines, and passes both to the Peers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use storage::engine::Engine;
use storage::engine::reserve::Reserve;

use crate::election::disk::DiskRoom;
use crate::fatal::fatal;
use crate::store::driver::Driver;
use crate::threads::spawn;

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
    /// Called before each tick: tells the Peer how long the oldest read or write has been waiting.
    pub(crate) fn watch_for_hang(&mut self, write_wait_ms: u64) {
        self.volume.read_wait_ms = match self.peer.storage().engines().kv.has_overdue_read() {
            true => self.volume.read_wait_ms + self.peer.config.tick_ms,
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
