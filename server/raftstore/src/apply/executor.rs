//! Chooses the thread that executes committed entries. Normally that is the apply worker. The Peer's driver executes a quick group of
//! entries itself. This saves two thread switches, and clients get their replies just as early.
//!
//! A leader's driver must send heartbeats, and a follower's driver must receive them. So the driver executes nothing that may be slow, and
//! waits only briefly for readers. If there are other nodes, it does not read from disk either: even a quick command may have to load
//! a large collection.
//!
//! A follower may postpone small tasks until its next tick, and execute them together. After each wait for the disk or the network, the
//! processor's caches are cold, so a few commands cost several times as much each as many do. Entries that need the worker wake it once.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use state_machine::Machine;
use storage::peer_storage::{InstallStep, SYNCED_CONTEXT};

use crate::apply::link::{ApplyMessage, ApplyProgress, WorkerLink};
use crate::apply::{Applied, ApplyTask, CommittedEntry};
use crate::queue::MpscQueue;

/// The kind of thread that drives the Peer, by the other work that it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DriverThread {
    /// The store thread, or an I/O thread that would otherwise wait for the network.
    Free,
    /// An I/O thread that has more requests to parse.
    Busy,
    /// Either thread, driving several Regions. Their workers can execute in parallel, but a single driver cannot.
    Several,
}

impl DriverThread {
    /// The largest task that the driver executes itself. For a free thread, that is a few hundred small commands: with 16 KB, INCR at -P 16
    /// was a sixth slower. With several Regions, it is about as much work as waking a worker and getting its report: with 1 KB, SETs at -P
    /// 1 took a fifth more CPU time.
    fn own_max_bytes(self) -> usize {
        match self {
            Self::Free => 64 << 10,
            Self::Busy => 16 << 10,
            Self::Several => 2_500,
        }
    }
}

/// The largest task with cold keys that the driver executes. It reads the disk under the exclusive lock; the worker reads before locking.
const OWN_MAX_COLD_BYTES: usize = 1 << 10;

/// How long the driver waits for readers to release the Region's lock. Then it leaves the task to the worker.
const OWN_TIMEOUT: Duration = Duration::from_millis(2);

/// The driver wakes the worker each time it has executed this many bytes of entries itself. The worker then checks whether a checkpoint is
/// due, or objects must be dropped from memory.
const WORKER_CHECKS_EVERY_BYTES: usize = 256 << 10;

/// Postponed entries are executed at once from this size on. More would delay the acknowledgement of the next entry.
const POSTPONED_MAX_BYTES: usize = 32 << 10;

/// Executes tasks on the driver's thread, or hands them to the worker.
pub(crate) struct Executor {
    machine: Machine,
    worker: Arc<MpscQueue<ApplyMessage>>,
    progress: Arc<ApplyProgress>,
    drives: DriverThread,
    /// Other nodes expect timely messages from the driver.
    has_others: bool,
    /// Whether nobody waits for the tasks that come now.
    may_postpone: bool,
    postponed: ApplyTask,
    /// Tasks that were handed to the worker and are not reported yet.
    in_flight: usize,
    /// How far the driver has executed since [`Executor::take_applied`].
    applied: Option<storage::Result<Applied>>,
    /// Bytes that the driver has executed since it last woke the worker.
    unseen_bytes: usize,
}

impl Executor {
    pub(crate) fn new(machine: Machine, worker: &WorkerLink) -> Self {
        Self {
            machine,
            worker: Arc::clone(&worker.inbox),
            progress: Arc::clone(&worker.progress),
            drives: DriverThread::Free,
            has_others: false,
            may_postpone: false,
            postponed: ApplyTask::default(),
            in_flight: 0,
            applied: None,
            unseen_bytes: 0,
        }
    }

    /// Sets the kind of the calling thread, and whether other nodes expect timely messages from it.
    pub(crate) fn driven_by(&mut self, drives: DriverThread, has_others: bool) {
        self.drives = drives;
        self.has_others = has_others;
    }

    /// Sets whether the next tasks may wait for later ones. If not, the postponed ones are executed.
    pub(crate) fn allow_postponing(&mut self, is_allowed: bool) {
        self.may_postpone = is_allowed;
        if !is_allowed && !self.postponed.entries.is_empty() {
            let task = std::mem::take(&mut self.postponed);
            self.execute_now(task);
        }
    }

    /// Executes a task, hands it to the worker, or postpones it.
    pub(crate) fn execute(&mut self, mut task: ApplyTask) {
        let is_plain = |it: &CommittedEntry| {
            it.callbacks.is_empty()
                && it.configuration.is_none()
                && it.entry.context != SYNCED_CONTEXT
        };
        let may_wait = self.may_postpone && task.entries.iter().all(is_plain);
        if !self.postponed.entries.is_empty() {
            self.postponed.entries.append(&mut task.entries);
            task = std::mem::take(&mut self.postponed);
        }
        match may_wait && task.size_bytes() < POSTPONED_MAX_BYTES {
            true => self.postponed = task,
            false => self.execute_now(task),
        }
    }

    /// Has the worker run a step of a snapshot's installation, after all tasks so far.
    pub(crate) fn install(&mut self, step: InstallStep) {
        self.hand_over_postponed();
        self.notify(ApplyMessage::Install(step));
    }

    fn hand_over_postponed(&mut self) {
        if !self.postponed.entries.is_empty() {
            let task = std::mem::take(&mut self.postponed);
            self.hand_over(task);
        }
    }

    fn execute_now(&mut self, task: ApplyTask) {
        let bytes = task.size_bytes();
        if bytes > self.drives.own_max_bytes()
            || task.takes_long()
            || self.in_flight > 0
            || (self.machine.may_be_cold() && self.may_read_too_much(&task, bytes))
            || self.progress.is_claimed.load(Ordering::Relaxed)
        {
            return self.hand_over(task);
        }
        let reserved = self.machine.reserved_bytes();
        match task.try_execute(&self.machine, OWN_TIMEOUT) {
            Ok(Ok(applied)) => {
                self.applied = applied.map(Ok).or(self.applied.take());
                self.progress.bytes.fetch_add(bytes, Ordering::Relaxed);
                self.unseen_bytes += bytes + self.machine.reserved_bytes().wrapping_sub(reserved);
                if self.unseen_bytes >= WORKER_CHECKS_EVERY_BYTES {
                    self.unseen_bytes = 0;
                    self.notify(ApplyMessage::Check);
                }
            }
            Ok(Err(task)) => self.hand_over(task),
            Err(error) => self.applied = Some(Err(error)),
        }
    }

    /// Whether a task of this size may read more from the disk than the driver should.
    fn may_read_too_much(&self, task: &ApplyTask, bytes: usize) -> bool {
        let is_cold = |entry: &CommittedEntry| self.machine.may_name_cold_key(&entry.entry.data);
        let is_disk_slow = self.machine.stats().disk_reads.are_slow();
        self.has_others
            || self.drives == DriverThread::Several
            || ((bytes > OWN_MAX_COLD_BYTES || is_disk_slow) && task.entries.iter().any(is_cold))
    }

    fn hand_over(&mut self, task: ApplyTask) {
        self.in_flight += 1;
        self.notify(ApplyMessage::Task(task));
    }

    pub(crate) fn notify(&self, message: ApplyMessage) {
        self.worker.push(message);
    }

    /// The worker has reported a task.
    pub(crate) fn reported(&mut self) {
        self.in_flight -= 1;
    }

    /// Returns how far the driver has executed, if it has executed anything since the last call. Call it after each task: an error is fatal.
    pub(crate) fn take_applied(&mut self) -> Option<storage::Result<Applied>> {
        self.applied.take()
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use keyspace::dataset::{Dataset, DatasetOptions};
    use parking_lot::RwLock;
    use prost::Message as _;
    use raft::eraftpb::Entry;
    use storage::engine::memory::MemoryEngine;
    use storage::ids::{FIRST_REGION, LogIndex};
    use storage::proto::command::{RaftCmdRequest, Request};

    use super::*;
    use state_machine::framing;

    fn executor() -> Executor {
        executor_on(MemoryEngine::new())
    }

    fn executor_on(engine: Arc<MemoryEngine>) -> Executor {
        let options = DatasetOptions::default();
        let dataset = Dataset::open(FIRST_REGION, engine, options);
        let dataset = Arc::new(RwLock::new(dataset.expect("an empty data set")));
        Executor::new(Machine::new(dataset), &WorkerLink::new(drop))
    }

    fn task(index: u64, value: &[u8], takes_long: bool) -> ApplyTask {
        let mut commands = BytesMut::new();
        framing::push(&mut commands, &[b"SET", b"key", value]);
        let request = Request {
            protocol: 2,
            commands: commands.freeze(),
            takes_long,
            ..Request::default()
        };
        let command = RaftCmdRequest {
            requests: vec![request],
            ..RaftCmdRequest::default()
        };
        let entry = Entry {
            index,
            term: 1,
            data: command.encode_to_vec().into(),
            context: if takes_long { "long".into() } else { "".into() },
            ..Entry::default()
        };
        ApplyTask {
            entries: vec![CommittedEntry {
                entry,
                callbacks: Vec::new(),
                timeline: Default::default(),
                configuration: None,
            }],
        }
    }

    const MAX_BYTES: usize = 64 << 10;

    /// Returns the index that the executor has applied itself, and the messages that it gave to the worker.
    fn outcome(executor: &mut Executor) -> (Option<LogIndex>, Vec<ApplyMessage>) {
        let mut given = Vec::new();
        executor.worker.take(&mut given, Duration::ZERO);
        let applied = executor.take_applied().transpose().expect("no error");
        (applied.map(|applied| applied.index), given)
    }

    #[test]
    fn quick_entries_are_executed_inline() {
        let mut executor = executor();
        executor.execute(task(1, b"value", false));
        let (applied, given) = outcome(&mut executor);
        assert_eq!(applied, Some(LogIndex(1)));
        assert!(given.is_empty());
    }

    #[test]
    fn the_worker_gets_slow_entries_and_all_that_follow_them() {
        let mut executor = executor();
        executor.execute(task(1, b"value", true));
        executor.execute(task(2, b"value", false));
        let (applied, given) = outcome(&mut executor);
        assert_eq!(applied, None);
        assert!(matches!(
            given[..],
            [ApplyMessage::Task(_), ApplyMessage::Task(_)]
        ));
        executor.reported();
        executor.reported();
        executor.execute(task(3, &[0; MAX_BYTES], false));
        assert!(
            matches!(outcome(&mut executor).1[..], [ApplyMessage::Task(_)]),
            "it is large"
        );
    }

    #[test]
    fn postponed_tasks_run_in_order_when_they_are_many_or_awaited() {
        let mut executor = executor();
        let execute = |executor: &mut Executor, task| {
            executor.execute(task);
            let applied = executor.take_applied().transpose().expect("no error");
            applied.map(|it| it.index.get())
        };
        executor.allow_postponing(true);
        assert_eq!(execute(&mut executor, task(1, b"value", false)), None);
        assert_eq!(execute(&mut executor, task(2, b"value", false)), None);
        executor.allow_postponing(false);
        assert_eq!(outcome(&mut executor).0, Some(LogIndex(2)));
        executor.allow_postponing(true);
        let half = [0; POSTPONED_MAX_BYTES / 2];
        assert_eq!(execute(&mut executor, task(3, &half, false)), None);
        assert_eq!(execute(&mut executor, task(4, &half, false)), Some(4));
        assert_eq!(execute(&mut executor, task(5, b"value", false)), None);
        executor.execute(task(6, b"value", true));
        executor.execute(task(7, b"value", false));
        executor.hand_over_postponed();
        let sizes = |message: &ApplyMessage| match message {
            ApplyMessage::Task(task) => task.entries.len(),
            _ => 0,
        };
        let given = outcome(&mut executor).1;
        assert_eq!(given.iter().map(sizes).collect::<Vec<_>>(), [3]);
    }

    #[test]
    fn a_busy_thread_executes_less() {
        let mut executor = executor();
        executor.driven_by(DriverThread::Busy, false);
        executor.execute(task(1, &[0; MAX_BYTES / 2], false));
        assert_eq!(outcome(&mut executor).1.len(), 1);
    }

    #[test]
    fn with_several_regions_the_worker_gets_entries_that_may_read_the_disk() {
        let mut executor = executor();
        let machine = executor.machine.clone();
        assert!(machine.may_be_cold(), "nothing is known yet");
        executor.driven_by(DriverThread::Free, true);
        executor.execute(task(1, b"value", false));
        assert_eq!(outcome(&mut executor).1.len(), 1);
        executor.reported();
        machine.note_cold(&machine.dataset().read());
        executor.execute(task(1, b"value", false));
        assert_eq!(outcome(&mut executor).0, Some(LogIndex(1)));
    }

    #[test]
    fn the_worker_gets_all_but_a_few_commands_on_cold_keys() {
        let engine = MemoryEngine::new();
        let mut executor = executor_on(engine.clone());
        executor.execute(task(1, &[0; OWN_MAX_COLD_BYTES], false));
        assert_eq!(outcome(&mut executor).0, Some(LogIndex(1)));
        let mut dataset = executor.machine.change();
        let checkpoint = dataset.freeze().expect("a key has changed");
        dataset.checkpoint_done(checkpoint.run(&*engine).expect("it is written"));
        assert_eq!(dataset.drop_all_clean(), 1);
        drop(dataset);
        executor.execute(task(2, &[0; OWN_MAX_COLD_BYTES], false));
        assert_eq!(outcome(&mut executor).1.len(), 1);
    }

    #[test]
    fn the_worker_gets_entries_that_readers_block() {
        let mut executor = executor();
        let machine = executor.machine.clone();
        let reader = machine.dataset().read();
        executor.execute(task(1, b"value", false));
        drop(reader);
        let (applied, given) = outcome(&mut executor);
        assert_eq!(applied, None);
        assert!(matches!(given[..], [ApplyMessage::Task(_)]));
    }

    #[test]
    fn the_worker_gets_all_entries_while_it_delays_some() {
        let mut executor = executor();
        executor.progress.is_claimed.store(true, Ordering::Relaxed);
        executor.execute(task(1, b"value", false));
        assert!(matches!(
            outcome(&mut executor).1[..],
            [ApplyMessage::Task(_)]
        ));
    }

    #[test]
    fn the_worker_gets_an_occasional_task_for_its_checks() {
        let mut executor = executor();
        let value = [0; MAX_BYTES / 2];
        let checks = (1..=8).map(|index| {
            executor.execute(task(index, &value, false));
            outcome(&mut executor).1.len()
        });
        assert_eq!(checks.sum::<usize>(), 1);
    }
}
