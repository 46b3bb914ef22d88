//! The memory that the Regions of a node share, and reservations in it.
//!
//! `maxmemory` limits the sum of their data. A Region may take all that the others leave, and an equal share in any case. So an empty
//! Region does not starve: the large ones make room for it.
//!
//! A [`Headroom`] reserves memory for a load or a reply that is not counted yet. Other objects are dropped for it in advance.

use storage::sum::{Sum, SumShare};

use super::limit::Resource;
use super::{Capacity, SLACK_PARTS};
use crate::dataset::Dataset;

/// A cache keeps loading cold keys until memory exceeds the limit by the limit divided by this. The least used keys are then evicted, which
/// makes room for more.
const LOAD_PARTS: u64 = 8;

/// Headroom is `maxmemory` divided by this, at most. More would drop objects in use, and still not be enough.
const MOST_PARTS: u64 = 2;

/// The memory that all data sets of a node take. Clones share the counters.
#[derive(Clone, Default)]
pub struct StoreMemory {
    weight: Sum,
    used_disk: Sum,
    indexes: Sum,
    headroom: Sum,
    replies: Sum,
    unindexed: Sum,
}

/// One data set's share of the node's memory.
#[derive(Default)]
pub(super) struct MemoryShare {
    /// The last reported value of [`Dataset::bytes_to_weigh`].
    pub(super) weight: SumShare,
    /// The last reported value of [`Dataset::used_disk`].
    pub(super) used_disk: SumShare,
    /// The last reported memory of the search indexes and labels.
    pub(super) indexes: SumShare,
    headroom: Sum,
    replies: Sum,
    unindexed: Sum,
}

impl MemoryShare {
    /// A new share for another data set of the same node.
    pub(super) fn beside(&self) -> Self {
        Self {
            weight: self.weight.sum().share(),
            used_disk: self.used_disk.sum().share(),
            indexes: self.indexes.sum().share(),
            headroom: self.headroom.clone(),
            replies: self.replies.clone(),
            unindexed: self.unindexed.clone(),
        }
    }
}

/// Reserves bytes that are about to be used, for a collection being loaded or a reply that holds all of it. Released when dropped.
pub struct Headroom(SumShare);

impl Headroom {
    /// Sets the reservation to `bytes`, replacing the earlier amount.
    pub fn set(&mut self, bytes: u64) {
        self.0.set(bytes);
    }
}

/// Whether the indexes of a node may grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IndexRoom {
    /// They may.
    Free,
    /// They take half of `maxmemory`, so writes that would make them grow are refused.
    Scarce,
    /// They have grown further, and take no more keys.
    None,
}

impl Capacity {
    /// An empty reservation. After raising it, the caller runs [`Dataset::drop_cold`], or waits for the next slice of upkeep.
    pub fn headroom(&self) -> Headroom {
        Headroom(self.share.headroom.share())
    }

    /// An empty share of the node's data, for the values of a snapshot that is still arriving. Other Regions make room for them.
    pub fn arrival_reservation(&self) -> SumShare {
        self.share.weight.sum().share()
    }

    /// An empty share of the memory that the node's long reads are using for their replies.
    pub fn reply_reservation(&self) -> SumShare {
        self.share.replies.share()
    }

    /// An empty share of the memory that admitted writes may still add to the node's indexes.
    pub fn index_reservation(&self) -> SumShare {
        self.share.unindexed.share()
    }

    /// The limit of the process's memory, or 0 for no limit. A cache in memory returns 0: its limit counts only its data, as in Redis.
    pub fn process_limit_bytes(&self) -> u64 {
        match self.is_memory_cache() {
            true => 0,
            false => self.limits.maxmemory_bytes,
        }
    }

    /// For a cache in memory: the resident size at which the process is killed. `None` for any other data set, or if it is not known.
    pub fn fatal_bytes(&self) -> Option<u64> {
        Some(self.limits.machine_bytes).filter(|bytes| *bytes > 0 && self.is_memory_cache())
    }

    /// The limit of a cache in memory, if it is below `maxmemory` because the process is near [`Self::fatal_bytes`].
    #[inline]
    pub fn reduced_limit_bytes(&self) -> Option<u64> {
        (self.cache_budget_bytes).filter(|bytes| *bytes < self.limits.maxmemory_bytes)
    }

    /// `maxmemory` divided by `parts`, or all of `maxmemory` for a cache in memory. `None` without a limit.
    pub(crate) fn share_bytes(&self, parts: u64) -> Option<u64> {
        let parts = if self.is_memory_cache() { 1 } else { parts };
        (self.limits.maxmemory_bytes > 0).then(|| self.limits.maxmemory_bytes / parts)
    }

    /// The memory that a store's data may take, without the reserved bytes.
    fn unreserved_bytes(&self) -> u64 {
        let limit = self.limits.maxmemory_bytes;
        let reserved = self.share.headroom.bytes().min(limit / MOST_PARTS);
        let budget = self.data_budget_bytes.unwrap_or(limit);
        limit.min(budget).saturating_sub(reserved)
    }
}

impl Dataset {
    /// Makes the memory limit apply to all data sets of the node together.
    pub fn share_memory(&mut self, store: &StoreMemory) {
        self.capacity.share = MemoryShare {
            weight: store.weight.share(),
            used_disk: store.used_disk.share(),
            indexes: store.indexes.share(),
            headroom: store.headroom.clone(),
            replies: store.replies.clone(),
            unindexed: store.unindexed.clone(),
        };
        self.report_memory();
    }

    /// Reports this data set's memory, and its size on disk, to the node's other data sets.
    pub fn report_memory(&self) {
        let share = &self.capacity.share;
        share.weight.set(self.bytes_to_weigh());
        share.used_disk.set(self.used_disk());
        share
            .indexes
            .set(self.limit(Resource::Indexes).used_bytes());
    }

    /// Sets how much of the memory limit the data may take. The process needs the rest: for the engines' caches, the log, buffers and the
    /// allocator's free memory. Objects are dropped above this budget. Keys are evicted only above the limit itself.
    pub fn set_data_budget(&mut self, bytes: u64) {
        self.capacity.data_budget_bytes = Some(bytes);
    }

    /// Sets how much data a cache in memory may hold, whatever its `maxmemory`. Returns whether its limit has changed.
    pub fn set_cache_budget(&mut self, bytes: Option<u64>) -> bool {
        let before = self.capacity.reduced_limit_bytes();
        self.capacity.cache_budget_bytes = bytes;
        self.capacity.reduced_limit_bytes() != before
    }

    /// The bytes that are compared with the memory limit. For a cache in memory, these are its keys and values. Otherwise unsaved
    /// changes count too, up to a quarter of the limit. Dropping more objects would not shrink them, and they are written soon
    /// ([`Self::checkpoint_bytes`]).
    pub(crate) fn bytes_to_weigh(&self) -> u64 {
        let counted = match self.capacity.is_memory_cache() {
            true => 0,
            false => self.waiting_bytes().min(self.limits().maxmemory_bytes / 4),
        };
        self.data_bytes() + counted
    }

    /// The bytes above which objects are dropped. For a store, this leaves room for the rest of the process.
    pub(crate) fn drop_above_bytes(&self) -> u64 {
        let of_node = self.node_drops_above_bytes();
        self.capacity.share.weight.allowance(of_node)
    }

    /// Whether the node has too much in memory, and other Regions must drop objects.
    pub fn is_crowded(&self) -> bool {
        let own = self.bytes_to_weigh();
        self.limits().maxmemory_bytes > 0
            && own <= self.drop_above_bytes()
            && own + self.capacity.share.weight.others() > self.node_drops_above_bytes()
    }

    fn node_drops_above_bytes(&self) -> u64 {
        let limit = self.limits().maxmemory_bytes;
        match self.capacity.is_memory_cache() {
            true if self.cache().evicts() && self.cache().chooses => u64::MAX,
            true => limit.saturating_add(limit / SLACK_PARTS),
            false => self.capacity.unreserved_bytes(),
        }
    }

    /// Whether there is room to load objects without a client's request.
    pub(crate) fn has_room_to_load(&self) -> bool {
        let (limit, weight) = (self.limits().maxmemory_bytes, &self.capacity.share.weight);
        let most = match self.capacity.is_memory_cache() {
            true => weight.allowance(limit.saturating_add(limit / LOAD_PARTS)),
            false if limit == 0 => return true,
            false => self.drop_above_bytes(),
        };
        self.bytes_to_weigh() < most
    }

    /// Whether a cache in memory lacks keys that are on disk, and has room for them.
    pub fn is_to_load_more(&self) -> bool {
        self.capacity.wants_all_keys() && self.has_cold_keys() && self.has_room_to_load()
    }

    /// The memory of the node's indexes, and the memory of which they may take a part: `maxmemory`, or else what the keys leave of the machine's.
    pub fn index_memory(&self) -> (u64, u64) {
        let bytes = self.limit(Resource::Indexes).node_bytes();
        let limit = match (self.limits().maxmemory_bytes, self.limits().machine_bytes) {
            (0, 0) => u64::MAX,
            (0, machine) => {
                let of_keys = self
                    .limit(Resource::Memory)
                    .node_bytes()
                    .saturating_sub(bytes);
                machine.saturating_sub(of_keys).max(machine / 8)
            }
            (maxmemory, _) => maxmemory,
        };
        (bytes, limit)
    }

    /// Whether the indexes have used half of the room after which writes are refused.
    pub fn are_indexes_half_full(&self) -> bool {
        let (bytes, limit) = self.index_memory();
        !self.capacity.is_memory_cache() && bytes > limit / 4
    }

    /// The memory that admitted writes may add to the indexes. It ends halfway between [`IndexRoom::Scarce`] and [`IndexRoom::None`].
    pub fn free_index_bytes(&self) -> u64 {
        let (bytes, limit) = self.index_memory();
        match self.capacity.is_memory_cache() {
            true => u64::MAX,
            false => (limit / 16 * 9).saturating_sub(bytes),
        }
    }

    /// Indexes cannot be dropped from memory as keys can. In a cache, eviction keeps them small.
    pub fn index_room(&self) -> IndexRoom {
        let (bytes, limit) = self.index_memory();
        match self.capacity.is_memory_cache() {
            true if bytes > limit => IndexRoom::None,
            false if bytes > limit / 8 * 5 => IndexRoom::None,
            false if bytes > limit / 2 => IndexRoom::Scarce,
            _ => IndexRoom::Free,
        }
    }
}
