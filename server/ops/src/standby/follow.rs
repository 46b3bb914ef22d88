//! A node's side of the standby site: it stores the points, reports its replicas, and takes part in a promotion.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use base::config::AppendFsync;
use node::region::Region;
use node::services::Shared;
use node::store::StopMode;
use os::beat;
use os::logging::Recurring;
use raftstore::Status;
use storage::ids::{FIRST_REGION, RegionId};
use storage::proto::standby::query::Of;
use storage::proto::standby::{
    Ballot, Mark, Notice, Point, Promotion, Proposal, Query, ReplicaReport, Report, StandbyState,
};

use super::points::{may_reach, order};
use super::replicas::{self, ReplicaFacts, Waits};
use crate::cluster::join::Joined;
use crate::cluster::next_start::{self, NextStart};

/// How long a promotion waits for the Root's lock.
const LOCK_LIMIT: Duration = Duration::from_secs(1);

static CANNOT_STORE: Recurring = Recurring::new();

/// Follows this node's role, for as long as the future is polled.
pub(super) async fn run(shared: &Arc<Shared>) -> ! {
    let (mut waits, mut directive) = (
        Waits::default(),
        Some(shared.store.config.load().site.clone()),
    );
    loop {
        let status = shared.regions.root().status();
        let members = &status.members;
        let (is_primary, joined) = (
            !members.is_standby(shared.store.id),
            members.site_of(shared.store.id),
        );
        let is_known = members.get(shared.store.id).is_some()
            && !joined.is_empty()
            && status.applied_index >= status.commit_index;
        if let Some(site) = directive
            .take_if(|_| is_known)
            .filter(|it| !it.is_empty() && it != joined)
        {
            tracing::warn!(
                "site {site} is ignored: this node has joined the site {joined}. Correct the directive"
            );
        }
        let distant = members.at_site(true).filter(|_| is_primary);
        *shared.standby.distant.write() = distant.map(|it| it.store).collect();
        note_sites(
            shared,
            members.has_standby().then_some(&members.sites.primary),
        );
        if shared.standby.hold.is_on() {
            if shared.standby.state().accepted.is_none() {
                waits.excuse_overdue(&shared.standby.hold, &statuses(shared), Instant::now());
            }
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

fn statuses(shared: &Shared) -> Vec<Status> {
    shared.regions.each().iter().map(|it| it.status()).collect()
}

fn settled_primary(shared: &Shared) -> String {
    replicas::settled_primary(&shared.regions.root().members(), &statuses(shared))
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
            let points = Vec::from_iter(shared.standby.state().points.pop());
            return Ok(Report {
                points,
                ..report(shared)
            });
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
        change(shared, |state| replicas::add_point(state, point)).await?;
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
    let (settings, hold) = (shared.store.config.load(), &shared.standby.hold);
    let facts = ReplicaFacts {
        has_keys: !settings.memory_only || region.snapshot().is_ok(),
        goes_back: shared.regions.is_sharded() || hold.is_on(),
        syncs: settings.appendfsync == AppendFsync::Always && !settings.memory_only,
    };
    replicas::report(&region.status(), shared.store.id, hold, &facts)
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
