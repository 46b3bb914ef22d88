//! A node's side of the standby site: it stores the points, reports its replicas, and takes part in a promotion.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use base::config::AppendFsync;
use node::region::Region;
use node::services::Shared;
use node::store::StopMode;
use os::beat;
use os::logging::Recurring;
use storage::ids::{FIRST_REGION, LogIndex, RegionId};
use storage::proto::standby::query::Of;
use storage::proto::standby::{
    Ballot, Mark, Notice, Point, Promotion, Proposal, Query, ReplicaReport, Report, StandbyState,
};

use super::points::{may_reach, order};
use crate::cluster::join::Joined;
use crate::cluster::next_start::{self, NextStart};

/// The points that a node keeps. An older one helps if a power failure has shortened the logs.
const KEPT_POINTS: usize = 4;

/// The longest wait of a checkpoint whose replica has passed the point already. That is time for the next cut to become a point.
const PASSED_LIMIT: Duration = Duration::from_millis(2500);

/// After this time without a new point, although all Regions have leaders, the point is given up. Otherwise the replicas would stop
/// applying entries, because their changes could not leave the memory.
const STUCK_LIMIT: Duration = Duration::from_secs(30);

/// How long a promotion waits for the Root's lock.
const LOCK_LIMIT: Duration = Duration::from_secs(1);

static CANNOT_STORE: Recurring = Recurring::new();

/// Follows this node's role, for as long as the future is polled.
pub(super) async fn run(shared: &Arc<Shared>) -> ! {
    let mut waits = Waits::default();
    loop {
        let status = shared.regions.root().status();
        let members = &status.members;
        let is_primary = !members.is_standby(shared.store.id);
        let distant = members.at_site(true).filter(|_| is_primary);
        *shared.standby.distant.write() = distant.map(|it| it.store).collect();
        note_sites(
            shared,
            members.has_standby().then_some(&members.sites.primary),
        );
        if shared.standby.hold.is_on() {
            waits.excuse_overdue(shared);
            // A node that has just started may not have replayed its own site yet.
            if is_primary
                && status.applied_index >= status.commit_index
                && !settled_primary(shared).is_empty()
            {
                let _ = change(shared, |state| {
                    (state.points, state.accepted) = (Vec::new(), None)
                })
                .await;
            }
        }
        beat::next(if members.has_standby() {
            Duration::from_millis(100)
        } else {
            beat::SLOW
        })
        .await;
    }
}

/// Begins with a new notice at the start, and whenever the `primary` site changes.
fn note_sites(shared: &Shared, primary: Option<&String>) {
    let primary = primary.cloned().unwrap_or_default();
    if shared.standby.notice.lock().0.primary != primary {
        // After a restart without a link, this is all that a standby node knows.
        let is_new_process = shared.standby.notice.lock().1 == 0;
        let is_standby = shared.regions.root().members().is_standby(shared.store.id);
        let point = (is_new_process && is_standby)
            .then(|| own_points(shared).pop())
            .flatten();
        let notice = Notice {
            primary,
            is_intact: point.is_some(),
            point,
        };
        *shared.standby.notice.lock() = (notice, shared.store.time.unix_now_ms());
    }
}

/// Since when the checkpoint of each Region has waited, with its index and the limit at that time.
#[derive(Default)]
struct Waits(BTreeMap<RegionId, ((LogIndex, Option<LogIndex>), Instant)>);

impl Waits {
    /// Lets checkpoints pass that wait in vain. Without a leader the primary site may be lost, and the point must stay.
    fn excuse_overdue(&mut self, shared: &Shared) {
        let (hold, regions) = (&shared.standby.hold, shared.regions.each());
        let may_excuse = regions.iter().all(|it| it.leader().is_some())
            && shared.standby.state().accepted.is_none();
        let before = std::mem::take(&mut self.0);
        for region in regions.iter().filter(|_| may_excuse) {
            let (id, held) = (region.id(), hold.of(region.id()));
            let Some(index) = held.waiting else {
                continue;
            };
            let limit = hold.limit(id);
            let has_passed = limit < Some(held.passed.max(region.status().checkpoint_index));
            let state = (index, limit.filter(|_| !has_passed));
            let since = before
                .get(&id)
                .filter(|it| it.0 == state)
                .map_or_else(Instant::now, |it| it.1);
            if since.elapsed()
                >= if has_passed {
                    PASSED_LIMIT
                } else {
                    STUCK_LIMIT
                }
            {
                hold.excuse(id, index);
            }
            self.0.insert(id, (state, since));
        }
    }
}

/// The name of the primary site, once it has all votes in the Regions of this node. Empty before.
fn settled_primary(shared: &Shared) -> String {
    let root = shared.regions.root().members();
    let votes_far = |region: &Region| {
        let members = region.status().members;
        (members.list.iter()).any(|it| it.voter && root.is_standby(it.store))
    };
    match shared.regions.any(votes_far) {
        true => String::new(),
        false => root.sites.primary.clone(),
    }
}

/// Changes the stored state, on another thread.
async fn change(
    shared: &Arc<Shared>,
    change: impl FnOnce(&mut StandbyState) + Send + 'static,
) -> anyhow::Result<()> {
    let own = Arc::clone(shared);
    let changed = tokio::task::spawn_blocking(move || own.standby.change(change)).await?;
    Ok(changed.inspect_err(|error| {
        CANNOT_STORE.warn(
            "cannot write the file `standby`. Check the disk",
            error.to_string(),
        );
    })?)
}

/// Answers a node of either site.
pub async fn answer(shared: &Arc<Shared>, query: Query) -> anyhow::Result<Report> {
    match query.of.context("this node does not know the query")? {
        Of::Notice(notice) => {
            take_notice(shared, notice).await?;
            return Ok(report(shared));
        }
        Of::Prepare(ballot) => {
            change(shared, move |state| {
                if rank(Some(ballot)) > rank(state.promised) && ballot.number > 0 {
                    state.promised = Some(ballot);
                }
            })
            .await?;
        }
        Of::Accept(proposal) => accept(shared, proposal).await?,
        Of::Commit(promotion) => restart_for(shared, promotion)?,
    }
    let (state, status) = (shared.standby.state(), shared.regions.root().status());
    Ok(Report {
        points: own_points(shared),
        promised: state.promised,
        accepted: state.accepted,
        next_store_id: status.members.next_store.get(),
        is_replaying: !shared.regions.is_sharded() && status.applied_index < status.commit_index,
        ..report(shared)
    })
}

/// Ballots are ordered by this.
pub(super) fn rank(ballot: Option<Ballot>) -> (u64, u64) {
    ballot.map_or((0, 0), |it| (it.number, it.store))
}

async fn take_notice(shared: &Arc<Shared>, notice: Notice) -> anyhow::Result<()> {
    let members = shared.regions.root().members();
    if notice.primary != members.sites.primary {
        return Ok(());
    }
    let (point, known) = (notice.point.clone(), shared.standby.notice.lock().0.clone());
    let order_of = |notice: &Notice| notice.point.as_ref().map(order);
    let is_new = order_of(&notice) > order_of(&known);
    if let Some(point) = point.filter(|_| is_new && members.is_standby(shared.store.id)) {
        change(shared, |state| {
            // The primary site is back, so a promotion that has not begun is over.
            state.accepted = None;
            if !point.is_sharded {
                state.points.clear();
            } else if state.points.last().is_none_or(|it| it.marks != point.marks) {
                state.points.push(point);
                state
                    .points
                    .drain(..state.points.len().saturating_sub(KEPT_POINTS));
            }
        })
        .await?;
    }
    let known = &mut *shared.standby.notice.lock();
    if order_of(&notice) >= order_of(&known.0) {
        *known = (notice, shared.store.time.unix_now_ms());
    }
    Ok(())
}

/// The points that this node knows, the oldest first.
fn own_points(shared: &Shared) -> Vec<Point> {
    let mut points = shared.standby.state().points;
    let announced = shared.standby.notice.lock().0.point.clone();
    if let Some(root) = shared.regions.root().try_memory(LOCK_LIMIT)
        && let applied = root.apply_state()
        && !root.shard().is_sharded()
        && applied.applied_index > 0
    {
        let (index, term) = (applied.applied_index, applied.applied_term);
        points.push(Point {
            unix_ms: applied.now_ms.saturating_sub(shared.store.time.skew_ms()),
            marks: [(FIRST_REGION.get(), Mark { index, term })].into(),
            is_sharded: false,
        });
    }
    // Without writes, the data stays that of later moments.
    if let Some((last, announced)) = points.last_mut().zip(announced)
        && last.marks == announced.marks
    {
        last.unix_ms = last.unix_ms.max(announced.unix_ms);
    }
    points
}

fn report(shared: &Shared) -> Report {
    let regions = shared.regions.each();
    Report {
        replicas: regions
            .iter()
            .map(|it| (it.id().get(), replica(shared, it)))
            .collect(),
        primary: settled_primary(shared),
        ..Report::default()
    }
}

fn replica(shared: &Shared, region: &Region) -> ReplicaReport {
    let (status, settings) = (region.status(), shared.store.config.load());
    let own = status.members.get(shared.store.id);
    let has_keys = own.is_some() && (!settings.memory_only || region.snapshot().is_ok());
    let earliest = match shared.regions.is_sharded() || shared.standby.hold.is_on() {
        true => status
            .checkpoint_index
            .max(shared.standby.hold.of(region.id()).passed),
        false => LogIndex(0),
    };
    let stored = match settings.appendfsync == AppendFsync::Always && !settings.memory_only {
        true => status.synced_index.max(status.applied_index),
        false => status.last_index,
    };
    ReplicaReport {
        replica_id: own.map_or(0, |it| it.replica_id),
        earliest: has_keys.then_some(earliest.get()),
        commit: status.commit_index.get(),
        last: Some(Mark {
            index: status.last_index.get(),
            term: status.last_term.get(),
        }),
        stored: stored.get(),
        conf_ver: status.members.conf_ver,
    }
}

/// Accepts a promotion, unless a later attempt has begun. That holds the checkpoints at its point. Fails if one has passed it meanwhile.
async fn accept(shared: &Arc<Shared>, proposal: Proposal) -> anyhow::Result<()> {
    let promotion = proposal.promotion.clone().unwrap_or_default();
    change(shared, |state| {
        if rank(proposal.ballot) >= rank(state.promised) {
            (state.promised, state.accepted) = (proposal.ballot, Some(proposal));
        }
    })
    .await?;
    let replicas = report(shared).replicas;
    let is_reachable = |(id, mark): (&u64, &Mark)| {
        !promotion.keeps(RegionId(*id), shared.store.id.get())
            || replicas.get(id).is_some_and(|it| may_reach(it, *mark))
    };
    if !promotion
        .point
        .iter()
        .flat_map(|it| &it.marks)
        .all(is_reachable)
    {
        change(shared, |state| state.accepted = None).await?;
    }
    Ok(())
}

fn restart_for(shared: &Shared, promotion: Promotion) -> anyhow::Result<()> {
    let own = shared.store.id.get();
    ensure!(
        promotion.stores.iter().any(|it| it.store_id == own),
        "this node takes no part"
    );
    tracing::warn!(
        "the site {} is promoted: this node restarts as a member of the new cluster",
        promotion.site
    );
    let next = match promotion.emptied.contains(&own) {
        true => NextStart::Join(Joined {
            store: shared.store.id,
            cluster_id: promotion.cluster_id[..].try_into()?,
            members: promotion.stores,
        }),
        false => NextStart::Promote(promotion),
    };
    next_start::note(&shared.store.config.load().dir, &next)?;
    shared.store.stop.send_replace(StopMode::Restart);
    Ok(())
}

/// For a node that finds its cluster replaced: restarts it for the promotion that it has accepted. Returns false if there is none.
pub fn resume_promotion(shared: &Shared) -> bool {
    let accepted = shared.standby.state().accepted.and_then(|it| it.promotion);
    *shared.store.stop.borrow() == StopMode::Restart
        || accepted.is_some_and(|it| restart_for(shared, it).is_ok())
}
