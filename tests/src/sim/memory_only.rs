//! The methods that tests of `memory-only` call: where keys are, clean stops, and the changes that witnesses execute.

use std::rc::Rc;

use state_machine::{KeyState, framing};
use storage::ids::{FIRST_REGION, StoreId};
use storage::proto::command::{Request, SettingChange};

use super::node::End;
use super::process::StoreProcess;
use super::replica::Running;
use super::store::Store;
use super::{Sabotage, World};

/// The setting that tests change.
const SETTING: &str = "maxmemory-samples";

impl Running {
    /// Begins to save the keys, and keeps them on disk from then on. Returns whether they are there, or are lost.
    fn save(&self) -> bool {
        let state = self.machine.memory_only();
        self.saves.borrow_mut().get_or_insert_with(|| state.save());
        self.worker.checkpoint();
        let dataset = self.machine.dataset().read();
        state.is_witness() || (state.is_saved() && !dataset.apply_state().is_partial)
    }
}

impl Store {
    /// SIGTERM: the node serves on until it has saved the keys of all its replicas, and then ends.
    async fn stop(self: Rc<Self>) -> storage::Result<()> {
        let is_wanted =
            |it: &&Running| it.region == FIRST_REGION || !self.breaks(Sabotage::SaveOnlyRoot);
        while (self
            .replicas
            .borrow()
            .values()
            .filter(is_wanted)
            .map(Running::save))
        .min()
            == Some(false)
        {
            self.scene.until_next_poll().await;
        }
        let workers = Vec::from_iter(
            self.replicas
                .borrow()
                .values()
                .map(|it| Rc::clone(&it.worker)),
        );
        workers.iter().try_for_each(|it| it.checkpoint_at_once())?;
        self.with_process(StoreProcess::flush)?;
        self.scene.end(self.id, &End::Killed);
        Ok(())
    }

    /// FUNCTION LOAD of a new library, which all Regions must have from then on.
    pub(super) async fn load_library(self: Rc<Self>) {
        let name = format!("kept{}", self.scene.tasks.time_ns());
        let request = Request {
            region: FIRST_REGION.get(),
            ..definition(&["FUNCTION", "LOAD", &library(&name)])
        };
        if self.log_in(FIRST_REGION, request).await.is_ok() {
            self.scene.losses.borrow_mut().libraries.push(name);
        }
    }
}

impl World {
    /// Sets the directive for this node's next start.
    pub fn set_memory_only(&self, store: u64, is_on: bool) {
        self.with_node(store, |node| node.memory_only = is_on);
    }

    /// Where this node has the Root's keys. `None` while it is down.
    pub fn keys(&self, store: u64) -> Option<KeyState> {
        self.try_root(store, |it| match it.peer().storage().lacks_keys() {
            true => KeyState::Lost,
            false => it.machine.memory_only().status().keys,
        })
    }

    /// Whether this node runs and has the Root's keys.
    pub fn has_keys(&self, store: u64) -> bool {
        self.keys(store).is_some_and(|it| it != KeyState::Lost)
    }

    /// Waits until no member is a witness.
    pub fn wait_for_keys(&self) {
        self.run_until(20_000, "all members have their keys", |world| {
            world.member_ids().iter().all(|it| world.has_keys(*it))
        });
    }

    /// Waits until all running nodes store stubs.
    pub fn wait_for_stubs(&self) {
        let omits = |store| self.try_root(store, |it| it.peer().storage().omits_data());
        self.run_until(20_000, "all nodes store stubs", |world| {
            world.stores().into_iter().filter_map(omits).all(|it| it)
        });
    }

    /// How often Regions have lost their keys.
    pub fn resets(&self) -> u64 {
        self.scene.summary.borrow().resets
    }

    /// Sends SIGTERM to a node, without waiting.
    pub fn stop(&self, store: u64) {
        tracing::info!(target: "sim", "{store} is to save its keys and stop");
        if let Some(store) = self
            .scene
            .store(StoreId(store))
            .filter(|it| !it.is_stopping.replace(true))
        {
            store.spawn_on_disk(Store::stop);
        }
    }

    /// Stops these nodes cleanly, all at once.
    pub fn stop_all(&self, stores: &[u64]) {
        stores.iter().for_each(|it| self.stop(*it));
        self.wait_for("the end of the nodes", || {
            stores.iter().all(|it| !self.is_up(*it))
        });
    }

    /// Changes a setting of the cluster, and waits until the leader has executed that.
    pub fn change_setting(&self, leader: u64, value: &str) {
        let settings = vec![SettingChange {
            name: SETTING.to_owned(),
            value: Some(value.to_owned()),
        }];
        self.propose_and_forget(
            leader,
            Request {
                settings,
                ..Request::default()
            },
        );
        self.run_until(1_000, "the setting is changed", |world| {
            world.setting(leader).as_deref() == Some(value)
        });
    }

    /// The value of that setting on this node.
    pub fn setting(&self, store: u64) -> Option<String> {
        let settings = self.try_root(store, |it| {
            it.machine.dataset().read().catalog().settings().clone()
        })?;
        Some(settings.values.get(SETTING)?.value.clone())
    }

    /// Proposes a command that changes functions or search indexes.
    pub fn define(&self, leader: u64, args: &[&str]) {
        self.propose_and_forget(leader, definition(args));
    }

    /// Proposes a library with one function. Its name depends on `number`.
    pub fn load_library(&self, leader: u64, number: u64) {
        self.define(
            leader,
            &["FUNCTION", "LOAD", &library(&format!("l{number}"))],
        );
    }

    /// FUNCTION LOAD. From now on, all Regions must have the library when they are at rest.
    pub fn keep_library(&self) {
        self.complete(Store::load_library);
    }

    /// How many libraries and search indexes this running node has.
    pub fn definitions(&self, store: u64) -> (usize, usize) {
        let definitions = self.root(store, |it| it.machine.dataset().read().definitions());
        (definitions.programs.len(), definitions.indexes.len())
    }
}

fn library(name: &str) -> String {
    format!("#!lua name={name}\nredis.register_function('{name}', function() end)")
}

fn definition(args: &[&str]) -> Request {
    let commands = framing::of([args]);
    Request {
        commands,
        changes_definitions: true,
        ..Request::default()
    }
}
