//! Findings about memory.

use std::sync::atomic::Ordering;

use base::stats::process;
use storage::proto::command::Lack;
use storage::proto::stats::Finding;

use super::{finding, is_nearly};
use crate::services::{Shared, cache};

/// Client buffers of at least this total size cause a finding.
const LARGE_BUFFERS_BYTES: u64 = 256 << 20;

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
    let memory = process::memory();
    if is_nearly(memory.resident_bytes, memory.system_bytes) {
        found.push(finding(
            format!(
                "The process uses {} of the machine's {} MB.",
                memory.resident_bytes >> 20,
                memory.system_bytes >> 20
            ),
            "Set or lower maxmemory. With noeviction, data that does not fit stays on disk.",
        ));
    }
    let buffers_bytes = shared.clients.memory_bytes();
    if buffers_bytes >= LARGE_BUFFERS_BYTES {
        found.push(finding(
            format!("Client buffers use {} MB.", buffers_bytes >> 20),
            "CLIENT LIST shows the memory of each client (tot-mem). maxmemory-clients sets a limit.",
        ));
    }
    found
}
