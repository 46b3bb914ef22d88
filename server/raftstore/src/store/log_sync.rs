//! Syncs the log in the background: every second with `appendfsync everysec`, and when a client waits in WAITAOF.
//!
//! As in Redis, another thread does it, so that the log writer continues meanwhile. Only one sync runs at a time.

use std::sync::Arc;

use crate::store::event_loop::EventLoop;
use crate::store::host::DiskJob;
use crate::time::clock::Now;

impl EventLoop {
    /// Begins a sync. If one is still running, its duration so far counts as the disk's latency instead.
    pub(super) fn begin_sync(&mut self, now: Now) {
        let peers = self.running.iter_mut().map(|driver| &mut driver.peer);
        if let Some(began_ns) = self.sync_began_ns {
            let waited_ns = now.monotonic_ns.saturating_sub(began_ns);
            return peers.for_each(|peer| peer.note_disk_ns(waited_ns));
        }
        peers.for_each(|peer| peer.sync_begins());
        let began_ns = *self.sync_began_ns.insert(self.host.monotonic_ns());
        let (raft, calls) = (Arc::clone(&self.raft), Arc::clone(&self.calls));
        self.host.start(DiskJob::sync(raft, began_ns, calls));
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
            driver.peer.note_disk_ns(took_ns);
        }
    }
}
