//! The server's interface to the operating system.
//!
//! This crate knows nothing about commands, data or directives, and depends on no other TinyKV crate except `resp`. All crates from `base`
//! and `transport` upwards use it.
//!
//! | Module | Contents |
//! |---|---|
//! | [`allocator`] | The memory allocator, and returning free memory to the operating system |
//! | [`beat`] | Periodic timers that wake up together |
//! | [`cgroup`] | The memory limit of the machine or container, and what counts towards it |
//! | [`cpu`] | The CPU time of threads and of the process |
//! | [`link_health`] | The state of the network between two nodes |
//! | [`logging`] | The log, and rate limits for recurring warnings |
//! | [`mailbox`], [`notifier`] | Delivering results to another thread, and waking it up |
//! | [`outbound`] | A client for other Redis servers |
//! | [`poller`] | Lets a thread without a runtime read sockets while it waits for other work |
//! | [`system`] | All code that differs between Linux and macOS |
//! | [`tls`] | TLS for clients and for connections between nodes |

pub mod allocator;
pub mod beat;
pub mod cgroup;
pub mod cpu;
pub mod link_health;
pub mod logging;
pub mod mailbox;
pub mod notifier;
pub mod outbound;
pub mod poller;
pub mod system;
pub mod tls;
