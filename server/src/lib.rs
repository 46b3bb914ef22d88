//! The TinyKV server: clients' connections, commands, the Raft loop, the links between Stores.
//!
//! ARCHITECTURE.md lists the modules, and which way their dependencies point.

pub mod acl;
pub mod admin;
pub mod allocator;
pub mod backup;
pub mod bootstrap;
pub mod config;
pub mod connection;
pub mod dispatch;
pub mod dump_file;
pub mod identity;
pub mod import;
pub mod insight;
mod join;
pub mod logging;
pub mod machine;
pub mod monitor;
pub mod net;
mod next_start;
mod offline;
pub mod open_files;
mod outbound;
pub mod privacy;
pub mod pubsub;
pub mod raftstore;
mod rejoin;
mod reload;
mod replicaof;
pub mod server;
pub mod session;
pub mod supervisor;
pub mod tls;
pub mod tracking;
pub mod transport;
pub mod version;
