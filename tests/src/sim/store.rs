//! A node's process, from its start to its crash: its replicas, and the work beside their Peers.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::session::SessionWatch;
use node::route::RemoteRegion;
use node::route::coordinator::Coordinator;
use node::route::sender::NodeView;
use raftstore::clock::Now;
use raftstore::{Members, Proposal, RaftRouter};
use state_machine::Machine;
use storage::ids::{FIRST_REGION, RegionId, StoreId, Term};
use storage::proto::command::Request;
use storage::shard::{Owners, Shard};
use tokio::sync::{Notify, oneshot};

use super::Sabotage;
use super::coordinator::SimNode;
use super::keeper::Kept;
use super::node::End;
use super::node::{Clock, Node};
use super::process::StoreProcess;
use super::replica::Running;
use super::scene::Scene;
use super::tasks::Process;

pub(super) struct Store {
    pub(super) scene: Rc<Scene>,
    pub(super) id: StoreId,
    pub(super) process: Rc<Process>,
    pub(super) replicas: RefCell<BTreeMap<RegionId, Running>>,
    /// The newest owners of all slots that this node knows.
    pub(super) owners: RefCell<Arc<Owners>>,
    /// The Regions that this node has reached without having a replica.
    pub(super) remotes: RefCell<BTreeMap<RegionId, Arc<RemoteRegion>>>,
    /// The nodes that this node is asking for the leader of a Region.
    pub(super) asked_for_leader: RefCell<BTreeSet<(RegionId, StoreId)>>,
    /// For each Region, the last term in which this node has announced itself as leader.
    pub(super) announced: RefCell<BTreeMap<RegionId, Term>>,
    /// The watches of the clients of directed tests, by the id of the WATCH operation.
    pub(super) watches: RefCell<BTreeMap<u64, SessionWatch>>,
    /// It has got SIGTERM.
    pub(super) is_stopping: Cell<bool>,
    /// Notified when a leader or the slots of a replica may have changed.
    pub(super) changed: Notify,
    pub(super) kept: RefCell<Kept>,
    pub(super) coordinator: Coordinator,
    /// The revision of the Root's map from which this node last learnt the owners.
    learnt: Cell<u64>,
    /// Wakes the store thread.
    pub(super) notifier: Notify,
    clock: Rc<Cell<Clock>>,
    node: Rc<RefCell<Node>>,
}

impl Store {
    pub(super) fn new(scene: &Rc<Scene>, id: StoreId) -> Self {
        let node = scene.node(id);
        let clock = Rc::clone(&node.borrow().clock);
        Self {
            scene: Rc::clone(scene),
            id,
            process: Rc::default(),
            replicas: RefCell::default(),
            owners: RefCell::default(),
            remotes: RefCell::default(),
            asked_for_leader: RefCell::default(),
            announced: RefCell::default(),
            watches: RefCell::default(),
            is_stopping: Cell::default(),
            changed: Notify::new(),
            kept: RefCell::default(),
            coordinator: Coordinator::default(),
            learnt: Cell::default(),
            notifier: Notify::new(),
            clock,
            node,
        }
    }

    /// Starts from the contents of the node's disks. An error means that the power has failed.
    pub(super) fn start(self: &Rc<Self>) -> storage::Result<()> {
        let scene = &self.scene;
        self.open_all()?;
        self.spawn_on_disk(Self::drive);
        if scene.options.may_shard || scene.has_load.get() {
            self.spawn_on_disk(Self::upkeep);
            self.connect_clients();
        }
        if scene.options.may_shard {
            self.spawn(Self::balance);
            self.spawn(async |store| store.coordinator.run(&SimNode(Rc::clone(&store))).await);
            if scene.placing.is_some() {
                self.spawn(Self::join);
            } else if !scene.options.memory_only {
                self.spawn(Self::take_cuts);
            }
        }
        if scene.options.has_sites {
            self.spawn(Self::announce_points);
            self.spawn(Self::follow_points);
        }
        Ok(())
    }

    pub(super) fn spawn<F: Future + 'static>(
        self: &Rc<Self>,
        work: impl FnOnce(Rc<Self>) -> F,
    ) -> oneshot::Receiver<F::Output> {
        self.scene.tasks.spawn(&self.process, work(Rc::clone(self)))
    }

    /// Spawns work that writes to a disk. The process ends if the power fails during the work.
    pub(super) fn spawn_on_disk<F: Future<Output = storage::Result<()>> + 'static>(
        self: &Rc<Self>,
        work: impl FnOnce(Rc<Self>) -> F + 'static,
    ) {
        self.spawn(async |store| {
            if let Err(error) = work(Rc::clone(&store)).await {
                store.power_fails(&error);
            }
        });
    }

    pub(super) fn power_fails(&self, error: &storage::Error) {
        let has_burnt = self.node().fuse.has_burnt();
        assert!(has_burnt, "the disk of {} works: {error}", self.id);
        self.scene.end(self.id, &End::PowerFailed);
    }

    pub(super) fn breaks(&self, rule: Sabotage) -> bool {
        self.scene.options.sabotage == rule
    }

    pub(super) fn now(&self) -> Now {
        self.clock.get().now(self.scene.tasks.time_ns())
    }

    /// Inspects a replica, if this node has it.
    pub(super) fn inspect<T>(
        &self,
        region: RegionId,
        inspect: impl FnOnce(&Running) -> T,
    ) -> Option<T> {
        self.replicas.borrow().get(&region).map(inspect)
    }

    /// Gives a replica's Peer an input, and wakes the store thread.
    pub(super) fn with_replica<T>(
        &self,
        region: RegionId,
        input: impl FnOnce(&Running) -> T,
    ) -> Option<T> {
        self.wake();
        self.inspect(region, input)
    }

    /// Wakes the store thread.
    pub(super) fn wake(&self) {
        self.notifier.notify_one();
    }

    /// Like [`Self::with_replica`].
    pub(super) fn with_router(
        &self,
        region: RegionId,
        input: impl FnOnce(&RaftRouter),
    ) -> Option<()> {
        self.with_replica(region, |it| input(&it.router))
    }

    /// Calls the event loop at the present time.
    pub(super) fn with_process<T>(&self, call: impl FnOnce(&mut StoreProcess) -> T) -> T {
        let (mut node, now) = (self.node(), self.now());
        (self.scene.meter).charge(self.id, || call(node.process().at(now)))
    }

    /// Waits until `condition` holds. The condition may depend on the leaders and slots that this node knows.
    pub(super) async fn until(&self, condition: impl Fn() -> bool) {
        while !condition() {
            self.changed.notified().await;
        }
    }

    pub(super) fn regions(&self) -> Vec<RegionId> {
        self.replicas.borrow().keys().copied().collect()
    }

    pub(super) fn machine(&self, region: RegionId) -> Option<Machine> {
        self.inspect(region, |it| it.machine.clone())
    }

    pub(super) fn root(&self) -> Arc<Shard> {
        self.replicas.borrow()[&FIRST_REGION].machine.shard()
    }

    /// The members of a Region, if this node has it.
    pub(super) fn members(&self, region: RegionId) -> Option<Arc<Members>> {
        self.inspect(region, |it| Arc::clone(it.peer().members()))
    }

    /// The Root's members. Empty until a joining node has its first snapshot.
    pub(super) fn root_members(&self) -> Arc<Members> {
        self.members(FIRST_REGION).expect("the Root")
    }

    pub(super) fn leads(&self, region: RegionId) -> bool {
        self.inspect(region, |it| it.peer().is_leader()) == Some(true)
    }

    pub(super) fn has_lease(&self, region: RegionId) -> bool {
        self.inspect(region, |it| {
            it.router.lease().is_valid_at(self.now().monotonic_ns)
        }) == Some(true)
    }

    pub(super) fn node(&self) -> RefMut<'_, Node> {
        self.node.borrow_mut()
    }

    /// Whether the node belongs to a second cluster, which the checkers ignore.
    pub(super) fn is_foreign(&self) -> bool {
        self.node.borrow().is_foreign
    }

    /// Does the periodic work of the threads other than the store thread.
    async fn upkeep(self: Rc<Self>) -> storage::Result<()> {
        let interval = Duration::from_millis(self.node().timing.tick_ms);
        loop {
            self.scene.tasks.sleep(interval).await;
            self.follow_map()?;
            // Learn the owners later than the server does, so that many requests go to the wrong Region.
            if self.scene.any(0..6) == 0 {
                self.learn_owners();
            }
            for region in self.regions() {
                self.sweep_expired(region);
            }
            self.changed.notify_waiters();
        }
    }

    /// Proposes the removal of cold keys that have expired. The event loop finds only those in memory.
    fn sweep_expired(&self, region: RegionId) -> Option<()> {
        let is_due = self.leads(region) && !self.breaks(Sabotage::KeepExpiredKeys);
        let machine = self.machine(region).filter(|_| is_due)?;
        let dataset = machine.dataset().read();
        // The sweep reads all keys, so it is rare.
        if !dataset.has_cold_keys() || self.scene.any(0..10) > 0 {
            return None;
        }
        let now_ms = self.inspect(region, |it| it.router.time().at(self.now()))?;
        let now_ms = now_ms.max(dataset.now_ms());
        let swept = dataset.expired_on_disk(Default::default(), now_ms, usize::MAX);
        let mut expired = swept.expect("the engine works").expired;
        let due = || (dataset.expired_on_schedule(now_ms)).expect("the engine works");
        expired.extend(std::iter::from_fn(due).flatten());
        let request = (!expired.is_empty()).then(|| Request {
            expired,
            ..Request::default()
        })?;
        self.with_router(region, |it| {
            it.propose(Proposal::new(None, request, Box::new(drop)))
        })
    }

    fn learn_owners(&self) {
        let root = self.root();
        if self.learnt.replace(root.map().revision) != root.map().revision {
            self.learn(root.owners().ranges());
        }
    }

    /// Waits until a checkpoint holds everything that the replica has applied by now.
    pub(super) async fn save(self: &Rc<Self>, region: RegionId) -> Option<()> {
        let applied = self.inspect(region, |it| it.peer().applied())?;
        while self.inspect(region, |it| it.peer().storage().checkpoint_index())? < applied {
            self.checkpoint(region);
            self.scene.rest_ms(5..20).await;
        }
        Some(())
    }

    /// Asks a replica's worker for a checkpoint.
    pub(super) fn checkpoint(&self, region: RegionId) {
        self.inspect(region, |it| it.worker.checkpoint());
    }

    /// Called after some entries. In the server, checkpoints are too rare for a short run.
    pub(super) fn checkpoint_at_random(&self, region: RegionId) {
        if self.scene.any(0..16) == 0 {
            self.checkpoint(region);
        }
    }
}
