//! What follows when a Region of a `memory-only` cluster has lost its keys.
//!
//! Its replicas tell the Root, so that every node learns of it. Each node then closes the connections that have used scripts, because the
//! Region's scripts are lost too. Redis loses them only together with its connections. So some libraries send a script once for each
//! connection, and would get NOSCRIPT for as long as that stays open.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use storage::ids::FIRST_REGION;
use storage::proto::shard::Resets;
use storage::proto::shard::shard_command::Action;

use super::Shared;
use crate::region::Region;

/// The time between two reports of the same Reset, while this node's Root does not show it.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Runs as long as the node.
pub async fn follow(shared: Arc<Shared>) -> ! {
    tokio::select! {
        never = close_script_clients(&shared) => never,
        never = shared.regions.for_each_region(|region| report(&shared, region)) => never,
    }
}

/// Tells the Root of each Reset that a replica executes, or learns of from a snapshot.
async fn report(shared: &Shared, region: Arc<Region>) {
    let mut changes = region.machine().memory_only().subscribe_resets();
    while region.id() != FIRST_REGION {
        let status = region.memory_only();
        if status.resets > shared.regions.root().shard().map().resets_of(region.id()) {
            let resets = Action::NoteResets(Resets {
                region: region.id().get(),
                count: status.resets,
                at_ms: status.reset_ms,
            });
            // The next check shows whether it has arrived.
            let _ = shared
                .regions
                .propose_shard_command(FIRST_REGION, resets)
                .await;
            tokio::time::sleep(RETRY_INTERVAL).await;
        } else if changes.changed().await.is_err() {
            return;
        }
    }
}

async fn close_script_clients(shared: &Shared) -> ! {
    let root = shared.regions.root();
    let (mut own, mut others) = (
        root.machine().memory_only().subscribe_resets(),
        root.subscribe_shard(),
    );
    let count = || root.memory_only().resets + root.shard().map().all_resets;
    let mut known = count();
    loop {
        // The senders live as long as the Root.
        let _ = tokio::select! {
            changed = own.changed() => changed,
            changed = others.changed() => changed,
        };
        if std::mem::replace(&mut known, count()) == known {
            continue;
        }
        let mut clients = shared.clients.all();
        clients.retain(|client| {
            client.uses_scripts.load(Ordering::Relaxed) && shared.clients.kill(client)
        });
        if !clients.is_empty() {
            tracing::warn!(
                "closed {} client connections that had used scripts, so that their applications load the scripts again",
                clients.len()
            );
        }
    }
}
