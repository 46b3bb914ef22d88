//! Batches the appends to followers that the next commit does not need.
//!
//! Waking a follower for a small entry, and syncing it there, costs more than the entry's work. So a busy leader sends each entry at once
//! only to the fastest majority. The other voters get one append every `INTERVAL_NS`, or sooner if a commit is overdue. So if a fast
//! follower stalls, one of these acknowledges first, and takes its place. A slow disk makes entries large anyway, and its syncs vary too much to
//! rely on one follower. The members of a standby site get batches too.
//!
//! For Raft, that is only a slow network. A follower agrees in each response, unless its disk is slow, or clients of its node
//! read or listen.
//!
//! Batches end with the leadership. Their entries are in the log, so Raft treats a lost batch like any lost append. A follower that has just
//! joined, or runs a version without batches, has not agreed, and gets each entry at once.

use std::collections::{BTreeMap, VecDeque};

use raft::ProgressState;
use raft::eraftpb::{Message, MessageType};

use crate::peer::Peer;
use crate::time::clock::Now;

/// The time between two appends to such a follower.
const INTERVAL_NS: u64 = 10_000_000;

/// The time between two checks for an overdue commit. A commit waits up to twice as long for a fast follower that stalls.
const CHECK_INTERVAL_NS: u64 = 2_000_000;

/// A batch of this size leaves at once.
const BATCH_BYTES: usize = 128 << 10;

/// After a read has waited for its Peer, a follower wants each entry at once for this long.
pub(super) const AFTER_READ_NS: u64 = 1_000_000_000;

/// The leader's batches.
#[derive(Default)]
pub(super) struct Batching {
    /// The voters whose acknowledgements have last arrived before the commit, newest first. With the leader they are a majority.
    fastest: VecDeque<u64>,
    followers: BTreeMap<u64, Follower>,
}

#[derive(Default)]
struct Follower {
    agrees: bool,
    /// When the last batch has left.
    sent_ns: u64,
    /// The time of the next check, and the entry that should be committed by then.
    check_ns: u64,
    awaited_index: u64,
    batch: Option<Message>,
    bytes: usize,
}

impl Follower {
    /// Adds an append to the batch. Returns it if it does not continue the batch.
    fn add(&mut self, mut append: Message) -> Option<Message> {
        let bytes: usize = append.entries.iter().map(|it| it.data.len()).sum();
        match &mut self.batch {
            None => self.batch = Some(append),
            Some(batch)
                if append.term == batch.term
                    && append.index == last_index(batch)
                    && bytes < BATCH_BYTES =>
            {
                batch.commit = append.commit;
                batch.entries.extend(append.take_entries());
            }
            Some(_) => return Some(append),
        }
        self.bytes += bytes;
        None
    }

    fn take(&mut self, now_ns: u64) -> Option<Message> {
        let batch = self.batch.take()?;
        (self.sent_ns, self.check_ns, self.bytes) = (now_ns, now_ns + CHECK_INTERVAL_NS, 0);
        self.awaited_index = last_index(&batch);
        Some(batch)
    }

    /// Whether the batch has waited long enough, given the commit index.
    fn is_due(&mut self, committed: u64, now_ns: u64) -> bool {
        let Some(batch) = self.batch.as_ref().filter(|_| now_ns >= self.check_ns) else {
            return false;
        };
        let is_overdue = committed < std::mem::replace(&mut self.awaited_index, last_index(batch));
        let last_check_ns = self.sent_ns + INTERVAL_NS;
        self.check_ns = last_check_ns.min(now_ns + CHECK_INTERVAL_NS);
        is_overdue || now_ns >= last_check_ns
    }
}

fn last_index(append: &Message) -> u64 {
    append.index + append.entries.len() as u64
}

impl Batching {
    /// When the next batch may have to leave.
    pub(super) fn due_ns(&self) -> Option<u64> {
        let waiting = self.followers.values().filter(|it| it.batch.is_some());
        waiting.map(|it| it.check_ns).min()
    }

    fn take_due(&mut self, committed: u64, now: Now) -> Option<Message> {
        let now_ns = now.monotonic_ns;
        self.followers.iter_mut().find_map(|(id, it)| {
            let is_due = it.is_due(committed, now_ns) || !it.agrees || self.fastest.contains(id);
            is_due.then(|| it.take(now_ns))?
        })
    }
}

impl Peer {
    /// Whether this follower agrees to get its entries in batches.
    pub(crate) fn accepts_batches(&self, now: Now) -> bool {
        !self.waits_for_slow_disk()
            && !self.notices.has_listeners
            && now.monotonic_ns >= self.flow.has_readers_until_ns
    }

    fn waits_for_slow_disk(&self) -> bool {
        self.waits_for_disk() && self.unpersisted.is_disk_slow
    }

    /// Takes a batch that must leave now.
    pub(crate) fn take_due_batch(&mut self, now: Now) -> Option<Message> {
        let committed = self.raft.raft_log.committed;
        self.leader.as_mut()?.flow.batching.take_due(committed, now)
    }

    /// Notes a response to an append of this leader's term. Call it before Raft sees the response.
    pub(crate) fn note_acknowledgement(&mut self, response: &Message, accepts_batches: bool) {
        let (raft, from) = (&self.raft, response.from);
        let is_voter = self.voters().contains(&from);
        if !is_voter && !self.is_standby(from) {
            return;
        }
        let agrees = accepts_batches && !self.waits_for_slow_disk();
        let Some(leader) = &mut self.leader else {
            return;
        };
        let batching = &mut leader.flow.batching;
        batching.followers.entry(from).or_default().agrees = agrees;
        if is_voter && !response.reject && response.index > raft.raft_log.committed {
            batching.fastest.retain(|id| *id != from);
            batching.fastest.push_front(from);
            batching.fastest.truncate(self.roles.voters.len() / 2);
        }
    }

    /// Takes an outgoing message, and returns those that leave now, in order.
    pub(crate) fn batch(&mut self, message: Message, now: Now) -> [Option<Message>; 2] {
        let may_wait =
            (self.leader.as_ref()).is_some_and(|it| self.may_wait(&it.flow.batching, &message));
        let batching = self.leader.as_mut().map(|it| &mut it.flow.batching);
        let Some(follower) = batching.and_then(|it| it.followers.get_mut(&message.to)) else {
            return [None, Some(message)];
        };
        let rest = match may_wait && follower.agrees {
            true => follower.add(message),
            false => Some(message),
        };
        match rest.is_some()
            || follower.bytes >= BATCH_BYTES
            || follower.is_due(self.raft.raft_log.committed, now.monotonic_ns)
        {
            true => [follower.take(now.monotonic_ns), rest],
            false => [None, None],
        }
    }

    fn may_wait(&self, batching: &Batching, message: &Message) -> bool {
        let fastest = &batching.fastest;
        !batching.followers.is_empty() && message.get_msg_type() == MessageType::MsgAppend
            && fastest.len() == self.voters().len() / 2
            && !fastest.contains(&message.to)
            && self.raft.lead_transferee.is_none()
            && self.progress_of(message.to).is_some_and(|it| it.state == ProgressState::Replicate)
            // An empty append announces a commit.
            && !message.entries.is_empty()
            && !message.entries.iter().any(|it| self.storage().concerns_others(it))
    }
}
