//! This node's place in its cluster: the identity of its data directory, joining, and its address.

pub mod announce;
pub mod follow_root;
pub mod identity;
pub(crate) mod join;
pub mod next_start;
pub mod rejoin;
