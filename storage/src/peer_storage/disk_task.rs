//! The reads and file removals that a [`PeerStorage`] needs. Its owner runs them on another thread, because they may wait for the disk.

use super::PeerStorage;
use super::fetch::{FetchTask, FetchedEntries};
use super::snapshot::SnapshotTask;
use crate::Result;
use crate::snapshot::{ReceivedSnapshot, SnapshotSource};

/// Work that may wait for the disk. It may run on any thread.
pub enum DiskTask {
    /// Reads entries that a follower needs, and that are no longer in memory.
    Fetch(FetchTask),
    /// Opens the newest checkpoint as a snapshot.
    Snapshot(SnapshotTask),
    /// Removes the file of a snapshot that is of no use.
    Discard(Box<ReceivedSnapshot>),
}

/// The result of a [`DiskTask`].
pub enum DiskResult {
    /// Pass it to [`PeerStorage::offer_fetched`].
    Fetched(FetchedEntries),
    /// Pass it to [`PeerStorage::set_snapshot`].
    Snapshot(Box<Result<SnapshotSource>>),
}

impl DiskTask {
    /// Does the work, and blocks meanwhile.
    pub fn run(self) -> Option<DiskResult> {
        match self {
            Self::Fetch(task) => Some(DiskResult::Fetched(task.run())),
            Self::Snapshot(task) => Some(DiskResult::Snapshot(Box::new(task.run()))),
            Self::Discard(file) => {
                file.discard();
                None
            }
        }
    }
}

impl PeerStorage {
    /// Takes the next task that Raft's calls have asked for.
    pub fn take_disk_task(&mut self) -> Option<DiskTask> {
        (self.fetch_needed().map(DiskTask::Fetch))
            .or_else(|| self.snapshot_needed().map(DiskTask::Snapshot))
            .or_else(|| Some(DiskTask::Discard(Box::new(self.useless_files.pop()?))))
    }

    /// Has the file of a snapshot removed.
    pub fn discard(&mut self, file: ReceivedSnapshot) {
        self.useless_files.push(file);
    }
}
