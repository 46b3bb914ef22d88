//! Findings about safeguards that refuse clients, or that are not in effect.

use std::collections::BTreeSet;
use std::time::Duration;

use os::logging::list;
use storage::ids::{DB_COUNT, DbIndex};
use storage::proto::stats::Finding;

use super::finding;
use crate::services::{Shared, good_replicas, users};

/// How long a check waits for the Region's lock. After that it reports nothing.
const LOCK_TIMEOUT: Duration = Duration::from_millis(20);

pub(super) fn of_safeguards(shared: &Shared) -> Vec<Finding> {
    let checks = [
        of_replicas,
        of_orders,
        of_user_files,
        of_sentinels,
        of_priority,
        of_databases,
    ];
    checks.iter().filter_map(|check| check(shared)).collect()
}

fn of_replicas(shared: &Shared) -> Option<Finding> {
    let good = good_replicas::count(shared).filter(|_| good_replicas::are_too_few(shared))?;
    let wanted = shared.store.config.load().replication.min_replicas;
    Some(finding(
        format!(
            "Writes are refused: min-replicas-to-write is {wanted}, and the number of good replicas is {good}."
        ),
        "Start the missing nodes, or lower min-replicas-to-write. Every write is on a majority of the nodes without it.",
    ))
}

fn of_orders(shared: &Shared) -> Option<Finding> {
    let reason = shared.store.users.refused_order.get()?;
    Some(finding(
        format!("The users were not changed: {reason}."),
        "Correct the option or remove it, and restart this node.",
    ))
}

fn of_user_files(shared: &Shared) -> Option<Finding> {
    users::files::not_in_force(shared).map(|(problem, advice)| finding(problem, advice))
}

fn of_sentinels(shared: &Shared) -> Option<Finding> {
    if shared.regions.root().has_primary() {
        return None;
    }
    let clients = shared.clients.all();
    let sentinel = clients.iter().find(|client| client.is_redis_sentinel())?;
    Some(finding(
        format!(
            "A Redis Sentinel at {} watches this node, and may send its clients here.",
            sentinel.address.remote
        ),
        "Stop the Sentinels of the former server, or send each of them SENTINEL RESET with the name of its master.",
    ))
}

fn of_databases(shared: &Shared) -> Option<Finding> {
    if shared.store.databases.is_all() {
        return None;
    }
    let mut used = BTreeSet::new();
    for region in shared.regions.each() {
        let dataset = region.try_memory(LOCK_TIMEOUT)?;
        used.extend(
            (shared.store.databases.get()..DB_COUNT)
                .filter(|db| !dataset.view(DbIndex(*db), 0).is_empty()),
        );
    }
    (!used.is_empty()).then(|| {
        finding(
            format!("There are keys in databases that this node's clients cannot select: {}.", list(&used)),
            "Restart the node with a higher value of databases. Then use the keys, or delete them with FLUSHDB.",
        )
    })
}

fn of_priority(shared: &Shared) -> Option<Finding> {
    let leads_as_last_resort = shared.store.config.load().replication.priority == 0
        && shared.regions.any(|region| region.leads())
        && shared.regions.root().status().voters > 1;
    leads_as_last_resort.then(|| {
        finding(
            "This node leads, although its replica-priority is 0.",
            "Start a node with another replica-priority. It takes over when it has caught up.",
        )
    })
}
