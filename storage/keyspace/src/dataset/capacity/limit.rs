//! The limits that eviction keeps, and how much of each is used.
//!
//! With `maxdisk`, it is the data on disk that counts, and memory works as in a store. Search indexes cannot leave memory, so they then have
//! a limit of their own. Without `maxdisk`, a cache is a *cache in memory*: all keys and indexes are in memory, and count towards `maxmemory`.

use crate::dataset::Dataset;
use crate::dataset::memory::database::Database;

/// Eviction frees the limit divided by this, beyond the excess. Otherwise every write would need a deletion.
const SPARE_PARTS: u64 = 512;

/// A cache with `maxdisk` evicts the keys of indexes that take more than this many 32nds of `maxmemory`.
const EVICTED_ABOVE: u64 = 14;

/// See [`Limit::few_evictable_bytes`].
const FEW_KEYS: usize = 1024;

/// What a limit counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// The data of a cache in memory.
    Memory,
    /// The data on disk.
    Disk,
    /// The memory of search indexes and labels, in a cache with `maxdisk`.
    Indexes,
}

/// A node's limit of one resource, and a Region's use of it.
#[derive(Clone, Copy)]
pub struct Limit<'a> {
    dataset: &'a Dataset,
    /// What it counts.
    pub resource: Resource,
}

impl Dataset {
    /// The limit of a resource.
    #[inline]
    pub fn limit(&self, resource: Resource) -> Limit<'_> {
        let dataset = self;
        Limit { dataset, resource }
    }

    /// The limit above which keys are evicted, or else writes are refused.
    #[inline]
    pub fn data_limit(&self) -> Limit<'_> {
        self.limit(self.limits().resource())
    }
}

impl Limit<'_> {
    #[inline]
    fn configured_bytes(self) -> u64 {
        let limits = self.dataset.limits();
        match self.resource {
            Resource::Memory => limits.maxmemory_bytes,
            Resource::Disk => limits.maxdisk_bytes,
            Resource::Indexes => limits.maxmemory_bytes / 32 * EVICTED_ABOVE,
        }
    }

    /// The limit. `None` if it is not in force.
    #[inline]
    pub fn max_bytes(self) -> Option<u64> {
        let (capacity, limits) = (&self.dataset.capacity, self.dataset.limits());
        let has_maxdisk = limits.maxdisk_bytes > 0 && !capacity.cache.is_copy;
        let is_in_force = match self.resource {
            Resource::Memory => capacity.is_memory_cache(),
            Resource::Disk => has_maxdisk,
            Resource::Indexes => {
                has_maxdisk
                    && limits.maxmemory_bytes > 0
                    && (self.dataset.has_indexes() || self.dataset.label_bytes() > 0)
            }
        };
        let reduced = capacity
            .reduced_limit_bytes()
            .filter(|_| self.resource == Resource::Memory);
        is_in_force.then(|| reduced.unwrap_or_else(|| self.configured_bytes()))
    }

    /// The Region's bytes that count. Memory counts only if its keys may be evicted, or cannot go to the disk.
    pub fn used_bytes(self) -> u64 {
        match self.resource {
            Resource::Memory
                if !self.dataset.cache().evicts() && !self.dataset.is_memory_only() =>
            {
                0
            }
            Resource::Memory => self.dataset.data_bytes(),
            Resource::Disk => self.dataset.used_disk(),
            Resource::Indexes => self.dataset.databases.index_bytes() + self.dataset.label_bytes(),
        }
    }

    /// The bytes of all Regions of the node, whether or not they may be evicted.
    pub(super) fn node_bytes(self) -> u64 {
        let share = &self.dataset.capacity.share;
        match self.resource {
            Resource::Memory => self.dataset.data_bytes() + share.weight.others(),
            Resource::Disk => self.used_bytes() + share.used_disk.others(),
            Resource::Indexes => self.used_bytes() + share.indexes.others(),
        }
    }

    /// Whether the node has more than is configured. Memory that has reached its limit counts too.
    pub fn is_exceeded(self) -> bool {
        match (self.resource, self.configured_bytes()) {
            (_, 0) => false,
            (Resource::Memory, bytes) => self.node_bytes() >= bytes,
            (_, bytes) => self.node_bytes() > bytes,
        }
    }

    /// The bytes that would count in a cache, including unsaved changes. `None` while they are not known.
    pub fn bytes_as_cache(self) -> Option<u64> {
        let dataset = self.dataset;
        match self.resource {
            _ if dataset.is_empty() => Some(0),
            Resource::Memory => (!dataset.has_cold_keys()).then(|| dataset.data_bytes()),
            _ if dataset.is_counting_disk() => None,
            _ => Some(self.used_bytes() + dataset.unsaved_bytes() as u64),
        }
    }

    pub(super) fn fits_as_cache(self) -> bool {
        let limit = self.configured_bytes();
        // With `memory-only`, a full store is just above its limit, and has never had keys beyond memory.
        self.bytes_as_cache()
            .is_some_and(|bytes| bytes <= limit || self.dataset.is_memory_only())
    }

    /// Whether any key may be deleted for this limit. An expired key counts: its removal makes room too.
    pub fn has_victims(self) -> bool {
        let mut databases = self.dataset.databases.iter();
        let evicts = self.max_bytes().is_some() && self.dataset.cache().evicts();
        evicts && databases.any(|database| self.evictable_keys(database) > 0)
    }

    fn evictable_keys(self, database: &Database) -> u64 {
        match (self.resource, self.dataset.limits().policy.is_volatile()) {
            (Resource::Memory, true) => database.expiry.keys(),
            (Resource::Memory, false) => database.resident,
            (_, true) => database.expiring,
            (_, false) => database.counts.total(),
        }
    }

    /// The number of blessed keys, and the least number of other keys that the policy allows to be evicted.
    pub fn blessed_and_other_keys(self) -> (u64, u64) {
        let databases = self.dataset.databases.iter();
        databases.fold((0, 0), |(blessed, others), it| {
            let own = it.blessed.len() as u64;
            (
                blessed + own,
                others + self.evictable_keys(it).saturating_sub(own),
            )
        })
    }

    /// An estimate of the bytes of the keys that the policy allows to be evicted.
    pub fn evictable_bytes(self) -> u64 {
        if !self.dataset.cache().evicts() || self.dataset.shard.slots().is_empty() {
            return 0;
        }
        let databases = || self.dataset.databases.iter();
        if self.resource != Resource::Memory {
            let all: u64 = databases().map(|it| it.counts.total()).sum();
            let evictable: u64 = databases().map(|it| self.evictable_keys(it)).sum();
            return self.used_bytes() / all.max(1) * evictable;
        }
        let bytes = |it: &Database| match self.dataset.limits().policy.is_volatile() {
            true => it.data_bytes() as u64 / it.resident * it.expiry.keys(),
            false => it.data_bytes() as u64,
        };
        databases().filter(|it| it.resident > 0).map(bytes).sum()
    }

    /// The exact bytes of the keys that a volatile policy may evict from memory, if they are few. The estimate is useless then, because
    /// one large key without an expiry raises the average size. It takes a lookup for each key.
    pub fn few_evictable_bytes(self) -> Option<u64> {
        let dataset = self.dataset;
        let are_few = self.resource == Resource::Memory
            && dataset.cache().evicts()
            && dataset.limits().policy.is_volatile()
            && dataset.expiring_keys() <= FEW_KEYS as u64;
        let entries = are_few.then(|| dataset.expiring_from(0, FEW_KEYS))?;
        Some(entries.map(|(_, it)| it.allocated_bytes() as u64).sum())
    }

    /// The Region's part, by size, of the node's excess beyond `slack_bytes`. 0 if it has no victims.
    pub fn bytes_to_evict(self, slack_bytes: u64) -> u64 {
        if !self.has_victims() {
            return 0;
        }
        let (own, all) = (self.used_bytes(), self.node_bytes());
        let over = all.saturating_sub(self.configured_bytes() + slack_bytes);
        (u128::from(over) * u128::from(own)).div_ceil(all.max(1).into()) as u64
    }

    /// Extra bytes to free, so that the next write does not need a deletion.
    pub fn spare_bytes(self) -> u64 {
        self.max_bytes().unwrap_or(0) / SPARE_PARTS
    }
}
