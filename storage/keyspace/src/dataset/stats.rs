//! The data set's statistics for INFO.

use std::sync::atomic::{AtomicU64, Ordering};

use storage::ids::{DB_COUNT, DbIndex};

use super::Dataset;
use super::checkpoint::Frozen;

const DBS: usize = DB_COUNT as usize;

/// Counts since the start; readers add to the first three.
#[derive(Default)]
pub(super) struct DatasetCounters {
    hits: AtomicU64,
    disk_hits: AtomicU64,
    misses: AtomicU64,
    pub(super) expired_keys: u64,
    pub(super) expired_fields: u64,
    pub(super) loads: u64,
    pub(super) dropped: u64,
    pub(super) evicted_keys: u64,
    /// Never reset.
    pub(super) changes: u64,
    /// Changes that WATCH ignores.
    pub(super) quiet_changes: u64,
}

impl DatasetCounters {
    /// Counts hits of keys that were not in memory. [`Self::add_lookups`] counts them too.
    pub(super) fn add_disk_hits(&self, hits: u64) {
        if hits > 0 {
            self.disk_hits.fetch_add(hits, Ordering::Relaxed);
        }
    }

    pub(super) fn hits_and_misses(&self) -> (u64, u64) {
        (
            self.hits.load(Ordering::Relaxed),
            self.misses.load(Ordering::Relaxed),
        )
    }

    pub(super) fn add_lookups(&self, hits: u64, misses: u64) {
        if hits > 0 {
            self.hits.fetch_add(hits, Ordering::Relaxed);
        }
        if misses > 0 {
            self.misses.fetch_add(misses, Ordering::Relaxed);
        }
    }
}

/// The lookups of keys by reads, since the start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lookups {
    /// Found in memory.
    pub memory_hits: u64,
    /// Found only on disk.
    pub disk_hits: u64,
    /// Not found.
    pub misses: u64,
}

/// Figures of a data set at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DatasetStats {
    /// Keys of each logical database.
    pub keys: [u64; DBS],
    /// Of these, keys that have an expiry.
    pub expires: [u64; DBS],
    /// Average time to live of the keys in memory that have an expiry, in milliseconds.
    pub avg_ttl_ms: [u64; DBS],
    /// Lookups by reads that found a key, since the start.
    pub hits: u64,
    /// Of these, lookups that found the key only on disk.
    pub disk_hits: u64,
    /// Lookups by reads that found no key, since the start.
    pub misses: u64,
    /// Keys removed because they had expired, since the start.
    pub expired_keys: u64,
    /// Fields of hashes removed because they had expired, since the start.
    pub expired_fields: u64,
    /// EVAL scripts evicted to make room for other scripts, since the start.
    pub evicted_scripts: u64,
    /// Keys that this node's clients watch.
    pub watched_keys: u64,
    /// Objects loaded from the disk, since the start.
    pub loads: u64,
    /// Objects dropped from memory, since the start.
    pub dropped: u64,
    /// Keys deleted to make room, since the start.
    pub evicted_keys: u64,
    /// Keys that BLESS protects from eviction.
    pub blessed_keys: u64,
    /// Changes of keys for which Redis sends an event, since the start. Entries that are replayed count too.
    pub changes: u64,
    /// Values that wait for [`Dataset::take_garbage`].
    pub garbage: u64,
    /// Keys in memory.
    pub resident: u64,
    /// Accounted bytes of memory.
    pub memory_bytes: u64,
    /// The part of `memory_bytes` that waits to be written to disk.
    pub waiting_bytes: u64,
    /// Search indexes of all databases.
    pub indexes: u64,
    /// The part of `memory_bytes` that they take.
    pub index_bytes: u64,
    /// See [`Dataset::used_disk`].
    pub used_disk_bytes: u64,
    /// See [`Dataset::is_counting_disk`].
    pub is_counting_disk: bool,
}

impl DatasetStats {
    /// Adds the counters of `other` that [`Dataset::reset_stats`] resets.
    pub fn add_counts(&mut self, other: &Self) {
        self.hits += other.hits;
        self.disk_hits += other.disk_hits;
        self.misses += other.misses;
        self.expired_keys += other.expired_keys;
        self.expired_fields += other.expired_fields;
        self.evicted_scripts += other.evicted_scripts;
        self.loads += other.loads;
        self.dropped += other.dropped;
        self.evicted_keys += other.evicted_keys;
    }
}

impl Dataset {
    /// Whether no database has a key.
    pub fn is_empty(&self) -> bool {
        let mut databases = self.databases.iter();
        databases.all(|database| database.counts.total() == 0)
    }

    /// Accounted bytes: objects, tables, indexes, the catalog, the write set and the checkpoint under way.
    pub fn memory_used(&self) -> u64 {
        self.data_bytes() + self.waiting_bytes()
    }

    /// Accounted bytes, without the write set and the checkpoint under way.
    pub fn data_bytes(&self) -> u64 {
        let databases = self.databases.iter();
        let data: usize = databases
            .map(super::memory::database::Database::data_bytes)
            .sum();
        let catalog = self.catalog.memory_bytes() + self.databases.definition_bytes();
        (data + catalog) as u64 + self.databases.index_bytes() + self.changes.outbox_bytes()
    }

    /// Accounted bytes of what waits to be written to disk: the write set, the catalog's changes and the checkpoint under way.
    pub(super) fn waiting_bytes(&self) -> u64 {
        let sets = self.databases.iter();
        let waiting: usize = sets.map(|database| database.write_set.memory_bytes()).sum();
        let frozen = self.frozen.as_deref().map_or(0, Frozen::memory_bytes);
        (waiting + self.catalog.unsaved_bytes() + frozen) as u64
    }

    /// Figures for INFO.
    pub fn stats(&self) -> DatasetStats {
        let databases: [_; DBS] =
            std::array::from_fn(|db| self.database(self.physical(DbIndex(db as u8))));
        let discarded = databases
            .iter()
            .map(|database| database.discarded.len() as u64);
        let keys = databases.map(|database| self.count_owned(database));
        let mut expires = databases.map(|database| database.expiring);
        // Expiries are not counted by slot, so a moving key counts at both the source and the target.
        expires
            .iter_mut()
            .zip(keys)
            .for_each(|(expires, keys)| *expires = keys.min(*expires));
        DatasetStats {
            keys,
            expires,
            avg_ttl_ms: databases.map(|database| database.expiry.average_ttl_ms(self.now_ms())),
            hits: self.counters.hits.load(Ordering::Relaxed),
            disk_hits: self.counters.disk_hits.load(Ordering::Relaxed),
            misses: self.counters.misses.load(Ordering::Relaxed),
            expired_keys: self.counters.expired_keys,
            expired_fields: self.counters.expired_fields,
            evicted_scripts: self.catalog.programs.evicted,
            indexes: self.all_indexes().count() as u64,
            index_bytes: self.databases.index_bytes(),
            watched_keys: self.watches.keys_of_clients(),
            loads: self.counters.loads,
            dropped: self.counters.dropped,
            evicted_keys: self.counters.evicted_keys,
            blessed_keys: databases.iter().map(|it| it.blessed.len() as u64).sum(),
            changes: self.counters.changes,
            garbage: discarded.sum::<u64>() + self.databases.garbage_objects(),
            resident: databases.iter().map(|database| database.resident).sum(),
            memory_bytes: self.memory_used(),
            waiting_bytes: self.waiting_bytes(),
            used_disk_bytes: self.used_disk(),
            is_counting_disk: self.is_counting_disk(),
        }
    }

    /// Adds this data set's lookups to `sum`.
    pub fn add_lookups_to(&self, sum: &mut Lookups) {
        let [hits, disk_hits, misses] = [
            &self.counters.hits,
            &self.counters.disk_hits,
            &self.counters.misses,
        ]
        .map(|count| count.load(Ordering::Relaxed));
        sum.memory_hits += hits.saturating_sub(disk_hits);
        sum.disk_hits += disk_hits;
        sum.misses += misses;
    }

    /// The number of lookups and changes of keys. Moving slots adds nothing to it.
    pub fn uses(&self) -> u64 {
        let counters = &self.counters;
        counters.changes
            + counters.hits.load(Ordering::Relaxed)
            + counters.misses.load(Ordering::Relaxed)
    }

    /// Resets all counters except `changes` (CONFIG RESETSTAT).
    pub fn reset_stats(&mut self) {
        self.catalog.programs.evicted = 0;
        self.counters = DatasetCounters {
            changes: self.counters.changes,
            ..DatasetCounters::default()
        };
    }

    /// A digest of the whole logical state, including cold keys. It is equal on replicas at the same applied index.
    pub fn digest(&self) -> storage::Result<u64> {
        super::cold::walk::digest(self)
    }
}
