//! Large files that are written from beginning to end, and reach the disk as they are written.

use std::fs::File;
use std::io::{self, Seek, SeekFrom, Write};

use crate::engine::lsm::writeback::begin_writing;

/// Data goes to the disk in chunks of this size, a few milliseconds of work for a disk. Writing it all at the end would block the disk for
/// a second or more, for the log too.
const CHUNK_BYTES: usize = 1 << 20;

/// The writer waits for the disk after this many bytes. Waiting after each chunk would reach only a third of the disk's speed.
const SYNC_BYTES: usize = 16 * CHUNK_BYTES;

/// A new file. Call [`PacedFile::finish`] after the last write.
pub struct PacedFile {
    file: File,
    unsynced_bytes: usize,
}

impl PacedFile {
    /// An empty `file`, to be written.
    pub fn new(file: File) -> Self {
        Self {
            file,
            unsynced_bytes: 0,
        }
    }

    /// Makes the file's contents durable, but not its name.
    pub fn finish(self) -> io::Result<()> {
        self.file.sync_all()
    }
}

impl Write for PacedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        let chunks = self.unsynced_bytes / CHUNK_BYTES;
        self.unsynced_bytes += written;
        if self.unsynced_bytes >= SYNC_BYTES {
            self.file.sync_data()?;
            self.unsynced_bytes = 0;
        } else if self.unsynced_bytes / CHUNK_BYTES > chunks {
            let end = self.file.stream_position()?;
            let bytes = self.unsynced_bytes - chunks * CHUNK_BYTES;
            // Only a hint: the next sync reports errors.
            let _ = begin_writing(&self.file, end.saturating_sub(bytes as u64), end);
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Seek for PacedFile {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.file.seek(position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paced_writes_reach_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let bytes: Vec<u8> = (0..SYNC_BYTES + CHUNK_BYTES + 7)
            .map(|at| at as u8)
            .collect();
        let mut file = PacedFile::new(File::create(&path).unwrap());
        for chunk in bytes.chunks(1_000_000) {
            file.write_all(chunk).unwrap();
            assert!(file.unsynced_bytes < SYNC_BYTES);
        }
        file.finish().unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), bytes);
    }
}
