//! Sends the log to each follower, within a window of bytes in flight.
//!
//! Only an acknowledgement opens the window. While it is closed, no entry is read or sent for that follower, so a slow link costs the
//! leader neither memory nor repeated reads. A lost append is detected by an empty one that follows it, which the follower rejects.
//!
//! Raft itself sends only *probes*: the first append to a follower whose log it does not know.

use std::collections::VecDeque;

use raft::eraftpb::{Message, MessageType};
use raft::{INVALID_INDEX, Progress, ProgressState};
use smallvec::SmallVec;
use storage::proto::command::RaftMessage;

use crate::peer::Peer;
use crate::peer::raft_node::SentAppend;
use crate::time::clock::Now;

/// The window of one follower. It carries 160 MB/s at a round trip of 50 ms. The last append may exceed it.
const WINDOW_BYTES: u64 = 8 << 20;

/// The windows of all Regions to one node together, which must fit the queue of its link.
const NODE_WINDOW_BYTES: u64 = 32 << 20;

/// The most appends in flight to one follower, however small they are.
const WINDOW_APPENDS: usize = 256;

/// The appends that a follower has not acknowledged yet.
#[derive(Debug, Default)]
pub(crate) struct SendWindow {
    /// Each with the time at which it was sent, oldest first.
    in_flight: VecDeque<(SentAppend, u64)>,
    bytes: u64,
    /// The smaller window that the follower asks for: see [`super::receiver`].
    requested_bytes: Option<u64>,
}

impl SendWindow {
    /// The bytes in flight.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether the follower applies backpressure.
    pub(crate) fn is_reduced(&self) -> bool {
        self.requested_bytes.is_some()
    }

    fn has_room(&self, limit_bytes: u64) -> bool {
        let limit_bytes = self.requested_bytes.unwrap_or(u64::MAX).min(limit_bytes);
        self.bytes < limit_bytes && self.in_flight.len() < WINDOW_APPENDS
    }

    fn add(&mut self, append: SentAppend, now_ns: u64) {
        self.bytes += append.bytes;
        self.in_flight.push_back((append, now_ns));
    }

    /// Releases the appends that are acknowledged. If Raft has gone back in the log, it considers all of them lost.
    fn release(&mut self, progress: &Progress) {
        let newest = self.in_flight.back().map(|(append, _)| append.last_index);
        let are_lost = newest != Some(progress.next_idx - 1);
        while let Some((oldest, _)) = self.in_flight.front()
            && (are_lost || oldest.last_index <= progress.matched)
        {
            self.bytes -= oldest.bytes;
            self.in_flight.pop_front();
        }
    }

    fn has_append_before(&self, time_ns: u64) -> bool {
        (self.in_flight.front()).is_some_and(|(_, sent_ns)| *sent_ns < time_ns)
    }
}

impl Peer {
    /// Called before each Ready: a leader sends its new entries to all followers whose windows have room.
    #[inline]
    pub(crate) fn send_new_entries(&mut self, now: Now) {
        let last_index = self.raft.raft_log.last_index();
        if let Some(leader) = &mut self.leader
            && std::mem::replace(&mut leader.flow.offered_index, last_index) != last_index
        {
            for member in self.other_members() {
                self.fill_window(member, now);
            }
        }
    }

    /// The members except this Peer, ascending.
    pub(crate) fn other_members(&self) -> SmallVec<u64, 8> {
        let all = self.region().peers.iter().map(|peer| peer.id);
        all.filter(|id| *id != self.config.peer.get()).collect()
    }

    /// Sends appends to a member until its window is closed, it has been sent the whole log, or entries must be read from disk.
    pub(crate) fn fill_window(&mut self, member: u64, now: Now) {
        let Some(leader) = &mut self.leader else {
            return;
        };
        let last_index = self.raft.raft_log.last_index();
        let window = &mut leader.followers.entry(member).window;
        let Some(progress) = self.raft.prs().get(member) else {
            return;
        };
        window.release(progress);
        let mut next_index = progress.next_idx;
        if progress.state != ProgressState::Replicate || next_index > last_index {
            return;
        }
        let limit_bytes = WINDOW_BYTES.min(self.raft.store().part_of(NODE_WINDOW_BYTES));
        while next_index <= last_index
            && window.has_room(limit_bytes)
            && let Some(append) = self.raft.send_append(member)
        {
            window.add(append, now.monotonic_ns);
            next_index = append.last_index + 1;
        }
    }

    /// Tells a member the commit index now. Otherwise it learns it from the next append or heartbeat.
    pub(crate) fn announce_commit(&mut self, member: u64) {
        if (self.progress_of(member)).is_some_and(|it| it.state != ProgressState::Snapshot) {
            self.raft.send_empty_append(member);
        }
    }

    /// Gives Raft a heartbeat response of this leader's term. Raft would answer each one with another probe, of up to a megabyte.
    pub(crate) fn step_heartbeat_response(&mut self, response: Message) -> raft::Result<()> {
        let member = response.from;
        // The log is compacted beyond a closed window. Raft would not notice that the member needs a snapshot.
        if (self.progress_of(member)).is_some_and(|it| {
            it.state == ProgressState::Replicate && !self.log_reaches(it.next_idx - 1)
        }) {
            self.raft.report_unreachable(member);
        }
        let probed = self.progress_of(member).filter(|it| {
            let needs_snapshot =
                it.pending_request_snapshot != INVALID_INDEX || !self.log_reaches(it.next_idx - 1);
            it.state == ProgressState::Probe && !needs_snapshot
        });
        match probed {
            // The end of its log is known, for example after a broken connection.
            Some(progress) if progress.matched + 1 == progress.next_idx => {
                self.raft.end_probing(member);
            }
            Some(progress) if progress.paused => {
                self.raft.send_empty_append(member);
                return self.raft.step_without_probing(response);
            }
            _ => {}
        }
        self.raft.step(response)
    }

    /// Called after Raft has handled a member's message of this leader's term.
    pub(crate) fn continue_replication(
        &mut self,
        member: u64,
        kind: MessageType,
        envelope: &RaftMessage,
        now: Now,
    ) {
        let is_heartbeat_response = kind == MessageType::MsgHeartbeatResponse;
        if !is_heartbeat_response && kind != MessageType::MsgAppendResponse {
            return;
        }
        if let Some(follower) = self.follower_entry(member) {
            follower.window.requested_bytes = envelope.window_bytes;
        }
        self.fill_window(member, now);
        // The member has seen a later message than an append that it has not acknowledged.
        let tick_ns = self.config.tick_ms * 1_000_000;
        let seen_ns = envelope.probe_echo_ns.saturating_sub(tick_ns);
        if is_heartbeat_response
            && self
                .follower(member)
                .is_some_and(|it| it.window.has_append_before(seen_ns))
        {
            self.raft.send_empty_append(member);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A window with three appends of 100 bytes, which end at the indexes 12, 14 and 16.
    fn filled() -> (SendWindow, Progress) {
        let mut window = SendWindow::default();
        for last_index in [12, 14, 16] {
            let bytes = 100;
            window.add(SentAppend { last_index, bytes }, last_index);
        }
        (window, Progress::new(17, 0))
    }

    #[test]
    fn only_acknowledged_appends_leave_the_window() {
        let (mut window, mut progress) = filled();
        for (matched, bytes) in [(11, 300), (13, 200), (14, 100), (16, 0)] {
            progress.matched = matched;
            window.release(&progress);
            assert_eq!(window.bytes(), bytes);
            assert_eq!(window.has_room(200), bytes < 200);
        }
    }

    #[test]
    fn the_window_is_empty_after_raft_has_gone_back() {
        let (mut window, mut progress) = filled();
        assert!(window.has_append_before(13) && !window.has_append_before(12));
        progress.matched = 12;
        progress.become_probe();
        window.release(&progress);
        assert_eq!(window.bytes(), 0);
    }

    #[test]
    fn a_follower_can_only_reduce_its_window() {
        let (mut window, _) = filled();
        for (requested_bytes, limit_bytes, has_room) in [
            (None, 301, true),
            (Some(300), 301, false),
            (Some(999), 300, false),
        ] {
            window.requested_bytes = requested_bytes;
            assert_eq!(window.has_room(limit_bytes), has_room);
        }
    }
}
