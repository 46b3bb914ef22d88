//! Takes the [cuts](raftstore::cut) of a sharded cluster, and keeps them until their entries are saved.
//!
//! Until then they are only in memory. If this node stops first, their moments cannot be restored, but the next cut has all their writes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail, ensure};
use futures_util::future::join_all;
use node::region::failure;
use node::route::Target;
use node::rpc::remote::get_log_status;
use node::services::{Shared, remote_snapshots};
use raftstore::cut::{self, Cutting, LogMark, STOP_LIMITS_MS, Validity};
use storage::ids::{FIRST_REGION, LogIndex, RegionId, Term};
use storage::proto::backup::Cut;
use storage::proto::shard::Empty;
use storage::proto::shard::shard_command::Action;

use super::describe;
use super::layout::RegionLayout;
use super::log::RegionLog;
use super::remote_snapshot::block_on;

/// The pause after a failed cut. Writers are not disturbed in between.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout for a cut, until this node has executed its entries.
const CUT_LIMIT: Duration = Duration::from_secs(10);
/// Time between two checks of that progress.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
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
    // No leader is stopped while another one cannot answer.
    catch_up(shared, &shared.regions.targets()).await?;
    let layout = RegionLayout::of(shared);
    let regions = layout
        .regions(shared)
        .context("a Region is being created")?;
    let (cutting, unix_ms) = stop_together(shared, &regions).await?;
    loop {
        let executed = catch_up(shared, &regions).await?;
        match cutting.validity(|id| executed.get(&id).copied()) {
            Validity::Counts => break,
            Validity::Open => tokio::time::sleep(POLL_INTERVAL).await,
            Validity::Void => bail!("the leaders keep changing"),
        }
    }
    ensure!(
        RegionLayout::of(shared) == layout,
        "the Regions keep changing"
    );
    let indexes = cutting.indexes().map(|(id, index)| (id.get(), index.get()));
    let cut = Cut {
        unix_ms,
        indexes: indexes.collect(),
        last_region: layout.last_region,
        previous_ms: 0,
    };
    close_root(shared, cut.indexes[&FIRST_REGION.get()]).await?;
    Ok(cut)
}

/// How far each Region is executed, after a ReadIndex.
async fn catch_up(
    shared: &Shared,
    regions: &[Target],
) -> anyhow::Result<BTreeMap<RegionId, LogMark>> {
    let log_status = async |target: &Target| match target {
        Target::Replica(region) => region
            .barrier()
            .await
            .ok()
            .map(|()| remote_snapshots::log_status(region)),
        Target::Remote(_) => {
            let question = get_log_status(target.id(), true);
            let log_status =
                async { question.call(&shared.store, target.leader()?).await.ok() }.await;
            if log_status.is_none() {
                shared.regions.find_leader(target);
            }
            log_status
        }
    };
    let mut marks = BTreeMap::new();
    for (target, log_status) in regions
        .iter()
        .zip(join_all(regions.iter().map(log_status)).await)
    {
        let log_status =
            log_status.with_context(|| format!("Region {} has no leader", target.id()))?;
        marks.insert(
            target.id(),
            LogMark {
                index: LogIndex(log_status.applied_index),
                term: Term(log_status.applied_term),
            },
        );
    }
    Ok(marks)
}

/// Steps 1 and 2 of a cut. Also returns the Unix time of its moment.
async fn stop_together(shared: &Shared, regions: &[Target]) -> anyhow::Result<(Cutting, u64)> {
    let ids: Vec<RegionId> = regions.iter().map(|region| region.id()).collect();
    for stop_ms in STOP_LIMITS_MS {
        let first = ask_all(shared, regions, stop_ms).await;
        let unix_ms = shared.store.time.unix_now_ms();
        let second = ask_all(shared, regions, 0).await;
        if let Some(cutting) = Cutting::new(&ids, &first, &second) {
            return Ok((cutting, unix_ms));
        }
    }
    bail!("the leaders of the Regions do not answer in time")
}

async fn ask_all(shared: &Shared, regions: &[Target], stop_ms: u32) -> Vec<Option<LogMark>> {
    let ask = async |region: &Target| {
        let question = cut::question(region.id(), stop_ms);
        let response = match region.leader()? {
            leader if leader == shared.store.id => {
                region.replica()?.propose(question).await.ok()?
            }
            leader => shared
                .store
                .transport()?
                .forward(leader, question)
                .await
                .ok()?,
        };
        LogMark::of(&response)
    };
    join_all(regions.iter().map(ask)).await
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
