//! Random load, operator commands and faults from one seed. Every fault combines with every [`Topology`].

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use keyspace::dataset::{EvictionPolicy, Resource};
use storage::engine::Durability;
use storage::ids::{FIRST_REGION, StoreId};
use storage::level;
use storage::shard::commit::COORDINATOR_SLOT;

use super::accounts::ACCOUNTS;
use super::clients::REGISTERS;
use super::network::NetworkFaults;
use super::operator::Operator;
use super::scene::Scene;
use super::store::Store;
use super::{Client, CommitStep, DiskImage, MoveStep, Options, Placing, Summary, World};

/// How the keys are spread over the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topology {
    /// One Region, whose members change.
    Plain,
    /// Several Regions on every node.
    Sharded,
    /// Regions on some of the nodes, which come and go.
    Placed,
}

/// Rounds of load and faults. A placed cluster gets twice as many: one replacement alone takes a second.
const ROUNDS: u32 = 100;

/// One run. The seed decides the number of nodes, their disks and their logs, and `options` the rest.
pub fn run(topology: Topology, options: Options) -> Summary {
    let options = vary(topology, options);
    let mut swarm = Swarm::begin(match topology {
        Topology::Plain => {
            let scene = Scene::new(options, None);
            scene.has_load.set(true);
            World::start(scene)
        }
        Topology::Sharded => World::with_keys(options),
        Topology::Placed => World::placed(options, placing(options.seed)),
    });
    swarm.run_rounds(ROUNDS << u32::from(topology == Topology::Placed));
    swarm.finish()
}

/// One run of a sharded cache, whose limit changes now and then.
pub fn run_cache(seed: u64, resource: Resource, policy: EvictionPolicy) -> Summary {
    let options = vary(Topology::Sharded, Options::new(seed));
    let mut swarm = Swarm::begin(World::of_cache(options, resource, policy));
    for _ in 0..5 {
        swarm.run_rounds(ROUNDS / 6);
        swarm.world.limit_below_use(0);
    }
    swarm.run_rounds(ROUNDS / 6);
    swarm.world.check_eviction();
    swarm.finish()
}

fn vary(topology: Topology, options: Options) -> Options {
    // Large clusters take long, so they are rare.
    let sizes: &[u64] = match topology {
        Topology::Plain => &[5, 3, 3, 3],
        Topology::Sharded if options.has_accidents => &[3, 3, 5],
        Topology::Sharded => &[3, 1, 3, 2, 3, 5, 1, 3, 4, 9, 3, 3, 6, 3, 1, 7, 3, 5, 8],
        Topology::Placed => &[4, 5, 3, 4, 6, 9, 7],
    };
    let seed = options.seed;
    let stores = sizes[seed as usize % sizes.len()];
    let is_whole =
        options.durability == Durability::Synced && !options.has_accidents && stores >= 3;
    Options {
        stores,
        faults: NetworkFaults::LOSSY,
        log_retention_bytes: if seed.is_multiple_of(3) { 1 << 20 } else { 200 },
        longest_write_ms: if seed % 13 < 7 { 0 } else { 20 },
        loses_power: !options.memory_only || seed % 7 < 4,
        loses_disk: is_whole && seed % 5 == 4,
        // Each node that starts again is upgraded.
        executes: options
            .executes
            .min(if seed % 3 == 2 && !options.has_changes {
                level::PREVIOUS
            } else {
                level::NEWEST
            }),
        ..options
    }
}

fn placing(seed: u64) -> Placing {
    Placing {
        // Some clusters are sharded first, and placed later.
        replicas: if seed % 11 == 10 { 0 } else { 3 },
        zones: [0, 0, 3, 0, 2][seed as usize % 5],
        replace_after_ms: 300,
        root_voters: [3, 9, 3, 5][seed as usize / 2 % 4],
    }
}

struct Swarm {
    world: World,
    scene: Rc<Scene>,
    operator: Operator,
    /// Copies of disks, for later rollbacks.
    images: BTreeMap<u64, DiskImage>,
}

impl Swarm {
    fn begin(world: World) -> Self {
        let scene = Rc::clone(&world.scene);
        world.elect();
        if scene.options.has_changes {
            world.capture_changes();
        }
        world.start_load();
        Self {
            operator: Operator::begin(&world),
            world,
            scene,
            images: BTreeMap::new(),
        }
    }

    fn run_rounds(&mut self, rounds: u32) {
        for _ in 0..rounds {
            let mover = self.run_to_any_step();
            if self.scene.options.has_accidents {
                self.accident();
            }
            self.operator.act(&self.world);
            self.trouble(mover.unwrap_or(self.world.any_id()));
            if !self.scene.options.may_shard {
                self.invoke_some();
            }
        }
    }

    fn finish(self) -> Summary {
        let (world, has_resets) = (self.world, !spares_majority(&self.scene.options));
        for store in world.stores() {
            // A priority could keep the Root's leadership moving.
            world.prefer(store, 0);
        }
        world.rest();
        // A removal may still be on its way.
        world.run_ms(500);
        let versions = world
            .stores()
            .into_iter()
            .map(|it| world.with_node(it, |node| node.executes));
        if world.scene.options.may_shard && versions.min() == Some(level::NEWEST) {
            world.wait_for("the newest level in all Regions", || {
                levels(&world.scene) == [level::NEWEST].into()
            });
        }
        let summary = world.finish();
        assert!(
            has_resets || summary.resets == 0,
            "a Reset, although a majority had its keys"
        );
        summary
    }

    /// Lets some time pass, but stops at a chosen entry of a move. Returns the leader of a move's source or target, if there is one.
    fn run_to_any_step(&self) -> Option<u64> {
        let (scene, world) = (&self.scene, &self.world);
        let step = MoveStep::ALL[scene.any(0..MoveStep::ALL.len() as u64) as usize];
        let end_ns = world.in_ms(scene.any(1..if scene.options.may_shard { 140 } else { 70 }));
        scene.record.borrow_mut().steps.clear();
        while scene.tasks.step_until(end_ns) && !scene.record.borrow().steps.contains(&step) {}
        let root = scene.store(StoreId(world.any_id()))?.root();
        let plan = root.map().moves.first()?;
        world.leader_of([plan.source, plan.target][scene.any(0..2) as usize])
    }

    /// Lets some time pass, but stops at a chosen entry of a cross-Region transaction.
    fn run_to_commit_step(&self) {
        let (scene, end_ns) = (&self.scene, self.world.in_ms(300));
        let step = CommitStep::ALL[scene.any(0..CommitStep::ALL.len() as u64) as usize];
        scene.record.borrow_mut().commit_steps.clear();
        while scene.tasks.step_until(end_ns) && !scene.record.borrow().commit_steps.contains(&step)
        {
        }
    }

    /// Injects at most one new fault, or repairs one. Moves need more repairs to get on.
    fn trouble(&self, store: u64) {
        let (world, scene, options) = (&self.world, &self.scene, &self.scene.options);
        let (other, running) = (world.any_id(), scene.store(StoreId(store)));
        if options.memory_only && scene.any(0..6) == 0 {
            return self.trouble_memory(store);
        }
        match scene.any(0..if options.may_shard { 110 } else { 70 }) {
            0..4 if self.may_fail(store) => world.fail(store),
            4..6 => self.fail_briefly(store),
            6 if options.may_shard || (options.seed.is_multiple_of(3) && !options.memory_only) => {
                world.black_out();
                self.start_all();
            }
            6 => world
                .stores()
                .into_iter()
                .for_each(|it| self.fail_briefly(it)),
            7..9 if world.may_lose_power(store) && self.may_fail(store) => {
                world.cut_power_at(store, scene.any(1..12))
            }
            9..11 => world.isolate(store),
            11..14 if store != other => world.cut(store, other),
            14..17 => world.pause(store, scene.any(10..1_200)),
            17..19 if !options.has_right_clocks => {
                world.jump_clock(store, scene.any(0..7_200_000) as i64 - 3_600_000)
            }
            // A firewall refuses a connection although the process runs.
            19..21 if store != other => world.refuse(store, other),
            21 => world.prefer(store, scene.any(0..3) as i64),
            22 if options.longest_write_ms > 2 => world.hang_disk(store, scene.any(10..2_500)),
            23..26 if options.pauses_stop_clocks => self.pause_beyond_election(),
            26..28 if options.loses_disk => self.lose_disk(store),
            28..30 | 70..80 if let Some(running) = running => {
                let regions = running.regions();
                let region = regions[scene.any(0..regions.len() as u64) as usize];
                running.with_router(region, |router| router.transfer_leader(StoreId(other)));
            }
            30..37 | 80..92 => world.heal(),
            37..43 | 92.. => self.start_all(),
            _ => {}
        }
    }

    /// Injects one of the faults that matter only with `memory-only`.
    fn trouble_memory(&self, store: u64) {
        let (world, scene) = (&self.world, &self.scene);
        match (scene.any(0..18), scene.store(StoreId(store))) {
            (0..4, Some(running)) if !spares_majority(&scene.options) => {
                self.kill_majority(&running)
            }
            (0..5, _) => self.fail_briefly(store),
            (5..7, _) if self.may_fail(store) => world.stop(store),
            (7, _) => world.set_memory_only(store, scene.any(0..4) > 0),
            (8, _) => world.stall_apply(store, scene.any(10..2_000)),
            (9..12, Some(running)) if scene.options.may_shard => {
                drop(running.spawn(Store::load_library))
            }
            (9..12, _) => self.change_definitions(),
            (12..15, _) if !scene.options.may_shard => {
                // The timers of the mode need seconds.
                scene.has_load.set(false);
                world.run_ms(scene.any(500..7_000));
                world.start_load();
            }
            _ => self.start_all(),
        }
    }

    /// Kills most or all replicas of the Root, the coordinator, or one end of a move.
    fn kill_majority(&self, store: &Store) {
        let (world, scene, root) = (&self.world, &self.scene, store.root());
        if scene.options.may_shard && scene.any(0..2) == 0 {
            self.run_to_commit_step();
        }
        let ends = root
            .map()
            .moves
            .iter()
            .flat_map(|it| [it.source, it.target]);
        let regions = Vec::from_iter(ends.chain([
            root.owners().of(COORDINATOR_SLOT).region,
            FIRST_REGION.get(),
        ]));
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
        self.start_all();
    }

    /// Witnesses execute these commands too, and a Reset must leave all replicas with the same result.
    fn change_definitions(&self) {
        let (world, number) = (&self.world, self.scene.any(0..3));
        let (Some(leader), name) = (world.leader(), format!("l{number}")) else {
            return;
        };
        match self.scene.any(0..6) {
            0 => world.define(leader, &["FUNCTION", "DELETE", &name]),
            1 => world.define(leader, &["FT.DROPINDEX", &name]),
            2..4 => world.define(leader, &["FT.CREATE", &name, "SCHEMA", "1", "TAG"]),
            _ => world.load_library(leader, number),
        }
    }

    /// Sometimes copies a disk, goes back to such a copy, or runs a second cluster.
    fn accident(&mut self) {
        match self.scene.any(0..60) {
            0..2 if let store = self.world.any_id()
                && self.may_fail(store) =>
            {
                self.images.insert(store, self.world.copy_disk(store));
                self.start_all();
            }
            2 => self.world.roll_back_follower(&mut self.images),
            3..5 if !spares_majority(&self.scene.options) => self.world.run_second_cluster(),
            _ => {}
        }
    }

    /// Pauses a leader while clients write elsewhere. Its own clients' reads are the first messages that it sees when it wakes.
    fn pause_beyond_election(&self) {
        const STEP_MS: u64 = 250;
        let (world, steps) = (&self.world, self.scene.any(2..8));
        let Some(leader) = world.leader_of(world.region_of(self.any_register())) else {
            return;
        };
        world.pause(leader, steps * STEP_MS + 1);
        world.run_ms(steps * STEP_MS);
        for key in (self.scene.first_register.get()..).take(REGISTERS.into()) {
            match self.scene.options.may_shard {
                true if world.is_up(leader) => world.ask(leader, key, Client::Read),
                true => return,
                false => world.invoke(leader, key, Client::Read),
            };
        }
    }

    /// Wipes a node's disk, but only once in a run, and only after all nodes have been admitted.
    fn lose_disk(&self, store: u64) {
        let is_whole = |it: &u64| {
            self.world.is_admitted(*it) && !self.world.with_node(*it, |node| node.is_lost)
        };
        if self.world.stores().iter().all(is_whole) {
            self.world.wipe(store);
        }
    }

    /// Whether this node may end now without a save.
    fn may_fail(&self, store: u64) -> bool {
        let (world, stores) = (&self.world, self.world.stores());
        let is_safe = |it: &&u64| {
            **it != store && world.has_keys(**it) && !self.scene.may_lack_tail(StoreId(**it))
        };
        !spares_majority(&self.scene.options)
            || stores.iter().filter(is_safe).count() > stores.len() / 2
    }

    /// A node fails, if it runs, and starts again.
    fn fail_briefly(&self, store: u64) {
        if self.world.is_up(store) && self.may_fail(store) {
            self.world.fail(store);
            self.world.install(store, level::NEWEST);
            self.world.restart(store);
        }
    }

    fn start_all(&self) {
        let down = self
            .world
            .stores()
            .into_iter()
            .filter(|it| !self.world.is_up(*it));
        down.for_each(|it| self.world.install(it, level::NEWEST));
        self.world.restart_all();
    }

    fn any_register(&self) -> u8 {
        self.scene.first_register.get() + self.scene.any(0..REGISTERS.into()) as u8
    }

    /// Starts a few operations that no node routes: most at the leader, some at any node.
    fn invoke_some(&self) {
        let (world, scene) = (&self.world, &self.scene);
        for nth in 0..scene.any(0..3) {
            let store = world
                .leader()
                .filter(|_| scene.any(0..4) > 0)
                .unwrap_or(world.any_id());
            let (key, value) = (self.any_register(), 1_000 * world.asked() + 500);
            let (key, action) = match scene.any(0..12) {
                0..4 => (key, Client::Read),
                4..6 => (key, Client::Increment),
                6 => {
                    let [from, to] = [(); 2].map(|()| scene.any(0..ACCOUNTS.into()) as u8);
                    let (amount, by_script) = (scene.any(1..100) as u8, scene.any(0..2) == 0);
                    (
                        from,
                        Client::Transfer {
                            to,
                            amount,
                            by_script,
                        },
                    )
                }
                7 => (key, Client::Audit),
                _ if nth == 1 => (key, Client::WriteAsNewest(value)),
                _ => (key, Client::Write(value)),
            };
            world.invoke(store, key, action);
        }
    }
}

/// Whether a majority always keeps its keys, so that the cluster must never go on empty.
fn spares_majority(options: &Options) -> bool {
    options.memory_only && !options.may_shard && options.seed % 7 < 2
}

/// The levels that are in force on the replicas that run.
fn levels(scene: &Scene) -> BTreeSet<level::Level> {
    let of_store =
        |it: Rc<Store>| Vec::from_iter(it.replicas.borrow().values().map(|it| it.machine.level()));
    scene.running().into_iter().flat_map(of_store).collect()
}
