//! The size of the data on disk, which `maxdisk` limits: the bytes of all live records, before compression.
//!
//! The size of the files would not do. It includes dead records until a compaction, so eviction would go on long after it has made room.
//!
//! Commands count nothing. A checkpoint looks up the records that it replaces, and a cleanup knows the records that it deletes. Both write
//! the new sum in the same ingestion, so it survives a crash. They run on one thread, one after the other.
//!
//! The sum is kept only with `maxdisk`, and is no part of a snapshot. Where it is missing, cleanups count the existing records, a slice at a
//! time. Until they are done, the sum is too low.

use bytes::Bytes;
use prost::Message;
use storage::engine::Reader;
use storage::ids::{ALL_DB_COUNT, LogIndex, RegionId, SLOT_COUNT};
use storage::proto::command::EvictedKey;
use storage::proto::store::RaftApplyState;
use storage::{Error, Result, keys};

use crate::dataset::Dataset;
use crate::dataset::format::record::{self, put_varint, take_varint};

/// The bytes of records that one cleanup counts. A checkpoint may have to wait for it.
const SLICE_BYTES: usize = 16 << 20;

/// The index of each physical database's last flush.
pub(crate) type FlushIndexes = [LogIndex; ALL_DB_COUNT as usize];

/// The bytes of the live records in a kv engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DiskUsage {
    /// The checkpoint that it describes. A checkpoint without `maxdisk`, or a snapshot, leaves it out of date.
    index: LogIndex,
    /// By physical database.
    bytes: [u64; ALL_DB_COUNT as usize],
    /// The part of `bytes` that is in elements of evicted collections, and of those that a copy has replaced. They stay until a cleanup,
    /// but have made room already.
    pub(crate) evicted_element_bytes: u64,
    /// The records from this engine key on are not counted yet. Empty if all are counted.
    uncounted: Bytes,
}

impl DiskUsage {
    /// The engine's sum. If it has no current one, `begins` starts a new count.
    pub(crate) fn read(
        engine: &dyn Reader,
        region: RegionId,
        begins: bool,
    ) -> Result<Option<Self>> {
        let stored = engine.get(&keys::disk_usage(region))?;
        if stored.is_none() && !begins {
            return Ok(None);
        }
        let corrupt = |detail: String| Error::corrupt("disk usage", detail);
        let applied = engine.get(&keys::apply_state(region))?.unwrap_or_default();
        let applied = RaftApplyState::decode(applied).map_err(|it| corrupt(it.to_string()))?;
        let index = LogIndex(applied.applied_index);
        let stored = stored
            .map(|value| Self::decode(&value).ok_or_else(|| corrupt(format!("{value:02x?}"))))
            .transpose()?;
        let new = || Self {
            index,
            bytes: Default::default(),
            evicted_element_bytes: 0,
            uncounted: keys::data_records(0, SLOT_COUNT).0,
        };
        Ok(stored
            .filter(|usage| usage.index == index)
            .or_else(|| begins.then(new)))
    }

    fn decode(value: &Bytes) -> Option<Self> {
        let mut input = &value[..];
        let index = LogIndex(take_varint(&mut input)?);
        let mut bytes = [0; ALL_DB_COUNT as usize];
        for of_database in &mut bytes {
            *of_database = take_varint(&mut input)?;
        }
        Some(Self {
            index,
            bytes,
            evicted_element_bytes: take_varint(&mut input)?,
            uncounted: Bytes::copy_from_slice(input),
        })
    }

    /// The bytes of all live records, once all are counted.
    pub(crate) fn total_bytes(&self) -> Option<u64> {
        self.uncounted.is_empty().then(|| self.bytes.iter().sum())
    }

    /// Its record in the kv engine.
    pub(crate) fn record(&self, region: RegionId) -> (Bytes, Option<Bytes>) {
        let mut value = Vec::new();
        put_varint(&mut value, self.index.get());
        for bytes in self.bytes {
            put_varint(&mut value, bytes);
        }
        put_varint(&mut value, self.evicted_element_bytes);
        value.extend_from_slice(&self.uncounted);
        (keys::disk_usage(region), Some(value.into()))
    }

    /// Counts the next slice of the uncounted records.
    pub(crate) fn count_slice(
        &mut self,
        engine: &dyn Reader,
        flushed_at: &FlushIndexes,
    ) -> Result<()> {
        if self.uncounted.is_empty() {
            return Ok(());
        }
        let (start, end) = (
            std::mem::take(&mut self.uncounted),
            keys::data_records(0, SLOT_COUNT).1,
        );
        let mut read_bytes = 0;
        for pair in engine.scan(&start, &end) {
            let (key, value) = pair?;
            if read_bytes >= SLICE_BYTES {
                self.uncounted = Bytes::copy_from_slice(&key);
                break;
            }
            read_bytes += key.len() + value.len();
            self.add(&key, &value, flushed_at);
        }
        Ok(())
    }

    /// Counts the changes of the checkpoint at `index`, before they are written.
    pub(crate) fn count_checkpoint(
        &mut self,
        engine: &dyn Reader,
        index: LogIndex,
        flushed_at: &FlushIndexes,
        records: impl Iterator<Item = Result<(Bytes, Option<Bytes>)>>,
    ) -> Result<()> {
        for (bytes, flushed_at) in self.bytes.iter_mut().zip(flushed_at) {
            if *flushed_at > self.index {
                *bytes = 0;
            }
        }
        self.index = index;
        for record in records {
            let (key, value) = record?;
            if !self.covers(&key) {
                break;
            }
            if let Some(old) = engine.get(&key)? {
                self.subtract(&key, &old, flushed_at);
            }
            if let Some(value) = value {
                self.add(&key, &value, flushed_at);
            }
        }
        Ok(())
    }

    fn add(&mut self, key: &[u8], value: &[u8], flushed_at: &FlushIndexes) {
        if let Some(bytes) = self.sum_for(key, value, flushed_at) {
            *bytes += size_of_record(key, value);
        }
    }

    /// Takes out a record that is deleted or replaced.
    pub(crate) fn subtract(&mut self, key: &[u8], value: &[u8], flushed_at: &FlushIndexes) {
        if let Some(bytes) = self.sum_for(key, value, flushed_at) {
            debug_assert!(*bytes >= size_of_record(key, value), "it was counted");
            *bytes = bytes.saturating_sub(size_of_record(key, value));
        }
    }

    fn covers(&self, key: &[u8]) -> bool {
        self.uncounted.is_empty() || *key < *self.uncounted
    }

    /// The sum that includes this record. `None` if a flush hides it, or the count has not reached it.
    fn sum_for(&mut self, key: &[u8], value: &[u8], flushed_at: &FlushIndexes) -> Option<&mut u64> {
        let (db, written) = record::written_at(key, value).filter(|_| self.covers(key))?;
        let db = usize::from(db.0);
        let is_live = written >= *flushed_at.get(db)?;
        self.bytes.get_mut(db).filter(|_| is_live)
    }
}

/// The bytes that a record counts for.
pub(crate) fn size_of_record(key: &[u8], value: &[u8]) -> u64 {
    (key.len() + value.len()) as u64
}

/// A data set's knowledge of its size on disk.
#[derive(Default)]
pub(crate) struct DiskBudget {
    /// As of the last checkpoint or cleanup.
    pub(crate) usage: Option<Box<DiskUsage>>,
    /// The bytes evicted since the last freeze: of the keys' own records, and of their elements.
    evicted_record_bytes: u64,
    evicted_element_bytes: u64,
    /// The bytes evicted in the checkpoint under way.
    pub(super) frozen_evicted_bytes: u64,
}

impl DiskBudget {
    pub(crate) fn note_eviction(&mut self, victim: &EvictedKey) {
        self.evicted_record_bytes += victim.record_bytes;
        self.evicted_element_bytes += victim.element_bytes;
    }

    /// Gives the evictions to the checkpoint that begins. Returns the bytes of their elements.
    pub(super) fn freeze(&mut self) -> u64 {
        let element_bytes = std::mem::take(&mut self.evicted_element_bytes);
        self.frozen_evicted_bytes = std::mem::take(&mut self.evicted_record_bytes) + element_bytes;
        element_bytes
    }
}

impl Dataset {
    /// The size of the data as of the last checkpoint, without what was flushed or evicted since. 0 without `maxdisk`.
    pub fn used_disk(&self) -> u64 {
        let (disk, maxdisk) = (&self.disk, self.limits().maxdisk_bytes);
        let Some(usage) = disk.usage.as_ref().filter(|_| maxdisk > 0) else {
            return 0;
        };
        let databases = self.databases.iter().zip(usage.bytes);
        let live = databases.filter(|(database, _)| database.flushed_at <= usage.index);
        let unsaved = disk.evicted_record_bytes + disk.evicted_element_bytes;
        let evicted = unsaved + disk.frozen_evicted_bytes + usage.evicted_element_bytes;
        live.map(|(_, bytes)| bytes)
            .sum::<u64>()
            .saturating_sub(evicted)
    }

    /// Whether [`Self::used_disk`] still leaves out records that existed before `maxdisk` was set, or that came in a snapshot.
    pub fn is_counting_disk(&self) -> bool {
        let is_counted = |usage: &DiskUsage| usage.uncounted.is_empty();
        self.limits().maxdisk_bytes > 0 && !self.disk.usage.as_deref().is_some_and(is_counted)
    }
}
