//! Sharded clusters: a crash at every step of a move, swarms, and a sabotage for each invariant.
//!
//! More seeds: `cargo run --release -p tests --example trials -- swarm --sharded 100 1000` (first seed, number of seeds).

use std::ops::RangeInclusive;

use storage::engine::Durability;
use storage::proto::shard::Empty;
use storage::proto::shard::shard_command::Action;
use tests::sim::{MoveStep, Options, Outcome, Sabotage, Summary, Topology, World, swarm};

use super::sabotage::{COMMITTED_TWICE, NOT_LINEARIZABLE, assert_noticed, assert_noticed_in};

/// Seeds of an ordinary test run.
const SEEDS: u64 = 10;

const ALL_SLOTS: RangeInclusive<u32> = 0..=16_383;

/// They have the accounts, and most registers.
const MOST_SLOTS: RangeInclusive<u32> = 4_000..=16_383;

/// The Regions that these slots visit: there, back, on to a third, and between two that are not the Root.
const MOVE_PATH: [u64; 5] = [1, 2, 1, 3, 2];

const TWO_OWNERS: &str = "a slot has two owners";

/// With an odd seed, logs are synced once a second.
pub(super) fn half_unsynced(seed: u64) -> Options {
    [Options::new, Options::unsynced][seed as usize % 2](seed)
}

/// Three nodes and three Regions. The Root has all slots.
fn world(seed: u64, durability: Durability, sabotage: Sabotage) -> World {
    let world = World::with_keys(Options {
        durability,
        sabotage,
        ..Options::new(seed)
    });
    assert!(world.order(Action::TurnOn(1)));
    world.pin(ALL_SLOTS, 1);
    world.come_to_rest();
    world
}

/// For each step, runs a series of moves in which `fault` strikes right after that step. `fault` gets the source and the target.
fn strike_every_step(durability: Durability, fault: impl Fn(&World, u64, u64)) {
    for (seed, step) in (0..).zip(MoveStep::ALL) {
        let world = world(seed, durability, Sabotage::None);
        for (nth, leg) in (seed..).zip(MOVE_PATH.windows(2)) {
            world.start_load();
            world.pin(MOST_SLOTS, leg[1]);
            world.run_until_executed(step);
            if nth % 2 == 1 {
                // The next step is on its way.
                world.run_ms(2);
            }
            fault(&world, leg[0], leg[1]);
            world.restart_all();
            // Clients meet the next leaders.
            world.run_ms(450);
            world.come_to_rest();
        }
        assert_eq!(world.finish().moved, 4, "behind {step:?}");
    }
}

pub(super) fn crash_leader(world: &World, region: u64) {
    world.crash(world.leader_of(region).expect("a leader"));
}

#[test]
fn the_leader_of_the_source_crashes_at_every_step() {
    strike_every_step(Durability::Synced, |world, source, _| {
        crash_leader(world, source)
    });
}

#[test]
fn the_leader_of_the_target_loses_its_unsynced_log_at_every_step() {
    strike_every_step(Durability::Buffered, |world, _, target| {
        crash_leader(world, target)
    });
}

#[test]
fn all_stores_lose_their_unsynced_logs_at_every_step() {
    strike_every_step(Durability::Buffered, |world, source, target| {
        // So one end keeps all that it has executed.
        world.checkpoint_region(source.max(target));
        world.black_out();
    });
}

#[test]
fn sharding_goes_off_and_on_with_new_regions() {
    let world = World::with_keys(Options::new(0));
    for order in [
        Action::TurnOn(1),
        Action::TurnOff(Empty {}),
        Action::TurnOn(1),
    ] {
        world.start_load();
        assert!(world.order(order));
        world.run_ms(600);
        world.come_to_rest();
        // The Root replays maps that list Regions which have ended.
        world.black_out();
        world.restart_all();
    }
    world.come_to_rest();
    assert_eq!(
        (1..7)
            .filter(|region| world.leader_of(*region).is_some())
            .collect::<Vec<_>>(),
        [1, 4, 5]
    );
    world.finish();
}

#[test]
fn no_seed_breaks_a_promise() {
    let sum: Summary = (0..SEEDS)
        .map(|seed| swarm::run(Topology::Sharded, half_unsynced(seed)))
        .sum();
    assert!(
        sum.acknowledged > SEEDS * 100 && sum.rerouted > SEEDS && sum.cuts > SEEDS,
        "little got through: {sum:?}"
    );
    assert!(
        sum.popped > SEEDS * 10 && sum.locked > SEEDS * 3 && sum.flushes > 0,
        "few jobs, locks or flushes: {sum:?}"
    );
    assert!(
        sum.loads > 0 && sum.long_reads > SEEDS && sum.long_writes > SEEDS,
        "few obstacles: {sum:?}"
    );
    assert!(
        sum.moved > SEEDS * 3 && sum.planned > sum.moved && sum.ended > 0 && sum.snapshots > 0,
        "little happened: {sum:?}"
    );
}

#[test]
fn a_seed_repeats_its_run() {
    assert_eq!(
        swarm::run(Topology::Sharded, half_unsynced(3)),
        swarm::run(Topology::Sharded, half_unsynced(3))
    );
}

fn assert_swarm_notices(sabotage: Sabotage, expected: &str) {
    assert_noticed_in(0..60, expected, |seed| {
        swarm::run(Topology::Sharded, half_unsynced(seed).with(sabotage));
    });
}

#[test]
fn a_commit_outside_the_log_of_the_source_is_noticed() {
    assert_swarm_notices(Sabotage::CommitOutsideTheLog, TWO_OWNERS);
}

#[test]
#[ignore = "a long search, which the gate runs"]
fn slots_that_are_not_checked_at_apply_are_noticed() {
    assert_swarm_notices(Sabotage::CheckSlotsOnlyAtArrival, NOT_LINEARIZABLE);
}

#[test]
#[ignore = "a long search, which the gate runs"]
fn a_write_that_is_sent_twice_is_noticed() {
    assert_swarm_notices(Sabotage::SendTwice, NOT_LINEARIZABLE);
}

#[test]
fn a_blocked_client_that_stays_in_a_queue_is_noticed() {
    assert_swarm_notices(
        Sabotage::SkipDismissal,
        "a job was popped for a client that did not get it",
    );
}

#[test]
fn a_key_that_expires_early_is_noticed() {
    assert_swarm_notices(Sabotage::HalveTimeToLive, "a lock has expired early");
}

#[test]
fn expired_keys_that_stay_are_noticed() {
    assert_swarm_notices(Sabotage::KeepExpiredKeys, "a lock has not expired");
}

/// A flush right after a shard command of a move. Nearly all counters are in the slots that move.
fn flush_during_move(step: MoveStep, sabotage: Sabotage) {
    let world = world(0, Durability::Synced, sabotage);
    world.count();
    world.pin(MOST_SLOTS, 2);
    world.run_until_executed(step);
    world.flush();
    assert!(world.finish().flushes > 0);
}

#[test]
fn a_flush_covers_every_slot_at_any_point_of_a_move() {
    for step in MoveStep::ALL {
        flush_during_move(step, Sabotage::None);
    }
}

#[test]
fn a_flush_that_lets_slots_move_is_noticed() {
    assert_noticed_in(0..MoveStep::ALL.len() as u64, NOT_LINEARIZABLE, |at| {
        flush_during_move(MoveStep::ALL[at as usize], Sabotage::FlushWhileSlotsMove)
    });
}

#[test]
#[ignore = "a long search, which the gate runs"]
fn reads_of_keys_that_have_left_are_noticed() {
    assert_swarm_notices(Sabotage::ReadForeignKeys, NOT_LINEARIZABLE);
}

#[test]
fn a_cut_from_one_question_is_noticed() {
    assert_swarm_notices(Sabotage::CutWithOneQuestion, "a cut lacks a possible cause");
}

#[test]
fn a_peer_that_is_made_twice_is_noticed() {
    let scenario = |sabotage| {
        let world = world(0, Durability::Synced, sabotage);
        world.black_out();
        world.finish();
    };
    assert_noticed(scenario, Sabotage::MakePeerTwice, COMMITTED_TWICE);
}

#[test]
fn a_copy_that_is_dropped_after_a_timeout_is_noticed() {
    assert_noticed_in(0..10, "a slot has no owner", |seed| {
        let world = world(seed, Durability::Synced, Sabotage::DropCopyAfterTimeout);
        world.pin(MOST_SLOTS, 2);
        world.run_until_executed(MoveStep::Commit);
        crash_leader(&world, 1);
        world.finish();
    });
}

#[test]
fn shard_commands_that_are_not_synced_are_noticed() {
    let scenario = |seed, sabotage| {
        let world = world(seed, Durability::Buffered, sabotage);
        world.run_ms(1_000);
        world.pin(MOST_SLOTS, 2);
        world.run_until_executed(MoveStep::Finish);
        world.checkpoint_region(2);
        world.black_out();
        world.finish();
    };
    scenario(0, Sabotage::None);
    assert_noticed_in(0..20, TWO_OWNERS, |seed| {
        scenario(seed, Sabotage::LeaveShardCommandsUnsynced)
    });
}

#[test]
fn a_watch_that_compares_the_indexes_of_two_regions_is_noticed() {
    let scenario = |sabotage| {
        let world = world(0, Durability::Synced, sabotage);
        // So the source's log is the longer one.
        (0..20).for_each(|_| assert_eq!(world.swap_around(0, || ()), Outcome::Written));
        world.swap_around(0, || {
            world.pin(ALL_SLOTS, 2);
            world.run_until_executed(MoveStep::Finish);
            world.increment(0);
        });
        world.finish();
    };
    assert_noticed(
        scenario,
        Sabotage::CompareIndexesOfRegions,
        NOT_LINEARIZABLE,
    );
}
