//! Disks that are slow or hang. Writes of the log end long after the events that cause them.

use tests::sim::{Client, Options, Outcome, World};

/// Three nodes whose leader has committed a write.
fn cluster(seed: u64) -> (World, u64) {
    let world = World::new(Options::new(seed));
    let leader = world.elect();
    world.write(leader, 1, 1);
    world.run_ms(200);
    (world, leader)
}

#[test]
fn a_leader_whose_disk_hangs_transfers_leadership_and_answers_its_clients() {
    for seed in 0..10 {
        let (world, old) = cluster(seed);
        world.hang_disk(old, 20_000);
        let write = world.invoke(old, 1, Client::Write(2));
        world.run_until(1_000, "another leader", |world| {
            world
                .leader()
                .is_some_and(|it| it != old && world.has_lease(it))
        });
        let new = world.elect();
        world.write(new, 2, 3);
        world.run_until(1_500, "an answer", |world| world.outcome(write).is_some());
        assert_eq!(world.outcome(write), Some(Outcome::Unknown));
        world.run_ms(5_000);
        assert_eq!((world.leader(), world.lost(new)), (Some(new), vec![old]));
        world.converge();
        assert_eq!(world.peek(old, 1), Some(2));
        world.assert_linearizable();
    }
}

#[test]
fn a_leader_steps_down_if_the_disks_of_both_followers_hang() {
    let (world, leader) = cluster(1);
    for follower in (1..=3).filter(|it| *it != leader) {
        world.hang_disk(follower, 20_000);
    }
    let write = world.invoke(leader, 1, Client::Write(2));
    world.run_until(3_000, "no leader", |world| world.leader().is_none());
    world.run_until(4_000, "an answer", |world| world.outcome(write).is_some());
    assert_eq!(world.outcome(write), Some(Outcome::Unknown));
    world.converge();
    world.assert_linearizable();
}

#[test]
fn equally_slow_disks_cost_neither_the_leadership_nor_the_lease() {
    for ms in [100, 400, 1_200] {
        let (world, leader) = cluster(ms);
        let term = world.term(leader);
        (1..=3).for_each(|store| world.slow_disk(store, ms));
        for step in 0..400 {
            if step % 4 == 0 {
                world.invoke(leader, step as u8 % 16, Client::Write(step + 2));
            }
            world.run_ms(30);
            assert!(world.has_lease(leader), "{ms} ms, step {step}");
        }
        assert_eq!((world.leader(), world.term(leader)), (Some(leader), term));
    }
}

#[test]
fn a_leader_is_elected_although_a_vote_takes_longer_than_the_election_timeout() {
    for seed in 0..10 {
        let (world, old) = cluster(seed);
        (1..=3).for_each(|store| world.slow_disk(store, 700));
        (2..12).for_each(|value| world.write(old, 1, value));
        let term = world.term(old);
        world.kill(old);
        let new = world.elect();
        assert_eq!(world.term(new).get(), term.get() + 1, "no vote is split");
        assert_eq!(world.read(new, 1), Some(Some(11)));
    }
}

#[test]
fn followers_that_wait_for_cold_keys_slow_the_writes_only_if_the_majority_needs_them() {
    let writes_in_four_seconds = |lagging: usize| {
        let (world, leader) = cluster(1);
        for follower in (1..=3).filter(|it| *it != leader).take(lagging) {
            world.stall_reads(follower, 6_000);
        }
        world.write(leader, 1, 2);
        world.run_ms(1_000);
        let (before, mut write) = (world.acknowledged(), None);
        for value in 3..203 {
            if write.is_none_or(|id| world.outcome(id).is_some()) {
                write = Some(world.invoke(leader, 1, Client::Write(value)));
            }
            world.run_ms(20);
        }
        let writes = world.acknowledged() - before;
        world.converge();
        writes
    };
    assert_eq!(writes_in_four_seconds(1), 200);
    let slowed = writes_in_four_seconds(2);
    assert!((3..=10).contains(&slowed), "{slowed}");
}

/// Three nodes whose leader has dropped the oldest entries from memory. Returns the leader, and the stopped follower that lacks them.
fn with_lagging_follower(log_retention_bytes: u64) -> (World, u64, u64) {
    let world = World::new(Options {
        log_retention_bytes,
        ..Options::new(1)
    });
    let leader = world.elect();
    let lagging = leader % 3 + 1;
    world.kill(lagging);
    (1..=1_000).for_each(|value| world.write(leader, 1, value));
    world.checkpoint(leader);
    (world, leader, lagging)
}

#[test]
fn a_leader_keeps_its_lease_while_it_reads_old_entries_for_a_follower() {
    let (world, leader, lagging) = with_lagging_follower(1 << 30);
    let (term, behind) = (world.term(leader), world.applied(leader));
    world.run_ms(100);
    // Longer than an election timeout, but too short to count as a hang.
    world.hang_disk(leader, 500);
    world.restart(lagging);
    for _ in 0..49 {
        world.run_ms(10);
        assert!(world.has_lease(leader), "{}", world.describe());
        assert!(world.last_log_index(lagging) < behind, "it needs no read");
    }
    world.run_until(1_000, "it catches up", |world| {
        world.applied(lagging) >= behind
    });
    assert_eq!((world.term(leader), world.snapshots_sent()), (term, 0));
}

#[test]
fn an_installation_survives_a_power_cut_at_each_of_its_writes() {
    for nth in 1..=5 {
        let (world, leader, lagging) = with_lagging_follower(0);
        world.restart(lagging);
        world.slow_disk(lagging, 30);
        world.run_until(2_000, "a snapshot", |world| world.snapshots_sent() > 0);
        world.cut_power_at(lagging, nth);
        world.write(leader, 2, 1);
        world.run_until(5_000, "the power fails", |world| !world.is_up(lagging));
        world.converge();
        assert_eq!(world.peek(lagging, 1), Some(1_000), "write {nth}");
    }
}

#[test]
fn a_follower_that_installs_a_snapshot_follows_a_new_leader_meanwhile() {
    let (world, old, lagging) = with_lagging_follower(1_000);
    world.restart(lagging);
    world.stall_apply(lagging, 5_000);
    world.run_ms(1_000);
    let new = 6 - old - lagging;
    world.transfer(old, new);
    world.run_ms(1_000);
    assert_eq!(world.term(lagging), world.term(new));
    assert_eq!((world.leader(), world.peek(lagging, 1)), (Some(new), None));
    world.converge();
    assert_eq!(
        (world.peek(lagging, 1), world.snapshots_sent()),
        (Some(1_000), 1)
    );
}

#[test]
fn a_single_voter_waits_for_its_disk() {
    let world = World::new(Options {
        stores: 1,
        ..Options::new(1)
    });
    let only = world.elect();
    world.hang_disk(only, 10_000);
    let write = world.invoke(only, 1, Client::Write(1));
    world.run_ms(9_000);
    assert!(world.disk_hang_ms(only) > 8_000);
    assert_eq!(world.outcome(write), None);
    assert_eq!(world.read(only, 2), Some(None));
    world.run_ms(1_100);
    assert_eq!(world.outcome(write), Some(Outcome::Written));
}
