//! Sends Raft messages: on one connection per direction and pair of nodes, in order, lost when they cannot be sent.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Buf;
use os::notifier::{self, Notifier};
use parking_lot::Mutex;
use prost::Message;
use storage::ids::StoreId;
use storage::proto::command::RaftMessage;
use tokio::sync::Notify;
use tracing::{error, warn};

use crate::auth::LinkPurpose;
use crate::connection::{Connection, IoEvent, LinkError};
use crate::counters::MessageCounters;
use crate::frame::FrameKind;
use crate::link::{FINISH_LIMIT, LinkDriver, TransportContext};
use crate::options::TransportOptions;
use crate::shortcut::Shortcut;

/// More messages are encoded while fewer bytes than this are unwritten. One system call writes about this much.
const BATCH_BYTES: usize = 256 * 1024;

/// A message counts as at most `1 / LARGEST_PARTS` of the queue's byte limit. An entry may be as large as a client's value. If it filled
/// the queue, either it or the heartbeats around it would be dropped, and Raft would send it again and again.
const LARGEST_PARTS: usize = 4;

/// The sending side. The store thread pushes messages, and the link's task encodes and writes all waiting ones together.
pub(crate) struct RaftLink {
    store: StoreId,
    purpose: LinkPurpose,
    max_messages: usize,
    max_bytes: usize,
    queue: Mutex<RaftQueue>,
    wake: Notify,
    counters: MessageCounters,
}

#[derive(Default)]
struct RaftQueue {
    messages: VecDeque<RaftMessage>,
    bytes: usize,
    /// A message was dropped because the queue was full, and that is not reported yet.
    overflowed: bool,
    closed: bool,
    shortcut: Option<Shortcut>,
}

/// Ends the shortcut together with its connection, however that ends.
struct ShortcutGuard<'l>(&'l RaftLink);

impl Drop for ShortcutGuard<'_> {
    fn drop(&mut self) {
        self.0.queue.lock().shortcut = None;
    }
}

impl RaftLink {
    pub(crate) fn new(store: StoreId, purpose: LinkPurpose, options: &TransportOptions) -> Self {
        Self {
            store,
            purpose,
            max_messages: options.raft_queue_messages,
            max_bytes: options.raft_queue_bytes,
            queue: Mutex::default(),
            wake: Notify::new(),
            counters: MessageCounters::new(store),
        }
    }

    /// Sends or queues a message, without blocking. If the queue is full, the message is dropped, and the link's task notifies Raft.
    /// Small messages within one [`notifier::together`] share a packet.
    pub(crate) fn push(self: &Arc<Self>, message: RaftMessage) {
        let bytes = size_bytes(&message);
        if bytes > FrameKind::Raft.max_bytes() {
            error!(
                "a raft message of {bytes} bytes to node {} exceeds the frame limit and is dropped",
                self.store
            );
            self.counters.dropped.increment(1);
            return;
        }
        let mut queue = self.queue.lock();
        if queue.closed {
            return;
        }
        let was_empty = queue.messages.is_empty();
        if was_empty
            && let Some(shortcut) = queue.shortcut.as_mut().filter(|it| it.has_room_for(bytes))
        {
            self.counters.sent.increment(1);
            shortcut.add(&message);
            drop(queue);
            return notifier::notify(self);
        }
        let counted = bytes.min(self.max_bytes / LARGEST_PARTS);
        if queue.messages.len() >= self.max_messages || queue.bytes + counted > self.max_bytes {
            self.counters.dropped.increment(1);
            if !std::mem::replace(&mut queue.overflowed, true) {
                drop(queue);
                self.wake.notify_one();
            }
            return;
        }
        queue.bytes += counted;
        queue.messages.push_back(message);
        drop(queue);
        if was_empty {
            self.wake.notify_one();
        }
    }

    /// Drops the queued messages, because there is no connection.
    pub(crate) fn discard(&self) {
        let mut queue = self.queue.lock();
        self.counters.dropped.increment(queue.messages.len() as u64);
        queue.messages.clear();
        (queue.bytes, queue.overflowed) = (0, false);
    }

    /// Swaps the queued messages into `taken`, if that is empty. Returns true if the queue has overflowed since the last call.
    fn take(&self, taken: &mut VecDeque<RaftMessage>) -> bool {
        let mut queue = self.queue.lock();
        if taken.is_empty() {
            std::mem::swap(taken, &mut queue.messages);
            queue.bytes = 0;
        }
        std::mem::take(&mut queue.overflowed)
    }

    /// Encodes messages into `connection`, up to the size of one write.
    fn fill(
        &self,
        context: &TransportContext,
        taken: &mut VecDeque<RaftMessage>,
        connection: &mut Connection,
    ) {
        if let Some(shortcut) = &mut self.queue.lock().shortcut {
            connection.take_over(shortcut.close());
        }
        if self.take(taken) {
            warn!(
                "node {} receives Raft messages too slowly, some are dropped",
                self.store
            );
            context.handler.unreachable(self.store);
        }
        let mut count = 0;
        while connection.out.remaining() < BATCH_BYTES
            && let Some(message) = taken.pop_front()
        {
            connection.out.push_message(FrameKind::Raft, &message);
            count += 1;
        }
        self.counters.sent.increment(count);
    }
}

impl Notifier for RaftLink {
    fn notify(&self) {
        let is_written = self.queue.lock().shortcut.as_mut().map(Shortcut::write);
        if is_written == Some(false) {
            self.wake.notify_one();
        }
    }
}

impl LinkDriver for RaftLink {
    const PURPOSE: LinkPurpose = LinkPurpose::Raft;

    async fn drive(&self, context: &TransportContext, connection: &mut Connection) -> LinkError {
        self.queue.lock().shortcut = connection
            .writer()
            .map(|socket| Shortcut::new(socket, self.purpose));
        let _guard = ShortcutGuard(self);
        let mut taken = VecDeque::new();
        let run = async {
            loop {
                self.fill(context, &mut taken, connection);
                if !connection.out.has_remaining()
                    && let Some(shortcut) = &mut self.queue.lock().shortcut
                {
                    // A step that adds a ping does not write it yet.
                    shortcut.open();
                }
                if connection.step(&self.wake, true).await? == IoEvent::Read {
                    connection.next(&[FrameKind::Pong])?;
                }
            }
        };
        let end: Result<(), LinkError> = tokio::select! {
            end = run => end,
            () = context.closing() => {
                // The store thread's last messages, such as a leader transfer, should still arrive.
                self.fill(context, &mut taken, connection);
                connection.finish(FINISH_LIMIT).await;
                Err(LinkError::Shutdown)
            }
        };
        end.expect_err("a link runs until an error")
    }

    fn down(&self, context: &TransportContext) {
        self.discard();
        context.handler.unreachable(self.store);
    }

    fn closed(&self) {
        let mut queue = self.queue.lock();
        queue.closed = true;
        queue.messages.clear();
    }
}

/// A little more than the encoded size, without walking the message twice.
fn size_bytes(message: &RaftMessage) -> usize {
    const ENVELOPE_BYTES: usize = 256;
    const ENTRY_BYTES: usize = 48;
    let Some(message) = &message.message else {
        return ENVELOPE_BYTES;
    };
    let entries: usize = message
        .entries
        .iter()
        .map(|entry| ENTRY_BYTES + entry.data.len() + entry.context.len())
        .sum();
    let snapshot = message.snapshot.as_ref().map_or(0, Message::encoded_len);
    ENVELOPE_BYTES + message.context.len() + entries + snapshot
}

#[cfg(test)]
pub(crate) mod tests {
    use bytes::Bytes;
    use storage::proto::raft::{Entry, Message as Inner};
    use storage::proto::store::Peer;

    use super::*;

    pub(crate) fn message(sizes: &[usize]) -> RaftMessage {
        let entries = sizes.iter().map(|&size| Entry {
            term: 3,
            index: 9,
            data: vec![7; size].into(),
            context: Bytes::from_static(b"takes long"),
            ..Entry::default()
        });
        // The message's other fields leave enough room for the log's head.
        let peer = Some(Peer {
            replica_id: 0,
            id: 1,
            store_id: 1,
        });
        RaftMessage {
            region_id: 1,
            from_peer: peer,
            to_peer: peer,
            message: Some(Inner {
                to: 1,
                from: 1,
                term: 3,
                entries: entries.collect(),
                context: Bytes::from_static(b"context"),
                commit: 8,
                ..Inner::default()
            }),
            ..RaftMessage::default()
        }
    }

    #[test]
    fn a_message_larger_than_the_bound_goes_between_small_ones() {
        let options = TransportOptions {
            raft_queue_messages: 10,
            raft_queue_bytes: 4000,
            ..TransportOptions::default()
        };
        let link = Arc::new(RaftLink::new(StoreId(2), LinkPurpose::Raft, &options));
        for (bytes, waiting) in [(1, 1), (5000, 2), (1, 3), (5000, 4), (5000, 5), (5000, 5)] {
            link.push(message(&[bytes]));
            assert_eq!(link.queue.lock().messages.len(), waiting);
        }
        let mut taken = VecDeque::new();
        assert!(link.take(&mut taken), "one was dropped");
        link.push(message(&[1]));
        assert!(!link.take(&mut VecDeque::new()));
    }
}
