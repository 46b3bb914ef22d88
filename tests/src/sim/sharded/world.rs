//! What all Stores share, and the verbs that tests use.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::rc::Rc;
use std::time::Duration;

use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use storage::engine::Durability;
use storage::ids::{FIRST_REGION, RegionId, SLOT_COUNT, StoreId};
use storage::level;
use storage::proto::shard::Owner;
use storage::proto::shard::step::Action;

use super::checks::{FIXED_DB, MoveStep, Record, Summary, fixed_keys};
use super::clients::{REGISTERS, request_of};
use super::store::Store;
use super::tasks::Tasks;
use crate::sim::client::History;
use crate::sim::network::{Network, Weather};
use crate::sim::node::Node;
use crate::sim::power::End;
use crate::sim::{Client, Options, Outcome};

/// Whatever a test waits for happens within this time.
const PATIENCE_MS: u64 = 20_000;

/// Between two looks at whether the cluster rests.
const LOOK_MS: u64 = 20;

/// What all Stores share.
pub(super) struct Scene {
    pub(super) options: Options,
    pub(super) tasks: Tasks,
    pub(super) network: RefCell<Network>,
    pub(super) nodes: BTreeMap<StoreId, RefCell<Node>>,
    pub(super) snapshots: tempfile::TempDir,
    pub(super) history: RefCell<History>,
    pub(super) record: RefCell<Record>,
    pub(super) summary: RefCell<Summary>,
    /// Clients ask for things.
    pub(super) has_load: Cell<bool>,
    /// Clients take new registers after each accepted loss.
    pub(super) first_register: Cell<u8>,
    /// The most slots of a move.
    pub(super) batch_slots: Cell<usize>,
    /// Those that run.
    stores: RefCell<BTreeMap<StoreId, Rc<Store>>>,
    rng: RefCell<ChaCha8Rng>,
}

impl Scene {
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

    pub(super) fn store(&self, id: StoreId) -> Option<Rc<Store>> {
        self.stores.borrow().get(&id).cloned()
    }

    pub(super) fn running(&self) -> Vec<Rc<Store>> {
        self.stores.borrow().values().cloned().collect()
    }

    /// When a message arrives: never, once or twice.
    pub(super) fn delays(&self, from: StoreId, to: StoreId) -> impl Iterator<Item = Duration> {
        self.network
            .borrow()
            .delays_ns(from, to, &mut self.rng.borrow_mut())
            .into_iter()
            .map(Duration::from_nanos)
    }

    /// Waits while a message is on a connection. `None` if that breaks.
    pub(super) async fn travel(&self, from: StoreId, to: StoreId) -> Option<()> {
        self.tasks.sleep(self.delays(from, to).next()?).await;
        Some(())
    }

    /// The Store stops at once, if it runs.
    pub(super) fn end(&self, id: StoreId, end: &End) {
        tracing::info!(target: "sim", "{id} ends: {end:?}");
        if let Some(store) = self.stores.borrow_mut().remove(&id) {
            store.process.has_ended.set(true);
        }
        self.tasks.sweep();
        self.nodes[&id]
            .borrow_mut()
            .end(end, &mut self.rng.borrow_mut());
    }
}

/// Several Stores with several Regions, their network, clocks and disks.
pub struct ShardedWorld {
    pub(super) scene: Rc<Scene>,
}

impl ShardedWorld {
    /// A cluster with a leader and some keys. It is not sharded yet, and its clients are quiet.
    pub fn new(options: Options) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(options.seed);
        let ids: Vec<_> = (1..=options.stores).map(StoreId).collect();
        let mut node = |id| {
            Node::new(
                id,
                ids.clone(),
                options.log_retention_bytes,
                options.durability,
                &mut rng,
            )
        };
        let scene = Rc::new(Scene {
            options,
            tasks: Tasks::default(),
            network: Network::new(Weather::FAIR).into(),
            nodes: ids.iter().map(|&id| (id, node(id).into())).collect(),
            snapshots: tempfile::tempdir().expect("a temporary directory"),
            history: RefCell::default(),
            record: RefCell::default(),
            summary: RefCell::default(),
            has_load: false.into(),
            first_register: 0.into(),
            batch_slots: Cell::new(SLOT_COUNT.into()),
            stores: RefCell::default(),
            rng: rng.into(),
        });
        let world = Self { scene };
        world.restart_all();
        let root = world.scene.running()[0]
            .machine(FIRST_REGION)
            .expect("the Root");
        world.run_until("the level of sharding", || root.level() >= level::SHARDING);
        let lines: Vec<_> = fixed_keys().map(|key| format!("SET {key} 1")).collect();
        world.complete(async move |store| {
            store.ask(request_of(FIXED_DB, &lines), lines.len()).await
        });
        world.scene.network.borrow_mut().weather = options.weather;
        world
    }

    /// Lets `ms` milliseconds pass.
    pub fn run_ms(&self, ms: u64) {
        let end_ns = self.scene.tasks.time_ns() + ms * 1_000_000;
        while self.scene.tasks.step_until(end_ns) {}
    }

    fn run_until(&self, what: &str, mut condition: impl FnMut() -> bool) {
        let end_ns = self.scene.tasks.time_ns() + PATIENCE_MS * 1_000_000;
        while !condition() {
            assert!(
                self.scene.tasks.step_until(end_ns),
                "not in time: {what}\n{}",
                self.describe()
            );
        }
    }

    /// Runs `work` on the first Store that is up, and waits for it.
    fn complete<F: Future + 'static>(&self, work: impl FnOnce(Rc<Store>) -> F) -> F::Output {
        let mut done = self.scene.running()[0].spawn(work);
        self.run_until("an answer", || !done.is_empty());
        done.try_recv().expect("it is there")
    }

    fn describe(&self) -> String {
        let mut lines = Vec::new();
        for store in self.scene.running() {
            for (region, it) in store.replicas.borrow().iter() {
                let (peer, shard) = (&it.peer, it.machine.shard());
                let (leader, applied, last) = (
                    peer.leader_store(),
                    peer.applied(),
                    peer.storage().last_index(),
                );
                let (id, slots, open, moves) =
                    (store.id, shard.slots(), shard.open(), &shard.map().moves);
                lines.push(format!("{id}, Region {region}: leader {leader:?}, applied {applied} of {last}, {slots:?} {open:?} {moves:?}"));
            }
        }
        lines.join("\n")
    }

    /// Sends an operator's step to the Root until it is answered. True if it has counted.
    pub fn order(&self, action: Action) -> bool {
        self.complete(async move |store| {
            loop {
                match store.step_once(FIRST_REGION, action.clone(), 0).await {
                    Some(outcome) => return outcome.has_counted,
                    None => store.scene.rest_ms(5..15).await,
                }
            }
        })
    }

    /// RAFT.SHARD MOVE.
    pub fn pin(&self, slots: RangeInclusive<u32>, region: u64) {
        self.scene.record.borrow_mut().steps.clear();
        assert!(self.order(Action::Pin(Owner {
            first: *slots.start(),
            last: *slots.end(),
            region,
            version: 0
        })));
    }

    /// Lets time pass until the first replica has executed such a step since [`Self::pin`]. Its sender does not know of that yet.
    pub fn run_until_executed(&self, step: MoveStep) {
        self.run_until("the step of a move", || {
            self.scene.record.borrow().steps.contains(&step)
        });
    }

    /// The Store that leads a Region in the highest term.
    pub fn leader(&self, region: u64) -> Option<u64> {
        let leaders = self
            .scene
            .running()
            .into_iter()
            .filter(|store| store.leads(RegionId(region)));
        leaders
            .max_by_key(|store| store.look(RegionId(region), |it| it.peer.term()))
            .map(|store| store.id.get())
    }

    /// Clients of every Store ask for things, until the cluster comes to rest.
    pub fn start_load(&self) {
        self.scene.has_load.set(true);
    }

    /// INCR of a register.
    pub fn increment(&self, key: u8) -> Outcome {
        self.complete(async move |store| store.perform(key, Client::Increment).await)
    }

    /// WATCH and GET of a register, then `between`, then MULTI, SET and EXEC.
    pub fn swap_around(&self, key: u8, between: impl FnOnce()) -> Outcome {
        let watched = self
            .complete(async move |store| store.watch(key).await)
            .expect("WATCH is answered");
        between();
        self.complete(async |store| store.swap(watched).await)
    }

    /// Every replica of a Region begins a checkpoint.
    pub fn begin_checkpoint(&self, region: u64) {
        self.scene
            .running()
            .iter()
            .for_each(|store| store.checkpoint(RegionId(region)));
    }

    /// The power of a Store fails.
    pub fn crash(&self, store: u64) {
        self.scene.end(StoreId(store), &End::PowerFailed);
    }

    /// The power fails everywhere, just when the checkpoints under way are written.
    /// If logs are synced only once a second, clients' last writes may be lost, but nothing else.
    pub fn black_out(&self) {
        let scene = &self.scene;
        let end = if scene.any(0..2) == 0 {
            End::PowerFailed
        } else {
            End::AllUnsyncedLost
        };
        scene
            .running()
            .iter()
            .for_each(|store| store.write_checkpoints());
        scene.nodes.keys().for_each(|id| scene.end(*id, &end));
        if scene.options.durability == Durability::Buffered {
            let mut history = scene.history.borrow_mut();
            history.assert_linearizable(scene.options.seed, scene.tasks.time_ns());
            history.forget();
            scene.record.borrow_mut().accept_loss();
            scene
                .first_register
                .set(scene.first_register.get() + REGISTERS);
        }
    }

    /// Starts the Stores that are down.
    pub fn restart_all(&self) {
        for &id in self
            .scene
            .nodes
            .keys()
            .filter(|id| self.scene.store(**id).is_none())
        {
            tracing::info!(target: "sim", "{id} starts");
            let store = Store::start(&self.scene, id);
            self.scene.stores.borrow_mut().insert(id, store);
        }
    }

    /// Everything works again, and clients stop. Waits until nothing is left to do, and checks slots and replicas.
    pub fn come_to_rest(&self) {
        let scene = &self.scene;
        *scene.network.borrow_mut() = Network::new(Weather::FAIR);
        scene
            .nodes
            .values()
            .for_each(|node| node.borrow().fuse.clear());
        scene.has_load.set(false);
        self.restart_all();
        let mut waited_ms = 0;
        while let Some(why) = scene.unrest() {
            assert!(
                waited_ms < PATIENCE_MS,
                "the cluster does not come to rest: {why}\n{}",
                self.describe()
            );
            if scene.running()[0].root().map().is_paused {
                self.order(Action::Pause(false));
            }
            self.run_ms(LOOK_MS);
            waited_ms += LOOK_MS;
        }
        scene.check_rest();
    }

    /// Comes to rest, writes every register once more, and checks all that clients were told.
    pub fn finish(self) -> Summary {
        self.come_to_rest();
        for key in (self.scene.first_register.get()..).take(REGISTERS.into()) {
            assert!(
                (0..3).any(|_| matches!(self.increment(key), Outcome::Number(_))),
                "no write of register {key} succeeds at rest"
            );
        }
        self.come_to_rest();
        self.scene.check_history();
        let root = self.scene.running()[0].root();
        Summary {
            acknowledged: self.scene.history.borrow().acknowledged,
            planned: root.map().last_move,
            ended: root
                .map()
                .last_region
                .saturating_sub(root.map().region_ids().count() as u64),
            ..self.scene.summary.take()
        }
    }
}

/// Stores and tasks refer to the scene that holds them.
impl Drop for ShardedWorld {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "in the sharded world of seed {}, at {} ms",
                self.scene.options.seed,
                self.scene.tasks.time_ns() / 1_000_000
            );
        }
        self.scene
            .stores
            .take()
            .values()
            .for_each(|store| store.process.has_ended.set(true));
        self.scene.tasks.sweep();
    }
}
