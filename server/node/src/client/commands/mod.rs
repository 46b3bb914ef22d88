//! Commands that touch the state of their connection and nothing else.
//!
//! | file | commands |
//! |---|---|
//! | [`basic`] | PING ECHO HELLO AUTH SELECT QUIT RESET |
//! | [`client`] | CLIENT |
//! | [`dialect`] | READONLY READWRITE ASKING |
//! | [`fieldsets`] | HIMPORT PREPARE, DISCARD and DISCARDALL |
//! | [`monitor`] | MONITOR |
//! | [`pubsub`] | SUBSCRIBE PSUBSCRIBE SSUBSCRIBE and their opposites |

pub mod basic;
pub mod client;
pub mod dialect;
pub mod fieldsets;
pub mod monitor;
pub mod pubsub;

use crate::services::SessionCommand;

/// The tables of session commands.
pub static FAMILIES: [&[SessionCommand]; 6] = [
    basic::COMMANDS,
    client::COMMANDS,
    dialect::COMMANDS,
    fieldsets::COMMANDS,
    monitor::COMMANDS,
    pubsub::COMMANDS,
];
