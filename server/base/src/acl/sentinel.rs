//! The command SENTINEL, which exists only at the Sentinel port, and so has no profile.

/// The subcommands of Redis Sentinel. Rules may name them all, whether they exist here or not.
const SUBCOMMANDS: [&str; 21] = [
    "ckquorum",
    "config",
    "debug",
    "failover",
    "flushconfig",
    "get-master-addr-by-name",
    "help",
    "info-cache",
    "is-master-down-by-addr",
    "master",
    "masters",
    "monitor",
    "myid",
    "pending-scripts",
    "remove",
    "replicas",
    "reset",
    "sentinels",
    "set",
    "simulate-failure",
    "slaves",
];

pub(super) const NAME: &str = "sentinel";

/// Whether this is `sentinel`, or `sentinel|subcommand`.
pub(super) fn is_command(name: &str) -> bool {
    match name.split_once('|') {
        None => name == NAME,
        Some((container, subcommand)) => container == NAME && SUBCOMMANDS.contains(&subcommand),
    }
}
