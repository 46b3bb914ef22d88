//! Our own messages: what peers send each other and what is persisted. The message types are generated from `storage/proto`.

// Generated code is neither formatted nor documented here: the .proto files say what everything means.

/// Messages that describe backups.
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod backup;
/// Change streams.
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod changes;
/// Raft proposals, their responses, and the messages between nodes.
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod command;
pub mod convert;
/// Load and health of a node.
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod stats;
mod json_module;
mod methods;
/// Mirror of the `raft` crate's messages.
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod raft;
/// Queries about a placed Region.
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod remote;
/// Which Region serves which slots.
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod shard;
/// A standby site.
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod standby;
/// The state that a node keeps besides records.
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod store;
