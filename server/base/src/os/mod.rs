//! The process's use of the operating system: memory, files, wake-ups, signals, the log, systemd and TLS.

pub mod allocator;
pub mod beat;
pub mod bootstrap;
pub mod cpu;
pub mod folders;
pub mod logging;
pub mod mailbox;
pub mod notifier;
pub mod open_files;
pub mod outbound;
pub mod privacy;
pub mod supervisor;
pub mod system;
pub mod tls;
pub mod version;
