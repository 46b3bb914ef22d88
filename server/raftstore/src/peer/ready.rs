//! Handles Raft's Ready: sends its messages, hands over its committed entries, and stages its changes for the log writer.

use raft::eraftpb::{Entry, EntryType};
use raft::{Ready, StateRole};
use storage::ids::{LogIndex, StoreId, Term};
use storage::peer_storage::SavedReady;
use storage::proto::command::RaftMessage;
use storage::snapshot::SnapshotSource;

use crate::apply::{ApplyTask, CommittedEntry};
use crate::election::disk::DiskRoom;
use crate::log_writer::RETRY_NS;
use crate::peer::Peer;
use crate::time::clock::Now;

/// Where a Peer's output goes. The store thread and the simulated world are its two implementations.
pub trait Outbox {
    /// Sends a message to another node, or loses it: Raft tolerates both.
    fn send(&mut self, message: RaftMessage);
    /// Streams a snapshot, then delivers its `MsgSnapshot`; the driver reports the end by `Peer::report_snapshot`.
    fn send_snapshot(&mut self, message: RaftMessage, source: SnapshotSource);
    /// Stops the snapshot transfer to `to`. The driver still reports its end.
    fn stop_snapshot(&mut self, to: StoreId);
    /// Hands committed entries to the apply worker without waiting for it.
    fn apply(&mut self, task: ApplyTask);
    /// Returns when everything handed to the apply worker is executed and no checkpoint is under way: a snapshot is about
    /// to replace the kv engine's records.
    fn quiesce(&mut self);
    /// The kv engine now holds a snapshot: the Region's memory opens again from it.
    fn reopen(&mut self) -> storage::Result<()>;
}

/// A Ready with a snapshot that the disk has no room for. The Peer is stalled until it is installed.
pub(crate) struct DelayedSnapshot {
    ready: Ready,
    retry_ns: u64,
}

impl Peer {
    /// Handles one Ready. Returns false if there is none, or if it has to wait for the disk.
    ///
    /// The entries and the vote of the Ready are only staged. The [`LogWriter`](crate::LogWriter) commits them, and
    /// [`Self::on_persisted`] then sends the messages that depend on them. Only a snapshot is written before this call returns.
    ///
    /// An error is fatal.
    pub fn handle_raft_ready(&mut self, now: Now, out: &mut dyn Outbox) -> storage::Result<bool> {
        self.save_bootstrap(now);
        if self.unpersisted.holds_all_messages() {
            return Ok(false);
        }
        self.send_bootstrap(out);
        self.choose_what_to_store(now)?;
        self.send_log_ends(out);
        self.answer_foreign_nodes(out);
        self.transfers.stop_useless(out);
        self.propose_pending(now);
        let Some(mut ready) = self.next_ready(now) else {
            self.send_due_batches(now, out);
            return Ok(false);
        };
        let Some(saved) = self.save(&ready, out)? else {
            let retry_ns = now.monotonic_ns + RETRY_NS;
            self.delayed_snapshot = Some(DelayedSnapshot { ready, retry_ns });
            return Ok(false);
        };
        let (committed, read_states) = (ready.take_committed_entries(), ready.take_read_states());
        self.notify_of_commit(&committed, now);
        let messages = self.unpersisted.add(&mut ready, saved);
        let number = ready.number();
        self.raw.advance_append_async(ready);
        if self.unpersisted.is_empty() {
            self.raw.on_persist_ready(number);
        }
        if let Some(index) = saved.snapshot {
            out.reopen()?;
            self.on_installed(index, now);
        }
        self.send_all(messages, now, out);
        self.on_read_states(read_states);
        self.hand_over(committed, now, out)?;
        if let Some(task) = self.raw.mut_store().snapshot_needed() {
            // A view of the last checkpoint: its cost does not depend on the size of the data.
            let source = task.run()?;
            self.raw.mut_store().set_snapshot(source);
        }
        self.observe(now);
        Ok(true)
    }

    /// Whether this Peer follows, more entries are arriving, and no client of its node waits for it to execute them.
    pub(crate) fn may_execute_later(&self) -> bool {
        let raft = &self.raw.raft;
        raft.state == StateRole::Follower
            && !raft.raft_log.unstable_entries().is_empty()
            && self.reads.is_empty()
            && !self.notices.has_listeners
    }

    /// Whether [`Self::handle_raft_ready`] would try to install a snapshot now, which may take minutes. It waits for all earlier writes.
    pub(crate) fn installs_next(&self, now: Now) -> bool {
        self.raw.snap().is_some()
            && self.storage().is_written()
            && (self.delayed_snapshot.as_ref()).is_none_or(|it| now.monotonic_ns >= it.retry_ns)
    }

    fn next_ready(&mut self, now: Now) -> Option<Ready> {
        if self.is_stalled() {
            self.raw.raft.msgs.clear();
        }
        if self.raw.snap().is_some() && !self.installs_next(now) {
            return None;
        }
        match self.delayed_snapshot.take() {
            Some(delayed) => Some(delayed.ready),
            None => self.raw.has_ready().then(|| self.raw.ready()),
        }
    }

    /// Stages the Ready, and installs its snapshot. `None` if the disk has no room for the snapshot.
    fn save(&mut self, ready: &Ready, out: &mut dyn Outbox) -> storage::Result<Option<SavedReady>> {
        if let Some(first) = ready.entries().first() {
            self.synced.on_append(LogIndex(first.index));
        }
        if !ready.snapshot().is_empty() {
            // `quiesce` waits for a running checkpoint, which may itself be waiting for room.
            if self.disks.own_room < DiskRoom::Enough {
                self.unpersisted.note_room(false);
                return Ok(None);
            }
            out.quiesce();
        }
        let saved = match self.raw.mut_store().save_ready_state(ready) {
            Err(storage::Error::Full) => None,
            saved => Some(saved?),
        };
        if !ready.snapshot().is_empty() {
            self.unpersisted.note_room(saved.is_some());
        }
        Ok(saved)
    }

    fn on_installed(&mut self, index: LogIndex, now: Now) {
        self.note_members();
        // The snapshot is durable, even if entries of the same Ready are not.
        self.raw.raft.on_persist_snap(index.get());
        self.synced.on_saved(index);
        self.applied = index.max(self.applied);
        self.raw.advance_apply_to(index.get());
        self.release_reads();
        self.publish_lease(now);
    }

    fn hand_over(
        &mut self,
        entries: Vec<Entry>,
        now: Now,
        out: &mut dyn Outbox,
    ) -> storage::Result<()> {
        if entries.is_empty() {
            return Ok(());
        }
        let mut committed = Vec::with_capacity(entries.len());
        for entry in entries {
            let (callbacks, mut timeline) =
                self.take_callbacks(LogIndex(entry.index), Term(entry.term));
            timeline.note_committed(now.monotonic_ns);
            if !callbacks.is_empty() {
                self.writing.add(&timeline);
            }
            let configuration = match entry.get_entry_type() {
                EntryType::EntryNormal => None,
                _ => Some(self.configure(&entry, now)?),
            };
            committed.push(CommittedEntry {
                entry,
                callbacks,
                timeline,
                configuration,
            });
        }
        out.apply(ApplyTask { entries: committed });
        Ok(())
    }
}

#[cfg(test)]
mod tests;
