//! Change streams under all faults, and a sabotage for each rule of their relay.
//!
//! More seeds: `cargo run --release -p tests --example trials -- swarm --sharded --changes 100 1000` (first seed, number of seeds).

use std::ops::Range;

use storage::proto::shard::shard_command::Action;
use tests::sim::{Options, Sabotage, Summary, Topology, World, swarm};

use super::sabotage::assert_noticed_in;
use super::sharding::half_unsynced;

const NOT_THE_HISTORY: &str = "the records differ from the history";

fn run(topology: Topology, options: Options) -> Summary {
    let options = Options {
        has_changes: true,
        ..options
    };
    swarm::run(topology, options)
}

fn run_all(topology: Topology, seeds: Range<u64>, options: fn(u64) -> Options) -> Summary {
    seeds.map(|seed| run(topology, options(seed))).sum()
}

#[test]
fn each_change_has_one_record_without_sharding() {
    let sum = run_all(Topology::Plain, 0..12, half_unsynced);
    assert!(sum.records > 1_000, "{sum:?}");
}

#[test]
fn each_change_has_one_record_while_slots_move() {
    let sum = run_all(Topology::Sharded, 0..4, half_unsynced);
    assert!(sum.records > 1_000 && sum.moved > 4, "{sum:?}");
}

#[test]
fn each_change_has_one_record_while_replicas_move() {
    let sum = run_all(Topology::Placed, 0..1, half_unsynced);
    assert!(sum.records > 100 && sum.replicas > 0, "{sum:?}");
}

#[test]
fn a_consumer_converges_after_regions_have_lost_their_keys() {
    for topology in [Topology::Plain, Topology::Sharded] {
        let sum = run_all(topology, 2..5, Options::memory_only);
        assert!(sum.resets > 0, "{sum:?}");
    }
}

fn assert_swarm_notices(sabotage: Sabotage) {
    assert_noticed_in(0..20, NOT_THE_HISTORY, |seed| {
        run(Topology::Sharded, Options::new(seed).with(sabotage));
    });
}

#[test]
fn a_stream_without_watermarks_is_noticed() {
    assert_swarm_notices(Sabotage::IgnoreWatermarks);
}

#[test]
fn records_that_overtake_a_move_are_noticed() {
    assert_swarm_notices(Sabotage::RelayOutOfTurn);
}

#[test]
fn a_relay_of_unsynced_entries_is_noticed() {
    let scenario = |seed, sabotage| {
        let world = World::with_keys(Options {
            has_changes: true,
            ..Options::unsynced(seed).with(sabotage)
        });
        world.capture_changes();
        assert!(world.order(Action::TurnOn(1)));
        world.pin(0..=16_383, 1);
        world.come_to_rest();
        world.relay_record_to(2);
        world.checkpoint_region(2);
        world.black_out();
        world.finish();
    };
    (0..4).for_each(|seed| scenario(seed, Sabotage::None));
    assert_noticed_in(0..20, NOT_THE_HISTORY, |seed| {
        scenario(seed, Sabotage::LeaveRelaysUnsynced)
    });
}

#[test]
fn a_record_of_an_undone_script_is_noticed() {
    assert_swarm_notices(Sabotage::KeepUndoneRecords);
}
