//! Compactions of an engine that is written by ingestions, on a thread of this crate.
//!
//! fjall compacts on its own thread, which stops for good at the first error. That would go unnoticed, because ingestions continue. Each
//! ingestion adds a run of tables, and a manifest counts runs in one byte. With 256 runs the directory never opens again. An engine that is
//! written by ingestions needs that thread for nothing else, so it is opened without it.
//!
//! Here a failed compaction is logged and retried. It leaves only unfinished tables, which are removed. Reads continue. Checkpoints
//! continue too, until [`MANY_RUNS`] runs are waiting: then [`CompactionState::check`] asks for writes to be refused. At [`MOST_RUNS`] an ingestion
//! waits. A compaction that runs out of disk space is aborted in the same way. A compaction that finds a damaged table can never
//! succeed, so the engine fails.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use fjall::{AbstractTree, Database, Keyspace};
use lsm_tree::compaction::PullDown;
use parking_lot::{Mutex, MutexGuard, RwLock};

use super::background::Background;
use super::failure::EngineFailure;
use super::files::CURRENT;
use super::keeper::FileKeeper;
use super::obsolete::ObsoleteFilter;
use super::space::DiskSpace;
use super::trim::{oldest_seqno_in_use, release_old_states};
use super::{L0_TABLES, Stopwatch, engine_error, reclaim, tables, verify, writeback};
use crate::engine::DeadPart;
use crate::{Error, Result};

/// With this many runs in the first level, an ingestion waits for a compaction. A manifest counts up to 255.
const MOST_RUNS: usize = 128;
/// While compactions fail, writes are refused from this many runs on. That leaves room for many checkpoints of deletions.
const MANY_RUNS: usize = 64;
/// A compaction of the first level that would gain little waits for this many runs, or for `POSTPONED_BYTES` in them.
const POSTPONED_RUNS: usize = 48;
/// That is what the usual number of runs takes with checkpoints of the default size.
const POSTPONED_BYTES: u64 = 512 << 20;
/// An ingestion that knows the live data waits for a compaction once the first level, and the tables beyond twice that data,
/// both take this much.
const WAITING_BYTES: u64 = 128 << 20;
/// A compaction may take minutes, so writers are only slowed down.
const LONGEST_WAIT: Duration = Duration::from_millis(500);
/// A lookup checks a filter in each run. That takes as long as compacting this many bytes, if the disk limits the compaction to 200 MB/s.
const BYTES_PER_FILTER_CHECK: u64 = 64;
/// No filter helps a scan, so it reads a block from each run. A gp3 volume transfers about this many bytes in the time of one request.
/// A cached block costs far less, so scans only end a postponement: they never start a compaction of fewer than `L0_TABLES` runs.
const BYTES_PER_SEEK: u64 = 32 << 10;
/// After this many lookups, or this many scans, the thread checks whether they are worth a compaction.
const LOOKUPS_PER_CHECK: u64 = 1 << 15;
const SCANS_PER_CHECK: u64 = 1 << 9;
/// After a failure the thread waits for one, two, four … of these intervals, or as many requests.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const MOST_WAITS: u32 = 64;
/// How often the thread checks whether the files that a compaction has replaced can be deleted.
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CompactionRequest {
    /// A run was added, or there were many reads: perhaps the runs are too many.
    Level,
    /// Much data may be dead.
    Reclaim(DeadPart),
}

/// The state that ingestions and compactions share.
#[derive(Default)]
pub(super) struct CompactionState {
    /// Held while an ingestion makes tables.
    ingesting: Mutex<()>,
    /// Numbers of tables that failed work left outside the engine. Some may belong to other work, and still join the engine.
    abandoned: Mutex<BTreeSet<u64>>,
    /// Failed compactions since the last successful one.
    failures: AtomicU32,
    /// Whether compactions fail while many runs wait for them.
    is_behind: AtomicBool,
    /// Held during a compaction.
    compacting: Mutex<()>,
    /// The lookups since the first level was last compacted.
    lookups: AtomicU64,
    /// The scans since then.
    scans: AtomicU64,
    /// The bytes of the live pairs, as the last ingestion has known them. 0 once a reclaim has used them.
    pub(super) live_bytes: AtomicU64,
    /// The size of the tables after the last reclaim, if that freed little. A view may hold dead pairs for long.
    pub(super) unreclaimed_bytes: AtomicU64,
    is_seldom_read: AtomicBool,
}

impl CompactionState {
    /// Hold this while ingesting. [`Error::Full`] when too many runs wait for a compaction.
    pub(super) fn ingest(&self, keyspace: &Keyspace) -> Result<MutexGuard<'_, ()>> {
        let runs = keyspace.tree.l0_run_count();
        let fails = self.failures.load(Ordering::Relaxed) > 0;
        self.is_behind
            .store(fails && runs >= MANY_RUNS, Ordering::Relaxed);
        match runs < MOST_RUNS {
            true => Ok(self.ingesting.lock()),
            false => Err(Error::Full),
        }
    }

    /// [`Error::Full`] if compactions fail while many runs wait for them. Takes no lock, because fjall holds its locks while it syncs.
    pub(super) fn check(&self) -> Result<()> {
        match self.is_behind.load(Ordering::Relaxed) {
            true => Err(Error::Full),
            false => Ok(()),
        }
    }

    /// See [`crate::engine::Engine::set_seldom_read`].
    pub(super) fn set_seldom_read(&self, is_seldom_read: bool) {
        self.is_seldom_read.store(is_seldom_read, Ordering::Relaxed);
    }

    /// Whether a compaction is running while at least [`MANY_RUNS`] runs wait. See [`crate::engine::Engine::is_congested`].
    pub(super) fn is_congested(&self, keyspace: &Keyspace) -> bool {
        self.compacting.is_locked() && keyspace.tree.l0_run_count() >= MANY_RUNS
    }

    /// Marks the tables of failed work, numbered from `first` on, for removal. Tables that other work is writing now are not lost.
    pub(super) fn abandon(&self, keyspace: &Keyspace, first: u64) {
        let Ok(numbers) = writeback::numbers(&tables(keyspace)) else {
            // The next start removes them.
            return;
        };
        let known = known(keyspace);
        let begun = numbers.filter(|number| *number >= first && !known.contains(number));
        self.abandoned.lock().extend(begun);
    }

    /// Removes the abandoned tables. Call it only between compactions: then a table that is not part of the engine never was, and no older
    /// view has it.
    pub(super) fn remove_abandoned(&self, keyspace: &Keyspace) {
        if self.abandoned.lock().is_empty() {
            return;
        }
        let _ingesting = self.ingesting.lock();
        if !is_newest(keyspace) {
            return;
        }
        let known = known(keyspace);
        for number in std::mem::take(&mut *self.abandoned.lock()) {
            if !known.contains(&number) {
                // Gone already, or left to the next start.
                let _ = fs::remove_file(tables(keyspace).join(number.to_string()));
            }
        }
    }
}

/// The numbers of the engine's tables.
fn known(keyspace: &Keyspace) -> BTreeSet<u64> {
    let version = keyspace.tree.current_version();
    version.iter_tables().map(|table| table.id()).collect()
}

/// Whether the newest manifest on disk is the one in memory. After an error between the two updates, the disk may list more tables.
fn is_newest(keyspace: &Keyspace) -> bool {
    let written = number_of_manifest(keyspace.path());
    written == Some(keyspace.tree.current_version().id())
}

fn number_of_manifest(keyspace: &Path) -> Option<u64> {
    let current = fs::read(keyspace.join(CURRENT)).ok()?;
    Some(u64::from_le_bytes(*current.first_chunk()?))
}

/// The thread that compacts.
pub(super) struct Compactor {
    pub(super) state: Arc<CompactionState>,
    stop: Arc<AtomicBool>,
    thread: Background<Sender<CompactionRequest>>,
}

impl Compactor {
    /// Starts the thread.
    pub(super) fn start(worker: CompactionWorker) -> Result<Self> {
        let (requests, received) = channel();
        let state = Arc::clone(&worker.state);
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let thread = Background::spawn("compact", requests, move || {
            reclaim::stop_this_thread_by(stopped);
            worker.run(&received);
        })?;
        let compactor = Self {
            state,
            stop,
            thread,
        };
        // Does the work that the previous process left undone.
        compactor.request(CompactionRequest::Level);
        Ok(compactor)
    }

    /// A run of tables was added.
    pub(super) fn ingested(&self) {
        self.request(CompactionRequest::Level);
    }

    /// Asks the thread to check soon whether much data is dead, and to remove it.
    pub(super) fn reclaim(&self, least: DeadPart) {
        self.request(CompactionRequest::Reclaim(least));
    }

    /// See [`crate::engine::Engine::limit_dead_data`].
    pub(super) fn limit_dead_data(&self, keyspace: &Keyspace, live_bytes: u64) {
        let excess = keyspace.disk_space().saturating_sub(2 * live_bytes);
        if excess > WAITING_BYTES && keyspace.tree.current_version().l0().size() > WAITING_BYTES {
            drop(self.state.compacting.try_lock_for(LONGEST_WAIT));
        }
        if excess > reclaim::TABLE_BYTES {
            self.state
                .live_bytes
                .store(live_bytes.max(1), Ordering::Relaxed);
            self.reclaim(DeadPart::Half);
        }
    }

    /// Notes a lookup.
    #[inline]
    pub(super) fn count_lookup(&self) {
        self.count_read(&self.state.lookups, LOOKUPS_PER_CHECK);
    }

    /// Notes a scan.
    pub(super) fn count_scan(&self) {
        self.count_read(&self.state.scans, SCANS_PER_CHECK);
    }

    #[inline]
    fn count_read(&self, reads: &AtomicU64, reads_per_check: u64) {
        if (reads.fetch_add(1, Ordering::Relaxed) + 1).is_multiple_of(reads_per_check) {
            self.request(CompactionRequest::Level);
        }
    }

    fn request(&self, request: CompactionRequest) {
        // The thread ends only when this Compactor is dropped.
        let _ = self.thread.sender.send(request);
    }
}

impl Drop for Compactor {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// The thread's pending work.
#[derive(Default)]
struct Duties {
    levels: u32,
    reclaim: Option<DeadPart>,
    /// Requests or intervals that pass before the next attempt.
    waits: u32,
}

impl Duties {
    fn add(&mut self, request: CompactionRequest) {
        match request {
            CompactionRequest::Level => self.levels += 1,
            CompactionRequest::Reclaim(least) => {
                // The data that made a compaction fail may be dead now.
                self.reclaim = self.reclaim.max(Some(least));
                self.waits = 0;
            }
        }
    }
}

/// The state of the compaction thread.
pub(super) struct CompactionWorker {
    pub(super) dir: PathBuf,
    pub(super) failure: Arc<EngineFailure>,
    pub(super) database: Database,
    pub(super) keyspace: Keyspace,
    /// Held while a snapshot of the database is being opened.
    pub(super) opening: Arc<RwLock<()>>,
    pub(super) filter: Option<ObsoleteFilter>,
    pub(super) stopwatch: Option<Stopwatch>,
    pub(super) keeper: Arc<FileKeeper>,
    pub(super) space: DiskSpace,
    pub(super) state: Arc<CompactionState>,
    pub(super) before_rest: fn(),
}

impl CompactionWorker {
    fn run(&self, requests: &Receiver<CompactionRequest>) {
        let mut duties = Duties::default();
        let mut releasing = false;
        loop {
            let request = if releasing {
                requests.recv_timeout(RELEASE_POLL_INTERVAL)
            } else if duties.waits > 0 {
                requests.recv_timeout(RETRY_INTERVAL)
            } else {
                (self.before_rest)();
                requests.recv().map_err(RecvTimeoutError::from)
            };
            match request {
                Ok(request) => duties.add(request),
                Err(RecvTimeoutError::Timeout) if releasing => {
                    releasing = !release_old_states(&self.database, &self.keyspace, &self.opening);
                    self.keeper.wake();
                    continue;
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            requests.try_iter().for_each(|request| duties.add(request));
            if duties.waits > 0 {
                duties.waits -= 1;
                if duties.waits > 0 {
                    continue;
                }
            }
            let stop = self.stopwatch.as_ref().map(|start| start());
            if self.work(&mut duties) {
                releasing = true;
                if let Some(stop) = stop {
                    stop();
                }
            }
            self.keeper.wake();
        }
    }

    /// Does the pending work. Returns whether files were replaced.
    fn work(&self, duties: &mut Duties) -> bool {
        let before = self.keyspace.tree.current_version().id();
        while duties.reclaim.is_some() || duties.levels > 0 {
            self.state.remove_abandoned(&self.keyspace);
            let done = match duties.reclaim {
                Some(least) => self.reclaim(least),
                None => self.compact_levels(),
            };
            if let Err(error) = done {
                duties.waits = self.failed(error);
                // Tried again by a later request, or with the levels.
                duties.levels = duties.levels.max(1);
                duties.reclaim = None;
                break;
            }
            if duties.reclaim.take().is_none() {
                duties.levels -= 1;
            }
            if self.state.failures.swap(0, Ordering::Relaxed) > 0 {
                self.state.is_behind.store(false, Ordering::Relaxed);
                tracing::warn!(
                    "{}: compactions have resumed",
                    self.keyspace.path().display()
                );
            }
        }
        self.state.remove_abandoned(&self.keyspace);
        self.keyspace.tree.current_version().id() != before
    }

    /// Runs one compaction if a level has too many tables, as fjall's own thread does after each new run. While there are few runs, a
    /// compaction is postponed if its disk space would get ordinary writes refused.
    fn compact_levels(&self) -> fjall::Result<()> {
        let version = self.keyspace.tree.current_version();
        let levels = version.iter_levels().map(|level| level.size());
        let first_two: u64 = levels.filter(|bytes| *bytes > 0).take(2).sum();
        let (runs, first_bytes) = (version.l0().run_count(), version.l0().size());
        // A compaction is likely to pay once reads have spent as much time on the runs as it takes.
        let pays_for = |reads: &AtomicU64, bytes_per_run: u64| {
            let cost = reads
                .load(Ordering::Relaxed)
                .saturating_mul(bytes_per_run * runs as u64);
            cost > first_two.max(reclaim::TABLE_BYTES)
        };
        let pays_for_lookups = pays_for(&self.state.lookups, BYTES_PER_FILTER_CHECK);
        let pays_for_reads = pays_for_lookups || pays_for(&self.state.scans, BYTES_PER_SEEK);
        // All runs overlap the whole next level, which a compaction rewrites. It gains little while that level is larger than they are.
        let is_too_small = first_bytes < POSTPONED_BYTES
            && (self.state.is_seldom_read.load(Ordering::Relaxed)
                || !pays_for_reads && first_bytes < first_two - first_bytes);
        // With fewer runs than `L0_TABLES`, only the deeper levels can have work.
        if is_too_small
            && (usize::from(L0_TABLES)..POSTPONED_RUNS).contains(&runs)
            && self.space.has_room_to_spare()
        {
            return Ok(());
        }
        if runs < MANY_RUNS && self.space.should_delay_compaction(first_two) {
            return Ok(());
        }
        let is_much_read = pays_for_lookups && (2..usize::from(L0_TABLES)).contains(&runs);
        let next_level = (0..)
            .zip(version.iter_levels())
            .skip(1)
            .find(|(_, level)| !level.is_empty());
        let strategy = match next_level.filter(|_| is_much_read) {
            Some((next, _)) => Arc::new(PullDown(0, next)),
            None => Arc::clone(&self.keyspace.config.compaction_strategy),
        };
        // It would keep the replaced tables.
        drop(version);
        self.run_one(|seqno| self.keyspace.tree.compact(strategy, seqno))?;
        if is_much_read || !(2..usize::from(L0_TABLES)).contains(&runs) {
            self.state.lookups.store(0, Ordering::Relaxed);
            self.state.scans.store(0, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Runs a compaction. If it fails, marks its unfinished tables for removal.
    pub(super) fn run_one(
        &self,
        compaction: impl FnOnce(u64) -> Result<(), fjall::LsmError>,
    ) -> fjall::Result<()> {
        let first = self.keyspace.tree.get_next_table_id();
        let compacting = self.state.compacting.lock();
        let done = compaction(self.seqno());
        // Under heavy writes this thread never rests, and the replaced tables would stay during the next compaction.
        release_old_states(&self.database, &self.keyspace, &self.opening);
        MutexGuard::unlock_fair(compacting);
        done.map_err(|error| {
            self.state.abandon(&self.keyspace, first);
            error.into()
        })
    }

    /// Logs the failure. Returns the number of intervals to wait before the retry.
    fn failed(&self, error: fjall::Error) -> u32 {
        if reclaim::is_broken_off(&error) {
            // The engine closes.
            return MOST_WAITS;
        }
        let failures = self.state.failures.fetch_add(1, Ordering::Relaxed);
        let waits = 1_u32.checked_shl(failures).unwrap_or(MOST_WAITS);
        let is_behind = self.keyspace.tree.l0_run_count() >= MANY_RUNS;
        self.state.is_behind.store(is_behind, Ordering::Relaxed);
        let place = self.keyspace.path().display();
        let error = engine_error(error);
        self.space.note_error(&error);
        match error {
            Error::Full => tracing::warn!(
                "{place}: a compaction ran out of disk space, and will be retried. Deleted data takes space until it succeeds. \
                 Free space on the disk"
            ),
            error if verify::is_damage(&error) => {
                tracing::error!("{place}: a compaction has found a damaged table: {error}");
                self.failure
                    .record(verify::name_damaged_table(&self.dir, error));
                return MOST_WAITS;
            }
            error => tracing::error!(
                "{place}: a compaction failed, and will be retried: {error}. Reads continue. Writes continue until the backlog is too large"
            ),
        }
        waits.min(MOST_WAITS)
    }

    /// Deleted or overwritten values older than this sequence number may be dropped, because no snapshot sees them.
    fn seqno(&self) -> u64 {
        // Keeps snapshots from being opened meanwhile.
        let _opening = self.opening.write();
        oldest_seqno_in_use(&self.database)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::engine::lsm::tests::comes;
    use crate::engine::lsm::{LsmEngine, LsmOptions};
    use crate::engine::{Engine, Reader};

    /// Adds a run that overlaps all others.
    fn ingest(engine: &LsmEngine, number: u32) -> Result<()> {
        let record = |key: &str| {
            (
                Bytes::copy_from_slice(key.as_bytes()),
                Some(Bytes::copy_from_slice(&number.to_be_bytes())),
            )
        };
        let own = format!("key {number:03}");
        engine.ingest(&mut ["a", &own, "z"].map(record).into_iter())
    }

    fn state(engine: &LsmEngine) -> &CompactionState {
        &engine.compactor.as_ref().unwrap().state
    }

    fn failures(engine: &LsmEngine) -> u32 {
        state(engine).failures.load(Ordering::Relaxed)
    }

    fn runs(engine: &LsmEngine) -> usize {
        engine.keyspace.tree.l0_run_count()
    }

    #[test]
    fn runs_that_pile_up_during_a_slow_compaction_count_as_congestion() {
        let dir = tempfile::tempdir().unwrap();
        let gate = Arc::new(std::sync::Mutex::new(()));
        let of_filter = Arc::clone(&gate);
        let options = LsmOptions {
            obsolete: Some(Arc::new(move |_, _| of_filter.lock().is_err())),
            ..LsmOptions::kv()
        };
        let engine = LsmEngine::open(dir.path(), options).unwrap();
        let closed = gate.lock().unwrap();
        for number in 0..MOST_RUNS as u32 {
            if runs(&engine) >= MANY_RUNS {
                break;
            }
            assert!(!engine.is_congested());
            ingest(&engine, number).unwrap();
        }
        assert!(comes(|| engine.is_congested()));
        drop(closed);
        assert!(comes(|| !engine.is_congested()));
    }

    #[test]
    fn records_that_are_seldom_read_are_compacted_later() {
        let dir = tempfile::tempdir().unwrap();
        let engine = LsmEngine::open(dir.path(), LsmOptions::kv()).unwrap();
        engine.set_seldom_read(true);
        ingest(&engine, 0).unwrap();
        assert!(comes(|| runs(&engine) == 0), "the first run is only moved");
        for number in 1..POSTPONED_RUNS {
            ingest(&engine, number as u32).unwrap();
            assert_eq!(runs(&engine), number);
        }
        ingest(&engine, 0).unwrap();
        assert!(comes(|| runs(&engine) == 0));
    }

    #[test]
    fn many_scans_end_the_postponement_of_a_compaction() {
        let dir = tempfile::tempdir().unwrap();
        let engine = LsmEngine::open(dir.path(), LsmOptions::kv()).unwrap();
        // The next level is larger than the runs, so their compaction is postponed.
        let mut records = (0..50_000).map(|n| (format!("b {n:05}").into(), Some("v".into())));
        engine.ingest(&mut records).unwrap();
        assert!(comes(|| runs(&engine) == 0), "the first run is only moved");
        let count = u32::from(L0_TABLES) + 4;
        for number in 0..count {
            ingest(&engine, number).unwrap();
        }
        assert_eq!(runs(&engine), count as usize);
        for _ in 0..SCANS_PER_CHECK {
            assert_eq!(engine.scan(b"a", b"b").count(), 1);
        }
        assert!(comes(|| runs(&engine) == 0));
    }

    #[test]
    fn replaced_tables_are_deleted_although_some_view_is_always_open() {
        let dir = tempfile::tempdir().unwrap();
        let engine = LsmEngine::open(dir.path(), LsmOptions::kv()).unwrap();
        let older = engine.view();
        for number in 0..=u32::from(L0_TABLES) {
            ingest(&engine, number).unwrap();
        }
        assert!(comes(|| runs(&engine) < usize::from(L0_TABLES) - 1));
        let files = || writeback::numbers(&tables(&engine.keyspace)).unwrap();
        let has_replaced = || files().any(|file| !known(&engine.keyspace).contains(&file));
        // No further compaction ends.
        let _compacting = state(&engine).compacting.lock();
        ingest(&engine, 0).unwrap();
        let newer = engine.view();
        assert!(has_replaced());
        drop(older);
        ingest(&engine, 100).unwrap();
        assert!(comes(|| !has_replaced()));
        assert_eq!(newer.scan(b"", b"").count(), usize::from(L0_TABLES) + 3);
    }

    #[test]
    fn a_compaction_that_failed_leaves_nothing_and_is_tried_again() {
        let dir = tempfile::tempdir().unwrap();
        let engine = LsmEngine::open(dir.path(), LsmOptions::kv()).unwrap();
        engine.obsolete.fails.store(true, Ordering::Relaxed);
        for number in 0..20 {
            ingest(&engine, number).unwrap();
        }
        assert!(comes(|| failures(&engine) > 0));
        assert_eq!(engine.scan(b"", b"").count(), 22);
        engine.check().unwrap();
        engine.obsolete.fails.store(false, Ordering::Relaxed);
        assert!(comes(|| failures(&engine) == 0 && runs(&engine) < 20));
        assert_eq!(engine.scan(b"", b"").count(), 22);
        let files = || writeback::numbers(&tables(&engine.keyspace)).unwrap();
        let known = || known(&engine.keyspace);
        assert!(comes(|| files().all(|file| known().contains(&file))));
    }

    #[test]
    fn failing_compactions_stop_writes_while_the_directory_can_still_be_opened() {
        let dir = tempfile::tempdir().unwrap();
        let engine = LsmEngine::open(dir.path(), LsmOptions::kv()).unwrap();
        engine.obsolete.fails.store(true, Ordering::Relaxed);
        let refused = (0..255).find(|number| ingest(&engine, *number).is_err());
        let ingested = refused.unwrap() as usize;
        assert!(ingested >= MOST_RUNS);
        assert!(matches!(ingest(&engine, 0), Err(Error::Full)));
        assert!(comes(|| matches!(engine.check(), Err(Error::Full))));
        drop(engine);
        let engine = LsmEngine::open(dir.path(), LsmOptions::kv()).unwrap();
        assert_eq!(engine.scan(b"", b"").count(), ingested + 2);
        assert!(comes(|| runs(&engine) < MANY_RUNS));
        ingest(&engine, 0).unwrap();
        assert_eq!(engine.get(b"z").unwrap().unwrap(), [0; 4].as_slice());
    }
}
