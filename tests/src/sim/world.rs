//! The world: how tests let time pass, and what they can see of the Root's replicas.

use std::rc::Rc;

use storage::ids::{FIRST_REGION, LogIndex, StoreId, Term};
use storage::level::{Level, PREVIOUS};

use super::network::NetworkFaults;
use super::replica::Running;
use super::scene::Scene;
use super::store::Store;
use super::{Client, Options, Outcome};

/// Several nodes, their network, clocks and disks.
pub struct World {
    pub(super) scene: Rc<Scene>,
}

impl World {
    /// A world whose nodes have just started.
    pub fn new(options: Options) -> Self {
        Self::start(Scene::new(options, None))
    }

    pub(super) fn start(scene: Scene) -> Self {
        let world = Self {
            scene: Rc::new(scene),
        };
        world.restart_all();
        world.settle();
        world
    }

    /// Lets `ms` milliseconds pass.
    pub fn run_ms(&self, ms: u64) {
        let end_ns = self.scene.tasks.time_ns() + ms * 1_000_000;
        while self.scene.tasks.step_until(end_ns) {}
    }

    /// Lets the nodes do all that takes no time.
    pub(super) fn settle(&self) {
        self.run_ms(0);
    }

    /// Lets time pass until `condition` holds; panics after `ms` milliseconds.
    pub fn run_until(&self, ms: u64, what: &str, mut condition: impl FnMut(&Self) -> bool) {
        let end_ns = self.scene.tasks.time_ns() + ms * 1_000_000;
        while !condition(self) {
            let goes_on = self.scene.tasks.step_until(end_ns);
            assert!(goes_on, "not within {ms} ms: {what}\n{}", self.describe());
        }
    }

    /// The state of every running replica, for a failure's message.
    pub fn describe(&self) -> String {
        let mut lines = Vec::new();
        for store in self.scene.running() {
            for (region, it) in store.replicas.borrow().iter() {
                let (peer, shard, id) = (it.peer(), it.machine.shard(), store.id);
                let members = peer.members().list.iter();
                let members =
                    Vec::from_iter(members.map(|it| (it.store.get(), it.replica_id, it.voter)));
                let (leader, term, gap) = (peer.leader_store(), peer.term(), peer.may_lack_tail());
                let (applied, last, keys) = (
                    peer.applied(),
                    peer.storage().last_index(),
                    it.machine.memory_only().status().keys,
                );
                let (slots, open, moves) = (shard.slots(), shard.open(), &shard.map().moves);
                lines.push(format!(
                    "{id}, Region {region}: members {members:?}, leader {leader:?} in term {term}, applied {applied} of {last}, gap {gap}, \
                     keys {keys:?}, {slots:?} {open:?} {moves:?}"
                ));
            }
        }
        if let Some(root) = self.scene.running().first().map(|it| it.root()) {
            let map = root.map();
            lines.push(format!("leaving: {:?}, {:?}", map.leaving, map.placements));
        }
        lines.join("\n")
    }

    /// The node that leads the Root in the highest term, if it runs.
    pub fn leader(&self) -> Option<u64> {
        self.leader_of(FIRST_REGION.get())
    }

    /// Waits for a leader that has applied the first entry of its term, and serves clients. It holds a lease soon after, unless it has
    /// tried to transfer leadership in this term.
    pub fn elect(&self) -> u64 {
        // A witness may have to wait a minute for its votes.
        let ms = if self.scene.options.memory_only {
            90_000
        } else {
            10_000
        };
        let serves = |leader| {
            let floor = self.with_node(leader, |node| node.executes.min(PREVIOUS));
            self.root(leader, |it| {
                it.peer().is_leader_and_applied()
                    && it.machine.level() >= floor
                    && it.peer().applied() == it.executed()
            })
        };
        self.run_until(ms, "a leader", |world| world.leader().is_some_and(serves));
        self.leader().expect("just elected")
    }

    /// True while this node runs.
    pub fn is_up(&self, store: u64) -> bool {
        self.scene.store(StoreId(store)).is_some()
    }

    /// True if this node may answer reads on its own now.
    pub fn has_lease(&self, store: u64) -> bool {
        (self.scene.store(StoreId(store))).is_some_and(|it| it.has_lease(FIRST_REGION))
    }

    /// The index up to which this node has applied. 0 while it is down.
    pub fn applied(&self, store: u64) -> LogIndex {
        (self.try_root(store, |it| it.peer().applied())).unwrap_or_default()
    }

    /// The first index that this node's log still holds.
    pub fn first_log_index(&self, store: u64) -> LogIndex {
        self.root(store, |it| it.peer().storage().first_index())
    }

    /// The last index of this node's log, committed or not.
    pub fn last_log_index(&self, store: u64) -> LogIndex {
        self.root(store, |it| it.peer().storage().last_index())
    }

    /// Bytes of this node's log.
    pub fn log_bytes(&self, store: u64) -> u64 {
        self.root(store, |it| it.peer().storage().log_bytes())
    }

    /// The term of this node's Peer.
    pub fn term(&self, store: u64) -> Term {
        self.root(store, |it| it.peer().term())
    }

    /// The level that is in force on this node.
    pub fn level(&self, store: u64) -> Level {
        self.root(store, |it| it.machine.dataset().read().level())
    }

    /// The nodes to which this one sends clients.
    pub fn live_members(&self, store: u64) -> Vec<u64> {
        let live_members = self.root(store, |it| it.peer().status().live_members);
        live_members.into_iter().map(StoreId::get).collect()
    }

    /// The nodes that this leader considers lost.
    pub fn lost(&self, leader: u64) -> Vec<u64> {
        let peers = self.root(leader, |it| it.peer().status().peers);
        let lost = peers.iter().filter(|peer| !peer.active);
        lost.map(|peer| peer.store.get()).collect()
    }

    /// Why this node has stopped itself, if it has: it has learnt that its data is lost.
    pub fn refusal(&self, store: u64) -> Option<String> {
        self.with_node(store, |it| it.refusal.clone())
    }

    /// The identity of this node's cluster, if the node runs and the identity is settled.
    pub fn identity(&self, store: u64) -> Option<u64> {
        self.try_root(store, |it| it.peer().status().identity)?
    }

    /// True if this node runs and takes part in Raft.
    pub fn is_admitted(&self, store: u64) -> bool {
        self.try_root(store, |it| it.peer().is_admitted()) == Some(true)
    }

    /// True while this node runs and may have lost its log's tail.
    pub fn may_lack_tail(&self, store: u64) -> bool {
        self.try_root(store, |it| it.peer().may_lack_tail()) == Some(true)
    }

    /// For how long this node's disk has been hanging, as `INFO` shows it.
    pub fn disk_hang_ms(&self, store: u64) -> u64 {
        self.root(store, |it| it.router.disk_hang_ms())
    }

    /// Repairs all faults and removes members that lost their disk. Waits until all members vote and have caught up, then compares digests.
    pub fn converge(&self) {
        self.repair();
        // An election may still be under way, so repeat the write until it is acknowledged.
        let acknowledged = (0..20).any(|_| {
            let outcome = self.perform(self.elect(), u8::MAX, Client::Write(self.asked()));
            // Refused while leadership is being handed over.
            self.run_ms(200);
            outcome == Outcome::Written
        });
        assert!(
            acknowledged,
            "no write succeeds after everything was healed"
        );
        self.remove_lost();
        self.settle_members();
        let members = self.member_ids();
        // A follower that was far behind gives up its keys before it gets new ones.
        self.run_until(
            30_000,
            "all members have the same entries, and their keys",
            |world| {
                (members.iter()).all(|it| {
                    world.applied(*it) == world.applied(members[0]) && world.has_keys(*it)
                })
            },
        );
        let state = |it: &Running| {
            let dataset = it.machine.dataset().read();
            (
                dataset.digest().expect("a digest"),
                dataset.apply_state().reset_ms,
                dataset.definitions(),
            )
        };
        for store in &members[1..] {
            assert_eq!(
                self.root(*store, state),
                self.root(members[0], state),
                "replicas differ"
            );
        }
    }

    /// Ends all faults, stops the clients, and starts the nodes that are down.
    pub(super) fn repair(&self) {
        let scene = &self.scene;
        self.heal();
        scene.network.borrow_mut().faults = NetworkFaults::RELIABLE;
        for store in self.stores() {
            self.with_node(store, |node| {
                node.fuse.clear();
                node.disk_hangs_until_ns = 0;
            });
        }
        scene.has_load.set(false);
        scene.absent.borrow_mut().clear();
        self.run_until(20_000, "the end of all pauses and stops", |world| {
            let is_busy = |it: &Rc<Store>| {
                it.is_stopping.get() || it.process.is_paused(scene.tasks.time_ns())
            };
            !world.scene.running().iter().any(is_busy)
        });
        self.restart_all();
    }

    pub(super) fn store(&self, store: u64) -> Rc<Store> {
        self.scene.store(StoreId(store)).expect("the node runs")
    }

    /// The first running node that is a member, and is not paused, if there is one.
    pub(super) fn any_store(&self) -> Rc<Store> {
        let (members, time_ns) = (self.newest_members(), self.scene.tasks.time_ns());
        let rank = |it: &Rc<Store>| (it.process.is_paused(time_ns), members.get(it.id).is_none());
        let first = self.scene.running().into_iter().min_by_key(rank);
        first.expect("a node runs")
    }

    /// Inspects the Root's replica on a running node.
    pub(super) fn root<T>(&self, store: u64, inspect: impl FnOnce(&Running) -> T) -> T {
        self.try_root(store, inspect).expect("the node runs")
    }

    pub(super) fn try_root<T>(&self, store: u64, inspect: impl FnOnce(&Running) -> T) -> Option<T> {
        self.scene
            .store(StoreId(store))?
            .inspect(FIRST_REGION, inspect)
    }

    pub(super) fn with_node<T>(
        &self,
        store: u64,
        change: impl FnOnce(&mut super::node::Node) -> T,
    ) -> T {
        change(&mut self.scene.node(StoreId(store)).borrow_mut())
    }
}

/// Breaks a reference cycle: nodes and tasks refer to the scene that holds them.
impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let (seed, ms) = (
                self.scene.options.seed,
                self.scene.tasks.time_ns() / 1_000_000,
            );
            eprintln!("in the world of seed {seed}, at {ms} ms");
        }
        self.scene.clear();
    }
}
