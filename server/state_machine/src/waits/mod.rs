//! The leader's queue of clients that are blocked on keys, in order of arrival.
//!
//! A blocking command is an ordinary request with [`Request::waiting`]. It is proposed only when it may find data. All replicas then
//! execute it, or find that another client was faster and leave it waiting. There are three ways into the log:
//!
//! 1. After the request that names its key, in the same entry ([`Waits::after`], `crate::waits::blocked_clients`). One fsync serves both.
//! 2. After an entry has touched its key ([`Waits::check`]). This covers the cases that the first way cannot foresee. The request that
//!    pushed the element is answered only when the blocked client is served ([`Waits::delay_answer`]).
//! 3. When a pending entry of a stream becomes idle enough for it (`alarms`).
//!
//! The work for a write grows with the clients that it serves, not with the clients that wait.
//!
//! A command that finds data on arrival may take *trailing writes* along: the writes after it in its pipeline. They are executed after it,
//! up to the first blocking command that finds nothing. The queue never keeps them, and the client's node sends those again that got no reply.
//!
//! The queue is not replicated:
//!
//! | what is lost | what happens to the wait |
//! |---|---|
//! | the client | the client leaves the queue ([`WaitHandle::leave`], [`Waits::dismiss`]) |
//! | the client's node, or its link | the wait ends ([`Waits::send_back`]); if that node is alive, it resends the request |
//! | the permission of its user | the client leaves the queue when the change is executed, even if its node is stalled ([`is_revoked`]) |
//! | this node's leadership | the client's node resends the request to the next leader, with the time already waited |
//!
//! A client whose request is on its way into the log leaves only when the outcome is known.

mod after;
mod alarms;
pub(crate) mod blocked_clients;
mod condition;
mod queue;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use base::acl::{CommandDirectory, Users};
use keyspace::dataset::{Dataset, Touches};
use parking_lot::Mutex;
use storage::ids::{DbIndex, StoreId};
use storage::proto::command::{Origin, RaftCmdResponse, Request, RequestHeader};
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;

use crate::framing;
use crate::request::pending_requests::Outcome;
use queue::{WaitQueue, Waiter};

pub use after::FollowingPops;
pub(crate) use condition::WaitCondition;
pub use condition::{is_nothing, ready, ready_in};
pub use queue::Responder;

/// The longest sleep before the time to an alarm is computed again, because the Region's time may jump.
const LONGEST_SLEEP: Duration = Duration::from_secs(1);

/// How a client's wait has ended.
#[derive(Debug, PartialEq)]
pub enum Waited {
    /// The client was served with this response.
    Served(RaftCmdResponse),
    /// The client left the queue without an element.
    Left,
    /// The request was not executed, and never will be. It may be sent again.
    Lost,
    /// The client may have been served.
    Unknown,
}

/// A client's place in the queue, longest wait first: the start of its wait in monotonic milliseconds, and a sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueuePosition(i64, u64);

/// A blocked client's pop, to be proposed now. The caller must report its outcome to [`Waits::ended`].
pub struct Pop {
    /// The client's place in the queue.
    pub turn: QueuePosition,
    /// The Region, epoch and term that the request is bound to.
    pub header: Option<Box<RequestHeader>>,
    /// The request to propose.
    pub request: Request,
}

/// The queue of one Region.
#[derive(Default)]
pub struct Waits {
    /// The number of blocked clients. Usually zero, and then callers skip the queue.
    count: AtomicUsize,
    has_readers: AtomicBool,
    delays_answers: AtomicBool,
    queue: Mutex<WaitQueue>,
    /// Signals that a client can be served, or that a key must be checked again.
    work: Notify,
    /// Signals that a client has left the queue.
    gone: Notify,
}

impl Waits {
    /// Adds a client that has waited since `since_ms` on this node's monotonic clock. The caller must hold the Region's lock from its check
    /// ([`ready`]) until now, so that no change comes in between. With `is_ready`, also returns the pop for the caller to propose.
    pub fn enter(
        self: &Arc<Self>,
        dataset: &Dataset,
        request: Request,
        header: Option<Box<RequestHeader>>,
        since_ms: i64,
        is_ready: bool,
    ) -> (WaitHandle, Option<Pop>) {
        let (sender, answer) = oneshot::channel();
        let waiter = Waiter::new(request, header, sender);
        let (turn, pop) = self.change(|queue| {
            let turn = queue.add(dataset, since_ms, waiter);
            (turn, is_ready.then(|| queue.send(turn, None)))
        });
        let waiting = WaitHandle {
            waits: Arc::clone(self),
            turn,
            answer,
        };
        (waiting, pop)
    }

    /// Whether a trailing write of the request may bring data for a blocked client. It then needs a request of its own, because only there
    /// that client is served before the next command.
    pub fn compete_with_trailing_writes(&self, request: &Request) -> bool {
        !self.is_empty() && after::competes_with_trailing_writes(&self.queue.lock(), request)
    }

    /// The number of blocked clients.
    pub fn len(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    /// The number of distinct keys that clients wait for.
    pub fn keys(&self) -> usize {
        self.queue.lock().count_keys()
    }

    /// Whether no client is blocked.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether any blocked client only reads.
    #[inline]
    pub(crate) fn has_readers(&self) -> bool {
        self.has_readers.load(Ordering::Relaxed)
    }

    /// The blocked clients that a request may bring data for.
    #[inline]
    pub fn after(&self, request: &Request) -> FollowingPops {
        match self.is_empty() {
            true => FollowingPops::default(),
            false => after::find(&mut self.queue.lock(), request),
        }
    }

    /// Makes the dataset record touched keys if any client is blocked. Call it before an entry is executed.
    #[inline]
    pub fn prepare(&self, dataset: &mut Dataset) {
        dataset.observers_mut().record_touches(!self.is_empty());
    }

    /// Delays a response of the entry being executed, until the clients that [`Self::check`] finds next are served. So the pusher's next
    /// command comes after their pops.
    pub fn delay_answer(&self, answer: Responder) {
        self.change(|queue| queue.delayed.push(answer));
    }

    /// Answers the clients that only read, in the middle of an entry.
    pub(crate) fn serve_readers(
        &self,
        touches: Touches,
        dataset: &Dataset,
        now_ms: u64,
    ) -> storage::Result<()> {
        self.change(|queue| queue.serve_readers(touches, dataset, now_ms))
    }

    /// Finds the clients that can be served now. Call it after an entry is executed.
    #[inline]
    pub fn check(&self, dataset: &mut Dataset) -> storage::Result<()> {
        if self.is_empty() && !self.delays_answers.load(Ordering::Relaxed) {
            return Ok(());
        }
        let touches = dataset.observers_mut().take_touches();
        self.change(|queue| {
            queue.serve_readers(touches, dataset, dataset.now_ms())?;
            queue.wake_blocked_clients(dataset, dataset.now_ms())
        })
    }

    /// Waits until some clients can be served, and returns their pops. `lock` returns the Region's memory, and `now_ms` the Region's time.
    pub async fn take_due<D: std::ops::Deref<Target = Dataset>>(
        &self,
        lock: impl Fn() -> D,
        now_ms: impl Fn() -> u64,
    ) -> storage::Result<Vec<Pop>> {
        loop {
            if self.change(|queue| queue.take_needs_check(now_ms())) {
                let dataset = lock();
                self.change(|queue| queue.wake_blocked_clients(&dataset, now_ms()))?;
            }
            let due = self.change(WaitQueue::take_due);
            if !due.is_empty() {
                return Ok(due);
            }
            let alarm_ms = self.queue.lock().alarms.first_ms();
            let Some(alarm_ms) = alarm_ms else {
                self.work.notified().await;
                continue;
            };
            let left = Duration::from_millis(alarm_ms.saturating_sub(now_ms()));
            let _ = timeout(left.min(LONGEST_SLEEP), self.work.notified()).await;
        }
    }

    /// Records the outcome of a proposed pop.
    pub fn ended(&self, turn: QueuePosition, outcome: Outcome) {
        self.change(|queue| queue.ended(turn, outcome));
    }

    /// Removes another node's client from the queue. Returns when no element is on its way to that client.
    pub async fn dismiss(&self, origin: &Origin) {
        loop {
            let gone = self.gone.notified();
            let is_gone = self.change(|queue| {
                let turn = queue.turn_of(origin);
                turn.is_none_or(|turn| queue.leave(turn, Waited::Left))
            });
            if is_gone {
                return;
            }
            gone.await;
        }
    }

    /// Ends the waits of all clients of another node, because a response might not reach that node.
    pub fn send_back(&self, store: StoreId) {
        self.change(|queue| {
            for turn in queue.turns_of(store) {
                queue.leave(turn, Waited::Lost);
            }
        });
    }

    /// Ends the waits that `users` forbid.
    pub(crate) fn remove_revoked(&self, directory: &CommandDirectory, users: &Users) {
        self.change(|queue| {
            for turn in queue.turns_where(|request| is_revoked(request, directory, users)) {
                queue.leave(turn, Waited::Left);
            }
        });
    }

    /// Changes the queue, then updates the counters and wakes the waiting tasks.
    fn change<T>(&self, change: impl FnOnce(&mut WaitQueue) -> T) -> T {
        let mut queue = self.queue.lock();
        let alarm_ms = queue.alarms.first_ms();
        let changed = change(&mut queue);
        let is_sooner = queue.alarms.first_ms().unwrap_or(u64::MAX) < alarm_ms.unwrap_or(u64::MAX);
        let before = self.count.swap(queue.len(), Ordering::Relaxed);
        self.has_readers
            .store(queue.has_readers(), Ordering::Relaxed);
        self.delays_answers
            .store(!queue.delayed.is_empty(), Ordering::Relaxed);
        let (has_work, is_shorter) = (queue.has_work(), queue.len() < before);
        let released = std::mem::take(&mut queue.released);
        drop(queue);
        // Answers are given without the lock.
        drop(released);
        if has_work || is_sooner {
            self.work.notify_one();
        }
        if is_shorter {
            self.gone.notify_waiters();
        }
        changed
    }
}

/// Whether `users` are newer than those with which a blocking command was allowed, and forbid it.
pub fn is_revoked(request: &Request, directory: &CommandDirectory, users: &Users) -> bool {
    if request.users_version == 0 || request.users_version >= users.version() {
        return false;
    }
    let db = DbIndex(request.db as u8);
    let mut commands = framing::iter(&request.commands).flatten();
    !(users.since(&request.user, request.users_version))
        .is_some_and(|user| commands.all(|args| directory.allows(user, &args, db)))
}

/// A client in the queue. It leaves when this is dropped.
pub struct WaitHandle {
    waits: Arc<Waits>,
    turn: QueuePosition,
    answer: oneshot::Receiver<Waited>,
}

impl WaitHandle {
    /// Leaves the queue, unless a pop is under way. [`Self::ended`] returns the outcome.
    pub fn leave(&self) {
        self.waits
            .change(|queue| queue.leave(self.turn, Waited::Left));
    }

    /// Like [`Self::leave`], but the request may be sent again. Used when this node no longer leads.
    pub fn lose(&self) {
        self.waits
            .change(|queue| queue.leave(self.turn, Waited::Lost));
    }

    /// Waits until the wait has ended, and returns its outcome.
    pub async fn ended(&mut self) -> Waited {
        (&mut self.answer).await.unwrap_or(Waited::Unknown)
    }
}

impl Drop for WaitHandle {
    fn drop(&mut self) {
        self.leave();
    }
}
