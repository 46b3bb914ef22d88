//! The running Raft core: starts the store thread, and each Region's apply worker and checkpoint thread, and stops them.

pub(crate) mod driver;
pub(crate) mod drivers;
pub(crate) mod inbox;
pub(crate) mod queue;
pub(crate) mod router;
pub(crate) mod synced;
pub(crate) mod timers;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Once, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender, bounded, unbounded};
use parking_lot::RwLock;
use state_machine::Machine;
use storage::engine::Engine;
use storage::engine::reserve::Reserve;
use storage::ids::{FIRST_REGION, RegionId, StoreId};
use storage::peer_storage::PeerStorage;
use storage::proto::command::{RaftMessage, SnapshotArrival};
use storage::snapshot::SnapshotSource;
use tokio::sync::watch;

use crate::apply::budget::ApplyBudget;
use crate::apply::checkpoint;
use crate::apply::executor::{ApplyProgress, Executor};
use crate::apply::idle::IdleWatch;
use crate::apply::loader::Loader;
use crate::apply::{ApplyMessage, ApplyWorker, CheckpointWaiters, OpenDataset};
use crate::config::PeerConfig;
use crate::election::disk::Volume;
use crate::logger::region_span;
use crate::membership::Members;
use crate::peer::Peer;
use crate::peer::compact::LogPin;
use crate::peer::lease::Lease;
use crate::store::driver::{Driver, DriverOutbox};
use crate::store::drivers::{DriverLock, StoreLoop, WakeReason};
use crate::store::inbox::{Inbox, StoreMessage};
use crate::store::queue::MpscQueue;
use crate::store::router::RaftRouter;
use crate::store::timers::Rest;
use crate::time::LogicalTime;
use crate::time::clock::Now;
use crate::time::expiry::ExpiryPace;

/// How a Region's driver and workers run.
#[derive(Clone)]
pub struct StoreOptions {
    /// The space reserved on the data directory's file system. It also tracks the free space there.
    pub reserve: Arc<Reserve>,
    /// Bytes of the write set at which a checkpoint starts.
    pub checkpoint_bytes: usize,
    /// Age of the write set at which a checkpoint starts.
    pub checkpoint_interval: Duration,

    /// Whether the leader removes expired keys on its own; shared with DEBUG SET-ACTIVE-EXPIRE.
    pub active_expire: Arc<AtomicBool>,
    /// Keeps entries in the log for backups, if backups are enabled.
    pub log_pin: Option<LogPin>,
}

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
    thread: JoinHandle<()>,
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

static ON_DAMAGE: OnceLock<Box<dyn Fn() + Send + Sync>> = OnceLock::new();

/// Sets the function that [`fatal`] calls if this node's data is damaged. Only the first call has an effect.
pub fn on_damage(record: impl Fn() + Send + Sync + 'static) {
    ON_DAMAGE.get_or_init(|| Box::new(record));
}

/// Logs the error and aborts the process. After a failed write or apply, serving on would break a promise already made.
pub fn fatal(what: &str, error: &storage::Error) -> ! {
    let advice = match error {
        storage::Error::Corrupt { .. } => "Its files cannot be trusted any more",
        _ => "Check the disk, then start it again",
    };
    tracing::error!(
        "{what}: {error}. This node stops: acknowledged writes are safe in the log of a majority. {advice}"
    );
    if let (storage::Error::Corrupt { .. }, Some(record)) = (error, ON_DAMAGE.get()) {
        // Several threads may find the damage, and none may abort while another one records it.
        static RECORDED: Once = Once::new();
        RECORDED.call_once(record);
    }
    eprintln!("tinykv-server: fatal: {what}: {error}");
    std::process::abort();
}

/// Logs the reason and exits. For a node that must not take part in the cluster, and has nothing left to save.
pub fn refuse_to_serve(reason: &str) -> ! {
    tracing::error!("cannot serve: {reason}");
    eprintln!("tinykv-server: {reason}");
    std::process::exit(1);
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
        let driver_lock = Arc::<DriverLock>::default();
        let rounds = StoreLoop::new(Arc::clone(&driver_lock), raft, reserve, tick, sync_interval);
        Ok(Self {
            driver_lock,
            time: Arc::default(),
            budget: Arc::default(),
            transport,
            thread: spawn("store", move || rounds.run())?,
        })
    }

    /// Ends the thread. Stop all its Regions first.
    pub fn stop(self) {
        self.driver_lock.calls.push(WakeReason::Stop);
        if self.thread.join().is_err() {
            tracing::error!("the store thread panicked");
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
            store: inbox,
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
        // Nothing is ever sent: this returns when the driver is dropped.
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

/// Starts a thread that names its Region, unless that is the Root.
fn spawn_for(
    region: RegionId,
    name: &str,
    run: impl FnOnce() + Send + 'static,
) -> std::io::Result<JoinHandle<()>> {
    match region {
        FIRST_REGION => spawn(name, run),
        _ => spawn(&format!("{name}-{region}"), move || {
            region_span(region).in_scope(run)
        }),
    }
}

pub(crate) fn spawn(
    name: &str,
    run: impl FnOnce() + Send + 'static,
) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new()
        .name(name.to_string())
        .spawn(run)
}
