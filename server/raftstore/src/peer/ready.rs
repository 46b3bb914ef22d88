//! Handles Raft's Ready: sends its messages, hands over its committed entries, and stages its changes for the log writer.

use raft::eraftpb::{Entry, EntryType};
use raft::{Ready, StateRole};
use storage::ids::{LogIndex, StoreId, Term};
use storage::peer_storage::{DiskTask, InstallStep, SaveProgress};
use storage::proto::command::RaftMessage;
use storage::snapshot::SnapshotSource;

use crate::apply::{ApplyTask, CommittedEntry};
use crate::peer::Peer;
use crate::time::clock::Now;

/// Where a Peer's output goes. No method may block.
pub trait Outbox {
    /// Sends a message to another node, or loses it: Raft tolerates both.
    fn send(&mut self, message: RaftMessage);
    /// Streams a snapshot, then delivers its `MsgSnapshot`; the driver reports the end by `Peer::report_snapshot`.
    fn send_snapshot(&mut self, message: RaftMessage, source: SnapshotSource);
    /// Stops the snapshot transfer to `to`. The driver still reports its end.
    fn stop_snapshot(&mut self, to: StoreId);
    /// Hands committed entries to the apply worker without waiting for it.
    fn apply(&mut self, task: ApplyTask);
    /// Has the apply worker run a step of a snapshot's installation; the driver reports the end by `Peer::on_install_step`.
    fn install(&mut self, step: InstallStep);
    /// Has another thread run a task that waits for the disk; the driver passes the result to `Peer::on_disk_task`.
    fn start(&mut self, task: DiskTask);
}

impl Peer {
    /// Handles one Ready. Returns false if there is none, or if it has to wait for the disk.
    ///
    /// The entries and the vote of the Ready are only staged. The [`LogWriter`](crate::LogWriter) commits them, and
    /// [`Self::on_persisted`] then sends the messages that depend on them. A Ready with a snapshot takes several calls (`install`).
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
        self.send_new_entries(now);
        let Some(mut ready) = self.next_ready(now) else {
            self.send_due_batches(now, out);
            while let Some(task) = self.raft.storage_mut().take_disk_task() {
                out.start(task);
            }
            return Ok(false);
        };
        if let Some(first) = ready.entries().first() {
            self.synced.on_append(LogIndex(first.index));
        }
        let saved = match self.raft.storage_mut().save_ready_state(&ready)? {
            SaveProgress::Saved(saved) => saved,
            SaveProgress::Installing(step) => {
                self.continue_installation(ready, step, out);
                return Ok(false);
            }
        };
        let (committed, read_states) = (ready.take_committed_entries(), ready.take_read_states());
        self.notify_of_commit(&committed, now);
        let messages = self.unpersisted.add(&mut ready, saved);
        let number = ready.number();
        self.raft.advance_append_async(ready);
        if self.unpersisted.is_empty() {
            self.raft.on_persist_ready(number);
        }
        if let Some(index) = saved.snapshot {
            self.on_installed(index, now);
        }
        self.send_all(messages, now, out);
        self.on_read_states(read_states);
        self.hand_over(committed, now, out)?;
        self.observe(now);
        Ok(true)
    }

    /// Whether this Peer follows, more entries are arriving, and no client of its node waits for it to execute them.
    pub(crate) fn may_execute_later(&self) -> bool {
        let raft = &self.raft;
        raft.state == StateRole::Follower
            && !raft.raft_log.unstable_entries().is_empty()
            && self.reads.is_empty()
            && !self.notices.has_listeners
    }

    fn next_ready(&mut self, now: Now) -> Option<Ready> {
        if self.is_stalled() {
            self.raft.drop_messages(|_| true);
        }
        match self.raft.snap() {
            Some(_) => self.ready_with_snapshot(now),
            None => self.raft.has_ready().then(|| self.raft.ready()),
        }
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
        for mut entry in entries {
            // It concerns the members of the cluster that a promotion has replaced.
            if entry.index < self.region().promoted_at
                && entry.get_entry_type() != EntryType::EntryNormal
            {
                entry = Entry {
                    index: entry.index,
                    term: entry.term,
                    ..Entry::default()
                };
            }
            let (callbacks, mut timeline) =
                self.take_callbacks(LogIndex(entry.index), Term(entry.term));
            timeline.note_committed(now.monotonic_ns);
            if !callbacks.is_empty() {
                self.uncommitted.writing.add(&timeline);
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
