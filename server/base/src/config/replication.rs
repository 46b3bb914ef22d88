//! The directives of REPLICAOF, of Redis replicas, and of Redis's safeguards for replication.

use super::directives::Directive;
use super::fields::{INT_MAX, LONG_MAX, bool_of, int_of, memory_of, secret_of, text_of};
use super::settings::{Secret, Settings};

/// The priority of a node with `replica-priority 0`. Every other one is higher.
pub const LAST_RESORT: i64 = i64::MIN;

/// The default of `replica-priority`.
const USUAL_PRIORITY: i64 = 100;

/// The values of the replication directives.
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
    pub min_replicas: u64,
    pub max_lag_seconds: u64,
    pub priority: u32,
    pub serves_stale_data: bool,
}

impl ReplicationSettings {
    /// The replicas that a write needs. 0: any number will do.
    pub fn wanted_replicas(&self) -> u64 {
        match self.max_lag_seconds {
            0 => 0,
            _ => self.min_replicas,
        }
    }
}

impl Settings {
    /// `leader-priority` and `replica-priority` as the one number that nodes compare. The highest leads.
    pub fn priority(&self) -> i64 {
        match self.replication.priority {
            0 => LAST_RESORT,
            rank => i64::from(self.leader_priority) + USUAL_PRIORITY - i64::from(rank),
        }
    }
}

/// The rows.
pub const ROWS: &[Directive] = &[
    Directive::new(
        "masteruser",
        "\"\"",
        text_of!(replication.user, "a user name"),
        "The user as which `REPLICAOF` authenticates to a Redis primary. An empty value means the user `default`. In a cluster, \
         the leader opens the connection.",
    ).secret()
    .aliases(&["primaryuser"])
    .run_time(),
    Directive::new(
        "masterauth",
        "\"\"",
        secret_of!(replication.password, "a password"),
        "The password of `masteruser`. In a cluster, `CONFIG SET` stores it in the Raft log, and therefore in backups.",
    ).secret()
    .aliases(&["primaryauth"])
    .run_time(),
    Directive::new(
        "repl-timeout",
        "60",
        int_of!(replication.timeout_seconds, 1, INT_MAX),
        "The time, in seconds, after which a connection to a Redis primary or Redis replica is closed if nothing is received on it.",
    )
    .run_time(),
    Directive::new(
        "repl-ping-replica-period",
        "10",
        int_of!(replication.ping_period_seconds, 1, INT_MAX),
        "The interval, in seconds, at which the server pings its Redis replicas.",
    )
    .aliases(&["repl-ping-slave-period"])
    .run_time(),
    Directive::new(
        "repl-backlog-size",
        "1mb",
        memory_of!(replication.backlog_bytes, 0, LONG_MAX),
        "The size of the replication backlog, which keeps recent writes for Redis replicas that reconnect. A replica that has missed more \
         writes than the backlog contains needs a full resynchronisation.",
    )
    .run_time(),
    Directive::new(
        "repl-backlog-ttl",
        "3600",
        int_of!(replication.backlog_ttl_seconds, 0, LONG_MAX),
        "The time, in seconds, for which the replication backlog is kept after the last Redis replica has disconnected. `0` keeps the \
         backlog indefinitely.",
    )
    .run_time(),
    Directive::new(
        "min-replicas-to-write",
        "0",
        int_of!(replication.min_replicas, 0, INT_MAX),
        "Rejects writes from this node's clients with a `NOREPLICAS` error while fewer than this number of replicas are available. `0` \
         disables the check. See docs/compatibility.md#safeguards-of-replication.",
    )
    .aliases(&["min-slaves-to-write"])
    .run_time(),
    Directive::new(
        "min-replicas-max-lag",
        "10",
        int_of!(replication.max_lag_seconds, 0, INT_MAX),
        "The time, in seconds, for which an unresponsive replica still counts towards `min-replicas-to-write`. `0` disables the check of \
         `min-replicas-to-write`.",
    )
    .aliases(&["min-slaves-max-lag"])
    .run_time(),
    Directive::new(
        "replica-priority",
        "100",
        int_of!(replication.priority, 0, INT_MAX),
        "The priority of this node for becoming the leader, on the Redis scale, where a lower number is preferred. Each step below `100` \
         adds 1 to `leader-priority`, and each step above `100` subtracts 1. With `0`, the node is the leader only until another node can \
         take over.",
    )
    .aliases(&["slave-priority"])
    .per_node(),
    Directive::new(
        "replica-serve-stale-data",
        "yes",
        bool_of!(replication.serves_stale_data),
        "Controls whether this node serves possibly stale data during replication from Redis. With `no`, the node's clients receive a \
         `MASTERDOWN` error while the `REPLICAOF` connection is down or a full synchronisation is in progress.",
    )
    .aliases(&["slave-serve-stale-data"])
    .run_time(),
];
