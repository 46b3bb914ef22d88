//! Drives the Peer: passes it the incoming events and carries out its decisions. Nothing here is async. The disk blocks the driving thread,
//! so everything that arrives meanwhile shares the next fsync.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use crossbeam_channel::bounded;
use parking_lot::Mutex;
use storage::engine::Engines;
use storage::ids::StoreId;
use storage::proto::command::RaftMessage;
use storage::snapshot::SnapshotSource;
use tokio::sync::watch;

use super::apply::{Applied, ApplyMessage, ApplyTask};
use super::clock::{Now, monotonic_ns};
use super::disk::Volume;
use super::error::Error;
use super::executor::{Drives, Executor};
use super::expiry::{ExpiryPace, MAX_EXPIRED_KEYS};
use super::inbox::StoreMessage;
use super::peer::{Peer, Step};
use super::propose::{Proposal, Upkeep};
use super::ready::Outbox;
use super::router::RaftRouter;
use super::store::{StoreOptions, StoreTransport, fatal, refuse_to_serve, spawn};
use super::timers::{MAX_SLEEP, Timers};
use crate::insight::{Event, Insight};
use crate::machine::Machine;
use crate::os::allocator;

/// How often free space on the disk is looked at, however little is written.
const DISK_INTERVAL: Duration = Duration::from_secs(1);

/// The Peer's output in production.
pub(super) struct Output {
    pub(super) store: StoreId,
    pub(super) transport: Arc<dyn StoreTransport>,
    pub(super) insight: Arc<Insight>,
    pub(super) executor: Executor,
}

impl Output {
    fn to(&self, message: &RaftMessage) -> Option<StoreId> {
        message
            .to_peer
            .as_ref()
            .map(|peer| StoreId(peer.store_id))
            .filter(|to| *to != self.store)
    }
}

impl Outbox for Output {
    fn send(&mut self, message: RaftMessage) {
        if let Some(to) = self.to(&message) {
            self.transport.send(to, message);
        }
    }

    fn send_snapshot(&mut self, message: RaftMessage, source: SnapshotSource) {
        if let Some(to) = self.to(&message) {
            self.transport.send_snapshot(to, message, source);
        }
    }

    fn stop_snapshot(&mut self, to: StoreId) {
        self.transport.stop_snapshot(to);
    }

    fn apply(&mut self, task: ApplyTask) {
        self.executor.execute(task);
    }

    fn clock_ns(&self) -> u64 {
        monotonic_ns()
    }

    fn note_fsync(&self, took_ns: u64) {
        self.insight
            .events
            .record(Event::Fsync, Duration::from_nanos(took_ns));
    }

    fn quiesce(&mut self) {
        let (done, wait) = bounded(1);
        self.executor.tell(ApplyMessage::Quiesce(done));
        // An error means that the worker has stopped, and with it everything that could touch the engine.
        let _ = wait.recv();
    }

    fn reopen(&mut self) -> storage::Result<()> {
        let (done, wait) = bounded(1);
        self.executor.tell(ApplyMessage::Reopen(done));
        wait.recv().unwrap_or(Ok(()))
    }
}

/// The state of who drives.
pub(super) struct Driver {
    /// The store thread sleeps for long: see [`super::timers`].
    pub(super) is_calm: bool,
    pub(super) peer: Peer,
    pub(super) options: StoreOptions,
    pub(super) router: RaftRouter,
    pub(super) leader_tx: watch::Sender<Option<StoreId>>,
    pub(super) machine: Machine,
    pub(super) engines: Engines,
    /// The `conf_ver` of the members that were published last.
    pub(super) published: Option<u64>,
    /// When this Store lost its leader, until it knows the next one.
    pub(super) leaderless_since: Option<Instant>,
    /// When the sync of `everysec` that is under way began.
    pub(super) syncing_since_ns: Option<u64>,
    pub(super) volume: Volume,
    pub(super) output: Output,
}

/// The store thread: drives whatever nobody else has driven, until it is told to stop.
pub(super) fn run(router: &RaftRouter, tick: Duration) {
    let mut timers = Timers::new(tick, Instant::now());
    let mut messages = Vec::new();
    loop {
        allocator::collect_if_asked();
        let wait = timers.wake.saturating_duration_since(Instant::now());
        router.inbox.wait(wait);
        let mut driver_lock = router.driver_lock.0.lock();
        let Some(driver) = driver_lock.as_mut() else {
            return;
        };
        let has_others = !driver.peer.is_alone();
        driver
            .output
            .executor
            .driven_by(Drives::StoreThread, has_others);
        router.inbox.take(&mut messages);
        // After the messages are taken: no tick from before their arrival may be counted behind them.
        let (now, instant) = (Now::read(), Instant::now());
        while timers.ticks.take_deferred(instant) {
            driver.tick(now);
        }
        if !driver.dispatch(&mut messages, now) {
            driver.stop();
            *driver_lock = None;
            return;
        }
        driver.on_time(&mut timers, now);
        driver.settle();
        driver.is_calm = timers.plan_sleep(&driver.peer, Instant::now());
        if driver.is_calm {
            driver.publish_status();
        }
    }
}

/// The driver of the Store. Whoever holds the lock drives: as a rule the store thread, and an I/O thread for what it has
/// gathered itself. Empty when the Store has stopped.
#[derive(Default)]
pub(super) struct DriverLock(Mutex<Option<Driver>>);

impl DriverLock {
    pub(super) fn occupy(&self, driver: Driver) {
        *self.0.lock() = Some(driver);
    }

    /// Proposes and lets Raft's decisions happen on this thread, fsync and execution included. Hands the proposals back when
    /// another thread is at it; when it would wait for the disk and may not; when there are other voters, whose answers are
    /// waited for longer than a change of thread takes, while this thread has requests to parse; and when the Store has
    /// stopped.
    pub(super) fn drive(
        &self,
        proposals: Vec<Proposal>,
        may_wait: bool,
    ) -> Result<(), Vec<Proposal>> {
        let Some(mut driver_lock) = self.0.try_lock() else {
            return Err(proposals);
        };
        match driver_lock.as_mut() {
            Some(Driver { peer, .. }) if !may_wait && peer.waits_for_disk() => Err(proposals),
            Some(driver) if driver.peer.is_alone() => {
                driver.output.executor.driven_by(Drives::IoThread, false);
                driver.follow_disk();
                driver.peer.propose_raft_command(proposals, Now::read());
                driver.settle();
                if std::mem::take(&mut driver.is_calm) {
                    driver.router.inbox.push(StoreMessage::Wake);
                }
                Ok(())
            }
            _ => Err(proposals),
        }
    }
}

impl Driver {
    /// What must follow every input.
    fn settle(&mut self) {
        // Before reads are answered: a client that has waited for the leader's word gets the roster that came with it.
        if self.peer.take_roster_change() {
            self.publish_status();
        }
        self.peer.flush_reads();
        self.handle_readies();
        let is_idle = || self.router.inbox.is_empty();
        if self.peer.tell_listeners(is_idle) {
            self.handle_readies();
        }
        self.publish_leader();
        if let Some(reason) = self.peer.refusal() {
            refuse_to_serve(&reason);
        }
    }

    /// Lets Raft's decisions happen until it has none.
    fn handle_readies(&mut self) {
        loop {
            match self.peer.handle_raft_ready(Now::read(), &mut self.output) {
                Ok(true) => self.publish_members(),
                Ok(false) => return,
                Err(error) => fatal("cannot persist the Raft log", &error),
            }
            if let Some(applied) = self.output.executor.take_applied() {
                self.on_applied(applied, Now::read());
            }
        }
    }

    /// The worker has executed a task.
    fn on_reported(&mut self, applied: Option<Applied>, now: Now) {
        self.output.executor.reported();
        // A report may be older than a snapshot that was installed while it waited in the inbox.
        if let Some(applied) = applied.filter(|applied| applied.index > self.peer.applied()) {
            self.on_applied(applied, now);
        }
    }

    fn on_applied(&mut self, applied: Applied, now: Now) {
        self.peer.on_applied(applied, now);
    }

    /// Hands every message to the Peer; false to stop.
    fn dispatch(&mut self, messages: &mut Vec<StoreMessage>, now: Now) -> bool {
        let mut proposals: Vec<Proposal> = Vec::new();
        for message in messages.drain(..) {
            match message {
                StoreMessage::Propose(proposal) => proposals.push(proposal),
                StoreMessage::Read(callback) => self.peer.read_index(callback),
                StoreMessage::Step(message, file) => {
                    if let Step::Ignored(why) = self.peer.step(*message, file, now) {
                        tracing::debug!("ignored a Raft message {why}");
                    }
                }
                StoreMessage::Large(entry) => self.peer.expect_large(entry),
                StoreMessage::Unreachable(store) => self.peer.report_unreachable(store),
                StoreMessage::Gone(store) => self.peer.report_gone(store),
                StoreMessage::SnapshotSent { to, ok } => self.peer.report_snapshot(to, ok),
                StoreMessage::Applied(applied) => self.on_reported(applied, now),
                StoreMessage::Checkpointed(index) => {
                    self.router
                        .checkpointed_ms
                        .store(now.wall_ms, Ordering::Relaxed);
                    if let Err(error) = self.peer.on_checkpoint(index) {
                        fatal("cannot compact the Raft log", &error);
                    }
                }
                StoreMessage::Transfer(to) => self.peer.transfer_leader_to(to, now),
                StoreMessage::WantSynced(index) => self.peer.want_synced(index),
                StoreMessage::Synced(ns) => {
                    self.syncing_since_ns = None;
                    self.peer.sync_ended();
                    self.peer.note_disk_ns(ns);
                    self.output.note_fsync(ns);
                }
                StoreMessage::Wake => {}
                StoreMessage::Stopping => self.peer.begin_to_stop(),
                StoreMessage::Stop => return false,
            }
        }
        self.follow_disk();
        self.peer.propose_raft_command(proposals, now);
        true
    }

    fn on_time(&mut self, timers: &mut Timers, now: Now) {
        let instant = Instant::now();
        if timers.ticks.take(instant) {
            self.tick(now);
            self.publish_status();
        }
        if timers.expiry.is_due(self.peer.applied(), instant) {
            self.propose_expired(&mut timers.expiry, now, instant);
        }
        if instant >= timers.disk {
            timers.disk = instant + DISK_INTERVAL;
            self.watch_disk();
        }
        if let Some(interval) = self.options.sync_interval
            && timers.sync.is_none_or(|due| instant >= due)
        {
            timers.sync = Some(instant + interval);
            self.sync_log(now);
        } else if self.peer.needs_sync() {
            self.sync_log(now);
        }
    }

    fn tick(&mut self, now: Now) {
        self.peer.note_listeners(self.machine.has_listeners());
        self.peer.note_arriving(self.output.transport.arrival());
        self.peer.tick(now);
        self.publish_room();
    }

    /// What `everysec` does, and what somebody wants. Off this thread, as in Redis: the disk must not stall the log's appends. Not
    /// while the last one is under way: a disk that stalls would gather threads.
    fn sync_log(&mut self, now: Now) {
        let start_ns = now.monotonic_ns;
        if let Some(since_ns) = self.syncing_since_ns {
            self.peer.note_disk_ns(start_ns.saturating_sub(since_ns));
            return;
        }
        let (raft, inbox) = (self.engines.raft.clone(), Arc::clone(&self.router.inbox));
        let started = spawn("sync", move || {
            if let Err(error) = raft.sync() {
                fatal("fsync of the Raft log failed", &error);
            }
            let ns = monotonic_ns().saturating_sub(start_ns);
            inbox.push(StoreMessage::Synced(ns));
        });
        match started {
            Ok(_) => {
                self.syncing_since_ns = Some(start_ns);
                self.peer.sync_begins();
            }
            Err(error) => tracing::error!("cannot start the thread that syncs the log: {error}"),
        }
    }

    fn propose_expired(&mut self, pace: &mut ExpiryPace, now: Now, instant: Instant) {
        if !self.peer.is_leader() || !self.options.active_expire.load(Ordering::Relaxed) {
            pace.found(&[], instant);
            // A leader may be told to look again at any time.
            pace.set_near(self.peer.is_leader());
            return;
        }
        let Some(dataset) = pace.lock(self.machine.dataset(), instant) else {
            return;
        };
        let now_ms = self.router.time.at(now).max(dataset.now_ms());
        let keys = dataset.expired(now_ms, MAX_EXPIRED_KEYS);
        pace.set_near(
            !dataset
                .expired(now_ms + 2 * MAX_SLEEP.as_millis() as u64, 1)
                .is_empty(),
        );
        drop(dataset);
        pace.found(&keys, instant);
        if !keys.is_empty() {
            pace.removed_by(self.peer.propose_work(Upkeep::DeleteExpired(keys), now));
        }
    }

    fn publish_status(&self) {
        *self.router.status.write() = self.peer.status();
    }

    fn publish_members(&mut self) {
        let version = self.peer.conf_ver();
        if self.published != Some(version) {
            self.published = Some(version);
            self.publish_status();
            self.output.transport.set_members(self.peer.members());
        }
    }

    fn publish_leader(&mut self) {
        let leader = self.peer.leader_store();
        if *self.leader_tx.borrow() != leader {
            match leader {
                Some(store) => tracing::info!("node {store} leads, in term {}", self.peer.term()),
                None => tracing::info!("no node leads: commands wait for an election"),
            }
            self.publish_status();
            self.leader_tx.send_replace(leader);
            let lost = std::mem::replace(
                &mut self.leaderless_since,
                leader.is_none().then(Instant::now),
            );
            if let Some(lost) = lost {
                self.output
                    .insight
                    .events
                    .record(Event::Election, lost.elapsed());
            }
        }
    }

    fn stop(&mut self) {
        self.peer.stop();
        if let Err(error) = self.peer.close() {
            tracing::warn!("the log is not closed, and the next start takes care: {error}");
        }
        for message in self.router.inbox.close() {
            match message {
                StoreMessage::Propose(proposal) => (proposal.callback)(Err(Error::Stopped)),
                StoreMessage::Read(callback) => callback(Err(Error::Stopped)),
                _ => {}
            }
        }
    }
}
