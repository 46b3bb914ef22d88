//! The dialing side of every link: connect, authenticate, drive, and after a break back off and begin again.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use os::outbound::race;
use os::poller::Poller;
use os::tls::{LinkEncryption, Tls};
use parking_lot::Mutex;
use storage::ids::StoreId;
use thiserror::Error;
use tokio::net::{TcpStream, lookup_host};
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Duration, Instant, sleep, timeout};
use tracing::{debug, info, warn};

use crate::auth::{AuthRole, LinkPurpose, ProcessId, Rejection};
use crate::connection::{Connection, LinkError};
use crate::counters;
use crate::directory::LinkDirectory;
use crate::handshake::{self, HandshakeError, LinkIdentity};
use crate::pulse::Pulse;
use crate::round_trips::RoundTrips;
use crate::snapshot_pace::SnapshotPace;
use crate::snapshot_receive::Incoming;
use crate::snapshot_send::SnapshotSends;
use crate::socket::LinkSocket;
use crate::{DialAnswer, Handler, LinkEvent, TransportOptions};

/// An outage is logged when it begins and when it has a new cause, and then only this often.
const REPEAT_LOG_AFTER: Duration = Duration::from_secs(60);

/// The most causes that are logged for one outage.
const MAX_CAUSES: usize = 8;

/// How long a closing link may go on writing what it holds.
pub(crate) const FINISH_LIMIT: Duration = Duration::from_millis(200);

/// The most addresses that are tried for one node. An address that the node announces replaces the last one.
const MAX_ADDRESSES: usize = 4;

/// What all tasks of one transport share.
pub(crate) struct TransportContext {
    pub(crate) identity: LinkIdentity,
    pub(crate) options: TransportOptions,
    pub(crate) handler: Arc<dyn Handler>,
    pub(crate) snapshot_dir: std::path::PathBuf,
    pub(crate) tls: Arc<Tls>,
    pub(crate) poller: Arc<Poller>,
    /// Becomes true once, at shutdown.
    pub(crate) shutdown: watch::Sender<bool>,
    pub(crate) tasks: Tasks,
    /// Shared by all snapshots that leave this node.
    pub(crate) pace: SnapshotPace,
    /// The other nodes.
    pub(crate) directory: LinkDirectory,
    /// The snapshots that this node is receiving.
    pub(crate) receiving: Incoming,
}

impl TransportContext {
    /// Ends when the transport shuts down.
    pub(crate) async fn closing(&self) {
        // An error would mean that the sender is gone, but it lives in self.
        let _ = self.shutdown.subscribe().wait_for(|closing| *closing).await;
    }

    pub(crate) fn is_closing(&self) -> bool {
        *self.shutdown.borrow()
    }
}

/// Every task of a transport. Dropping it, or [`Tasks::end`], ends them.
#[derive(Debug)]
pub(crate) struct Tasks {
    runtime: Handle,
    /// `None` after the end.
    set: Mutex<Option<JoinSet<()>>>,
}

impl Tasks {
    /// Creates an empty set for the current runtime.
    pub(crate) fn new() -> Self {
        Self {
            runtime: Handle::current(),
            set: Mutex::new(Some(JoinSet::new())),
        }
    }

    /// Spawns a task, from any thread. Returns `None` once the tasks have been ended.
    pub(crate) fn spawn(
        &self,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Option<AbortHandle> {
        let mut set = self.set.lock();
        let set = set.as_mut()?;
        while set.try_join_next().is_some() {}
        Some(set.spawn_on(task, &self.runtime))
    }

    /// Waits up to `limit` for the tasks to end, and then aborts them.
    pub(crate) async fn end(&self, limit: Duration) {
        let Some(mut set) = self.set.lock().take() else {
            return;
        };
        let all = async { while set.join_next().await.is_some() {} };
        if timeout(limit, all).await.is_err() {
            set.shutdown().await;
        }
    }

    /// Aborts all tasks at once.
    pub(crate) fn abort(&self) {
        self.set.lock().take();
    }
}

/// Attempts to connect to a node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Dials {
    pub(crate) oks: u64,
    pub(crate) errors: u64,
    /// When the last one succeeded.
    pub(crate) last_ok: Option<Instant>,
    /// The last one has reached a node, which has rejected it.
    pub(crate) is_rejected: bool,
}

impl Dials {
    fn note_ok(&mut self) {
        self.oks += 1;
        self.last_ok = Some(Instant::now());
    }
}

/// Another node, and the state that the links to it share.
#[derive(Debug, Default)]
pub(crate) struct RemoteNode {
    pub(crate) store: StoreId,
    addresses: Mutex<Addresses>,
    /// Becomes true once, when the node is no member any more.
    gone: watch::Sender<bool>,
    /// Whether the raft link to it is up.
    pub(crate) connected: AtomicBool,
    /// The results of dialing it for the raft link.
    pub(crate) dials: Mutex<Dials>,
    /// The node has just dialed us, so dialing it is worth trying at once.
    pub(crate) appeared: Notify,
    /// How the latest raft link to it is encrypted. The other links agree with that one.
    pub(crate) encryption: Mutex<LinkEncryption>,
    /// How often it has refused one of this node's secrets. It may know another one.
    refused_secrets: AtomicUsize,
    /// The snapshots that are being sent to it.
    pub(crate) snapshot: SnapshotSends,
    /// Which of its processes answers on the raft link.
    pub(crate) pulse: Arc<Pulse>,
    /// The round trips of the control link.
    pub(crate) round_trips: Arc<RoundTrips>,
    /// Where the raft link has reached that process. The list of addresses may have changed since.
    pub(crate) reached_at: Mutex<String>,
    /// Makes the raft link reconnect, starting at the first address.
    doubted: Notify,
}

/// A node's possible `host:port` addresses: from the configuration, from the cluster, or announced by the node itself. They are tried in
/// turn, and resolved anew at every attempt. The handshake shows whether the right node answers.
#[derive(Debug, Default)]
struct Addresses {
    /// Never empty.
    list: Vec<String>,
    current: usize,
    /// How many of the first addresses came from the configuration or the cluster. The node itself announced the others.
    configured: usize,
}

impl Addresses {
    fn current(&self) -> &str {
        self.list.get(self.current).map_or("", String::as_str)
    }

    /// Replaces the addresses. The current one stays current if it is in the new list.
    fn set(&mut self, list: &[String]) {
        let current = list.iter().position(|address| address == self.current());
        self.list = list.to_vec();
        self.configured = list.len();
        self.current = current.unwrap_or(0);
    }

    /// Adds an address, and makes it the next one to try.
    fn add(&mut self, address: &str) {
        let known = self.list.iter().position(|known| known == address);
        self.current = known.unwrap_or_else(|| {
            self.list.truncate(MAX_ADDRESSES - 1);
            self.configured = self.configured.min(self.list.len());
            self.list.push(address.to_owned());
            self.list.len() - 1
        });
    }

    /// Moves to the next address, but only if `failed` is still the current one: several links may fail there.
    fn pass_over(&mut self, failed: &str) {
        if self.current() == failed {
            self.current = (self.current + 1) % self.list.len().max(1);
        }
    }
}

impl RemoteNode {
    pub(crate) fn new(store: StoreId, addresses: Vec<String>) -> Self {
        Self {
            store,
            addresses: Mutex::new(Addresses {
                configured: addresses.len(),
                list: addresses,
                current: 0,
            }),
            ..Self::default()
        }
    }

    /// Whether the current address came from the configuration or the cluster.
    pub(crate) fn is_at_configured_address(&self) -> bool {
        let addresses = self.addresses.lock();
        addresses.current < addresses.configured
    }

    /// Drops the raft link, and starts again at the first address.
    pub(crate) fn recheck(&self) {
        self.addresses.lock().current = 0;
        self.doubted.notify_waiters();
    }

    /// The current `host:port` of its peer link: the one being tried, or the one that worked.
    pub(crate) fn address(&self) -> String {
        self.addresses.lock().current().to_owned()
    }

    /// Sets the addresses for the next attempts. An open connection stays, because it reaches the right node.
    pub(crate) fn set_addresses(&self, list: &[String]) {
        let mut addresses = self.addresses.lock();
        if addresses.list != list {
            addresses.set(list);
            drop(addresses);
            self.appeared.notify_waiters();
        }
    }

    /// Adds an address that the node has announced. It is ignored while the node is connected.
    pub(crate) fn add_address(&self, address: &str) {
        if self.connected.load(Ordering::Relaxed) {
            return;
        }
        let mut addresses = self.addresses.lock();
        if addresses.current() != address {
            addresses.add(address);
            drop(addresses);
            self.appeared.notify_waiters();
        }
    }

    /// Ends all connections with it.
    pub(crate) fn remove(&self) {
        self.gone.send_replace(true);
    }

    /// Ends when the node is no member any more.
    pub(crate) async fn removed(&self) {
        // An error would mean that the sender is gone, but it lives in self.
        let _ = self.gone.subscribe().wait_for(|gone| *gone).await;
    }

    fn is_removed(&self) -> bool {
        *self.gone.borrow()
    }
}

/// Why there is no link.
#[derive(Debug, Error)]
pub(crate) enum DialError {
    #[error("{0}")]
    Connect(#[from] io::Error),
    #[error("the host name was not resolved in {0:?}")]
    Unresolved(Duration),
    #[error("{0}")]
    Handshake(#[from] HandshakeError),
}

impl DialError {
    /// Whether the host refused the connection, which means that the process is gone.
    fn is_refused_connection(&self) -> bool {
        matches!(self, Self::Connect(error) if error.kind() == io::ErrorKind::ConnectionRefused)
    }
}

/// Connects and authenticates. After a failure the next attempt is made at the node's next address.
pub(crate) async fn dial(
    context: &TransportContext,
    remote: &RemoteNode,
    purpose: LinkPurpose,
) -> Result<Connection, DialError> {
    let address = remote.address();
    let dialed = dial_at(context, remote, &address, purpose).await;
    if dialed.is_err() {
        remote.addresses.lock().pass_over(&address);
    }
    dialed
}

/// Connects to `address` and authenticates. Also returns the process that has answered, if it identifies itself.
///
/// If the node requires stronger encryption, this connects again. That is not remembered, because the node may restart with other settings.
pub(crate) async fn open(
    context: &TransportContext,
    remote: &RemoteNode,
    address: &str,
    purpose: LinkPurpose,
) -> Result<(LinkSocket, Option<ProcessId>), DialError> {
    let mut encryption = context.tls.required_encryption();
    loop {
        let stream = connect(address, context.options.connect_timeout).await?;
        stream.set_nodelay(true)?;
        let mut socket = secure(context, encryption, address, stream).await?;
        let error = match greet(context, remote, &mut socket, purpose).await {
            Ok(process) => return Ok((socket, process)),
            Err(error) => error,
        };
        let required = error.required_encryption();
        let stronger = required.filter(|it| *it > encryption && context.tls.supports(*it));
        encryption = stronger.ok_or(error)?;
    }
}

/// Runs the handshake with the secret whose turn it is.
async fn greet(
    context: &TransportContext,
    remote: &RemoteNode,
    socket: &mut LinkSocket,
    purpose: LinkPurpose,
) -> Result<Option<ProcessId>, HandshakeError> {
    let (identity, refused) = (&context.identity, &remote.refused_secrets);
    let secret = identity.secrets.to_prove(refused.load(Ordering::Relaxed));
    let greeted = handshake::dial(socket, identity, &secret, remote.store, purpose);
    let greeted = timeout(context.options.handshake_timeout, greeted).await;
    let greeted = greeted.unwrap_or(Err(HandshakeError::TimedOut));
    if greeted.as_ref().is_err_and(HandshakeError::is_for_secret) {
        refused.fetch_add(1, Ordering::Relaxed);
    }
    greeted
}

async fn dial_at(
    context: &TransportContext,
    remote: &RemoteNode,
    address: &str,
    purpose: LinkPurpose,
) -> Result<Connection, DialError> {
    let (socket, process) = open(context, remote, address, purpose).await?;
    counters::connects(remote.store, purpose).increment(1);
    let encryption = socket.encryption();
    let connection = Connection::new(
        socket,
        remote.store,
        AuthRole::Dialer,
        purpose,
        &context.options,
    );
    Ok(match purpose {
        LinkPurpose::Raft => {
            address.clone_into(&mut remote.reached_at.lock());
            *remote.encryption.lock() = encryption;
            connection.with_pulse(Arc::clone(&remote.pulse), process)
        }
        _ => connection,
    })
}

/// Runs the TLS handshake, if `encryption` needs one.
async fn secure(
    context: &TransportContext,
    encryption: LinkEncryption,
    address: &str,
    stream: TcpStream,
) -> Result<LinkSocket, HandshakeError> {
    if encryption == LinkEncryption::None {
        return Ok(LinkSocket::Plain(stream));
    }
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let limit = context.options.handshake_timeout;
    match timeout(limit, context.tls.dial_link(encryption, host, stream)).await {
        Ok(Ok(link)) => Ok(link.into()),
        Ok(Err(error)) => Err(HandshakeError::Tls(error)),
        Err(_) => Err(HandshakeError::TimedOut),
    }
}

async fn connect(address: &str, limit: Duration) -> Result<TcpStream, DialError> {
    let found = timeout(limit, lookup_host(address)).await;
    let addresses: Vec<_> = found.map_err(|_| DialError::Unresolved(limit))??.collect();
    Ok(race::connect(addresses, limit).await?)
}

/// The behaviour of one kind of link, while it is up and while it is down.
pub(crate) trait LinkDriver: Send + Sync {
    const PURPOSE: LinkPurpose;

    /// Uses the connection until it ends.
    fn drive(
        &self,
        context: &TransportContext,
        connection: &mut Connection,
    ) -> impl Future<Output = LinkError> + Send;

    /// The connection has ended, or an attempt has failed: nothing can be sent until the next one succeeds.
    fn down(&self, context: &TransportContext);

    /// The transport shuts down; the link ends.
    fn closed(&self);
}

/// Keeps one link up until shutdown.
pub(crate) async fn keep<D: LinkDriver>(
    context: Arc<TransportContext>,
    remote: Arc<RemoteNode>,
    driver: Arc<D>,
) {
    let mut backoff = Backoff::new(&context.options);
    let mut outage = Outage::default();
    let notify = |link_event| {
        if D::PURPOSE == LinkPurpose::Raft {
            context.handler.on_link_event(remote.store, link_event);
        }
    };
    while !context.is_closing() && !remote.is_removed() {
        notify(LinkEvent::Dialed);
        let is_known_address = remote.is_at_configured_address();
        let attempt = tokio::select! {
            attempt = dial(&context, &remote, D::PURPOSE) => attempt,
            () = context.closing() => break,
            () = remote.removed() => break,
        };
        if D::PURPOSE == LinkPurpose::Raft {
            let answer = match &attempt {
                Err(DialError::Handshake(error)) => error.answer(),
                _ => DialAnswer::Other,
            };
            remote.dials.lock().is_rejected =
                matches!(&attempt, Err(DialError::Handshake(error)) if error.is_rejection());
            // A copy of the node may have announced another address. Its recovery must not stop the original's cluster.
            if is_known_address || answer != DialAnswer::Established(Rejection::Recovered) {
                context.handler.on_dial(remote.store, answer);
            }
        }
        match attempt {
            Ok(mut connection) => {
                context.directory.note_expulsion(false);
                if D::PURPOSE == LinkPurpose::Raft {
                    remote.dials.lock().note_ok();
                }
                outage.end::<D>(&remote);
                let since = Instant::now();
                let error = tokio::select! {
                    error = driver.drive(&context, &mut connection) => error,
                    () = remote.removed() => break,
                    () = remote.doubted.notified(), if D::PURPOSE == LinkPurpose::Raft => LinkError::Doubted,
                };
                drop(connection);
                if context.is_closing() {
                    break;
                }
                outage.begin::<D>(&remote, &format!("lost the connection: {error}"));
                if backoff.lived(since.elapsed()) {
                    driver.down(&context);
                    continue;
                }
            }
            Err(error) => {
                if D::PURPOSE == LinkPurpose::Raft {
                    remote.dials.lock().errors += 1;
                }
                outage.begin::<D>(&remote, &error.to_string());
                if let DialError::Handshake(error) = &error {
                    // With another secret, the next attempt may succeed.
                    let has_another =
                        error.is_for_secret() && context.identity.secrets.are_several();
                    if error.is_lasting() && !has_another {
                        backoff.lengthen();
                    }
                    if error.is_expulsion() {
                        context.directory.note_expulsion(true);
                    }
                    if let HandshakeError::TwinLives { address, .. } = error {
                        context.handler.twin(remote.store, address);
                    }
                }
                if D::PURPOSE == LinkPurpose::Raft && error.is_refused_connection() {
                    remote.round_trips.forget();
                    context.handler.gone(remote.store);
                    notify(LinkEvent::Refused);
                }
            }
        }
        driver.down(&context);
        tokio::select! {
            () = sleep(backoff.next()) => {}
            () = remote.appeared.notified() => {}
            () = context.closing() => break,
            () = remote.removed() => break,
        }
    }
    if remote.is_removed() {
        notify(LinkEvent::Removed);
    }
    remote.connected.store(false, Ordering::Relaxed);
    driver.closed();
}

/// Exponential backoff. The wait is drawn from the upper half of the current length, so that nodes that lost their links together do not
/// all dial again together.
#[derive(Debug)]
struct Backoff {
    first: Duration,
    longest: Duration,
    current: Duration,
}

impl Backoff {
    fn new(options: &TransportOptions) -> Self {
        Self {
            first: options.backoff_first,
            longest: options.backoff_longest,
            current: options.backoff_first,
        }
    }

    /// Resets the backoff if the connection lasted, so a peer that accepts and hangs up is not dialed in a tight loop. Returns true if the
    /// next attempt should be made at once.
    fn lived(&mut self, lifetime: Duration) -> bool {
        let lasted = lifetime >= self.longest / 4;
        if lasted {
            self.current = self.first;
        }
        lasted
    }

    fn lengthen(&mut self) {
        self.current = self.longest;
    }

    fn next(&mut self) -> Duration {
        let wait = self.current.mul_f64(0.5 + 0.5 * fraction());
        self.current = (self.current * 2).min(self.longest);
        wait
    }
}

/// A random number in 0..1; 1 if the system has no randomness, which only costs the jitter.
fn fraction() -> f64 {
    getrandom::u32().map_or(1.0, |drawn| f64::from(drawn) / f64::from(u32::MAX))
}

/// Logs an outage without flooding: each new cause, its duration at intervals, and its end. Only the raft link reports it, because the
/// other links fail with it.
#[derive(Debug, Default)]
struct Outage {
    current: Option<Lasting>,
}

#[derive(Debug)]
struct Lasting {
    since: Instant,
    reported_at: Instant,
    attempts: u64,
    /// The causes logged so far. Several addresses may fail in turn, each in its own way.
    causes: Vec<String>,
}

impl Outage {
    fn begin<D: LinkDriver>(&mut self, remote: &RemoteNode, cause: &str) {
        let (store, address) = (remote.store, remote.address());
        if D::PURPOSE != LinkPurpose::Raft {
            debug!(
                "no {} link to node {store} at {address}: {cause}",
                D::PURPOSE.name()
            );
            return;
        }
        remote.connected.store(false, Ordering::Relaxed);
        let now = Instant::now();
        let lasting = self.current.get_or_insert_with(|| Lasting {
            since: now,
            reported_at: now,
            attempts: 0,
            causes: Vec::new(),
        });
        lasting.attempts += 1;
        if lasting.causes.len() < MAX_CAUSES && !lasting.causes.iter().any(|known| known == cause) {
            lasting.causes.push(cause.to_owned());
            warn!("cannot reach node {store} at {address}: {cause}; trying again");
            lasting.reported_at = now;
        } else if now - lasting.reported_at >= REPEAT_LOG_AFTER {
            let seconds = (now - lasting.since).as_secs();
            warn!(
                "cannot reach node {store} at {address} for {seconds} s, {} attempts: {cause}",
                lasting.attempts
            );
            lasting.reported_at = now;
        }
    }

    fn end<D: LinkDriver>(&mut self, remote: &RemoteNode) {
        if D::PURPOSE == LinkPurpose::Raft {
            remote.connected.store(true, Ordering::Relaxed);
            info!("connected to node {} at {}", remote.store, remote.address());
            self.current = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Addresses, Backoff, MAX_ADDRESSES};
    use crate::TransportOptions;
    use tokio::time::Duration;

    #[test]
    fn backoff_grows_with_jitter_up_to_its_bound_and_starts_over_after_a_lasting_connection() {
        let options = TransportOptions {
            backoff_first: Duration::from_millis(10),
            backoff_longest: Duration::from_millis(35),
            ..TransportOptions::default()
        };
        let mut backoff = Backoff::new(&options);
        for length_ms in [10, 20, 35, 35] {
            let length = Duration::from_millis(length_ms);
            let wait = backoff.next();
            assert!(
                wait >= length / 2 && wait <= length,
                "{wait:?} of {length:?}"
            );
        }
        assert!(!backoff.lived(Duration::from_millis(8)));
        assert!(backoff.next() >= Duration::from_millis(17));
        assert!(backoff.lived(Duration::from_millis(9)));
        assert!(backoff.next() <= Duration::from_millis(10));
    }

    #[test]
    fn addresses_are_tried_in_turn_and_an_announced_one_first() {
        let mut addresses = Addresses::default();
        addresses.set(&["a:1", "b:1"].map(str::to_owned));
        assert_eq!(addresses.current(), "a:1");
        // Two links have failed at the same address: it is passed over once.
        addresses.pass_over("a:1");
        addresses.pass_over("a:1");
        assert_eq!(addresses.current(), "b:1");
        addresses.pass_over("b:1");
        assert_eq!(addresses.current(), "a:1");
        addresses.add("c:1");
        assert_eq!(addresses.current(), "c:1");
        addresses.set(&["b:1", "c:1"].map(str::to_owned));
        assert_eq!(addresses.current(), "c:1");
        for port in 2..9 {
            addresses.add(&format!("c:{port}"));
            assert_eq!(addresses.current(), format!("c:{port}"));
        }
        assert_eq!(addresses.list.len(), MAX_ADDRESSES);
    }
}
