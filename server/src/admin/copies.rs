//! How many voters have what was written: the answers of WAIT and WAITAOF. The Region with the fewest copies counts.
//!
//! A leader knows how far each voter is. Any other Store knows only that a majority has the writes. In a sharded cluster no Store leads
//! all Regions, so a Store that needs more than a majority asks the others how far they are.

use std::sync::Arc;
use std::time::Duration;

use storage::ids::{LogIndex, RegionId, StoreId};
use storage::proto::insight::{RegionReport, Report};
use tokio::time::{Instant, sleep, timeout_at};

use super::replicas::Replicas;
use crate::health::report::{PATIENCE, Reports, Topic};
use crate::raftstore::{Role, Status};
use crate::region::Region;
use crate::services::Shared;

/// Between two looks at the voters' progress, which is published once a tick.
pub(super) const LOOK_INTERVAL: Duration = Duration::from_millis(5);

/// A place in the log of each Region.
pub(super) struct Written(Vec<(RegionId, LogIndex)>);

impl Written {
    /// What this Store has executed.
    pub(super) fn applied(shared: &Shared) -> Self {
        let place = |region: &Arc<Region>| {
            (
                region.id(),
                LogIndex(region.memory().apply_state().applied_index),
            )
        };
        Self(shared.regions.each().iter().map(place).collect())
    }

    /// Behind everything that was acknowledged. A leader has executed that; another Store asks it. `None` when nobody leads in time.
    pub(super) async fn acknowledged(shared: &Shared, deadline: Option<Instant>) -> Option<Self> {
        for region in shared.regions.each() {
            while !region.leads()
                && !region.has_ended()
                && before(deadline, region.barrier()).await?.is_err()
            {
                if !is_left(deadline) {
                    return None;
                }
                sleep(LOOK_INTERVAL).await;
            }
        }
        Some(Self::applied(shared))
    }

    /// How many voters besides the leader have it in their logs.
    pub(super) fn holding(&self, shared: &Shared, reports: &[Report]) -> u64 {
        self.least(shared, |id, status, index| {
            let told = followers(id, status, reports).filter(|it| it.commit_index >= index.get());
            Replicas::of(status)
                .holding(index, status)
                .max(told.count() as u64)
        })
    }

    /// Whether it is on the leader's disk, 1 or 0, and on how many other voters'.
    pub(super) fn synced(&self, shared: &Shared, reports: &[Report]) -> (u64, u64) {
        let local = self.least(shared, |_, status, index| match status.role {
            Role::Leader => (status.synced_index >= index).into(),
            _ => (status.majority_synced_index >= index).into(),
        });
        let others = self.least(shared, |id, status, index| {
            // Beyond its commit index, a Store may have synced the entries of another term.
            let told = followers(id, status, reports)
                .filter(|it| it.commit_index.min(it.synced_index) >= index.get());
            Replicas::of(status)
                .synced(index, status)
                .max(told.count() as u64)
        });
        (local, others)
    }

    /// Has all Stores sync their logs up to there.
    pub(super) fn want_synced(&self, shared: &Shared) {
        self.present(shared)
            .for_each(|(region, index)| region.want_synced(index));
    }

    fn least(&self, shared: &Shared, count: impl Fn(RegionId, &Status, LogIndex) -> u64) -> u64 {
        self.present(shared)
            .map(|(region, index)| count(region.id(), &region.status(), index))
            .min()
            .unwrap_or(0)
    }

    fn present(&self, shared: &Shared) -> impl Iterator<Item = (Arc<Region>, LogIndex)> {
        self.0
            .iter()
            .filter_map(|(id, index)| Some((shared.regions.get(*id)?, *index)))
    }
}

/// What the voters of a Region besides its leader have reported of it.
fn followers<'r>(
    id: RegionId,
    status: &Status,
    reports: &'r [Report],
) -> impl Iterator<Item = &'r RegionReport> {
    let follows = |store| {
        status.leader.is_some_and(|leader| leader != store)
            && status.members.get(store).is_some_and(|member| member.voter)
    };
    let reports = reports
        .iter()
        .filter(move |report| follows(StoreId(report.store_id)));
    reports.filter_map(move |report| report.regions.iter().find(|it| it.id == id.get()))
}

/// How far all Stores are, if the cluster is sharded.
pub(super) async fn ask_all(shared: &Shared, deadline: Option<Instant>) -> Vec<Report> {
    if !shared.regions.is_sharded() {
        return Vec::new();
    }
    let left = deadline.map_or(PATIENCE, |deadline| {
        deadline.saturating_duration_since(Instant::now())
    });
    Reports::within(left.clamp(LOOK_INTERVAL, PATIENCE), Topic::State, shared)
        .await
        .answered
}

pub(super) fn is_left(deadline: Option<Instant>) -> bool {
    deadline.is_none_or(|deadline| Instant::now() < deadline)
}

async fn before<T>(deadline: Option<Instant>, future: impl Future<Output = T>) -> Option<T> {
    match deadline {
        Some(deadline) => timeout_at(deadline, future).await.ok(),
        None => Some(future.await),
    }
}
