//! Prints a world's events line by line, with the simulated time: injected faults, the nodes' log lines, and Raft's.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// The simulated time that each line shows. A process traces only one world.
static TIME_NS: AtomicU64 = AtomicU64::new(0);

struct WorldTime;

impl FormatTime for WorldTime {
    fn format_time(&self, out: &mut Writer<'_>) -> fmt::Result {
        let time_us = TIME_NS.load(Ordering::Relaxed) / 1_000;
        write!(out, "{:>6}.{:03} ms", time_us / 1_000, time_us % 1_000)
    }
}

pub(super) fn note_time(time_ns: u64) {
    TIME_NS.store(time_ns, Ordering::Relaxed);
}

/// Turns printing on. `RUST_LOG` filters it, for instance `raft=debug` or `raft=trace,sim=debug`.
pub fn print() {
    let chosen = std::env::var("RUST_LOG");
    let chosen = chosen.unwrap_or("sim=debug,raft=debug,server=debug,storage=debug".to_owned());
    let filter: Targets = chosen.parse().expect("RUST_LOG names targets and levels");
    let lines = tracing_subscriber::fmt::layer()
        .with_timer(WorldTime)
        .with_ansi(false);
    tracing_subscriber::registry()
        .with(lines)
        .with(filter)
        .init();
}
