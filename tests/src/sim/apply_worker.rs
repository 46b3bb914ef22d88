//! The apply worker of the world: it executes what the driver hands over, writes checkpoints and loads keys, each at a random time.

use std::sync::atomic::Ordering;
use std::time::Duration;

use raftstore::{ApplyReport, ApplyTask};
use rand::RngExt as _;
use storage::ids::{FIRST_REGION, LogIndex, StoreId};
use storage::peer_storage::read::stored_entries;

use super::memory_only::break_task;
use super::node::{AppliedEntry, draw_anew, entries_of, lose_command};
use super::replica::Work;
use super::sabotage::Sabotage;
use super::world::{SimEvent, TICK_MS, World};

/// The number of applied tasks in 1000 after which a checkpoint starts.
const CHECKPOINT_PERMILLE: u32 = 60;

/// The duration of a read of a cold key while [`World::stall_reads`] is in effect.
const SLOW_READ: Duration = Duration::from_millis(20);

impl World {
    /// Stalls this node's apply worker for `ms`. Its Peer keeps running.
    pub fn stall_apply(&mut self, store: u64, ms: u64) {
        self.node(store).applies_from_ns = self.time_ns + ms * 1_000_000;
    }

    /// This node's apply worker waits for `ms` for reads of cold keys.
    pub fn stall_reads(&mut self, store: u64, ms: u64) {
        self.stall_apply(store, ms);
        let machine = &self.node(store).running.as_ref().expect("it runs").machine;
        machine.cold_flag().store(true, Ordering::Relaxed);
        while !machine.stats().disk_reads.are_slow() {
            machine.stats().disk_reads.note_if(SLOW_READ, || true);
        }
    }

    /// Finishes a checkpoint under way on this node, then starts another and finishes it.
    pub fn checkpoint(&mut self, store: u64) {
        self.finish_checkpoint(StoreId(store));
        if let Some(running) = self.node(store).running.as_mut() {
            running.freeze();
        }
        self.finish_checkpoint(StoreId(store));
        self.settle(StoreId(store));
    }

    /// Keeps the driver from executing entries itself, if the worker is to delay or to change them.
    pub(super) fn claim_entries(&self, store: StoreId) {
        let node = &self.nodes[&store];
        let is_claimed = node.is_wrong
            || node.applies_from_ns > self.time_ns
            || self.options.sabotage != Sabotage::None;
        if let Some(running) = &node.running {
            running.link.claim_entries(is_claimed);
        }
    }

    /// Takes the work that the driver has handed over, and checks the entries that it has executed itself.
    pub(super) fn follow_driver(&mut self, store: StoreId) {
        let running = self.node(store.get()).running.as_mut().expect("it runs");
        let has_work = running.receive_work();
        let (checked, applied) = (running.worker.checked, running.executed());
        if applied > checked {
            let raft = &*self.nodes[&store].raft;
            let entries = stored_entries(raft, FIRST_REGION, checked.next(), applied.next());
            let entries = entries.map(|entry| AppliedEntry::of(&entry.expect("the engine works")));
            self.after_apply(store, entries.collect());
        }
        if has_work {
            self.schedule_apply(store);
        }
    }

    /// Does the oldest work of the node's worker.
    pub(super) fn apply_one(&mut self, store: StoreId) {
        let sabotage = self.options.sabotage;
        let running = self.node(store.get()).running.as_mut().expect("it runs");
        let (work, has_more) = (
            running.worker.queue.pop_front(),
            !running.worker.queue.is_empty(),
        );
        match work.expect("it was scheduled for its work") {
            Work::Task(task) => self.execute_task(store, task),
            Work::Install(step) => {
                if let Err(error) = running.install(&step, sabotage) {
                    self.power_fails(store, &error);
                }
            }
        }
        if has_more {
            self.schedule_apply(store);
        }
    }

    fn execute_task(&mut self, store: StoreId, mut task: ApplyTask) {
        let (sabotage, entries) = (self.options.sabotage, entries_of(&task));
        let node = self.node(store.get());
        let running = node.running.as_mut().expect("it runs");
        if running.worker.forgets {
            running.worker.forgets = !lose_command(&mut task);
        }
        if sabotage == Sabotage::ApplyAtRandom {
            draw_anew(&mut task, store);
        }
        break_task(&mut task, running, sabotage);
        match task.execute(&running.machine) {
            Ok(applied) => running.link.report(ApplyReport::Applied(applied)),
            Err(error) => {
                assert!(node.is_wrong, "{store} cannot apply: {error}");
                return self.crash(store.get());
            }
        }
        self.after_apply(store, entries);
    }

    /// Runs the checkers on entries that either thread has executed.
    fn after_apply(&mut self, store: StoreId, entries: Vec<AppliedEntry>) {
        let node = self.node(store.get());
        let running = node.running.as_mut().expect("it runs");
        running.worker.checked = LogIndex(entries.last().expect("the log has them").index);
        assert!(
            running.machine.dataset().read().level() <= node.executes,
            "{store} is to execute what its version does not know"
        );
        self.assert_one_history(store, entries);
        self.note_resets(store);
        self.assert_not_ahead_of_lease(store);
        if self.rng.random_ratio(CHECKPOINT_PERMILLE, 1000) {
            self.start_checkpoint(store);
        }
        self.checkpoint_configuration(store);
    }

    fn schedule_apply(&mut self, store: StoreId) {
        let stalled_ns = (self.nodes[&store].applies_from_ns).saturating_sub(self.time_ns);
        let after_ns = stalled_ns + self.rng.random_range(0..500_000);
        self.schedule_own(store, after_ns, SimEvent::Apply);
    }

    /// Does a slice of the worker's background work, and schedules the next one.
    pub(super) fn upkeep(&mut self, store: StoreId) {
        self.schedule_own(store, TICK_MS * 1_000_000, SimEvent::Upkeep);
        let node = &self.nodes[&store];
        if self.options.memory_only {
            self.tend_records(store);
        } else if node.applies_from_ns <= self.time_ns {
            // The driver executes entries itself only if no key is cold.
            let machine = &node.running.as_ref().expect("it runs").machine;
            let mut dataset = machine.dataset().write();
            dataset.load_next(2).expect("the engine works");
            machine.note_cold(&dataset);
        }
    }

    pub(super) fn start_checkpoint(&mut self, store: StoreId) {
        if let Some(running) = self.node(store.get()).running.as_mut() {
            running.freeze();
        }
        let after_ns = self.rng.random_range(0..50_000_000);
        self.schedule_own(store, after_ns, SimEvent::Checkpoint);
    }

    /// A new configuration is checkpointed as soon as no other checkpoint is under way, as the apply worker does.
    fn checkpoint_configuration(&mut self, store: StoreId) {
        let running = self.node(store.get()).running.as_ref();
        let waits = running.is_some_and(|running| {
            running.worker.checkpoint.is_none()
                && !running.worker.is_replacing
                && running.machine.dataset().read().has_new_configuration()
        });
        if waits {
            self.start_checkpoint(store);
        }
    }

    pub(super) fn finish_checkpoint(&mut self, store: StoreId) {
        let Some(running) = self.node(store.get()).running.as_mut() else {
            return;
        };
        match running.finish_checkpoint() {
            Ok(()) => self.checkpoint_configuration(store),
            Err(error) => self.power_fails(store, &error),
        }
    }
}
