//! The storage layer: the storage engines, the Raft log, snapshots, and the messages that nodes store and exchange.
//!
//! This crate is at the bottom of the workspace and depends on no other TinyKV crate. `raftstore` persists the Raft log through
//! [`peer_storage`], and `keyspace` stores keys and values in an [`engine`]. A *Region* is a shard with its own Raft group, and a *Peer*
//! is the replica of a Region on one node. A node has two kinds of storage engine: the *raft engine* stores the Raft logs, and a
//! *kv engine* stores the data of one Region.
//!
//! The crate is deterministic and synchronous. Outside the LSM engine, no code reads a clock, uses unseeded randomness, spawns a thread or
//! depends on the iteration order of a randomly seeded table. Applying the same log twice therefore produces the same bytes.
//!
//! | Module | Contents |
//! |---|---|
//! | [`ids`] | Newtypes for every ID and index |
//! | [`proto`] | TinyKV's own messages (prost) for the network and the disk, and their conversion to the types of the `raft` crate |
//! | [`engine`] | The [`engine::Engine`] trait, its LSM implementation, and an in-memory implementation that can lose unsynced writes |
//! | [`keys`] | The layout of every key in the raft engine and the kv engine |
//! | [`level`] | Feature levels, which define what the members of a cluster can execute during a rolling upgrade |
//! | [`overrides`] | Looks up a setting of the cluster |
//! | [`peer_storage`] | The Raft log and state of one Peer: `append`, `save_ready_state`, log compaction and invariants |
//! | [`shard`] | The assignment of slots to Regions, and the shard commands that change it |
//! | [`dirs`], [`paced`] | Directories that survive a power failure; large files that are flushed to disk while they are written |
//! | [`snapshot`] | Raft snapshots: a checkpoint of a Region as a stream of checksummed chunks, and its installation |
//! | [`random`] | Deterministic pseudo-random numbers from a seed |
//! | [`sum`] | Byte counts that are summed over the Regions of a node |
#![deny(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]
#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)
)]

pub mod dirs;
pub mod engine;
pub mod error;
pub mod ids;
pub mod keys;
pub mod level;
pub mod overrides;
pub mod paced;
pub mod peer_storage;
pub mod proto;
pub mod random;
pub mod shard;
pub mod snapshot;
pub mod sum;

pub use error::{Error, Result};
