//! Findings about this node's disk and clients.

use std::sync::atomic::Ordering;

use base::process::folders;
use storage::proto::stats::Finding;

use super::{finding, is_nearly};
use crate::services::Shared;

pub(super) fn of_disk(shared: &Shared) -> Vec<Finding> {
    let mut found = Vec::new();
    if shared.store.reserve.headroom_bytes() == 0 {
        let advice = "Free space on it, or delete keys. Writes are refused while the leader or a majority has no room.";
        found.push(finding("The disk is nearly full.", advice));
    }
    if shared.store.has_damaged_data.load(Ordering::Relaxed) {
        let aside = shared.store.config.load().dir.join(folders::DAMAGED);
        found.push(finding(
            format!("This node has repaired itself, and keeps its damaged data in {}.", aside.display()),
            "Check the disk, then delete that directory. Until then, the node does not repair itself again.",
        ));
    }
    found
}

pub(super) fn of_clients(shared: &Shared) -> Vec<Finding> {
    let mut found = Vec::new();
    let (clients, most) = (
        shared.clients.len() as u64,
        shared.store.config.load().maxclients,
    );
    if is_nearly(clients, most) {
        found.push(finding(
            format!("{clients} of at most {most} clients are connected."),
            "Raise maxclients, or find out who opened the connections with CLIENT LIST.",
        ));
    }
    if shared.store.pause.mode().is_some() {
        found.push(finding(
            "Clients are paused.",
            "CLIENT UNPAUSE ends the pause.",
        ));
    }
    found
}
