//! Lets a recovered journal continue like a new one: in place, in a file of full length.
//!
//! fjall truncates a recovered journal to its contents, and opens it with `O_APPEND`. Each write then changes the file's length, so its
//! `fdatasync` must also commit the file system's journal. That takes three device writes instead of one, until the next journal begins.
//!
//! fjall has no option for this, and no way to begin a new journal early. So this module changes the mode of fjall's open file. The file is
//! then in the same state as if the process had never stopped.

use std::fs::{self, File};
use std::io;
use std::os::fd::{BorrowedFd, RawFd};
use std::path::Path;

use rustix::fs::{OFlags, SeekFrom, fcntl_getfl, fcntl_setfl, seek};

use super::append::NEW_JOURNAL_BYTES;
use super::journal::newest_journal;

/// Call it right after fjall has opened the database in `dir`, before any other thread uses the database. After an error, the journal is
/// still valid, and only slower.
pub(super) fn write_in_place(dir: &Path) -> io::Result<()> {
    let Some(path) = newest_journal(dir)? else {
        return Ok(());
    };
    let path = fs::canonicalize(path)?;
    let length = path.metadata()?.len();
    if length >= NEW_JOURNAL_BYTES {
        return Ok(());
    }
    let number = descriptor_of(&path)?;
    #[expect(unsafe_code, reason = "fjall does not expose the file of its journal")]
    // SAFETY: only fjall has this file open. It closes the file when it begins the next journal, which needs a write.
    let descriptor = unsafe { BorrowedFd::borrow_raw(number) };
    // The duplicate shares the position and the mode.
    let journal = File::from(descriptor.try_clone_to_owned()?);
    let flags = fcntl_getfl(&journal)?;
    if flags.contains(OFlags::APPEND) {
        // In this order, the next write continues the contents after every step.
        seek(&journal, SeekFrom::Start(length))?;
        fcntl_setfl(&journal, flags - OFlags::APPEND)?;
        journal.set_len(NEW_JOURNAL_BYTES)?;
    }
    Ok(())
}

/// The descriptor with which this process has `path` open. Fails unless there is exactly one.
fn descriptor_of(path: &Path) -> io::Result<RawFd> {
    let numbers: Vec<RawFd> = fs::read_dir("/proc/self/fd")?
        .flatten()
        .filter(|link| fs::read_link(link.path()).is_ok_and(|target| target == path))
        .filter_map(|link| link.file_name().to_str()?.parse().ok())
        .collect();
    match numbers[..] {
        [number] => Ok(number),
        _ => Err(io::Error::other(format!(
            "it is open {} times",
            numbers.len()
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::lsm::{LsmEngine, LsmOptions};
    use crate::engine::{Durability, Engine, Reader, WriteBatch};

    #[test]
    fn a_recovered_journal_keeps_its_length_and_all_batches() {
        let dir = tempfile::tempdir().unwrap();
        for start in 1..=3_u8 {
            let engine = LsmEngine::open(dir.path(), LsmOptions::raft()).unwrap();
            let mut batch = WriteBatch::new();
            batch.put(vec![start], vec![start; 5000]);
            engine.write(batch, Durability::Synced).unwrap();
            let journal = newest_journal(dir.path()).unwrap().unwrap();
            assert_eq!(journal.metadata().unwrap().len(), NEW_JOURNAL_BYTES);
            assert_eq!(engine.scan(b"", b"").count(), usize::from(start));
        }
    }
}
