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
//! | `view`, `txn`, `object`, `warm` | what commands use: reads, writes, values, prefetching |
//! | `format` | the records on disk: `position` (order of keys), `record` (keys and elements), `system` (all else) |
//! | `memory` | keys in memory, and its limits: `evict`, `recent_uses`, `headroom` |
//! | `checkpoint` | the way to the disk: `write_set`, `copies` (of large collections), `cleanup` (of deleted ones), `uploads` (of large strings) |
//! | | the size of the data there: `disk_usage` |
//! | `cold` | keys on disk: `layers` (the newest record), `walk` (SCAN's order), `sweep` (expired keys), `looking_ahead` (before their entry) |
//! | | their eviction: `victims` |
//! | | their collections: `part` (under the lock), `loading` (whole, without the lock), `fetching` (a part for one reader) |
//! | `unlocked` | commands without the lock: `read_snapshot` (long reads), `speculation` and `speculative_results` (long writes) |
//! | `sharded`, `catalog` | which keys count, and the `export` of moving slots; what all Regions have, such as scripts, users and search indexes |
//! | `private` | a data set on which cross-Region transactions run; `held` (the Regions as its disk) |
//! | `watch`, `check`, `stats` | WATCH; digests; statistics |

mod catalog;
mod check;
mod checkpoint;
mod cold;
mod format;
mod memory;
mod object;
mod private;
mod sharded;
mod stats;
mod txn;
mod unlocked;
mod view;
mod warm;
mod watch;

use std::sync::Arc;

use prost::Message;

use catalog::programs;
use checkpoint::{cleanup, disk_usage, uploads};
use cold::loading;
use format::{record, system};
use memory::{database, evict, expiry, headroom};
use unlocked::speculative_results;
use watch::pins;

pub use catalog::indexes::IndexRoom;
pub use catalog::programs::{Digest, Program, Programs};
pub use catalog::settings::CACHE_SETTING;
pub use catalog::users::StoredUsers;
pub use check::{CheckCursor, Checked};
pub use checkpoint::cleanup::{Cleanup, CleanupDone};
pub use checkpoint::write_set::{Indexes, SearchIndex};
pub use checkpoint::{Checkpoint, CheckpointDone, FlushedRecords};
pub use cold::early_reads::EarlyReads;
pub use cold::fetching::{Fetch, Fetched, UnreadKey};
pub use cold::loading::{Admission, ChangedElements, CollectionLoad, LoadId, Loaded};
pub use cold::looking_ahead::ColdKeys;
pub use cold::part::{
    ElementNames, KeyNeed, LongSelection, RankSelection, RankSpan, Search, Searched, Selection,
    index_range,
};
pub use cold::sweep::{SweepCursor, Swept};
pub use cold::victims::DiskChooser;
pub use format::position::{first_cursor, has_hash_tag, slot_of, slot_of_cursor};
pub use memory::access::set_counting;
pub use memory::database::Garbage;
pub use memory::evict::{Chooser, EvictionPolicy, Victim};
pub use memory::headroom::{Headroom, StoreMemory};
pub use object::Object;
pub use private::source::{HeldSource, Missing, MissingSlots, PageCache, Participants};
pub use private::{PrivateChanges, PrivateDataset};
pub use sharded::Resident;
pub use sharded::export::{Export, Exported};
pub use stats::{DatasetStats, Lookups};
pub use txn::{Expiry, KeyEvent, MISSED, Removal, SourceKey, Txn};
pub use unlocked::large_slots::LargeSlots;
pub use unlocked::read_snapshot::ReadSnapshot;
pub use unlocked::speculation::{Speculation, TargetKey};
pub use unlocked::speculative_results::{SpeculativeEffect, SpeculativeResult};
pub use view::{NotedUses, ScannedKey, View};
pub use warm::{Ahead, Taken};
pub use watch::changed::Changed;
pub use watch::touches::Touches;
pub use watch::{KeyFingerprint, Watch};

pub use crate::prefetch::WARM_KEYS;

use crate::engine::{Engine, Reader};
use crate::ids::{ALL_DB_COUNT, DbIndex, LogIndex, RegionId, Slot, Term};
use crate::level::{self, Level};
use crate::proto::command::ExpiredKey;
use crate::proto::raft::ConfState;
use crate::proto::store::{ClusterSettings, Pause, Primary, RaftApplyState, Region};
use crate::shard::Shard;
use crate::shard::commit::CommitState;
use crate::types::KeyHasher;
use crate::{Error, Result, keys};

/// Options for [`Dataset::open`].
#[derive(Clone, Default)]
pub struct DatasetOptions {
    /// The memory limit in bytes, above which unused objects are dropped. 0 means no limit.
    pub maxmemory_bytes: u64,
    /// The limit of the data on disk, in bytes. 0 means no limit.
    pub maxdisk_bytes: u64,
    /// Which keys are deleted above the limit.
    pub eviction: EvictionPolicy,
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
    maxmemory_bytes: u64,
    /// The memory limits of reads outside the log: see [`Self::set_command_max_bytes`].
    command_max_bytes: usize,
    replies_max_bytes: usize,
    /// The share of `maxmemory` that the data may take: see [`Self::set_data_budget`].
    data_budget_bytes: u64,
    memory: headroom::MemoryShare,
    disk: disk_usage::DiskBudget,
    /// This field and the next are copied from [`DatasetOptions`].
    preload_from_elements: u64,
    longest_work: u64,
    /// The slots with a large value: one of at least `preload_from_elements` of work.
    large_slots: Arc<LargeSlots>,
    /// Each read snapshot holds a clone.
    read_snapshots: Arc<()>,
    eviction: evict::Eviction,
    loads: loading::PendingLoads,
    /// The physical database of each logical one.
    mapping: [record::PhysicalDb; ALL_DB_COUNT as usize],
    /// By physical number.
    databases: [database::Database; ALL_DB_COUNT as usize],
    /// As of the last entry executed.
    applied: RaftApplyState,
    checkpoint_index: LogIndex,
    /// The newest check of this replica.
    checked: Option<Checked>,
    /// The Region, if it was changed since the last freeze.
    configured: Option<Region>,
    frozen: Option<Arc<checkpoint::Frozen>>,
    obsolete: FlushedRecords,
    promotions: cold::promotion::Promotions,
    warm_up: cold::WarmUp,
    hand: cold::Hand,
    cold_expiries: cold::sweep::ColdExpiries,
    garbage: Vec<Garbage>,
    cleaning: cleanup::Cleaning,
    /// A buffer that edits of flat collections reuse.
    scratch: Vec<u8>,
    events: Option<Vec<KeyEvent>>,
    /// Whether events of hashes name their fields.
    records_fields: bool,
    changes: Option<Vec<Changed>>,
    /// Kept while clients are blocked.
    touches: Option<Touches>,
    recent: watch::RecentChanges,
    pins: pins::Pins,
    programs: programs::Programs,
    users: StoredUsers,
    has_new_users: bool,
    has_indexes: bool,
    /// The definitions of indexes have changed since the last freeze.
    has_new_indexes: bool,
    settings: ClusterSettings,
    pause: Pause,
    primary: Option<Primary>,
    shard: Arc<Shard>,
    commits: Arc<CommitState>,
    /// `Some` in a private data set.
    private: Option<Box<private::Notes>>,
    moving: sharded::Moving,
    uploads: uploads::Uploads,
    speculative_results: Arc<speculative_results::SpeculativeResults>,
    watchers: Arc<watch::Watchers>,
    counters: stats::DatasetCounters,
}

impl Dataset {
    /// Reads RaftApplyState and the system records of the Region from the kv engine. Its cost does not depend on the
    /// size of the data set: keys load when asked for, or by [`Self::load_next`].
    pub fn open(
        region: RegionId,
        engine: Arc<dyn Engine>,
        options: DatasetOptions,
    ) -> Result<Self> {
        let mut dataset = Self::read(
            region,
            Arc::clone(&engine) as Arc<dyn Reader>,
            KeyHasher::new(&options.hash_seed),
        )?;
        dataset.disk.usage = disk_usage::DiskUsage::read(&*engine, region, false)?.map(Box::new);
        dataset.cold_expiries = cold::sweep::ColdExpiries::new(!dataset.is_empty());
        dataset.source = Some(engine);
        dataset.maxmemory_bytes = options.maxmemory_bytes;
        dataset.set_maxdisk(options.maxdisk_bytes);
        dataset.preload_from_elements = options.preload_from_elements;
        dataset.longest_work = options.longest_work;
        dataset.set_eviction_policy(options.eviction);
        Ok(dataset)
    }

    /// Returns the state as of the last checkpoint: a separate, read-only data set with no keys in memory. While it exists, the engine
    /// cannot remove old files.
    pub fn durable(&self) -> Result<Self> {
        Self::read(self.region, self.disk_view(), self.hasher.clone())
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
            maxmemory_bytes: 0,
            command_max_bytes: usize::MAX,
            replies_max_bytes: usize::MAX,
            data_budget_bytes: u64::MAX,
            memory: headroom::MemoryShare::default(),
            disk: disk_usage::DiskBudget::default(),
            preload_from_elements: 0,
            longest_work: u64::MAX,
            large_slots: Arc::default(),
            read_snapshots: Arc::default(),
            eviction: evict::Eviction::default(),
            loads: loading::PendingLoads::default(),
            mapping: std::array::from_fn(|number| record::PhysicalDb(number as u8)),
            databases: Default::default(),
            checkpoint_index: LogIndex(applied.applied_index),
            applied,
            checked: None,
            configured: None,
            frozen: None,
            obsolete: FlushedRecords::default(),
            promotions: cold::promotion::Promotions::default(),
            warm_up: cold::WarmUp::default(),
            hand: cold::Hand::default(),
            cold_expiries: cold::sweep::ColdExpiries::default(),
            garbage: Vec::new(),
            cleaning: cleanup::Cleaning::default(),
            scratch: Vec::new(),
            events: None,
            records_fields: false,
            changes: None,
            touches: None,
            recent: watch::RecentChanges::default(),
            pins: pins::Pins::default(),
            programs: programs::Programs::default(),
            users: StoredUsers::default(),
            has_new_users: false,
            has_indexes: false,
            has_new_indexes: false,
            settings: ClusterSettings::default(),
            pause: Pause::default(),
            primary: None,
            shard: Arc::new(Shard::new(region)),
            commits: Arc::default(),
            private: None,
            moving: sharded::Moving::default(),
            uploads: uploads::Uploads::new(),
            speculative_results: Arc::default(),
            watchers: Arc::default(),
            counters: stats::DatasetCounters::default(),
        };
        system::load(&mut dataset)?;
        dataset.obsolete.set(&dataset.flush_indexes());
        Ok(dataset)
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

    /// The feature level that entries may use now: see [`crate::level`].
    pub fn level(&self) -> Level {
        Level(self.applied.level)
    }

    /// Scripts and libraries of functions.
    pub fn programs(&self) -> &Programs {
        &self.programs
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
            self.bury_abandoned_uploads();
        }
        self.pins.expire(self.applied.now_ms);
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
        for (db, &physical) in (0u32..).zip(&self.mapping) {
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

    /// Turns the recording of key events on or off. [`Self::take_events`] returns them.
    pub fn record_events(&mut self, enabled: bool) {
        self.events = enabled.then(Vec::new);
    }

    /// Sets whether events of hashes name their fields.
    #[inline]
    pub fn record_fields(&mut self, enabled: bool) {
        self.records_fields = enabled;
    }

    /// Whether key events are recorded.
    #[inline]
    pub fn records_events(&self) -> bool {
        self.events.is_some()
    }

    /// The events since the last call, in order.
    pub fn take_events(&mut self) -> Vec<KeyEvent> {
        self.events.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Takes flushed databases and removed large values. The caller drops them on another thread, where that delays no client.
    pub fn take_garbage(&mut self) -> Vec<Garbage> {
        let mut garbage = std::mem::take(&mut self.garbage);
        for database in &mut self.databases {
            let discarded = std::mem::take(&mut database.discarded);
            if !discarded.is_empty() {
                garbage.push(Garbage::of(discarded));
            }
        }
        garbage
    }

    fn physical(&self, db: DbIndex) -> record::PhysicalDb {
        #[expect(
            clippy::indexing_slicing,
            reason = "a DbIndex out of range is a caller's mistake that must not pass"
        )]
        self.mapping[usize::from(db.get())]
    }

    /// The logical database that a physical one is now.
    fn logical(&self, db: record::PhysicalDb) -> Option<DbIndex> {
        let logical = self.mapping.iter().position(|&physical| physical == db)?;
        Some(DbIndex(logical as u8))
    }

    /// The index of each physical database's last flush.
    fn flush_indexes(&self) -> disk_usage::FlushIndexes {
        self.databases.each_ref().map(|it| it.flushed_at)
    }

    #[inline]
    fn database(&self, db: record::PhysicalDb) -> &database::Database {
        #[expect(
            clippy::indexing_slicing,
            reason = "physical numbers come from the mapping and are checked when read"
        )]
        &self.databases[usize::from(db.0)]
    }

    #[inline]
    fn database_mut(&mut self, db: record::PhysicalDb) -> &mut database::Database {
        #[expect(
            clippy::indexing_slicing,
            reason = "physical numbers come from the mapping and are checked when read"
        )]
        &mut self.databases[usize::from(db.0)]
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
