//! `memory-only` in a sharded world: the apply worker's part of it, crashes of majorities, and clean stops.

use std::ops::RangeInclusive;
use std::rc::Rc;

use bytes::BytesMut;
use state_machine::{KeyState, framing};
use storage::ids::{FIRST_REGION, RegionId, StoreId};
use storage::proto::command::Request;
use storage::shard::commit::COORDINATOR_SLOT;

use super::ShardedWorld;
use super::clients::{outcome_of, request_of};
use super::store::Store;
use crate::sim::client::key_name;
use crate::sim::memory_only::CHECKPOINT_BYTES;
use crate::sim::power::End;
use crate::sim::process::StoreProcess;
use crate::sim::replica::Running;
use crate::sim::{Client, Outcome, Sabotage};

impl Store {
    /// Does a slice of a replica's background work.
    pub(super) fn tend_records(self: &Rc<Self>, region: RegionId) -> storage::Result<()> {
        let tend = |it: &Running| -> storage::Result<bool> {
            if it.worker.is_replacing {
                return Ok(false);
            }
            it.load_and_clean()?;
            it.machine.step_records(CHECKPOINT_BYTES);
            let dataset = it.machine.dataset().read();
            Ok(it.worker.checkpoint.is_none()
                && it.machine.awaits_checkpoint(&dataset, CHECKPOINT_BYTES))
        };
        if self.inspect(region, tend).transpose()? == Some(true) {
            self.checkpoint(region);
        }
        Ok(())
    }

    /// SIGTERM: the node serves on until it has saved the keys of all its replicas, and then ends.
    async fn stop(self: Rc<Self>) -> storage::Result<()> {
        let is_saved = |it: &mut Running| {
            let state = it.machine.memory_only();
            it.worker.stops.get_or_insert_with(|| state.save());
            let dataset = it.machine.dataset().read();
            let is_durable = !dataset.apply_state().is_partial && !dataset.is_checkpointing();
            state.is_witness() || (state.is_saved() && is_durable)
        };
        let is_wanted =
            |it: &&mut Running| it.region == FIRST_REGION || !self.breaks(Sabotage::SaveOnlyRoot);
        while (self
            .replicas
            .borrow_mut()
            .values_mut()
            .filter(is_wanted)
            .map(is_saved))
        .min()
            == Some(false)
        {
            for region in self.regions() {
                self.checkpoint(region);
            }
            self.scene.until_next_poll().await;
        }
        self.with_process(StoreProcess::flush)?;
        self.scene.end(self.id, &End::Killed);
        Ok(())
    }

    /// FUNCTION LOAD of a new library, as a sharded cluster sends it to the Root.
    pub(super) async fn load_library(self: Rc<Self>) {
        let (name, mut commands) = (format!("l{}", self.scene.tasks.time_ns()), BytesMut::new());
        let code = format!("#!lua name={name}\nredis.register_function('{name}', function() end)");
        framing::push(&mut commands, &[b"FUNCTION", b"LOAD", code.as_bytes()]);
        let request = Request {
            commands: commands.freeze(),
            region: FIRST_REGION.get(),
            changes_definitions: true,
            ..request_of(0, &[])
        };
        if self.log_in(FIRST_REGION, request).await.is_ok() {
            self.scene.losses.borrow_mut().libraries.push(name);
        }
    }
}

impl ShardedWorld {
    /// Sets the directive for this node's next start.
    pub fn set_memory_only(&self, store: u64, is_on: bool) {
        self.scene.node(StoreId(store)).borrow_mut().memory_only = is_on;
    }

    /// Where the running replicas of the Regions that have slots keep their keys.
    pub fn key_states(&self) -> Vec<KeyState> {
        let mut states = Vec::new();
        for store in self.scene.running() {
            let replicas = store.replicas.borrow();
            let in_use = replicas
                .values()
                .filter(|it| !it.machine.shard().slots().is_empty());
            states.extend(in_use.map(|it| it.machine.memory_only().status().keys));
        }
        states
    }

    /// Waits until all [`Self::key_states`] are `state`.
    pub fn until_keys_are(&self, state: KeyState) {
        self.run_until("the state of all keys", || {
            self.key_states().iter().all(|it| *it == state)
        });
    }

    /// How often Regions have lost their keys.
    pub fn resets(&self) -> u64 {
        self.scene.summary.borrow().resets
    }

    /// How often a Region has lost its keys, as one of its replicas knows it.
    pub fn resets_of(&self, region: u64) -> u64 {
        let stores = self.scene.running();
        let machine = stores.iter().find_map(|it| it.machine(RegionId(region)));
        machine.expect("a replica").memory_only().status().resets
    }

    /// The Region that coordinates transactions.
    pub fn coordinator(&self) -> u64 {
        self.scene.running()[0]
            .root()
            .owners()
            .of(COORDINATOR_SLOT)
            .region
    }

    /// The slots from the first to the last one of a Region.
    pub fn slots_of(&self, region: u64) -> RangeInclusive<u32> {
        let slots = self.scene.running()[0]
            .root()
            .owners()
            .slots_of(RegionId(region));
        let ranges = slots.ranges();
        ranges[0].first..=ranges[ranges.len() - 1].last
    }

    /// Kills a node's process. Its disk keeps all that was written.
    pub fn kill(&self, store: u64) {
        self.scene.end(StoreId(store), &End::Killed);
    }

    /// Kills the leader of a Region and further nodes that have it, `count` nodes in all.
    pub fn kill_replicas(&self, region: u64, count: usize) {
        let (mut stores, leader) = (self.stores_with(region), self.leader(region));
        stores.sort_by_key(|it| Some(*it) != leader);
        stores.into_iter().take(count).for_each(|it| self.kill(it));
    }

    /// Sends SIGTERM to a node, without waiting.
    pub(super) fn begin_stop(&self, store: StoreId) {
        if let Some(store) = self.scene.store(store) {
            store.spawn(Store::stop);
        }
    }

    /// Waits until the nodes that have got SIGTERM have ended.
    pub(super) fn finish_stops(&self) {
        if !self.scene.options.memory_only {
            return;
        }
        let is_stopping = |store: &Rc<Store>| {
            let replicas = store.replicas.borrow();
            replicas.values().any(|it| it.worker.stops.is_some())
        };
        // A stop begins at its task's first turn.
        self.run_ms(1);
        self.run_until("the end of the stopping nodes", || {
            !self.scene.running().iter().any(is_stopping)
        });
    }

    /// Stops these nodes cleanly, all at once.
    pub fn stop(&self, stores: &[u64]) {
        stores.iter().for_each(|it| self.begin_stop(StoreId(*it)));
        self.run_until("the end of the nodes", || {
            stores
                .iter()
                .all(|it| self.scene.store(StoreId(*it)).is_none())
        });
    }

    /// FUNCTION LOAD. From now on, all Regions must have the library when they are at rest.
    pub fn load_library(&self) {
        self.complete(Store::load_library);
    }

    /// WATCH and GET of a register, then `between`, then MULTI, SET and EXEC. Only the log checks the watch, so its node may restart.
    pub fn swap_across_restart(&self, key: u8, between: impl FnOnce()) -> Outcome {
        let demand = self.complete(async move |store| {
            let watch = store.watch_key(0, &key_name(key)).await?;
            store.demand_of(&watch)
        });
        between();
        let request = Request {
            transaction: Some(Box::new(demand.expect("WATCH is answered"))),
            ..request_of(0, &[format!("SET {} 7", key_name(key))])
        };
        outcome_of(&self.complete(async |store| store.ask(request, 1).await)[0])
    }

    /// Sends INCR of a register from a node without a replica. Its leader executes it, and restarts before the reply arrives.
    pub fn increment_while_leader_restarts(&self, key: u8) {
        let region = self.region_of(key);
        let (stores, leader) = (
            self.stores_with(region),
            self.leader(region).expect("a leader"),
        );
        let running = self.scene.running();
        let origin = running.iter().find(|it| !stores.contains(&it.id.get()));
        let origin = origin.expect("a node without a replica");
        let machine = self
            .scene
            .store(StoreId(leader))
            .and_then(|it| it.machine(RegionId(region)));
        let changes = || {
            machine
                .as_ref()
                .map(|it| it.dataset().read().stats().changes)
        };
        let before = changes();
        let mut done = origin.spawn(async move |store| store.perform(key, Client::Increment).await);
        self.run_until("the increment", || changes() != before);
        // Only the former leader can tell the origin about the request.
        let mut network = self.scene.network.borrow_mut();
        for other in stores.into_iter().filter(|it| *it != leader) {
            network.cut(origin.id, StoreId(other));
        }
        drop(network);
        self.kill(leader);
        self.restart_all();
        self.run_ms(1_200);
        self.scene.network.borrow_mut().heal();
        self.run_until("an answer", || done.try_recv().is_ok());
    }

    /// Reads a register by a script that is undone once.
    pub fn read_by_undone_script(&self, key: u8) {
        self.complete(async move |store| store.read_by_undone_script(key).await);
    }
}
