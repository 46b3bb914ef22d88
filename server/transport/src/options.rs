//! The options and limits of a transport.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use os::poller::Poller;
use os::tls::Tls;
use storage::ids::StoreId;
use thiserror::Error;
use tracing::warn;

/// The address of a node that may connect to this one, but cannot be dialed.
pub const UNKNOWN_ADDRESS: &str = "an unknown address";

/// A shorter secret can be guessed by an attacker who has recorded one handshake.
const SECRET_ADVISED_BYTES: usize = 16;

/// This node's identity, its peers, and the settings of its links.
#[derive(Clone)]
pub struct TransportConfig {
    /// This node's id.
    pub store_id: StoreId,
    /// The cluster's id, the same on all nodes.
    pub cluster_id: [u8; 16],
    /// The cluster secrets, all non-empty. One is the same on all nodes; the others are accepted during a rotation.
    pub secrets: Vec<Vec<u8>>,
    /// Where to accept peers.
    pub listen: SocketAddr,
    /// Every node of the cluster with the `host:port` of its peer link, or with several. This node itself may be among them.
    pub peers: Vec<(StoreId, String)>,
    /// Ids from here on were never given: a node with one of them may be a new member that this node does not know yet.
    pub next_store: StoreId,
    /// Where received snapshots are written.
    pub snapshot_dir: PathBuf,
    /// The TLS settings and certificates for the links.
    pub tls: Arc<Tls>,
    /// Reads the incoming Raft messages. A thread must keep waiting on it.
    pub poller: Arc<Poller>,
    /// Time-outs and bounds.
    pub options: TransportOptions,
}

impl fmt::Debug for TransportConfig {
    /// Everything but the secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TransportConfig")
            .field("store_id", &self.store_id)
            .field("listen", &self.listen)
            .field("peers", &self.peers)
            .field("snapshot_dir", &self.snapshot_dir)
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}

/// Time-outs and bounds of the links. The defaults are for a local network.
#[derive(Clone, Debug)]
pub struct TransportOptions {
    /// The limit for resolving a name, and for connecting to one of its addresses. It is short, because TCP resends a lost first
    /// packet only after a second.
    pub connect_timeout: Duration,
    /// The limit from connecting to being authenticated, on both sides.
    pub handshake_timeout: Duration,
    /// The time between two pings. It is also the resolution of a link's other timeouts.
    pub ping_interval: Duration,
    /// A connection that is silent for this long counts as broken.
    pub silence_limit: Duration,
    /// The first wait before dialing again.
    pub backoff_first: Duration,
    /// The longest wait before dialing again.
    pub backoff_longest: Duration,
    /// The most raft messages queued for one peer; more are dropped. As many again may be about to be written.
    pub raft_queue_messages: usize,
    /// The most bytes of raft messages queued for one peer; more are dropped. As many again may be about to be written. A large message
    /// counts as only a fraction of this limit.
    pub raft_queue_bytes: usize,
    /// The most requests queued for forwarding to one peer; more get `NotSent`.
    pub forward_queued: usize,
    /// The most bytes of requests queued for one peer; more get `NotSent`. It also limits the answers that wait for one peer: above it,
    /// that peer's requests are not read.
    pub forward_queued_bytes: usize,
    /// The most unanswered requests to one peer; more wait in the queue.
    pub forward_in_flight: usize,
    /// How long a forwarded request waits for its answer.
    pub forward_timeout: Duration,
    /// The rate limit for all snapshots that this node sends. 0 means no limit, and `None` adapts to the clients' load.
    pub snapshot_bytes_per_second: Option<u64>,
    /// How long both sides of a snapshot wait for a broken link to come back. After that, the transfer fails.
    pub snapshot_timeout: Duration,
    /// The most accepted connections that are not authenticated yet. Above it, the oldest is closed.
    pub unauthenticated_connections: usize,
}

impl Default for TransportOptions {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(1),
            handshake_timeout: Duration::from_secs(3),
            ping_interval: Duration::from_millis(500),
            silence_limit: Duration::from_secs(3),
            backoff_first: Duration::from_millis(50),
            backoff_longest: Duration::from_secs(1),
            raft_queue_messages: 4096,
            raft_queue_bytes: 64 * 1024 * 1024,
            forward_queued: 16 * 1024,
            forward_queued_bytes: 64 * 1024 * 1024,
            forward_in_flight: 16 * 1024,
            forward_timeout: Duration::from_secs(10),
            snapshot_bytes_per_second: None,
            snapshot_timeout: Duration::from_secs(60),
            unauthenticated_connections: 64,
        }
    }
}

/// Why a transport does not start. Says what to do.
#[derive(Debug, Error)]
pub enum StartError {
    /// The peer port cannot be bound.
    #[error("cannot listen for peers on {address}: {source}; is another process using the port?")]
    Listen {
        /// The address asked for.
        address: SocketAddr,
        /// The system's reason.
        source: io::Error,
    },
    /// The number of this process cannot be drawn.
    #[error("cannot get random numbers from the system: {0}")]
    Random(#[from] getrandom::Error),
    /// Peers without a secret would accept anyone.
    #[error(
        "cluster-peers needs a cluster-secret: choose a long random one, the same on all nodes"
    )]
    NoSecret,
    /// A node id or an address is invalid.
    #[error("cluster-peers: {0}")]
    Peers(String),
}

impl TransportConfig {
    /// Whether other nodes may connect. Any node with a secret listens, so that others can join it.
    pub(crate) fn listens(&self) -> bool {
        !self.secrets.is_empty()
    }

    /// Whether any node but this one is listed.
    pub(crate) fn has_peers(&self) -> bool {
        self.peers.iter().any(|(store, _)| *store != self.store_id)
    }

    pub(crate) fn check(&self) -> Result<(), StartError> {
        if !self.has_peers() {
            return Ok(());
        }
        let Some(shortest) = self.secrets.iter().map(Vec::len).min() else {
            return Err(StartError::NoSecret);
        };
        if shortest < SECRET_ADVISED_BYTES {
            warn!(
                "cluster-secret has only {shortest} bytes: {SECRET_ADVISED_BYTES} or more are safer"
            );
        }
        for (store, address) in &self.peers {
            if store.get() == 0 {
                return Err(StartError::Peers("node ids start at 1".to_owned()));
            }
            let port = address
                .rsplit_once(':')
                .filter(|(host, _)| !host.is_empty())
                .map(|(_, port)| port);
            let is_valid = port.is_some_and(|port| port.parse::<u16>().is_ok_and(|port| port != 0));
            if !is_valid && address != UNKNOWN_ADDRESS {
                return Err(StartError::Peers(format!(
                    "{address:?} of node {store} is not host:port"
                )));
            }
        }
        Ok(())
    }
}
