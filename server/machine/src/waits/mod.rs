//! The leader's queue of clients that are blocked on keys, in order of arrival.
//!
//! A blocking command is an ordinary request with [`Request::waiting`]. It is proposed only when there may be something for it. All
//! replicas then execute it, or find that another client was faster and leave it waiting. There are three ways into the log:
//!
//! 1. Behind the request that names its key, in the same entry ([`Waits::behind`], `crate::waits::takers`). One fsync serves both.
//! 2. After an entry has touched its key ([`Waits::look`]). This finds what the first way cannot foresee. The request that brought the
//!    element is answered only when the client is served ([`Waits::hold`]).
//! 3. When a pending entry of a stream becomes idle enough for it (`alarms`).
//!
//! The work for a write grows with the clients that it serves, not with the clients that wait.
//!
//! The queue is not replicated:
//!
//! | what goes | what becomes of the wait |
//! |---|---|
//! | the client | it leaves ([`Waiting::leave`], [`Waits::dismiss`]) |
//! | its Store, or the link from there | it is sent back ([`Waits::send_back`]); a Store that lives brings it again |
//! | this Store's leadership | its Store brings it to the next leader, with the time that it has waited |
//!
//! A client whose request is on its way into the log leaves only when the outcome is known.

mod alarms;
mod behind;
mod queue;
pub(crate) mod takers;
mod wish;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use storage::dataset::{Dataset, Touches};
use storage::ids::StoreId;
use storage::proto::command::{Origin, RaftCmdResponse, Request, RequestHeader};
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;

use crate::request::outstanding::Verdict;
use queue::{Queue, Waiter};

pub use behind::Behind;
pub use queue::Answer;
pub(crate) use wish::{Wish, ready_in};
pub use wish::{is_nothing, ready};

/// After this time the distance to an alarm is measured again, because the Region's time may jump.
const LONGEST_SLEEP: Duration = Duration::from_secs(1);

/// How a client's wait has ended.
#[derive(Debug, PartialEq)]
pub enum Waited {
    /// With this answer.
    Served(RaftCmdResponse),
    /// It left, and has got nothing.
    Left,
    /// Nothing was executed for it, and nothing will be: it may come again.
    Lost,
    /// It may have been served.
    Unknown,
}

/// A client's place in the queue: who has waited longest comes first. Its start on the monotonic clock in milliseconds, and a running number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Turn(i64, u64);

/// A request that is to be proposed now. [`Waits::ended`] must be told what became of it.
pub struct Take {
    /// Whose it is.
    pub turn: Turn,
    /// To what it is bound.
    pub header: Option<Box<RequestHeader>>,
    /// To be proposed.
    pub request: Request,
}

/// The queue of one Region.
#[derive(Default)]
pub struct Waits {
    /// Zero as a rule: then nobody looks further.
    count: AtomicUsize,
    has_readers: AtomicBool,
    holds_answers: AtomicBool,
    queue: Mutex<Queue>,
    /// Somebody is due, or a key has to be looked at again.
    work: Notify,
    /// Somebody waits no more.
    gone: Notify,
}

impl Waits {
    /// Lets a client wait for its request. It has been waiting since `since_ms` on this node's monotonic clock. The caller holds the Region's lock since it has
    /// looked ([`ready`]): no change can come in between. If there is something already, the request is the caller's to propose.
    pub fn enter(
        self: &Arc<Self>,
        dataset: &Dataset,
        request: Request,
        header: Option<Box<RequestHeader>>,
        since_ms: i64,
        is_ready: bool,
    ) -> (Waiting, Option<Take>) {
        let (told, answer) = oneshot::channel();
        let waiter = Waiter::new(request, header, told);
        let (turn, take) = self.change(|queue| {
            let turn = queue.add(dataset, since_ms, waiter);
            (turn, is_ready.then(|| queue.send(turn, None)))
        });
        let waiting = Waiting {
            waits: Arc::clone(self),
            turn,
            answer,
        };
        (waiting, take)
    }

    /// How many wait.
    pub fn len(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    /// For how many different keys.
    pub fn keys(&self) -> usize {
        self.queue.lock().count_keys()
    }

    /// Whether nobody does.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether one of them only reads.
    #[inline]
    pub(crate) fn has_readers(&self) -> bool {
        self.has_readers.load(Ordering::Relaxed)
    }

    /// The clients that wait for what a request may bring.
    #[inline]
    pub fn behind(&self, request: &Request) -> Behind {
        match self.is_empty() {
            true => Behind::default(),
            false => behind::find(&mut self.queue.lock(), request),
        }
    }

    /// To be called before an entry is executed.
    #[inline]
    pub fn prepare(&self, dataset: &mut Dataset) {
        dataset.record_touches(!self.is_empty());
    }

    /// Holds back an answer of the entry that is being executed. It is given when the clients that [`Self::look`] then calls are served:
    /// the next command of the pusher comes after them.
    pub fn hold(&self, answer: Answer) {
        self.change(|queue| queue.held.push(answer));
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

    /// Calls the clients for which there is something. To be called after an entry is executed.
    #[inline]
    pub fn look(&self, dataset: &mut Dataset) -> storage::Result<()> {
        if self.is_empty() && !self.holds_answers.load(Ordering::Relaxed) {
            return Ok(());
        }
        let touches = dataset.take_touches();
        self.change(|queue| {
            queue.serve_readers(touches, dataset, dataset.now_ms())?;
            queue.call_takers(dataset, dataset.now_ms())
        })
    }

    /// The requests of clients for which there is something, when there are any. `lock` gives the Region's memory, and `now_ms`
    /// its time.
    pub async fn take_due<D: std::ops::Deref<Target = Dataset>>(
        &self,
        lock: impl Fn() -> D,
        now_ms: impl Fn() -> u64,
    ) -> storage::Result<Vec<Take>> {
        loop {
            if self.change(|queue| queue.take_need_of_look(now_ms())) {
                let dataset = lock();
                self.change(|queue| queue.call_takers(&dataset, now_ms()))?;
            }
            let due = self.change(Queue::take_due);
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

    /// A proposed request has come to its end.
    pub fn ended(&self, turn: Turn, verdict: Verdict) {
        self.change(|queue| queue.ended(turn, verdict));
    }

    /// The client of another Store goes away. Returns when nothing is on its way to it any more.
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

    /// Ends the waits of all clients of another Store, which may not hear an answer.
    pub fn send_back(&self, store: StoreId) {
        self.change(|queue| {
            for turn in queue.turns_of(store) {
                queue.leave(turn, Waited::Lost);
            }
        });
    }

    /// Changes the queue, and then tells whoever has to know.
    fn change<T>(&self, change: impl FnOnce(&mut Queue) -> T) -> T {
        let mut queue = self.queue.lock();
        let alarm_ms = queue.alarms.first_ms();
        let changed = change(&mut queue);
        let is_sooner = queue.alarms.first_ms().unwrap_or(u64::MAX) < alarm_ms.unwrap_or(u64::MAX);
        let before = self.count.swap(queue.len(), Ordering::Relaxed);
        self.has_readers
            .store(queue.has_readers(), Ordering::Relaxed);
        self.holds_answers
            .store(!queue.held.is_empty(), Ordering::Relaxed);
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

/// A client in the queue. It leaves when this is dropped.
pub struct Waiting {
    waits: Arc<Waits>,
    turn: Turn,
    answer: oneshot::Receiver<Waited>,
}

impl Waiting {
    /// Leaves, unless something is on its way: [`Self::ended`] tells.
    pub fn leave(&self) {
        self.waits
            .change(|queue| queue.leave(self.turn, Waited::Left));
    }

    /// The same for a client that may come again, as this Store leads no more.
    pub fn lose(&self) {
        self.waits
            .change(|queue| queue.leave(self.turn, Waited::Lost));
    }

    /// How it ended, when it has.
    pub async fn ended(&mut self) -> Waited {
        (&mut self.answer).await.unwrap_or(Waited::Unknown)
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.leave();
    }
}
