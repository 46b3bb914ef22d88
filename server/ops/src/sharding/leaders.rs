//! Spreads the leaders of the Regions over the nodes.
//!
//! A node hands a Region to a node that leads at least two fewer, so the differences shrink to one. `leader-priority` decides for the Root,
//! and both ends of a move are left alone. With placed Regions, no node knows all leaders. Then the map names the node that should lead
//! each Region ([`super::placement`]).

use std::sync::Arc;
use std::time::{Duration, Instant};

use node::region::Region;
use node::route::Target;
use node::services::Shared;
use os::beat;
use raftstore::Status;
use storage::ids::StoreId;
use storage::proto::shard::Map;
use storage::proto::store::LinkState;

use super::{POLL_INTERVAL, until_sharded};

/// For this time after a transfer, a Region without the lease is left alone: its transfer is under way, or has just failed.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The node among `candidates` to which `own` hands a Region, if any. `leaders` has the leader of each Region.
pub fn successor(own: StoreId, leaders: &[StoreId], candidates: &[StoreId]) -> Option<StoreId> {
    let count = |store: StoreId| leaders.iter().filter(|leader| **leader == store).count();
    // Each node starts with the id after its own, so that they do not all choose the same successor.
    let best = candidates
        .iter()
        .copied()
        .min_by_key(|store| (count(*store), store.get().wrapping_sub(own.get())))?;
    (count(best) + 2 <= count(own)).then_some(best)
}

/// The node to which the leader with this `status` hands a placed Region, if any: the one that the map names.
pub fn named_successor(map: &Map, status: &Status) -> Option<StoreId> {
    let named = StoreId(map.placement(status.region)?.leader);
    (status.leader != Some(named) && candidates(map, status).contains(&named)).then_some(named)
}

/// Runs as long as the node.
pub(super) async fn run(shared: &Shared) -> ! {
    let mut last_transfer = Instant::now();
    loop {
        until_sharded(shared).await;
        beat::next(POLL_INTERVAL).await;
        let (regions, root) = (shared.regions.each(), shared.regions.root().shard());
        if !root.map().is_wanted || root.map().is_paused {
            continue;
        }
        let leaders = all_leaders(&regions).filter(|_| !root.map().is_placed());
        let may_retry = last_transfer.elapsed() >= RETRY_PAUSE;
        let is_settled = |region: &Region| {
            region.is_settled_leader() || (may_retry && region.has_leader_duties())
        };
        // Another leader would need the whole copy again.
        let copies = |region: &Region| {
            shared
                .link
                .seen(region.id())
                .is_some_and(|it| it.primary.state() == LinkState::Copying)
        };
        let mut free = regions[1..].iter().filter(|region| {
            is_settled(region) && root.map().is_free(region.id()) && !copies(region)
        });
        let choose = |region: &Region| match root.map().placement(region.id()) {
            Some(placement) if placement.leader == shared.store.id.get() => None,
            Some(_) => named_successor(root.map(), &region.status()),
            None => successor(
                shared.store.id,
                leaders.as_ref()?,
                &candidates(root.map(), &region.status()),
            ),
        };
        if let Some((region, to)) = free.find_map(|region| Some((region, choose(region)?))) {
            tracing::info!(
                "transferring the leadership of Region {} to node {to}, to even out the leaders",
                region.id()
            );
            region.transfer_leader(to);
            last_transfer = Instant::now();
        }
    }
}

/// Whether no node has a Region to hand over, as the Root's leader sees it.
pub(super) fn are_spread(shared: &Shared) -> bool {
    let root = shared.regions.root().shard();
    if root.map().is_placed() {
        let is_misled = |target: &Target| {
            let placement = root.map().placement(target.id());
            placement.is_some_and(|it| target.leader() != Some(StoreId(it.leader)))
        };
        let mut misled = shared.regions.targets();
        misled.retain(is_misled);
        // An announcement may be lost.
        misled.iter().for_each(|it| shared.regions.find_leader(it));
        return misled.is_empty();
    }
    let candidates = candidates(root.map(), &shared.regions.root().status());
    all_leaders(&shared.regions.each()).is_some_and(|leaders| {
        leaders
            .iter()
            .all(|own| successor(*own, &leaders, &candidates).is_none())
    })
}

fn all_leaders(regions: &[Arc<Region>]) -> Option<Vec<StoreId>> {
    regions.iter().map(|region| region.leader()).collect()
}

/// The nodes that could lead a Region that this node leads.
fn candidates(map: &Map, status: &Status) -> Vec<StoreId> {
    let able = status.peers.iter().filter(|peer| peer.may_lead);
    able.map(|peer| peer.store)
        .filter(|store| !map.leaving.contains(&store.get()))
        .collect()
}
