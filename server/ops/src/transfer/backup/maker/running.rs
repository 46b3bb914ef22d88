//! Keeps a node from pruning what another node's unfinished backup needs: its parts, the backup below it, and the log after it.
//!
//! A node writes a mark before its backup reads anything, and deletes the mark before it prunes. It prunes only if no other node has a
//! mark. So of several concurrent backups, the last one prunes. A backup that begins later builds on what the pruning keeps.

use node::services::Shared;

use crate::transfer::backup::repository::Unavailable;
use crate::transfer::backup::series::{RunningMark, Series};

/// An older mark is taken for that of a node that was killed.
const MARK_LIMIT_MS: u64 = 24 * 3_600_000;

/// Runs `backup` while the series has a mark of this node.
pub(super) fn marked<T>(
    shared: &Shared,
    series: &Series<'_>,
    backup: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let mark = RunningMark {
        unix_ms: shared.store.time.unix_now_ms(),
        store: shared.store.id,
    };
    series.put_mark(mark)?;
    let made = backup();
    // A mark that stays is deleted by this node's next backup.
    if !made.as_ref().is_err_and(|error| error.is::<Unavailable>()) {
        drop(series.delete_mark(mark));
    }
    made
}

/// Whether another node is making a backup. Deletes the marks that were left behind.
pub(super) fn is_another_running(shared: &Shared, series: &Series<'_>) -> anyhow::Result<bool> {
    let mut is_running = false;
    for mark in series.marks()? {
        let age_ms = shared.store.time.unix_now_ms().saturating_sub(mark.unix_ms);
        if mark.store != shared.store.id && age_ms < MARK_LIMIT_MS {
            is_running = true;
        } else {
            drop(series.delete_mark(mark));
        }
    }
    Ok(is_running)
}
