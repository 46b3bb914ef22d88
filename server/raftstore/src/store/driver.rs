//! Drives one Region's Peer: passes it the incoming events and carries out its decisions. [`crate::store::event_loop`] says when.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use base::stats::{LatencyEvent, Stats};
use crossbeam_channel::{Receiver, Sender, bounded};
use parking_lot::RwLock;
use state_machine::Machine;
use storage::ids::{RegionId, StoreId};
use storage::peer_storage::{DiskTask, InstallStep};
use storage::proto::command::RaftMessage;
use storage::snapshot::SnapshotSource;
use tokio::sync::watch;
use tracing::span::EnteredSpan;

use crate::apply::ApplyTask;
use crate::apply::executor::{DriverThread, Executor};
use crate::apply::link::{ApplyMessage, ApplyReport, WorkerLink};
use crate::peer::Peer;
use crate::peer::propose::{Proposal, Upkeep};
use crate::peer::ready::Outbox;
use crate::peer::step::StepResult;
use crate::shared::log_pin::LogPin;
use crate::store::StoreTransport;
use crate::store::disk_watch::Volume;
use crate::store::event_loop::EventLoop;
use crate::store::host::{DiskJob, Host};
use crate::store::inbox::{Inbox, StoreMessage};
use crate::store::router::RaftRouter;
use crate::store::timers::{MAX_SLEEP, Rest};
use crate::time::clock::{Now, Uptime};
use crate::time::expiry::{ExpiryPace, MAX_EXPIRED_KEYS};

/// The settings of a Region's driver.
pub struct DriverOptions {
    /// Whether the leader removes expired keys on its own.
    pub active_expire: Arc<AtomicBool>,
    /// Keeps entries in the log for backups, if backups are enabled.
    pub log_pin: Option<LogPin>,
}

/// The connections to a Region's driver.
pub struct RegionLinks {
    /// For requests, and the messages of other nodes.
    pub router: RaftRouter,
    /// For the Region's apply worker.
    pub worker: WorkerLink,
    /// Nothing is ever sent. It is closed when the driver is gone, after its last write.
    pub(crate) driven: Receiver<()>,
}

/// Passes the Peer's output on.
pub(crate) struct DriverOutbox {
    pub(crate) store: StoreId,
    pub(crate) region: RegionId,
    pub(crate) transport: Arc<dyn StoreTransport>,
    host: Arc<dyn Host>,
    inbox: Arc<Inbox>,
    pub(crate) stats: Arc<Stats>,
    pub(crate) executor: Executor,
    /// The committed entries of the current Ready. They are executed after the messages of all Regions have left.
    pub(crate) committed: Option<ApplyTask>,
}

impl DriverOutbox {
    /// Records how long it took to write and sync the log.
    pub(crate) fn note_fsync(&self, took_ns: u64) {
        let took = Duration::from_nanos(took_ns);
        self.stats.events.record(LatencyEvent::Fsync, took);
    }

    fn to(&self, message: &RaftMessage) -> Option<StoreId> {
        message
            .to_peer
            .as_ref()
            .map(|peer| StoreId(peer.store_id))
            .filter(|to| *to != self.store)
    }
}

impl Outbox for DriverOutbox {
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
        self.transport.stop_snapshot(self.region, to);
    }

    fn apply(&mut self, task: ApplyTask) {
        let earlier = self.committed.replace(task);
        assert!(earlier.is_none(), "a task is executed after its Ready");
    }

    fn install(&mut self, step: InstallStep) {
        self.executor.install(step);
    }

    fn start(&mut self, task: DiskTask) {
        let job = DiskJob::task(task, Arc::clone(&self.inbox));
        self.host.start(job);
    }
}

/// A Peer, with the state that is needed to drive it.
pub(crate) struct Driver {
    /// The Peer has had an input since its Readies were last handled.
    pub(crate) has_input: bool,
    pub(crate) rest: Rest,
    pub(crate) expiry: ExpiryPace,
    /// The messages taken from the inbox.
    pub(crate) messages: Vec<StoreMessage>,
    pub(crate) peer: Peer,
    active_expire: Arc<AtomicBool>,
    pub(crate) router: RaftRouter,
    leader_tx: watch::Sender<Option<StoreId>>,
    machine: Machine,
    /// The `conf_ver` of the members that were published last.
    published: Option<u64>,
    /// When this node lost its leader, until it knows the next one.
    leaderless_since: Option<Uptime>,
    pub(crate) volume: Volume,
    pub(crate) output: DriverOutbox,
    /// See [`RegionLinks::driven`].
    _alive: Sender<()>,
}

impl Driver {
    pub(crate) fn new(
        event_loop: &EventLoop,
        mut peer: Peer,
        machine: Machine,
        options: DriverOptions,
    ) -> (Self, RegionLinks) {
        let now = event_loop.host.now();
        let time = Arc::clone(&event_loop.time);
        peer.start(&machine, Arc::clone(&time), options.log_pin.clone(), now);
        let inbox = Arc::new(Inbox::new(Arc::clone(&event_loop.wakeups)));
        let reports = Arc::clone(&inbox);
        let worker = WorkerLink::new(move |report| reports.push(StoreMessage::Worker(report)));
        let ((leader_tx, leader), (alive, driven)) = (watch::channel(None), bounded(0));
        let router = RaftRouter {
            inbox: Arc::clone(&inbox),
            apply: Arc::clone(&worker.inbox),
            lease: Arc::clone(peer.lease()),
            status: Arc::new(RwLock::new(peer.status())),
            leader,
            time,
            checkpointed_ms: Arc::new(AtomicU64::new(now.wall_ms)),
            disk_low: Arc::default(),
            log_pin: options.log_pin,
            runner: Weak::new(),
        };
        let output = DriverOutbox {
            store: peer.config().store,
            region: peer.config().region,
            transport: Arc::clone(&event_loop.transport),
            host: Arc::clone(&event_loop.host),
            inbox,
            stats: Arc::clone(machine.stats()),
            executor: Executor::new(machine.clone(), &worker),
            committed: None,
        };
        let driver = Self {
            has_input: true,
            rest: Rest::new(now.uptime()),
            expiry: ExpiryPace::new(now.uptime()),
            messages: Vec::new(),
            peer,
            active_expire: options.active_expire,
            router: router.clone(),
            leader_tx,
            machine,
            published: None,
            leaderless_since: None,
            volume: Volume::default(),
            output,
            _alive: alive,
        };
        let links = RegionLinks {
            router,
            worker,
            driven,
        };
        (driver, links)
    }

    pub(crate) fn host(&self) -> &dyn Host {
        &*self.output.host
    }

    /// Whether the Peer may hear other nodes, given whether the Root's Peer is admitted.
    pub(crate) fn takes_part(&self, is_root_admitted: bool) -> bool {
        is_root_admitted || self.peer.is_root()
    }

    /// Log lines name the Region while the returned guard lives.
    pub(crate) fn named(&self) -> EnteredSpan {
        self.peer.span().clone().entered()
    }

    /// Passes the calling thread's proposals to the Peer.
    pub(crate) fn propose(&mut self, proposals: Vec<Proposal>, drives: DriverThread, now: Now) {
        self.has_input = true;
        self.output
            .executor
            .driven_by(drives, !self.peer.is_alone());
        self.follow_disk();
        self.peer.propose_raft_command(proposals, now);
    }

    /// Called after the inputs, before their Readies are handled.
    pub(crate) fn before_readies(&mut self) {
        // Publish first: a client whose read has waited for the leader must see the live members that came with the response.
        if self.peer.take_live_members_change() {
            self.publish_status();
        }
        self.peer.flush_reads();
        self.allow_postponing(self.peer.may_execute_later());
    }

    fn allow_postponing(&mut self, is_allowed: bool) {
        self.output.executor.allow_postponing(is_allowed);
        self.report_applied();
    }

    fn report_applied(&mut self) {
        match self.output.executor.take_applied() {
            Some(Ok(applied)) => self.peer.on_applied(applied, self.host().now()),
            Some(Err(error)) => self.host().fail("cannot apply a committed entry", &error),
            None => {}
        }
    }

    /// Called after a Ready may have been handled.
    pub(crate) fn after_ready(&mut self) {
        if let Some(task) = self.output.committed.take() {
            let _named = self.named();
            self.output.executor.execute(task);
        }
        self.publish_members();
        self.report_applied();
    }

    /// Called when Raft has no more Readies.
    pub(crate) fn after_readies(&mut self) {
        self.publish_leader();
        if self.peer.take_worker_wakeup() {
            self.output.executor.notify(ApplyMessage::Check);
        }
        if let Some(reason) = self.peer.refusal() {
            self.host().refuse_to_serve(&reason);
        }
    }

    /// Handles one Ready. Returns false if there was none. Call [`Self::after_ready`] next.
    pub(crate) fn handle_ready(&mut self, now: Now) -> bool {
        let _named = self.named();
        let handled = self.peer.handle_raft_ready(now, &mut self.output);
        handled.unwrap_or_else(|error| self.host().fail("cannot persist the Raft log", &error))
    }

    fn on_report(&mut self, report: ApplyReport, now: Now) {
        let (what, result) = match report {
            ApplyReport::Applied(applied) => {
                self.output.executor.reported();
                return self.on_report(ApplyReport::AppliedSome(applied), now);
            }
            ApplyReport::AppliedSome(applied) => {
                return applied
                    .into_iter()
                    .for_each(|it| self.peer.on_applied(it, now));
            }
            ApplyReport::Checkpointed(index) => {
                (self.router.checkpointed_ms).store(now.wall_ms, Ordering::Relaxed);
                let compacted = self.peer.on_checkpoint(index);
                ("cannot compact the Raft log", compacted)
            }
            ApplyReport::Reopened(applied) => return self.peer.on_reopened(applied),
            ApplyReport::Installed(result) => {
                let noted = self.peer.on_install_step(result, now);
                ("cannot install a snapshot", noted)
            }
        };
        result.unwrap_or_else(|error| self.host().fail(what, &error));
    }

    /// Hands the taken messages to the Peer. Messages of other nodes are dropped unless it `takes_part`. Returns false if it has stopped.
    pub(crate) fn dispatch(&mut self, drives: DriverThread, takes_part: bool, now: Now) -> bool {
        let _named = self.named();
        let (mut proposals, mut goes_on) = (Vec::new(), true);
        let mut messages = std::mem::take(&mut self.messages);
        for message in messages.drain(..) {
            match message {
                StoreMessage::Step(..) if !takes_part => {}
                StoreMessage::Propose(proposal) => proposals.push(proposal),
                StoreMessage::Read(barrier, callback) => self.peer.read_index(barrier, callback),
                StoreMessage::AwaitCommitted(index, term, callback) => {
                    self.peer.await_committed(index, term, callback)
                }
                StoreMessage::Step(message, file) => {
                    if let StepResult::Ignored(why) = self.peer.step(*message, file, now) {
                        tracing::debug!("ignored a Raft message {why}");
                    }
                }
                StoreMessage::Large(entry) => self.peer.expect_large(entry),
                StoreMessage::Unreachable(store) => self.peer.report_unreachable(store),
                StoreMessage::Gone(store) => self.peer.report_gone(store),
                StoreMessage::BarBootstrap(by, is_barred) => self.peer.bar_bootstrap(by, is_barred),
                StoreMessage::SnapshotSent { to, ok } => self.peer.report_snapshot(to, ok),
                StoreMessage::Worker(report) => self.on_report(report, now),
                StoreMessage::Disk(result) => (self.peer.on_disk_task(result, now))
                    .unwrap_or_else(|error| self.host().fail("cannot read the Raft state", &error)),
                StoreMessage::Transfer(to) => self.peer.transfer_leader_to(to, now),
                StoreMessage::WantSynced(index) => self.peer.want_synced(index),
                StoreMessage::Wake => {}
                StoreMessage::Stopping => self.peer.begin_to_stop(),
                StoreMessage::Stop => goes_on = false,
            }
        }
        self.messages = messages;
        if !goes_on {
            self.stop();
            proposals
                .drain(..)
                .map(StoreMessage::Propose)
                .for_each(StoreMessage::refuse);
        }
        self.propose(proposals, drives, now);
        goes_on
    }

    /// `write_wait_ms` is how long the current write of the log is overdue.
    pub(crate) fn tick(&mut self, write_wait_ms: u64, now: Now) {
        let _named = self.named();
        self.watch_for_hang(write_wait_ms);
        self.allow_postponing(false);
        let machine = &self.machine;
        self.peer.note_slow_reads(
            machine.may_be_cold()
                && machine.stats().disk_reads.are_slow()
                && machine.long_run().now().is_none(),
        );
        self.peer.note_listeners(self.machine.has_listeners());
        self.peer
            .note_arriving(self.output.transport.arrival(self.output.region));
        if !self.peer.is_below_floor() {
            let transport = &self.output.transport;
            self.peer.measure_links(|to| transport.link_health(to), now);
        }
        self.peer.tick(now);
        self.publish_room();
    }

    /// Proposes the removal of expired keys, if a search is due.
    pub(crate) fn propose_expired(&mut self, now: Now) {
        let (pace, uptime) = (&mut self.expiry, now.uptime());
        if !pace.is_due(self.peer.applied(), uptime) {
            return;
        }
        if !self.peer.is_leader() || !self.active_expire.load(Ordering::Relaxed) {
            pace.found(&[], uptime);
            // On a leader, active expiry may be turned on again at any time.
            pace.is_near = self.peer.is_leader();
            return;
        }
        let Some(dataset) = pace.lock(self.machine.dataset(), uptime) else {
            return;
        };
        let now_ms = self.router.time.at(now).max(dataset.now_ms());
        let keys = dataset.expired(now_ms, MAX_EXPIRED_KEYS);
        let soon_ms = now_ms + 2 * MAX_SLEEP.as_millis() as u64;
        pace.is_near = !dataset.expired(soon_ms, 1).is_empty();
        drop(dataset);
        pace.found(&keys, uptime);
        if !keys.is_empty() {
            pace.removed_by(self.peer.propose_work(Upkeep::DeleteExpired(keys), now));
        }
    }

    pub(crate) fn publish_status(&self) {
        *self.router.status.write() = self.peer.status();
    }

    fn publish_members(&mut self) {
        let version = self.peer.conf_ver();
        if self.published != Some(version) {
            self.published = Some(version);
            self.publish_status();
            if self.peer.is_root() {
                self.output.transport.set_members(self.peer.members());
            }
        }
    }

    fn publish_leader(&mut self) {
        let leader = self.peer.leader_store();
        if *self.leader_tx.borrow() != leader {
            let _named = self.named();
            match leader {
                Some(store) => tracing::info!("node {store} leads, in term {}", self.peer.term()),
                None => tracing::info!("there is no leader: commands wait for an election"),
            }
            self.publish_status();
            self.leader_tx.send_replace(leader);
            let uptime = self.host().uptime();
            let since = leader.is_none().then_some(uptime);
            if let Some(lost) = std::mem::replace(&mut self.leaderless_since, since) {
                let took = uptime.saturating_sub(lost);
                (self.output.stats.events).record(LatencyEvent::Election, took);
            }
        }
    }

    fn stop(&mut self) {
        self.peer.stop();
        self.peer.close();
        self.leader_tx.send_replace(None);
        for member in &self.peer.members().list {
            self.output.stop_snapshot(member.store);
        }
        for message in self.router.inbox.close() {
            message.refuse();
        }
    }
}
