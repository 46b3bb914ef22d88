//! Our own messages: what peers send each other and what is persisted. All but `convert` is generated from `storage/proto`.

// Generated code is neither formatted nor documented here: the .proto files say what everything means.

/// What describes backups.
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod backup;
/// What is proposed and answered.
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod command;
pub mod convert;
/// Load and health of a Store.
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod insight;
/// Mirror of the `raft` crate's messages.
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod raft;
/// Questions about a Region that has seats.
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod remote;
/// Which Region serves which slots.
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod shard;
/// What a Store keeps besides records.
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod store;
