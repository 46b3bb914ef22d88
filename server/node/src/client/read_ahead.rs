//! A client's stream that goes on reading while a write waits.
//!
//! Many client libraries send a whole pipeline before they read a reply. If the server stopped reading while its replies wait, each side
//! would wait for the other for ever. So while a socket write is blocked, new input goes into a *backlog*, and later reads take from there
//! first. This applies to all writes of a connection: replies, messages, MONITOR's lines, TLS's flushes. A blocking command reads in the
//! same way while it waits.
//!
//! The backlog is not parsed or executed before its turn, so replies do not pile up. It counts as the client's query buffer, in CLIENT LIST
//! and for `maxmemory-clients`. Beyond `client-query-buffer-limit` nothing more is read. A client that takes its replies is then only
//! slowed; one that takes none is closed, and the log says why.
//!
//! The backlog ends with its connection. Its requests were neither executed nor answered.

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use base::session::Client;
use bytes::{Buf, BytesMut};
use os::allocator;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio::task::coop;
use tokio::time::{Sleep, sleep};
use tokio_rustls::TlsStream;

use super::closing;
use crate::services::Shared;

/// The backlog is kept in chunks of this size: it grows without a copy, and shrinks while it is executed.
const CHUNK_BYTES: usize = 64 << 10;

/// How long a write waits before reading begins. A client that reads while it sends takes replies sooner, and so needs no backlog.
const READ_AFTER: Duration = Duration::from_millis(10);

/// How long a write, or a blocking command, waits with a backlog beyond the limit. Then the client is closed.
pub(crate) const CLOSE_AFTER: Duration = Duration::from_secs(1);

/// The limit of the backlog before a client has authenticated.
const UNAUTHENTICATED_BYTES: u64 = 1 << 20;

/// The stage of a blocked socket write.
enum WriteStall {
    /// Reading begins when this timer ends ([`READ_AFTER`]).
    Begun(Pin<Box<Sleep>>),
    Reading,
    /// The backlog is full. The client is closed when this timer ends ([`CLOSE_AFTER`]).
    Full(Pin<Box<Sleep>>),
}

/// Why a blocked client is not read from any more.
pub enum InputEnd {
    /// It has closed its end, or the connection has broken.
    HungUp,
    /// The backlog is beyond its limit.
    Full,
}

/// A client's stream with its backlog. One task must do all its reads and writes.
pub struct ReadAhead<S> {
    stream: S,
    shared: Arc<Shared>,
    client: Arc<Client>,
    /// Decides the limit of the backlog.
    pub is_authenticated: bool,
    stall: Option<WriteStall>,
    backlog: ReceiveBuffer,
    /// The end of the input, or its error, which comes after the backlog.
    end: Option<io::Result<()>>,
}

impl<S> ReadAhead<S> {
    /// Wraps the socket of `client`.
    pub fn new(stream: S, shared: Arc<Shared>, client: Arc<Client>) -> Self {
        Self {
            stream,
            shared,
            client,
            is_authenticated: false,
            stall: None,
            backlog: ReceiveBuffer::default(),
            end: None,
        }
    }

    /// Returns the underlying stream, and drops the backlog.
    pub fn into_inner(self) -> S {
        self.stream
    }

    fn note_backlog(&self) {
        let capacity = self.backlog.chunks.len() * CHUNK_BYTES;
        self.client.note_backlog(self.backlog.bytes, capacity);
    }
}

impl<S: AsyncRead + Unpin> ReadAhead<S> {
    /// Passes on the result of a write or a flush, and reads while it is pending.
    #[inline]
    fn read_while_pending<T>(
        &mut self,
        written: Poll<io::Result<T>>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<T>> {
        if written.is_pending() {
            return self.poll_stall(context).map(Err);
        }
        self.stall = None;
        written
    }

    /// Reads into the backlog. Ready only if the client is to be closed.
    #[cold]
    fn poll_stall(&mut self, context: &mut Context<'_>) -> Poll<io::Error> {
        loop {
            let begin = || WriteStall::Begun(Box::pin(sleep(READ_AFTER)));
            let next = match self.stall.get_or_insert_with(begin) {
                WriteStall::Begun(timer) => {
                    ready!(timer.as_mut().poll(context));
                    WriteStall::Reading
                }
                WriteStall::Reading => {
                    ready!(self.poll_fill(context));
                    WriteStall::Full(Box::pin(sleep(CLOSE_AFTER)))
                }
                WriteStall::Full(timer) => {
                    ready!(timer.as_mut().poll(context));
                    return Poll::Ready(self.over_limit());
                }
            };
            self.stall = Some(next);
        }
    }

    /// Reads once. Ready when the backlog is beyond its limit.
    fn poll_fill(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let settings = self.shared.store.config.load();
        let limit = match self.is_authenticated {
            true => settings.client_query_buffer_limit_bytes,
            false => UNAUTHENTICATED_BYTES,
        };
        if self.backlog.bytes as u64 > limit {
            return Poll::Ready(());
        }
        if self.end.is_some() {
            // A client that has closed its sending half still gets all replies.
            return Poll::Pending;
        }
        match ready!(self.backlog.poll_fill(&mut self.stream, context)) {
            Ok(1..) => {
                self.client.note_activity();
                self.note_backlog();
                closing::enforce_memory_limit(&self.shared, &settings, &self.client);
            }
            ended => self.end = Some(ended.map(drop)),
        }
        // Other connections run before the next read. A reader in this task, such as a replica's, finds what was taken from the socket.
        context.waker().wake_by_ref();
        Poll::Pending
    }

    fn over_limit(&self) -> io::Error {
        let (id, address) = (self.client.id, &self.client.address.remote);
        let limit = match self.is_authenticated {
            true => "client-query-buffer-limit",
            false => "a client may send before AUTH",
        };
        tracing::warn!(
            "closing client {id} at {address}: it reads no replies, and has {} bytes of pending requests, more than {limit}",
            self.backlog.bytes
        );
        let metrics = &self.shared.store.stats.metrics;
        metrics.add("client_query_buffer_limit_disconnections", 1);
        io::Error::other("client-query-buffer-limit")
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadAhead<S> {
    #[inline]
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.backlog.bytes == 0 {
            return match this.end.take() {
                None => Pin::new(&mut this.stream).poll_read(context, buffer),
                Some(end) => Poll::Ready(end),
            };
        }
        // As with a socket, other connections get their turns.
        ready!(coop::poll_proceed(context)).made_progress();
        this.backlog.take(buffer);
        this.note_backlog();
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for ReadAhead<S> {
    #[inline]
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write(context, bytes);
        this.read_while_pending(written, context)
    }

    #[inline]
    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let flushed = Pin::new(&mut this.stream).poll_flush(context);
        this.read_while_pending(flushed, context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }
}

/// Received bytes, in order. No chunk is empty.
#[derive(Default)]
struct ReceiveBuffer {
    chunks: VecDeque<BytesMut>,
    bytes: usize,
}

impl ReceiveBuffer {
    /// Adds the bytes of one read, and returns their number.
    fn poll_fill(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        context: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let mut chunk = match self.chunks.back() {
            Some(last) if last.len() < last.capacity() => self.chunks.pop_back(),
            _ => None,
        }
        .unwrap_or_else(|| BytesMut::with_capacity(CHUNK_BYTES));
        let read = pin!(stream.read_buf(&mut chunk)).poll(context);
        if !chunk.is_empty() {
            self.chunks.push_back(chunk);
        }
        if let Poll::Ready(Ok(bytes)) = read {
            self.bytes += bytes;
        }
        read
    }

    /// Moves the oldest bytes to `buffer`, from one chunk.
    fn take(&mut self, buffer: &mut ReadBuf<'_>) {
        let chunk = self.chunks.front_mut().expect("the backlog is not empty");
        let bytes = chunk.len().min(buffer.remaining());
        buffer.put_slice(&chunk[..bytes]);
        chunk.advance(bytes);
        self.bytes -= bytes;
        if chunk.is_empty() {
            self.chunks.pop_front();
            allocator::note_freed(CHUNK_BYTES);
        }
        if self.chunks.is_empty() {
            debug_assert_eq!(self.bytes, 0, "all bytes are in chunks");
            self.chunks = VecDeque::new();
        }
    }
}

impl Drop for ReceiveBuffer {
    fn drop(&mut self) {
        allocator::note_freed(self.bytes);
    }
}

/// A connection's byte stream: TCP, TLS or a Unix socket.
pub trait Socket: AsyncRead + AsyncWrite + Unpin {
    /// The underlying socket of the operating system.
    fn socket(&self) -> BorrowedFd<'_>;
}

impl Socket for TcpStream {
    fn socket(&self) -> BorrowedFd<'_> {
        self.as_fd()
    }
}

impl Socket for UnixStream {
    fn socket(&self) -> BorrowedFd<'_> {
        self.as_fd()
    }
}

impl Socket for TlsStream<TcpStream> {
    fn socket(&self) -> BorrowedFd<'_> {
        self.get_ref().0.as_fd()
    }
}

impl<S: Socket> Socket for ReadAhead<S> {
    fn socket(&self) -> BorrowedFd<'_> {
        self.stream.socket()
    }
}

/// The stream of a connection, as its commands see it.
pub trait ClientStream: Socket {
    /// Reads into the backlog while the client is blocked in a command, until nothing more can be read. Unread input would keep the
    /// client's close from arriving.
    fn poll_end(&mut self, context: &mut Context<'_>) -> Poll<InputEnd>;
}

impl<S: Socket> ClientStream for ReadAhead<S> {
    fn poll_end(&mut self, context: &mut Context<'_>) -> Poll<InputEnd> {
        if self.end.is_some() {
            return Poll::Ready(InputEnd::HungUp);
        }
        // The command has passed the gates.
        self.is_authenticated = true;
        self.poll_fill(context).map(|()| InputEnd::Full)
    }
}
