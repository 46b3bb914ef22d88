//! Lets the store thread write a small Raft message to the socket itself, while the link has nothing else to write.
//!
//! That saves a thread switch on the leader and on each follower, for every entry. The write never blocks. The link's task writes any bytes
//! that the socket did not take, and so also sees any error.

use bytes::{Buf, Bytes};
use storage::proto::command::RaftMessage;

use crate::auth::LinkPurpose;
use crate::counters::ByteCounters;
use crate::frame::FrameKind;
use crate::outbox::SendBuffer;
use crate::socket::SocketWriter;

/// More is left to the link's task, which sends it while the store thread writes the log.
const MAX_BYTES: usize = 64 * 1024;

/// A second handle of a link's socket.
pub(crate) struct Shortcut {
    socket: SocketWriter,
    /// Frames that wait for [`Self::write`], or the rest that it has left.
    unwritten: SendBuffer,
    bytes: ByteCounters,
    is_open: bool,
}

impl Shortcut {
    /// Creates a closed shortcut.
    pub(crate) fn new(socket: SocketWriter, purpose: LinkPurpose) -> Self {
        Self {
            socket,
            unwritten: SendBuffer::default(),
            bytes: ByteCounters::new(purpose),
            is_open: false,
        }
    }

    /// Whether a message of this size may be added.
    pub(crate) fn has_room_for(&self, bytes: usize) -> bool {
        self.is_open && self.unwritten.remaining() + bytes <= MAX_BYTES
    }

    /// Opens the shortcut. The link's task must have written all its bytes, and write no more before [`Self::close`].
    pub(crate) fn open(&mut self) {
        self.is_open = true;
    }

    /// Closes the shortcut. Returns the unwritten bytes, which must be written before anything else.
    pub(crate) fn close(&mut self) -> Bytes {
        self.is_open = false;
        self.unwritten.copy_to_bytes(self.unwritten.remaining())
    }

    /// Adds a message to those that [`Self::write`] sends together.
    pub(crate) fn add(&mut self, message: &RaftMessage) {
        assert!(self.is_open, "two writers would mix their frames");
        self.unwritten.push_copy(FrameKind::Raft, message);
    }

    /// Writes the added messages, unless the link's task has taken them. Returns false if a part is left for that task.
    pub(crate) fn write(&mut self) -> bool {
        if !self.is_open || !self.unwritten.has_remaining() {
            return true;
        }
        let (written, is_flushed) = self.socket.write(self.unwritten.chunk());
        self.unwritten.advance(written);
        self.bytes.sent.increment(written as u64);
        self.is_open = is_flushed && !self.unwritten.has_remaining();
        self.is_open
    }
}
