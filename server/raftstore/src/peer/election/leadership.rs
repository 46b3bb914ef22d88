//! The leadership policy: the one place that decides whether a leader stays, and which voter may replace it.
//!
//! | the leader | does |
//! |---|---|
//! | is below the [floor](crate::peer::levels), and a voter runs an older release | transfers leadership to it |
//! | has a slow or full disk, and another voter does not | transfers leadership to it |
//! | has reached fewer voters than another voter, or a majority much more slowly, for [`NETWORK_TIMEOUTS`] | transfers leadership to it |
//! | has a lower priority than a voter without a [`Defect`] | transfers leadership to it, unless it is on [`Probation`] |
//! | has tried a transfer that has failed | begins a new term, because its lease is suspended for the rest of this one |
//! | has committed nothing for [`STUCK_TIMEOUTS`], although its heartbeats are answered | steps down, and lets the others campaign first |
//!
//! A successor must be live, have nearly the whole log, and keep up with applying it. The balancer of a sharded cluster chooses among the same
//! voters as the priorities do ([`Peer::may_lead`]).
//!
//! A Peer goes on probation when it is cut off from the majority, is deposed, or gives up the leadership for a defect. So a fault that
//! comes and goes moves the leadership once. An operator's transfer is always tried.

use std::cmp::Reverse;

use base::config::replication::LAST_RESORT;
use os::link_health::LinkHealth;
use storage::ids::{LogIndex, PeerId, StoreId};
use storage::proto::command::Connectivity;

use crate::peer::election::connectivity::VoterLinks;
use crate::peer::election::disk::DiskRoom;
use crate::peer::election::fitness::{Defect, Fitness};
use crate::peer::election::probation::Probation;
use crate::peer::{Peer, peer_of, store_of};
use crate::time::clock::Now;

/// The election timeouts for which a leader's network must be worse than another voter's: 5 s by default. Nodes notice a change of the
/// network at different times.
const NETWORK_TIMEOUTS: u64 = 10;

/// The election timeouts between two transfers that a node begins for its defects. A voter that has not taken over is passed over as long.
const RETRY_TIMEOUTS: u64 = 20;

/// The election timeouts after which a new leader yields to a higher priority. A leader of last resort does not wait.
const SETTLE_TIMEOUTS: u64 = 2;

/// A transfer has failed if this leader is still in place this many election timeouts after Raft has given it up.
const TRANSFER_TIMEOUTS: usize = 2;

/// The election timeouts without a commit after which a leader steps down. Large packets may be lost while heartbeats arrive.
const STUCK_TIMEOUTS: u64 = 20;

/// Each uncommitted byte adds this much to that time. It allows for a link of 4 Mbit/s.
const STUCK_NS_PER_BYTE: u64 = 2_000;

/// The time between two measurements of the links to the other voters.
const MEASURE_INTERVAL_NS: u64 = 100_000_000;

/// A Peer's state of the policy.
#[derive(Debug, Default)]
pub(crate) struct LeadershipPolicy {
    /// How well this node reaches the other voters; `None` until it is measured.
    pub(crate) connectivity: Option<Connectivity>,
    /// So many voters are down that no leader could keep a majority.
    is_majority_down: bool,
    measure_ns: u64,
    probation: Probation,
    /// The target of the last transfer, until another node leads, and until when it is passed over.
    passed_over: Option<(u64, u64)>,
    /// The earliest time for another transfer because of a defect.
    next_transfer_ns: u64,
    /// This Peer lets the others campaign first, until it knows a leader.
    pub(super) stands_back: bool,
    /// Ticks since this Peer last knew a leader.
    pub(super) leaderless_ticks: usize,
}

/// The policy's state for one term of leadership.
#[derive(Debug)]
pub(crate) struct Tenure {
    /// If a transfer has begun: the ticks since Raft has given it up.
    transfer: Option<usize>,
    /// Since when this leader has had a defect.
    defect_since_ns: Option<u64>,
    /// The sum of the other voters' matched indexes, and since when this leader has waited for it to grow.
    progress: (u64, u64),
}

impl Tenure {
    pub(crate) fn new(now: Now) -> Self {
        Self {
            transfer: None,
            defect_since_ns: None,
            progress: (0, now.monotonic_ns),
        }
    }

    pub(crate) fn has_begun_transfer(&self) -> bool {
        self.transfer.is_some()
    }
}

impl LeadershipPolicy {
    pub(crate) fn is_on_probation(&self, now_ns: u64) -> bool {
        self.probation.is_on(now_ns)
    }

    /// Called when a leader is known. `is_other` is false if that is this Peer.
    pub(crate) fn on_leader(&mut self, is_other: bool) {
        self.stands_back = false;
        self.passed_over.take_if(|_| is_other);
    }
}

impl Peer {
    /// Called before each tick: a voter measures its links to the other voters from time to time.
    pub(crate) fn measure_links(&mut self, health: impl Fn(StoreId) -> LinkHealth, now: Now) {
        if now.monotonic_ns < self.leadership.measure_ns || !self.raft.promotable() {
            return;
        }
        self.leadership.measure_ns = now.monotonic_ns + MEASURE_INTERVAL_NS;
        let links = VoterLinks::of(self.other_voters().map(|voter| health(store_of(voter))));
        self.leadership.connectivity = Some(links.connectivity);
        self.leadership.is_majority_down = !links.has_running_majority;
        if links.is_isolated {
            self.begin_probation("reaches no majority", now);
        }
    }

    /// Called when this Peer has stopped leading. Unless that was planned, it goes on probation.
    pub(crate) fn judge_step_down(&mut self, was_transferring: bool, now: Now) {
        let is_planned = was_transferring || !self.raft.promotable();
        if !is_planned && !self.leadership.is_majority_down {
            self.begin_probation("has lost the leadership", now);
        }
    }

    fn begin_probation(&mut self, reason: &str, now: Now) {
        let (probation, timeout_ns) =
            (&mut self.leadership.probation, self.config.min_timeout_ns());
        if let Some(length_ns) = probation.on_failure(timeout_ns, now.monotonic_ns) {
            tracing::info!(
                "this node {reason}: priorities and the balancer give it no leadership until it has been healthy for {} s",
                length_ns / 1_000_000_000
            );
        }
    }

    /// Asks a voter to take over. A follower passes the request on to its leader.
    pub fn transfer_leader(&mut self, to: PeerId, now: Now) {
        if self.is_leader() && (to == self.config.peer || self.is_witness(to.get())) {
            return;
        }
        self.begin_transfer(to.get(), now);
        self.raft.transfer_leader(to.get());
        self.observe(now);
    }

    /// Asks the Peer on node `to` to take over. Unknown nodes are ignored.
    pub fn transfer_leader_to(&mut self, to: StoreId, now: Now) {
        self.transfer_leader(PeerId(peer_of(to)), now);
    }

    /// Called before Raft sees a request for a transfer. The lease ends for the rest of this term, because the target may be told to
    /// campaign at any later moment, and voters will follow it.
    pub(crate) fn begin_transfer(&mut self, to: u64, now: Now) {
        if let Some(leader) = &mut self.leader {
            let until_ns = now.monotonic_ns + RETRY_TIMEOUTS * self.config.min_timeout_ns();
            leader.tenure.transfer = Some(0);
            self.leadership.passed_over = Some((to, until_ns));
            self.lease.set(0);
        }
    }

    /// Called once a tick, after any campaign of that tick has begun.
    pub(crate) fn tick_leadership(&mut self, now: Now) {
        self.stand_back();
        if !self.is_leader() || self.stopped || self.raft.lead_transferee.is_some() {
            return;
        }
        if self.is_stuck(now) {
            tracing::warn!(
                "the other nodes answer heartbeats, but acknowledge no entries: stepping down. Check whether this node's network drops \
                 large packets"
            );
            self.raft.step_down();
            self.leadership.stands_back = true;
            return self.observe(now);
        }
        // A switchover decides by itself when to hand over.
        if self.is_changing() || self.is_standby(self.config.peer.get()) {
            return;
        }
        if let Some(successor) = self.choose_successor(now) {
            self.transfer_leader(PeerId(successor), now);
        } else {
            self.renew_term_after_transfer(now);
        }
    }

    fn choose_successor(&mut self, now: Now) -> Option<u64> {
        if let Some((voter, _)) = self.successors().find(|(voter, _)| self.is_older(*voter)) {
            tracing::info!("transferring leadership to node {voter}, which runs an older release");
            return Some(voter);
        }
        let (own, timeout_ns) = (self.own_fitness(), self.config.min_timeout_ns());
        let better = self.successors().filter_map(|(voter, fitness)| {
            let defect = own.reason_to_yield_to(&fitness)?;
            Some((voter, fitness, defect))
        });
        let best = better.max_by_key(|(_, fitness, defect)| fitness.rank(*defect));
        let (policy, tenure) = (&mut self.leadership, &mut self.leader.as_mut()?.tenure);
        let Some((voter, fitness, defect)) = best else {
            tenure.defect_since_ns = None;
            return self.preferred_successor(&own, now);
        };
        let since_ns = *tenure.defect_since_ns.get_or_insert(now.monotonic_ns);
        let due_ns = match defect {
            Defect::SlowDisk | Defect::FullDisk => since_ns,
            Defect::SlowNetwork | Defect::Partitioned => since_ns + NETWORK_TIMEOUTS * timeout_ns,
        };
        if now.monotonic_ns < due_ns.max(policy.next_transfer_ns) {
            return None;
        }
        policy.next_transfer_ns = now.monotonic_ns + RETRY_TIMEOUTS * timeout_ns;
        self.disks.on_transfer();
        warn_of_transfer(defect, &own, voter, &fitness);
        self.begin_probation("gives up the leadership", now);
        Some(voter)
    }

    /// The voter with the highest priority above this leader's. The lowest id wins a tie.
    fn preferred_successor(&self, own: &Fitness, now: Now) -> Option<u64> {
        let settled_ns =
            self.leader.as_ref()?.since_ns + SETTLE_TIMEOUTS * self.config.min_timeout_ns();
        if now.monotonic_ns < settled_ns && own.priority != LAST_RESORT {
            return None;
        }
        let (voter, _) = (self.successors())
            .filter(|(_, it)| it.priority > own.priority && it.may_replace(own))
            .max_by_key(|(voter, it)| (it.priority, Reverse(*voter)))?;
        tracing::info!("transferring leadership to node {voter}, which has a higher priority");
        Some(voter)
    }

    /// The voters that could take over now.
    fn successors(&self) -> impl Iterator<Item = (u64, Fitness)> {
        (self.other_voters()).filter_map(|voter| Some((voter, self.fitness_as_successor(voter)?)))
    }

    /// The voter with the highest priority that could take over now.
    pub(crate) fn best_successor(&self) -> Option<u64> {
        let best = self
            .successors()
            .max_by_key(|(voter, it)| (it.priority, Reverse(*voter)));
        best.map(|(voter, _)| voter)
    }

    fn fitness_as_successor(&self, voter: u64) -> Option<Fitness> {
        let is_passed_over = |(id, until_ns)| id == voter && self.last_tick_ns < until_ns;
        let is_ready = self.has_caught_up(voter)
            && !self.is_standby(voter)
            && self.live_members.stores().contains(&store_of(voter))
            && !self.leadership.passed_over.is_some_and(is_passed_over);
        is_ready.then_some(self.report_of(voter)?.fitness)
    }

    fn own_fitness(&self) -> Fitness {
        Fitness {
            disk_us: self.disks.recent_us(),
            is_disk_slow: self.has_slow_disk(),
            is_disk_low: self.disks.own_room < DiskRoom::Enough,
            connectivity: self.leadership.connectivity,
            is_on_probation: self.leadership.is_on_probation(self.last_tick_ns),
            priority: self.priority(),
        }
    }

    /// Whether a voter could take over from this leader, and would keep the leadership.
    pub(crate) fn may_lead(&self, voter: u64) -> bool {
        if voter == self.config.peer.get() {
            return self.priority() != LAST_RESORT
                && !self.live_members.is_stopping
                && !self.is_standby(voter);
        }
        (self.fitness_as_successor(voter))
            .is_some_and(|it| it.priority != LAST_RESORT && it.may_replace(&self.own_fitness()))
    }

    fn renew_term_after_transfer(&mut self, now: Now) {
        let limit_ticks = TRANSFER_TIMEOUTS * self.election.min_timeout_ticks(&self.config);
        let tenure = self.leader.as_mut().map(|it| &mut it.tenure);
        let Some(abandoned_ticks) = tenure.and_then(|it| it.transfer.as_mut()) else {
            return;
        };
        *abandoned_ticks += 1;
        // Without a majority that answers now, the election would fail.
        if *abandoned_ticks < limit_ticks
            || !self.lease.has_leader_duties_at(now.monotonic_ns)
            || self.live_members.is_stopping
            || self.is_stalled()
            || (self.is_alone() && !self.unpersisted.is_empty())
        {
            return;
        }
        tracing::info!(
            "the leader transfer has failed: beginning a new term, so that reads use the lease again"
        );
        if let Err(error) = self.raft.renew_term() {
            tracing::debug!("cannot start an election: {error}");
        }
        self.observe(now);
    }

    /// Whether this leader has been unable to commit its entries for long, and no follower has reported a reason for that.
    fn is_stuck(&mut self, now: Now) -> bool {
        let log = &self.raft.raft_log;
        let has_reason = |voter| {
            self.is_witness(voter)
                || self.catch_ups.contains_key(&store_of(voter))
                || self
                    .follower(voter)
                    .is_some_and(|it| it.window.is_reduced())
        };
        // A follower that catches up makes progress long before the next commit. One that is ahead of the commit index does not count.
        let matched = self
            .other_voters()
            .filter_map(|voter| self.progress_of(voter));
        let progress = matched.map(|it| it.matched.min(log.committed)).sum();
        let is_excused = log.committed >= log.persisted || self.other_voters().any(has_reason);
        let Some(leader) = &mut self.leader else {
            return false;
        };
        let (last_progress, since_ns) = leader.tenure.progress;
        if is_excused || progress != last_progress {
            leader.tenure.progress = (progress, now.monotonic_ns);
            return false;
        }
        let reports = self
            .other_voters()
            .filter_map(|voter| self.report_of(voter));
        let disk_us = reports.map(|it| it.fitness.disk_us).max().unwrap_or(0);
        let uncommitted_bytes = self.storage().log_bytes_after(LogIndex(log.committed));
        let limit_ns = STUCK_TIMEOUTS * self.config.min_timeout_ns()
            + STUCK_NS_PER_BYTE * uncommitted_bytes
            + 2 * disk_us * 1_000;
        now.monotonic_ns >= since_ns + limit_ns
    }
}

fn warn_of_transfer(defect: Defect, own: &Fitness, voter: u64, other: &Fitness) {
    let [own_network, other_network] = [own, other].map(|it| it.connectivity.unwrap_or_default());
    match defect {
        Defect::FullDisk => tracing::warn!(
            "the disk is nearly full: transferring leadership to node {voter}, which has free space"
        ),
        Defect::SlowDisk => tracing::warn!(
            "the disk takes {} ms for a request: transferring leadership to node {voter}, whose disk takes {} ms. Check this node's disk",
            own.disk_us / 1_000,
            other.disk_us / 1_000
        ),
        Defect::Partitioned => tracing::warn!(
            "this node reaches {} of the other voters: transferring leadership to node {voter}, which reaches {}. Check the network",
            own_network.reachable_voters,
            other_network.reachable_voters
        ),
        Defect::SlowNetwork => tracing::warn!(
            "a round trip to a majority takes {} ms: transferring leadership to node {voter}, where it takes {} ms. Check this node's \
             network",
            own_network.quorum_round_trip_us / 1_000,
            other_network.quorum_round_trip_us / 1_000
        ),
    }
}
