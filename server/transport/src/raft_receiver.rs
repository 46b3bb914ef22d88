//! Receives the Raft messages of one connection, and hands them to the handler, in order.
//!
//! The connection's task lends the socket to the [`Poller`](os::poller::Poller) of the store thread, which saves a thread switch per
//! packet. It takes the socket back while bulk data arrives. Reading, decrypting and verifying that would delay heartbeats, and can
//! overlap with the writes of the log.

use std::convert::Infallible;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use os::poller::Source;
use os::{beat, notifier};
use parking_lot::Mutex;
use prost::Message;
use storage::ids::{RegionId, StoreId, Term};
use storage::peer_storage::{LARGE_ENTRY_BYTES, LargeEntry};
use storage::proto::command::RaftMessage;
use storage::proto::raft::EntryType;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{Duration, Instant, timeout_at};
use tracing::warn;

use crate::auth::LinkPurpose;
use crate::connection::LinkError;
use crate::counters::ByteCounters;
use crate::direct_socket::DirectSocket;
use crate::frame::{self, FrameError, FrameKind, FrameReader};
use crate::link::TransportContext;
use crate::socket::LinkSocket;

/// Input counts as bulk data if more than this many bytes wait at once, or belong to an unfinished frame.
const BULK_BYTES: usize = 256 * 1024;

/// After bulk data, the task keeps the socket for this long.
const AFTER_BULK: Duration = Duration::from_millis(100);

/// What a turn of reading has left.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Left {
    Nothing,
    /// The socket is empty, but much of a frame is still to come.
    LargeFrame,
    Input,
}

struct RaftReceiver {
    context: Arc<TransportContext>,
    peer: StoreId,
    socket: RawFd,
    input: Mutex<Input>,
    /// Whether the poller may read.
    is_lent: AtomicBool,
    /// The poller has given the socket back.
    returned: Notify,
    /// Bytes have arrived since the last check for silence.
    has_heard: AtomicBool,
}

struct Input {
    socket: DirectSocket,
    frames: FrameReader,
    bytes: ByteCounters,
    /// The error that the poller has met.
    error: Option<LinkError>,
}

/// Serves an authenticated connection until it fails.
pub(crate) async fn serve(
    context: &Arc<TransportContext>,
    socket: LinkSocket,
    peer: StoreId,
    purpose: LinkPurpose,
) -> Result<Infallible, LinkError> {
    let socket = DirectSocket::new(socket)?;
    let receiver = Arc::new(RaftReceiver {
        context: Arc::clone(context),
        peer,
        socket: socket.as_raw_fd(),
        input: Mutex::new(Input {
            socket,
            frames: FrameReader::default(),
            bytes: ByteCounters::new(purpose),
            error: None,
        }),
        is_lent: AtomicBool::new(false),
        returned: Notify::new(),
        has_heard: AtomicBool::new(false),
    });
    let read = async {
        loop {
            // This also finds the bytes that TLS has read with the handshake.
            receiver.read_bulk().await?;
            receiver.lend().await?;
        }
    };
    tokio::select! {
        end = read => end,
        end = receiver.until_silent() => Err(end),
        () = context.closing() => Err(LinkError::Shutdown),
    }
}

impl RaftReceiver {
    /// Reads on this task, until no bulk data has arrived for a while.
    async fn read_bulk(&self) -> Result<(), LinkError> {
        #[expect(
            unsafe_code,
            reason = "tokio has no safe way to watch a foreign socket"
        )]
        // SAFETY: `self` keeps the socket open for longer than this function runs.
        let socket = unsafe { AsyncFd::register_with_interest(self.socket, Interest::READABLE) };
        let socket = socket.map_err(std::io::Error::from)?;
        let mut until = Instant::now() + AFTER_BULK;
        loop {
            let left = self.read(&mut self.input.lock(), false)?;
            if left != Left::Nothing {
                until = Instant::now() + AFTER_BULK;
            }
            if left == Left::Input {
                yield_now().await;
                continue;
            }
            match timeout_at(until, socket.readable()).await {
                Ok(ready) => ready?.clear_ready(),
                Err(_) if left == Left::Nothing => return Ok(()),
                Err(_) => {}
            }
        }
    }

    /// Lets the poller read, until it meets bulk data or an error.
    async fn lend(self: &Arc<Self>) -> Result<(), LinkError> {
        self.is_lent.store(true, Ordering::SeqCst);
        let polled = self.context.poller.add(Arc::clone(self) as _)?;
        self.returned.notified().await;
        drop(polled);
        self.input.lock().error.take().map_or(Ok(()), Err)
    }

    /// Ready when the peer has been silent for too long. It counts beats, so that a time in which this process was frozen does not count.
    async fn until_silent(&self) -> LinkError {
        let (options, mut silence) = (&self.context.options, Duration::ZERO);
        while silence < options.silence_limit {
            beat::next(options.ping_interval).await;
            silence = match self.has_heard.swap(false, Ordering::Relaxed) {
                true => Duration::ZERO,
                false => silence + options.ping_interval,
            };
        }
        LinkError::Silent(options.silence_limit)
    }

    /// Reads up to about [`BULK_BYTES`], and delivers the whole frames. If the peer has closed, it goes on to the end of the input.
    fn read(&self, input: &mut Input, is_closed: bool) -> Result<Left, LinkError> {
        // The messages of one packet then share a round of the event loop, and its fsync.
        notifier::together(|| {
            let mut bytes = 0;
            while bytes < BULK_BYTES {
                let received = input.socket.read(input.frames.space());
                // With TLS, the last messages may come together with the error.
                self.deliver(input)?;
                let received = received?;
                bytes += received.bytes;
                input.bytes.received.increment(received.bytes as u64);
                if received.bytes > 0 {
                    self.has_heard.store(true, Ordering::Relaxed);
                }
                if received.is_all && !(is_closed && received.bytes > 0) {
                    let is_large = input.frames.announced_bytes() > BULK_BYTES;
                    return Ok(if is_large {
                        Left::LargeFrame
                    } else {
                        Left::Nothing
                    });
                }
            }
            Ok(Left::Input)
        })
    }

    /// Hands the whole messages to the handler, and answers pings.
    fn deliver(&self, input: &mut Input) -> Result<(), LinkError> {
        let (handler, peer) = (&self.context.handler, self.peer);
        while let Some(frame) = input.frames.next(&[FrameKind::Raft, FrameKind::Ping])? {
            if frame.kind == FrameKind::Ping {
                let pong = frame::header(FrameKind::Pong, &[]);
                input.socket.send(&pong)?;
                input.bytes.sent.increment(pong.len() as u64);
                continue;
            }
            let payload = frame.payload;
            let mut message = RaftMessage::decode(payload.clone())
                .map_err(|_| FrameError::Payload(FrameKind::Raft))?;
            if payload.len() >= LARGE_ENTRY_BYTES
                && let Some(entry) = take_large(payload, &mut message)
            {
                handler.large_entry(RegionId(message.region_id), entry);
            }
            match is_between(&message, peer, self.context.identity.store_id) {
                true => handler.raft(message),
                false => warn!(
                    "dropped a Raft message from node {peer}: it names the wrong sender or recipient"
                ),
            }
        }
        Ok(())
    }
}

impl AsRawFd for RaftReceiver {
    fn as_raw_fd(&self) -> RawFd {
        self.socket
    }
}

impl Source for RaftReceiver {
    fn on_input(&self, is_closed: bool) {
        if !self.is_lent.load(Ordering::SeqCst) {
            return;
        }
        let mut input = self.input.lock();
        let left = self.read(&mut input, is_closed);
        if !matches!(left, Ok(Left::Nothing)) {
            input.error = left.err();
            drop(input);
            self.is_lent.store(false, Ordering::SeqCst);
            self.returned.notify_one();
        }
    }
}

/// Prepares a message's large entry for the log, in the buffer in which it arrived.
fn take_large(payload: Bytes, message: &mut RaftMessage) -> Option<LargeEntry> {
    let message = message.message.as_mut()?;
    let [entry] = &mut message.entries[..] else {
        return None;
    };
    if entry.data.len() < LARGE_ENTRY_BYTES || entry.entry_type() != EntryType::EntryNormal {
        return None;
    }
    let start = entry.data.as_ptr().addr() - payload.as_ptr().addr();
    let place = start..start + entry.data.len();
    // Nothing else may share the memory when the log's head is written there.
    entry.data = Bytes::new();
    entry.context = Bytes::copy_from_slice(&entry.context);
    message.context = Bytes::copy_from_slice(&message.context);
    let term = Term(entry.term);
    let kept = match payload.try_into_mut() {
        Ok(buffer) => match LargeEntry::new(buffer, place.clone(), term, &entry.context) {
            Ok(large) => {
                entry.data = large.data();
                return Some(large);
            }
            Err(buffer) => buffer.freeze(),
        },
        Err(payload) => payload,
    };
    entry.data = kept.slice(place);
    None
}

/// Whether a message is from `from` and to `to`: a node may speak only for itself, and only to the receiver. Absent ids match.
pub(crate) fn is_between(message: &RaftMessage, from: StoreId, to: StoreId) -> bool {
    message
        .from_peer
        .as_ref()
        .is_none_or(|peer| peer.store_id == from.get())
        && message
            .to_peer
            .as_ref()
            .is_none_or(|peer| peer.store_id == to.get())
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::*;
    use crate::raft_link::tests::message;

    #[test]
    fn a_large_entry_is_not_copied_out_of_the_receive_buffer() {
        for (sizes, is_shared, is_taken) in [
            (&[LARGE_ENTRY_BYTES][..], false, true),
            (&[LARGE_ENTRY_BYTES], true, false),
            (&[LARGE_ENTRY_BYTES - 1], false, false),
            (&[1, LARGE_ENTRY_BYTES], false, false),
        ] {
            let sent = message(sizes);
            let mut frame = BytesMut::with_capacity(64 + sent.encoded_len());
            frame.extend_from_slice(b"the head of the frame");
            sent.encode(&mut frame).expect("there is room");
            let payload = frame.split_off(21).freeze();
            drop(frame);
            let other = is_shared.then(|| payload.clone());
            let arrived_at = payload.as_ptr_range();
            let mut received = RaftMessage::decode(payload.clone()).expect("as it was encoded");
            let taken = take_large(payload, &mut received);
            assert_eq!(taken.is_some(), is_taken, "{sizes:?}");
            assert_eq!(received, sent);
            if let Some(large) = taken {
                assert!(arrived_at.contains(&large.data().as_ptr()), "it is a copy");
            }
            assert!(other.is_none_or(|other| other == sent.encode_to_vec()));
        }
    }
}
