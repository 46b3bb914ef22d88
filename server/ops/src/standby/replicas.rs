//! A node's decisions about its own replicas, from their statuses. It does no I/O and reads no clock.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use raftstore::{CheckpointHold, Members, Status};
use storage::ids::{LogIndex, RegionId, StoreId};
use storage::proto::standby::{Mark, Point, ReplicaReport, StandbyState};

/// The points that a node keeps. An older one helps if a power failure has shortened the logs.
const KEPT_POINTS: usize = 4;

/// The longest wait of a checkpoint whose replica has passed the point already. That is time for the next cut to become a point.
const PASSED_LIMIT: Duration = Duration::from_millis(2500);

/// After this time without a new point, although all Regions have leaders, the point is given up. Otherwise the replicas would stop
/// applying entries, because their changes could not leave the memory.
const STUCK_LIMIT: Duration = Duration::from_secs(30);

/// Adds a point that is newer than all that the node knows.
pub fn add_point(state: &mut StandbyState, point: Point) {
    // The primary site is back, so a promotion that has not begun is over.
    state.accepted = None;
    if !point.is_sharded {
        state.points.clear();
    } else if state.points.last().is_none_or(|it| it.marks != point.marks) {
        state.points.push(point);
        let surplus = state.points.len().saturating_sub(KEPT_POINTS);
        state.points.drain(..surplus);
    }
}

/// The name of the primary site, once it has all votes in these Regions. Empty before.
pub fn settled_primary(root: &Members, regions: &[Status]) -> String {
    let mut members = regions.iter().flat_map(|it| &it.members.list);
    match members.any(|it| it.voter && root.is_standby(it.store)) {
        true => String::new(),
        false => root.sites.primary.clone(),
    }
}

/// What a report needs besides a replica's status.
pub struct ReplicaFacts {
    /// Whether its keys are on disk.
    pub has_keys: bool,
    /// Whether a promotion would go back in its log. Otherwise it takes all that was applied.
    pub goes_back: bool,
    /// Whether an entry counts as stored only after a sync.
    pub syncs: bool,
}

/// The report of the node `own` about one replica.
pub fn report(
    status: &Status,
    own: StoreId,
    hold: &CheckpointHold,
    facts: &ReplicaFacts,
) -> ReplicaReport {
    let own = status.members.get(own);
    let earliest = match facts.goes_back {
        true => status.checkpoint_index.max(hold.of(status.region).passed),
        false => LogIndex(0),
    };
    let stored = match facts.syncs {
        true => status.synced_index.max(status.applied_index),
        false => status.last_index,
    };
    ReplicaReport {
        replica_id: own.map_or(0, |it| it.replica_id),
        earliest: (own.is_some() && facts.has_keys).then_some(earliest.get()),
        commit: status.commit_index.get(),
        last: Some(Mark {
            index: status.last_index.get(),
            term: status.last_term.get(),
        }),
        stored: stored.get(),
        conf_ver: status.members.conf_ver,
    }
}

/// Since when the checkpoint of each Region has waited, with its index and the limit at that time.
#[derive(Default)]
pub struct Waits(BTreeMap<RegionId, ((LogIndex, Option<LogIndex>), Instant)>);

impl Waits {
    /// Lets checkpoints pass that wait in vain. Without a leader the primary site may be lost, and the point must stay.
    pub fn excuse_overdue(&mut self, hold: &CheckpointHold, regions: &[Status], now: Instant) {
        let before = std::mem::take(&mut self.0);
        if regions.iter().any(|it| it.leader.is_none()) {
            return;
        }
        for status in regions {
            let (id, held) = (status.region, hold.of(status.region));
            let Some(index) = held.waiting else {
                continue;
            };
            let limit = hold.limit(id);
            let has_passed = limit < Some(held.passed.max(status.checkpoint_index));
            let state = (index, limit.filter(|_| !has_passed));
            let since = before
                .get(&id)
                .filter(|it| it.0 == state)
                .map_or(now, |it| it.1);
            let longest = if has_passed {
                PASSED_LIMIT
            } else {
                STUCK_LIMIT
            };
            if now - since >= longest {
                hold.excuse(id, index);
            }
            self.0.insert(id, (state, since));
        }
    }
}
