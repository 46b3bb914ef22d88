//! Findings about the copies of Regions, and about slots that should move and do not.

use os::logging::{counted, named};
use storage::ids::StoreId;
use storage::proto::shard::Placement;
use storage::proto::stats::Finding;

use super::{finding, holds};
use crate::health::report::Reports;
use crate::services::Shared;

/// An election or a flush aborts a move now and then. This many aborts in a row are a problem.
const MANY_FAILURES: u32 = 3;

/// Five copies survive two failures, so five nodes with all data may be intended. More nodes are seldom added for that reason.
const MOST_FULL_COPIES: usize = 5;

pub(super) fn of_sharding(shared: &Shared) -> Vec<Finding> {
    let mut found = holds::of_holds(shared);
    // All nodes know the same map, so only the Root's leader reports on moves.
    if shared.regions.root().leads() {
        found.extend(of_moves(shared, MANY_FAILURES));
    }
    found
}

/// Advice for a cluster that has grown without `shard-replicas`. Nothing is broken, so neither the status page nor an alert shows it.
pub fn of_size(shared: &Shared) -> Option<Finding> {
    let root = shared.regions.root();
    let (shard, nodes) = (root.shard(), root.status().nodes);
    let is_asked_for = shard.map().is_placed() || shared.store.config.load().shard_replicas > 0;
    (shard.map().is_wanted && !is_asked_for && nodes > MOST_FULL_COPIES).then(|| {
        finding(
            format!("Each of the {nodes} nodes executes every write and holds all data, because shard-replicas is not set."),
            "More nodes only add work then: each of nine works up to 1.9 times as hard as each of three. RAFT.CLUSTER SET \
             shard-replicas 3 keeps each Region on three nodes; 5 survives two failures at once. That copies all data once: read \
             docs/sharding.md first.",
        )
    })
}

/// How many copies of Regions are on nodes that this one does not reach. The Root of a placed cluster has no slots, and does not count.
pub fn missing_copies(shared: &Shared) -> usize {
    let root = shared.regions.root();
    let (shard, members) = (root.shard(), root.members());
    let (map, is_away) = (shard.map(), |store: &StoreId| !shared.store.reaches(*store));
    if map.is_placed() {
        let taken = map.placements.values().flat_map(Placement::taken);
        return taken.filter(is_away).count();
    }
    let joined = members.at_site(false).filter(|it| it.has_joined());
    joined.map(|it| it.store).filter(is_away).count() * map.region_ids().count()
}

/// Why Regions do not have the copies that `shard-replicas` asks for.
pub fn of_placement(shared: &Shared, reports: &Reports) -> Vec<Finding> {
    let (root, settings) = (shared.regions.root(), shared.store.config.load());
    let (shard, mut found) = (root.shard(), Vec::new());
    if shared.regions.was_removed() {
        // Its map is out of date, and it has no links.
        return found;
    }
    let map = shard.map();
    for store in &reports.missing {
        let placed = map.placements.iter();
        let placed = placed.filter(|(_, it)| it.replica_of(*store).is_some());
        let regions: Vec<_> = placed.map(|(region, _)| region).collect();
        if !regions.is_empty() {
            let advice = format!(
                "Start the node. If it stays down for {} s, its replicas move to other nodes, if there are any.",
                settings.shard_replace_after_seconds
            );
            let (count, ids) = (counted(regions.len(), "Region"), named("Region", &regions));
            found.push(finding(
                format!(
                    "A replica is missing from {count} because node {store} is unreachable: {ids}."
                ),
                &advice,
            ));
        }
    }
    // Go by the links, not the reports: a node that is only busy must not look lost.
    let answers = |store: &StoreId| shared.store.reaches(*store);
    let members = shared.regions.root().members();
    for (region, placement) in &map.placements {
        let voters = || members.voters_of(placement);
        if voters().filter(answers).count() <= voters().count() / 2 {
            found.push(finding(
                format!("Region {region} has no majority."),
                &format!(
                    "Start its nodes. If they are lost for good, see RAFT.RECOVER REGION {region}."
                ),
            ));
        }
    }
    found
}

/// Returns what delays moves, according to the map. A Region is listed once `least_failures` of its moves in a row were aborted.
pub fn of_moves(shared: &Shared, least_failures: u32) -> Vec<Finding> {
    let shard = shared.regions.root().shard();
    let (map, mut found) = (shard.map(), Vec::new());
    if !shard.is_sharded() || map.is_balanced {
        return found;
    }
    if map.is_paused {
        found.push(finding(
            "Moves of slots are paused.",
            "Send RAFT.SHARD RESUME to continue them.",
        ));
    }
    if map.rest_until_ms > shared.store.time.now_ms() {
        found.push(finding(
            "Moves of slots wait because of FLUSHALL or FLUSHDB.",
            "They resume automatically. Frequent flushes delay them: flush less often until they are done.",
        ));
    }
    if shared.store.reserve.headroom_bytes() == 0
        || shared.regions.any(|region| region.is_low_on_disk())
    {
        found.push(finding(
            "A nearly full disk may keep slots from moving.",
            "Free space on it. LATENCY DOCTOR names the node.",
        ));
    }
    for (region, failures) in map
        .failures
        .iter()
        .filter(|(_, count)| **count >= least_failures)
    {
        found.push(finding(format!("Moves out of Region {region} were aborted: {failures} in a row."),
"They are retried automatically. Elections, flushes, heavy writes and a full disk abort a move. The log of that Region's leader shows the cause."));
    }
    found
}
