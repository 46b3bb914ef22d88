//! Checks that the replicas agree. The leader periodically has all replicas digest a part of the data, and compares the digests.
//!
//! A check is a log entry, so every replica runs it on the same state ([`keyspace::dataset::Dataset::check`]). Members report their digests
//! in heartbeat responses. If a digest is missing or differs, the next check carries the digest of a majority of the voters. A replica with
//! a different digest then stops. The leader does not decide alone, because it may be the faulty replica. Learners do not count towards the
//! majority, but they are checked before they become voters.

use std::collections::BTreeMap;

use keyspace::dataset::{CheckCursor, Checked};
use os::logging::list;
use storage::ids::{LogIndex, PeerId};
use storage::proto::command::StateCheck;

use crate::peer::Peer;
use crate::peer::membership::roles::Roles;
use crate::peer::propose::Upkeep;
use crate::time::clock::Now;

/// Ticks between two checks.
const INTERVAL_TICKS: u32 = 50;

/// Members have this many intervals to report their digests.
const TIMEOUT_INTERVALS: u32 = 4;

/// After this many checks without another entry, a pass pauses until the next one. An idle cluster must not read all its data.
const IDLE_CHECKS: u32 = 4;

/// A leader's state of the consistency checks.
#[derive(Debug, Default)]
pub(crate) struct Consistency {
    wait_ticks: u32,
    /// The entry of the check that was proposed last.
    proposed: LogIndex,
    /// Where the next check begins.
    from: CheckCursor,
    /// The checks since the last other entry.
    idle_checks: u32,
    /// Other entries were appended since the current pass over the slots began, so another pass is needed.
    is_dirty: bool,
    /// Intervals since the last check was executed.
    waited: u32,
    reported: BTreeMap<PeerId, (LogIndex, u64)>,
    /// The majority's digest, to be sent to the members that did not report it.
    agreed: Option<(LogIndex, u64)>,
}

/// The result of comparing the digests.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ConsistencyResult {
    /// All members have the same digest.
    Same,
    /// Some voters have not reported yet.
    Incomplete,
    /// A majority of the voters has this digest. The listed members have another one, or did not report.
    Majority(u64, Vec<PeerId>),
    /// The digests differ and none has a majority, so the faulty replica is unknown.
    Undecided,
}

impl Consistency {
    pub(crate) fn new() -> Self {
        Self {
            wait_ticks: INTERVAL_TICKS,
            is_dirty: true,
            ..Self::default()
        }
    }

    pub(crate) fn record(&mut self, member: PeerId, index: u64, digest: u64) {
        if index != 0 {
            self.reported.insert(member, (LogIndex(index), digest));
        }
    }

    /// Compares the members' digests at `index`.
    fn compare(&self, index: LogIndex, voters: &[u64], learners: &[u64]) -> ConsistencyResult {
        let of = |member: &u64| {
            let (at, digest) = self.reported.get(&PeerId(*member))?;
            (*at == index).then_some(*digest)
        };
        let mut counts: BTreeMap<u64, usize> = BTreeMap::new();
        for digest in voters.iter().filter_map(of) {
            *counts.entry(digest).or_default() += 1;
        }
        let most = counts.into_iter().max_by_key(|(_, count)| *count);
        match most.filter(|(_, count)| *count > voters.len() / 2) {
            Some((digest, _)) => {
                let members = voters.iter().chain(learners);
                let others = members.filter(|member| of(member) != Some(digest));
                let others: Vec<PeerId> = others.map(|id| PeerId(*id)).collect();
                match others[..] {
                    [] => ConsistencyResult::Same,
                    _ => ConsistencyResult::Majority(digest, others),
                }
            }
            None if voters.iter().any(|voter| of(voter).is_none()) => ConsistencyResult::Incomplete,
            None => ConsistencyResult::Undecided,
        }
    }

    /// Compares the digests of the last check. Returns false while the leader must still wait.
    fn compare_last_check(&mut self, me: PeerId, own: Checked, roles: &Roles) -> bool {
        let proposed = self.proposed;
        self.record(me, own.index.get(), own.digest);
        self.waited += 1;
        let learners = [&roles.joining[..], &roles.observers].concat();
        let may_wait = self.waited < TIMEOUT_INTERVALS;
        match self.compare(proposed, &roles.voters, &learners) {
            ConsistencyResult::Same => {}
            ConsistencyResult::Incomplete | ConsistencyResult::Majority(..) if may_wait => {
                return false;
            }
            ConsistencyResult::Incomplete => {}
            ConsistencyResult::Majority(digest, others) => {
                let reported = &self.reported;
                let wrong: Vec<&PeerId> = others
                    .iter()
                    .filter(|other| reported.get(other).is_some_and(|(at, _)| *at == proposed))
                    .collect();
                if !wrong.is_empty() {
                    tracing::error!(
                        "the data of nodes {} differs from that of a majority at log index {proposed}: they are told to stop",
                        list(wrong)
                    );
                    (self.is_dirty, self.idle_checks) = (true, 0);
                }
                self.agreed = Some((proposed, digest));
            }
            ConsistencyResult::Undecided => tracing::error!(
                "the data of the nodes differs at log index {proposed}, and no majority agrees on one version. Compare \
                 RAFT.DIGEST of the nodes, keep a copy of each directory, and report it"
            ),
        }
        self.from = own.next;
        true
    }

    /// The check to propose after the entry at `last`; `None` while the checks pause.
    fn next_check(&mut self, last: LogIndex) -> Option<StateCheck> {
        if last != self.proposed {
            (self.is_dirty, self.idle_checks) = (true, 0);
        }
        let from = self.from;
        if self.idle_checks >= IDLE_CHECKS
            || (from == CheckCursor::default() && !std::mem::take(&mut self.is_dirty))
        {
            return None;
        }
        self.idle_checks += 1;
        let (index, digest) = self.agreed.take().unwrap_or_default();
        self.waited = 0;
        Some(StateCheck {
            from_slot: from.slot.into(),
            from_db: from.db.into(),
            from_hash: from.hash,
            agreed_index: index.get(),
            agreed_digest: digest,
        })
    }
}

impl Peer {
    /// Called once a tick: a leader proposes the next check when the last one is compared.
    pub(crate) fn tick_consistency(&mut self, now: Now) {
        if let Some(check) = self.due_check()
            && let Some(appended) = self.propose_work(Upkeep::Check(check), now)
            && let Some(leader) = &mut self.leader
        {
            leader.consistency.proposed = appended;
        }
    }

    fn due_check(&mut self) -> Option<StateCheck> {
        if !self.is_leader_and_applied() || self.is_alone() {
            return None;
        }
        let (is_busy, own) = (self.is_changing() || self.stopped, self.checked());
        let consistency = &mut self.leader.as_mut()?.consistency;
        consistency.wait_ticks = consistency.wait_ticks.saturating_sub(1);
        if consistency.wait_ticks > 0 || is_busy {
            return None;
        }
        consistency.wait_ticks = INTERVAL_TICKS;
        let is_compared = match own.filter(|own| own.index == consistency.proposed) {
            _ if consistency.proposed.get() == 0 => true,
            Some(own) => consistency.compare_last_check(self.config.peer, own, &self.roles),
            // Not executed yet.
            None => self.applied >= consistency.proposed,
        };
        let last = LogIndex(self.raft.raft_log.last_index());
        is_compared.then(|| consistency.next_check(last))?
    }

    /// The newest check that was executed here.
    fn checked(&self) -> Option<Checked> {
        self.executed?.checked
    }

    /// The index and digest of the last check, as a member reports them to its leader.
    pub(crate) fn found(&self) -> (u64, u64) {
        self.checked()
            .map_or((0, 0), |it| (it.index.get(), it.digest))
    }
}

#[cfg(test)]
mod tests {
    use super::{Consistency, ConsistencyResult};
    use storage::ids::{LogIndex, PeerId};

    #[test]
    fn a_majority_decides() {
        let mut reported = Consistency::default();
        let voters = [1, 2, 3];
        let at = LogIndex(9);
        assert_eq!(
            reported.compare(at, &voters, &[]),
            ConsistencyResult::Incomplete
        );
        reported.record(PeerId(1), 9, 7);
        reported.record(PeerId(2), 8, 7);
        assert_eq!(
            reported.compare(at, &voters, &[]),
            ConsistencyResult::Incomplete,
            "the second one told of another check"
        );
        reported.record(PeerId(2), 9, 7);
        let majority = |others: &[u64]| {
            ConsistencyResult::Majority(7, others.iter().map(|&other| PeerId(other)).collect())
        };
        assert_eq!(reported.compare(at, &voters, &[]), majority(&[3]));
        reported.record(PeerId(3), 9, 7);
        assert_eq!(reported.compare(at, &voters, &[]), ConsistencyResult::Same);
        reported.record(PeerId(1), 9, 6);
        assert_eq!(reported.compare(at, &voters, &[]), majority(&[1]));
        reported.record(PeerId(3), 9, 5);
        assert_eq!(
            reported.compare(at, &voters, &[]),
            ConsistencyResult::Undecided
        );
        assert_eq!(
            reported.compare(at, &[1, 2], &[]),
            ConsistencyResult::Undecided
        );
    }

    #[test]
    fn learners_are_checked_but_have_no_vote() {
        let mut reported = Consistency::default();
        let at = LogIndex(9);
        reported.record(PeerId(1), 9, 7);
        reported.record(PeerId(2), 9, 7);
        let differs = ConsistencyResult::Majority(7, vec![PeerId(3)]);
        assert_eq!(
            reported.compare(at, &[1, 2], &[3]),
            differs,
            "it did not tell"
        );
        reported.record(PeerId(3), 9, 6);
        assert_eq!(reported.compare(at, &[1, 2], &[3]), differs);
        reported.record(PeerId(3), 9, 7);
        assert_eq!(reported.compare(at, &[1, 2], &[3]), ConsistencyResult::Same);
        reported.record(PeerId(2), 9, 6);
        assert_eq!(
            reported.compare(at, &[1, 2], &[3]),
            ConsistencyResult::Undecided
        );
    }
}
