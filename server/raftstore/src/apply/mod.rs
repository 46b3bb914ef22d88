//! The apply worker: executes committed entries on the Region's memory, and replies. It also has keys loaded, drops keys, and starts checkpoints.

pub(crate) mod budget;
pub(crate) mod checkpoint;
pub(crate) mod executor;
pub(crate) mod host;
pub(crate) mod idle;
pub(crate) mod link;
mod loader;
pub(crate) mod memory_budget;
pub(crate) mod read_ahead;
mod task;
#[cfg(test)]
mod tests;
pub(crate) mod timeline;
mod warm_up;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use keyspace::dataset::{Checkpoint, CheckpointDone, Dataset, Garbage, Resource};
use os::{allocator, beat};
use parking_lot::RwLock;
use state_machine::{FULL_BYTES, Machine};
use storage::engine::{DeadPart, Engine};
use storage::ids::LogIndex;
use storage::peer_storage::InstallStep;
use storage::snapshot::ValueSink;
use storage::sum::SumShare;

pub use self::task::{Applied, ApplyTask, Callback, CommittedEntry, Configuration, ReadCallback};
pub(crate) use self::task::{bind_resp_term, membership_response};
use crate::apply::budget::{ApplyBudget, RegionBudget};
use crate::apply::checkpoint::CheckpointJob;
use crate::apply::host::{Background, WorkerHost};
use crate::apply::idle::{IdleWatch, IdleWork};
use crate::apply::link::{ApplyMessage, ApplyReport, WorkerLink};
use crate::apply::read_ahead::ApplyReadAhead;
use crate::apply::warm_up::WarmUp;
use crate::config::StoreOptions;
use crate::fatal::fatal;

/// The most records that are promoted between two checks of the inbox.
const UPKEEP_BUDGET: usize = 256;

/// The most objects that are dropped at once.
const DROP_BUDGET: usize = 1024;

/// How often an idle worker checks the age of the write set, and polls for keys that reads have loaded.
const IDLE: Duration = Duration::from_millis(100);

/// After this long without work, the worker polls only at each [`beat::SLOW`], unless there may be cold keys.
const SLOW_POLL_AFTER: Duration = Duration::from_secs(2);

/// How often a worker does a slice of upkeep while it is never idle, or while keys are loaded.
const UPKEEP_INTERVAL: Duration = Duration::from_millis(5);

/// How often the worker checks whether many records on disk are dead. A flush, the deletion of a large collection, or any checkpoint on a
/// full disk triggers the check at once.
const RECLAIM_INTERVAL: Duration = Duration::from_secs(60);

/// After the last checkpoint, a flush or a pending copy waits at most this long for the next one: both hold disk space until they are
/// durable. New users get the same limit, so that a starting node finds them before it replays the log. So do all changes
/// above `maxdisk`, because only a checkpoint shows that deletions have made room. So do search indexes with `memory-only`, because the log
/// does not keep those that a script has defined.
const URGENT_INTERVAL: Duration = Duration::from_secs(1);

/// A cache may lack keys after a full load, because they were changing just then. It scans for them again after this time.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// The longest time for which loading keys delays the next task.
const LONGEST_LOADING: Duration = Duration::from_millis(250);

/// The stubs after which a checkpoint is due. They take a few megabytes in the memtable of the log.
const MOST_STUBS: u64 = 16 << 10;

/// Opens the Region's memory from the kv engine, and from the values of a snapshot from memory: see [`Dataset::open_with`].
pub type OpenDataset =
    Arc<dyn Fn(Option<Box<dyn ValueSink>>) -> storage::Result<Dataset> + Send + Sync>;

/// What a worker does after a [turn](ApplyWorker::turn). A message ends any sleep.
pub enum AfterTurn {
    /// It sleeps for this time.
    Sleep(Duration),
    /// It has had no work for long, and sleeps until the next [`beat::SLOW`].
    Rest,
    /// It ends.
    Stop,
}

/// The apply worker of a Region. It gets its clock and its threads from the host.
pub struct ApplyWorker<H: WorkerHost> {
    host: H,
    machine: Machine,
    open: OpenDataset,
    link: WorkerLink,
    options: StoreOptions,
    /// Whether a checkpoint is under way.
    checkpointing: bool,
    /// That checkpoint, while it waits for [`StoreOptions::checkpoint_hold`].
    held: Option<Checkpoint>,
    /// Whether obsolete records are being deleted.
    cleaning: bool,
    /// Whether a snapshot is replacing the kv engine's records. Nothing may be written there meanwhile: the older records from this memory
    /// would override the snapshot's.
    replacing: bool,
    last_checkpoint: Instant,
    last_upkeep: Instant,
    /// The last slice of upkeep had work, so more may be left.
    has_upkeep: bool,
    /// A checkpoint has ended since the last upkeep, so the objects that it saved may be dropped.
    has_clean: bool,
    /// [`ApplyTask::whole_bytes`] since the last checkpoint began. The driver executes none of these entries.
    whole_bytes: usize,
    /// The last check for dead records. `None` at first, so that the leftovers of the previous process are checked at once.
    last_reclaim: Option<Instant>,
    purges: Purges,
    waiting: CheckpointWaiters,
    warm_up: WarmUp<H>,
    /// When a cache last began to scan for keys that it lacks.
    last_load: Instant,
    budget: RegionBudget,
    /// Loads large collections.
    loader: Option<H::Background>,
    read_ahead: ApplyReadAhead,
    idle_watch: IdleWatch,
    /// Messages that wait until the current checkpoint is durable, because the next write set is already too large.
    delayed: VecDeque<ApplyMessage>,
    /// When it or the driver last had work, and [`link::ApplyProgress::bytes`] then.
    last_work: (Instant, usize),
}

/// Detects that moves have ended: no key was purged between two checks for dead records. Also paces those checks.
#[derive(Default)]
struct Purges {
    seen: LogIndex,
    reclaimed: LogIndex,
    /// The checkpoint at the last check, and how many checks have seen it.
    idle: (LogIndex, u32),
}

impl Purges {
    /// Without a new checkpoint, each check waits twice as long. Only a compaction that has failed leaves something to find.
    fn is_due(&mut self, checkpoint: LogIndex) -> bool {
        let (seen, checks) = self.idle;
        let checks = if seen == checkpoint { checks + 1 } else { 1 };
        self.idle = (checkpoint, checks);
        checks.is_power_of_two()
    }

    fn check(&mut self, last: LogIndex, checkpoint: LogIndex) -> DeadPart {
        let have_ended = std::mem::replace(&mut self.seen, last) == last && last <= checkpoint;
        match have_ended && std::mem::replace(&mut self.reclaimed, last) < last {
            true => DeadPart::Tenth,
            false => DeadPart::Half,
        }
    }
}

/// The callers that wait for the current checkpoint, or for the next one.
#[derive(Default)]
struct CheckpointWaiters {
    install: Option<InstallStep>,
    checkpoint: Vec<Box<dyn FnOnce(LogIndex) + Send>>,
    /// Callers that asked during a checkpoint. They wait for a newer one.
    next_checkpoint: Vec<Box<dyn FnOnce(LogIndex) + Send>>,
}

impl<H: WorkerHost> ApplyWorker<H> {
    /// A worker that shares `budget` with the other workers of its node.
    pub fn new(
        host: H,
        machine: Machine,
        open: OpenDataset,
        link: WorkerLink,
        options: StoreOptions,
        budget: &Arc<ApplyBudget>,
        kv: Arc<dyn Engine>,
    ) -> Self {
        let (now, budget) = (
            host.now(),
            budget.join(&machine, &link.inbox, &options.reserve),
        );
        Self {
            warm_up: WarmUp::new(machine.clone()),
            machine,
            open,
            link,
            host,
            options,
            checkpointing: false,
            held: None,
            cleaning: false,
            replacing: false,
            last_checkpoint: now,
            last_upkeep: now,
            has_upkeep: false,
            has_clean: false,
            whole_bytes: 0,
            last_reclaim: None,
            purges: Purges::default(),
            waiting: CheckpointWaiters::default(),
            last_load: now,
            budget,
            loader: None,
            last_work: (now, 0),
            read_ahead: ApplyReadAhead::new(kv),
            idle_watch: IdleWatch::new(now),
            delayed: VecDeque::new(),
        }
    }

    /// The worker's end of the link to its driver.
    pub fn link(&self) -> &WorkerLink {
        &self.link
    }

    /// The worker's thread.
    pub(crate) fn run(mut self) {
        let mut messages = Vec::new();
        loop {
            let sleep = match self.turn(&mut messages) {
                AfterTurn::Sleep(time) => time,
                AfterTurn::Rest => beat::until_next(beat::SLOW),
                AfterTurn::Stop => return,
            };
            allocator::collect_if_asked();
            self.link.take(&mut messages, sleep);
        }
    }

    /// Handles all `messages`, and does the background work that is due.
    pub fn turn(&mut self, messages: &mut Vec<ApplyMessage>) -> AfterTurn {
        let waited = messages.is_empty();
        for message in messages.iter().filter(|_| self.machine.may_be_cold()) {
            if let ApplyMessage::Task(task) = message {
                self.read_ahead.add(task);
            }
        }
        for message in messages.drain(..) {
            if matches!(message, ApplyMessage::Stop) {
                return AfterTurn::Stop;
            }
            let began = self.warm_up.is_first_load().then(|| self.host.now());
            self.receive(message);
            // A node with a long backlog must still load the keys that it works on.
            if self.upkeep_is_due() {
                self.upkeep_after(began.map_or(Duration::ZERO, |it| self.since(it)));
            }
        }
        self.release();
        let fills = !self.replacing && self.machine.step_records(self.options.checkpoint_bytes);
        self.owe();
        self.maybe_checkpoint();
        self.write_held();
        self.publish_is_behind();
        self.reclaim_now_and_then();
        // An idle worker does upkeep continuously, a slice at a time. A busy worker does a slice at intervals.
        if waited || self.upkeep_is_due() {
            self.upkeep();
        }
        // A message must not send the worker to sleep while upkeep is left. Occasional writes would then set its pace.
        let busy = self.has_upkeep || fills;
        // The driver executes small entries without notifying the worker.
        let bytes = self.link.progress.bytes.load(Ordering::Relaxed);
        if self.last_work.1 != bytes || busy || !waited {
            self.last_work = (self.host.now(), bytes);
        }
        if busy {
            AfterTurn::Sleep(Duration::ZERO)
        } else if self.warm_up.is_running() {
            AfterTurn::Sleep(UPKEEP_INTERVAL)
        } else if self.since(self.last_work.0) < SLOW_POLL_AFTER
            || self.machine.may_be_cold()
            || self.held.is_some()
        {
            AfterTurn::Sleep(IDLE)
        } else {
            AfterTurn::Rest
        }
    }

    fn since(&self, earlier: Instant) -> Duration {
        self.host.now() - earlier
    }

    fn is_loader_idle(&self) -> bool {
        !self.loader.as_ref().is_some_and(Background::is_running)
    }

    /// True once every [`UPKEEP_INTERVAL`]: a busy node must load and drop objects too.
    fn upkeep_is_due(&mut self) -> bool {
        let due = self.since(self.last_upkeep) >= UPKEEP_INTERVAL;
        if due {
            self.last_upkeep = self.host.now();
        }
        due
    }

    /// Does upkeep after a task that `took` this long. A cache leaves the lock to the load for as long again: it needs all keys anyway, and
    /// its entries are several times slower while they read from disk.
    fn upkeep_after(&mut self, took: Duration) {
        self.upkeep();
        if self.warm_up.is_running() && self.dataset().read().is_to_load_more() {
            self.wait_for_warm_up(took.min(LONGEST_LOADING));
        }
    }

    /// Executes no entries while keys are loaded, for at most `longest`. Upkeep goes on, because it sets the memory budget.
    fn wait_for_warm_up(&mut self, longest: Duration) {
        let began = self.host.now();
        while self.warm_up.is_running()
            && let left = longest.saturating_sub(self.since(began))
            && !left.is_zero()
        {
            self.warm_up.wait(left.min(UPKEEP_INTERVAL));
            if self.upkeep_is_due() {
                self.upkeep();
            }
        }
    }

    fn dataset(&self) -> &RwLock<Dataset> {
        self.machine.dataset()
    }

    /// Handles a message, or delays it if the worker is behind or already delays others.
    fn receive(&mut self, message: ApplyMessage) {
        let frees = matches!(
            message,
            ApplyMessage::CheckpointDone(_) | ApplyMessage::CleanupDone(_)
        );
        if frees || (self.delayed.is_empty() && !self.is_behind()) {
            self.handle(message);
        } else {
            self.delayed.push_back(message);
        }
    }

    /// Handles delayed messages until the worker is behind again.
    fn release(&mut self) {
        while !self.delayed.is_empty() && !self.is_behind() {
            if let Some(message) = self.delayed.pop_front() {
                self.handle(message);
            }
        }
    }

    /// True when a checkpoint is under way and the new write set already exceeds its limit. Unsaved records cannot be dropped from memory,
    /// so writers must then wait for the disk.
    fn is_behind(&self) -> bool {
        // On a nearly full disk, the checkpoint may be waiting for the deletions that would be delayed. Other writes are rare then.
        if !self.checkpointing || self.options.reserve.headroom_bytes() == 0 {
            return false;
        }
        let dataset = self.dataset().read();
        let limit = dataset.checkpoint_bytes(self.options.checkpoint_bytes);
        dataset.changed_bytes() as u64 > self.budget.changed.allowance(limit as u64)
    }

    /// Reports how much the next checkpoints will write, so that ordinary writes leave that much disk space free.
    fn owe(&self) {
        let dataset = self.dataset().read();
        self.budget.changed.set(dataset.changed_bytes() as u64);
        self.options
            .reserve
            .owe(&self.budget.debt, dataset.unsaved_bytes() as u64);
    }

    /// Publishes whether entries are delayed, so that the driver does not execute any itself.
    fn publish_is_behind(&self) {
        (self.link).claim_entries(!self.delayed.is_empty() || self.is_behind());
    }

    /// Small entries may change much data, and a node that catches up gets many at once. So a task pauses for checkpoints, and
    /// for the read-ahead of its next entries.
    fn execute(&mut self, mut task: ApplyTask) {
        if let Some(first) = task.entries.first() {
            self.read_ahead_of(LogIndex(first.entry.index));
        }
        let (machine, bytes) = (&self.machine, task.size_bytes());
        self.whole_bytes += task.whole_bytes();
        let before = machine.reserved_bytes();
        let has_room = || machine.reserved_bytes().wrapping_sub(before) < FULL_BYTES;
        let goes_on = |index| has_room() && !self.read_ahead.is_due(machine, index);
        let applied = (self.host)
            .execute(&mut task, machine, goes_on)
            .unwrap_or_else(|error| fatal("cannot apply a committed entry", &error));
        if let Some(applied) = applied {
            self.read_ahead.on_applied(applied.index);
        }
        self.link
            .progress
            .bytes
            .fetch_add(bytes - task.size_bytes(), Ordering::Relaxed);
        self.whole_bytes -= task.whole_bytes();
        if task.entries.is_empty() {
            self.link.report(ApplyReport::Applied(applied));
        } else {
            self.link.report(ApplyReport::AppliedSome(applied));
            self.delayed.push_front(ApplyMessage::Task(task));
        }
        if !has_room() {
            self.owe();
            self.maybe_checkpoint();
            self.upkeep();
        }
    }

    /// After a start, every key is cold. If the waiting entries name many, the worker first loads all keys in the order of the disk.
    fn read_ahead_of(&mut self, index: LogIndex) {
        if self.read_ahead.is_due(&self.machine, index)
            && self.read_ahead.read_window(&self.machine)
            && self.warm_up.is_first_load()
        {
            self.upkeep();
            self.wait_for_warm_up(Duration::MAX);
        }
    }

    fn handle(&mut self, message: ApplyMessage) {
        match message {
            ApplyMessage::Task(task) => self.execute(task),
            ApplyMessage::CheckpointDone(done) => self.on_checkpoint_done(done),
            ApplyMessage::CleanupDone(done) => {
                let all_deleted = self.after_disk_write(|dataset| dataset.cleanup_done(done));
                self.cleaning = false;
                self.install_if_quiet();
                if all_deleted {
                    self.reclaim(DeadPart::Half);
                }
            }
            ApplyMessage::Checkpoint(callback) if self.checkpointing || self.replacing => {
                self.waiting.next_checkpoint.push(callback)
            }
            ApplyMessage::Checkpoint(callback) => {
                self.waiting.checkpoint.push(callback);
                self.start_checkpoint();
            }
            ApplyMessage::Install(step) => {
                self.waiting.install = Some(step);
                self.install_if_quiet();
            }
            ApplyMessage::Check | ApplyMessage::Stop => {}
        }
    }

    /// Does one slice of background work.
    fn upkeep(&mut self) {
        let mut busy = false;
        let (limit, counted, lacks_some, machine_bytes) = {
            let dataset = self.dataset().read();
            let lacks_some = dataset.is_to_load_more();
            (
                dataset.capacity().process_limit_bytes(),
                dataset.memory_used(),
                lacks_some,
                dataset.capacity().fatal_bytes(),
            )
        };
        let budget = (self.budget).data_bytes(limit, counted, || self.host.resident_bytes());
        let cache_budget = machine_bytes.and_then(|bytes| self.budget.cache_bytes(bytes));
        let reloads = lacks_some && self.since(self.last_load) >= RELOAD_INTERVAL;
        if reloads {
            self.last_load = self.host.now();
        }
        let is_disk_slow = self.machine.stats().disk_reads.are_slow();
        let mut dataset = self.machine.change();
        match dataset.promote(UPKEEP_BUDGET, is_disk_slow) {
            Ok(promoted) => busy |= promoted > 0,
            Err(error) => fatal("cannot read the kv engine", &error),
        }
        if reloads {
            dataset.load_again();
        }
        dataset.set_data_budget(budget);
        let has_new_limit = dataset.set_cache_budget(cache_budget);
        busy |= dataset.drop_cold(DROP_BUDGET) > 0;
        self.machine.note_cold(&dataset);
        self.budget.report(&dataset);
        if has_new_limit || self.machine.pressure().is_shared() {
            // Keys are also loaded without an entry, and the other Regions have to know.
            self.machine.pressure().check(&dataset);
        }
        let garbage = dataset.take_garbage();
        let objects = garbage.iter().map(Garbage::objects).sum();
        self.machine
            .stats()
            .objects_to_free
            .fetch_add(objects, Ordering::Relaxed);
        // Start no background job while a snapshot waits for the engine, or is being installed.
        let may_work = self.waiting.install.is_none() && !self.replacing;
        let cleanup = may_work.then(|| dataset.next_cleanup()).flatten();
        let load = match (may_work && self.is_loader_idle()).then(|| dataset.next_load()) {
            Some(Ok(load)) => load,
            Some(Err(error)) => fatal("cannot read the kv engine", &error),
            None => None,
        };
        if may_work && (self.warm_up.is_first_load() || lacks_some) {
            self.warm_up.resume(&self.host, &dataset);
        }
        // Under the lock, so that the thread cannot end between the count and the check.
        let loads_collections = load.is_some() || !self.is_loader_idle();
        if may_work {
            self.warm_up
                .report(dataset.cold_key_count(), loads_collections);
        }
        drop(dataset);
        if std::mem::take(&mut self.has_clean) {
            // Drop as much as has come in meanwhile, or memory would grow. Readers get the lock between the slices.
            while self.machine.change().drop_cold(DROP_BUDGET) == DROP_BUDGET {}
            self.dataset().read().report_memory();
        }
        if let Some(load) = load {
            self.loader = loader::begin(&self.host, &self.machine, load);
        }
        if let Some(cleanup) = cleanup {
            self.cleaning = true;
            self.host.hand_over(CheckpointJob::Cleanup(cleanup));
        }
        if !garbage.is_empty() {
            self.host.hand_over(CheckpointJob::Garbage(garbage));
        }
        self.has_upkeep = busy;
    }

    /// Asks the checkpoint thread to reclaim the space of dead records.
    fn reclaim(&mut self, least: DeadPart) {
        self.last_reclaim = Some(self.host.now());
        self.host.hand_over(CheckpointJob::Reclaim(least));
    }

    fn reclaim_now_and_then(&mut self) {
        let due = |last: Instant| self.since(last) >= RECLAIM_INTERVAL;
        if self.last_reclaim.is_none_or(due) {
            let (purge, checkpoint) = {
                let dataset = self.dataset().read();
                (dataset.last_purge(), dataset.checkpoint_index())
            };
            self.last_reclaim = Some(self.host.now());
            if self.purges.is_due(checkpoint) {
                let least = self.purges.check(purge, checkpoint);
                self.reclaim(least);
            }
        }
    }

    fn maybe_checkpoint(&mut self) {
        if self.checkpointing || self.replacing {
            return;
        }
        let (bytes, changed, is_urgent, limit, is_awaited) = {
            let dataset = self.dataset().read();
            let limit = dataset.checkpoint_bytes(self.options.checkpoint_bytes);
            let has_changes = dataset.has_changes();
            let is_urgent = dataset.has_new_flush()
                || dataset.databases().has_pending_copy()
                || dataset.catalog().has_new_users()
                || (dataset.is_memory_only() && dataset.databases().has_new_definitions())
                || (has_changes && dataset.limit(Resource::Disk).is_exceeded());
            (
                dataset.changed_bytes(),
                has_changes || is_urgent,
                is_urgent,
                limit,
                dataset.has_new_configuration()
                    || self.machine.awaits_checkpoint(&dataset, limit)
                    || self.has_many_stubs(&dataset),
            )
        };
        let mut interval = self.options.checkpoint_interval;
        if is_urgent {
            interval = interval.min(URGENT_INTERVAL);
        }
        let now = self.host.now();
        let aged = changed && now.duration_since(self.last_checkpoint) >= interval;
        let applied_bytes = self.link.progress.bytes.load(Ordering::Relaxed);
        self.budget.applied.set(applied_bytes as u64);
        let fills =
            |share: &SumShare, bytes: usize| bytes as u64 >= share.allowance(limit as u64).max(1);
        let of_all = |share: &SumShare| share.sum().bytes() as usize;
        // Entries count even if they changed few records, because a restart replays them.
        let long = fills(&self.budget.applied, applied_bytes);
        let idle_work = self.idle_watch.check(
            now,
            || self.host.cpu_time(),
            of_all(&self.budget.applied),
            of_all(&self.budget.changed),
            limit,
        );
        let is_idle = idle_work == IdleWork::Checkpoint;
        // With `memory-only`, the change sets of cross-Region transactions fill the log's memtable, but no write set.
        let is_full = fills(&self.budget.changed, bytes)
            || (long && changed)
            || fills(&self.budget.applied, self.whole_bytes);
        if is_full || aged || is_awaited || is_idle || self.budget.is_called() {
            self.start_checkpoint();
        } else if idle_work == IdleWork::Tidy {
            allocator::ask_all();
        }
    }

    /// With `memory-only`, the write set may stay empty for ever. Only a checkpoint lets the log drop its stubs.
    fn has_many_stubs(&self, dataset: &Dataset) -> bool {
        let entries = dataset.apply_state().applied_index - dataset.checkpoint_index().get();
        dataset.omits_values()
            && dataset.databases().write_set_records() == 0
            && (entries >= MOST_STUBS
                || self.link.progress.bytes.load(Ordering::Relaxed)
                    >= self.options.checkpoint_bytes)
    }

    fn start_checkpoint(&mut self) {
        let limit_bytes = self.options.checkpoint_bytes;
        let frozen = self.machine.freeze(&mut self.machine.change(), limit_bytes);
        self.link.progress.bytes.store(0, Ordering::Relaxed);
        self.whole_bytes = 0;
        self.budget.note_freeze(frozen.is_some());
        match frozen {
            Some(checkpoint) => {
                self.checkpointing = true;
                self.held = Some(checkpoint);
                self.write_held();
            }
            None => self.answer_checkpoint(),
        }
    }

    /// Has the frozen checkpoint written, unless it is held. A snapshot passes the hold anyway, and waits for that checkpoint.
    fn write_held(&mut self) {
        let passes = |checkpoint: &mut Checkpoint| {
            let (region, hold) = (self.machine.shard().region(), &self.options.checkpoint_hold);
            if self.waiting.install.is_some() {
                hold.excuse(region, checkpoint.index());
            }
            hold.passes(region, checkpoint.index())
        };
        if let Some(checkpoint) = self.held.take_if(passes) {
            self.host.hand_over(CheckpointJob::Checkpoint(checkpoint));
        }
    }

    /// Tells the data set of a finished checkpoint or cleanup. Either changes the size of the data on disk.
    fn after_disk_write<T>(&self, note: impl FnOnce(&mut Dataset) -> T) -> T {
        let mut dataset = self.machine.change();
        let result = note(&mut dataset);
        self.machine.pressure().check(&dataset);
        result
    }

    fn on_checkpoint_done(&mut self, done: CheckpointDone) {
        self.has_clean = true;
        let (flushed, index) = self.after_disk_write(|dataset| {
            (
                self.machine.checkpoint_done(dataset, done),
                dataset.checkpoint_index(),
            )
        });
        self.checkpointing = false;
        self.last_checkpoint = self.host.now();
        self.idle_watch.go_on(self.last_checkpoint);
        // On a full disk, writers wait for the space of what was deleted.
        if flushed || self.options.reserve.headroom_bytes() == 0 {
            self.reclaim(DeadPart::Half);
        }
        self.link.report(ApplyReport::Checkpointed(index));
        self.answer_checkpoint();
        self.next_checkpoint();
        self.install_if_quiet();
    }

    /// Starts a checkpoint if one was requested while that was impossible.
    fn next_checkpoint(&mut self) {
        self.waiting.checkpoint = std::mem::take(&mut self.waiting.next_checkpoint);
        if !self.waiting.checkpoint.is_empty() {
            self.start_checkpoint();
        }
    }

    fn answer_checkpoint(&mut self) {
        let index = self.dataset().read().checkpoint_index();
        for callback in self.waiting.checkpoint.drain(..) {
            callback(index);
        }
    }

    /// Runs the waiting step of an installation, unless the checkpoint thread is writing to the kv engine.
    fn install_if_quiet(&mut self) {
        let is_quiet = !self.checkpointing && !self.cleaning;
        let Some(step) = self.waiting.install.take_if(|_| is_quiet) else {
            return;
        };
        // It would mix the records of the snapshot with the present ones.
        self.warm_up.pause();
        let mut result = step.run();
        match step.is_last() {
            false => self.replacing = result.is_ok(),
            true => result = result.and_then(|()| self.reopen(step.take_values())),
        }
        if step.is_last() && result.is_ok() {
            let dataset = self.dataset().read();
            let index = LogIndex(dataset.apply_state().applied_index);
            (self.link).report(ApplyReport::Reopened(Applied::of(&dataset, index)));
        }
        self.link.report(ApplyReport::Installed(result));
    }

    /// Opens the memory again, because the kv engine now holds a snapshot.
    fn reopen(&mut self, values: Option<Box<dyn ValueSink>>) -> storage::Result<()> {
        self.machine.pending_requests().forget();
        let mut dataset = (self.open)(values)?;
        self.machine.note_cold(&dataset);
        let mut place = self.machine.change();
        dataset.succeed(&place);
        let replaced = std::mem::replace(&mut *place, dataset);
        self.machine.pressure().check(&place);
        self.machine.note_replaced(&place)?;
        drop(place);
        // Readers do not wait for this. It ends before the Peer asks for its next snapshot, which needs the memory.
        checkpoint::free(replaced.into_garbage());
        self.warm_up.on_opened();
        self.replacing = false;
        self.next_checkpoint();
        Ok(())
    }
}
