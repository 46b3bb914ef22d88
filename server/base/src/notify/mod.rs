//! This node's clients that get messages without a request: subscribers, tracking clients and monitors.

pub mod monitor;
pub mod pubsub;
pub mod tracking;
