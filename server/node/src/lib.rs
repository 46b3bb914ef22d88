//! The path of a request: a connection's pipeline, routing, Regions, and the state that a node's connections share.

pub mod client;
pub mod health;
pub mod region;
pub mod route;
pub mod rpc;
pub mod services;
pub mod store;
