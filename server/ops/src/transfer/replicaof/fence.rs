//! A *fence* makes a server of the source refuse writes for good, and leaves its data alone. Every call blocks.

use anyhow::Context;

use super::NO_PORT;
use super::source::{OR_BY_HAND, OR_STOP_WRITERS, PrimaryConnection, field};

const MIN_REPLICAS: &str = "min-replicas-to-write";

/// [`TooFewReplicas`] adds this to [`MIN_REPLICAS`]. So any node can lift the fence without knowing the previous value.
const MORE_REPLICAS: u64 = 1_000_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FenceState {
    Open,
    Closed,
    /// The server still accepts writes. Holds the reason and the advice.
    Leaks(&'static str),
}

/// One way to stop a server's writes.
pub(super) trait Fence {
    fn close(&self, server: &mut PrimaryConnection<'_>) -> anyhow::Result<()>;
    fn open(&self, server: &mut PrimaryConnection<'_>) -> anyhow::Result<()>;
    fn state(&self, server: &mut PrimaryConnection<'_>) -> anyhow::Result<FenceState>;
}

/// Makes a standalone server a replica of an unused port.
pub(super) struct ReplicaOfNobody;

impl Fence for ReplicaOfNobody {
    fn close(&self, server: &mut PrimaryConnection<'_>) -> anyhow::Result<()> {
        server.order(&["REPLICAOF", "127.0.0.1", &NO_PORT.to_string()])
    }

    fn open(&self, server: &mut PrimaryConnection<'_>) -> anyhow::Result<()> {
        server.order(&["REPLICAOF", "NO", "ONE"])
    }

    fn state(&self, server: &mut PrimaryConnection<'_>) -> anyhow::Result<FenceState> {
        let info = server.ask(&["INFO", "replication"], OR_BY_HAND)?;
        Ok(match field(&info, "slave_read_only") {
            _ if field(&info, "master_port") != Some(&NO_PORT.to_string()) => FenceState::Open,
            Some("1") => FenceState::Closed,
            _ => FenceState::Leaks("as a replica. Set replica-read-only yes there"),
        })
    }
}

/// Fences a node of a Redis Cluster, which refuses REPLICAOF, by requiring more replicas than it can have.
pub(super) struct TooFewReplicas;

impl Fence for TooFewReplicas {
    fn close(&self, server: &mut PrimaryConnection<'_>) -> anyhow::Result<()> {
        add_to_min_replicas(server, MORE_REPLICAS)
    }

    fn open(&self, server: &mut PrimaryConnection<'_>) -> anyhow::Result<()> {
        add_to_min_replicas(server, 0)
    }

    fn state(&self, server: &mut PrimaryConnection<'_>) -> anyhow::Result<FenceState> {
        Ok(if setting(server, MIN_REPLICAS)? < MORE_REPLICAS {
            FenceState::Open
        } else if setting(server, "min-replicas-max-lag")? == 0 {
            FenceState::Leaks("without replicas. Set min-replicas-max-lag above 0 there")
        } else if !server.is_redis_7()? {
            FenceState::Leaks(
                "from scripts, because it is older than Redis 7. Stop all writers yourself, and send RAFT.SWITCH WRITERS-STOPPED",
            )
        } else {
            FenceState::Closed
        })
    }
}

/// Sets [`MIN_REPLICAS`] to the operator's own value, plus `more`.
fn add_to_min_replicas(server: &mut PrimaryConnection<'_>, more: u64) -> anyhow::Result<()> {
    let value = setting(server, MIN_REPLICAS)? % MORE_REPLICAS + more;
    server.order(&["CONFIG", "SET", MIN_REPLICAS, &value.to_string()])
}

fn setting(server: &mut PrimaryConnection<'_>, name: &str) -> anyhow::Result<u64> {
    let reply = server.ask(&["CONFIG", "GET", name], OR_STOP_WRITERS)?;
    let value = reply
        .as_slice()
        .and_then(|pair| pair.get(1)?.as_str()?.parse().ok());
    value.with_context(|| format!("{} does not report its {name}", server.name))
}
