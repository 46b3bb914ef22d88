//! Trials that take too long for `cargo test`. They are one program, because each program links the whole server.
//!
//! ```sh
//! cargo run --release -p tests --example trials -- --help
//! ```

mod differential;
mod failover;
mod powercut;
mod scale;
mod swarm;
mod torture;

use std::process::ExitCode;

use clap::Parser;

/// Long trials of tinykv-server: of the program that TINYKV_BIN names, or else of one that is built from this tree.
#[derive(Parser)]
enum Trial {
    Differential(differential::Options),
    Failover(failover::Options),
    Powercut(powercut::Options),
    Scale(scale::Options),
    Swarm(swarm::Options),
    Torture(torture::Options),
}

fn main() -> ExitCode {
    let trial = Trial::parse();
    // The simulation starts no process.
    if !matches!(trial, Trial::Scale(_) | Trial::Swarm(_)) {
        tests::process::build_program();
    }
    match trial {
        Trial::Differential(options) => return differential::run(options),
        Trial::Powercut(options) => return powercut::run(options),
        Trial::Torture(options) => return torture::run(&options),
        Trial::Failover(options) => failover::run(options),
        Trial::Scale(options) => scale::run(&options),
        Trial::Swarm(options) => swarm::run(options),
    }
    ExitCode::SUCCESS
}
