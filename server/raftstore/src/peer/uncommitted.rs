//! The entries that this Peer has appended as a leader, until it learns their outcome. A deposed leader gives them up after a while.

use std::collections::VecDeque;

use storage::ids::{LogIndex, Term};

use crate::apply::Callback;
use crate::apply::timeline::{Timeline, WritingTime};
use crate::error::Error;
use crate::peer::Peer;
use crate::time::clock::Now;

/// How long a deposed leader waits for the outcome of its proposals, in multiples of `election-timeout-min-ms` (the loyalty). The outcome
/// is known once a new leader commits them, or other entries in their place. On a busy machine that takes several elections.
const STALE_AFTER_LOYALTIES: u64 = 16;

/// An entry that this Peer appended as a leader, and whose outcome it does not know yet.
pub(super) struct UncommittedEntry {
    pub(super) index: LogIndex,
    pub(super) term: Term,
    pub(super) callbacks: Vec<Callback>,
    /// The positions in `callbacks` of blocking commands. Each may have popped an element that only its reply contains.
    pub(super) pops: Vec<usize>,
    pub(super) timeline: Timeline,
}

/// The entries whose clients wait for an outcome.
#[derive(Default)]
pub(super) struct Uncommitted {
    /// Those of one term are in order. When this Peer leads again, those of the former term may have greater indexes than newer ones.
    pub(super) entries: VecDeque<UncommittedEntry>,
    pub(super) writing: WritingTime,
    /// When the entries of former terms are given up.
    stale_deadline_ns: Option<u64>,
}

impl Uncommitted {
    /// Tells the clients of all entries that the outcome is unknown, except for the entries of `kept_term`.
    pub(super) fn give_up(&mut self, kept_term: Option<Term>) {
        let entries = std::mem::take(&mut self.entries).into_iter();
        let (kept, stale): (VecDeque<_>, VecDeque<_>) =
            entries.partition(|it| Some(it.term) == kept_term);
        self.entries = kept;
        for callback in stale.into_iter().flat_map(|it| it.callbacks) {
            callback(Err(Error::StaleCommand));
        }
    }
}

impl Peer {
    /// Takes the callbacks of the entry at (`index`, `term`). A proposal at `index` from another term has lost its place, and will never be
    /// executed. A proposal still pending before `index` is covered by a snapshot, so its outcome is unknown to this Peer. The callbacks of
    /// both kinds get an error.
    pub(super) fn take_callbacks(
        &mut self,
        index: LogIndex,
        term: Term,
    ) -> (Vec<Callback>, Timeline) {
        let (mut found, mut at) = (Default::default(), 0);
        while let Some(pending) = self.uncommitted.entries.get(at) {
            if pending.index > index {
                at += 1;
                continue;
            }
            let Some(passed) = self.uncommitted.entries.remove(at) else {
                break;
            };
            if (passed.index, passed.term) == (index, term) {
                found = (passed.callbacks, passed.timeline);
                continue;
            }
            let error = if passed.index == index {
                Error::NotLeader {
                    leader: self.other_leader(),
                }
            } else {
                Error::StaleCommand
            };
            for callback in passed.callbacks {
                callback(Err(error.clone()));
            }
        }
        found
    }

    /// Starts the wait of a deposed leader.
    pub(super) fn await_stale_proposals(&mut self, now: Now) {
        let wait_ns = STALE_AFTER_LOYALTIES * self.config.loyalty_ns();
        self.uncommitted.stale_deadline_ns = Some(now.monotonic_ns + wait_ns);
    }

    /// Called once a tick. If this Peer leads again, its newer proposals stay.
    pub(super) fn tick_stale_proposals(&mut self, now: Now) {
        let Some(deadline_ns) = self.uncommitted.stale_deadline_ns else {
            return;
        };
        let led = self.is_leader().then(|| self.term());
        if self.is_stalled() {
            // A stalled Peer applies nothing, so its clients need not wait. But a blocked client must, or its element would be lost.
            let entries = self.uncommitted.entries.iter_mut();
            for stale in entries.filter(|it| Some(it.term) != led) {
                let callbacks = stale.callbacks.iter_mut().enumerate();
                for (_, callback) in
                    callbacks.filter(|(at, _)| stale.pops.binary_search(at).is_err())
                {
                    std::mem::replace(callback, Box::new(drop))(Err(Error::StaleCommand));
                }
            }
            self.await_stale_proposals(now);
        } else if now.monotonic_ns >= deadline_ns {
            self.uncommitted.stale_deadline_ns = None;
            self.uncommitted.give_up(led);
        }
    }
}
