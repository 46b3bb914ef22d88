//! The follower that commits and reads do not need.

use storage::engine::Durability;
use tests::sim::{Client, Options, Outcome, World};

/// A cluster, with its leader, its faster follower and its slower one. Messages to the last are held.
fn with_slow_follower(durability: Durability, has_reader: bool) -> (World, [u64; 3]) {
    let world = World::new(Options {
        durability,
        ..Options::new(1)
    });
    let leader = world.elect();
    let (fast, slow) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    world.run_ms(500);
    if has_reader {
        world.stall_apply(slow, 20);
        world.write(leader, 1, 0);
        world.read(slow, 1);
    }
    world.write(leader, 1, 0);
    world.run_ms(100);
    world.hold(leader, slow);
    world.write(leader, 1, 0);
    world.run_ms(30);
    while world.release_one() {}
    (world, [leader, fast, slow])
}

/// Proposes two entries in the same moment. Returns the second write, and how many entries were not sent to `slow`.
fn write_twice(world: &World, leader: u64, slow: u64) -> (u64, u64) {
    world.invoke(leader, 1, Client::Write(1));
    let second = world.invoke(leader, 1, Client::Write(2));
    while world.release_one() {}
    let unsent = world.last_log_index(leader).get() - world.last_log_index(slow).get();
    (second, unsent)
}

#[test]
fn entries_wait_only_for_a_follower_without_readers() {
    for (durability, has_reader, unsent) in [
        (Durability::Buffered, false, 1),
        (Durability::Buffered, true, 0),
        (Durability::Synced, false, 1),
        (Durability::Synced, true, 0),
    ] {
        let (world, [leader, _, slow]) = with_slow_follower(durability, has_reader);
        let found = write_twice(&world, leader, slow).1;
        assert_eq!(found, unsent, "{durability:?}, {has_reader}");
        world.converge();
    }
}

#[test]
fn a_batch_commits_its_entries_when_the_faster_follower_is_lost() {
    let (world, [leader, fast, slow]) = with_slow_follower(Durability::Buffered, false);
    world.kill(fast);
    let (second, unsent) = write_twice(&world, leader, slow);
    assert_eq!(unsent, 1);
    world.heal();
    world.run_ms(40);
    assert_eq!(world.outcome(second), Some(Outcome::Written));
    world.hold(leader, slow);
    assert_eq!(
        write_twice(&world, leader, slow).1,
        0,
        "it is the fastest now"
    );
    world.converge();
    world.assert_linearizable();
}

#[test]
fn a_busy_leader_asks_only_the_faster_follower_to_confirm_reads_until_it_is_lost() {
    let world = World::new(Options {
        read_leases: false,
        ..Options::new(1)
    });
    let leader = world.elect();
    let (fast, slow) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    world.write(leader, 1, 7);
    world.run_ms(500);
    world.hold(leader, slow);
    assert_eq!(world.read(leader, 1), Some(Some(7)));
    while world.release_one() {}
    world.run_ms(30);
    world.kill(fast);

    // The first round after a tick asks both followers, and the second one only the lost one.
    let reads = [0; 2].map(|_| world.invoke(leader, 1, Client::Read));
    while world.release_one() {}
    let found = Some(Outcome::Value(Some(7)));
    world.heal();
    world.run_until(5, "the first read", |it| it.outcome(reads[0]) == found);
    assert!(world.is_waiting(reads[1]));
    world.run_ms(20);
    assert_eq!(world.outcome(reads[1]), found, "the next tick asks both");
    world.converge();
    world.assert_linearizable();
}
