//! Values that the Peers share with other threads of the node. Each has its own synchronisation, and none knows a Peer.

pub(crate) mod checkpoint_hold;
pub(crate) mod directives;
pub(crate) mod gate;
pub(crate) mod identity;
pub(crate) mod lease;
pub(crate) mod log_pin;
