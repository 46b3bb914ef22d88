//! Rereads an earlier process's writes from the disk, bypassing the page cache.
//!
//! Linux reports a disk failure only once: the fsync returns an error, and the pages count as written from then on. The process stops. The
//! next process would read those cached pages and consider them durable, because an fsync finds nothing to do. It would acknowledge writes
//! that depend on them, and a power cut would lose all of it. (Rebello et al., "Can Applications Recover from fsync Failures?", 2020.)
//!
//! So if an engine has not been closed since the machine booted, the journals are read twice: through the page cache and past it. Where the
//! two differ, the cached data is written again. No write is lost, and the data is now on disk. If the disk rejects it, the engine refuses
//! to open. Other files are not affected, because tables and manifests are referenced only after they are synced.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::repair::next_data;
use crate::error::ADVICE;
use crate::{Error, Result};

/// A file in an engine's directory. It holds the id of the boot in which the engine was opened, or [`CLOSED`].
const MARK: &str = "opened";
const CLOSED: &str = "closed";
/// Holds a new id for each boot of the machine.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
/// The sizes of a chunk, which is compared at once, and of a block, which is the unit of rewriting.
const CHUNK_BYTES: usize = 1 << 20;
const BLOCK_BYTES: usize = 4096;

/// Makes sure that the journals' cached contents are on disk. The caller keeps other processes away from them.
pub(super) fn settle(dir: &Path, journals: &[PathBuf]) -> Result<()> {
    let boot = fs::read_to_string(BOOT_ID).unwrap_or_default();
    let mark = fs::read_to_string(dir.join(MARK)).unwrap_or_default();
    let was_restarted = !boot.is_empty() && mark.len() == boot.len() && mark != boot;
    if mark != CLOSED && !was_restarted {
        for journal in journals {
            settle_journal(journal).map_err(|error| refused(journal, &error))?;
        }
    }
    if fs::write(dir.join(MARK), boot).is_err() && mark == CLOSED {
        // The disk is full. Without a mark the next start compares.
        fs::remove_file(dir.join(MARK))?;
    }
    Ok(())
}

/// Records a clean close. Call it when all writes are on disk and no more will follow.
pub(super) fn closed(dir: &Path) -> io::Result<()> {
    fs::write(dir.join(MARK), CLOSED)
}

fn refused(journal: &Path, error: &io::Error) -> Error {
    Error::corrupt(
        "journal",
        format!(
            "writes to {} never reached the disk, and writing them again failed: {error}. They exist only in this machine's page \
             cache: do not restart the machine before you have copied the data directory to another disk. Start the node with the \
             copy. Otherwise {ADVICE}",
            journal.display()
        ),
    )
}

fn settle_journal(path: &Path) -> io::Result<()> {
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    // Syncs the writes that a killed process left in the page cache.
    file.sync_data()?;
    let Some(disk) = open_past_memory(path)? else {
        return Ok(());
    };
    let different = write_again(&file, &disk)?;
    if different == 0 {
        return Ok(());
    }
    file.sync_data()?;
    if write_again(&file, &disk)? > 0 {
        return Err(io::Error::other(
            "the disk returns different data after an fsync",
        ));
    }
    tracing::warn!(
        "{}: {different} written blocks had never reached the disk, and have now been rewritten. The disk is faulty: check it",
        path.display()
    );
    Ok(())
}

/// Rewrites the blocks in which the disk differs from the cached file, and returns their number. Data that was written into a hole may
/// still be a hole on disk. So holes are skipped only where the cached file reads as zeros.
fn write_again(file: &File, disk: &File) -> io::Result<usize> {
    let mut different = 0;
    let mut chunk = AlignedBuffer::new();
    let mut written = vec![0; CHUNK_BYTES];
    let mut at = 0;
    loop {
        let there = chunk.read(disk, at)?;
        let Some(written) = written.get_mut(..there.len()) else {
            return Ok(different);
        };
        file.read_exact_at(written, at)?;
        if written != there {
            let blocks = written.chunks(BLOCK_BYTES).zip(there.chunks(BLOCK_BYTES));
            for (number, (written, there)) in blocks.enumerate() {
                if written != there {
                    file.write_all_at(written, at + (number * BLOCK_BYTES) as u64)?;
                    different += 1;
                }
            }
        }
        if there.len() < CHUNK_BYTES {
            return Ok(different);
        }
        at += CHUNK_BYTES as u64;
        if written.iter().all(|byte| *byte == 0) {
            let Some((next, _)) = next_data(file, at)? else {
                return Ok(different);
            };
            at = next / BLOCK_BYTES as u64 * BLOCK_BYTES as u64;
        }
    }
}

/// A buffer for direct reads, which must begin at a multiple of the block size.
struct AlignedBuffer {
    bytes: Vec<u8>,
    start: usize,
}

impl AlignedBuffer {
    fn new() -> Self {
        let bytes = vec![0; CHUNK_BYTES + BLOCK_BYTES];
        let start = bytes.as_ptr().align_offset(BLOCK_BYTES);
        Self { bytes, start }
    }

    /// Reads one chunk from `at` on, or less at the file's end.
    fn read(&mut self, disk: &File, at: u64) -> io::Result<&[u8]> {
        let end = self.start + CHUNK_BYTES;
        let chunk = self.bytes.get_mut(self.start..end).unwrap_or_default();
        let mut read = 0;
        while let Some(rest) = chunk.get_mut(read..).filter(|rest| !rest.is_empty()) {
            match disk.read_at(rest, at + read as u64)? {
                0 => break,
                more => read += more,
            }
            if !read.is_multiple_of(BLOCK_BYTES) {
                // This is the file's end: a direct read cannot begin at an unaligned offset.
                break;
            }
        }
        Ok(chunk.get(..read).unwrap_or_default())
    }
}

/// Opens a file so that reads come from the disk. `None` where the file system cannot do that.
#[cfg(target_os = "linux")]
fn open_past_memory(path: &Path) -> io::Result<Option<File>> {
    use rustix::fs::{Mode, OFlags, open};
    use rustix::io::Errno;
    match open(path, OFlags::RDONLY | OFlags::DIRECT, Mode::empty()) {
        Ok(disk) => Ok(Some(disk.into())),
        Err(Errno::INVAL | Errno::OPNOTSUPP) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

#[cfg(not(target_os = "linux"))]
fn open_past_memory(_path: &Path) -> io::Result<Option<File>> {
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two files that stand for one: as read through the page cache, and as the disk has it.
    fn files(written: &[u8], on_disk: &[u8]) -> (tempfile::TempDir, File, File) {
        let dir = tempfile::tempdir().unwrap();
        let make = |name: &str, bytes: &[u8]| {
            let path = dir.path().join(name);
            fs::write(&path, bytes).unwrap();
            OpenOptions::new()
                .read(true)
                .write(true)
                .open(path)
                .unwrap()
        };
        let (file, disk) = (make("written", written), make("disk", on_disk));
        (dir, file, disk)
    }

    #[test]
    fn blocks_that_the_disk_lacks_are_found_and_others_left_alone() {
        let written: Vec<u8> = (0..3 * CHUNK_BYTES + 5000)
            .map(|at| (at / 7) as u8 | 1)
            .collect();
        let mut on_disk = written.clone();
        let (_dir, file, disk) = files(&written, &on_disk);
        assert_eq!(write_again(&file, &disk).unwrap(), 0);
        for at in [0, CHUNK_BYTES + 5, CHUNK_BYTES + 9, written.len() - 1] {
            on_disk[at] = 0;
        }
        let (dir, file, disk) = files(&written, &on_disk);
        assert_eq!(write_again(&file, &disk).unwrap(), 3);
        assert_eq!(fs::read(dir.path().join("written")).unwrap(), written);
    }

    #[test]
    fn journals_are_not_verified_after_a_clean_close_or_a_reboot() {
        let dir = tempfile::tempdir().unwrap();
        // It cannot be read at all.
        let journals = [dir.path().join("no such journal")];
        settle(dir.path(), &journals).unwrap_err();
        closed(dir.path()).unwrap();
        settle(dir.path(), &journals).unwrap();
        settle(dir.path(), &journals).unwrap_err();
        let mark = dir.path().join(MARK);
        let boot = fs::read_to_string(&mark).unwrap();
        fs::write(&mark, "x".repeat(boot.len())).unwrap();
        settle(dir.path(), &journals).unwrap();
    }
}
