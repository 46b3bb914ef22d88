//! Accepting connections and giving each to an I/O thread.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::Context;
use base::acl::Users;
use base::config::Settings;
use base::config::settings::bind_address;
use base::session::clients::{OpenSocket, is_loopback};
use base::session::{Client, ClientAddress};
use node::client::connection::{self, ClientStream};
use node::client::registered::Registered;
use node::region::gather;
use node::services::{Shared, users};
use node::store::StopMode;
use os::logging::Recurring;
use os::tls::Tls;
use os::{allocator, beat, tls};
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::timeout;
use tokio_rustls::TlsStream;

use super::hang_guard::HangGuard;
use super::http::{HttpContext, HttpServer};
use super::replica;
use super::sentinel::Sentinel;
use super::unix_socket;

/// The most connections that may wait for one I/O thread to take them over.
const MAX_HANDOVERS: usize = 1024;

/// How often an idle thread wakes.
const WAKE_INTERVAL: Duration = Duration::from_secs(1);

/// How long connections may work on received requests when the node stops.
const FINISH_LIMIT: Duration = Duration::from_secs(1);

/// The longer limit while a client writes or is blocked: its reply may hold the only copy of a popped element.
const WRITES_LIMIT: Duration = Duration::from_secs(5);

/// How long a client may take for its TLS handshake.
const TLS_HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);

/// This many unanswered probes end a connection.
const KEEPALIVE_PROBES: u32 = 3;

/// The largest value that Linux accepts.
const MAX_KEEPALIVE_SECONDS: u64 = 32767;

/// Warnings about refused connections.
static REFUSED: Recurring = Recurring::new();

/// The sockets that clients connect to. They are bound before the engines are opened.
pub struct Listeners {
    tcp: Vec<std::net::TcpListener>,
    /// The listeners for TLS ([`os::tls`]).
    tls: Vec<std::net::TcpListener>,
    /// The listeners of the Sentinel port ([`super::sentinel`]).
    sentinel: Vec<std::net::TcpListener>,
    unix: Option<std::os::unix::net::UnixListener>,
    /// The listeners of `metrics-port` ([`super::http`]).
    http: Option<HttpServer>,
}

impl Listeners {
    /// Binds everything that is configured. An address with `-` before it may be missing on this machine.
    pub fn bind(settings: &Settings, certificates: &Arc<Tls>) -> anyhow::Result<Self> {
        let tcp = bind_all(settings.port, "--port", settings)?;
        let tls = bind_all(settings.tls.port, "--tls-port", settings)?;
        let sentinel = bind_all(settings.sentinel_port, "--sentinel-port", settings)?;
        let unix = (!settings.unixsocket.is_empty())
            .then(|| unix_socket::bind(settings))
            .transpose()?;
        let metrics = bind_all(settings.metrics_port, "--metrics-port", settings)?;
        let http =
            (!metrics.is_empty()).then(|| HttpServer::new(metrics, &settings.tls, certificates));
        Ok(Self {
            tcp,
            tls,
            sentinel,
            unix,
            http,
        })
    }

    /// Begins to answer at `metrics-port` before clients are served, so that a supervisor does not mistake a long start for a failure.
    pub fn serve_http(&mut self, shared: &Arc<Shared>) -> io::Result<()> {
        let http = self.http.take();
        http.map_or(Ok(()), |http| {
            http.serve(&HttpContext::Running(Arc::clone(shared)))
        })
    }

    /// Answers probes at `metrics-port` until the current runtime ends: the process runs, and is not ready because of `reason`.
    pub fn answer_probes(&self, reason: &watch::Receiver<String>) -> io::Result<()> {
        let http = self.http.as_ref();
        http.map_or(Ok(()), |http| {
            http.serve(&HttpContext::Starting(reason.clone()))
        })
    }

    /// Copies of the listeners for ordinary clients.
    fn client_sockets(&self) -> io::Result<Vec<Socket>> {
        let tcp = self.tcp.iter().chain(&self.tls).map(SockRef::from);
        let all = tcp.chain(self.unix.iter().map(SockRef::from));
        all.map(|listener| listener.try_clone()).collect()
    }

    /// The TCP addresses.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.tcp
            .iter()
            .chain(&self.tls)
            .filter_map(|listener| listener.local_addr().ok())
            .collect()
    }
}

/// Listens at a port on every address of `bind`. The error names `option` as the one to change. Port 0 binds nothing.
fn bind_all(
    port: u16,
    option: &str,
    settings: &Settings,
) -> anyhow::Result<Vec<std::net::TcpListener>> {
    let mut listeners = Vec::new();
    for host in settings.bind.iter().filter(|_| port != 0) {
        let (host, optional) = match host.strip_prefix('-') {
            Some(host) => (host, true),
            None => (host.as_str(), false),
        };
        match bind_tcp(host, port, settings) {
            Ok(listener) => listeners.push(listener),
            Err(error) if optional && is_unavailable(&error) => {}
            Err(error) => {
                return Err(error).with_context(|| {
                    format!(
                        "cannot listen on {host}:{port}; is another server using the port? Choose another with {option}"
                    )
                });
            }
        }
    }
    Ok(listeners)
}

fn is_unavailable(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::AddrNotAvailable | io::ErrorKind::Unsupported
    )
}

fn bind_tcp(host: &str, port: u16, settings: &Settings) -> io::Result<std::net::TcpListener> {
    let address = bind_address(host, port)?;
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM,
        Some(Protocol::TCP),
    )?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(settings.tcp_backlog as i32)?;
    Ok(socket.into())
}

/// A connection on its way to its thread.
struct AcceptedConnection {
    client: Registered,
    stream: AcceptedStream,
}

enum AcceptedStream {
    /// With or without TLS, as the client's address says.
    Tcp(std::net::TcpStream),
    Unix(std::os::unix::net::UnixStream),
}

/// Wakes the thread regularly, so that it checks for requests to release memory even without connections.
async fn wake_now_and_then() {
    loop {
        beat::next(WAKE_INTERVAL).await;
    }
}

/// While this guard lives, client connections are accepted.
struct AcceptGuard<'a>(&'a Shared);

impl<'a> AcceptGuard<'a> {
    fn new(shared: &'a Shared) -> Self {
        shared.accepts_clients.store(true, Ordering::Relaxed);
        Self(shared)
    }
}

impl Drop for AcceptGuard<'_> {
    fn drop(&mut self) {
        self.0.accepts_clients.store(false, Ordering::Relaxed);
    }
}

/// The threads that serve connections.
pub struct IoThreads {
    senders: Vec<mpsc::Sender<AcceptedConnection>>,
    runtimes: Vec<Handle>,
    threads: Vec<JoinHandle<()>>,
}

impl IoThreads {
    /// Starts `count` I/O threads, at least one.
    pub fn start(shared: &Arc<Shared>, count: usize) -> io::Result<Self> {
        let mut io_threads = Self {
            senders: Vec::new(),
            runtimes: Vec::new(),
            threads: Vec::new(),
        };
        for number in 0..count.max(1) {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .thread_keep_alive(allocator::POOL_KEEP_ALIVE)
                .on_thread_park(|| {
                    gather::hand_over();
                    allocator::collect_if_asked();
                })
                .build()?;
            io_threads.runtimes.push(runtime.handle().clone());
            let (sender, receiver) = mpsc::channel(MAX_HANDOVERS);
            let shared = Arc::clone(shared);
            let thread = std::thread::Builder::new()
                .name(format!("io-{number}"))
                .spawn(move || {
                    let local = LocalSet::new();
                    local.spawn_local(wake_now_and_then());
                    local.block_on(&runtime, serve_all(shared, receiver));
                })?;
            io_threads.senders.push(sender);
            io_threads.threads.push(thread);
        }
        Ok(io_threads)
    }

    /// Accepts on all listeners until the future is dropped. Runs in any runtime.
    pub async fn accept(&self, shared: &Arc<Shared>, listeners: Listeners) -> anyhow::Result<()> {
        users::files::until_edits_apply(shared).await;
        let _guard = HangGuard::start(shared, &self.runtimes, listeners.client_sockets()?)?;
        let mut accepting = tokio::task::JoinSet::new();
        let plain = listeners.tcp.into_iter().map(|listener| (listener, false));
        let tls = listeners.tls.into_iter().map(|listener| (listener, true));
        for (listener, is_tls) in plain.chain(tls) {
            let listener = TcpListener::from_std(listener)?;
            let (shared, senders) = (Arc::clone(shared), self.senders.clone());
            accepting.spawn(accept_tcp(shared, listener, is_tls, senders));
        }
        if !listeners.sentinel.is_empty() {
            let sentinel = Arc::new(Sentinel::new(shared));
            // It outlives the listeners, so that a stopping leader's subscribers learn of its successor.
            tokio::spawn(Arc::clone(&sentinel).watch());
            for listener in listeners.sentinel {
                let listener = TcpListener::from_std(listener)?;
                accepting.spawn(Arc::clone(&sentinel).accept(listener));
            }
        }
        if let Some(listener) = listeners.unix {
            let listener = UnixListener::from_std(listener)?;
            let (shared, senders) = (Arc::clone(shared), self.senders.clone());
            accepting.spawn(accept_unix(shared, listener, senders));
        }
        let _open = AcceptGuard::new(shared);
        while let Some(ended) = accepting.join_next().await {
            ended?;
        }
        Ok(())
    }

    /// Ends the threads. Their remaining connections are closed.
    pub fn stop(self) {
        drop(self.senders);
        for thread in self.threads {
            if thread.join().is_err() {
                tracing::error!("an I/O thread panicked");
            }
        }
    }
}

/// Runs one I/O thread: serves its connections until the node stops. Each connection then ends once it has answered the requests that it
/// has received. Connections that remain after a time limit are dropped.
async fn serve_all(shared: Arc<Shared>, mut accepted: mpsc::Receiver<AcceptedConnection>) {
    let mut stop = shared.store.stop.subscribe();
    let mut connections = JoinSet::new();
    loop {
        let next = tokio::select! {
            next = accepted.recv() => next,
            _ = stop.wait_for(|stop| *stop == StopMode::Now) => None,
        };
        let Some(next) = next else { break };
        if let Err(error) = begin(next, &mut connections) {
            tracing::debug!("a connection could not be set up: {error}");
        }
        while connections.try_join_next().is_some() {}
    }
    for client in shared.clients.all() {
        client.finish();
    }
    let begun = Instant::now();
    loop {
        let all = async { while connections.join_next().await.is_some() {} };
        if timeout(FINISH_LIMIT, all).await.is_ok() {
            return;
        }
        let may_take = |client: &Arc<Client>| client.is_writing() || client.blocked.is();
        if !shared.clients.all().iter().any(may_take) {
            return tracing::info!("closing connections that did not finish in time");
        }
        if begun.elapsed() >= WRITES_LIMIT {
            return tracing::warn!(
                "closing connections with unfinished writes: a majority of the nodes does not answer"
            );
        }
    }
}

fn begin(accepted: AcceptedConnection, connections: &mut JoinSet<()>) -> io::Result<()> {
    let client = accepted.client;
    match accepted.stream {
        AcceptedStream::Tcp(stream) if !client.client().address.is_tls => {
            let stream = ClientStream::Tcp(tcp_stream(&client, stream)?);
            connections.spawn_local(connection::serve(client, stream, replica::serve));
        }
        AcceptedStream::Tcp(stream) => {
            let stream = tcp_stream(&client, stream)?;
            connections.spawn_local(async move {
                if let Some(stream) = tls_stream(&client, stream).await {
                    let stream = ClientStream::Tls(Box::new(stream));
                    connection::serve(client, stream, replica::serve).await;
                }
            });
        }
        AcceptedStream::Unix(stream) => {
            let stream = ClientStream::Unix(UnixStream::from_std(stream)?);
            connections.spawn_local(connection::serve(client, stream, replica::serve));
        }
    }
    Ok(())
}

fn tcp_stream(client: &Registered, stream: std::net::TcpStream) -> io::Result<TcpStream> {
    let stream = TcpStream::from_std(stream)?;
    stream.set_nodelay(true)?;
    let seconds = client.shared().store.config.load().tcp_keepalive_seconds;
    if seconds > 0 {
        SockRef::from(&stream).set_tcp_keepalive(&keepalive(seconds))?;
    }
    Ok(stream)
}

/// `tcp-keepalive` as in Redis: a silent peer is probed after `seconds`. It is dropped after three unanswered probes, a third of that time
/// apart. The system's defaults would take eleven minutes more.
fn keepalive(seconds: u64) -> TcpKeepalive {
    let seconds = seconds.min(MAX_KEEPALIVE_SECONDS);
    TcpKeepalive::new()
        .with_time(Duration::from_secs(seconds))
        .with_interval(Duration::from_secs((seconds / 3).max(1)))
        .with_retries(KEEPALIVE_PROBES)
}

/// Does the TLS handshake. Returns `None` if it fails, or if the connection is ended meanwhile.
pub(super) async fn tls_stream(
    client: &Registered,
    stream: TcpStream,
) -> Option<TlsStream<TcpStream>> {
    let address = &client.client().address.remote;
    let accepted = tokio::select! {
        accepted = timeout(TLS_HANDSHAKE_LIMIT, client.shared().store.tls.accept_client(stream)) => accepted,
        _ = client.client().until_done() => return None,
    };
    match accepted {
        Ok(Ok(stream)) => Some(stream),
        // The peer only checked that the port is open, as load balancers do.
        Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
            tracing::debug!("{address} disconnected during the TLS handshake");
            None
        }
        Ok(Err(error)) => {
            REFUSED.warn(
                format_args!(
                    "the TLS handshake with a client failed: {}",
                    tls::reason(&error)
                ),
                address,
            );
            None
        }
        Err(_) => {
            REFUSED.warn("the TLS handshake with a client timed out", address);
            None
        }
    }
}

async fn accept_tcp(
    shared: Arc<Shared>,
    listener: TcpListener,
    is_tls: bool,
    senders: Vec<mpsc::Sender<AcceptedConnection>>,
) {
    let mut turn = 0;
    loop {
        let (stream, address) = next_connection(&listener).await;
        // A client that expects TLS cannot read the reason for a refusal.
        let sends_reason = !is_tls;
        if let Some((stream, socket)) =
            admit(&shared, stream, Some(address.ip()), sends_reason).await
            && let Ok(accepted) = accepted_tcp(&shared, stream, socket, address, is_tls)
        {
            hand_over(&senders, &mut turn, accepted).await;
        }
    }
}

/// Accepts the next connection. After an error it waits, and tries again.
pub(super) async fn next_connection(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) => out_of_files(&error).await,
        }
    }
}

/// Registers an accepted connection. From here on the client is listed.
fn accepted_tcp(
    shared: &Arc<Shared>,
    stream: TcpStream,
    socket: OpenSocket,
    address: SocketAddr,
    is_tls: bool,
) -> io::Result<AcceptedConnection> {
    let mut address = ClientAddress::of_tcp(&stream, address)?;
    address.is_tls = is_tls;
    let stream = stream.into_std()?;
    Ok(AcceptedConnection {
        client: Registered::new(shared, socket, address),
        stream: AcceptedStream::Tcp(stream),
    })
}

async fn accept_unix(
    shared: Arc<Shared>,
    listener: UnixListener,
    senders: Vec<mpsc::Sender<AcceptedConnection>>,
) {
    let mut turn = 0;
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                if let Some((stream, socket)) = admit(&shared, stream, None, true).await
                    && let Ok(accepted) = accepted_unix(&shared, stream, socket)
                {
                    hand_over(&senders, &mut turn, accepted).await;
                }
            }
            Err(error) => out_of_files(&error).await,
        }
    }
}

fn accepted_unix(
    shared: &Arc<Shared>,
    stream: UnixStream,
    socket: OpenSocket,
) -> io::Result<AcceptedConnection> {
    let path = shared.store.config.load().unixsocket.clone();
    let address = ClientAddress {
        remote: format!("{path}:0"),
        local: format!("{path}:0"),
        is_local: true,
        is_unix: true,
        is_tls: false,
        file_descriptor: stream.as_raw_fd(),
    };
    Ok(AcceptedConnection {
        client: Registered::new(shared, socket, address),
        stream: AcceptedStream::Unix(stream.into_std()?),
    })
}

/// Gives a connection to the next thread.
async fn hand_over(
    senders: &[mpsc::Sender<AcceptedConnection>],
    turn: &mut usize,
    accepted: AcceptedConnection,
) {
    *turn = (*turn + 1) % senders.len();
    accepted
        .client
        .client()
        .io_thread
        .store(*turn, Ordering::Relaxed);
    if senders[*turn].send(accepted).await.is_err() {
        tracing::debug!("a connection arrived while this node was stopping");
    }
}

/// Admits a connection and counts it for `maxclients`, or refuses it. With `sends_reason`, a refused client is sent the reason. `from`
/// is `None` for the Unix socket.
pub(super) async fn admit<S: tokio::io::AsyncWrite + Unpin>(
    shared: &Shared,
    mut stream: S,
    from: Option<IpAddr>,
    sends_reason: bool,
) -> Option<(S, OpenSocket)> {
    let metrics = &shared.store.stats.metrics;
    metrics.add("total_connections_received", 1);
    let settings = shared.store.config.snapshot();
    let (text, why) = match shared.clients.open_socket(settings.maxclients) {
        None => (TOO_MANY, "refused a client: maxclients is reached"),
        Some(socket) if is_admitted(&settings, &shared.store.users.newest(), from) => {
            return Some((stream, socket));
        }
        Some(_) => (
            PROTECTED,
            "refused a client from another machine: no requirepass is set, and protected-mode is yes",
        ),
    };
    REFUSED.warn(
        why,
        from.map_or("the Unix socket".to_owned(), |from| from.to_string()),
    );
    metrics.add("rejected_connections", 1);
    if sends_reason {
        // The client may be gone; it is refused either way.
        let _ = stream.write_all(text.as_bytes()).await;
    }
    None
}

/// The reply to a connection beyond `maxclients`.
const TOO_MANY: &str = "-ERR max number of clients reached\r\n";

/// The reply to a connection that protected mode refuses.
const PROTECTED: &str = "-DENIED TinyKV is running in protected mode because protected mode is enabled and no password is set. In this \
     mode connections are only accepted from the loopback interface. To accept others, set a password with requirepass, or \
     disable protected mode with CONFIG SET protected-mode no from a loopback connection or with --protected-mode no, if the \
     network is trusted.\r\n";

/// Whether protected mode admits a client from this address.
fn is_admitted(settings: &Settings, users: &Users, from: Option<IpAddr>) -> bool {
    let is_foreign = from.is_some_and(|address| !is_loopback(address));
    !(settings.protected_mode && users.is_open(settings.requirepass.expose()) && is_foreign)
}

/// Waits after accept has failed for lack of file descriptors: others must close first. The connection stays in the backlog.
async fn out_of_files(error: &io::Error) {
    REFUSED.warn("cannot accept connections", error);
    tokio::time::sleep(Duration::from_millis(50)).await;
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use socket2::{Domain, Socket, Type};

    use super::{is_admitted, keepalive};
    use base::config::Settings;
    use base::config::settings::Secret;

    fn refused(settings: &Settings, from: Option<&str>) -> bool {
        let from = from.map(|address| address.parse::<IpAddr>().expect("an address"));
        !is_admitted(settings, &super::Users::default(), from)
    }

    #[test]
    fn protected_mode_accepts_local_clients() {
        let mut settings = Settings::default();
        for near in [
            Some("127.0.0.1"),
            Some("127.9.9.9"),
            Some("::1"),
            Some("::ffff:127.0.0.1"),
            None,
        ] {
            assert!(!refused(&settings, near), "{near:?}");
        }
        for far in ["10.0.0.1", "::ffff:10.0.0.1", "fe80::1"] {
            assert!(refused(&settings, Some(far)), "{far}");
        }
        settings.requirepass = Secret::new("p");
        assert!(!refused(&settings, Some("10.0.0.1")));
        settings.requirepass = Secret::default();
        settings.protected_mode = false;
        assert!(!refused(&settings, Some("10.0.0.1")));
    }

    #[test]
    fn tcp_keepalive_is_set_as_in_redis() {
        for (seconds, idle, interval) in [(300, 300, 100), (1, 1, 1), (1 << 30, 32767, 10922)] {
            let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
            socket.set_tcp_keepalive(&keepalive(seconds)).expect("set");
            let set = (socket.tcp_keepalive_time(), socket.tcp_keepalive_interval());
            let set = (
                set.0.expect("told").as_secs(),
                set.1.expect("told").as_secs(),
            );
            assert_eq!(set, (idle, interval));
            assert_eq!(socket.tcp_keepalive_retries().expect("told"), 3);
        }
    }
}
