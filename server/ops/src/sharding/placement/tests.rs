//! The balancer on the Root's real map, with Regions that do at once what they are told.

use storage::ids::FIRST_REGION;
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Decision, Empty, HeavySlots, Leaving, Owner};
use storage::proto::store::{Peer, Region};
use storage::random;
use storage::shard::Slots;

use super::*;
use crate::sharding::weights::{self, Amounts, Measured};

struct World {
    root: Shard,
    nodes: NodeInfos,
    /// In slots, counted once for each node that received them.
    copied: usize,
}

impl World {
    /// A balanced cluster with three replicas per Region, and a node in each of these zones.
    fn new(zones: &[&str]) -> Self {
        let mut world = Self {
            root: Shard::new(FIRST_REGION),
            nodes: NodeInfos::new(),
            copied: 0,
        };
        world.order(Action::TurnOn(1));
        world.order(Action::Replicas(3));
        world.join(zones);
        world.come_to_rest();
        world.copied = 0;
        world
    }

    fn order(&mut self, action: Action) {
        let revision = self.root.map().revision;
        assert!(self.root.change_map(&action, revision, 0), "{action:?}");
    }

    fn join(&mut self, zones: &[&str]) {
        for zone in zones {
            let id = self.nodes.keys().last().map_or(1, |last| last.get() + 1);
            self.nodes.insert(
                StoreId(id),
                NodeInfo {
                    zone: (*zone).to_owned(),
                    health: NodeHealth::Up,
                    is_standby: false,
                },
            );
        }
    }

    fn set(&mut self, store: u64, health: NodeHealth) {
        self.nodes.get_mut(&StoreId(store)).expect("a Store").health = health;
    }

    fn remove(&mut self, store: u64) {
        self.order(Action::Leaving(Leaving {
            store,
            is_over: false,
        }));
        self.come_to_rest();
        assert_eq!(self.replicas_of(store), 0);
        self.nodes.remove(&StoreId(store));
        self.order(Action::Leaving(Leaving {
            store,
            is_over: true,
        }));
        self.come_to_rest();
    }

    fn come_to_rest(&mut self) {
        for _ in 0..100 * self.nodes.len() + 1000 {
            match next_step(&self.root, &self.nodes, self.nodes.len(), 0) {
                Some(task) => self.carry_out(task),
                None if self.finish_replica_moves() => {}
                None => return,
            }
        }
        panic!("it never comes to rest");
    }

    fn carry_out(&mut self, task: PlacementTask) {
        match task {
            PlacementTask::Found(stores) => {
                let peer = |store: StoreId| Peer {
                    id: store.get(),
                    store_id: store.get(),
                    replica_id: 0,
                };
                let peers = stores.into_iter().map(peer).collect();
                self.order(Action::AddRegion(Region {
                    peers,
                    ..Region::default()
                }));
            }
            PlacementTask::MoveReplica(move_replica) => {
                let slots = self
                    .root
                    .owners()
                    .slots_of(RegionId(move_replica.region))
                    .len();
                self.copied += if move_replica.to > 0 { slots } else { 0 };
                self.order(Action::MoveReplica(move_replica));
            }
            PlacementTask::Lead(leaders) => self.order(Action::Leaders(leaders)),
            PlacementTask::Slots(balancer::BalancerTask::Plan(plan)) => {
                let copies = self.root.map().placements[&plan.target].replicas.len();
                self.copied += copies * Slots::of(&plan.slots).len();
                self.order(Action::Plan(plan));
                let plan = self.root.map().moves[0].clone();
                if plan.source == FIRST_REGION.get() {
                    assert!(
                        self.root.begin(&plan)
                            && self.root.hold(plan.id)
                            && self.root.commit(plan.id)
                    );
                }
                self.order(Action::Finish(Decision {
                    id: plan.id,
                    is_committed: true,
                    at_ms: 0,
                }));
            }
            PlacementTask::Slots(balancer::BalancerTask::RemoveRegion(id)) => {
                self.order(Action::RemoveRegion(id.get()))
            }
            PlacementTask::Slots(balancer::BalancerTask::Weigh(slots)) => {
                self.order(Action::Weigh(HeavySlots { slots }))
            }
            PlacementTask::Slots(balancer::BalancerTask::Settle) => {
                self.order(Action::Settle(Empty {}))
            }
            PlacementTask::Slots(balancer::BalancerTask::AddRegion) => {
                panic!("a Region without seats")
            }
        }
    }

    /// Reports the replicas that join on a node that answers, or leave. False if there are none.
    fn finish_replica_moves(&mut self) -> bool {
        let replicas = self
            .root
            .map()
            .placements
            .values()
            .flat_map(|it| &it.replicas);
        let reports: Vec<_> = replicas
            .filter_map(|replica| match replica.state() {
                State::Joining if self.nodes[&StoreId(replica.store)].health == NodeHealth::Up => {
                    Some(Action::ReplicaAdded(replica.id))
                }
                State::Leaving => Some(Action::ReplicaRemoved(replica.id)),
                _ => None,
            })
            .collect();
        reports.iter().for_each(|report| self.order(report.clone()));
        !reports.is_empty()
    }

    fn placements(&self) -> impl Iterator<Item = &Placement> {
        self.root.map().placements.values()
    }

    fn replicas_of(&self, store: u64) -> usize {
        self.placements()
            .filter(|it| it.replica_of(StoreId(store)).is_some())
            .count()
    }

    /// By how much the nodes that answer differ in `figure`.
    fn spread(&self, figure: impl Fn(u64) -> usize) -> usize {
        let up = self
            .nodes
            .iter()
            .filter(|(_, node)| node.health == NodeHealth::Up);
        let figures: Vec<_> = up.map(|(store, _)| figure(store.get())).collect();
        figures.iter().max().expect("a Store") - figures.iter().min().expect("a Store")
    }

    fn assert_even(&self) {
        assert!(self.root.map().is_balanced && self.root.slots().is_empty());
        assert_eq!(self.placements().count(), self.nodes.len());
        assert!(
            self.placements()
                .all(|it| it.replicas.len() == self.nodes.len().min(3))
        );
        assert!(self.spread(|store| self.replicas_of(store)) <= 1);
        assert!(
            self.spread(|store| self.placements().filter(|it| it.leader == store).count()) <= 1
        );
    }

    /// The most replicas that a Region has in one zone.
    fn most_in_a_zone(&self) -> usize {
        let in_zone = |it: &Placement, zone| {
            it.stores()
                .filter(|store| self.nodes[store].zone == zone)
                .count()
        };
        let most = self
            .placements()
            .flat_map(|it| ["a", "b", "c"].map(|zone| in_zone(it, zone)));
        most.max().expect("a Region")
    }
}

#[test]
fn six_new_stores_get_their_share_and_no_more_is_copied() {
    let mut world = World::new(&[""; 3]);
    world.join(&[""; 6]);
    world.come_to_rest();
    world.assert_even();
    assert!(
        world.copied.abs_diff(2 * usize::from(SLOT_COUNT)) < 30,
        "{}",
        world.copied
    );
}

#[test]
fn placement_is_even_after_each_join_and_removal() {
    let (mut world, mut seed) = (World::new(&[""; 3]), 7);
    for _ in 0..40 {
        let nth = random::next(&mut seed) as usize % (2 * world.nodes.len());
        match world
            .nodes
            .keys()
            .nth(nth)
            .filter(|_| world.nodes.len() > 1)
        {
            Some(store) => world.remove(store.get()),
            None => world.join(&[""]),
        }
        world.come_to_rest();
        world.assert_even();
    }
}

#[test]
fn a_store_is_replaced_only_when_it_is_lost_and_gets_replicas_again() {
    let mut world = World::new(&[""; 5]);
    world.set(2, NodeHealth::LongAway);
    world.come_to_rest();
    assert_eq!((world.copied, world.replicas_of(2)), (0, 3));
    world.set(2, NodeHealth::Lost);
    world.come_to_rest();
    assert_eq!(world.replicas_of(2), 0);
    world.assert_even();
    world.set(2, NodeHealth::Up);
    world.come_to_rest();
    world.assert_even();
}

#[test]
fn a_lost_store_keeps_its_replicas_if_nobody_can_take_them() {
    let mut world = World::new(&[""; 3]);
    world.set(2, NodeHealth::Lost);
    world.come_to_rest();
    assert_eq!(world.replicas_of(2), 3);
    world.remove(2);
    world.assert_even();
}

#[test]
fn a_removal_waits_for_a_successor_that_is_away() {
    let mut world = World::new(&[""; 4]);
    world.set(4, NodeHealth::Away);
    world.order(Action::Leaving(Leaving {
        store: 1,
        is_over: false,
    }));
    world.come_to_rest();
    assert!(world.placements().all(|it| it.taken().count() == 3));
    assert!(world.replicas_of(1) > 0);
}

#[test]
fn no_zone_has_two_replicas_of_a_region() {
    let mut world = World::new(&["a", "a", "a"]);
    world.join(&["b", "b", "c", "c", "b", "c"]);
    world.come_to_rest();
    world.assert_even();
    assert_eq!(world.most_in_a_zone(), 1);
    [6, 7, 9]
        .into_iter()
        .for_each(|store| world.set(store, NodeHealth::Lost));
    world.come_to_rest();
    assert_eq!(
        world.most_in_a_zone(),
        2,
        "three copies come before three zones"
    );
    [6, 7, 9]
        .into_iter()
        .for_each(|store| world.set(store, NodeHealth::Up));
    world.come_to_rest();
    assert_eq!(world.most_in_a_zone(), 1);
}

#[test]
fn the_number_of_replicas_follows_the_setting() {
    let mut world = World::new(&[""; 6]);
    for replicas in [5, 1, 3] {
        world.order(Action::Replicas(replicas));
        world.come_to_rest();
        assert!(
            world
                .placements()
                .all(|it| it.replicas.len() == replicas as usize)
        );
    }
    world.assert_even();
}

#[test]
fn a_pause_stops_all_but_repairs() {
    let mut world = World::new(&[""; 4]);
    world.order(Action::Pause(true));
    world.join(&[""]);
    world.come_to_rest();
    assert_eq!(world.replicas_of(5), 0);
    world.set(1, NodeHealth::Lost);
    world.come_to_rest();
    assert_eq!(world.replicas_of(1), 0);
}

#[test]
fn placement_converges_with_a_hundred_nodes() {
    let mut world = World::new(&["a", "b", "c"]);
    world.join(&["a", "b", "c"].repeat(33));
    world.come_to_rest();
    world.assert_even();
    assert_eq!(world.most_in_a_zone(), 1);
}

/// 1 GB in the ordinary slots, and these slots besides.
fn data(large: impl IntoIterator<Item = (u32, u64)>) -> Measured {
    let of_slots: BTreeMap<_, _> = large.into_iter().collect();
    let bytes = Amounts {
        total: (1 << 30) + of_slots.values().sum::<u64>(),
        of_slots,
    };
    Measured {
        bytes,
        ..Measured::default()
    }
}

impl World {
    /// Follows a survey. False if it finds nothing worth a move.
    fn weigh(&mut self, measured: &Measured) -> bool {
        let regions = balancer::wanted(self.root.map(), self.nodes.len());
        let Some(slots) = weights::improve(&self.root, &regions, measured) else {
            return false;
        };
        self.order(Action::Weigh(HeavySlots { slots }));
        self.come_to_rest();
        true
    }

    fn slots_beside(&self, slot: u16) -> usize {
        let owners = self.root.owners();
        owners
            .slots_of(RegionId(owners.of(Slot(slot)).region))
            .len()
            - 1
    }

    fn assert_even_bytes(&self, Measured { bytes, .. }: &Measured) {
        let ordinary = (bytes.total - bytes.of_slots.values().sum::<u64>()) / u64::from(SLOT_COUNT);
        let of_slot = |slot: Slot| *bytes.of_slots.get(&slot.get().into()).unwrap_or(&ordinary);
        let mut of_stores = BTreeMap::<StoreId, u64>::new();
        for (region, placement) in &self.root.map().placements {
            let size: u64 = self
                .root
                .owners()
                .slots_of(RegionId(*region))
                .iter()
                .map(of_slot)
                .sum();
            placement
                .taken()
                .for_each(|store| *of_stores.entry(store).or_default() += size);
        }
        let (least, most) = (of_stores.values().min(), of_stores.values().max());
        assert!(
            least
                .zip(most)
                .is_some_and(|(least, most)| 5 * (most - least) <= *least),
            "{of_stores:?}"
        );
    }
}

#[test]
fn large_slots_are_spread_and_stay_so_while_nodes_come_and_go() {
    let mut moved_back = 0;
    for mut seed in 0..8 {
        let mut world = World::new(&[""; 5]);
        // All in one Region at first.
        let slots: Vec<_> = (0..5 + 20 * seed as u32)
            .map(|slot| (slot, (4 + random::next(&mut seed) % 100) << 20))
            .collect();
        let measured = data(slots);
        assert!(world.weigh(&measured));
        world.assert_even_bytes(&measured);
        assert!(!world.weigh(&measured), "it rests");
        world.join(&[""; 4]);
        world.come_to_rest();
        world.assert_even_bytes(&measured);
        world.remove(1);
        world.remove(7);
        world.assert_even_bytes(&measured);
        moved_back += usize::from(world.weigh(&data([])));
        world.assert_even_bytes(&data([]));
    }
    assert!(moved_back > 0, "no deletion has made slots move");
}

#[test]
fn hot_slots_get_regions_of_their_own() {
    let mut world = World::new(&[""; 4]);
    let load = |rate| Measured {
        rates: Amounts {
            total: 2 * rate,
            of_slots: [(7, rate), (8, rate)].into(),
        },
        ..data([])
    };
    assert!(!world.weigh(&load(2000)), "any Region bears that");
    assert!(world.weigh(&load(50_000)));
    assert_eq!([7, 8, 9].map(|slot| world.slots_beside(slot)), [0, 0, 8190]);
    assert!(!world.weigh(&load(80_000)));
}

#[test]
fn small_differences_and_pinned_slots_move_nothing() {
    let mut world = World::new(&[""; 4]);
    assert!(!world.weigh(&data([(7, 20 << 20)])));
    assert!(world.weigh(&data([(7, 1 << 30)])));
    let region = world.root.owners().of(Slot(7)).region;
    world.order(Action::Pin(Owner {
        first: 7,
        last: 7,
        region,
        version: 0,
    }));
    world.come_to_rest();
    assert_eq!(world.slots_beside(7), 4095);
    assert!(!world.weigh(&data([(7, 1 << 30)])));
}
