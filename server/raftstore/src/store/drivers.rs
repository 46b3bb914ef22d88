//! The drivers of all Regions and their log writer, under one lock. Whichever thread holds the lock drives the Peers.
//!
//! A driver that must install a snapshot moves to its own thread, and returns afterwards. Its inbox keeps the messages meanwhile.

use std::sync::Arc;

use os::notifier;
use parking_lot::{Mutex, MutexGuard};
use smallvec::SmallVec;
use storage::engine::Engine;

use crate::apply::executor::DriverThread;
use crate::fatal::fatal;
use crate::log_writer::{GroupCommit, LogWriter, WriteOutcome};
use crate::peer::propose::Proposal;
use crate::queue::MpscQueue;
use crate::store::driver::Driver;
use crate::store::inbox::{Inbox, StoreMessage};
use crate::threads::spawn;
use crate::time::clock::{Now, monotonic_ns};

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
pub(crate) struct DriverLock {
    drivers: Mutex<Drivers>,
    pub(crate) calls: Arc<MpscQueue<WakeReason>>,
    pub(crate) raft: Arc<dyn Engine>,
}

impl DriverLock {
    pub(crate) fn new(raft: Arc<dyn Engine>) -> Self {
        let calls = Arc::<MpscQueue<WakeReason>>::default();
        Self {
            drivers: Mutex::new(Drivers {
                running: Vec::new(),
                stopping: Vec::new(),
                writer: LogWriter::default(),
                calls: Arc::clone(&calls),
            }),
            calls,
            raft,
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Drivers> {
        self.drivers.lock()
    }

    /// Proposes the groups and handles their Readies on this thread, including fsync and execution. A group stays in `groups` if another
    /// thread is driving or writing, if the disk is slow, if it would wait for the disk without `may_wait`, or if its Region has stopped. It
    /// also stays if there are other voters: their responses take longer than a thread switch, and this thread has requests to parse.
    pub(crate) fn drive(&self, groups: &mut Groups, may_wait: bool) {
        let Some(mut drivers) = self.drivers.try_lock() else {
            return;
        };
        if drivers.writer.is_running()
            || drivers.writer.is_slow()
            || !drivers.running.iter().all(|driver| driver.peer.is_alone())
        {
            return;
        }
        let thread = drivers.thread_kind(match may_wait {
            true => DriverThread::Free,
            false => DriverThread::Busy,
        });
        let gathered = groups.len();
        for driver in &mut drivers.running {
            if (may_wait || !driver.peer.waits_for_disk())
                && let Some(at) = groups
                    .iter()
                    .position(|(inbox, _)| Arc::ptr_eq(inbox, &driver.router.inbox))
            {
                driver.propose(groups.swap_remove(at).1, thread, Now::read());
            }
        }
        if groups.len() < gathered {
            drivers.settle(wake_if_idle);
            while let Some(commit) = drivers.begin_write() {
                let result = commit.run(&*self.raft);
                drivers.finish_write(commit, result);
            }
        }
    }
}

/// Makes the event loop plan its sleep anew, after the driver has had an input outside of the loop.
fn wake_if_idle(driver: &mut Driver) {
    if std::mem::take(&mut driver.rest.is_idle) {
        driver.router.inbox.push(StoreMessage::Wake);
    }
}

/// The state that [`DriverLock`] protects.
pub(crate) struct Drivers {
    pub(crate) running: Vec<Driver>,
    /// Drivers that have stopped, and wait for their last write.
    pub(crate) stopping: Vec<Driver>,
    pub(crate) writer: LogWriter,
    calls: Arc<MpscQueue<WakeReason>>,
}

impl Drivers {
    /// The drivers that have had an input since their Readies were last handled.
    pub(crate) fn with_input(&mut self) -> impl Iterator<Item = &mut Driver> {
        self.running.iter_mut().filter(|driver| driver.has_input)
    }

    /// The kind of the calling thread, which would be `thread` with a single Region.
    pub(crate) fn thread_kind(&self, thread: DriverThread) -> DriverThread {
        match self.running.len() {
            0 | 1 => thread,
            _ => DriverThread::Several,
        }
    }

    /// Handles the Readies that follow any input. Calls `settled` for each driver that had an input.
    pub(crate) fn settle(&mut self, settled: impl Fn(&mut Driver)) {
        self.with_input().for_each(Driver::before_readies);
        self.drain_readies(settled);
    }

    /// Begins the next commit of the log, if there is one. Run it, and then call [`Self::finish_write`].
    pub(crate) fn begin_write(&mut self) -> Option<GroupCommit> {
        (self.stopping).retain(|driver| !driver.peer.storage().is_written());
        let drivers = self.running.iter_mut().chain(&mut self.stopping);
        let peers = drivers.map(|driver| &mut driver.peer);
        self.writer.begin(peers, monotonic_ns())
    }

    /// Reports the end of a commit to the Peers, and handles the Readies that follow.
    pub(crate) fn finish_write(&mut self, commit: GroupCommit, result: storage::Result<bool>) {
        let now = Now::read();
        let outcome = (self.writer.finish(commit, result, now.monotonic_ns))
            .unwrap_or_else(|error| fatal("cannot persist the Raft log", &error));
        // The acknowledgements of all Regions share packets.
        notifier::together(|| {
            for driver in self.running.iter_mut().chain(&mut self.stopping) {
                driver.has_input |= driver.peer.on_persisted(outcome, now, &mut driver.output);
            }
        });
        match (outcome, self.running.first()) {
            (
                WriteOutcome::Written {
                    is_synced, took_ns, ..
                },
                Some(first),
            ) if is_synced => {
                first.output.note_fsync(took_ns);
            }
            (WriteOutcome::Written { .. }, _) => {}
            (WriteOutcome::NoRoom, _) => self.abandon_stopping(),
        }
        self.drain_readies(wake_if_idle);
    }

    fn abandon_stopping(&mut self) {
        for driver in self.stopping.drain(..) {
            let _named = driver.named();
            tracing::warn!(
                "cannot close the Raft log cleanly, because the disk is full. The next start will recover it"
            );
            self.writer.abandon(driver.output.region);
        }
    }

    fn drain_readies(&mut self, settled: impl Fn(&mut Driver)) {
        self.handle_readies();
        let mut has_reported = false;
        for Driver { peer, router, .. } in self.with_input() {
            has_reported |= peer.notify_listeners(|| router.inbox.is_empty());
        }
        if has_reported {
            self.handle_readies();
        }
        for driver in self.with_input() {
            driver.after_readies();
            driver.has_input = false;
            settled(driver);
        }
    }

    /// Handles Readies until Raft has no more.
    fn handle_readies(&mut self) {
        loop {
            let now = Now::read();
            let installs = |it: &Driver| it.has_input && it.peer.installs_next(now);
            while let Some(at) = self.running.iter().position(installs) {
                let driver = Box::new(self.running.remove(at));
                self.install_aside(driver);
            }
            let handle = |any: bool, driver: &mut Driver| driver.handle_ready(now) || any;
            // The messages of all Regions share packets.
            if !notifier::together(|| self.with_input().fold(false, handle)) {
                return;
            }
            self.with_input().for_each(Driver::after_ready);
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
