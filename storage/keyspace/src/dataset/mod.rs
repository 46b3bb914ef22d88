//! The Region's memory: databases, objects, expiry, the write set and its checkpoint.
//!
//! Commands run on native structures in memory. The kv engine holds every record as of the last checkpoint. Memory holds a subset of the
//! keys: unused objects are dropped when memory is full, and loaded again when they are used. A key that is only on disk is *cold*. Each
//! slot has an exact count of its keys. A slot is *complete* when all its keys are in memory, so a miss there needs no disk read.
//!
//! **A read** goes through a [`View`] under the shared lock. It looks in memory first, then in the write set, then on disk.
//!
//! **A write** happens only in a [`Txn`], which executes one log entry. It changes memory and puts records into the write set.
//! [`Dataset::freeze`] turns the write set into a [`Checkpoint`], which ingests all records together with RaftApplyState. The log is
//! compacted after that.
//!
//! **Order.** Keys are ordered by slot, then by a keyed hash, in memory and on disk. SCAN's cursor is a position in that order. So a key
//! that exists throughout a scan is returned exactly once.
//!
//! **Flush and swap** are O(1). FLUSHDB notes a log index, and older records of the database no longer count. SWAPDB exchanges the physical
//! databases of two logical ones.
//!
//! **Deterministic.** The same entries give the same state and the same digest. Each replica decides for itself which objects it keeps in
//! memory, and no result depends on that.
//!
//! The modules have no import cycle. A test checks this.
//!
//! | folder | what it holds |
//! |---|---|
//! | `view`, `txn`, `object`, `warm`, `position_cache` | what commands use: reads, writes, values, prefetching, hashes of recent keys |
//! | `format` | the records on disk: `position` (order of keys), `record` (keys and elements), `system` (all else) |
//! | `memory` | keys in memory, in their `databases`; which of them to evict: `evict`, `recent_uses`; the index of `labels`; the `blessed` keys |
//! | `capacity` | the limits of memory, disk and indexes; whether the data is a cache |
//! | `checkpoint` | the way to the disk: `write_set`, `copies` (of large collections), `cleanup` (of deleted ones), `uploads` (of large strings) |
//! | | the size of the data there: `disk_usage`; with `memory-only`: `fill` |
//! | `cold` | keys on disk: `layers` (the newest record), `walk` (SCAN's order), `sweep` (expired keys), `looking_ahead` (before their entry) |
//! | | their eviction: `victims`; which keys are cold: `residency`; loading them after a start: `warm_up` |
//! | | their collections: `part` (under the lock), `loading` (whole, without the lock), `fetching` (a part for one reader) |
//! | `unlocked` | commands without the lock: `read_snapshot` (long reads), `speculation` and `speculative_results` (long writes) |
//! | `sharded`, `catalog` | which keys count, and the `export` of moving slots; what all Regions have, such as scripts, users and search indexes |
//! | `changes` | change streams: their rules, and the `outbox` of records for other Regions |
//! | `private` | a data set on which cross-Region transactions run; `held` (the Regions as its disk) |
//! | `reset`, `memory_snapshot` | with `memory-only`: the loss of all keys, and the new beginning; snapshots that bypass the disk |
//! | `defrag` | moves allocations out of sparse pages |
//! | `watch`, `check`, `stats`, `sizes` | WATCH, and other `observers` of changes; digests; statistics; keys by size |

mod capacity;
mod catalog;
mod changes;
mod check;
mod checkpoint;
mod cold;
mod defrag;
mod format;
mod memory;
mod memory_snapshot;
mod object;
mod position_cache;
mod private;
mod reset;
mod sharded;
mod sizes;
mod snapshot;
mod stats;
mod txn;
mod unlocked;
mod view;
mod warm;
mod watch;

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use prost::Message;
use storage::engine::{Engine, Reader};
use storage::ids::{DbIndex, LogIndex, RegionId, Slot, Term};
use storage::level::{self, Level};
use storage::proto::command::ExpiredKey;
use storage::proto::raft::ConfState;
use storage::proto::store::{Primary, RaftApplyState, Region};
use storage::shard::Shard;
use storage::shard::commit::CommitState;
use storage::snapshot::ValueSink;
use storage::{Error, Result, keys};

use checkpoint::{cleanup, disk_usage, uploads};
use format::{record, system};
use memory::{database, expiry};
use unlocked::speculative_results;

pub use capacity::cache::CacheStatus;
pub use capacity::large_values::LargeKey;
pub use capacity::limit::{Limit, Resource};
pub use capacity::memory::{Headroom, IndexRoom, StoreMemory};
pub use capacity::{Capacity, NodeLimits};
pub use catalog::functions::{FunctionIndex, Registered};
pub use catalog::programs::{Digest, Program, Programs};
pub use catalog::update::CatalogSnapshot;
pub use catalog::users::{StoredUsers, UserTable};
pub use catalog::vocabulary::{WordLists, word_change_bytes};
pub use catalog::{CACHE_SETTING, StoredCatalog};
pub use changes::{
    ChangeOp, ChangeStreams, MAX_OUTBOX_BYTES, MAX_RULES, RuleConflict, first_batch,
};
pub use check::{CheckCursor, Checked};
pub use checkpoint::cleanup::{Cleanup, CleanupDone};
pub use checkpoint::write_set::{Indexes, SearchIndex};
pub use checkpoint::{Checkpoint, CheckpointDone, FlushedRecords};
pub use cold::early_reads::{CacheMiss, EarlyReads};
pub use cold::fetching::{Fetch, Fetched, UnreadKey};
pub use cold::loading::{ChangedElements, CollectionLoad, LoadId, LoadOutcome, Loaded};
pub use cold::looking_ahead::ColdKeys;
pub use cold::part::{
    ElementNames, GroupNeed, KeyNeed, ListSearch, LongSelection, PagedObject, RankSelection,
    RankSpan, Search, Searched, Selection, StreamNeed, index_range,
};
pub use cold::sweep::{SweepCursor, Swept};
pub use cold::victims::DiskChooser;
pub use cold::warm_up::LoadBatch;
pub use defrag::{DefragCursor, DefragStep};
pub use format::position::{first_cursor, slot_of_cursor};
pub use memory::access::set_counting;
pub use memory::database::Garbage;
pub use memory::databases::Databases;
pub use memory::evict::{Chooser, EvictionPolicy, Victim};
pub use memory_snapshot::{Capture, ReceivedValues};
pub use object::Object;
pub use private::source::{HeldSource, Missing, MissingSlots, PageCache, Participants};
pub use private::{PrivateChanges, PrivateDataset};
pub use sharded::Resident;
pub use sharded::export::{Export, Exported};
pub use sizes::SizeCounts;
pub use snapshot::RECORD_FORMAT;
pub use stats::{DatasetStats, Lookups};
pub use txn::{Expiry, MISSED, SideEffect, SourceKey, Txn};
pub use unlocked::large_slots::{LargeSlots, WorkLimits};
pub use unlocked::read_snapshot::ReadSnapshot;
pub use unlocked::speculation::{Speculation, TargetKey};
pub use unlocked::speculative_results::{SpeculativeEffect, SpeculativeResult};
pub use view::{NotedUses, ScannedKey, View};
pub use warm::{Ahead, Taken};
pub use watch::observers::{Changed, KeyEvent, Observers, Touches};
pub use watch::{KeyFingerprint, Watch, Watches};

pub use crate::cpu_cache::WARM_KEYS;

use crate::types::KeyHasher;

/// Options for [`Dataset::open`].
#[derive(Clone, Default)]
pub struct DatasetOptions {
    /// The limits of memory and disk.
    pub limits: NodeLimits,
    /// A large collection with fewer elements is read whole under the lock. Reading more would keep other clients waiting too long.
    pub preload_from_elements: u64,
    /// A command with more [work](Object::work) runs on a [`ReadSnapshot`].
    pub longest_work: u64,
    /// Seeds the hash of keys. The same on all replicas, for the life of the Region.
    pub hash_seed: [u8; 16],
}

/// A Region's data: its keys in memory, its write set, and the way to its records on disk.
pub struct Dataset {
    region: RegionId,
    /// Serves disk reads: the engine itself, or a view of it.
    engine: Arc<dyn Reader>,
    /// The engine. `None` in a data set returned by [`Self::durable`].
    source: Option<Arc<dyn Engine>>,
    /// Stands in for the engine while an entry is executed.
    early_reads: Option<EarlyReads>,
    hasher: KeyHasher,
    databases: Databases,
    capacity: Capacity,
    residency: cold::residency::Residency,
    catalog: StoredCatalog,
    changes: ChangeStreams,
    watches: Watches,
    observers: Observers,
    work: WorkLimits,
    disk: disk_usage::DiskBudget,
    /// Each read snapshot holds a clone.
    read_snapshots: Arc<()>,
    /// As of the last entry executed.
    applied: RaftApplyState,
    checkpoint_index: LogIndex,
    /// The newest check of this replica.
    checked: Option<Checked>,
    /// The Region, if it was changed since the last freeze.
    configured: Option<Region>,
    frozen: Option<Arc<checkpoint::Frozen>>,
    obsolete: FlushedRecords,
    flat_records: checkpoint::fill::FlatRecords,
    /// The captures that wait for the checkpoint under way.
    captures_without_view: Vec<Weak<Mutex<memory::capture::CaptureState>>>,
    cold_expiries: cold::sweep::ColdExpiries,
    cleaning: cleanup::Cleaning,
    /// A buffer that edits of flat collections reuse.
    scratch: Vec<u8>,
    primary: Option<Primary>,
    shard: Arc<Shard>,
    commits: Arc<CommitState>,
    /// `Some` in a private data set.
    private: Option<Box<private::Notes>>,
    /// In a read snapshot or a private data set: the search indexes of its Region, by logical database.
    lent_indexes: Vec<Indexes>,
    moving: sharded::Moving,
    uploads: uploads::Uploads,
    speculative_results: Arc<speculative_results::SpeculativeResults>,
    counters: stats::DatasetCounters,
}

impl Dataset {
    /// Reads RaftApplyState and the system records of the Region from the kv engine. Its cost does not depend on the
    /// size of the data set, except for the labels of keys. Keys load when asked for, or in batches: see [`Self::next_batch`].
    pub fn open(
        region: RegionId,
        engine: Arc<dyn Engine>,
        options: DatasetOptions,
    ) -> Result<Self> {
        Self::open_with(region, engine, options, None)
    }

    /// Like [`Self::open`]. After a snapshot from memory was installed, `values` has the [`ReceivedValues`] that its checkpoint omits.
    pub fn open_with(
        region: RegionId,
        engine: Arc<dyn Engine>,
        options: DatasetOptions,
        values: Option<Box<dyn ValueSink>>,
    ) -> Result<Self> {
        let mut dataset = Self::read(
            region,
            Arc::clone(&engine) as Arc<dyn Reader>,
            KeyHasher::new(&options.hash_seed),
        )?;
        dataset.load_labels()?;
        dataset.disk.usage = disk_usage::DiskUsage::read(&*engine, region, false)?.map(Box::new);
        dataset.capacity.is_memory_only = dataset.is_memory_only();
        dataset.work = WorkLimits::new(options.preload_from_elements, options.longest_work);
        if let Some(values) = values {
            dataset.adopt(ReceivedValues::of(values)?)?;
        } else if dataset.applied.is_partial {
            dataset.lose_keys();
        }
        dataset.cold_expiries = cold::sweep::ColdExpiries::new(!dataset.is_empty());
        dataset.source = Some(engine);
        dataset.set_limits(options.limits);
        Ok(dataset)
    }

    /// Takes over the limits of the data set that this newly opened one replaces. This one's data came from another node.
    pub fn succeed(&mut self, before: &Self) {
        self.capacity.succeed(&before.capacity);
        self.work.succeed(&before.work);
    }

    /// Returns the state as of the last checkpoint: a separate, read-only data set with no keys in memory. While it exists, the engine
    /// cannot remove old files. Fails if that checkpoint is partial.
    pub fn durable(&self) -> Result<Self> {
        let durable = Self::read(self.region, self.disk_view(), self.hasher.clone())?;
        match durable.applied.is_partial {
            true => Err(Error::NoKeys),
            false => Ok(durable),
        }
    }

    /// A snapshot of the kv engine, which later writes do not change.
    fn disk_view(&self) -> Arc<dyn Reader> {
        match &self.source {
            Some(engine) => engine.view(),
            None => Arc::clone(&self.engine),
        }
    }

    fn read(region: RegionId, engine: Arc<dyn Reader>, hasher: KeyHasher) -> Result<Self> {
        let applied = match engine.get(&keys::apply_state(region))? {
            Some(bytes) => RaftApplyState::decode(bytes)
                .map_err(|error| Error::corrupt("RaftApplyState", error.to_string()))?,
            None => RaftApplyState::default(),
        };
        known(Level(applied.level))?;
        let mut dataset = Self {
            region,
            engine,
            source: None,
            early_reads: None,
            hasher,
            databases: Databases::new(),
            capacity: Capacity::default(),
            residency: cold::residency::Residency::default(),
            catalog: StoredCatalog::default(),
            changes: ChangeStreams::default(),
            watches: Watches::default(),
            observers: Observers::default(),
            work: WorkLimits::new(0, u64::MAX),
            disk: disk_usage::DiskBudget::default(),
            read_snapshots: Arc::default(),
            checkpoint_index: LogIndex(applied.applied_index),
            applied,
            checked: None,
            configured: None,
            frozen: None,
            obsolete: FlushedRecords::default(),
            flat_records: Default::default(),
            captures_without_view: Vec::new(),
            cold_expiries: cold::sweep::ColdExpiries::default(),
            cleaning: cleanup::Cleaning::default(),
            scratch: Vec::new(),
            primary: None,
            shard: Arc::new(Shard::new(region)),
            commits: Arc::default(),
            private: None,
            lent_indexes: Vec::new(),
            moving: sharded::Moving::default(),
            uploads: uploads::Uploads::new(),
            speculative_results: Arc::default(),
            counters: stats::DatasetCounters::default(),
        };
        system::load(&mut dataset)?;
        dataset.obsolete.set(&dataset.databases.flush_indexes());
        Ok(dataset)
    }

    /// The Region whose data this is.
    pub fn region(&self) -> RegionId {
        self.region
    }

    /// Index, term, configuration and logical time as of the last entry executed.
    pub fn apply_state(&self) -> &RaftApplyState {
        &self.applied
    }

    /// Executes a configuration change entry. The next checkpoint writes both Raft's configuration and the Region, together with the
    /// records as of this index.
    pub fn configure(
        &mut self,
        index: LogIndex,
        term: Term,
        conf_state: ConfState,
        region: Region,
    ) {
        let now_ms = self.applied.now_ms;
        self.begin(index, term, now_ms, 0);
        self.applied.conf_state = Some(conf_state);
        self.configured = Some(region);
        if self.shard.map().is_placed() {
            Arc::make_mut(&mut self.shard).mark_unbalanced(now_ms);
        }
    }

    /// Whether the configuration has changed since the last checkpoint began. A new member waits for the next checkpoint.
    pub fn has_new_configuration(&self) -> bool {
        self.configured.is_some()
    }

    /// The greatest logical time applied, in milliseconds of Unix time.
    pub fn now_ms(&self) -> u64 {
        self.applied.now_ms
    }

    /// The feature level that entries may use now: see [`storage::level`].
    pub fn level(&self) -> Level {
        Level(self.applied.level)
    }

    /// The databases.
    #[inline]
    pub fn databases(&self) -> &Databases {
        &self.databases
    }

    /// Its share of the node's memory.
    #[inline]
    pub fn capacity(&self) -> &Capacity {
        &self.capacity
    }

    /// Users, settings and the pause.
    #[inline]
    pub fn catalog(&self) -> &StoredCatalog {
        &self.catalog
    }

    /// The rules and outboxes of change streams.
    #[inline]
    pub fn changes(&self) -> &ChangeStreams {
        &self.changes
    }

    /// The recent changes, for WATCH.
    #[inline]
    pub fn watches(&self) -> &Watches {
        &self.watches
    }

    /// What takes too long under the lock.
    #[inline]
    pub fn work(&self) -> &WorkLimits {
        &self.work
    }

    /// Which changes are recorded.
    #[inline]
    pub fn observers(&self) -> &Observers {
        &self.observers
    }

    /// The recorded changes.
    #[inline]
    pub fn observers_mut(&mut self) -> &mut Observers {
        &mut self.observers
    }

    /// Scripts and libraries of functions.
    pub fn programs(&self) -> &Programs {
        &self.catalog.programs
    }

    /// A view of database `db` at logical time `now_ms`. Keys that expired earlier are invisible.
    pub fn view(&self, db: DbIndex, now_ms: u64) -> View<'_> {
        View::new(self, db, now_ms)
    }

    /// Begins the execution of one log entry, in database 0. `index` must be the next index: no replica may skip an entry. Logical time
    /// advances to `now_ms`, and never goes back. `seed` feeds [`Txn::random`].
    pub fn begin(&mut self, index: LogIndex, term: Term, now_ms: u64, seed: u64) -> Txn<'_> {
        assert_eq!(
            index.get(),
            self.applied.applied_index + 1,
            "entries are executed in order, each once"
        );
        self.applied.applied_index = index.get();
        self.applied.applied_term = term.get();
        self.applied.now_ms = self.applied.now_ms.max(now_ms);
        if !self.uploads.is_empty() {
            self.discard_abandoned_uploads();
        }
        self.watches.pins.expire(self.applied.now_ms);
        Txn::new(self, seed)
    }

    /// Returns up to `limit` keys in memory that have expired at `now_ms`, or that have expired hash fields, earliest first. The leader
    /// proposes their deletion. Cold keys are invisible once they expire; [`Self::expired_on_disk`] finds them.
    ///
    /// The keys of held slots come last, so that a long hold delays no other slot.
    pub fn expired(&self, now_ms: u64, limit: usize) -> Vec<ExpiredKey> {
        let mut found = self.expired_in(|slot| self.may_remove_from(slot), now_ms, limit);
        if let Some(held) = self.commits.held() {
            found.extend(self.expired_in(|slot| held.slots.has(slot), now_ms, limit - found.len()));
        }
        found
    }

    fn expired_in(
        &self,
        slots: impl Fn(Slot) -> bool,
        now_ms: u64,
        limit: usize,
    ) -> Vec<ExpiredKey> {
        let now_ms = self.removal_time_ms(now_ms);
        let mut found: Vec<ExpiredKey> = Vec::new();
        for (db, &physical) in (0u32..).zip(&self.databases.mapping) {
            let database = self.database(physical);
            let mut find = |index: &expiry::ExpiryIndex, fields: bool| {
                let served = index.expired(now_ms).filter(|(_, at)| slots(Slot(at.slot)));
                for (expire_at_ms, at) in served.take(limit) {
                    let slot = database.slot(at.slot).into_iter();
                    let expiring = slot
                        .flat_map(|slot| slot.with_hash(at.hash))
                        .filter(|entry| {
                            let own = if fields {
                                entry.next_field_expiry_ms()
                            } else {
                                entry.expire_at_ms()
                            };
                            own == Some(expire_at_ms)
                        });
                    found.extend(expiring.map(|entry| ExpiredKey {
                        db,
                        key: bytes::Bytes::copy_from_slice(entry.key()),
                        expire_at_ms,
                        fields,
                    }));
                }
            };
            find(&database.expiry, false);
            find(&database.field_expiry, true);
        }
        found.sort_by_key(|key| key.expire_at_ms);
        found.truncate(limit);
        found
    }

    /// See [`Databases::take_garbage`].
    pub fn take_garbage(&mut self) -> Vec<Garbage> {
        self.databases.take_garbage()
    }

    /// Turns all keys into garbage. Captures of them are abandoned.
    pub fn into_garbage(mut self) -> Vec<Garbage> {
        self.lose_keys();
        self.take_garbage()
    }

    fn physical(&self, db: DbIndex) -> record::PhysicalDb {
        self.databases.physical(db)
    }

    #[inline]
    fn database(&self, db: record::PhysicalDb) -> &database::Database {
        self.databases.of(db)
    }

    #[inline]
    fn database_mut(&mut self, db: record::PhysicalDb) -> &mut database::Database {
        self.databases.of_mut(db)
    }
}

/// Refuses a level that only a newer version knows.
fn known(level: Level) -> Result<()> {
    if level > level::NEWEST {
        return Err(Error::Format {
            what: "the cluster's level of commands",
            found: level.0,
            known: level::NEWEST.0,
        });
    }
    Ok(())
}
