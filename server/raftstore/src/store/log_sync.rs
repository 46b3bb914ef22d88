//! Syncs the log in the background: every second with `appendfsync everysec`, when a client waits in WAITAOF, and after a compaction.
//!
//! As in Redis, another thread does it, so that the log writer continues meanwhile. Only one sync runs at a time.

use std::sync::Arc;

use crate::store::event_loop::EventLoop;
use crate::store::host::DiskJob;
use crate::time::clock::Now;

/// With `memory-only`, the Raft engine postpones its flushes while a sync takes this long. Each would block writes for a few syncs.
const SLOW_SYNC_NS: u64 = 100_000_000;

impl EventLoop {
    /// Begins a sync. If one is still running, its duration so far counts as the disk's latency instead.
    pub(super) fn begin_sync(&mut self, now: Now) {
        if let Some(began_ns) = self.sync_began_ns {
            let waited_ns = now.monotonic_ns.saturating_sub(began_ns);
            return self.note_sync_ns(waited_ns);
        }
        (self.running.iter_mut()).for_each(|driver| driver.peer.sync_begins());
        let began_ns = *self.sync_began_ns.insert(self.host.monotonic_ns());
        let (raft, wakeups) = (Arc::clone(&self.raft), Arc::clone(&self.wakeups));
        self.host.start(DiskJob::sync(raft, began_ns, wakeups));
    }

    /// Handles the end of the sync.
    pub(super) fn on_synced(&mut self, took_ns: u64) {
        self.sync_began_ns = None;
        if let Some(first) = self.running.first() {
            first.output.note_fsync(took_ns);
        }
        for driver in &mut self.running {
            driver.has_input = true;
            driver.peer.sync_ended();
        }
        self.note_sync_ns(took_ns);
    }

    fn note_sync_ns(&mut self, ns: u64) {
        (self.running.iter_mut()).for_each(|driver| driver.peer.note_disk_ns(ns));
        let omits_data = self.running.iter().any(|it| it.peer.storage().omits_data());
        self.raft.postpone_flushes(omits_data && ns >= SLOW_SYNC_NS);
    }
}
