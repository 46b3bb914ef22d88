//! A Region's inbox: many producers, and the store thread, which takes everything at once.

use std::sync::Arc;

use os::notifier;
use parking_lot::Mutex;
use storage::ids::{LogIndex, StoreId, Term};
use storage::peer_storage::{DiskResult, LargeEntry};
use storage::proto::command::RaftMessage;
use storage::snapshot::ReceivedSnapshot;

use crate::apply::ReadCallback;
use crate::apply::link::ApplyReport;
use crate::error::Error;
use crate::peer::flow_control::{MAX_WAITING_PROPOSAL_BYTES, MAX_WAITING_RAFT_MESSAGES};
use crate::peer::propose::Proposal;
use crate::peer::read::Barrier;
use crate::store::wakeups::Wakeups;

/// A message to a Region's driver.
pub(crate) enum StoreMessage {
    Propose(Proposal),
    Read(Barrier, ReadCallback),
    /// Reads wait for this entry, which the leader has named as committed.
    AwaitCommitted(LogIndex, Term, ReadCallback),
    Step(Box<RaftMessage>, Option<ReceivedSnapshot>),
    /// A large entry of the next message.
    Large(LargeEntry),
    Unreachable(StoreId),
    /// That node's host refuses connections.
    Gone(StoreId),
    /// Whether that node keeps this one from bootstrapping a cluster.
    BarBootstrap(StoreId, bool),
    SnapshotSent {
        to: StoreId,
        ok: bool,
    },
    Worker(ApplyReport),
    Disk(DiskResult),
    Transfer(StoreId),
    /// A client waits until the logs are synced up to this index.
    WantSynced(LogIndex),

    /// Another thread has driven the Peer, so the node is no longer calm.
    Wake,
    /// This node takes no new clients any more.
    Stopping,
    Stop,
}

impl StoreMessage {
    /// Fails the message's callback, if it has one, because the Peer has stopped.
    pub(crate) fn refuse(self) {
        match self {
            Self::Propose(proposal) => (proposal.callback)(Err(Error::Stopped)),
            Self::Read(_, callback) | Self::AwaitCommitted(.., callback) => {
                callback(Err(Error::Stopped))
            }
            _ => {}
        }
    }
}

#[derive(Default)]
struct InboxState {
    messages: Vec<StoreMessage>,
    raft_messages: usize,
    proposal_bytes: usize,

    closed: bool,
}

impl InboxState {
    /// Whether a proposal may wait here.
    fn admit(&self) -> Result<(), Error> {
        if self.closed {
            Err(Error::Stopped)
        } else if self.proposal_bytes >= MAX_WAITING_PROPOSAL_BYTES {
            Err(Error::Busy)
        } else {
            Ok(())
        }
    }
}

/// The messages that wait for one Region's driver.
pub(crate) struct Inbox {
    waiting: Mutex<InboxState>,
    /// Shared by all Regions.
    wakeups: Arc<Wakeups>,
}

impl Inbox {
    pub(crate) fn new(wakeups: Arc<Wakeups>) -> Self {
        Self {
            waiting: Mutex::default(),
            wakeups,
        }
    }

    /// Adds a message. Raft messages beyond the limit are dropped.
    pub(crate) fn push(&self, message: StoreMessage) {
        let mut waiting = self.waiting.lock();
        if waiting.closed {
            drop(waiting);
            return message.refuse();
        }
        if matches!(message, StoreMessage::Step(..)) {
            if waiting.raft_messages >= MAX_WAITING_RAFT_MESSAGES {
                metrics::counter!("tinykv_raft_messages_dropped_total", "why" => "inbox full")
                    .increment(1);
                return;
            }
            waiting.raft_messages += 1;
        }
        self.wake(waiting, [message]);
    }

    /// Adds proposals. Refuses them all if the inbox is full or closed.
    pub(crate) fn propose(&self, proposals: Vec<Proposal>) {
        let mut waiting = self.waiting.lock();
        if let Err(error) = waiting.admit() {
            drop(waiting);
            for proposal in proposals {
                (proposal.callback)(Err(error.clone()));
            }
            return;
        }
        let bytes = proposals
            .iter()
            .map(|proposal| proposal.request.commands.len());
        waiting.proposal_bytes += bytes.sum::<usize>();
        self.wake(waiting, proposals.into_iter().map(StoreMessage::Propose));
    }

    fn wake(
        &self,
        mut waiting: parking_lot::MutexGuard<'_, InboxState>,
        messages: impl IntoIterator<Item = StoreMessage>,
    ) {
        let is_first = waiting.messages.is_empty();
        waiting.messages.extend(messages);
        drop(waiting);
        if is_first {
            notifier::notify(&self.wakeups);
        }
    }

    /// Whether no message is waiting.
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.lock().messages.is_empty()
    }

    /// Moves all waiting messages into `into`, which must be empty.
    pub(crate) fn take(&self, into: &mut Vec<StoreMessage>) {
        let mut waiting = self.waiting.lock();
        std::mem::swap(&mut waiting.messages, into);
        waiting.raft_messages = 0;
        waiting.proposal_bytes = 0;
    }

    /// Refuses further proposals. Returns the waiting messages, so that the caller can refuse them too.
    pub(crate) fn close(&self) -> Vec<StoreMessage> {
        let mut waiting = self.waiting.lock();
        waiting.closed = true;
        std::mem::take(&mut waiting.messages)
    }
}
