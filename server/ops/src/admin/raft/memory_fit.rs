//! Whether the keys of a placed `memory-only` cluster still fit when each node has to hold more of them.

use std::collections::BTreeMap;

use node::services::Shared;
use storage::proto::stats::{Finding, Report};

use crate::admin::info::text::human;

/// The obstacle if each key is to be on `copies` of `nodes` nodes, and they can neither hold nor evict their share. All nodes are taken to
/// have this node's `maxmemory`.
pub(super) fn lack_of_memory(
    shared: &Shared,
    reports: &[Report],
    copies: u64,
    nodes: u64,
) -> Option<Finding> {
    let settings = shared.store.config.load();
    if !shared.regions.root().memory_only().is_on || settings.maxmemory_policy.evicts() {
        return None;
    }
    let mut by_region = BTreeMap::<u64, u64>::new();
    for replica in reports.iter().flat_map(|it| &it.regions) {
        let bytes = by_region.entry(replica.id).or_default();
        *bytes = replica.memory_bytes.unwrap_or(0).max(*bytes);
    }
    let share_bytes = by_region.values().sum::<u64>() * copies / nodes;
    (1..share_bytes)
        .contains(&settings.maxmemory_bytes)
        .then(|| Finding {
            problem: format!(
                "with memory-only, each node would hold {}, which exceeds its maxmemory of {}",
                human(share_bytes),
                human(settings.maxmemory_bytes)
            ),
            advice: "First raise maxmemory, delete keys, or set a maxmemory-policy that evicts"
                .to_owned(),
        })
}
