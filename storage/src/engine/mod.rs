//! An ordered key-value engine: the seam between TinyKV and the LSM.
//!
//! A node has two, [`Engines::kv`] and [`Engines::raft`], each in its own directory. A database holds its journal lock during an fsync and
//! at the end of an ingestion. So in a single database, a checkpoint would stall log appends.
//!
//! Two implementations: the LSM (fjall) and an in-memory one whose unsynced writes can be dropped, as a power cut would.

pub mod lsm;
pub mod memory;
pub mod reserve;

use std::sync::Arc;

use bytes::Bytes;

use crate::Result;

/// The longest key, in bytes. The LSM's journal keeps a key's length in 16 bits.
pub const MAX_KEY_BYTES: usize = 65_535;

/// The longest value, in bytes. Journals and tables store lengths in 32 bits, including that of a block with the value and its framing.
/// Records normally stay far below this: a longer value is a bug, and is refused before it can damage anything.
pub const MAX_VALUE_BYTES: usize = u32::MAX as usize - (1 << 20);

/// The part of an engine's records that must be dead before the live ones are rewritten. The values are divisors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DeadPart {
    /// The rewrite then writes no more than it frees.
    Half = 2,
    /// After moves, which are rare and are meant to free space.
    Tenth = 10,
}

/// How durable a batch is when [`Engine::write`] returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Handed to the operating system; a crash of the process keeps it, a power cut may not.
    Buffered,
    /// On the disk (`fdatasync`).
    Synced,
}

/// Puts and deletes that become visible and durable together or not at all. A later operation on a key wins.
#[derive(Clone, Debug, Default)]
pub struct WriteBatch {
    ops: Vec<(Bytes, Option<Bytes>)>,
    bytes: usize,
}

impl WriteBatch {
    /// An empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets `key` to `value`.
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        let (key, value) = (key.into(), value.into());
        self.bytes += key.len() + value.len();
        self.ops.push((key, Some(value)));
    }

    /// Deletes `key`.
    pub fn delete(&mut self, key: impl Into<Bytes>) {
        let key = key.into();
        self.bytes += key.len();
        self.ops.push((key, None));
    }

    /// Adds the operations of `other`. Their keys and values are shared, not copied.
    pub fn extend_from(&mut self, other: &Self) {
        self.bytes += other.bytes;
        self.ops.extend_from_slice(&other.ops);
    }

    /// True without operations.
    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    /// Number of operations.
    pub fn len(&self) -> usize {
        self.ops.len()
    }

    /// Bytes of keys and values.
    pub fn size_bytes(&self) -> usize {
        self.bytes
    }

    /// The operations in order; `None` deletes.
    pub fn ops(&self) -> &[(Bytes, Option<Bytes>)] {
        &self.ops
    }

    /// The operations in order; `None` deletes.
    pub fn into_ops(self) -> Vec<(Bytes, Option<Bytes>)> {
        self.ops
    }
}

/// Pairs in key order; an item is an error when the engine cannot read on.
pub type Scan<'a> = Box<dyn Iterator<Item = Result<(Bytes, Bytes)>> + 'a>;

/// Records in strictly ascending key order; `None` deletes the key.
pub type SortedRecords<'a> = &'a mut dyn Iterator<Item = (Bytes, Option<Bytes>)>;

/// Like [`SortedRecords`], from a source that may fail.
pub type FallibleRecords<'a> = &'a mut dyn Iterator<Item = Result<(Bytes, Option<Bytes>)>>;

/// Reads of one consistent state.
pub trait Reader: Send + Sync {
    /// The value of `key`. It may share memory with the block that it was read from: copy it to keep it for long.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>>;
    /// The pairs with `start <= key < end`, ascending. An empty `end` means no upper bound.
    fn scan(&self, start: &[u8], end: &[u8]) -> Scan<'_>;
    /// The pairs with `start <= key < end`, descending. An empty `end` means no upper bound. Reads only what is asked for.
    fn scan_back(&self, start: &[u8], end: &[u8]) -> Scan<'_>;
    /// How many members of a sorted set come before `key` in the order of scores. `None` if only a scan can tell.
    fn rank_of(&self, _key: &[u8]) -> Result<Option<usize>> {
        Ok(None)
    }
    /// A key at or shortly before the member of this rank, in the order that begins with `prefix`. `None` if only a scan can tell.
    fn key_near(&self, _prefix: &[u8], _rank: usize) -> Result<Option<Vec<u8>>> {
        Ok(None)
    }
}

/// An ordered key-value engine. Shared between threads; every method may be called at any time.
pub trait Engine: Reader + 'static {
    /// Commits `batch` atomically. [`crate::Error::Full`] means that nothing was written and a later attempt may succeed.
    /// After any other error the engine refuses every further write: a failed fsync is never retried, because the
    /// system may report success the second time without having written anything.
    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<()>;
    /// Makes everything written so far durable. If writes are not synced one by one, they go on meanwhile.
    fn sync(&self) -> Result<()>;
    /// Tells whether syncs are so slow that writes should not wait for one. The engine then puts off the upkeep that needs such a sync, as
    /// far as its memory and its restart time allow.
    fn postpone_flushes(&self, _postpones: bool) {}
    /// Adds sorted records atomically; they override earlier writes. When it returns, the records and all earlier writes are durable. Fails
    /// like [`Engine::write`].
    fn ingest(&self, records: SortedRecords<'_>) -> Result<()> {
        self.try_ingest(&mut records.map(Ok))
    }
    /// Like [`Engine::ingest`]. If the source fails, nothing is added and its error is returned.
    fn try_ingest(&self, records: FallibleRecords<'_>) -> Result<()>;
    /// Fails if the engine has failed in the background. [`crate::Error::Full`] means that compactions cannot keep up, so only deletions
    /// should be written for now.
    fn check(&self) -> Result<()> {
        Ok(())
    }
    /// Whether a read is still running that had begun before the last call that returned false. One caller polls this, to detect a disk
    /// that hangs.
    fn has_overdue_read(&self) -> bool {
        false
    }
    /// Tells whether the records are seldom read. The engine may then compact less often, which makes reads slower and takes more space.
    fn set_seldom_read(&self, _is_seldom_read: bool) {}
    /// Whether many ingestions wait for a compaction that is under way. If so, postpone any ingestion that can wait.
    fn is_congested(&self) -> bool {
        false
    }
    /// [`crate::Error::Full`] when the disk has no room for an ingestion of this size.
    fn check_room(&self, bytes: u64) -> Result<()>;
    /// The pairs with `start <= key < end` will never be read again: the engine may drop them whenever it likes, without a write, and from
    /// older views too. Older values of their keys may show meanwhile. A restart may bring them back, and ends the range. A later call with
    /// the same `start` replaces the earlier one. The engine may then flush the other pairs from memory. An empty range cancels an earlier one.
    ///
    /// From the first call on, a view may also lose the values that are overwritten after it was made.
    fn forget(&self, start: &[u8], end: &[u8]);
    /// Frees the space of deleted and obsolete pairs in the background, if they make up at least this part of the data on disk. Returns at
    /// once, and does not affect reads.
    fn reclaim(&self, _least: DeadPart) {}
    /// Keeps the files near twice the size of the live pairs, which the caller knows. May wait for a compaction that is under way.
    fn limit_dead_data(&self, _live_bytes: u64) {}
    /// A consistent view of the present state, unaffected by later writes. It holds back the removal of old files.
    fn view(&self) -> Arc<dyn Reader>;
    /// Bytes on disk, approximately.
    fn disk_bytes(&self) -> u64;
    /// Like [`Engine::disk_bytes`], but it may be a few seconds old. It never waits, even if the disk hangs.
    fn recent_disk_bytes(&self) -> u64 {
        self.disk_bytes()
    }
}

/// The two engines of a node.
#[derive(Clone)]
pub struct Engines {
    /// Records of the Regions and their apply state; written by checkpoints.
    pub kv: Arc<dyn Engine>,
    /// Raft logs and Raft state; written on every Ready.
    pub raft: Arc<dyn Engine>,
}
