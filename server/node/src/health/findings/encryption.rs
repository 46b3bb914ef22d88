//! Findings about backups that are written in the clear, though this node has `backup-key-file`.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use storage::proto::stats::Finding;

use super::finding;
use crate::services::Shared;

/// The finding lasts for two intervals of saving the log, plus this time.
const GRACE: Duration = Duration::from_secs(5);

/// Who has written an unencrypted object.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ClearWriter {
    /// The node that reports it.
    ThisNode,
    /// Any other node.
    AnotherNode,
}

/// The last unencrypted write. It is global, because a repository is also opened without a running node.
static LAST: Mutex<Option<(ClearWriter, Instant)>> = Mutex::new(None);

impl ClearWriter {
    fn finding(self) -> Finding {
        match self {
            Self::ThisNode => finding(
                "This node writes backups unencrypted.",
                "Once every node has the key, make it the first line of backup-key-file.",
            ),
            Self::AnotherNode => finding(
                "Another node writes backups unencrypted.",
                "Update the leader, and give it the same backup-key-file as this node.",
            ),
        }
    }
}

/// Notes a write, and logs it if the writer is new.
pub fn note(writer: ClearWriter) {
    let last = LAST.lock().replace((writer, Instant::now()));
    if last.is_none_or(|(last, _)| last != writer) {
        let Finding { problem, advice } = writer.finding();
        tracing::warn!("backup: {problem} {advice}");
    }
}

pub(super) fn of_encryption(shared: &Shared) -> Vec<Finding> {
    let round = Duration::from_secs(shared.store.config.load().backup.log_interval_seconds);
    let last = LAST
        .lock()
        .filter(|(_, at)| at.elapsed() < 2 * round + GRACE);
    Vec::from_iter(last.map(|(writer, _)| writer.finding()))
}
