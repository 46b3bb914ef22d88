//! A Region's replica on this node: its fields, its inputs, and the work after each input. Its fields are private to this module and its
//! children, which contain the operations.
//!
//! | Module | Contents |
//! |---|---|
//! | `step`, `propose`, `read` | The inputs: messages, writes and reads |
//! | `ready`, `persist`, `send`, `install`, `compact` | The outputs: Ready handling, messages, snapshots and log compaction |
//! | `leader`, `followers`, `heartbeats`, `confirmers`, `lease` | The state that lasts for one term of leadership, and the leader lease |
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
mod confirmers;
mod consistency;
pub mod cut;
mod disk_tasks;
pub(crate) mod election;
pub(crate) mod flow_control;
mod followers;
mod heartbeats;
mod idle;
mod install;
mod leader;
mod lease;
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
pub(crate) mod status;
pub(crate) mod step;
mod synced;
mod uncommitted;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use raft::eraftpb::MessageType;
use raft::{Progress, StateRole};
use state_machine::{Machine, Waits};
use storage::engine::Durability;
use storage::ids::{FIRST_REGION, LogIndex, StoreId, Term};
use storage::peer_storage::PeerStorage;
use storage::proto::store::Region;
use tracing::Span;

use crate::apply::Applied;
use crate::config::PeerConfig;
use crate::error::Error;
use crate::logger::region_span;
use crate::peer::apply_lag::ApplyLag;
use crate::peer::catch_up::CatchUps;
use crate::peer::catch_up::transfer::Transfers;
use crate::peer::clocks::Clocks;
use crate::peer::commit_notices::CommitNotices;
use crate::peer::cut::Stops;
use crate::peer::election::disk::Disks;
use crate::peer::election::leadership::LeadershipPolicy;
use crate::peer::election::lost_tail::LostTail;
use crate::peer::election::{Election, ElectionContext};
use crate::peer::flow_control::FlowControl;
use crate::peer::install::Installation;
use crate::peer::leader::LeaderState;
use crate::peer::lease::Loyalty;
use crate::peer::membership::Members;
use crate::peer::membership::bootstrap::Bootstrap;
use crate::peer::membership::identity::Identities;
use crate::peer::membership::live_members::LiveMembers;
use crate::peer::membership::roles::Roles;
use crate::peer::memory_only::MemoryOnlyState;
use crate::peer::parked::Parked;
use crate::peer::persist::Unpersisted;
use crate::peer::propose::PendingProposals;
use crate::peer::raft_node::RaftNode;
use crate::peer::read::PendingReads;
use crate::peer::synced::Synced;
use crate::peer::uncommitted::Uncommitted;
use crate::shared::lease::Lease;
use crate::shared::log_pin::LogPin;
use crate::time::LogicalTime;
use crate::time::clock::Now;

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
/// - `leader` is `Some` exactly while Raft leads, and belongs to Raft's present term;
/// - the lease is published only while this Peer leads, has applied the first entry of its term, and has not started a
///   transfer in it.
pub struct Peer {
    config: PeerConfig,
    /// Names the Region in log lines.
    span: Span,
    raft: RaftNode,
    leader: Option<LeaderState>,
    flow: FlowControl,
    pending_proposals: PendingProposals,
    parked: Parked,
    stops: Stops,
    uncommitted: Uncommitted,
    reads: PendingReads,
    /// The blocked clients. Their commands are proposed right after the writes that they wait for.
    waits: Arc<Waits>,
    /// Whether some keys may be only on disk: [`Machine::may_be_cold`].
    may_be_cold: Arc<AtomicBool>,
    log_pin: Option<LogPin>,
    /// The last index that all members have in their logs, as the leader reported. It falls when a member joins.
    all_matched: LogIndex,
    /// The time by which keys expire.
    time: Arc<LogicalTime>,
    clocks: Clocks,
    applied: LogIndex,
    /// The Region's state after the last executed entry. `None` until one is executed, whatever the checkpoint says.
    executed: Option<Applied>,
    apply_lag: ApplyLag,
    unpersisted: Unpersisted,
    installation: Option<Installation>,
    stopped: bool,
    /// The members in the current configuration.
    members: Arc<Members>,
    roles: Roles,
    seen: SeenLeadership,
    lease: Arc<Lease>,
    loyalty: Loyalty,
    /// When this Peer last ticked, by the monotonic clock.
    last_tick_ns: u64,
    election: Election,
    leadership: LeadershipPolicy,
    disks: Disks,
    bootstrap: Bootstrap,
    identities: Identities,
    lost_tail: LostTail,
    catch_ups: CatchUps,
    transfers: Transfers,
    synced: Synced,
    notices: CommitNotices,
    memory_only: MemoryOnlyState,
    live_members: LiveMembers,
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
            span: region_span(config.region),
            raft,
            leader: None,
            flow: FlowControl::default(),
            pending_proposals: PendingProposals::default(),
            parked: Parked::default(),
            stops: Stops::default(),
            uncommitted: Uncommitted::default(),
            reads: PendingReads::new(mix(config.seed)),
            waits: Arc::default(),
            may_be_cold: Arc::default(),
            log_pin: None,
            all_matched: LogIndex(0),
            time: Arc::default(),
            clocks: Clocks::default(),
            applied,
            executed: None,
            apply_lag: ApplyLag::default(),
            unpersisted: Unpersisted::default(),
            installation: None,
            stopped: false,
            members: Arc::default(),
            roles: Roles::default(),
            seen,
            lease,
            loyalty: Loyalty::after_start(&config, now),
            last_tick_ns: now.monotonic_ns,
            election: Election::default(),
            leadership: LeadershipPolicy::default(),
            disks: Disks::default(),
            bootstrap,
            identities: Identities::default(),
            lost_tail: LostTail::default(),
            catch_ups: CatchUps::default(),
            transfers: Transfers::default(),
            synced: Synced::default(),
            notices: CommitNotices::default(),
            memory_only: MemoryOnlyState::default(),
            live_members: LiveMembers::default(),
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
        self.leader.as_ref()?.flow.due_ns()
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
        let leads = self.leader.is_some();
        debug_assert_eq!(
            leads,
            self.raft.state == StateRole::Leader,
            "`observe` follows every call into Raft"
        );
        leads
    }

    /// True when this Peer leads and has applied the first entry of its term: its memory holds everything that was ever
    /// acknowledged.
    pub fn is_leader_and_applied(&self) -> bool {
        (self.leader.as_ref()).is_some_and(|it| self.applied >= it.term_start)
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
        self.lease.set_followed_term(0);
        self.pending_proposals.refuse(&Error::Stopped);
        self.parked.refuse(&Error::Stopped);
        self.uncommitted.give_up(None);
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
        self.election.steady_disk_us = self.disks.steady_us();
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
        if let Some(follower) = self.follower_mut(peer_of(store)) {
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
        let index = applied.index;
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
        self.executed = Some(applied);
        self.time.observe(applied.now_ms, now);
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
        let follows = seen.role == StateRole::Follower && seen.leader != 0 && !self.stopped;
        (self.lease).set_followed_term(if follows { seen.term } else { 0 });
        if matches!(seen.role, StateRole::PreCandidate | StateRole::Candidate) {
            self.election.on_campaign();
        }
        if seen.role == StateRole::PreCandidate {
            self.live_members.on_silence();
        }
        self.draw_election_timeout();
        let leads = seen.role == StateRole::Leader;
        self.end_leadership(leads, now);
        if seen.leader != 0 && (seen.leader, seen.term) != (before.leader, before.term) {
            self.election.on_leader();
            self.leadership.on_leader(!leads);
            self.memory_only.contacts.clear();
        }
        if leads {
            self.on_lead(now);
        }
        self.flow.on_leader_change();
        self.reads.on_leader_change();
    }

    /// Sets the election timeout of the present term and attempt. It replaces the one that Raft draws whenever it resets.
    fn draw_election_timeout(&mut self) {
        let ticks = self.election.timeout_ticks(&self.config, self.raft.term);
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
