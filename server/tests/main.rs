//! The tests of commands, sessions, links and the command line in one program, so it is compiled and linked once.
//! `cargo test -p tinykv-server --test all session::` runs a part.

#[path = "../search/tests/allocator.rs"]
#[allow(dead_code, reason = "the tests of search use the rest")]
mod allocator;
mod commands;
mod common;
mod process;
mod redis_server;
mod session;
mod transport;

use modules as _;
