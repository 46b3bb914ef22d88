//! Takes a [cut](raftstore::cut) of all Regions, for a backup or for a standby site.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use futures_util::future::join_all;
use node::route::Target;
use node::rpc::remote::get_log_status;
use node::services::{Shared, remote_snapshots};
use raftstore::cut::{self, Cutting, LogMark, Validity};
use storage::ids::{LogIndex, RegionId, Term};

use super::backup::layout::RegionLayout;

/// Time between two checks whether the entries of a cut are executed.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A valid cut.
pub(crate) struct Taken {
    pub(crate) cutting: Cutting,
    /// The Unix time of its moment.
    pub(crate) unix_ms: u64,
    /// The greatest id that a Region besides the Root ever had, or 0.
    pub(crate) last_region: u64,
}

/// Takes a cut, with one try for each of `stop_limits_ms`. Its entries are then executed, also on this node if it has their Region.
pub(crate) async fn take(shared: &Shared, stop_limits_ms: &[u32]) -> anyhow::Result<Taken> {
    // No leader is stopped while another one cannot answer.
    catch_up(shared, &shared.regions.targets()).await?;
    let layout = RegionLayout::of(shared);
    let regions = layout
        .regions(shared)
        .context("a Region is being created")?;
    let (cutting, unix_ms) = stop_together(shared, &regions, stop_limits_ms).await?;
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
    Ok(Taken {
        cutting,
        unix_ms,
        last_region: layout.last_region,
    })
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
async fn stop_together(
    shared: &Shared,
    regions: &[Target],
    stop_limits_ms: &[u32],
) -> anyhow::Result<(Cutting, u64)> {
    let ids: Vec<RegionId> = regions.iter().map(|region| region.id()).collect();
    for &stop_ms in stop_limits_ms {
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
