//! Findings about settings that are not the same on all nodes, or not what this node's configuration says.

use base::config::Conflict;
use os::logging::named;
use storage::proto::stats::Finding;

use super::finding;
use crate::services::Shared;
use crate::services::settings::{Difference, differences};

/// Each node reports its own conflicts. All nodes know the same differences, so only the leader reports them.
pub(super) fn of_settings(shared: &Shared) -> Vec<Finding> {
    let conflicts = shared.store.config.conflicts().into_iter();
    let mut found = Vec::from_iter(conflicts.map(|(name, it)| of_conflict(name, it)));
    if shared.regions.root().leads() {
        found.extend(differences(shared).iter().map(of_difference));
    }
    found
}

fn of_conflict(name: &str, conflict: Conflict) -> Finding {
    match conflict {
        Conflict::Ignored { given, of_cluster } => finding(
            format!(
                "{name} {given} in the configuration has no effect, because {of_cluster} is set for the cluster."
            ),
            &format!(
                "To use the configuration, send RAFT.CLUSTER UNSET {name}. To keep the cluster's value, send CONFIG REWRITE to this \
                 node, or correct the configuration and restart the node."
            ),
        ),
        Conflict::Unapplied(reason) => finding(
            format!("This node cannot apply the cluster's {name}: {reason}."),
            &format!(
                "The node keeps its previous value, and tries again. Remove the cause, or send CONFIG SET {name} with a value that all \
                 nodes can use."
            ),
        ),
    }
}

fn of_difference(difference: &Difference) -> Finding {
    let (row, name) = (difference.row, difference.row.name);
    let places = difference.values.iter().map(|(value, ids)| {
        let nodes = named("node", ids);
        match value {
            Some(value) => format!("{} on {nodes}", row.shown(value)),
            None => format!("not shared with the older version on {nodes}"),
        }
    });
    let places = places.collect::<Vec<_>>().join(" and ");
    let problem = match &difference.of_cluster {
        Some(value) => format!(
            "{name} is set to {} for the cluster, but it is {places}.",
            row.shown(value)
        ),
        None => format!("{name} is {places}."),
    };
    let advice = match difference.values.contains_key(&None) {
        true => format!(
            "Finish the upgrade. Until then, send CONFIG SET {name} to each older node too."
        ),
        false => format!(
            "What clients see depends on their node, or on the leader. Send CONFIG SET {name} with the value that you want on all nodes."
        ),
    };
    finding(problem, &advice)
}
