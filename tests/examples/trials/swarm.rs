//! Runs any number of seeds of the simulated world: `cargo run --release -p tests --example trials -- swarm FIRST COUNT`.
//! A failing seed panics with its number; the same number replays it, `--trace SEED` with every step printed.

use std::ops::Range;
use std::time::Instant;

use clap::Args;
use tests::sim::{Sabotage, sharded, swarm, trace};

/// Runs seeds of the simulated world.
#[derive(Args)]
pub(crate) struct Options {
    /// The first seed.
    #[arg(default_value_t = 0)]
    first: u64,
    /// How many seeds.
    #[arg(default_value_t = 1_000)]
    count: u64,
    /// Runs only this seed, and prints every step.
    #[arg(long, value_name = "SEED")]
    trace: Option<u64>,
    /// Runs sharded clusters of 1 to 9 nodes.
    #[arg(long)]
    sharded: bool,
    /// Runs placed clusters of 3 to 9 nodes, which come and go.
    #[arg(long)]
    placed: bool,
    /// Runs with `read-leases no`, on machines whose clocks stop during a pause.
    #[arg(long, conflicts_with_all = ["sharded", "placed"])]
    stopping_clocks: bool,
    /// Runs with `memory-only yes`. With `--sharded`, the odd seeds are placed clusters.
    #[arg(long, conflicts_with_all = ["placed", "stopping_clocks"])]
    memory_only: bool,
    /// Rolls disks back, and starts second clusters on empty disks.
    #[arg(long, conflicts_with_all = ["sharded", "placed", "stopping_clocks", "memory_only"])]
    accidents: bool,
    /// Runs with `appendfsync everysec`.
    #[arg(long, conflicts_with_all = ["sharded", "placed", "stopping_clocks", "memory_only", "accidents"])]
    unsynced: bool,
}

pub(crate) fn run(options: Options) {
    let Options {
        first,
        count,
        trace,
        sharded,
        placed,
        stopping_clocks,
        memory_only,
        accidents,
        unsynced,
    } = options;
    if placed {
        return run_sharded(sharded::swarm::run_placed, first..first + count, trace);
    }
    if sharded && memory_only {
        return run_sharded(sharded::swarm::run_memory_only, first..first + count, trace);
    }
    if sharded {
        return run_sharded(sharded::swarm::run, first..first + count, trace);
    }
    let run = |seed| match stopping_clocks {
        true => swarm::run_with_stopping_clocks(seed, false),
        false if memory_only => swarm::run_memory_only(seed, Sabotage::None),
        false if accidents => swarm::run_accidents(seed, Sabotage::None),
        false if unsynced => swarm::run_unsynced(seed, Sabotage::None),
        false => swarm::run(seed, Sabotage::None),
    };
    if let Some(seed) = trace {
        trace::print();
        let summary = run(seed);
        println!("{summary:?}");
        return;
    }
    let started = Instant::now();
    let (mut acknowledged, mut member_changes, mut simulated_ms) = (0, 0, 0);
    for (done, seed) in (first..first + count).enumerate() {
        let summary = run(seed);
        acknowledged += summary.acknowledged;
        member_changes += summary.member_changes;
        simulated_ms += summary.simulated_ms;
        if (done + 1).is_multiple_of(100) {
            println!(
                "{} seeds, {acknowledged} operations, {:.0} s",
                done + 1,
                started.elapsed().as_secs_f64()
            );
        }
    }
    let seconds = started.elapsed().as_secs_f64();
    println!(
        "{count} seeds passed: {acknowledged} operations, {member_changes} changes of members, in {:.0} simulated seconds, {seconds:.1} s, {:.0} seeds per minute",
        simulated_ms as f64 / 1_000.0,
        count as f64 * 60.0 / seconds
    );
}

fn run_sharded(
    run: fn(u64, Sabotage) -> sharded::Summary,
    mut seeds: Range<u64>,
    traced: Option<u64>,
) {
    if let Some(seed) = traced {
        trace::print();
        seeds = seed..seed + 1;
    }
    let started = Instant::now();
    let sum: sharded::Summary = seeds.clone().map(|seed| run(seed, Sabotage::None)).sum();
    println!(
        "seeds {seeds:?} passed in {:.1?}: {sum:?}",
        started.elapsed()
    );
}
