//! Leaders at rest, and the observers of the Root, with the server's default timing.

use storage::engine::Durability;
use storage::proto::shard::shard_command::Action;
use tests::sim::{Cost, Layout, Options, World};

use super::placement::five_stores_at_rest;

const ROOT: u64 = 1;

/// Nodes 1 to 9 vote in the Root.
fn resting(stores: u64) -> World {
    let world = World::laid_out(&Layout::plan(stores));
    world.let_leaders_rest();
    world
}

#[test]
fn an_idle_store_has_no_more_traffic_in_a_larger_cluster() {
    let [small, large] = [17, 33].map(|stores| resting(stores).measure_idle(3));
    let is_flat = |small: u64, large: u64| small > 0 && large < small + small / 20;
    let check = |small: Cost, large: Cost| {
        assert!(
            is_flat(small.messages, large.messages) && is_flat(small.bytes, large.bytes),
            "{small:?} and {large:?}"
        );
    };
    check(small.other, large.other);
    check(small.root_leader, large.root_leader);
}

#[test]
fn an_idle_leader_keeps_its_lease_with_fewer_heartbeats() {
    let world = resting(4);
    let at_rest = world.measure_idle(1).root_leader.messages;
    for _ in 0..1_000 {
        assert!(world.has_leader_lease(ROOT));
        world.run_ms(1);
    }
    assert!(world.order(Action::Pause(true)));
    let at_work = world.measure_idle(1).root_leader.messages;
    assert!(3 * at_rest < 2 * at_work, "{at_rest} and {at_work}");
}

#[test]
fn an_idle_leader_survives_a_stall_of_its_followers_at_any_moment() {
    let world = resting(4);
    let (leader, term) = (
        world.leader_of(ROOT).expect("a leader"),
        world.term_of(ROOT),
    );
    let others: Vec<_> = (1..=4).filter(|it| *it != leader).collect();
    for phase_ms in (0..20).map(|step| 13 * step) {
        world.run_ms(phase_ms);
        world.freeze(&others, 200, || ());
        world.let_leaders_rest();
    }
    assert_eq!(world.term_of(ROOT), term);
}

#[test]
fn a_leader_that_freezes_at_rest_is_replaced_within_a_second() {
    let world = resting(4);
    let former = world.leader_of(ROOT).expect("a leader");
    world.freeze(&[former], 1_100, || {
        world.run_ms(1_000);
        assert_ne!(world.leader_of(ROOT), Some(former));
    });
    world.finish();
}

#[test]
fn observers_learn_of_a_change_before_their_next_heartbeat() {
    let world = resting(36);
    assert!(world.order(Action::Pause(true)));
    world.run_ms(70);
    assert!((1..=36).all(|store| world.map_at(store).is_paused));
}

#[test]
fn an_observer_names_a_leader_only_while_there_is_one() {
    let world = resting(26);
    for _ in 0..100 {
        assert_eq!(world.leader_at(26), world.leader_of(ROOT));
        world.run_ms(20);
    }
    (1..=5).for_each(|voter| world.crash(voter));
    world.run_ms(2_000);
    assert_eq!(world.leader_at(26), None);
    world.finish();
}

#[test]
fn a_power_cut_at_the_voters_loses_nothing_that_observers_have_executed() {
    let options = Options {
        durability: Durability::Buffered,
        ..Options::new(0)
    };
    let world = five_stores_at_rest(options, 3);
    // Several times, because the regular sync of the logs may come in between.
    for _ in 0..4 {
        world.log_in_the_root();
        world.until_all_have_executed_the_root();
        world.cut_power_of_voters();
        world.come_to_rest();
    }
    world.finish();
}

#[test]
fn the_root_survives_the_loss_of_most_voters_one_after_the_other() {
    let world = resting(15);
    for voter in 2..=7 {
        world.lose(voter);
    }
    assert!(world.order(Action::Pause(true)));
    world.finish();
}
