//! Everything that a node keeps, in memory and on disk.
//!
//! Deterministic and synchronous: outside the LSM engine, nothing reads a clock, draws a random number, spawns a thread or depends on the
//! order of a randomly seeded table. The same log applied twice gives the same bytes.
//!
//! | module | what it holds |
//! |---|---|
//! | [`ids`] | newtypes for every id and index |
//! | [`proto`] | our own messages (prost), on the wire and on disk, and their conversion to the `raft` crate's |
//! | [`engine`] | the [`engine::Engine`] trait, the LSM behind it and an in-memory one that can lose unsynced writes |
//! | [`keys`] | the layout of every key in the two engines |
//! | [`level`] | what the members of a cluster can execute, while they are upgraded one by one |
//! | [`overrides`] | the values of CONFIG SET that all nodes follow |
//! | [`peer_storage`] | the Raft log and state of one Peer: `append`, `save_ready_state`, compaction, invariants |
//! | [`shard`] | which Region serves which slots, and the shard commands that change it |
//! | [`skew`] | the Region's time and Unix time |
//! | [`dirs`], [`paced`] | directories whose names are durable, large files that reach the disk as they are written |
//! | [`snapshot`] | a checkpoint of a Region as a stream of checksummed chunks, and its installation |
//! | [`dataset`] | the Region's memory: databases, objects, expiry, the write set and its checkpoint |
//! | `cpu_cache` | memory that will be read soon |
//! | [`random`] | numbers that follow from a seed |
//! | [`shared_map`] | an ordered map whose clones share their memory |
//! | [`sum`] | byte counts that are summed over the Regions of a node |
//! | [`rdb`] | DUMP payloads and RDB files |
//! | [`types`] | the data types behind keys, in memory: flat when small, structures of their own when large |
#![deny(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]
#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)
)]

mod cpu_cache;
pub mod dataset;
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
pub mod rdb;
pub mod shard;
pub mod shared_map;
pub mod skew;
pub mod snapshot;
pub mod sum;
pub mod types;

pub use error::{Error, Result};
