//! The directives of REPLICAOF, and of replicas of Redis.

use super::directives::Directive;
use super::fields::{secret_of, text_of};
use super::kind::Kind;
use super::settings::Secret;

/// The values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(
    missing_docs,
    reason = "each field is documented by its row in this file"
)]
pub struct ReplicationSettings {
    pub user: String,
    pub password: Secret,
    pub timeout_seconds: u64,
    pub ping_period_seconds: u64,
    pub backlog_bytes: u64,
    pub backlog_ttl_seconds: u64,
}

/// The rows.
pub const ROWS: &[Directive] = &[
    Directive::new(
        "masteruser",
        "\"\"",
        text_of!(replication.user, "a user name"),
        "The user with which `REPLICAOF` logs in to a Redis server. Empty means the user `default`. Set it on every node, because the \
         current leader makes the connection.",
    )
    .aliases(&["primaryuser"])
    .run_time(),
    Directive::new(
        "masterauth",
        "\"\"",
        secret_of!(replication.password, "a password"),
        "The password of `masteruser`. Set it on every node.",
    )
    .aliases(&["primaryauth"])
    .run_time(),
    Directive::new(
        "repl-timeout",
        "60",
        Kind::Int { min: 1, max: i32::MAX as u64, get: |s| s.replication.timeout_seconds, set: |s, value| s.replication.timeout_seconds = value },
        "The seconds of silence after which a link to a Redis primary or replica is closed.",
    )
    .run_time(),
    Directive::new(
        "repl-ping-replica-period",
        "10",
        Kind::Int { min: 1, max: i32::MAX as u64, get: |s| s.replication.ping_period_seconds, set: |s, value| s.replication.ping_period_seconds = value },
        "The seconds between two pings to Redis replicas.",
    )
    .aliases(&["repl-ping-slave-period"])
    .run_time(),
    Directive::new(
        "repl-backlog-size",
        "1mb",
        Kind::Memory { min: 0, max: i64::MAX as u64, get: |s| s.replication.backlog_bytes, set: |s, value| s.replication.backlog_bytes = value },
        "The amount of recent writes that is kept for a Redis replica that reconnects. A replica that has missed more gets a full copy.",
    )
    .run_time(),
    Directive::new(
        "repl-backlog-ttl",
        "3600",
        Kind::Int { min: 0, max: i64::MAX as u64, get: |s| s.replication.backlog_ttl_seconds, set: |s, value| s.replication.backlog_ttl_seconds = value },
        "The seconds for which the backlog is kept after the last Redis replica has disconnected. `0` means forever.",
    )
    .run_time(),
];
