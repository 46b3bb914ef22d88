//! The store thread: drives the Peers of all Regions, and runs the log writer's commits. Nothing here is async.
//!
//! Each round visits the drivers that have messages, and at a tick all of them. Then the thread commits what the Peers have staged. If the
//! disk makes it wait, a [standby thread](super::standby) continues with the rounds, so heartbeats and elections do not depend on the disk.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use os::allocator;
use os::cpu::{LoadGauge, process_cpu};
use storage::engine::reserve::Reserve;

use crate::apply::executor::DriverThread;
use crate::apply::idle::BUSY_LOAD;
use crate::log_writer::GroupCommit;
use crate::peer::large::SharedRoundTrip;
use crate::store::disk_watch::DiskWatch;
use crate::store::driver::Driver;
use crate::store::drivers::{DriverLock, Drivers, WakeReason};
use crate::store::log_sync::LogSync;
use crate::store::standby::Standby;
use crate::store::timers::Timers;
use crate::threads::spawn;
use crate::time::clock::Now;

/// How often free disk space is checked, however little is written.
const DISK_INTERVAL: Duration = Duration::from_secs(1);

/// The state of the event loop, with the duties that it does once for all Regions. One of two threads owns it.
pub(crate) struct EventLoop {
    lock: Arc<DriverLock>,
    calls: Vec<WakeReason>,
    timers: Timers,
    tick_ms: u64,
    disk: DiskWatch,
    load: LoadGauge,
    shared_round_trip: SharedRoundTrip,
    sync_interval: Option<Duration>,
    sync: LogSync,
    /// Whether the Root's Peer is admitted. The other Peers wait for that: an initial member that lost its disk may have restored them.
    is_admitted: bool,
}

/// The body of both threads.
fn run(lock: &DriverLock, standby: &Standby<Box<EventLoop>>) {
    while let Some(mut event_loop) = standby.reclaim().or_else(|| standby.take_over()) {
        let Some((commit, is_slow)) = event_loop.run_until_write() else {
            return standby.close();
        };
        standby.offer(event_loop, is_slow);
        let mut next = Some(commit);
        while let Some(commit) = next {
            let result = commit.run(&*lock.raft);
            let mut drivers = lock.lock();
            drivers.finish_write(commit, result);
            // Otherwise this thread runs a round first, so that the messages that have arrived meanwhile share the next commit.
            next = standby.is_taken().then(|| drivers.begin_write()).flatten();
        }
    }
}

impl EventLoop {
    pub(crate) fn new(
        lock: Arc<DriverLock>,
        reserve: Arc<Reserve>,
        tick: Duration,
        sync_interval: Option<Duration>,
    ) -> std::io::Result<Box<Self>> {
        Ok(Box::new(Self {
            sync: LogSync::start(&lock)?,
            lock,
            calls: Vec::new(),
            timers: Timers::new(tick, Instant::now()),
            tick_ms: tick.as_millis() as u64,
            disk: DiskWatch::new(reserve),
            load: LoadGauge::new(Instant::now(), process_cpu()),
            shared_round_trip: SharedRoundTrip::default(),
            sync_interval,
            is_admitted: false,
        }))
    }

    /// Starts the store thread and its standby. They end at [`WakeReason::Stop`].
    pub(crate) fn start(self: Box<Self>) -> std::io::Result<[JoinHandle<()>; 2]> {
        let (lock, standby) = (Arc::clone(&self.lock), Arc::new(Standby::default()));
        let start = || {
            let (lock, standby) = (Arc::clone(&lock), Arc::clone(&standby));
            spawn("store", move || run(&lock, &standby))
        };
        standby.offer(self, true);
        Ok([start()?, start()?])
    }

    /// Runs rounds until the log has to be written. Returns that commit, and whether it will probably be slow. `None` means stop.
    fn run_until_write(&mut self) -> Option<(GroupCommit, bool)> {
        let lock = Arc::clone(&self.lock);
        // The last commit may have left work.
        let mut timeout = Duration::ZERO;
        loop {
            allocator::collect_if_asked();
            lock.calls.take(&mut self.calls, timeout);
            let mut drivers = lock.lock();
            for call in self.calls.drain(..) {
                match call {
                    WakeReason::Mail => {}
                    WakeReason::Drive(driver) => drivers.running.push(*driver),
                    WakeReason::Synced(ns) => self.sync.on_synced(&mut drivers.running, ns),
                    WakeReason::Stop => return None,
                }
            }
            self.round(&mut drivers);
            if let Some(commit) = drivers.begin_write() {
                return Some((commit, drivers.writer.is_slow()));
            }
            timeout = self.timers.wake.saturating_duration_since(Instant::now());
        }
    }

    fn round(&mut self, drivers: &mut Drivers) {
        for driver in &mut drivers.running {
            driver.router.inbox.take(&mut driver.messages);
            driver.has_input |=
                !driver.messages.is_empty() || driver.peer.batching.due_ns().is_some();
            self.is_admitted |= driver.peer.is_root() && driver.peer.is_durably_admitted();
        }
        // Read the time after taking the messages, so that no tick from before their arrival is counted after them.
        let (now, instant) = (Now::read(), Instant::now());
        while self.timers.ticks.take_deferred(instant) {
            self.tick(drivers, now);
        }
        let thread = drivers.thread_kind(DriverThread::Free);
        let stops =
            |it: &mut Driver| it.has_input && !it.dispatch(thread, self.takes_part(it), now);
        let stopped = drivers.running.extract_if(.., stops);
        drivers.stopping.extend(stopped);
        self.on_time(drivers, now);
        drivers.settle(|driver| {
            driver.rest.check(&driver.peer, &driver.expiry, instant);
            if driver.rest.is_idle {
                driver.publish_status();
            }
        });
        let running = &drivers.running;
        let sleeps = running.iter().map(|driver| driver.rest.sleep);
        self.timers.plan_sleep(sleeps, Instant::now());
        for due_ns in running.iter().filter_map(|it| it.peer.batching.due_ns()) {
            let due = instant + Duration::from_nanos(due_ns.saturating_sub(now.monotonic_ns));
            self.timers.wake = self.timers.wake.min(due);
        }
    }

    fn takes_part(&self, driver: &Driver) -> bool {
        self.is_admitted || driver.peer.is_root()
    }

    fn on_time(&mut self, drivers: &mut Drivers, now: Now) {
        let instant = Instant::now();
        if self.timers.ticks.take(instant) {
            self.tick(drivers, now);
            drivers.running.iter().for_each(Driver::publish_status);
        }
        (drivers.with_input()).for_each(|driver| driver.propose_expired(now, instant));
        if instant >= self.timers.disk && !drivers.running.is_empty() {
            self.timers.disk = instant + DISK_INTERVAL;
            self.disk.check(&*self.lock.raft, &mut drivers.running);
            // Reads change nothing, but they delay heartbeats, and a resting leader's lease has little to spare.
            if self.load.read(Instant::now(), process_cpu()) > BUSY_LOAD {
                (drivers.running.iter_mut()).for_each(|it| it.peer.stay_awake());
            }
        }
        if let Some(interval) = self.sync_interval
            && self.timers.sync.is_none_or(|due| instant >= due)
        {
            self.timers.sync = Some(instant + interval);
            self.sync.begin(&mut drivers.running, now);
        } else if !self.sync.is_running() && drivers.running.iter().any(|it| it.peer.needs_sync()) {
            self.sync.begin(&mut drivers.running, now);
        }
    }

    fn tick(&mut self, drivers: &mut Drivers, now: Now) {
        let write_wait_ms = drivers.writer.tick(self.tick_ms);
        let drivers = &mut drivers.running;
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
                driver.tick(write_wait_ms, now);
            }
        }
    }
}
