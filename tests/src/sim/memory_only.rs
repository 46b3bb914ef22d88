//! `memory-only` in the world: the apply worker's part of it, clean stops, and the rules that sabotages break outside the disk.

use bytes::BytesMut;
use prost::Message as _;
use raft::eraftpb::MessageType;
use raftstore::{ApplyTask, Proposal};
use state_machine::{KeyState, framing};
use storage::engine::Durability;
use storage::ids::StoreId;
use storage::level::KEPT_DEFINITIONS;
use storage::peer_storage::{RESET_CONTEXT, is_stub};
use storage::proto::command::{RaftCmdRequest, RaftMessage, Request, SettingChange};

use super::replica::Running;
use super::sabotage::Sabotage;
use super::world::{Options, World};

/// So small that a fill of a few keys takes several steps and checkpoints, and a snapshot from memory several chunks.
pub(super) const CHECKPOINT_BYTES: usize = 6 << 10;

/// The setting that tests change.
const SETTING: &str = "maxmemory-samples";

impl Options {
    /// Three nodes with `memory-only yes`, and a reliable network.
    pub fn memory_only(seed: u64) -> Self {
        Self {
            memory_only: true,
            durability: Durability::Buffered,
            ..Self::new(seed)
        }
    }
}

impl World {
    /// Sets the directive for this node's next start.
    pub fn set_memory_only(&mut self, store: u64, is_on: bool) {
        self.node(store).memory_only = is_on;
    }

    /// Where this node has its keys. `None` while it is down.
    pub fn keys(&self, store: u64) -> Option<KeyState> {
        let running = self.nodes[&StoreId(store)].running.as_ref()?;
        Some(match running.peer().storage().lacks_keys() {
            true => KeyState::Lost,
            false => running.machine.memory_only().status().keys,
        })
    }

    /// Whether this node runs and has its keys.
    pub fn has_keys(&self, store: u64) -> bool {
        self.keys(store).is_some_and(|it| it != KeyState::Lost)
    }

    /// Waits until no member is a witness.
    pub fn wait_for_keys(&mut self) {
        self.run_until(20_000, "all members have their keys", |world| {
            world
                .member_nodes()
                .iter()
                .all(|node| world.has_keys(node.store.get()))
        });
    }

    /// Waits until all running nodes store stubs.
    pub fn wait_for_stubs(&mut self) {
        self.run_until(20_000, "all nodes store stubs", |world| {
            let mut running = world
                .nodes
                .values()
                .filter_map(|node| node.running.as_ref());
            running.all(|it| it.peer().storage().omits_data())
        });
    }

    /// How often the cluster has gone on empty.
    pub fn resets(&self) -> u64 {
        self.history.resets.len() as u64
    }

    /// SIGTERM: the node serves on until it has saved its keys, and then ends.
    pub fn stop(&mut self, store: u64) {
        tracing::info!(target: "sim", "{store} is to save its keys and stop");
        if let Some(running) = self.node(store).running.as_mut() {
            running.worker.stops = Some(running.machine.memory_only().save());
        }
    }

    pub(super) fn cancel_stop(&mut self, store: u64) {
        if let Some(running) = self.node(store).running.as_mut() {
            running.worker.stops = None;
        }
    }

    /// Changes a setting of the cluster, and waits until the leader has executed that.
    pub fn change_setting(&mut self, leader: u64, value: &str) {
        let change = SettingChange {
            name: SETTING.to_owned(),
            value: Some(value.to_owned()),
        };
        self.propose_and_forget(
            leader,
            Request {
                settings: vec![change],
                ..Request::default()
            },
        );
        self.run_until(1_000, "the setting is changed", |world| {
            world.setting(leader).as_deref() == Some(value)
        });
    }

    /// Proposes a command that changes functions or search indexes.
    pub fn define(&mut self, leader: u64, args: &[&str]) {
        let mut commands = BytesMut::new();
        framing::push(
            &mut commands,
            &Vec::from_iter(args.iter().map(|it| it.as_bytes())),
        );
        self.propose_and_forget(
            leader,
            Request {
                commands: commands.freeze(),
                needs_level: KEPT_DEFINITIONS.0,
                changes_definitions: true,
                ..Request::default()
            },
        );
    }

    /// Proposes a library with one function. Its name depends on `number`.
    pub fn load_library(&mut self, leader: u64, number: u64) {
        let code =
            format!("#!lua name=l{number}\nredis.register_function('f{number}', function() end)");
        self.define(leader, &["FUNCTION", "LOAD", &code]);
    }

    /// How many libraries and search indexes this running node has.
    pub fn definitions(&self, store: u64) -> (usize, usize) {
        let running = self.nodes[&StoreId(store)]
            .running
            .as_ref()
            .expect("it runs");
        let definitions = running.machine.dataset().read().definitions();
        (definitions.programs.len(), definitions.indexes.len())
    }

    fn propose_and_forget(&mut self, leader: u64, request: Request) {
        let proposal = Proposal::new(None, request, Box::new(|_| {}));
        self.with_router(StoreId(leader), |it| it.propose(proposal));
        self.settle(StoreId(leader));
    }

    /// The value of that setting on this node.
    pub fn setting(&self, store: u64) -> Option<String> {
        let dataset = self.nodes[&StoreId(store)]
            .running
            .as_ref()?
            .machine
            .dataset()
            .read();
        Some(
            dataset
                .catalog()
                .settings()
                .values
                .get(SETTING)?
                .value
                .clone(),
        )
    }

    /// Does a slice of the apply worker's background work.
    pub(super) fn tend_records(&mut self, store: StoreId) {
        self.read_snapshots_of(store);
        let Some(running) = self.node(store.get()).running.as_mut() else {
            return;
        };
        if running.worker.is_replacing {
            return;
        }
        if let Err(error) = running.load_and_clean() {
            return self.power_fails(store, &error);
        }
        let machine = &running.machine;
        machine.step_records(CHECKPOINT_BYTES);
        let state = machine.memory_only();
        if running.worker.stops.is_some() && (state.is_saved() || state.is_witness()) {
            self.finish_stop(store);
        } else if running.worker.checkpoint.is_none()
            && machine.awaits_checkpoint(&machine.dataset().read(), CHECKPOINT_BYTES)
        {
            self.start_checkpoint(store);
        }
    }

    fn finish_stop(&mut self, store: StoreId) {
        self.checkpoint(store.get());
        let Some(running) = self.node(store.get()).running.as_mut() else {
            return;
        };
        running.router.stop();
        let node = self.node(store.get());
        node.lost_tail = node.may_lack_tail();
        node.running = None;
        match node.process().flush() {
            Ok(()) => self.kill(store.get()),
            Err(error) => self.power_fails(store, &error),
        }
    }

    /// Tells the checkers of the Resets that this node has executed first.
    pub(super) fn note_resets(&mut self, store: StoreId) {
        let running = self.nodes[&store]
            .running
            .as_ref()
            .expect("it has just applied");
        for _ in self.resets()..running.machine.memory_only().status().resets {
            tracing::info!(target: "sim", "{store} has executed a Reset");
            self.history.note_reset(self.time_ns);
        }
    }
}

impl Running {
    /// Loads cold keys, and deletes obsolete records.
    pub(super) fn load_and_clean(&self) -> storage::Result<()> {
        let mut dataset = self.machine.dataset().write();
        if dataset.is_to_load_more() {
            dataset.load_again();
            dataset.load_next(64)?;
            dataset.promote(64, false)?;
        }
        if let Some(load) = dataset.next_load()? {
            let id = load.id();
            dataset.install_loaded(load.read(|_| ())?.expect("it has no limit"))?;
            dataset.end_load(id);
        }
        self.machine.note_cold(&dataset);
        // One thread runs both jobs, in the order in which they began.
        if self.worker.checkpoint.is_none()
            && let Some(cleanup) = dataset.next_cleanup()
        {
            let done = cleanup.run(self.peer().storage().engines().kv.as_ref())?;
            dataset.cleanup_done(done);
        }
        Ok(())
    }
}

/// Changes the entries that a replica is about to execute.
pub(super) fn break_task(task: &mut ApplyTask, replica: &Running, sabotage: Sabotage) {
    for entry in task.entries.iter_mut().map(|it| &mut it.entry) {
        let is_reset = entry.context == RESET_CONTEXT;
        match sabotage {
            Sabotage::IgnoreStubs if is_stub(entry) => entry.context.clear(),
            Sabotage::SkipReset if is_reset => entry.data.clear(),
            Sabotage::KeepTimeAtReset if is_reset && !replica.peer().is_leader() => {
                let mut reset = RaftCmdRequest::decode(entry.data.clone()).expect("an entry");
                reset.header.get_or_insert_default().now_ms =
                    replica.machine.dataset().read().now_ms();
                entry.data = reset.encode_to_vec().into();
            }
            _ => {}
        }
    }
}

/// Changes what a witness says about itself.
pub(super) fn break_message(envelope: &mut RaftMessage, sabotage: Sabotage) {
    let is_report = envelope
        .message
        .as_ref()
        .is_some_and(|it| it.msg_type == MessageType::MsgHeartbeatResponse as i32);
    match (sabotage, &mut envelope.log_end) {
        (Sabotage::ElectWitness, _) if !is_report => envelope.is_witness = false,
        (Sabotage::IgnoreEndOfWitness, Some(end)) if is_report => end.last_index = 0,
        _ => {}
    }
}
