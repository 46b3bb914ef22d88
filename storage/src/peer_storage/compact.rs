//! `compact`: discards entries whose effect is durable in the kv engine.

use super::PeerStorage;
use crate::ids::LogIndex;
use crate::{Error, Result};

impl PeerStorage {
    /// Moves the truncated index up to `to`; does nothing if it is there already. A snapshot that was being served and is now too old is
    /// dropped, so that its view does not keep files alive.
    ///
    /// The new state is synced before the engine may drop the entries, which happens whenever an LSM compaction meets them. Otherwise a
    /// power cut could leave a state that names dropped entries: a log with a hole. Each call stages a synced write, so call it per checkpoint
    /// and not per entry. The entries are not deleted one by one; see [`crate::engine::Engine::forget`].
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
        self.stage_state(true);
        self.staged.truncated = Some(to);
        Ok(())
    }

    /// Call it when the log cannot be compacted now. Moves the retained entries out of the engine's memory, if they are large.
    pub fn spill(&mut self) {
        self.staged.truncated = Some(self.truncated_index);
    }
}
