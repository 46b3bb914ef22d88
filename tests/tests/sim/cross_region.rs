//! Transactions across Regions: a crash at every step, moves of the coordinator's slot, and a sabotage for each invariant.
//! The swarms of `sharding` and `placement` have these clients too.

use storage::engine::Durability;
use storage::proto::shard::shard_command::Action;
use tests::sim::{CommitStep, MoveStep, Options, Sabotage, World};

use super::sabotage::assert_noticed_in;
use super::sharding::crash_leader;

/// The Regions are 1 to this one. The first is the coordinator.
const REGIONS: u64 = 3;

const NOT_SERIALIZABLE: &str = "not serializable";
const NOT_WHOLE: &str = "a transaction is not whole";

/// Three nodes and three Regions, whose clients are busy.
fn world(seed: u64, durability: Durability, sabotage: Sabotage) -> World {
    let world = World::with_keys(Options {
        durability,
        sabotage,
        ..Options::new(seed)
    });
    assert!(world.order(Action::TurnOn(1)));
    world.pin(0..=5_000, 1);
    world.come_to_rest();
    world.hurry_transactions();
    world.start_load();
    world
}

/// `fault` strikes right after `step`, once for each Region.
fn strike(world: World, step: CommitStep, fault: impl Fn(&World, u64)) {
    for region in 1..=REGIONS {
        world.start_load();
        world.run_ms(100);
        world.run_until_next(step);
        fault(&world, region);
        // The others go on without the node.
        world.run_ms(700);
        world.come_to_rest();
    }
    let summary = world.finish();
    assert!(summary.transactions > 10, "behind {step:?}: {summary:?}");
}

/// The participants keep all that they have executed.
fn black_out(world: &World, region: u64) {
    world.checkpoint_region(region);
    world.black_out();
    world.restart_all();
}

fn step_of(seed: u64) -> CommitStep {
    CommitStep::ALL[seed as usize % CommitStep::ALL.len()]
}

#[test]
fn each_leader_crashes_at_every_step() {
    for seed in 0..6 {
        strike(
            world(seed, Durability::Synced, Sabotage::None),
            step_of(seed),
            crash_leader,
        );
    }
}

#[test]
fn all_stores_lose_their_unsynced_logs_at_every_step() {
    for seed in 0..3 {
        strike(
            world(seed, Durability::Buffered, Sabotage::None),
            step_of(seed),
            black_out,
        );
    }
}

/// With an odd seed, the coordinator's leader crashes as the slot is about to leave.
#[test]
fn the_coordinator_moves_with_slot_0() {
    for seed in 0..2 {
        let world = world(seed, Durability::Synced, Sabotage::None);
        for (source, target) in [(1, 2), (2, 3), (3, 1)] {
            world.start_load();
            world.run_ms(50);
            world.pin(0..=10, target);
            world.run_until_executed(MoveStep::Commit);
            if seed % 2 == 1 {
                crash_leader(&world, source);
            }
            world.run_ms(400);
            world.come_to_rest();
        }
        assert!(world.finish().transactions > 10);
    }
}

/// Slot 0 leaves while a participant has no leader. Then the node that was to send the change set crashes too.
fn move_with_a_change_set(seed: u64, sabotage: Sabotage) {
    let world = world(seed, Durability::Synced, sabotage);
    world.run_ms(100);
    world.run_until_next(CommitStep::Commit);
    let sender = world.leader_of(1).expect("a leader");
    crash_leader(&world, 3);
    world.pin(0..=10, 2);
    world.run_until_executed(MoveStep::Commit);
    world.crash(sender);
    world.finish();
}

#[test]
fn change_sets_move_with_slot_0() {
    (0..4).for_each(|seed| move_with_a_change_set(seed, Sabotage::None));
}

/// A run without faults must show the broken rule.
fn assert_noticed_under_load(sabotage: Sabotage, expected: &str) {
    assert_noticed_in(0..20, expected, |seed| {
        let world = world(seed, Durability::Synced, sabotage);
        world.run_ms(3_000);
        world.finish();
    });
}

fn assert_noticed_at_crashes(sabotage: Sabotage, expected: &str) {
    assert_noticed_in(0..30, expected, |seed| {
        strike(
            world(seed, Durability::Synced, sabotage),
            step_of(seed),
            crash_leader,
        )
    });
}

#[test]
fn a_write_to_a_held_slot_is_noticed() {
    assert_noticed_under_load(Sabotage::WriteHeldSlots, NOT_SERIALIZABLE);
}

#[test]
fn a_read_of_a_held_slot_is_noticed() {
    assert_noticed_under_load(Sabotage::ReadHeldSlots, NOT_SERIALIZABLE);
}

#[test]
fn a_hold_that_ignores_watch_is_noticed() {
    assert_noticed_under_load(Sabotage::HoldWithoutWatch, "a watched key has changed");
}

#[test]
#[ignore = "a long search, which the gate runs"]
fn an_mget_that_shows_a_part_is_noticed() {
    assert_noticed_under_load(Sabotage::ReadInPart, "MGET shows a part");
}

#[test]
#[ignore = "a long search, which the gate runs"]
fn a_participant_that_gives_up_is_noticed() {
    assert_noticed_under_load(Sabotage::ReleaseAfterTimeout, NOT_WHOLE);
}

#[test]
fn a_hold_that_nobody_ends_is_noticed() {
    assert_noticed_at_crashes(Sabotage::NeverAskCoordinator, "a slot stays held");
}

#[test]
fn a_change_set_that_is_forgotten_too_early_is_noticed() {
    assert_noticed_at_crashes(Sabotage::ForgetUnreleased, NOT_WHOLE);
}

#[test]
fn steps_that_are_not_synced_are_noticed() {
    assert_noticed_in(0..30, NOT_WHOLE, |seed| {
        strike(
            world(
                seed,
                Durability::Buffered,
                Sabotage::LeaveShardCommandsUnsynced,
            ),
            CommitStep::Release,
            black_out,
        );
    });
}

#[test]
#[ignore = "a long search, which the gate runs"]
fn a_commit_without_its_entry_is_noticed() {
    assert_noticed_in(0..30, NOT_WHOLE, |seed| {
        strike(
            world(seed, Durability::Synced, Sabotage::CommitWithoutEntry),
            CommitStep::Release,
            crash_leader,
        );
    });
}

#[test]
fn decisions_that_stay_behind_are_noticed() {
    assert_noticed_in(0..20, NOT_WHOLE, |seed| {
        move_with_a_change_set(seed, Sabotage::MoveWithoutDecisions)
    });
}
