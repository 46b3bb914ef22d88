//! The values that INFO reports. They are gathered first, as plain values, so that the text can be tested without a server.

use std::sync::Arc;

use base::config::Settings;
use base::notify::tracking::Figures;
use base::stats::Histogram;
use base::stats::process::{CpuTimes, ProcessMemory};
use commands::script::Kept;
use keyspace::dataset::DatasetStats;
use node::region::IndexStatus;
use node::services::backups::BackupFacts;
use node::services::imports::ImportsFacts;
use node::services::saves::SavesFacts;
use node::store::counters::Rates;
use os::allocator::Fragmentation;
use raftstore::Status;
use state_machine::MemoryOnlyStatus;
use state_machine::backlog::BacklogFacts;
use storage::ids::StoreId;
use storage::level::Level;
use storage::proto::shard::Master;
use storage::proto::store::Primary;
use transport::{LinkStatus, SnapshotProgress};

use super::regions::{RegionFacts, Sharding};
use crate::admin::replicas::Replicas;

/// Everything that the sections need.
#[derive(Debug)]
pub struct InfoFacts {
    /// The configuration in force.
    pub settings: Arc<Settings>,
    /// The level in force.
    pub level: Level,
    /// The file that the node was started with; empty if there is none.
    pub config_file: String,
    /// The commit of this build: [`node::services::Shared::commit`].
    pub commit: &'static str,
    /// 40 hexadecimal digits, new at every start.
    pub run_id: String,
    /// Unix time, microseconds.
    pub unix_time_us: u64,
    /// Time since the start.
    pub uptime_seconds: u64,
    /// Connections.
    pub clients: ClientFacts,
    /// Memory of the process and of the machine.
    pub memory: ProcessMemory,
    /// Fragmentation, and the work against it.
    pub defrag: DefragFacts,
    /// The sum over this node's Regions. The counters include Regions that have ended.
    pub data: DatasetStats,
    /// Those that this node is building.
    pub index_status: IndexStatus,
    /// The cluster's id.
    pub cluster_id: [u8; 16],
    /// Scripts and functions.
    pub scripts: Kept,
    /// Memory of the Lua states that run them.
    pub lua_bytes: u64,
    /// The highest observed memory of the data set and the clients together.
    pub peak_bytes: u64,
    /// The state of checkpoints, RDB files and imports.
    pub persistence: Persistence,
    /// The counters since the start or the last CONFIG RESETSTAT.
    pub counters: CounterFacts,
    /// CPU time used.
    pub cpu: CpuTimes,
    /// The Root's Peer.
    pub raft: Status,
    /// Whether the cluster is sharded.
    pub sharding: Sharding,
    /// The number of Regions in the cluster.
    pub region_count: usize,
    /// Replicas per Region; 0 if every node has every Region.
    pub shard_replicas: u32,
    /// The Regions that this node has, the Root first.
    pub regions: Vec<RegionFacts>,
    /// How long this node may answer reads on its own, in nanoseconds; `u64::MAX` if unlimited.
    pub lease_ns: u64,
    /// Clients of all nodes that wait for keys here, because this node leads.
    pub waiting_clients: usize,
    /// The log says that the cluster is a cache.
    pub is_cache: bool,
    /// The cluster-wide directives in which the nodes differ.
    pub differing: Vec<&'static str>,
    /// The links to the other nodes.
    pub links: Vec<LinkStatus>,
    /// The snapshot that this node is receiving.
    pub receiving: Option<SnapshotProgress>,
    /// The other voters.
    pub replicas: Replicas,
    /// The replicas that count for `min-replicas-to-write`; `None` while that is off.
    pub good_replicas: Option<u64>,
    /// The leader's host and port, when this node reports itself as its replica.
    pub master: Option<(String, u16)>,
    /// The Redis server that the cluster copies.
    pub primary: Option<Primary>,
    /// The links, if that is a Redis Cluster.
    pub masters: Vec<(Master, Primary)>,
    /// Replicas of Regions on nodes to which this node has no link.
    pub missing_copies: usize,
    /// The stream for replicas of Redis.
    pub backlog: Option<BacklogFacts>,
    /// How backups are doing.
    pub backups: BackupFacts,
    /// This node's id.
    pub store_id: StoreId,
    /// Commands that were called or refused since the last CONFIG RESETSTAT.
    pub commands: Vec<CommandCounters>,
    /// Error codes and how often each was returned.
    pub errors: Vec<(String, u64)>,
    /// The keys that this node's cross-Region transactions have used most in the last minute, and how often.
    pub crossing_keys: Vec<(Vec<u8>, u64)>,
    /// Databases that have keys, counted as DBSIZE does.
    pub databases: Vec<DatabaseFacts>,
}

impl InfoFacts {
    /// The hits of keys that were in memory.
    pub fn keyspace_hits_memory(&self) -> u64 {
        self.data.hits.saturating_sub(self.data.disk_hits)
    }

    /// The number of keys in all databases.
    pub fn keys(&self) -> u64 {
        self.regions.iter().filter_map(RegionFacts::keys).sum()
    }

    /// The Peers of all Regions, the Root's first.
    pub fn rafts(&self) -> impl Iterator<Item = &Status> {
        std::iter::once(&self.raft).chain(self.regions.iter().skip(1).map(|region| &region.raft))
    }

    /// The size of the logs of all Regions.
    pub fn log_bytes(&self) -> u64 {
        self.rafts().map(|raft| raft.log_bytes).sum()
    }

    /// `used_memory`: the data set and the buffers of clients.
    pub fn used_bytes(&self) -> u64 {
        self.data.memory_bytes + self.scripts.compiled_bytes + self.clients.memory_bytes
    }
}

/// Connections, now.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClientFacts {
    /// Open connections of clients.
    pub connected: u64,
    /// Channels, patterns and shard channels that clients of this node have subscribed to.
    pub subscribed: [usize; 3],
    /// Clients that have subscribed to any.
    pub subscribers: usize,
    /// Clients that watch keys.
    pub watching: usize,
    /// Figures of CLIENT TRACKING: the clients, and what they cache.
    pub tracking: Figures,
    /// Clients whose command waits for other clients, or for the end of CLIENT PAUSE.
    pub blocked: u64,
    /// Blocked clients with a timeout.
    pub with_timeout: usize,
    /// Keys that clients of all nodes wait for; known to the leader.
    pub awaited_keys: usize,
    /// Memory of all connections.
    pub memory_bytes: u64,
    /// The largest buffer of requests.
    pub largest_input_bytes: u64,
    /// The most reply bytes that wait for one client.
    pub largest_output_bytes: u64,
}

/// What is on disk.
#[derive(Clone, Debug, Default)]
pub struct Persistence {
    /// The log's tail is being replayed, or no leader is known yet.
    pub is_loading: bool,
    /// A checkpoint is being written.
    pub is_checkpointing: bool,
    /// Changes of keys since the last RDB file, or since the start.
    pub changes: u64,
    /// Unix time of the last durable checkpoint.
    pub last_checkpoint_seconds: u64,
    /// RDB files that were written.
    pub saves: SavesFacts,
    /// RDB files that are loaded.
    pub imports: ImportsFacts,
    /// Whether keys are left off the disk.
    pub memory_only: MemoryOnlyStatus,
}

/// What was counted since the start or the last CONFIG RESETSTAT.
#[derive(Clone, Copy, Debug, Default)]
#[expect(missing_docs, reason = "the fields are named as in INFO")]
pub struct CounterFacts {
    pub connections_received: u64,
    pub commands_processed: u64,
    pub net_input_bytes: u64,
    pub net_output_bytes: u64,
    pub rates: Rates,
    pub rejected_connections: u64,
    /// Full syncs of replicas of Redis, partial ones, and refused partial ones.
    pub syncs: [u64; 3],
    pub evicted_clients: u64,
    pub client_query_buffer_limit_disconnections: u64,
    pub client_output_buffer_limit_disconnections: u64,
    /// Time during which data exceeded its limit and keys had to be evicted.
    pub eviction_exceeded_ms: u64,
    pub error_replies: u64,
    pub lazyfree_pending_objects: u64,
    pub lazyfreed_objects: u64,
    /// Keys that are only on disk, while the node loads its keys after a start.
    pub keys_to_load: u64,
    /// Refused logins, commands, keys, channels and databases.
    pub acl_denials: [u64; 5],
    pub follower_reads: u64,
    pub follower_read_backoffs: u64,
    pub cross_region_transactions: u64,
    pub cross_region_batches: u64,
    pub cross_region_runs: u64,
    pub cross_region_waits: u64,
}

/// One command in `commandstats`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandCounters {
    /// `get`, `config|set`.
    pub name: String,
    /// Executed.
    pub calls: u64,
    /// Total execution time.
    pub micros: u64,
    /// Refused before it was executed.
    pub rejected: u64,
    /// Executed and answered with an error.
    pub failed: u64,
    /// How long clients waited for it.
    pub latency: Histogram,
}

/// One database in `keyspace`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DatabaseFacts {
    /// 0 to 15.
    pub index: u8,
    /// Keys.
    pub keys: u64,
    /// Keys with an expiry.
    pub expires: u64,
    /// Mean time to live of the keys with an expiry.
    pub avg_ttl_ms: u64,
}

/// The state of defragmentation.
#[derive(Clone, Copy, Debug, Default)]
pub struct DefragFacts {
    /// The pages of the keys, as last measured.
    pub pages: Fragmentation,
    /// The CPU percentage that the present run may use, or 0.
    pub running_percent: u32,
    /// The time that it has worked.
    pub busy_ms: u64,
    /// Hits and misses of allocations, and of keys.
    pub counts: [u64; 4],
}

impl DefragFacts {
    /// The memory of the keys' pages, divided by that of the keys. 1 before the first measurement.
    pub fn ratio(&self) -> f64 {
        self.pages.active_bytes.max(1) as f64 / self.pages.allocated_bytes.max(1) as f64
    }
}
