//! Runs the event loop on threads. Whichever thread holds its lock drives the Peers.
//!
//! The store thread reads the Raft messages of other nodes, runs rounds, and commits what the Peers have staged. If the disk makes it wait,
//! a [spare thread](super::takeover) continues, so heartbeats and elections do not depend on the disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use os::allocator;
use os::notifier::Notifier as _;
use os::poller::Poller;
use parking_lot::{Mutex, MutexGuard};
use storage::engine::Engine;

use crate::fatal::fatal;
use crate::log_writer::GroupCommit;
use crate::store::event_loop::EventLoop;
use crate::store::readies::Groups;
use crate::store::takeover::Takeover;
use crate::store::wakeups::Wakeups;
use crate::threads::spawn;

/// The event loop under its lock. Usually the store thread holds it. An I/O thread may take it for the proposals that it has gathered.
pub(crate) struct LoopRunner {
    pub(crate) event_loop: Mutex<EventLoop>,
    wakeups: Arc<Wakeups>,
    poller: Arc<Poller>,
    raft: Arc<dyn Engine>,
    takeover: Takeover,
    is_stopped: AtomicBool,
}

impl LoopRunner {
    /// Starts the store thread and its spare. They sleep in `poller`, and end at [`Self::stop`].
    pub(crate) fn start(
        event_loop: EventLoop,
        poller: Arc<Poller>,
    ) -> std::io::Result<(Arc<Self>, [JoinHandle<()>; 2])> {
        let runner = Arc::new(Self {
            wakeups: Arc::clone(&event_loop.wakeups),
            poller,
            raft: Arc::clone(&event_loop.raft),
            event_loop: Mutex::new(event_loop),
            takeover: Takeover::default(),
            is_stopped: AtomicBool::new(false),
        });
        let start = || {
            let runner = Arc::clone(&runner);
            spawn("store", move || runner.run())
        };
        runner.takeover.offer(true);
        let threads = [start()?, start()?];
        Ok((runner, threads))
    }

    pub(crate) fn stop(&self) {
        self.is_stopped.store(true, Ordering::SeqCst);
        self.wakeups.notify();
    }

    /// The body of both threads.
    fn run(&self) {
        let takeover = &self.takeover;
        while takeover.reclaim() || takeover.take_over() {
            let Some((commit, is_slow)) = self.run_until_write() else {
                return takeover.close();
            };
            takeover.offer(is_slow);
            let mut next = Some(commit);
            while let Some(commit) = next {
                let result = commit.run(&*self.raft);
                let mut event_loop = self.event_loop.lock();
                event_loop.finish_write(commit, result);
                // Otherwise this thread runs a round first, so that the messages that have arrived meanwhile share the next commit.
                next = (takeover.is_taken())
                    .then(|| event_loop.begin_write())
                    .flatten();
                event_loop.wake_if_needed();
            }
        }
    }

    /// Runs rounds until the log has to be written. Returns that commit, and whether it will probably be slow. `None` means stop.
    fn run_until_write(&self) -> Option<(GroupCommit, bool)> {
        let mut timeout = self.event_loop.lock().time_to_sleep();
        while !self.is_stopped.load(Ordering::SeqCst) {
            if let Err(error) = self.poller.wait(timeout, || self.wakeups.is_due()) {
                fatal("cannot wait for other nodes", &error.into());
            }
            allocator::collect_if_asked();
            let mut event_loop = self.event_loop.lock();
            event_loop.round();
            if let Some(commit) = event_loop.begin_write() {
                return Some((commit, event_loop.writer.is_slow()));
            }
            timeout = event_loop.time_to_sleep();
        }
        None
    }

    /// Does the store thread's work for the groups that [`EventLoop::propose_at_once`] accepts, including fsync and execution. The others
    /// stay in `groups`, and all do if another thread is driving.
    pub(crate) fn drive(&self, groups: &mut Groups, may_wait: bool) {
        let Some(mut event_loop) = self.event_loop.try_lock() else {
            return;
        };
        if !event_loop.propose_at_once(groups, may_wait) {
            return;
        }
        if let Some(commit) = event_loop.begin_write() {
            // The store thread must be able to tick meanwhile, to notice that the disk hangs.
            let result = MutexGuard::unlocked(&mut event_loop, || commit.run(&*self.raft));
            event_loop.finish_write(commit, result);
            event_loop.wake_if_needed();
        }
    }
}
