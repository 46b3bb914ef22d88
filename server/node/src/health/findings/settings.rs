//! Findings about settings that are not the same on all nodes.

use base::config::directives::Directive;
use base::config::kind::{DirectiveKind, format_memory};
use base::config::lines;
use os::logging::named;
use storage::proto::stats::Finding;

use super::finding;
use crate::services::Shared;
use crate::services::settings::{Difference, differences};

/// All nodes know the same differences, so only the leader reports them.
pub(super) fn of_settings(shared: &Shared) -> Vec<Finding> {
    if !shared.regions.root().leads() {
        return Vec::new();
    }
    differences(shared).iter().map(describe).collect()
}

fn describe(difference: &Difference) -> Finding {
    let (row, name) = (difference.row, difference.row.name);
    let values = difference.values.iter();
    let places =
        values.map(|(value, ids)| format!("{} on {}", shown(row, value), named("node", ids)));
    let places = places.collect::<Vec<_>>().join(" and ");
    if let Some(store) = difference.followed {
        return finding(
            format!(
                "{name} is {places}. All nodes use the value of node {store}, which got a CONFIG SET."
            ),
            &format!(
                "A restart of that node can undo it. Send RAFT.CLUSTER SET {name} with the value that you want to keep."
            ),
        );
    }
    match difference
        .of_cluster
        .as_ref()
        .map(|value| shown(row, value))
    {
        Some(value) => finding(
            format!(
                "{name} is set to {value} for the cluster, but after CONFIG SET it is {places}."
            ),
            &format!(
                "A restart undoes that. Send RAFT.CLUSTER SET {name} with the value that you want on all nodes."
            ),
        ),
        None => finding(
            format!("{name} is {places}."),
            &format!(
                "What clients see depends on their node, or on the leader. Send RAFT.CLUSTER SET {name} with the value that you \
                 want on all nodes."
            ),
        ),
    }
}

/// A value as an operator would write it.
fn shown(row: &Directive, value: &str) -> String {
    match (&row.kind, value.parse()) {
        (DirectiveKind::Memory { .. }, Ok(bytes)) => format_memory(bytes),
        _ => lines::quote(value),
    }
}
