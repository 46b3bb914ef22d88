//! `sharding yes`: each initial member of a new cluster sends RAFT.SHARD ON, unless sharding was already turned on or off.
//!
//! The intent is only in their memory. If all of them restart before it is in the log, they log a warning, and RAFT.SHARD ON is needed.

use std::sync::Arc;
use std::time::Duration;

use node::services::Shared;
use storage::level::PREVIOUS;
use tokio::time::{Instant, sleep};

use super::{catch_up, turn_on};

/// Time between two checks of the level. Clients should hardly see the new cluster unsharded.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Between two tries.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// After this time, the node logs once what sharding waits for.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Follows the directive. `is_initial_member` says that this node has never taken part in a cluster, and does not join one.
pub async fn at_bootstrap(shared: Arc<Shared>, is_initial_member: bool) {
    if !shared.store.config.load().sharding {
        return;
    }
    if is_initial_member {
        return shard_new_cluster(&shared).await;
    }
    while catch_up(&shared).await.is_err() {
        sleep(RETRY_INTERVAL).await;
    }
    if !shared.regions.root().shard().map().is_wanted {
        tracing::warn!(
            "sharding yes has no effect, because the cluster exists already: RAFT.SHARD ON shards it"
        );
    }
}

async fn shard_new_cluster(shared: &Shared) {
    let root = shared.regions.root();
    let mut log_at = Some(Instant::now() + TIMEOUT);
    while root.shard().map().revision == 0 {
        // The level comes with the log. So a node that has lost its disk, and mistakes itself for an initial member, orders nothing.
        let (why, interval) = if root.level() < PREVIOUS {
            ("the cluster has not started".to_owned(), POLL_INTERVAL)
        } else if catch_up(shared).await.is_err() {
            ("there is no leader".to_owned(), RETRY_INTERVAL)
        } else if root.shard().map().revision > 0 {
            return;
        } else {
            match turn_on(shared).await {
                Ok(()) => return tracing::info!("the new cluster is sharded"),
                Err(error) => (error.to_string(), RETRY_INTERVAL),
            }
        };
        if log_at.take_if(|at| *at <= Instant::now()).is_some() {
            tracing::warn!("sharding has not started yet: {why}");
        }
        sleep(interval).await;
    }
}
