//! Drops forgotten pairs while they are still in memory, and decides when the log's memtable is flushed.
//!
//! A log entry lives for seconds: it is written, applied, and then covered by a checkpoint. Flushing it to a table is wasted work, and
//! competes for the disk with the log's fsync. So whenever a range is forgotten, a thread replaces the memtable with a copy of its live
//! part. That writes nothing. A restart finds the dead pairs in the journal again, and forgets them again.
//!
//! Only a flush lets old journals go. It has two steps. The memtable is sealed when a checkpoint ends, and then holds the entries that
//! arrived during that checkpoint, and those of Regions whose checkpoints still run. It is written once these are forgotten too.
//!
//! fjall keeps the state from before a flush, including the memtable, until the next flush. So the thread releases that state itself.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use fjall::{AbstractTree, Database, Keyspace};
use lsm_tree::Memtable;
use parking_lot::RwLock;

use super::append::Appender;
use super::background::Background;
use super::failure::EngineFailure;
use super::keeper::FileKeeper;
use super::memtable::LivePart;
use super::obsolete::Obsolete;
use super::space::DiskSpace;
use super::syncer::JournalSyncer;
use crate::Result;

/// From this size on, the memtable is flushed even if no checkpoint ends.
const NEARLY_FULL_BYTES: u64 = super::LOG_MEMTABLE_BYTES / 8 * 7;

/// Writes wait for a copy, about a microsecond for each pair. A memtable with more live pairs is flushed instead.
pub(super) const MOST_COPIED_PAIRS: usize = 4096;

/// The same while flushes are postponed, because they would make writes wait even longer.
const MOST_COPIED_PAIRS_INSTEAD_OF_FLUSH: usize = 256 << 10;

/// A flush begins with a sync that blocks writes. So many syncs before it keep that one short: each covers the writes made during the last.
const EARLY_SYNCS: usize = 2;

/// A memtable is left alone until its size divided by this is dead. Otherwise each of many Regions would cause a copy.
const DEAD_PARTS: u64 = 4;

/// While the tables are larger, each trim is followed by a flush. Flushes cause the compactions that drop forgotten pairs from tables.
const LARGE_TABLES_BYTES: u64 = 16 << 20;

/// A sealed memtable is written at once if no more than this is alive.
const LITTLE_ALIVE_BYTES: u64 = 1 << 20;

/// How long a sealed memtable waits for the next checkpoint.
const WAIT_FOR_CHECKPOINT: Duration = Duration::from_secs(2);

/// How often the thread checks the progress of a flush, which writes a megabyte or two in this time.
pub(super) const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A message to the thread.
enum TrimRequest {
    /// A checkpoint has ended for the log that begins with this key.
    Trim(Vec<u8>),
    /// The memtable may be nearly full.
    CheckSize,
}

/// The handle of the thread that trims.
pub(super) struct Trimmer {
    /// The second channel only closes.
    thread: Background<(Sender<TrimRequest>, Sender<()>)>,
    /// Shared with [`TrimWorker::postpones`].
    pub(super) postpones: Arc<AtomicBool>,
}

impl Trimmer {
    /// Starts the thread. `open` is the other end of [`TrimWorker::closing`].
    pub(super) fn start(worker: TrimWorker, open: Sender<()>) -> Result<Self> {
        let (requests, received) = channel();
        let postpones = Arc::clone(&worker.postpones);
        let thread = Background::spawn("trim", (requests, open), move || {
            if let Err(error) = worker.run(&received) {
                worker.failure.record(error);
            }
        })?;
        Ok(Self { thread, postpones })
    }

    /// Tells the thread that the range from `start` on was forgotten.
    pub(super) fn trim(&self, start: &[u8]) {
        self.send(TrimRequest::Trim(start.to_vec()));
    }

    /// Asks the thread to flush the memtable, before it is so large that fjall would.
    pub(super) fn flush_if_nearly_full(&self, keyspace: &Keyspace) {
        if is_nearly_full(keyspace) {
            self.send(TrimRequest::CheckSize);
        }
    }

    fn send(&self, request: TrimRequest) {
        let (requests, _) = &self.thread.sender;
        // An error means that the thread has ended after a failed write, which the next write will meet too.
        let _ = requests.send(request);
    }
}

fn is_nearly_full(keyspace: &Keyspace) -> bool {
    keyspace.tree.active_memtable().size() >= NEARLY_FULL_BYTES
}

/// What a trim has done with the active memtable.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trimmed {
    /// Nothing in it is forgotten, because a member or a backup needs the whole log.
    AllNeeded,
    LittleDead,
    Copied,
    TooManyToCopy,
}

/// Releases the states that no snapshot sees, with their flushed memtables and replaced tables. Returns false if an old one may still be
/// needed. Snapshots that are opened from now on see the newest state or a later one. Reads without a snapshot always see the newest.
pub(super) fn release_old_states(
    database: &Database,
    keyspace: &Keyspace,
    opening: &RwLock<()>,
) -> bool {
    // Keeps snapshots from being opened meanwhile.
    let _opening = opening.write();
    if keyspace.tree.sealed_memtable_count() > 0 {
        return false;
    }
    let snapshots = &database.supervisor.snapshot_tracker;
    // The last snapshot may close at any time, so this comes first.
    let is_all = snapshots.open_snapshots() == 0;
    let seqno = oldest_seqno_in_use(database);
    let mut states = keyspace.tree.get_version_history_lock();
    // Files that could not be deleted are deleted with the next flush.
    let _ = states.maintenance(keyspace.path(), seqno);
    is_all
}

/// No snapshot sees what was replaced before this sequence number. While some are open, fjall renews it only with a flush or an ingestion.
/// The caller keeps snapshots from being opened.
pub(super) fn oldest_seqno_in_use(database: &Database) -> u64 {
    let snapshots = &database.supervisor.snapshot_tracker;
    match snapshots.open_snapshots() {
        0 => snapshots.get(),
        _ => snapshots.get_seqno_safe_to_gc(),
    }
}

/// The state of the trim thread.
pub(super) struct TrimWorker {
    pub(super) database: Database,
    pub(super) keyspace: Keyspace,
    /// Held while a snapshot of the database is being opened.
    pub(super) opening: Arc<RwLock<()>>,
    pub(super) appender: Arc<Appender>,
    pub(super) failure: Arc<EngineFailure>,
    /// Disconnected when the engine closes.
    pub(super) closing: Receiver<()>,
    pub(super) obsolete: Arc<Obsolete>,
    /// Present if writes are not synced one by one.
    pub(super) syncer: Option<Arc<JournalSyncer>>,
    /// See [`crate::engine::Engine::postpone_flushes`].
    pub(super) postpones: Arc<AtomicBool>,
    pub(super) space: DiskSpace,
    pub(super) keeper: Arc<FileKeeper>,
    pub(super) before_rest: fn(),
}

impl TrimWorker {
    fn run(&self, requests: &Receiver<TrimRequest>) -> Result<()> {
        let mut releasing = false;
        loop {
            let request = if releasing {
                requests.recv_timeout(FLUSH_POLL_INTERVAL)
            } else {
                (self.before_rest)();
                requests.recv().map_err(RecvTimeoutError::from)
            };
            match request {
                Ok(TrimRequest::CheckSize) if !is_nearly_full(&self.keyspace) => continue,
                Ok(_) => while self.trim_and_flush(requests)? {},
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
            releasing = !release_old_states(&self.database, &self.keyspace, &self.opening);
            self.space.keep_for_flush(&self.keyspace);
        }
    }

    pub(super) fn live_part(&self, memtable: Arc<Memtable>) -> LivePart {
        let forgotten = self.obsolete.forgotten();
        LivePart {
            memtable,
            forgotten,
        }
    }

    fn active(&self) -> LivePart {
        self.live_part(self.keyspace.tree.active_memtable())
    }

    /// Trims the memtable, and flushes it if that is due. Returns whether it has taken another request meanwhile.
    fn trim_and_flush(&self, requests: &Receiver<TrimRequest>) -> Result<bool> {
        requests.try_iter().for_each(drop);
        let trimmed = self.trim();
        let frees_much = match trimmed {
            // Each table holds the Raft state too, and so spans the whole log. With many small ones, compactions would rewrite it often.
            Trimmed::AllNeeded | Trimmed::LittleDead => false,
            Trimmed::Copied => self.keyspace.disk_space() >= LARGE_TABLES_BYTES,
            Trimmed::TooManyToCopy => true,
        };
        if !(frees_much || self.appender.is_long() || is_nearly_full(&self.keyspace)) {
            return Ok(false);
        }
        release_old_states(&self.database, &self.keyspace, &self.opening);
        if let Some(syncer) = &self.syncer {
            for _ in 0..EARLY_SYNCS {
                syncer.sync(&self.failure)?;
                // The sync may just have shown that the disk is slow. The next range brings the next attempt.
                if self.postpones_flush() {
                    return Ok(false);
                }
            }
        }
        if self.space.for_flush(self.active().size().1).is_err() {
            // The next range brings the next attempt.
            return Ok(false);
        }
        let may_wait = trimmed != Trimmed::AllNeeded && self.space.has_room_to_spare();
        let mut has_request = false;
        self.flush_and_compact(|sealed| {
            has_request = may_wait && self.wait_until_dead(sealed, requests);
        })?;
        Ok(has_request)
    }

    fn postpones_flush(&self) -> bool {
        self.postpones.load(Ordering::Relaxed)
            && !self.appender.is_too_long()
            && !is_nearly_full(&self.keyspace)
    }

    /// Waits until little of a sealed memtable is alive, but for no more than two checkpoints of a log. Returns whether it took a request.
    fn wait_until_dead(&self, sealed: &Arc<Memtable>, requests: &Receiver<TrimRequest>) -> bool {
        // Waiting keeps the dead pairs in memory too.
        let little_bytes = LITTLE_ALIVE_BYTES.max(sealed.size() / DEAD_PARTS);
        let mut logs = BTreeSet::new();
        while self.live_part(Arc::clone(sealed)).size().1 > little_bytes {
            let Ok(first) = requests.recv_timeout(WAIT_FOR_CHECKPOINT) else {
                break;
            };
            for request in std::iter::once(first).chain(requests.try_iter()) {
                let is_first_of_log = match request {
                    TrimRequest::Trim(log) => logs.insert(log),
                    TrimRequest::CheckSize => false,
                };
                if !is_first_of_log {
                    return true;
                }
            }
        }
        !logs.is_empty()
    }

    /// Replaces the active memtable with its live part, if that is quick and frees much.
    fn trim(&self) -> Trimmed {
        let live = self.active();
        if !live.has_forgotten() {
            return Trimmed::AllNeeded;
        }
        let ((pairs, bytes), all_bytes) = (live.size(), live.memtable.size());
        if bytes > all_bytes - all_bytes / DEAD_PARTS {
            return Trimmed::LittleDead;
        }
        let most_pairs = match self.postpones_flush() {
            true => MOST_COPIED_PAIRS_INSTEAD_OF_FLUSH,
            false => MOST_COPIED_PAIRS,
        };
        if pairs > most_pairs {
            return Trimmed::TooManyToCopy;
        }
        // The ranges are read again, because one may have been cancelled and written since. `live` frees the memtable, after the lock.
        self.appender
            .between_writes(|| self.active().replace_active(&self.keyspace));
        Trimmed::Copied
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use bytes::Bytes;

    use super::*;
    use crate::engine::lsm::tests::comes;
    use crate::engine::lsm::{LsmEngine, LsmOptions};
    use crate::engine::{Durability, Engine, Reader, WriteBatch};

    const MEBIBYTE: usize = 1 << 20;

    fn open(dir: &tempfile::TempDir) -> LsmEngine {
        LsmEngine::open(dir.path(), LsmOptions::raft()).unwrap()
    }

    /// Appends entries that share the returned value, each with a Raft state.
    fn append(engine: &LsmEngine, indexes: Range<u8>, bytes: usize) -> Bytes {
        let value = Bytes::from(vec![0; bytes]);
        for index in indexes {
            let mut batch = WriteBatch::new();
            batch.put(vec![0, index], value.clone());
            batch.put("state", vec![index]);
            engine.write(batch, Durability::Buffered).unwrap();
        }
        value
    }

    fn truncate(engine: &LsmEngine, first: u8) {
        engine.forget(&[0, 0], &[0, first]);
    }

    fn entries(engine: &LsmEngine) -> usize {
        engine.scan(&[0], &[1]).count()
    }

    #[test]
    fn forgotten_entries_leave_memory_without_a_write() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(&dir);
        let forgotten = append(&engine, 0..90, 1000);
        append(&engine, 90..100, 1000);
        let writes = engine.database.supervisor.seqno.get();
        assert_eq!(entries(&engine), 100, "a scan must not keep them in memory");
        truncate(&engine, 90);
        assert!(comes(|| forgotten.is_unique()));
        assert_eq!(entries(&engine), 10);
        assert_eq!(engine.database.supervisor.seqno.get(), writes);
        drop(engine);
        let engine = open(&dir);
        truncate(&engine, 90);
        assert!(comes(|| entries(&engine) == 10));
    }

    #[test]
    fn a_journal_ends_without_its_entries_reaching_a_table() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(&dir);
        let tree = &engine.keyspace.tree;
        append(&engine, 0..65, MEBIBYTE);
        truncate(&engine, 40);
        assert!(comes(|| tree.sealed_memtable_count() == 1));
        truncate(&engine, 65);
        assert!(comes(|| tree.table_count() == 1));
        assert!(engine.keyspace.disk_space() < MEBIBYTE as u64);
        assert!(comes(|| engine.database.journal_count() == 1));
        drop(engine);
        assert_eq!(open(&dir).get(b"state").unwrap().unwrap(), [64].as_slice());
    }

    #[test]
    fn a_long_log_that_is_still_needed_moves_from_memory_to_tables() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(&dir);
        append(&engine, 0..65, MEBIBYTE);
        let in_memory = || engine.keyspace.tree.version_memtable_size_sum();
        assert!(in_memory() > 64 << 20, "nobody has flushed it yet");
        truncate(&engine, 0);
        assert!(comes(|| in_memory() < 1 << 20));
        assert_eq!(entries(&engine), 65);
    }

    #[test]
    fn a_copy_keeps_deletions_and_the_newest_values() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(&dir);
        append(&engine, 9..10, 10);
        engine.keyspace.rotate_memtable_and_wait().unwrap();
        let mut batch = WriteBatch::new();
        batch.delete(vec![0, 9]);
        engine.write(batch, Durability::Buffered).unwrap();
        append(&engine, 0..9, 1000);
        let newest = append(&engine, 8..9, 5);
        truncate(&engine, 8);
        assert!(comes(|| entries(&engine) == 1));
        assert_eq!(engine.get(&[0, 8]).unwrap(), Some(newest));
    }

    #[test]
    fn no_write_is_lost_during_a_copy() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(&dir);
        for index in 0..20_000u32 {
            let mut batch = WriteBatch::new();
            batch.put(index.to_be_bytes().to_vec(), "value");
            engine.write(batch, Durability::Buffered).unwrap();
            let first = index.saturating_sub(100).to_be_bytes();
            engine.forget(&[0; 4], &first);
            assert!(engine.get(&first).unwrap().is_some(), "{index}");
        }
    }
}
