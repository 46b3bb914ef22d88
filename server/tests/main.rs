//! All tests of this package's public side in one program: it is compiled and linked once. `cargo test -p tinykv-server session::`
//! runs a part.

mod commands;
mod common;
mod process;
mod redis_server;
mod session;
mod transport;
