//! Keeps execution within a node's memory: the bounds of an entry, the pressure on a cache, eviction, and reads of keys that are only on disk.

pub(crate) mod bounds;
pub mod clearing;
pub(crate) mod early_reads;
pub(crate) mod evictor;
pub(crate) mod loading;
pub(crate) mod pressure;
pub(crate) mod read_ahead;
