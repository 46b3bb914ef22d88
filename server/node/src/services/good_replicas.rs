//! The replicas that count for `min-replicas-to-write`: the members other than the leader, and this node's Redis replicas.
//!
//! Every node counts for its own clients, from the live members that the leader reports (`raftstore::peer::membership::live_members`). So the count
//! survives a change of leader. A process starts at zero, until it hears from a leader.
//!
//! | a member | counts |
//! |---|---|
//! | is a live member of every Region that is not placed | yes; among placed Regions, the one with the fewest such members decides |
//! | is silent, or needs a snapshot | for `min-replicas-max-lag` after it was last a live member |
//! | is killed, stopped or removed | no, like a replica of Redis whose connection has closed |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use base::config::Settings;
use parking_lot::Mutex;
use storage::ids::StoreId;

use super::Shared;
use super::members::is_linked;

/// A member has ended if its link breaks this soon after it left the live members. The link to a silent member lasts longer.
const ENDED_WITHIN: Duration = Duration::from_secs(1);

/// This node's count of good replicas.
#[derive(Debug, Default)]
pub struct GoodReplicas {
    /// The number that is required. 0: the directive is off.
    wanted: AtomicU64,
    /// The result of the last count.
    counted: AtomicU64,
    /// When each member that still counts was last seen among the live members.
    seen: Mutex<BTreeMap<StoreId, Instant>>,
}

impl GoodReplicas {
    /// A very cheap check. If it returns false, [`are_too_few`] is false too.
    #[inline]
    pub fn may_be_too_few(&self) -> bool {
        self.counted.load(Ordering::Relaxed) < self.wanted.load(Ordering::Relaxed)
    }

    /// Applies the directives.
    pub fn apply_settings(&self, settings: &Settings) {
        let wanted = settings.replication.wanted_replicas();
        self.counted.store(0, Ordering::Relaxed);
        self.wanted.store(wanted, Ordering::Relaxed);
    }
}

/// Whether writes are refused. Counts again before it returns true. A cluster that copies a Redis server needs no replicas.
#[inline]
pub fn are_too_few(shared: &Shared) -> bool {
    shared.good_replicas.may_be_too_few()
        && !shared.regions.root().has_primary()
        && count_too_few(shared)
}

/// Counts again, and returns whether the count is below `min-replicas-to-write`.
pub fn count_too_few(shared: &Shared) -> bool {
    count(shared).is_some() && shared.good_replicas.may_be_too_few()
}

/// The members that are live in all Regions that are not placed. A new Region counts only once its first leader reports live members.
fn live_members(shared: &Shared) -> BTreeSet<StoreId> {
    let live_member_lists = shared
        .regions
        .each()
        .into_iter()
        .filter(|region| !region.is_placed())
        .map(|region| region.status().live_members);
    live_member_lists
        .filter(|live_members| !live_members.is_empty())
        .reduce(|common, live_members| &common & &live_members)
        .unwrap_or_default()
}

/// Counts again; returns `None` while the directive is off. It must be called several times a second.
pub fn count(shared: &Shared) -> Option<u64> {
    let good = &shared.good_replicas;
    if good.wanted.load(Ordering::Relaxed) == 0 {
        return None;
    }
    let max_lag_seconds = shared.store.config.load().replication.max_lag_seconds;
    let is_recent = |heard: Instant| heard.elapsed().as_secs() <= max_lag_seconds;
    let backlog = shared.regions.root().backlog().facts();
    let of_redis = backlog
        .iter()
        .flat_map(|stream| &stream.replicas)
        .filter(|replica| replica.is_online)
        .filter(|replica| replica.acknowledged.is_some_and(|(_, at)| is_recent(at)));

    let mut seen = good.seen.lock();
    let status = shared.regions.root().status();
    let mut live_members = live_members(shared);
    live_members.retain(|store| !status.members.is_standby(*store));
    seen.extend(live_members.iter().map(|store| (*store, Instant::now())));
    seen.retain(|store, at| {
        let has_ended = || at.elapsed() < ENDED_WITHIN && !is_linked(shared, *store);
        let is_waited_for = || is_recent(*at) && !has_ended();
        status.members.get(*store).is_some() && (live_members.contains(store) || is_waited_for())
    });
    let root = shared.regions.root().shard();
    let placements = root.map().placements.values();
    let copies = placements.map(|it| it.taken().filter(|store| seen.contains_key(store)).count());
    // One of the members leads, or is about to.
    let counted = (copies.min().unwrap_or(seen.len()).saturating_sub(1) + of_redis.count()) as u64;
    good.counted.store(counted, Ordering::Relaxed);
    Some(counted)
}
