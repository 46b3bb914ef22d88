//! Random operator commands and random faults from one seed, while clients work.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use keyspace::dataset::{EvictionPolicy, Resource};
use storage::engine::Durability;
use storage::ids::{FIRST_REGION, SLOT_COUNT, StoreId};
use storage::level::{self, Level};
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Empty, Leaving, Owner};
use storage::shard::commit::COORDINATOR_SLOT;

use super::store::Store;
use super::{CommitStep, MoveStep, Placing, ShardedWorld, Summary};
use crate::sim::network::NetworkFaults;
use crate::sim::power::End;
use crate::sim::{Options, Sabotage};

/// The number of nodes, by seed. Large clusters take long, so they are rare.
const STORES: [u64; 19] = [3, 1, 3, 2, 3, 5, 1, 3, 4, 9, 3, 3, 6, 3, 1, 7, 3, 5, 8];

/// Rounds of operator commands and faults.
const ROUNDS: u32 = 100;

/// For placed clusters: the initial number of nodes, by seed, and the rounds. One replacement alone takes a second.
const PLACED_STORES: [u64; 7] = [4, 5, 3, 4, 6, 9, 7];
const PLACED_ROUNDS: u32 = 200;

/// Joins and removals keep the number of nodes within these bounds.
const STORES_RANGE: RangeInclusive<usize> = 3..=9;

/// One run. With an odd seed, logs are synced once a second.
pub fn run(seed: u64, sabotage: Sabotage) -> Summary {
    let options = options(seed, STORES[seed as usize % STORES.len()], sabotage);
    let mut swarm = Swarm::begin(ShardedWorld::new(options));
    swarm.run_rounds(ROUNDS);
    swarm.world.finish()
}

/// One run of three nodes that begin with an older version, and are upgraded one by one.
pub fn run_upgrade(seed: u64, executes: Level) -> Summary {
    let mut swarm = Swarm::begin(ShardedWorld::new(Options {
        executes,
        ..options(seed, 3, Sabotage::None)
    }));
    for id in swarm.world.scene.ids() {
        swarm.run_rounds(ROUNDS / 4);
        assert!(
            swarm.levels().iter().all(|it| *it <= executes),
            "the level rose before node {id} was upgraded"
        );
        swarm.fail(id);
        swarm.world.scene.node(id).borrow_mut().executes = level::NEWEST;
        swarm.world.restart_all();
    }
    swarm.run_rounds(ROUNDS / 4);
    swarm.world.come_to_rest();
    swarm
        .world
        .run_until("the newest level in all Regions", || {
            swarm.levels() == [level::NEWEST].into()
        });
    swarm.world.finish()
}

/// One run of a cache, whose limit changes now and then.
pub fn run_cache(seed: u64, resource: Resource, policy: EvictionPolicy) -> Summary {
    let options = options(seed, STORES[seed as usize % STORES.len()], Sabotage::None);
    let mut swarm = Swarm::begin(ShardedWorld::of_cache(options, resource, policy));
    for _ in 0..5 {
        swarm.run_rounds(ROUNDS / 6);
        swarm.world.limit_below_use(0);
    }
    swarm.run_rounds(ROUNDS / 6);
    swarm.world.check_eviction();
    swarm.world.finish()
}

/// One run of a placed cluster. In addition, nodes stay away, join and are removed, and `shard-replicas` changes.
pub fn run_placed(seed: u64, sabotage: Sabotage) -> Summary {
    let stores = PLACED_STORES[seed as usize % PLACED_STORES.len()];
    run_placed_with(options(seed, stores, sabotage))
}

/// One run with `memory-only`, which is placed if the seed is odd. In addition, majorities crash during moves and cross-Region
/// transactions, and nodes stop cleanly and change the directive.
pub fn run_memory_only(seed: u64, sabotage: Sabotage) -> Summary {
    let options = |stores: &[u64]| Options {
        memory_only: true,
        durability: Durability::Buffered,
        ..options(seed, stores[seed as usize / 2 % stores.len()], sabotage)
    };
    if seed % 2 == 1 {
        return run_placed_with(options(&PLACED_STORES));
    }
    let mut swarm = Swarm::begin(ShardedWorld::new(options(&STORES)));
    swarm.run_rounds(ROUNDS);
    swarm.world.finish()
}

fn run_placed_with(options: Options) -> Summary {
    let seed = options.seed;
    let placing = Placing {
        // Some clusters are sharded first, and placed later.
        replicas: if seed % 11 == 10 { 0 } else { 3 },
        zones: [0, 0, 3, 0, 2][seed as usize % 5],
        replace_after_ms: 300,
        root_voters: [3, 9, 3, 5][seed as usize / 2 % 4],
    };
    let mut swarm = Swarm::begin(ShardedWorld::placed(options, placing));
    for _ in 0..PLACED_ROUNDS {
        let mover = swarm.run_to_any_step();
        // Replicas move only while the balancer has time for them.
        if swarm.world.scene.any(0..4) == 0 {
            swarm.operate();
        }
        swarm.change_stores();
        swarm.trouble(mover.unwrap_or(swarm.any_store()));
    }
    swarm.world.come_to_rest();
    // A removal may still be on its way.
    swarm.world.run_ms(500);
    swarm.world.finish()
}

fn options(seed: u64, stores: u64, sabotage: Sabotage) -> Options {
    Options {
        stores,
        faults: NetworkFaults::LOSSY,
        log_retention_bytes: if seed.is_multiple_of(3) { 1 << 20 } else { 200 },
        durability: if seed.is_multiple_of(2) {
            Durability::Synced
        } else {
            Durability::Buffered
        },
        sabotage,
        ..Options::new(seed)
    }
}

struct Swarm {
    world: ShardedWorld,
    /// Nodes that may have lost their log's tail.
    may_lack_tail: BTreeSet<StoreId>,
    /// Nodes whose removal was asked for.
    dismissed: BTreeSet<StoreId>,
    /// When the node that stays away may return.
    away_until_ns: u64,
}

impl Swarm {
    fn begin(world: ShardedWorld) -> Self {
        let swarm = Self {
            world,
            may_lack_tail: BTreeSet::new(),
            dismissed: BTreeSet::new(),
            away_until_ns: 0,
        };
        let scene = &swarm.world.scene;
        scene.batch_slots.set(scene.any(2_000..9_000) as usize);
        swarm.world.start_load();
        swarm.world.order(swarm.turn_on());
        swarm
    }

    fn run_rounds(&mut self, rounds: u32) {
        for _ in 0..rounds {
            let mover = self.run_to_any_step();
            self.operate();
            self.trouble(mover.unwrap_or(self.any_store()));
        }
    }

    /// The levels that are in force on the replicas that run.
    fn levels(&self) -> BTreeSet<Level> {
        let mut levels = BTreeSet::new();
        for store in self.world.scene.running() {
            let replicas = store.replicas.borrow();
            levels.extend(replicas.values().map(|it| it.machine.level()));
        }
        levels
    }

    fn any_store(&self) -> StoreId {
        let ids = self.world.scene.ids();
        ids[self.world.scene.any(0..ids.len() as u64) as usize]
    }

    /// Lets some time pass, but stops at a chosen entry of a move. Returns the leader of a move's source or target, if there is one.
    fn run_to_any_step(&self) -> Option<StoreId> {
        let scene = &self.world.scene;
        let step = MoveStep::ALL[scene.any(0..MoveStep::ALL.len() as u64) as usize];
        let end_ns = scene.tasks.time_ns() + scene.any(1..140) * 1_000_000;
        scene.record.borrow_mut().steps.clear();
        while scene.tasks.step_until(end_ns) && !scene.record.borrow().steps.contains(&step) {}
        let root = scene.store(self.any_store())?.root();
        let plan = root.map().moves.first()?;
        self.world
            .leader([plan.source, plan.target][scene.any(0..2) as usize])
            .map(StoreId)
    }

    fn turn_on(&self) -> Action {
        let scene = &self.world.scene;
        Action::TurnOn(scene.any(2..4).div_ceil(scene.options.stores) as u32)
    }

    /// Now and then sends an operator's command to any node, without waiting.
    fn operate(&self) {
        let scene = &self.world.scene;
        let Some(store) = scene.store(self.any_store()) else {
            return;
        };
        let (root, regions) = (store.root(), store.regions());
        let action = match scene.any(0..100) {
            0..30 if !root.is_sharded() => self.turn_on(),
            0..30 if root.map().is_paused => Action::Pause(false),
            0..2 => self.turn_on(),
            2..4 => Action::TurnOff(Empty {}),
            4 => Action::Pause(true),
            roll @ 5..40 if roll < 8 || root.map().is_balanced => {
                let [one, other] = [(); 2].map(|()| scene.any(0..SLOT_COUNT.into()) as u32);
                let region = regions
                    .get(scene.any(0..regions.len() as u64 + 1) as usize)
                    .map_or(0, |id| id.get());
                Action::Pin(Owner {
                    first: one.min(other),
                    last: one.max(other),
                    region,
                    version: 0,
                })
            }
            40..44 => {
                store.spawn(Store::change_a_setting);
                return;
            }
            _ => return,
        };
        store.spawn(async |store| {
            store
                .propose_shard_command_once(FIRST_REGION, action, 0)
                .await
        });
    }

    /// Now and then a node stays away, joins or is removed, or the number of replicas changes.
    fn change_stores(&mut self) {
        self.world.retire_removed();
        let (id, scene) = (self.any_store(), &self.world.scene);
        if scene.tasks.time_ns() >= self.away_until_ns {
            scene.absent.borrow_mut().clear();
        }
        let ids = scene.ids();
        let staying = ids.iter().filter(|it| !self.dismissed.contains(it)).count();
        let knows_members = |id: &StoreId| {
            scene
                .store(*id)
                .is_some_and(|it| !it.root_members().list.is_empty())
        };
        match scene.any(0..200) {
            0..8 if scene.absent.borrow().is_empty() => {
                tracing::info!(target: "sim", "{id} stays away");
                scene.absent.borrow_mut().insert(id);
                self.away_until_ns = scene.tasks.time_ns() + scene.any(500..3_500) * 1_000_000;
                self.fail(id);
            }
            // Ids are given in ascending order, so the last node must be a member first.
            8..11 if ids.len() < *STORES_RANGE.end() && ids.last().is_some_and(knows_members) => {
                self.world.add_store();
            }
            11..14 if staying > *STORES_RANGE.start() && knows_members(&id) => {
                let Some(asked) = scene.store(self.any_store()) else {
                    return;
                };
                self.dismissed.insert(id);
                let leaving = Action::Leaving(Leaving {
                    store: id.get(),
                    is_over: false,
                });
                asked.spawn(async |store| {
                    store
                        .propose_shard_command_once(FIRST_REGION, leaving, 0)
                        .await
                });
            }
            roll @ 14..20 if roll < 16 || scene.replicas.get() == 0 => {
                // With fewer copies, one power cut may lose what was not synced.
                let least = match scene.options.durability {
                    Durability::Synced => 1,
                    _ => 3,
                };
                scene.replicas.set(scene.any(least..6) as u32);
            }
            _ => {}
        }
    }

    /// Injects at most one new fault, or repairs one.
    fn trouble(&mut self, id: StoreId) {
        if self.world.scene.options.memory_only && self.world.scene.any(0..6) == 0 {
            return self.trouble_memory(id);
        }
        let (other, scene) = (self.any_store(), &self.world.scene);
        let cut = |from, to| {
            tracing::info!(target: "sim", "cut from {from} to {to}");
            scene.network.borrow_mut().cut(from, to);
        };
        match (scene.any(0..80), scene.store(id)) {
            (0..3, _) => self.fail(id),
            (3, _) => {
                self.world.black_out();
                self.may_lack_tail.extend(scene.ids());
                self.world.restart_all();
            }
            (4..6, _) => {
                for other in scene.ids().into_iter().filter(|other| *other != id) {
                    cut(id, other);
                    cut(other, id);
                }
            }
            (6..9, _) if id != other => cut(id, other),
            (9..11, Some(store)) => {
                let ms = scene.any(10..900);
                tracing::info!(target: "sim", "{id} stands still for {ms} ms");
                store
                    .process
                    .paused_until_ns
                    .set(scene.tasks.time_ns() + ms * 1_000_000);
            }
            (11..13, Some(_)) if scene.options.durability == Durability::Synced => {
                scene.node(id).borrow().fuse.set(scene.any(1..12))
            }
            (13..25, Some(store)) => {
                let regions = store.regions();
                let region = regions[scene.any(0..regions.len() as u64) as usize];
                store.with_router(region, |router| router.transfer_leader(other));
            }
            (25..40, _) => {
                tracing::info!(target: "sim", "the network is whole");
                scene.network.borrow_mut().heal();
            }
            (40..60, _) => self.world.restart_all(),
            _ => {}
        }
    }

    /// Injects one of the faults that matter only with `memory-only`.
    fn trouble_memory(&self, id: StoreId) {
        let (world, scene) = (&self.world, &self.world.scene);
        match (scene.any(0..12), scene.store(id)) {
            (roll @ 0..4, Some(store)) => {
                if roll < 2 {
                    self.run_to_commit_step();
                }
                let root = store.root();
                let coordinator = root.owners().of(COORDINATOR_SLOT).region;
                let ends = root
                    .map()
                    .moves
                    .iter()
                    .flat_map(|it| [it.source, it.target]);
                let regions: Vec<_> = ends.chain([coordinator, FIRST_REGION.get()]).collect();
                let region = regions[scene.any(0..regions.len() as u64) as usize];
                // With a survivor, a Reset takes seconds.
                let count = world.stores_with(region).len();
                world.kill_replicas(
                    region,
                    if scene.any(0..4) == 0 {
                        count / 2 + 1
                    } else {
                        count
                    },
                );
                world.restart_all();
            }
            (4..6, _) => world.begin_stop(id),
            (6, _) => world.set_memory_only(id.get(), scene.any(0..4) > 0),
            (7..10, Some(store)) => drop(store.spawn(Store::load_library)),
            _ => world.restart_all(),
        }
    }

    /// Lets some time pass, but stops at a chosen entry of a cross-Region transaction.
    fn run_to_commit_step(&self) {
        let scene = &self.world.scene;
        let step = CommitStep::ALL[scene.any(0..CommitStep::ALL.len() as u64) as usize];
        let end_ns = scene.tasks.time_ns() + 300_000_000;
        scene.record.borrow_mut().commit_steps.clear();
        while scene.tasks.step_until(end_ns) && !scene.record.borrow().commit_steps.contains(&step)
        {
        }
    }

    /// Cuts the power. If that could lose an acknowledged write, only kills the process.
    fn fail(&mut self, id: StoreId) {
        let scene = &self.world.scene;
        let ids = scene.ids();
        self.may_lack_tail.retain(|id| ids.contains(id));
        self.may_lack_tail.retain(|id| {
            scene.store(*id).is_none_or(|store| {
                store
                    .replicas
                    .borrow()
                    .values()
                    .any(|it| it.peer().may_lack_tail())
            })
        });
        let copies = if scene.placing.is_some() {
            3
        } else {
            ids.len()
        };
        if scene.options.durability == Durability::Synced
            || self.may_lack_tail.len() < (copies - 1) / 2
        {
            self.may_lack_tail.insert(id);
            scene.end(id, &End::PowerFailed);
        } else {
            scene.end(id, &End::Killed);
        }
    }
}
