//! A node's process, from its start to its crash: its Peers, their Readies, entries and checkpoints.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use node::route::RemoteRegion;
use node::route::coordinator::Coordinator;
use node::route::sender::NodeView;
use raftstore::clock::Now;
use raftstore::{ApplyTask, Members, Peer, Upkeep};
use state_machine::Machine;
use storage::engine::Durability;
use storage::ids::{FIRST_REGION, RegionId, StoreId, Term};
use storage::proto::command::RaftMessage;
use storage::shard::{Owners, Shard};
use storage::snapshot::SnapshotSource;
use tokio::sync::{Notify, oneshot};

use super::coordinator::SimNode;
use super::keeper::Kept;
use super::scene::Scene;
use super::tasks::Process;
use crate::sim::node::{Clock, Node, Running, entries_of};
use crate::sim::power::End;
use crate::sim::{Sabotage, snapshots};

/// The maximum delay of a tick, in percent.
const LATE_TICK_PERCENT: u64 = 8;

/// The most keys that one entry removes.
const EXPIRED_KEYS: usize = 2;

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
    /// The Peers that have had an input since their last Ready.
    with_input: RefCell<BTreeSet<RegionId>>,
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
            with_input: RefCell::default(),
            notifier: Notify::new(),
            clock,
            node,
        });
        store.open_all().expect("the disks hold a consistent state");
        store.spawn_on_disk(Self::tick);
        store.spawn_on_disk(Self::drive);
        if scene.options.durability == Durability::Buffered {
            store.spawn_on_disk(Self::sync);
        }
        store.spawn(Self::balance);
        store.spawn(async |store| store.coordinator.run(&SimNode(Rc::clone(&store))).await);
        if scene.placing.is_some() {
            store.spawn(Self::join);
        } else {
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
                assert!(
                    store.node().fuse.has_burnt(),
                    "the disk of {} works: {error}",
                    store.id
                );
                store.scene.end(store.id, &End::PowerFailed);
            }
        });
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

    /// Gives a Peer an input. Its Ready is handled soon.
    pub(super) fn with_peer<T>(
        &self,
        region: RegionId,
        input: impl FnOnce(&mut Peer, Now) -> T,
    ) -> Option<T> {
        self.with_input.borrow_mut().insert(region);
        self.notifier.notify_one();
        let (peer, now) = (&mut self.replica(region)?.peer, self.now());
        Some(self.scene.meter.charge(self.id, || input(peer, now)))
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
        self.inspect(region, |it| Arc::clone(it.peer.members()))
    }

    /// The Root's members. Empty until a joining node has its first snapshot.
    pub(super) fn root_members(&self) -> Arc<Members> {
        self.members(FIRST_REGION).expect("the Root")
    }

    pub(super) fn leads(&self, region: RegionId) -> bool {
        self.inspect(region, |it| it.peer.is_leader()) == Some(true)
    }

    pub(super) fn has_lease(&self, region: RegionId) -> bool {
        self.inspect(region, |it| it.lease.is_valid_at(self.now().monotonic_ns)) == Some(true)
    }

    pub(super) fn node(&self) -> RefMut<'_, Node> {
        self.node.borrow_mut()
    }

    fn replica(&self, region: RegionId) -> Option<RefMut<'_, Running>> {
        RefMut::filter_map(self.replicas.borrow_mut(), |all| all.get_mut(&region)).ok()
    }

    async fn tick(self: Rc<Self>) -> storage::Result<()> {
        let tick_ns = self.node().timing.tick_ms * 1_000_000;
        loop {
            let late_ns = self.scene.any(0..tick_ns * LATE_TICK_PERCENT / 100);
            self.scene
                .tasks
                .sleep(Duration::from_nanos(tick_ns + late_ns))
                .await;
            self.follow_map()?;
            // Learn the owners later than the server does, so that many requests go to the wrong Region.
            if self.scene.any(0..6) == 0 {
                self.learn_owners();
            }
            let wait_ms = self.node().log.writer.tick(tick_ns / 1_000_000);
            for region in self.regions() {
                self.with_peer(region, |peer, _| peer.note_disk_wait(wait_ms));
                self.with_peer(region, Peer::tick);
                self.propose_expired(region);
                // A new member waits for a snapshot that lists it.
                let is_new = |it: &Running| it.machine.dataset().read().has_new_configuration();
                if self.inspect(region, is_new) == Some(true) {
                    self.checkpoint(region);
                }
            }
        }
    }

    fn propose_expired(&self, region: RegionId) {
        if let Some(machine) = self.machine(region).filter(|_| self.leads(region)) {
            self.with_peer(region, |peer, now| {
                let dataset = machine.dataset().read();
                let now_ms = peer.logical_time().at(now).max(dataset.now_ms());
                let mut keys = dataset.expired(now_ms, EXPIRED_KEYS);
                // Nothing loads the keys of this world after a start. The sweep reads all of them, so it is rare.
                if dataset.has_cold_keys() && self.scene.any(0..10) == 0 {
                    let swept = dataset.expired_on_disk(Default::default(), now_ms, usize::MAX);
                    keys.extend(swept.expect("the engine works").expired);
                    let due = || {
                        dataset
                            .expired_on_schedule(now_ms)
                            .expect("the engine works")
                    };
                    keys.extend(std::iter::from_fn(due).flatten());
                }
                if !keys.is_empty() && !self.breaks(Sabotage::KeepExpiredKeys) {
                    peer.propose_work(Upkeep::DeleteExpired(keys), now);
                }
            });
        }
    }

    fn learn_owners(&self) {
        let root = self.root();
        if self.learnt.replace(root.map().revision) != root.map().revision {
            self.learn(root.owners().ranges());
        }
    }

    async fn sync(self: Rc<Self>) -> storage::Result<()> {
        loop {
            self.scene.rest_ms(500..1_000).await;
            let mut replicas = self.replicas.borrow_mut();
            replicas.values_mut().for_each(|it| it.peer.sync_begins());
            replicas[&FIRST_REGION]
                .peer
                .storage()
                .engines()
                .raft
                .sync()?;
            replicas.values_mut().for_each(|it| it.peer.sync_ended());
        }
    }

    async fn drive(self: Rc<Self>) -> storage::Result<()> {
        loop {
            self.notifier.notified().await;
            // Inputs for other Regions arrive meanwhile, and share the disk write.
            self.scene.rest_ms(0..1).await;
            let with_input = self.with_input.borrow().clone();
            self.handle_readies()?;
            self.begin_write();
            for region in with_input.into_iter().filter(|region| self.leads(*region)) {
                let term = self.inspect(region, |it| it.peer.term()).expect("it leads");
                if self.announced.borrow_mut().insert(region, term) != Some(term) {
                    self.announce(region);
                }
            }
            self.changed.notify_waiters();
        }
    }

    fn handle_readies(self: &Rc<Self>) -> storage::Result<()> {
        let (with_input, mut replicas) = (self.with_input.take(), self.replicas.borrow_mut());
        let each = replicas
            .iter_mut()
            .filter(|(region, _)| with_input.contains(region));
        let mut each: Vec<_> = each
            .map(|(region, it)| (*region, it.tasks.is_empty(), it.collect(Sabotage::None)))
            .collect();
        let (outcome, now) = (self.node().log.outcome.take(), self.now());
        let handled = self.scene.meter.charge(self.id, || {
            each.iter_mut().try_for_each(|(_, _, (peer, out))| {
                if let Some(outcome) = outcome {
                    peer.on_persisted(outcome, now, out);
                }
                peer.flush_reads();
                while peer.handle_raft_ready(now, out)? {}
                Ok(())
            })
        });
        // Messages that were sent before the power failed still travel.
        for (region, was_idle, (peer, out)) in each {
            assert_eq!(peer.refusal(), None, "Region {region} of {} stops", self.id);
            out.applied
                .into_iter()
                .for_each(|entry| self.scene.check_entry(region, entry));
            out.messages
                .into_iter()
                .for_each(|message| self.post(region, message));
            for (message, source) in out.snapshots {
                self.spawn(|store| store.send_snapshot(region, message, source));
            }
            if was_idle && !out.tasks.is_empty() {
                self.spawn(|store| store.apply(region));
            }
        }
        handled
    }

    /// Begins the next commit of the log, which all Regions share. It reaches the disk later, and is reported later still.
    fn begin_write(self: &Rc<Self>) {
        let (mut replicas, now_ns) = (self.replicas.borrow_mut(), self.now().monotonic_ns);
        let peers = replicas.values_mut().map(|replica| &mut replica.peer);
        let log = &mut self.node().log;
        let Some(commit) = log.writer.begin(peers, now_ns) else {
            return;
        };
        log.in_flight = Some((commit, None));
        self.spawn_on_disk(async |store| {
            store.scene.rest_ms(0..1).await;
            store.write_to_disk();
            store.scene.rest_ms(0..1).await;
            let now_ns = store.now().monotonic_ns;
            store.node().log.finish(now_ns)?;
            let replicas = store.replicas.borrow();
            let waiting =
                (replicas.iter()).filter(|(_, it)| it.peer.storage().has_write_in_flight());
            (store.with_input.borrow_mut()).extend(waiting.map(|(region, _)| *region));
            store.notifier.notify_one();
            Ok(())
        });
    }

    /// Lets the commit in flight reach the disk. That must happen before the log of one of its Regions is deleted.
    pub(super) fn write_to_disk(&self) {
        let raft = self.inspect(FIRST_REGION, |it| it.peer.storage().engines().raft.clone());
        self.node()
            .log
            .write(&*raft.expect("every node has the Root"));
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
                to.with_peer(region, |peer, now| peer.step(*message, None, now));
            });
        }
    }

    async fn send_snapshot(
        self: Rc<Self>,
        region: RegionId,
        message: RaftMessage,
        source: SnapshotSource,
    ) {
        let to = addressee(&message);
        self.scene.rest_ms(1..30).await;
        let sent = self.call(to, async move |to| {
            to.scene.summary.borrow_mut().snapshots += 1;
            let path = to.scene.snapshots.path().join(to.id.to_string());
            to.with_peer(region, |peer, now| {
                peer.step(
                    message,
                    Some(snapshots::receive(&path, region, source)),
                    now,
                )
            })
        });
        let ok = matches!(sent.await, Ok(Some(_)));
        self.with_peer(region, |peer, _| peer.report_snapshot(to, ok));
    }

    /// Applies a Region's tasks until none is left.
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
            let machine = self.machine(region)?;
            let task = self.replica(region)?.tasks.pop_front()?;
            self.scene.note_members(region, self.members(region)?);
            for (entry, committed) in entries_of(&task).into_iter().zip(task.entries) {
                self.scene.check_entry(region, entry);
                let task = ApplyTask {
                    entries: vec![committed],
                };
                let applied = self.scene.meter.charge(self.id, || task.execute(&machine));
                let applied = applied.expect("apply")?;
                self.scene.check_slots(&machine, applied.index);
                self.scene.check_leases(region, self.id, applied.index);
                self.with_peer(region, |peer, now| peer.on_applied(applied, now));
            }
            if self.scene.any(0..15) == 0 {
                self.checkpoint(region);
            }
        }
    }

    /// Writes the checkpoints that are under way, without syncing any log afterwards. The caller must cut the power next.
    pub(super) fn write_checkpoints(&self) {
        self.node().fuse.clear();
        for replica in self.replicas.borrow_mut().values_mut() {
            if let Some(checkpoint) = replica.checkpoint.take() {
                checkpoint
                    .run(&*replica.peer.storage().engines().kv)
                    .expect("the disk works");
            }
        }
    }

    /// Waits until a checkpoint holds everything that the replica has applied by now.
    pub(super) async fn save(self: &Rc<Self>, region: RegionId) -> Option<()> {
        let applied = self.inspect(region, |it| it.peer.applied())?;
        while self.inspect(region, |it| it.peer.storage().checkpoint_index())? < applied {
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
            store
                .replica(region)
                .and_then(|mut it| it.finish_checkpoint())
                .unwrap_or(Ok(()))
        });
    }
}

fn addressee(message: &RaftMessage) -> StoreId {
    StoreId(message.to_peer.as_ref().expect("an addressee").store_id)
}
