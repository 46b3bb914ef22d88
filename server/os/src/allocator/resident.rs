//! The targets for the resident memory of the process.

/// The target as a fraction of `maxmemory`. The process may exceed `maxmemory` by a quarter, mostly left for growth between two checks.
const TARGET_PARTS: (u64, u64) = (17, 16);
/// Below this the program alone would leave no room for data.
const LEAST_MAXMEMORY_BYTES: u64 = 32 << 20;

/// The most resident memory to aim for with this `maxmemory`. `None` if there is no limit, or it leaves no room for data.
pub fn target_bytes(maxmemory: u64) -> Option<u64> {
    (maxmemory >= LEAST_MAXMEMORY_BYTES).then_some(maxmemory / TARGET_PARTS.1 * TARGET_PARTS.0)
}

/// The part of a machine's or container's memory that a cache leaves to the kernel: its buffers and page tables count towards the limit too.
const KERNEL_PARTS: u64 = 50;
const KERNEL_BYTES: u64 = 16 << 20;
/// A cache shrinks while the process takes the last part of this size of the rest.
const SHRINKING_PARTS: u64 = 12;
/// It keeps at least this part, so that it stays usable if something else has taken the memory.
const LEAST_CACHE_PARTS: u64 = 16;

/// The most data that a cache may hold while the process has `resident_bytes`, and would be killed at `machine_bytes`. `None` if it is not
/// near that limit.
///
/// Evictions leave holes, so the resident size follows late. A rule that subtracted the excess at each check would empty the cache
/// meanwhile. This one has no memory: the closer the process is to the limit, the less data is allowed.
pub fn cache_budget_bytes(machine_bytes: u64, resident_bytes: u64) -> Option<u64> {
    let end = (machine_bytes - machine_bytes / KERNEL_PARTS).checked_sub(KERNEL_BYTES)?;
    let width = (end / SHRINKING_PARTS).max(1);
    let (start, left) = (end - width, end.saturating_sub(resident_bytes));
    let budget = || (u128::from(start) * u128::from(left) / u128::from(width)) as u64;
    (left < width).then(|| budget().max(start / LEAST_CACHE_PARTS))
}

#[cfg(test)]
mod tests {
    use super::cache_budget_bytes;

    #[test]
    fn a_cache_shrinks_only_near_the_limit_of_its_container() {
        let budget =
            |resident_mb: u64| Some(cache_budget_bytes(1000 << 20, resident_mb << 20)? >> 20);
        let budgets = [500, 883, 885, 924, 964, 5000].map(budget);
        assert_eq!(
            budgets,
            [None, None, Some(869), Some(440), Some(55), Some(55)]
        );
        assert_eq!(cache_budget_bytes(u64::MAX, 1 << 40), None);
        assert_eq!(cache_budget_bytes(0, 1), None);
    }
}
