//! A Region's status, as this node knows it. Nothing here changes the data, or waits for another node.

use std::sync::Arc;
use std::time::Duration;

use keyspace::dataset::Dataset;
use parking_lot::RwLockReadGuard;
use raftstore::clock::monotonic_ns;
use raftstore::{Leadership, Status};
use state_machine::{EventQueue, LongRun, MemoryOnlyStatus, PendingRequests};
use storage::ids::{LogIndex, StoreId};
use storage::level::Level;
use storage::proto::command::Voucher;
use storage::proto::command::{Lack, RaftCmdResponse};
use storage::proto::store::{LinkState, Primary};
use tokio::sync::watch;

use super::Region;

impl Region {
    /// The status that the store thread published last, at most one tick old.
    pub fn status(&self) -> Status {
        self.router.status()
    }

    /// See [`Status::disk_hang_ms`].
    pub fn disk_hang_ms(&self) -> u64 {
        self.router.disk_hang_ms()
    }

    /// The leader, with its term and epoch.
    pub fn leadership(&self) -> Leadership {
        self.router.leadership()
    }

    /// The node of the leader, if one is known.
    pub fn leader(&self) -> Option<StoreId> {
        self.router.leader()
    }

    /// Follows changes of [`Self::leader`].
    pub fn subscribe_leader(&self) -> watch::Receiver<Option<StoreId>> {
        self.router.subscribe_leader()
    }

    /// Whether this node believes that it leads.
    pub fn leads(&self) -> bool {
        self.leader() == Some(self.store.id)
    }

    /// Whether it certainly leads at this moment. Reads use [`Self::under_lease`].
    #[inline]
    pub fn has_lease(&self) -> bool {
        self.router.lease().is_valid()
    }

    /// What this replica sends along when it asks its leader on behalf of requests that have already arrived.
    pub fn voucher(&self) -> Voucher {
        self.router.lease().voucher(self.store.id)
    }

    /// Whether it certainly leads, as far as the requests of a follower's voucher are concerned.
    pub fn is_vouched_for(&self, voucher: Voucher) -> bool {
        self.router.lease().is_vouched_at(voucher, monotonic_ns())
    }

    /// Whether it leads, has lately heard from a majority, and has begun no transfer. This is no proof for a read.
    pub fn is_settled_leader(&self) -> bool {
        self.router.lease().is_settled()
    }

    /// Whether it has the duties of a leader, such as eviction. Unlike the lease, that outlasts a transfer that fails.
    pub fn has_leader_duties(&self) -> bool {
        self.router.lease().has_leader_duties()
    }

    /// Whether no other node expects messages from this one.
    pub fn is_alone(&self) -> bool {
        self.lease_left_ns() == u64::MAX
    }

    /// The remaining time of the lease; `u64::MAX` if it never ends.
    pub fn lease_left_ns(&self) -> u64 {
        self.router.lease().left_ns()
    }

    /// The level that entries may use: see [`storage::level`].
    pub fn level(&self) -> Level {
        self.machine.level()
    }

    /// Whether this node leads, and its disk or a majority's disks are so full that only deletions may be proposed.
    #[inline]
    pub fn is_low_on_disk(&self) -> bool {
        self.router.is_low_on_disk()
    }

    /// Whether this node leads, the data exceeds its limit, and nothing may be evicted. For `maxmemory`, only the leader's data counts.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.machine.pressure().is_full() && self.leads()
    }

    /// The room that this node lacks as leader. A [full](Self::is_full) Region comes before a [low disk](Self::is_low_on_disk).
    #[inline]
    pub fn lack(&self) -> Lack {
        match self.is_full() {
            true if self.store.config.load().maxdisk_bytes > 0 => Lack::Maxdisk,
            true if self.machine.pressure().has_full_follower() => Lack::Maxdisk,
            true => Lack::Memory,
            false if self.is_low_on_disk() => Lack::Disk,
            false => Lack::Nothing,
        }
    }

    /// The state of `memory-only`. Does not wait for the Region's lock.
    pub fn memory_only(&self) -> MemoryOnlyStatus {
        self.machine.memory_only().status()
    }

    /// Whether this replica has lost its keys, so that all reads must go to the leader. Takes no lock.
    #[inline]
    pub fn is_witness(&self) -> bool {
        self.machine.memory_only().is_witness()
    }

    /// Whether keys may be only on disk. Takes no lock.
    #[inline]
    pub fn may_be_cold(&self) -> bool {
        self.machine.may_be_cold()
    }

    /// Whether the Region copies a Redis server, so that clients may not write. Takes no lock.
    #[inline]
    pub fn has_primary(&self) -> bool {
        self.machine.has_primary()
    }

    /// The Redis server that the Region copies. This does not queue behind a writer, which may be waiting for a long script.
    pub fn primary(&self) -> Option<Primary> {
        let read = || self.machine.dataset().read_recursive().primary().cloned();
        self.has_primary().then(read)?
    }

    /// Like [`Self::primary`], but the link of an earlier leader counts as down.
    pub fn link(&self) -> Option<Primary> {
        let (mut primary, known) = (self.primary()?, self.leadership());
        if primary.term < known.term.get() || known.leader.is_none() {
            primary.set_state(LinkState::Down);
        }
        Some(primary)
    }

    /// The memory as it stands, under the shared lock. It may lack writes that another node has acknowledged.
    #[inline]
    pub fn memory(&self) -> RwLockReadGuard<'_, Dataset> {
        self.machine.dataset().read()
    }

    /// Like [`Self::memory`], but returns `None` if a writer holds the lock for longer than the timeout.
    pub fn try_memory(&self, timeout: Duration) -> Option<RwLockReadGuard<'_, Dataset>> {
        self.machine.dataset().try_read_for(timeout)
    }

    /// The numbers of blocked clients, and of the keys that they wait for.
    pub fn waiting(&self) -> (usize, usize) {
        (self.machine.waits().len(), self.machine.waits().keys())
    }

    /// The bytes on disk of the data.
    pub fn data_disk_bytes(&self) -> u64 {
        self.engines.kv.recent_disk_bytes()
    }

    /// The bytes on disk of the logs, which all Regions of the node share.
    pub fn log_disk_bytes(&self) -> u64 {
        self.engines.raft.recent_disk_bytes()
    }

    /// Unix time in milliseconds of the last checkpoint; of the node's start before the first one.
    pub fn last_checkpoint_ms(&self) -> u64 {
        self.router.last_checkpoint_ms()
    }

    /// The state of the long-running script, if there is one.
    pub fn long_run(&self) -> &LongRun {
        self.machine.long_run()
    }

    /// The events of its entries, for subscribers.
    pub fn events(&self) -> &EventQueue {
        self.machine.events()
    }

    /// The pending requests: writes that this node has forwarded, and watches for in the log.
    pub fn pending_requests(&self) -> &Arc<PendingRequests> {
        self.machine.pending_requests()
    }

    /// Records the leader's response to a write of this node's client.
    #[inline]
    pub fn note_answer(&self, response: &RaftCmdResponse) {
        if response.events_index > 0 {
            self.events().note_newest(LogIndex(response.events_index));
        }
    }
}
