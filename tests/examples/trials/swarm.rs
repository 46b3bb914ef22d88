//! Runs any number of seeds of the simulated world: `cargo run --release -p tests --example trials -- swarm FIRST COUNT`.
//! A failing seed panics with its number; the same number replays it, `--trace SEED` with every step printed.

use std::time::Instant;

use clap::Args;
use storage::engine::Durability;
use tests::sim::{self, Summary, Topology, swarm, trace};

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
    #[arg(long)]
    stopping_clocks: bool,
    /// Runs with `memory-only yes`.
    #[arg(long)]
    memory_only: bool,
    /// Rolls disks back, and starts second clusters on empty disks.
    #[arg(long)]
    accidents: bool,
    /// Adds change streams, with clients that feed and consume them.
    #[arg(long)]
    changes: bool,
    /// Runs with `appendfsync everysec`.
    #[arg(long)]
    unsynced: bool,
}

pub(crate) fn run(options: Options) {
    let topology = match (options.placed, options.sharded) {
        (true, _) => Topology::Placed,
        (false, true) => Topology::Sharded,
        (false, false) => Topology::Plain,
    };
    let of_seed = |seed| sim::Options {
        memory_only: options.memory_only,
        durability: match options.memory_only || options.unsynced {
            true => Durability::Buffered,
            false => Durability::Synced,
        },
        has_accidents: options.accidents,
        has_changes: options.changes,
        pauses_stop_clocks: options.stopping_clocks,
        read_leases: !options.stopping_clocks,
        ..sim::Options::new(seed)
    };
    let mut seeds = options.first..options.first + options.count;
    if let Some(seed) = options.trace {
        trace::print();
        seeds = seed..seed + 1;
    }
    let started = Instant::now();
    let runs = (1u64..).zip(seeds.clone()).map(|(done, seed)| {
        let summary = swarm::run(topology, of_seed(seed));
        if done.is_multiple_of(100) {
            println!("{done} seeds in {:.0?}", started.elapsed());
        }
        summary
    });
    let sum: Summary = runs.sum();
    println!(
        "seeds {seeds:?} passed in {:.1?}: {sum:?}",
        started.elapsed()
    );
}
