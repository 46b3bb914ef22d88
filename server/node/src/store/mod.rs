//! The state of the node as a whole, outside its Regions: identity, configuration, clock, disk, and the links to other nodes.

pub mod counters;
pub mod pause;

use std::borrow::Borrow;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use base::acl::CommandDirectory;
use base::acl::databases::DbCount;
use base::config::Config;
use base::notify::tracking::Tracking;
use base::stats::Stats;
use os::tls::Tls;
use raftstore::{LogicalTime, ReadLeases};
use smallvec::SmallVec;
use state_machine::AllCalled;
use storage::engine::reserve::Reserve;
use storage::ids::StoreId;
use tokio::runtime::Handle;
use tokio::sync::watch;
use transport::Transport;

/// How the node is to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopMode {
    /// Keep running.
    No,
    /// With a last checkpoint.
    Checkpoint,
    /// With a last checkpoint; then the process starts again.
    Restart,
    /// At once, without a checkpoint: the log has everything.
    Now,
}

/// One server process. All its threads share it.
pub struct Store {
    /// Its id in the cluster.
    pub id: StoreId,
    /// The cluster's id.
    pub cluster_id: [u8; 16],
    /// The number drawn when the data directory was made. This node's files carry it.
    pub birth: u64,
    /// Forty hexadecimal digits, new at every start.
    pub run_id: String,
    /// When this process started.
    pub started: Instant,
    /// The configuration.
    pub config: Arc<Config>,
    /// Whether clients are served as Redis Cluster serves them (`cluster-enabled`).
    pub cluster_enabled: bool,
    /// The databases that its clients may use (`databases`).
    pub databases: DbCount,
    /// The TLS configuration for new connections.
    pub tls: Arc<Tls>,
    /// The time by which keys expire.
    pub time: Arc<LogicalTime>,
    /// Knows the free space of the disk.
    pub reserve: Arc<Reserve>,
    /// The users that it knows.
    pub users: Arc<CommandDirectory>,
    /// The keys that its tracking clients cache.
    pub tracking: Arc<Tracking>,
    /// Its latencies, slow log and hot keys.
    pub stats: Arc<Stats>,
    /// The commands that scripts have called, and the clients that run MONITOR.
    pub called: Arc<AllCalled>,
    /// Counters for INFO.
    pub counters: counters::Counters,
    /// CLIENT PAUSE.
    pub pause: pause::ClientPause,
    /// Whether a leader removes expired keys on its own.
    pub active_expire: Arc<AtomicBool>,
    /// Whether an answer may rest on a lease.
    pub read_leases: ReadLeases,
    /// Whether the data that `self-repair` has moved aside still exists.
    pub has_damaged_data: AtomicBool,
    /// Whether all members understand every call in its typed form: see [`crate::rpc::marks`].
    pub sends_typed_calls: AtomicBool,
    /// Tells this cluster from another one with the same `cluster_id`.
    pub cluster_identity: raftstore::SharedIdentity,
    /// Whether RAFT.NODE DRAIN has taken this node out of service.
    pub is_drained: AtomicBool,
    /// Tells the process to stop.
    pub stop: watch::Sender<StopMode>,
    /// The main thread's runtime, for work that must not delay the I/O threads or the links' thread.
    pub background: Handle,
    /// The links to other nodes, set once they are started. Read it through [`Self::transport`].
    pub transport: OnceLock<Arc<Transport>>,
    /// The state of the generator behind [`Self::random`].
    pub random: AtomicU64,
}

impl Store {
    /// The links to other nodes; `None` for a single node, and until they are started.
    pub fn transport(&self) -> Option<&Arc<Transport>> {
        self.transport.get()
    }

    /// All other nodes that this one has links to, or tries to have.
    pub fn others(&self) -> SmallVec<StoreId, 4> {
        self.transport().map(|it| it.others()).unwrap_or_default()
    }

    /// Whether `store` is this node, or has a link to it right now.
    pub fn reaches(&self, store: StoreId) -> bool {
        store == self.id || self.transport().is_some_and(|it| it.is_connected(store))
    }

    /// For how long a command is held during an election.
    pub fn election_hold(&self) -> Duration {
        Duration::from_millis(self.config.load().election_hold_ms)
    }

    /// A number for reads that choose at random; two calls differ.
    pub fn random(&self) -> u64 {
        // Mixed, or the sequences that successive reads draw from it would be shifted copies of each other.
        storage::random::next(
            &mut self
                .random
                .fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed),
        )
    }

    /// Whether this node knows of no users after this version, and of no pause.
    pub fn has_users_without_pause(&self, version: u64) -> bool {
        self.users.version() <= version && self.pause.mode().is_none()
    }
}

/// Stops the process after the engine has failed in a read. If it continued, it could answer from missing data.
pub fn unreadable<T>(error: impl Borrow<storage::Error>) -> T {
    raftstore::fatal("cannot read the kv engine", error.borrow())
}
