//! Nodes of two versions in one cluster: nothing that the older one does not execute reaches it.

use storage::level::{self, Level};
use storage::proto::command::MemberAction::{AddLearner, Remove};
use tests::sim::{Client, Options, Outcome, Summary, Topology, World, swarm};

/// The levels of the released versions: see CHANGELOG.md.
const RELEASED: [Level; 6] = [
    level::FIRST,
    Level(6),
    Level(14),
    Level(15),
    Level(16),
    Level(17),
];

/// A cluster of an older version, whose level is in force.
fn released(seed: u64, executes: Level) -> World {
    let world = World::new(Options {
        executes,
        ..Options::new(seed)
    });
    world.run_until(10_000, "the released level", |world| {
        (1..=3).all(|store| world.level(store) == executes)
    });
    world
}

/// Restarts a node with this version.
fn upgrade(world: &World, store: u64) {
    world.crash(store);
    world.install(store, level::NEWEST);
    world.restart(store);
}

/// Whether a new command is executed; until then it is refused.
fn executes_the_newest(world: &World, value: u64) -> bool {
    let leader = world.elect();
    match world.perform(leader, 1, Client::WriteAsNewest(value)) {
        Outcome::Written => true,
        Outcome::Refused | Outcome::Unknown => false,
        other => panic!("a write was answered {other:?}"),
    }
}

#[test]
fn new_commands_wait_until_the_last_node_is_upgraded() {
    for seed in 0..12 {
        let world = released(seed, level::PREVIOUS);
        let first = world.elect();
        world.write(first, 1, 1);
        let mut order = vec![1, 2, 3];
        order.rotate_left(seed as usize % 3);
        for (nth, &store) in (1u64..).zip(&order) {
            for value in 0..5 {
                assert!(
                    !executes_the_newest(&world, 10 * nth + value),
                    "seed {seed}: {} nodes are upgraded",
                    nth - 1
                );
                let leader = world.elect();
                world.invoke(leader, 2, Client::Write(10 * nth + value));
                world.run_ms(20);
            }
            upgrade(&world, store);
        }
        let executed = (0..20).any(|value| {
            world.run_ms(100);
            executes_the_newest(&world, 100 + value)
        });
        assert!(executed, "seed {seed}: all nodes are upgraded");
        world.converge();
        world.assert_linearizable();
    }
}

#[test]
fn an_active_level_does_not_depend_on_any_node() {
    let world = World::new(Options::new(5));
    let leader = world.elect();
    world.run_ms(500);
    assert!(executes_the_newest(&world, 1));
    assert_eq!(world.level(leader), level::NEWEST);
    // Neither a lost leader nor a new one that does not hear of the third node changes that.
    world.crash(leader);
    let next = world.elect();
    assert_ne!(next, leader);
    assert!(executes_the_newest(&world, 2));
    world.converge();
}

#[test]
fn a_node_that_is_down_keeps_the_next_level_waiting() {
    let world = released(6, level::PREVIOUS);
    world.elect();
    world.crash(3);
    for store in [1, 2] {
        upgrade(&world, store);
        world.elect();
    }
    world.run_ms(3_000);
    let leader = world.elect();
    assert_eq!(world.level(leader), level::PREVIOUS);
    assert!(!executes_the_newest(&world, 1));
    // The old version may come back, and reads the log.
    world.restart(3);
    world.run_ms(1_000);
    assert!(!executes_the_newest(&world, 2));
    upgrade(&world, 3);
    world.run_ms(1_000);
    assert!(executes_the_newest(&world, 3));
    world.converge();
}

#[test]
fn one_node_holds_the_upgrade_under_every_leader() {
    let world = released(7, level::PREVIOUS);
    world.hold_upgrade(2, true);
    for store in 1..=3 {
        upgrade(&world, store);
        world.elect();
    }
    for preferred in 1..=3 {
        world.prefer(preferred, preferred as i64);
        world.run_until(30_000, "the preferred leader", |world| {
            world.leader() == Some(preferred)
        });
        world.run_ms(1_000);
        assert_eq!(world.level(preferred), level::PREVIOUS);
        assert!(!executes_the_newest(&world, preferred));
    }
    world.hold_upgrade(2, false);
    world.run_ms(1_000);
    assert!(executes_the_newest(&world, 4));
    world.converge();
}

#[test]
fn a_held_upgrade_can_be_rolled_back() {
    let world = released(8, level::PREVIOUS);
    for (round, version) in (0..).zip([level::NEWEST, level::PREVIOUS]) {
        for store in 1..=3 {
            world.crash(store);
            world.install(store, version);
            // The previous release has no such directive.
            world.hold_upgrade(store, version == level::NEWEST);
            world.restart(store);
            let leader = world.elect();
            world.write(leader, 1, 10 * round + store);
            world.run_ms(1_000);
        }
        assert!((1..=3).all(|store| world.level(store) == level::PREVIOUS));
    }
    world.converge();
    world.assert_linearizable();
}

#[test]
fn the_previous_level_is_that_of_the_last_release() {
    assert_eq!(RELEASED.last(), Some(&level::PREVIOUS));
}

#[test]
fn an_upgrade_survives_random_faults() {
    for (topology, seeds) in [(Topology::Plain, 0..8), (Topology::Sharded, 0..2)] {
        let previous = |seed| Options {
            executes: level::PREVIOUS,
            ..Options::new(seed)
        };
        let sum: Summary = seeds.map(|seed| swarm::run(topology, previous(seed))).sum();
        assert!(sum.acknowledged > 0, "{topology:?}: {sum:?}");
    }
}

#[test]
fn nodes_of_an_older_release_keep_serving_until_the_last_one_is_upgraded() {
    for (seed, old) in (0..).zip(&RELEASED[..RELEASED.len() - 1]) {
        let world = released(seed, *old);
        for store in 1..=2 {
            upgrade(&world, store);
            world.prefer(store, 9);
            world.transfer(world.elect(), store);
            world.run_ms(5_000);
            let leader = world.elect();
            assert!(leader > store, "level {old}: an upgraded node leads");
            world.write(leader, 1, store);
        }
        upgrade(&world, 3);
        world.converge();
        assert_eq!((world.level(1), world.peek(1, 1)), (level::NEWEST, Some(2)));
    }
}

#[test]
fn a_cluster_below_the_floor_takes_no_write_until_its_lost_member_is_removed() {
    let world = released(3, Level(16));
    world.write(world.elect(), 1, 1);
    world.crash(3);
    for store in [1, 2] {
        world.hold_upgrade(store, true);
        upgrade(&world, store);
    }
    world.run_ms(5_000);
    let leader = world.leader().expect("two nodes elect one");
    assert_eq!(world.perform(leader, 1, Client::Write(2)), Outcome::Refused);
    world.change_until(leader, &[(Remove, 3)], |world| {
        world.level(leader) == level::PREVIOUS
    });
    assert_eq!(world.read(world.elect(), 1), Some(Some(1)));
}

#[test]
fn a_new_cluster_reaches_the_floor_without_one_of_its_members() {
    let world = World::new(Options::new(2));
    world.crash(3);
    world.init(1);
    world.write(world.elect(), 1, 1);
    assert_eq!(world.level(world.elect()), level::PREVIOUS);
    world.converge();
    assert_eq!(world.level(3), level::NEWEST);
}

/// A cluster that an older release has bootstrapped gets its identity with the level.
#[test]
fn all_nodes_of_an_upgraded_cluster_agree_on_its_identity() {
    for seed in 0..24 {
        let world = released(seed, Level(16));
        for store in 1..=3 {
            let leader = world.elect();
            world.write(leader, 1, store);
            upgrade(&world, store);
        }
        let joined = world.spawn();
        world.run_until(10_000, "the newest level", |world| {
            world.level(1) == level::NEWEST
        });
        let leader = world.elect();
        world.run_ms(1_000);
        world.change(leader, &[(AddLearner, joined)]);
        world.run_until(10_000, "the new node has the data", |world| {
            world.peek(joined, 1) == Some(3)
        });
        let identities = [1, 2, 3, joined].map(|store| world.identity(store));
        assert!(identities[0].is_some(), "seed {seed}");
        assert_eq!(identities, [identities[0]; 4], "seed {seed}");
    }
}

#[test]
fn a_follower_learns_the_level_from_a_snapshot_that_no_entry_follows() {
    let world = World::new(Options {
        log_retention_bytes: 0,
        ..Options::new(1)
    });
    world.run_until(5_000, "a leader", |it| it.leader().is_some());
    let leader = world.leader().expect("just elected");
    let follower = leader % 3 + 1;
    world.crash(follower);
    world.run_ms(5_000);
    assert!(world.level(leader) >= level::PREVIOUS);
    // Otherwise the follower's return would bring an entry that raises the level.
    world.hold_upgrade(leader, true);
    world.checkpoint(leader);
    let end = world.last_log_index(leader);
    world.prefer(follower, 1);
    world.restart(follower);
    assert!(world.level(follower) < level::PREVIOUS);
    world.run_until(5_000, "it leads", |it| it.leader() == Some(follower));
    assert_eq!(world.snapshots_sent(), 1);
    assert_eq!(world.last_log_index(follower), end.next());
}
