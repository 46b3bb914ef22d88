//! The status of the Raft core for INFO, ROLE and WAIT: a copy that the store thread publishes.

use std::collections::BTreeSet;
use std::sync::Arc;

use raft::StateRole;
use storage::ids::{LogIndex, PeerId, RegionId, StoreId, Term};
use storage::proto::command::{MemberAction, Request, RequestHeader};
use storage::proto::store::RegionEpoch;

use crate::peer::catch_up::CatchingUp;
use crate::peer::clocks::ClockApart;
use crate::peer::membership::{Members, change_of_one};
use crate::peer::{Peer, store_of};

/// The role of this node's Peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Follows a leader, or waits for one.
    #[default]
    Follower,
    /// Asks for votes.
    Candidate,
    /// Leads.
    Leader,
    /// Has joined, and receives the log until it gets a vote.
    Learner,
}

impl Role {
    /// The role as INFO prints it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
            Self::Learner => "learner",
        }
    }
}

/// How far a Peer's log is, as the leader knows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerProgress {
    /// The Peer.
    pub peer: PeerId,
    /// Its node.
    pub store: StoreId,
    /// The last index that it has in its log; durably with `appendfsync always`.
    pub matched: LogIndex,
    /// The last index that it has reported as synced to disk.
    pub synced: LogIndex,
    /// How long its oldest committed entry has waited to be applied, as it last reported.
    pub apply_lag_ms: u64,
    /// It responds, and is not shutting down.
    pub active: bool,
    /// It may vote.
    pub voter: bool,
    /// It is a full member without a vote.
    pub observer: bool,
    /// Its `leader-priority`.
    pub priority: i64,
    /// A snapshot is on its way to it, or it has lost its keys and waits for one.
    pub snapshot: bool,
    /// It has lost its keys in memory-only mode, so it acknowledges no write.
    pub lacks_keys: bool,
    /// It is an active voter that has caught up, is not of last resort, has not failed lately, and whose disk and network are no worse than
    /// the leader's.
    pub may_lead: bool,
}

/// The state of the Region's Peer on this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The Region.
    pub region: RegionId,
    /// Role of this Peer.
    pub role: Role,
    /// Current term.
    pub term: Term,
    /// The node of the leader, if one is known.
    pub leader: Option<StoreId>,
    /// First index of the log that is still there.
    pub first_index: LogIndex,
    /// Last index of the log.
    pub last_index: LogIndex,
    /// The term of that entry.
    pub last_term: Term,
    /// Last committed index.
    pub commit_index: LogIndex,
    /// Last applied index.
    pub applied_index: LogIndex,
    /// How long the oldest committed entry has waited to be applied.
    pub apply_lag_ms: u64,
    /// For how long a read or write has been waiting for this node's disk, once that counts as a hang; otherwise 0.
    pub disk_hang_ms: u64,
    /// The applied index that the kv engine holds durably.
    pub checkpoint_index: LogIndex,
    /// The last index that this node has synced to disk.
    pub synced_index: LogIndex,
    /// The last index that a majority, including the leader, has synced to disk.
    pub majority_synced_index: LogIndex,
    /// The index of this replica's last consistency check; 0 before the first.
    pub checked_index: LogIndex,
    /// Bytes of the log.
    pub log_bytes: u64,
    /// Progress of every Peer; only the leader knows it.
    pub peers: Vec<PeerProgress>,
    /// The members that catch up; only the leader knows them.
    pub catching_up: Vec<CatchingUp>,
    /// The bytes per second to which writers are throttled for those members.
    pub slowed_to: Option<u64>,
    /// For how long this node's proposals have waited for their commit so far. Time in which several waited counts once.
    pub writing_ns: u64,
    /// The live members, to which clients may be sent, as last reported by a leader. Empty until then.
    pub live_members: BTreeSet<StoreId>,
    /// The Region's epoch; 0 on a node that does not know the Region yet.
    pub epoch: RegionEpoch,
    /// Number of voters of the Region.
    pub voters: usize,
    /// Number of its voters and observers at the primary site.
    pub nodes: usize,
    /// The members of the Region. The list is rebuilt only when they change.
    pub members: Arc<Members>,
    /// The offsets of the other nodes' wall clocks from this node's.
    pub clocks: Vec<ClockApart>,
    /// How far the Region's time is ahead of the wall clocks.
    pub time_skew_ms: u64,
    /// The cluster's identity, once it is final or original.
    pub identity: Option<u64>,
    /// The nodes that have contacted this one, and belong to another cluster with the same configuration.
    pub foreign: Vec<StoreId>,
}

/// A node's view of who leads a Region.
#[derive(Clone, Copy, Debug)]
pub struct Leadership {
    /// The leader's node.
    pub leader: Option<StoreId>,
    /// The present term.
    pub term: Term,
    /// The Region's epoch.
    pub epoch: RegionEpoch,
    /// The Region.
    pub region: RegionId,
}

impl Leadership {
    /// The header for a request that is forwarded now. If the term or epoch has changed, the leader refuses the request before appending
    /// it. `conf_ver` is checked only if the request `changes_members`: writes of data are valid with any members.
    pub fn made_for(self, changes_members: bool) -> RequestHeader {
        let conf_ver = if changes_members {
            self.epoch.conf_ver
        } else {
            0
        };
        RequestHeader {
            region_id: self.region.get(),
            epoch: Some(RegionEpoch {
                conf_ver,
                ..self.epoch
            }),
            term: self.term.get(),
            ..RequestHeader::default()
        }
    }
}

impl Status {
    /// The fields that say who leads.
    pub fn leadership(&self) -> Leadership {
        Leadership {
            leader: self.leader,
            term: self.term,
            epoch: self.epoch,
            region: self.region,
        }
    }

    /// Builds the request that changes one member. It is valid only for the current members and term.
    pub fn change_request(&self, action: MemberAction, store: StoreId, replica_id: u64) -> Request {
        Request {
            membership: Some(Box::new(change_of_one(action, store, replica_id))),
            made_for: Some(Box::new(self.leadership().made_for(true))),
            ..Request::default()
        }
    }

    /// Entries of this leader's log that a Peer lacks.
    pub fn lag_of(&self, peer: &PeerProgress) -> u64 {
        self.last_index.get().saturating_sub(peer.matched.get())
    }

    /// The best voter to take over from this leader: an active one, if possible a healthy one, with the longest log.
    pub fn successor(&self) -> Option<StoreId> {
        let others = self.peers.iter().filter(|peer| {
            peer.voter && peer.active && !peer.snapshot && Some(peer.store) != self.leader
        });
        others
            .max_by_key(|peer| (peer.may_lead, peer.matched))
            .map(|peer| peer.store)
    }
}

impl Peer {
    /// A copy of this Peer's state, for operators.
    pub fn status(&self) -> Status {
        let raft = &self.raft;
        let storage = self.raft.store();
        let role = match raft.state {
            StateRole::Leader => Role::Leader,
            StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
            StateRole::Follower if !raft.promotable() && !self.observes() => Role::Learner,
            StateRole::Follower => Role::Follower,
        };
        Status {
            region: self.config.region,
            role,
            term: Term(raft.term),
            leader: self.leader_store(),
            first_index: storage.first_index(),
            last_index: LogIndex(raft.raft_log.last_index()),
            last_term: Term(raft.raft_log.last_term()),
            commit_index: LogIndex(raft.raft_log.committed),
            applied_index: self.applied,
            apply_lag_ms: self.apply_lag.own_ms,
            disk_hang_ms: self.disk_hang_ms(),
            checkpoint_index: storage.checkpoint_index(),
            synced_index: self.synced.own(),
            majority_synced_index: self.majority_synced(),
            checked_index: LogIndex(self.found().0),
            log_bytes: storage.log_bytes(),
            peers: self.progress(),
            catching_up: self.catching_up(),
            slowed_to: self.slowed_to(),
            writing_ns: self.uncommitted.writing.total_ns,
            live_members: self.live_members.stores().clone(),
            epoch: storage.region().epoch.unwrap_or_default(),
            voters: self.voters().len(),
            nodes: self.roles.at_primary_site,
            members: Arc::clone(&self.members),
            clocks: self.clocks.seen().to_vec(),
            time_skew_ms: self.time.skew_ms(),
            identity: self.config.identity.settled(),
            foreign: self.foreign_members(),
        }
    }

    fn progress(&self) -> Vec<PeerProgress> {
        if !self.is_leader() {
            return Vec::new();
        }
        let tracker = self.raft.prs();
        let votes = |id| self.voters().binary_search(&id).is_ok();
        let mut peers: Vec<PeerProgress> = tracker
            .iter()
            .map(|(&id, progress)| PeerProgress {
                peer: PeerId(id),
                store: store_of(id),
                matched: LogIndex(progress.matched),
                synced: self.synced_by(id),
                apply_lag_ms: match PeerId(id) == self.config.peer {
                    true => self.apply_lag.own_ms,
                    false => self.apply_lag_ms_of(id),
                },
                active: self.is_active(id),
                voter: votes(id),
                observer: self.roles.observes(id),
                priority: self.priority_of(id),
                may_lead: votes(id) && self.may_lead(id),
                snapshot: progress.state == raft::ProgressState::Snapshot || self.is_witness(id),
                lacks_keys: self.is_witness(id),
            })
            .collect();
        peers.sort_unstable_by_key(|progress| progress.peer);
        peers
    }
}
