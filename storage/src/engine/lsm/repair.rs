//! Checks the journals before fjall opens them, and distinguishes an unfinished write from damage.
//!
//! fjall's recovery treats nearly any decoding error as the end of the journal, and truncates there. That is right for the last write if
//! the power failed before its fsync returned, because that write was never acknowledged. It is wrong for a changed byte in the middle: the
//! acknowledged entries and votes after it would be lost silently.
//!
//! **Invariants** when every write is synced before the next begins (`unsynced_tail: false`): all data before a complete batch is on disk,
//! all journals but the newest are complete, and sequence numbers rise from batch to batch.
//!
//! **The last batch.** An unfinished write lacks some 512-byte sectors, or everything from some offset on. The missing bytes are zeros or
//! lie beyond the end of the file. A bad last batch that looks different was finished, synced and acknowledged, so it is damaged. Three kinds
//! of damage look like an unfinished write: a truncated file, damage to a last batch that already has at least 8 zeros at the end of a
//! sector, and a final byte that turned to zero and is the first byte of a sector. Only the mark of `high_water` reveals those.
//!
//! **Also undetected:** a changed sequence number in a journal's first batch, if it does not pass its neighbour's number. Such an error can
//! only be small. It matters when the batch is the oldest of all and follows a flush.

use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use super::files::{self, unreadable};
use super::high_water::HighWaterMark;
use super::journal::{Batches, JournalContent, MAGIC, START, journals, number_of};
use super::reread;
use crate::error::{ACCEPT_LOSS, ADVICE};
use crate::{Error, Result};

/// The smallest unit that a disk writes.
const SECTOR_BYTES: u64 = 512;

/// This many zeros at the end of a sector show that it was not written. Outside of values, a batch has no such run: its numbers have at
/// most 7 zeros in a row.
const MISSING_BYTES: usize = 8;

/// The largest gap between the sequence numbers of two neighbouring batches. Flushes and compactions use up numbers too.
const MAX_SEQNO_GAP: u64 = 1 << 32;

/// Sequence numbers from here on are invalid.
const MAX_SEQNO: u64 = 1 << 56;

const READ_BYTES: usize = 256 << 10;

/// The `what` of an [`Error::Corrupt`] about a journal.
const JOURNAL: &str = "journal";

/// The journals of a directory, after their check.
#[derive(Default)]
pub(super) struct Journals {
    /// The oldest first.
    paths: Vec<PathBuf>,
    /// The sequence number of the last complete batch.
    last_seqno: Option<u64>,
    /// What follows that batch in the newest journal.
    unfinished: Option<JournalTail>,
}

impl Journals {
    /// Reads the journals in `dir`. Fails if one that is not the newest is incomplete: it was synced before its successor was made.
    fn read(dir: &Path) -> Result<Self> {
        let paths = journals(dir).map_err(|error| unreadable(dir, error))?;
        let (mut last_seqno, mut unfinished) = (None, None);
        for (number, journal) in (1..).zip(&paths) {
            unfinished = read(journal, &mut last_seqno).map_err(|it| unreadable(journal, it))?;
            if let Some(rest) = unfinished.as_ref().filter(|_| number < paths.len()) {
                return Err(files::damaged(
                    journal,
                    &format!("is cut: {}", rest.place()),
                ));
            }
        }
        Ok(Self {
            paths,
            last_seqno,
            unfinished,
        })
    }

    pub(super) fn has_batches(&self) -> bool {
        self.last_seqno.is_some()
    }

    /// Makes sure that the journals are on disk, and cuts the newest one where an unfinished write begins.
    pub(super) fn repair(&self, dir: &Path) -> Result<()> {
        let Some(newest) = self.paths.last() else {
            return Ok(());
        };
        reread::settle(dir, &self.paths)?;
        self.unfinished
            .as_ref()
            .map_or(Ok(()), |rest| cut(newest, rest))
    }

    /// Fails if the newest journal is missing, or lacks a synced write.
    fn check(&self, dir: &Path, unsynced_tail: bool) -> Result<()> {
        let mark = HighWaterMark::read(dir)?;
        let marked = path_of(dir, mark.map_or(0, |mark| mark.journal));
        let newest = self.paths.last();
        let Some(newest) = newest.filter(|it| number_of(it) >= number_of(&marked)) else {
            return Err(lost_writes(&marked, "is missing"));
        };
        if let Some(rest) = self.unfinished.as_ref().filter(|_| !unsynced_tail)
            && (rest.has_whole_batch(self.last_seqno) || !rest.may_be_unfinished())
        {
            let how = format!(
                "is damaged: {}, where writes were synced. If this node ran with an appendfsync other than always until now, start \
                 it once with that value",
                rest.place()
            );
            return Err(lost_writes(newest, &how));
        }
        if self.paths.contains(&marked) && self.last_seqno < mark.map(|mark| mark.seqno) {
            let how = "ends before writes that were synced: it was truncated, damaged, or replaced by an older copy";
            return Err(lost_writes(newest, how));
        }
        Ok(())
    }
}

/// Checks the journals in `dir`, and changes nothing. [`Error::Corrupt`] when something that was synced is damaged or missing. With
/// `unsynced_tail`, where a power cut may have torn more than the last write, the newest journal ends at the first batch that is
/// incomplete, whatever follows it.
pub(super) fn check_journals(dir: &Path, unsynced_tail: bool) -> Result<Journals> {
    let journals = Journals::read(dir)?;
    journals.check(dir, unsynced_tail)?;
    Ok(journals)
}

/// Whether [`check_journals`] has failed for a reason that [`give_up_lost_writes`] removes.
pub(super) fn is_about_lost_writes(error: &Error) -> bool {
    matches!(error, Error::Corrupt { what: JOURNAL, .. })
}

/// Makes the journals end where the damage begins.
pub(super) fn give_up_lost_writes(dir: &Path) -> Result<()> {
    let journals = Journals::read(dir)?;
    journals.repair(dir)?;
    if journals.paths.is_empty() {
        File::create(path_of(dir, 0))?.sync_all()?;
    }
    Ok(HighWaterMark::remove(dir)?)
}

fn path_of(dir: &Path, journal: u64) -> PathBuf {
    dir.join(format!("{journal}.jnl"))
}

fn lost_writes(journal: &Path, how: &str) -> Error {
    let journal = journal.display();
    Error::corrupt(
        JOURNAL,
        format!(
            "{journal} {how}. If you have an intact copy of the file, put it back. Otherwise, {ADVICE}. {ACCEPT_LOSS}"
        ),
    )
}

fn cut(journal: &Path, rest: &JournalTail) -> Result<()> {
    tracing::warn!(
        "{}: {}: cutting off {} bytes of writes that did not finish",
        journal.display(),
        rest.place(),
        rest.bytes.len()
    );
    let file = OpenOptions::new().write(true).open(journal)?;
    file.set_len(rest.start)?;
    file.sync_all()?;
    Ok(())
}

/// Whether a batch with the sequence number `next` may follow the batch with `seqno`.
fn follows(seqno: Option<u64>, next: u64) -> bool {
    next < MAX_SEQNO && seqno.is_none_or(|seqno| next > seqno && next - seqno <= MAX_SEQNO_GAP)
}

/// The bytes of a journal after its complete batches, up to the last non-zero byte.
struct JournalTail {
    /// Where it begins.
    start: u64,
    bytes: Vec<u8>,
    /// Where the file ends.
    file_bytes: u64,
}

/// Reads the complete batches of a journal. Their numbers must rise from `seqno`, which is set to the last one. Returns the bytes after
/// them, unless those are all zeros.
fn read(journal: &Path, seqno: &mut Option<u64>) -> std::io::Result<Option<JournalTail>> {
    let file = File::open(journal)?;
    let file_bytes = file.metadata()?.len();
    let mut batches = Batches::new(BufReader::with_capacity(READ_BYTES, &file));
    let mut start = 0;
    while let JournalContent::Whole { seqno: next } = batches.next()? {
        if !follows(*seqno, next) {
            break;
        }
        *seqno = Some(next);
        start = batches.position;
    }
    let end = last_written(&file, start)?;
    if end == start {
        return Ok(None);
    }
    let mut rest = &file;
    rest.seek(SeekFrom::Start(start))?;
    let mut bytes = Vec::new();
    rest.take(end - start).read_to_end(&mut bytes)?;
    Ok(Some(JournalTail {
        start,
        bytes,
        file_bytes,
    }))
}

static ZEROS: [u8; READ_BYTES] = [0; READ_BYTES];

/// The end of the last non-zero byte from `start` on; `start` if there is no such byte. Most of a journal is holes. They are not read,
/// because the system would first fill pages with zeros for them.
fn last_written(mut file: &File, start: u64) -> std::io::Result<u64> {
    let (mut position, mut written) = (start, start);
    while let Some((from, to)) = next_data(file, position)? {
        file.seek(SeekFrom::Start(from))?;
        position = from;
        let mut data = BufReader::with_capacity(READ_BYTES, file.take(to - from));
        loop {
            let there = data.fill_buf()?;
            if there.is_empty() {
                break;
            }
            // Nearly all of it is zeros. Comparing whole slices is fast even without optimisation.
            let zeros = ZEROS.get(..there.len());
            if zeros != Some(there)
                && let Some(last) = there.iter().rposition(|byte| *byte != 0)
            {
                written = position + last as u64 + 1;
            }
            let bytes = there.len();
            position += bytes as u64;
            data.consume(bytes);
        }
        if position < to {
            // The file has become shorter.
            break;
        }
    }
    Ok(written)
}

/// The next range of data at or after `position`, skipping holes. `None` if no data follows.
#[cfg(target_os = "linux")]
pub(super) fn next_data(file: &File, position: u64) -> std::io::Result<Option<(u64, u64)>> {
    use rustix::fs::{SeekFrom, seek};
    use rustix::io::Errno;
    match seek(file, SeekFrom::Data(position)) {
        Ok(from) => Ok(Some((from, seek(file, SeekFrom::Hole(from))?))),
        Err(Errno::NXIO) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// The range from `position` to the end, because holes cannot be detected on this system.
#[cfg(not(target_os = "linux"))]
pub(super) fn next_data(file: &File, position: u64) -> std::io::Result<Option<(u64, u64)>> {
    let end = file.metadata()?.len();
    Ok((position < end).then_some((position, end)))
}

impl JournalTail {
    fn place(&self) -> String {
        format!("the write at byte {} is incomplete", self.start)
    }

    /// Whether the tail contains a complete batch that may follow `seqno`. A batch at the tail's start counts with any number: it is
    /// complete, so its number must be damaged.
    fn has_whole_batch(&self, seqno: Option<u64>) -> bool {
        let mut starts = (0..self.bytes.len()).filter(|&at| self.bytes.get(at) == Some(&START));
        starts.any(|at| {
            let here = self.bytes.get(at..).unwrap_or_default();
            match Batches::new(here).next() {
                Ok(JournalContent::Whole { seqno: next }) => at == 0 || follows(seqno, next),
                _ => false,
            }
        })
    }

    /// Whether the tail may be a single, partly written batch.
    fn may_be_unfinished(&self) -> bool {
        self.lacks_a_sector() || self.lacks_its_end()
    }

    /// Whether a sector was not written, or not up to its end, though a later one was.
    fn lacks_a_sector(&self) -> bool {
        let mut sector = self.start;
        let mut left = self.bytes.as_slice();
        loop {
            let end = (sector + 1).next_multiple_of(SECTOR_BYTES);
            let Some((here, after)) = usize::try_from(end - sector)
                .ok()
                .and_then(|bytes| left.split_at_checked(bytes))
                .filter(|(_, after)| !after.is_empty())
            else {
                return false;
            };
            if here.iter().rev().take(MISSING_BYTES).all(|byte| *byte == 0) {
                return true;
            }
            (sector, left) = (end, after);
        }
    }

    /// Whether the batch continues past the written bytes. Its end record is written at once, so it can be cut only between sectors.
    fn lacks_its_end(&self) -> bool {
        if self.bytes.ends_with(&MAGIC) {
            return false;
        }
        match Batches::new(self.bytes.as_slice()).next() {
            Ok(JournalContent::Cut { end: None }) => true,
            Ok(JournalContent::Cut { end: Some(end) }) => {
                let written = self.start + self.bytes.len() as u64;
                let boundary = written.next_multiple_of(SECTOR_BYTES).min(self.file_bytes);
                boundary < self.start + end
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::engine::lsm::{LsmEngine, LsmOptions};
    use crate::engine::{Durability, Engine, WriteBatch};

    const BATCHES: usize = 7;

    /// A directory with a journal that fjall has written, followed by `zeros`.
    struct Dir {
        dir: tempfile::TempDir,
        journal: PathBuf,
        /// What was written.
        bytes: Vec<u8>,
        zeros: usize,
    }

    impl Dir {
        fn new(zeros: usize) -> Self {
            let dir = tempfile::tempdir().unwrap();
            let engine = LsmEngine::open(dir.path(), LsmOptions::raft()).unwrap();
            for number in 0..BATCHES {
                let mut batch = WriteBatch::new();
                batch.put(format!("entry {number}"), "v".repeat(number.pow(4) / 2));
                batch.put("state", format!("the last is {number}"));
                if let Some(old) = number.checked_sub(3) {
                    batch.delete(format!("entry {old}"));
                }
                engine.write(batch, Durability::Synced).unwrap();
            }
            drop(engine);
            // These tests are about what the journal alone reveals, as after a power failure.
            HighWaterMark::remove(dir.path()).unwrap();
            let journal = dir.path().join("0.jnl");
            let mut bytes = fs::read(&journal).unwrap();
            bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1);
            Self {
                dir,
                journal,
                bytes,
                zeros,
            }
        }

        /// Whole batches after a check of `bytes`; `None` when it refuses.
        fn check(&self, bytes: &[u8], unsynced_tail: bool) -> Option<usize> {
            let mut file = bytes.to_vec();
            file.resize(file.len().max(self.bytes.len() + self.zeros), 0);
            fs::write(&self.journal, file).unwrap();
            // This test is not about the comparison with the disk.
            reread::closed(self.dir.path()).unwrap();
            match check_journals(self.dir.path(), unsynced_tail) {
                Ok(journals) => {
                    journals.repair(self.dir.path()).unwrap();
                    Some(count(&self.journal))
                }
                Err(Error::Corrupt { .. }) => None,
                Err(other) => panic!("{other}"),
            }
        }

        /// Where the batches begin, and where the last one ends.
        fn starts(&self) -> Vec<usize> {
            let mut batches = Batches::new(self.bytes.as_slice());
            let mut starts = vec![0];
            while matches!(batches.next().unwrap(), JournalContent::Whole { .. }) {
                starts.push(batches.position as usize);
            }
            starts
        }
    }

    /// Counts the complete batches; nothing may follow them.
    fn count(journal: &Path) -> usize {
        let bytes = fs::read(journal).unwrap();
        let mut batches = Batches::new(bytes.as_slice());
        let (mut found, mut end) = (0, 0);
        while matches!(batches.next().unwrap(), JournalContent::Whole { .. }) {
            found += 1;
            end = batches.position as usize;
        }
        assert!(bytes[end..].iter().all(|byte| *byte == 0));
        found
    }

    #[test]
    fn no_corrupted_byte_silently_drops_a_batch() {
        let dir = Dir::new(512);
        assert_eq!(dir.check(&dir.bytes, false), Some(BATCHES));
        let numbers: Vec<_> = dir
            .starts()
            .iter()
            .map(|start| start + 5..start + 13)
            .collect();
        for at in 0..dir.bytes.len() {
            let is_number = numbers.iter().any(|number| number.contains(&at));
            for change in [1 << (at % 8), 255, dir.bytes[at]] {
                let mut bytes = dir.bytes.clone();
                bytes[at] ^= change;
                if bytes[at] == dir.bytes[at] {
                    continue;
                }
                match dir.check(&bytes, false) {
                    None => {}
                    // A sequence number may change, as long as the order stays the same.
                    Some(found) => assert!(
                        found == BATCHES && is_number,
                        "{found} after {at} ^ {change}"
                    ),
                }
            }
        }
    }

    #[test]
    fn a_corrupted_byte_after_the_last_batch_loses_nothing() {
        let dir = Dir::new(2048);
        for at in dir.bytes.len()..dir.bytes.len() + 2048 {
            let mut bytes = dir.bytes.clone();
            bytes.resize(at, 0);
            bytes.push(1);
            assert!(
                matches!(dir.check(&bytes, false), None | Some(BATCHES)),
                "{at}"
            );
        }
    }

    #[test]
    fn a_last_write_that_did_not_finish_is_cut_off() {
        let dir = Dir::new(512);
        let starts = dir.starts();
        let [.., start, end] = starts[..] else {
            panic!("no batches")
        };
        // Everything from some place on: between the parts of a batch, as they are written, and between sectors.
        for cut in (start..end - 13).chain([end - 13]) {
            assert_eq!(
                dir.check(&dir.bytes[..cut], false),
                Some(BATCHES - 1),
                "{cut}"
            );
        }
        // Any of its sectors.
        let sectors = start / 512..end.div_ceil(512);
        for missing in sectors.clone() {
            let mut bytes = dir.bytes.clone();
            bytes[(missing * 512).max(start)..((missing + 1) * 512).min(end)].fill(0);
            assert_eq!(dir.check(&bytes, false), Some(BATCHES - 1), "{missing}");
        }
        assert!(sectors.len() > 1);
    }

    #[test]
    fn where_writes_are_not_synced_everything_from_the_first_bad_one_on_is_cut_off() {
        let dir = Dir::new(512);
        let starts = dir.starts();
        for batch in 0..BATCHES {
            let mut bytes = dir.bytes.clone();
            bytes[starts[batch] + 14] ^= 1;
            assert_eq!(dir.check(&bytes, true), Some(batch));
        }
    }

    #[test]
    fn only_the_newest_journal_may_end_with_an_unfinished_write() {
        let dir = Dir::new(512);
        fs::write(dir.dir.path().join("1.jnl"), [0; 512]).unwrap();
        assert_eq!(dir.check(&dir.bytes, false), Some(BATCHES));
        for unsynced_tail in [false, true] {
            let unfinished = &dir.bytes[..dir.bytes.len() - 20];
            assert_eq!(dir.check(unfinished, unsynced_tail), None);
        }
    }

    #[test]
    fn a_database_without_a_journal_is_refused() {
        let dir = Dir::new(0);
        fs::remove_file(&dir.journal).unwrap();
        assert!(check_journals(dir.dir.path(), false).is_err());
    }
}
