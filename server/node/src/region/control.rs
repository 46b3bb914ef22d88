//! The operations on a Region for operators, backups and a stopping node.

use std::time::Duration;

use commands::error::CommandResult;
use keyspace::dataset::{Dataset, RECORD_FORMAT};
use raftstore::{Error, LogPin};
use state_machine::{KeyState, SaveGuard};
use storage::ids::{LogIndex, StoreId, Term};
use storage::peer_storage::is_stub;
use storage::peer_storage::read::{is_truncated, stored_entries};
use storage::snapshot::SnapshotSource;

use super::{Region, ResponseFuture};

/// The time between two checks whether a fill has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

impl Region {
    /// Makes everything applied so far durable in the kv engine. Returns the index of the checkpoint.
    pub fn checkpoint(&self) -> ResponseFuture<LogIndex> {
        ResponseFuture::of(Error::Stopped, |done| self.router.checkpoint(done))
    }

    /// About how much [`Self::save_keys`] would write.
    pub fn unsaved_key_bytes(&self) -> u64 {
        match self.memory_only().keys {
            KeyState::Memory => self.memory().data_bytes(),
            _ => 0,
        }
    }

    /// Ready when a [`Self::checkpoint`] would have all keys, or when they are lost. That lasts as long as the guard. Without `memory-only`
    /// it is ready at once.
    pub async fn save_keys(&self) -> SaveGuard {
        let state = self.machine.memory_only();
        let guard = state.save();
        while !state.is_saved() && !state.is_witness() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        guard
    }

    /// The data as of the last checkpoint.
    pub fn snapshot(&self) -> storage::Result<SnapshotSource> {
        let source = SnapshotSource::new(self.engines.kv.view(), self.id, RECORD_FORMAT)?;
        (!source.is_partial())
            .then_some(source)
            .ok_or(storage::Error::NoKeys)
    }

    /// The entries from `low` up to before `high`, as far as the log has them with their data.
    pub fn entries(
        &self,
        low: LogIndex,
        high: LogIndex,
    ) -> impl Iterator<Item = storage::Result<raft::eraftpb::Entry>> {
        stored_entries(&*self.engines.raft, self.id, low, high)
            .take_while(|entry| !entry.as_ref().is_ok_and(is_stub))
    }

    /// Whether the entry at `index` has left the log. Unlike [`Self::status`], it is never out of date.
    pub fn is_truncated(&self, index: LogIndex) -> storage::Result<bool> {
        is_truncated(&*self.engines.raft, self.id, index)
    }

    /// Keeps entries until backups have them. `None` without backups.
    pub fn log_pin(&self) -> Option<&LogPin> {
        self.router.log_pin()
    }

    /// Asks all replicas to sync their logs up to `index`. [`Self::status`] shows when they have.
    pub fn want_synced(&self, index: LogIndex) {
        self.router.want_synced(index);
    }

    /// Ready when this replica has executed the entry at `index`, which is committed in `term`.
    pub fn await_committed(&self, index: LogIndex, term: Term) -> ResponseFuture<()> {
        ResponseFuture::of(Error::Stopped, |done| {
            self.router.await_committed(index, term, done)
        })
    }

    /// Asks the Peer on `to` to take over leadership.
    pub fn transfer_leader(&self, to: StoreId) {
        self.router.transfer_leader(to);
    }

    /// Changes this node's local state of the memory: its limit, its statistics, which keys it holds. Only entries change the data. Fails
    /// while a long script runs, because the caller's thread must stay free to receive SCRIPT KILL.
    pub fn tune<T>(&self, change: impl FnOnce(&mut Dataset) -> T) -> CommandResult<T> {
        let mut dataset = self.machine.change_unless_busy()?;
        let result = change(&mut dataset);
        self.machine.note_cold(&dataset);
        self.machine.pressure().check(&dataset);
        drop(dataset);
        self.wake_eviction();
        Ok(result)
    }

    /// Reports that this node takes no new clients, so the other nodes stop advertising it.
    pub fn begin_to_stop(&self) {
        self.router.report_stopping();
        // A script that never ends would hold up all that follows.
        self.machine.long_run().stop();
    }
}
