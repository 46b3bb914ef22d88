//! The event loop: drives the Peers of all Regions. It has no thread, no clock and no disk, so the simulation runs it as the server does.
//!
//! Its owner repeats these steps:
//!
//! 1. Call [`EventLoop::round`]. It visits the drivers that have messages, and at a tick all of them.
//! 2. If [`EventLoop::begin_write`] returns a commit, run that, and pass its result to [`EventLoop::finish_write`].
//! 3. Wait for [`EventLoop::time_to_sleep`], or until a message arrives.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use os::notifier::Notifier as _;
use state_machine::Machine;
use storage::engine::Engine;
use storage::ids::RegionId;

use crate::apply::executor::DriverThread;
use crate::log_writer::LogWriter;
use crate::peer::Peer;
use crate::peer::flow_control::large::SharedRoundTrip;
use crate::store::StoreTransport;
use crate::store::driver::{Driver, DriverOptions, RegionLinks};
use crate::store::host::Host;
use crate::store::timers::Timers;
use crate::store::wakeups::Wakeups;
use crate::time::LogicalTime;
use crate::time::clock::Now;

/// How often free disk space is checked, however little is written.
const DISK_INTERVAL: Duration = Duration::from_secs(1);

/// The drivers of all Regions of a node, their log writer, and the duties that are done once for all of them.
pub struct EventLoop {
    pub(super) host: Arc<dyn Host>,
    pub(super) transport: Arc<dyn StoreTransport>,
    pub(super) raft: Arc<dyn Engine>,
    pub(super) wakeups: Arc<Wakeups>,
    pub(super) running: Vec<Driver>,
    /// Drivers that have stopped, and wait for their last write.
    pub(super) stopping: Vec<Driver>,
    pub(super) writer: LogWriter,
    /// All Peers of a node share one time, which the Root's Peer steers.
    pub(super) time: Arc<LogicalTime>,
    timers: Timers,
    tick_ms: u64,
    shared_round_trip: SharedRoundTrip,
    sync_interval: Option<Duration>,
    /// When the background sync that is under way began.
    pub(super) sync_began_ns: Option<u64>,
    /// Whether the Root's Peer is admitted. The other Peers wait for that: an initial member that lost its disk may have restored them.
    is_admitted: bool,
}

impl EventLoop {
    /// A loop without Regions. With a `sync_interval`, it makes `raft` durable in the background that often. `waker` is called
    /// when a message arrives.
    pub fn new(
        host: Arc<dyn Host>,
        transport: Arc<dyn StoreTransport>,
        raft: Arc<dyn Engine>,
        tick: Duration,
        sync_interval: Option<Duration>,
        waker: Waker,
    ) -> Self {
        Self {
            timers: Timers::new(tick, host.uptime()),
            host,
            transport,
            raft,
            wakeups: Arc::new(Wakeups::new(waker)),
            running: Vec::new(),
            stopping: Vec::new(),
            writer: LogWriter::default(),
            time: Arc::default(),
            tick_ms: tick.as_millis() as u64,
            shared_round_trip: SharedRoundTrip::default(),
            sync_interval,
            sync_began_ns: None,
            is_admitted: false,
        }
    }

    /// Drives `peer` from the next round on, until its router is told to stop. `machine` executes its entries.
    pub fn add(&mut self, peer: Peer, machine: Machine, options: DriverOptions) -> RegionLinks {
        let (driver, links) = Driver::new(self, peer, machine, options);
        self.running.push(driver);
        self.wakeups.notify();
        links
    }

    /// The Peer of a Region, unless it has stopped.
    pub fn peer(&self, region: RegionId) -> Option<&Peer> {
        let mut peers = self.running.iter().map(|driver| &driver.peer);
        peers.find(|peer| peer.config().region == region)
    }

    /// The time until the next round is due if no message arrives. It is zero if one has.
    pub fn time_to_sleep(&self) -> Duration {
        match self.wakeups.is_due() {
            true => Duration::ZERO,
            false => self.timers.wake.saturating_sub(self.host.uptime()),
        }
    }

    /// Call it after [`Self::finish_write`]. Makes a round due if that has left work that cannot wait for the planned end of the sleep.
    pub(super) fn wake_if_needed(&self) {
        let may_write = !self.writer.is_running();
        let needs_round = |Driver { peer, .. }: &Driver| {
            (may_write && peer.storage().has_staged())
                || (self.sync_began_ns.is_none() && peer.needs_sync())
                || (peer.due_ns()).is_some_and(|it| Duration::from_nanos(it) < self.timers.wake)
        };
        if !self.stopping.is_empty() || self.running.iter().any(needs_round) {
            self.wakeups.notify();
        }
    }

    /// Passes the waiting messages and the ticks that are due to the Peers, and handles their Readies.
    pub fn round(&mut self) {
        if let Some(took_ns) = self.wakeups.take() {
            self.on_synced(took_ns);
        }
        for driver in &mut self.running {
            driver.router.inbox.take(&mut driver.messages);
            driver.has_input |= !driver.messages.is_empty() || driver.peer.due_ns().is_some();
            self.is_admitted |= driver.peer.is_root() && driver.peer.is_durably_admitted();
        }
        // Read the time after taking the messages, so that no tick from before their arrival is counted after them.
        let now = self.host.now();
        while self.timers.ticks.take_deferred(now.uptime()) {
            self.tick(now);
        }
        let (thread, is_admitted) = (self.thread_kind(DriverThread::Free), self.is_admitted);
        let stops =
            |it: &mut Driver| it.has_input && !it.dispatch(thread, it.takes_part(is_admitted), now);
        self.stopping.extend(self.running.extract_if(.., stops));
        self.on_time(now);
        self.settle(|driver| {
            (driver.rest).check(&driver.peer, &driver.expiry, now.uptime());
            if driver.rest.is_idle {
                driver.publish_status();
            }
        });
        let sleeps = self.running.iter().map(|driver| driver.rest.sleep);
        self.timers.plan_sleep(sleeps, self.host.uptime());
        for due_ns in (self.running.iter()).filter_map(|it| it.peer.due_ns()) {
            self.timers.wake = self.timers.wake.min(Duration::from_nanos(due_ns));
        }
    }

    fn on_time(&mut self, now: Now) {
        let uptime = self.host.uptime();
        if self.timers.ticks.take(uptime) {
            self.tick(now);
            self.running.iter().for_each(Driver::publish_status);
        }
        (self.with_input()).for_each(|driver| driver.propose_expired(now));
        if uptime >= self.timers.disk && !self.running.is_empty() {
            self.timers.disk = uptime + DISK_INTERVAL;
            self.check_disk();
            // Reads change nothing, but they delay heartbeats, and a resting leader's lease has little to spare.
            if self.host.is_busy() {
                (self.running.iter_mut()).for_each(|it| it.peer.stay_awake());
            }
        }
        if let Some(interval) = self.sync_interval
            && self.timers.sync.is_none_or(|due| uptime >= due)
        {
            self.timers.sync = Some(uptime + interval);
            self.begin_sync(now);
        } else if self.sync_began_ns.is_none() && self.running.iter().any(|it| it.peer.needs_sync())
        {
            self.begin_sync(now);
        }
    }

    fn tick(&mut self, now: Now) {
        let write_wait_ms = self.writer.tick(self.tick_ms);
        let drivers = &mut self.running;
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
            if driver.takes_part(self.is_admitted) && !is_out_of_step {
                driver.peer.extend_election_timeout(round_trip_us, now);
                driver.tick(write_wait_ms, now);
            }
        }
    }
}
