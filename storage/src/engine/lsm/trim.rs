//! Deletes forgotten pairs while they are still in memory.
//!
//! A log entry lives for seconds: it is written, applied, and then covered by a checkpoint. Flushing it to a table is wasted work, and
//! competes for the disk with the log's fsync (8 to 10 ms of every 350 ms under SET -P 16). So whenever a range is forgotten, a separate
//! thread deletes the engine's pairs in that range. It then flushes the memtable at once, while nearly all of it is dead. The flush drops
//! each deleted pair with its value, and writes the rest.
//!
//! fjall keeps the state from before a flush, including the memtable, until the next flush, one checkpoint later. That can take as much
//! extra memory as the log between two checkpoints. So the thread releases that state once the flush is done.
//!
//! The logs of several Regions share the memtable, and their checkpoints end at about the same time. The flush waits for all of them.
//! Otherwise the first would bring the others' entries into tables, a moment before they are dead.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use fjall::{AbstractTree, Database, Keyspace, OwnedWriteBatch, PersistMode, Readable, UserKey};

use parking_lot::RwLock;

use super::append::Appender;
use super::background::Background;
use super::engine_error;
use super::failure::EngineFailure;
use super::keeper::FileKeeper;
use super::presync::Presync;
use super::space::DiskSpace;
use crate::{Error, Result};

/// Pairs deleted by one batch: the journal's lock is held for each and its fsync, and an acknowledgement may wait for it.
const PAIRS_PER_BATCH: usize = 256;

/// If others still need the whole log, the memtable is flushed from this size on. Earlier flushes would make small tables that each span
/// the whole retained log, since each holds the Raft state too. Compactions would then rewrite that log repeatedly.
const MUCH_ALIVE_BYTES: u64 = 64 << 20;

/// From this size on, the memtable is flushed even if no checkpoint ends.
const NEARLY_FULL_BYTES: u64 = super::LOG_MEMTABLE_BYTES / 8 * 7;

/// How often the thread checks the progress of a flush, which writes a megabyte or two in this time.
pub(super) const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How long a flush waits for the next log. The log of an idle Region reports no range.
const WAIT_FOR_LOG: Duration = Duration::from_millis(200);
/// The wait while most of the memtable is alive: the checkpoint of a busy Region may take much longer than the first one.
const WAIT_FOR_BUSY_LOG: Duration = Duration::from_secs(5);
/// The flush does not wait if the live part is at most the memtable's size divided by this.
const LITTLE_ALIVE_PARTS: u64 = 8;

/// The pairs with `start <= key < end`, which were not forgotten before.
pub(super) struct Forgotten {
    /// The first key of their log.
    pub(super) log: Vec<u8>,
    /// How many logs the engine has.
    pub(super) logs: usize,
    pub(super) start: Vec<u8>,
    pub(super) end: Vec<u8>,
}

/// The ranges that share a flush.
#[derive(Default)]
struct TrimBatch {
    logs: BTreeSet<Vec<u8>>,
    has_deleted: bool,
    /// The time since the last range arrived.
    waited: Duration,
}

impl TrimBatch {
    /// Whether the wait for the remaining logs is over.
    fn has_waited(&self, dead_bytes: u64, memtable_bytes: u64) -> bool {
        let wait = match dead_bytes < memtable_bytes / 2 {
            true => WAIT_FOR_BUSY_LOG,
            false => WAIT_FOR_LOG,
        };
        !self.logs.is_empty() && self.waited >= wait
    }
}

/// The thread that trims. `None` asks it to check the memtable's size. The second channel only closes.
pub(super) struct Trimmer(Background<(Sender<Option<Forgotten>>, Sender<()>)>);

impl Trimmer {
    /// Starts the thread. `open` is the other end of [`TrimWorker::closing`].
    pub(super) fn start(worker: TrimWorker, open: Sender<()>) -> Result<Self> {
        let (ranges, received) = channel();
        let thread = Background::spawn("trim", (ranges, open), move || {
            if let Err(error) = worker.run(&received) {
                worker.failure.record(error);
            }
        })?;
        Ok(Self(thread))
    }

    /// Asks the thread to delete the engine's pairs in a range.
    pub(super) fn trim(&self, range: Forgotten) {
        self.send(Some(range));
    }

    /// Asks the thread to flush the memtable, before it is so large that fjall would.
    pub(super) fn flush_if_nearly_full(&self, keyspace: &Keyspace) {
        if keyspace.tree.active_memtable().size() >= NEARLY_FULL_BYTES {
            self.send(None);
        }
    }

    fn send(&self, range: Option<Forgotten>) {
        let (ranges, _) = &self.0.sender;
        // An error means that the thread has ended after a failed write, which the next write will meet too.
        let _ = ranges.send(range);
    }
}

/// Releases all states but the newest, with their flushed memtables and replaced tables. Returns false if one is still needed. Snapshots
/// that are opened from now on see the newest state or a later one. Reads without a snapshot always see the newest.
pub(super) fn release_old_states(
    database: &Database,
    keyspace: &Keyspace,
    opening: &RwLock<()>,
) -> bool {
    // Keeps snapshots from being opened meanwhile.
    let _opening = opening.write();
    let snapshots = &database.supervisor.snapshot_tracker;
    if snapshots.open_snapshots() > 0 || keyspace.tree.sealed_memtable_count() > 0 {
        return false;
    }
    let mut states = keyspace.tree.get_version_history_lock();
    // Files that could not be deleted are deleted with the next flush.
    let _ = states.maintenance(keyspace.path(), snapshots.get());
    true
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
    /// Present if writes are not synced. Deletions are then not synced either.
    pub(super) presync: Option<Presync>,
    pub(super) space: DiskSpace,
    pub(super) keeper: Arc<FileKeeper>,
    pub(super) before_rest: fn(),
}

impl TrimWorker {
    fn run(&self, ranges: &Receiver<Option<Forgotten>>) -> Result<()> {
        let (mut releasing, mut round) = (false, TrimBatch::default());
        // The bytes of deleted pairs that the memtable still holds.
        let mut dead_bytes = 0;
        loop {
            let interval = match releasing {
                true => FLUSH_POLL_INTERVAL,
                false => WAIT_FOR_LOG,
            };
            let range = if releasing || !round.logs.is_empty() {
                ranges.recv_timeout(interval)
            } else {
                (self.before_rest)();
                ranges.recv().map_err(RecvTimeoutError::from)
            };
            let is_complete = match range {
                Ok(None) => self.memtable_bytes() >= NEARLY_FULL_BYTES,
                Ok(Some(range)) => {
                    let deleted_bytes = self.delete(&range.start, &range.end)?;
                    dead_bytes += deleted_bytes;
                    round.has_deleted |= deleted_bytes > 0;
                    round.waited = Duration::ZERO;
                    let is_mostly_dead = self.memtable_bytes().saturating_sub(dead_bytes)
                        <= self.memtable_bytes() / LITTLE_ALIVE_PARTS;
                    !round.logs.insert(range.log)
                        || round.logs.len() >= range.logs
                        || is_mostly_dead
                }
                Err(RecvTimeoutError::Timeout) => {
                    if releasing {
                        releasing =
                            !release_old_states(&self.database, &self.keyspace, &self.opening);
                        self.space.keep_for_flush(&self.keyspace);
                    }
                    round.waited += interval;
                    round.has_waited(dead_bytes, self.memtable_bytes())
                }
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            };
            if is_complete {
                releasing = true;
                if std::mem::take(&mut round).has_deleted
                    || self.memtable_bytes() >= MUCH_ALIVE_BYTES
                {
                    self.flush(&mut dead_bytes)?;
                }
            }
        }
    }

    fn memtable_bytes(&self) -> u64 {
        self.keyspace.tree.active_memtable().size()
    }

    /// Deletes the pairs in a range, and returns their size in bytes. On a full disk it leaves them to a compaction, and returns 0.
    fn delete(&self, start: &[u8], end: &[u8]) -> Result<u64> {
        let (keys, deleted_bytes) = self.keys(start, end).map_err(engine_error)?;
        // An unsynced batch may be torn while the next one is complete.
        let mode = match self.presync {
            Some(_) => PersistMode::Buffer,
            None => PersistMode::SyncData,
        };
        for keys in keys.chunks(PAIRS_PER_BATCH) {
            let mut batch = OwnedWriteBatch::with_capacity(self.database.clone(), keys.len())
                .durability(Some(mode));
            let mut bytes = 0;
            for key in keys {
                bytes += key.len();
                batch.remove(&self.keyspace, key.clone());
            }
            match self.appender.commit(batch, bytes, &self.failure) {
                Err(Error::Full) => return self.failure.check().map(|()| 0),
                done => done?,
            }
        }
        Ok(deleted_bytes)
    }

    fn flush(&self, dead_bytes: &mut u64) -> Result<()> {
        if let Some(presync) = &self.presync
            && let Err(error) = presync.run()
        {
            // The flush syncs the journal too, and gets the same error: the system reports it to each open descriptor.
            tracing::error!("sync of the log failed: {error}");
        }
        let alive = self.memtable_bytes().saturating_sub(*dead_bytes);
        if self.space.for_flush(alive).is_err() {
            // The next range brings the next attempt.
            self.space.keep_for_flush(&self.keyspace);
            return Ok(());
        }
        *dead_bytes = 0;
        self.flush_and_compact()
    }

    /// The keys in a range, and the bytes of their pairs. Drops its snapshot first, because a flush keeps all that a snapshot sees.
    fn keys(&self, start: &[u8], end: &[u8]) -> fjall::Result<(Vec<UserKey>, u64)> {
        let snapshot = self.database.snapshot();
        let (mut keys, mut bytes) = (Vec::new(), 0);
        for pair in snapshot.range(&self.keyspace, start..end) {
            let (key, value) = pair.into_inner()?;
            bytes += (key.len() + value.len()) as u64;
            keys.push(key);
        }
        Ok((keys, bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, TrimBatch, WAIT_FOR_BUSY_LOG, WAIT_FOR_LOG};

    #[test]
    fn a_flush_waits_longer_while_it_would_write_more_than_it_frees() {
        let after = |waited| TrimBatch {
            logs: [b"log".to_vec()].into(),
            waited,
            ..TrimBatch::default()
        };
        assert!(!after(Duration::ZERO).has_waited(60, 100));
        assert!(after(WAIT_FOR_LOG).has_waited(60, 100));
        assert!(!after(WAIT_FOR_LOG).has_waited(40, 100));
        assert!(after(WAIT_FOR_BUSY_LOG).has_waited(40, 100));
    }
}
