//! Syncs the journal without holding its lock.
//!
//! With `appendfsync everysec`, one sync covers up to a second of writes. fjall holds the journal's lock while it waits for the disk, which
//! blocks appends for 30 to 77 ms under MSET at -P 16, and for seconds on a disk in trouble. So this module syncs the file through a separate
//! descriptor while writes continue. That covers all committed batches: each is written to the file at once, and fjall syncs a journal before
//! it begins the next one.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::failure::EngineFailure;
use super::journal::newest_journal;
use crate::Result;

/// Syncs the journal of a database.
pub(super) struct JournalSyncer {
    /// Locked during a sync. Otherwise a second sync could succeed before the failure of the first is recorded.
    dir: Mutex<PathBuf>,
}

impl JournalSyncer {
    /// For the database in `dir`.
    pub(super) fn new(dir: &Path) -> Self {
        Self {
            dir: Mutex::new(dir.to_owned()),
        }
    }

    /// Syncs the newest journal. An error goes into `failure`, because the system may have dropped the data that it could not write.
    pub(super) fn sync(&self, failure: &EngineFailure) -> Result<()> {
        let dir = self.dir.lock();
        failure.check()?;
        sync_newest(&dir).map_err(|error| failure.record(error.into()))
    }
}

fn sync_newest(dir: &Path) -> io::Result<()> {
    let newest = newest_journal(dir)?.ok_or(ErrorKind::NotFound)?;
    match File::open(&newest) {
        Ok(journal) => journal.sync_data(),
        // fjall deletes a journal only after it has synced it, and has begun a newer one.
        Err(error) if error.kind() == ErrorKind::NotFound && newest_journal(dir)?.is_some() => {
            Ok(())
        }
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_journal_is_synced() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("9.jnl"), b"batch").unwrap();
        sync_newest(dir.path()).unwrap();
        let cannot_be_opened = |name: &str| {
            let path = dir.path().join(name);
            std::os::unix::fs::symlink(&path, &path).unwrap();
        };
        cannot_be_opened("8.jnl");
        sync_newest(dir.path()).unwrap();
        cannot_be_opened("10.jnl");
        sync_newest(dir.path()).unwrap_err();
    }

    #[test]
    fn a_missing_journal_is_an_error_that_lasts() {
        let dir = tempfile::tempdir().unwrap();
        let (syncer, failure) = (JournalSyncer::new(dir.path()), EngineFailure::default());
        syncer.sync(&failure).unwrap_err();
        std::fs::write(dir.path().join("9.jnl"), b"batch").unwrap();
        syncer.sync(&failure).unwrap_err();
    }
}
