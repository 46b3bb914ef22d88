//! Foundations that the upper crates of the server share: configuration, access control, statistics, sessions, notifications and
//! the setup of the process.
//!
//! This crate builds on `commands`, `search`, `os` and the crates below them. It is used by `state_machine` and `raftstore`, and by all
//! crates above them.
//!
//! | Module | Contents |
//! |---|---|
//! | [`config`] | The table of directives, the parser for configuration files, and the current values ([`config::Config`]) |
//! | [`acl`] | Users and their permissions |
//! | [`session`] | The state of one client connection ([`session::Session`]) |
//! | [`notify`] | Clients that receive messages without a request: Pub/Sub subscribers, tracking clients and monitors |
//! | [`stats`] | The statistics of this node: latencies, the slow log and hot keys |
//! | [`process`] | The server process: signals, the pid file, directories, the limit on open files, systemd and version numbers |
//! | `spelling` | Suggestions for mistyped names ("did you mean") |

pub mod acl;
pub mod config;
pub mod notify;
pub mod process;
pub mod session;
mod spelling;
pub mod stats;
