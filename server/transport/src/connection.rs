//! An open link: one socket, one task, reading and writing as either is possible.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use os::beat;
use storage::ids::StoreId;
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWrite as _, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::time::{Duration, Instant, Interval, MissedTickBehavior, interval_at, timeout};

use crate::auth::{AuthRole, LinkPurpose, ProcessId};
use crate::counters::ByteCounters;
use crate::frame::{Frame, FrameError, FrameKind, FrameReader};
use crate::options::TransportOptions;
use crate::outbox::SendBuffer;
use crate::pulse::Pulse;
use crate::round_trips::RoundTrips;
use crate::socket::{LinkSocket, SocketWriter};

/// Why an open link ended.
#[derive(Debug, Error)]
pub(crate) enum LinkError {
    #[error("{0}")]
    Io(io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("the peer closed the connection")]
    Closed,
    #[error("nothing received for {0:?}")]
    Silent(Duration),
    #[error("replaced by a newer connection of the same peer")]
    Replaced,
    #[error("another process claims to be this node")]
    Doubted,
    #[error("the node is no longer a member")]
    Removed,
    #[error("this node is shutting down")]
    Shutdown,
    #[error("{0}")]
    Snapshot(String),
}

impl From<io::Error> for LinkError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            // TLS reports a connection that ends without its closing alert in this way. Frames have lengths, so none can be cut unnoticed.
            io::ErrorKind::UnexpectedEof => Self::Closed,
            _ => Self::Io(error),
        }
    }
}

/// What [`Connection::step`] did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IoEvent {
    /// Bytes were read, so there may be frames.
    Read,
    /// Bytes were written.
    Wrote,
    /// `wake` was notified.
    Woken,
    /// A ping interval went by.
    Tick,
}

/// The number of bytes that one socket operation wrote or read.
enum SocketProgress {
    Written(usize),
    Read(usize),
}

/// The socket and its read buffer.
struct BufferedSocket {
    socket: LinkSocket,
    reader: FrameReader,
    /// TLS may hold back some of what was written.
    unflushed: bool,
    /// Reading and writing take turns where both are possible.
    read_first: bool,
}

impl BufferedSocket {
    /// Writes what is in `out`, or reads. Each future is polled once and dropped, which loses nothing.
    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        out: &mut SendBuffer,
        may_read: bool,
    ) -> Poll<io::Result<SocketProgress>> {
        if may_read && self.read_first {
            let read = self.poll_read(cx);
            if read.is_ready() {
                return read;
            }
        }
        if out.has_remaining() {
            let written = pin!(self.socket.write_buf(out)).poll(cx);
            if written.is_ready() {
                (self.unflushed, self.read_first) = (true, true);
                return written.map_ok(SocketProgress::Written);
            }
        } else if self.unflushed {
            match Pin::new(&mut self.socket).poll_flush(cx) {
                Poll::Ready(Ok(())) => self.unflushed = false,
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => {}
            }
        }
        if may_read && !self.read_first {
            return self.poll_read(cx);
        }
        Poll::Pending
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<SocketProgress>> {
        let read = pin!(self.socket.read_buf(self.reader.space())).poll(cx);
        if read.is_ready() {
            self.read_first = false;
        }
        read.map_ok(SocketProgress::Read)
    }
}

/// An authenticated connection.
pub(crate) struct Connection {
    pub(crate) peer: StoreId,
    pub(crate) out: SendBuffer,
    wire: BufferedSocket,
    role: AuthRole,
    ping_interval: Duration,
    silence_limit: Duration,
    tick: Interval,
    last_tick: Instant,
    last_alive: Instant,
    last_read: Instant,
    /// The start and the end of the last silence in which two pings were missing.
    last_silence: Option<(Instant, Instant)>,
    bytes: ByteCounters,
    /// Receives this connection's pings and pongs, to detect a second process of the peer.
    pulse: Option<Arc<Pulse>>,
    /// Receives them to measure the network.
    round_trips: Option<Arc<RoundTrips>>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Some(pulse) = &self.pulse {
            pulse.ends();
        }
        if let Some(round_trips) = &self.round_trips {
            round_trips.ends();
        }
    }
}

impl Connection {
    pub(crate) fn new(
        socket: LinkSocket,
        peer: StoreId,
        role: AuthRole,
        purpose: LinkPurpose,
        options: &TransportOptions,
    ) -> Self {
        let (now, ping_interval) = (Instant::now(), options.ping_interval);
        let mut tick = interval_at(beat::next_time(ping_interval), ping_interval);
        tick.set_missed_tick_behavior(MissedTickBehavior::Skip);
        Self {
            peer,
            out: SendBuffer::default(),
            wire: BufferedSocket {
                socket,
                reader: FrameReader::default(),
                unflushed: false,
                read_first: false,
            },
            role,
            ping_interval,
            silence_limit: options.silence_limit,
            tick,
            last_tick: now,
            last_alive: now,
            last_read: now,
            last_silence: None,
            bytes: ByteCounters::new(purpose),
            pulse: None,
            round_trips: None,
        }
    }

    /// Makes the connection report to `pulse` which process it reaches, and whether that process answers.
    pub(crate) fn with_pulse(mut self, pulse: Arc<Pulse>, process: Option<ProcessId>) -> Self {
        pulse.begins(process);
        self.pulse = Some(pulse);
        self
    }

    /// Makes a new connection time its pings, and sends the first one.
    pub(crate) fn measure(&mut self, round_trips: Arc<RoundTrips>) {
        self.round_trips = Some(round_trips);
        self.ping(Instant::now());
    }

    fn ping(&mut self, now: Instant) {
        self.out.push_with(FrameKind::Ping, Bytes::new(), |_| ());
        if let Some(pulse) = &self.pulse {
            pulse.asked();
        }
        if let Some(round_trips) = &self.round_trips {
            round_trips.asked(now);
        }
    }

    /// Waits for one event and handles it: writes from `out`, reads if `may_read`, or returns because of `wake` or the timer. Safe to
    /// cancel.
    pub(crate) async fn step(
        &mut self,
        wake: &Notify,
        may_read: bool,
    ) -> Result<IoEvent, LinkError> {
        let Self {
            out,
            wire,
            tick,
            bytes,
            ..
        } = self;
        tokio::select! {
            moved = poll_fn(|cx| wire.poll(cx, out, may_read)) => match moved? {
                SocketProgress::Written(0) => Err(io::Error::from(io::ErrorKind::WriteZero).into()),
                SocketProgress::Read(0) => Err(LinkError::Closed),
                SocketProgress::Written(count) => {
                    bytes.sent.increment(count as u64);
                    // Progress on a backlog is a sign of life, because the ping waits behind it. A socket that takes everything at once
                    // proves nothing: it would do so for a dead peer too.
                    if out.has_remaining() {
                        self.last_alive = Instant::now();
                    }
                    Ok(IoEvent::Wrote)
                }
                SocketProgress::Read(count) => {
                    bytes.received.increment(count as u64);
                    let now = Instant::now();
                    self.last_silence = self.silence_until(now).or(self.last_silence);
                    (self.last_alive, self.last_read) = (now, now);
                    Ok(IoEvent::Read)
                }
            },
            () = wake.notified() => Ok(IoEvent::Woken),
            _ = tick.tick() => self.on_tick(may_read).map(|()| IoEvent::Tick),
        }
    }

    /// A second handle of the socket. `None` if the process has no descriptor left.
    pub(crate) fn writer(&self) -> Option<SocketWriter> {
        self.wire.socket.writer()
    }

    /// Continues where that handle has stopped: with what TLS holds back, and then with `unwritten`.
    pub(crate) fn take_over(&mut self, unwritten: Bytes) {
        self.out.put_first(unwritten);
        self.wire.unflushed = true;
    }

    /// Whether two pings in a row are missing: the peer may be frozen or cut off.
    pub(crate) fn is_quiet(&self) -> bool {
        self.last_alive.elapsed() > 2 * self.ping_interval
    }

    /// At a tick of the dialer: whether its previous ping is still unanswered.
    pub(crate) fn misses_pong(&self) -> bool {
        self.last_alive.elapsed() > self.ping_interval * 3 / 2
    }

    /// The length of the current or recent silence, if two pings were missing; otherwise zero. This process may have been the frozen one.
    pub(crate) fn recent_silence(&self) -> Duration {
        let silence = self.silence_until(Instant::now()).or(self.last_silence);
        let recent = silence.filter(|(_, end)| end.elapsed() < self.silence_limit);
        recent.map_or(Duration::ZERO, |(start, end)| end - start)
    }

    /// Whether the last bytes arrived right after such a silence, so that they may have been delayed for all of it.
    pub(crate) fn is_late(&self) -> bool {
        self.last_silence
            .is_some_and(|(_, end)| self.last_read - end < self.ping_interval / 2)
    }

    fn silence_until(&self, now: Instant) -> Option<(Instant, Instant)> {
        (now - self.last_read > 2 * self.ping_interval).then_some((self.last_read, now))
    }

    fn on_tick(&mut self, may_read: bool) -> Result<(), LinkError> {
        let now = Instant::now();
        // If this process was frozen, or is not reading, the peer's messages may be waiting unread.
        if now - self.last_tick > 2 * self.ping_interval || !may_read {
            self.last_alive = now;
        }
        self.last_tick = now;
        if now - self.last_alive > self.silence_limit {
            return Err(LinkError::Silent(self.silence_limit));
        }
        match self.role {
            AuthRole::Dialer => self.ping(now),
            // The dialer's pings are not being read, so send a pong unasked.
            AuthRole::Acceptor if !may_read => {
                self.out.push_with(FrameKind::Pong, Bytes::new(), |_| ())
            }
            AuthRole::Acceptor | AuthRole::Witness | AuthRole::Established(_) => {}
        }
        Ok(())
    }

    /// The next whole frame of what has been read. Pings and pongs are answered here and not returned.
    pub(crate) fn next(&mut self, accepts: &[FrameKind]) -> Result<Option<Frame>, LinkError> {
        while let Some(frame) = self.wire.reader.next(accepts)? {
            match frame.kind {
                FrameKind::Ping => self.out.push_with(FrameKind::Pong, Bytes::new(), |_| ()),
                FrameKind::Pong => {
                    if let Some(pulse) = &self.pulse {
                        pulse.answered();
                    }
                    if let Some(round_trips) = &self.round_trips {
                        round_trips.answered(self.last_read);
                    }
                }
                _ => return Ok(Some(frame)),
            }
        }
        Ok(None)
    }

    /// Before a deliberate close, writes the remaining bytes and waits up to `limit` for the peer to hang up. Closing with unread bytes
    /// would reset the connection, and the last messages might be lost.
    pub(crate) async fn finish(&mut self, limit: Duration) {
        let talk = async {
            while self.out.has_remaining() {
                self.wire.socket.write_buf(&mut self.out).await?;
            }
            self.wire.socket.flush().await?;
            self.wire.socket.shutdown().await?;
            let mut scratch = [0; 4096];
            while self.wire.socket.read(&mut scratch).await? > 0 {}
            io::Result::Ok(())
        };
        // Best effort: a peer that does not read in time sees only the close.
        let _ = timeout(limit, talk).await;
    }
}
