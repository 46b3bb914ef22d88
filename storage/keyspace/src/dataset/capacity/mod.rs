//! How much memory and disk a data set may take.
//!
//! `limit` measures the data against the limits that eviction keeps, and `cache` decides whether keys may be evicted at all. `memory` says
//! when objects are dropped or loaded, which deletes nothing. `large_values` keeps one value from displacing all others.

pub(super) mod cache;
pub(super) mod large_values;
pub(super) mod limit;
pub(super) mod memory;

use std::sync::Arc;

use super::Dataset;
use super::memory::evict::EvictionPolicy;
use super::memory::recent_uses::RecentUses;
use crate::types::Limits;
use cache::CacheStatus;
use large_values::LargeKeys;
use limit::Resource;
use memory::MemoryShare;

/// A node that does not choose victims, or may not evict, drops saved objects once memory exceeds the limit by the limit divided by this.
/// Examples are a follower with less memory than its leader, and a store's data under a cache's policy.
const SLACK_PARTS: u64 = 5;

/// The filters of recent uses take `maxdisk` divided by this: six bits of each filter for a record of 400 bytes.
const USES_DISK_PARTS: u64 = 256;
/// They take at most `maxmemory` divided by this.
const USES_MEMORY_PARTS: u64 = 16;
/// The bounds of their size in one Region. They are made and resized under the lock.
const LEAST_USES_BYTES: u64 = 4 << 10;
const MOST_USES_BYTES: u64 = 64 << 20;

/// The limits that the operator has set for a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeLimits {
    /// `maxmemory`. 0 means no limit.
    pub maxmemory_bytes: u64,
    /// `maxdisk`. 0 means no limit.
    pub maxdisk_bytes: u64,
    /// Which keys are deleted above the limit.
    pub policy: EvictionPolicy,
    /// `command-max-memory` for reads outside the log. An entry carries its own.
    pub command_max_bytes: usize,
    /// The limit for the replies to all reads of a transaction or pipeline.
    pub replies_max_bytes: usize,
    /// The memory of the machine or container. 0 if it is unknown.
    pub machine_bytes: u64,
    /// `import-mode`: the leader removes no expired keys on its own.
    pub import_mode: bool,
}

impl Default for NodeLimits {
    fn default() -> Self {
        Self {
            maxmemory_bytes: 0,
            maxdisk_bytes: 0,
            policy: EvictionPolicy::NoEviction,
            command_max_bytes: usize::MAX,
            replies_max_bytes: usize::MAX,
            machine_bytes: 0,
            import_mode: false,
        }
    }
}

impl NodeLimits {
    /// What limits the data.
    #[inline]
    pub fn resource(&self) -> Resource {
        match self.maxdisk_bytes {
            0 => Resource::Memory,
            _ => Resource::Disk,
        }
    }

    /// The most bytes that a read outside the log may load: see [`Limits::load_limit`].
    pub fn read_load_max_bytes(&self) -> u64 {
        Limits::load_limit(self.maxmemory_bytes, self.replies_max_bytes) as u64
    }
}

/// A data set's limits, and its share of the node's memory and disk.
#[derive(Default)]
pub struct Capacity {
    limits: NodeLimits,
    cache: CacheStatus,
    /// All keys belong in memory, under any policy.
    pub(super) is_memory_only: bool,
    /// A checkpoint of this data set has had keys.
    pub(super) is_written: bool,
    share: MemoryShare,
    /// See [`Dataset::set_data_budget`].
    data_budget_bytes: Option<u64>,
    /// See [`Dataset::set_cache_budget`].
    cache_budget_bytes: Option<u64>,
    recent_uses: Option<Arc<RecentUses>>,
    large_keys: LargeKeys,
}

impl Capacity {
    fn set_limits(&mut self, limits: NodeLimits) {
        let has_limit = limits.maxmemory_bytes > 0 || limits.maxdisk_bytes > 0;
        (self.limits, self.cache.is_configured) = (limits, has_limit && limits.policy.evicts());
        self.size_recent_uses();
    }

    /// Takes over from the data set that this new one replaces.
    pub(super) fn succeed(&mut self, before: &Self) {
        self.set_limits(before.limits);
        self.cache.succeed(before.cache);
        (self.share, self.data_budget_bytes) = (before.share.beside(), before.data_budget_bytes);
    }

    /// Notes whether the log declares the data a cache.
    pub(super) fn declare_cache(&mut self, is_declared: bool) {
        self.cache.declare(is_declared);
    }

    /// Notes whether the data is the copy of a primary.
    pub(super) fn set_copy(&mut self, is_copy: bool) {
        self.cache.is_copy = is_copy;
    }

    /// Notes that objects were dropped. Without `maxdisk`, data with cold keys counts as a store, unless this node learns otherwise.
    /// Data that was only loaded shows nothing: a cache may start with a lower limit, and loads its keys before it leads.
    pub(super) fn note_drops(&mut self) {
        let is_in_memory = self.limits.resource() == Resource::Memory;
        self.cache
            .end_presumption_if(is_in_memory && self.is_written);
    }

    /// Whether it is meant as a cache that has all its keys in memory.
    #[inline]
    pub(super) fn is_memory_cache(&self) -> bool {
        let is_limited =
            self.cache.is_wanted() || (self.is_memory_only && self.limits.maxmemory_bytes > 0);
        is_limited && self.limits.resource() == Resource::Memory
    }

    /// Whether keys are loaded even if nobody uses them, until all are in memory.
    pub(super) fn wants_all_keys(&self) -> bool {
        self.is_memory_only || self.is_memory_cache()
    }

    /// `maxmemory` divided by the number of the node's Regions.
    pub(super) fn equal_share_bytes(&self) -> u64 {
        self.share.weight.equal_part(self.limits.maxmemory_bytes)
    }

    /// Makes, keeps or drops the filters of recent uses, as role and limits require.
    fn size_recent_uses(&mut self) {
        let of_node = match self.limits.maxmemory_bytes {
            0 => u64::MAX,
            maxmemory => maxmemory / USES_MEMORY_PARTS,
        };
        let of_node = of_node.min(self.limits.maxdisk_bytes / USES_DISK_PARTS);
        let bytes = self.share.weight.equal_part(of_node);
        let bytes = bytes.clamp(LEAST_USES_BYTES, MOST_USES_BYTES) as usize;
        let are_needed =
            self.cache.chooses && self.limits.policy.evicts() && self.limits.maxdisk_bytes > 0;
        let before = self.recent_uses.take();
        self.recent_uses = are_needed.then(|| match before {
            // Each resizing makes more unused keys seem used, so a small change of a limit keeps the size.
            Some(uses) if (bytes / 2..=bytes * 2).contains(&uses.memory_bytes()) => uses,
            Some(uses) => Arc::new(uses.resized(bytes)),
            None => Arc::new(RecentUses::new(bytes)),
        });
    }

    /// The uses that guide eviction from the disk. `None` unless this node chooses victims there.
    #[inline]
    pub(crate) fn recent_uses(&self) -> Option<&Arc<RecentUses>> {
        self.recent_uses.as_ref()
    }
}

impl Dataset {
    /// The limits in force.
    #[inline]
    pub fn limits(&self) -> &NodeLimits {
        &self.capacity.limits
    }

    /// Sets all limits at once, because together they decide whether the data fits into a cache.
    pub fn set_limits(&mut self, limits: NodeLimits) {
        let (before, now) = (self.limits().maxmemory_bytes, limits.maxmemory_bytes);
        if now == 0 || (before > 0 && now > before) {
            self.residency.restart_warm_up();
        }
        self.capacity.set_limits(limits);
        self.update_cache_presumption();
    }
}
