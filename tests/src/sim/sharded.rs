//! The methods that tests call on a sharded cluster.

use std::ops::RangeInclusive;
use std::rc::Rc;

use storage::ids::{FIRST_REGION, RegionId};
use storage::level;
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Leaving, Owner};

use super::checks::{CommitStep, FIXED_DB, MoveStep, fixed_keys};
use super::clients::{REGISTERS, request_of};
use super::network::NetworkFaults;
use super::scene::Scene;
use super::store::Store;
use super::{Client, Options, Outcome, Summary, World};

/// The timeout for anything that a test waits for.
const TIMEOUT_MS: u64 = 20_000;

/// The time between checks of whether the cluster is at rest.
const POLL_MS: u64 = 20;

impl World {
    /// A cluster with a leader and some keys. It is not sharded yet, and its clients are quiet.
    pub fn with_keys(options: Options) -> Self {
        Self::bootstrap(Scene::new(options.for_sharding(), None))
    }

    pub(super) fn bootstrap(scene: Scene) -> Self {
        scene.network.borrow_mut().faults = NetworkFaults::RELIABLE;
        let world = Self::start(scene);
        world.wait_for("the floor", || world.level(1) >= level::PREVIOUS);
        world.write_fixed_keys();
        world.scene.network.borrow_mut().faults = world.scene.options.faults;
        world
    }

    pub(super) fn write_fixed_keys(&self) {
        let lines: Vec<_> = fixed_keys().map(|key| format!("SET {key} 1")).collect();
        self.complete(async move |store| {
            store.ask(request_of(FIXED_DB, &lines), lines.len()).await
        });
    }

    pub(super) fn wait_for(&self, what: &str, mut condition: impl FnMut() -> bool) {
        self.run_until(TIMEOUT_MS, what, |_| condition());
    }

    /// Runs `work` on a member that is up, and waits for it.
    pub(super) fn complete<F: Future + 'static>(
        &self,
        work: impl FnOnce(Rc<Store>) -> F,
    ) -> F::Output {
        self.complete_at(&self.any_store(), work)
    }

    pub(super) fn complete_at<F: Future + 'static>(
        &self,
        store: &Rc<Store>,
        work: impl FnOnce(Rc<Store>) -> F,
    ) -> F::Output {
        let mut done = store.spawn(work);
        self.wait_for("an answer", || !done.is_empty());
        done.try_recv().expect("it is there")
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
        self.wait_for("the step of a move", || {
            self.scene.record.borrow().steps.contains(&step)
        });
    }

    /// Lets time pass until the first replica has executed the next `step` of a cross-Region transaction.
    pub fn run_until_next(&self, step: CommitStep) {
        self.scene.record.borrow_mut().commit_steps.clear();
        self.wait_for("the step of a commit", || {
            self.scene.record.borrow().commit_steps.contains(&step)
        });
    }

    /// Makes the clients send cross-Region transactions nearly without a rest.
    pub fn hurry_transactions(&self) {
        self.scene.most_rest_ms.set(8);
    }

    /// The node that leads a Region in the highest term.
    pub fn leader_of(&self, region: u64) -> Option<u64> {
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

    /// Every replica of a Region writes a checkpoint. No time passes, so no log is synced for it.
    pub fn checkpoint_region(&self, region: u64) {
        for store in self.scene.running() {
            let worker = store.inspect(RegionId(region), |it| it.worker.clone());
            if let Some(Err(error)) = worker.map(|it| it.checkpoint_at_once()) {
                store.power_fails(&error);
            }
        }
    }

    /// Repairs all faults and stops the clients. Waits until no work is left, and checks slots and replicas.
    pub fn come_to_rest(&self) {
        self.repair();
        self.dismiss_lost();
        self.until_rest();
        self.scene.check_rest();
    }

    /// [`Self::come_to_rest`] if the world may shard, and [`Self::converge`] otherwise.
    pub(super) fn rest(&self) {
        match self.scene.options.may_shard {
            true => self.come_to_rest(),
            false => self.converge(),
        }
    }

    /// Removes the nodes that have lost their disk, after their replicas have moved away.
    fn dismiss_lost(&self) {
        let lost = || {
            self.stores()
                .into_iter()
                .find(|it| self.with_node(*it, |node| node.is_lost))
        };
        for _ in 0..100 {
            let Some(store) = lost() else {
                return;
            };
            self.kill(store);
            self.order(Action::Pause(false));
            self.order(Action::Leaving(Leaving {
                store,
                is_over: false,
            }));
            self.run_ms(500);
            self.retire_removed();
        }
        panic!(
            "a node that has lost its disk cannot be removed:\n{}",
            self.describe()
        );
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
        self.rest();
        for key in (self.scene.first_register.get()..).take(REGISTERS.into()) {
            assert!(
                (0..3).any(|_| matches!(self.increment(key), Outcome::Number(_))),
                "no write of register {key} succeeds at rest"
            );
        }
        self.count();
        self.complete(Store::check_pops);
        self.complete(Store::check_transactions);
        self.rest();
        self.check_changes();
        self.assert_linearizable();
        if self.scene.first_register.get() == 0 {
            self.assert_accounts();
        }
        let (root, history) = (self.any_store().root(), self.scene.history.take());
        Summary {
            acknowledged: history.acknowledged,
            swapped: history.swapped,
            changed: history.changed,
            compared: history.compared,
            member_changes: self.newest_members().conf_ver - 1,
            planned: root.map().last_move,
            ended: root
                .map()
                .last_region
                .saturating_sub(root.map().region_ids().count() as u64),
            ..self.scene.summary.take()
        }
    }
}
