//! The settings of a world.

use storage::engine::Durability;
use storage::level::{self, Level};

use super::Sabotage;
use super::network::NetworkFaults;

/// The settings of a world.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The source of all randomness.
    pub seed: u64,
    /// The number of nodes. All are voters.
    pub stores: u64,
    /// The level that their version supports at first.
    pub executes: Level,
    /// The network.
    pub faults: NetworkFaults,
    /// Bytes of log that are kept for followers that are behind.
    pub log_retention_bytes: u64,
    /// How logs are written.
    pub durability: Durability,
    /// The directive `read-leases`.
    pub read_leases: bool,
    /// A pause stops the node's clocks too, as when a host pauses a virtual machine.
    pub pauses_stop_clocks: bool,
    /// The directive `memory-only`.
    pub memory_only: bool,
    /// Machines may lose power. Otherwise the swarm only kills processes.
    pub loses_power: bool,
    /// The swarm wipes one node's disk, instead of changing members.
    pub loses_disk: bool,
    /// Writes of the log take up to this long. With 0 they take no time.
    pub longest_write_ms: u64,
    /// Otherwise wall clocks are seconds apart, and a clock that is ahead lets keys expire early.
    pub has_right_clocks: bool,
    /// Nodes run the tasks of sharding, and the checkers see each entry by itself.
    pub may_shard: bool,
    /// The swarm rolls disks back and starts second clusters, instead of changing members.
    pub has_accidents: bool,
    /// The cluster has change streams, which the clients feed and consume.
    pub has_changes: bool,
    /// Nodes run the tasks of a standby site.
    pub has_sites: bool,
    /// The broken rule.
    pub sabotage: Sabotage,
}

impl Options {
    /// Three nodes and a reliable network.
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            stores: 3,
            executes: level::NEWEST,
            faults: NetworkFaults::RELIABLE,
            log_retention_bytes: 1 << 20,
            durability: Durability::Synced,
            read_leases: true,
            pauses_stop_clocks: false,
            memory_only: false,
            loses_power: true,
            loses_disk: false,
            longest_write_ms: 0,
            has_right_clocks: false,
            may_shard: false,
            has_accidents: false,
            has_changes: false,
            has_sites: false,
            sabotage: Sabotage::None,
        }
    }

    /// Like [`Self::new`], with logs that are synced once a second.
    pub fn unsynced(seed: u64) -> Self {
        Self {
            durability: Durability::Buffered,
            ..Self::new(seed)
        }
    }

    /// Like [`Self::new`], with `memory-only yes`.
    pub fn memory_only(seed: u64) -> Self {
        Self {
            memory_only: true,
            ..Self::unsynced(seed)
        }
    }

    /// These options, with a broken rule.
    pub fn with(self, sabotage: Sabotage) -> Self {
        Self { sabotage, ..self }
    }

    pub(super) fn for_sharding(self) -> Self {
        Self {
            may_shard: true,
            longest_write_ms: self.longest_write_ms.max(2),
            has_right_clocks: self.seed % 4 < 2 && !self.pauses_stop_clocks,
            ..self
        }
    }
}
