//! Entries that change how the Region works, instead of running a client's commands: pauses, settings, users, REPLICAOF and sharding.

pub(crate) mod pause;
pub(crate) mod primary;
pub(crate) mod settings;
pub(crate) mod shard;
mod users;
