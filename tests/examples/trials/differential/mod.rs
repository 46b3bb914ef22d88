//! Random commands, valid and not, also in transactions and scripts, to tinykv-server and to Redis 8.8 or Valkey 9.1. Replies and data must
//! be the same, but for the list in `known`.
//!
//! ```sh
//! cargo run --release -p tests --example trials -- differential --beside PROGRAM [--seed N] [--count N] [--seconds N] [--differences N] [--family NAME] [--first-port N] [--cluster | --replicas]
//! ```
//!
//! A round has its own seed, printed with a difference: `--seed` of it and `--count 1` repeat the round. `--family` draws only
//! commands of one family (see `grammar`) beside those over all types. With `--cluster` there are three nodes whose leader is killed and started
//! again all the while. `TINYKV_BIN` names the server to test; otherwise it is built.

mod arguments;
mod cluster;
mod compare;
mod consumers;
mod grammar;
mod known;
mod replicas;
mod scripts;
mod servers;
mod single;
mod state;
mod steps;
mod vector_sets;
mod watched;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use grammar::{Command, FAMILIES};

/// Sends random commands to tinykv-server and to another server, and compares.
#[derive(Args)]
pub(crate) struct Options {
    /// The program of Redis 8.8 or of Valkey 9.1.
    #[arg(long)]
    beside: PathBuf,
    /// Of the first round; printed with a difference.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Commands.
    #[arg(long, default_value_t = 100_000)]
    count: usize,
    /// It ends after this time.
    #[arg(long, default_value_t = u64::MAX)]
    seconds: u64,
    /// Kinds of differences after which it ends.
    #[arg(long, default_value_t = 1)]
    differences: usize,
    /// Draws only commands of this family beside those over all types.
    #[arg(long, value_parser = family)]
    family: Option<usize>,
    /// The servers listen from here on, instead of at any free ports.
    #[arg(long, conflicts_with = "cluster")]
    first_port: Option<u16>,
    /// Three nodes whose leader is killed and started again all the while.
    #[arg(long)]
    cluster: bool,
    /// Compares each server with a replica of the other kind instead.
    #[arg(long, conflicts_with_all = ["cluster", "first_port"])]
    replicas: bool,
}

fn family(name: &str) -> Result<usize, String> {
    let family = FAMILIES.iter().position(|(of, _)| *of == name);
    family.ok_or_else(|| "there is no such family".to_owned())
}

/// What was done.
pub(crate) struct Done {
    commands: usize,
    /// Kinds of differences, each of which was printed.
    differences: usize,
}

pub(crate) fn run(options: Options) -> ExitCode {
    servers::choose(&options.beside);
    let done = if options.cluster {
        cluster::fuzz(&options)
    } else if options.replicas {
        replicas::fuzz(&options)
    } else {
        single::fuzz(&options)
    };
    if done.commands < options.count && done.differences == 0 {
        println!(
            "{} commands were asked for: the time was too short",
            options.count
        );
    }
    if done.commands >= options.count && done.differences == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// A command to read.
fn text(command: &Command) -> String {
    let quote = |word: &Vec<u8>| match word.iter().all(u8::is_ascii_graphic) && !word.is_empty() {
        true => String::from_utf8_lossy(word).into_owned(),
        false => format!("\"{}\"", word.escape_ascii()),
    };
    command.iter().map(quote).collect::<Vec<_>>().join(" ")
}
