//! Membership changes of the Region, from the request to the entry's effect.
//!
//! A Peer has the id of its node, which has at most one Peer of a Region at a time. Raft's ConfState lists the voters. The Region's
//! descriptor lists the members and their addresses, and its `conf_ver` counts the changes. Both follow from the log alone. A change takes
//! effect when its entry is handed over for execution, in log order, on every replica.
//!
//! A node that gets a Region again has forgotten the votes of its former Peer. So the new Peer has another *replica id*, and ignores
//! messages for the former one ([`Peer::is_of_other_replica`]).
//!
//! A new member joins as a learner and gets a snapshot. The leader promotes it when it has nearly caught up ([`Peer::promote_learner`]). A
//! voter may become an observer ([`crate::peer::membership::roles`]). One change runs at a time. A change of several members uses a joint
//! configuration, which Raft leaves by itself.

pub(crate) mod bootstrap;
pub(crate) mod identity;
pub(crate) mod live_members;
pub(crate) mod roles;
pub(crate) mod sites;

use std::collections::BTreeMap;
use std::sync::Arc;

use os::logging::list;
use prost::Message;
use raft::ProgressState;
use raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState, Entry, EntryType};
use storage::ids::{LogIndex, PeerId, StoreId};
use storage::proto::command::{
    MemberAction, MemberStep, MembershipChange, MembershipEntry, RaftMessage, Request,
};
use storage::proto::raft as proto;
use storage::proto::store::{Announced, Peer as RegionPeer, Region, Sites, StoreAddress};

use crate::apply::timeline::Timeline;
use crate::apply::{Callback, Configuration, bind_resp_term, membership_response};
use crate::error::Error;
use crate::peer::election::disk::DiskRoom;
use crate::peer::membership::roles::Roles;
use crate::peer::uncommitted::UncommittedEntry;
use crate::peer::{Peer, peer_of};
use crate::time::clock::Now;

/// The most entries that a learner may lack when it is promoted. It gets them before an election could need its vote.
const PROMOTE_WITHIN_ENTRIES: u64 = 64;

/// A node of the cluster, as the Region's descriptor has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The node.
    pub store: StoreId,
    /// Its host. Empty, with all ports 0, if the descriptor has no address and only the configuration gives one.
    pub host: String,
    /// The port for clients.
    pub port: u16,
    /// The port for TLS clients; 0 if there is no such port.
    pub tls_port: u16,
    /// The port for other nodes.
    pub bus_port: u16,
    /// The addresses that are announced to clients, in addition to `host` or instead of it.
    pub announced: Option<Box<Announced>>,
    /// It votes.
    pub voter: bool,
    /// It is a full member without a vote.
    pub observer: bool,
    /// Its replica id; 0 unless the Region is placed.
    pub replica_id: u64,
}

impl Member {
    /// Where clients reach it.
    pub fn client_host(&self) -> &str {
        match &self.announced {
            Some(announced) if !announced.host.is_empty() => &announced.host,
            _ => &self.host,
        }
    }

    /// Its `cluster-announce-hostname`; empty if not set.
    pub fn hostname(&self) -> &str {
        self.announced.as_ref().map_or("", |it| &it.hostname)
    }

    /// False for a new member that has not caught up yet.
    pub fn has_joined(&self) -> bool {
        self.voter || self.observer
    }
}

/// The members of the Region, ascending by node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// Counts the changes; greater is newer.
    pub conf_ver: u64,
    /// The members. Empty on a node that has just joined and knows nothing yet.
    pub list: Vec<Member>,
    /// The addresses of nodes that a joining node was given.
    pub seeds: Vec<StoreAddress>,
    /// Ids from here on were never given to a node.
    pub next_store: StoreId,
    /// A joint change is under way.
    pub is_joint: bool,
    /// The members at the standby site. Only the Root has the names.
    pub sites: Sites,
    /// The first entry after the promotion of a standby site; 0 if there was none.
    pub promoted_at: LogIndex,
}

impl Members {
    /// Reads them from the descriptor and Raft's configuration.
    pub(crate) fn of(region: &Region, conf: &ConfState) -> Self {
        let address = |id: u64| region.stores.iter().find(|store| store.store_id == id);
        let port = |port: u32| u16::try_from(port).unwrap_or(0);
        let member = |peer: &RegionPeer| {
            let address = address(peer.store_id).cloned().unwrap_or_default();
            Member {
                store: StoreId(peer.store_id),
                replica_id: peer.replica_id,
                host: address.host,
                port: port(address.port),
                tls_port: port(address.tls_port),
                bus_port: port(address.bus_port),
                announced: address.announced,
                voter: conf.voters.contains(&peer.id) || conf.voters_outgoing.contains(&peer.id),
                observer: region.observers.contains(&peer.id) && conf.learners.contains(&peer.id),
            }
        };
        let list: Vec<Member> = region.peers.iter().map(member).collect();
        let seeds = if list.is_empty() {
            region.stores.clone()
        } else {
            Vec::new()
        };
        Self {
            conf_ver: region.epoch.map_or(0, |epoch| epoch.conf_ver),
            list,
            seeds,
            next_store: StoreId(next_store_id(region)),
            is_joint: !conf.voters_outgoing.is_empty(),
            sites: region.sites.clone().unwrap_or_default(),
            promoted_at: LogIndex(region.promoted_at),
        }
    }

    /// The member with this id.
    pub fn get(&self, store: StoreId) -> Option<&Member> {
        self.list.iter().find(|member| member.store == store)
    }

    /// Whether `store` was removed: the members are known, and it is not among them.
    pub fn excludes(&self, store: StoreId) -> bool {
        !self.list.is_empty() && self.get(store).is_none()
    }
}

fn replica_id_in(region: &Region, peer: u64) -> u64 {
    let member = region.peers.iter().find(|it| it.id == peer);
    member.map_or(0, |member| member.replica_id)
}

/// The first id that was never given.
fn next_store_id(region: &Region) -> u64 {
    let greatest = region.peers.iter().map(|peer| peer.store_id).max();
    region.next_store_id.max(greatest.map_or(0, |id| id + 1))
}

/// The result of checking a requested membership change.
enum ConfChangePlan {
    /// The change is already in effect.
    Done(StoreId),
    /// The change must be proposed.
    Propose {
        changes: Vec<ConfChangeSingle>,
        context: Box<MembershipEntry>,
        store: StoreId,
    },
}

impl Peer {
    /// Proposes a change of members as an entry of its own. The caller has checked that this Peer may propose.
    pub(crate) fn propose_membership(
        &mut self,
        change: &MembershipChange,
        callback: Callback,
        now: Now,
    ) {
        if !self.is_leader_and_applied() {
            // This leader may not know the current members yet. The request waits and is tried again.
            callback(Err(Error::ProposalDropped));
            return;
        }
        match self.plan(change) {
            Ok(ConfChangePlan::Done(store)) => {
                let mut response = membership_response(store);
                bind_resp_term(&mut response, self.term());
                callback(Ok(response));
            }
            Ok(ConfChangePlan::Propose {
                changes,
                context,
                store,
            }) => {
                tracing::info!("proposed a membership change for node {store}");
                self.propose_changes(changes, *context, callback, now);
            }
            Err(reason) => callback(Err(Error::Refused { reason })),
        }
    }

    fn propose_changes(
        &mut self,
        changes: Vec<ConfChangeSingle>,
        mut context: MembershipEntry,
        callback: Callback,
        now: Now,
    ) {
        let index = LogIndex(self.raft.raft_log.last_index()).next();
        context.header = Some(self.stamp(index, now));
        let is_removal = |it: &&ConfChangeSingle| it.change_type == ConfChangeType::RemoveNode;
        let removed = changes.iter().filter(is_removal).map(|it| it.node_id);
        let leaving = removed.collect();
        let change = ConfChangeV2 {
            changes: changes.into(),
            ..ConfChangeV2::default()
        };
        let proposed = self
            .raft
            .propose_conf_change(context.encode_to_vec(), change);
        if proposed.is_err() {
            callback(Err(Error::ProposalDropped));
            return;
        }
        assert_eq!(
            self.raft.raft_log.last_index(),
            index.get(),
            "Raft accepted a change of members without appending it"
        );
        if let Some(leader) = &mut self.leader {
            leader.leaving = leaving;
        }
        self.uncommitted.entries.push_back(UncommittedEntry {
            index,
            term: self.term(),
            callbacks: vec![callback],
            pops: Vec::new(),
            timeline: Timeline::proposed(now.monotonic_ns),
        });
    }

    /// Whether a request comes from a node whose removal this leader has appended, and that needs its replica to learn the outcome. A
    /// request in a forwarding session does not count: its node has only lost a replica, and still serves clients.
    pub(crate) fn is_of_leaving_store(&self, request: &Request) -> bool {
        let origin = request
            .origin
            .as_deref()
            .filter(|it| it.forward_session == 0);
        (origin.zip(self.leader.as_ref()))
            .is_some_and(|(origin, leader)| leader.leaving.contains(&origin.store_id))
    }

    /// Checks the change, and returns its plan. A refusal tells the operator what to do.
    fn plan(&self, change: &MembershipChange) -> Result<ConfChangePlan, String> {
        if self.is_changing() {
            return Err(
                "another change of members is under way: try again when it is done".to_owned(),
            );
        }
        self.check_quorum_after(change)?;
        let (mut changes, mut context, mut first) = (Vec::new(), MembershipEntry::default(), None);
        context.sites.clone_from(&change.sites);
        for step in &change.steps {
            let address = step.store.clone().unwrap_or_default();
            let (kind, store) = match step.action() {
                MemberAction::AddLearner => match self.place_for(&address)? {
                    NewMember::Taken(store) => return Ok(ConfChangePlan::Done(store)),
                    NewMember::New(store) => {
                        if self.is_root() {
                            let names = (&change.site[..], &change.home_site[..]);
                            context.sites =
                                sites::with_new_member(&self.members.sites, store, names)?;
                        }
                        context.replica_ids.extend(
                            (step.replica_id > 0).then_some((store.get(), step.replica_id)),
                        );
                        context.stores.push(StoreAddress {
                            store_id: store.get(),
                            ..address
                        });
                        (ConfChangeType::AddLearnerNode, store)
                    }
                },
                MemberAction::AddVoter => {
                    let member = self.member(address.store_id)?;
                    if self.is_voter(member) {
                        return Ok(ConfChangePlan::Done(member));
                    }
                    if self.is_standby(peer_of(member)) {
                        return Err(format!("node {member} belongs to the standby site"));
                    } else if !self.has_caught_up(peer_of(member)) {
                        return Err(format!(
                            "node {member} has not caught up yet: it becomes a voter by itself when it has"
                        ));
                    }
                    (ConfChangeType::AddNode, member)
                }
                MemberAction::Demote => {
                    let member = self.member(address.store_id)?;
                    if !self.is_voter(member) {
                        return Ok(ConfChangePlan::Done(member));
                    }
                    (ConfChangeType::AddLearnerNode, member)
                }
                MemberAction::Observe => {
                    let member = self.member(address.store_id)?;
                    if self.is_voter(member) {
                        return Ok(ConfChangePlan::Done(member));
                    }
                    context.observer = peer_of(member);
                    (ConfChangeType::AddLearnerNode, member)
                }
                // Raft needs a change, and this one changes nothing.
                MemberAction::SetSites => (ConfChangeType::AddNode, self.config.store),
                MemberAction::Remove => {
                    (ConfChangeType::RemoveNode, self.member(address.store_id)?)
                }
                MemberAction::SetAddress => {
                    let member = self.member(address.store_id)?;
                    if self.region().stores.contains(&address) {
                        return Ok(ConfChangePlan::Done(member));
                    }
                    context.stores.push(address);
                    let kind = if self.is_voter(member) {
                        ConfChangeType::AddNode
                    } else {
                        ConfChangeType::AddLearnerNode
                    };
                    (kind, member)
                }
            };
            first.get_or_insert(store);
            let mut single = ConfChangeSingle {
                node_id: peer_of(store),
                ..ConfChangeSingle::default()
            };
            single.set_change_type(kind);
            changes.push(single);
        }
        let store = first.ok_or("the change names no node")?;
        Ok(ConfChangePlan::Propose {
            changes,
            context: Box::new(context),
            store,
        })
    }

    /// True while an entry that changes the configuration is not executed yet, or the configuration is joint.
    pub(crate) fn is_changing(&self) -> bool {
        self.raft.has_pending_conf()
            || !self.roles.outgoing.is_empty()
            || !self.is_leader_and_applied()
    }

    fn member(&self, id: u64) -> Result<StoreId, String> {
        let is_member = self.region().peers.iter().any(|peer| peer.store_id == id);
        is_member
            .then_some(StoreId(id))
            .ok_or_else(|| format!("node {id} is not a member of this cluster"))
    }

    fn is_voter(&self, store: StoreId) -> bool {
        self.raft.prs().conf().voters().contains(peer_of(store))
    }

    /// Refuses a change that would leave no majority of responding voters.
    fn check_quorum_after(&self, change: &MembershipChange) -> Result<(), String> {
        let removed: Vec<u64> = change
            .steps
            .iter()
            .filter(|step| [MemberAction::Remove, MemberAction::Demote].contains(&step.action()))
            .map(|step| step.store.as_ref().map_or(0, |store| store.store_id))
            .collect();
        if removed.is_empty() {
            return Ok(());
        }
        let me = self.config.peer.get();
        if removed.contains(&me) {
            return Err(format!(
                "node {me} leads: hand over first with RAFT.TRANSFER_LEADER, then remove it"
            ));
        }
        let voters = self.voters();
        if !removed.iter().any(|id| voters.contains(id)) {
            return Ok(());
        }
        let left: Vec<u64> = voters
            .iter()
            .copied()
            .filter(|id| !removed.contains(id))
            .collect();
        let answers = |id: &&u64| self.is_active(**id);
        let (answering, majority) = (left.iter().filter(answers).count(), left.len() / 2 + 1);
        if answering < majority {
            return Err(format!(
                "{} voters would be left, and only {answering} of them answer: writes would stop. Bring one back, or add \
                 a node, before you remove one",
                left.len()
            ));
        }
        let with_keys = left
            .iter()
            .filter(answers)
            .filter(|id| !self.is_witness(**id));
        if with_keys.count() < majority {
            return Err(format!(
                "{} voters would be left, and no majority of them has the keys: writes would stop. Wait until the restarted \
                 nodes are ready before you remove one",
                left.len()
            ));
        }
        Ok(())
    }

    /// The id for a new member at this address.
    fn place_for(&self, address: &StoreAddress) -> Result<NewMember, String> {
        if !self.is_root() {
            // The Root has given the id, and knows the address.
            let new = NewMember::New(StoreId(address.store_id));
            return Ok(self.member(address.store_id).map_or(new, NewMember::Taken));
        }
        if address.host.is_empty() || address.port == 0 || address.bus_port == 0 {
            return Err("the address of the new node is missing: host:port".to_owned());
        }
        let region = self.region();
        let same = |store: &&StoreAddress| {
            (&store.host, store.bus_port) == (&address.host, address.bus_port)
        };
        if let Some(there) = region.stores.iter().find(same) {
            let progress = self.progress_of(there.store_id);
            let fresh = progress.is_some_and(|progress| progress.matched == 0);
            // The node has asked before, but missed the response or crashed after it.
            let is_same = [0, there.store_id].contains(&address.store_id);
            if fresh && self.roles.joining.contains(&there.store_id) && is_same {
                return Ok(NewMember::Taken(StoreId(there.store_id)));
            }
            return Err(format!(
                "node {} is at {}:{} already: remove it first with RAFT.NODE REMOVE {}",
                there.store_id, there.host, there.port, there.store_id
            ));
        }
        let next = next_store_id(region);
        match address.store_id {
            0 => Ok(NewMember::New(StoreId(next))),
            id if id >= next => Ok(NewMember::New(StoreId(id))),
            id => Err(format!(
                "node id {id} was given before, and ids are not given twice: use 0, and the cluster chooses"
            )),
        }
    }

    /// Whether a member has nearly the whole log, and keeps up with applying it. An empty member could not even vote, and the others might need its vote.
    pub(crate) fn has_caught_up(&self, id: u64) -> bool {
        let raft = &self.raft;
        raft.prs().get(id).is_some_and(|progress| {
            // Between sites, thousands of entries may be on their way.
            let has_up_to = match self.is_standby(id) || self.is_standby(self.config.peer.get()) {
                true => progress.next_idx - 1,
                false => progress.matched,
            };
            progress.state == ProgressState::Replicate
                && self.answers(id)
                && !self.is_witness(id)
                && self.keeps_up_with_applying(id)
                && has_up_to + PROMOTE_WITHIN_ENTRIES >= raft.raft_log.last_index()
        })
    }

    /// Gives one learner whose log is nearly complete its role, or takes the next step of a switchover.
    pub(crate) fn promote_learner(&mut self, now: Now) {
        if !self.is_leader() {
            return;
        }
        let learners = self.roles.joining.iter().copied();
        let ready = learners
            .chain(self.future_voters())
            .find(|id| self.has_caught_up(*id));
        let Some(id) = ready else {
            return self.leave_former_site(now);
        };
        // In a placed Region, promote even when space is low: the new replica lets a node with a full disk leave.
        let needed = if self.config.replica_id > 0 {
            DiskRoom::Low
        } else {
            DiskRoom::Enough
        };
        if self.is_changing() || self.stopped || self.room() < needed {
            return;
        }
        match self.is_standby(id) {
            true => self.change_role(MemberAction::Observe, id, now),
            false => self.change_role(MemberAction::AddVoter, id, now),
        }
    }

    fn change_role(&mut self, action: MemberAction, id: u64, now: Now) {
        let done: Callback = Box::new(move |result| match (result, action) {
            (Ok(_), MemberAction::AddVoter) => {
                tracing::info!("node {id} has caught up and votes from now on");
            }
            (Ok(_), _) => tracing::info!("node {id} is a standby from now on"),
            (Err(error), _) => tracing::debug!("node {id} keeps its role for now: {error}"),
        });
        self.propose_membership(&change_of_one(action, StoreId(id), 0), done, now);
    }

    /// Applies a committed membership change. An error is fatal.
    pub(crate) fn configure(&mut self, entry: &Entry, now: Now) -> storage::Result<Configuration> {
        let corrupt = |detail: String| {
            storage::Error::corrupt(
                "Raft entry",
                format!("a membership change at {}: {detail}", entry.index),
            )
        };
        if entry.get_entry_type() != EntryType::EntryConfChangeV2 {
            return Err(corrupt("of a kind that is never proposed".to_owned()));
        }
        let change = proto::ConfChangeV2::decode(entry.data.clone())
            .map_err(|error| corrupt(error.to_string()))?;
        let change = ConfChangeV2::try_from(change)?;
        let context = MembershipEntry::decode(entry.context.clone())
            .map_err(|error| corrupt(error.to_string()))?;
        let conf_state = self
            .raft
            .apply_conf_change(&change)
            .map_err(|error| corrupt(error.to_string()))?;
        self.step_down_without_vote();
        let mut region = changed(
            self.region(),
            &conf_state,
            context.stores,
            &context.replica_ids,
        );
        let joined = self.members.list.iter().filter(|it| it.has_joined());
        region.observers = joined.map(|it| peer_of(it.store)).collect();
        region.observers.push(context.observer);
        region.observers.sort_unstable();
        region.observers.dedup();
        (region.observers).retain(|id| conf_state.learners.contains(id));
        region.sites = context.sites.or(region.sites);
        if let Some(sites) = &mut region.sites {
            (sites.standby_stores).retain(|id| region.peers.iter().any(|it| it.store_id == *id));
        }
        self.raft.storage_mut().set_configuration(
            LogIndex(entry.index),
            conf_state.clone(),
            region.clone(),
        );
        self.note_members();
        self.observe(now);
        self.publish_lease(now);
        tracing::info!(
            "the members have changed: nodes {} vote, {} others replicate without a vote",
            list(&conf_state.voters),
            conf_state.learners.len()
        );
        Ok(Configuration {
            conf_state: conf_state.into(),
            region,
            store: StoreId(
                change
                    .get_changes()
                    .first()
                    .map_or(0, |first| first.node_id),
            ),
        })
    }

    /// A leader is never asked to remove or demote itself, but it may inherit such an entry from the previous leader. The `raft` crate does
    /// not make it step down then, so this function does.
    fn step_down_without_vote(&mut self) {
        if !self.raft.promotable() && self.is_leader() {
            tracing::info!("the leader is no longer a voter: the others will elect a new one");
            self.raft.step_down();
        }
    }

    /// Updates the members and their roles after the configuration was changed or loaded.
    pub(crate) fn note_members(&mut self) {
        let conf = self.raft.prs().conf().to_conf_state();
        self.members = Arc::new(Members::of(self.region(), &conf));
        self.roles = Roles::of(conf, &self.members);
        self.clocks.on_members(&self.members);
        if let Some(leader) = &mut self.leader {
            (leader.followers).retain(|id| self.raft.prs().get(id).is_some());
        }
    }

    /// The members of the Region.
    pub fn members(&self) -> &Arc<Members> {
        &self.members
    }

    /// This node's address in the Root's descriptor.
    pub(crate) fn own_address(&self) -> Option<&StoreAddress> {
        let stores = &self.region().stores;
        stores
            .iter()
            .find(|store| self.is_root() && store.store_id == self.config.store.get())
    }

    /// Counts the changes of members.
    pub fn conf_ver(&self) -> u64 {
        let epoch = self.region().epoch;
        epoch.map_or(0, |epoch| epoch.conf_ver)
    }

    /// False on a node that has joined and has no snapshot yet. Such a node knows no members, and trusts any node that proves the secret.
    pub(crate) fn knows_members(&self) -> bool {
        !self.region().peers.is_empty()
    }

    /// A member's replica id; 0 if the member is unknown or the Region is not placed.
    pub(crate) fn replica_id_of(&self, peer: u64) -> u64 {
        replica_id_in(self.region(), peer)
    }

    /// Whether a message is for a former Peer of this node, or from a former Peer of a member's node.
    pub(crate) fn is_of_other_replica(&self, message: &RaftMessage) -> bool {
        let (to, from) = (
            message.to_peer.unwrap_or_default(),
            message.from_peer.unwrap_or_default(),
        );
        ![0, self.config.replica_id].contains(&to.replica_id)
            || from.replica_id < self.replica_id_of(from.id)
    }

    /// Whether messages of `from` are accepted: it is a member, or its configuration is newer than the one here.
    pub(crate) fn may_hear(&self, from: PeerId, conf_ver: u64) -> bool {
        let region = self.region();
        !self.knows_members()
            || region.peers.iter().any(|peer| peer.id == from.get())
            || conf_ver > self.conf_ver()
    }
}

/// The id that a new member gets.
enum NewMember {
    New(StoreId),
    /// The node is already a member, with this id.
    Taken(StoreId),
}

/// A membership change that names one node.
pub(crate) fn change_of_one(
    action: MemberAction,
    store: StoreId,
    replica_id: u64,
) -> MembershipChange {
    let step = MemberStep {
        action: action.into(),
        store: Some(StoreAddress {
            store_id: store.get(),
            ..StoreAddress::default()
        }),
        replica_id,
    };
    MembershipChange {
        steps: vec![step],
        ..MembershipChange::default()
    }
}

/// The Region after a change: its peers are those of Raft's configuration.
fn changed(
    region: &Region,
    conf: &ConfState,
    stores: Vec<StoreAddress>,
    new_replica_ids: &BTreeMap<u64, u64>,
) -> Region {
    let lists = [
        &conf.voters,
        &conf.voters_outgoing,
        &conf.learners,
        &conf.learners_next,
    ];
    let mut ids: Vec<u64> = lists.into_iter().flatten().copied().collect();
    ids.sort_unstable();
    ids.dedup();
    let mut region = region.clone();
    region.next_store_id = next_store_id(&region).max(ids.last().map_or(0, |id| id + 1));
    region
        .stores
        .retain(|old| stores.iter().all(|new| new.store_id != old.store_id));
    region.stores.extend(stores);
    region.stores.retain(|store| ids.contains(&store.store_id));
    region.stores.sort_unstable_by_key(|store| store.store_id);
    let peer = |&id| RegionPeer {
        id,
        store_id: id,
        replica_id: new_replica_ids
            .get(&id)
            .copied()
            .unwrap_or(replica_id_in(&region, id)),
    };
    region.peers = ids.iter().map(peer).collect();
    let mut epoch = region.epoch.unwrap_or_default();
    epoch.conf_ver += 1;
    region.epoch = Some(epoch);
    region
}
