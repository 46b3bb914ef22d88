//! A Region's replica on this node: its fields, its inputs, and the work after each input. Its fields are private to this module and its
//! children, which contain the operations.
//!
//! | Module | Contents |
//! |---|---|
//! | `step`, `propose`, `read` | The inputs: messages, writes and reads |
//! | `ready`, `persist`, `send`, `install`, `compact` | The outputs: Ready handling, messages, snapshots and log compaction |
//! | `election` | Leader election: timeouts, the policy for who should lead, and voters that may have lost the tail of their log |
//! | `membership` | The bootstrap of a cluster, its identity, and later membership changes |
//! | `flow_control` | When proposals become entries, and when entries are sent: windows, pacing and backpressure |
//! | `catch_up` | Lagging members and their snapshots |
//! | `memory_only` | Memory-only mode: when keys are not written to disk, and how a Peer recovers keys that it has lost |

mod apply_lag;
pub(crate) mod catch_up;
pub(crate) mod clocks;
mod commit_notices;
mod compact;
mod consistency;
pub mod cut;
mod disk_tasks;
pub(crate) mod election;
pub(crate) mod flow_control;
mod followers;
mod heartbeats;
mod idle;
mod install;
mod levels;
pub(crate) mod membership;
mod memory_only;
pub(crate) mod parked;
pub(crate) mod persist;
pub(crate) mod propose;
mod raft_node;
pub(crate) mod read;
pub(crate) mod ready;
mod send;
mod stale;
pub(crate) mod status;
pub(crate) mod step;
mod synced;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use keyspace::dataset::Checked;
use raft::eraftpb::MessageType;
use raft::{Progress, StateRole};
use state_machine::{Machine, Waits};
use storage::engine::Durability;
use storage::ids::{FIRST_REGION, LogIndex, StoreId, Term};
use storage::peer_storage::PeerStorage;
use storage::proto::store::Region;
use tracing::Span;

use crate::apply::timeline::{Timeline, WritingTime};
use crate::apply::{Applied, Callback};
use crate::config::PeerConfig;
use crate::error::Error;
use crate::logger::region_span;
use crate::peer::apply_lag::ApplyLag;
use crate::peer::catch_up::CatchUps;
use crate::peer::catch_up::transfer::Transfers;
use crate::peer::clocks::Clocks;
use crate::peer::commit_notices::CommitNotices;
use crate::peer::consistency::Consistency;
use crate::peer::cut::Stops;
use crate::peer::election::disk::Disks;
use crate::peer::election::leadership::LeadershipPolicy;
use crate::peer::election::lost_tail::LostTail;
use crate::peer::election::{Election, ElectionContext};
use crate::peer::flow_control::FlowControl;
use crate::peer::followers::Followers;
use crate::peer::heartbeats::Heartbeats;
use crate::peer::install::Installation;
use crate::peer::levels::Levels;
use crate::peer::membership::bootstrap::Bootstrap;
use crate::peer::membership::identity::Identities;
use crate::peer::membership::live_members::LiveMembers;
use crate::peer::membership::roles::Roles;
use crate::peer::membership::{Members, PendingRemovals};
use crate::peer::memory_only::MemoryOnlyState;
use crate::peer::parked::Parked;
use crate::peer::persist::Unpersisted;
use crate::peer::propose::PendingProposals;
use crate::peer::raft_node::RaftNode;
use crate::peer::read::PendingReads;
use crate::peer::synced::Synced;
use crate::shared::lease::Lease;
use crate::shared::log_pin::LogPin;
use crate::time::LogicalTime;
use crate::time::clock::Now;

/// An entry that this Peer appended as a leader, and whose outcome it does not know yet.
struct UncommittedEntry {
    index: LogIndex,
    term: Term,
    callbacks: Vec<Callback>,
    /// The positions in `callbacks` of blocking commands. Each may have popped an element that only its reply contains.
    pops: Vec<usize>,
    timeline: Timeline,
}

/// The role, term and leader that were seen last, to notice a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SeenLeadership {
    role: StateRole,
    term: u64,
    leader: u64,
}

/// A Region's replica on this node.
///
/// Invariants, asserted where they could break:
/// - `applied <= commit <= last_index` (`PeerStorage` lists the invariants of the log);
/// - every index in `pending` was appended by this Peer in the term noted with it, and those of one term are in order. When it leads
///   again, those of the former term may have greater indexes than newer ones;
/// - the lease is published only while this Peer leads, has applied the first entry of its term, and has not started a
///   transfer in it.
pub struct Peer {
    config: PeerConfig,
    /// Names the Region in log lines.
    span: Span,
    raft: RaftNode,
    followers: Followers,
    flow: FlowControl,
    pending_proposals: PendingProposals,
    parked: Parked,
    stops: Stops,
    pending: VecDeque<UncommittedEntry>,
    reads: PendingReads,
    /// The blocked clients. Their commands are proposed right after the writes that they wait for.
    waits: Arc<Waits>,
    leaving: PendingRemovals,
    /// Whether some keys may be only on disk: [`Machine::may_be_cold`].
    may_be_cold: Arc<AtomicBool>,
    log_pin: Option<LogPin>,
    /// The last index that all members have in their logs, as the leader reported. It falls when a member joins.
    all_matched: LogIndex,
    /// The time by which keys expire.
    time: Arc<LogicalTime>,
    clocks: Clocks,
    applied: LogIndex,
    apply_lag: ApplyLag,
    unpersisted: Unpersisted,
    installation: Option<Installation>,
    stopped: bool,
    /// The members in the current configuration.
    members: Arc<Members>,
    roles: Roles,
    /// Whether the Region serves any slot, as of the last executed entry.
    has_slots: bool,
    seen: SeenLeadership,
    lease: Arc<Lease>,
    /// The term, id and newest stamp of the leader that was heard last.
    heard: Option<(u64, u64, u64)>,
    /// Index of the first entry of the term that this Peer leads, or of the Reset after it.
    term_start: Option<LogIndex>,
    /// When this Peer began to lead, and when it last ticked, by the monotonic clock.
    lead_since_ns: u64,
    last_tick_ns: u64,
    elections: u64,
    election: Election,
    heartbeats: Heartbeats,
    leadership: LeadershipPolicy,
    consistency: Consistency,
    disks: Disks,
    bootstrap: Bootstrap,
    identities: Identities,
    lost_tail: LostTail,
    catch_ups: CatchUps,
    transfers: Transfers,
    writing: WritingTime,
    synced: Synced,
    levels: Levels,
    notices: CommitNotices,
    memory_only: MemoryOnlyState,
    live_members: LiveMembers,
    /// The newest check that was executed here.
    checked: Option<Checked>,
    votes_refused_until_ns: u64,
    stale_deadline_ns: Option<u64>,
}

impl Peer {
    /// A Peer over an opened `storage`, whose applied index is that of the checkpoint.
    pub fn new(
        config: PeerConfig,
        storage: PeerStorage,
        lease: Arc<Lease>,
        now: Now,
    ) -> raft::Result<Self> {
        let applied = storage.applied_index();
        let members = storage.region().peers.iter().map(|peer| peer.store_id);
        let bootstrap = Bootstrap::new(config.store, members, storage.bootstrap_state().clone());
        if config.region == FIRST_REGION {
            (config.identity).follow(bootstrap.identity(), bootstrap.former_cluster_ids());
        }
        let raft = RaftNode::new(&config, storage)?;
        let seen = SeenLeadership {
            role: raft.state,
            term: raft.term,
            leader: raft.leader_id,
        };
        let mut peer = Self {
            votes_refused_until_ns: now.monotonic_ns + config.loyalty_ns(),
            span: region_span(config.region),
            raft,
            followers: Followers::default(),
            flow: FlowControl::default(),
            pending_proposals: PendingProposals::default(),
            parked: Parked::default(),
            stops: Stops::default(),
            pending: VecDeque::new(),
            reads: PendingReads::new(mix(config.seed)),
            waits: Arc::default(),
            leaving: PendingRemovals::default(),
            may_be_cold: Arc::default(),
            log_pin: None,
            all_matched: LogIndex(0),
            time: Arc::default(),
            clocks: Clocks::default(),
            applied,
            apply_lag: ApplyLag::default(),
            unpersisted: Unpersisted::default(),
            installation: None,
            stopped: false,
            members: Arc::default(),
            roles: Roles::default(),
            has_slots: false,
            seen,
            lease,
            heard: None,
            term_start: None,
            lead_since_ns: 0,
            last_tick_ns: now.monotonic_ns,
            elections: 0,
            election: Election::default(),
            heartbeats: Heartbeats::default(),
            leadership: LeadershipPolicy::default(),
            consistency: Consistency::default(),
            disks: Disks::default(),
            bootstrap,
            identities: Identities::default(),
            lost_tail: LostTail::default(),
            catch_ups: CatchUps::default(),
            transfers: Transfers::default(),
            writing: WritingTime::default(),
            synced: Synced::default(),
            levels: Levels::default(),
            notices: CommitNotices::default(),
            memory_only: MemoryOnlyState::default(),
            live_members: LiveMembers::default(),
            checked: None,
            stale_deadline_ns: None,
            config,
        };
        peer.note_members();
        peer.note_gap();
        if peer.storage().is_witness() && !peer.is_alone() {
            tracing::warn!(
                "this node has lost its keys, because it ran with memory-only and did not save them. It gets them from the leader"
            );
        }
        peer.draw_election_timeout();
        Ok(peer)
    }

    /// Connects this Peer to the node's time and backups, and to its machine: to serve the blocked clients, and to keep entries small
    /// while there are cold keys.
    ///
    /// The only voter of a Region then campaigns at once. It must not do so earlier, because its first entry may need the machine.
    pub fn start(
        &mut self,
        machine: &Machine,
        time: Arc<LogicalTime>,
        log_pin: Option<LogPin>,
        now: Now,
    ) {
        time.observe(machine.dataset().read().now_ms(), now);
        (self.time, self.log_pin) = (time, log_pin);
        self.waits = Arc::clone(machine.waits());
        self.parked = Parked::of(machine);
        self.memory_only.machine = Some(machine.clone());
        self.may_be_cold = Arc::clone(machine.cold_flag());
        self.start_bootstrap();
        self.campaign_if_alone(now);
    }

    /// While the bootstrap is held back, the Regions of a restored backup must not serve either.
    pub(crate) fn campaign_if_alone(&mut self, now: Now) {
        if self.is_alone() && !self.bootstrap_gate().is_held() {
            self.raft.campaign().expect("a voter may campaign");
            self.observe(now);
        }
    }

    /// Whether this is the Root's Peer. Only the Root handles bootstrap, clocks, levels, priorities and addresses.
    pub(crate) fn is_root(&self) -> bool {
        self.config.region == FIRST_REGION
    }

    pub(crate) fn config(&self) -> &PeerConfig {
        &self.config
    }

    /// The span that names the Region in log lines.
    pub(crate) fn span(&self) -> &Span {
        &self.span
    }

    pub(crate) fn lease(&self) -> &Arc<Lease> {
        &self.lease
    }

    /// When this Peer has to be driven although nothing has arrived, to propose or to send what waits.
    pub(crate) fn due_ns(&self) -> Option<u64> {
        self.flow.due_ns()
    }

    /// Raft's log and state.
    pub fn storage(&self) -> &PeerStorage {
        self.raft.store()
    }

    /// The Region's descriptor.
    pub(crate) fn region(&self) -> &Region {
        self.raft.store().region()
    }

    /// What Raft knows of a member's log; `None` if it is no member.
    pub(crate) fn progress_of(&self, member: u64) -> Option<&Progress> {
        self.raft.prs().get(member)
    }

    /// True while this Peer leads in its present term.
    pub fn is_leader(&self) -> bool {
        self.raft.state == StateRole::Leader
    }

    /// True when this Peer leads and has applied the first entry of its term: its memory holds everything that was ever
    /// acknowledged.
    pub fn is_leader_and_applied(&self) -> bool {
        self.is_leader() && self.term_start.is_some_and(|start| self.applied >= start)
    }

    /// True while no other Peer has a vote: then an entry is committed when this Peer has persisted it.
    pub(crate) fn is_alone(&self) -> bool {
        let voters = self.raft.prs().conf().voters().ids();
        let mut voters = voters.iter();
        voters.next() == Some(self.config.peer.get()) && voters.next().is_none()
    }

    /// True when this Peer leads and the Region has no other member, not even a learner.
    pub(crate) fn is_only_member(&self) -> bool {
        self.is_leader() && self.raft.prs().iter().len() == 1
    }

    /// True while every entry waits for the disk.
    pub(crate) fn waits_for_disk(&self) -> bool {
        self.raft.store().durability() == Durability::Synced
    }

    /// The current term.
    pub fn term(&self) -> Term {
        Term(self.raft.term)
    }

    /// The time by which keys expire.
    pub fn logical_time(&self) -> Arc<LogicalTime> {
        self.time.clone()
    }

    /// The node of the leader that this Peer knows.
    pub fn leader_store(&self) -> Option<StoreId> {
        Some(self.raft.leader_id)
            .filter(|&leader| leader != 0)
            .map(store_of)
    }

    /// The last index that is known to be executed.
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Stages the write that makes the log durable at a clean shutdown. Only the log writer may use the Peer afterwards.
    pub fn close(&mut self) {
        self.raft.storage_mut().close();
    }

    /// Refuses everything from now on, and fails all waiting proposals and reads.
    pub fn stop(&mut self) {
        self.stopped = true;
        self.lease.set(0);
        self.pending_proposals.refuse(&Error::Stopped);
        self.parked.refuse(&Error::Stopped);
        for callback in self.pending.drain(..).flat_map(|pending| pending.callbacks) {
            callback(Err(Error::StaleCommand));
        }
        self.reads.fail_all(&Error::Stopped);
    }

    /// One tick of Raft's logical clock. Called at most once for each `tick_ms` that has passed. Ticks missed in a stall are skipped.
    /// Otherwise a follower would campaign while messages of a healthy leader wait in its inbox.
    pub fn tick(&mut self, now: Now) {
        self.last_tick_ns = now.monotonic_ns;
        self.tick_clocks(now);
        if !self.is_admitted() {
            self.tick_bootstrap(now);
            return;
        }
        self.tick_large_entry();
        self.election.disk_us = self.disks.own_us;
        let waits_for_disk = self.must_delay_campaign();
        if !waits_for_disk {
            self.raft.tick();
        }
        self.observe(now);
        self.tick_gap();
        self.tick_identity();
        self.tick_heartbeats(now);
        if !self.is_resting() {
            self.tick_live_members();
            self.tick_catch_ups(now);
        }
        self.tick_transfers(now);
        self.tick_apply_lag(now);
        self.tick_throttle(now);
        if self.is_stalled() {
            // Send nothing. A leader then reaches no follower and steps down, and a candidate asks for no votes.
            self.raft.drop_messages(|_| true);
        } else if !self.may_campaign() {
            self.withhold_candidacy();
        } else if !waits_for_disk {
            self.campaign_if_due(now);
        }
        self.tick_stale_proposals(now);
        self.retry_reads();
        self.tick_parked(now);
        self.promote_learner(now);
        self.tick_leadership(now);
        self.tick_consistency(now);
        self.tick_level(now);
        self.tick_memory_only(now);
        self.publish_lease(now);
    }

    /// Reports that the last message to `store` could not be delivered.
    pub fn report_unreachable(&mut self, store: StoreId) {
        self.raft.report_unreachable(peer_of(store));
        // The node may restart, with an empty list.
        if let Some(follower) = self.followers.get_mut(peer_of(store)) {
            follower.live_members_digest = None;
        }
        self.await_answer_of(peer_of(store));
        if let Some(lagging) = self.catch_ups.get_mut(&store) {
            lagging.is_lost = true;
        }
    }

    /// Reports that the host of `store` refuses connections, so its process is gone.
    pub fn report_gone(&mut self, store: StoreId) {
        self.remove_from_live_members(store);
        if self.leader_store() == Some(store) && !self.is_leader() {
            let silent_ticks = self.raft.election_elapsed;
            self.election.on_gone(store, silent_ticks);
        }
    }

    /// Campaigns before Raft would, in the cases that [`crate::peer::election`] lists.
    fn campaign_if_due(&mut self, now: Now) {
        self.election.tick(&self.config);
        let raft = &self.raft;
        if raft.state == StateRole::Leader || !raft.promotable() || !self.election.has_reason() {
            return;
        }
        let moment = ElectionContext {
            silent_ticks: raft.election_elapsed,
            term: raft.term,
            elections: self.elections,
        };
        if !self.election.is_due(&self.config, self.voters(), moment) {
            return;
        }
        self.election.on_attempt();
        if let Err(error) = self.raft.campaign() {
            tracing::debug!("cannot start an election: {error}");
        }
        self.observe(now);
    }

    /// Records that a task was executed. `now` must have been read after the execution.
    pub fn on_applied(&mut self, applied: Applied, now: Now) {
        let Applied {
            index,
            now_ms,
            checked,
            level,
            has_slots,
        } = applied;
        assert!(
            index >= self.applied,
            "applied went back from {} to {index}",
            self.applied
        );
        assert!(
            index.get() <= self.raft.raft_log.committed,
            "applied {index} is not committed"
        );
        if index == self.applied {
            return;
        }
        self.applied = index;
        self.checked = checked;
        self.levels.on_applied(level);
        self.has_slots = has_slots;
        self.time.observe(now_ms, now);
        self.raft.advance_apply_to(index.get());
        self.raft.storage_mut().set_applied(index);
        self.release_reads();
        self.release_answers();
        self.follow_hold(now);
        self.publish_lease(now);
    }

    /// Notices a change of role, term or leader. It must follow every call into Raft.
    pub(crate) fn observe(&mut self, now: Now) {
        let raft = &self.raft;
        let seen = SeenLeadership {
            role: raft.state,
            term: raft.term,
            leader: raft.leader_id,
        };
        if seen == self.seen {
            self.draw_election_timeout();
            return;
        }
        let before = std::mem::replace(&mut self.seen, seen);
        if matches!(seen.role, StateRole::PreCandidate | StateRole::Candidate) {
            self.elections += 1;
        }
        if seen.role == StateRole::PreCandidate {
            self.live_members.on_silence();
        }
        self.draw_election_timeout();
        let led = before.role == StateRole::Leader;
        let leads_anew = seen.role == StateRole::Leader && !(led && before.term == seen.term);
        if led && seen.role != StateRole::Leader {
            self.on_step_down(now);
        }
        if seen.leader != 0 && (seen.leader, seen.term) != (before.leader, before.term) {
            self.election.on_leader();
            (self.leadership).on_leader(!self.is_leader(), now.monotonic_ns);
        }
        if leads_anew {
            self.on_lead(now);
        }
        self.flow.on_leader_change();
        self.reads.on_leader_change();
    }

    /// Called when this Peer has become the leader. Raft has just appended the empty entry that opens the term, and nothing else yet.
    fn on_lead(&mut self, now: Now) {
        self.followers = Followers::default();
        self.lead_memory_only(now);
        self.term_start = Some(LogIndex(self.raft.raft_log.last_index()));
        self.lead_since_ns = now.monotonic_ns;
        self.lease.set(0);
        self.heartbeats = Heartbeats::default();
        self.consistency.on_lead();
        self.lost_tail.on_lead(self.raft.term);
        self.levels.on_lead();
        self.live_members.on_lead(self.config.store);
        self.inherit_catch_ups(now);
    }

    fn on_step_down(&mut self, now: Now) {
        self.followers = Followers::default();
        self.term_start = None;
        self.lease.set(0);
        if self.leader_store().is_none() {
            self.election.on_step_down();
        }
        self.on_leadership_end(now);
        self.await_stale_proposals(now);
    }

    fn note_probe(&mut self, from: u64, term: u64, probe_ns: u64) {
        if probe_ns == 0 {
            return;
        }
        self.heard = Some(match self.heard {
            Some((t, f, newest)) if (t, f) == (term, from) => (t, f, newest.max(probe_ns)),
            _ => (term, from, probe_ns),
        });
    }

    /// The stamps of an outgoing message: (probe, echo).
    pub(crate) fn stamps(&self, message: &raft::eraftpb::Message, now: Now) -> (u64, u64) {
        match message.get_msg_type() {
            MessageType::MsgAppend | MessageType::MsgHeartbeat => (now.monotonic_ns, 0),
            MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse => {
                match self.heard {
                    Some((term, from, newest)) if (term, from) == (message.term, message.to) => {
                        (0, newest)
                    }
                    _ => (0, 0),
                }
            }
            _ => (0, 0),
        }
    }

    /// Publishes the current state of the lease.
    pub(crate) fn publish_lease(&mut self, now: Now) {
        let until_ns = self.lease_end_ns(now);
        match self.leadership.has_begun_transfer() || self.has_notified_ahead() {
            true => self.lease.set_suspended(until_ns),
            false => self.lease.set(until_ns),
        }
    }

    /// When the lease ends, ignoring any suspension; 0 without a lease.
    fn lease_end_ns(&self, now: Now) -> u64 {
        if !self.is_leader_and_applied() || self.stopped {
            return 0;
        }
        if self.is_alone() {
            return u64::MAX;
        }
        let me = self.config.peer.get();
        let echo_ns = |voters| self.followers.quorum_echo_ns(voters, me, now.monotonic_ns);
        let incoming = echo_ns(&self.roles.voters).unwrap_or(0);
        let outgoing = echo_ns(&self.roles.outgoing).unwrap_or(u64::MAX);
        match incoming.min(outgoing) {
            0 => 0,
            heard_ns => heard_ns + self.config.lease_ns(),
        }
    }

    /// Sets the election timeout of the present term and attempt. It replaces the one that Raft draws whenever it resets.
    fn draw_election_timeout(&mut self) {
        let (term, elections) = (self.raft.term, self.elections);
        let ticks = self.election.timeout_ticks(&self.config, term, elections);
        self.raft.set_election_timeout(ticks);
    }
}

/// The node of a Peer. Raft knows Peers, and the transport knows nodes. Both have the same number.
pub(crate) fn store_of(peer: u64) -> StoreId {
    StoreId(peer)
}

/// The Peer on a node, as Raft names it.
pub(crate) fn peer_of(store: StoreId) -> u64 {
    store.get()
}

pub(crate) fn asks_for_a_vote(kind: MessageType) -> bool {
    [MessageType::MsgRequestVote, MessageType::MsgRequestPreVote].contains(&kind)
}

/// The finaliser of splitmix64: spreads every bit of its input over the whole output.
pub(crate) fn mix(mut value: u64) -> u64 {
    storage::random::next(&mut value)
}
