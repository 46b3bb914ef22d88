//! Decides which Regions of a cache evict when their data together exceeds the node's limit.
//!
//! Only a Region's leader knows which of its keys are in use, so keys of two Regions cannot be compared. But every node sees how much each
//! Region takes in. A Region's *quota* follows its intake, so an unused key lives about equally long everywhere. Regions above their quotas
//! evict. A small Region has a floor, so a flood of writes elsewhere does not evict its keys.
//!
//! Leaders on different nodes may disagree, and a Region may have no leader. So beyond a slack, all Regions above the floor evict, except
//! placed Regions. A placed Region that is led here sees the excess before the others do, and would lose all its keys.

/// The floors of all Regions together are the limit divided by this.
const FLOOR_PARTS: u64 = 4;
/// The slack is the limit divided by this. Writers begin to wait only above it.
const SLACK_PARTS: u64 = 256;
/// While any key is evictable, memory is full only if the unevictable keys exceed the limit by the limit divided by this.
pub(super) const DOUBT_PARTS: u64 = 8;

/// The memory use of one Region.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RegionUsage {
    pub(super) bytes: u64,
    pub(super) evictable_bytes: u64,
    /// The Region's recent growth. Deletions are not subtracted.
    pub(super) intake_bytes: u64,
    pub(super) is_placed: bool,
}

/// The totals from which each Region's share of the eviction is computed.
pub(super) struct MemorySplit {
    limit: u64,
    floor: u64,
    /// The sum over all Regions.
    pub(super) all: RegionUsage,
    above_quotas: u64,
    above_floors: u64,
}

impl MemorySplit {
    pub(super) fn new(
        limit: u64,
        regions: impl ExactSizeIterator<Item = RegionUsage> + Clone,
    ) -> Self {
        let sum = |of: &dyn Fn(RegionUsage) -> u64| regions.clone().map(of).sum();
        let mut split = Self {
            limit,
            floor: limit / FLOOR_PARTS / regions.len() as u64,
            all: RegionUsage {
                is_placed: false,
                bytes: sum(&|it| it.bytes),
                evictable_bytes: sum(&|it| it.evictable_bytes),
                intake_bytes: sum(&|it| it.intake_bytes),
            },
            above_quotas: 0,
            above_floors: 0,
        };
        split.above_quotas = sum(&|it| split.above_quota(it));
        split.above_floors = sum(&|it| split.above_floor(it));
        split
    }

    /// Bytes above the limit.
    pub(super) fn over(&self) -> u64 {
        self.all.bytes.saturating_sub(self.limit)
    }

    /// Whether the excess is more than the slack.
    pub(super) fn is_far_over(&self) -> bool {
        self.over() > self.limit / SLACK_PARTS
    }

    /// Whether eviction cannot bring the data down to the limit plus `tolerated` bytes.
    pub(super) fn is_full(&self, tolerated: u64) -> bool {
        // A Region that lags, or has no leader, may keep its evictable keys indefinitely. Their size is an estimate.
        let doubt = match self.all.evictable_bytes {
            0 => 0,
            bytes => bytes + self.limit / DOUBT_PARTS,
        };
        self.over() > tolerated + doubt
    }

    /// The bytes that a Region has to evict. All together evict `spare` more than they must.
    pub(super) fn part(&self, region: RegionUsage, spare: u64) -> u64 {
        if self.over() == 0 {
            return 0;
        }
        let by_size = |bytes| match self.above_floors {
            0 => scale(bytes, region.evictable_bytes, self.all.evictable_bytes),
            all => scale(bytes, self.above_floor(region), all),
        };
        match self.above_quotas {
            // The Regions above their quotas have no evictable key.
            0 => by_size(self.over() + spare),
            all if region.is_placed => scale(self.over() + spare, self.above_quota(region), all),
            all => scale(self.over() + spare, self.above_quota(region), all).max(by_size(
                self.over().saturating_sub(self.limit / SLACK_PARTS),
            )),
        }
    }

    fn above_quota(&self, region: RegionUsage) -> u64 {
        let quota = self.floor
            + scale(
                self.limit - self.limit / FLOOR_PARTS,
                region.intake_bytes,
                self.all.intake_bytes,
            );
        region
            .bytes
            .saturating_sub(quota)
            .min(region.evictable_bytes)
    }

    fn above_floor(&self, region: RegionUsage) -> u64 {
        region
            .bytes
            .saturating_sub(self.floor)
            .min(region.evictable_bytes)
    }
}

/// `bytes` × `part` / `whole`, rounded up.
fn scale(bytes: u64, part: u64, whole: u64) -> u64 {
    (u128::from(bytes) * u128::from(part)).div_ceil(whole.max(1).into()) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The limit is 24,000. Each Region is given as its bytes, its evictable bytes and its intake.
    fn usages(regions: [(u64, u64, u64); 3]) -> [RegionUsage; 3] {
        regions.map(|(bytes, evictable_bytes, intake_bytes)| RegionUsage {
            bytes,
            evictable_bytes,
            intake_bytes,
            is_placed: false,
        })
    }

    fn parts(regions: [(u64, u64, u64); 3]) -> [u64; 3] {
        let regions = usages(regions);
        let split = MemorySplit::new(24_000, regions.into_iter());
        regions.map(|region| split.part(region, 0))
    }

    #[test]
    fn one_region_may_take_all_that_the_others_leave() {
        assert_eq!(parts([(24_000, 24_000, 1), (0, 0, 0), (0, 0, 9)]), [0; 3]);
    }

    #[test]
    fn old_data_makes_room_for_new_data_and_a_small_region_is_spared() {
        assert_eq!(
            parts([(9_000, 9_000, 0), (14_050, 14_050, 9), (1_000, 1_000, 0)]),
            [50, 0, 0]
        );
    }

    #[test]
    fn keys_that_are_never_evicted_do_not_let_the_others_grow_for_ever() {
        let is_full = |kept: u64, evictable: u64| {
            let regions = usages([(kept, 0, 9), (evictable, evictable, 0), (0, 0, 0)]);
            MemorySplit::new(24_000, regions.into_iter()).is_full(0)
        };
        assert!(is_full(24_001, 0) && !is_full(24_000, 0));
        assert!(is_full(27_001, 5_000) && !is_full(27_000, 5_000));
    }

    #[test]
    fn other_regions_evict_if_the_responsible_one_does_not() {
        let [_, busy, small] = parts([(9_000, 9_000, 0), (15_000, 15_000, 9), (1_000, 1_000, 0)]);
        assert!(busy > 0 && small == 0);
        assert_eq!(
            parts([(9_000, 0, 0), (14_050, 0, 9), (1_000, 500, 0)]),
            [0, 0, 50]
        );
    }
}
