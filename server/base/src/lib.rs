//! The base for all parts of the server: configuration, users, statistics, sessions, notifications and the operating system.

pub mod acl;
pub mod config;
pub mod insight;
pub mod notify;
pub mod os;
pub mod session;
mod spelling;
