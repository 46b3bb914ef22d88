//! The target for the resident memory of the process.

/// The target as a fraction of `maxmemory`. The process may exceed `maxmemory` by a quarter, mostly left for growth between two checks.
const TARGET_PARTS: (u64, u64) = (17, 16);
/// Below this the program alone would leave no room for data.
const LEAST_MAXMEMORY_BYTES: u64 = 32 << 20;

/// The most resident memory to aim for with this `maxmemory`. `None` if there is no limit, or it leaves no room for data.
pub fn target_bytes(maxmemory: u64) -> Option<u64> {
    (maxmemory >= LEAST_MAXMEMORY_BYTES).then_some(maxmemory / TARGET_PARTS.1 * TARGET_PARTS.0)
}
