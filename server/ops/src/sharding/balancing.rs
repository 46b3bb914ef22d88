//! What the Root's leader does for sharding: it puts the balancer's tasks into the log, and passes on a catalog that a Region lacks.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use node::region::Region;
use node::region::failure::Failure;
use node::route::{Target, relay};
use node::services::Shared;
use node::store::unreadable;
use raftstore::{Member, Members, Status};
use storage::ids::{FIRST_REGION, RegionId, SLOT_COUNT, StoreId};
use storage::proto::remote::SlotBatch;
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Empty, HeavySlots, Map, Move, MoveReplica, Placement, Reason};
use storage::proto::store::{self, Peer, RegionEpoch, StoreAddress};
use storage::shard::Shard;
use tokio::time::{sleep, timeout};

use super::balancer::{self, BalancerTask as Slots};
use super::nodes::NodeWatcher;
use super::placement::{self, NodeHealth, NodeInfos, PlacementTask};
use super::survey::Surveyor;
use super::{POLL_INTERVAL, leaders, until_sharded, voters};

/// The size of a move, unless one slot is larger. Its keys exist twice for a while, and an abort wastes it.
const BATCH_BYTES: u64 = 64 << 20;
/// A move takes at most `maxmemory` divided by this.
const MEMORY_PARTS: u64 = 32;
/// Regions end this long after the last move, so that no request is on its way to them, and all nodes have seen them emptied.
const GRACE: Duration = Duration::from_millis(500);
/// The cluster counts as balanced after this time even if its leaders are not spread: a node may be down.
const LEADERS_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs as long as the node.
pub(super) async fn run(shared: &Arc<Shared>) -> ! {
    let (root, mut changes) = (shared.regions.root(), shared.regions.subscribe());
    // The revision, the number of Regions and the nodes for which nothing was left to do.
    let (mut at_rest, mut last_busy, mut watcher) = (None, Instant::now(), NodeWatcher::default());
    let mut surveyor = Surveyor::default();
    loop {
        until_sharded(shared).await;
        if timeout(POLL_INTERVAL, changes.changed()).await.is_err() {
            repair_catalogs(shared).await;
        }
        let (shard, settings) = (root.shard(), shared.store.config.snapshot());
        let map = shard.map();
        let is_busy = !map.moves.is_empty() || !map.placements.values().all(Placement::is_settled);
        if !root.leads() || map.is_balanced || is_busy {
            last_busy = Instant::now();
        }
        if !root.leads() || !map.is_balanced {
            surveyor = Surveyor::default();
        }
        if !root.leads() {
            watcher = NodeWatcher::default();
            continue;
        }
        let is_new = ![0, map.replicas].contains(&settings.shard_replicas);
        if map.is_wanted && is_new && map.source.is_none() {
            let _ = log(shared, &shard, Action::Replicas(settings.shard_replicas)).await;
            continue;
        }
        let nodes = match map.is_placed() {
            true => watcher.check(shared).await,
            false => NodeInfos::new(),
        };
        let status = root.status();
        change_voters(root, &status, &nodes, settings.root_voters as usize).await;
        let regions = balancer::wanted_regions(&shard, status.nodes, settings.regions_per_node);
        let state = Some((map.revision, regions, nodes.clone()));
        if at_rest == state && map.is_balanced {
            let may_weigh = map.is_placed()
                && !map.is_paused
                && map.source.is_none()
                && nodes.values().all(|it| it.health == NodeHealth::Up);
            if may_weigh
                && let Some(slots) = surveyor
                    .check(shared, &shard, &balancer::wanted(map, regions))
                    .await
            {
                let _ = carry_out(
                    shared,
                    &shard,
                    PlacementTask::Slots(Slots::Weigh(slots)),
                    Duration::ZERO,
                )
                .await;
            }
            continue;
        }
        let now_ms = shared.store.time.now_ms();
        match placement::next_step(&shard, &nodes, regions, now_ms) {
            Some(task) => {
                if let Err(failure) = carry_out(shared, &shard, task, last_busy.elapsed()).await {
                    tracing::debug!("a balancing step failed, retrying: {failure:?}");
                }
            }
            None if map.is_balanced && now_ms > map.rest_until_ms + GRACE.as_millis() as u64 => {
                at_rest = state;
            }
            None => {}
        }
    }
}

async fn change_voters(root: &Region, status: &Status, nodes: &NodeInfos, most: usize) {
    if let Some((action, store)) = voters::next_change(&root.shard(), status, nodes, most)
        && let Err(failure) = root.propose(status.change_request(action, store, 0)).await
    {
        tracing::debug!("{action:?} of node {store} failed, retrying: {failure:?}");
    }
}

/// Sends the catalog to Regions that lack it. The node that changed it may have died before passing it on.
async fn repair_catalogs(shared: &Shared) {
    let regions = &shared.regions;
    let is_due = |it: &Arc<Region>| it.leads() && regions.lacks_catalog(it);
    let behind: Vec<_> = regions
        .each()
        .into_iter()
        .filter(is_due)
        .map(Target::Replica)
        .collect();
    if !behind.is_empty()
        && let Err(failure) = regions.send_catalog(&behind).await
    {
        tracing::debug!("cannot copy the users, scripts and settings to a Region yet: {failure:?}");
    }
}

/// `idle` is the time since the last move.
async fn carry_out(
    shared: &Shared,
    shard: &Shard,
    task: PlacementTask,
    idle: Duration,
) -> Result<(), Failure> {
    let (regions, map) = (&shared.regions, shard.map());
    let add_region = |is_initial_member: &dyn Fn(StoreId) -> bool| {
        let root = regions.root();
        let hash_seed = root.hash_seed().unwrap_or_else(unreadable);
        Action::AddRegion(new_region(&root.members(), hash_seed, is_initial_member))
    };
    let (action, news) = match task {
        PlacementTask::Found(stores) => (add_region(&|it| stores.contains(&it)), None),
        PlacementTask::MoveReplica(move_replica) => (
            Action::MoveReplica(move_replica),
            Some(describe(move_replica)),
        ),
        PlacementTask::Lead(leaders) => (Action::Leaders(leaders), None),
        PlacementTask::Slots(Slots::AddRegion) => (add_region(&|_| true), None),
        PlacementTask::Slots(Slots::Weigh(slots)) => {
            let news = format!(
                "moving slots to even out size and load: {} slots are large or hot",
                slots.len()
            );
            (Action::Weigh(HeavySlots { slots }), Some(news))
        }
        PlacementTask::Slots(Slots::Plan(plan)) => {
            if regions.lacks_room_for_slots(RegionId(plan.target)).await {
                return Ok(());
            }
            (Action::Plan(first_batch(shared, map, plan).await?), None)
        }
        PlacementTask::Slots(Slots::RemoveRegion(_)) if idle < GRACE && !map.is_balanced => {
            return Ok(());
        }
        PlacementTask::Slots(Slots::RemoveRegion(id)) => {
            if !relay::is_drained(regions, id).await {
                sleep(POLL_INTERVAL).await;
                return Ok(());
            }
            regions.inherit_scripts(id).await?;
            (Action::RemoveRegion(id.get()), None)
        }
        PlacementTask::Slots(Slots::Settle) => {
            let news = match map.is_wanted {
                false => "all slots are in one Region again: sharding is off",
                true if idle < LEADERS_TIMEOUT && !leaders::are_spread(shared) => return Ok(()),
                true => "the slots are balanced",
            };
            (Action::Settle(Empty {}), Some(news.to_owned()))
        }
    };
    if let (true, Some(news)) = (log(shared, shard, action).await?, news) {
        tracing::info!("{news}");
    }
    Ok(())
}

/// Proposes a shard command for the map of `shard`. If it has no effect, pauses before the next one.
async fn log(shared: &Shared, shard: &Shard, action: Action) -> Result<bool, Failure> {
    let outcome = shared
        .regions
        .propose_at_revision(FIRST_REGION, action, shard.map().revision)
        .await?;
    if !outcome.took_effect {
        sleep(POLL_INTERVAL).await;
    }
    Ok(outcome.took_effect)
}

/// Cuts `plan` down to the slots that fit one move.
async fn first_batch(shared: &Shared, map: &Map, plan: Move) -> Result<Move, Failure> {
    if map.failures.contains_key(&plan.source) {
        sleep(POLL_INTERVAL).await;
    }
    let bytes = match shared.store.config.load().maxmemory_bytes / MEMORY_PARTS {
        0 => BATCH_BYTES,
        part => part.min(BATCH_BYTES),
    };
    let batch = SlotBatch {
        slots: plan.slots,
        bytes,
    };
    let slots = shared
        .regions
        .fitting(RegionId(plan.source), &batch)
        .await?;
    Ok(Move { slots, ..plan })
}

/// Describes a replica move and its reason.
pub fn describe(move_replica: MoveReplica) -> String {
    let MoveReplica {
        region, from, to, ..
    } = move_replica;
    let what = match (from, to) {
        (0, _) => format!("Region {region} is being copied to node {to}"),
        (_, 0) => format!("Region {region} leaves node {from}"),
        _ => format!("Region {region} moves from node {from} to node {to}"),
    };
    let why = match move_replica.reason() {
        Reason::Even => "to even out the nodes".to_owned(),
        Reason::Zones => "to spread its copies over the zones".to_owned(),
        Reason::Copies => "to have shard-replicas copies".to_owned(),
        Reason::Lost => format!("because node {from} does not answer"),
        Reason::Removal => format!("because node {from} is being removed"),
    };
    format!("{what}, {why}")
}

/// A new Region, on those of the Root's `members` at the primary site that have joined and pass `is_initial_member`.
pub fn new_region(
    members: &Members,
    hash_seed: Bytes,
    is_initial_member: impl Fn(StoreId) -> bool,
) -> store::Region {
    let voters = || {
        members
            .at_site(false)
            .filter(|it| it.has_joined() && is_initial_member(it.store))
    };
    let address = |member: &Member| StoreAddress {
        store_id: member.store.get(),
        host: member.host.clone(),
        port: member.port.into(),
        bus_port: member.bus_port.into(),
        tls_port: member.tls_port.into(),
        // Clients get the addresses from the Root.
        announced: None,
    };
    store::Region {
        end_slot: SLOT_COUNT.into(),
        epoch: Some(RegionEpoch {
            conf_ver: 1,
            version: 1,
        }),
        peers: voters()
            .map(|member| Peer {
                id: member.store.get(),
                store_id: member.store.get(),
                // The Root assigns the replica id.
                replica_id: 0,
            })
            .collect(),
        hash_seed,
        stores: voters()
            .filter(|member| !member.host.is_empty())
            .map(address)
            .collect(),
        ..store::Region::default()
    }
}
