//! The state that all nodes share: time, randomness, the network, their machines, and the checkers' records.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::iter::repeat_n;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::{RngExt as _, SeedableRng};
use rand_chacha::ChaCha8Rng;
use storage::engine::Durability;
use storage::engine::reserve::Reserve;
use storage::ids::{RegionId, SLOT_COUNT, StoreId};
use storage::level;
use storage::proto::command::RaftMessage;
use storage::proto::raft::MessageType;

use super::Options;
use super::Summary;
use super::cache::Cache;
use super::changes::Consumer;
use super::checks::Record;
use super::client::History;
use super::injected::break_message;
use super::jobs::Jobs;
use super::losses::Losses;
use super::meter::Meter;
use super::network::Network;
use super::node::{End, Node};
use super::placed::Placing;
use super::snapshots::Transfers;
use super::store::Store;
use super::tasks::{Process, Tasks};
use super::transactions::Histories;

/// The environment in which all nodes of a world run.
pub(super) struct Scene {
    pub(super) options: Options,
    /// `None` in a world without placement and without membership changes.
    pub(super) placing: Option<Placing>,
    /// `None` in a store.
    pub(super) cache: Option<Cache>,
    /// `shard-replicas`, as it is set now.
    pub(super) replicas: Cell<u32>,
    pub(super) tasks: Tasks,
    pub(super) network: RefCell<Network>,
    pub(super) snapshots: tempfile::TempDir,
    pub(super) reserve: Arc<Reserve>,
    pub(super) transfers: RefCell<Transfers>,
    /// Messages on links that are held, in order.
    pub(super) held: RefCell<VecDeque<RaftMessage>>,
    /// The owner of the tasks that outlive any node.
    pub(super) outside: Rc<Process>,
    /// The instant that stands for the simulated time 0.
    pub(super) began: Instant,
    pub(super) history: RefCell<History>,
    pub(super) jobs: RefCell<Jobs>,
    pub(super) histories: Histories,
    pub(super) consumer: RefCell<Consumer>,
    /// The longest rest of a client between two cross-Region transactions.
    pub(super) most_rest_ms: Cell<u64>,
    pub(super) record: RefCell<Record>,
    pub(super) losses: RefCell<Losses>,
    pub(super) summary: RefCell<Summary>,
    pub(super) meter: Meter,
    /// Whether clients send requests.
    pub(super) has_load: Cell<bool>,
    /// The first register in use. Clients move on to new registers after each accepted loss.
    pub(super) first_register: Cell<u8>,
    /// The most slots of a move.
    pub(super) batch_slots: Cell<usize>,
    /// The time between a node's polls for work.
    pub(super) poll_ms: Range<u64>,
    /// Nodes that are down, and are not started with the others.
    pub(super) absent: RefCell<BTreeSet<StoreId>>,
    nodes: RefCell<BTreeMap<StoreId, Rc<RefCell<Node>>>>,
    /// The greatest node id so far.
    last_store: Cell<u64>,
    /// The running nodes.
    stores: RefCell<BTreeMap<StoreId, Rc<Store>>>,
    pub(super) rng: RefCell<ChaCha8Rng>,
}

impl Scene {
    /// Creates the initial members with empty disks. Nothing runs yet.
    pub(super) fn new(options: Options, placing: Option<Placing>) -> Self {
        let snapshots = tempfile::tempdir().expect("a temporary directory");
        let scene = Self {
            options,
            placing,
            cache: None,
            replicas: placing.map_or(0, |it| it.replicas).into(),
            tasks: Tasks::default(),
            network: Network::new(options.faults).into(),
            reserve: Arc::new(Reserve::open_empty(snapshots.path()).expect("the directory works")),
            snapshots,
            transfers: RefCell::default(),
            held: RefCell::default(),
            outside: Rc::default(),
            began: Instant::now(),
            history: RefCell::default(),
            jobs: RefCell::default(),
            histories: Histories::default(),
            consumer: RefCell::default(),
            most_rest_ms: 120.into(),
            record: RefCell::default(),
            losses: RefCell::default(),
            summary: RefCell::default(),
            meter: Meter::default(),
            has_load: false.into(),
            first_register: 0.into(),
            batch_slots: Cell::new(SLOT_COUNT.into()),
            poll_ms: 5..30,
            absent: RefCell::default(),
            nodes: RefCell::default(),
            last_store: Cell::default(),
            stores: RefCell::default(),
            rng: ChaCha8Rng::seed_from_u64(options.seed).into(),
        };
        let initial_members: Vec<_> = (1..=options.stores).map(StoreId).collect();
        for _ in &initial_members {
            scene.add_node(initial_members.clone());
        }
        scene
    }

    pub(super) fn any(&self, range: Range<u64>) -> u64 {
        self.rng.borrow_mut().random_range(range)
    }

    pub(super) async fn rest_ms(&self, ms: Range<u64>) {
        self.tasks
            .sleep(Duration::from_nanos(
                self.any(ms.start * 1_000_000..ms.end * 1_000_000),
            ))
            .await;
    }

    pub(super) async fn until_next_poll(&self) {
        self.rest_ms(self.poll_ms.clone()).await;
    }

    /// All nodes, whether they run or not.
    pub(super) fn ids(&self) -> Vec<StoreId> {
        self.nodes.borrow().keys().copied().collect()
    }

    pub(super) fn node(&self, id: StoreId) -> Rc<RefCell<Node>> {
        Rc::clone(&self.nodes.borrow()[&id])
    }

    /// Adds a machine with the next id. A node that joins has no `initial_members`.
    pub(super) fn add_node(&self, initial_members: Vec<StoreId>) -> StoreId {
        self.last_store.set(self.last_store.get() + 1);
        let id = StoreId(self.last_store.get());
        let joins = initial_members.is_empty();
        let mut node = Node::new(
            id,
            initial_members,
            &self.options,
            &mut self.rng.borrow_mut(),
        );
        if joins {
            // A cluster refuses a node that does not know the level in force.
            node.executes = level::NEWEST;
        }
        self.nodes.borrow_mut().insert(id, Rc::new(node.into()));
        id
    }

    /// Stops a node permanently.
    pub(super) fn remove_node(self: &Rc<Self>, id: StoreId) {
        self.end(id, &End::Killed);
        self.nodes.borrow_mut().remove(&id);
    }

    pub(super) fn store(&self, id: StoreId) -> Option<Rc<Store>> {
        self.stores.borrow().get(&id).cloned()
    }

    pub(super) fn running(&self) -> Vec<Rc<Store>> {
        self.stores.borrow().values().cloned().collect()
    }

    /// The delay of each delivery of a message. There are zero, one or two deliveries.
    pub(super) fn delays(&self, from: StoreId, to: StoreId) -> impl Iterator<Item = Duration> {
        self.network
            .borrow()
            .delays_ns(from, to, &mut self.rng.borrow_mut())
            .into_iter()
            .map(Duration::from_nanos)
    }

    /// Waits while a message travels over a connection. Returns `None` if the connection breaks.
    pub(super) async fn travel(&self, from: StoreId, to: StoreId) -> Option<()> {
        self.tasks.sleep(self.delays(from, to).next()?).await;
        Some(())
    }

    /// Sends a Raft message. Any process of its addressee may get it.
    pub(super) fn post(self: &Rc<Self>, from: StoreId, mut message: RaftMessage) {
        let to = addressee(&message);
        break_message(&mut message, self.options.sabotage);
        if self.network.borrow().is_held(from, to) {
            return self.held.borrow_mut().push_back(message);
        }
        self.meter.count(from, to, &message);
        let append =
            (message.message.as_ref()).filter(|it| it.msg_type() == MessageType::MsgAppend);
        let bytes = append.map(|it| it.entries.iter().map(|entry| entry.data.len() as u64).sum());
        let queued = bytes
            .and_then(|it| (self.network.borrow_mut()).queue(from, to, it, self.tasks.time_ns()));
        let delays = match queued {
            Some(delay_ns) => vec![Duration::from_nanos(delay_ns)],
            None => self.delays(from, to).collect(),
        };
        for (delay, message) in delays.iter().zip(repeat_n(message, delays.len())) {
            let scene = Rc::clone(self);
            self.tasks.after(*delay, move || scene.deliver(message));
        }
    }

    /// A message waits in its socket while the process stands still.
    pub(super) fn deliver(self: &Rc<Self>, message: RaftMessage) {
        let Some(to) = self.store(addressee(&message)) else {
            return;
        };
        let left_ns = to
            .process
            .paused_until_ns
            .get()
            .saturating_sub(self.tasks.time_ns());
        if left_ns == 0 {
            to.with_router(RegionId(message.region_id), |it| it.step(message));
        } else {
            let scene = Rc::clone(self);
            self.tasks
                .after(Duration::from_nanos(left_ns + 1), move || {
                    scene.deliver(message)
                });
        }
    }

    /// Soon reports to `store` that the process of `gone` has ended.
    pub(super) fn report_gone(self: &Rc<Self>, store: StoreId, gone: StoreId) {
        if let Some(store) = self.store(store) {
            store.spawn(async move |store| {
                store.scene.rest_ms(0..60).await;
                for region in store.regions() {
                    store.with_router(region, |it| it.report_gone(gone));
                }
            });
        }
    }

    /// Starts a node from the contents of its disks.
    pub(super) fn start(self: &Rc<Self>, id: StoreId) {
        tracing::info!(target: "sim", "{id} starts");
        let store = Rc::new(Store::new(self, id));
        let before = self.stores.borrow_mut().insert(id, Rc::clone(&store));
        assert!(before.is_none(), "{id} runs already");
        if let Err(error) = store.start() {
            store.power_fails(&error);
        }
    }

    /// Stops a node at once, if it runs.
    pub(super) fn end(self: &Rc<Self>, id: StoreId, end: &End) {
        tracing::info!(target: "sim", "{id} ends: {end:?}");
        let lost_tail = self.may_lack_tail(id);
        if let Some(store) = self.stores.borrow_mut().remove(&id) {
            store.process.has_ended.set(true);
        }
        self.tasks.sweep();
        let node = self.node(id);
        node.borrow_mut().lost_tail = lost_tail;
        node.borrow_mut().end(end, &mut self.rng.borrow_mut());
        for other in self.ids() {
            if !self.network.borrow().is_cut(other, id) {
                self.report_gone(other, id);
            }
        }
    }

    /// Whether a node may have lost its log's tail, or will lose it.
    pub(super) fn may_lack_tail(&self, id: StoreId) -> bool {
        let (node, is_buffered) = (
            self.node(id),
            self.options.durability == Durability::Buffered,
        );
        let has_gap = |store: Rc<Store>| {
            store
                .replicas
                .borrow()
                .values()
                .any(|it| it.peer().may_lack_tail())
        };
        let node = node.borrow();
        self.store(id).map_or(node.lost_tail, has_gap) || (is_buffered && node.fuse.is_set())
    }

    /// Drops all nodes and tasks.
    pub(super) fn clear(&self) {
        self.stores.take();
        self.tasks.clear();
    }
}

pub(super) fn addressee(message: &RaftMessage) -> StoreId {
    StoreId(message.to_peer.as_ref().expect("an addressee").store_id)
}
