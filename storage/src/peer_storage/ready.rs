//! `save_ready_state`: persists the contents of a Ready.

use raft::Ready;
use raft::eraftpb::{Entry, EntryType, HardState};

use super::{PeerStorage, RESET_CONTEXT, encode_local_state};
use crate::engine::{Durability, Engine, WriteBatch};
use crate::ids::LogIndex;
use crate::{Result, keys};

/// What [`PeerStorage::save_ready_state`] did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SavedReady {
    /// A snapshot at this index was installed: the Region's memory must be opened again from the kv engine.
    pub snapshot: Option<LogIndex>,
    /// Everything saved so far is on the disk; otherwise it is with the operating system.
    pub synced: bool,
}

/// The context of an entry that another Region acts on, or that a witness executes. Every replica stores it whole, and syncs it before
/// it acknowledges it, whatever its durability.
pub const SYNCED_CONTEXT: &[u8] = b"synced";

/// One write of the raft engine, which the Readies of several Regions may share.
#[derive(Debug, Default)]
pub struct LogWrite {
    batch: WriteBatch,
    must_sync: bool,
}

impl LogWrite {
    /// Bytes of keys and values.
    pub fn size_bytes(&self) -> usize {
        self.batch.size_bytes()
    }

    /// Writes all of it or nothing. True if it was synced, because one of its Readies needs that.
    pub fn commit(self, raft: &dyn Engine) -> Result<bool> {
        let durability = if self.must_sync {
            Durability::Synced
        } else {
            Durability::Buffered
        };
        raft.write(self.batch, durability)?;
        Ok(self.must_sync)
    }
}

/// A Ready that waits in a [`LogWrite`]. Drop it if the write fails.
#[derive(Debug)]
pub struct Staged(HardState);

impl PeerStorage {
    /// Persists the snapshot, the entries and the HardState of `ready`.
    ///
    /// The raft half is one batch: entries, deletions of a stale tail, and RaftLocalState, committed with one fsync when durability is
    /// [`Durability::Synced`], when term or vote changed, for an entry that [`Self::concerns_others`], or when the marks ([`super::marks`])
    /// are not on the disk yet. The kv half is empty except for a snapshot, whose installation writes both engines in its own order
    /// ([`super::install`]).
    ///
    /// A new commit index alone is not written; it goes with the next batch. Losing it does no harm, because the leader sends it again.
    /// Writing it would cost the followers of a busy leader one more write per batch of entries.
    ///
    /// On [`crate::Error::Full`] call again with the same `ready`: nothing was taken from it.
    ///
    /// # Panics
    /// When the invariants do not hold.
    pub fn save_ready_state(&mut self, ready: &mut Ready) -> Result<SavedReady> {
        let mut saved = SavedReady::default();
        if !ready.snapshot().is_empty() {
            saved.snapshot = Some(self.install_snapshot(ready)?);
            saved.synced = true;
        }
        let mut write = LogWrite::default();
        if let Some(staged) = self.stage_ready_state(ready, &mut write)? {
            saved.synced = write.commit(self.engines.raft.as_ref())?;
            self.on_written(staged);
        }
        Ok(saved)
    }

    /// The first half of [`Self::save_ready_state`], without the snapshot: adds entries and state to `write`. `None` if there is nothing
    /// to write, and the Ready is saved. Otherwise commit `write`, and call [`Self::on_written`].
    pub fn stage_ready_state(
        &mut self,
        ready: &Ready,
        write: &mut LogWrite,
    ) -> Result<Option<Staged>> {
        let mut hard_state = ready.hs().unwrap_or(&self.hard_state).clone();
        // `set_applied` may already have raised the commit index further.
        hard_state.commit = hard_state.commit.max(self.hard_state.commit);
        let elected =
            (hard_state.term, hard_state.vote) != (self.hard_state.term, self.hard_state.vote);
        if ready.entries().is_empty() && !elected {
            self.expected.clear();
            self.assert_positions(LogIndex(hard_state.commit));
            self.hard_state = hard_state;
            return Ok(None);
        }
        write.must_sync |= elected
            || !self.is_marked
            || self.options.durability == Durability::Synced
            || ready
                .entries()
                .iter()
                .any(|entry| self.concerns_others(entry));
        self.append(ready.entries(), &mut write.batch)?;
        self.assert_positions(LogIndex(hard_state.commit));
        self.put_local_state(&hard_state, &mut write.batch);
        Ok(Some(Staged(hard_state)))
    }

    /// The second half of [`Self::save_ready_state`]. Call it when the write has succeeded.
    pub fn on_written(&mut self, Staged(hard_state): Staged) {
        self.expected.clear();
        self.is_marked = true;
        self.stored_last_index = self.last_index;
        self.hard_state = hard_state;
    }

    /// Whether this entry is acted on by a party that is not asked for it after a power cut. That is another Region (if the entry has
    /// [`SYNCED_CONTEXT`]), an observer, or the subject of a membership change.
    pub fn concerns_others(&self, entry: &Entry) -> bool {
        entry.context == SYNCED_CONTEXT
            || entry.context == RESET_CONTEXT
            || entry.get_entry_type() != EntryType::EntryNormal
            || !self.region().observers.is_empty()
    }

    pub(super) fn put_local_state(&self, hard_state: &HardState, batch: &mut WriteBatch) {
        let last = (self.last_index, self.last_term);
        let truncated = (self.truncated_index, self.truncated_term);
        batch.put(
            keys::raft_state(self.region_id),
            encode_local_state(hard_state, last, truncated, self.marks),
        );
    }
}
