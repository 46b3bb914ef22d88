//! Machines that lose power while logs are synced once a second (`appendfsync everysec`).

use storage::engine::Durability;
use tests::sim::{Client, Options, Sabotage, Topology, World, swarm};

use super::sabotage::{COMMITTED_TWICE, assert_noticed, assert_noticed_in};

/// Seeds of an ordinary test run.
const SEEDS: u64 = 60;

/// Longer than any election.
const LONG_MS: u64 = 3_000;

/// Longer than a node that lacks the end of its log waits for others.
const TIMEOUT_MS: u64 = 70_000;

fn world(stores: u64, sabotage: Sabotage) -> World {
    World::new(Options {
        stores,
        sabotage,
        durability: Durability::Buffered,
        ..Options::new(1)
    })
}

/// The leader and the others, once all have the first entry of its term.
fn settled(world: &World) -> (u64, Vec<u64>) {
    let leader = world.elect();
    world.run_ms(100);
    let others = world.stores().into_iter().filter(|store| *store != leader);
    (leader, others.collect())
}

#[test]
fn a_late_answer_to_an_earlier_campaign_does_not_elect_a_node_that_has_lost_its_tail() {
    let world = world(3, Sabotage::None);
    let (leader, others) = settled(&world);
    let (forgetful, lagging) = (others[0], others[1]);
    world.run_ms(1_000 - world.true_ms() % 1_000 + 100);
    world.cut(leader, lagging);
    world.write(leader, 1, 1);
    world.hang_disk(forgetful, LONG_MS);
    world.hold(forgetful, lagging);
    world.isolate(leader);
    world.run_ms(1_500);
    world.lose_unsynced(forgetful);
    world.restart(forgetful);
    world.run_ms(LONG_MS);
    assert!(world.last_log_index(forgetful) < world.applied(leader));
    while world.release_one() {
        world.run_ms(5);
    }
    assert_eq!(world.leader(), None);
    world.converge();
    assert_eq!(world.peek(forgetful, 1), Some(1));
}

#[test]
fn no_seed_loses_what_was_acknowledged() {
    let acknowledged: u64 = (0..SEEDS)
        .map(|seed| swarm::run(Topology::Plain, Options::unsynced(seed)).acknowledged)
        .sum();
    assert!(acknowledged > SEEDS * 50, "{acknowledged} operations");
}

#[test]
fn a_follower_that_lost_its_log_tail_catches_up_without_an_election() {
    let world = world(3, Sabotage::None);
    let (leader, others) = settled(&world);
    let term = world.term(leader);
    for value in 0..20 {
        world.write(leader, 1, value);
    }
    world.run_ms(100);
    let last = world.last_log_index(others[0]);
    world.lose_unsynced(others[0]);
    world.restart(others[0]);
    assert!(world.may_lack_tail(others[0]));
    assert!(world.last_log_index(others[0]) < last);
    world.run_until(LONG_MS, "its log is whole", |world| {
        !world.may_lack_tail(others[0]) && world.applied(others[0]) == last
    });
    assert_eq!((world.leader(), world.term(leader)), (Some(leader), term));
    world.converge();
    world.assert_linearizable();
}

/// Two have a write; one loses power, the other one is gone before the first has caught up. The third one does not have it.
fn fail_one_after_the_other(sabotage: Sabotage) {
    let world = world(3, sabotage);
    let (leader, others) = settled(&world);
    let (first, late) = (others[0], others[1]);
    world.cut(leader, late);
    world.write(leader, 1, 42);
    world.lose_unsynced(first);
    world.isolate(leader);
    world.restart(first);
    world.kill(leader);
    world.heal();
    world.run_ms(LONG_MS);
    if let Some(other) = world.leader() {
        world.invoke(other, 1, Client::Read);
    }
    world.restart(leader);
    world.converge();
    let leader = world.elect();
    assert_eq!(world.read(leader, 1), Some(Some(42)));
    world.assert_linearizable();
}

#[test]
fn a_lost_write_after_two_successive_failures_is_noticed() {
    assert_noticed(
        fail_one_after_the_other,
        Sabotage::IgnorePowerCuts,
        COMMITTED_TWICE,
    );
}

#[test]
fn power_cuts_that_nobody_notices_are_noticed_by_the_swarm() {
    assert_noticed_in(0..SEEDS, COMMITTED_TWICE, |seed| {
        swarm::run(
            Topology::Plain,
            Options::unsynced(seed).with(Sabotage::IgnorePowerCuts),
        );
    });
}

/// The power fails everywhere. Whatever any disk still has is there afterwards.
#[test]
fn after_a_total_power_cut_the_node_with_the_newest_log_is_elected() {
    for stores in [2, 3, 5] {
        let world = world(stores, Sabotage::None);
        let (leader, others) = settled(&world);
        world.write(leader, 1, 1);
        // A second later it is on all disks.
        world.run_ms(1_100);
        world.write(leader, 1, 2);
        world.run_ms(10);
        // On one of them, the operating system had just written everything.
        world.kill(others[0]);
        for store in world.stores() {
            if world.is_up(store) {
                world.lose_unsynced(store);
            }
        }
        for store in world.stores() {
            world.restart(store);
        }
        world.accept_loss();
        world.run_until(LONG_MS, "a leader", |world| world.leader().is_some());
        world.converge();
        let leader = world.elect();
        assert_eq!(world.read(leader, 1), Some(Some(2)), "of {stores}");
    }
}

#[test]
fn a_majority_with_lost_log_tails_waits_a_limited_time_for_the_others() {
    let world = world(3, Sabotage::None);
    let (leader, others) = settled(&world);
    world.write(leader, 1, 1);
    world.run_ms(1_100);
    world.write(leader, 1, 2);
    for store in world.stores() {
        world.lose_unsynced(store);
    }
    world.restart(others[0]);
    world.restart(others[1]);
    world.accept_loss();
    world.run_ms(10 * LONG_MS);
    assert_eq!(world.leader(), None, "the third may know more");
    world.run_until(TIMEOUT_MS, "a leader", |world| world.leader().is_some());
    let new = world.elect();
    assert_eq!(world.read(new, 1), Some(Some(1)));
    world.restart(leader);
    world.converge();
}

#[test]
fn the_last_leader_is_reelected_without_waiting_for_missing_nodes() {
    let world = world(3, Sabotage::None);
    let (leader, others) = settled(&world);
    world.kill(others[1]);
    world.write(leader, 1, 1);
    world.lose_unsynced(others[0]);
    world.run_ms(LONG_MS);
    assert_eq!(world.leader(), None);
    world.restart(others[0]);
    world.run_until(LONG_MS, "it leads again", |world| {
        world.leader() == Some(leader)
    });
    world.converge();
    let leader = world.elect();
    assert_eq!(world.read(leader, 1), Some(Some(1)));
    world.assert_linearizable();
}

#[test]
fn a_single_store_starts_at_once() {
    let world = world(1, Sabotage::None);
    let leader = world.elect();
    world.write(leader, 1, 1);
    world.run_ms(1_100);
    world.write(leader, 1, 2);
    world.lose_unsynced(leader);
    world.accept_loss();
    world.restart(leader);
    assert!(!world.may_lack_tail(leader));
    assert_eq!(world.elect(), leader);
    assert_eq!(world.read(leader, 1), Some(Some(1)));
}

/// Two go on without the third, which has executed entries that they have lost. The third must not go on as if nothing had happened.
#[test]
fn a_node_that_applied_entries_the_others_lost_stops() {
    let world = world(3, Sabotage::None);
    let (leader, others) = settled(&world);
    world.write(leader, 1, 1);
    world.run_ms(1_100);
    for value in 2..10 {
        world.write(leader, 1, value);
    }
    world.checkpoint(leader);
    for store in world.stores() {
        world.lose_unsynced(store);
    }
    world.accept_loss();
    world.restart(others[0]);
    world.restart(others[1]);
    world.run_until(TIMEOUT_MS, "a leader", |world| world.leader().is_some());
    let new = world.elect();
    world.write(new, 1, 100);
    world.restart(leader);
    world.run_until(LONG_MS, "it stops", |world| world.refusal(leader).is_some());
    let refusal = world.refusal(leader).expect("just looked");
    assert!(refusal.contains("RAFT.NODE REMOVE"), "{refusal}");
    assert_eq!(world.read(new, 1), Some(Some(100)));
}
