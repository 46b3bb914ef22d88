//! Clients' connections.
//!
//! A few I/O threads (`io-threads`) each run their own single-threaded runtime. A connection stays on its first I/O thread. So its state
//! never crosses threads, and there is no work stealing.
//!
//! The life of a round ([`connection`]): everything that has arrived is parsed in place; leading reads run at once under the
//! leader's lease; from the first write on, consecutive data commands travel as one segment; then one write sends all
//! replies. While that write waits, the connection goes on reading (`read_ahead`).

mod blocking;
pub mod connection;
mod hang_up;
mod http;
pub mod listener;
mod monitored;
mod paused;
mod permissions;
mod pipeline;
mod publish;
mod read_ahead;
mod registered;
mod replica;
mod replies;
mod round;
mod sentinel;
mod tally;
mod transaction;

pub use listener::{IoThreads, Listeners};
