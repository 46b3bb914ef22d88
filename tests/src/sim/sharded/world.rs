//! The methods that tests call on a sharded cluster.

use std::ops::RangeInclusive;
use std::rc::Rc;

use storage::engine::Durability;
use storage::ids::{FIRST_REGION, RegionId, StoreId};
use storage::level;
use storage::proto::shard::Owner;
use storage::proto::shard::shard_command::Action;

use super::checks::{CommitStep, FIXED_DB, MoveStep, Summary, fixed_keys};
use super::clients::{REGISTERS, request_of};
use super::scene::Scene;
use super::store::Store;
use crate::sim::network::{Network, NetworkFaults};
use crate::sim::power::End;
use crate::sim::{Client, Options, Outcome};

/// The timeout for anything that a test waits for.
const TIMEOUT_MS: u64 = 20_000;

/// The time between checks of whether the cluster is at rest.
const POLL_MS: u64 = 20;

/// Several nodes with several Regions, their network, clocks and disks.
pub struct ShardedWorld {
    pub(super) scene: Rc<Scene>,
}

impl ShardedWorld {
    /// A cluster with a leader and some keys. It is not sharded yet, and its clients are quiet.
    pub fn new(options: Options) -> Self {
        Self::bootstrap(Scene::new(options, None))
    }

    pub(super) fn bootstrap(scene: Scene) -> Self {
        let world = Self {
            scene: Rc::new(scene),
        };
        world.restart_all();
        world.until_level_of_sharding();
        world.write_fixed_keys();
        world.scene.network.borrow_mut().faults = world.scene.options.faults;
        world
    }

    fn until_level_of_sharding(&self) {
        let root = self.scene.running()[0]
            .machine(FIRST_REGION)
            .expect("the Root");
        self.run_until("the level of sharding", || root.level() >= level::SHARDING);
    }

    pub(super) fn write_fixed_keys(&self) {
        let lines: Vec<_> = fixed_keys().map(|key| format!("SET {key} 1")).collect();
        self.complete(async move |store| {
            store.ask(request_of(FIXED_DB, &lines), lines.len()).await
        });
    }

    /// Lets `ms` milliseconds pass.
    pub fn run_ms(&self, ms: u64) {
        let end_ns = self.scene.tasks.time_ns() + ms * 1_000_000;
        while self.scene.tasks.step_until(end_ns) {}
    }

    pub(super) fn run_until(&self, what: &str, mut condition: impl FnMut() -> bool) {
        let end_ns = self.scene.tasks.time_ns() + TIMEOUT_MS * 1_000_000;
        while !condition() {
            assert!(
                self.scene.tasks.step_until(end_ns),
                "not in time: {what}\n{}",
                self.describe()
            );
        }
    }

    /// Runs `work` on the first node that is up, and waits for it.
    pub(super) fn complete<F: Future + 'static>(
        &self,
        work: impl FnOnce(Rc<Store>) -> F,
    ) -> F::Output {
        let is_frozen =
            |it: &Rc<Store>| it.process.paused_until_ns.get() > self.scene.tasks.time_ns();
        let first = self.scene.running().into_iter().min_by_key(is_frozen);
        self.complete_at(&first.expect("a Store runs"), work)
    }

    pub(super) fn complete_at<F: Future + 'static>(
        &self,
        store: &Rc<Store>,
        work: impl FnOnce(Rc<Store>) -> F,
    ) -> F::Output {
        let mut done = store.spawn(work);
        self.run_until("an answer", || !done.is_empty());
        done.try_recv().expect("it is there")
    }

    fn describe(&self) -> String {
        let mut lines = Vec::new();
        for store in self.scene.running() {
            for (region, it) in store.replicas.borrow().iter() {
                let (peer, shard) = (it.peer(), it.machine.shard());
                let (leader, applied, last) = (
                    peer.leader_store(),
                    peer.applied(),
                    peer.storage().last_index(),
                );
                let (id, slots, open, moves) =
                    (store.id, shard.slots(), shard.open(), &shard.map().moves);
                let members = peer.members().list.iter();
                let members: Vec<_> = members
                    .map(|it| (it.store.get(), it.replica_id, it.voter))
                    .collect();
                let (replica_id, gap) = (it.replica_id, peer.may_lack_tail());
                lines.push(format!(
                    "{id}, Region {region}: seat {replica_id}, members {members:?}, leader {leader:?}, applied {applied} of {last}, gap {gap}, \
                     {slots:?} {open:?} {moves:?}"
                ));
            }
        }
        if let Some(root) = self.scene.running().first().map(|it| it.root()) {
            let map = root.map();
            lines.push(format!("leaving: {:?}, {:?}", map.leaving, map.placements));
        }
        lines.join("\n")
    }

    /// Sends an operator's shard command to the Root until it is answered. Returns true if it took effect.
    pub fn order(&self, action: Action) -> bool {
        self.complete(async move |store| {
            loop {
                match store
                    .propose_shard_command_once(FIRST_REGION, action.clone(), 0)
                    .await
                {
                    Some(outcome) => return outcome.took_effect,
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

    /// Lets time pass until the first replica has executed `step` since [`Self::pin`]. The command's sender does not know that yet.
    pub fn run_until_executed(&self, step: MoveStep) {
        self.run_until("the step of a move", || {
            self.scene.record.borrow().steps.contains(&step)
        });
    }

    /// Lets time pass until the first replica has executed the next `step` of a cross-Region transaction.
    pub fn run_until_next(&self, step: CommitStep) {
        self.scene.record.borrow_mut().commit_steps.clear();
        self.run_until("the step of a commit", || {
            self.scene.record.borrow().commit_steps.contains(&step)
        });
    }

    /// Makes the clients send cross-Region transactions nearly without a rest.
    pub fn hurry_transactions(&self) {
        self.scene.most_rest_ms.set(8);
    }

    /// The node that leads a Region in the highest term.
    pub fn leader(&self, region: u64) -> Option<u64> {
        let leaders = self
            .scene
            .running()
            .into_iter()
            .filter(|store| store.leads(RegionId(region)));
        leaders
            .max_by_key(|store| store.inspect(RegionId(region), |it| it.peer().term()))
            .map(|store| store.id.get())
    }

    /// Starts the clients of every node. They send requests until the cluster comes to rest.
    pub fn start_load(&self) {
        self.scene.has_load.set(true);
    }

    /// INCR of a register.
    pub fn increment(&self, key: u8) -> Outcome {
        self.complete(async move |store| store.perform(key, Client::Increment).await)
    }

    /// INCR of the counters.
    pub fn count(&self) {
        self.complete(async |store| store.count().await);
    }

    /// FLUSHDB of the counters.
    pub fn flush(&self) {
        self.complete(async |store| store.flush_counters().await);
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

    /// Cuts a node's power.
    pub fn crash(&self, store: u64) {
        self.scene.end(StoreId(store), &End::PowerFailed);
    }

    /// Cuts the power everywhere, right after the checkpoints under way are written.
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
        scene.ids().into_iter().for_each(|id| scene.end(id, &end));
        if scene.options.durability == Durability::Buffered {
            scene.jobs.borrow_mut().accept_loss();
            scene.histories.accept_loss();
            let mut history = scene.history.borrow_mut();
            history.assert_linearizable(scene.options.seed, scene.tasks.time_ns());
            history.forget();
            scene.record.borrow_mut().accept_loss();
            scene
                .first_register
                .set(scene.first_register.get() + REGISTERS);
        }
    }

    /// Starts the nodes that are down, unless they stay away.
    pub fn restart_all(&self) {
        for id in self.scene.ids() {
            if self.scene.store(id).is_none() && !self.scene.absent.borrow().contains(&id) {
                self.scene.start(id);
            }
        }
    }

    /// Repairs all faults and stops the clients. Waits until no work is left, and checks slots and replicas.
    pub fn come_to_rest(&self) {
        let scene = &self.scene;
        *scene.network.borrow_mut() = Network::new(NetworkFaults::RELIABLE);
        for id in scene.ids() {
            scene.node(id).borrow().fuse.clear();
        }
        scene.has_load.set(false);
        scene.absent.borrow_mut().clear();
        self.finish_stops();
        self.restart_all();
        self.until_rest();
        scene.check_rest();
    }

    pub(super) fn until_rest(&self) {
        let (scene, mut waited_ms) = (&self.scene, 0);
        while let Some(why) = scene.pending_work() {
            assert!(
                waited_ms < TIMEOUT_MS,
                "the cluster does not come to rest: {why}\n{}",
                self.describe()
            );
            if scene.running()[0].root().map().is_paused {
                self.order(Action::Pause(false));
            }
            self.run_ms(POLL_MS);
            self.retire_removed();
            waited_ms += POLL_MS;
        }
    }

    /// Comes to rest, writes every register once more, and checks the clients' whole history.
    pub fn finish(self) -> Summary {
        self.come_to_rest();
        for key in (self.scene.first_register.get()..).take(REGISTERS.into()) {
            assert!(
                (0..3).any(|_| matches!(self.increment(key), Outcome::Number(_))),
                "no write of register {key} succeeds at rest"
            );
        }
        self.count();
        self.complete(Store::check_pops);
        self.complete(Store::check_transactions);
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

/// Breaks a reference cycle: nodes and tasks refer to the scene that holds them.
impl Drop for ShardedWorld {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "in the sharded world of seed {}, at {} ms",
                self.scene.options.seed,
                self.scene.tasks.time_ns() / 1_000_000
            );
        }
        self.scene.clear();
    }
}
