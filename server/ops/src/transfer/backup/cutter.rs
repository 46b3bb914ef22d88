//! Takes the [cuts](raftstore::cut) of a sharded cluster, and keeps them until their entries are saved.
//!
//! Until then they are only in memory. If this node stops first, their moments cannot be restored, but the next cut has all their writes.

use std::time::{Duration, Instant};

use anyhow::anyhow;
use node::region::failure;
use node::services::Shared;
use raftstore::cut::STOP_LIMITS_MS;
use storage::ids::FIRST_REGION;
use storage::proto::backup::Cut;
use storage::proto::shard::Empty;
use storage::proto::shard::shard_command::Action;

use super::describe;
use super::log::RegionLog;
use super::remote_snapshot::block_on;
use crate::transfer::cutting;

/// The pause after a failed cut. Writers are not disturbed in between.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout for a cut, until this node has executed its entries.
const CUT_LIMIT: Duration = Duration::from_secs(10);
/// The most cuts that wait while the storage is down: a day's by default. Beyond that, every second one is dropped.
const MAX_UNSAVED: usize = 8640;

/// Takes cuts, and holds the unsaved ones.
#[derive(Default)]
pub(super) struct Cutter {
    /// The oldest first.
    pub(super) unsaved: Vec<Cut>,
    /// When the last valid cut was due.
    taken: Option<Instant>,
    failed: Option<Instant>,
}

impl Cutter {
    /// Whether the last cut is older than `interval`.
    pub(super) fn is_due(&self, interval: Duration) -> bool {
        self.taken.is_none_or(|at| at.elapsed() >= interval)
            && self.failed.is_none_or(|at| at.elapsed() >= RETRY_INTERVAL)
    }

    /// Tries to take the cut that was due at `due`. A failure is not a backup error, but backups become late if it lasts.
    pub(super) fn take(&mut self, shared: &Shared, due: Instant) {
        let cut = take(shared, CUT_LIMIT);
        shared.backups.state.lock().cut_error = cut.as_ref().err().map(describe);
        let Ok(cut) = cut else {
            self.failed = Some(Instant::now());
            return;
        };
        if self.unsaved.len() >= MAX_UNSAVED {
            self.unsaved = self.unsaved.drain(..).step_by(2).collect();
        }
        self.unsaved.push(cut);
        self.taken = Some(due);
    }
}

/// Takes a cut, blocking for `limit` at most. Its entries are then executed, also on this node if it has their Region.
pub(super) fn take(shared: &Shared, limit: Duration) -> anyhow::Result<Cut> {
    let cut = block_on(async { tokio::time::timeout(limit, cut_now(shared)).await })?;
    cut.map_err(|_| anyhow!("a Region does not answer, or this node is far behind"))?
}

async fn cut_now(shared: &Shared) -> anyhow::Result<Cut> {
    let taken = cutting::take(shared, &STOP_LIMITS_MS).await?;
    let marks = taken.cutting.marks();
    let cut = Cut {
        unix_ms: taken.unix_ms,
        indexes: marks
            .map(|(id, mark)| (id.get(), mark.index.get()))
            .collect(),
        last_region: taken.last_region,
        previous_ms: 0,
    };
    close_root(shared, cut.indexes[&FIRST_REGION.get()]).await?;
    Ok(cut)
}

/// The Root's saved log never ends with an empty entry. If the one at `index` is empty, another one has to follow.
async fn close_root(shared: &Shared, index: u64) -> anyhow::Result<()> {
    let root = shared.regions.root();
    let last = RegionLog::root(shared).entry(index)?;
    if last.is_some_and(|(_, data)| !data.is_empty()) {
        return Ok(());
    }
    let logged = shared
        .regions
        .propose_shard_command(FIRST_REGION, Action::GetState(Empty {}))
        .await;
    logged.map_err(|failure| anyhow!(failure::text(&failure)))?;
    Ok(root.barrier().await?)
}
