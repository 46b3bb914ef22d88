//! Queue workers on all nodes of one cluster, through many kills, stops, freezes and restarts of any node.
//!
//! Each event has queues of its own, which are judged before the next one. So every lost job is laid to its event.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use crate::torture::events::{Event, Play, Target, start_cluster};
use crate::torture::nodes::FreePorts;
use crate::torture::stage::Terms;
use crate::torture::workloads::QUEUES;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// How many events strike.
    #[arg(long, default_value_t = 200)]
    events: u64,
    /// Of the events and their targets.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Nodes listen from here on, instead of at any free ports.
    #[arg(long)]
    first_port: Option<u16>,
    #[command(flatten)]
    terms: Terms,
}

/// The sums of one kind of event.
#[derive(Default)]
struct Sums {
    events: usize,
    counts: Vec<(&'static str, usize)>,
}

impl Sums {
    fn add(&mut self, counts: &[(&'static str, usize)]) {
        self.events += 1;
        for (nth, &(what, count)) in counts.iter().enumerate() {
            match self.counts.get_mut(nth) {
                Some((_, sum)) => *sum += count,
                None => self.counts.push((what, count)),
            }
        }
    }

    fn print(&self, name: &str) {
        let counts = self.counts.iter();
        let counts: String = counts
            .map(|(what, count)| format!(" {count:>7} {what}"))
            .collect();
        println!("{name:<8}{:>4} events{counts}", self.events);
    }
}

/// Goes on after a broken promise, so that the table is whole.
pub(crate) fn run(options: &Options, dir: &Path) -> Result<(), String> {
    let free = FreePorts {
        next: options.first_port,
    };
    let mut nodes = start_cluster(dir, &[&QUEUES], free, options.terms);
    let mut random = ChaCha8Rng::seed_from_u64(options.seed);
    let (mut kinds, mut all) = (BTreeMap::<&str, Sums>::new(), Sums::default());
    let (mut failed, started) = (Vec::new(), Instant::now());
    let result = (1..=options.events).try_for_each(|run| {
        let event = draw(&mut random);
        let target = *Target::ALL.choose(&mut random).expect("there are some");
        let play = Play::new(&mut nodes, event, target, run, options.terms);
        let stage = Arc::clone(play.stage());
        let verdict = play.run(&[&QUEUES])?.remove(0);
        println!(
            "{run}: {}/{}: {}",
            event.name(),
            target.name(),
            verdict.summary()
        );
        if !verdict.faults.is_empty() {
            println!(
                "FAILED {}\n       {}",
                verdict.faults.join("\n       "),
                stage.story()
            );
            failed.push(run);
        }
        kinds.entry(event.name()).or_default().add(&verdict.counts);
        all.add(&verdict.counts);
        Ok::<(), String>(())
    });
    println!();
    for (name, sums) in &kinds {
        sums.print(name);
    }
    all.print("all");
    println!(
        "{} s; promises were broken at {} events",
        started.elapsed().as_secs(),
        failed.len()
    );
    result?;
    nodes.wait_for_equal_digests();
    match failed.is_empty() {
        true => Ok(()),
        false => Err(format!("the events {failed:?}")),
    }
}

/// A quarter are freezes, half of them short.
fn draw(random: &mut ChaCha8Rng) -> Event {
    match random.random_range(0..8) {
        0..2 => Event::Kill,
        2..4 => Event::Stop,
        4..6 => Event::Restart,
        6 => Event::Freeze,
        _ => Event::Stall(Duration::from_millis(random.random_range(100..3000))),
    }
}
