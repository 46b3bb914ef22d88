//! What the event loop needs from its surroundings: clocks, the state of the disk, and threads for work that blocks.

use std::sync::Arc;
use std::time::Duration;

use storage::engine::Engine;
use storage::peer_storage::DiskTask;

use crate::store::inbox::{Inbox, StoreMessage};
use crate::store::wakeups::Wakeups;
use crate::time::clock::{Now, Uptime};

/// The process that runs an [`EventLoop`](crate::EventLoop). The server and the simulation implement it. No method may block.
pub trait Host: Send + Sync + 'static {
    /// Reads both clocks.
    fn now(&self) -> Now;
    /// Reads only the clock of [`Now::monotonic_ns`].
    fn monotonic_ns(&self) -> u64;
    /// Has `job` run on another thread.
    fn start(&self, job: DiskJob);
    /// Measures the free disk space. Called once a second.
    fn measure_space(&self);
    /// How often the free disk space has been measured. Writers measure it too.
    fn space_measurements(&self) -> u64;
    /// The last measurement.
    fn free_space(&self) -> FreeSpace;
    /// Whether the process has used much CPU time since the last call.
    fn is_busy(&self) -> bool;
    /// Ends the process, because the storage has failed.
    fn fail(&self, what: &str, error: &storage::Error) -> !;
    /// Ends the process, because this node must not take part in the cluster.
    fn refuse_to_serve(&self, reason: &str);
}

impl dyn Host {
    pub(crate) fn uptime(&self) -> Uptime {
        Duration::from_nanos(self.monotonic_ns())
    }
}

/// The free space on the disk of the data directory.
#[derive(Clone, Copy, Debug)]
pub struct FreeSpace {
    /// The bytes that ordinary writes may still use.
    pub headroom_bytes: u64,
    /// Even the space that is reserved for deletions is used up.
    pub is_exhausted: bool,
}

/// Work that waits for the disk. It reports its result to the event loop itself.
pub struct DiskJob(Work);

enum Work {
    Sync {
        raft: Arc<dyn Engine>,
        began_ns: u64,
        wakeups: Arc<Wakeups>,
    },
    Task(DiskTask, Arc<Inbox>),
}

impl DiskJob {
    pub(crate) fn sync(raft: Arc<dyn Engine>, began_ns: u64, wakeups: Arc<Wakeups>) -> Self {
        Self(Work::Sync {
            raft,
            began_ns,
            wakeups,
        })
    }

    pub(crate) fn task(task: DiskTask, inbox: Arc<Inbox>) -> Self {
        Self(Work::Task(task, inbox))
    }

    /// Whether this is a sync of the log. It should not wait for other jobs.
    pub fn is_sync(&self) -> bool {
        matches!(self.0, Work::Sync { .. })
    }

    /// Does the work, and blocks meanwhile. An error means that a sync has failed, which is fatal.
    pub fn run(self, monotonic_ns: impl FnOnce() -> u64) -> storage::Result<()> {
        match self.0 {
            Work::Sync {
                raft,
                began_ns,
                wakeups,
            } => {
                raft.sync()?;
                wakeups.report_synced(monotonic_ns().saturating_sub(began_ns));
            }
            Work::Task(task, inbox) => {
                if let Some(result) = task.run() {
                    inbox.push(StoreMessage::Disk(result));
                }
            }
        }
        Ok(())
    }
}
