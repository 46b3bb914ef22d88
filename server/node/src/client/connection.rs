//! One connection, from its first byte to its close.

use std::io;
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::time::Duration;

use base::acl::DEFAULT_USER;
use base::config::CachedSettings;
use base::config::settings::Limit;
use base::notify::pubsub::{Space, is_over};
use base::session::{Client, Multi, ReplyMode, Session};
use bytes::BytesMut;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use os::allocator;
use resp::{Limits, Writer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_rustls::TlsStream;

use super::batch_stats::BatchStats;
use super::closing;
use super::commands::pubsub::leave_moved_channels;
use super::permissions::{until_deliverable, until_outdated};
use super::pipeline::Pipeline;
use super::read_ahead::{ReadAhead, Socket};
use super::registered::Registered;
use super::runner::{PipelineRunner, note_received, note_sent};
use super::start_tls;
use crate::region::batch::MAX_BATCH_BYTES;
use crate::services::{Shared, request_memory, users};
use crate::store::StopMode;

/// A reply buffer larger than this is freed after it is sent.
const KEEP_BYTES: usize = 64 << 10;

/// How long a connection that the server closes still reads and discards input. A socket that is closed with unread input is reset, and the
/// reset overtakes the last replies.
const LINGER: Duration = Duration::from_millis(500);

/// The most bytes that are discarded in that time.
const LINGER_BYTES: usize = 16 << 20;

/// The byte stream of a client.
#[derive(Debug)]
pub enum ClientStream {
    /// Plain TCP.
    Tcp(TcpStream),
    /// TCP after the TLS handshake.
    Tls(Box<TlsStream<TcpStream>>),
    /// A Unix socket.
    Unix(UnixStream),
}

/// Takes over a connection after SYNC or PSYNC, until the replica has what it asked for or the connection ends.
pub type ServeReplica = for<'a> fn(
    &'a Arc<Shared>,
    &'a Client,
    &'a mut dyn Socket,
) -> LocalBoxFuture<'a, io::Result<()>>;

/// Serves a connection until either side closes it.
///
/// The function is not generic and its future is boxed, so that only this crate compiles the path of a request.
pub fn serve(
    client: Registered,
    stream: ClientStream,
    serve_replica: ServeReplica,
) -> LocalBoxFuture<'static, ()> {
    match stream {
        ClientStream::Tcp(stream) => Box::pin(serve_tcp(client, stream, serve_replica)),
        ClientStream::Tls(stream) => {
            Box::pin(serve_socket(client, *stream, serve_replica).map(drop))
        }
        ClientStream::Unix(stream) => {
            Box::pin(serve_socket(client, stream, serve_replica).map(drop))
        }
    }
}

async fn serve_tcp(client: Registered, stream: TcpStream, serve_replica: ServeReplica) {
    if let Some((client, stream)) = serve_socket(client, stream, serve_replica).await
        && let Some(stream) = Box::pin(start_tls::accept(&client, stream)).await
    {
        serve(client, ClientStream::Tls(stream), serve_replica).await;
    }
}

/// Gives the connection back if it is to continue in TLS.
async fn serve_socket<S: Socket>(
    client: Registered,
    stream: S,
    serve_replica: ServeReplica,
) -> Option<(Registered, S)> {
    let id = client.client().id;
    let _socket = client.socket();
    let mut connection = ClientConnection::new(&client, stream, serve_replica);
    let ended = connection.run().await;
    if matches!(ended, Ok(ClosedBy::StartTls)) {
        return Some((client, connection.stream.into_inner()));
    }
    drop(client);
    match ended {
        Ok(ClosedBy::Client | ClosedBy::Idle | ClosedBy::StartTls) => {}
        Ok(ClosedBy::Server) => {
            connection.session.subscriptions.end();
            Box::pin(linger(connection.stream.into_inner())).await;
        }
        Err(error) => tracing::debug!(client = id, "connection closed: {error}"),
    }
    None
}

/// Who ended a connection.
enum ClosedBy {
    Client,
    /// The server, with nothing left to send or to read.
    Idle,
    Server,
    /// Another node, which ends only the clear text.
    StartTls,
}

/// A round that is interrupted before a command that may wait.
struct Interrupted {
    /// The position of the next request.
    at: usize,
    /// How the parsing of the round has ended.
    parsed: Result<(), resp::ProtocolError>,
    /// The version of the users that has allowed that request, if it is not confirmed.
    unconfirmed: Option<u64>,
}

struct ClientConnection<S> {
    shared: Arc<Shared>,
    settings: CachedSettings,
    session: Session,
    stream: ReadAhead<S>,
    pipeline: Pipeline,
    out: BytesMut,
    batch_stats: BatchStats,
    serve_replica: ServeReplica,
}

impl<S: Socket> ClientConnection<S> {
    fn new(client: &Registered, stream: S, serve_replica: ServeReplica) -> Self {
        let shared = Arc::clone(client.shared());
        let mut settings = shared.store.config.follow();
        let (users, requirepass) = (
            shared.store.users.newest(),
            settings.load().requirepass.expose(),
        );
        Self {
            session: Session::new(Arc::clone(client.client()), &users, requirepass),
            stream: ReadAhead::new(stream, Arc::clone(&shared), Arc::clone(client.client())),
            shared,
            settings,
            pipeline: Pipeline::new(Limits::default()),
            out: BytesMut::new(),
            batch_stats: BatchStats::default(),
            serve_replica,
        }
    }

    /// Alternates between two futures, so that a blocked client does not hold the memory for running other commands, and vice versa.
    async fn run(&mut self) -> io::Result<ClosedBy> {
        let (mut interrupted, mut masters) = (None, self.shared.regions.subscribe());
        loop {
            let mut round = match Box::pin(self.run_until_wait(interrupted, &mut masters)).await? {
                Break(closed_by) => return Ok(closed_by),
                Continue(round) => round,
            };
            self.pipeline.release_before(round.at);
            self.release_output()?;
            round.at = Box::pin(self.run_waiting(round.unconfirmed)).await?;
            interrupted = Some(round);
        }
    }

    /// Serves the connection until it closes, or until its next command may wait. First completes an `interrupted` round.
    async fn run_until_wait(
        &mut self,
        mut interrupted: Option<Interrupted>,
        masters: &mut watch::Receiver<()>,
    ) -> io::Result<ControlFlow<ClosedBy, Interrupted>> {
        let client = Arc::clone(&self.session.client);
        let mut may_start_tls =
            interrupted.is_none() && !client.address.is_tls && !client.address.is_unix;
        loop {
            if interrupted.is_none()
                && let Some(closed_by) = self.receive(&client, masters).await?
            {
                return Ok(Break(closed_by));
            }
            loop {
                // If the command has not run, it takes the usual way now.
                let tried = interrupted.is_some().then_some(0);
                let (at, parsed) = match interrupted.take() {
                    Some(round) => (round.at, round.parsed),
                    None => {
                        let parsed = self.parse();
                        if may_start_tls && !self.pipeline.is_empty() {
                            if start_tls::is_requested(&self.pipeline) {
                                return Ok(Break(ClosedBy::StartTls));
                            }
                            may_start_tls = false;
                        }
                        self.note_buffers()?;
                        (0, parsed)
                    }
                };
                if let Some((at, unconfirmed)) = self.run_requests(&client, at, tried).await? {
                    return Ok(Continue(Interrupted {
                        at,
                        parsed,
                        unconfirmed,
                    }));
                }
                if self.session.closing {
                    return Ok(Break(ClosedBy::Server));
                }
                if let Err(error) = parsed {
                    self.write_protocol_error(&error);
                    self.flush().await?;
                    return Ok(Break(ClosedBy::Server));
                }
                let ran = !self.pipeline.is_empty();
                self.pipeline.queued_bytes = match &self.session.multi {
                    Multi::Queueing(queue) => queue.memory_bytes(),
                    Multi::No => 0,
                };
                let more = self.pipeline.finish();
                self.note_buffers()?;
                // An incomplete request belongs to the pipeline that has begun.
                if self.pipeline.buffered() == 0 {
                    client.note_answering(false);
                }
                if !ran || !more {
                    // Any remaining input is the beginning of an incomplete request.
                    break;
                }
            }
            if client.is_finishing() && *self.shared.store.stop.borrow() == StopMode::Now {
                // A client that never pauses would be cut off in the middle of a write.
                return Ok(Break(ClosedBy::Server));
            }
        }
    }

    /// Waits for input, and delivers messages meanwhile. Returns `None` when input has arrived.
    async fn receive(
        &mut self,
        client: &Client,
        masters: &mut watch::Receiver<()>,
    ) -> io::Result<Option<ClosedBy>> {
        loop {
            if let Some(bytes) = self.pipeline.bytes_to_admit()
                && self.session.authenticated
            {
                Box::pin(self.admit(bytes)).await?;
            }
            let follows_masters = self.shared.store.cluster_enabled
                && self.session.subscriptions.count(Space::ShardChannels) > 0;
            let received = tokio::select! {
                biased;
                received = self.pipeline.receive(&mut self.stream) => received?,
                gently = client.until_done() => {
                    return if gently { Ok(Some(ClosedBy::Idle)) } else { Err(killed()) };
                }
                // Before messages are delivered.
                () = until_outdated(&self.shared, &self.session) => {
                    users::follow(&self.shared, &mut self.session, false);
                    if self.session.closing {
                        return Ok(Some(ClosedBy::Server));
                    }
                    continue;
                }
                () = client.until_trim() => {
                    self.pipeline.trim_buffers();
                    self.release_output()?;
                    continue;
                }
                () = until_deliverable(&self.shared, client, lines_arrived(&self.session)) => {
                    if let Some(feed) = &self.session.monitor {
                        feed.take(&mut self.out);
                    }
                    self.flush().await?;
                    continue;
                }
                Ok(()) = masters.changed(), if follows_masters => {
                    leave_moved_channels(&self.shared, &mut self.session, &mut self.out);
                    self.flush().await?;
                    if self.session.closing {
                        return Ok(Some(ClosedBy::Server));
                    }
                    continue;
                }
                () = until_deliverable(&self.shared, client, self.session.subscriptions.arrived()) => {
                    self.deliver().await?;
                    continue;
                }
            };
            if received == 0 {
                return Ok(Some(ClosedBy::Client));
            }
            let mut received = received + self.read_on();
            if self.pipeline.expects_more() {
                received += Box::pin(self.pipeline.await_more(&mut self.stream)).await;
            }
            note_received(&self.shared, client, received);
            client.note_activity();
            return Ok(None);
        }
    }

    /// Reads more of a long pipeline, if the node has room for it now. Returns the number of bytes.
    #[inline]
    fn read_on(&mut self) -> usize {
        if !self.pipeline.may_read_on() || !self.session.authenticated {
            return 0;
        }
        let permit = request_memory::to_receive(&self.shared, MAX_BATCH_BYTES).now_or_never();
        permit.map_or(0, |permit| self.pipeline.read_on(&mut self.stream, permit))
    }

    /// Waits until the node has room for a large request. Meanwhile its rest stays in the socket.
    async fn admit(&mut self, bytes: usize) -> io::Result<()> {
        let mut permit = std::pin::pin!(request_memory::to_receive(&self.shared, bytes));
        if let Some(permit) = permit.as_mut().now_or_never() {
            self.pipeline.admit(permit);
            return Ok(());
        }
        let client = &self.session.client;
        self.pipeline.shrink();
        client.note_busy(true);
        tokio::select! {
            permit = permit => self.pipeline.admit(permit),
            () = client.until_killed() => return Err(killed()),
        }
        client.note_activity();
        client.note_busy(false);
        Ok(())
    }

    fn parse(&mut self) -> Result<(), resp::ProtocolError> {
        let config = self.settings.load();
        if !self.session.authenticated && config.requirepass.is_empty() {
            // The password may have been taken away since this client connected.
            let users = self.shared.store.users.newest();
            self.session.log_in(&users, "", DEFAULT_USER, None);
        }
        let limits = self.pipeline.limits_mut();
        limits.max_bulk_len = config.proto_max_bulk_len_bytes as usize;
        limits.query_buffer_limit = config.client_query_buffer_limit_bytes as usize;
        limits.authenticated = self.session.authenticated;
        // The limits depend on authentication. Until then, parse one request at a time.
        let most = if self.session.authenticated {
            usize::MAX
        } else {
            1
        };
        let parsed = self.pipeline.parse(most);
        let traffic = &self.session.client.traffic;
        traffic.requests.add(self.pipeline.len());
        traffic.pipelines.add(self.pipeline.len().min(1));
        parsed
    }

    fn runner(&mut self) -> PipelineRunner<'_> {
        PipelineRunner::new(
            &self.shared,
            &mut self.session,
            &self.pipeline,
            &mut self.out,
            &mut self.batch_stats,
            &mut self.stream,
        )
    }

    /// Runs the parsed requests from `at` on, and sends their replies. Stops before a command that may wait, and returns its position and
    /// [`PipelineRunner::unconfirmed`]. `tried` is as in [`PipelineRunner::tried`].
    async fn run_requests(
        &mut self,
        client: &Client,
        mut at: usize,
        tried: Option<usize>,
    ) -> io::Result<Option<(usize, Option<u64>)>> {
        loop {
            let (mut must_wait, mut unconfirmed) = (false, None);
            if at < self.pipeline.len() && !self.session.closing {
                let mut runner = self.runner();
                runner.tried = tried;
                client.note_busy(true);
                if runner.begin_answering() {
                    tokio::select! {
                        () = Box::pin(runner.wait_for_hold()) => {}
                        () = client.until_killed() => return Err(killed()),
                    }
                }
                at = tokio::select! {
                    biased;
                    at = runner.run(at) => at,
                    () = client.until_killed() => return Err(killed()),
                };
                (must_wait, unconfirmed) = (runner.must_wait, runner.unconfirmed);
                client.note_busy(must_wait);
            }
            self.flush().await?;
            if client.is_replica() {
                Box::pin(self.serve_replica()).await?;
                self.session.closing = true;
            }
            if self.session.closing || at >= self.pipeline.len() {
                return Ok(None);
            }
            if must_wait {
                return Ok(Some((at, unconfirmed)));
            }
        }
    }

    /// Runs the first command of the round, which may wait. Returns the position of the next request.
    async fn run_waiting(&mut self, unconfirmed: Option<u64>) -> io::Result<usize> {
        let client = Arc::clone(&self.session.client);
        let mut runner = self.runner();
        runner.unconfirmed = unconfirmed;
        let next = tokio::select! {
            biased;
            next = runner.run_waiting(0) => next,
            () = client.until_killed() => return Err(killed()),
        };
        client.note_busy(false);
        Ok(next)
    }

    /// Frees the buffers for replies, after all are sent.
    fn release_output(&mut self) -> io::Result<()> {
        self.out = BytesMut::new();
        self.batch_stats = BatchStats::default();
        self.note_buffers()
    }

    /// Serves a Redis replica until it is done or killed, or its user may no longer replicate.
    async fn serve_replica(&mut self) -> io::Result<()> {
        let client = Arc::clone(&self.session.client);
        let mut serving = (self.serve_replica)(&self.shared, &client, &mut self.stream);
        while !self.session.closing {
            tokio::select! {
                biased;
                ended = &mut serving => return ended,
                _ = client.until_done() => return Err(killed()),
                () = until_outdated(&self.shared, &self.session) => users::follow(&self.shared, &mut self.session, false),
            }
        }
        Ok(())
    }

    fn write_protocol_error(&mut self, error: &resp::ProtocolError) {
        if error.is_silent() {
            let metrics = &self.shared.store.stats.metrics;
            metrics.add("client_query_buffer_limit_disconnections", 1);
            let client = &self.session.client;
            let (id, address) = (client.id, &client.address.remote);
            tracing::warn!(
                "closing client {id} at {address}: its request exceeds client-query-buffer-limit"
            );
        } else if self.session.reply == ReplyMode::On {
            let text = format!("ERR {error}");
            Writer::new(&mut self.out, self.session.protocol).error(&text);
        }
    }

    /// Sends the messages that have arrived. Messages that arrive meanwhile wait for the next call, so that requests are read too.
    async fn deliver(&mut self) -> io::Result<()> {
        let (protocol, subscriptions) = (self.session.protocol, &self.session.subscriptions);
        if subscriptions.has_lost_messages() {
            let metrics = &self.shared.store.stats.metrics;
            metrics.add("client_output_buffer_limit_disconnections", 1);
            return Err(io::Error::other("client-output-buffer-limit"));
        }
        let large = subscriptions.take(protocol, &mut self.out, KEEP_BYTES);
        self.flush().await?;
        match large {
            Some(rest) => self.send(&rest).await,
            None => Ok(()),
        }
    }

    /// Sends all replies.
    async fn flush(&mut self) -> io::Result<()> {
        if self.out.is_empty() {
            return Ok(());
        }
        let mut out = std::mem::take(&mut self.out);
        // All of the buffer is held until its last byte is sent.
        self.session.client.note_output_capacity(out.capacity());
        self.send(&out).await?;
        if out.capacity() > KEEP_BYTES {
            allocator::note_freed(out.capacity());
            self.session.client.note_output_capacity(0);
        } else {
            out.clear();
            self.out = out;
        }
        Ok(())
    }

    /// Sends bytes. Gives up if the client is killed, or exceeds its output buffer limit.
    async fn send(&mut self, out: &[u8]) -> io::Result<()> {
        let limits = self.settings.load().client_output_buffer_limit;
        let (client, subscriptions) = (&self.session.client, &self.session.subscriptions);
        let limit = match subscriptions.is_empty() {
            true => limits.normal,
            false => limits.pubsub,
        };
        self.stream.is_authenticated = self.session.authenticated;
        let mut sent = 0;
        let mut over_since = None;
        while sent < out.len() {
            let waiting = out.len() - sent;
            if sent == 0 && is_over(limit.hard_bytes, waiting) {
                return Err(self.over_limit("hard", waiting));
            }
            over_since =
                is_over(limit.soft_bytes, waiting).then(|| over_since.unwrap_or_else(Instant::now));
            client.note_output(waiting);
            let written = tokio::select! {
                biased;
                written = self.stream.write(&out[sent..]) => written?,
                () = until_killed_without_permit(client, &self.pipeline) => return Err(killed()),
                () = soft_limit(over_since, limit) => return Err(self.over_limit("soft", waiting)),
                () = subscriptions.outgrown(limit) => return Err(self.over_limit("soft", waiting)),
            };
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            sent += written;
            client.note_activity();
        }
        // TLS may hold some of it back.
        tokio::select! {
            biased;
            flushed = self.stream.flush() => flushed?,
            () = until_killed_without_permit(client, &self.pipeline) => return Err(killed()),
        }
        note_sent(&self.shared, client, sent);
        client.note_output(0);
        Ok(())
    }

    fn over_limit(&self, which: &str, waiting: usize) -> io::Error {
        let client = &self.session.client;
        let (id, address) = (client.id, &client.address.remote);
        tracing::warn!(
            "closing client {id} at {address}: it has {waiting} bytes of unsent replies, more than the {which} limit of \
             client-output-buffer-limit"
        );
        let metrics = &self.shared.store.stats.metrics;
        metrics.add("client_output_buffer_limit_disconnections", 1);
        io::Error::other("client-output-buffer-limit")
    }

    /// Records the connection's memory. Returns an error if the connection is closed for using too much.
    fn note_buffers(&mut self) -> io::Result<()> {
        let client = &self.session.client;
        client.note_input(
            self.pipeline.buffered(),
            self.pipeline.capacity(),
            self.pipeline.spans_bytes(),
        );
        client.note_output_capacity(self.out.capacity());
        closing::enforce_memory_limit(&self.shared, self.settings.load(), client);
        if client.is_killed() {
            return Err(killed());
        }
        Ok(())
    }
}

/// Shuts the connection down, and discards its input for up to [`LINGER`].
async fn linger(mut stream: impl Socket) {
    let drained = async {
        stream.shutdown().await?;
        let mut dropped = 0;
        let mut buffer = BytesMut::with_capacity(KEEP_BYTES);
        while dropped < LINGER_BYTES {
            buffer.clear();
            match stream.read_buf(&mut buffer).await? {
                0 => break,
                read => dropped += read,
            }
        }
        io::Result::Ok(())
    };
    // However it ends, the connection is gone now.
    let _ = tokio::time::timeout(LINGER, drained).await;
}

/// Polled once a reply has to wait. The client may never read it, so it must not keep the room for large requests.
async fn until_killed_without_permit(client: &Client, pipeline: &Pipeline) {
    pipeline.release_permit();
    client.until_killed().await;
}

fn killed() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "killed")
}

/// Waits until a monitor has lines to send.
async fn lines_arrived(session: &Session) {
    match &session.monitor {
        Some(feed) => feed.arrived().await,
        None => std::future::pending().await,
    }
}

/// Waits until the soft limit has been exceeded for too long.
async fn soft_limit(over_since: Option<Instant>, limit: Limit) {
    match over_since {
        Some(since) => {
            tokio::time::sleep_until(since + Duration::from_secs(limit.soft_seconds)).await
        }
        None => std::future::pending().await,
    }
}
