//! Runs large placed clusters in the simulated world, and prints what an idle node costs: `trials scale 9 100 1000`.

use clap::Args;
use tests::sim::{Cost, Layout, World};

/// The seconds that are measured, for all nodes together. A small cluster is measured for longer.
const STORE_SECONDS: u64 = 300;

/// This time has a whole number of heartbeats.
const LEAST_SECONDS: u64 = 3;

/// Simulates large placed clusters, and measures idle nodes.
#[derive(Args)]
pub(crate) struct Options {
    /// The sizes of the clusters.
    #[arg(default_values_t = [9, 100, 1_000], value_parser = clap::value_parser!(u64).range(4..=1_024))]
    stores: Vec<u64>,
}

pub(crate) fn run(options: &Options) {
    for &stores in &options.stores {
        let layout = Layout::plan(stores);
        println!(
            "{stores} Stores\n  the balancer rests after {} decisions, in {:.1?} of CPU time",
            layout.decisions, layout.cpu
        );
        let world = World::laid_out(&layout);
        println!("  at {:.1?}: each Region has its leader", world.age());
        world.let_leaders_rest();
        let costs = world.measure_idle(STORE_SECONDS.div_ceil(stores).max(LEAST_SECONDS) as u32);
        print("the Root's leader", costs.root_leader);
        print("another Store", costs.other);
        // Node 1 leads the Root.
        world.lose(stores);
        println!("  at {:.1?}: Store {stores} is replaced", world.age());
        world.come_to_rest();
        println!(
            "  at {:.1?}: it is back, and the cluster rests. The slowest decision took {:.1?}",
            world.age(),
            world.slowest_decision()
        );
        println!("  {:?}", world.finish());
    }
}

fn print(
    who: &str,
    Cost {
        messages,
        bytes,
        cpu,
    }: Cost,
) {
    println!(
        "  {who}, in an idle second: {messages} messages, {bytes} bytes, {cpu:.1?} of CPU time"
    );
}
