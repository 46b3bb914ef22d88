//! A deterministic simulation, the *world*: several nodes with their network, clocks and disks, in one thread and from one seed.
//!
//! It runs the server's own `EventLoop`, with its `Peer`, `PeerStorage`, `Machine` and `Dataset`. Time is only a number. Messages are
//! delayed, lost, repeated and reordered. Writes and reads of the log end late, or hang.
//! A crash can come at any point, and drops unsynced writes. Logs are synced with each entry or once a second.
//! A pause stops a node while its clock keeps running.
//! The same seed gives the same run on every machine.
//!
//! Directed tests (`tests/sim/scenarios.rs`) script a scenario with the methods of [`World`]. The [`swarm`] mixes faults and load at
//! random, and then runs checkers that know nothing about the load:
//!
//! - every index of the log holds one entry, on every node (`World::assert_one_history`, checked on every apply);
//! - replicas at the same applied index have the same digest;
//! - the history of every register is linearizable ([`linearizable`]);
//! - money that moves between accounts is neither created nor lost, and moves only once;
//! - after healing, a write succeeds, every member votes, and every replica catches up.
//!
//! To replay a failing seed with every event printed, run `swarm --trace SEED` ([`trace`]).
//!
//! [`Sabotage`] breaks one rule on purpose: tests prove that some seed then fails. [`sharded`] is a world of several Regions.

pub mod linearizable;
mod members;

mod accidents;
mod accounts;
mod apply_worker;
mod checks;
mod client;
mod clocks;
mod faults;
mod follower_reads;
mod forward;
mod memory_only;
mod network;
mod node;
mod power;
mod process;
mod replica;
mod route;
mod sabotage;
pub mod sharded;
mod snapshots;
mod store_thread;
pub mod swarm;
pub mod trace;
mod watching;
mod world;

pub use accidents::DiskImage;
pub use client::{Client, Outcome};
pub use network::Traffic;
pub use sabotage::Sabotage;
pub use watching::WatchReply;
pub use world::{Options, World};
