//! The members to which clients may be sent, as each node knows them.

use tests::sim::{Options, World};

/// Longer than any election.
const LONG_MS: u64 = 3_000;

/// Long enough for a round of heartbeats, and much shorter than the silence after which a member is lost.
const SHORT_MS: u64 = 200;

/// A world in which all have heard of all. The leader comes first.
fn settled(options: Options) -> (World, [u64; 3]) {
    let world = World::new(options);
    let leader = world.elect();
    world.run_ms(SHORT_MS);
    for store in 1..=3 {
        assert_eq!(world.live_members(store), [1, 2, 3]);
    }
    (world, [leader, leader % 3 + 1, (leader + 1) % 3 + 1])
}

#[test]
fn a_silent_leader_is_never_among_the_live_members_of_the_next() {
    for seed in 0..10 {
        let (world, [old, ..]) = settled(Options::new(seed));
        world.isolate(old);
        world.run_until(10 * LONG_MS, "another leader", |world| {
            world.leader().is_some_and(|leader| leader != old)
        });
        let new = world.leader().expect("just elected");
        assert!(!world.live_members(new).contains(&old), "seed {seed}");
    }
}

#[test]
fn a_stopping_node_leaves_the_live_members_while_it_still_answers() {
    let (world, [leader, other, stopping]) = settled(Options::new(1));
    world.begin_to_stop(stopping);
    world.run_ms(SHORT_MS);
    assert_eq!(
        world.live_members(other),
        [leader.min(other), leader.max(other)]
    );
}

#[test]
fn a_leader_that_stops_is_never_among_the_live_members_of_its_successor() {
    let (world, [old, new, _]) = settled(Options::new(1));
    world.begin_to_stop(old);
    world.transfer(old, new);
    world.run_until(LONG_MS, "it leads", |world| world.leader() == Some(new));
    for _ in 0..SHORT_MS {
        assert!(!world.live_members(new).contains(&old));
        world.run_ms(1);
    }
}

#[test]
fn a_node_that_needs_a_snapshot_is_among_the_live_members_when_it_has_it() {
    let (world, [leader, _, late]) = settled(Options {
        log_retention_bytes: 0,
        ..Options::new(1)
    });
    world.crash(late);
    world.run_ms(LONG_MS);
    for value in 0..10 {
        world.write(leader, 1, value);
    }
    world.checkpoint(leader);
    let needed = world.applied(leader);
    world.restart(late);
    world.run_until(LONG_MS, "it is back", |world| {
        world.live_members(leader).contains(&late)
    });
    assert!(world.snapshots_sent() > 0 && world.applied(late) >= needed);
}
