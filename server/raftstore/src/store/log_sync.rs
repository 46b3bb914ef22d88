//! Syncs the log in the background: every second with `appendfsync everysec`, and when a client waits in WAITAOF.
//!
//! As in Redis, another thread does it, so that the log writer continues meanwhile. Only one sync runs at a time.

use std::sync::Arc;

use crossbeam_channel::{Sender, bounded};

use crate::fatal::fatal;
use crate::store::driver::Driver;
use crate::store::drivers::{DriverLock, WakeReason};
use crate::threads::spawn;
use crate::time::clock::{Now, monotonic_ns};

/// The handle of the sync thread, which ends when this is dropped.
pub(crate) struct LogSync {
    requests: Sender<()>,
    /// When the sync that is under way began.
    running_since_ns: Option<u64>,
}

impl LogSync {
    /// Starts the thread.
    pub(crate) fn start(lock: &DriverLock) -> std::io::Result<Self> {
        // A weak reference, so that the engine closes without waiting for this thread.
        let (raft, calls) = (Arc::downgrade(&lock.raft), Arc::clone(&lock.calls));
        let (requests, received) = bounded(1);
        spawn("sync", move || {
            while let (Ok(()), Some(raft)) = (received.recv(), raft.upgrade()) {
                let began_ns = monotonic_ns();
                if let Err(error) = raft.sync() {
                    fatal("fsync of the Raft log failed", &error);
                }
                calls.push(WakeReason::Synced(monotonic_ns().saturating_sub(began_ns)));
            }
        })?;
        Ok(Self {
            requests,
            running_since_ns: None,
        })
    }

    pub(crate) fn is_running(&self) -> bool {
        self.running_since_ns.is_some()
    }

    /// Begins a sync. If one is still running, its duration so far counts as the disk's latency instead.
    pub(crate) fn begin(&mut self, drivers: &mut [Driver], now: Now) {
        let peers = drivers.iter_mut().map(|driver| &mut driver.peer);
        if let Some(since_ns) = self.running_since_ns {
            let waited_ns = now.monotonic_ns.saturating_sub(since_ns);
            return peers.for_each(|peer| peer.note_disk_ns(waited_ns));
        }
        peers.for_each(|peer| peer.sync_begins());
        self.running_since_ns = Some(now.monotonic_ns);
        self.requests.send(()).expect("the sync thread runs");
    }

    /// Handles the end of the sync.
    pub(crate) fn on_synced(&mut self, drivers: &mut [Driver], took_ns: u64) {
        self.running_since_ns = None;
        if let Some(first) = drivers.first() {
            first.output.note_fsync(took_ns);
        }
        for driver in drivers {
            driver.has_input = true;
            driver.peer.sync_ended();
            driver.peer.note_disk_ns(took_ns);
        }
    }
}
