//! A node's process: the server's own [`EventLoop`], with the simulation as its host and its transport.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use os::link_health::LinkHealth;
use parking_lot::Mutex;
use raftstore::clock::Now;
use raftstore::{
    ApplyBudget, DiskJob, EventLoop, FreeSpace, GroupCommit, Host, Members, SharedIdentity,
    StoreTransport,
};
use storage::engine::Engine;
use storage::ids::{RegionId, StoreId};
use storage::proto::command::{RaftMessage, SnapshotArrival};
use storage::snapshot::SnapshotSource;

/// The free space of a disk that is not nearly full.
const HEADROOM_BYTES: u64 = 1 << 40;

/// What the event loop has asked for. The world carries it out later, in simulated time.
#[derive(Default)]
pub(super) struct Output {
    pub(super) messages: Vec<RaftMessage>,
    pub(super) snapshots: Vec<(RaftMessage, SnapshotSource)>,
    /// The nodes whose snapshots a Peer has cancelled.
    pub(super) stopped: Vec<(RegionId, StoreId)>,
    pub(super) jobs: Vec<DiskJob>,
    /// Why the node must stop for good.
    pub(super) refusal: Option<String>,
}

#[derive(Default)]
struct HostState {
    now: Now,
    is_disk_low: bool,
    space_measurements: u64,
    arrivals: BTreeMap<RegionId, SnapshotArrival>,
    links: BTreeMap<StoreId, LinkHealth>,
    output: Output,
}

#[derive(Default)]
struct SimHost(Mutex<HostState>);

impl Host for SimHost {
    fn now(&self) -> Now {
        self.0.lock().now
    }

    fn monotonic_ns(&self) -> u64 {
        self.now().monotonic_ns
    }

    fn start(&self, job: DiskJob) {
        self.0.lock().output.jobs.push(job);
    }

    fn measure_space(&self) {
        self.0.lock().space_measurements += 1;
    }

    fn space_measurements(&self) -> u64 {
        self.0.lock().space_measurements
    }

    fn free_space(&self) -> FreeSpace {
        FreeSpace {
            headroom_bytes: HEADROOM_BYTES * u64::from(!self.0.lock().is_disk_low),
            is_exhausted: false,
        }
    }

    fn is_busy(&self) -> bool {
        false
    }

    fn fail(&self, what: &str, error: &storage::Error) -> ! {
        panic!("{what}: {error}")
    }

    fn refuse_to_serve(&self, reason: &str) {
        self.0.lock().output.refusal = Some(reason.to_owned());
    }
}

impl StoreTransport for SimHost {
    fn send(&self, _: StoreId, message: RaftMessage) {
        self.0.lock().output.messages.push(message);
    }

    /// The simulated network connects all nodes.
    fn set_members(&self, _: &Members) {}

    fn send_snapshot(&self, _: StoreId, message: RaftMessage, source: SnapshotSource) {
        self.0.lock().output.snapshots.push((message, source));
    }

    fn stop_snapshot(&self, region: RegionId, to: StoreId) {
        self.0.lock().output.stopped.push((region, to));
    }

    fn arrival(&self, region: RegionId) -> Option<SnapshotArrival> {
        self.0.lock().arrivals.get(&region).copied()
    }

    fn link_health(&self, to: StoreId) -> LinkHealth {
        (self.0.lock().links.get(&to).copied()).unwrap_or(LinkHealth::Down)
    }
}

/// A commit of the log. It begins, reaches the disk, and is reported, and anything may happen in between.
struct InFlight {
    commit: GroupCommit,
    /// `None` until it has reached the disk.
    result: Option<storage::Result<bool>>,
    is_reported: bool,
}

/// The store thread of a node, from its start to its crash.
pub(super) struct StoreProcess {
    pub(super) event_loop: Rc<RefCell<EventLoop>>,
    pub(super) identity: SharedIdentity,
    pub(super) budget: Arc<ApplyBudget>,
    host: Arc<SimHost>,
    raft: Arc<dyn Engine>,
    in_flight: Option<InFlight>,
}

impl StoreProcess {
    pub(super) fn new(
        raft: Arc<dyn Engine>,
        tick: Duration,
        sync_interval: Option<Duration>,
        now: Now,
    ) -> Self {
        let host = Arc::new(SimHost::default());
        host.0.lock().now = now;
        let event_loop = EventLoop::new(
            host.clone(),
            host.clone(),
            raft.clone(),
            tick,
            sync_interval,
            Waker::noop().clone(),
        );
        Self {
            event_loop: Rc::new(RefCell::new(event_loop)),
            identity: SharedIdentity::default(),
            budget: Arc::default(),
            host,
            raft,
            in_flight: None,
        }
    }

    /// Sets what the clocks show during the next calls.
    pub(super) fn at(&mut self, now: Now) -> &mut Self {
        self.host.0.lock().now = now;
        self
    }

    pub(super) fn set_disk_low(&self, is_low: bool) {
        self.host.0.lock().is_disk_low = is_low;
        self.host.measure_space();
    }

    pub(super) fn set_arrivals(&self, arrivals: BTreeMap<RegionId, SnapshotArrival>) {
        self.host.0.lock().arrivals = arrivals;
    }

    /// Sets what the transport has measured.
    pub(super) fn set_links(&self, links: impl Iterator<Item = (StoreId, LinkHealth)>) {
        self.host.0.lock().links.extend(links);
    }

    pub(super) fn round(&self) {
        self.event_loop.borrow_mut().round();
    }

    pub(super) fn time_to_sleep(&self) -> Duration {
        self.event_loop.borrow().time_to_sleep()
    }

    pub(super) fn take_output(&self) -> Output {
        std::mem::take(&mut self.host.0.lock().output)
    }

    /// Begins the next commit of the log. Returns false if there is none, or if one is in flight.
    pub(super) fn begin_write(&mut self) -> bool {
        if self.in_flight.is_some() {
            return false;
        }
        self.in_flight = self
            .event_loop
            .borrow_mut()
            .begin_write()
            .map(|commit| InFlight {
                commit,
                result: None,
                is_reported: false,
            });
        self.in_flight.is_some()
    }

    /// The injected bug: tells the event loop that the commit is durable, before it has reached the disk.
    pub(super) fn report_early(&mut self) {
        let in_flight = self.in_flight.as_mut().expect("a commit is in flight");
        in_flight.is_reported = true;
        (self.event_loop.borrow_mut()).finish_write(in_flight.commit.clone(), Ok(true));
    }

    /// Lets the commit in flight reach the disk, if there is one.
    pub(super) fn write(&mut self) {
        if let Some(InFlight { commit, result, .. }) = &mut self.in_flight {
            result.get_or_insert_with(|| commit.run(&*self.raft));
        }
    }

    /// Reports the commit that has reached the disk, if there is one. An error means that the power has failed.
    pub(super) fn finish_write(&mut self) -> storage::Result<()> {
        let Some(InFlight {
            commit,
            result: Some(result),
            is_reported,
        }) = self.in_flight.take_if(|it| it.result.is_some())
        else {
            return Ok(());
        };
        let result = unless_power_fails(result)?;
        if !is_reported {
            self.event_loop.borrow_mut().finish_write(commit, result);
        }
        Ok(())
    }

    /// Handles the waiting messages, and commits everything that is staged, as a process does for a Peer that stops.
    pub(super) fn flush(&mut self) -> storage::Result<()> {
        self.round();
        while self.in_flight.is_some() || self.begin_write() {
            self.write();
            self.finish_write()?;
        }
        Ok(())
    }
}

/// Separates a full disk, which the server handles, from the only other error of a simulated disk: a power cut.
fn unless_power_fails<T>(result: storage::Result<T>) -> storage::Result<storage::Result<T>> {
    match result {
        Ok(_) | Err(storage::Error::Full) => Ok(result),
        Err(error) => Err(error),
    }
}
