//! The TinyKV server: starts a node from its parts, and serves its sockets.
//!
//! ARCHITECTURE.md shows the crates that it is made of.

pub mod net;
pub mod server;

use modules as _;

/// The commit that the program was built from, in redis-server's format: `3f418a7f:0`, with 1 instead of 0 if the sources had changes.
/// Zeros if it is unknown. It is defined in this crate, so that a new commit recompiles no other crate.
pub const COMMIT: &str = env!("TINYKV_COMMIT");
