//! The state of the network between two nodes. The transport measures it, and the leadership policy acts on it.

/// The state of the link to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkHealth {
    /// The node answers.
    Up {
        /// The shortest of the recent round trips, which is that of the network without queues.
        round_trip_us: u64,
    },
    /// The node has stopped answering, although its process may be running.
    Silent,
    /// The node's process has ended, or has not been reached yet. That says nothing about the network.
    Down,
}
