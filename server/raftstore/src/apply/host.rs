//! What an [`ApplyWorker`](super::ApplyWorker) needs from its process: a clock, and threads. The simulation has its own.

use std::io;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crossbeam_channel::Sender;
use state_machine::Machine;
use storage::ids::{LogIndex, RegionId};

use crate::apply::checkpoint::CheckpointJob;
use crate::apply::{Applied, ApplyTask};
use crate::threads::spawn_for;

/// Does a part of some background work. Returns false after the last part.
pub type BackgroundStep = Box<dyn FnMut() -> bool + Send>;

/// The process around an apply worker.
pub trait WorkerHost {
    /// The handle of [`Self::spawn`].
    type Background: Background;

    /// Reads the monotonic clock.
    fn now(&self) -> Instant;

    /// The CPU time of the process.
    fn cpu_time(&self) -> Duration;

    /// The resident memory of the process, if that is known.
    fn resident_bytes(&self) -> Option<u64>;

    /// Runs jobs in order, beside the worker. The worker gets the message of each.
    fn hand_over(&self, job: CheckpointJob);

    /// Repeats `step` beside the worker.
    fn spawn(&self, name: &str, step: BackgroundStep) -> io::Result<Self::Background>;

    /// Executes the entries of `task` while `goes_on` holds for the next index. The others stay in the task.
    fn execute(
        &self,
        task: &mut ApplyTask,
        machine: &Machine,
        goes_on: impl Fn(LogIndex) -> bool,
    ) -> storage::Result<Option<Applied>> {
        task.execute_while(machine, goes_on)
    }
}

/// Work that runs beside an apply worker.
pub trait Background {
    /// False once its last step has ended.
    fn is_running(&self) -> bool;

    /// Lets it work for `time`, while the worker does nothing.
    fn wait(&self, time: Duration);

    /// Waits for its end.
    fn join(self);
}

/// The server's host.
pub(crate) struct ThreadHost {
    pub(crate) region: RegionId,
    /// To the checkpoint thread.
    pub(crate) checkpoints: Sender<CheckpointJob>,
}

impl WorkerHost for ThreadHost {
    type Background = JoinHandle<()>;

    fn now(&self) -> Instant {
        Instant::now()
    }

    fn cpu_time(&self) -> Duration {
        os::cpu::process_cpu()
    }

    fn resident_bytes(&self) -> Option<u64> {
        os::system::resident_bytes()
    }

    fn hand_over(&self, job: CheckpointJob) {
        if self.checkpoints.send(job).is_err() {
            tracing::debug!("the checkpoint thread has stopped");
        }
    }

    fn spawn(&self, name: &str, mut step: BackgroundStep) -> io::Result<JoinHandle<()>> {
        spawn_for(self.region, name, move || while step() {})
    }
}

impl Background for JoinHandle<()> {
    fn is_running(&self) -> bool {
        !self.is_finished()
    }

    fn wait(&self, time: Duration) {
        std::thread::sleep(time);
    }

    fn join(self) {
        if JoinHandle::join(self).is_err() {
            tracing::error!("a thread that loads keys has panicked");
        }
    }
}
