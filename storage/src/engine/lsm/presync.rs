//! Syncs most of the journal without holding its lock.
//!
//! With `appendfsync everysec`, one sync covers up to a second of writes. fjall holds the journal's lock while it waits for the disk, which
//! blocks appends for 30 to 77 ms under MSET at -P 16. A memtable flush starts with such a sync too. So before either, this module syncs
//! the file through a separate descriptor while writes continue. fjall then only has to sync the writes made meanwhile. Durability still
//! depends on fjall's own sync.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::journal::newest_journal;

/// The second pass syncs the writes made during the first.
const PASSES: usize = 2;

/// Syncs the journal of a database.
#[derive(Clone)]
pub(super) struct Presync {
    dir: PathBuf,
}

impl Presync {
    /// For the database in `dir`.
    pub(super) fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_owned(),
        }
    }

    /// Syncs the newest journal. An error is as fatal as one of fjall's own sync, which will get it too: the system reports it once to each
    /// open descriptor, and may have dropped the data that it could not write.
    pub(super) fn run(&self) -> io::Result<()> {
        for _ in 0..PASSES {
            let Some(newest) = newest_journal(&self.dir)? else {
                return Ok(());
            };
            match File::open(newest) {
                Ok(journal) => journal.sync_data()?,
                // The journal was deleted meanwhile. So there is a newer one, which was synced when it was created.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_journal_is_synced() {
        let dir = tempfile::tempdir().unwrap();
        let presync = Presync::new(dir.path());
        presync.run().unwrap();
        std::fs::write(dir.path().join("9.jnl"), b"batch").unwrap();
        presync.run().unwrap();
        let cannot_be_opened = |name: &str| {
            let path = dir.path().join(name);
            std::os::unix::fs::symlink(&path, &path).unwrap();
        };
        cannot_be_opened("8.jnl");
        presync.run().unwrap();
        cannot_be_opened("10.jnl");
        presync.run().unwrap_err();
    }

    #[test]
    fn a_directory_that_is_gone_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let presync = Presync::new(dir.path());
        drop(dir);
        assert_eq!(presync.run().unwrap_err().kind(), ErrorKind::NotFound);
    }
}
