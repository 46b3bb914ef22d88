//! Checkpoints. The write set is frozen at once, and then written to disk in the background by one sorted ingestion.

pub(super) mod cleanup;
pub(super) mod copies;
pub(super) mod disk_usage;
pub(super) mod fill;
pub(super) mod uploads;
pub(super) mod write_set;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use prost::Message;
use storage::engine::Engine;
use storage::ids::{ALL_DB_COUNT, LogIndex, RegionId};
use storage::proto::store::RegionLocalState;
use storage::{Result, keys, level};

use super::Dataset;
use super::format::record::{self, PhysicalDb, RecordKey, detached};
use super::format::system;
use super::memory::databases::Databases;
use super::memory::labels;
use crate::cpu_cache::WARM_KEYS;
use crate::dataset::cold::sweep::expiry_of_large;
use disk_usage::{DiskUsage, FlushIndexes};
use write_set::{FrozenRecord, FrozenSet, LastWrite, WriteSet, rank_records};

/// A checkpoint starts when the write set takes `maxmemory` divided by this.
const CHECKPOINT_PARTS: u64 = 16;
/// It also starts at `maxdisk` divided by this. Only a checkpoint shows that the data has grown, so it exceeds the limit by about that much.
const DISK_CHECKPOINT_PARTS: u64 = 128;
/// The lower bound of these thresholds.
const MIN_CHECKPOINT_BYTES: usize = 1 << 20;
/// The largest write set while a large string is uploaded.
const UPLOAD_CHECKPOINT_BYTES: usize = 16 << 20;

/// The changes up to one entry, immutable. Lookups read them until the checkpoint is durable.
pub(super) struct Frozen {
    pub(super) index: LogIndex,
    /// RaftApplyState and the system records.
    system: Vec<(Bytes, Option<Bytes>)>,
    /// The memory of those that belong to the catalog.
    catalog_bytes: usize,
    /// By physical database.
    sets: Vec<FrozenSet>,
    flushed_at: FlushIndexes,
}

impl Frozen {
    pub(super) fn pending(&self, db: PhysicalDb, key: &RecordKey<'_>) -> Option<LastWrite> {
        self.set(db)?.records.pending(key)
    }

    /// The changes of one database.
    pub(super) fn set(&self, db: PhysicalDb) -> Option<&FrozenSet> {
        self.sets.get(usize::from(db.0))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let sets = self.sets.iter();
        sets.map(|set| set.size_bytes + set.copies.memory_bytes())
            .sum::<usize>()
            + self.catalog_bytes
    }

    /// An estimate of the bytes that the checkpoint writes.
    fn disk_bytes(&self) -> usize {
        let sets = self.sets.iter();
        sets.map(|set| set.size_bytes + set.copies.disk_bytes())
            .sum::<usize>()
            + self.catalog_bytes
    }
}

/// A checkpoint to be written. It runs on any thread, while the data set stays in use.
pub struct Checkpoint {
    region: RegionId,
    /// Whether it keeps the size of the data up to date, for `maxdisk`.
    counts_bytes: bool,
    evicted_element_bytes: u64,
    /// Whether the data is a cache that has all its keys in memory.
    is_seldom_read: bool,
    /// Whether the disk may have records of flat values that no longer exist.
    has_stale_records: bool,
    frozen: Arc<Frozen>,
}

/// A durable checkpoint, for [`Dataset::checkpoint_done`].
pub struct CheckpointDone {
    index: LogIndex,
    flushed_at: Box<FlushIndexes>,
    usage: Option<Box<DiskUsage>>,
    /// The slots and first expiries of the large collections that it has written.
    expiries: Vec<(u16, u64)>,
}

impl Checkpoint {
    /// The last entry whose effects it holds.
    pub fn index(&self) -> LogIndex {
        self.frozen.index
    }

    /// The number of records, including system records.
    pub fn records(&self) -> usize {
        self.frozen.system.len() + self.frozen.sets.iter().map(FrozenSet::len).sum::<usize>()
    }

    /// Writes all records and RaftApplyState, atomically and durably, by one ingestion into the kv engine. After [`storage::Error::Full`] it
    /// may be run again. Any other error is fatal.
    pub fn run(&self, engine: &dyn Engine) -> Result<CheckpointDone> {
        engine.check_room(self.frozen.disk_bytes() as u64)?;
        debug_assert!(
            self.has_stale_records || self.leaves_no_live_record(engine)?,
            "a record was not new"
        );
        let sets = &self.frozen.sets;
        let mut order = Vec::with_capacity(self.records());
        for set in sets {
            order.extend(set.records().map(|record| (record, set)));
        }
        order.sort_unstable_by(|(a, a_set), (b, b_set)| {
            a.order
                .cmp(&b.order)
                .then_with(|| a_set.key(*a).cmp(b_set.key(*b)))
        });
        let ranks = rank_records(sets);
        let strings = self.detached_strings(engine, &order)?;
        let mut copies: Vec<_> = sets.iter().flat_map(|set| set.copies.iter()).collect();
        copies.sort_unstable_by_key(|copy| copy.place);
        let data = || {
            let changed = order.chunks(WARM_KEYS).flat_map(|next| {
                next.iter()
                    .for_each(|&(record, set)| set.warm_cache(record));
                next.iter().map(|&(record, set)| set.record(record))
            });
            let copied = copies.iter().flat_map(|copy| copy.records());
            let copied = copied.map(|record| record.map(|(key, value)| (key, Some(value))));
            let strings = strings
                .iter()
                .map(|(key, bytes)| (key.clone(), bytes.map(Bytes::copy_from_slice)));
            overlay(
                changed,
                overlay(ranks.range(&[], &[]), overlay(strings, copied)),
            )
        };
        let (index, flushed_at) = (self.frozen.index, self.frozen.flushed_at);
        let mut usage = match self.counts_bytes {
            true => DiskUsage::read(engine, self.region, true)?,
            false => None,
        };
        if let Some(usage) = &mut usage {
            if let Some(bytes) = usage.total_bytes() {
                engine.limit_dead_data(bytes);
            }
            usage.count_checkpoint(engine, index, &flushed_at, data())?;
            usage.evicted_element_bytes += self.evicted_element_bytes;
        }
        // These keys come before all data.
        let local = self.frozen.system.iter().cloned();
        let local = local.chain(usage.as_ref().map(|usage| usage.record(self.region)));
        let mut expiries = Vec::new();
        let data = data().inspect(|record| {
            if let Ok((key, Some(value))) = record {
                expiries.extend(expiry_of_large(key, value));
            }
        });
        engine.set_seldom_read(self.is_seldom_read);
        engine.try_ingest(&mut local.map(Ok).chain(data))?;
        Ok(CheckpointDone {
            index,
            flushed_at: Box::new(flushed_at),
            usage: usage.map(Box::new),
            expiries,
        })
    }

    /// The records of the strings that it detaches, and the deletions of those that its `records` replace.
    fn detached_strings(
        &self,
        engine: &dyn Engine,
        records: &[(FrozenRecord, &FrozenSet)],
    ) -> Result<BTreeMap<Bytes, Option<&[u8]>>> {
        let mut strings = BTreeMap::new();
        for &(record, set) in records
            .iter()
            .filter(|(_, set)| self.has_stale_records || !set.replaced.is_empty())
        {
            let key = set.key(record);
            if RecordKey::of_key(key)
                .is_some_and(|it| self.has_stale_records || set.replaced.contains(&it.position))
            {
                let old = engine
                    .get(key)?
                    .and_then(|old| detached::key_of_string(key, &old));
                strings.extend(old.map(|key| (key, None)));
            }
        }
        let new = self.frozen.sets.iter().flat_map(|set| &set.detached);
        strings.extend(new.map(|(key, bytes)| (key.clone(), Some(&bytes[..]))));
        Ok(strings)
    }

    /// Whether the deletions that it leaves out are indeed needless.
    fn leaves_no_live_record(&self, engine: &dyn Engine) -> Result<bool> {
        for (set, flushed_at) in self.frozen.sets.iter().zip(self.frozen.flushed_at) {
            for key in set.needless_deletions() {
                let written = engine
                    .get(key)?
                    .and_then(|value| record::written_at(key, &value));
                if written.is_some_and(|(_, index)| index >= flushed_at) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}

/// Joins two ascending sequences of records. Where both have a key, `newer` wins. Deletions are kept, for the disk.
fn overlay(
    newer: impl Iterator<Item = (Bytes, Option<Bytes>)>,
    older: impl Iterator<Item = Result<(Bytes, Option<Bytes>)>>,
) -> impl Iterator<Item = Result<(Bytes, Option<Bytes>)>> {
    let (mut newer, mut older) = (newer.peekable(), older.peekable());
    std::iter::from_fn(move || {
        if let Some(old) = older.peek() {
            match (newer.peek(), old) {
                (Some((new, _)), Ok((old, _))) if new < old => {}
                (Some((new, _)), Ok((old, _))) if new == old => drop(older.next()),
                _ => return older.next(),
            }
        }
        newer.next().map(Ok)
    })
}

impl Dataset {
    /// The size of the write set at which a checkpoint is due: `configured`, or less under a small limit.
    pub fn checkpoint_bytes(&self, configured: usize) -> usize {
        // Parts of an upload are never overwritten, so keeping them in memory saves no write.
        let configured = match self.uploads.is_empty() {
            true => configured,
            false => configured.min(UPLOAD_CHECKPOINT_BYTES),
        };
        let part = |limit: u64, parts| match limit {
            0 => usize::MAX,
            _ => ((limit / parts) as usize).max(MIN_CHECKPOINT_BYTES),
        };
        configured
            .min(part(self.limits().maxmemory_bytes, CHECKPOINT_PARTS))
            .min(part(self.limits().maxdisk_bytes, DISK_CHECKPOINT_PARTS))
    }

    /// The bytes of the records that have changed since the last freeze: the write set, and those of the catalog.
    pub fn changed_bytes(&self) -> usize {
        self.databases.write_set_bytes() + self.catalog.unsaved_bytes()
    }

    /// Whether a key, a program, a user, a word or the definition of an index has changed since the last freeze.
    pub fn has_changes(&self) -> bool {
        self.databases.write_set_records() > 0
            || self.catalog.unsaved_bytes() > 0
            || self.databases.has_new_definitions()
    }

    /// The approximate bytes of the changes that are in no durable checkpoint yet.
    pub fn unsaved_bytes(&self) -> usize {
        let frozen = self.frozen.as_ref().map_or(0, |frozen| frozen.disk_bytes());
        let sets = self.databases.write_sets();
        let newest = sets.map(|set| set.size_bytes() + set.copies.disk_bytes());
        newest.sum::<usize>() + self.catalog.unsaved_bytes() + frozen
    }

    /// Turns the changes since the last freeze into a checkpoint to be run. Returns `None` if there is nothing new, or while a
    /// checkpoint is under way. The cost does not depend on the amount of changes, except that each value above 4 KB costs one shared
    /// pointer.
    pub fn freeze(&mut self) -> Option<Checkpoint> {
        let index = LogIndex(self.applied.applied_index);
        if self.frozen.is_some() || (index <= self.checkpoint_index && !self.awaits_checkpoint(0)) {
            return None;
        }
        self.mark_if_partial();
        self.capacity.is_written |= self.databases.write_set_records() > 0;
        let mut system = vec![(
            keys::apply_state(self.region),
            Some(Bytes::from(self.applied.encode_to_vec())),
        )];
        if let Some(region) = self.configured.take() {
            let state = RegionLocalState::normal(region).encode_to_vec();
            system.push((keys::region_state(self.region), Some(state.into())));
        }
        let hasher = &self.hasher;
        let freeze = |database: &mut super::memory::database::Database| {
            let fresh = WriteSet::with_capacity(database.write_set.len());
            let set = database.write_set.replace(fresh);
            set.freeze(&database.dead, |key| {
                database.large_value(hasher.position(key), key, index)
            })
        };
        let mut sets: Vec<_> = self.databases.iter_mut().map(freeze).collect();
        if self.level() >= level::BACKLOGS {
            for (set, flushed_at) in sets.iter_mut().zip(self.databases.flush_indexes()) {
                set.detach_strings(flushed_at);
            }
        }
        let mut catalog_bytes = self.catalog.unsaved_bytes();
        if self.databases.has_new_definitions() {
            catalog_bytes += self.databases.definition_bytes();
        }
        // This comes after the freeze of the write sets, because it takes the list of dead collections.
        system.extend(system::records(self));
        system.sort_unstable();
        let frozen = Arc::new(Frozen {
            index,
            system,
            catalog_bytes,
            sets,
            flushed_at: self.databases.flush_indexes(),
        });
        self.frozen = Some(Arc::clone(&frozen));
        // Until the cleanup, these would count twice, and a cache would evict other keys for them.
        let copies = frozen.sets.iter().flat_map(|set| set.copies.iter());
        let element_bytes = self.disk.freeze() + self.cleaning.replaced_bytes(copies);
        Some(Checkpoint {
            region: self.region,
            counts_bytes: self.limits().maxdisk_bytes > 0,
            has_stale_records: self.omits_values(),
            is_seldom_read: self.capacity.wants_all_keys() && !self.has_cold_keys(),
            // After a flush, no cleanup may be left to take these bytes out again.
            evicted_element_bytes: if self.cleanups_pending() > 0 {
                element_bytes
            } else {
                0
            },
            frozen,
        })
    }

    /// Notes that a checkpoint is durable, so the values that it wrote may be dropped from memory. Returns whether a flush became durable
    /// with it. The flushed records are then garbage on disk.
    pub fn checkpoint_done(&mut self, done: CheckpointDone) -> bool {
        debug_assert!(
            self.frozen
                .as_ref()
                .is_some_and(|frozen| frozen.index == done.index)
        );
        self.frozen = None;
        for capture in std::mem::take(&mut self.captures_without_view) {
            if let Some(capture) = capture.upgrade() {
                capture.lock().view = Some(self.disk_view());
            }
        }
        for database in self.databases.iter_mut() {
            database
                .unsaved_cold_keys
                .retain(|_, written| *written > done.index);
            database.give_back();
        }
        for (slot, at_ms) in done.expiries {
            self.cold_expiries.note(slot, Some(at_ms));
        }
        self.checkpoint_index = done.index;
        (self.disk.usage, self.disk.frozen_evicted_bytes) = (done.usage, 0);
        self.note_disk_usage();
        self.cleaning.burials_are_durable();
        self.begin_purge();
        self.obsolete.set(&done.flushed_at)
    }

    /// The flushes that are on disk once the checkpoint under way is done.
    fn saved_flush_indexes(&self) -> FlushIndexes {
        let durable = || self.obsolete.flushed_at.each_ref();
        match &self.frozen {
            Some(frozen) => frozen.flushed_at,
            None => durable().map(|index| LogIndex(index.load(Ordering::Relaxed))),
        }
    }

    /// Whether a database was flushed and no checkpoint was begun since.
    pub fn has_new_flush(&self) -> bool {
        let begun = self.frozen.as_ref().map(|frozen| frozen.index);
        let since = begun.unwrap_or(self.checkpoint_index);
        self.databases
            .iter()
            .any(|database| database.flushed_at > since)
    }

    /// Whether a checkpoint was frozen and is not durable yet.
    pub fn is_checkpointing(&self) -> bool {
        self.frozen.is_some()
    }

    /// The last entry whose effects are durable in the kv engine.
    pub fn checkpoint_index(&self) -> LogIndex {
        self.checkpoint_index
    }

    /// Lets `obsolete` follow the durable flushes of this data set.
    pub fn set_obsolete(&mut self, obsolete: FlushedRecords) {
        // Between checkpoints only what is durable counts: after a crash the flush would not have happened.
        obsolete.copy_from(&self.obsolete);
        self.obsolete = obsolete;
    }
}

/// Identifies the records on disk that a durable FLUSHDB or FLUSHALL has hidden, so that the kv engine's compactions can drop them. Clones
/// are cheap and share their state. Create it before the engine is opened, then pass it to [`Dataset::set_obsolete`].
#[derive(Clone, Default)]
pub struct FlushedRecords {
    flushed_at: Arc<[AtomicU64; ALL_DB_COUNT as usize]>,
}

impl FlushedRecords {
    /// True when the record `key`, `value` of the kv engine, and all older values of the key, can never be seen again.
    pub fn is_obsolete(&self, key: &[u8], value: &[u8]) -> bool {
        let written = record::written_at(key, value).or_else(|| labels::written_after(key, value));
        written.is_some_and(|(db, written)| {
            let flushed_at = self.flushed_at.get(usize::from(db.0));
            flushed_at.is_some_and(|flushed_at| written.get() < flushed_at.load(Ordering::Relaxed))
        })
    }

    /// Takes the flush indexes from a record of a snapshot, if it has them. That record comes before all data.
    pub(crate) fn learn(&self, region: RegionId, key: &[u8], value: &[u8]) -> Result<()> {
        if key.first() != Some(&keys::DATA) && key == keys::system_record(region, system::STATE) {
            let mut databases = Databases::new();
            databases.load(value)?;
            self.set(&databases.flush_indexes());
        }
        Ok(())
    }

    /// Sets each database's flush index. Returns whether any index changed.
    pub(super) fn set(&self, flushed_at: &FlushIndexes) -> bool {
        let mut changed = false;
        for (shared, index) in self.flushed_at.iter().zip(flushed_at) {
            changed |= shared.swap(index.get(), Ordering::Relaxed) != index.get();
        }
        changed
    }

    fn copy_from(&self, other: &Self) {
        for (shared, index) in self.flushed_at.iter().zip(other.flushed_at.iter()) {
            shared.store(index.load(Ordering::Relaxed), Ordering::Relaxed);
        }
    }
}
