//! Uses what another thread has read from the disk for a lagging follower: old entries, or a snapshot.

use storage::peer_storage::{DiskResult, FetchedEntries};

use crate::peer::Peer;

impl Peer {
    /// Handles the result of a task of [`Outbox::start`](crate::Outbox::start). Call [`Self::handle_raft_ready`] next. An error is fatal.
    pub fn on_disk_task(&mut self, result: DiskResult) -> storage::Result<()> {
        match result {
            DiskResult::Fetched(entries) => self.send_fetched(entries),
            // Raft asks again with the follower's next heartbeat response.
            DiskResult::Snapshot(source) => self.raw.mut_store().set_snapshot(*source),
        }
    }

    /// Sends the entries to the followers that wait for them. Raft then asks for the next ones, if a follower's window has room.
    fn send_fetched(&mut self, entries: FetchedEntries) -> storage::Result<()> {
        let first = entries.first_index().get();
        self.raw.mut_store().offer_fetched(entries)?;
        let members = self.raw.raft.prs().iter();
        let waiting = members.filter(|(_, it)| self.is_leader() && it.next_idx == first);
        let mut waiting: Vec<u64> = waiting.map(|(id, _)| *id).collect();
        waiting.sort_unstable();
        for member in waiting {
            self.fill_window(member);
        }
        self.raw.mut_store().withdraw_fetched();
        Ok(())
    }

    /// Sends appends to `member` until Raft pauses it, has to wait for a read, or has sent the whole log.
    fn fill_window(&mut self, member: u64) {
        let (last, mut sent_from) = (self.raw.raft.raft_log.last_index(), 0);
        while let Some(next) = self.progress_of(member).map(|it| it.next_idx)
            && (sent_from + 1..=last).contains(&next)
        {
            sent_from = next;
            self.raw.raft.send_append(member);
        }
    }
}
