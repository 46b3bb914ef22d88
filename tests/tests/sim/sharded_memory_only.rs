//! Sharded clusters with `memory-only`: majorities crash at every step of a move and of a transaction, and a sabotage for each invariant.
//!
//! More seeds: `cargo run --release -p tests --example trials -- swarm --sharded --memory-only 100 1000` (first seed, number of seeds).

use std::ops::RangeInclusive;

use state_machine::KeyState;
use storage::proto::shard::shard_command::Action;
use tests::sim::{
    CommitStep, MoveStep, Options, Outcome, Sabotage, Summary, Topology, World, swarm,
};

use super::placement::five_stores_at_rest;
use super::sabotage::{NOT_LINEARIZABLE, assert_noticed, assert_noticed_in};

/// Seeds of an ordinary test run.
const SEEDS: u64 = 6;

const ROOT: u64 = 1;
const ALL_SLOTS: RangeInclusive<u32> = 0..=16_383;

/// They have the accounts, and most registers.
const MOST_SLOTS: RangeInclusive<u32> = 4_000..=16_383;

const CONTROL_STATE: &str = "differ in their control state";
const OTHER_KEYS: &str = "counts other keys than its own";

fn options(seed: u64, sabotage: Sabotage) -> Options {
    Options {
        sabotage,
        ..Options::memory_only(seed)
    }
}

/// Three nodes and three Regions. The Root has these slots, and the others share the rest.
fn world(seed: u64, sabotage: Sabotage, of_root: RangeInclusive<u32>) -> World {
    let world = World::with_keys(options(seed, sabotage));
    assert!(world.order(Action::TurnOn(1)));
    world.pin(of_root, ROOT);
    world.come_to_rest();
    world.until_keys_are(KeyState::Memory);
    world
}

/// Five nodes with three replicas of each Region. The Root has no slots.
fn placed(seed: u64, sabotage: Sabotage) -> World {
    let world = five_stores_at_rest(options(seed, sabotage), 5);
    world.until_keys_are(KeyState::Memory);
    world
}

/// Kills all replicas of these Regions, and lets the clients meet what comes back.
fn lose(world: &World, regions: &[u64]) {
    for region in regions {
        world.kill_replicas(*region, usize::MAX);
    }
    world.restart_all();
    world.run_ms(600);
}

/// All Regions lose their keys right after `step` of a move from the Root, of one to the Root, and of one between two others.
fn lose_all_during_moves(step: MoveStep, sabotage: Sabotage) -> Summary {
    let world = world(step as u64, sabotage, ALL_SLOTS);
    for target in [2, 3, ROOT] {
        world.start_load();
        world.run_ms(150);
        world.pin(MOST_SLOTS, target);
        world.run_until_executed(step);
        lose(&world, &[ROOT]);
        world.come_to_rest();
        world.until_keys_are(KeyState::Memory);
    }
    world.finish()
}

#[test]
fn all_regions_lose_their_keys_at_every_step_of_a_move() {
    for step in MoveStep::ALL {
        let summary = lose_all_during_moves(step, Sabotage::None);
        assert!(
            summary.moved == 3 && summary.resets >= 3,
            "after {step:?}: {summary:?}"
        );
    }
}

/// One end of a move loses its keys right after `step`. The other end has a replica on a further node.
fn lose_one_end(seed: u64, step: MoveStep, loses_source: bool, sabotage: Sabotage) {
    let world = placed(seed, sabotage);
    let source = world.region_of(0);
    let shared_nodes = |region: &u64| {
        let stores = world.stores_with(*region).into_iter();
        stores
            .filter(|it| world.stores_with(source).contains(it))
            .count()
    };
    let target = (2..=6).min_by_key(shared_nodes).expect("five Regions");
    world.start_load();
    world.run_ms(150);
    world.pin(world.slots_of(source), target);
    world.run_until_executed(step);
    lose(&world, &[if loses_source { source } else { target }]);
    world.come_to_rest();
    assert_eq!(world.region_of(0), target, "after {step:?}");
    assert!(world.finish().resets > 0);
}

#[test]
fn the_source_loses_its_keys_at_every_step_of_a_move() {
    (MoveStep::ALL.into_iter())
        .for_each(|step| lose_one_end(step as u64, step, true, Sabotage::None));
}

#[test]
fn the_target_loses_its_keys_at_every_step_of_a_move() {
    (MoveStep::ALL.into_iter())
        .for_each(|step| lose_one_end(step as u64, step, false, Sabotage::None));
}

/// Three times, the `count` first replicas of a Region crash right after a step of a transaction. The first of them is the coordinator.
fn crash_during_transactions(seed: u64, count: usize, sabotage: Sabotage) -> Summary {
    let (world, step) = (placed(seed, sabotage), CommitStep::ALL[seed as usize % 3]);
    world.hurry_transactions();
    for region in [world.coordinator(), 3 + seed / 3 % 3, 6] {
        world.start_load();
        world.run_ms(200);
        world.run_until_next(step);
        world.kill_replicas(region, count);
        world.restart_all();
        world.run_ms(600);
        world.come_to_rest();
        world.until_keys_are(KeyState::Memory);
    }
    world.finish()
}

#[test]
fn the_coordinator_and_participants_lose_their_keys_at_every_step_of_a_transaction() {
    for seed in 0..3 {
        let summary = crash_during_transactions(seed, 3, Sabotage::None);
        assert!(
            summary.resets >= 3 && summary.transactions > 10,
            "{summary:?}"
        );
    }
}

#[test]
fn the_crash_of_one_node_loses_nothing() {
    for seed in 0..3 {
        assert_eq!(crash_during_transactions(seed, 1, Sabotage::None).resets, 0);
    }
}

#[test]
fn other_regions_keep_their_keys_and_a_root_without_slots_keeps_its_state() {
    let world = placed(0, Sabotage::None);
    (0..8).for_each(|key| assert_eq!(world.increment(key), Outcome::Number(1)));
    let (lost, stores) = (world.region_of(0), world.stores_with(world.region_of(0)));
    let has_majority = |key: &u8| {
        let replicas = world.stores_with(world.region_of(*key)).into_iter();
        replicas.filter(|it| !stores.contains(it)).count() >= 2
    };
    let kept: Vec<_> = (0..8).filter(has_majority).collect();
    lose(&world, &[lost]);
    world.come_to_rest();
    assert_eq!(world.increment(0), Outcome::Number(1));
    kept.into_iter()
        .for_each(|key| assert_eq!(world.increment(key), Outcome::Number(2)));
    assert_eq!(world.resets_of(ROOT), 0);
    world.finish();
}

#[test]
fn no_seed_breaks_a_promise() {
    let sum: Summary = (0..SEEDS)
        .map(|seed| {
            swarm::run(
                [Topology::Sharded, Topology::Placed][seed as usize % 2],
                Options::memory_only(seed),
            )
        })
        .sum();
    assert!(
        sum.acknowledged > SEEDS * 50 && sum.moved > SEEDS && sum.resets > SEEDS,
        "little happened: {sum:?}"
    );
}

#[test]
fn a_witness_that_skips_the_commit_of_a_move_is_noticed() {
    assert_noticed_in(0..1, CONTROL_STATE, |_| {
        lose_all_during_moves(MoveStep::Release, Sabotage::SkipCommitAtWitness);
    });
}

#[test]
fn a_reset_that_aborts_a_held_move_is_noticed() {
    assert_noticed_in(0..6, "a slot has no owner", |seed| {
        lose_one_end(
            seed,
            MoveStep::Commit,
            false,
            Sabotage::AbortHeldMoveAtReset,
        );
    });
}

#[test]
fn a_target_that_ignores_lost_chunks_is_noticed() {
    assert_noticed_in(0..1, OTHER_KEYS, |_| {
        lose_one_end(
            MoveStep::Chunk as u64,
            MoveStep::Chunk,
            false,
            Sabotage::IgnoreLostChunks,
        );
    });
}

#[test]
fn a_void_hold_that_applies_its_changes_is_noticed() {
    assert_noticed_in(0..20, "a lost key has returned", |nth| {
        crash_during_transactions(3 * nth + 1, 3, Sabotage::ApplyVoidChanges);
    });
}

#[test]
fn a_witness_that_answers_a_transaction_is_noticed() {
    assert_noticed_in(0..20, "a transaction is not whole", |nth| {
        crash_during_transactions(3 * nth, 1, Sabotage::ReadHeldAtWitness);
    });
}

#[test]
fn a_coordinator_that_forgets_its_change_sets_at_a_reset_is_noticed() {
    assert_noticed_in(0..20, "is lost: Operation", |nth| {
        crash_during_transactions(3 * nth + 1, 3, Sabotage::ForgetUnreleasedAtReset);
    });
}

#[test]
fn an_undone_script_keeps_a_value_that_is_only_in_memory() {
    let scenario = |sabotage| {
        let world = world(0, sabotage, 0..=5_000);
        assert_eq!(world.increment(0), Outcome::Number(1));
        world.read_by_undone_script(0);
        world.finish();
    };
    assert_noticed(scenario, Sabotage::UndoWithoutValues, NOT_LINEARIZABLE);
}

fn keep_functions(sabotage: Sabotage) {
    let world = world(0, sabotage, 0..=5_000);
    for _ in 0..3 {
        world.increment(0);
        world.keep_library();
        lose(&world, &[ROOT]);
        world.come_to_rest();
        world.until_keys_are(KeyState::Memory);
    }
    world.finish();
}

#[test]
fn functions_survive_in_all_regions() {
    assert_noticed(
        keep_functions,
        Sabotage::DropFunctionsAtReset,
        "a function is lost",
    );
    assert_noticed_in(0..1, CONTROL_STATE, |_| {
        keep_functions(Sabotage::SkipCatalogAtWitness)
    });
}

#[test]
fn a_watch_fails_after_a_reset() {
    let scenario = |sabotage| {
        let world = world(0, sabotage, 0..=5_000);
        world.increment(0);
        let outcome = world.swap_across_restart(0, || {
            lose(&world, &[ROOT]);
            world.come_to_rest();
        });
        assert_eq!(outcome, Outcome::Changed, "the watch has outlived its key");
    };
    assert_noticed(
        scenario,
        Sabotage::KeepWatchesAtReset,
        "the watch has outlived its key",
    );
}

#[test]
fn a_forwarded_write_runs_once_if_its_leader_restarts_without_it() {
    let scenario = |seed, sabotage| {
        let world = placed(seed, sabotage);
        for _ in 0..4 {
            world.increment_while_leader_restarts(0);
            world.come_to_rest();
            world.until_keys_are(KeyState::Memory);
        }
        world.finish();
    };
    (0..2).for_each(|seed| scenario(seed, Sabotage::None));
    assert_noticed_in(0..10, NOT_LINEARIZABLE, |seed| {
        scenario(seed, Sabotage::CallSkippedLost)
    });
}

#[test]
fn the_mode_ends_in_all_regions_when_one_node_runs_without_it() {
    let scenario = |sabotage| {
        let world = placed(0, sabotage);
        world.start_load();
        for (is_on, state) in [(false, KeyState::Disk), (true, KeyState::Memory)] {
            world.set_memory_only(1, is_on);
            world.stop_all(&[1]);
            world.restart_all();
            world.until_keys_are(state);
        }
        assert_eq!(world.finish().resets, 0);
    };
    assert_noticed(
        scenario,
        Sabotage::IgnoreModeOfRoot,
        "ms: the state of all keys",
    );
}

#[test]
fn a_clean_restart_of_all_nodes_keeps_the_keys() {
    let scenario = |sabotage| {
        let world = world(0, sabotage, 0..=5_000);
        world.start_load();
        world.run_ms(300);
        world.stop_all(&[1, 2, 3]);
        world.restart_all();
        assert_eq!(world.finish().resets, 0, "keys were lost");
    };
    assert_noticed(scenario, Sabotage::SaveOnlyRoot, "keys were lost");
}
