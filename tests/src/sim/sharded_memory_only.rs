//! The methods that tests of a sharded `memory-only` cluster call: crashes of majorities, and the requests that meet them.

use std::ops::RangeInclusive;

use base::session::RegionWatch;
use state_machine::KeyState;
use storage::ids::{RegionId, StoreId};
use storage::proto::command::{Request, Transaction};
use storage::shard::commit::COORDINATOR_SLOT;

use super::World;
use super::client::key_name;
use super::clients::{outcome_of, request_of};
use super::{Client, Outcome};

impl World {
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
        self.wait_for("the state of all keys", || {
            self.key_states().iter().all(|it| *it == state)
        });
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

    /// Kills the leader of a Region and further nodes that have it, `count` nodes in all.
    pub fn kill_replicas(&self, region: u64, count: usize) {
        let (mut stores, leader) = (self.stores_with(region), self.leader_of(region));
        stores.sort_by_key(|it| Some(*it) != leader);
        stores.into_iter().take(count).for_each(|it| self.kill(it));
    }

    /// WATCH and GET of a register, then `between`, then MULTI, SET and EXEC. Only the log checks the watch, so its node may restart.
    pub fn swap_across_restart(&self, key: u8, between: impl FnOnce()) -> Outcome {
        let demand = self.complete(async move |store| {
            let watch = store.watch_key(0, &key_name(key)).await?;
            let RegionWatch::Here(here) = &watch.0[0] else {
                return None;
            };
            let machine = store.machine(here.region())?;
            let known = machine.dataset().read().unchanged_up_to(here)?;
            Some(Transaction {
                unchanged_up_to: known.get(),
                watched: here.keys(),
                last_commit: here.last_commit,
                ..Transaction::default()
            })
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
            self.leader_of(region).expect("a leader"),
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
        self.wait_for("the increment", || changes() != before);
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
        self.wait_for("an answer", || done.try_recv().is_ok());
    }

    /// Reads a register by a script that is undone once.
    pub fn read_by_undone_script(&self, key: u8) {
        self.complete(async move |store| store.read_by_undone_script(key).await);
    }
}
