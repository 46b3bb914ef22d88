//! Findings about slots that should move and do not. All Stores know the same map, so only the Root's leader reports them.

use storage::ids::StoreId;
use storage::level::PLACEMENT;
use storage::proto::insight::Finding;
use storage::proto::shard::Placement;

use super::finding;
use crate::health::report::Reports;
use crate::services::Shared;

/// An election or a flush aborts a move now and then. This many aborts in a row are a problem.
const MANY_FAILURES: u32 = 3;

pub(super) fn of_sharding(shared: &Shared) -> Vec<Finding> {
    if shared.regions.root().leads() {
        of_moves(shared, MANY_FAILURES)
    } else {
        Vec::new()
    }
}

/// How many copies of Regions are on Stores that this one does not reach.
pub fn missing_copies(shared: &Shared) -> usize {
    let shard = shared.regions.root().shard();
    let taken = shard.map().placements.values().flat_map(Placement::taken);
    taken.filter(|store| !shared.store.reaches(*store)).count()
}

/// Why Regions do not have the copies that `shard-replicas` asks for.
pub fn of_placement(shared: &Shared, reports: &Reports) -> Vec<Finding> {
    let (root, settings) = (shared.regions.root(), shared.store.config.load());
    let (shard, mut found) = (root.shard(), Vec::new());
    let map = shard.map();
    if map.is_wanted && settings.shard_replicas > 0 && root.level() < PLACEMENT {
        found.push(finding(
            "shard-replicas has no effect yet.",
            "Update all nodes.",
        ));
    }
    for (store, _) in &reports.missing {
        let seats = map
            .placements
            .values()
            .filter(|it| it.seat_of(*store).is_some())
            .count();
        if seats > 0 {
            let advice = format!(
                "Start it. After {} s of silence they are copied to other nodes, if there are any.",
                settings.shard_replace_after_seconds
            );
            found.push(finding(
                format!("{seats} Regions lack their copy on node {store}."),
                &advice,
            ));
        }
    }
    // Not by the reports: a node that is only busy must not look lost.
    let answers = |store: &StoreId| shared.store.reaches(*store);
    for (region, placement) in &map.placements {
        if placement.taken().filter(answers).count() <= placement.taken().count() / 2 {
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

/// What holds moves up, as the map tells it. A Region's aborted moves are named from `least_failures` on.
pub fn of_moves(shared: &Shared, least_failures: u32) -> Vec<Finding> {
    let shard = shared.regions.root().shard();
    let (map, mut found) = (shard.map(), Vec::new());
    if !shard.is_sharded() || map.is_balanced {
        return found;
    }
    if map.is_paused {
        found.push(finding(
            "Moves of slots are paused.",
            "RAFT.SHARD RESUME lets them go on.",
        ));
    }
    if map.rest_until_ms > shared.store.time.now_ms() {
        found.push(finding(
            "Moves of slots wait because of FLUSHALL or FLUSHDB.",
            "They go on by themselves. Frequent flushes delay them: flush less often until they are done.",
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
"They are tried again. Elections, flushes, heavy writes and a full disk abort a move. The log of that Region's leader tells why."));
    }
    found
}
