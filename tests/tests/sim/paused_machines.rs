//! Virtual machines whose clocks stop while their host pauses them. Leases then allow stale reads, and `read-leases no` does not.

use tests::sim::{Client, Options, Outcome, Summary, Topology, World, swarm};

use super::sabotage::{NOT_LINEARIZABLE, assert_noticed_in};

const SEEDS: u64 = 30;

/// Longer than any election.
const PAUSE_MS: u64 = 3_000;

/// What the old leader reads when it wakes, after its successor has replaced 1 by 2. `None` if it refuses.
fn read_after_pause(read_leases: bool) -> Option<Option<u64>> {
    let world = World::new(Options {
        read_leases,
        pauses_stop_clocks: true,
        ..Options::new(1)
    });
    let old = world.elect();
    world.write(old, 0, 1);
    assert_eq!(world.read(old, 0), Some(Some(1)));
    let wakes_ms = world.true_ms() + PAUSE_MS;
    world.pause(old, PAUSE_MS);
    world.isolate(old);
    world.run_until(PAUSE_MS, "a successor", |world| world.leader() != Some(old));
    let new = world.elect();
    world.write(new, 0, 2);
    world.run_ms(wakes_ms + 1 - world.true_ms());
    world.read(old, 0)
}

fn run_with_stopping_clocks(seed: u64, read_leases: bool) -> Summary {
    let options = Options {
        read_leases,
        pauses_stop_clocks: true,
        ..Options::new(seed)
    };
    swarm::run(Topology::Plain, options)
}

#[test]
fn a_leader_that_wakes_reads_an_old_value_only_with_leases() {
    assert_eq!(read_after_pause(true), Some(Some(1)));
    assert_eq!(read_after_pause(false), None);
}

fn without_leases(stores: u64) -> World {
    World::new(Options {
        stores,
        read_leases: false,
        pauses_stop_clocks: true,
        ..Options::new(1)
    })
}

#[test]
fn a_follower_reads_in_one_round_trip_if_it_is_a_majority_with_the_leader() {
    const TRIP_MS: u64 = 20;
    for (stores, trips) in [(2, 1), (3, 1), (4, 2), (5, 2)] {
        let world = without_leases(stores);
        let leader = world.elect();
        world.write(leader, 0, 1);
        world.set_latency(TRIP_MS / 2);
        world.run_ms(500);
        let asked_ms = world.true_ms();
        let read = world.ask(leader % stores + 1, 0, Client::Read);
        world.run_until(500, "an answer", |world| !world.is_waiting(read));
        assert_eq!(world.outcome(read), Some(Outcome::Value(Some(1))));
        assert_eq!(
            (world.true_ms() - asked_ms) / TRIP_MS,
            trips,
            "{stores} nodes"
        );
    }
}

#[test]
fn a_follower_that_wakes_with_its_leader_in_a_minority_reads_no_old_value() {
    let world = without_leases(5);
    let old = world.elect();
    world.write(old, 0, 1);
    world.run_ms(100);
    let (follower, wakes_ms) = (old % 5 + 1, world.true_ms() + PAUSE_MS);
    let others = Vec::from_iter((1..=5).filter(|it| ![old, follower].contains(it)));
    for store in [old, follower] {
        world.pause(store, PAUSE_MS);
        world.separate(store, &others);
    }
    world.run_until(PAUSE_MS, "a successor", |world| world.leader() != Some(old));
    world.write(world.elect(), 0, 2);
    world.run_ms(wakes_ms + 1 - world.true_ms());
    let read = world.ask(follower, 0, Client::Read);
    world.run_ms(200);
    assert!(world.is_waiting(read), "{:?}", world.outcome(read));
}

#[test]
fn the_swarm_finds_a_stale_read_with_leases() {
    assert_noticed_in(0..SEEDS, NOT_LINEARIZABLE, |seed| {
        run_with_stopping_clocks(seed, true);
    });
}

#[test]
fn the_swarm_finds_no_stale_read_without_leases() {
    let runs = (0..SEEDS).map(|seed| run_with_stopping_clocks(seed, false));
    let acknowledged: u64 = runs.map(|summary| summary.acknowledged).sum();
    assert!(
        acknowledged > SEEDS * 50,
        "only {acknowledged} operations got through"
    );
}
