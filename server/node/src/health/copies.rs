//! On which nodes a Region has its copies, and how each copy is doing: for the status page and RAFT.SHARD STATUS.

use storage::ids::{FIRST_REGION, RegionId, StoreId};
use storage::proto::shard::placed_replica;

use super::report::Reports;
use crate::services::Shared;

/// A follower counts as behind if it lacks this many entries. Even one that keeps up lacks a few.
pub(super) const FAR_BEHIND_ENTRIES: u64 = 1_000;

/// How a copy is doing. Greater is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CopyState {
    /// It keeps up with its leader, or leads.
    Current,
    /// Its node answers, but its Region has no leader to compare it with.
    Leaderless,
    /// It is being created, or is catching up.
    Behind,
    /// Its node does not answer.
    Missing,
}

impl CopyState {
    /// The state in words.
    pub fn name(self) -> &'static str {
        match self {
            Self::Current => "up to date",
            Self::Leaderless => "in election",
            Self::Behind => "catching up",
            Self::Missing => "no answer",
        }
    }
}

/// The copies of one Region.
pub struct RegionCopies {
    /// `None` unless the leader and a majority of the voters answer.
    pub leader: Option<StoreId>,
    /// In the order of the nodes' ids.
    pub all: Vec<(StoreId, CopyState)>,
}

impl RegionCopies {
    /// Returns the copies of a Region, from this node's state and the reports.
    pub fn of(shared: &Shared, reports: &Reports, id: RegionId) -> Self {
        let root = shared.regions.root();
        let (shard, status) = (root.shard(), root.status());
        let (voters, mut stores, joining, leader): (Vec<_>, Vec<_>, Vec<_>, _) =
            if let Some(placement) = shard.map().placement(id) {
                let replicas = placement.replicas.iter();
                let joining = replicas.filter(|it| it.state() == placed_replica::State::Joining);
                (
                    status.members.voters_of(placement).collect(),
                    placement.taken().collect(),
                    joining.map(|it| StoreId(it.store)).collect(),
                    reports.leader_of(id).map(|(store, _)| store),
                )
            } else {
                let members = || status.members.list.iter();
                let (joined, joining): (Vec<_>, Vec<_>) = members().partition(|it| it.has_joined());
                (
                    members().filter(|it| it.voter).map(|it| it.store).collect(),
                    joined.iter().map(|it| it.store).collect(),
                    joining.iter().map(|it| it.store).collect(),
                    shared.regions.get(id).and_then(|region| region.leader()),
                )
            };
        // Until the other nodes notice, they still name a leader that is gone or has lost its majority.
        let answering = voters.iter().filter(|store| reports.of(**store).is_some());
        let has_majority = 2 * answering.count() > voters.len();
        let leader = leader.filter(|store| has_majority && reports.of(*store).is_some());
        // A follower that waits for a snapshot is not among the live members, however few entries it lacks.
        let has_live_members = id == FIRST_REGION && !status.live_members.is_empty();
        let state = |store: StoreId| match leader {
            _ if reports.of(store).is_none() => CopyState::Missing,
            None => CopyState::Leaderless,
            Some(leader) if leader == store => CopyState::Current,
            Some(_) if joining.contains(&store) => CopyState::Behind,
            Some(_) if has_live_members && !status.live_members.contains(&store) => {
                CopyState::Behind
            }
            Some(leader) if is_far_behind(reports, id, store, leader) => CopyState::Behind,
            Some(_) => CopyState::Current,
        };
        stores.extend(&joining);
        stores.sort_unstable();
        Self {
            leader,
            all: stores.into_iter().map(|it| (it, state(it))).collect(),
        }
    }

    /// The nodes whose copies are missing.
    pub fn missing(&self) -> impl Iterator<Item = StoreId> {
        let missing = self.all.iter().filter(|(_, it)| *it == CopyState::Missing);
        missing.map(|(store, _)| *store)
    }
}

fn is_far_behind(reports: &Reports, id: RegionId, store: StoreId, leader: StoreId) -> bool {
    if id == FIRST_REGION {
        let lag = reports.of(leader).and_then(|it| it.lag.get(&store.get()));
        return lag.is_some_and(|lag| *lag >= FAR_BEHIND_ENTRIES);
    }
    let commit_index = |store| {
        let mut regions = reports.of(store)?.regions.iter();
        Some(regions.find(|it| it.id == id.get())?.commit_index)
    };
    commit_index(store)
        .is_none_or(|own| commit_index(leader).unwrap_or(0) >= own + FAR_BEHIND_ENTRIES)
}
