//! Initial members that start late, or come back without their data.

use storage::proto::command::MemberAction::{AddLearner, Remove};
use tests::sim::{Options, Topology, World, swarm};

/// Long enough for many elections.
const LONG_MS: u64 = 20_000;

/// A world in which everybody takes part: the leader, and the others.
fn bootstrapped(seed: u64) -> (World, u64, [u64; 2]) {
    let world = World::new(Options::new(seed));
    world.run_until(10_000, "all take part", |world| {
        (1..=3).all(|store| world.is_admitted(store))
    });
    let leader = world.elect();
    let [second, third] = [leader % 3 + 1, (leader + 1) % 3 + 1];
    (world, leader, [second, third])
}

/// A world whose third node never started, and whose first node has the order to bootstrap without it.
fn without_the_third(seed: u64) -> World {
    let world = World::new(Options::new(seed));
    world.wipe(3);
    world.init(1);
    world
}

#[test]
fn a_majority_without_its_disks_bootstraps_no_second_cluster_unasked() {
    for seed in 0..10 {
        let (world, leader, [other, survivor]) = bootstrapped(seed);
        world.write(leader, 1, 7);
        world.crash(survivor);
        for store in [leader, other] {
            world.wipe(store);
        }
        for store in [leader, other] {
            world.restart(store);
        }
        world.run_ms(LONG_MS);
        assert_eq!(world.leader(), None, "seed {seed}");
        assert!(!world.is_admitted(leader) && !world.is_admitted(other));
    }
}

#[test]
fn a_voter_without_its_disk_elects_nobody_who_lacks_what_it_had_acknowledged() {
    for seed in 0..20 {
        let (world, leader, [acknowledges, behind]) = bootstrapped(seed);
        world.isolate(behind);
        world.write(leader, 1, 7);
        world.crash(leader);
        world.wipe(acknowledges);
        world.heal();
        world.restart(acknowledges);
        world.run_ms(LONG_MS);
        assert_eq!(world.leader(), None, "seed {seed}");
        assert!(world.refusal(acknowledges).is_some(), "seed {seed}");
        world.restart(leader);
        world.elect();
        world.run_ms(1_000);
        let leader = world.elect();
        assert_eq!(world.read(leader, 1), Some(Some(7)), "seed {seed}");
        // Another node takes its place.
        let new = world.spawn();
        for _ in 0..20 {
            world.change(leader, &[(AddLearner, new), (Remove, acknowledges)]);
            world.run_ms(200);
        }
        let members = world.members(leader).expect("it runs").list;
        let members: Vec<u64> = members.iter().map(|member| member.store.get()).collect();
        assert!(!members.contains(&acknowledges), "seed {seed}: {members:?}");
        world.converge();
        assert_eq!(world.peek(new, 1), Some(7), "seed {seed}");
    }
}

#[test]
fn a_voter_without_its_disk_stops_and_the_others_continue() {
    for seed in 0..20 {
        let (world, leader, [lost, _]) = bootstrapped(seed);
        world.write(leader, 1, 7);
        let term = world.term(leader);
        world.wipe(lost);
        world.restart(lost);
        world.run_until(10_000, "it is told", |world| world.refusal(lost).is_some());
        let reason = world.refusal(lost).unwrap_or_default();
        let advice = format!("RAFT.NODE REMOVE {lost}");
        assert!(reason.contains(&advice), "{reason}");
        world.write(leader, 1, 8);
        assert_eq!(world.term(leader), term, "seed {seed}");
        world.converge();
    }
}

#[test]
fn two_of_three_bootstrap_a_cluster_and_the_third_is_let_in() {
    for seed in 0..20 {
        let world = without_the_third(seed);
        let leader = world.elect();
        world.write(leader, 1, 7);
        world.run_ms(1_000);
        world.restart(3);
        world.run_until(10_000, "the third has everything", |world| {
            world.peek(3, 1) == Some(7)
        });
        // It counts.
        let leader = world.elect();
        world.crash(if leader == 3 { 1 } else { 3 - leader });
        world.write(leader, 1, 8);
    }
}

#[test]
fn one_node_alone_does_not_bootstrap_the_cluster() {
    for seed in 0..10 {
        let world = without_the_third(seed);
        world.crash(2);
        world.run_ms(LONG_MS);
        assert_eq!((world.leader(), world.is_admitted(1)), (None, false));
        world.restart(2);
        world.elect();
    }
}

/// The third has heard from the leader when that dies, though it was never let in.
#[test]
fn a_late_initial_member_does_not_bootstrap_a_second_cluster_with_one_that_has_lost_its_disk() {
    for seed in 0..20 {
        let world = without_the_third(seed);
        let leader = world.elect();
        let other = leader % 2 + 1;
        world.write(leader, 1, 7);
        world.cut(3, other);
        world.cut(other, 3);
        world.restart(3);
        world.run_ms(1_000);
        assert!(!world.is_admitted(3), "seed {seed}: one is not enough");
        world.crash(leader);
        world.wipe(other);
        world.heal();
        world.restart(other);
        world.run_ms(LONG_MS);
        assert_eq!(world.leader(), None, "seed {seed}");
        assert!(world.refusal(other).is_some(), "seed {seed}");
        assert!(!world.is_admitted(3), "seed {seed}");
    }
}

/// Either side may have the higher term and the longer log.
#[test]
fn a_survivor_and_a_second_cluster_with_the_same_members_take_nothing_from_each_other() {
    for seed in 0..20 {
        let (world, leader, [other, survivor]) = bootstrapped(seed);
        for _ in 0..=seed % 2 * 50 {
            world.write(leader, 1, 7);
        }
        world.converge();
        world.run_ms(1_000);
        let old_term = world.term(survivor);
        world.checkpoint(survivor);
        world.crash(survivor);
        world.start_over(&[leader, other]);
        let mut leader = world.elect();
        while seed % 3 == 0 && world.term(leader) <= old_term {
            world.crash(leader);
            world.restart(leader);
            leader = world.elect();
        }
        for _ in 0..20 {
            world.write(leader, 1, 8);
        }
        world.restart(survivor);
        world.run_ms(LONG_MS);
        assert_eq!(world.leader(), Some(leader), "seed {seed}");
        assert_eq!(world.peek(leader, 1), Some(8), "seed {seed}");
        assert_eq!(world.peek(survivor, 1), Some(7), "seed {seed}");
        assert_eq!(world.term(survivor), old_term, "seed {seed}");
    }
}

/// The feature level does not rise in either case, so it must not be needed.
#[test]
fn a_new_cluster_has_an_identity_with_a_held_upgrade_or_a_member_that_never_started() {
    for seed in 0..20 {
        let world = match seed % 2 {
            0 => without_the_third(seed),
            _ => World::new(Options::new(seed)),
        };
        world.hold_upgrade(1, seed % 2 == 1);
        // The first leader fails before it commits anything.
        world.run_until(10_000, "a leader", |world| world.leader().is_some());
        let first = world.leader().expect("it was just elected");
        world.crash(first);
        world.restart(first);
        world.elect();
        world.run_until(2_000, "both have the identity", |world| {
            world.identity(1).is_some() && world.identity(1) == world.identity(2)
        });
    }
}

#[test]
fn a_voter_whose_disk_was_rolled_back_never_elects_a_node_that_lacks_its_writes() {
    for seed in 0..10 {
        let (world, leader, [rolled_back, behind]) = bootstrapped(seed);
        world.converge();
        let image = world.copy_disk(rolled_back);
        world.restart(rolled_back);
        world.isolate(behind);
        world.run_ms(500);
        world.write(leader, 1, 7);
        world.run_ms(500);
        world.roll_back(rolled_back, image);
        // It hears the leader, which does not hear its request for the entries.
        world.cut(rolled_back, leader);
        world.restart(rolled_back);
        world.run_until(200, "it notices", |world| world.may_lack_tail(rolled_back));
        world.crash(leader);
        world.run_ms(1_000);
        world.crash(rolled_back);
        world.heal();
        world.restart(rolled_back);
        world.run_ms(100_000);
        assert_eq!(world.leader(), None, "seed {seed}");
        world.converge();
        assert_eq!(world.peek(behind, 1), Some(7), "seed {seed}");
    }
}

#[test]
fn random_rollbacks_and_second_clusters_lose_nothing() {
    for seed in 0..24 {
        let summary = swarm::run(
            Topology::Plain,
            Options {
                has_accidents: true,
                ..Options::new(seed)
            },
        );
        assert!(summary.acknowledged > 0, "seed {seed}: {summary:?}");
    }
}
