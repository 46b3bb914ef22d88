//! What is wrong, and what to do about it: for the status page, LATENCY DOCTOR, MEMORY DOCTOR and alerts.
//!
//! Each of [`SUBJECTS`] has a module. `/metrics` counts the findings of each subject, so a new finding needs no alert rule of its own.

mod backups;
mod certificates;
pub mod encryption;
mod holds;
mod memory;
mod memory_only;
mod node;
mod primary;
mod replication;
mod safeguards;
mod settings;
mod sharding;
mod slow;
mod standby;
mod upgrade;

use os::logging::printable;
use storage::proto::stats::Finding;

pub use self::holds::reported_holds;
pub use self::memory::of_memory;
pub use self::sharding::{missing_copies, of_moves, of_placement, of_size};
pub use self::slow::{of_frequent_slow_commands, of_slowest_commands};
pub use self::upgrade::of_held_upgrade;
use super::report::Reports;
use crate::services::Shared;

/// Checks this node. It avoids the Region's lock, because findings are needed most when something hangs.
type HealthCheck = fn(&Shared) -> Vec<Finding>;

/// The subjects of findings, each with its check, the most serious first.
pub const SUBJECTS: &[(&str, HealthCheck)] = &[
    ("replication", replication::of_replication),
    ("memory-only", memory_only::of_memory_only),
    ("safeguards", safeguards::of_safeguards),
    ("disk", node::of_disk),
    ("certificates", certificates::of_certificates),
    ("backups", backups::of_backups),
    ("standby", standby::of_standby),
    ("encryption", encryption::of_encryption),
    ("primary", primary::of_primary),
    ("memory", of_memory),
    ("sharding", sharding::of_sharding),
    ("settings", settings::of_settings),
    ("clients", node::of_clients),
];

fn finding(problem: impl Into<String>, advice: &str) -> Finding {
    Finding {
        problem: problem.into(),
        advice: advice.to_owned(),
    }
}

/// Formats findings as text for redis-cli.
pub fn describe(found: &[Finding]) -> String {
    if found.is_empty() {
        return "No problem was found.\n".to_owned();
    }
    let paragraphs = found
        .iter()
        .map(|found| format!("{}\n    {}\n", found.problem, found.advice));
    printable(&paragraphs.collect::<Vec<_>>().join("\n"))
}

/// Returns the findings about the whole cluster, and then about each node.
pub fn of_cluster(shared: &Shared, reports: &Reports) -> Vec<Finding> {
    // A node of another cluster reports nothing, and has a finding of its own.
    let foreign = shared.regions.root().status().foreign;
    let missing = reports.missing.iter().filter(|it| !foreign.contains(it));
    let missing = missing.map(|store| {
        finding(
            format!("Node {store} does not answer."),
            "Start the node, or check the network and the cluster secret. The log shows why a connection fails. If the node is \
             permanently lost, remove it with RAFT.NODE REMOVE once there is a leader, and add a new node.",
        )
    });
    let reported = reports.answered.iter().flat_map(|report| {
        let findings = report.findings.iter();
        findings.map(|found| {
            finding(
                format!("Node {}: {}", report.store_id, found.problem),
                &found.advice,
            )
        })
    });
    let of_placement = of_placement(shared, reports);
    let of_floor = upgrade::of_floor(shared).into_iter();
    of_floor
        .chain(missing)
        .chain(of_placement)
        .chain(standby::of_sites(shared, reports))
        .chain(reported)
        .collect()
}

/// Returns this node's findings, the most serious first.
pub(super) fn of_store(shared: &Shared) -> Vec<Finding> {
    let found = SUBJECTS.iter().flat_map(|(_, check)| check(shared));
    found.collect()
}

fn is_nearly(used: u64, limit: u64) -> bool {
    limit > 0 && used >= limit - limit / 10
}
