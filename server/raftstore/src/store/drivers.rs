//! The store thread: drives the Peers of all Regions. Nothing here is async. The disk blocks the driving thread, so everything that arrives
//! meanwhile, for any Region, shares the next fsync.
//!
//! Each turn of the event loop visits the drivers that have messages, and at a tick all of them. A driver that must install a snapshot
//! moves to its own thread, and returns afterwards. Its inbox keeps the messages meanwhile.

use std::sync::Arc;
use std::time::{Duration, Instant};

use os::allocator;
use os::cpu::{LoadGauge, process_cpu};
use parking_lot::Mutex;
use smallvec::SmallVec;
use storage::engine::Engine;
use storage::engine::reserve::Reserve;

use crate::apply::executor::DriverThread;
use crate::apply::idle::BUSY_LOAD;
use crate::election::disk::DiskWatch;
use crate::peer::large::SharedRoundTrip;
use crate::peer::propose::Proposal;
use crate::peer::ready::{Outbox, handle_raft_readies};
use crate::store::driver::Driver;
use crate::store::inbox::{Inbox, StoreMessage};
use crate::store::queue::MpscQueue;
use crate::store::timers::Timers;
use crate::store::{fatal, spawn};
use crate::time::clock::{Now, monotonic_ns};

/// How often free disk space is checked, however little is written.
const DISK_INTERVAL: Duration = Duration::from_secs(1);

/// Proposals, by the inbox of their Region.
pub(crate) type Groups = SmallVec<[(Arc<Inbox>, Vec<Proposal>); 4]>;

/// Why the store thread is woken.
pub(crate) enum WakeReason {
    /// An inbox has received a message.
    Mail,
    /// A driver is new, or has installed its snapshot.
    Drive(Box<Driver>),
    /// The log was made durable in the background, which took this many nanoseconds.
    Synced(u64),
    /// All drivers have stopped.
    Stop,
}

/// The lock on all drivers. Usually the store thread holds it. An I/O thread may take it for the proposals that it has gathered.
#[derive(Default)]
pub(crate) struct DriverLock {
    drivers: Mutex<Vec<Driver>>,
    pub(crate) calls: Arc<MpscQueue<WakeReason>>,
}

impl DriverLock {
    /// Proposes the groups and handles their Readies on this thread, including fsync and execution. A group stays in `groups` if another
    /// thread holds the lock, if it would wait for the disk without `may_wait`, or if its Region has stopped. It also stays if there are
    /// other voters: their responses take longer than a thread switch, and this thread has requests to parse.
    pub(crate) fn drive(&self, groups: &mut Groups, may_wait: bool) {
        let Some(mut drivers) = self.drivers.try_lock() else {
            return;
        };
        let thread = match may_wait {
            true => DriverThread::Free,
            false => DriverThread::Busy,
        };
        let (drives, gathered) = (drives(&drivers, thread), groups.len());
        for driver in drivers.iter_mut() {
            if (may_wait || !driver.peer.waits_for_disk())
                && let Some(at) = groups
                    .iter()
                    .position(|(inbox, _)| Arc::ptr_eq(inbox, &driver.router.inbox))
                && driver.peer.is_alone()
            {
                driver.propose(groups.swap_remove(at).1, drives, Now::read());
            }
        }
        if groups.len() < gathered {
            self.settle(&mut drivers, |driver| {
                if std::mem::take(&mut driver.rest.is_idle) {
                    driver.router.inbox.push(StoreMessage::Wake);
                }
            });
        }
    }

    /// Handles the Readies that follow any input. Calls `settled` for each driver that had an input.
    fn settle(&self, drivers: &mut Vec<Driver>, settled: impl Fn(&mut Driver)) {
        with_input(drivers).for_each(Driver::before_readies);
        self.handle_readies(drivers);
        let mut has_reported = false;
        for Driver { peer, router, .. } in with_input(drivers) {
            has_reported |= peer.notify_listeners(|| router.inbox.is_empty());
        }
        if has_reported {
            self.handle_readies(drivers);
        }
        for driver in with_input(drivers) {
            driver.after_readies();
            driver.has_input = false;
            settled(driver);
        }
    }

    /// Handles Readies until Raft has no more.
    fn handle_readies(&self, drivers: &mut Vec<Driver>) {
        loop {
            let now = Now::read();
            while let Some(at) = drivers
                .iter()
                .position(|it| it.has_input && it.peer.installs_next(now))
            {
                self.install_aside(Box::new(drivers.remove(at)));
            }
            let mut peers: SmallVec<[_; 8]> = with_input(drivers)
                .map(|it| (&mut it.peer, &mut it.output as &mut dyn Outbox))
                .collect();
            match handle_raft_readies(&mut peers, now) {
                Ok(true) => drop(peers),
                Ok(false) => return,
                Err(error) => fatal("cannot persist the Raft log", &error),
            }
            with_input(drivers).for_each(Driver::after_ready);
        }
    }

    fn install_aside(&self, mut driver: Box<Driver>) {
        let calls = Arc::clone(&self.calls);
        let started = spawn("install", move || {
            driver.install();
            calls.push(WakeReason::Drive(driver));
        });
        if let Err(error) = started {
            fatal(
                "cannot start the thread that installs a snapshot",
                &error.into(),
            );
        }
    }
}

fn with_input(drivers: &mut [Driver]) -> impl Iterator<Item = &mut Driver> {
    drivers.iter_mut().filter(|driver| driver.has_input)
}

fn drives(drivers: &[Driver], thread: DriverThread) -> DriverThread {
    if drivers.len() > 1 {
        DriverThread::Several
    } else {
        thread
    }
}

/// The store thread's event loop, with the duties that it does once for all Regions.
pub(crate) struct StoreLoop {
    lock: Arc<DriverLock>,
    raft: Arc<dyn Engine>,
    timers: Timers,
    disk: DiskWatch,
    load: LoadGauge,
    shared_round_trip: SharedRoundTrip,
    sync_interval: Option<Duration>,
    /// When the sync that is under way in the background began.
    syncing_since_ns: Option<u64>,
    /// Whether the Root's Peer is admitted. The other Peers wait for that: an initial member that lost its disk may have restored them.
    is_admitted: bool,
}

impl StoreLoop {
    pub(crate) fn new(
        lock: Arc<DriverLock>,
        raft: Arc<dyn Engine>,
        reserve: Arc<Reserve>,
        tick: Duration,
        sync_interval: Option<Duration>,
    ) -> Self {
        Self {
            lock,
            raft,
            timers: Timers::new(tick, Instant::now()),
            disk: DiskWatch::new(reserve),
            load: LoadGauge::new(Instant::now(), process_cpu()),
            shared_round_trip: SharedRoundTrip::default(),
            sync_interval,
            syncing_since_ns: None,
            is_admitted: false,
        }
    }

    /// The store thread's loop. It handles all input that no I/O thread has handled, until it is told to stop.
    pub(crate) fn run(mut self) {
        let (lock, mut calls) = (Arc::clone(&self.lock), Vec::new());
        loop {
            allocator::collect_if_asked();
            lock.calls.take(
                &mut calls,
                self.timers.wake.saturating_duration_since(Instant::now()),
            );
            let mut drivers = lock.drivers.lock();
            for call in calls.drain(..) {
                match call {
                    WakeReason::Mail => {}
                    WakeReason::Drive(driver) => drivers.push(*driver),
                    WakeReason::Synced(ns) => self.on_synced(&mut drivers, ns),
                    WakeReason::Stop => return,
                }
            }
            self.round(&mut drivers);
        }
    }

    fn round(&mut self, drivers: &mut Vec<Driver>) {
        for driver in drivers.iter_mut() {
            driver.router.inbox.take(&mut driver.messages);
            driver.has_input |=
                !driver.messages.is_empty() || driver.peer.batching.due_ns().is_some();
            self.is_admitted |= driver.peer.is_root() && driver.peer.is_admitted();
        }
        // Read the time after taking the messages, so that no tick from before their arrival is counted after them.
        let (now, instant) = (Now::read(), Instant::now());
        while self.timers.ticks.take_deferred(instant) {
            self.tick(drivers, now);
        }
        let drives = drives(drivers, DriverThread::Free);
        drivers.retain_mut(|it| !it.has_input || it.dispatch(drives, self.takes_part(it), now));
        self.on_time(drivers, now);
        self.lock.settle(drivers, |driver| {
            driver.rest.check(&driver.peer, &driver.expiry, instant);
            if driver.rest.is_idle {
                driver.publish_status();
            }
        });
        self.timers.plan_sleep(
            drivers.iter().map(|driver| driver.rest.sleep),
            Instant::now(),
        );
        for due_ns in drivers.iter().filter_map(|it| it.peer.batching.due_ns()) {
            let due = instant + Duration::from_nanos(due_ns.saturating_sub(now.monotonic_ns));
            self.timers.wake = self.timers.wake.min(due);
        }
    }

    fn takes_part(&self, driver: &Driver) -> bool {
        self.is_admitted || driver.peer.is_root()
    }

    fn on_time(&mut self, drivers: &mut [Driver], now: Now) {
        let instant = Instant::now();
        if self.timers.ticks.take(instant) {
            self.tick(drivers, now);
            drivers.iter().for_each(Driver::publish_status);
        }
        with_input(drivers).for_each(|driver| driver.propose_expired(now, instant));
        if instant >= self.timers.disk && !drivers.is_empty() {
            self.timers.disk = instant + DISK_INTERVAL;
            self.disk.check(self.raft.as_ref(), drivers);
            // Reads change nothing, but they delay heartbeats, and a resting leader's lease has little to spare.
            if self.load.read(Instant::now(), process_cpu()) > BUSY_LOAD {
                drivers.iter_mut().for_each(|it| it.peer.stay_awake());
            }
        }
        if let Some(interval) = self.sync_interval
            && self.timers.sync.is_none_or(|due| instant >= due)
        {
            self.timers.sync = Some(instant + interval);
            self.sync_log(drivers, now);
        } else if self.syncing_since_ns.is_none()
            && with_input(drivers).any(|driver| driver.peer.needs_sync())
        {
            self.sync_log(drivers, now);
        }
    }

    fn tick(&mut self, drivers: &mut [Driver], now: Now) {
        let round_trip_us = match drivers.len() {
            1 => 0,
            _ => self
                .shared_round_trip
                .tick(drivers.iter().map(|driver| &driver.peer)),
        };
        let first_sent_heartbeat = drivers
            .iter()
            .find_map(|driver| driver.peer.has_just_sent_heartbeat())
            == Some(true);
        for driver in drivers {
            driver.has_input = true;
            // A leader skips ticks until its heartbeats leave with those of the first leader. Idle nodes then wake once for all Regions.
            let is_out_of_step =
                first_sent_heartbeat && driver.peer.has_just_sent_heartbeat() == Some(false);
            if self.takes_part(driver) && !is_out_of_step {
                driver.peer.extend_election_timeout(round_trip_us, now);
                driver.tick(now);
            }
        }
    }

    /// Syncs the log for `everysec`, or on request. As in Redis, another thread does it, so that the disk cannot stall appends. Only one
    /// sync runs at a time, or threads would pile up on a stalled disk.
    fn sync_log(&mut self, drivers: &mut [Driver], now: Now) {
        let start_ns = now.monotonic_ns;
        if let Some(since_ns) = self.syncing_since_ns {
            for driver in drivers {
                driver.peer.note_disk_ns(start_ns.saturating_sub(since_ns));
            }
            return;
        }
        let (raft, calls) = (Arc::clone(&self.raft), Arc::clone(&self.lock.calls));
        let started = spawn("sync", move || {
            if let Err(error) = raft.sync() {
                fatal("fsync of the Raft log failed", &error);
            }
            calls.push(WakeReason::Synced(monotonic_ns().saturating_sub(start_ns)));
        });
        match started {
            Ok(_) => {
                self.syncing_since_ns = Some(start_ns);
                drivers
                    .iter_mut()
                    .for_each(|driver| driver.peer.sync_begins());
            }
            Err(error) => tracing::error!("cannot start the thread that syncs the log: {error}"),
        }
    }

    fn on_synced(&mut self, drivers: &mut [Driver], took_ns: u64) {
        self.syncing_since_ns = None;
        if let Some(first) = drivers.first() {
            first.output.note_fsync(took_ns);
        }
        for driver in drivers {
            driver.has_input = true;
            driver.peer.sync_ended();
            driver.peer.note_disk_ns(took_ns);
        }
    }
}
