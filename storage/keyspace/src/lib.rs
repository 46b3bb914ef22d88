//! The keyspace: the keys and values of a Region, in memory and as records on disk.
//!
//! A *Region* is a shard with its own Raft group. `commands` and `state_machine` read and change a Region's keys through [`dataset`], which
//! writes the changes to one of the `storage` crate's engines at each checkpoint. This crate knows nothing about RESP or about replication.
//!
//! The crate is deterministic and synchronous. No code reads a clock, uses unseeded randomness, spawns a thread or depends on the iteration
//! order of a randomly seeded table. Applying the same log twice therefore produces the same bytes.
//!
//! | Module | Contents |
//! |---|---|
//! | [`dataset`] | The in-memory data of a Region: databases, objects, expiry, and the changed records that a checkpoint writes to disk |
//! | [`types`] | The in-memory data types, with a flat encoding for small values and dedicated structures for large values |
//! | [`rdb`] | DUMP payloads and RDB files |
//! | [`skew`] | Conversion between Unix time and the Region's logical time, by which keys expire |
//! | [`shared_map`] | An ordered map whose clones share memory |
//! | `cpu_cache` | CPU prefetching of memory that will be read soon |
#![deny(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]
#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)
)]

mod cpu_cache;
pub mod dataset;
pub mod rdb;
pub mod shared_map;
pub mod skew;
pub mod types;
