//! The [`Host`] of a real server: the system's clocks, the reserve on the disk, and two threads for disk jobs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender, unbounded};
use os::allocator;
use os::cpu::{LoadGauge, process_cpu};
use parking_lot::Mutex;
use storage::engine::reserve::Reserve;

use crate::apply::idle::BUSY_LOAD;
use crate::fatal::{fatal, refuse_to_serve};
use crate::store::host::{DiskJob, FreeSpace, Host};
use crate::threads::spawn;
use crate::time::clock::{Now, monotonic_ns};

/// A thread that has had no job for this long returns its memory. Other threads have freed the entries that it has read by then.
const IDLE_AFTER: Duration = Duration::from_secs(3);

/// The threads end when this is dropped.
pub(crate) struct ServerHost {
    reserve: Arc<Reserve>,
    /// The reserve is being made larger.
    restoring: Arc<AtomicBool>,
    load: Mutex<LoadGauge>,
    /// Holds one job at most.
    syncs: Sender<DiskJob>,
    /// Holds a few jobs for each lagging follower.
    reads: Sender<DiskJob>,
}

impl ServerHost {
    pub(crate) fn new(reserve: Arc<Reserve>) -> std::io::Result<Self> {
        let start = |name| {
            let (jobs, received) = unbounded();
            spawn(name, move || run_jobs(&received)).map(|_| jobs)
        };
        Ok(Self {
            reserve,
            restoring: Arc::default(),
            load: Mutex::new(LoadGauge::new(Instant::now(), process_cpu())),
            syncs: start("sync")?,
            reads: start("log-reader")?,
        })
    }

    /// Grows the reserve on another thread, because some file systems can reserve space only by writing it.
    fn restore_reserve(&self) {
        let (reserve, restoring) = (Arc::clone(&self.reserve), Arc::clone(&self.restoring));
        let started = spawn("reserve", move || {
            if let Err(error) = reserve.restore() {
                tracing::warn!("cannot reserve disk space for deletions: {error}");
            }
            restoring.store(false, Ordering::Relaxed);
        });
        if let Err(error) = started {
            self.restoring.store(false, Ordering::Relaxed);
            tracing::error!("cannot start the thread that reserves space: {error}");
        }
    }
}

fn run_jobs(jobs: &Receiver<DiskJob>) {
    let rest = |_| {
        allocator::collect_own();
        jobs.recv()
    };
    while let Ok(job) = jobs.recv_timeout(IDLE_AFTER).or_else(rest) {
        if let Err(error) = job.run(monotonic_ns) {
            fatal("fsync of the Raft log failed", &error);
        }
    }
}

impl Host for ServerHost {
    fn now(&self) -> Now {
        Now::read()
    }

    fn monotonic_ns(&self) -> u64 {
        monotonic_ns()
    }

    fn start(&self, job: DiskJob) {
        let thread = match job.is_sync() {
            true => &self.syncs,
            false => &self.reads,
        };
        assert!(thread.send(job).is_ok(), "the thread of disk jobs runs");
    }

    fn measure_space(&self) {
        if let Err(error) = self.reserve.check() {
            tracing::warn!("cannot measure the free disk space: {error}");
        }
        if self.reserve.needs_restoring() && !self.restoring.swap(true, Ordering::Relaxed) {
            self.restore_reserve();
        }
    }

    fn space_measurements(&self) -> u64 {
        self.reserve.checks()
    }

    fn free_space(&self) -> FreeSpace {
        FreeSpace {
            headroom_bytes: self.reserve.headroom_bytes(),
            is_exhausted: self.reserve.is_exhausted(),
        }
    }

    fn is_busy(&self) -> bool {
        self.load.lock().read(Instant::now(), process_cpu()) > BUSY_LOAD
    }

    fn fail(&self, what: &str, error: &storage::Error) -> ! {
        fatal(what, error)
    }

    fn refuse_to_serve(&self, reason: &str) {
        refuse_to_serve(reason)
    }
}
