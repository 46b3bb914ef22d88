//! Random load and random faults from one seed.

use std::collections::BTreeMap;

use rand::RngExt as _;
use storage::engine::Durability;
use storage::level::{self, Level};
use storage::proto::command::MemberAction;

use super::accidents::DiskImage;
use super::accounts::ACCOUNTS;
use super::client::{Client, Outcome};
use super::network::NetworkFaults;
use super::node::Node;
use super::sabotage::Sabotage;
use super::world::{Options, World};

/// Registers that the load uses.
const KEYS: u8 = 6;

/// Clients that stay connected to a node.
const SESSIONS: usize = 2;

/// Sessions write values from this number on. Other clients stay below it.
const FIRST_OF_SESSIONS: u64 = 1_000_000;

/// Rounds of load and fault.
const ROUNDS: u32 = 120;

/// One run. Every entry is synced before it is acknowledged.
pub fn run(seed: u64, sabotage: Sabotage) -> Summary {
    run_with(Options {
        sabotage,
        ..Options::new(seed)
    })
}

/// One run with logs that are synced once a second. Machines lose power, singly and together. The nodes that have lost their log's tail
/// are always fewer than a majority, so no acknowledged write may be lost.
pub fn run_unsynced(seed: u64, sabotage: Sabotage) -> Summary {
    run_with(Options {
        sabotage,
        durability: Durability::Buffered,
        ..Options::new(seed)
    })
}

/// One run on virtual machines, whose clocks stop while they are paused.
pub fn run_with_stopping_clocks(seed: u64, read_leases: bool) -> Summary {
    run_with(Options {
        read_leases,
        pauses_stop_clocks: true,
        ..Options::new(seed)
    })
}

/// One run with `memory-only`. Some worlds lose power, and the others change members. In some, a majority always keeps its keys, so the
/// cluster must never go on empty.
pub fn run_memory_only(seed: u64, sabotage: Sabotage) -> Summary {
    let options = Options {
        sabotage,
        loses_power: seed % 7 < 4,
        ..Options::memory_only(seed)
    };
    let summary = run_with(options);
    assert!(
        summary.resets == 0 || !spares_majority(&options),
        "seed {seed}: a Reset, although a majority had its keys"
    );
    summary
}

fn spares_majority(options: &Options) -> bool {
    options.memory_only && options.seed % 7 < 2
}

/// Whether this node may end now without a save.
fn may_fail(world: &World, store: u64) -> bool {
    let is_safe = |node: &&Node| {
        node.store.get() != store && world.has_keys(node.store.get()) && !node.may_lack_tail()
    };
    !spares_majority(&world.options)
        || world.nodes.values().filter(is_safe).count() > world.nodes.len() / 2
}

/// One run in which disks are rolled back, and in which a majority bootstraps a second cluster on empty disks.
pub fn run_accidents(seed: u64, sabotage: Sabotage) -> Summary {
    run_with(Options {
        sabotage,
        has_accidents: true,
        ..Options::new(seed)
    })
}

/// One run that begins with an older version. Each node that starts again is upgraded.
pub fn run_upgrade(seed: u64, executes: Level) -> Summary {
    run_with(Options {
        executes,
        ..Options::new(seed)
    })
}

fn run_with(options: Options) -> Summary {
    let seed = options.seed;
    let stores = if seed.is_multiple_of(4) { 5 } else { 3 };
    let log_retention_bytes = if seed.is_multiple_of(2) {
        2_000
    } else {
        1 << 20
    };
    let options = Options {
        stores,
        faults: NetworkFaults::LOSSY,
        log_retention_bytes,
        has_late_writes: seed % 13 < 7,
        // Some worlds begin with the first release, and each node that starts again is upgraded.
        executes: if seed % 3 == 2 && options.executes == level::NEWEST {
            level::FIRST
        } else {
            options.executes
        },
        ..options
    };
    let mut world = World::new(options);
    world.elect();
    let mut sessions = [Session::default(); SESSIONS];
    let mut images = BTreeMap::new();
    for round in 0..ROUNDS {
        if options.has_accidents {
            accident(&mut world, &mut images);
        }
        trouble(&mut world);
        load(&mut world, round);
        for session in &mut sessions {
            session.go_on(&mut world);
        }
        let ms = world.rng.random_range(1..60);
        world.run_ms(ms);
    }
    world.converge();
    world.assert_linearizable();
    world.assert_accounts();
    Summary {
        resets: world.resets(),
        swapped: world.history.swapped,
        changed: world.history.changed,
        compared: world.history.compared,
        member_changes: world.newest_members().conf_ver - 1,
        acknowledged: world.acknowledged(),
        simulated_ms: world.time_ns / 1_000_000,
    }
}

/// The statistics of a run.
#[derive(Clone, Copy, Debug)]
pub struct Summary {
    /// Operations that were answered.
    pub acknowledged: u64,
    /// Transactions that found the watched key unchanged.
    pub swapped: u64,
    /// Transactions that found the watched key changed.
    pub changed: u64,
    /// Scripts that found the expected value.
    pub compared: u64,
    /// How often the cluster has gone on empty.
    pub resets: u64,
    /// The number of membership changes.
    pub member_changes: u64,
    /// Milliseconds of the world's time.
    pub simulated_ms: u64,
}

/// Injects at most one new fault, and sometimes repairs one.
fn trouble(world: &mut World) {
    let stores = world.stores();
    let store = stores[world.rng.random_range(0..stores.len())];
    let other = stores[world.rng.random_range(0..stores.len())];
    match world.rng.random_range(0..100) {
        0..4 if world.is_up(store) && may_fail(world, store) => world.fail(store),
        4..10 | 46..50 if !world.is_up(store) => start_again(world, store),
        10..13 => world.isolate(store),
        13..16 => world.cut(store, other),
        16..24 => world.heal(),
        24..28 => {
            let ms = world.rng.random_range(10..1_500);
            world.pause(store, ms);
        }
        28..30 => {
            let ms = world.rng.random_range(-3_600_000..3_600_000);
            world.jump_clock(store, ms);
        }
        30..33 => {
            if let Some(leader) = world.leader() {
                world.transfer(leader, other);
            }
        }
        33..34 => {
            // The power fails everywhere.
            for store in stores {
                fail_briefly(world, store);
            }
        }
        34..40 if world.options.has_accidents => fail_briefly(world, store),
        34..40 if !world.options.loses_power => change_members(world, store),
        // With unsynced logs the members stay fixed, so the nodes without their log's tail can be counted against a majority.
        34..40 if world.options.durability == Durability::Buffered => fail_briefly(world, store),
        34..40 if loses_disks(world) => lose_disk(world, store),
        34..40 => change_members(world, store),
        43..45 => {
            let priority = world.rng.random_range(0..3);
            world.prefer(store, priority);
        }
        45 if world.may_lose_power(store) && may_fail(world, store) => {
            let nth = world.rng.random_range(1..12);
            world.cut_power_at(store, nth);
        }
        // A firewall refuses a connection although the process runs.
        40..43 => world.refuse(store, other),
        76..78 if world.options.has_late_writes => {
            let ms = world.rng.random_range(10..2_500);
            world.hang_disk(store, ms);
        }
        54..76 if world.options.memory_only => trouble_memory(world, store),
        50..54 if world.options.pauses_stop_clocks => {
            if let Some(leader) = world.leader() {
                pause_beyond_election(world, leader);
            }
        }
        _ => {}
    }
}

/// Sometimes copies a disk into `images`, goes back to such a copy, or runs a second cluster.
fn accident(world: &mut World, images: &mut BTreeMap<u64, DiskImage>) {
    match world.rng.random_range(0..60) {
        0..2 => {
            let store = world.rng.random_range(1..=world.options.stores);
            images.insert(store, world.copy_disk(store));
            start_again(world, store);
        }
        2 => world.roll_back_follower(images),
        3..5 => world.run_second_cluster(),
        _ => {}
    }
}

/// Restarts nodes more often, also cleanly and with another directive. Gives the mode's timers the seconds that they need.
fn trouble_memory(world: &mut World, store: u64) {
    match world.rng.random_range(0..22) {
        0..4 => fail_briefly(world, store),
        4..7 if may_fail(world, store) => world.stop(store),
        7..9 if world.options.seed % 11 < 3 => {
            let is_on = world.rng.random();
            world.set_memory_only(store, is_on);
        }
        9..14 => {
            let ms = world.rng.random_range(500..7_000);
            world.run_ms(ms);
        }
        14 => {
            let ms = world.rng.random_range(10..2_000);
            world.stall_apply(store, ms);
        }
        15.. if !world.is_up(store) => start_again(world, store),
        15..19 => change_definitions(world),
        _ => {}
    }
}

/// Witnesses execute these commands too, and a Reset must leave all replicas with the same result.
fn change_definitions(world: &mut World) {
    let Some(leader) = world.leader() else {
        return;
    };
    let number = world.rng.random_range(0..3);
    let name = format!("l{number}");
    match world.rng.random_range(0..6) {
        0 => world.define(leader, &["FUNCTION", "DELETE", &name]),
        1 => world.define(leader, &["FT.DROPINDEX", &name]),
        2..4 => world.define(leader, &["FT.CREATE", &name, "SCHEMA", "1", "TAG"]),
        _ => world.load_library(leader, number),
    }
}

/// Pauses the leader while clients write elsewhere. Its own clients' reads are the first messages that it sees when it wakes.
fn pause_beyond_election(world: &mut World, leader: u64) {
    const STEP_MS: u64 = 250;
    let steps = world.rng.random_range(2..8);
    world.pause(leader, steps * STEP_MS + 1);
    for _ in 0..steps {
        if let Some(successor) = world.leader().filter(|it| *it != leader) {
            let key = world.rng.random_range(0..KEYS);
            world.invoke(successor, key, Client::Increment);
        }
        world.run_ms(STEP_MS);
    }
    for key in 0..KEYS {
        world.invoke(leader, key, Client::Read);
    }
}

/// A node fails, if it runs, and starts again.
fn fail_briefly(world: &mut World, store: u64) {
    if world.is_up(store) && may_fail(world, store) {
        world.fail(store);
        start_again(world, store);
    }
}

fn start_again(world: &mut World, store: u64) {
    world.install(store, level::NEWEST);
    world.restart(store);
}

/// Some worlds lose a disk, and the others change members. Both together could lose a majority.
fn loses_disks(world: &World) -> bool {
    world.options.seed % 5 == 1
}

/// Wipes a node's disk, but only once in a run, and only after all nodes have been admitted.
fn lose_disk(world: &mut World, store: u64) {
    let whole = world
        .nodes
        .values()
        .all(|node| !node.is_lost && world.is_admitted(node.store.get()));
    if whole {
        world.wipe(store);
    }
}

/// The most nodes that a world may have.
const MOST_STORES: usize = 9;

/// A node joins, leaves, or takes another one's place, if there is a leader to ask.
fn change_members(world: &mut World, store: u64) {
    let Some(leader) = world.leader() else { return };
    match world.rng.random_range(0..6) {
        0..2 if world.stores().len() < MOST_STORES => {
            let new = world.spawn();
            world.change(leader, &[(MemberAction::AddLearner, new)]);
        }
        2..4 => world.change(leader, &[(MemberAction::Remove, store)]),
        4 if world.stores().len() < MOST_STORES => {
            let new = world.spawn();
            world.change(
                leader,
                &[
                    (MemberAction::AddLearner, new),
                    (MemberAction::Remove, store),
                ],
            );
        }
        _ => {
            // A learner becomes a voter in the same change in which a voter leaves.
            let members = world.members(leader).unwrap_or_default();
            let learner = members.list.iter().find(|member| !member.voter);
            if let Some(learner) = learner.map(|member| member.store.get()) {
                world.change(
                    leader,
                    &[
                        (MemberAction::AddVoter, learner),
                        (MemberAction::Remove, store),
                    ],
                );
            }
        }
    }
}

/// A client that stays connected to any one node, and has one operation open at a time.
#[derive(Clone, Copy, Default)]
struct Session {
    /// `None` if the connection has broken.
    store: Option<u64>,
    operation: Option<u64>,
    /// The register of the current operation.
    key: u8,
    /// The operation that watches this register, which the session is about to change.
    watch: Option<u64>,
}

impl Session {
    /// Starts the next operation if the last one is answered.
    fn go_on(&mut self, world: &mut World) {
        let mut answered = None;
        if let Some(id) = self.operation {
            if world.is_waiting(id) {
                return;
            }
            self.operation = None;
            answered = world.outcome(id);
            match answered {
                None | Some(Outcome::Refused) => self.give_up(world),
                Some(Outcome::Watched(_)) => self.watch = Some(id),
                _ => {}
            }
        }
        let stores = world.stores();
        let any = stores[world.rng.random_range(0..stores.len())];
        let store = *self.store.get_or_insert(any);
        if !world.is_up(store) {
            return self.give_up(world);
        }
        let action = match (self.watch, answered) {
            (Some(_), Some(Outcome::Watched(_))) => Client::Read,
            (Some(watch), Some(Outcome::Value(seen))) => {
                self.watch = None;
                let new = FIRST_OF_SESSIONS + 1_000 * world.asked();
                Client::Swap { watch, seen, new }
            }
            (None, Some(Outcome::Value(seen))) if world.rng.random() => {
                let new = FIRST_OF_SESSIONS + 1_000 * world.asked();
                Client::CompareAndSet { seen, new }
            }
            _ => self.choose(world),
        };
        self.operation = Some(world.ask(store, self.key, action));
    }

    fn choose(&mut self, world: &mut World) -> Client {
        self.key = world.rng.random_range(0..KEYS);
        match world.rng.random_range(0..14) {
            0..2 => Client::Read,
            2..5 => Client::Increment,
            5..7 => Client::Write(FIRST_OF_SESSIONS + 1_000 * world.asked()),
            7..12 => Client::Watch,
            _ => {
                let (from, transfer) = any_transfer(world);
                self.key = from;
                transfer
            }
        }
    }

    /// Handles a broken connection.
    fn give_up(&mut self, world: &mut World) {
        self.store = None;
        if let Some(watch) = self.watch.take() {
            world.unwatch(watch);
        }
    }
}

/// Returns a random transfer, with the account that pays.
fn any_transfer(world: &mut World) -> (u8, Client) {
    let from = world.rng.random_range(0..ACCOUNTS);
    let to = (from + world.rng.random_range(1..ACCOUNTS)) % ACCOUNTS;
    let amount = world.rng.random_range(1..100);
    let by_script = world.rng.random();
    let transfer = Client::Transfer {
        to,
        amount,
        by_script,
    };
    (from, transfer)
}

/// Starts a few operations: most at the leader, some at any node.
fn load(world: &mut World, round: u32) {
    for nth in 0..world.rng.random_range(0..4u64) {
        let stores = world.stores();
        let any = stores[world.rng.random_range(0..stores.len())];
        let store = match world.rng.random_ratio(3, 4) {
            true => world.leader().unwrap_or(any),
            false => any,
        };
        let key = world.rng.random_range(0..KEYS);
        let (key, action) = match world.rng.random_range(0..12) {
            0..4 => (key, Client::Read),
            4..7 => (key, Client::Increment),
            7 => any_transfer(world),
            8 => (key, Client::Audit),
            _ if nth == 1 => (key, Client::WriteAsNewest(u64::from(round) * 1_000 + 101)),
            _ => (key, Client::Write(u64::from(round) * 1_000 + 100 + nth)),
        };
        world.invoke(store, key, action);
    }
}
