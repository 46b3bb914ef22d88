//! The targets for the resident memory of the process.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::system;

/// The target as a fraction of `maxmemory`. The process may exceed `maxmemory` by a quarter, mostly left for growth between two checks.
const TARGET_PARTS: (u64, u64) = (17, 16);
/// Below this the program alone would leave no room for data.
const LEAST_MAXMEMORY_BYTES: u64 = 32 << 20;

/// The most resident memory to aim for with this `maxmemory`. `None` if there is no limit, or it leaves no room for data.
pub fn target_bytes(maxmemory: u64) -> Option<u64> {
    (maxmemory >= LEAST_MAXMEMORY_BYTES).then_some(maxmemory / TARGET_PARTS.1 * TARGET_PARTS.0)
}

/// The part of a machine's or container's memory that a cache leaves to the kernel in any case, for page tables and the page cache.
const KERNEL_PARTS: u64 = 50;
const KERNEL_BYTES: u64 = 16 << 20;
/// A cache shrinks while the process takes the last part of this size of the rest.
const SHRINKING_PARTS: u64 = 12;
/// It keeps at least this part, so that it stays usable if something else has taken the memory.
const LEAST_CACHE_PARTS: u64 = 16;

/// The last value of [`set_socket_bytes`].
static SOCKET_BYTES: AtomicU64 = AtomicU64::new(0);

/// Sets the kernel's memory for the process's sockets. It counts towards a container's limit, but not as resident memory.
pub fn set_socket_bytes(bytes: u64) {
    SOCKET_BYTES.store(bytes, Ordering::Relaxed);
}

/// The memory use at which a process is near its limit of `machine_bytes`, and a cache shrinks.
pub fn shrinking_range(machine_bytes: u64) -> Option<Range<u64>> {
    let end = (machine_bytes - machine_bytes / KERNEL_PARTS).checked_sub(KERNEL_BYTES)?;
    (end >= SHRINKING_PARTS).then(|| end - end / SHRINKING_PARTS..end)
}

/// The most data that a cache may hold now, if the process would be killed at `machine_bytes`. `None` if it is not near that limit.
pub fn cache_budget_bytes(machine_bytes: u64) -> Option<u64> {
    let used_bytes = system::resident_bytes()? + SOCKET_BYTES.load(Ordering::Relaxed);
    budget_at(machine_bytes, used_bytes)
}

/// Evictions leave holes, so the resident size follows late. A rule that subtracted the excess at each check would empty the cache
/// meanwhile. This one has no memory: the closer the process is to the limit, the less data is allowed.
fn budget_at(machine_bytes: u64, used_bytes: u64) -> Option<u64> {
    let Range { start, end } = shrinking_range(machine_bytes)?;
    let (width, left) = (end - start, end.saturating_sub(used_bytes));
    let budget = || (u128::from(start) * u128::from(left) / u128::from(width)) as u64;
    (left < width).then(|| budget().max(start / LEAST_CACHE_PARTS))
}

#[cfg(test)]
mod tests {
    use super::budget_at;

    #[test]
    fn a_cache_shrinks_only_near_the_limit_of_its_container() {
        let budget = |resident_mb: u64| Some(budget_at(1000 << 20, resident_mb << 20)? >> 20);
        let budgets = [500, 883, 885, 924, 964, 5000].map(budget);
        assert_eq!(
            budgets,
            [None, None, Some(869), Some(440), Some(55), Some(55)]
        );
        assert_eq!(budget_at(u64::MAX, 1 << 40), None);
        assert_eq!(budget_at(0, 1), None);
    }
}
