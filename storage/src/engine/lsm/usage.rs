//! The bytes that an engine takes on disk. Measuring takes a lock that fjall holds while it syncs, so `INFO` gets the last measurement.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use fjall::Keyspace;

use super::journal::journals;

/// Measures an engine's files, and keeps the result.
pub(super) struct DiskUsage {
    keyspace: Keyspace,
    journal_dir: Option<PathBuf>,
    last_bytes: AtomicU64,
}

impl DiskUsage {
    /// An engine that is written by ingestions passes no `journal_dir`: its journal is an empty sparse file, which would count as 64 MB.
    pub(super) fn new(keyspace: &Keyspace, journal_dir: Option<&Path>) -> Self {
        let usage = Self {
            keyspace: keyspace.clone(),
            journal_dir: journal_dir.map(Path::to_owned),
            last_bytes: AtomicU64::new(0),
        };
        usage.measure();
        usage
    }

    pub(super) fn measure(&self) -> u64 {
        // fjall's own sum takes the journal's lock, so it would wait for each sync of the log.
        let journals = (self.journal_dir.iter()).flat_map(|dir| journals(dir).unwrap_or_default());
        let lengths = journals.filter_map(|path| Some(path.metadata().ok()?.len()));
        let bytes = self.keyspace.disk_space() + lengths.sum::<u64>();
        self.last_bytes.store(bytes, Ordering::Relaxed);
        bytes
    }

    pub(super) fn last_bytes(&self) -> u64 {
        self.last_bytes.load(Ordering::Relaxed)
    }
}
