//! `compact`: discards entries whose effect is durable in the kv engine.

use prost::Message;

use super::open::local_state;
use super::{PeerStorage, forget_log};
use crate::engine::{Durability, WriteBatch};
use crate::ids::{LogIndex, Term};
use crate::{Error, Result, keys};

impl PeerStorage {
    /// Moves the truncated index up to `to`; does nothing if it is there already. A snapshot that was being served and is now too old is
    /// dropped, so that its view does not keep files alive.
    ///
    /// The new state is synced before the engine may drop the entries, which happens whenever an LSM compaction meets them. Otherwise a
    /// power cut could leave a state that names dropped entries: a log with a hole. Each call costs one fsync, so call it per checkpoint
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
        if to <= self.truncated_index {
            return Ok(());
        }
        let term = self
            .term_of(to)?
            .ok_or_else(|| Error::corrupt("log", format!("entry {to} is missing")))?;
        self.save_truncation(to, term)?;
        self.sizes.compact(to);
        self.truncated_index = to;
        self.truncated_term = term;
        self.assert_positions(self.commit_index());
        self.cache.compact(to);
        self.drop_old_snapshot();
        forget_log(&self.engines, self.region_id, to);
        Ok(())
    }

    /// Changes the stored state instead of encoding the one in memory. While a Ready waits for disk space, the last index and the marks in
    /// memory describe entries that the engine lacks. Compaction cannot wait for that Ready, which may need the space that it frees.
    fn save_truncation(&self, to: LogIndex, term: Term) -> Result<()> {
        let mut state = local_state(&self.engines, self.region_id)?;
        // An unfinished snapshot installation may have truncated the log further.
        if state.truncated_index >= to.get() {
            return Ok(());
        }
        (state.truncated_index, state.truncated_term) = (to.get(), term.get());
        state.hard_state.get_or_insert_default().commit = self.hard_state.commit;
        let mut batch = WriteBatch::new();
        batch.put(keys::raft_state(self.region_id), state.encode_to_vec());
        self.engines.raft.write(batch, Durability::Synced)
    }

    /// Call it when the log cannot be compacted now. Moves the retained entries out of the engine's memory, if they are large.
    pub fn spill(&self) {
        forget_log(&self.engines, self.region_id, self.truncated_index);
    }
}
