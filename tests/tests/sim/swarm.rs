//! Random swarms from seeds.
//!
//! More seeds: `cargo run --release -p tests --example trials -- swarm 1000 10000` (first seed, number of seeds).

use tests::sim::{Options, Summary, Topology, swarm};

/// Seeds of an ordinary test run.
const SEEDS: u64 = 240;

#[test]
fn no_seed_breaks_a_promise() {
    let runs = (0..SEEDS).map(|seed| swarm::run(Topology::Plain, Options::new(seed)));
    let sum: Summary = runs.sum();
    assert!(
        sum.acknowledged > SEEDS * 50,
        "the load hardly got through: {sum:?}"
    );
    assert!(
        sum.swapped > SEEDS && sum.changed > SEEDS / 2,
        "few transactions: {sum:?}"
    );
    assert!(sum.compared > SEEDS / 2, "few scripts: {sum:?}");
}

/// The other swarms leave out these pairs.
#[test]
fn accidents_and_stopping_clocks_break_no_sharded_cluster() {
    for (seed, topology) in [(0, Topology::Sharded), (2, Topology::Placed)] {
        let options = Options {
            has_accidents: true,
            pauses_stop_clocks: true,
            read_leases: false,
            ..Options::new(seed)
        };
        let summary = swarm::run(topology, options);
        assert!(summary.acknowledged > 0 && summary.moved > 0, "{summary:?}");
    }
}
