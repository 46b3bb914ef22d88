//! The part of the event loop that follows every input: it handles the Peers' Readies, and begins and ends the log writer's commits.

use std::sync::Arc;

use os::notifier;
use smallvec::SmallVec;

use crate::apply::executor::DriverThread;
use crate::log_writer::GroupCommit;
use crate::peer::persist::WriteOutcome;
use crate::peer::propose::Proposal;
use crate::store::driver::Driver;
use crate::store::event_loop::EventLoop;
use crate::store::inbox::{Inbox, StoreMessage};

/// Proposals, by the inbox of their Region.
pub(crate) type Groups = SmallVec<(Arc<Inbox>, Vec<Proposal>), 4>;

/// Makes the event loop plan its sleep anew, after the driver has had an input outside of a round.
fn wake_if_idle(driver: &mut Driver) {
    if std::mem::take(&mut driver.rest.is_idle) {
        driver.router.inbox.push(StoreMessage::Wake);
    }
}

impl EventLoop {
    /// Begins the next commit of the log, if there is one. Run it, and then call [`Self::finish_write`]. Rounds may continue meanwhile.
    pub fn begin_write(&mut self) -> Option<GroupCommit> {
        (self.stopping).retain(|driver| !driver.peer.storage().is_written());
        let drivers = self.running.iter_mut().chain(&mut self.stopping);
        let peers = drivers.map(|driver| &mut driver.peer);
        self.writer.begin(peers, self.host.monotonic_ns())
    }

    /// Reports the end of a commit to the Peers, and handles the Readies that follow.
    pub fn finish_write(&mut self, commit: GroupCommit, result: storage::Result<bool>) {
        let now = self.host.now();
        let outcome = (self.writer.finish(commit, result, now.monotonic_ns))
            .unwrap_or_else(|error| self.host.fail("cannot persist the Raft log", &error));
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

    /// Proposes the groups outside of a round, and handles their Readies. Returns whether it has taken any. A group stays in `groups` if the
    /// log is being written, if the disk is slow, if it would wait for the disk without `may_wait`, or if its Region has stopped. It also
    /// stays if there are other voters: their responses take longer than a thread switch, and the caller has requests to parse.
    pub(crate) fn propose_at_once(&mut self, groups: &mut Groups, may_wait: bool) -> bool {
        if self.writer.is_running()
            || self.writer.is_slow()
            || !self.running.iter().all(|driver| driver.peer.is_alone())
        {
            return false;
        }
        let thread = self.thread_kind(match may_wait {
            true => DriverThread::Free,
            false => DriverThread::Busy,
        });
        let gathered = groups.len();
        for driver in &mut self.running {
            if (may_wait || !driver.peer.waits_for_disk())
                && let Some(at) = groups
                    .iter()
                    .position(|(inbox, _)| Arc::ptr_eq(inbox, &driver.router.inbox))
            {
                driver.propose(groups.swap_remove(at).1, thread, self.host.now());
            }
        }
        let has_taken = groups.len() < gathered;
        if has_taken {
            self.settle(wake_if_idle);
        }
        has_taken
    }

    /// The drivers that have had an input since their Readies were last handled.
    pub(super) fn with_input(&mut self) -> impl Iterator<Item = &mut Driver> {
        self.running.iter_mut().filter(|driver| driver.has_input)
    }

    /// The kind of the calling thread, which would be `thread` with a single Region.
    pub(super) fn thread_kind(&self, thread: DriverThread) -> DriverThread {
        match self.running.len() {
            0 | 1 => thread,
            _ => DriverThread::Several,
        }
    }

    /// Handles the Readies that follow any input. Calls `settled` for each driver that had an input.
    pub(super) fn settle(&mut self, settled: impl Fn(&mut Driver)) {
        self.with_input().for_each(Driver::before_readies);
        self.drain_readies(settled);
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
            let now = self.host.now();
            let handle = |any: bool, driver: &mut Driver| driver.handle_ready(now) || any;
            // The messages of all Regions share packets.
            if !notifier::together(|| self.with_input().fold(false, handle)) {
                return;
            }
            self.with_input().for_each(Driver::after_ready);
        }
    }
}
