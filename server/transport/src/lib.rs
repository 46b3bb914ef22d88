//! The network transport between nodes. It carries Raft messages, forwarded requests and snapshots.
//!
//! This crate builds on `os` and `storage`. `node` and the crates above it send through a [`Transport`], and incoming messages are
//! delivered to a [`Handler`].
//!
//! Every node listens on its bus port and connects to every other node. The node that opens a connection is the *dialer*, and the other
//! node is the *acceptor*. Each connection has one purpose and one direction, so that bulk data never delays a heartbeat:
//!
//! | Purpose | Connections | Dialer to acceptor | Acceptor to dialer | If a limit is exceeded or there is no connection |
//! |---|---|---|---|---|
//! | raft | one per peer, kept open | Raft messages, in order | pongs | the message is dropped; [`Handler::unreachable`] |
//! | control | one per voter, kept open after [`Transport::link_health`] | heartbeats, votes and their responses | pongs | the message takes the raft link |
//! | forward | one per peer, kept open | requests with an ID | responses, in any order | [`ForwardError::NotSent`] |
//! | snapshot | one per snapshot, reopened after a failure | the MsgSnapshot, then rate-limited chunks | the position to resume from; one acknowledgement | [`Handler::snapshot_sent`] with false |
//! | meeting | one per [`Transport::meet`] | a [`ClusterStanding`] | a [`ClusterStanding`] | `None` |
//!
//! If a connection is idle, the store thread writes a small message to it directly (`shortcut`). Every other message is queued and wakes
//! the connection's task, which writes all queued messages with one system call. Incoming Raft messages are read by the store thread, unless
//! they are bulk data (`raft_receiver`). Whichever thread reads a message passes it to the [`Handler`].
//!
//! # Wire format
//!
//! A frame is `kind u8 | length u32 | crc32 u32 | payload`. Integers are little-endian, and the checksum covers the rest of the frame.
//!
//! | Kind | Payload | Size limit | Reason for the limit |
//! |---|---|---|---|
//! | A1 hello | `TINYKV`, version, purpose, cluster ID, both node IDs, nonce | exactly 73 bytes | nothing is allocated before authentication |
//! | A2 challenge, A3 proof, A4 welcome | nonce, HMAC, HMAC | exactly 32 bytes | nothing is allocated before authentication |
//! | A5 refused | code, advice (to a duplicate process: code, HMAC, address of the first process; from an established cluster: code, advice, HMAC) | 256 bytes | the text is for one log line |
//! | A6 standing | cluster ID, identity, expected member, whether there is a leader | exactly 33 bytes | |
//! | B1 ping, B2 pong | none | 0 | |
//! | C1 raft | `RaftMessage` | 1 GiB | an entry may contain a batch of values of up to 512 MB |
//! | D1 request | ID, `Request` | 1 GiB | as for C1 |
//! | D2 answer | ID, status, `RaftCmdResponse` or the details of the status | 1 GiB | as for C1 |
//! | E1 begin | `RaftMessage` (MsgSnapshot) | 1 MiB | it contains only metadata |
//! | E2 chunk | sequence number, crc32, last-chunk flag, bytes | 1 MiB | chunks are 128 KiB |
//! | E3 end | ok, text | 256 bytes | the text is for one log line |
//! | E4 resume | sequence number | 8 bytes | |
//!
//! The receiver closes the connection if a frame has an unknown or unexpected kind, a length above the limit for its kind, or a wrong
//! checksum. Buffers grow to at most twice the number of bytes received, so a length field alone cannot cause an allocation.
//!
//! # Handshake
//!
//! 1. The dialer sends a hello with its own ID, the acceptor's ID, the cluster ID, the purpose and a 32-byte nonce.
//! 2. The acceptor rejects a hello with a different version, from an unknown node ID or from its own ID, or addressed to another node.
//!    Otherwise it responds with its own nonce.
//! 3. The dialer proves that it knows the cluster secret, with an HMAC-SHA256 over its role, the whole hello and the acceptor's nonce.
//! 4. The acceptor verifies the proof in constant time. If the dialer belongs to another cluster, the acceptor rejects it and calls
//!    [`Handler::mistaken`]. The proof shows that this misconfiguration is real. A member of an established cluster signs that
//!    rejection, so that an empty dialer learns of the cluster ([`DialAnswer`]). Otherwise the acceptor proves the secret in the same way,
//!    with its own role.
//!
//! For a meeting, the acceptor checks only the version and the secret.
//!
//! During secret rotation, a node knows several secrets ([`Transport::set_secrets`]). As an acceptor, it accepts any of them, and responds
//! with the one that the dialer used. As a dialer, it tries the next secret each time it is rejected.
//!
//! A nonce consists of a random number that the sender's process chose at startup, and 16 random bytes. (Nodes of the first release send 32
//! random bytes.) The number reveals a second process with the same node ID. As long as the first process responds, the second process is
//! rejected and stops ([`Handler::twin`]); see `pulse`.
//!
//! The two nonces prevent replay attacks. Because a proof covers the role, the node IDs and the purpose, it is useless on other connections
//! and in the opposite direction. The dialer sends its proof first, so an unauthenticated client of the port gets no data from which to
//! guess the secret.
//!
//! The handshake does not encrypt the traffic or protect later packets from tampering. TLS does both ([`os::tls`]), with certificates
//! (`tls-cluster`) or without (`cluster-encryption`, the default). Without certificates, each proof also covers the TLS connection's channel
//! binding. A man in the middle has two TLS connections with different bindings, so the proofs that he relays are rejected.
//!
//! The TLS handshake precedes the hello, and the acceptor detects it from the first byte. An acceptor rejects a hello on a connection with
//! weaker encryption than it requires, and the code of the refusal names that encryption. A dialer that can provide it then reconnects.
//! A rolling restart can therefore turn TLS on or off. A node never dials with weaker encryption than it requires itself.
//!
//! A handshake must finish within [`TransportOptions::handshake_timeout`]. At most [`TransportOptions::unauthenticated_connections`]
//! handshakes may be in progress, and the oldest is closed when there are more. Each rejection logs a line that says what to check, but a
//! flood of rejections is logged only as a count. A client that speaks another protocol receives a line of text.
//!
//! # Connection lifecycle
//!
//! The dialer sends a ping every [`TransportOptions::ping_interval`]. Either side closes the connection if it receives nothing for
//! [`TransportOptions::silence_limit`], which detects a vanished peer long before TCP would.
//!
//! After a connection fails, the dialer retries with exponential backoff and jitter, up to [`TransportOptions::backoff_longest`]. The
//! backoff ends early if that peer connects to this node. At the acceptor, a new connection replaces the old connection with the same peer
//! and purpose. While there is no connection, Raft messages wait for the current connection attempt, and are dropped if it fails.
//!
//! # Forwarding
//!
//! A write is never sent twice by the transport. If forwarding fails, [`ForwardError`] tells the caller what it may do with the request.
//! `NotSent` is returned only if the last byte of the frame has not reached the kernel: the queue was full, there was no connection, or the
//! connection failed first. The overall timeout has the resolution of the ping interval.
//!
//! Each request carries [`Handler::cluster_identity`]. A node with another identity does not run it, and answers that it is not the leader.
//!
//! A node without peers opens no connections. If it also has no secret, it starts no listener and no task.

mod auth;
mod connection;
mod control_link;
mod counters;
mod direct_socket;
mod directory;
mod forward;
mod forward_serve;
mod forward_wire;
mod frame;
mod handshake;
pub mod joining;
mod link;
mod listener;
mod meeting;
mod options;
mod outbox;
mod progress;
mod pulse;
mod raft_link;
mod raft_receiver;
mod round_trips;
mod secrets;
mod shortcut;
mod snapshot_pace;
mod snapshot_receive;
mod snapshot_send;
mod socket;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use os::link_health::LinkHealth;
use os::tls::{LinkEncryption, TlsLink};
use smallvec::SmallVec;
use storage::ids::{RegionId, StoreId};
use storage::peer_storage::LargeEntry;
use storage::proto::command::{RaftMessage, Request, SnapshotArrival};
use storage::snapshot::{ReceivedSnapshot, SnapshotSource, ValueSink};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tracing::{debug, info, warn};

pub use auth::{ProcessId, Rejection};
pub use forward::{ForwardError, ForwardResult};
pub use forward_serve::LinkRoom;
pub use meeting::ClusterStanding;
pub use options::{StartError, TransportConfig, TransportOptions, UNKNOWN_ADDRESS};
pub use progress::SnapshotProgress;

use directory::{LinkDirectory, PeerLinks};
use handshake::LinkIdentity;
use link::{LinkDriver, Tasks, TransportContext};
use secrets::Secrets;
use snapshot_pace::SnapshotPace;
use snapshot_receive::Incoming;

/// Answers a forwarded request, from any thread. Dropped without being called, it answers [`ForwardError::Unknown`].
pub type ForwardReply = Box<dyn FnOnce(ForwardResult) + Send>;

/// A link event, which shows whether a peer's requests can arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkEvent {
    /// The link on which the peer forwards requests is up. An old version does not identify its process.
    Met(Option<ProcessId>),
    /// That link has ended, and the peer has not opened another.
    Disconnected {
        /// How long the link had been silent, at its end or shortly before. Zero if no pings were missing.
        silent_for: Duration,
    },
    /// This node begins to dial the peer. Unless its host refuses, the peer may be alive.
    Dialed,
    /// The peer's host refuses connections.
    Refused,
    /// The peer is no longer a member.
    Removed,
}

/// What an attempt to dial a peer has revealed about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialAnswer {
    /// It knows the secret, and belongs to an established cluster with another id: see [`Handler::is_established`].
    Established(Rejection),
    /// It uses another secret. Anyone can claim that.
    OtherSecret,
    /// The attempt has succeeded, or has failed for any other reason.
    Other,
}

/// Receives messages and events from the links. The links' tasks and the poller call it, so no method may block.
pub trait Handler: Send + Sync + 'static {
    /// A raft message from a peer, in the order of its sending. Only heartbeats and votes may overtake other messages.
    fn raft(&self, message: RaftMessage);
    /// A large entry of the next raft message, in a buffer that the log can keep without copying.
    fn large_entry(&self, _region: RegionId, _entry: LargeEntry) {}
    /// Messages to `store` were lost, or there is no link to it.
    fn unreachable(&self, store: StoreId);
    /// The host of `store` refuses connections. Its process is gone, or seems to be.
    fn gone(&self, store: StoreId);
    /// A link event for a peer.
    fn on_link_event(&self, _store: StoreId, _link_event: LinkEvent) {}
    /// Answers to the requests that a peer has forwarded so far may never reach it: its link has ended, or is silent.
    fn out_of_reach(&self, _store: StoreId) {}
    /// Whether a request may still run after a possible delay of a second or more. If not, the peer gets `Busy`.
    fn takes_late(&self, _request: &Request) -> bool {
        true
    }
    /// A peer forwards a request. If it was certainly not appended, reply with an error other than `Unknown`.
    fn forwarded(&self, request: Request, room: LinkRoom, reply: ForwardReply);
    /// A snapshot has arrived, verified and durable; step its MsgSnapshot.
    fn snapshot_received(&self, message: RaftMessage, file: ReceivedSnapshot);
    /// Creates the receiver of the values that an arriving snapshot may have from its sender's memory.
    fn value_sink(&self, region: RegionId) -> Box<dyn ValueSink>;
    /// A snapshot transfer has ended. If `ok`, the snapshot is verified and durable at the receiver. Otherwise it did not arrive.
    fn snapshot_sent(&self, region: RegionId, to: StoreId, ok: bool);
    /// For how long writes have waited for disks or the network so far. Time in which several waited counts once.
    fn writing_ns(&self) -> u64 {
        0
    }
    /// This node's data cannot be read for a snapshot. Another node, whose data is readable, must lead.
    fn unreadable(&self, error: &storage::Error);
    /// Whether this node takes part in a cluster that has, or had, other members. A dialer with another cluster id is told so.
    fn is_established(&self) -> bool {
        false
    }
    /// Whether this node's cluster has replaced the cluster with this id by RAFT.RECOVER.
    fn has_recovered_from(&self, _cluster_id: &[u8; 16]) -> bool {
        false
    }
    /// The settled identity of this node's cluster, if it has one.
    fn cluster_identity(&self) -> Option<u64> {
        None
    }
    /// Node `from`, which may belong to any cluster, has called [`Transport::meet`]. Returns this node's answer.
    fn on_meeting(&self, _from: StoreId, _theirs: ClusterStanding) -> ClusterStanding {
        ClusterStanding::default()
    }
    /// An attempt to open the raft link to `store` has ended.
    fn on_dial(&self, _store: StoreId, _answer: DialAnswer) {}
    /// A node of another cluster, which knows the secret, mistakes this node for a member of that cluster.
    fn mistaken(&self, by: StoreId, taken_for: StoreId);
    /// Node `by` has found another live process with this node's id, at `address`. This process is the one that must stop.
    fn twin(&self, by: StoreId, address: &str);
}

/// The state of the link to one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkStatus {
    /// The other node.
    pub store: StoreId,
    /// Its peer address, `host:port`.
    pub address: String,
    /// Whether this node's raft link to it is up.
    pub connected: bool,
    /// How the links to it are encrypted, while it is connected.
    pub encryption: LinkEncryption,
    /// Whether the last dial has reached a node that has rejected it.
    pub is_rejected: bool,
    /// How often dialing it succeeded since this process started.
    pub dials_ok: u64,
    /// How often dialing it failed.
    pub dials_failed: u64,
    /// How long ago a dial last succeeded.
    pub last_dial_ok: Option<Duration>,
    /// The combined progress of the snapshots that are being sent to it.
    pub snapshot: Option<SnapshotProgress>,
}

/// All links of one node. Dropping it ends them at once; [`Transport::shutdown`] first sends the queued messages.
pub struct Transport {
    context: Arc<TransportContext>,
    local_address: Option<SocketAddr>,
}

impl Transport {
    /// Listens, begins to dial every peer, and returns at once. Must be called in a tokio runtime, which runs the links.
    pub async fn start(
        config: TransportConfig,
        handler: Arc<dyn Handler>,
    ) -> Result<Arc<Self>, StartError> {
        let listener = if config.listens() {
            let bound = TcpListener::bind(config.listen).await;
            Some(bound.map_err(|source| StartError::Listen {
                address: config.listen,
                source,
            })?)
        } else {
            None
        };
        Self::start_with(listener, config, handler)
    }

    /// Like [`Transport::start`] with a listener that is bound already; `config.listen` is not used.
    pub async fn start_on(
        listener: TcpListener,
        config: TransportConfig,
        handler: Arc<dyn Handler>,
    ) -> Result<Arc<Self>, StartError> {
        Self::start_with(Some(listener), config, handler)
    }

    fn start_with(
        listener: Option<TcpListener>,
        config: TransportConfig,
        handler: Arc<dyn Handler>,
    ) -> Result<Arc<Self>, StartError> {
        config.check()?;
        let options = config.options;
        let context = Arc::new(TransportContext {
            identity: LinkIdentity {
                store_id: config.store_id,
                cluster_id: config.cluster_id,
                secrets: Secrets::new(config.secrets),
                process: ProcessId::draw()?,
            },
            handler,
            snapshot_dir: config.snapshot_dir,
            tls: config.tls,
            poller: config.poller,
            shutdown: watch::Sender::new(false),
            tasks: Tasks::new(),
            pace: SnapshotPace::new(options.snapshot_bytes_per_second),
            directory: LinkDirectory::default(),
            receiving: Incoming::default(),
            options,
        });
        LinkDirectory::set(&context, &config.peers, config.next_store);
        let mut local_address = None;
        if let Some(listener) = listener {
            local_address = listener.local_addr().ok();
            info!(
                "listening for other nodes on {}",
                local_address.unwrap_or(config.listen)
            );
            if context.tls.required_encryption() == LinkEncryption::None {
                warn!(
                    "cluster-encryption no: anyone who can observe the network between the nodes can read all data. Remove the \
                     directive to encrypt it"
                );
            }
            context
                .tasks
                .spawn(listener::run(Arc::clone(&context), listener));
        }
        Ok(Arc::new(Self {
            context,
            local_address,
        }))
    }

    /// Sets the nodes of the cluster, from any thread. Each has one or more `host:port` addresses, which are tried in turn. The list may
    /// include this node. Links to new nodes begin, and links to unlisted nodes end. A node with an id from `next_store` on may connect
    /// although it is unknown, because this node may be behind.
    pub fn set_peers(&self, peers: &[(StoreId, String)], next_store: StoreId) {
        LinkDirectory::set(&self.context, peers, next_store);
    }

    /// Records the address that a node has announced. While the node is unreachable, that address is tried first, until
    /// [`Transport::set_peers`] is called with other addresses.
    pub fn introduce(&self, store: StoreId, address: &str) {
        LinkDirectory::introduce(&self.context, store, address);
    }

    /// Sets the rate limit for all snapshots of this node together, like [`TransportOptions::snapshot_bytes_per_second`].
    pub fn set_snapshot_rate(&self, bytes_per_second: Option<u64>) {
        self.context.pace.set(bytes_per_second);
    }

    /// From the next handshake on, this node proves the first of these secrets and accepts all of them. Existing links stay up.
    pub fn set_secrets(&self, secrets: Vec<Vec<u8>>) {
        self.context.identity.secrets.replace(secrets);
    }

    /// Whether a node that wants to join, and will be at this address, has proved a secret that is accepted: see [`joining`].
    pub fn accepts_joining(&self, address: &str, proof: &str) -> bool {
        let secrets = self.context.identity.secrets.all();
        secrets
            .iter()
            .any(|secret| joining::verify(secret, address, proof))
    }

    /// Encrypts a connection to the client port, on which another node has sent [`joining::START_TLS`].
    pub async fn accept_encryption(&self, stream: TcpStream) -> std::io::Result<TlsLink> {
        let limit = self.context.options.handshake_timeout;
        tokio::time::timeout(limit, joining::accept(&self.context, stream)).await?
    }

    /// This node's id.
    pub fn store(&self) -> StoreId {
        self.context.identity.store_id
    }

    /// Where peers are accepted; `None` without a secret.
    pub fn local_address(&self) -> Option<SocketAddr> {
        self.local_address
    }

    /// Sends a raft message, from any thread, without blocking. It may be lost; Raft repeats what matters.
    pub fn send(&self, to: StoreId, message: RaftMessage) {
        let sent = self.context.directory.with(to, |links| {
            let control = links.control.queue_for(&message, &self.context.options);
            control.unwrap_or(&links.raft).push(message);
        });
        if sent.is_none() {
            warn!("a raft message to node {to} is dropped: it is not a member");
        }
    }

    /// The state of the network to a node. The first call opens the control link to it, which nodes of earlier releases reject.
    pub fn link_health(&self, to: StoreId) -> LinkHealth {
        let health = (self.context.directory).with(to, |links| links.control.health(&self.context));
        health.unwrap_or(LinkHealth::Down)
    }

    /// Sends a snapshot on its own connection, from any thread. [`Handler::snapshot_sent`] reports the end. If a snapshot of the same
    /// Region is already under way to that node, no second one begins, and the end of the first counts for both.
    pub fn send_snapshot(&self, to: StoreId, message: RaftMessage, source: SnapshotSource) {
        let context = Arc::clone(&self.context);
        match self.links_to(to) {
            Some(links) => snapshot_send::start(&context, links.remote, message, source),
            None => {
                warn!("a snapshot to node {to} is not sent: it is not a member");
                self.context.tasks.spawn(async move {
                    context
                        .handler
                        .snapshot_sent(RegionId(message.region_id), to, false)
                });
            }
        }
    }

    /// Stops the snapshot that is under way to that node, if there is one. [`Handler::snapshot_sent`] reports its end.
    pub fn stop_snapshot(&self, region: RegionId, to: StoreId) {
        if let Some(links) = self.links_to(to) {
            links.remote.snapshot.stop(region);
        }
    }

    /// Sends a request to another node and waits for its answer, at most about [`TransportOptions::forward_timeout`]. A caller that drops
    /// the future early must treat the outcome as unknown.
    pub async fn forward(&self, to: StoreId, request: Request) -> ForwardResult {
        let links = self.links_to(to).ok_or(ForwardError::NotSent)?;
        links.forward.forward(request).await
    }

    /// Forwards a client connection's request together with the requests of the other connections that are ready. The calling thread must
    /// have a `LocalSet`.
    pub async fn forward_gathered(&self, to: StoreId, request: Request) -> ForwardResult {
        let links = self.links_to(to).ok_or(ForwardError::NotSent)?;
        links.forward.forward_gathered(request).await
    }

    /// Whether the forwarding link to a node has received nothing since its last ping. Such a link may take seconds more to break.
    pub fn is_silent(&self, store: StoreId) -> bool {
        self.links_to(store)
            .is_some_and(|links| links.forward.is_silent())
    }

    /// [`Self::forward`] for a blocked client: the request is sent at once, and the answer may take any time.
    pub fn forward_waiting(
        &self,
        to: StoreId,
        request: Request,
    ) -> impl Future<Output = ForwardResult> + use<> {
        let answer = self
            .links_to(to)
            .map(|links| links.forward.forward_waiting(request));
        async { answer.ok_or(ForwardError::NotSent)?.await }
    }

    /// Exchanges standings with the node at the address of `store`, whichever cluster it belongs to. `None` if that fails.
    pub async fn meet(&self, store: StoreId, own: ClusterStanding) -> Option<ClusterStanding> {
        let remote = self.links_to(store)?.remote;
        let met = meeting::request(&self.context, &remote, own).await;
        met.inspect_err(|error| debug!("a meeting with node {store} has failed: {error}"))
            .ok()
    }

    /// All nodes to which this one has a link, or is dialing one.
    pub fn others(&self) -> SmallVec<StoreId, 4> {
        let links = self.context.directory.all();
        links.iter().map(|links| links.remote.store).collect()
    }

    /// Whether the members refuse this node because it was removed.
    pub fn is_expelled(&self) -> bool {
        self.context.directory.is_expelled()
    }

    /// Makes [`Transport::is_expelled`] true until the next successful dial.
    pub fn note_expulsion(&self) {
        self.context.directory.note_expulsion(true);
    }

    /// Says goodbye to all peers, after this node was removed.
    pub fn leave(&self) {
        LinkDirectory::leave(&self.context);
    }

    /// The links' state, ascending by node id.
    pub fn links(&self) -> Vec<LinkStatus> {
        let status = |links: &PeerLinks| {
            let dials = *links.remote.dials.lock();
            LinkStatus {
                store: links.remote.store,
                address: links.remote.address(),
                connected: links.remote.connected.load(Ordering::Relaxed),
                encryption: *links.remote.encryption.lock(),
                is_rejected: dials.is_rejected,
                dials_ok: dials.oks,
                dials_failed: dials.errors,
                last_dial_ok: dials.last_ok.map(|at| at.elapsed()),
                snapshot: links.remote.snapshot.progress(),
            }
        };
        self.context.directory.all().iter().map(status).collect()
    }

    /// Whether the link to a node is up.
    pub fn is_connected(&self, store: StoreId) -> bool {
        let links = self.context.directory.get(store);
        links.is_some_and(|it| it.remote.connected.load(Ordering::Relaxed))
    }

    /// The combined progress of the snapshots that this node is receiving.
    pub fn receiving(&self) -> Option<SnapshotProgress> {
        self.context.receiving.progress()
    }

    /// The progress of one Region's incoming snapshot, as reported to its leader; `None` while its link is broken.
    pub fn arrival(&self, region: RegionId) -> Option<SnapshotArrival> {
        self.context.receiving.arrival(region)
    }

    /// Sends the queued messages, within a time limit, and ends every task. Unsent requests get `NotSent`, and requests that wait for their
    /// answer get `Unknown`.
    pub async fn shutdown(&self) {
        self.context.shutdown.send_replace(true);
        self.context.tasks.end(link::FINISH_LIMIT * 5).await;
        // A task may have been aborted before it closed its queue. No caller may be left waiting in such a queue.
        for links in self.context.directory.all().iter() {
            links.raft.closed();
            links.control.closed();
            links.forward.closed();
        }
    }

    fn links_to(&self, store: StoreId) -> Option<PeerLinks> {
        self.context.directory.get(store)
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        self.context.shutdown.send_replace(true);
        self.context.tasks.abort();
    }
}
