//! A running replica: the handles of its Peer, and the simulation's stand-in for its apply worker.

use std::cell::{Ref, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use keyspace::dataset::{Checkpoint, CheckpointDone, Dataset, DatasetOptions, FlushedRecords};
use node::region::replica::Turns;
use raftstore::{ApplyMessage, ApplyReport, ApplyTask, EventLoop, Peer, RaftRouter, WorkerLink};
use state_machine::{Machine, SaveGuard};
use storage::engine::Reader as _;
use storage::engine::memory::MemoryEngine;
use storage::ids::{LogIndex, RegionId};
use storage::peer_storage::InstallStep;
use storage::proto::shard::SlotRange;
use storage::snapshot::ValueSink;

use super::memory_only::CHECKPOINT_BYTES;
use super::node::HASH_SEED;
use super::process::unless_power_fails;
use super::sabotage::{Sabotage, is_record_of_key};

/// What the driver has handed to the apply worker.
pub(super) enum Work {
    Task(ApplyTask),
    Install(InstallStep),
}

/// The state of a replica from the node's start to its crash.
pub(super) struct Running {
    pub(super) event_loop: Rc<RefCell<EventLoop>>,
    pub(super) region: RegionId,
    pub(super) router: RaftRouter,
    pub(super) link: WorkerLink,
    /// 0 unless the Region is placed.
    pub(super) replica_id: u64,
    pub(super) machine: Machine,
    pub(super) turns: Rc<Turns>,
    pub(super) kv: Arc<MemoryEngine>,
    pub(super) worker: Worker,
}

/// The state of a replica's apply worker.
#[derive(Default)]
pub(super) struct Worker {
    pub(super) queue: VecDeque<Work>,
    pub(super) checkpoint: Option<Checkpoint>,
    /// A snapshot is being installed, so nothing else may be written to the kv engine.
    pub(super) is_replacing: bool,
    /// The checkers have seen the entries up to this index.
    pub(super) checked: LogIndex,
    /// Apply skips the next command, as a bug or faulty memory might.
    pub(super) forgets: bool,
    /// Set while the node saves its keys in order to stop.
    pub(super) stops: Option<SaveGuard>,
    /// If the checkpoint under way ends a fill, the digest of the memory when it began.
    filled_digest: Option<u64>,
}

impl Running {
    /// The Peer, to be inspected. Its inputs go through the router.
    pub(super) fn peer(&self) -> Ref<'_, Peer> {
        Ref::map(self.event_loop.borrow(), |it| {
            it.peer(self.region).expect("the Peer runs")
        })
    }

    /// The last entry whose effect a read sees. The Peer learns of it a little later.
    pub(super) fn executed(&self) -> LogIndex {
        LogIndex(self.machine.dataset().read().apply_state().applied_index)
    }

    /// Queues the driver's new work. Returns true if the worker was idle and has work now.
    pub(super) fn receive_work(&mut self) -> bool {
        let (was_idle, mut messages) = (self.worker.queue.is_empty(), Vec::new());
        self.link.take(&mut messages, Duration::ZERO);
        let work = messages.into_iter().filter_map(|message| match message {
            ApplyMessage::Task(task) => Some(Work::Task(task)),
            ApplyMessage::Install(step) => Some(Work::Install(step)),
            _ => None,
        });
        self.worker.queue.extend(work);
        was_idle && !self.worker.queue.is_empty()
    }

    /// Runs a step of a snapshot's installation, after the checkpoint that is under way. An error means that the power has failed.
    pub(super) fn install(
        &mut self,
        step: &InstallStep,
        sabotage: Sabotage,
    ) -> storage::Result<()> {
        self.finish_checkpoint()?;
        let result = unless_power_fails(step.run())?;
        if result.is_ok() {
            self.worker.is_replacing = !step.is_last();
        }
        if result.is_ok() && step.is_last() {
            let mut dataset = self.machine.dataset().write();
            *dataset = open_dataset_with(self.region, &self.kv, step.take_values())?;
            self.worker.checked = dataset.checkpoint_index();
            self.machine.note_cold(&dataset);
            self.machine.note_replaced(&dataset)?;
            if sabotage != Sabotage::KeepPendingRequests {
                self.machine.pending_requests().forget();
            }
        }
        self.link.report(ApplyReport::Installed(result));
        Ok(())
    }

    /// Begins a checkpoint, unless one is under way or a snapshot is being installed.
    pub(super) fn freeze(&mut self) {
        let worker = &mut self.worker;
        if worker.checkpoint.is_none() && !worker.is_replacing {
            let mut dataset = self.machine.dataset().write();
            let ends_fill = dataset.has_all_records() && dataset.apply_state().is_partial;
            worker.filled_digest = ends_fill.then(|| dataset.digest().expect("a digest"));
            worker.checkpoint = self.machine.freeze(&mut dataset, CHECKPOINT_BYTES);
        }
    }

    /// Writes the checkpoint that is under way, if any.
    pub(super) fn finish_checkpoint(&mut self) -> storage::Result<()> {
        let Some(checkpoint) = self.worker.checkpoint.take() else {
            return Ok(());
        };
        let done = checkpoint.run(&*self.peer().storage().engines().kv)?;
        self.checkpoint_done(done)
    }

    fn checkpoint_done(&self, done: CheckpointDone) -> storage::Result<()> {
        let mut dataset = self.machine.dataset().write();
        self.machine.checkpoint_done(&mut dataset, done);
        if let Some(digest) = self.worker.filled_digest {
            // A digest would miss an old record in a slot without keys.
            let (durable, flushed) = (dataset.durable()?, FlushedRecords::default());
            dataset.set_obsolete(flushed.clone());
            let records = self.kv.scan(b"", b"").flatten();
            let keys = records
                .filter(|(key, value)| is_record_of_key(key) && !flushed.is_obsolete(key, value));
            assert_eq!(
                (durable.digest()?, keys.count() as u64),
                (digest, durable.count_keys_in(&[SlotRange::ALL])),
                "a full checkpoint differs from the memory"
            );
        }
        (self.link).report(ApplyReport::Checkpointed(dataset.checkpoint_index()));
        Ok(())
    }
}

pub(super) fn open_dataset(region: RegionId, kv: &Arc<MemoryEngine>) -> storage::Result<Dataset> {
    open_dataset_with(region, kv, None)
}

fn open_dataset_with(
    region: RegionId,
    kv: &Arc<MemoryEngine>,
    values: Option<Box<dyn ValueSink>>,
) -> storage::Result<Dataset> {
    let options = DatasetOptions {
        hash_seed: HASH_SEED,
        ..DatasetOptions::default()
    };
    Dataset::open_with(region, kv.clone(), options, values)
}
