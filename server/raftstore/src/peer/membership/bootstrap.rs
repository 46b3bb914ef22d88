//! Bootstrap: decides which initial members take part. A voter that has lost its disk must not come back and vote with an empty log.
//!
//! The nodes of `cluster-peers` start independently, with the same first index and no entry. A node that lost its directory looks like a
//! new one. It would vote although it has forgotten entries that it acknowledged. So an initial member does not vote, acknowledge or
//! campaign until it is *admitted*. Admission happens once and is durable.
//!
//! Each node draws a random number, its *birth*, when its directory is created. Until it is admitted, it sends its birth to the other
//! initial members. Each records the birth, durably and permanently, before it answers. An answer with a different birth proves that this
//! node has lost its data. The node then stops, and tells the operator how to replace it. With `n` initial members, admission needs this
//! many others to have recorded the birth:
//!
//! | which others | how many | then this node |
//! |---|---|---|
//! | any, once some member is admitted | ⌈n/2⌉ | is admitted late |
//! | unadmitted members that know of no bootstrap, or members that bootstrapped with this node | ⌊n/2⌋ | bootstraps the cluster with them |
//!
//! The cluster is bootstrapped when all initial members have answered, because a silent one may have the data of an existing cluster. Only
//! after an *order* (RAFT.CLUSTER INIT), which the nodes pass on to each other, do they give up on the silent ones. A node need not wait if
//! another node has already bootstrapped the cluster with it.
//!
//! A node may lose its disk and ask again. Any ⌈n/2⌉ others then include one that remembers its first birth, because ⌈n/2⌉ plus the nodes
//! of its first admission are more than the `n - 1` others. It can find ⌊n/2⌋ unadmitted members only among nodes that no admitted node has
//! ever reached. Together with it, they are a majority that cannot know of the rest. With three members, this needs one that was never
//! there, one that lost its disk and one that is unreachable. They would still need an order.
//!
//! A node is *barred* from bootstrapping if a cluster may exist already: see [`Peer::bar_bootstrap`]. It tells the others, and all of them
//! then wait for an admitted member. So empty nodes never admit each other, however many they are. A *hold* works
//! like a bar, but an order ends it ([`BootstrapGate`]). A node that is the only initial member asks nobody, so only a hold makes it wait.
//!
//! A node that is not admitted may still bootstrap another cluster after its configuration is corrected. It keeps the recorded births,
//! because other nodes may rely on them (`storage::peer_storage::vacant`).
//!
//! A node that joins later is admitted from the start: the log makes it a voter, and ids are never reused.

mod advice;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use os::logging::list;
use storage::ids::{PeerId, StoreId};
use storage::proto::command::{BootstrapMessage, RaftMessage};
use storage::proto::store::{self as pb, BootstrapState, ClusterIdentity, StoreBirth};

use crate::peer::Peer;
use crate::peer::membership::Members;
use crate::peer::ready::Outbox;
use crate::peer::step::StepResult;
use crate::shared::gate::BootstrapGate;
use crate::time::clock::Now;

/// Ticks between two rounds of questions.
const ASK_TICKS: u32 = 5;

/// This many rounds after an order, the cluster is bootstrapped without the members that have not answered.
const TIMEOUT_ROUNDS: u32 = 20;

/// One node's state of the bootstrap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Bootstrap {
    me: u64,
    /// The other initial members. They matter only until this node is admitted, and no membership change is applied before that.
    others: Vec<u64>,
    state: BootstrapState,
    /// `state` differs from its copy on disk.
    is_dirty: bool,
    /// The last state that each other member has sent.
    heard: BTreeMap<u64, BootstrapState>,
    /// Messages to send once the state is durable: the receiver, and whether the message is a question.
    outgoing: Vec<(u64, bool)>,
    wait_ticks: u32,
    rounds: u32,
    /// A member that remembers a different birth of this node.
    refused_by: Option<u64>,
    /// The nodes because of which this one must not bootstrap a cluster.
    barred_by: BTreeSet<u64>,
    /// Why this node needs an order to bootstrap a cluster.
    hold: Option<String>,
    /// The round in which this node got the order.
    ordered_in: Option<u32>,
    /// This node is the only initial member, and has started with a hold. Its saved state says that it is admitted: its first vote is
    /// what records the bootstrap.
    waits_alone: bool,
    /// For how long the cause of the wait has been the same.
    waited_ticks: u32,
    /// `state.former_cluster_ids`, concatenated as in messages.
    former_cluster_ids: Bytes,
}

impl Bootstrap {
    pub(crate) fn new(
        me: StoreId,
        members: impl Iterator<Item = u64>,
        state: BootstrapState,
    ) -> Self {
        Self {
            me: me.get(),
            others: members.filter(|store| *store != me.get()).collect(),
            former_cluster_ids: state.former_cluster_ids.concat().into(),
            state,
            ..Self::default()
        }
    }

    pub(crate) fn is_admitted(&self) -> bool {
        self.state.admitted && !self.waits_alone
    }

    /// The cluster's identity, which may not be saved yet: see [`crate::peer::membership::identity`].
    pub(crate) fn identity(&self) -> Option<ClusterIdentity> {
        self.state.identity
    }

    pub(crate) fn set_identity(&mut self, identity: Option<ClusterIdentity>) {
        self.is_dirty |= std::mem::replace(&mut self.state.identity, identity) != identity;
    }

    /// The ids of the clusters that this one has replaced, concatenated. They may not be saved yet.
    pub(crate) fn former_cluster_ids(&self) -> &Bytes {
        &self.former_cluster_ids
    }

    /// Adds the former ids that another member knows.
    pub(crate) fn learn_former_cluster_ids(&mut self, theirs: &[u8]) {
        for id in theirs.as_chunks::<16>().0 {
            let known = &mut self.state.former_cluster_ids;
            if !known.iter().any(|it| it == &id[..]) {
                known.push(Bytes::copy_from_slice(id));
                self.former_cluster_ids = known.concat().into();
                self.is_dirty = true;
            }
        }
    }

    /// Called once a tick until this node is admitted: asks the other members at intervals.
    fn tick(&mut self) {
        if self.waits_alone {
            self.waits_alone = self.is_reluctant();
            return;
        }
        if self.wait_ticks > 0 {
            self.wait_ticks -= 1;
            return;
        }
        self.wait_ticks = ASK_TICKS;
        self.rounds = self.rounds.saturating_add(1);
        let questions = self.others.iter().map(|other| (*other, true));
        self.outgoing.extend(questions);
    }

    /// Takes an order, unless this node is barred.
    fn order(&mut self) {
        if self.ordered_in.is_none() && !self.is_barred() {
            self.ordered_in = Some(self.rounds);
            // A node that has objected may have been stopped since. The others answer again.
            self.heard.retain(|_, theirs| theirs.admitted);
        }
    }

    /// Handles another member's question or answer.
    fn on_message(&mut self, from: u64, message: BootstrapMessage) {
        let theirs = message.state.unwrap_or_default();
        self.remember(from, &theirs);
        if message.asks {
            self.outgoing.push((from, false));
        }
        if self.state.admitted || !self.others.contains(&from) {
            return;
        }
        match theirs.birth_of(self.me) {
            Some(birth) if Some(birth) != self.birth() => self.refused_by = Some(from),
            _ => {
                if theirs.admitted && !self.is_among_initial_members(&theirs) {
                    self.is_dirty |= !std::mem::replace(&mut self.state.bootstrapped, true);
                }
                if message.is_ordered {
                    self.order();
                }
                self.heard.insert(from, theirs);
                self.admit_if_known();
            }
        }
    }

    /// Records the births of nodes that were unknown so far. The sender's own birth comes first, because the sender knows it best.
    fn remember(&mut self, from: u64, theirs: &BootstrapState) {
        let own = theirs.births.iter().filter(|known| known.store_id == from);
        let others = theirs.births.iter().filter(|known| known.store_id != from);
        for known in own.chain(others) {
            if known.store_id != self.me && self.state.birth_of(known.store_id).is_none() {
                self.state.births.push(*known);
                self.is_dirty = true;
            }
        }
    }

    /// The message that this node sends. A bar or a hold looks like a bootstrap without this node.
    fn message(&self, asks: bool) -> BootstrapMessage {
        let is_new = !self.state.admitted;
        BootstrapMessage {
            asks,
            is_ordered: is_new && self.ordered_in.is_some() && !self.is_barred(),
            state: Some(BootstrapState {
                bootstrapped: is_new && self.is_reluctant(),
                ..self.state.clone()
            }),
        }
    }

    fn is_barred(&self) -> bool {
        self.state.bootstrapped || !self.barred_by.is_empty()
    }

    fn is_held(&self) -> bool {
        self.hold.is_some() && self.ordered_in.is_none() && !self.is_bootstrapped_with_me()
    }

    /// Whether this node objects to a bootstrap, for any reason.
    fn is_reluctant(&self) -> bool {
        self.is_barred() || self.is_held()
    }

    fn is_bootstrapped_with_me(&self) -> bool {
        let mut heard = self.heard.values();
        heard.any(|theirs| self.is_among_initial_members(theirs))
    }

    fn admit_if_known(&mut self) {
        let may_exist = self.is_reluctant() || self.heard.values().any(|it| it.bootstrapped);
        if may_exist && !self.heard.values().any(|it| it.admitted) {
            return;
        }
        let initial_members = self.others.len() + 1;
        let together: Vec<u64> = self
            .knowing()
            .filter(|other| self.bootstraps_with(*other))
            .collect();
        let all_answered = self.heard.len() == self.others.len();
        let is_overdue =
            (self.ordered_in).is_some_and(|round| self.rounds - round > TIMEOUT_ROUNDS);
        let may_found = self.is_bootstrapped_with_me() || all_answered || is_overdue;
        if may_found && together.len() >= initial_members / 2 {
            let with = |store_id: u64| StoreBirth {
                store_id,
                birth: self.state.birth_of(store_id).unwrap_or_default(),
            };
            let own = std::iter::once(self.me);
            self.state.initial_members = own.chain(together.iter().copied()).map(with).collect();
            tracing::info!(
                "this node is bootstrapping the cluster; the ids of the other nodes so far: {}",
                list(&together)
            );
        } else if !self.heard.values().any(|it| it.admitted)
            || self.knowing().count() < initial_members.div_ceil(2)
        {
            return;
        } else {
            tracing::info!("this node now takes part in elections and replication");
        }
        self.state.admitted = true;
        self.state.bootstrapped = false;
        self.is_dirty = true;
    }

    /// The members that remember this node's birth, and whose own birth is undisputed.
    fn knowing(&self) -> impl Iterator<Item = u64> {
        let heard = self.heard.iter();
        heard
            .filter(|(other, theirs)| {
                theirs.birth_of(self.me) == self.birth() && self.is_undisputed(**other, theirs)
            })
            .map(|(other, _)| *other)
    }

    fn is_undisputed(&self, other: u64, theirs: &BootstrapState) -> bool {
        let birth = theirs.birth_of(other);
        let mut all = self.heard.values().chain([&self.state]);
        all.all(|state| {
            state
                .birth_of(other)
                .is_none_or(|known| Some(known) == birth)
        })
    }

    /// Whether `other` has bootstrapped the cluster with this node, or still may.
    fn bootstraps_with(&self, other: u64) -> bool {
        self.heard.get(&other).is_some_and(|theirs| {
            let is_new = !theirs.admitted && !theirs.bootstrapped && !self.is_reluctant();
            is_new || self.is_among_initial_members(theirs)
        })
    }

    fn is_among_initial_members(&self, theirs: &BootstrapState) -> bool {
        let mut initial_members = theirs.initial_members.iter();
        initial_members.any(|initial_member| {
            initial_member.store_id == self.me && Some(initial_member.birth) == self.birth()
        })
    }

    fn birth(&self) -> Option<u64> {
        self.state.birth_of(self.me)
    }
}

impl Peer {
    /// Whether this node takes part in Raft; see the module `bootstrap`.
    pub fn is_admitted(&self) -> bool {
        self.bootstrap.is_admitted()
    }

    /// The gate of this node's bootstrap.
    pub fn bootstrap_gate(&self) -> &BootstrapGate {
        self.config.identity.bootstrap_gate()
    }

    /// Called when the Peer starts.
    pub(crate) fn start_bootstrap(&mut self) {
        if self.is_root() {
            let gate = self.config.identity.bootstrap_gate();
            self.bootstrap.hold = gate.read().0;
            self.bootstrap.waits_alone = gate.is_held() && self.bootstrap.others.is_empty();
            gate.publish(self.bootstrap.wait());
        }
    }

    /// Called once a tick until this node is admitted.
    pub(crate) fn tick_bootstrap(&mut self, now: Now) {
        let gate = self.config.identity.bootstrap_gate();
        let is_ordered;
        (self.bootstrap.hold, is_ordered) = gate.read();
        if is_ordered {
            self.bootstrap.order();
        }
        self.bootstrap.tick();
        let wait = self.bootstrap.wait();
        if let Some(wait) = &wait {
            let is_new = gate.wait().as_ref() != Some(wait);
            self.bootstrap.log_wait(wait, is_new);
        }
        gate.publish(wait);
        if self.is_admitted() {
            tracing::info!("this node is bootstrapping a cluster of its own");
            self.campaign_if_alone(now);
        }
    }

    /// Sets whether node `by` keeps this node from bootstrapping a cluster, because it answers with another secret. The node passes its
    /// own id for any reason that lasts. A barred node can still be admitted to a cluster that exists.
    pub fn bar_bootstrap(&mut self, by: StoreId, is_barred: bool) {
        match is_barred {
            true => self.bootstrap.barred_by.insert(by.get()),
            false => self.bootstrap.barred_by.remove(&by.get()),
        };
    }

    /// Why this node must stop, if it must: it is an initial member that lost its data, or the others lost entries that it executed.
    pub fn refusal(&self) -> Option<String> {
        self.disowned().or_else(|| self.contradiction())
    }

    fn disowned(&self) -> Option<String> {
        let by = self.bootstrap.refused_by?;
        let me = self.config.store;
        Some(format!(
            "node {by} knows node {me} with a different data directory: the original was lost or replaced, along with the writes \
             that it had acknowledged. Restore that directory, or send RAFT.NODE REMOVE {me} to another node and restart this one \
             unchanged: it then joins as a new member, and receives the data"
        ))
    }

    /// Handles a bootstrap message.
    pub(crate) fn step_bootstrap(&mut self, message: RaftMessage) -> StepResult {
        let from = message.from_peer.unwrap_or_default();
        let conf_ver = message.epoch.map_or(0, |epoch| epoch.conf_ver);
        if from.store_id == 0 || !self.may_hear(PeerId(from.id), conf_ver) {
            return StepResult::Ignored("about bootstrapping, from a node that is not a member");
        }
        if let Some(bootstrap) = message.bootstrap {
            self.bootstrap.on_message(from.store_id, bootstrap);
        }
        if self.is_root() && self.is_admitted() {
            self.bootstrap_gate().publish(None);
        }
        StepResult::Stepped
    }

    /// Stages the bootstrap state if it has changed. No message leaves before it is durable.
    pub(crate) fn save_bootstrap(&mut self, now: Now) {
        self.advance_identity(now);
        if std::mem::take(&mut self.bootstrap.is_dirty) {
            let state = self.bootstrap.state.clone();
            self.raft.storage_mut().save_bootstrap_state(state);
            self.unpersisted.hold_all_messages();
        }
    }

    /// Whether this node is admitted, and would still be after a restart.
    pub fn is_durably_admitted(&self) -> bool {
        self.is_admitted() && !self.bootstrap.is_dirty && !self.unpersisted.holds_all_messages()
    }

    /// Called when a write has ended that may have had the bootstrap state.
    pub(crate) fn on_bootstrap_saved(&self) {
        if self.is_root() && !self.bootstrap.is_dirty && !self.unpersisted.holds_all_messages() {
            (self.config.identity).follow(
                self.bootstrap.identity(),
                self.bootstrap.former_cluster_ids(),
            );
        }
    }

    /// Sends the queued bootstrap messages.
    pub(crate) fn send_bootstrap(&mut self, out: &mut dyn Outbox) {
        for (to, asks) in std::mem::take(&mut self.bootstrap.outgoing) {
            out.send(RaftMessage {
                bootstrap: Some(self.bootstrap.message(asks)),
                ..self.envelope(to)
            });
        }
    }
}

/// The descriptor with which a new Peer begins. It lists the initial members if this node is one. Otherwise the Peer needs a snapshot.
pub fn first_descriptor(
    listed: &pb::Region,
    own: StoreId,
    replica_id: u64,
    root: &Members,
) -> pb::Region {
    let mut first = listed.clone();
    let was_member = |peer: &pb::Peer| StoreId(peer.store_id) < root.next_store;
    if replica_id == 0
        && matches!(&root.list[..], [only] if only.store == own)
        && first.peers.iter().all(was_member)
    {
        // After RAFT.RECOVER, the log may list a Region whose other initial members are lost.
        first.peers = vec![pb::Peer {
            id: own.get(),
            store_id: own.get(),
            replica_id,
        }];
    } else if first
        .peers
        .iter()
        .all(|it| (it.store_id, it.replica_id) != (own.get(), replica_id))
    {
        (first.peers, first.epoch) = (Vec::new(), None);
    }
    first
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The initial members by id. A message arrives at once, or is lost.
    #[derive(Clone)]
    struct Group {
        stores: BTreeMap<u64, Bootstrap>,
        size: u64,
        births: u64,
    }

    impl Group {
        fn new(size: u64) -> Self {
            Self {
                stores: BTreeMap::new(),
                size,
                births: 0,
            }
        }

        /// A cluster of this size in which a majority has started and is admitted.
        fn bootstrapped(size: u64) -> Self {
            let mut group = Self::new(size);
            let initial_members: Vec<u64> = (1..=size / 2 + 1).collect();
            initial_members.iter().for_each(|id| group.start(*id));
            group.node(1).order();
            group.ask_on(&initial_members);
            assert_eq!(group.admitted(), initial_members);
            group
        }

        /// A node starts with an empty directory.
        fn start(&mut self, id: u64) {
            self.births += 1;
            let own = StoreBirth {
                store_id: id,
                birth: self.births,
            };
            let state = BootstrapState {
                births: vec![own],
                ..BootstrapState::default()
            };
            let bootstrap = Bootstrap::new(StoreId(id), 1..=self.size, state);
            self.stores.insert(id, bootstrap);
        }

        fn node(&mut self, id: u64) -> &mut Bootstrap {
            self.stores.get_mut(&id).expect("it runs")
        }

        /// Node `id` asks the reachable nodes, and receives their answers.
        fn ask(&mut self, id: u64, reachable: &[u64]) {
            self.stores.get_mut(&id).expect("it runs").rounds += 1;
            for &other in reachable.iter().filter(|other| **other != id) {
                let question = self.stores[&id].message(true);
                let asked = self.stores.get_mut(&other).expect("it runs");
                asked.on_message(id, question);
                let answer = asked.message(false);
                let asking = self.stores.get_mut(&id).expect("it runs");
                asking.on_message(other, answer);
            }
        }

        /// The nodes in `up` ask each other until every timeout has passed.
        fn ask_on(&mut self, up: &[u64]) {
            for _ in 0..TIMEOUT_ROUNDS + 3 {
                for &id in up {
                    self.ask(id, up);
                }
            }
        }

        fn admitted(&self) -> Vec<u64> {
            let stores = self.stores.iter();
            let admitted = stores.filter(|(_, bootstrap)| bootstrap.is_admitted());
            admitted.map(|(id, _)| *id).collect()
        }
    }

    /// Every subset.
    fn subsets(of: &[u64]) -> impl Iterator<Item = Vec<u64>> {
        (0..1_usize << of.len()).map(move |chosen| {
            let places = of.iter().enumerate();
            let chosen = places.filter(|(at, _)| chosen >> at & 1 == 1);
            chosen.map(|(_, id)| *id).collect()
        })
    }

    #[test]
    fn without_an_order_only_all_initial_members_bootstrap_a_cluster() {
        for size in 2..=6 {
            let all: Vec<u64> = (1..=size).collect();
            for up in subsets(&all) {
                let mut group = Group::new(size);
                up.iter().for_each(|id| group.start(*id));
                group.ask_on(&up);
                let expected = if up == all { &all[..] } else { &[] };
                assert_eq!(group.admitted(), expected, "{up:?} of {size}");
            }
        }
    }

    #[test]
    fn one_hold_stops_all_nodes_until_any_of_them_gets_an_order() {
        for size in 2..=5 {
            let all: Vec<u64> = (1..=size).collect();
            for held in subsets(&all).filter(|held| !held.is_empty()) {
                let mut group = Group::new(size);
                all.iter().for_each(|id| group.start(*id));
                for &id in &held {
                    group.node(id).hold = Some("there are backups".to_owned());
                }
                group.ask_on(&all);
                assert_eq!(group.admitted(), [0; 0], "{held:?} of {size}");
                group.node(1).order();
                group.ask_on(&all);
                assert_eq!(group.admitted(), all, "{held:?} of {size}");
            }
        }
    }

    #[test]
    fn an_order_ignores_the_objection_of_a_node_that_was_stopped() {
        let mut group = Group::new(3);
        (1..=3).for_each(|id| group.start(id));
        group.node(3).barred_by.insert(3);
        group.ask_on(&[1, 2, 3]);
        group.node(1).order();
        group.ask_on(&[1, 2]);
        assert_eq!(group.admitted(), [1, 2]);
    }

    #[test]
    fn with_an_order_any_majority_bootstraps_a_cluster_and_no_minority_does() {
        for size in 2..=6 {
            let all: Vec<u64> = (1..=size).collect();
            for up in subsets(&all) {
                let mut group = Group::new(size);
                up.iter().for_each(|id| group.start(*id));
                up.iter().take(1).for_each(|id| group.node(*id).order());
                group.ask_on(&up);
                if (up.len() as u64) <= size / 2 {
                    assert_eq!(group.admitted(), [0; 0], "{up:?} of {size}");
                    continue;
                }
                assert_eq!(group.admitted(), up, "of {size}");
                for id in all.iter().filter(|id| !up.contains(id)) {
                    group.start(*id);
                }
                group.ask_on(&all);
                assert_eq!(group.admitted(), all, "{up:?} were there first");
            }
        }
    }

    #[test]
    fn empty_nodes_admit_nobody_while_one_of_them_is_barred() {
        for size in 2..=6 {
            let all: Vec<u64> = (1..=size).collect();
            for up in subsets(&all).filter(|up| up.len() as u64 > size / 2) {
                let mut group = Group::new(size);
                up.iter().for_each(|id| group.start(*id));
                let barred = group.stores.get_mut(&up[0]).expect("it runs");
                barred.barred_by.insert(size);
                group.node(up[1]).order();
                group.ask_on(&up);
                assert_eq!(group.admitted(), [0; 0], "{up:?} of {size}");
                let barred = group.stores.get_mut(&up[0]).expect("it runs");
                barred.barred_by.clear();
                group.ask_on(&up);
                assert_eq!(group.admitted(), up, "of {size}");
            }
        }
    }

    #[test]
    fn a_barred_node_is_admitted_to_an_existing_cluster() {
        let mut group = Group::bootstrapped(3);
        group.start(3);
        group
            .stores
            .get_mut(&3)
            .expect("it runs")
            .barred_by
            .insert(3);
        group.ask(3, &[1, 2]);
        assert_eq!(group.admitted(), [1, 2, 3]);
    }

    #[test]
    fn a_node_waits_for_the_others_before_it_bootstraps() {
        let mut group = Group::new(3);
        (1..=3).for_each(|id| group.start(id));
        group.ask(1, &[2]);
        assert_eq!(group.admitted(), [0; 0]);
        group.ask(1, &[2, 3]);
        assert_eq!(group.admitted(), [1]);
    }

    /// This holds for any set of nodes that admitted it, and any set that it reaches after losing its disk.
    #[test]
    fn a_late_initial_member_that_has_lost_its_disk_is_not_admitted_again() {
        for size in 3..=6 {
            let initial_members: Vec<u64> = (1..=size / 2 + 1).collect();
            let late = size / 2 + 2;
            for known_to in subsets(&initial_members) {
                let mut group = Group::bootstrapped(size);
                group.start(late);
                group.ask(late, &known_to);
                let enough = known_to.len() as u64 >= size.div_ceil(2);
                assert_eq!(group.stores[&late].is_admitted(), enough, "{known_to:?}");
                if !enough {
                    continue;
                }
                ((late + 1)..=size).for_each(|id| group.start(id));
                let others: Vec<u64> = (1..=size).filter(|id| *id != late).collect();
                for reached in subsets(&others) {
                    let mut group = group.clone();
                    group.start(late);
                    for _ in 0..=TIMEOUT_ROUNDS {
                        group.ask(late, &reached);
                    }
                    assert!(!group.stores[&late].is_admitted(), "{size}: {reached:?}");
                }
            }
        }
    }

    /// An admitted member has reached the late ones.
    #[test]
    fn late_initial_members_bootstrap_no_second_cluster_with_one_that_has_lost_its_disk() {
        for size in 3..=6 {
            let initial_members = size / 2 + 1;
            let mut group = Group::bootstrapped(size);
            let late: Vec<u64> = (initial_members + 1..=size).collect();
            for &id in &late {
                group.start(id);
                group.ask(id, &[1]);
            }
            group.start(initial_members);
            let mut up = late;
            up.push(initial_members);
            group.ask_on(&up);
            assert!(!group.stores[&initial_members].is_admitted(), "{size}");
            assert!(
                group.stores[&initial_members].refused_by.is_some(),
                "{size}"
            );
        }
    }

    #[test]
    fn a_node_known_with_another_data_directory_does_not_count() {
        let mut group = Group::new(3);
        (1..=3).for_each(|id| group.start(id));
        group.ask(2, &[3]);
        group.start(2);
        group.ask(1, &[3]);
        group.ask(2, &[1]);
        let knowing: Vec<u64> = group.stores[&1].knowing().collect();
        assert_eq!(knowing, [3]);
        group.ask(2, &[3]);
        assert_eq!(group.stores[&2].refused_by, Some(3));
    }
}
