//! The memory that the Regions of a node share, and reservations in it.
//!
//! `maxmemory` limits the sum of their data. A Region may take all that the others leave, and an equal share in any case. So an empty
//! Region does not starve: the large ones make room for it.
//!
//! A [`Headroom`] reserves memory for a load or a reply that is not counted yet. Other objects are dropped for it in advance.

use crate::dataset::Dataset;
use crate::sum::{Sum, SumShare};
use crate::types::Limits;

/// Headroom is `maxmemory` divided by this, at most. More would drop objects in use, and still not be enough.
const MOST_PARTS: u64 = 2;

/// The memory that all data sets of a node take. Clones share the counters.
#[derive(Clone, Default)]
pub struct StoreMemory {
    weight: Sum,
    used_disk: Sum,
    indexes: Sum,
    headroom: Sum,
}

/// One data set's share of the node's memory.
#[derive(Default)]
pub(crate) struct MemoryShare {
    /// The last reported value of [`Dataset::bytes_to_weigh`].
    pub(crate) weight: SumShare,
    /// The last reported value of [`Dataset::used_disk`].
    used_disk: SumShare,
    /// The last reported value of [`Dataset::index_bytes`].
    pub(crate) indexes: SumShare,
    headroom: Sum,
}

impl MemoryShare {
    /// A new share for another data set of the same node.
    pub(crate) fn beside(&self) -> Self {
        Self {
            weight: self.weight.sum().share(),
            used_disk: self.used_disk.sum().share(),
            indexes: self.indexes.sum().share(),
            headroom: self.headroom.clone(),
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

impl Dataset {
    /// Makes the memory limit apply to all data sets of the node together.
    pub fn share_memory(&mut self, store: &StoreMemory) {
        self.memory = MemoryShare {
            weight: store.weight.share(),
            used_disk: store.used_disk.share(),
            indexes: store.indexes.share(),
            headroom: store.headroom.clone(),
        };
        self.report_memory();
    }

    /// Sets `command-max-memory` for reads outside the log; an entry carries its own. `replies_bytes` is for the replies to all reads of a
    /// transaction or pipeline.
    pub fn set_command_max_bytes(&mut self, bytes: usize, replies_bytes: usize) {
        (self.command_max_bytes, self.replies_max_bytes) = (bytes, replies_bytes);
    }

    /// The limit for the replies to all reads of a transaction or pipeline.
    pub fn replies_max_bytes(&self) -> usize {
        self.replies_max_bytes
    }

    /// The `command-max-memory` for reads outside the log.
    pub fn command_max_bytes(&self) -> usize {
        self.command_max_bytes
    }

    /// The most bytes that a read outside the log may load: see [`Limits::load_limit`].
    pub fn read_load_max_bytes(&self) -> u64 {
        Limits::load_limit(self.maxmemory_bytes, self.replies_max_bytes) as u64
    }

    /// Reports this data set's memory, and its size on disk, to the node's other data sets.
    pub fn report_memory(&self) {
        self.memory.weight.set(self.bytes_to_weigh());
        self.memory.used_disk.set(self.used_disk());
        self.memory.indexes.set(self.index_bytes());
    }

    /// The size on disk that the other data sets have reported.
    pub(crate) fn used_disk_of_others(&self) -> u64 {
        self.memory.used_disk.others()
    }

    /// The bytes that the other data sets have reported.
    pub(crate) fn bytes_of_others(&self) -> u64 {
        self.memory.weight.others()
    }

    /// An empty reservation. After raising it, the caller runs [`Self::drop_cold`], or waits for the next slice of upkeep.
    pub fn headroom(&self) -> Headroom {
        Headroom(self.memory.headroom.share())
    }

    /// The reserved bytes, which must stay free.
    pub(crate) fn headroom_bytes(&self) -> u64 {
        self.memory
            .headroom
            .bytes()
            .min(self.maxmemory_bytes / MOST_PARTS)
    }
}
