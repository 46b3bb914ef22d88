//! This node's place in its cluster: the identity of its data directory, joining, and its address.

pub mod announce;
pub mod bootstrap_guard;
pub mod directory;
pub mod follow_root;
pub mod former_addresses;
pub mod identity;
pub(crate) mod join;
pub mod next_start;
mod promotion;
pub mod record;
pub mod rejoin;
pub mod repair;
pub mod rivals;
