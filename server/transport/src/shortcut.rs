//! Lets the store thread write a small Raft message to the socket itself, while the link has nothing else to write.
//!
//! That saves a thread switch on the leader and on each follower, for every entry. The write never blocks. The link's task writes any bytes
//! that the socket did not take, and so also sees any error. A TLS link has no shortcut, because its cipher belongs to that task.

use std::io::Write;
use std::net::TcpStream;

use bytes::{Buf, Bytes};
use storage::proto::command::RaftMessage;

use crate::auth::LinkPurpose;
use crate::counters::ByteCounters;
use crate::frame::FrameKind;
use crate::outbox::SendBuffer;

/// A second handle of a link's socket.
pub(crate) struct Shortcut {
    socket: TcpStream,
    /// Empty, or the rest of one frame.
    unwritten: SendBuffer,
    bytes: ByteCounters,
    is_open: bool,
}

impl Shortcut {
    /// Creates a closed shortcut. `socket` must be non-blocking.
    pub(crate) fn new(socket: TcpStream) -> Self {
        Self {
            socket,
            unwritten: SendBuffer::default(),
            bytes: ByteCounters::new(LinkPurpose::Raft),
            is_open: false,
        }
    }

    /// Whether a message may be written.
    pub(crate) fn is_open(&self) -> bool {
        self.is_open
    }

    /// Opens the shortcut. The link's task must have written all its bytes, and write no more before [`Self::close`].
    pub(crate) fn open(&mut self) {
        self.is_open = true;
    }

    /// Closes the shortcut. Returns the unwritten rest of a frame, which must be written before anything else.
    pub(crate) fn close(&mut self) -> Bytes {
        self.is_open = false;
        self.unwritten.copy_to_bytes(self.unwritten.remaining())
    }

    /// Writes a message. Returns false if a part is left for the link's task.
    pub(crate) fn write(&mut self, message: &RaftMessage) -> bool {
        assert!(self.is_open, "two writers would mix their frames");
        self.unwritten.push_copy(FrameKind::Raft, message);
        let written = self.socket.write(self.unwritten.chunk()).unwrap_or(0);
        self.unwritten.advance(written);
        self.bytes.sent.increment(written as u64);
        self.is_open = !self.unwritten.has_remaining();
        self.is_open
    }
}
