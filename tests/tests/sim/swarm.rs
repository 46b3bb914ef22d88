//! Random swarms from seeds.
//!
//! More seeds: `cargo run --release -p tests --example trials -- swarm 1000 10000` (first seed, number of seeds).

use tests::sim::{Sabotage, swarm};

/// Seeds of an ordinary test run.
const SEEDS: u64 = 240;

/// Counts of acknowledged operations, of transactions that committed or aborted, and of scripts that found the expected value.
type Counts = [u64; 4];

fn run_seeds(seeds: std::ops::Range<u64>) -> Counts {
    seeds.fold([0; 4], |counts, seed| {
        let summary = swarm::run(seed, Sabotage::None);
        let more = [
            summary.acknowledged,
            summary.swapped,
            summary.changed,
            summary.compared,
        ];
        std::array::from_fn(|at| counts[at] + more[at])
    })
}

#[test]
fn no_seed_breaks_a_promise() {
    let half = SEEDS / 2;
    let (one, other) = std::thread::scope(|scope| {
        let other = scope.spawn(|| run_seeds(half..SEEDS));
        let one = run_seeds(0..half);
        let other = other.join();
        (
            one,
            other.expect("a seed failed; its number is in the message above"),
        )
    });
    let [acknowledged, swapped, changed, compared]: Counts =
        std::array::from_fn(|at| one[at] + other[at]);
    assert!(
        acknowledged > SEEDS * 50,
        "the load hardly got through: {acknowledged} operations"
    );
    assert!(
        swapped > SEEDS && changed > SEEDS / 2,
        "few transactions: {swapped} held, {changed} did not"
    );
    assert!(compared > SEEDS / 2, "few scripts: {compared} wrote");
}
