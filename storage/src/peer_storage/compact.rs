//! `compact`: discards entries whose effect is durable in the kv engine.

use super::PeerStorage;
use crate::engine::Durability;
use crate::ids::LogIndex;
use crate::{Error, Result};

/// How far the newest truncated index has come on its way to the disk, if the log's writes are not synced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Truncation {
    /// The engine may drop the entries.
    #[default]
    Durable,
    /// It is staged, or in flight.
    Unwritten,
    /// It waits for a sync.
    Written,
    /// The sync has begun.
    Syncing,
}

impl PeerStorage {
    /// Moves the truncated index up to `to`; does nothing if it is there already. A snapshot that was being served and is now too old is
    /// dropped, so that its view does not keep files alive.
    ///
    /// The new state is synced before the engine may drop the entries, which happens whenever an LSM compaction meets them. Otherwise a
    /// power cut could leave a state that names dropped entries: a log with a hole. Each call costs a sync, so call it per checkpoint
    /// and not per entry. If writes are not synced, a background sync does that, so that they need not wait: see [`Self::needs_sync`]. The
    /// entries are not deleted one by one; see [`crate::engine::Engine::forget`].
    ///
    /// # Panics
    /// When `to` is above the newest durable checkpoint: replay would have a hole.
    pub fn compact(&mut self, to: LogIndex) -> Result<()> {
        assert!(
            to <= self.checkpoint_index,
            "Region {}: the log cannot be compacted to {to}, the checkpoint is at {}",
            self.region_id,
            self.checkpoint_index
        );
        if to <= self.truncated_index || self.reset_state().is_some() {
            return Ok(());
        }
        let term = self
            .term_of(to)
            .ok_or_else(|| Error::corrupt("log", format!("entry {to} is missing")))?;
        self.sizes.compact(to);
        self.terms.compact(to);
        self.truncated_index = to;
        self.truncated_term = term;
        self.assert_positions(self.commit_index());
        self.cache.compact(to);
        self.drop_old_snapshot();
        let is_synced = self.options.durability == Durability::Synced;
        self.stage_state(is_synced);
        self.staged.compacts = true;
        if !is_synced {
            self.truncation = Truncation::Unwritten;
        }
        self.spill();
        Ok(())
    }

    /// Whether compacted entries wait for a sync of the Raft engine. Report it to [`Self::sync_begins`] and [`Self::sync_ended`].
    pub fn needs_sync(&self) -> bool {
        self.truncation == Truncation::Written
    }

    /// Notes the start of a sync of everything written so far.
    pub fn sync_begins(&mut self) {
        if self.needs_sync() {
            self.truncation = Truncation::Syncing;
        }
    }

    /// Notes the end of the last sync.
    pub fn sync_ended(&mut self) {
        if self.truncation == Truncation::Syncing {
            self.truncation = Truncation::Durable;
            self.spill();
        }
    }

    /// Call it when the log cannot be compacted now. Moves the retained entries out of the engine's memory, if they are large.
    pub fn spill(&mut self) {
        if self.truncation == Truncation::Durable {
            self.staged.truncated = Some(self.truncated_index);
        }
    }
}
