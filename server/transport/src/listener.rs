//! The accepting side of every link: a bounded number of unauthenticated connections, and one connection per peer and purpose.

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;

use metrics::Counter;
use os::logging::Recurring;
use os::tls;
use os::tls::Tls;
use parking_lot::Mutex;
use storage::ids::StoreId;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::{Duration, sleep, timeout};
use tracing::{debug, warn};

use crate::auth::{AuthRole, LinkPurpose};
use crate::connection::{Connection, LinkError};
use crate::handshake::{self, Dialer, HandshakeError};
use crate::link::{FINISH_LIMIT, TransportContext};
use crate::meeting;
use crate::socket::LinkSocket;
use crate::{LinkEvent, counters, forward_serve, raft_receiver, snapshot_receive};

/// The pause after `accept` fails, for example without file descriptors. Otherwise the failure would repeat at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Limits the warnings about refused connections.
static REFUSED: Recurring = Recurring::new();

/// The listener's shared state.
struct Gate {
    context: Arc<TransportContext>,
    /// Connections that have not proved anything yet, oldest first.
    strangers: Mutex<Strangers>,
    /// The current connection of each peer and purpose.
    standing: Mutex<HashMap<(StoreId, LinkPurpose), Arc<Notify>>>,
    refused: Counter,
}

#[derive(Default)]
struct Strangers {
    last_number: u64,
    tasks: VecDeque<(u64, AbortHandle)>,
}

/// Accepts until shutdown.
pub(crate) async fn run(context: Arc<TransportContext>, listener: TcpListener) {
    let gate = Arc::new(Gate {
        context: Arc::clone(&context),
        strangers: Mutex::default(),
        standing: Mutex::default(),
        refused: counters::refused(),
    });
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = context.closing() => return,
        };
        match accepted {
            Ok((stream, address)) => Gate::admit(&gate, stream, address),
            Err(error) => {
                REFUSED.warn("cannot accept connections from other nodes", error);
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

impl Gate {
    /// Starts a connection's task. Over the limit, the oldest unauthenticated connection is closed. A peer authenticates in two round
    /// trips, so the oldest connection is the least likely to be a peer's.
    fn admit(gate: &Arc<Self>, stream: TcpStream, address: SocketAddr) {
        let mut strangers = gate.strangers.lock();
        strangers.last_number += 1;
        let number = strangers.last_number;
        let task = Arc::clone(gate).serve(number, stream, address);
        let Some(task) = gate.context.tasks.spawn(task) else {
            return;
        };
        strangers.tasks.push_back((number, task));
        if strangers.tasks.len() > gate.context.options.unauthenticated_connections
            && let Some((_, oldest)) = strangers.tasks.pop_front()
        {
            oldest.abort();
            drop(strangers);
            gate.refused.increment(1);
            REFUSED.warn(
                "too many unauthenticated connections to the cluster port: closing the oldest. Check whether something other than \
                 TinyKV nodes connects to it",
                address,
            );
        }
    }

    /// Takes a connection off the list of unauthenticated ones. Returns false if it was closed meanwhile.
    fn is_known(&self, number: u64) -> bool {
        let mut strangers = self.strangers.lock();
        let position = strangers
            .tasks
            .iter()
            .position(|(other, _)| *other == number);
        position
            .and_then(|position| strangers.tasks.remove(position))
            .is_some()
    }

    async fn serve(self: Arc<Self>, number: u64, stream: TcpStream, address: SocketAddr) {
        let context = &self.context;
        let greeted = self.greet(stream).await;
        if !self.is_known(number) {
            return;
        }
        match greeted {
            Ok((stream, caller)) if caller.purpose == LinkPurpose::Meeting => {
                if let Err(error) = meeting::serve(context, stream, caller.store).await {
                    debug!("a meeting with {address} has failed: {error}");
                }
            }
            Ok((stream, caller)) => self.serve_peer(&caller, stream).await,
            Err(HandshakeError::Left) => {
                debug!("a connection from {address} was closed: this node was removed");
            }
            Err(HandshakeError::Io(error)) => {
                debug!("a connection from {address} ended before its handshake: {error}")
            }
            Err(error) => {
                self.refused.increment(1);
                if let HandshakeError::Mistaken { by, taken_for } = error {
                    context.handler.mistaken(by, taken_for);
                }
                let what = format!("refused a connection to the cluster port: {error}");
                REFUSED.warn(what, address.ip());
            }
        }
    }

    /// Runs the TLS handshake if the other side begins one, and then the peer handshake.
    async fn greet(&self, stream: TcpStream) -> Result<(LinkSocket, Dialer), HandshakeError> {
        let context = &self.context;
        if context.directory.has_left() {
            return Err(HandshakeError::Left);
        }
        // Without TCP_NODELAY messages are only late, so a failure is not fatal.
        if let Err(error) = stream.set_nodelay(true) {
            debug!("cannot set TCP_NODELAY: {error}");
        }
        let limit = context.options.handshake_timeout;
        let secured = timeout(limit, secure(&context.tls, stream)).await;
        let mut socket = secured.unwrap_or(Err(HandshakeError::TimedOut))?;
        let caller = handshake::accept(&mut socket, context, limit).await?;
        Ok((socket, caller))
    }

    /// Serves an authenticated connection. It replaces the peer's older connection, which the peer has given up.
    async fn serve_peer(&self, caller: &Dialer, socket: LinkSocket) {
        let (peer, purpose) = (caller.store, caller.purpose);
        let replaced = Arc::new(Notify::new());
        // Each Region has its own connection for a snapshot: `snapshot_receive` knows which one is replaced.
        if purpose != LinkPurpose::Snapshot
            && let Some(older) = self
                .standing
                .lock()
                .insert((peer, purpose), Arc::clone(&replaced))
        {
            older.notify_one();
        }
        if purpose == LinkPurpose::Forward {
            self.context
                .handler
                .on_link_event(peer, LinkEvent::Met(caller.process));
        }
        let remote = self.context.directory.get(peer).map(|links| links.remote);
        if purpose == LinkPurpose::Raft
            && let Some(remote) = &remote
        {
            remote.appeared.notify_waiters();
        }
        let removed = async {
            match &remote {
                Some(remote) => remote.removed().await,
                None => std::future::pending().await,
            }
            if purpose == LinkPurpose::Forward {
                // Entries before the removal may still be executed, and their answers should reach the peer.
                tokio::time::sleep(FINISH_LIMIT).await;
            }
        };
        let mut silent_for = Duration::ZERO;
        let end = tokio::select! {
            // A replaced connection reads no more. Otherwise a request could arrive after one that was sent later, such as its dismissal.
            biased;
            () = replaced.notified() => LinkError::Replaced,
            end = self.serve_purpose(caller, socket, &mut silent_for) => end,
            () = removed => LinkError::Removed,
        };
        let mut standing = self.standing.lock();
        let is_last = standing
            .get(&(peer, purpose))
            .is_some_and(|current| Arc::ptr_eq(current, &replaced));
        if is_last {
            standing.remove(&(peer, purpose));
        }
        drop(standing);
        if purpose == LinkPurpose::Forward {
            self.context.handler.out_of_reach(peer);
        }
        let on_purpose = matches!(end, LinkError::Removed | LinkError::Shutdown);
        if purpose == LinkPurpose::Forward && is_last && !on_purpose {
            self.context
                .handler
                .on_link_event(peer, LinkEvent::Disconnected { silent_for });
        }
        match end {
            // The peer broke the protocol, which deserves a warning.
            LinkError::Frame(error) => warn!(
                "closed the {} link from node {peer}: {error}",
                purpose.name()
            ),
            end => debug!("the {} link from node {peer} ended: {end}", purpose.name()),
        }
    }

    /// Serves a connection until it fails. For a forwarding link, it sets `silent_for` to its [`Connection::recent_silence`].
    async fn serve_purpose(
        &self,
        caller: &Dialer,
        socket: LinkSocket,
        silent_for: &mut Duration,
    ) -> LinkError {
        let (context, peer, purpose) = (&self.context, caller.store, caller.purpose);
        let connect =
            |socket| Connection::new(socket, peer, AuthRole::Acceptor, purpose, &context.options);
        match purpose {
            LinkPurpose::Raft | LinkPurpose::Control => {
                let Err(end) = raft_receiver::serve(context, socket, peer, purpose).await;
                end
            }
            LinkPurpose::Forward => {
                let mut connection = connect(socket);
                let end = forward_serve::serve(context, &mut connection).await;
                *silent_for = connection.recent_silence();
                end
            }
            LinkPurpose::Snapshot => snapshot_receive::serve(context, &mut connect(socket)).await,
            LinkPurpose::Meeting => unreachable!("a meeting ends before it becomes a link"),
        }
    }
}

/// Begins TLS if the other side does.
async fn secure(tls: &Tls, stream: TcpStream) -> Result<LinkSocket, HandshakeError> {
    let mut first = [0];
    let begins = stream.peek(&mut first).await? > 0 && first == [tls::FIRST_BYTE];
    if !begins {
        return Ok(LinkSocket::Plain(stream));
    }
    match tls.accept_link(stream).await {
        Ok(link) => Ok(link.into()),
        Err(error) => Err(HandshakeError::Tls(error)),
    }
}
