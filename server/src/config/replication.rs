//! The directives of REPLICAOF, and of replicas of Redis.

use super::directives::Directive;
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
        Kind::Text { get: |s| s.replication.user.clone(), set: |s, value| { s.replication.user = value.to_owned(); Ok(()) } },
        "The user with which REPLICAOF logs in at a Redis server. Empty: default.",
    )
    .aliases(&["primaryuser"])
    .run_time(),
    Directive::new(
        "masterauth",
        "\"\"",
        Kind::Text { get: |s| s.replication.password.expose().to_owned(), set: |s, value| { s.replication.password = Secret::new(value); Ok(()) } },
        "Its password. Set both on every node: the leader connects.",
    )
    .aliases(&["primaryauth"])
    .run_time(),
    Directive::new(
        "repl-timeout",
        "60",
        Kind::Int { min: 1, max: i32::MAX as u64, get: |s| s.replication.timeout_seconds, set: |s, value| s.replication.timeout_seconds = value },
        "Seconds of silence after which the link to a primary or a replica of Redis counts as broken.",
    )
    .run_time(),
    Directive::new(
        "repl-ping-replica-period",
        "10",
        Kind::Int { min: 1, max: i32::MAX as u64, get: |s| s.replication.ping_period_seconds, set: |s, value| s.replication.ping_period_seconds = value },
        "Seconds between two PINGs to replicas of Redis.",
    )
    .aliases(&["repl-ping-slave-period"])
    .run_time(),
    Directive::new(
        "repl-backlog-size",
        "1mb",
        Kind::Memory { min: 0, max: i64::MAX as u64, get: |s| s.replication.backlog_bytes, set: |s, value| s.replication.backlog_bytes = value },
        "The newest writes that are kept for a replica of Redis whose link breaks. One that has missed more gets a new copy.",
    )
    .run_time(),
    Directive::new(
        "repl-backlog-ttl",
        "3600",
        Kind::Int { min: 0, max: i64::MAX as u64, get: |s| s.replication.backlog_ttl_seconds, set: |s, value| s.replication.backlog_ttl_seconds = value },
        "Seconds for which they are kept after the last replica has gone; 0: for ever.",
    )
    .run_time(),
];
