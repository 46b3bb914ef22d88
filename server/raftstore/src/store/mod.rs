//! The running Raft core: starts the store thread, and each Region's apply worker and checkpoint thread, and stops them.

mod disk_watch;
pub(crate) mod driver;
pub(crate) mod event_loop;
pub(crate) mod host;
pub(crate) mod inbox;
mod log_sync;
mod readies;
pub(crate) mod router;
mod runner;
mod server_host;
mod takeover;
mod timers;
mod wakeups;

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded, unbounded};
use os::link_health::LinkHealth;
use os::poller::Poller;
use state_machine::Machine;
use storage::engine::Engine;
use storage::engine::reserve::Reserve;
use storage::ids::{RegionId, StoreId};
use storage::peer_storage::PeerStorage;
use storage::proto::command::{RaftMessage, SnapshotArrival};
use storage::snapshot::SnapshotSource;

use crate::apply::budget::ApplyBudget;
use crate::apply::host::ThreadHost;
use crate::apply::link::ApplyMessage;
use crate::apply::{ApplyWorker, OpenDataset, checkpoint};
use crate::config::{PeerConfig, StoreOptions};
use crate::logger::region_span;
use crate::peer::Peer;
use crate::peer::membership::Members;
use crate::shared::lease::Lease;
use crate::store::driver::DriverOptions;
use crate::store::event_loop::EventLoop;
use crate::store::router::RaftRouter;
use crate::store::runner::LoopRunner;
use crate::store::server_host::ServerHost;
use crate::threads::spawn_for;
use crate::time::clock::Now;

/// The event loop's interface to the network. No method may block.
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
    /// The state of the link to another voter. The first call opens the connection for heartbeats, which nodes below the floor may reject.
    fn link_health(&self, to: StoreId) -> LinkHealth;
}

/// The running Raft core of this process.
pub struct StoreThread {
    runner: Arc<LoopRunner>,
    budget: Arc<ApplyBudget>,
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
    /// Starts the store thread, without Regions. With a `sync_interval`, it makes `raft` durable in the background that often. The
    /// thread reads the sockets of `poller`.
    pub fn start(
        raft: Arc<dyn Engine>,
        reserve: Arc<Reserve>,
        tick: Duration,
        sync_interval: Option<Duration>,
        transport: Arc<dyn StoreTransport>,
        poller: Arc<Poller>,
    ) -> std::io::Result<Self> {
        let host = Arc::new(ServerHost::new(reserve)?);
        let waker = Arc::clone(&poller).into();
        let event_loop = EventLoop::new(host, transport, raft, tick, sync_interval, waker);
        let (runner, threads) = LoopRunner::start(event_loop, poller)?;
        Ok(Self {
            runner,
            budget: Arc::default(),
            threads,
        })
    }

    /// Ends the thread. Stop all its Regions first.
    pub fn stop(self) {
        self.runner.stop();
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
        let region = config.region;
        let _named = region_span(region).entered();
        let engines = storage.engines().clone();
        storage.share_limits(self.budget.logs.share());
        let lease = Arc::new(Lease::new(config.read_leases.clone()));
        let peer = Peer::new(config, storage, lease, Now::read())?;
        let driver_options = DriverOptions {
            active_expire: Arc::clone(&options.active_expire),
            log_pin: options.log_pin.clone(),
        };
        let links = (self.runner.event_loop.lock()).add(peer, machine.clone(), driver_options);
        let (running, stopping) = bounded(0);
        let mut threads = RegionThreads {
            router: RaftRouter {
                runner: Arc::downgrade(&self.runner),
                ..links.router
            },
            workers: Vec::new(),
            running,
            driven: links.driven,
        };
        let (checkpoints, jobs) = unbounded();
        let (to_worker, stats) = (Arc::clone(&links.worker.inbox), Arc::clone(machine.stats()));
        let kv = Arc::clone(&engines.kv);
        let worker = ApplyWorker::new(
            ThreadHost {
                region,
                checkpoints,
            },
            machine,
            open,
            links.worker,
            options,
            &self.budget,
            kv,
        );
        let started = spawn_for(region, "apply", move || worker.run()).and_then(|worker| {
            threads.workers.push(worker);
            spawn_for(region, "checkpoint", move || {
                checkpoint::run(jobs, engines, to_worker, stopping, &stats)
            })
        });
        match started {
            Ok(checkpointer) => threads.workers.push(checkpointer),
            Err(error) => {
                threads.stop();
                return Err(error.into());
            }
        }
        Ok(threads)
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
        self.router.stop();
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
