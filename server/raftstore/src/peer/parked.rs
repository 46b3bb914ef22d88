//! Proposals that wait for the release of held slots: see [`storage::shard::commit`].
//!
//! The leader knows which holds it has proposed. It parks the proposals that would meet one, and proposes them right after its release,
//! before the next hold. So they wait for one batch, however busy the slot is.
//!
//! Expiry and eviction take their turn in the same way. After a short wait they go on without the held keys, so that a long hold does not
//! stop them in other slots. A new leader finds their keys again.
//!
//! Safety does not depend on this: an entry refuses what meets a hold. A leader that is wrong about the hold learns from its machine.

use std::sync::Arc;
use std::time::Duration;

use base::stats::Stats;
use state_machine::Machine;
use storage::ids::LogIndex;
use storage::proto::command::commit_step::Step;
use storage::proto::command::{ExpiredKey, Request};
use storage::proto::shard::BatchPart;
use storage::shard::commit::{CommitState, HeldSlots, step_of};
use storage::shard::{Slots, slot_of};
use tokio::sync::watch;

use crate::error::Error;
use crate::peer::Peer;
use crate::peer::propose::Proposal;
use crate::time::clock::Now;

/// The longest wait for a hold, for reads too. A hold lasts longer only during a long script, or while the coordinator has no leader.
pub const LONGEST_WAIT_FOR_HOLD: Duration = Duration::from_secs(5);

/// The reason for which a request is refused after that time.
pub const HELD_TOO_LONG: &str =
    "a transaction across Regions holds a slot of the command for too long";

/// The longest wait of a removal of expired or evicted keys.
const LONGEST_WAIT_OF_REMOVAL: Duration = Duration::from_millis(100);

/// Whether a request removes expired or evicted keys.
#[inline]
pub(crate) fn is_removal(request: &Request) -> bool {
    !request.expired.is_empty() || !request.evicted.is_empty()
}

/// The hold at the end of a leader's log, and the proposals that wait for it.
#[derive(Default)]
pub(crate) struct Parked {
    held: Option<Arc<HeldSlots>>,
    /// `held` follows from proposed steps, which may yet be refused. The last of them has this index.
    assumed_until: Option<LogIndex>,
    proposals: Vec<Proposal>,
    /// When the first of them was parked.
    since_ns: u64,
    /// Removals, each with the time at which it was parked.
    removals: Vec<(u64, Proposal)>,
    /// The held keys among those that the last search for expired keys has found.
    expired: Vec<ExpiredKey>,
    executed: Option<watch::Receiver<Arc<CommitState>>>,
    stats: Option<Arc<Stats>>,
}

impl Parked {
    pub(crate) fn of(machine: &Machine) -> Self {
        Self {
            held: machine.commits().held().cloned(),
            executed: Some(machine.commit_changes()),
            stats: Some(Arc::clone(machine.stats())),
            ..Self::default()
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.proposals.is_empty() && self.removals.is_empty()
    }

    /// Whether a request would meet the hold.
    #[inline]
    pub(crate) fn blocks(&self, request: &Request) -> bool {
        self.held.as_ref().is_some_and(|it| {
            it.blocks(request)
                || request.expired.iter().any(|it| self.holds(&it.key))
                || request.evicted.iter().any(|it| self.holds(&it.key))
        })
    }

    fn holds(&self, key: &[u8]) -> bool {
        self.held
            .as_ref()
            .is_some_and(|it| it.slots.has(slot_of(key)))
    }

    /// Takes the held keys out of the result of a search. They follow the release.
    pub(crate) fn park_expired(&mut self, keys: &mut Vec<ExpiredKey>) {
        self.expired = keys.extract_if(.., |it| self.holds(&it.key)).collect();
    }

    /// The removals that have waited too long, without their held keys.
    fn overdue_removals(&mut self, now: Now) -> Vec<Proposal> {
        let due_ns = now
            .monotonic_ns
            .saturating_sub(LONGEST_WAIT_OF_REMOVAL.as_nanos() as u64);
        let overdue: Vec<_> = self
            .removals
            .extract_if(.., |(since_ns, _)| *since_ns < due_ns)
            .collect();
        let mut rest = Vec::new();
        for (_, mut removal) in overdue {
            removal.request.expired.retain(|it| !self.holds(&it.key));
            removal.request.evicted.retain(|it| !self.holds(&it.key));
            match is_removal(&removal.request) {
                true => rest.push(removal),
                false => (removal.callback)(Err(Error::ProposalDropped)),
            }
        }
        rest
    }

    pub(crate) fn park(&mut self, proposal: Proposal, now: Now) {
        if is_removal(&proposal.request) {
            return self.removals.push((now.monotonic_ns, proposal));
        }
        if self.proposals.is_empty() {
            self.since_ns = now.monotonic_ns;
        }
        if let (Some(stats), None) = (&self.stats, &proposal.request.commit_step) {
            stats.metrics.add("cross_region_waits", 1);
        }
        self.proposals.push(proposal);
    }

    /// Notes a step that is about to be proposed. Returns the proposals that are to follow it.
    pub(crate) fn note_step(&mut self, request: &Request) -> Vec<Proposal> {
        match step_of(request) {
            Some(Step::Hold(hold)) => {
                let part = BatchPart {
                    batch: hold.batch,
                    region: request.region,
                };
                let held = self.held.get_or_insert_with(|| {
                    Arc::new(HeldSlots {
                        part,
                        slots: Slots::default(),
                    })
                });
                request
                    .slots
                    .iter()
                    .for_each(|range| Arc::make_mut(held).slots.insert(*range));
            }
            Some(Step::Release(changes)) => {
                drop(self.held.take_if(|it| Some(it.part) == changes.part))
            }
            _ => return Vec::new(),
        }
        self.assumed_until = Some(LogIndex(u64::MAX));
        match self.held {
            Some(_) => Vec::new(),
            None => self.take(),
        }
    }

    /// All steps that were noted are in the log, which ends at `last`, or were refused.
    #[inline]
    pub(crate) fn note_proposed(&mut self, last: LogIndex) {
        if let Some(index) = &mut self.assumed_until
            && index.get() == u64::MAX
        {
            *index = last;
        }
    }

    /// Refuses all parked proposals. None of them was appended.
    pub(crate) fn refuse(&mut self, error: &Error) {
        self.take()
            .into_iter()
            .for_each(|it| (it.callback)(Err(error.clone())));
    }

    /// The parked proposals, with the removals first and the holds at the end.
    fn take(&mut self) -> Vec<Proposal> {
        self.proposals
            .sort_by_key(|it| it.request.commit_step.is_some());
        let request = Request {
            protocol: 2,
            expired: std::mem::take(&mut self.expired),
            ..Request::default()
        };
        let expiry = is_removal(&request).then(|| Proposal::new(None, request, Box::new(drop)));
        let removals = self.removals.drain(..).map(|(_, removal)| removal);
        removals
            .chain(expiry)
            .chain(self.proposals.drain(..))
            .collect()
    }
}

impl Peer {
    /// Adopts the machine's hold, once all proposed steps are executed.
    #[inline]
    pub(crate) fn follow_hold(&mut self, now: Now) {
        let (is_leader, parked) = (self.is_leader(), &mut self.parked);
        let Some(executed) = &mut parked.executed else {
            return;
        };
        let is_due = match parked.assumed_until {
            Some(index) => self.applied >= index || !is_leader,
            None => executed.has_changed().unwrap_or(false),
        };
        if !is_due {
            return;
        }
        let held = executed.borrow_and_update().held().cloned();
        let part = held.as_ref().map(|it| it.part);
        parked.assumed_until = None;
        if std::mem::replace(&mut parked.held, held).map(|it| it.part) != part && !parked.is_empty()
        {
            let proposals = parked.take();
            self.propose_raft_command(proposals, now);
        }
    }

    /// Ends the waits that cannot succeed, or have lasted too long.
    pub(crate) fn tick_parked(&mut self, now: Now) {
        self.follow_hold(now);
        let waited = Duration::from_nanos(now.monotonic_ns.saturating_sub(self.parked.since_ns));
        if self.parked.is_empty() {
            return;
        }
        if !self.is_leader() {
            self.parked.refuse(&Error::NotLeader { leader: None });
        } else if waited > LONGEST_WAIT_FOR_HOLD && !self.parked.proposals.is_empty() {
            self.parked.refuse(&Error::Refused {
                reason: HELD_TOO_LONG.to_owned(),
            });
        } else {
            let removals = self.parked.overdue_removals(now);
            self.propose_raft_command(removals, now);
        }
    }
}
