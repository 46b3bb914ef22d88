//! Counts the voters that have the writes, for WAIT and WAITAOF. The Region with the fewest copies decides.
//!
//! A leader knows each voter's progress. Any other node knows only that a majority has the writes. In a sharded cluster no node leads all
//! Regions, so a node that needs more than a majority asks the others for their progress. For a Region that it lacks, it has only these
//! reports.

use std::time::Duration;

use futures_util::future::join_all;
use node::health::report::{Reports, TIMEOUT, Topic};
use node::route::Target;
use node::services::{Shared, members};
use raftstore::Role;
use storage::ids::{LogIndex, RegionId, StoreId};
use storage::proto::stats::{RegionReport, Report};
use tokio::time::{Instant, sleep, timeout_at};

use super::replicas::Replicas;

/// Time between two checks of the voters' progress, which is published once a tick.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A position in the log of each Region.
pub(super) struct WrittenPositions(Vec<(RegionId, LogIndex)>);

impl WrittenPositions {
    /// The positions that this node has executed, or has seen in responses.
    pub(super) fn applied(shared: &Shared) -> Self {
        let place = |target: &Target| match target {
            Target::Replica(region) => (
                region.id(),
                LogIndex(region.memory().apply_state().applied_index),
            ),
            Target::Remote(remote) => (remote.id(), remote.executed()),
        };
        Self(shared.regions.targets().iter().map(place).collect())
    }

    /// Positions that cover all acknowledged writes. A leader has executed them; another node asks it. `None` if no leader appears in time.
    pub(super) async fn acknowledged(shared: &Shared, deadline: Option<Instant>) -> Option<Self> {
        let reach = |id| async move {
            loop {
                let is_behind_all = match shared.regions.target(id) {
                    Some(Target::Replica(region)) => {
                        region.leads() || before(deadline, region.barrier()).await?.is_ok()
                    }
                    Some(Target::Remote(remote)) => {
                        before(deadline, shared.regions.confirm(&remote, false))
                            .await?
                            .is_ok()
                    }
                    None => true,
                };
                if is_behind_all {
                    return Some(());
                }
                if !is_left(deadline) {
                    return None;
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        let reached = join_all(shared.regions.targets().iter().map(Target::id).map(reach)).await;
        reached
            .iter()
            .all(Option::is_some)
            .then(|| Self::applied(shared))
    }

    /// How many voters besides the leader have these writes in their logs.
    pub(super) fn holding(&self, shared: &Shared, reports: &[Report]) -> u64 {
        self.least(shared, |target, index| {
            let confirming =
                followers(shared, target, reports).filter(|it| it.commit_index >= index.get());
            let known = match target {
                Target::Replica(region) => {
                    let status = region.status();
                    Replicas::of(&status).holding(index, &status)
                }
                Target::Remote(_) => {
                    members::voters(&shared.regions.root().members(), target).len() as u64 / 2
                }
            };
            known.max(confirming.count() as u64)
        })
    }

    /// Whether these writes are on the leader's disk (1 or 0), and on how many other voters' disks.
    pub(super) fn synced(&self, shared: &Shared, reports: &[Report]) -> (u64, u64) {
        // Beyond its commit index, a node may have synced the entries of another term.
        let has_synced = |it: &RegionReport, index: LogIndex| {
            it.commit_index.min(it.synced_index) >= index.get()
        };
        let local = self.least(shared, |target, index| {
            u64::from(match target.replica().map(|region| region.status()) {
                Some(status) if status.role == Role::Leader => status.synced_index >= index,
                Some(status) => status.majority_synced_index >= index,
                None => replicas(target, reports).any(|(_, it)| it.leads && has_synced(it, index)),
            })
        });
        let others = self.least(shared, |target, index| {
            let confirming = followers(shared, target, reports).filter(|it| has_synced(it, index));
            let status = target.replica().map(|region| region.status());
            let known = status.map_or(0, |status| Replicas::of(&status).synced(index, &status));
            known.max(confirming.count() as u64)
        });
        (local, others)
    }

    /// Asks all nodes to sync their logs up to these positions.
    pub(super) async fn want_synced(&self, shared: &Shared, deadline: Option<Instant>) {
        for (target, index) in self.present(shared) {
            match target {
                Target::Replica(region) => region.want_synced(index),
                // The next round asks again.
                Target::Remote(remote) => {
                    drop(before(deadline, shared.regions.confirm(&remote, true)).await)
                }
            }
        }
    }

    fn least(&self, shared: &Shared, count: impl Fn(&Target, LogIndex) -> u64) -> u64 {
        let counts = self
            .present(shared)
            .map(|(target, index)| count(&target, index));
        counts.min().unwrap_or(0)
    }

    fn present(&self, shared: &Shared) -> impl Iterator<Item = (Target, LogIndex)> {
        self.0
            .iter()
            .filter_map(|(id, index)| Some((shared.regions.target(*id)?, *index)))
    }
}

/// The nodes' reports on their replicas of a Region.
fn replicas<'r>(
    target: &Target,
    reports: &'r [Report],
) -> impl Iterator<Item = (StoreId, &'r RegionReport)> {
    let id = target.id().get();
    reports.iter().filter_map(move |report| {
        Some((
            StoreId(report.store_id),
            report.regions.iter().find(|it| it.id == id)?,
        ))
    })
}

/// The reports of a Region's voters besides its leader.
fn followers<'r>(
    shared: &Shared,
    target: &Target,
    reports: &'r [Report],
) -> impl Iterator<Item = &'r RegionReport> {
    let voters = members::voters(&shared.regions.root().members(), target);
    let leader = target.leader();
    let follows = move |store| leader.is_some_and(|it| it != store) && voters.contains(&store);
    replicas(target, reports).filter_map(move |(store, it)| follows(store).then_some(it))
}

/// Asks all nodes for their progress, if the cluster is sharded.
pub(super) async fn ask_all(shared: &Shared, deadline: Option<Instant>) -> Vec<Report> {
    if !shared.regions.is_sharded() {
        return Vec::new();
    }
    let left = deadline.map_or(TIMEOUT, |deadline| {
        deadline.saturating_duration_since(Instant::now())
    });
    Reports::within(left.clamp(POLL_INTERVAL, TIMEOUT), Topic::State, shared)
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
