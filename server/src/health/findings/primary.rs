//! Findings about the link of REPLICAOF. The leader reports them.

use storage::proto::insight::Finding;
use storage::proto::store::Primary;

use super::finding;
use crate::services::Shared;
use crate::services::link::{Seen, advice_on_stop, cause_of_stop};

pub(super) fn of_primary(shared: &Shared) -> Vec<Finding> {
    let leads = shared.regions.root().leads();
    let Some(seen) = shared.link.seen().filter(|_| leads) else {
        return Vec::new();
    };
    let found = [of_switch(&seen), of_link(&seen.primary)];
    found.into_iter().flatten().collect()
}

fn of_switch(seen: &Seen) -> Option<Finding> {
    let Primary { host, port, .. } = &seen.primary;
    seen.has_broken_switch().then(|| {
        finding(
            format!("RAFT.SWITCH has broken off, and may have left {host} {port} read-only."),
            "The leader makes that server writable as soon as it reaches it. To do so by hand, send REPLICAOF NO ONE to that server.",
        )
    })
}

fn of_link(primary: &Primary) -> Option<Finding> {
    if primary.is_stopped() {
        let cause = cause_of_stop(primary);
        return Some(finding(
            format!("The link of REPLICAOF is stopped: {cause}."),
            &format!("Do not switch over. {}.", advice_on_stop(primary)),
        ));
    }
    (!primary.error.is_empty()).then(|| {
        finding(
            format!("The link of REPLICAOF is down: {}.", primary.error),
            "It is tried again. REPLICAOF NO ONE ends that.",
        )
    })
}
