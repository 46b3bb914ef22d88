//! The part of a snapshot that goes from memory to memory. This crate only frames its batches; the crate `keyspace` defines their contents.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use parking_lot::Mutex;

use crate::Result;
use crate::engine::Reader;

/// The beginning of a stream that has values.
pub(super) const MAGIC: [u8; 8] = *b"TKVKEYS\x01";

const LENGTH_BYTES: usize = size_of::<u64>();

/// The result of [`ValueSource::read`].
pub enum ValueStep {
    /// Some values. It may be empty.
    Batch(Vec<u8>),
    /// All values are read, and the checkpoint of the same index is not durable yet.
    Waiting,
    /// All values are read. This view of the kv engine has the rest of the snapshot.
    Done(Arc<dyn Reader>),
}

/// How near a [`ValueSource`] is to the limit at which it is abandoned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backlog {
    /// Writers may go on.
    Small,
    /// Writers must slow down.
    Large,
    /// Writers must wait. A short command can add a long value, so no rate is safe.
    Critical,
}

/// The values that a partial checkpoint omits, as of its index. They can be read only once.
pub trait ValueSource: Send + Sync {
    /// Reads the next values, and may block briefly. Fails with [`crate::Error::Abandoned`] if they are no longer available.
    fn read(&self) -> Result<ValueStep>;
    /// An estimate of how much was read, from 0 to 99.
    fn percent(&self) -> u8;
    /// How many values wait because writers have changed them.
    fn backlog(&self) -> Backlog;
}

/// Builds the values in the receiver's memory.
pub trait ValueSink: Any + Send {
    /// Adds the values of one [`ValueStep::Batch`].
    fn accept(&mut self, batch: &[u8]) -> Result<()>;
}

/// Appends a batch to the stream. An empty one ends the values.
pub(super) fn put_frame(stream: &mut BytesMut, batch: &[u8]) {
    stream.put_u64_le(batch.len() as u64);
    stream.put_slice(batch);
}

/// Passes the batches of an arriving stream to a sink.
pub(super) struct ValueReceiver {
    pub(super) sink: Box<dyn ValueSink>,
    /// The beginning of a frame whose end has not arrived.
    buffer: BytesMut,
    is_done: bool,
}

impl ValueReceiver {
    pub(super) fn new(sink: Box<dyn ValueSink>) -> Self {
        Self {
            sink,
            buffer: BytesMut::new(),
            is_done: false,
        }
    }

    /// Takes the next bytes of the stream, and returns those that follow the values.
    pub(super) fn accept(&mut self, bytes: Bytes) -> Result<Bytes> {
        if self.is_done {
            return Ok(bytes);
        }
        self.buffer.extend_from_slice(&bytes);
        while let Some((length, rest)) = self.buffer.split_first_chunk::<LENGTH_BYTES>()
            && let Ok(length) = usize::try_from(u64::from_le_bytes(*length))
            && let Some(batch) = rest.get(..length)
        {
            self.sink.accept(batch)?;
            self.buffer.advance(LENGTH_BYTES + length);
            if length == 0 {
                self.is_done = true;
                return Ok(std::mem::take(&mut self.buffer).freeze());
            }
        }
        Ok(Bytes::new())
    }
}

/// A sink that has received all values. Clones share it, and one of them may take it.
#[derive(Clone)]
pub(super) struct FilledSink(Arc<Mutex<Option<Box<dyn ValueSink>>>>);

impl FilledSink {
    pub(super) fn new(sink: Box<dyn ValueSink>) -> Self {
        Self(Arc::new(Mutex::new(Some(sink))))
    }

    pub(super) fn take(&self) -> Option<Box<dyn ValueSink>> {
        self.0.lock().take()
    }
}

impl fmt::Debug for FilledSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FilledSink")
    }
}
