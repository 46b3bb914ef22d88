//! The state that all connections of a node share besides the data, and how it is kept in sync with the other nodes.
//!
//! | file | what it holds |
//! |---|---|
//! | [`registry`], `handlers` | every command by name; the kinds of handlers |
//! | [`users`], [`settings`] | changes of users and of settings, on all nodes |
//! | [`pubsub`], [`events`] | messages to subscribers on all nodes; keyspace notifications |
//! | [`feeds`] | keyspace notifications and invalidations from placed Regions |
//! | [`remote_snapshots`] | the logs and checkpoints of such Regions, for the node that makes backups |
//! | [`clients`] | CLIENT LIST, KILL, UNBLOCK and PAUSE, among the clients of all nodes |
//! | [`members`], [`good_replicas`] | the nodes as clients know them; the replicas that count for `min-replicas-to-write` |
//! | [`cache`], [`defrag`] | whether keys may be evicted; returning fragmented memory |
//! | [`memory_guard`] | the memory limit of the machine or container, and the sockets' share of it |
//! | [`resets`] | what follows when `memory-only` has lost keys |
//! | [`request_memory`] | the limit for large requests on their way |
//! | [`known_scripts`] | scripts that may share an entry |
//! | [`imports`], [`saves`], [`backups`], [`link`] | the status of imports, RDB files, backups and REPLICAOF |

pub mod backups;
pub mod cache;
pub mod clients;
pub mod defrag;
pub mod events;
pub mod feeds;
pub mod good_replicas;
mod handlers;
pub mod imports;
pub mod known_scripts;
pub mod link;
pub mod members;
pub mod memory_guard;
pub mod pubsub;
pub mod registry;
pub mod remote_snapshots;
pub mod request_memory;
pub mod resets;
pub mod saves;
pub mod settings;
pub mod standby;
pub mod users;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use base::session::ClientRegistry;

use crate::route::Regions;
use crate::store::Store;

pub use handlers::{
    AdminCall, AdminCommand, AdminFuture, AdminHandler, SessionCommand, SessionHandler,
};

/// The state that every connection and every admin command sees.
pub struct Shared {
    /// This node.
    pub store: Arc<Store>,
    /// The data.
    pub regions: Regions,
    /// Every command.
    pub registry: registry::Registry,
    /// The commit that the program was built from, for INFO.
    pub commit: &'static str,
    /// Every connection.
    pub clients: ClientRegistry,
    /// Other nodes that do not know of a pause yet, or of its end.
    pub late: clients::Late,
    /// Holds writes while Sentinel clients leave this node.
    pub write_hold: clients::WriteHold,
    /// The subscriptions, and the state of Pub/Sub between nodes.
    pub pubsub: pubsub::PubSub,
    /// The feeds that bring listeners the events of placed Regions.
    pub feeds: feeds::Feeds,
    /// The leader may not evict, though the data exceeds the limit.
    pub eviction_is_held_back: AtomicBool,
    /// The settings of all nodes.
    pub settings: settings::SettingsComparison,
    /// For `min-replicas-to-write`.
    pub good_replicas: good_replicas::GoodReplicas,
    /// Until when the users that this node knows are current.
    pub users_lease: users::UsersLease,
    /// The room for large requests.
    pub request_memory: request_memory::RequestMemory,
    /// Scripts that may share an entry.
    pub known_scripts: known_scripts::Known,
    /// RDB files that were written.
    pub saves: Arc<saves::Saves>,
    /// How backups are doing.
    pub backups: backups::Backups,
    /// The checkpoints that other nodes read for a backup.
    pub remote_snapshots: remote_snapshots::RemoteSnapshots,
    /// How the standby site is doing.
    pub standby: standby::Standby,
    /// How REPLICAOF is doing.
    pub link: link::PrimaryLink,
    /// RDB files that are loaded.
    pub imports: Arc<imports::Imports>,
    /// Whether clients can connect: not yet while a file is imported, and no more once the process stops.
    pub accepts_clients: AtomicBool,
}

impl Shared {
    /// Creates the state of a node that has no clients yet.
    pub fn new(
        store: Arc<Store>,
        regions: Regions,
        registry: registry::Registry,
        standby: standby::Standby,
        commit: &'static str,
    ) -> Self {
        Self {
            clients: ClientRegistry::new(store.id),
            feeds: feeds::Feeds::default(),
            remote_snapshots: remote_snapshots::RemoteSnapshots::default(),
            store,
            regions,
            registry,
            standby,
            commit,
            late: Default::default(),
            write_hold: Default::default(),
            pubsub: Default::default(),
            eviction_is_held_back: AtomicBool::new(false),
            settings: Default::default(),
            good_replicas: Default::default(),
            users_lease: Default::default(),
            request_memory: Default::default(),
            known_scripts: Default::default(),
            saves: Arc::default(),
            backups: Default::default(),
            link: Default::default(),
            imports: Arc::default(),
            accepts_clients: AtomicBool::new(false),
        }
    }

    /// Whether this node calls itself a replica, because clients of Redis Cluster and of Sentinel look for one master. Without such a
    /// dialect every node forwards commands, and calls itself a master.
    pub fn says_replica(&self) -> bool {
        self.store.config.load().speaks_dialect()
            && !self.regions.root().leads()
            && !self.is_one_of_masters()
    }

    /// Whether clients of Redis Cluster see each node as the master of the slots that it leads.
    pub fn is_one_of_masters(&self) -> bool {
        self.store.cluster_enabled && self.regions.is_sharded()
    }
}
