//! The messages that wait for one connection.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes, BytesMut};
use os::notifier;
use parking_lot::Mutex;
use resp::Protocol;

use super::frame::PushFrame;
use crate::config::settings::Limit;

/// Output up to this size does not count for `client-output-buffer-limit`: Redis has a fixed buffer of this size for each client,
/// which it does not count either.
const UNCOUNTED_BYTES: usize = 16 << 10;

/// Messages of at least this size are written from the bytes that all subscribers share, not copied for each connection.
const SHARED_FROM_BYTES: usize = 16 << 10;

/// A queue with room for more messages than this is freed once it is empty.
const KEEP_MESSAGES: usize = 64;

/// Whether `waiting` bytes of output exceed a limit. A limit of 0 means no limit.
pub fn is_over(limit_bytes: u64, waiting: usize) -> bool {
    limit_bytes > 0 && waiting > UNCOUNTED_BYTES && waiting as u64 >= limit_bytes
}

/// What a client can receive besides replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum PushSupport {
    /// Nothing: RESP2 has replies only.
    Nothing,
    /// Channel messages: the client is a RESP2 subscriber.
    Messages,
    /// Anything, with RESP3.
    Pushes,
}

/// Publishers put messages in, the connection's task takes them out.
#[derive(Debug, Default)]
pub struct SubscriberMailbox {
    /// The client's id.
    pub client: u64,
    mail: Mutex<Mail>,
    /// The bytes that wait, for other threads to read.
    waiting_bytes: AtomicUsize,
    /// Messages may arrive. Until this is set, the connection does not check the mailbox.
    is_open: AtomicBool,
    /// A [`PushSupport`] value.
    hears: AtomicU8,
    /// The connection has ended.
    has_ended: AtomicBool,
}

#[derive(Debug, Default)]
struct Mail {
    waiting: VecDeque<PushFrame>,
    bytes: usize,
    /// Since when there has been more than the soft limit.
    over_since: Option<Instant>,
    /// The mailbox has exceeded its limit. The connection ends, and nothing more is kept for it.
    is_closed: bool,
    /// The waker of the connection, while it waits for messages.
    task: Option<Waker>,
}

impl Mail {
    /// Whether the connection must end.
    fn has_outgrown(&mut self, limit: Limit) -> bool {
        if is_over(limit.hard_bytes, self.bytes) {
            return true;
        }
        if !is_over(limit.soft_bytes, self.bytes) {
            self.over_since = None;
            return false;
        }
        let since = self.over_since.get_or_insert_with(Instant::now);
        since.elapsed() > Duration::from_secs(limit.soft_seconds)
    }

    fn next(&mut self) -> Option<PushFrame> {
        let frame = self.waiting.pop_front()?;
        self.bytes -= frame.len();
        if self.waiting.is_empty() && self.waiting.capacity() > KEEP_MESSAGES {
            self.waiting = VecDeque::new();
        }
        Some(frame)
    }

    fn next_small(&mut self) -> Option<PushFrame> {
        let next = self.waiting.front()?;
        if next.len() >= SHARED_FROM_BYTES {
            return None;
        }
        self.next()
    }

    fn close(&mut self) {
        self.is_closed = true;
        self.bytes = 0;
        self.waiting = VecDeque::new();
    }
}

impl SubscriberMailbox {
    /// The mailbox of a new client. It is not open yet.
    pub fn new(client: u64) -> Self {
        Self {
            client,
            hears: AtomicU8::new(PushSupport::Nothing as u8),
            ..Self::default()
        }
    }

    /// Lets messages arrive. If the caller is not the connection itself, it must wake the connection, which was not polling the mailbox.
    pub fn open(&self) {
        self.is_open.store(true, Ordering::Release);
    }

    /// Whether messages may have come.
    #[inline]
    pub(super) fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Acquire)
    }

    /// Marks the connection as ended. No more messages are kept for it.
    pub fn end(&self) {
        self.has_ended.store(true, Ordering::Relaxed);
        self.mail.lock().close();
    }

    /// Whether the connection has ended.
    pub fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Relaxed)
    }

    /// Notes what the client can be sent.
    pub fn note_push_support(&self, hears: PushSupport) {
        self.hears.store(hears as u8, Ordering::Relaxed);
    }

    /// What the client can be sent.
    pub fn hears(&self) -> PushSupport {
        match self.hears.load(Ordering::Relaxed) {
            2 => PushSupport::Pushes,
            1 => PushSupport::Messages,
            _ => PushSupport::Nothing,
        }
    }

    /// Bytes of messages that wait for the client.
    pub fn waiting_bytes(&self) -> usize {
        self.waiting_bytes.load(Ordering::Relaxed)
    }

    /// Adds a message. Returns false, once, if the connection reads too slowly and must end. The connection also notices that itself.
    pub fn put(&self, frame: &PushFrame, limit: Limit) -> bool {
        let mut mail = self.mail.lock();
        if mail.is_closed {
            return true;
        }
        mail.bytes += frame.len();
        mail.waiting.push_back(frame.clone());
        let has_outgrown = mail.has_outgrown(limit);
        if has_outgrown {
            mail.close();
        }
        self.show(&mail);
        let task = mail.task.take();
        drop(mail);
        if let Some(task) = task {
            notifier::wake(task);
        }
        !has_outgrown
    }

    fn show(&self, mail: &Mail) {
        self.waiting_bytes.store(mail.bytes, Ordering::Relaxed);
    }

    /// Ready when there is a message, or the mailbox is closed.
    pub(super) fn poll(&self, context: &Context<'_>) -> Poll<()> {
        let mut mail = self.mail.lock();
        if !mail.waiting.is_empty() || mail.is_closed {
            return Poll::Ready(());
        }
        match &mut mail.task {
            Some(task) => task.clone_from(context.waker()),
            None => mail.task = Some(context.waker().clone()),
        }
        Poll::Pending
    }

    /// Moves messages to `out` until it holds about `most` bytes. Stops at a large message: writes only its first byte to `out`, and
    /// returns the rest.
    pub(super) fn take(
        &self,
        protocol: Protocol,
        out: &mut BytesMut,
        most: usize,
    ) -> Option<Bytes> {
        let mut mail = self.mail.lock();
        while out.len() < most
            && let Some(frame) = mail.next()
        {
            out.put_u8(PushFrame::first(protocol));
            if frame.len() >= SHARED_FROM_BYTES {
                self.show(&mail);
                return Some(frame.rest().clone());
            }
            out.put_slice(frame.rest());
        }
        self.show(&mail);
        None
    }

    /// Moves messages to `out` until it holds about `most` bytes, or the next message is large.
    pub(super) fn take_small(&self, protocol: Protocol, out: &mut BytesMut, most: usize) {
        let mut mail = self.mail.lock();
        while out.len() < most
            && let Some(frame) = mail.next_small()
        {
            out.put_u8(PushFrame::first(protocol));
            out.put_slice(frame.rest());
        }
        self.show(&mail);
    }

    /// Whether the connection must end. The soft limit can run out even if nothing was added.
    pub(super) fn has_outgrown(&self, limit: Limit) -> bool {
        let mut mail = self.mail.lock();
        mail.is_closed || mail.has_outgrown(limit)
    }

    /// Whether messages were dropped because there were too many.
    pub(super) fn is_closed(&self) -> bool {
        self.mail.lock().is_closed
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn frame(bytes: usize) -> PushFrame {
        PushFrame::of(&[b"message", b"c", &vec![b'x'; bytes]])
    }

    const NO_LIMIT: Limit = Limit {
        hard_bytes: 0,
        soft_bytes: 0,
        soft_seconds: 0,
    };

    #[test]
    fn messages_come_out_in_order_and_large_ones_are_shared() {
        let mailbox = SubscriberMailbox::new(1);
        let large = frame(SHARED_FROM_BYTES);
        for frame in [&frame(1), &frame(2), &large, &frame(3)] {
            assert!(mailbox.put(frame, NO_LIMIT));
        }
        let mut out = BytesMut::new();
        let shared = mailbox.take(Protocol::Resp3, &mut out, usize::MAX);
        let shared = shared.expect("the large one");
        assert_eq!(shared.as_ptr(), large.rest().as_ptr());
        let head = b">3\r\n$7\r\nmessage\r\n$1\r\nc\r\n";
        let expected = [&head[..], b"$1\r\nx\r\n", head, b"$2\r\nxx\r\n>"].concat();
        assert_eq!(out, &expected[..]);
        out.clear();
        assert!(
            mailbox
                .take(Protocol::Resp2, &mut out, usize::MAX)
                .is_none()
        );
        assert!(out.starts_with(b"*3\r\n") && out.ends_with(b"$3\r\nxxx\r\n"));
        assert_eq!(mailbox.mail.lock().bytes, 0);
    }

    #[test]
    fn messages_that_are_put_together_wake_the_connection_after_the_last() {
        struct Connection(AtomicBool);
        impl std::task::Wake for Connection {
            fn wake(self: Arc<Self>) {
                self.0.store(true, Ordering::Relaxed);
            }
        }
        let (mailbox, connection) = (
            SubscriberMailbox::new(1),
            Arc::new(Connection(false.into())),
        );
        let waker = Waker::from(Arc::clone(&connection));
        assert!(mailbox.poll(&Context::from_waker(&waker)).is_pending());
        notifier::together(|| {
            assert!(mailbox.put(&frame(1), NO_LIMIT) && mailbox.put(&frame(2), NO_LIMIT));
            assert!(!connection.0.load(Ordering::Relaxed));
        });
        assert!(connection.0.load(Ordering::Relaxed));
    }

    #[test]
    fn a_mailbox_that_outgrows_its_limit_says_so_once_and_keeps_nothing() {
        let hard = Limit {
            hard_bytes: 50_000,
            ..NO_LIMIT
        };
        let mailbox = SubscriberMailbox::new(1);
        let kept = (0..100).take_while(|_| mailbox.put(&frame(1_000), hard));
        assert_eq!(kept.count(), 48);
        assert!(mailbox.put(&frame(1_000), hard), "nobody is told twice");
        assert_eq!(mailbox.mail.lock().bytes, 0);
        // For a soft limit, time counts too.
        let soft = Limit {
            soft_bytes: 20_000,
            soft_seconds: 1_000,
            ..NO_LIMIT
        };
        let mailbox = SubscriberMailbox::new(2);
        assert!((0..100).all(|_| mailbox.put(&frame(1_000), soft)));
        let at_once = Limit {
            soft_seconds: 0,
            ..soft
        };
        assert!(!mailbox.has_outgrown(soft) && mailbox.has_outgrown(at_once));
    }
}
