//! The handle that connections, the transport and admin commands have on the store thread.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::RwLock;
use storage::ids::{LogIndex, StoreId, Term};
use storage::peer_storage::LargeEntry;
use storage::proto::command::RaftMessage;
use storage::snapshot::ReceivedSnapshot;
use tokio::sync::watch;

use crate::apply::ReadCallback;
use crate::apply::link::ApplyMessage;
use crate::error::Error;
use crate::peer::propose::Proposal;
use crate::peer::read::Barrier;
use crate::peer::status::{Leadership, Status};
use crate::queue::MpscQueue;
use crate::shared::lease::Lease;
use crate::shared::log_pin::LogPin;
use crate::store::inbox::{Inbox, StoreMessage};
use crate::store::readies::Groups;
use crate::store::runner::LoopRunner;
use crate::time::LogicalTime;

/// A cheap handle to one Region's Peer. Clones share it.
#[derive(Clone)]
pub struct RaftRouter {
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) apply: Arc<MpscQueue<ApplyMessage>>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) status: Arc<RwLock<Status>>,
    pub(crate) leader: watch::Receiver<Option<StoreId>>,
    pub(crate) time: Arc<LogicalTime>,
    /// When the last checkpoint became durable, or when the node started.
    pub(crate) checkpointed_ms: Arc<AtomicU64>,
    /// Whether this node leads and accepts only deletions, because disks are nearly full.
    pub(crate) disk_low: Arc<AtomicBool>,
    pub(crate) log_pin: Option<LogPin>,
    /// Lets another thread drive this node's Peers, while the store thread runs.
    pub(crate) runner: Weak<LoopRunner>,
}

/// Proposals that one thread has gathered, by Region.
#[derive(Default)]
pub struct GatheredProposals {
    runner: Option<Arc<LoopRunner>>,
    groups: Groups,
    /// The size of the first group last time, as an estimate for the next ones.
    expected: usize,
}

impl GatheredProposals {
    /// Keeps a proposal for the Region of `router`. All routers must be of one node.
    pub fn push(&mut self, router: &RaftRouter, proposal: Proposal) {
        if let Some((_, group)) = self
            .groups
            .iter_mut()
            .find(|(inbox, _)| Arc::ptr_eq(inbox, &router.inbox))
        {
            return group.push(proposal);
        }
        if self.runner.is_none() {
            self.runner = router.runner.upgrade();
        }
        let mut group = Vec::with_capacity(self.expected);
        group.push(proposal);
        self.groups.push((Arc::clone(&router.inbox), group));
    }

    /// The number of Regions that have proposals here.
    pub fn regions(&self) -> usize {
        self.groups.len()
    }

    /// Takes all proposals; `None` if there are none.
    pub fn take(&mut self) -> Option<Self> {
        let expected = self.groups.first()?.1.len();
        Some(std::mem::replace(
            self,
            Self {
                expected,
                ..Self::default()
            },
        ))
    }

    /// Proposes the gathered requests. If this node is the only voter, this thread tries to do the store thread's work for them, which
    /// saves two thread switches. If they are small, it also executes them, and calls their callbacks before it returns. If entries wait
    /// for an fsync and `may_wait` is false, it leaves them to the store thread.
    pub fn propose_and_drive(mut self, may_wait: bool) {
        if let Some(runner) = &self.runner {
            runner.drive(&mut self.groups, may_wait);
        }
        for (inbox, proposals) in self.groups {
            inbox.propose(proposals);
        }
    }
}

impl RaftRouter {
    /// Proposes a connection's batch. The callback receives the outcome exactly once, possibly on this thread.
    pub fn propose(&self, proposal: Proposal) {
        self.propose_all(vec![proposal]);
    }

    /// Proposes batches of several connections. Each callback receives its own outcome.
    pub fn propose_all(&self, proposals: Vec<Proposal>) {
        self.inbox.propose(proposals);
    }

    /// The hold that keeps this Region's entries for backups, if backups are enabled.
    pub fn log_pin(&self) -> Option<&LogPin> {
        self.log_pin.as_ref()
    }

    /// Calls back when local memory reflects everything that was acknowledged anywhere before this call.
    pub fn read_index(&self, barrier: Barrier, callback: ReadCallback) {
        self.inbox.push(StoreMessage::Read(barrier, callback));
    }

    /// See [`crate::Peer::await_committed`].
    pub fn await_committed(&self, index: LogIndex, term: Term, callback: ReadCallback) {
        self.inbox
            .push(StoreMessage::AwaitCommitted(index, term, callback));
    }

    /// Whether this node leads and may propose only deletions, because its disk or the disks of a majority are nearly full.
    pub fn is_low_on_disk(&self) -> bool {
        self.disk_low.load(Ordering::Relaxed)
    }

    /// See [`Status::disk_hang_ms`].
    pub fn disk_hang_ms(&self) -> u64 {
        self.status.read().disk_hang_ms
    }

    /// The leader's lease. Check [`Lease::is_valid`] after a read and before answering it.
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// The node of the leader, if one is known.
    pub fn leader(&self) -> Option<StoreId> {
        *self.leader.borrow()
    }

    /// The part of [`RaftRouter::status`] that says who leads.
    pub fn leadership(&self) -> Leadership {
        self.status.read().leadership()
    }

    /// Follows changes of [`RaftRouter::leader`].
    pub fn subscribe_leader(&self) -> watch::Receiver<Option<StoreId>> {
        self.leader.clone()
    }

    /// The status that the store thread published last, at most one tick old.
    pub fn status(&self) -> Status {
        self.status.read().clone()
    }

    /// The logical time, which the Peer steers.
    pub fn time(&self) -> &Arc<LogicalTime> {
        &self.time
    }

    /// Unix time in milliseconds of the last checkpoint; of the node's start before the first one.
    pub fn last_checkpoint_ms(&self) -> u64 {
        self.checkpointed_ms.load(Ordering::Relaxed)
    }

    /// Passes on a large entry of the next message, in a buffer that the log can keep.
    pub fn expect_large(&self, entry: LargeEntry) {
        self.inbox.push(StoreMessage::Large(entry));
    }

    /// Delivers a message from another node.
    pub fn step(&self, message: RaftMessage) {
        self.inbox.push(StoreMessage::Step(Box::new(message), None));
    }

    /// Delivers a `MsgSnapshot` whose chunks have all arrived in `file`.
    pub fn step_snapshot(&self, message: RaftMessage, file: ReceivedSnapshot) {
        self.inbox
            .push(StoreMessage::Step(Box::new(message), Some(file)));
    }

    /// Reports that the last message to `store` could not be delivered.
    pub fn report_unreachable(&self, store: StoreId) {
        self.inbox.push(StoreMessage::Unreachable(store));
    }

    /// Reports that the host of `store` refuses connections, so its process is gone.
    pub fn report_gone(&self, store: StoreId) {
        self.inbox.push(StoreMessage::Gone(store));
    }

    /// See [`crate::Peer::bar_bootstrap`].
    pub fn bar_bootstrap(&self, by: StoreId, is_barred: bool) {
        self.inbox.push(StoreMessage::BarBootstrap(by, is_barred));
    }

    /// Reports the end of a snapshot transfer to `to`. `ok` is true if the whole snapshot arrived.
    pub fn report_snapshot(&self, to: StoreId, ok: bool) {
        self.inbox.push(StoreMessage::SnapshotSent { to, ok });
    }

    /// Reports that this node takes no new clients, so that the others stop sending clients to it.
    pub fn report_stopping(&self) {
        self.inbox.push(StoreMessage::Stopping);
    }

    /// Stops the Peer: it fails its waiting requests, and closes its log.
    pub fn stop(&self) {
        self.inbox.push(StoreMessage::Stop);
    }

    /// Asks the Peer on `to` to take over leadership.
    pub fn transfer_leader(&self, to: StoreId) {
        self.inbox.push(StoreMessage::Transfer(to));
    }

    /// Asks this node and the others to sync their logs up to `index`. [`RaftRouter::status`] shows when they have.
    pub fn want_synced(&self, index: LogIndex) {
        self.inbox.push(StoreMessage::WantSynced(index));
    }

    /// Makes everything applied so far durable in the kv engine. The callback receives the durable index.
    pub fn checkpoint(&self, callback: Box<dyn FnOnce(Result<LogIndex, Error>) + Send>) {
        let callback: Box<dyn FnOnce(LogIndex) + Send> = Box::new(move |index| callback(Ok(index)));
        self.apply.push(ApplyMessage::Checkpoint(callback));
    }
}
