//! Every workload meets every event at every target. A *case* is one such meeting, named like `queues/kill/leader`.
//!
//! The cases of one group of workloads with one event and target form a *scene*, which has a new cluster of three nodes.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use parking_lot::Mutex;
use rand::SeedableRng as _;
use rand::seq::SliceRandom as _;
use rand_chacha::ChaCha8Rng;

use crate::torture::events::{Event, Play, Target, start_cluster};
use crate::torture::nodes::FreePorts;
use crate::torture::reported;
use crate::torture::stage::Terms;
use crate::torture::workloads::{GROUPS, Row, Verdict};

/// Ports that a scene takes at most.
const PORTS_OF_A_SCENE: u16 = 10;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Cases, as WORKLOAD/EVENT/TARGET. A part may be `*`, and parts at the end may be left out. Without any, all cases run.
    ///
    /// Workloads: queues, pubsub, events, tracking, watch, backups, pauses, cache, search, types, link. Events: kill, stop, freeze, stall, restart,
    /// join, removal, handover. Targets: leader, client, third. `--sharded` adds the event move, and has no workload link.
    cases: Vec<String>,
    /// Runs only this many scenes of each group of workloads, with different events.
    #[arg(long)]
    sample: Option<usize>,
    /// Of the sample.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How often each case runs.
    #[arg(long, default_value_t = 1)]
    repeat: usize,
    /// Clusters that run at the same time.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    jobs: u16,
    /// Also shows each checker forged histories, and fails unless it answers each with the right message. It needs an event that loses
    /// nothing, such as `*/handover/third`.
    #[arg(long)]
    forge: bool,
    /// Nodes listen from here on, instead of at any free ports.
    #[arg(long)]
    first_port: Option<u16>,
    #[command(flatten)]
    terms: Terms,
}

#[derive(Clone)]
struct Scene {
    rows: Vec<&'static Row>,
    event: Event,
    target: Target,
}

/// Runs the cases. The error names those that failed.
pub(crate) fn run(options: &Options, dir: &Path) -> Result<(), String> {
    let scenes = options.scenes()?;
    let (next, failed, started) = (AtomicUsize::new(0), Mutex::new(Vec::new()), Instant::now());
    std::thread::scope(|scope| {
        for job in 0..options.jobs {
            let (scenes, next, failed) = (&scenes, &next, &failed);
            let first_port = options.first_port.map(|port| port + job * PORTS_OF_A_SCENE);
            scope.spawn(move || {
                let numbers = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
                for (nth, scene) in numbers.map_while(|nth| Some((nth, scenes.get(nth)?))) {
                    let names = scene.run(options, &dir.join(nth.to_string()), first_port);
                    failed.lock().extend(names);
                }
            });
        }
    });
    let cases: usize = scenes.iter().map(|scene| scene.rows.len()).sum();
    let (failed, seconds) = (failed.into_inner(), started.elapsed().as_secs());
    println!("\n{cases} cases in {seconds} s, {} failed", failed.len());
    match failed.is_empty() {
        true => Ok(()),
        false => Err(failed.join(" ")),
    }
}

impl Options {
    fn can_meet(&self, row: &Row, event: Event) -> bool {
        match self.terms.sharded {
            // A sharded cluster refuses REPLICAOF.
            true => row.name != "link",
            false => event != Event::Move,
        }
    }

    fn scenes(&self) -> Result<Vec<Scene>, String> {
        let mut unused: Vec<&String> = self.cases.iter().collect();
        let mut random = ChaCha8Rng::seed_from_u64(self.seed);
        let mut all = Vec::new();
        for group in GROUPS {
            let mut scenes = Vec::new();
            for (event, target) in Event::ALL
                .into_iter()
                .flat_map(|event| Target::ALL.map(|target| (event, target)))
            {
                let rows = group
                    .iter()
                    .filter(|row| self.can_meet(row, event))
                    .filter(|row| {
                        let parts = [row.name, event.name(), target.name()];
                        unused.retain(|pattern| !names(pattern, parts));
                        self.cases.is_empty()
                            || self.cases.iter().any(|pattern| names(pattern, parts))
                    });
                let rows: Vec<&Row> = rows.collect();
                scenes.extend((!rows.is_empty()).then_some(Scene {
                    rows,
                    event,
                    target,
                }));
            }
            if let Some(count) = self.sample {
                sample(&mut scenes, count, &mut random);
            }
            all.extend(scenes);
        }
        match unused.first() {
            Some(pattern) => Err(format!("{pattern} names no case; see `matrix --help`")),
            None => Ok((0..self.repeat).flat_map(|_| all.clone()).collect()),
        }
    }
}

fn names(pattern: &str, case: [&str; 3]) -> bool {
    let mut parts = pattern.split('/').enumerate();
    parts.all(|(nth, part)| {
        case.get(nth)
            .is_some_and(|name| part == "*" || part == *name)
    })
}

/// Keeps `count` scenes, with events and targets that are as different as can be.
fn sample(scenes: &mut Vec<Scene>, count: usize, random: &mut ChaCha8Rng) {
    scenes.shuffle(random);
    for next in 0..count.min(scenes.len()) {
        let (chosen, rest) = scenes.split_at(next);
        let repeats = |scene: &Scene| {
            let events = chosen.iter().filter(|one| one.event == scene.event);
            let targets = chosen.iter().filter(|one| one.target == scene.target);
            (events.count(), targets.count())
        };
        let best = (0..rest.len()).min_by_key(|&nth| repeats(&rest[nth]));
        scenes.swap(next, next + best.expect("some are left"));
    }
    scenes.truncate(count);
}

/// Each node has reserved 96 MB, which tell nothing about a failure.
fn drop_reserves(dir: &Path) {
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        // Logs lie there too.
        let _ = std::fs::remove_file(entry.path().join("reserve"));
    }
}

impl Scene {
    /// Prints a line for each case, and returns the names of those that failed. Their logs and data stay in `dir`.
    fn run(&self, options: &Options, dir: &Path, first_port: Option<u16>) -> Vec<String> {
        let (mut verdicts, mut story, began) = (Vec::new(), String::new(), Instant::now());
        let result =
            reported(|| self.play(options.terms, dir, first_port, &mut verdicts, &mut story));
        verdicts.resize_with(self.rows.len(), || Verdict::failed("no verdict".to_owned()));
        let (mut lines, mut failed) = (Vec::new(), Vec::new());
        for (row, verdict) in self.rows.iter().zip(verdicts) {
            let name = format!("{}/{}/{}", row.name, self.event.name(), self.target.name());
            let forged = if options.forge {
                (verdict.forge)()
            } else {
                Vec::new()
            };
            let unnoticed = forged.iter().filter_map(|one| one.as_ref().err());
            let faults: Vec<&String> = result
                .as_ref()
                .err()
                .into_iter()
                .chain(&verdict.faults)
                .chain(unnoticed)
                .collect();
            let word = if faults.is_empty() {
                "ok    "
            } else {
                "FAILED"
            };
            let seconds = began.elapsed().as_secs();
            lines.push(format!("{word} {name}, {seconds} s: {}", verdict.summary()));
            lines.extend(
                forged
                    .iter()
                    .flatten()
                    .map(|fault| format!("         forged, and noticed: {fault}")),
            );
            lines.extend(faults.iter().map(|fault| format!("         {fault}")));
            failed.extend((!faults.is_empty()).then_some(name));
        }
        if failed.is_empty() {
            std::fs::remove_dir_all(dir).expect("the directory is ours");
        } else {
            drop_reserves(dir);
            lines.push(format!("       {story}; see {}", dir.display()));
        }
        println!("{}", lines.join("\n"));
        failed
    }

    fn play(
        &self,
        terms: Terms,
        dir: &Path,
        first_port: Option<u16>,
        verdicts: &mut Vec<Verdict>,
        story: &mut String,
    ) -> Result<(), String> {
        let mut nodes = start_cluster(dir, &self.rows, FreePorts { next: first_port }, terms);
        let play = Play::new(&mut nodes, self.event, self.target, 1, terms);
        let stage = Arc::clone(play.stage());
        let result = play.run(&self.rows);
        *story = stage.story();
        *verdicts = result?;
        super::shards::wait_for_equal_replicas(&stage.serving_addresses(), terms.placed);
        Ok(())
    }
}
