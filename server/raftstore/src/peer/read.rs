//! ReadIndex: reads that wait for the leader's commit index, confirmed by a quorum, to be applied here.

use std::collections::VecDeque;

use raft::ReadState;
use storage::ids::{LogIndex, Term};

use crate::apply::ReadCallback;
use crate::error::Error;
use crate::peer::Peer;

/// After this many ticks, a second round starts beside an unanswered one, whose messages may be lost or only slow.
const RETRY_TICKS: u32 = 4;

/// What a Peer must have applied before it calls a read back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Barrier {
    /// Every entry that was committed before the call.
    Committed,
    /// Every entry that a client on any node may have seen before the call, which is what a lease proves. No follower
    /// [executes an entry before its leader](super::commit_notices), so a leader does not wait for its backlog of committed entries.
    Visible,
}

type Reads = Vec<(Barrier, ReadCallback)>;

/// One round of ReadIndex that Raft has been asked for.
struct ReadIndexRound {
    id: u64,
    ticks: u32,
    callbacks: Reads,
}

/// Reads that wait. All that arrive before a round starts share it.
#[derive(Default)]
pub(crate) struct PendingReads {
    /// Starts at a random value, because a response to a round of this node's previous process may still arrive.
    next_round: u64,
    waiting: Reads,
    /// Oldest first. The response to a round also confirms all earlier rounds.
    rounds: Vec<ReadIndexRound>,
    /// Confirmed reads, which wait until their index is applied here.
    confirmed: VecDeque<(LogIndex, Vec<ReadCallback>)>,
    /// Committed entries that reads wait for, and that Raft does not know as committed yet.
    committed: Vec<(LogIndex, Term)>,
}

impl PendingReads {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.rounds.is_empty() && self.confirmed.is_empty()
    }

    /// `first_round` is drawn anew by every process.
    pub(crate) fn new(first_round: u64) -> Self {
        Self {
            next_round: first_round,
            ..Self::default()
        }
    }

    /// Releases the confirmed reads that wait for `index` or an earlier one.
    fn on_applied(&mut self, index: LogIndex) {
        let due = self.confirmed.partition_point(|(at, _)| *at <= index);
        for (_, callbacks) in self.confirmed.drain(..due) {
            for callback in callbacks {
                callback(Ok(()));
            }
        }
    }

    /// Rounds of the former leader will not be answered: they start again.
    pub(crate) fn on_leader_change(&mut self) {
        for round in self.rounds.drain(..) {
            self.waiting.extend(round.callbacks);
        }
    }

    pub(crate) fn fail_all(&mut self, error: &Error) {
        self.fail_beyond(LogIndex(0), error);
    }

    /// Fails all reads but the confirmed ones that need no entry after `index`.
    fn fail_beyond(&mut self, index: LogIndex, error: &Error) {
        self.on_leader_change();
        self.committed.clear();
        let kept = self.confirmed.partition_point(|(at, _)| *at <= index);
        let confirmed = self
            .confirmed
            .drain(kept..)
            .flat_map(|(_, callbacks)| callbacks);
        let waiting = self.waiting.drain(..).map(|(_, callback)| callback);
        for callback in waiting.chain(confirmed) {
            callback(Err(error.clone()));
        }
    }

    fn confirm(&mut self, index: LogIndex, callbacks: Vec<ReadCallback>) {
        if callbacks.is_empty() {
            return;
        }
        // Rounds may be answered out of order after a retry; the queue stays ordered by index.
        let at = self.confirmed.partition_point(|(other, _)| *other <= index);
        self.confirmed.insert(at, (index, callbacks));
    }
}

impl Peer {
    /// Calls back when this Peer's memory reflects everything that was acknowledged anywhere before this call.
    pub fn read_index(&mut self, barrier: Barrier, callback: ReadCallback) {
        if self.stopped {
            callback(Err(Error::Stopped));
            return;
        }
        self.reads.waiting.push((barrier, callback));
    }

    /// Calls back when this Peer has executed an entry that the leader has named as committed. Raft learns of the commit from this call,
    /// and need not wait for the leader's next message.
    pub fn await_committed(&mut self, index: LogIndex, term: Term, callback: ReadCallback) {
        if self.stopped {
            callback(Err(Error::Stopped));
            return;
        }
        if index > self.applied {
            self.reads.committed.push((index, term));
        }
        self.reads.confirm(index, vec![callback]);
        self.release_reads();
    }

    /// Commits the awaited entries that have arrived.
    fn commit_awaited(&mut self) {
        let raft = &mut self.raft;
        self.reads.committed.retain(|(index, term)| {
            raft.commit_if_present(index.get(), term.get());
            raft.raft_log.committed < index.get()
        });
    }

    /// Starts one round for everything that waits, or fails the reads that need a leader while there is none. Called by the driver after it
    /// has drained its inbox.
    pub fn flush_reads(&mut self) {
        if self.reads.is_empty() {
            return;
        }
        self.flow.on_read(self.last_tick_ns);
        self.commit_awaited();
        if self.is_stalled() && !self.is_leader() {
            // It can neither ask the leader, nor apply further entries.
            return self.reads.fail_all(&Error::NotLeader { leader: None });
        }
        // A removed member remembers its last leader for ever.
        if self.leader_store().is_none() || self.members().excludes(self.config.store) {
            let committed = LogIndex(if self.storage().lacks_keys() {
                0
            } else {
                self.raft.raft_log.committed
            });
            let leaderless = Error::NotLeader { leader: None };
            return self.reads.fail_beyond(committed, &leaderless);
        }
        let is_overdue = self
            .reads
            .rounds
            .last()
            .is_some_and(|round| round.ticks >= RETRY_TICKS);
        if self.reads.waiting.is_empty() && !is_overdue {
            return;
        }
        if self.is_leader() && !self.raft.commit_to_current_term() {
            // Raft drops the request until the first entry of the term is committed; `tick` comes back to it.
            return;
        }
        self.reads.next_round = self.reads.next_round.wrapping_add(1);
        let id = self.reads.next_round;
        let callbacks = std::mem::take(&mut self.reads.waiting);
        self.reads.rounds.push(ReadIndexRound {
            id,
            ticks: 0,
            callbacks,
        });
        let mut context = self.config.peer.get().to_be_bytes().to_vec();
        context.extend(id.to_be_bytes());
        self.begin_read_round(context);
    }

    pub(crate) fn retry_reads(&mut self) {
        let confirmers = self.leader.as_mut().map(|it| &mut it.confirmers);
        let is_partial = confirmers.is_some_and(|it| {
            it.is_busy = false;
            it.is_partial
        });
        if let Some(round) = self.reads.rounds.last_mut() {
            round.ticks += if is_partial { RETRY_TICKS } else { 1 };
        }
        self.flush_reads();
    }

    pub(crate) fn on_read_states(&mut self, states: Vec<ReadState>) {
        for state in states {
            let Some(id) = state.request_ctx.get(8..).and_then(<[u8]>::first_chunk) else {
                continue;
            };
            let id = u64::from_be_bytes(*id);
            if let Some(at) = self.reads.rounds.iter().position(|round| round.id == id) {
                let rounds = &mut self.reads.rounds;
                let (mut committed, mut visible) = (Vec::new(), Vec::new());
                for (barrier, callback) in rounds.drain(..=at).flat_map(|round| round.callbacks) {
                    match barrier {
                        Barrier::Committed => committed.push(callback),
                        Barrier::Visible => visible.push(callback),
                    }
                }
                if rounds.iter().all(|retry| retry.callbacks.is_empty()) {
                    rounds.clear();
                }
                let index = LogIndex(state.index);
                let visible_index = self.visible_elsewhere().map_or(index, |it| it.min(index));
                self.reads.confirm(index, committed);
                self.reads.confirm(visible_index, visible);
            }
        }
        self.release_reads();
    }

    /// Lets the reads run whose index is applied. A replica without keys runs none.
    pub(crate) fn release_reads(&mut self) {
        if !self.storage().lacks_keys() {
            self.reads.on_applied(self.applied);
        }
    }
}
