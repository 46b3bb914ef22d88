//! Detects a lack of disk space before an engine's write fails on it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, RwLockReadGuard};

use fjall::{AbstractTree as _, Keyspace};

use crate::engine::reserve::{Reserve, SpacePriority};
use crate::sum::SumShare;
use crate::{Error, Result};

/// Free space is checked again after this many bytes. It is small compared with any sensible reserve.
pub(super) const CHECK_BYTES: u64 = 1 << 20;

/// An engine's part in the reserve of its data directory. Without one everything is written until the disk is full.
#[derive(Clone, Default)]
pub(super) struct DiskSpace {
    reserve: Option<Arc<Reserve>>,
    /// Bytes of the log that may be written before the next check.
    credit_bytes: Arc<AtomicU64>,
    memtables: Arc<Memtables>,
    wanted: Arc<SumShare>,
}

/// The bytes that a flush may have to write. Only a flush lets old journals go.
#[derive(Default)]
struct Memtables {
    active_bytes: AtomicU64,
    sealed_bytes: AtomicU64,
}

impl DiskSpace {
    pub(super) fn new(reserve: Option<Arc<Reserve>>) -> Self {
        Self {
            wanted: Arc::new(reserve.as_deref().map(Reserve::want).unwrap_or_default()),
            reserve,
            credit_bytes: Arc::default(),
            memtables: Arc::default(),
        }
    }

    /// Makes other writers leave room to flush the memtables of `keyspace`. Called before they have grown much, and after a flush.
    pub(super) fn keep_for_flush(&self, keyspace: &Keyspace) {
        let Some(reserve) = &self.reserve else { return };
        let active = keyspace.tree.active_memtable().size();
        let before = self.memtables.active_bytes.swap(active, Ordering::Relaxed);
        let sealed = &self.memtables.sealed_bytes;
        if keyspace.tree.sealed_memtable_count() == 0 {
            sealed.store(0, Ordering::Relaxed);
        } else if active < before {
            sealed.fetch_add(before, Ordering::Relaxed);
        }
        reserve.flushing(active + sealed.load(Ordering::Relaxed));
    }

    /// Whether [`Self::for_log`] is about to check the free space. The memtables are checked equally often.
    pub(super) fn needs_check(&self, bytes: u64) -> bool {
        bytes >= self.credit_bytes.load(Ordering::Relaxed)
    }

    /// Claims room for a batch in the journal. Fails with [`crate::Error::Full`] without room, as do the claims below.
    pub(super) fn for_log(&self, bytes: u64) -> Result<()> {
        let credit = self.credit_bytes.load(Ordering::Relaxed);
        if bytes < credit {
            self.credit_bytes.store(credit - bytes, Ordering::Relaxed);
            return Ok(());
        }
        self.credit_bytes.store(0, Ordering::Relaxed);
        self.claim(SpacePriority::Log, bytes.saturating_add(CHECK_BYTES))?;
        self.credit_bytes.store(CHECK_BYTES, Ordering::Relaxed);
        Ok(())
    }

    /// Claims room for tables.
    pub(super) fn claim(&self, claim: SpacePriority, bytes: u64) -> Result<()> {
        match &self.reserve {
            Some(reserve) => reserve.claim(claim, bytes),
            None => Ok(()),
        }
    }

    /// Claims room to flush `bytes` now, using the room that was kept for flushes.
    pub(super) fn for_flush(&self, bytes: u64) -> Result<()> {
        if let Some(reserve) = &self.reserve {
            reserve.flushing(0);
        }
        self.claim(SpacePriority::Checkpoint, bytes)
    }

    /// Tells the reserve if `error` is a lack of room, which may come from a quota that the reserve has not found yet.
    pub(super) fn note_error(&self, error: &Error) {
        let (Error::Full, Some(reserve)) = (error, &self.reserve) else {
            return;
        };
        self.credit_bytes.store(0, Ordering::Relaxed);
        if let Err(error) = reserve.found_full() {
            tracing::warn!("cannot release the reserved disk space: {error}");
        }
    }

    /// See [`Reserve::pause_probes`].
    pub(super) fn pause_probes(&self) -> Option<RwLockReadGuard<'_, ()>> {
        self.reserve.as_deref().map(Reserve::pause_probes)
    }

    /// Reports how much this engine has to compact. See [`Reserve::want`].
    pub(super) fn want(&self, bytes: u64) {
        self.wanted.set(bytes);
    }

    /// Whether dead data may stay on the disk for longer, to save work.
    pub(super) fn has_room_to_spare(&self) -> bool {
        const AMPLE_BYTES: u64 = 2 << 30;
        let reserve = self.reserve.as_ref();
        reserve.is_none_or(|it| it.headroom_bytes() >= AMPLE_BYTES)
    }

    /// Whether a compaction that may write `bytes` should wait. See [`Reserve::should_delay_compaction`].
    pub(super) fn should_delay_compaction(&self, bytes: u64) -> bool {
        self.reserve
            .as_ref()
            .is_some_and(|reserve| reserve.should_delay_compaction(bytes))
    }
}
