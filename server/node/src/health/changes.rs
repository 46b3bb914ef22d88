//! The figures of change streams, from the replicas of one node or of all nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use storage::proto::changes::ChangeFigures;

use crate::route::Regions;
use crate::store::unreadable;

/// A Region whose lock is held for longer is left out.
const LOCK_TIMEOUT: Duration = Duration::from_millis(50);

/// The figures of each rule in each replica of this node. It may read from the disk.
pub fn of_node(regions: &Regions) -> Vec<ChangeFigures> {
    let each = regions.each().into_iter();
    let figures = each.filter_map(|it| Some(it.try_memory(LOCK_TIMEOUT)?.change_figures()));
    figures
        .flat_map(|it| it.unwrap_or_else(unreadable))
        .collect()
}

/// The figures of one rule over all Regions. Of each Region, the replica counts that has come farthest.
pub fn sum<'f>(rule: u64, all: impl IntoIterator<Item = &'f ChangeFigures>) -> ChangeFigures {
    let mut newest = BTreeMap::new();
    for figures in all.into_iter().filter(|it| it.rule == rule) {
        let known = newest.entry(figures.region).or_insert(figures);
        if figures.applied_index > known.applied_index {
            *known = figures;
        }
    }
    let of_stream = newest.values().find(|it| it.has_stream);
    ChangeFigures {
        outbox_bytes: newest.values().map(|it| it.outbox_bytes).sum(),
        ..of_stream.map(|it| **it).unwrap_or_default()
    }
}
