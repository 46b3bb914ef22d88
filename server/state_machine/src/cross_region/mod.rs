//! Executes the steps that commit cross-Region transactions, and publishes their state for threads that must not wait for the Region's lock.
//! See [`storage::shard::commit`]. `run` has the transactions themselves.

pub(crate) mod run;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use commands::script;
use keyspace::dataset::Dataset;
use parking_lot::Mutex;
use prost::Message;
use storage::ids::Term;
use storage::level::Level;
use storage::proto::command::commit_step::Step;
use storage::proto::command::{
    Commit, CommitStep, RaftCmdResponse, Request, RequestHeader, StepResult,
};
use storage::shard::commit::{CommitState, HeldSlots};
use tokio::sync::watch;

use crate::{Execution, Machine};

/// A copy of [`Dataset::commits`]. It is updated before responses leave.
pub(crate) struct PublishedCommits {
    is_held: AtomicBool,
    /// When this replica got its newest hold.
    held_since: Mutex<Instant>,
    state: watch::Sender<Arc<CommitState>>,
}

impl PublishedCommits {
    pub(crate) fn of(dataset: &Dataset) -> Self {
        Self {
            is_held: dataset.commits().held().is_some().into(),
            held_since: Mutex::new(Instant::now()),
            state: watch::Sender::new(Arc::clone(dataset.commits())),
        }
    }
}

impl Machine {
    /// The Region's part in cross-Region transactions. Does not take the Region's lock.
    pub fn commits(&self) -> Arc<CommitState> {
        Arc::clone(&self.commits.state.borrow())
    }

    /// The present hold, if this replica has had it for longer than `least`, and that time.
    pub fn long_hold(&self, least: Duration) -> Option<(Arc<HeldSlots>, Duration)> {
        let held = Arc::clone(self.commits().held()?);
        let time = self.commits.held_since.lock().elapsed();
        (time > least).then_some((held, time))
    }

    /// Notifies of each change of [`Self::commits`]. Borrow from the receiver only briefly: a borrow blocks the next entry.
    pub fn commit_changes(&self) -> watch::Receiver<Arc<CommitState>> {
        self.commits.state.subscribe()
    }

    /// The batch whose release a read must wait for, if any. It need not wait for a later hold: that batch commits after the read began.
    #[inline]
    pub fn blocker_of(&self, request: &Request) -> Option<u64> {
        let is_held = self.commits.is_held.load(Ordering::Acquire);
        is_held.then(|| self.commits.state.borrow().blocker_of(request))?
    }

    /// Ready when a batch holds no slots here.
    pub async fn until_released(&self, batch: u64) {
        self.stats.metrics.add("cross_region_waits", 1);
        let is_over =
            |state: &Arc<CommitState>| state.held().is_none_or(|it| it.part.batch != batch);
        // This cannot fail: `self` owns the sender.
        let _ = self.commit_changes().wait_for(is_over).await.map(drop);
    }

    /// See [`CommitState::newer_batch`].
    #[inline]
    pub fn newer_batch(&self, request: &Request) -> u64 {
        match request.known_batch {
            0 => 0,
            _ => self.commits.state.borrow().newer_batch(request),
        }
    }

    /// Publishes the state. Call it under the lock.
    pub(crate) fn note_commits(&self, dataset: &Dataset) {
        let state = dataset.commits();
        self.commits.state.send_if_modified(|known| {
            if known.held().map(|it| it.part) != state.held().map(|it| it.part) {
                *self.commits.held_since.lock() = Instant::now();
            }
            !Arc::ptr_eq(&std::mem::replace(known, Arc::clone(state)), state)
        });
        self.commits
            .is_held
            .store(state.held().is_some(), Ordering::Release);
    }
}

impl Execution<'_, '_> {
    /// Executes a step. The reply is a [`StepResult`].
    pub(crate) fn commit_step(
        &mut self,
        request: &Request,
        step: &CommitStep,
    ) -> storage::Result<()> {
        // The header has the entry's term also in a restore, which executes all entries in the first term.
        let (term, mut changed) = (Term(self.header.term), Vec::new());
        let took_effect = match &step.step {
            None => false,
            Some(Step::Begin(floor)) => {
                self.txn.commits().begin(*floor, term);
                true
            }
            Some(Step::Commit(commit)) => self.commit(commit, term),
            Some(Step::Abort(part)) => self.txn.commits().abort(*part, term),
            Some(Step::Hold(hold)) => {
                self.txn.raise_level(Level(hold.level))?;
                changed.extend(hold.watches.iter().map(|it| !self.are_unchanged(it)));
                self.txn.hold_slots(hold.batch, &request.slots)
            }
            Some(Step::Release(changes)) => {
                let counts = self.txn.release_slots(changes)?;
                let invalidations = self.context.invalidations.by(changes.writer);
                invalidations.notify(&mut self.txn);
                invalidations.announce();
                self.serve_readers()?;
                counts
            }
        };
        self.txn.note_reply(&[took_effect.into()]);
        self.machine.note_commits(self.txn.dataset());
        let state = self.txn.dataset().commits();
        let batch = match step.step {
            Some(Step::Hold(_) | Step::Release(_)) => state.last_released(),
            _ => state.last_decided(),
        };
        let header = RequestHeader {
            now_ms: self.txn.now_ms(),
            ..self.header.clone()
        };
        StepResult {
            took_effect,
            batch,
            header: Some(header),
            index: self.txn.index().get(),
            lack: request.lack,
            changed,
        }
        .encode_raw(&mut self.replies);
        Ok(())
    }

    fn commit(&mut self, commit: &Commit, term: Term) -> bool {
        if !self.txn.commits().commit(commit, term) {
            return false;
        }
        self.publish(&commit.messages);
        for source in &commit.scripts {
            self.txn.keep_script(script::digest(source), source, false);
        }
        for committed in &commit.replies {
            let origin = committed.origin.unwrap_or_default();
            let response = RaftCmdResponse {
                replies: committed.replies.clone(),
                events_index: self.context.events.newest().get(),
                index: self.txn.index().get(),
                ..RaftCmdResponse::default()
            };
            match origin.forward_session {
                0 if self.machine.pending_requests.is_own(&origin) => {
                    self.machine.pending_requests.deliver_to(&origin, &response)
                }
                // The entry does not say which of its transactions are pops.
                0 => self
                    .machine
                    .kept_replies
                    .keep_pop(&origin, &response.replies),
                _ => self
                    .machine
                    .kept_replies
                    .keep(&origin, term.get(), &response),
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use keyspace::dataset::DatasetOptions;
    use parking_lot::RwLock;
    use storage::engine::memory::MemoryEngine;
    use storage::ids::{FIRST_REGION, LogIndex};
    use storage::level;
    use storage::proto::command::RaftCmdRequest;
    use storage::proto::shard::BatchPart;

    use super::*;

    /// Executes a step that was proposed in `term`, as a restore does.
    fn replay(machine: &Machine, term: u64, step: Step) -> StepResult {
        let entry = RaftCmdRequest {
            header: Some(RequestHeader {
                term,
                ..RequestHeader::default()
            }),
            raise_level: level::NEWEST.0,
            requests: vec![Request {
                commit_step: Some(Box::new(CommitStep { step: Some(step) })),
                ..Request::default()
            }],
            ..RaftCmdRequest::default()
        };
        let dataset = &mut *machine.change();
        let index = LogIndex(dataset.apply_state().applied_index).next();
        let responses = machine
            .apply(dataset, index, Term(1), &entry.encode_to_vec().into(), true)
            .unwrap();
        StepResult::decode(responses[0].replies.clone()).unwrap()
    }

    #[test]
    fn a_batch_commits_only_in_the_term_that_has_begun_it() {
        let dataset =
            Dataset::open(FIRST_REGION, MemoryEngine::new(), DatasetOptions::default()).unwrap();
        let machine = Machine::new(Arc::new(RwLock::new(dataset)));
        let first = replay(&machine, 7, Step::Begin(0)).batch + 1;
        let commits = |term, batch| {
            replay(
                &machine,
                term,
                Step::Commit(Commit {
                    batch,
                    ..Commit::default()
                }),
            )
            .took_effect
        };
        assert_eq!(
            [commits(8, first), commits(7, first), commits(7, first)],
            [false, true, false]
        );

        let aborts = || {
            replay(
                &machine,
                7,
                Step::Abort(BatchPart {
                    batch: first + 1,
                    region: 2,
                }),
            )
            .took_effect
        };
        assert!(!aborts(), "it may still commit");
        {
            let dataset = &mut *machine.change();
            let index = LogIndex(dataset.apply_state().applied_index).next();
            dataset.begin(index, Term(1), 0, 0).commits().forget_term();
        }
        assert!(aborts(), "the terms of a restored cluster begin anew");
    }
}
