//! Detects a lack of disk space before an engine's write fails on it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use fjall::{AbstractTree as _, Keyspace};

use crate::Result;
use crate::engine::reserve::{Claim, Reserve};
use crate::sum::Share;

/// Free space is asked for again after so many bytes. Small against every sensible reserve.
pub(super) const LOOK_BYTES: u64 = 1 << 20;

/// An engine's part in the reserve of its data directory. Without one everything is written until the disk is full.
#[derive(Clone, Default)]
pub(super) struct Space {
    reserve: Option<Arc<Reserve>>,
    /// Bytes of the log that may be written before asking again.
    credit_bytes: Arc<AtomicU64>,
    memtables: Arc<Memtables>,
    wanted: Arc<Share>,
}

/// What fjall may flush at any moment, on a thread that a full disk would end.
#[derive(Default)]
struct Memtables {
    active_bytes: AtomicU64,
    sealed_bytes: AtomicU64,
}

impl Space {
    pub(super) fn new(reserve: Option<Arc<Reserve>>) -> Self {
        Self {
            wanted: Arc::new(reserve.as_deref().map(Reserve::want).unwrap_or_default()),
            reserve,
            credit_bytes: Arc::default(),
            memtables: Arc::default(),
        }
    }

    /// Keeps room for the memtables of `keyspace`, which others leave free. Called before they have grown much, and after a flush.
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

    /// Whether [`Self::for_log`] is about to ask: as often the memtables are looked at.
    pub(super) fn is_to_ask(&self, bytes: u64) -> bool {
        bytes >= self.credit_bytes.load(Ordering::Relaxed)
    }

    /// Room for a batch in the journal. [`crate::Error::Full`] when there is none, as below.
    pub(super) fn for_log(&self, bytes: u64) -> Result<()> {
        let credit = self.credit_bytes.load(Ordering::Relaxed);
        if bytes < credit {
            self.credit_bytes.store(credit - bytes, Ordering::Relaxed);
            return Ok(());
        }
        self.credit_bytes.store(0, Ordering::Relaxed);
        self.claim(Claim::Log, bytes.saturating_add(LOOK_BYTES))?;
        self.credit_bytes.store(LOOK_BYTES, Ordering::Relaxed);
        Ok(())
    }

    /// Room for tables.
    pub(super) fn claim(&self, claim: Claim, bytes: u64) -> Result<()> {
        match &self.reserve {
            Some(reserve) => reserve.claim(claim, bytes),
            None => Ok(()),
        }
    }

    /// Room to flush so many bytes now; what was kept for that is used for it.
    pub(super) fn for_flush(&self, bytes: u64) -> Result<()> {
        if let Some(reserve) = &self.reserve {
            reserve.flushing(0);
        }
        self.claim(Claim::Checkpoint, bytes)
    }

    /// See [`Reserve::want`].
    pub(super) fn want(&self, bytes: u64) {
        self.wanted.set(bytes);
    }

    /// See [`Reserve::would_miss`].
    pub(super) fn would_miss(&self, bytes: u64) -> bool {
        self.reserve
            .as_ref()
            .is_some_and(|reserve| reserve.would_miss(bytes))
    }
}
