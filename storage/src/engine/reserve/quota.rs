//! Finds a limit on disk space that `statvfs` does not show, such as the quota of a user or of a btrfs subvolume.
//!
//! Only an attempt reveals such a limit. So a *probe* allocates a temporary file, and counts how much it gets. Probes run
//!
//! - after a write has found no room,
//! - for as long as the last probe has found less than it asked for, and
//! - on btrfs, ahead of the writes. There, even a write into allocated blocks fails at the quota, which the journal would not survive.
//!
//! A probe asks for twice what is needed, and the next one is due when half of that is used. So its cost follows the bytes written.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};

use super::allocate;
use crate::error::is_full;

/// It is deleted before it gets any blocks, so a crash leaves none behind.
const FILE: &str = "reserve-probe";

/// The precision of a probe.
const GRAIN_BYTES: u64 = 4 << 20;

/// What is known about the hidden limit of a data directory.
pub(super) struct Quota {
    path: PathBuf,
    probes_ahead: bool,
    last: Mutex<Probe>,
    /// Held exclusively by a probe, which may take all space for a moment.
    probing: RwLock<()>,
    /// The most that a probe gets.
    #[cfg(test)]
    pub(super) room_bytes: std::sync::atomic::AtomicU64,
}

/// The result of a probe, and the space used since.
#[derive(Clone, Copy, Default)]
struct Probe {
    found_bytes: u64,
    /// It got less than it asked for.
    is_limited: bool,
    /// The free space that `statvfs` showed then.
    shown_bytes: u64,
    used_bytes: u64,
}

impl Quota {
    pub(super) fn new(dir: &Path) -> io::Result<Self> {
        Ok(Self {
            path: dir.join(FILE),
            probes_ahead: is_btrfs(dir)?,
            last: Mutex::default(),
            probing: RwLock::default(),
            #[cfg(test)]
            room_bytes: u64::MAX.into(),
        })
    }

    /// The bytes that are left, if the limit is near.
    pub(super) fn left_bytes(&self) -> Option<u64> {
        let last = *self.last();
        (last.is_limited).then(|| last.found_bytes.saturating_sub(last.used_bytes))
    }

    /// Notes that `bytes` are about to be written.
    pub(super) fn spend(&self, bytes: u64) {
        let mut last = self.last();
        last.used_bytes = last.used_bytes.saturating_add(bytes);
    }

    /// Whether the last probe no longer tells if `needed` bytes are free. `shown` is the free space according to `statvfs`.
    pub(super) fn is_probe_due(&self, needed: u64, shown: u64) -> bool {
        let last = *self.last();
        if last.is_limited {
            return last.used_bytes >= (last.found_bytes / 2).max(GRAIN_BYTES);
        }
        // Other programs may share the quota.
        let used = (last.used_bytes).max(last.shown_bytes.saturating_sub(shown));
        self.probes_ahead && last.found_bytes.saturating_sub(used) < probe_bytes(needed, shown) / 2
    }

    /// Probes for `needed` bytes. An error other than a lack of space says nothing about the limit, and changes nothing.
    pub(super) fn probe(&self, needed: u64, shown: u64) {
        let _probing = self.probing.write().unwrap_or_else(PoisonError::into_inner);
        let asked = probe_bytes(needed, shown);
        let found_bytes = match self.allocate_up_to(asked) {
            Ok(found) => found,
            Err(error) if is_full(&error) => 0,
            Err(error) => return tracing::debug!("cannot probe for a disk quota: {error}"),
        };
        *self.last() = Probe {
            found_bytes,
            is_limited: found_bytes < asked,
            shown_bytes: shown,
            used_bytes: 0,
        };
    }

    /// Keeps probes from running until the result is dropped.
    pub(super) fn pause_probes(&self) -> RwLockReadGuard<'_, ()> {
        self.probing.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn last(&self) -> MutexGuard<'_, Probe> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn allocate_up_to(&self, asked: u64) -> io::Result<u64> {
        let file = File::create(&self.path)?;
        fs::remove_file(&self.path)?;
        #[cfg(test)]
        let asked = asked.min(self.room_bytes.load(std::sync::atomic::Ordering::Relaxed));
        let (mut found, mut step) = (0, asked);
        while step >= GRAIN_BYTES && found < asked {
            match allocate(&file, found, step) {
                Ok(()) => found += step,
                Err(error) if is_full(&error) => {}
                Err(error) => return Err(error),
            }
            step = step / 2 / GRAIN_BYTES * GRAIN_BYTES;
        }
        Ok(found)
    }
}

/// How much a probe asks for. It leaves half of what `statvfs` shows to other programs.
fn probe_bytes(needed: u64, shown: u64) -> u64 {
    let wanted = needed.saturating_add(GRAIN_BYTES).saturating_mul(2);
    wanted.min(shown / 2) / GRAIN_BYTES * GRAIN_BYTES
}

#[cfg(target_os = "linux")]
fn is_btrfs(dir: &Path) -> io::Result<bool> {
    /// Its magic number in `statfs`.
    const BTRFS: u64 = 0x9123_683e;
    let kind = rustix::fs::statfs(dir)?.f_type;
    Ok(u64::try_from(kind).is_ok_and(|kind| kind == BTRFS))
}

#[cfg(not(target_os = "linux"))]
fn is_btrfs(_dir: &Path) -> io::Result<bool> {
    Ok(false)
}
