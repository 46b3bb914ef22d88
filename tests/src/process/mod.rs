//! Real servers in processes of their own, their clients, and a load whose acknowledgements are remembered.
//!
//! Everything is on the loopback, on free ports, in temporary directories. A server that is dropped is killed by its id.
//!
//! A test fails if one of its servers logs a fatal error or panics. A test that expects this calls [`Server::wait_for_crash`].

pub mod bucket;
mod certificates;
mod client;
mod digests;
mod load;
mod node;
mod output;
mod program;
mod proxies;

use std::time::{Duration, Instant};

pub use certificates::{Authority, Files};
pub use client::{Client, becomes, expect, expect_part, say};
pub use digests::{have_equal_digests, wait_for_equal_digests};
pub use load::{Load, Verdict};
pub use node::{CLUSTER_SECRET, Cluster, Server, free_port, peer_list};
pub use program::{build_program, program};
pub use proxies::{Proxies, Rule};

/// How long anything may take on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// The time between checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Polls `ask` until it returns `Some`.
///
/// # Panics
/// With the message `what`, on timeout.
pub fn until<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(Instant::now() < deadline, "not in time: {what}");
        std::thread::sleep(POLL_INTERVAL);
    }
}
