//! How much of `maxmemory` the data may take, so that the process as a whole stays within its bound.
//!
//! The process has more resident memory than the data set counts: the log's tail, blocks and filters of the engines' tables, connection
//! buffers, and partly used pages that the allocator cannot return. These are hard to count, but the system reports the resident size. So
//! the data's budget shrinks while the process is above its target, and grows slowly while it is below.
//!
//! A cache's `maxmemory` limits only its data. Its budget falls below that only as a last resort, when the process is about to be killed.

use std::time::{Duration, Instant};

use os::allocator;
use os::allocator::resident;

/// How often resident memory is checked. Longer than the allocator keeps free pages, or those pages would shrink the budget.
const INTERVAL: Duration = Duration::from_millis(40);
/// The same for a cache. Writers add only a few megabytes in this time.
const CACHE_INTERVAL: Duration = Duration::from_millis(20);
/// The budget is at least `maxmemory / LEAST_PARTS`.
const LEAST_PARTS: u64 = 4;
/// The budget grows by at most `maxmemory / GROWTH_PARTS` per check.
const GROWTH_PARTS: u64 = 256;

/// The data's budget, which adapts to the resident size of the process.
pub(crate) struct MemoryBudget {
    checked: Instant,
    maxmemory_bytes: u64,
    bytes: u64,
    cache_checked: Instant,
    cache_bytes: Option<u64>,
}

impl Default for MemoryBudget {
    fn default() -> Self {
        Self {
            checked: Instant::now(),
            maxmemory_bytes: 0,
            bytes: u64::MAX,
            cache_checked: Instant::now(),
            cache_bytes: None,
        }
    }
}

impl MemoryBudget {
    /// Updates and returns the budget of a cache in memory. `None` unless the process is near `machine_bytes`.
    pub(crate) fn check_cache(&mut self, machine_bytes: u64) -> Option<u64> {
        if self.cache_checked.elapsed() >= CACHE_INTERVAL {
            self.cache_checked = Instant::now();
            self.cache_bytes = resident::cache_budget_bytes(machine_bytes);
            if self.cache_bytes.is_some() {
                allocator::ask_all();
            }
        }
        self.cache_bytes
    }

    /// Updates and returns the budget. `counted_bytes` is the size of the data by its own count.
    pub(crate) fn check(
        &mut self,
        maxmemory_bytes: u64,
        counted_bytes: u64,
        resident_bytes: impl FnOnce() -> Option<u64>,
    ) -> u64 {
        if self.checked.elapsed() < INTERVAL && maxmemory_bytes == self.maxmemory_bytes {
            return self.bytes;
        }
        self.checked = Instant::now();
        self.maxmemory_bytes = maxmemory_bytes;
        let Some(target) = resident::target_bytes(maxmemory_bytes) else {
            self.bytes = u64::MAX;
            return self.bytes;
        };
        let Some(resident) = resident_bytes() else {
            return self.bytes;
        };
        if resident > target {
            allocator::ask_all();
        }
        self.bytes = next(self.bytes, maxmemory_bytes, counted_bytes, resident, target);
        self.bytes
    }
}

fn next(budget: u64, maxmemory: u64, counted: u64, resident: u64, target: u64) -> u64 {
    let budget = budget.min(maxmemory);
    let moved = if resident > target {
        // Dropped objects leave holes, so less memory is returned than counted. The next check sees the real effect.
        budget.min(counted).saturating_sub((resident - target) / 2)
    } else {
        budget + (maxmemory / GROWTH_PARTS).min((target - resident) / 4)
    };
    moved.clamp(maxmemory / LEAST_PARTS, maxmemory)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    #[test]
    fn the_budget_shrinks_above_the_target_and_comes_back() {
        let maxmemory = 64 * MB;
        let target = resident::target_bytes(maxmemory).expect("it is enough");
        let next = |budget, maxmemory, counted, resident| {
            next(budget, maxmemory, counted, resident, target)
        };
        let mut budget = u64::MAX;
        // A process that needs 30 MB besides its data.
        for _ in 0..200 {
            let counted = budget.min(60 * MB);
            budget = next(budget, maxmemory, counted, counted + 30 * MB);
        }
        assert!((37 * MB..=39 * MB).contains(&budget), "{budget}");
        for _ in 0..200 {
            budget = next(budget, maxmemory, budget, budget + 2 * MB);
        }
        assert_eq!(budget, maxmemory);
        assert_eq!(
            next(budget, maxmemory, 0, 500 * MB),
            maxmemory / LEAST_PARTS
        );
    }
}
