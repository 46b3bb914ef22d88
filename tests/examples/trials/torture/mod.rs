//! Nodes in processes, things that go wrong, and clients that remember. docs/design/testing.md has the commands.
//!
//! | mode | question | file |
//! |---|---|---|
//! | none | Is anything acknowledged ever lost, or any history not linearizable? | [`cycles`] |
//! | `matrix` | Does each feature with state outside the log keep its promise at each event? | [`matrix`] |
//! | `queues` | How many jobs do many events lose? | [`endurance`] |
//! | `outages` | How long do clients wait while a majority is healthy? | [`outages`] |
//! | `accidents` | Does a lost, cloned or damaged disk lose a write, or start a second cluster? | [`accidents`] |
//!
//! The first four modes share [`nodes`]. [`workloads`] has the clients and checkers of features outside the log, and [`events`] what happens to the nodes.
//! With `--sharded`, each mode gets a cluster with a Region for each node, and [`shards`] moves their slots.

mod accidents;
mod accounts;
mod check;
mod crew;
mod cycles;
mod endurance;
mod events;
mod faults;
mod load;
mod matrix;
mod network;
mod nodes;
mod outages;
mod registers;
mod shards;
mod stage;
mod transactions;
mod workloads;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;

use clap::{Args, Subcommand};

/// Breaks a cluster under load, and checks that nothing acknowledged is lost and that what clients saw is linearizable.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
#[group(skip)]
pub(crate) struct Options {
    #[command(subcommand)]
    mode: Option<Mode>,
    #[command(flatten)]
    cycles: cycles::Options,
}

#[derive(Subcommand)]
enum Mode {
    /// Every workload with state outside the log meets every event at every node.
    Matrix(matrix::Options),
    /// Queue workers on all nodes, through many kills, stops, freezes and restarts.
    Queues(endurance::Options),
    /// One node after the other is cut off, unheard, frozen or killed. Clients of the others must not wait for long.
    Outages(outages::Options),
    /// Disks are lost, rolled back, cloned and damaged, and secrets and addresses change.
    Accidents(accidents::Options),
}

pub(crate) fn run(options: &Options) -> ExitCode {
    let dir = std::env::temp_dir().join(format!("torture-{}", std::process::id()));
    std::fs::create_dir_all(&dir).expect("a directory");
    let result = reported(|| match &options.mode {
        None => cycles::run(&options.cycles, &dir),
        Some(Mode::Matrix(options)) => matrix::run(options, &dir),
        Some(Mode::Queues(options)) => endurance::run(options, &dir),
        Some(Mode::Outages(options)) => outages::run(options, &dir),
        Some(Mode::Accidents(options)) => accidents::run(options, &dir),
    });
    match result {
        Ok(()) => {
            std::fs::remove_dir_all(&dir).expect("the directory is ours");
            ExitCode::SUCCESS
        }
        Err(what) => {
            println!("FAILED: {what}\nlogs and data are in {}", dir.display());
            ExitCode::FAILURE
        }
    }
}

/// What `run` finds wrong, even if it panics: the report comes in any case.
fn reported(run: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
    let panicked = |_| Err("a panic, see above".to_owned());
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(panicked)
}
