//! A checkpoint of a Region as a stream of checksummed chunks, and the file that a receiver makes of it.
//!
//! A snapshot is a view of the kv engine. That engine changes only by checkpoints, and RaftApplyState is ingested with the records that it
//! describes. So a view taken at any moment is the state at exactly the index, term and ConfState that it contains, and nothing has to stop
//! for it. Taking one is O(1); records are read when chunks are requested.
//!
//! The stream, which is also the file (integers little endian):
//!
//! | part | bytes |
//! |---|---|
//! | magic | `TKVSNAP` and a format byte |
//! | header | length:u32, SnapshotHeader (Region, RaftApplyState) |
//! | each record, ascending by key | key length:u32 (never 0), value length:u32, key, value |
//! | trailer | 0:u32, number of records:u64, xxh3 of everything before it:u64 |
//!
//! It travels as [`SnapshotChunk`]s of about [`CHUNK_BYTES`], each with a CRC-32 of its own, so that a bad chunk is noticed at once and not
//! after gigabytes. The sender is a [`SnapshotSource`], the receiver a [`SnapshotReceiver`]. After a broken link, the source goes back to
//! the chunk that the receiver lacks. The received file is verified from beginning to end and fsynced before it becomes a
//! [`ReceivedSnapshot`].
//!
//! With `memory-only`, a checkpoint is partial, and a *snapshot from memory* sends the omitted values before the stream above: `TKVKEYS` and
//! a format byte; then batches, each with its length:u64; then the length 0. The batches go to a [`ValueSink`], and never to the file. After a
//! crash the file is therefore an ordinary partial snapshot. A transfer from memory cannot resume, because its values are read only once.

mod file;
mod format;
mod progress;
mod receiver;
mod source;
mod values;

use bytes::Bytes;

pub use file::{ReceivedSnapshot, SnapshotRecords, clean};
pub use format::{RecordFilter, RecordFormat};
pub use progress::ScanProgress;
pub use receiver::SnapshotReceiver;
pub use source::SnapshotSource;
pub use values::{Backlog, ValueSink, ValueSource, ValueStep};

pub(crate) use file::ranges;

/// The largest size of a chunk.
pub const CHUNK_BYTES: usize = 128 * 1024;

/// The newest format of snapshots that this version reads, and the one that it writes.
pub const FORMAT: u32 = 1;

const MAGIC: [u8; 8] = *b"TKVSNAP\x01";
/// The limit on a header's size. A header holds the Region's peers and little else.
const MAX_HEADER_BYTES: u32 = 1024 * 1024;
const TRAILER_BYTES: usize = 4 + 8 + 8;

/// One chunk of a snapshot's stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotChunk {
    /// 0 for the first chunk, then one more each.
    pub sequence: u64,
    /// CRC-32 of `bytes`.
    pub crc32: u32,
    /// The next bytes of the stream. Empty while the sender waits for its checkpoint.
    pub bytes: Bytes,
    /// Whether this is the last chunk.
    pub last: bool,
    /// The progress with this chunk, 0 to 100. It is estimated from the slots that the records have reached, because a stream's length is
    /// not known before its end.
    pub percent: u8,
}
