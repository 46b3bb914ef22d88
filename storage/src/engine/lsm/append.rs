//! Appends batches to the journal, only into blocks that the file owns already.
//!
//! fjall takes no write after one has failed. A check of the free space cannot prevent that, because another program may take the space
//! a moment later. So the blocks are allocated first. If that fails, fjall is not touched, and the write may be tried again.

use std::fs::{File, OpenOptions};
use std::io::{self, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fjall::{Keyspace, OwnedWriteBatch};
use parking_lot::Mutex;

use super::failure::EngineFailure;
use super::high_water::HighWaterMark;
use super::journal::{self, Batches, JournalContent, newest_journal, number_of};
use super::zeros::Zeros;
use super::{deleted, engine_error};
use crate::engine::reserve::reserve_blocks;
use crate::{Error, Result};

/// The bytes that are allocated beyond a write. The next writes need no system call for it.
const AHEAD_BYTES: u64 = 1 << 20;

/// fjall creates a journal as a hole of this length. A journal of any other length ends with its last batch.
pub(super) const NEW_JOURNAL_BYTES: u64 = 64 << 20;
/// At a flush, fjall begins the next journal if more than this is written.
const ROTATION_BYTES: u64 = 64_000_000;

/// How often, and how many times, to look for that journal. Then writes go on, and the next allocation finds it.
const ROTATION_POLL_INTERVAL: Duration = Duration::from_micros(200);
const ROTATION_POLLS: usize = 1000;

/// The only way into an engine's journal.
pub(super) struct Appender {
    dir: PathBuf,
    zeros: Option<Zeros>,
    /// Held while the journal is written.
    end: Mutex<JournalEnd>,
}

#[derive(Default)]
struct JournalEnd {
    /// The file stays open, so that a lack of descriptors does not stop the log.
    journal: Option<(PathBuf, File)>,
    written_bytes: u64,
    allocated_bytes: u64,
    /// The mark for the last batch, which may not be synced yet.
    last_batch: Option<HighWaterMark>,
}

impl Appender {
    /// For the database in `dir`.
    pub(super) fn new(dir: &Path, zeros: Option<Zeros>) -> Self {
        Self {
            dir: dir.to_owned(),
            zeros,
            end: Mutex::default(),
        }
    }

    /// Commits a batch whose keys and values take `bytes`. Without room it writes nothing. An error of the write goes into `failure`.
    /// The batch gets a sequence number of at least `least_seqno`. Returns the mark that is true once the batch is synced.
    pub(super) fn commit(
        &self,
        batch: OwnedWriteBatch,
        bytes: usize,
        least_seqno: u64,
        failure: &EngineFailure,
    ) -> Result<Option<HighWaterMark>> {
        let mut end = self.end.lock();
        let encoded_bytes = journal::size_of_batch(batch.len(), bytes);
        if end.written_bytes + encoded_bytes > end.allocated_bytes {
            end.follow(&self.dir);
            end.allocate(encoded_bytes + AHEAD_BYTES)?;
        }
        end.written_bytes += encoded_bytes;
        let _writing = self.zeros.as_ref().map(|zeros| zeros.writing(bytes));
        batch
            .commit()
            .map_err(|error| failure.record(engine_error(error)))?;
        let journal = end.journal.as_ref().and_then(|(path, _)| number_of(path));
        end.last_batch = journal.map(|journal| HighWaterMark {
            journal,
            seqno: least_seqno,
        });
        Ok(end.last_batch)
    }

    /// The mark that is true once everything that was committed so far is synced.
    pub(super) fn last_batch(&self) -> Option<HighWaterMark> {
        self.end.lock().last_batch
    }

    /// Fails if another program has deleted, moved or replaced the journal. Checks nothing while a batch is being committed.
    pub(super) fn check_journal(&self) -> Result<()> {
        let end = self.end.try_lock();
        let Some((path, file)) = end.as_ref().and_then(|end| end.journal.as_ref()) else {
            return Ok(());
        };
        if !deleted::is_gone(path) && !is_replaced(path, file) {
            return Ok(());
        }
        // fjall deletes a journal only after it has begun a newer one.
        match newest_journal(&self.dir) {
            Ok(Some(newest)) if number_of(&newest) > number_of(path) => Ok(()),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Ok(()),
            _ => Err(deleted::error(path)),
        }
    }

    /// Runs `work` while no batch is being committed.
    pub(super) fn between_writes<T>(&self, work: impl FnOnce() -> T) -> T {
        let _end = self.end.lock();
        work()
    }

    /// Whether the next flush begins a new journal.
    pub(super) fn is_long(&self) -> bool {
        self.end.lock().written_bytes > ROTATION_BYTES
    }

    /// Whether the next journal must begin soon, because a restart reads this one into memory.
    pub(super) fn is_too_long(&self) -> bool {
        self.end.lock().written_bytes > 2 * ROTATION_BYTES
    }

    /// Seals the memtable. If fjall's thread then begins a new journal, writes wait for it, because it has no blocks yet.
    pub(super) fn seal_memtable(&self, keyspace: &Keyspace) -> fjall::Result<()> {
        let mut end = self.end.lock();
        if keyspace.rotate_memtable()? {
            for _ in 0..ROTATION_POLLS {
                if end.written_bytes <= ROTATION_BYTES {
                    break;
                }
                std::thread::park_timeout(ROTATION_POLL_INTERVAL);
                end.follow(&self.dir);
            }
        }
        Ok(())
    }
}

/// Whether `path` names another file than the open one. Both tests are needed, because some network file systems get either of them wrong.
fn is_replaced(path: &Path, file: &File) -> bool {
    let open = file.metadata().ok().filter(|open| open.nlink() == 0);
    open.is_some_and(|open| path.metadata().is_ok_and(|named| named.ino() != open.ino()))
}

impl JournalEnd {
    /// Moves on to the newest journal. After an error, the next call tries again.
    fn follow(&mut self, dir: &Path) {
        if let Ok(Some(newest)) = newest_journal(dir)
            && self
                .journal
                .as_ref()
                .is_none_or(|(path, _)| number_of(path) < number_of(&newest))
            && let Ok(end) = Self::of(newest)
        {
            *self = Self {
                last_batch: self.last_batch,
                ..end
            };
        }
    }

    fn of(path: PathBuf) -> io::Result<Self> {
        let file = OpenOptions::new().read(true).write(true).open(&path)?;
        let mut written_bytes = file.metadata()?.len();
        if written_bytes == NEW_JOURNAL_BYTES {
            let mut batches = Batches::new(BufReader::new(&file));
            written_bytes = 0;
            while let JournalContent::Whole { .. } = batches.next()? {
                written_bytes = batches.position;
            }
        }
        Ok(Self {
            journal: Some((path, file)),
            written_bytes,
            allocated_bytes: written_bytes,
            last_batch: None,
        })
    }

    /// Fails only for a lack of space. The write itself finds any other fault.
    fn allocate(&mut self, bytes: u64) -> Result<()> {
        if let Some((_, file)) = &self.journal
            && let Err(Error::Full) =
                reserve_blocks(file, self.written_bytes, bytes).map_err(Error::full_or_io)
        {
            return Err(Error::Full);
        }
        self.allocated_bytes = self.written_bytes + bytes;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::lsm::{LsmEngine, LsmOptions};
    use crate::engine::{Durability, Engine, WriteBatch};

    fn write(engine: &LsmEngine, bytes: usize) {
        let mut batch = WriteBatch::new();
        batch.put("key", vec![1; bytes]);
        batch.delete("other");
        engine.write(batch, Durability::Buffered).unwrap();
        let found = JournalEnd::of(newest_journal(&engine.dir).unwrap().unwrap()).unwrap();
        assert_eq!(
            engine.appender.end.lock().written_bytes,
            found.written_bytes
        );
        let blocks = found.journal.unwrap().1.metadata().unwrap().blocks();
        assert!(blocks * 512 >= found.written_bytes + AHEAD_BYTES);
    }

    #[test]
    fn new_recovered_and_rotated_journals_are_preallocated() {
        let dir = tempfile::tempdir().unwrap();
        let options = LsmOptions {
            zeros_ahead: false,
            ..LsmOptions::raft()
        };
        write(&LsmEngine::open(dir.path(), options.clone()).unwrap(), 10);
        let engine = LsmEngine::open(dir.path(), options).unwrap();
        write(&engine, ROTATION_BYTES as usize);
        assert!(engine.appender.is_long());
        engine.keyspace.rotate_memtable_and_wait().unwrap();
        write(&engine, 2 * AHEAD_BYTES as usize);
        assert!(!engine.appender.is_long());
    }
}
