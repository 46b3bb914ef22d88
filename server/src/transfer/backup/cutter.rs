//! Takes the [cuts](crate::raftstore::cut) of a sharded cluster, and keeps them until their entries are saved.
//!
//! They are only in memory until then. If this Store ends first, their moments cannot be restored, but the next cut has all their writes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail, ensure};
use futures_util::future::join_all;
use storage::ids::{FIRST_REGION, LogIndex, RegionId, Term};
use storage::proto::backup::Cut;
use storage::proto::shard::Empty;
use storage::proto::shard::step::Action;
use tokio::runtime;

use super::describe;
use super::layout::Layout;
use super::log::entries;
use crate::raftstore::cut::{self, Cutting, Mark, STOP_LIMITS_MS, Validity};
use crate::region::{Region, outcome};
use crate::services::Shared;

/// After a cut that does not count. Writers have the time in between to themselves.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// For a cut, until this Store has executed its entries.
const CUT_LIMIT: Duration = Duration::from_secs(10);
/// Between two looks at how far it has.
const LOOK_INTERVAL: Duration = Duration::from_millis(2);
/// Cuts that wait while the storage is down: a day's by default. Beyond it every second one is dropped.
const MAX_UNSAVED: usize = 8640;

/// See the module's page.
#[derive(Default)]
pub(super) struct Cutter {
    /// The oldest first.
    pub(super) unsaved: Vec<Cut>,
    /// When the last cut that counts was due.
    taken: Option<Instant>,
    failed: Option<Instant>,
}

impl Cutter {
    /// Whether the last cut is older than `interval`.
    pub(super) fn is_due(&self, interval: Duration) -> bool {
        self.taken.is_none_or(|at| at.elapsed() >= interval)
            && self.failed.is_none_or(|at| at.elapsed() >= RETRY_INTERVAL)
    }

    /// Tries to take the cut that was `due` then. A failure is no fault of the backups: they become late if it lasts.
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

/// Blocks for `limit` at most. This Store has then executed the entries of the cut.
pub(super) fn take(shared: &Shared, limit: Duration) -> anyhow::Result<Cut> {
    // The main thread runs no tasks while it waits for the last cut.
    let runtime = runtime::Builder::new_current_thread()
        .enable_time()
        .build()?;
    let cut = runtime.block_on(async { tokio::time::timeout(limit, cut_now(shared)).await });
    cut.map_err(|_| anyhow!("a Region does not answer, or this node is far behind"))?
}

async fn cut_now(shared: &Shared) -> anyhow::Result<Cut> {
    // No leader is stopped while another one cannot answer.
    catch_up(&shared.regions.each()).await?;
    let layout = Layout::of(shared);
    let regions = layout.regions(shared).context("a Region is being made")?;
    let (cutting, unix_ms) = stop_together(shared, &regions).await?;
    catch_up(&regions).await?;
    loop {
        match cutting.validity(|id| Some(executed(&*shared.regions.get(id)?))) {
            Validity::Counts => break,
            Validity::Open => tokio::time::sleep(LOOK_INTERVAL).await,
            Validity::Void => bail!("the leaders keep changing"),
        }
    }
    ensure!(Layout::of(shared) == layout, "the Regions keep changing");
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

async fn catch_up(regions: &[Arc<Region>]) -> anyhow::Result<()> {
    let barriers: Vec<_> = regions.iter().map(|it| (it.id(), it.barrier())).collect();
    for (id, barrier) in barriers {
        ensure!(barrier.await.is_ok(), "Region {id} has no leader");
    }
    Ok(())
}

/// Steps 1 and 2. Answers the Unix time of the moment too.
async fn stop_together(shared: &Shared, regions: &[Arc<Region>]) -> anyhow::Result<(Cutting, u64)> {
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

async fn ask_all(shared: &Shared, regions: &[Arc<Region>], stop_ms: u32) -> Vec<Option<Mark>> {
    let ask = async |region: &Arc<Region>| {
        let question = cut::question(region.id(), stop_ms);
        let response = match region.leader()? {
            leader if leader == shared.store.id => region.propose(question).await.ok()?,
            leader => shared
                .store
                .transport()?
                .forward(leader, question)
                .await
                .ok()?,
        };
        Mark::of(&response)
    };
    join_all(regions.iter().map(ask)).await
}

fn executed(region: &Region) -> Mark {
    let memory = region.memory();
    let state = memory.apply_state();
    Mark {
        index: LogIndex(state.applied_index),
        term: Term(state.applied_term),
    }
}

/// The Root's saved log never ends with an empty entry. If the one at `index` is empty, another one has to follow.
async fn close_root(shared: &Shared, index: u64) -> anyhow::Result<()> {
    let root = shared.regions.root();
    let last = entries(root, index, index).next().transpose()?;
    if last.is_some_and(|(_, data)| !data.is_empty()) {
        return Ok(());
    }
    let logged = shared
        .regions
        .step(FIRST_REGION, Action::Look(Empty {}))
        .await;
    logged.map_err(|failure| anyhow!(outcome::text(&failure)))?;
    Ok(root.barrier().await?)
}
