//! The changes that a [`PeerStorage`] has staged for the Raft engine, and their group commit.
//!
//! A `PeerStorage` changes its state in memory at once, and stages the same change in a [`LogWrite`]. Its owner takes the write, and commits
//! it later, on any thread. The writes of one Region must be committed in order, and none may be skipped. A write that the disk has no room
//! for is therefore retried until it succeeds.

use prost::Message as _;

use super::compact::Truncation;
use super::{PeerStorage, forget_log, read_required};
use crate::engine::{Durability, Engine, WriteBatch};
use crate::ids::{LogIndex, RegionId};
use crate::proto::store::RaftLocalState;
use crate::{Error, Result, keys};

/// One atomic change of a Region's log and Raft state.
#[derive(Clone, Debug)]
pub struct LogWrite {
    region: RegionId,
    staged: StagedChanges,
}

/// The changes since the last [`PeerStorage::take_write`].
#[derive(Clone, Debug, Default)]
pub(super) struct StagedChanges {
    /// Entries, deletions of a stale tail, and the bootstrap state.
    pub(super) batch: WriteBatch,
    /// The Region's new state. Of several writes in one commit, only the last state is stored.
    pub(super) state: Option<RaftLocalState>,
    pub(super) must_sync: bool,
    /// The state has a higher truncated index than the one before.
    pub(super) compacts: bool,
    /// After the commit, the engine may drop the entries up to this index.
    pub(super) truncated: Option<LogIndex>,
    /// The batch has whole entries in place of their stubs.
    pub(super) replaces_stubs: bool,
}

/// The writes that were taken, and are not committed yet.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct InFlightWrites {
    replaces_stubs: bool,
}

impl LogWrite {
    /// The Region whose log it changes.
    pub fn region(&self) -> RegionId {
        self.region
    }

    /// Bytes of keys and values.
    pub fn size_bytes(&self) -> usize {
        self.staged.batch.size_bytes()
    }

    /// Commits `writes` as one atomic batch, with at most one fsync. Returns whether the batch was synced, which makes all earlier writes
    /// durable too.
    ///
    /// After [`Error::Full`], commit the same writes again. Any other error is fatal.
    pub fn commit_all(writes: &[Self], raft: &dyn Engine) -> Result<bool> {
        let mut batch = WriteBatch::new();
        for (nth, write) in (1..).zip(writes) {
            batch.extend_from(&write.staged.batch);
            let has_newer_state =
                |later: &Self| later.region == write.region && later.staged.state.is_some();
            if let Some(state) = &write.staged.state
                && !writes.iter().skip(nth).any(has_newer_state)
            {
                batch.put(keys::raft_state(write.region), state.encode_to_vec());
            }
        }
        let must_sync = writes.iter().any(|write| write.staged.must_sync);
        let durability = match must_sync {
            true => Durability::Synced,
            false => Durability::Buffered,
        };
        if let Err(error) = raft.write(batch, durability) {
            if matches!(error, Error::Full) {
                writes.iter().try_for_each(|it| it.truncate_early(raft))?;
            }
            return Err(error);
        }
        writes.iter().for_each(|write| write.forget(raft));
        Ok(must_sync)
    }

    /// Compacts the stored log ahead of the writes that wait for disk space, because they may need the space that this frees. That is safe:
    /// only entries that were written can be truncated, and the state that follows has the same truncated index, or a later one.
    fn truncate_early(&self, raft: &dyn Engine) -> Result<()> {
        let frees_space = self.staged.compacts || self.staged.truncated.is_some();
        let Some(staged) = self.staged.state.as_ref().filter(|_| frees_space) else {
            return Ok(());
        };
        let key = keys::raft_state(self.region);
        let mut state: RaftLocalState = read_required(raft, &key, "RaftLocalState")?;
        if state.truncated_index >= staged.truncated_index {
            return Ok(());
        }
        state.truncated_index = staged.truncated_index;
        state.truncated_term = staged.truncated_term;
        let hard_state = state.hard_state.get_or_insert_default();
        hard_state.commit = hard_state.commit.max(staged.truncated_index);
        let mut batch = WriteBatch::new();
        batch.put(key, state.encode_to_vec());
        raft.write(batch, Durability::Synced)?;
        forget_log(raft, self.region, LogIndex(staged.truncated_index));
        Ok(())
    }

    fn forget(&self, raft: &dyn Engine) {
        if let Some(truncated) = self.staged.truncated {
            forget_log(raft, self.region, truncated);
        }
    }
}

impl PeerStorage {
    /// Whether [`Self::take_write`] would return a write.
    pub fn has_staged(&self) -> bool {
        let staged = &self.staged;
        staged.state.is_some() || staged.truncated.is_some() || !staged.batch.is_empty()
    }

    /// Takes the staged changes. Commit them with [`LogWrite::commit_all`], and then call [`Self::on_written`].
    pub fn take_write(&mut self) -> Option<LogWrite> {
        self.has_staged().then(|| {
            self.in_flight.get_or_insert_default().replaces_stubs |= self.staged.replaces_stubs;
            LogWrite {
                region: self.region_id,
                staged: std::mem::take(&mut self.staged),
            }
        })
    }

    /// Reports that all writes from [`Self::take_write`] are committed.
    pub fn on_written(&mut self) {
        self.in_flight = None;
        if self.truncation == Truncation::Unwritten && !self.staged.compacts {
            self.truncation = Truncation::Written;
        }
    }

    /// Whether a write was taken, and is not committed yet.
    pub fn has_write_in_flight(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Whether the engine has everything that was staged.
    pub fn is_written(&self) -> bool {
        !self.has_write_in_flight() && !self.has_staged()
    }

    /// Whether the engine still has stubs of entries that count as stored whole.
    pub(super) fn is_replacing_stubs(&self) -> bool {
        self.staged.replaces_stubs || self.in_flight.is_some_and(|it| it.replaces_stubs)
    }

    /// Stages the RaftLocalState that describes the log in memory, or the log that a snapshot's installation has reset.
    pub(super) fn stage_state(&mut self, must_sync: bool) {
        let state = self.reset_state().unwrap_or_else(|| {
            let last = (self.last_index, self.last_term);
            let truncated = (self.truncated_index, self.truncated_term);
            super::local_state_of(&self.hard_state, last, truncated, self.marks)
        });
        self.staged.state = Some(state);
        self.staged.must_sync |= must_sync || !self.is_marked;
        self.is_marked = true;
    }
}
