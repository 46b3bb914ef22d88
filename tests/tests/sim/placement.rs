//! Placed clusters: swarms, and a sabotage of the check of replica ids.
//!
//! More seeds: `cargo run --release -p tests --example trials -- swarm --placed 100 1000` (first seed, number of seeds).

use storage::proto::shard::shard_command::Action;
use tests::sim::{Options, Outcome, Placing, Sabotage, Summary, Topology, World, swarm};

use super::sabotage::{NOT_LINEARIZABLE, assert_noticed};
use super::sharding::half_unsynced;

/// Seeds of an ordinary test run.
const SEEDS: u64 = 4;

const ROOT: u64 = 1;

#[test]
fn no_seed_breaks_a_promise() {
    let sum: Summary = (0..SEEDS)
        .map(|seed| swarm::run(Topology::Placed, half_unsynced(seed)))
        .sum();
    assert!(
        sum.acknowledged > SEEDS * 100 && sum.moved > SEEDS && sum.remote_outcomes > 0,
        "little got through: {sum:?}"
    );
    let changes = [sum.replacements, sum.returns, sum.joined, sum.removed];
    assert!(
        sum.replicas > SEEDS && !changes.contains(&0),
        "little happened: {sum:?}"
    );
}

/// Five nodes with three copies of each Region. None is replaced.
pub(super) fn five_stores_at_rest(options: Options, root_voters: usize) -> World {
    let options = Options {
        stores: 5,
        ..options
    };
    let placing = Placing {
        replicas: 3,
        zones: 0,
        replace_after_ms: 600_000,
        root_voters,
    };
    let world = World::placed(options, placing);
    assert!(world.order(Action::TurnOn(1)));
    world.come_to_rest();
    world
}

/// A leader stands still while its Region moves on. Then it reaches only a former follower, which has an empty Peer with a new replica id.
fn wake_a_former_leader(sabotage: Sabotage) {
    let options = Options {
        sabotage,
        ..Options::new(0)
    };
    let world = five_stores_at_rest(options, 9);
    assert!(world.order(Action::Pause(true)));

    let region = world.region_of(0);
    let former = world.leader_of(region).expect("a leader");
    let placed = world.stores_with(region);
    let mut stores: Vec<_> = (1..=5).filter(|it| *it != former).collect();
    stores.sort_by_key(|it| !placed.contains(it));
    let [returning, staying, new, outside] = stores[..] else {
        unreachable!("there are five Stores");
    };
    world.hand_over(ROOT, outside);
    world.separate(former, &[staying, new, outside]);
    world.freeze(&[former], 4_000, || {
        world.move_replica(region, returning, new);
        world.run_ms(1_500);
        assert!(!world.stores_with(region).contains(&returning));
        assert_eq!(world.increment(0), Outcome::Number(1));
        world.separate(returning, &[staying, new]);
        world.move_replica(region, former, returning);
    });
    assert!(world.stores_with(region).contains(&returning));
    world.read_at(former, 0);
    world.finish();
}

#[test]
fn a_peer_that_ignores_replica_ids_is_noticed() {
    assert_noticed(
        wake_a_former_leader,
        Sabotage::IgnoreReplicaIds,
        NOT_LINEARIZABLE,
    );
}
