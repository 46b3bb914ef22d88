//! The link between a Region's driver and its apply worker.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use keyspace::dataset::{CheckpointDone, CleanupDone};
use storage::ids::LogIndex;
use storage::peer_storage::InstallStep;

use crate::apply::{Applied, ApplyTask};
use crate::queue::MpscQueue;

/// A message to the apply worker.
pub enum ApplyMessage {
    /// Execute these entries, and report it.
    Task(ApplyTask),
    /// The driver or another Region has executed entries: check whether a checkpoint is due, or memory is over its limit.
    Check,
    /// The checkpoint thread has finished.
    CheckpointDone(CheckpointDone),
    /// The checkpoint thread has deleted obsolete records.
    CleanupDone(CleanupDone),
    /// Start a checkpoint now; answer with the index that is durable then.
    Checkpoint(Box<dyn FnOnce(LogIndex) + Send>),
    /// Run this step when all earlier tasks are executed and no checkpoint is under way, and report it. Between the first step and the
    /// last, write nothing else to the kv engine. After the last, open the memory again.
    Install(InstallStep),
    /// End the thread.
    Stop,
}

/// A report of the apply worker.
pub(crate) enum ApplyReport {
    /// It has executed a task; `None` if the task was empty.
    Applied(Option<Applied>),
    /// It has executed the first entries of a task, and will continue it.
    AppliedSome(Option<Applied>),
    /// A checkpoint at this index is durable.
    Checkpointed(LogIndex),
    /// The memory has been replaced by a snapshot. The report of that step follows.
    Reopened(Applied),
    /// A step of a snapshot's installation has ended.
    Installed(storage::Result<()>),
}

/// The state that the driver and the apply worker share.
#[derive(Default)]
pub(crate) struct ApplyProgress {
    /// Bytes of entries that either of them has executed since the last checkpoint began.
    pub(crate) bytes: AtomicUsize,
    /// See [`WorkerLink::claim_entries`].
    pub(crate) is_claimed: AtomicBool,
}

/// The apply worker's end of the link.
pub struct WorkerLink {
    pub(crate) inbox: Arc<MpscQueue<ApplyMessage>>,
    pub(crate) progress: Arc<ApplyProgress>,
    report: Box<dyn Fn(ApplyReport) + Send>,
}

impl WorkerLink {
    pub(crate) fn new(report: impl Fn(ApplyReport) + Send + 'static) -> Self {
        Self {
            inbox: Arc::default(),
            progress: Arc::default(),
            report: Box::new(report),
        }
    }

    /// Moves the waiting messages into `into`, which must be empty. Waits up to `timeout` for the first one.
    pub fn take(&self, into: &mut Vec<ApplyMessage>, timeout: Duration) {
        self.inbox.take(into, timeout);
    }

    /// Passes a report to the driver.
    pub(crate) fn report(&self, report: ApplyReport) {
        (self.report)(report);
    }

    /// Sets whether the worker gets all entries, because it delays some. Otherwise the driver executes quick ones itself.
    pub fn claim_entries(&self, is_claimed: bool) {
        (self.progress.is_claimed).store(is_claimed, Ordering::Relaxed);
    }
}
