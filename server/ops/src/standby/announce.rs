//! The Root's leader takes cuts, asks the standby nodes how far they are, and announces each point to all nodes.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use node::services::Shared;
use os::beat;
use raftstore::cut::STOP_LIMITS_MS;
use storage::ids::{FIRST_REGION, Term};
use storage::proto::standby::query::Of;
use storage::proto::standby::{Mark, Notice, Point};
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::ask;
use super::points::{Points, order, point_of};
use crate::transfer::cutting;

/// The time between two questions to a standby node, and between two cuts of a single Region.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);

/// The time between two cuts of a sharded cluster. Each pauses all writes for one round trip.
const CUT_INTERVAL: Duration = Duration::from_secs(1);

/// The longest time for one cut.
const CUT_LIMIT: Duration = Duration::from_secs(5);

pub(super) async fn run(shared: &Arc<Shared>) -> ! {
    loop {
        beat::next(beat::SLOW).await;
        if let Some(tenure) = tenure(shared) {
            let points = RefCell::default();
            tokio::select! {
                never = take_cuts(shared, &points) => never,
                () = announce(shared, &points, &tenure) => {}
            }
        }
    }
}

/// The term in which this node leads the Root, and its site, if there is a standby site.
fn tenure(shared: &Shared) -> Option<(Term, String)> {
    let root = shared.regions.root();
    let status = root.has_leader_duties().then(|| root.status())?;
    // A cut across both sites would stop the writers for too long.
    let members = &status.members;
    (members.has_standby() && !members.is_switching())
        .then(|| (status.term, members.sites.primary.clone()))
}

async fn take_cuts(shared: &Shared, points: &RefCell<Points>) -> ! {
    loop {
        let is_sharded = shared.regions.is_sharded();
        let cut = match is_sharded {
            true => cut_of_all(shared).await,
            false => Some(cut_of_root(shared)),
        };
        cut.into_iter().for_each(|it| points.borrow_mut().add(it));
        beat::next(if is_sharded {
            CUT_INTERVAL
        } else {
            ROUND_INTERVAL
        })
        .await;
    }
}

async fn cut_of_all(shared: &Shared) -> Option<Point> {
    let taken = timeout(CUT_LIMIT, cutting::take(shared, &STOP_LIMITS_MS[..1]))
        .await
        .ok()?;
    let taken = taken
        .inspect_err(|error| tracing::debug!("no cut for the standby site: {error}"))
        .ok()?;
    Some(point_of(&taken.cutting, taken.unix_ms))
}

/// It only measures the lag, because a promotion takes all that the standby site has.
fn cut_of_root(shared: &Shared) -> Point {
    let status = shared.regions.root().status();
    let (index, term) = (status.commit_index.get(), status.term.get());
    Point {
        unix_ms: shared.store.time.unix_now_ms(),
        marks: [(FIRST_REGION.get(), Mark { index, term })].into(),
        is_sharded: false,
    }
}

/// Returns when the tenure ends. A node gets one question at a time, so a slow one delays no other.
async fn announce(shared: &Arc<Shared>, points: &RefCell<Points>, own: &(Term, String)) {
    // The previous leader's point stays the newest until there is another one.
    let known = shared.standby.notice.lock().0.clone();
    let mut notice = Notice {
        primary: own.1.clone(),
        ..Some(known)
            .filter(|it| it.primary == own.1)
            .unwrap_or_default()
    };
    let (mut calls, mut asked, mut told) =
        (FuturesUnordered::new(), BTreeSet::new(), BTreeMap::new());
    let mut rounds = interval(ROUND_INTERVAL);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while tenure(shared).as_ref() == Some(own) {
        let members = shared.regions.root().members();
        tokio::select! {
            _ = rounds.tick() => {}
            Some((store, answer)) = calls.next() => {
                asked.remove(&store);
                points.borrow_mut().note(store, answer);
                continue;
            }
        }
        let mut points = points.borrow_mut();
        points.retain(|store| members.is_standby(store));
        notice.point = points.take_complete().or(notice.point);
        let is_intact = notice.point.as_ref().and_then(|it| points.is_intact(it));
        notice.is_intact = is_intact.unwrap_or(notice.is_intact);
        let version = (notice.point.as_ref().map(order), notice.is_intact);
        for store in members.list.iter().map(|it| it.store) {
            let is_due = members.is_standby(store) || told.get(&store) != Some(&version);
            if is_due && asked.insert(store) {
                told.insert(store, (notice.point.as_ref().map(order), notice.is_intact));
                let of = Of::Notice(notice.clone());
                calls.push(async move { (store, ask(shared, store, of).await) });
            }
        }
    }
}
