//! Closes the connections that have used scripts, when a `memory-only` cluster has lost its keys.
//!
//! The scripts are lost too. Redis loses them only together with its connections, so some libraries send a script once for each connection,
//! and would get NOSCRIPT for as long as that stays open.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Shared;

/// Waits for each Reset that this node executes, or learns of from a snapshot.
pub async fn close_script_clients(shared: Arc<Shared>) {
    let mut resets = shared
        .regions
        .root()
        .machine()
        .memory_only()
        .subscribe_resets();
    while resets.changed().await.is_ok() {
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
