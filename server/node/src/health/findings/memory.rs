//! Findings about memory.

use std::sync::atomic::Ordering;

use base::stats::process;
use storage::proto::command::Lack;
use storage::proto::stats::Finding;

use super::{finding, is_nearly};
use crate::services::{Shared, cache};

/// Client buffers of at least this total size cause a finding.
const LARGE_BUFFERS_BYTES: u64 = 256 << 20;

/// A cache that had to shrink below `maxmemory` is reported for this long.
const LACK_SHOWN_MS: u64 = 10 * 60_000;

/// Returns the findings about this node's memory.
pub fn of_memory(shared: &Shared) -> Vec<Finding> {
    let mut found = Vec::new();
    if let Some(full) = shared.regions.each().iter().find(|region| region.is_full()) {
        found.push(match full.lack() == Lack::Maxdisk {
            true => finding(
                "The data exceeds maxdisk and no key may be evicted, so writes are refused.",
                "Delete keys, raise maxdisk, or let more keys be evicted (maxmemory-policy, evict-stored-data). \
                 INFO memory shows each node's used_disk.",
            ),
            false => finding(
                "Memory is full and no key may be evicted, so writes are refused.",
                "Raise maxmemory, or choose another maxmemory-policy.",
            ),
        });
    }
    if shared.regions.index_status().lacks_room {
        found.push(finding(
            "Search indexes or labels of time series take too much of maxmemory, so writes that add to them are refused.",
            "Raise maxmemory, delete keys, or drop an index. FT.INFO shows the size of each.",
        ));
    }
    if shared.eviction_is_held_back.load(Ordering::Relaxed) {
        let (problem, advice) = cache::why_held_back(&shared.store.config.load());
        found.push(finding(problem, &advice));
    }
    let resident_bytes = process::memory().resident_bytes;
    let machine_bytes = shared.store.config.load().machine_bytes;
    if is_nearly(resident_bytes, machine_bytes) {
        found.push(finding(
            format!(
                "The process uses {} of the {} MB of its machine or container.",
                resident_bytes >> 20,
                machine_bytes >> 20
            ),
            "Set or lower maxmemory. With noeviction, data that does not fit stays on disk.",
        ));
    }
    found.extend(of_lack_of_memory(shared));
    found.extend(of_fragmentation(shared));
    let buffers_bytes = shared.clients.memory_bytes();
    if buffers_bytes >= LARGE_BUFFERS_BYTES {
        found.push(finding(
            format!("Client buffers use {} MB.", buffers_bytes >> 20),
            "CLIENT LIST shows the memory of each client (tot-mem). maxmemory-clients sets a limit.",
        ));
    }
    found
}

fn of_lack_of_memory(shared: &Shared) -> Option<Finding> {
    let lacked_ms = shared
        .store
        .counters
        .lacked_memory_ms
        .load(Ordering::Relaxed);
    (shared.store.time.now_ms() < lacked_ms + LACK_SHOWN_MS).then(|| {
        finding(
            "The process was about to run out of memory in the last 10 minutes, so the cache held less than maxmemory.",
            "Give the machine or container more memory, or lower maxmemory.",
        )
    })
}

/// Defragmentation takes care of this by itself, unless it is turned off.
fn of_fragmentation(shared: &Shared) -> Option<Finding> {
    let (settings, measured) = (
        shared.store.config.load().defrag,
        shared.store.stats.defrag.fragmentation(),
    );
    let is_high = measured.reclaimable_bytes >= settings.threshold_bytes(measured.allocated_bytes);
    (is_high && !settings.is_on).then(|| {
        finding(
            format!(
                "Fragmentation wastes {} MB.",
                measured.reclaimable_bytes >> 20
            ),
            "Set activedefrag yes, or send MEMORY PURGE.",
        )
    })
}
