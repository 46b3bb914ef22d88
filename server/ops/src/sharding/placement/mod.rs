//! Decides which nodes have each Region, and which of them leads it. It is a pure function of the Root's state and of the nodes.
//!
//! The next task comes from the first of these stages that has work:
//!
//! 1. **Repair.** Replicas on nodes that are lost or being removed go elsewhere, and each Region gets its number of replicas.
//! 2. **New Regions,** on the nodes that have the fewest.
//! 3. **Replicas of small Regions** are evened out. That costs little before their slots arrive.
//! 4. **Leaders** (`leaders`), and then the moves of slots ([`balancer`]).
//! 5. **Replicas of all Regions** are evened out.
//!
//! With a standby site, the replicas of each site are planned apart. Only the primary site gets new Regions and leaders.
//!
//! It converges: each replica move lowers the number of replicas that share a zone, or else the sum of the squares of the nodes' replica
//! counts.

mod leaders;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use storage::ids::{RegionId, SLOT_COUNT, Slot, StoreId};
use storage::proto::shard::placed_replica::State;
use storage::proto::shard::{Leaders, Map, MoveReplica, Placement, Reason};
use storage::shard::Shard;

use super::balancer;

/// Whether a node answers the Root's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeHealth {
    /// The node answers.
    Up,
    /// The node is silent, and the cluster waits for it. It gets no new replicas.
    Away,
    /// The node has been silent for some time, so the replicas that it was about to get go elsewhere.
    LongAway,
    /// The node has been silent for `shard-replace-after`.
    Lost,
}

/// A node that has joined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeInfo {
    /// Empty if the node shares no zone with others.
    pub zone: String,
    /// Whether it answers.
    pub health: NodeHealth,
    /// It belongs to the standby site.
    pub is_standby: bool,
}

/// All nodes that have joined.
pub type NodeInfos = BTreeMap<StoreId, NodeInfo>;

/// What the Root's leader does next.
#[derive(Clone, Debug, PartialEq)]
pub enum PlacementTask {
    /// Create an empty Region on these nodes.
    Found(Vec<StoreId>),
    /// Add, remove or move a replica of a Region.
    MoveReplica(MoveReplica),
    /// Name other leaders.
    Lead(Leaders),
    /// The balancer's task for slots. A plan has all slots that must go from its source to its target.
    Slots(balancer::BalancerTask),
}

/// The next task on the way to this number of `regions`. Repairs go on while moves are paused.
pub fn next_step(
    root: &Shard,
    nodes: &NodeInfos,
    regions: usize,
    now_ms: u64,
) -> Option<PlacementTask> {
    let map = root.map();
    let of_slots = || balancer::next_step(root, regions, now_ms, |_, slots| slots.len());
    if !map.is_placed() {
        return of_slots().map(PlacementTask::Slots);
    }
    let has_sites = nodes.values().any(|it| it.is_standby);
    let moves = |it| PlacementTask::MoveReplica(MoveReplica { has_sites, ..it });
    let sites = has_sites.then(|| [false, true].map(|it| at_site(map, nodes, it)));
    let (map, nodes) = sites
        .as_ref()
        .map_or((map, nodes), |[(map, nodes), _]| (map, nodes));
    let cluster = PlannedCluster::new(root, map, nodes);
    let standby = sites
        .as_ref()
        .map(|[_, (map, nodes)]| PlannedCluster::new(root, map, nodes));
    let repair =
        (cluster.vacate().or_else(|| cluster.repair())).or_else(|| standby.as_ref()?.repair());
    if repair.is_some() || map.is_paused {
        return repair.map(moves);
    }
    let of_slots = match of_slots() {
        Some(balancer::BalancerTask::AddRegion) => {
            return cluster.initial_members().map(PlacementTask::Found);
        }
        task @ Some(balancer::BalancerTask::RemoveRegion(_)) => {
            return task.map(PlacementTask::Slots);
        }
        task if !map.is_wanted => return task.map(PlacementTask::Slots),
        task => task,
    };
    let slots_move = !map.moves.is_empty() || balancer::slots_left(root, regions) > 0;
    let small = usize::from(SLOT_COUNT) / regions / 2;
    let is_settled = map
        .placements
        .values()
        .all(|it| it.is_settled() || !cluster.has_majority(it));
    let most_slots = if slots_move { small } else { usize::MAX };
    let even = (cluster.even_out(most_slots)).or_else(|| standby?.even_out(most_slots));
    (even.map(moves))
        .or_else(|| leaders::choose(&cluster).map(PlacementTask::Lead))
        .or(of_slots.filter(|_| is_settled).map(PlacementTask::Slots))
}

/// The map and the nodes without those of the other site.
fn at_site(map: &Map, nodes: &NodeInfos, is_standby: bool) -> (Map, NodeInfos) {
    let is_there = |store| nodes.get(&StoreId(store)).is_some_and(|it| it.is_standby) == is_standby;
    let (mut map, mut nodes) = (map.clone(), nodes.clone());
    nodes.retain(|store, _| is_there(store.get()));
    for placement in map.placements.values_mut() {
        placement.replicas.retain(|it| is_there(it.store));
    }
    (map, nodes)
}

/// The nodes and their replicas, as they will be when all changes under way are done.
struct PlannedCluster<'c> {
    map: &'c Map,
    nodes: &'c NodeInfos,
    /// The nodes are those of the standby site, so none of their replicas votes.
    is_standby: bool,
    replicas: BTreeMap<StoreId, usize>,
    /// The size of each Region, in ordinary slots.
    slots: BTreeMap<u64, usize>,
    /// The nodes that are receiving a replica. Each receives one at a time, so that its snapshot arrives soon.
    busy: BTreeSet<StoreId>,
    /// The nodes that answer and stay, by zone and then by rank. So choosing one need not scan all of them.
    candidates: BTreeMap<&'c str, Vec<StoreId>>,
}

impl<'c> PlannedCluster<'c> {
    fn new(root: &Shard, map: &'c Map, nodes: &'c NodeInfos) -> Self {
        let mut cluster = Self {
            map,
            nodes,
            is_standby: nodes.values().any(|it| it.is_standby),
            replicas: BTreeMap::new(),
            slots: BTreeMap::new(),
            busy: BTreeSet::new(),
            candidates: BTreeMap::new(),
        };
        for placement in cluster.map.placements.values() {
            for store in placement.staying() {
                *cluster.replicas.entry(store).or_default() += 1;
            }
            if cluster.has_majority(placement) {
                cluster.busy.extend(joining(placement));
            }
        }
        for owner in root.owners().ranges() {
            *cluster.slots.entry(owner.region).or_default() +=
                (owner.last - owner.first + 1) as usize;
        }
        for heavy in cluster.map.heavy.iter().filter(|it| !it.is_hot) {
            let owner = root.owners().of(Slot(heavy.slot as u16));
            *cluster.slots.entry(owner.region).or_default() += heavy.weight as usize;
        }
        let mut candidates: Vec<_> = nodes.iter().collect();
        candidates.retain(|(store, node)| node.health == NodeHealth::Up && cluster.stays(**store));
        candidates.sort_by_cached_key(|(store, _)| cluster.rank(**store));
        for (store, node) in candidates {
            cluster
                .candidates
                .entry(&node.zone)
                .or_default()
                .push(*store);
        }
        cluster
    }

    fn health(&self, store: StoreId) -> NodeHealth {
        self.nodes
            .get(&store)
            .map_or(NodeHealth::Lost, |node| node.health)
    }

    fn is_removed(&self, store: StoreId) -> bool {
        self.map.leaving.contains(&store.get()) || !self.nodes.contains_key(&store)
    }

    /// Whether a node should keep its replicas.
    fn stays(&self, store: StoreId) -> bool {
        !self.is_removed(store) && self.health(store) != NodeHealth::Lost
    }

    fn replicas(&self, store: StoreId) -> usize {
        self.replicas.get(&store).copied().unwrap_or(0)
    }

    /// Without a majority, a Region cannot change its members.
    fn has_majority(&self, placement: &Placement) -> bool {
        let up = placement
            .taken()
            .filter(|it| self.health(*it) == NodeHealth::Up);
        // After RAFT.RECOVER REGION, the only voter may be at the other site.
        self.is_standby
            || placement.replicas.is_empty()
            || up.count() > placement.taken().count() / 2
    }

    /// How many of `others` are in the zone of `store`.
    fn neighbours(&self, store: StoreId, others: &[StoreId]) -> usize {
        let zone = |store: StoreId| {
            self.nodes
                .get(&store)
                .map(|it| &it.zone)
                .filter(|it| !it.is_empty())
        };
        let own = zone(store);
        let is_neighbour =
            |other: &&StoreId| **other != store && own.is_some() && zone(**other) == own;
        others.iter().filter(is_neighbour).count()
    }

    /// The best node for another replica beside `kept`. It must answer, and must not be in `placed`.
    fn best(&self, kept: &[StoreId], placed: &[StoreId]) -> Option<StoreId> {
        let first = |zone: &Vec<StoreId>| zone.iter().copied().find(|it| !placed.contains(it));
        let firsts = self.candidates.values().filter_map(first);
        firsts.min_by_key(|it| (self.neighbours(*it, kept), self.rank(*it)))
    }

    /// Of two nodes in one zone, the one with the lower rank gets a replica first.
    fn rank(&self, store: StoreId) -> (usize, bool, StoreId) {
        (self.replicas(store), self.busy.contains(&store), store)
    }

    /// The nodes of a new Region. `None` while too few answer.
    fn initial_members(&self) -> Option<Vec<StoreId>> {
        let staying = || self.nodes.keys().copied().filter(|it| self.stays(*it));
        let mut initial_members = Vec::new();
        let wanted = staying().count().min(self.map.replicas as usize);
        while initial_members.len() < wanted {
            let best = self.best(&initial_members, &initial_members);
            // An absent node may be chosen if the others are a majority. It starts its replica when it is back.
            let away = || {
                staying()
                    .find(|it| initial_members.len() > wanted / 2 && !initial_members.contains(it))
            };
            initial_members.push(best.or_else(away)?);
        }
        initial_members.sort_unstable();
        Some(initial_members).filter(|it| !it.is_empty())
    }

    /// Removes the replica of a node that is not a member. Only RAFT.RECOVER leaves such replicas, and their Peers are not members either.
    fn vacate(&self) -> Option<MoveReplica> {
        self.map.placements.iter().find_map(|(region, placement)| {
            let is_member = |store: StoreId| self.nodes.contains_key(&store);
            let mut replicas = placement.replicas.iter();
            let replica = replicas
                .find(|it| it.state() != State::Leaving && !is_member(StoreId(it.store)))?;
            let from = Some(StoreId(replica.store));
            (placement.taken().any(is_member) && !self.has_majority(placement))
                .then(|| move_replica(RegionId(*region), from, None, Reason::Removal))
        })
    }

    fn repair(&self) -> Option<MoveReplica> {
        let able = self
            .map
            .placements
            .iter()
            .filter(|(_, it)| self.has_majority(it));
        let mut repairs = able.filter_map(|(region, it)| self.repair_of(RegionId(*region), it));
        repairs.find(|repair| !self.busy.contains(&StoreId(repair.to)))
    }

    fn repair_of(&self, region: RegionId, placement: &Placement) -> Option<MoveReplica> {
        let reason = |store| {
            if self.is_removed(store) {
                Reason::Removal
            } else {
                Reason::Lost
            }
        };
        if !placement.is_settled() {
            let is_hopeless =
                |it: &StoreId| self.is_removed(*it) || self.health(*it) >= NodeHealth::LongAway;
            let store = joining(placement).find(is_hopeless)?;
            return Some(move_replica(region, Some(store), None, reason(store)));
        }
        let placed: Vec<_> = placement.stores().collect();
        let (kept, mut going): (Vec<_>, Vec<_>) = placed.iter().partition(|it| self.stays(**it));
        going.sort_by_key(|store| !self.is_removed(*store));
        let wanted = self.map.replicas as usize;
        let to = (kept.len() < wanted)
            .then(|| self.best(&kept, &placed))
            .flatten();
        if let Some(&from) = going.first() {
            let may_come = || {
                self.nodes
                    .keys()
                    .any(|it| self.stays(*it) && !placed.contains(it))
            };
            // Without a successor, only a removal takes a copy away: a lost node may return.
            let goes =
                to.is_some() || kept.len() >= wanted || (self.is_removed(from) && !may_come());
            let leaves_majority = || {
                let rest = placed
                    .iter()
                    .filter(|it| **it != from && self.health(**it) == NodeHealth::Up);
                to.is_some() || self.is_standby || rest.count() > (placed.len() - 1) / 2
            };
            return (goes && leaves_majority())
                .then(|| move_replica(region, Some(from), to, reason(from)));
        }
        if kept.len() > wanted {
            let surplus = |it: &&StoreId| {
                (
                    self.health(**it),
                    self.neighbours(**it, &kept),
                    self.replicas(**it),
                )
            };
            return Some(move_replica(
                region,
                kept.iter().max_by_key(surplus).copied(),
                None,
                Reason::Copies,
            ));
        }
        Some(move_replica(region, None, Some(to?), Reason::Copies))
    }

    /// The change that spreads the replicas best, in a Region with at most `most_slots`. It waits if its node is busy.
    fn even_out(&self, most_slots: usize) -> Option<MoveReplica> {
        let is_up = |store: &StoreId| self.health(*store) == NodeHealth::Up && self.stays(*store);
        let fewest = self
            .nodes
            .keys()
            .copied()
            .filter(is_up)
            .map(|it| self.replicas(it))
            .min()?;
        let mut changes = Vec::new();
        for (region, placement) in &self.map.placements {
            let slots = self.slots.get(region).copied().unwrap_or(0);
            let placed = Vec::from_iter(placement.stores());
            let region = RegionId(*region);
            if slots > most_slots || !placement.is_settled() || !placed.iter().all(is_up) {
                continue;
            }
            for &from in &placed {
                let crowd = self.neighbours(from, &placed);
                if crowd == 0 && self.replicas(from) < fewest + 2 {
                    continue;
                }
                let kept: Vec<_> = placed.iter().copied().filter(|it| *it != from).collect();
                let Some(to) = self.best(&kept, &placed) else {
                    continue;
                };
                let gain = (
                    crowd.cast_signed() - self.neighbours(to, &kept).cast_signed(),
                    self.replicas(from).cast_signed() - self.replicas(to).cast_signed(),
                );
                if gain >= (0, 2) {
                    let reason = if gain.0 > 0 {
                        Reason::Zones
                    } else {
                        Reason::Even
                    };
                    let order = (Reverse(gain), self.busy.contains(&to), slots);
                    changes.push((order, move_replica(region, Some(from), Some(to), reason)));
                }
            }
        }
        let ((_, is_busy, _), best) = changes.into_iter().min_by_key(|(order, _)| *order)?;
        (!is_busy).then_some(best)
    }
}

fn joining(placement: &Placement) -> impl Iterator<Item = StoreId> {
    let replicas = placement
        .replicas
        .iter()
        .filter(|it| it.state() == State::Joining);
    replicas.map(|replica| StoreId(replica.store))
}

fn move_replica(
    region: RegionId,
    from: Option<StoreId>,
    to: Option<StoreId>,
    reason: Reason,
) -> MoveReplica {
    MoveReplica {
        region: region.get(),
        from: from.map_or(0, StoreId::get),
        to: to.map_or(0, StoreId::get),
        reason: reason.into(),
        has_sites: false,
    }
}

#[cfg(test)]
mod tests;
