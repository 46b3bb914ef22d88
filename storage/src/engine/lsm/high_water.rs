//! The high-water mark of the journals: proof, outside of them, that a write was synced.
//!
//! A truncated journal looks like one whose last write did not finish, and its length proves nothing, because fjall shortens it at every
//! start. So after each sync, the file `synced` is overwritten with a [`HighWaterMark`]. A start that does not find the marked batch has
//! lost acknowledged writes.
//!
//! The file itself is never synced, so the mark costs no disk write per batch. It can therefore lag after a power failure, and it lags
//! while a release runs that does not know it. A mark that lags is still true, so neither looks like damage.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Buf;
use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64;

const FILE: &str = "synced";

/// States that the journal with this number, or a later one, has a synced batch with at least this sequence number. It says nothing once
/// fjall has deleted that journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HighWaterMark {
    pub(super) journal: u64,
    pub(super) seqno: u64,
}

impl HighWaterMark {
    /// The mark of the engine in `dir`. `None` if the file is missing or torn.
    pub(super) fn read(dir: &Path) -> io::Result<Option<Self>> {
        let path = dir.join(FILE);
        match fs::read(&path) {
            Ok(bytes) => Ok(Self::decode(&bytes)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(io::Error::new(
                error.kind(),
                format!("{}: {error}", path.display()),
            )),
        }
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes;
        let mark = Self {
            journal: rest.try_get_u64_le().ok()?,
            seqno: rest.try_get_u64_le().ok()?,
        };
        (mark.encode().as_flattened() == bytes).then_some(mark)
    }

    /// Removes the mark durably.
    pub(super) fn remove(dir: &Path) -> io::Result<()> {
        match fs::remove_file(dir.join(FILE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| File::open(dir)?.sync_all()),
        }
    }

    /// Both numbers and their checksum.
    fn encode(self) -> [[u8; 8]; 3] {
        let [journal, seqno] = [self.journal, self.seqno].map(u64::to_le_bytes);
        let checksum = xxh3_64([journal, seqno].as_flattened());
        [journal, seqno, checksum.to_le_bytes()]
    }
}

/// Writes the marks of an open engine.
pub(super) struct HighWaterFile {
    file: File,
    written: Mutex<Option<HighWaterMark>>,
}

impl HighWaterFile {
    /// Opens the file in `dir`, and keeps the mark that it has.
    pub(super) fn open(dir: &Path) -> io::Result<Self> {
        let mut options = File::options();
        Ok(Self {
            file: options
                .write(true)
                .create(true)
                .truncate(false)
                .open(dir.join(FILE))?,
            written: Mutex::default(),
        })
    }

    /// Call it after the marked batch is synced.
    pub(super) fn raise(&self, mark: HighWaterMark) {
        let mut written = self.written.lock();
        // The batch is durable, so an error here, as on a full disk, must not fail it. The mark only lags.
        if *written < Some(mark)
            && self
                .file
                .write_all_at(mark.encode().as_flattened(), 0)
                .is_ok()
        {
            *written = Some(mark);
        }
    }
}
