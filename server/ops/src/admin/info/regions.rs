//! The Regions of this node: the figures of each, and their sums.

use std::time::Duration;

use keyspace::dataset::{Dataset, DatasetStats};
use node::region::Region;
use raftstore::Status;
use storage::ids::RegionId;
use storage::shard::Shard;

/// How long `at_a_glance` waits for a Region's lock.
const LOCK_TIMEOUT: Duration = Duration::from_millis(20);

/// Whether a cluster is sharded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharding {
    /// One Region has all slots, and every command is allowed.
    Off,
    /// The balancer has work left, also while it is paused.
    Moving,
    /// Every slot is where it belongs.
    Balanced,
}

impl Sharding {
    /// Derives it from the Root's state.
    pub fn of(root: &Shard) -> Self {
        match (root.is_sharded(), root.map().is_balanced) {
            (false, _) => Self::Off,
            (true, false) => Self::Moving,
            (true, true) => Self::Balanced,
        }
    }

    /// As INFO prints it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Moving => "moving",
            Self::Balanced => "balanced",
        }
    }
}

/// This node's replica of a Region.
#[derive(Debug)]
pub struct RegionFacts {
    /// The Region.
    pub id: RegionId,
    /// The number of its slots.
    pub slots: usize,
    /// Its Peer.
    pub raft: Status,
    /// Figures of its data; `None` if `at_a_glance` found it locked.
    pub data: Option<DatasetStats>,
    /// A checkpoint is being written.
    pub is_checkpointing: bool,
}

impl RegionFacts {
    /// Waits for the Region's lock.
    pub fn of(region: &Region) -> Self {
        Self::with(region, Some(&region.memory()))
    }

    /// Waits only briefly, so it works while the Region hangs.
    pub fn at_a_glance(region: &Region) -> Self {
        Self::with(region, region.try_memory(LOCK_TIMEOUT).as_deref())
    }

    fn with(region: &Region, dataset: Option<&Dataset>) -> Self {
        Self {
            id: region.id(),
            slots: region.shard().slots().len(),
            raft: region.status(),
            data: dataset.map(Dataset::stats),
            is_checkpointing: dataset.is_some_and(Dataset::is_checkpointing),
        }
    }

    /// The number of keys in all databases.
    pub fn keys(&self) -> Option<u64> {
        self.data.as_ref().map(|data| data.keys.iter().sum())
    }

    /// Accounted bytes of memory.
    pub fn memory_bytes(&self) -> Option<u64> {
        self.data.as_ref().map(|data| data.memory_bytes)
    }
}

/// The figures of these Regions, as if they were one.
pub(super) fn sum<'r>(regions: impl Iterator<Item = &'r RegionFacts>) -> DatasetStats {
    let all: Vec<_> = regions.filter_map(|region| region.data.as_ref()).collect();
    let sum =
        |figure: &dyn Fn(&DatasetStats) -> u64| all.iter().map(|data| figure(data)).sum::<u64>();
    let expires = std::array::from_fn(|db| sum(&|it| it.expires[db]));
    let ttl_ms = |db: usize| {
        all.iter()
            .map(move |it| u128::from(it.avg_ttl_ms[db]) * u128::from(it.expires[db]))
    };
    DatasetStats {
        keys: std::array::from_fn(|db| sum(&|it| it.keys[db])),
        expires,
        avg_ttl_ms: std::array::from_fn(|db| {
            (ttl_ms(db).sum::<u128>() / u128::from(expires[db]).max(1)) as u64
        }),
        hits: sum(&|it| it.hits),
        disk_hits: sum(&|it| it.disk_hits),
        misses: sum(&|it| it.misses),
        expired_keys: sum(&|it| it.expired_keys),
        expired_fields: sum(&|it| it.expired_fields),
        evicted_scripts: sum(&|it| it.evicted_scripts),
        watched_keys: sum(&|it| it.watched_keys),
        loads: sum(&|it| it.loads),
        dropped: sum(&|it| it.dropped),
        evicted_keys: sum(&|it| it.evicted_keys),
        blessed_keys: sum(&|it| it.blessed_keys),
        changes: sum(&|it| it.changes),
        garbage: sum(&|it| it.garbage),
        resident: sum(&|it| it.resident),
        memory_bytes: sum(&|it| it.memory_bytes),
        waiting_bytes: sum(&|it| it.waiting_bytes),
        // Every Region has all definitions.
        indexes: all.iter().map(|it| it.indexes).max().unwrap_or(0),
        index_bytes: sum(&|it| it.index_bytes),
        used_disk_bytes: sum(&|it| it.used_disk_bytes),
        is_counting_disk: all.iter().any(|it| it.is_counting_disk),
    }
}
