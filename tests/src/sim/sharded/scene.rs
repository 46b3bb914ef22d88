//! The state that all nodes share: time, randomness, the network, their machines, and the checkers' records.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use rand::{RngExt as _, SeedableRng};
use rand_chacha::ChaCha8Rng;
use storage::ids::{SLOT_COUNT, StoreId};

use super::cache::Cache;
use super::checks::{Record, Summary};
use super::jobs::Jobs;
use super::losses::Losses;
use super::meter::Meter;
use super::placed::Placing;
use super::store::Store;
use super::tasks::Tasks;
use super::transactions::Histories;
use crate::sim::Options;
use crate::sim::client::History;
use crate::sim::network::{Network, NetworkFaults};
use crate::sim::node::Node;
use crate::sim::power::End;

/// The environment in which all nodes of a sharded world run.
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
    pub(super) history: RefCell<History>,
    pub(super) jobs: RefCell<Jobs>,
    pub(super) histories: Histories,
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
    rng: RefCell<ChaCha8Rng>,
}

impl Scene {
    /// Creates the initial members with empty disks. Nothing runs yet.
    pub(super) fn new(options: Options, placing: Option<Placing>) -> Self {
        let scene = Self {
            options,
            placing,
            cache: None,
            replicas: placing.map_or(0, |it| it.replicas).into(),
            tasks: Tasks::default(),
            network: Network::new(NetworkFaults::RELIABLE).into(),
            snapshots: tempfile::tempdir().expect("a temporary directory"),
            history: RefCell::default(),
            jobs: RefCell::default(),
            histories: Histories::default(),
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

    /// Whether wall clocks are right. In other worlds they are seconds apart, and a clock that is ahead lets keys expire early.
    pub(super) fn has_right_clocks(&self) -> bool {
        self.options.seed % 4 < 2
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
        let mut node = Node::new(
            id,
            initial_members,
            self.options.log_retention_bytes,
            self.options.durability,
            &mut self.rng.borrow_mut(),
        );
        (node.executes, node.memory_only) = (self.options.executes, self.options.memory_only);
        if self.has_right_clocks() {
            node.clock.wall_offset_ms = 0;
        }
        self.nodes.borrow_mut().insert(id, Rc::new(node.into()));
        id
    }

    /// Stops a node permanently.
    pub(super) fn remove_node(&self, id: StoreId) {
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

    pub(super) fn start(self: &Rc<Self>, id: StoreId) {
        tracing::info!(target: "sim", "{id} starts");
        let store = Store::start(self, id);
        self.stores.borrow_mut().insert(id, store);
    }

    /// Stops a node at once, if it runs.
    pub(super) fn end(&self, id: StoreId, end: &End) {
        tracing::info!(target: "sim", "{id} ends: {end:?}");
        if let Some(store) = self.stores.borrow_mut().remove(&id) {
            store.process.has_ended.set(true);
        }
        self.tasks.sweep();
        self.node(id)
            .borrow_mut()
            .end(end, &mut self.rng.borrow_mut());
    }

    /// Drops all nodes and tasks.
    pub(super) fn clear(&self) {
        for store in self.stores.take().values() {
            store.process.has_ended.set(true);
        }
        self.tasks.sweep();
    }
}
