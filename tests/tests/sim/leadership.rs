//! The leadership policy under partial partitions, slow networks and failed transfers. An election timeout is 300 ms here.

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tests::sim::{Client, Options, Outcome, World};

/// Twice the time after which a leader acts on its network.
const REACTION_MS: u64 = 6_000;

/// Returns the leader and its followers.
pub(super) fn settled(options: Options, round_trip_ms: u64) -> (World, [u64; 3]) {
    let world = World::new(options);
    world.set_latency(round_trip_ms / 2);
    world.elect();
    world.run_ms(3_000);
    let leader = world.elect();
    (world, [leader, leader % 3 + 1, (leader + 1) % 3 + 1])
}

fn cut_both_ways(world: &World, one: u64, other: u64) {
    world.cut(one, other);
    world.cut(other, one);
}

/// The highest term of all nodes.
fn term(world: &World) -> u64 {
    let terms = world
        .stores()
        .into_iter()
        .map(|store| world.term(store).get());
    terms.max().expect("a node")
}

/// Asserts that a write reaches each of these nodes.
fn assert_replicates(world: &World, stores: &[u64], value: u64) {
    let leader = world.elect();
    world.write(leader, 1, value);
    world.run_until(1_000, "the write is replicated", |world| {
        stores
            .iter()
            .all(|store| world.peek(*store, 1) == Some(value))
    });
}

#[test]
fn leadership_moves_to_the_node_that_reaches_both_ends_of_a_cut_link() {
    for (round_trip_ms, memory_only) in [(1, false), (50, false), (1, true)] {
        let options = Options {
            memory_only,
            ..Options::new(round_trip_ms)
        };
        let (world, [leader, cut_off, bridge]) = settled(options, round_trip_ms);
        world.prefer(leader, 1);
        let before = term(&world);
        cut_both_ways(&world, leader, cut_off);
        world.run_until(REACTION_MS, "the third node leads", |it| {
            it.leader() == Some(bridge)
        });
        assert_replicates(&world, &[1, 2, 3], 7);
        world.run_ms(60_000);
        assert_eq!((world.leader(), term(&world)), (Some(bridge), before + 1));
        world.heal();
        world.run_until(REACTION_MS, "the preferred node leads again", |it| {
            it.leader() == Some(leader)
        });
    }
}

#[test]
fn a_preferred_node_that_flaps_loses_the_leadership_once() {
    let (world, [preferred, ..]) = settled(Options::new(1), 1);
    world.prefer(preferred, 1);
    let mut terms = Vec::new();
    for _ in 0..10 {
        world.isolate(preferred);
        world.run_ms(2_000);
        world.heal();
        world.run_ms(5_000);
        assert_ne!(world.leader(), Some(preferred));
        terms.push(term(&world));
    }
    assert_eq!(terms.first(), terms.last());
    world.run_until(20_000, "it leads again after its probation", |it| {
        it.leader() == Some(preferred)
    });
}

#[test]
fn a_leader_whose_network_turns_slow_is_replaced_once() {
    let (world, [slow, ..]) = settled(Options::new(2), 1);
    world.prefer(slow, 1);
    world.slow_network(slow, 40);
    world.run_until(REACTION_MS, "another node leads", |it| {
        it.leader().is_some_and(|leader| leader != slow)
    });
    let (successor, before) = (world.elect(), term(&world));
    world.run_ms(60_000);
    assert_eq!((world.leader(), term(&world)), (Some(successor), before));
}

#[test]
fn a_short_fault_of_the_network_moves_nothing() {
    let (world, [leader, follower, _]) = settled(Options::new(3), 1);
    let before = term(&world);
    for _ in 0..10 {
        cut_both_ways(&world, leader, follower);
        world.run_ms(2_000);
        world.heal();
        world.run_ms(1_000);
    }
    assert_eq!((world.leader(), term(&world)), (Some(leader), before));
}

#[test]
fn lease_reads_resume_after_a_failed_transfer() {
    let (world, [leader, target, _]) = settled(Options::new(4), 1);
    world.isolate(target);
    world.transfer(leader, target);
    assert!(!world.has_lease(leader));
    world.run_until(2_000, "the leader has a lease again", |it| {
        it.has_lease(leader)
    });
    world.converge();
    world.assert_linearizable();
}

#[test]
fn a_leader_whose_entries_do_not_arrive_is_replaced() {
    let (world, [stuck, followers @ ..]) = settled(Options::new(5), 1);
    for follower in followers {
        world.limit_bandwidth(stuck, follower, 1);
    }
    let lost = world.invoke(stuck, 1, Client::Write(1));
    world.run_until(10_000, "another node leads", |it| {
        it.leader().is_some_and(|leader| leader != stuck)
    });
    assert_replicates(&world, &[1, 2, 3], 2);
    assert_ne!(world.outcome(lost), Some(Outcome::Written));
}

/// Cuts random links, one way or both. After a few elections, a node that reaches the most others leads, and stays.
fn partition_at_random(seed: u64, stores: u64, round_trip_ms: u64) {
    let (world, _) = settled(
        Options {
            stores,
            ..Options::new(seed)
        },
        round_trip_ms,
    );
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    for value in 0..4 {
        world.heal();
        world.prefer(rng.random_range(1..=stores), value as i64);
        let mut cuts = Vec::new();
        for _ in 0..rng.random_range(1..stores - 1) {
            let from = rng.random_range(1..=stores);
            let to = (from + rng.random_range(0..stores - 1)) % stores + 1;
            world.cut(from, to);
            if rng.random() {
                world.cut(to, from);
            }
            cuts.extend([(from, to), (to, from)]);
        }
        let reached = |from: u64| {
            (1..=stores)
                .filter(|to| !cuts.contains(&(from, *to)))
                .collect::<Vec<_>>()
        };
        let most = (1..=stores).map(|store| reached(store).len()).max();
        let before = term(&world);
        world.run_ms(3 * REACTION_MS);
        let leader = world.elect();
        assert_eq!(
            Some(reached(leader).len()),
            most,
            "seed {seed}: {cuts:?}\n{}",
            world.describe()
        );
        assert_replicates(&world, &reached(leader), value);
        world.run_ms(4 * REACTION_MS);
        assert!(
            term(&world) <= before + 4,
            "seed {seed}: {} elections",
            term(&world) - before
        );
    }
    world.converge();
    world.assert_linearizable();
}

#[test]
fn random_partial_partitions_cause_few_elections() {
    for seed in 0..6 {
        for round_trip_ms in [1, 50] {
            partition_at_random(seed, 3 + 2 * (seed % 2), round_trip_ms);
        }
    }
}
