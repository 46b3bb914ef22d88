//! Sends tables to the disk while they are being written.
//!
//! lsm-tree syncs a table when an ingestion, a flush or a compaction completes it. The whole table would go to disk then, and delay the
//! log's sync, which every acknowledgement waits for. That sync takes 22 ms instead of 0.5 ms behind a 16 MB checkpoint. So this module
//! asks the system to start writeback after every chunk. This affects only speed: the final sync still happens.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

/// Writeback is started after this many bytes of pairs: a few milliseconds of work for a disk.
const CHUNK_BYTES: usize = 1 << 20;

/// The tables of one ingestion, flush or compaction.
pub(super) struct Writeback {
    /// Where tables are, a file each, named by their numbers.
    tables: PathBuf,
    /// Tables from this number on may still be growing.
    first: u64,
    /// For each of these tables, the offset up to which writeback has been started.
    begun: BTreeMap<u64, u64>,
    /// Bytes of pairs since writeback was last started.
    unreported_bytes: usize,
}

impl Writeback {
    /// For the tables that are made in this directory from now on.
    pub(super) fn new(tables: PathBuf) -> Self {
        let first = match numbers(&tables) {
            Ok(numbers) => numbers.max().map_or(0, |last| last + 1),
            // No table counts as new then.
            Err(_) => u64::MAX,
        };
        Self {
            tables,
            first,
            begun: BTreeMap::new(),
            unreported_bytes: 0,
        }
    }

    /// Records that `bytes` of pairs were written to the newest table.
    pub(super) fn wrote(&mut self, bytes: usize) {
        self.unreported_bytes += bytes;
        if self.unreported_bytes >= CHUNK_BYTES {
            self.follow();
        }
    }

    /// Starts writeback of all new bytes in the tables.
    pub(super) fn follow(&mut self) {
        self.unreported_bytes = 0;
        if let Err(error) = self.begin() {
            tracing::debug!(
                "{}: cannot start the early writeback of table files: {error}",
                self.tables.display()
            );
        }
    }

    /// Skips a table that another thread has just replaced: nothing of it is left to write.
    fn begin(&mut self) -> io::Result<()> {
        let new: Vec<u64> = numbers(&self.tables)?
            .filter(|number| *number >= self.first)
            .collect();
        let mut growing = None;
        for number in new {
            let Ok(table) = File::open(self.tables.join(number.to_string())) else {
                continue;
            };
            let begun = self.begun.entry(number).or_default();
            let end = table.metadata()?.len();
            if *begun < end {
                begin_writing(&table, *begun, end)?;
                *begun = end;
                growing = Some(growing.map_or(number, |least: u64| least.min(number)));
            }
        }
        // The table that is being written has grown. Earlier tables are not checked again, however many there are.
        if let Some(first) = growing {
            self.first = first;
            self.begun = self.begun.split_off(&first);
        }
        Ok(())
    }
}

/// The numbers of the tables in this directory.
pub(super) fn numbers(tables: &Path) -> io::Result<impl Iterator<Item = u64> + use<>> {
    let entries = std::fs::read_dir(tables)?.flatten();
    Ok(entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()))
}

/// Starts writing these bytes of the file to the disk, without waiting. The system does that when it is advised that dirty pages are not
/// needed in memory.
#[cfg(target_os = "linux")]
pub(crate) fn begin_writing(file: &File, start: u64, end: u64) -> io::Result<()> {
    let bytes = std::num::NonZeroU64::new(end - start);
    Ok(rustix::fs::fadvise(
        file,
        start,
        bytes,
        rustix::fs::Advice::DontNeed,
    )?)
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn begin_writing(_file: &File, _start: u64, _end: u64) -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_tables_are_reported_as_they_grow() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, bytes: usize| {
            std::fs::write(dir.path().join(name), vec![7; bytes]).unwrap();
        };
        write("8", 100);
        let mut writeback = Writeback::new(dir.path().to_owned());
        write("9", 200);
        write("9.tmp", 1);
        writeback.wrote(CHUNK_BYTES - 1);
        assert!(writeback.begun.is_empty(), "too little");
        writeback.wrote(1);
        assert_eq!(writeback.begun, BTreeMap::from([(9, 200)]));
        write("9", 300);
        write("10", 50);
        writeback.wrote(CHUNK_BYTES);
        assert_eq!(writeback.begun, BTreeMap::from([(9, 300), (10, 50)]));
        write("10", 60);
        writeback.wrote(CHUNK_BYTES);
        assert_eq!(writeback.begun, BTreeMap::from([(10, 60)]), "9 is whole");
        assert_eq!(std::fs::read(dir.path().join("9")).unwrap(), [7; 300]);
    }
}
