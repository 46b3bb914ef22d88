//! Sockets: where the requests of clients and of other nodes arrive. [`node::client`] serves each connection.
//!
//! A few I/O threads (`io-threads`) each run their own single-threaded runtime. A connection stays on its first I/O thread. So its state
//! never crosses threads, and there is no work stealing.

pub mod forwarded;
mod hang_guard;
mod http;
pub mod listener;
mod replica;
mod sentinel;
pub mod unix_socket;

pub use listener::{IoThreads, Listeners};
