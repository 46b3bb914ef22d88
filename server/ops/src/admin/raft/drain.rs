//! RAFT.NODE DRAIN: takes this node out of service before a restart.

use std::sync::atomic::Ordering;
use std::time::Duration;

use commands::error::{CommandError, CommandResult};
use node::services::Shared;
use raftstore::Role;
use tokio::time::{sleep, timeout};

/// How long the command waits for other leaders.
const LIMIT: Duration = Duration::from_secs(15);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns when the node leads nothing, and its readiness probe fails.
pub(super) async fn run(shared: &Shared) -> CommandResult {
    let own = shared.store.id;
    for region in shared.regions.each().iter() {
        let status = region.status();
        let voters = || status.members.list.iter().filter(|it| it.voter);
        let others = voters().filter(|it| it.store != own && shared.store.reaches(it.store));
        if voters().any(|it| it.store == own) && others.count() <= voters().count() / 2 {
            return Err(CommandError::reply(
                "ERR the other nodes have no majority without this one, so its restart stops the cluster. Nothing has changed: check \
                 RAFT.INFO TEXT",
            ));
        }
    }
    let set = shared.store.config.set(&[("replica-priority", "0")]);
    set.map_err(|error| CommandError::reply(format!("ERR {error}")))?;
    shared.store.is_drained.store(true, Ordering::Relaxed);
    tracing::warn!("RAFT.NODE DRAIN: this node is out of service until its restart");
    let handed_over = async {
        while shared.regions.any(|it| it.status().role == Role::Leader) {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(LIMIT, handed_over).await.map_err(|_| {
        CommandError::reply(
            "ERR this node still leads, because no other one is ready to take over: check RAFT.INFO TEXT, and send the command again",
        )
    })
}
