//! The LSM engine: one fjall database with one keyspace, so that an ingestion is atomic over all its records.
//!
//! Behaviour of fjall 3.1 (with lsm-tree 3.1) that this module must allow for, taken from its source:
//!
//! - **Commit.** A batch is encoded into the journal under one lock, flushed, `fdatasync`ed when asked, and only then
//!   becomes visible. The lock is held across the fsync.
//! - **Journal files** are 64 MB sparse files, so most syncs also allocate blocks. They rotate only when a memtable is
//!   flushed and the journal has passed 64 MB: disk use of the journal is 64 to 128 MB plus a memtable.
//! - **Ingestion** writes tables (each fsynced, and its folder), then under the journal lock flushes the memtable and
//!   registers all tables in a new manifest, which is fsynced and renamed into place. So it is durable when it returns,
//!   all or nothing, and takes earlier unsynced writes along. Tables of an ingestion that did not finish are removed
//!   at the next start.
//! - **Recovery** replays the journal up to the first thing that does not decode, and cuts off the rest. That is right for a torn tail, but
//!   it also drops everything after a damaged byte. If a batch has the right length and a wrong checksum, fjall refuses to open instead;
//!   after a power cut the last, unsynced batch can look like that. `repair` runs first, distinguishes torn writes from damage, and leaves
//!   nothing to cut. Then the journal is synced, so the last writes of a killed process count. Before that, `reread` makes sure that the
//!   disk has them.
//! - **Manifests** have a checksum that recovery does not compare. `archive` does.
//! - **Missing files** can make recovery delete a whole keyspace, and other programs' files can make it fail. `verify` and `strays` run
//!   first.
//! - **Creation** that was interrupted makes every later opening fail, and the names of new keyspaces are not synced. `creation` handles
//!   both.
//! - **Options of a keyspace** (memtable size, block size, filters) are stored when it is created; later openings use
//!   the stored ones. Cache size, journal limit and threads are those of the present opening.
//! - **Errors** of a write, a background flush or a compaction poison the database until it is reopened, and end the background thread.
//!   Ingestions do not notice. So an engine that is written by ingestions has no such thread, and `compact` runs its compactions.
//! - **A full disk** is such an error too, so it is detected in advance: every writer first claims room from the [`Reserve`]. Without room,
//!   the write returns [`Error::Full`] and does not touch fjall. Work goes on when there is room again. Another program may take the
//!   claimed room. So `append` allocates the journal's blocks first, and `flush` does the work of fjall's thread.

mod append;
mod archive;
mod background;
mod compact;
mod creation;
mod deleted;
mod failure;
mod files;
mod flush;
mod gaps;
mod high_water;
mod journal;
mod keeper;
mod memtable;
mod obsolete;
mod reclaim;
mod repair;
mod reread;
#[cfg(target_os = "linux")]
mod resume;
mod running_reads;
mod space;
mod strays;
mod syncer;
mod trim;
mod usage;
mod verify;
mod view;
pub(crate) mod writeback;
mod zeros;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::mpsc::channel;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use fjall::compaction::Leveled;
use fjall::compaction::filter::Factory;
use fjall::config::{
    BlockSizePolicy, BloomConstructionPolicy, CompressionPolicy, FilterPolicy, FilterPolicyEntry,
    PartitioningPolicy,
};
use fjall::{
    AbstractTree, CompressionType, Database, Keyspace, KeyspaceCreateOptions, OwnedWriteBatch,
    PersistMode,
};
use parking_lot::RwLock;

use super::reserve::{Reserve, SpacePriority};
use super::{
    Durability, Engine, FallibleRecords, MAX_KEY_BYTES, MAX_VALUE_BYTES, Reader, Scan, WriteBatch,
};
use crate::error::ADVICE;
use crate::{Error, Result};

use append::Appender;
use compact::Compactor;
use failure::EngineFailure;
use gaps::Gaps;
use high_water::{HighWaterFile, HighWaterMark};
use keeper::FileKeeper;
use obsolete::Obsolete;
pub use obsolete::ObsoleteFilter;
use running_reads::RunningReads;
use space::{CHECK_BYTES, DiskSpace};
use syncer::JournalSyncer;
use trim::Trimmer;
use usage::DiskUsage;
use view::{LsmView, detached};
use writeback::Writeback;
use zeros::Zeros;

const KEYSPACE: &str = "records";

/// The first level is compacted into the next once it has this many runs of tables. Each checkpoint adds one run, and all runs overlap: a
/// large collection's first record is written again and again. With lsm-tree's 4, p99 at -P 16 was an eighth longer.
const L0_TABLES: u8 = 8;

/// Bits per key of the Bloom filters, by level. Ingested tables count as the second level. A lookup checks each of their runs, so with 10
/// bits and 48 runs, every third lookup of a missing key would read the disk.
const FILTER_BITS: [f32; 3] = [16.0, 16.0, 10.0];

/// [`keeper`] gets the limit on open tables divided by this.
const KEPT_PART: usize = 3;
/// fjall flushes the log's memtable by itself at this size.
const LOG_MEMTABLE_BYTES: u64 = 256 << 20;

/// How an [`LsmEngine`] uses memory, disk and threads. Start from [`LsmOptions::kv`] or [`LsmOptions::raft`].
#[derive(Clone)]
pub struct LsmOptions {
    /// Block cache: decoded blocks of tables.
    pub cache_bytes: u64,
    /// Engines with clones of this share one cache. The first of them sets its size.
    pub shared_cache: Option<SharedCache>,
    /// A memtable that has grown to this is flushed to a table; while it is, a second one fills.
    pub memtable_bytes: u64,
    /// The reserve from which room is claimed before writing. Without one, writes fail when the disk is full.
    pub reserve: Option<Arc<Reserve>>,
    /// Whether the engine is written by ingestions: batches are few, and become tables at once. Failed compactions are then retried.
    /// Otherwise batches go to a journal, and `flush` makes tables of them.
    pub ingests: bool,
    /// The most tables held open, for reading and by `keeper` together. The limit leaves file descriptors for clients.
    pub open_tables: usize,
    /// Target size of a data block, before compression.
    pub block_bytes: u32,
    /// Bloom filters, for engines that are asked for keys that they do not have.
    pub filters: bool,
    /// LZ4 from the third level on.
    pub compress: bool,
    /// Whether a power cut may have torn more than the last write, because not all writes are synced (`appendfsync everysec` or `no`). If
    /// so, everything from the first torn write on is cut off. Otherwise a torn write followed by complete ones is damage, and the engine
    /// refuses to open.
    pub unsynced_tail: bool,
    /// Whether zeros are written ahead of the journal's end, so that a sync does not wait for block allocation. For an engine whose writes
    /// are synced one by one.
    pub zeros_ahead: bool,
    /// Lets a compaction drop the pairs that no reader can see any more.
    pub obsolete: Option<ObsoleteFilter>,
    /// Times the compactions of an engine that ingests.
    pub stopwatch: Option<Stopwatch>,
    /// Times the reads of single keys, and the first read of each scan.
    pub read_timer: Option<ReadTimer>,
    /// Called by a background thread before it waits for more work, so that the allocator can release the thread's memory.
    pub before_rest: fn(),
}

/// A block cache for several engines. lsm-tree numbers the trees of a process, so their blocks do not mix.
#[derive(Clone, Default)]
pub struct SharedCache(Arc<OnceLock<Arc<lsm_tree::Cache>>>);

/// Called when a compaction begins. The returned function is called if the compaction replaced tables. This crate has no clock of its own.
pub type Stopwatch = Arc<dyn Fn() -> Box<dyn FnOnce()> + Send + Sync>;

/// Runs a read, and notes how long it takes.
pub type ReadTimer = Arc<dyn Fn(&mut dyn FnMut()) + Send + Sync>;

impl LsmOptions {
    /// For records: written by ingestion, read by key and by range.
    pub fn kv() -> Self {
        Self {
            cache_bytes: 16 * 1024 * 1024,
            shared_cache: None,
            memtable_bytes: 8 * 1024 * 1024,
            reserve: None,
            ingests: true,
            open_tables: 1408,
            block_bytes: 4 * 1024,
            filters: true,
            compress: true,
            unsynced_tail: false,
            zeros_ahead: false,
            obsolete: None,
            stopwatch: None,
            read_timer: None,
            before_rest: || {},
        }
    }

    /// For the log: written by small synced batches, read seldom and in order, short-lived. The memtable holds more log than is written
    /// from one checkpoint's beginning to the next one's end. So `trim` flushes it when most of it is dead, before fjall would write all of
    /// it (which delayed the log's `fdatasync` by up to 30 ms). fjall gets one thread. With more, it keeps the first for flushes, and that
    /// thread spins while a compaction waits for another (12 percent of the process's CPU under SET -P 16). Flushes and compactions are
    /// short, because the log is dropped after checkpoints.
    pub fn raft() -> Self {
        Self {
            // The log is read in order, so a few blocks are enough. They stay in memory long after their entries are gone.
            cache_bytes: 512 * 1024,
            memtable_bytes: LOG_MEMTABLE_BYTES,
            ingests: false,
            block_bytes: 32 * 1024,
            filters: false,
            compress: false,
            zeros_ahead: true,
            ..Self::kv()
        }
    }

    fn keyspace(&self) -> KeyspaceCreateOptions {
        let mut options = KeyspaceCreateOptions::default()
            .max_memtable_size(self.memtable_bytes)
            .data_block_size_policy(BlockSizePolicy::all(self.block_bytes))
            .filter_block_partitioning_policy(PartitioningPolicy::all(true))
            .index_block_partitioning_policy(PartitioningPolicy::all(true))
            .compaction_strategy(Arc::new(Leveled::default().with_l0_threshold(L0_TABLES)))
            .manual_journal_persist(true);
        let bloom = |bits| FilterPolicyEntry::Bloom(BloomConstructionPolicy::BitsPerKey(bits));
        options = options.filter_policy(match self.filters {
            true => FilterPolicy::new(FILTER_BITS.map(bloom)),
            false => FilterPolicy::disabled(),
        });
        if !self.compress {
            options = options.data_block_compression_policy(CompressionPolicy::disabled());
        }
        options
    }
}

/// A fjall database in a directory of its own.
pub struct LsmEngine {
    dir: PathBuf,
    database: Database,
    keyspace: Keyspace,
    obsolete: Arc<Obsolete>,
    /// Present if batches go to a journal.
    trimmer: Option<Trimmer>,
    /// Present if the engine is written by ingestions.
    compactor: Option<Compactor>,
    /// Present with the compactor.
    gaps: Option<Arc<Gaps>>,
    appender: Arc<Appender>,
    /// Present if batches go to a journal.
    high_water: Option<HighWaterFile>,
    /// Present if writes are not synced one by one.
    syncer: Option<Arc<JournalSyncer>>,
    keeper: Arc<FileKeeper>,
    /// Held while a snapshot is being opened.
    opening: Arc<RwLock<()>>,
    space: DiskSpace,
    failure: Arc<EngineFailure>,
    read_timer: Option<ReadTimer>,
    reads: Arc<RunningReads>,
    usage: Arc<DiskUsage>,
}

impl LsmEngine {
    /// Checks that the database in `dir` is complete, as [`Self::open`] does, but changes nothing. Returns whether it has any data.
    pub fn verify(dir: &Path, unsynced_tail: bool) -> Result<bool> {
        let _lock = verify::lock(dir)?;
        Ok(verify::verify(dir, unsynced_tail)?.has_data)
    }

    /// Gives up the synced writes that the journal in `dir` has lost, so that the database opens with the older ones. If there are such
    /// writes, `before` is called first, and its error prevents the change.
    pub fn give_up_lost_writes(
        dir: &Path,
        unsynced_tail: bool,
        before: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let _lock = verify::lock(dir)?;
        match verify::verify(dir, unsynced_tail) {
            Err(error) if repair::is_about_lost_writes(&error) => {
                before()?;
                repair::give_up_lost_writes(dir)
            }
            verified => verified.map(drop),
        }
    }

    /// Opens the database in `dir`, creating it if needed, and recovers what was written. If a file is missing or damaged, the error names
    /// it, and the directory stays as it was.
    pub fn open(dir: &Path, options: LsmOptions) -> Result<Self> {
        let space = DiskSpace::new(options.reserve.clone());
        let obsolete = Arc::new(Obsolete::new(options.obsolete.clone(), space.clone()));
        prepare(dir, options.unsynced_tail)?;
        let database =
            open_database(dir, &options, &obsolete).map_err(|error| open_error(dir, error))?;
        let keyspace = database
            .keyspace(KEYSPACE, || options.keyspace())
            .map_err(|error| open_error(dir, error))?;
        obsolete.set_tables(tables(&keyspace));
        creation::sync_names(dir)?;
        let opening = Arc::default();
        #[cfg(target_os = "linux")]
        if options.zeros_ahead
            && let Err(error) = resume::write_in_place(dir)
        {
            tracing::warn!(
                "{}: cannot preallocate the journal, which makes writes slower: {error}",
                dir.display()
            );
        }
        let zeros = match options.zeros_ahead {
            true => Zeros::start(dir)?,
            false => None,
        };
        let appender = Arc::new(Appender::new(dir, zeros));
        let high_water = (!options.ingests).then(|| HighWaterFile::open(dir));
        let high_water = high_water.transpose()?;
        let failure = Arc::default();
        let syncer = options
            .unsynced_tail
            .then(|| Arc::new(JournalSyncer::new(dir)));
        let usage = Arc::new(DiskUsage::new(&keyspace, (!options.ingests).then_some(dir)));
        let find_deleted = deleted::inspection(dir, &keyspace, &failure);
        let measured = Arc::clone(&usage);
        let inspect = move || {
            find_deleted();
            measured.measure();
        };
        let keeper = FileKeeper::start(dir, options.open_tables / KEPT_PART, inspect)?;
        let keeper = Arc::new(keeper);
        let (mut trimmer, mut compactor) = (None, None);
        if options.ingests {
            space.want(keyspace.disk_space());
            compactor = Some(Compactor::start(compact::CompactionWorker {
                dir: dir.to_owned(),
                failure: Arc::clone(&failure),
                database: database.clone(),
                keyspace: keyspace.clone(),
                opening: Arc::clone(&opening),
                filter: options.obsolete.clone(),
                stopwatch: options.stopwatch.clone(),
                keeper: Arc::clone(&keeper),
                space: space.clone(),
                state: Arc::default(),
                before_rest: options.before_rest,
            })?);
        } else {
            let (open, closing) = channel();
            let worker = trim::TrimWorker {
                database: database.clone(),
                keyspace: keyspace.clone(),
                opening: Arc::clone(&opening),
                appender: Arc::clone(&appender),
                failure: Arc::clone(&failure),
                closing,
                obsolete: Arc::clone(&obsolete),
                syncer: syncer.clone(),
                postpones: Arc::default(),
                space: space.clone(),
                keeper: Arc::clone(&keeper),
                before_rest: options.before_rest,
            };
            trimmer = Some(Trimmer::start(worker, open)?);
        }
        Ok(Self {
            dir: dir.to_owned(),
            gaps: options.ingests.then(|| Arc::new(Gaps::new(&database))),
            database,
            keyspace,
            obsolete,
            trimmer,
            compactor,
            appender,
            high_water,
            syncer,
            keeper,
            opening,
            space,
            failure,
            read_timer: options.read_timer,
            reads: Arc::default(),
            usage,
        })
    }

    fn view_now(&self) -> LsmView {
        let _opening = self.opening.read();
        LsmView {
            failure: Arc::clone(&self.failure),
            snapshot: self.database.snapshot(),
            keyspace: self.keyspace.clone(),
            gaps: self.gaps.clone(),
            reads: Arc::clone(&self.reads),
        }
    }

    fn timed(&self, read: &mut dyn FnMut()) {
        match &self.read_timer {
            Some(time) => time(read),
            None => read(),
        }
    }

    /// Counts and times the first read, which has to seek.
    fn timed_scan(&self, mut scan: Scan<'static>) -> Scan<'_> {
        let mut has_begun = false;
        Box::new(std::iter::from_fn(move || {
            if std::mem::replace(&mut has_begun, true) {
                return scan.next();
            }
            if let Some(compactor) = &self.compactor {
                compactor.count_scan();
            }
            let mut first = None;
            self.timed(&mut || first = scan.next());
            first
        }))
    }

    fn commit(&self, batch: WriteBatch, durability: Durability) -> Result<()> {
        let mode = match durability {
            Durability::Buffered => PersistMode::Buffer,
            Durability::Synced => PersistMode::SyncData,
        };
        let mut commit = OwnedWriteBatch::with_capacity(self.database.clone(), batch.len())
            .durability(Some(mode));
        let bytes = batch.size_bytes();
        for (key, value) in batch.into_ops() {
            match value {
                Some(value) => commit.insert(&self.keyspace, key, value),
                None => commit.remove(&self.keyspace, key),
            }
        }
        let least_seqno = self.database.seqno();
        let paused = self.space.pause_probes();
        let committed = (self.appender).commit(commit, bytes, least_seqno, &self.failure);
        drop(paused);
        let mark = committed.inspect_err(|error| self.space.note_error(error))?;
        if durability == Durability::Synced {
            self.raise_high_water(mark);
        }
        Ok(())
    }

    /// Syncs the journal.
    fn persist(&self, mode: PersistMode) -> fjall::Result<()> {
        let mark = self.appender.last_batch();
        self.database.persist(mode)?;
        self.raise_high_water(mark);
        Ok(())
    }

    fn raise_high_water(&self, mark: Option<HighWaterMark>) {
        if let (Some(file), Some(mark)) = (&self.high_water, mark) {
            file.raise(mark);
        }
    }

    fn ingest_all(&self, records: FallibleRecords<'_>) -> Result<()> {
        let Some(compactor) = &self.compactor else {
            return self.ingest_records(records);
        };
        let ingesting = compactor.state.ingest(&self.keyspace)?;
        let first = self.keyspace.tree.get_next_table_id();
        let ingested = self.ingest_records(records);
        if ingested.is_err() {
            compactor.state.abandon(&self.keyspace, first);
        }
        drop(ingesting);
        // The tables that one compaction has replaced must not wait for the end of the next.
        trim::release_old_states(&self.database, &self.keyspace, &self.opening);
        self.space.want(self.usage.measure());
        compactor.ingested();
        self.keeper.wake();
        ingested
    }

    fn ingest_records(&self, records: FallibleRecords<'_>) -> Result<()> {
        let mut writeback = Writeback::new(tables(&self.keyspace));
        let mut ingestion = self.keyspace.start_ingestion().map_err(engine_error)?;
        let mut unclaimed_bytes = 0;
        for record in records {
            let (key, value) = record?;
            let bytes = key.len() + value.as_ref().map_or(0, Bytes::len);
            check_lengths(&key, value.as_ref())?;
            writeback.wrote(bytes);
            unclaimed_bytes += bytes as u64;
            if unclaimed_bytes >= CHECK_BYTES {
                self.space.claim(SpacePriority::Checkpoint, CHECK_BYTES)?;
                unclaimed_bytes = 0;
            }
            match value {
                Some(value) => ingestion.write(key, value),
                None => ingestion.write_tombstone(key),
            }
            .map_err(engine_error)?;
        }
        ingestion.finish().map_err(engine_error)
    }
}

impl Drop for LsmEngine {
    fn drop(&mut self) {
        // Ends the trim thread, which writes on its own.
        self.trimmer = None;
        if self.failure.check().is_ok()
            && self.persist(PersistMode::SyncAll).is_ok()
            && let Err(error) = reread::closed(&self.dir)
        {
            tracing::debug!(
                "cannot record the clean shutdown, so the next start will verify the journals: {error}"
            );
        }
    }
}

impl Reader for LsmEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        if let Some(compactor) = &self.compactor {
            compactor.count_lookup();
        }
        let mut found = Ok(None);
        self.timed(&mut || found = self.reads.track(|| self.keyspace.get(key)));
        Ok(found
            .map_err(|error| self.failure.of_read(error))?
            .map(detached))
    }

    fn scan(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.timed_scan(self.view_now().into_scan(start, end, false))
    }

    fn scan_back(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.timed_scan(self.view_now().into_scan(start, end, true))
    }
}

impl Engine for LsmEngine {
    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<()> {
        self.failure.check()?;
        for (key, value) in batch.ops() {
            check_lengths(key, value.as_ref())?;
        }
        if batch.is_empty() {
            return match durability {
                Durability::Synced => self.sync(),
                Durability::Buffered => Ok(()),
            };
        }
        if self.compactor.is_some() {
            let records: BTreeMap<_, _> = batch.into_ops().into_iter().collect();
            return self.ingest(&mut records.into_iter());
        }
        let bytes = batch.size_bytes() as u64;
        if self.space.needs_check(bytes) {
            self.space.keep_for_flush(&self.keyspace);
            if let Some(trimmer) = &self.trimmer {
                trimmer.flush_if_nearly_full(&self.keyspace);
            }
        }
        self.space.for_log(bytes)?;
        self.commit(batch, durability)
    }

    fn sync(&self) -> Result<()> {
        self.failure.check()?;
        let fail = |error| self.failure.record(engine_error(error));
        let Some(syncer) = &self.syncer else {
            return self.persist(PersistMode::SyncData).map_err(fail);
        };
        let mark = self.appender.last_batch();
        syncer.sync(&self.failure)?;
        // The system reports a failed write only to descriptors that were open then. So fjall may have met one that this sync has not.
        self.appender.between_writes(|| self.failure.check())?;
        self.database.persist(PersistMode::Buffer).map_err(fail)?;
        self.raise_high_water(mark);
        Ok(())
    }

    fn postpone_flushes(&self, postpones: bool) {
        if let Some(trimmer) = &self.trimmer {
            trimmer.postpones.store(postpones, Ordering::Relaxed);
        }
    }

    fn try_ingest(&self, records: FallibleRecords<'_>) -> Result<()> {
        self.failure.check()?;
        self.check_room(CHECK_BYTES)?;
        let ingested = self.ingest_all(records);
        let ingested = ingested.inspect_err(|error| self.space.note_error(error));
        ingested.map_err(|error| match error {
            // Nothing has changed: it may be tried again.
            Error::Full if self.compactor.is_some() => Error::Full,
            error => self.failure.record(error),
        })
    }

    fn check(&self) -> Result<()> {
        self.failure.check()?;
        match &self.compactor {
            Some(compactor) => compactor.state.check(),
            None => self
                .appender
                .check_journal()
                .map_err(|error| self.failure.record(error)),
        }
    }

    fn has_overdue_read(&self) -> bool {
        self.reads.poll()
    }

    fn set_seldom_read(&self, is_seldom_read: bool) {
        if let Some(compactor) = &self.compactor {
            compactor.state.set_seldom_read(is_seldom_read);
        }
    }

    fn is_congested(&self) -> bool {
        self.compactor
            .as_ref()
            .is_some_and(|compactor| compactor.state.is_congested(&self.keyspace))
    }

    fn check_room(&self, bytes: u64) -> Result<()> {
        self.space.claim(SpacePriority::Checkpoint, bytes)
    }

    fn forget(&self, start: &[u8], end: &[u8]) {
        self.obsolete.forget(start, end);
        if let Some(trimmer) = &self.trimmer {
            trimmer.trim(start);
        }
    }

    fn reclaim(&self, least: super::DeadPart) {
        if let Some(compactor) = &self.compactor {
            compactor.reclaim(least);
        }
    }

    fn limit_dead_data(&self, live_bytes: u64) {
        if let Some(compactor) = &self.compactor {
            compactor.limit_dead_data(&self.keyspace, live_bytes);
        }
    }

    fn view(&self) -> Arc<dyn Reader> {
        Arc::new(self.view_now())
    }

    fn disk_bytes(&self) -> u64 {
        self.usage.measure()
    }

    fn recent_disk_bytes(&self) -> u64 {
        self.usage.last_bytes()
    }
}

/// Refuses keys and values that are too long for the engine's files.
fn check_lengths(key: &Bytes, value: Option<&Bytes>) -> Result<()> {
    let value_len = value.map_or(0, Bytes::len);
    if key.len() <= MAX_KEY_BYTES && value_len <= MAX_VALUE_BYTES {
        return Ok(());
    }
    Err(Error::Engine(format!(
        "a record with a key of {} bytes and a value of {value_len} is too long: the limits are {MAX_KEY_BYTES} and {MAX_VALUE_BYTES}",
        key.len()
    )))
}

/// Where a keyspace's tables are.
fn tables(keyspace: &Keyspace) -> PathBuf {
    keyspace.path().join(files::TABLES)
}

/// Verifies the directory, and only then repairs what a crash or another program may have left there.
fn prepare(dir: &Path, unsynced_tail: bool) -> Result<()> {
    let _lock = verify::lock(dir)?;
    let verified = verify::verify(dir, unsynced_tail)?;
    strays::set_aside(dir)?;
    creation::clear_unfinished(dir)?;
    verified.journals.repair(dir)
}

fn open_database(
    dir: &Path,
    options: &LsmOptions,
    obsolete: &Arc<Obsolete>,
) -> fjall::Result<Database> {
    let factory: Arc<dyn Factory> = obsolete.clone();
    let mut config = Database::builder(dir)
        .cache_size(options.cache_bytes)
        .manual_journal_persist(true)
        // The journal lives for seconds and is on the path of every acknowledgement: not worth compressing.
        .journal_compression(CompressionType::None)
        // Otherwise fjall would flush by itself after each new journal.
        .max_journaling_size(u64::MAX)
        .max_cached_files(Some(options.open_tables - options.open_tables / KEPT_PART))
        // More than one would not flush and compact at the same time.
        .worker_threads_unchecked(usize::from(!options.ingests))
        .with_compaction_filter_factories(Arc::new(move |_| Some(Arc::clone(&factory))))
        .into_config();
    if let Some(SharedCache(shared)) = &options.shared_cache {
        config.cache = Arc::clone(shared.get_or_init(|| Arc::clone(&config.cache)));
    }
    Database::open(config)
}

fn open_error(dir: &Path, error: fjall::Error) -> Error {
    match error {
        fjall::Error::Locked => verify::in_use(dir),
        other => match engine_error(other) {
            Error::Engine(reason) => {
                Error::Engine(format!("cannot open {}: {reason}", dir.display()))
            }
            other if verify::is_damage(&other) => verify::name_damaged_table(dir, other),
            other => other,
        },
    }
}

fn engine_error(error: fjall::Error) -> Error {
    let io = match error {
        fjall::Error::Io(io) | fjall::Error::Storage(fjall::LsmError::Io(io)) => io,
        fjall::Error::Poisoned => {
            return Error::Engine(
                "an earlier write, background flush or compaction failed".to_owned(),
            );
        }
        fjall::Error::KeyspaceDeleted | fjall::Error::Locked => {
            return Error::Engine(error.to_string());
        }
        // A checksum is wrong, or the data that it covers does not decode.
        damaged => {
            return Error::corrupt(
                "database",
                format!("{damaged}: a file is damaged. Check the disk; {ADVICE}"),
            );
        }
    };
    Error::full_or_io(io)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Waits, with a bound.
    pub(super) fn comes(happened: impl Fn() -> bool) -> bool {
        let (_open, never) = channel::<()>();
        (0..6000).any(|_| never.recv_timeout(trim::FLUSH_POLL_INTERVAL).is_err() && happened())
    }

    fn put(engine: &LsmEngine, keys: std::ops::Range<u32>) {
        let mut batch = WriteBatch::new();
        for key in keys {
            batch.put(key.to_be_bytes().to_vec(), "value");
        }
        engine.write(batch, Durability::Buffered).unwrap();
    }

    fn count(reader: &dyn Reader) -> usize {
        reader.scan(b"", b"").count()
    }

    fn compact(engine: &LsmEngine) {
        engine.keyspace.rotate_memtable_and_wait().unwrap();
        engine.keyspace.major_compact().unwrap();
    }

    #[test]
    fn forgotten_pairs_in_tables_disappear_with_a_compaction() {
        let dir = tempfile::tempdir().unwrap();
        let engine = LsmEngine::open(dir.path(), LsmOptions::raft()).unwrap();
        put(&engine, 0..100);
        engine.keyspace.rotate_memtable_and_wait().unwrap();
        engine.forget(&0u32.to_be_bytes(), &60u32.to_be_bytes());
        assert_eq!(count(&engine), 100, "nothing happens before a compaction");
        compact(&engine);
        assert_eq!(count(&engine), 40);
    }

    #[test]
    fn writes_before_and_after_a_sync_survive_reopening() {
        let dir = tempfile::tempdir().unwrap();
        let options = LsmOptions {
            unsynced_tail: true,
            ..LsmOptions::raft()
        };
        let engine = LsmEngine::open(dir.path(), options.clone()).unwrap();
        put(&engine, 0..100);
        engine.sync().unwrap();
        put(&engine, 100..200);
        engine.forget(&0u32.to_be_bytes(), &50u32.to_be_bytes());
        engine.sync().unwrap();
        drop(engine);
        let engine = LsmEngine::open(dir.path(), options).unwrap();
        let left = (50..200u32).filter(|n| engine.get(&n.to_be_bytes()).unwrap().is_some());
        assert_eq!(left.count(), 150);
    }

    #[test]
    fn the_last_operation_of_a_batch_on_a_key_wins_also_after_reopening() {
        let dir = tempfile::tempdir().unwrap();
        let mut batch = WriteBatch::new();
        batch.put("deleted", "old");
        batch.delete("restored");
        batch.put("replaced", "old");
        batch.delete("deleted");
        batch.put("restored", "new");
        batch.put("replaced", "new");
        let values = |engine: &LsmEngine| -> Vec<_> {
            engine.scan(b"", b"").map(|pair| pair.unwrap().1).collect()
        };
        let engine = LsmEngine::open(dir.path(), LsmOptions::raft()).unwrap();
        engine.write(batch, Durability::Synced).unwrap();
        assert_eq!(values(&engine), ["new", "new"]);
        drop(engine);
        let engine = LsmEngine::open(dir.path(), LsmOptions::raft()).unwrap();
        assert_eq!(values(&engine), ["new", "new"]);
        compact(&engine);
        assert_eq!(values(&engine), ["new", "new"]);
    }

    #[test]
    fn obsolete_pairs_disappear_with_a_compaction() {
        let dir = tempfile::tempdir().unwrap();
        let even: ObsoleteFilter = Arc::new(|key, value| {
            value == b"value" && key.last().is_some_and(|last| last % 2 == 0)
        });
        let engine = LsmEngine::open(
            dir.path(),
            LsmOptions {
                obsolete: Some(even),
                ..LsmOptions::kv()
            },
        )
        .unwrap();
        put(&engine, 0..10);
        compact(&engine);
        assert_eq!(count(&engine), 5);
    }

    #[test]
    fn a_full_disk_refuses_writes_and_keeps_serving_reads() {
        for options in [LsmOptions::kv(), LsmOptions::raft()] {
            let dir = tempfile::tempdir().unwrap();
            let write = |engine: &LsmEngine, key: &'static str| {
                let mut batch = WriteBatch::new();
                batch.put(key, "value");
                engine.write(batch, Durability::Synced)
            };
            write(&LsmEngine::open(dir.path(), options.clone()).unwrap(), "a").unwrap();
            let full = LsmOptions {
                reserve: Some(Arc::new(Reserve::of_full_disk())),
                ..options.clone()
            };
            let engine = LsmEngine::open(dir.path(), full).unwrap();
            for _ in 0..2 {
                assert!(matches!(write(&engine, "b"), Err(Error::Full)));
                let ingested = engine.ingest(&mut std::iter::empty());
                assert!(matches!(ingested, Err(Error::Full)));
            }
            assert_eq!(engine.get(b"a").unwrap().unwrap(), "value");
            drop(engine);
            write(&LsmEngine::open(dir.path(), options).unwrap(), "b").unwrap();
        }
    }

    #[test]
    fn after_a_failure_every_write_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let engine = LsmEngine::open(dir.path(), LsmOptions::kv()).unwrap();
        let first = engine
            .failure
            .record(Error::Io(std::io::Error::other("the disk is gone")));
        assert!(matches!(first, Error::Io(_)));
        assert!(matches!(engine.check(), Err(Error::Engine(_))));
        let mut batch = WriteBatch::new();
        batch.put("key", "value");
        assert!(matches!(
            engine.write(batch, Durability::Synced),
            Err(Error::Engine(_))
        ));
        assert!(matches!(engine.sync(), Err(Error::Engine(_))));
        assert!(matches!(
            engine.ingest(&mut std::iter::empty()),
            Err(Error::Engine(_))
        ));
    }
}
