//! The way of a request: a connection's pipeline, routing, Regions, and what the connections of a node share.

pub mod client;
pub mod health;
pub mod region;
pub mod route;
pub mod rpc;
pub mod services;
pub mod store;
