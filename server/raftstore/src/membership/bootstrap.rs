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
//! | any | ⌈n/2⌉ | is admitted late |
//! | unadmitted members that know of no bootstrap, or members that bootstrapped with this node | ⌊n/2⌋ | bootstraps the cluster with them |
//!
//! The cluster is bootstrapped when all initial members have answered, or after [`TIMEOUT_ROUNDS`] without the silent ones. A node need
//! not wait if another node has already bootstrapped the cluster with it.
//!
//! A node may lose its disk and ask again. Any ⌈n/2⌉ others then include one that remembers its first birth, because ⌈n/2⌉ plus the nodes
//! of its first admission are more than the `n - 1` others. It can find ⌊n/2⌋ unadmitted members only among nodes that no admitted node has
//! ever reached. Together with it, they are a majority that cannot know of the rest. With three members, this needs one that was never
//! there, one that lost its disk and one that is unreachable. To rule that out, wait for all initial members when you bootstrap.
//!
//! A node is *barred* from bootstrapping if a cluster may exist already: see [`Peer::bar_bootstrap`]. It tells the others, and all of them
//! then wait for an admitted member. So empty nodes never admit each other, however many they are.
//!
//! A node that is not admitted may still bootstrap another cluster after its configuration is corrected. It keeps the recorded births,
//! because other nodes may rely on them (`storage::peer_storage::vacant`).
//!
//! A node that joins later is admitted from the start: the log makes it a voter, and ids are never reused.

use std::collections::{BTreeMap, BTreeSet};

use os::logging::list;
use storage::ids::{PeerId, StoreId};
use storage::proto::command::{BootstrapMessage, RaftMessage};
use storage::proto::store::{self as pb, BootstrapState, ClusterIdentity, StoreBirth};

use crate::membership::Members;
use crate::peer::Peer;
use crate::peer::ready::Outbox;
use crate::peer::step::StepResult;
use crate::time::clock::Now;

/// Ticks between two rounds of questions.
const ASK_TICKS: u32 = 5;

/// After this many rounds, the cluster is bootstrapped without the members that have not answered.
const TIMEOUT_ROUNDS: u32 = 20;

/// After this many rounds, the node warns repeatedly that other members are missing.
const REMIND_ROUNDS: u32 = 100;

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
            state,
            ..Self::default()
        }
    }

    pub(crate) fn is_admitted(&self) -> bool {
        self.state.admitted
    }

    /// The cluster's identity, which may not be saved yet: see [`crate::membership::identity`].
    pub(crate) fn identity(&self) -> Option<ClusterIdentity> {
        self.state.identity
    }

    pub(crate) fn set_identity(&mut self, identity: Option<ClusterIdentity>) {
        self.is_dirty |= std::mem::replace(&mut self.state.identity, identity) != identity;
    }

    /// Called once a tick until this node is admitted: asks the other members at intervals.
    pub(crate) fn tick(&mut self) {
        if self.wait_ticks > 0 {
            self.wait_ticks -= 1;
            return;
        }
        self.wait_ticks = ASK_TICKS;
        self.rounds += 1;
        let questions = self.others.iter().map(|other| (*other, true));
        self.outgoing.extend(questions);
        if self.rounds >= REMIND_ROUNDS && self.rounds.is_power_of_two() {
            tracing::warn!(
                "this node is new, and does not vote until enough of the nodes {} have acknowledged it; so far {} have. Start the \
                 others, or look in this log for why they are unreachable. If they have been replaced, send RAFT.NODE REMOVE {} \
                 to a current member, and restart this node with --join and that member's host:port",
                list(&self.others),
                self.knowing().count(),
                self.me
            );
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

    /// The state that this node sends. Older releases understand a bar too, as a bootstrap without this node.
    fn reported(&self) -> BootstrapState {
        BootstrapState {
            bootstrapped: !self.state.admitted && self.is_barred(),
            ..self.state.clone()
        }
    }

    fn is_barred(&self) -> bool {
        self.state.bootstrapped || !self.barred_by.is_empty()
    }

    fn admit_if_known(&mut self) {
        let may_exist = self.is_barred() || self.heard.values().any(|it| it.bootstrapped);
        if may_exist && !self.heard.values().any(|it| it.admitted) {
            return;
        }
        let initial_members = self.others.len() + 1;
        let together: Vec<u64> = self
            .knowing()
            .filter(|other| self.bootstraps_with(*other))
            .collect();
        let is_bootstrapped = self
            .heard
            .values()
            .any(|it| self.is_among_initial_members(it));
        let all_answered = self.heard.len() == self.others.len();
        let may_found = is_bootstrapped || all_answered || self.rounds > TIMEOUT_ROUNDS;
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
        } else if self.knowing().count() < initial_members.div_ceil(2) {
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
            let is_new = !theirs.admitted && !theirs.bootstrapped && !self.is_barred();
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

    /// Sets whether node `by` keeps this node from bootstrapping a cluster, because it answers with another secret. The node passes its
    /// own id for any reason that lasts. A barred node can still be admitted to a cluster that exists.
    pub fn bar_bootstrap(&mut self, by: StoreId, is_barred: bool) {
        if !is_barred {
            self.bootstrap.barred_by.remove(&by.get());
        } else if self.bootstrap.barred_by.insert(by.get()) && by != self.config.store {
            tracing::warn!(
                "node {by} answers with another cluster secret, so it may belong to an existing cluster. This node does not bootstrap \
                 a new one until both have the same secret, or node {by} is stopped"
            );
        }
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
            self.config.identity.set(self.bootstrap.identity());
        }
    }

    /// Sends the queued bootstrap messages.
    pub(crate) fn send_bootstrap(&mut self, out: &mut dyn Outbox) {
        for (to, asks) in std::mem::take(&mut self.bootstrap.outgoing) {
            let bootstrap = BootstrapMessage {
                asks,
                state: Some(self.bootstrap.reported()),
            };
            out.send(RaftMessage {
                bootstrap: Some(bootstrap),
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

        /// Node `id` asks the reachable nodes, and receives their answers.
        fn ask(&mut self, id: u64, reachable: &[u64]) {
            self.stores.get_mut(&id).expect("it runs").rounds += 1;
            for &other in reachable.iter().filter(|other| **other != id) {
                let question = BootstrapMessage {
                    asks: true,
                    state: Some(self.stores[&id].reported()),
                };
                let asked = self.stores.get_mut(&other).expect("it runs");
                asked.on_message(id, question);
                let answer = BootstrapMessage {
                    asks: false,
                    state: Some(asked.reported()),
                };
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
    fn any_majority_bootstraps_a_cluster_and_no_minority_does() {
        for size in 2..=6 {
            let all: Vec<u64> = (1..=size).collect();
            for up in subsets(&all) {
                let mut group = Group::new(size);
                up.iter().for_each(|id| group.start(*id));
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
