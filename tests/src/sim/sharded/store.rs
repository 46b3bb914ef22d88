//! A node's process, from its start to its crash: its event loop, and the entries and checkpoints of its replicas.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use node::route::RemoteRegion;
use node::route::coordinator::Coordinator;
use node::route::sender::NodeView;
use os::link_health::LinkHealth;
use raftstore::clock::Now;
use raftstore::{ApplyReport, ApplyTask, Members, Proposal, RaftRouter};
use state_machine::Machine;
use storage::ids::{FIRST_REGION, RegionId, StoreId, Term};
use storage::proto::command::{RaftMessage, Request};
use storage::shard::{Owners, Shard};
use storage::snapshot::{SnapshotChunk, SnapshotSource};
use tokio::sync::{Notify, oneshot};

use super::coordinator::SimNode;
use super::injected::inject;
use super::keeper::Kept;
use super::scene::Scene;
use super::tasks::Process;
use crate::sim::node::{Clock, Node, entries_of};
use crate::sim::power::End;
use crate::sim::process::StoreProcess;
use crate::sim::replica::{Running, Work};
use crate::sim::{Sabotage, snapshots};

/// How much later than planned the store thread may wake, in percent of a tick.
const LATE_TICK_PERCENT: u64 = 8;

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
    announced: RefCell<BTreeMap<RegionId, Term>>,
    /// Notified when a leader or the slots of a replica may have changed.
    pub(super) changed: Notify,
    pub(super) kept: RefCell<Kept>,
    pub(super) coordinator: Coordinator,
    /// The revision of the Root's map from which this node last learnt the owners.
    learnt: Cell<u64>,
    notifier: Notify,
    clock: Clock,
    node: Rc<RefCell<Node>>,
}

impl Store {
    /// Starts from the contents of the node's disks.
    pub(super) fn start(scene: &Rc<Scene>, id: StoreId) -> Rc<Self> {
        let node = scene.node(id);
        let clock = node.borrow().clock;
        let store = Rc::new(Self {
            scene: Rc::clone(scene),
            id,
            process: Rc::default(),
            replicas: RefCell::default(),
            owners: RefCell::default(),
            remotes: RefCell::default(),
            asked_for_leader: RefCell::default(),
            announced: RefCell::default(),
            changed: Notify::new(),
            kept: RefCell::default(),
            coordinator: Coordinator::default(),
            learnt: Cell::default(),
            notifier: Notify::new(),
            clock,
            node,
        });
        store.open_all().expect("the disks hold a consistent state");
        store.spawn_on_disk(Self::upkeep);
        store.spawn(Self::drive);
        store.spawn(Self::balance);
        store.spawn(async |store| store.coordinator.run(&SimNode(Rc::clone(&store))).await);
        if scene.placing.is_some() {
            store.spawn(Self::join);
        } else if !scene.options.memory_only {
            store.spawn(Self::take_cuts);
        }
        store.connect_clients();
        store
    }

    pub(super) fn spawn<F: Future + 'static>(
        self: &Rc<Self>,
        work: impl FnOnce(Rc<Self>) -> F,
    ) -> oneshot::Receiver<F::Output> {
        self.scene.tasks.spawn(&self.process, work(Rc::clone(self)))
    }

    /// Spawns work that writes to a disk. The process ends if the power fails during the work.
    fn spawn_on_disk<F: Future<Output = storage::Result<()>> + 'static>(
        self: &Rc<Self>,
        work: impl FnOnce(Rc<Self>) -> F + 'static,
    ) {
        self.spawn(async |store| {
            if let Err(error) = work(Rc::clone(&store)).await {
                store.power_fails(&error);
            }
        });
    }

    fn power_fails(&self, error: &storage::Error) {
        let has_burnt = self.node().fuse.has_burnt();
        assert!(has_burnt, "the disk of {} works: {error}", self.id);
        self.scene.end(self.id, &End::PowerFailed);
    }

    pub(super) fn breaks(&self, rule: Sabotage) -> bool {
        self.scene.options.sabotage == rule
    }

    pub(super) fn now(&self) -> Now {
        self.clock.now(self.scene.tasks.time_ns())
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

    fn replica(&self, region: RegionId) -> Option<RefMut<'_, Running>> {
        RefMut::filter_map(self.replicas.borrow_mut(), |all| all.get_mut(&region)).ok()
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
                if self.scene.options.memory_only {
                    self.tend_records(region)?;
                }
                // A new member waits for a snapshot that lists it.
                let is_new = |it: &Running| it.machine.dataset().read().has_new_configuration();
                if self.inspect(region, is_new) == Some(true) {
                    self.checkpoint(region);
                }
            }
            self.changed.notify_waiters();
        }
    }

    /// Proposes the removal of cold keys that have expired. The event loop finds only those in memory.
    fn sweep_expired(&self, region: RegionId) -> Option<()> {
        let is_due = self.leads(region) && !self.breaks(Sabotage::KeepExpiredKeys);
        let machine = self.machine(region).filter(|_| is_due)?;
        let dataset = machine.dataset().read();
        // Nothing loads the keys of this world after a start. The sweep reads all of them, so it is rare.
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

    /// The store thread.
    async fn drive(self: Rc<Self>) {
        let tick_ns = self.node().timing.tick_ms * 1_000_000;
        loop {
            let links: Vec<_> = (self.scene.ids().into_iter())
                .map(|to| (to, self.link_health(to)))
                .collect();
            self.with_process(|process| {
                process.set_links(links.into_iter());
                process.round();
            });
            self.handle_output();
            self.begin_write();
            let late = Duration::from_nanos(self.scene.any(0..tick_ns * LATE_TICK_PERCENT / 100));
            let sleep = self.with_process(|process| process.time_to_sleep()) + late;
            (self.scene.tasks.timeout(sleep, self.notifier.notified())).await;
            // Inputs for other Regions arrive meanwhile, and share the disk write.
            self.scene.rest_ms(0..1).await;
        }
    }

    fn link_health(&self, to: StoreId) -> LinkHealth {
        let process = self.scene.store(to).map_or(Some(LinkHealth::Down), |it| {
            (it.process.paused_until_ns.get() > self.scene.tasks.time_ns())
                .then_some(LinkHealth::Silent)
        });
        self.scene.network.borrow().health(self.id, to, process)
    }

    /// Carries out what the event loop has asked for.
    pub(super) fn handle_output(self: &Rc<Self>) {
        let output = self.node().process().take_output();
        assert_eq!(output.refusal, None, "{} stops", self.id);
        for message in output.messages {
            self.post(RegionId(message.region_id), message);
        }
        for (message, source) in output.snapshots {
            self.spawn(|store| store.send_snapshot(RegionId(message.region_id), message, source));
        }
        for job in output.jobs {
            self.spawn_on_disk(async |store| {
                store.scene.rest_ms(0..3).await;
                store.wake();
                job.run(|| store.now().monotonic_ns)
            });
        }
        for region in self.regions() {
            if self.replica(region).is_some_and(|mut it| it.receive_work()) {
                self.spawn(|store| store.apply(region));
            }
            let led = self.inspect(region, |it| it.peer().is_leader().then(|| it.peer().term()));
            if let Some(term) = led.flatten()
                && self.announced.borrow_mut().insert(region, term) != Some(term)
            {
                self.announce(region);
            }
        }
        self.changed.notify_waiters();
    }

    /// Begins the next commit of the log, which all Regions share. It reaches the disk later, and is reported later still.
    fn begin_write(self: &Rc<Self>) {
        if self.with_process(StoreProcess::begin_write) {
            self.spawn_on_disk(async |store| {
                store.scene.rest_ms(0..1).await;
                store.node().process().write();
                if !store.node().fuse.has_burnt() {
                    store.scene.rest_ms(0..1).await;
                }
                store.with_process(StoreProcess::finish_write)?;
                store.handle_output();
                store.wake();
                Ok(())
            });
        }
    }

    fn post(&self, region: RegionId, mut message: RaftMessage) {
        let Some(to) = self.scene.store(addressee(&message)) else {
            return;
        };
        if let Some(peer) = message
            .to_peer
            .as_mut()
            .filter(|_| self.breaks(Sabotage::IgnoreReplicaIds))
        {
            peer.replica_id = 0;
        }
        self.scene.meter.count(self.id, to.id, &message);
        for delay in self.scene.delays(self.id, to.id) {
            let message = Box::new(message.clone());
            to.spawn(async move |to| {
                to.scene.tasks.sleep(delay).await;
                to.with_router(region, |it| it.step(*message));
            });
        }
    }

    async fn send_snapshot(
        self: Rc<Self>,
        region: RegionId,
        message: RaftMessage,
        mut source: SnapshotSource,
    ) {
        let to = addressee(&message);
        self.scene.rest_ms(1..30).await;
        let Some(chunks) = self.read_snapshot(&mut source).await else {
            self.with_router(region, |it| it.report_snapshot(to, false));
            return;
        };
        let sent = self.call(to, async move |to| {
            to.scene.summary.borrow_mut().snapshots += 1;
            let path = to.scene.snapshots.path().join(to.id.to_string());
            to.with_router(region, |it| {
                it.step_snapshot(message, snapshots::receive(&path, region, &source, chunks));
            })
        });
        let ok = matches!(sent.await, Ok(Some(_)));
        self.with_router(region, |it| it.report_snapshot(to, ok));
    }

    /// Reads all chunks. A snapshot from memory takes time, so that entries are applied in all its phases. `None` if it is abandoned.
    async fn read_snapshot(&self, source: &mut SnapshotSource) -> Option<Vec<SnapshotChunk>> {
        let mut chunks = Vec::new();
        loop {
            match source.next_chunk() {
                Ok(None) => return Some(chunks),
                Ok(Some(chunk)) => chunks.push(chunk),
                Err(storage::Error::Abandoned(_)) => return None,
                Err(error) => panic!("cannot read a snapshot: {error}"),
            }
            if source.values().is_some() {
                self.scene.rest_ms(0..2).await;
            }
        }
    }

    /// Does the work of a Region's apply worker until none is left.
    async fn apply(self: Rc<Self>, region: RegionId) -> Option<()> {
        loop {
            // Now and then followers are far ahead of their leader.
            let is_late =
                self.scene.any(0..1_000) < self.scene.network.borrow().faults.late_permille.into();
            self.scene
                .tasks
                .sleep(Duration::from_micros(
                    self.scene.any(0..if is_late { 40_000 } else { 500 }),
                ))
                .await;
            let work = self.replica(region)?.worker.queue.pop_front()?;
            self.wake();
            match work {
                Work::Task(task) => self.execute(region, task)?,
                Work::Install(step) => {
                    let installed = self.replica(region)?.install(&step, Sabotage::None);
                    if let Err(error) = installed {
                        self.power_fails(&error);
                        return None;
                    }
                }
            }
        }
    }

    /// Executes a task, and runs the checkers after each of its entries.
    fn execute(self: &Rc<Self>, region: RegionId, task: ApplyTask) -> Option<()> {
        let (machine, mut applied) = (self.machine(region)?, None);
        self.scene.note_members(region, self.members(region)?);
        for (entry, mut committed) in entries_of(&task).into_iter().zip(task.entries) {
            self.scene.check_entry(region, entry);
            inject(&mut committed, &machine, self.scene.options.sabotage);
            let task = ApplyTask {
                entries: vec![committed],
            };
            let result = self.scene.meter.charge(self.id, || task.execute(&machine));
            applied = result.expect("apply");
            if self.scene.options.memory_only {
                self.scene.note_losses(&machine);
                self.scene.check_control_state(&machine, applied?.index);
            }
            self.scene.check_slots(&machine, applied?.index);
            self.scene.check_leases(region, self.id, applied?.index);
        }
        self.inspect(region, |it| it.link.report(ApplyReport::Applied(applied)));
        if self.scene.any(0..15) == 0 {
            self.checkpoint(region);
        }
        Some(())
    }

    /// Writes the checkpoints that are under way, without syncing any log afterwards. The caller must cut the power next.
    pub(super) fn write_checkpoints(&self) {
        self.node().fuse.clear();
        for replica in self.replicas.borrow_mut().values_mut() {
            if let Some(checkpoint) = replica.worker.checkpoint.take() {
                checkpoint
                    .run(&*replica.peer().storage().engines().kv)
                    .expect("the disk works");
            }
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

    /// Begins a checkpoint, unless one is under way.
    pub(super) fn checkpoint(self: &Rc<Self>, region: RegionId) {
        if let Some(mut replica) = self.replica(region) {
            replica.freeze();
        }
        self.spawn_on_disk(async move |store| {
            store.scene.rest_ms(0..20).await;
            store.wake();
            (store.replica(region)).map_or(Ok(()), |mut it| it.finish_checkpoint())
        });
    }
}

fn addressee(message: &RaftMessage) -> StoreId {
    StoreId(message.to_peer.as_ref().expect("an addressee").store_id)
}
