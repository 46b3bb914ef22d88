//! Long commands, which run without the Region's lock on a private view of their keys.

pub(super) mod large_slots;
pub(super) mod read_snapshot;
pub(super) mod speculation;
pub(super) mod speculative_results;
