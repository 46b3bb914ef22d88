//! Writes zeros ahead of the journal's end, so that the fsync of a write has only that write to bring to the disk.
//!
//! fjall creates a journal as a 64 MB hole. A write into a hole allocates blocks, so its `fdatasync` must also commit the file system's
//! journal. That takes 300 to 420 µs for 4.8 KB, against 190 to 260 µs for blocks that were written before. So a separate thread fills the
//! hole a little ahead of the writes.
//!
//! The thread must never overwrite data or have a visible effect:
//!
//! - A hole reads as zeros, so filling it with zeros changes nothing that a recovery could see.
//! - The thread asks the file system where the hole begins, and then writes the zeros. It does both under the lock that all of this
//!   engine's journal writes take, so no write comes in between. It reads the range before filling it. If there is data, the file system's
//!   answer was wrong, and the thread stops.
//! - It never writes beyond the end of the file. fjall truncates a recovered journal to its contents, and `resume` restores the hole.
//! - It runs only on file systems that are known to report holes correctly and to overwrite in place ([`FILE_SYSTEMS`]).

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::background::Background;
use super::journal::newest_journal;
use crate::Result;
use crate::error::is_full;

/// Zeros written at once: an fsync of the log that begins meanwhile waits for them too.
const CHUNK_BYTES: usize = 128 << 10;

/// The zeros kept ahead of the journal's end: a tenth of a second at the fastest write rate.
const AHEAD_BYTES: i64 = 2 << 20;

/// No zeros are written while the usual write is larger than this: their cost grows with the bytes, but their benefit does not. 1,000,000
/// SETs at -P 16, about 60 KB at once, became no faster with them.
const SMALL_BYTES: i64 = 8 << 10;

/// In the moving average of the write size, the newest write has a weight of 1 divided by this.
const PART: i64 = 16;

/// How often the thread checks for the next journal once nothing is left to fill. No write wakes it meanwhile.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// ext4 (and 2 and 3) and XFS, by the magic numbers of `statfs`.
#[cfg(target_os = "linux")]
const FILE_SYSTEMS: [u64; 2] = [0xef53, 0x5846_5342];

/// The thread that fills, and the lock that keeps it apart from the writes.
pub(super) struct Zeros {
    shared: Arc<ZerosState>,
    thread: Background<SyncSender<()>>,
}

#[derive(Default)]
struct ZerosState {
    /// Held while the journal is written.
    journal: Mutex<()>,
    /// Zeros that the journal has not reached yet; an estimate, on which only speed depends.
    ahead_bytes: AtomicI64,
    /// The moving average of the write size; only speed depends on it.
    usual_bytes: AtomicI64,
    /// The journal has no hole left.
    is_full: AtomicBool,
}

impl Zeros {
    /// For the database in `dir`; `None` where it would not help.
    pub(super) fn start(dir: &Path) -> Result<Option<Self>> {
        if !is_known(dir)? {
            return Ok(None);
        }
        let (wake, woken) = sync_channel(1);
        let shared = Arc::new(ZerosState::default());
        let filler = Filler {
            dir: dir.to_owned(),
            shared: Arc::clone(&shared),
            journal: None,
        };
        let thread = Background::spawn("zeros", wake, move || filler.run(&woken))?;
        Ok(Some(Self { shared, thread }))
    }

    /// Hold this while writing about `bytes` into the journal.
    pub(super) fn writing(&self, bytes: usize) -> MutexGuard<'_, ()> {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let usual = self.shared.usual_bytes.load(Ordering::Relaxed);
        let usual = usual + (bytes - usual) / PART;
        self.shared.usual_bytes.store(usual, Ordering::Relaxed);
        let before = self.shared.ahead_bytes.fetch_sub(bytes, Ordering::Relaxed);
        if usual <= SMALL_BYTES
            && !self.shared.is_full.load(Ordering::Relaxed)
            && before - bytes < AHEAD_BYTES
        {
            // If the channel is full, the thread is about to check anyway. If it is closed, the thread has given up.
            let _ = self.thread.sender.try_send(());
        }
        self.shared.journal.lock()
    }
}

struct Filler {
    dir: PathBuf,
    shared: Arc<ZerosState>,
    /// The newest journal at the last check.
    journal: Option<PathBuf>,
}

impl Filler {
    fn run(mut self, woken: &Receiver<()>) {
        let mut full = false;
        loop {
            let woken = match full {
                true => woken.recv_timeout(POLL_INTERVAL),
                false => woken.recv().map_err(RecvTimeoutError::from),
            };
            if woken == Err(RecvTimeoutError::Disconnected) {
                return;
            }
            match self.fill() {
                Ok(has_no_hole) => full = has_no_hole,
                // Writes are refused meanwhile, too.
                Err(error) if is_full(&error) => full = true,
                Err(error) => {
                    tracing::warn!(
                        "{}: cannot preallocate the journal, which makes writes slower: {error}",
                        self.dir.display()
                    );
                    return;
                }
            }
            self.shared.is_full.store(full, Ordering::Relaxed);
        }
    }

    /// Fills until enough zeros are ahead. Returns true if the journal has no hole left.
    fn fill(&mut self) -> io::Result<bool> {
        let newest = newest_journal(&self.dir)?;
        if newest != self.journal {
            self.shared.ahead_bytes.store(0, Ordering::Relaxed);
            self.journal = newest;
        }
        let Some(path) = &self.journal else {
            return Ok(true);
        };
        // Not kept open: fjall deletes it in the end, and its blocks are to be free then.
        let journal = OpenOptions::new().read(true).write(true).open(path)?;
        // Allocated blocks count as a hole only until they are in the page cache, so nothing may be read ahead.
        #[cfg(target_os = "linux")]
        rustix::fs::fadvise(&journal, 0, None, rustix::fs::Advice::Random)?;
        // Below 0 the journal has passed the zeros: they begin anew at its end.
        self.shared.ahead_bytes.fetch_max(0, Ordering::Relaxed);
        while self.shared.ahead_bytes.load(Ordering::Relaxed) < AHEAD_BYTES {
            let writing = self.shared.journal.lock();
            let filled = fill_hole(&journal, CHUNK_BYTES)?;
            drop(writing);
            if filled == 0 {
                return Ok(true);
            }
            // Sync now, so that the next write's fsync has as few of these zeros as possible left to write.
            journal.sync_data()?;
            let filled = i64::try_from(filled).unwrap_or(i64::MAX);
            self.shared.ahead_bytes.fetch_add(filled, Ordering::Relaxed);
        }
        Ok(false)
    }
}

/// Writes up to `most` zeros at the start of the first hole of `file`, and returns their number. No other thread may write meanwhile.
fn fill_hole(file: &File, most: usize) -> io::Result<usize> {
    let end = file.metadata()?.len();
    if end == 0 {
        // The file was just created and is not yet extended, or it was truncated to nothing.
        return Ok(0);
    }
    let Some(start) = first_hole(file)? else {
        return Ok(0);
    };
    let bytes = usize::try_from(end.saturating_sub(start)).map_or(most, |left| left.min(most));
    let mut content = vec![0; bytes];
    file.read_exact_at(&mut content, start)?;
    // Without an early exit, the compiler checks many bytes at once.
    if content.iter().fold(0, |bits, byte| bits | byte) != 0 {
        return Err(io::Error::other(format!(
            "the file system reports a hole at byte {start}, but there is data"
        )));
    }
    file.write_all_at(&content, start)?;
    Ok(bytes)
}

#[cfg(target_os = "linux")]
fn first_hole(file: &File) -> io::Result<Option<u64>> {
    Ok(Some(rustix::fs::seek(file, rustix::fs::SeekFrom::Hole(0))?))
}

#[cfg(not(target_os = "linux"))]
fn first_hole(_file: &File) -> io::Result<Option<u64>> {
    Ok(None)
}

#[cfg(target_os = "linux")]
fn is_known(dir: &Path) -> io::Result<bool> {
    let kind = rustix::fs::statfs(dir)?.f_type;
    Ok(u64::try_from(kind).is_ok_and(|kind| FILE_SYSTEMS.contains(&kind)))
}

#[cfg(not(target_os = "linux"))]
fn is_known(_dir: &Path) -> io::Result<bool> {
    Ok(false)
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    fn journal(bytes: u64, written: &[u8]) -> (tempfile::TempDir, File) {
        let dir = tempfile::tempdir().unwrap();
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .open(dir.path().join("1.jnl"))
            .unwrap();
        file.set_len(bytes).unwrap();
        file.write_all_at(written, 0).unwrap();
        (dir, file)
    }

    #[test]
    fn written_data_stays_and_the_rest_is_filled_with_zeros() {
        let (_dir, file) = journal(1 << 20, &[7; 10_000]);
        let mut filled = 0;
        loop {
            match fill_hole(&file, CHUNK_BYTES).unwrap() {
                0 => break,
                bytes => filled += bytes,
            }
        }
        assert!(((1 << 20) - 12_288..(1 << 20) - 4096).contains(&filled));
        assert_eq!(file.metadata().unwrap().len(), 1 << 20);
        assert!(file.metadata().unwrap().blocks() >= 2048);
        let mut content = vec![1; 1 << 20];
        file.read_exact_at(&mut content, 0).unwrap();
        assert!(content[..10_000].iter().all(|byte| *byte == 7));
        assert!(content[10_000..].iter().all(|byte| *byte == 0));
    }

    #[test]
    fn a_journal_that_was_cut_is_not_made_longer() {
        for bytes in [10_000, 0] {
            let (_dir, file) = journal(bytes, &[7; 10_000][..bytes as usize]);
            assert_eq!(fill_hole(&file, CHUNK_BYTES).unwrap(), 0);
            assert_eq!(file.metadata().unwrap().len(), bytes);
        }
    }
}
