//! Flushes and compacts the log's engine, and waits while the disk is full.
//!
//! fjall's thread ends for good at its first error. But the engine needs it, because only that thread begins a new journal. So this module
//! holds the flush lock, and does the work that needs space. fjall's thread gets the lock afterwards, and finds nothing left to write.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread::{Builder, scope};
use std::time::Duration;

use fjall::compaction::Leveled;
use fjall::{AbstractTree, LsmError, PersistMode};
use lsm_tree::Memtable;

use super::compact::CompactionState;
use super::trim::{FLUSH_POLL_INTERVAL, TrimWorker};
use super::writeback::Writeback;
use super::{L0_TABLES, engine_error, tables};
use crate::{Error, Result};

/// The pause after an attempt that has found no room.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

impl TrimWorker {
    /// Seals the memtable, calls `once_sealed`, writes its live part to a table, and runs the compactions that are due then.
    pub(super) fn flush_and_compact(&self, once_sealed: impl FnOnce(&Arc<Memtable>)) -> Result<()> {
        let tree = &self.keyspace.tree;
        let flushing = tree.get_flush_lock();
        if self.appender.is_long() {
            // fjall deletes a journal only if a table has its last write. A compaction after the flush would drop that, if it is a deletion.
            let early = Arc::new(Leveled::default().with_l0_threshold(L0_TABLES - 1));
            self.with_room(|seqno| tree.compact(early.clone(), seqno))?;
        }
        let memtable = tree.active_memtable();
        let sealed = self.appender.seal_memtable(&self.keyspace);
        // No table may be ahead of the journal on disk.
        let synced = sealed.and_then(|()| self.database.persist(PersistMode::SyncData));
        synced.map_err(engine_error)?;
        // The log goes on meanwhile, and must not take the claimed room.
        self.space.keep_for_flush(&self.keyspace);
        self.keeper.wake();
        once_sealed(&memtable);
        let live = self.live_part(memtable);
        let writeback = Writeback::new(tables(&self.keyspace));
        scope(|scope| {
            let (_running, ended) = channel();
            let thread = Builder::new().name("writeback".to_owned());
            // Only speed depends on this thread.
            let _ = thread.spawn_scoped(scope, move || follow(writeback, &ended));
            // After a start, older memtables may be sealed too. No newer one may overtake them.
            if tree.sealed_memtable_count() == 1 {
                self.with_room(|seqno| live.flush(&self.keyspace, seqno))?;
            }
            drop(live);
            self.with_room(|seqno| tree.flush(&flushing, seqno).map(drop))
        })?;
        self.space.keep_for_flush(&self.keyspace);
        let strategy = &self.keyspace.config.compaction_strategy;
        loop {
            let before = tree.current_version().id();
            self.with_room(|seqno| tree.compact(strategy.clone(), seqno))?;
            if tree.current_version().id() == before {
                break;
            }
        }
        drop(flushing);
        // The lock is not fair. If the next flush took it at once, fjall's thread could not begin a journal for it.
        let _ = self.closing.recv_timeout(FLUSH_POLL_INTERVAL);
        Ok(())
    }

    /// Repeats `work` until the disk has room for it, or the engine closes. Each attempt writes new files, so no fsync is retried.
    fn with_room(&self, work: impl Fn(u64) -> Result<(), LsmError>) -> Result<()> {
        let state = CompactionState::default();
        let snapshots = &self.database.supervisor.snapshot_tracker;
        loop {
            let first = self.keyspace.tree.get_next_table_id();
            let done = work(snapshots.get_seqno_safe_to_gc()).map_err(|it| engine_error(it.into()));
            match done.inspect_err(|error| self.space.note_error(error)) {
                Err(Error::Full) => tracing::warn!(
                    "the disk is full: this node cannot write its Raft log to a table file. Free space on the disk"
                ),
                done => return done,
            }
            state.abandon(&self.keyspace, first);
            // fjall's thread compacts at the start. Its unfinished tables must not pass for abandoned.
            if self.database.active_compactions() == 0 {
                state.remove_abandoned(&self.keyspace);
            }
            if self.closing.recv_timeout(RETRY_INTERVAL) != Err(RecvTimeoutError::Timeout) {
                return Err(Error::Full);
            }
        }
    }
}

fn follow(mut writeback: Writeback, ended: &Receiver<()>) {
    while ended.recv_timeout(FLUSH_POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        writeback.follow();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::lsm::tests::comes;
    use crate::engine::lsm::trim::MOST_COPIED_PAIRS;
    use crate::engine::lsm::{LsmEngine, LsmOptions};
    use crate::engine::{Durability, Engine, Reader, WriteBatch};

    #[test]
    fn a_flush_waits_for_room_while_the_log_continues() {
        let dir = tempfile::tempdir().unwrap();
        let engine = LsmEngine::open(dir.path(), LsmOptions::raft()).unwrap();
        let write = |key: &'static str| {
            let mut batch = WriteBatch::new();
            batch.put(key, "value");
            engine.write(batch, Durability::Synced).unwrap();
        };
        let tree = &engine.keyspace.tree;
        let manifest = format!("v{}", tree.current_version().id() + 1);
        let manifest = engine.keyspace.path().join(manifest);
        std::os::unix::fs::symlink("/dev/full", &manifest).unwrap();
        // Too many live pairs for a copy, and much to free.
        let mut batch = WriteBatch::new();
        batch.put("a", vec![0; 4 << 20]);
        (0..=MOST_COPIED_PAIRS).for_each(|nth| batch.put(format!("b{nth}"), ""));
        engine.write(batch, Durability::Synced).unwrap();
        // Each attempt takes a sequence number for its manifest.
        let seqno = || engine.database.supervisor.seqno.get();
        let before = seqno();
        engine.forget(b"a", b"b");
        assert!(comes(|| seqno() >= before + 2));
        write("c");
        assert_eq!(tree.table_count(), 0);
        std::fs::remove_file(manifest).unwrap();
        assert!(comes(|| tree.table_count() == 1));
        assert_eq!(tables(&engine.keyspace).read_dir().unwrap().count(), 1);
        drop(engine);
        let engine = LsmEngine::open(dir.path(), LsmOptions::raft()).unwrap();
        assert_eq!(engine.scan(b"b", b"").count(), MOST_COPIED_PAIRS + 2);
    }
}
