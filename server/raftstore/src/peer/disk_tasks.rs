//! Uses what another thread has read from the disk for a lagging follower: old entries, or a snapshot.

use raft::ProgressState;
use storage::peer_storage::{DiskResult, FetchedEntries};

use crate::peer::Peer;
use crate::time::clock::Now;

impl Peer {
    /// Handles the result of a task of [`Outbox::start`](crate::Outbox::start). Call [`Self::handle_raft_ready`] next. An error is fatal.
    pub fn on_disk_task(&mut self, result: DiskResult, now: Now) -> storage::Result<()> {
        match result {
            DiskResult::Fetched(entries) => self.send_fetched(entries, now),
            // Raft asks again with the follower's next heartbeat response.
            DiskResult::Snapshot(source) => self.raft.storage_mut().set_snapshot(*source),
        }
    }

    /// Sends the entries to the followers that wait for them. The next ones are requested if a follower's window has room.
    fn send_fetched(&mut self, entries: FetchedEntries, now: Now) -> storage::Result<()> {
        let first = entries.first_index().get();
        self.raft.storage_mut().offer_fetched(entries)?;
        for member in self.other_members() {
            let progress = self.progress_of(member);
            match progress.filter(|it| self.is_leader() && it.next_idx == first) {
                Some(progress) if progress.state == ProgressState::Probe => {
                    self.raft.send_append(member);
                }
                Some(_) => self.fill_window(member, now),
                None => {}
            }
        }
        self.raft.storage_mut().withdraw_fetched();
        Ok(())
    }
}
