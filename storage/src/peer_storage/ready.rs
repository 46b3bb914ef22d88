//! `save_ready_state`: stages the contents of a Ready as a pair of kv and raft batches.

use std::ops::ControlFlow;

use raft::Ready;
use raft::eraftpb::{Entry, EntryType};

use super::{InstallStep, PeerStorage, RESET_CONTEXT};
use crate::Result;
use crate::engine::Durability;
use crate::ids::LogIndex;

/// How far [`PeerStorage::save_ready_state`] has come.
#[must_use = "a step of an installation may be due"]
pub enum SaveProgress {
    /// The whole Ready is staged.
    Saved(SavedReady),
    /// Its snapshot is being installed. Run the step, if there is one, and commit the staged write. Then call again with the same Ready.
    Installing(Option<InstallStep>),
}

/// What [`PeerStorage::save_ready_state`] did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SavedReady {
    /// A snapshot at this index was installed: the Region's memory must be opened again from the kv engine.
    pub snapshot: Option<LogIndex>,
    /// The term or the vote has changed.
    pub changes_vote: bool,
}

/// The context of an entry that another Region acts on, or that a witness executes. Every replica stores it whole, and syncs it before
/// it acknowledges it, whatever its durability.
pub const SYNCED_CONTEXT: &[u8] = b"synced";

impl PeerStorage {
    /// Saves the snapshot, the entries and the HardState of `ready`. They are persisted once the next [`Self::take_write`] is committed.
    ///
    /// The raft half is one atomic batch: entries, deletions of a stale tail, and RaftLocalState. It is synced when durability is
    /// [`Durability::Synced`], when term or vote changed, for an entry that [`Self::concerns_others`], or when the marks ([`super::marks`])
    /// are not on the disk yet. The kv half is empty except for a snapshot. Its installation writes both engines in its own order
    /// ([`super::install`]), and takes several calls.
    ///
    /// A new commit index alone is not written; it goes with the next batch. Losing it does no harm, because the leader sends it again.
    /// Writing it would cost the followers of a busy leader one more write per batch of entries.
    ///
    /// # Panics
    /// When the invariants do not hold.
    pub fn save_ready_state(&mut self, ready: &Ready) -> Result<SaveProgress> {
        let snapshot = match ready.snapshot().is_empty() {
            true => None,
            false => match self.install_snapshot(ready)? {
                ControlFlow::Continue(index) => Some(index),
                ControlFlow::Break(step) => return Ok(SaveProgress::Installing(step)),
            },
        };
        let mut hard_state = ready.hs().unwrap_or(&self.hard_state).clone();
        // `set_applied` may already have raised the commit index further.
        hard_state.commit = hard_state.commit.max(self.hard_state.commit);
        let changes_vote =
            (hard_state.term, hard_state.vote) != (self.hard_state.term, self.hard_state.vote);
        self.hard_state = hard_state;
        let entries = ready.entries();
        self.append(entries)?;
        self.expected.clear();
        self.assert_positions(self.commit_index());
        if changes_vote || !entries.is_empty() {
            let must_sync = changes_vote
                || self.options.durability == Durability::Synced
                || entries.iter().any(|entry| self.concerns_others(entry));
            self.stage_state(must_sync);
        }
        Ok(SaveProgress::Saved(SavedReady {
            snapshot,
            changes_vote,
        }))
    }

    /// Whether this entry is acted on by a party that is not asked for it after a power cut. That is another Region (if the entry has
    /// [`SYNCED_CONTEXT`]), an observer, or the subject of a membership change.
    pub fn concerns_others(&self, entry: &Entry) -> bool {
        entry.context == SYNCED_CONTEXT
            || entry.context == RESET_CONTEXT
            || entry.get_entry_type() != EntryType::EntryNormal
            || !self.region().observers.is_empty()
    }
}
