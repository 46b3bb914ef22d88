//! A standby site under load: the primary site is lost at any moment, and the promoted one keeps every promise.
//!
//! More seeds: `STANDBY_SEEDS=200 cargo test --test system sim::standby::the_`.

use storage::proto::shard::shard_command::Action;
use tests::sim::{CommitStep, MoveStep, Options, Placing, Sabotage, World};

use super::sabotage::assert_noticed_in;

const NO_POINT: &str = "the standby site cannot be promoted to its point";

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("STANDBY_SEEDS").map_or(8, |it| it.parse().expect("a number"))
}

/// Three nodes at each site, with clients at all of them. The seed decides whether the cluster is unsharded, sharded or placed.
fn two_sites(seed: u64, sabotage: Sabotage) -> World {
    let options = Options {
        has_sites: true,
        ..Options::new(seed).with(sabotage)
    };
    let placing = Placing {
        replicas: if seed.is_multiple_of(2) { 3 } else { 0 },
        zones: 0,
        replace_after_ms: 600_000,
        root_voters: 9,
    };
    let world = World::placed(options, placing);
    world.add_standby_site(3);
    if is_sharded(seed) {
        assert!(world.order(Action::TurnOn(1)));
        world.run_ms(500);
    }
    world.until_standby_is_ready();
    world.start_load();
    for store in world.site(true) {
        world.slow_network(store, world.any(40));
        world.slow_disk(store, 1 + world.any(60));
    }
    world.run_ms(100 + world.any(500));
    world
}

fn is_sharded(seed: u64) -> bool {
    seed % 7 != 6
}

/// The nodes of the other site fail one after the other. The power of `site` may fail with the last one.
fn lose_all_but(world: &World, site: &[u64], loses_power: bool) {
    for store in world.stores().into_iter().filter(|it| !site.contains(it)) {
        world.run_ms(world.any(100));
        world.crash(store);
    }
    if loses_power {
        site.iter().for_each(|store| world.lose_unsynced(*store));
    }
}

#[test]
fn the_promoted_site_has_the_cluster_of_one_moment() {
    for seed in seeds() {
        let world = two_sites(seed, Sabotage::None);
        let west = world.site(true);
        match world.any(4) {
            _ if !is_sharded(seed) => {}
            0 => {
                world.hurry_transactions();
                world.run_until_next(CommitStep::ALL[world.any(3) as usize]);
            }
            1 => {
                world.pin(0..=4_000, 1);
                world.run_until_executed(MoveStep::Plan);
                world.run_ms(world.any(1_500));
            }
            2 => {
                world.order(Action::TurnOn(2));
                world.run_ms(world.any(2_000));
            }
            _ => {
                world.crash(west[0]);
                world.run_ms(world.any(1_000));
                world.restart(west[0]);
            }
        }
        lose_all_but(&world, &west, world.any(2) == 0);
        assert!(world.promote(&west));
        world.finish();
    }
}

#[test]
fn the_sites_switch_without_a_loss_and_survive_a_loss_meanwhile() {
    for seed in seeds() {
        let world = two_sites(seed, Sabotage::None);
        world.heal();
        for _ in 0..2 {
            world.begin_switchover();
            world.run_ms(world.any(300));
            let victim = 1 + world.any(6);
            world.crash(victim);
            world.run_ms(world.any(500));
            world.restart(victim);
            world.run_until(20_000, "the switchover", World::has_switched);
            world.until_standby_is_ready();
        }
        let west = world.site(true);
        world.begin_switchover();
        world.run_ms(world.any(600));
        lose_all_but(&world, &west, false);
        match world.promote(&west) {
            true => drop(world.finish()),
            false => world.assert_linearizable(),
        }
    }
}

fn assert_promotion_notices(sabotage: Sabotage, hang_ms: u64) {
    let scenario = |seed, sabotage| {
        let world = two_sites(seed, sabotage);
        let west = world.site(true);
        west.iter()
            .for_each(|store| world.hang_disk(*store, hang_ms));
        world.run_ms(1_500);
        lose_all_but(&world, &west, true);
        world.promote(&west);
    };
    scenario(0, Sabotage::None);
    assert_noticed_in(0..6, NO_POINT, |seed| scenario(seed, sabotage));
}

#[test]
fn checkpoints_beyond_the_point_are_noticed() {
    assert_promotion_notices(Sabotage::CheckpointBeyondPoint, 0);
}

#[test]
fn a_point_that_is_not_synced_is_noticed() {
    assert_promotion_notices(Sabotage::CompleteUnsyncedCut, 5_000);
}

#[test]
fn checkpoints_that_advance_before_the_point_is_stored_are_noticed() {
    assert_promotion_notices(Sabotage::AdvanceBeforeStoringPoint, 0);
}
