//! Commands of operators: configuration, state, documentation, stopping. They see everything that is shared, may wait, and
//! never travel in a log entry.
//!
//! | module | what it holds |
//! |---|---|
//! | [`answer`] | encodes replies |
//! | [`acl`] | ACL |
//! | [`config`], `search_config` | CONFIG, FT.CONFIG |
//! | [`introspect`] | COMMAND |
//! | [`info`] | INFO |
//! | [`raft`] | RAFT.CLUSTER, RAFT.NODE, RAFT.SHARD and the other RAFT.* commands |
//! | [`replicas`] | the other voters, as INFO, ROLE and WAIT report them |
//! | [`replication`], `copies` | ROLE, WAIT; how many voters have the writes |
//! | [`replicaof`], [`sync`], [`migrate`] | REPLICAOF; REPLCONF, SYNC, PSYNC; MIGRATE |
//! | [`cluster`] | CLUSTER |
//! | [`save`] | SAVE, BGSAVE, LASTSAVE, BGREWRITEAOF |
//! | [`server`] | TIME, SHUTDOWN, LOLWUT, MODULE, PFSELFTEST |
//! | [`debug`] | DEBUG |
//! | [`pubsub`] | PUBLISH, SPUBLISH, PUBSUB |
//! | [`clients`] | CLIENT LIST, KILL, UNBLOCK, PAUSE, UNPAUSE |
//! | [`scripts`] | SCRIPT KILL, FUNCTION KILL and STATS |
//! | `settle` | waiting for memory and disk |
//! | [`commandlog`], [`latency`], [`hotkeys`], [`memory`] | COMMANDLOG and SLOWLOG, LATENCY, HOTKEYS; MEMORY of the whole process |
//! | [`metrics`] | the text for Prometheus |
//! | [`watch`] | periodic measurements and cleanup |

pub mod acl;
pub mod answer;
pub mod clients;
pub mod cluster;
pub mod commandlog;
pub mod config;
mod copies;
pub mod debug;
pub mod hotkeys;
pub mod info;
pub mod introspect;
pub mod latency;
pub mod memory;
pub mod metrics;
pub mod migrate;
mod populate;
pub mod pubsub;
pub mod raft;
pub mod replicaof;
pub mod replicas;
pub mod replication;
pub mod save;
pub mod scripts;
mod search_config;
pub mod server;
mod settle;
pub mod sync;
pub mod watch;

use commands::error::CommandError;
use commands::spec::{Flags, Group};
use node::services::{AdminCommand, AdminHandler};

/// The flags of commands that are answered while data is loaded, and on a node that is behind.
const ANY_TIME: Flags = Flags::LOADING.with(Flags::STALE);

/// The reply if the thread or the task that does the work ends without a result.
const STOPPING: CommandError = CommandError::of_text("ERR the server is stopping");

/// The tables of admin commands.
pub static FAMILIES: [&[AdminCommand]; 21] = [
    acl::COMMANDS,
    config::COMMANDS,
    search_config::COMMANDS,
    introspect::COMMANDS,
    info::COMMANDS,
    replication::COMMANDS,
    cluster::COMMANDS,
    server::COMMANDS,
    save::COMMANDS,
    sync::COMMANDS,
    replicaof::COMMANDS,
    migrate::COMMANDS,
    debug::COMMANDS,
    raft::COMMANDS,
    scripts::SUBCOMMANDS,
    clients::SUBCOMMANDS,
    pubsub::COMMANDS,
    commandlog::COMMANDS,
    latency::COMMANDS,
    hotkeys::COMMANDS,
    memory::SUBCOMMANDS,
];

/// A row of the group `server`, which most admin commands are in.
const fn row(name: &'static str, arity: i32, handler: AdminHandler) -> AdminCommand {
    AdminCommand::new(name, arity, Group::Server, handler)
}
