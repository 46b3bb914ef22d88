//! The output of the RDB encoders.
//!
//! A value's encoding can be many times larger than the value. So an encoder never holds all of it: it writes to a [`Sink`], which may
//! pass the bytes on to a file, or reject them beyond a limit.

/// [`Buffered`] passes its bytes on before it holds more than this many.
const BUFFER_BYTES: usize = 16 << 10;

/// Receives an encoding in order. Bytes cannot be changed after they are written.
pub trait Sink {
    /// Appends bytes.
    fn extend_from_slice(&mut self, bytes: &[u8]);

    /// Appends one byte.
    fn push(&mut self, byte: u8) {
        self.extend_from_slice(&[byte]);
    }

    /// The longest string that an encoder may copy and compress as a whole. It encodes a longer one in parts.
    fn scratch_bytes(&self) -> usize;

    /// Whether all further bytes are discarded. An encoder may then skip its remaining work.
    fn is_closed(&self) -> bool;
}

impl Sink for Vec<u8> {
    fn extend_from_slice(&mut self, bytes: &[u8]) {
        Vec::extend_from_slice(self, bytes);
    }

    fn scratch_bytes(&self) -> usize {
        usize::MAX
    }

    fn is_closed(&self) -> bool {
        false
    }
}

/// Takes the next bytes of an encoding, at least one. Returns false to close the sink.
pub(crate) type Drain<'a> = dyn FnMut(&[u8]) -> bool + 'a;

/// A sink that joins short writes, and passes them on to a [`Drain`].
pub(crate) struct Buffered<'a> {
    buffer: &'a mut Vec<u8>,
    drain: &'a mut Drain<'a>,
    scratch_bytes: usize,
    is_closed: bool,
}

impl<'a> Buffered<'a> {
    /// The caller lends the empty `buffer`, so that many values can share one allocation.
    pub(crate) fn new(
        buffer: &'a mut Vec<u8>,
        scratch_bytes: usize,
        drain: &'a mut Drain<'a>,
    ) -> Self {
        Self {
            buffer,
            drain,
            scratch_bytes,
            is_closed: false,
        }
    }

    /// Passes the remaining bytes on. Returns whether the drain has accepted everything.
    pub(crate) fn finish(mut self) -> bool {
        self.flush();
        !self.is_closed
    }

    fn flush(&mut self) {
        if !self.buffer.is_empty() && !self.is_closed {
            self.is_closed = !(self.drain)(self.buffer);
        }
        self.buffer.clear();
    }
}

impl Sink for Buffered<'_> {
    fn extend_from_slice(&mut self, bytes: &[u8]) {
        if self.buffer.len() + bytes.len() > BUFFER_BYTES {
            self.flush();
        }
        if bytes.len() <= BUFFER_BYTES {
            self.buffer.extend_from_slice(bytes);
        } else if !self.is_closed {
            self.is_closed = !(self.drain)(bytes);
        }
    }

    fn scratch_bytes(&self) -> usize {
        self.scratch_bytes
    }

    fn is_closed(&self) -> bool {
        self.is_closed
    }
}
