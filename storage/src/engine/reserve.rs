//! Disk space that this process reserves for work that must continue when the disk is full.
//!
//! Deleting data needs space first: for the log entry, for the checkpoint, and for the compaction that finally frees the data. Polling the
//! free space does not keep it free, because a fast load or another program can use it up in a second. So the reserve is a file with
//! allocated blocks. It shrinks step by step when one of these three finds no free space, and grows again when there is space to spare.
//!
//! Its size is the amount that a compaction may have to write before it can delete anything. It grows with the data ([`Reserve::want`]) if
//! much space is free. Other writes are allowed only while [`Reserve::headroom_bytes`] is above 0, which requires the reserve to have its
//! minimum size.
//!
//! The free space is what `statvfs` shows, or less if `quota` has found a hidden limit.

mod quota;

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLockReadGuard};

use self::quota::Quota;
use crate::error::is_full;
use crate::sum::{Sum, SumShare};
use crate::{Error, Result, dirs};

const FILE: &str = "reserve";
/// The minimum size: enough for a checkpoint of deletions, and a compaction that keeps little.
const LEAST_BYTES: u64 = 96 << 20;
/// On a small volume, the minimum size is the volume's size divided by this.
const VOLUME_PARTS: u64 = 6;
/// The maximum size: enough to merge a level into the next, which has eight tables of 64 MB.
const MOST_BYTES: u64 = 1 << 30;
/// Beyond the minimum size, the reserve grows by this amount at a time.
const GROWTH_BYTES: u64 = 16 << 20;
/// The file grows and shrinks by multiples of this.
const STEP_BYTES: u64 = 1 << 20;
/// The unit in which the system reports a file's blocks.
const BLOCK_BYTES: u64 = 512;
/// Free space to leave beyond the current write, because others may write between the check and the write.
const SLACK_BYTES: u64 = 4 << 20;
/// Ordinary writes leave the minimum size divided by this free, besides the reserve. So writes under way still find room.
const MARGIN_PARTS: u64 = 3;
/// Checkpoints leave the minimum size divided by this to the log.
const LOG_PARTS: u64 = 8;
/// Compactions leave the minimum size divided by this to checkpoints, besides the bytes that the next checkpoints will write.
const CHECKPOINT_PARTS: u64 = 4;

/// The kinds of work that claim space, most urgent first. Each leaves some space to the more urgent ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpacePriority {
    /// The log. Nothing goes on without it.
    Log,
    /// A checkpoint, which makes the log shorter.
    Checkpoint,
    /// A compaction, which removes deleted data.
    Compaction,
}

/// The reserve of a data directory. All engines in it share one.
pub struct Reserve {
    dir: PathBuf,
    /// The minimum size. While the reserve is smaller, ordinary writes are refused.
    least_bytes: u64,
    /// How much there is to be compacted.
    wanted: Sum,
    /// `None` while the file is deleted: see [`Self::give_up`].
    file: Mutex<Option<File>>,
    quota: Quota,
    held_bytes: AtomicU64,
    /// The free space besides the reserve, at the last check.
    free_bytes: AtomicU64,
    checks: AtomicU64,
    /// The bytes that the next checkpoints will write.
    owed: Sum,
    /// The bytes that a flush may write at any moment. See [`Self::flushing`].
    flushing_bytes: AtomicU64,
}

impl Reserve {
    /// Takes over the reserve in `dir`, or makes one, as large as the free space allows.
    pub fn open(dir: &Path) -> Result<Self> {
        let disk = rustix::fs::statvfs(dir).map_err(io::Error::from)?;
        let part = disk.f_blocks.saturating_mul(disk.f_frsize) / VOLUME_PARTS;
        Self::with_size(dir, LEAST_BYTES.min(part) / STEP_BYTES * STEP_BYTES)
    }

    /// A reserve without a minimum size, for a directory whose data need not survive a full disk.
    pub fn open_empty(dir: &Path) -> Result<Self> {
        Self::with_size(dir, 0)
    }

    fn with_size(dir: &Path, least_bytes: u64) -> Result<Self> {
        let file = open_file(dir)?;
        let there = file.metadata()?;
        let mut held_bytes = there.len().min(MOST_BYTES);
        // A copy of a data directory may have a hole instead.
        if there.blocks() * BLOCK_BYTES < held_bytes && allocate(&file, 0, held_bytes).is_err() {
            held_bytes = 0;
        }
        // At a quota, btrfs refuses even to set the length that a file has.
        if there.len() != held_bytes {
            file.set_len(held_bytes)?;
        }
        let reserve = Self {
            dir: dir.to_owned(),
            least_bytes,
            wanted: Sum::default(),
            file: Mutex::new(Some(file)),
            quota: Quota::new(dir)?,
            held_bytes: AtomicU64::new(held_bytes),
            free_bytes: AtomicU64::new(0),
            checks: AtomicU64::new(0),
            owed: Sum::default(),
            flushing_bytes: AtomicU64::new(0),
        };
        match reserve.restore() {
            Ok(()) | Err(Error::Full) => Ok(reserve),
            Err(error) => Err(error),
        }
    }

    /// A reserve on a file system without any free space.
    #[cfg(test)]
    pub(crate) fn of_full_disk() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut reserve = Self::with_size(dir.path(), 0).unwrap();
        reserve.dir = PathBuf::from("/proc");
        reserve
    }

    /// Makes sure that `bytes` can be written now, and releases as much of the reserve as that takes. Fails with [`Error::Full`] if even
    /// the whole reserve is too small, or if the claim would take space that is kept for other work.
    pub fn claim(&self, claim: SpacePriority, bytes: u64) -> Result<()> {
        let free = self.check_for(bytes)?;
        let flushing = self.flushing_bytes.load(Ordering::Relaxed);
        let left = bytes.saturating_add(flushing + self.kept_from(claim));
        if free.saturating_add(self.held_bytes()) < left {
            return Err(Error::Full);
        }
        self.make_room(free, bytes.saturating_add(flushing + SLACK_BYTES))?;
        self.quota.spend(bytes);
        Ok(())
    }

    /// Releases as much of the reserve as it takes to get from `free` to `needed` free bytes.
    fn make_room(&self, mut free: u64, needed: u64) -> Result<()> {
        while free < needed && self.held_bytes() > 0 {
            if self.quota.left_bytes().is_none() {
                return self.give_up(needed - free).map_err(Error::full_or_io);
            }
            // btrfs credits a quota only for whole extents, and each chunk of growth is one.
            let bytes = (needed - free).max(GROWTH_BYTES);
            self.give_up(bytes).map_err(Error::full_or_io)?;
            free = self.probe(needed)?;
        }
        Ok(())
    }

    /// Reports that a write has found no room. The disk then counts as full as far as a probe finds it so, whatever `statvfs` says.
    pub(super) fn found_full(&self) -> Result<()> {
        self.probe(0)?;
        self.keep_room_for_log()
    }

    /// The log claims room only once per megabyte, so some must stay free in between.
    fn keep_room_for_log(&self) -> Result<()> {
        match self.quota.left_bytes() {
            Some(left) => self.make_room(left, SLACK_BYTES),
            None => Ok(()),
        }
    }

    /// Hold this while writing the journal, so that no probe takes its space.
    pub(super) fn pause_probes(&self) -> RwLockReadGuard<'_, ()> {
        self.quota.pause_probes()
    }

    /// Like [`Self::check`] before a write of `bytes`, with a probe if one is due.
    fn check_for(&self, bytes: u64) -> io::Result<u64> {
        let shown = self.shown_bytes()?;
        if self.quota.is_probe_due(self.needed_bytes(bytes), shown) {
            return self.probe(bytes);
        }
        Ok(self.note_free(shown))
    }

    /// Like [`Self::check_for`], but always with a probe.
    fn probe(&self, bytes: u64) -> io::Result<u64> {
        let shown = self.shown_bytes()?;
        self.quota.probe(self.needed_bytes(bytes), shown);
        Ok(self.note_free(shown))
    }

    fn file(&self) -> MutexGuard<'_, Option<File>> {
        self.file.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn kept_from(&self, claim: SpacePriority) -> u64 {
        let for_log = self.least_bytes / LOG_PARTS;
        match claim {
            SpacePriority::Log => SLACK_BYTES,
            SpacePriority::Checkpoint => SLACK_BYTES + for_log,
            SpacePriority::Compaction => {
                let for_checkpoints = self.least_bytes / CHECKPOINT_PARTS;
                (SLACK_BYTES + for_log + for_checkpoints).saturating_add(self.owed_bytes())
            }
        }
    }

    fn give_up(&self, bytes: u64) -> io::Result<()> {
        let mut slot = self.file();
        let held = self.held_bytes();
        let mut left = held.saturating_sub(bytes.next_multiple_of(STEP_BYTES));
        let Some(file) = slot.as_ref().filter(|_| left < held) else {
            return Ok(());
        };
        // Some file systems hand out freed blocks only when this is committed.
        match file.set_len(left).and_then(|()| file.sync_all()) {
            // At a quota, btrfs can delete a file, but not shorten it.
            Err(error) if is_full(&error) => {
                fs::remove_file(self.dir.join(FILE))?;
                (*slot, left) = (None, 0);
            }
            shortened => shortened?,
        }
        self.held_bytes.store(left, Ordering::Relaxed);
        self.check()?;
        tracing::info!(
            left_bytes = left,
            "the disk is nearly full: releasing space that was reserved for deletions, checkpoints and compactions"
        );
        Ok(())
    }

    /// A share through which an engine reports how much it has to compact. The reserve grows to the sum of the shares, if it can.
    pub fn want(&self) -> SumShare {
        self.wanted.share()
    }

    /// Whether [`Self::restore`] would probe for a quota or enlarge the reserve, as of the last check.
    pub fn needs_restoring(&self) -> bool {
        let free = self.free_bytes.load(Ordering::Relaxed);
        self.quota.left_bytes().is_some()
            || self.quota.is_probe_due(self.needed_bytes(0), free)
            || self.growth_bytes(free) > 0
    }

    /// How much the reserve may grow. Up to the minimum size it has priority over ordinary writes; beyond, it leaves them as much as it
    /// takes.
    fn growth_bytes(&self, free: u64) -> u64 {
        let spare = self.spare_bytes(free);
        let held = self.held_bytes();
        let first = self.least_bytes.saturating_sub(held);
        if first > 0 {
            return first.min(spare) / STEP_BYTES * STEP_BYTES;
        }
        let beyond = held - self.least_bytes;
        let wanted = self.wanted.bytes().min(MOST_BYTES);
        let more = wanted.saturating_sub(held);
        more.min(spare.saturating_sub(beyond) / 2) / GROWTH_BYTES * GROWTH_BYTES
    }

    /// Enlarges the reserve if there is spare free space. It grows in chunks, so a concurrent claim waits for only one chunk.
    pub fn restore(&self) -> Result<()> {
        // Only a probe shows that space was freed below a quota.
        if self.quota.left_bytes().is_some() {
            self.probe(0)?;
        }
        loop {
            let free = self.check_for(0)?;
            let mut slot = self.file();
            let more = self.growth_bytes(free).min(GROWTH_BYTES);
            if more == 0 {
                drop(slot);
                return self.keep_room_for_log();
            }
            match self.grow(&mut slot, more) {
                Ok(()) => self.quota.spend(more),
                // Another writer took the space first, or there is a quota.
                Err(error) if is_full(&error) => {
                    drop(slot);
                    return self.found_full();
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn grow(&self, slot: &mut Option<File>, bytes: u64) -> io::Result<()> {
        let file = match slot {
            Some(file) => file,
            None => slot.insert(open_file(&self.dir)?),
        };
        let held = self.held_bytes();
        if let Err(error) = allocate(file, held, bytes) {
            return file.set_len(held).and(Err(error));
        }
        self.held_bytes.store(held + bytes, Ordering::Relaxed);
        Ok(())
    }

    /// Asks the file system how much is free besides the reserve. It never probes, so it does not wait for the disk.
    pub fn check(&self) -> io::Result<u64> {
        Ok(self.note_free(self.shown_bytes()?))
    }

    fn shown_bytes(&self) -> io::Result<u64> {
        let disk = rustix::fs::statvfs(&self.dir)?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    fn note_free(&self, shown: u64) -> u64 {
        let free = shown.min(self.quota.left_bytes().unwrap_or(u64::MAX));
        self.free_bytes.store(free, Ordering::Relaxed);
        self.checks.fetch_add(1, Ordering::Relaxed);
        free
    }

    /// Counts the checks of the free space. A caller can watch this number to notice changes.
    pub fn checks(&self) -> u64 {
        self.checks.load(Ordering::Relaxed)
    }

    /// A Region's share of what the next checkpoints will write, for [`Self::owe`].
    pub fn debt(&self) -> SumShare {
        self.owed.share()
    }

    /// Reports how many bytes the next checkpoints of one Region will write.
    pub fn owe(&self, debt: &SumShare, bytes: u64) {
        let before = debt.set(bytes);
        if before / STEP_BYTES != bytes / STEP_BYTES {
            // The headroom has changed.
            self.checks.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Reports how many bytes a flush may write at any moment, without a claim. All other writers leave that much free.
    pub fn flushing(&self, bytes: u64) {
        self.flushing_bytes.store(bytes, Ordering::Relaxed);
    }

    fn owed_bytes(&self) -> u64 {
        self.owed.bytes()
    }

    fn held_bytes(&self) -> u64 {
        self.held_bytes.load(Ordering::Relaxed)
    }

    fn margin_bytes(&self) -> u64 {
        self.least_bytes / MARGIN_PARTS
    }

    /// The space for a write of `bytes`, the margin, a flush and the next checkpoints.
    fn needed_bytes(&self, bytes: u64) -> u64 {
        let kept = self.margin_bytes() + self.flushing_bytes.load(Ordering::Relaxed);
        kept.saturating_add(self.owed_bytes()).saturating_add(bytes)
    }

    /// The part of `free` that is left after the margin, a flush and the next checkpoints.
    fn spare_bytes(&self, free: u64) -> u64 {
        free.saturating_sub(self.needed_bytes(0))
    }

    fn is_whole(&self) -> bool {
        self.held_bytes() >= self.least_bytes
    }

    /// Whether a compaction that may write `bytes` should wait: ordinary writes are allowed now, but would be refused because of it.
    pub fn should_delay_compaction(&self, bytes: u64) -> bool {
        let headroom = self.headroom_bytes();
        headroom > 0 && headroom < bytes
    }

    /// The bytes that ordinary writes may take, as of the last check; 0 while the reserve is below its minimum size.
    pub fn headroom_bytes(&self) -> u64 {
        match self.is_whole() {
            true => self.spare_bytes(self.free_bytes.load(Ordering::Relaxed)),
            false => 0,
        }
    }

    /// Whether even the log has no room, as of the last check.
    pub fn is_exhausted(&self) -> bool {
        let free = self.free_bytes.load(Ordering::Relaxed);
        free.saturating_add(self.held_bytes()) < 2 * SLACK_BYTES
    }
}

fn open_file(dir: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    let options = options.read(true).write(true).create(true).truncate(false);
    options.mode(dirs::file_mode(dir)?).open(dir.join(FILE))
}

/// Gives the file blocks from `start` on.
fn allocate(file: &File, start: u64, bytes: u64) -> io::Result<()> {
    if bytes == 0 {
        return Ok(());
    }
    match reserve_blocks(file, start, bytes)? {
        true => file.set_len(start + bytes),
        false => write_blocks(file, start, bytes),
    }
}

/// Allocates blocks without writing them, and keeps the file's length. Returns false if the file system cannot do that.
#[cfg(target_os = "linux")]
pub(super) fn reserve_blocks(file: &File, start: u64, bytes: u64) -> io::Result<bool> {
    use rustix::fs::{FallocateFlags, fallocate};
    use rustix::io::Errno;
    match fallocate(file, FallocateFlags::KEEP_SIZE, start, bytes) {
        Ok(()) => Ok(true),
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

#[cfg(not(target_os = "linux"))]
pub(super) fn reserve_blocks(_file: &File, _start: u64, _bytes: u64) -> io::Result<bool> {
    Ok(false)
}

/// Allocates blocks by writing them. The data is pseudo-random, so that the file system can neither compress nor deduplicate it.
fn write_blocks(file: &File, start: u64, bytes: u64) -> io::Result<()> {
    use std::os::unix::fs::FileExt;
    let mut state = start | 1;
    let mut at = start;
    while at < start + bytes {
        let left = (start + bytes - at).min(STEP_BYTES) as usize;
        let mut chunk = Vec::with_capacity(left + size_of::<u64>());
        while chunk.len() < left {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            chunk.extend_from_slice(&state.to_le_bytes());
        }
        chunk.truncate(left);
        file.write_all_at(&chunk, at)?;
        at += left as u64;
    }
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    fn blocks(dir: &tempfile::TempDir) -> u64 {
        std::fs::metadata(dir.path().join(FILE)).unwrap().blocks() * BLOCK_BYTES
    }

    #[test]
    fn the_reserve_is_allocated_released_in_steps_and_refilled() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = Reserve::with_size(dir.path(), 8 * MB).unwrap();
        assert!(reserve.is_whole() && reserve.headroom_bytes() > 0);
        assert!(blocks(&dir) >= 8 * MB);
        reserve.claim(SpacePriority::Log, MB).unwrap();
        assert!(reserve.is_whole(), "there is free space");
        reserve.give_up(MB + 1).unwrap();
        assert_eq!(reserve.held_bytes(), 6 * MB);
        assert!(blocks(&dir) < 7 * MB);
        assert_eq!(reserve.headroom_bytes(), 0, "only what deletes may go on");
        drop(reserve);
        let reserve = Reserve::with_size(dir.path(), 8 * MB).unwrap();
        assert!(reserve.is_whole());
        assert!(blocks(&dir) >= 8 * MB);
    }

    #[test]
    fn the_reserve_grows_with_the_data_and_leaves_as_much_space_free() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = Reserve::with_size(dir.path(), 3 * MB).unwrap();
        let growth = |free: u64| reserve.growth_bytes(free);
        assert_eq!(growth(1000 * MB), 0);
        let wanted = [reserve.want(), reserve.want()];
        wanted[0].set(60 * MB);
        wanted[1].set(40 * MB);
        assert_eq!(growth(1000 * MB), 96 * MB);
        assert_eq!(growth(101 * MB), 48 * MB);
        assert_eq!(growth(30 * MB), 0);
        reserve.held_bytes.store(MB, Ordering::Relaxed);
        assert_eq!(growth(1000 * MB), 2 * MB, "the least size first");
        assert_eq!(growth(2 * MB), MB);
        assert_eq!(growth(MB), 0);
    }

    #[test]
    fn a_write_without_room_counts_as_a_full_disk_until_a_probe_finds_room() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = Reserve::with_size(dir.path(), 48 * MB).unwrap();
        let set_room = |bytes| reserve.quota.room_bytes.store(bytes, Ordering::Relaxed);
        set_room(12 * MB);
        reserve.found_full().unwrap();
        assert_eq!(reserve.check().unwrap(), 12 * MB);
        assert_eq!(reserve.headroom_bytes(), 0);
        reserve.claim(SpacePriority::Log, MB).unwrap();
        assert_eq!(reserve.check().unwrap(), 11 * MB);
        assert!(reserve.is_whole(), "deletions still have room");

        set_room(0);
        reserve.found_full().unwrap();
        assert!(blocks(&dir) < 48 * MB, "the reserve is released");

        set_room(u64::MAX);
        assert!(reserve.needs_restoring());
        reserve.restore().unwrap();
        assert!(reserve.is_whole() && reserve.headroom_bytes() > 0);
        assert_eq!(dir.path().read_dir().unwrap().count(), 1);
    }

    #[test]
    fn a_sparse_file_does_not_count_as_a_reserve() {
        let dir = tempfile::tempdir().unwrap();
        let file = File::create(dir.path().join(FILE)).unwrap();
        file.set_len(4 * MB).unwrap();
        assert_eq!(blocks(&dir), 0);
        let _reserve = Reserve::with_size(dir.path(), 4 * MB).unwrap();
        assert!(blocks(&dir) >= 4 * MB);
    }

    #[test]
    fn the_reserve_is_written_where_fallocate_is_unsupported() {
        let dir = tempfile::tempdir().unwrap();
        let file = File::create(dir.path().join(FILE)).unwrap();
        write_blocks(&file, 0, MB + 5).unwrap();
        assert_eq!(file.metadata().unwrap().len(), MB + 5);
        assert!(blocks(&dir) >= MB);
    }

    #[test]
    fn an_oversized_claim_is_refused_and_others_keep_their_share() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = Reserve::with_size(dir.path(), 8 * MB).unwrap();
        let all = reserve.check().unwrap() + reserve.held_bytes();
        // Others use the same disk meanwhile: far enough from each bound.
        assert!(matches!(
            reserve.claim(SpacePriority::Log, all),
            Err(Error::Full)
        ));
        assert!(reserve.is_whole(), "nothing is given up for nothing");
        let debt = reserve.debt();
        reserve.owe(&debt, all);
        reserve.owe(&reserve.debt(), 0);
        assert!(matches!(
            reserve.claim(SpacePriority::Compaction, 0),
            Err(Error::Full)
        ));
        assert_eq!(reserve.headroom_bytes(), 0);
        reserve.claim(SpacePriority::Checkpoint, MB).unwrap();
    }
}
