//! The running Raft core: starts the store thread, and each Region's apply worker and checkpoint thread, and stops them.

pub(crate) mod disk_watch;
pub(crate) mod driver;
pub(crate) mod drivers;
pub(crate) mod event_loop;
pub(crate) mod inbox;
pub(crate) mod log_sync;
pub(crate) mod router;
pub(crate) mod standby;
pub(crate) mod timers;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender, bounded, unbounded};
use parking_lot::RwLock;
use state_machine::Machine;
use storage::engine::Engine;
use storage::engine::reserve::Reserve;
use storage::ids::{RegionId, StoreId};
use storage::peer_storage::PeerStorage;
use storage::proto::command::{RaftMessage, SnapshotArrival};
use storage::snapshot::SnapshotSource;
use tokio::sync::watch;

use crate::apply::budget::ApplyBudget;
use crate::apply::checkpoint;
use crate::apply::executor::{ApplyProgress, Executor};
use crate::apply::idle::IdleWatch;
use crate::apply::loader::Loader;
use crate::apply::read_ahead::ApplyReadAhead;
use crate::apply::{ApplyMessage, ApplyWorker, CheckpointWaiters, OpenDataset};
use crate::config::{PeerConfig, StoreOptions};
use crate::logger::region_span;
use crate::membership::Members;
use crate::peer::Peer;
use crate::peer::lease::Lease;
use crate::queue::MpscQueue;
use crate::store::disk_watch::Volume;
use crate::store::driver::{Driver, DriverOutbox};
use crate::store::drivers::{DriverLock, WakeReason};
use crate::store::event_loop::EventLoop;
use crate::store::inbox::{Inbox, StoreMessage};
use crate::store::router::RaftRouter;
use crate::store::timers::Rest;
use crate::threads::spawn_for;
use crate::time::LogicalTime;
use crate::time::clock::Now;
use crate::time::expiry::ExpiryPace;

/// The store thread's interface to the network. No method may block.
pub trait StoreTransport: Send + Sync + 'static {
    /// Sends a message, or drops it.
    fn send(&self, to: StoreId, message: RaftMessage);
    /// Sets the nodes to keep links to, after the Root's members have changed.
    fn set_members(&self, members: &Members);
    /// Streams a snapshot; its end is reported by [`RaftRouter::report_snapshot`].
    fn send_snapshot(&self, to: StoreId, message: RaftMessage, source: SnapshotSource);
    /// Stops a snapshot transfer. Its end is still reported.
    fn stop_snapshot(&self, region: RegionId, to: StoreId);
    /// The Region's snapshot that is on its way to this node.
    fn arrival(&self, region: RegionId) -> Option<SnapshotArrival>;
}

/// The running Raft core of this process.
pub struct StoreThread {
    driver_lock: Arc<DriverLock>,
    time: Arc<LogicalTime>,
    budget: Arc<ApplyBudget>,
    transport: Arc<dyn StoreTransport>,
    threads: [JoinHandle<()>; 2],
}

/// One Region's part of the running Raft core: its router and its worker threads.
pub struct RegionThreads {
    router: RaftRouter,
    workers: Vec<JoinHandle<()>>,
    /// Closed when the Region stops.
    running: Sender<()>,
    /// Closed when its driver is gone.
    driven: Receiver<()>,
}

impl StoreThread {
    /// Starts the store thread, without Regions. With a `sync_interval`, it makes `raft` durable in the background that often.
    pub fn start(
        raft: Arc<dyn Engine>,
        reserve: Arc<Reserve>,
        tick: Duration,
        sync_interval: Option<Duration>,
        transport: Arc<dyn StoreTransport>,
    ) -> std::io::Result<Self> {
        let driver_lock = Arc::new(DriverLock::new(raft));
        let event_loop = EventLoop::new(Arc::clone(&driver_lock), reserve, tick, sync_interval)?;
        Ok(Self {
            driver_lock,
            time: Arc::default(),
            budget: Arc::default(),
            transport,
            threads: event_loop.start()?,
        })
    }

    /// Ends the thread. Stop all its Regions first.
    pub fn stop(self) {
        self.driver_lock.calls.push(WakeReason::Stop);
        for thread in self.threads {
            if thread.join().is_err() {
                tracing::error!("the store thread panicked");
            }
        }
    }

    /// Drives a Region's Peer from now on, and starts its apply worker and its checkpoint thread.
    pub fn add(
        &self,
        config: PeerConfig,
        options: StoreOptions,
        mut storage: PeerStorage,
        machine: Machine,
        open: OpenDataset,
    ) -> anyhow::Result<RegionThreads> {
        let _named = region_span(config.region).entered();
        let engines = storage.engines().clone();
        storage.share_limits(self.budget.logs.share());
        let lease = Arc::new(Lease::new(config.read_leases.clone()));
        let mut peer = Peer::new(config.clone(), storage, lease.clone(), Now::read())?;
        peer.serve(&machine);
        peer.share_time(Arc::clone(&self.time));
        peer.log_pin.clone_from(&options.log_pin);
        let inbox = Arc::new(Inbox::new(Arc::clone(&self.driver_lock.calls)));
        let apply = Arc::new(MpscQueue::default());
        let (checkpoints, checkpoint_jobs) = unbounded();
        let (running, stopping) = bounded(0);
        let (leader_tx, leader) = watch::channel(None);
        let status = Arc::new(RwLock::new(peer.status()));
        let time = peer.logical_time();
        time.observe(machine.dataset().read().now_ms(), Now::read());
        let router = RaftRouter {
            inbox: inbox.clone(),
            apply: apply.clone(),
            lease,
            status,
            leader,
            time,
            checkpointed_ms: Arc::new(AtomicU64::new(Now::read().wall_ms)),
            disk_low: Arc::default(),
            log_pin: options.log_pin.clone(),
            driver_lock: Arc::clone(&self.driver_lock),
        };
        let progress = ApplyProgress::default();
        let worker = ApplyWorker {
            machine: machine.clone(),
            open,
            inbox: Arc::clone(&apply),
            report: Box::new(move |report| inbox.push(StoreMessage::Worker(report))),
            checkpoints,
            options: options.clone(),
            checkpointing: false,
            cleaning: false,
            replacing: false,
            last_checkpoint: Instant::now(),
            last_upkeep: Instant::now(),
            has_clean: false,
            last_reclaim: None,
            purges: Default::default(),
            progress: progress.clone(),
            waiting: CheckpointWaiters::default(),
            loading: true,
            last_load: Instant::now(),
            budget: self.budget.join(&machine, &apply, &options.reserve),
            loader: Loader::default(),
            read_ahead: ApplyReadAhead::new(Arc::clone(&engines.kv)),
            idle_watch: IdleWatch::new(Instant::now()),
            delayed: VecDeque::new(),
        };

        let to_apply = apply.clone();
        let stats = Arc::clone(machine.stats());
        let workers = vec![
            spawn_for(config.region, "apply", move || worker.run())?,
            spawn_for(config.region, "checkpoint", move || {
                checkpoint::run(checkpoint_jobs, engines, to_apply, stopping, &stats)
            })?,
        ];
        let (alive, driven) = bounded(0);
        let driver = Box::new(Driver {
            has_input: true,
            rest: Rest::new(Instant::now()),
            expiry: ExpiryPace::new(Instant::now()),
            messages: Vec::new(),
            _alive: alive,
            peer,
            options,
            router: router.clone(),
            leader_tx,
            machine: machine.clone(),
            published: None,
            leaderless_since: None,

            volume: Volume::default(),
            output: DriverOutbox {
                store: config.store,
                region: config.region,
                transport: Arc::clone(&self.transport),
                stats: Arc::clone(machine.stats()),
                executor: Executor::new(machine, apply, progress),
                committed: None,
            },
        });
        self.driver_lock.calls.push(WakeReason::Drive(driver));
        Ok(RegionThreads {
            router,
            workers,
            running,
            driven,
        })
    }
}

impl RegionThreads {
    /// The handle through which the rest of the server reaches the Region's Peer.
    pub fn router(&self) -> &RaftRouter {
        &self.router
    }

    /// Stops the threads once they have done their queued work, and fails waiting requests. The caller takes a last checkpoint first.
    pub fn stop(mut self) {
        drop(self.running);
        self.router.inbox.push(StoreMessage::Stop);
        // Nothing is ever sent: this returns when the driver is dropped, after its last write.
        let _ = self.driven.recv();
        self.router.apply.push(ApplyMessage::Stop);
        for worker in self.workers.drain(..) {
            if worker.join().is_err() {
                tracing::error!("a worker thread panicked");
            }
        }
        self.router.apply.close();
    }
}
