//! What belongs to the Store, and to none of its Regions: identity, configuration, clock, disk, and the links to other Stores.

pub mod pause;
pub mod stats;

use std::borrow::Borrow;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use base::acl::Directory;
use base::acl::databases::DbCount;
use base::config::Config;
use base::insight::Insight;
use base::notify::tracking::Tracking;
use base::os::tls::Tls;
use machine::AllCalled;
use raftstore::LogicalTime;
use smallvec::SmallVec;
use storage::engine::reserve::Reserve;
use storage::ids::StoreId;
use tokio::runtime::Handle;
use tokio::sync::watch;
use transport::Transport;

/// How the Store is to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// Not at all.
    No,
    /// With a last checkpoint.
    Checkpoint,
    /// With a last checkpoint; then the process starts again.
    Restart,
    /// At once: the log has everything.
    Now,
}

/// One server process. All its threads share it.
pub struct Store {
    /// Its id in the cluster.
    pub id: StoreId,
    /// The cluster.
    pub cluster_id: [u8; 16],
    /// The number drawn when the data directory was made. This Store's files carry it.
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
    /// What TLS connections begin with.
    pub tls: Arc<Tls>,
    /// The time by which keys expire.
    pub time: Arc<LogicalTime>,
    /// Knows the free space of the disk.
    pub reserve: Arc<Reserve>,
    /// The users that it knows.
    pub users: Arc<Directory>,
    /// Copies that its clients keep.
    pub tracking: Arc<Tracking>,
    /// What it measures of itself.
    pub insight: Arc<Insight>,
    /// What scripts have called, and who monitors commands.
    pub called: Arc<AllCalled>,
    /// Counters for INFO.
    pub stats: stats::Stats,
    /// CLIENT PAUSE.
    pub pause: pause::Pause,
    /// Whether a leader removes expired keys on its own.
    pub active_expire: Arc<AtomicBool>,
    /// Tells the process to stop.
    pub stop: watch::Sender<Stop>,
    /// The main thread's runtime, for what the threads of clients and links shall not wait for.
    pub background: Handle,
    /// See [`Self::transport`].
    pub transport: OnceLock<Arc<Transport>>,
    /// See [`Self::random`].
    pub random: AtomicU64,
}

impl Store {
    /// The links to other Stores; `None` for a single Store, and until they are started.
    pub fn transport(&self) -> Option<&Arc<Transport>> {
        self.transport.get()
    }

    /// All other nodes that this one has links to, or tries to have.
    pub fn others(&self) -> SmallVec<[StoreId; 4]> {
        self.transport().map(|it| it.others()).unwrap_or_default()
    }

    /// Whether that is this Store, or one to which it has a link just now.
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
}

/// Stops the process: the engine has failed under a read, and serving on could answer from what is not there.
pub fn unreadable<T>(error: impl Borrow<storage::Error>) -> T {
    raftstore::fatal("cannot read the kv engine", error.borrow())
}
