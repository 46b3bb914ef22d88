//! The cluster on the status page: its totals, its members and its Regions.

use base::stats::LoadHistory;
use node::services::Shared;
use ops::admin::info::regions::RegionFacts;
use ops::admin::raft::shard::status::Overview;
use ops::admin::raft::status::MemberRow;
use serde_json::{Value, json};
use storage::ids::StoreId;
use storage::shard::Slots;

/// Keys and memory count one copy of all data, and are null while a Region is locked or silent. The disk is this node's.
pub(super) fn totals(shared: &Shared, overview: Option<&Overview>) -> Value {
    let root = shared.regions.root();
    let (keys, memory) = if let Some(overview) = overview {
        let serving = || overview.regions.iter().filter(|it| !it.slots.is_empty());
        (
            serving().map(|it| it.keys).sum(),
            serving().map(|it| it.memory_bytes).sum(),
        )
    } else {
        let facts = RegionFacts::at_a_glance(root);
        (facts.keys(), facts.memory_bytes())
    };
    let records_bytes: u64 = shared
        .regions
        .each()
        .iter()
        .map(|it| it.data_disk_bytes())
        .sum();
    json!({
        "keys": keys,
        "memory": memory,
        "maxmemory": shared.store.config.load().maxmemory_bytes,
        "disk": records_bytes + root.log_disk_bytes(),
        "freeDisk": shared.store.reserve.headroom_bytes(),
    })
}

pub(super) fn member(row: &MemberRow<'_>) -> Value {
    // The history begins with the process, so a short one shows a recent start.
    let seconds = row.report.map(|it| it.history.len());
    let linked = |is_encrypted: bool| {
        let links = row.report.iter().flat_map(|it| &it.links);
        Value::from_iter(
            links
                .filter(|(_, it)| **it == is_encrypted)
                .map(|(node, _)| *node),
        )
    };
    json!({
        "node": row.node.get(),
        "encryptedTo": linked(true),
        "unencryptedTo": linked(false),
        "address": row.address,
        "role": row.role,
        "state": row.state,
        "leads": row.leads,
        "lag": row.lag,
        "upSeconds": seconds.filter(|it| *it < LoadHistory::MAX_SECONDS),
        "clients": row.report.map(|it| it.clients),
        "version": row.report.map(|it| &it.version),
    })
}

pub(super) fn sharding(overview: &Overview) -> Value {
    let ranges =
        |slots: &Slots| Value::from_iter(slots.ranges().iter().map(|it| [it.first, it.last]));
    let regions = overview.regions.iter().map(|region| {
        let copies = region.copies.all.iter();
        let copies = copies.map(|(store, it)| json!({"node": store.get(), "state": it.name()}));
        json!({
            "id": region.id.get(),
            "leader": region.copies.leader.map(StoreId::get),
            "copies": Value::from_iter(copies),
            "slots": region.slots.len(),
            "ranges": ranges(&region.slots),
            "keys": region.keys,
            "memory": region.memory_bytes,
            "disk": region.disk_bytes,
        })
    });
    let moves = overview.moves.iter().map(|row| {
        json!({"target": row.target.get(), "ranges": ranges(&row.slots), "percent": row.percent, "text": row.text})
    });
    json!({
        "text": overview.summary,
        "percent": overview.percent,
        "regions": Value::from_iter(regions),
        "moves": Value::from_iter(moves),
    })
}
