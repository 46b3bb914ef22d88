//! Data on its way into or out of the cluster: files, a Redis primary, backups, and what is left of a lost Region.

pub mod backup;
pub(crate) mod cutting;
pub mod dump_file;
pub mod import;
mod offline;
mod propagated;
pub mod recovered_region;
pub mod replicaof;
