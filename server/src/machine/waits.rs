//! The leader's queue of clients that are blocked on keys, in order of arrival.
//!
//! A blocking command is an ordinary request with [`Request::waiting`]. It is proposed only when data is available for it. It either
//! follows the write that supplies the data, in the same entry ([`Waits::behind`]), or follows an entry that changed one of its keys
//! ([`Waits::look`]). All replicas then execute it, or find that another client was faster and leave it waiting.
//!
//! The queue is not replicated. When this Store loses leadership, it notifies all waiters. Each goes to the next leader with the time that
//! it has already waited.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use resp::Writer;
use smallvec::SmallVec;
use storage::dataset::{Dataset, KeyFingerprint};
use storage::ids::{DbIndex, LogIndex};
use storage::lead::Lead;
use storage::proto::command::{Origin, RaftCmdResponse, Request, RequestHeader};
use tokio::sync::{Notify, oneshot};

use super::call::{Call, Ran, Traces};
use super::outstanding::Verdict;
use super::{batch, protocol};
use crate::commands::context::ReadContext;
use crate::commands::spec::Flags;
use crate::commands::waiting::Ready;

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

/// A client's place in the queue: who has waited longest comes first. Milliseconds since the queue was made, and a running number.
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Waits,
    /// There is something for it.
    Due,
    /// Its request is on its way into the log.
    UnderWay,
}

struct Waiter {
    request: Request,
    header: Option<Box<RequestHeader>>,
    places: SmallVec<[KeyFingerprint; 1]>,
    keys: SmallVec<[Bytes; 1]>,
    state: State,
    leaves: bool,
    /// What it waits for was taken away while its request was on its way: it has to look again.
    looks_again: bool,
    told: oneshot::Sender<Waited>,
}

impl Waiter {
    fn origin(&self) -> Option<(u64, u64)> {
        let origin = self.request.origin.as_ref()?;
        Some((origin.store_id, origin.number))
    }
}

#[derive(Default)]
struct Queue {
    next: u64,
    /// Changes up to this entry were looked at.
    looked_at: LogIndex,
    waiters: BTreeMap<Turn, Waiter>,
    by_place: HashMap<KeyFingerprint, BTreeSet<Turn>>,
    by_key: HashMap<(u32, Bytes), BTreeSet<Turn>>,
    by_origin: HashMap<(u64, u64), Turn>,
    due: Vec<Turn>,
}

/// See the module.
pub struct Waits {
    /// Zero as a rule: then nobody looks further.
    count: AtomicUsize,
    queue: Mutex<Queue>,
    made: Instant,
    /// Somebody is due.
    due: Notify,
    /// Somebody waits no more.
    gone: Notify,
}

impl Default for Waits {
    fn default() -> Self {
        Self {
            count: AtomicUsize::new(0),
            queue: Mutex::default(),
            made: Instant::now(),
            due: Notify::new(),
            gone: Notify::new(),
        }
    }
}

/// What the only command of a request would find.
pub fn ready(dataset: &Dataset, request: &Request) -> storage::Result<Ready> {
    let Some(args) = batch::iter(&request.commands).next() else {
        return Ok(Ready::Wrong);
    };
    let args = args?;
    let view = dataset.view(DbIndex(request.db as u8), dataset.now_ms());
    ready_in(&ReadContext::new(view, 0, Lead::default()), &args)
}

/// The same for its arguments, the name first.
pub(super) fn ready_in(ctx: &ReadContext<'_>, args: &[&[u8]]) -> storage::Result<Ready> {
    match Call::find(args).and_then(|call| call.command.conduct.waits) {
        Some(waits) => (waits.ready)(ctx, waits.keys, args),
        None => Ok(Ready::Wrong),
    }
}

/// Whether a reply says that nothing was found.
pub fn is_nothing(reply: &[u8]) -> bool {
    matches!(reply, b"*-1\r\n" | b"$-1\r\n" | b"_\r\n")
}

impl Waits {
    /// Lets a client wait for its request, after it has waited for some time elsewhere. Who calls holds the Region's lock since it has looked
    /// ([`ready`]): no change can come in between. If there is something already, the request is the caller's to propose.
    pub fn enter(
        self: &Arc<Self>,
        dataset: &Dataset,
        request: Request,
        header: Option<Box<RequestHeader>>,
        waited: Duration,
        is_ready: bool,
    ) -> (Waiting, Option<Take>) {
        let (told, answer) = oneshot::channel();
        let db = DbIndex(request.db as u8);
        let keys = keys(&request);
        let places = keys.iter().map(|key| dataset.place(db, key)).collect();
        let mut queue = self.queue.lock();
        if queue.waiters.is_empty() {
            queue.looked_at = LogIndex(dataset.apply_state().applied_index);
        }
        queue.next += 1;
        let since_ms = self.made.elapsed().as_millis() as i64 - waited.as_millis() as i64;
        let turn = Turn(since_ms, queue.next);
        let take = is_ready.then(|| Take {
            turn,
            header: header.clone(),
            request: request.clone(),
        });
        queue.add(
            turn,
            Waiter {
                request,
                header,
                places,
                keys,
                state: if is_ready {
                    State::UnderWay
                } else {
                    State::Waits
                },
                leaves: false,
                looks_again: false,
                told,
            },
        );
        self.count.store(queue.waiters.len(), Ordering::Relaxed);
        drop(queue);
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
        self.queue.lock().by_key.len()
    }

    /// Whether nobody does.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Who waits for what a request brings: their own requests, to be proposed right behind it.
    #[inline]
    pub fn behind(&self, request: &Request) -> Vec<Take> {
        if self.is_empty() {
            return Vec::new();
        }
        self.find_behind(request)
    }

    #[cold]
    fn find_behind(&self, request: &Request) -> Vec<Take> {
        let mut takes = Vec::new();
        let mut queue = self.queue.lock();
        for args in batch::iter(&request.commands).flatten() {
            let Some(call) = Call::find(&args) else {
                continue;
            };
            // What brings something may not be called when memory is full.
            let command = call.command;
            let concerns_all = command.conduct.ends_waits;
            if !command.spec.flags.has(Flags::DENYOOM) && !concerns_all {
                continue;
            }
            // Who waits himself takes from the keys that he waits for, and brings something to the others.
            let own = command.conduct.waits.filter(|_| request.waiting.is_some());
            for position in command.spec.keys.positions(&args) {
                let mut own = own.iter().flat_map(|waits| waits.keys.positions(&args));
                if own.any(|own| own == position) {
                    continue;
                }
                let key = (request.db, Bytes::copy_from_slice(args[position]));
                if concerns_all {
                    takes.extend(queue.all_of(&key));
                } else {
                    takes.extend(queue.first_of(&key));
                }
            }
        }
        takes
    }

    /// Looks who is to be served after an entry was executed. Who only reads gets his answer at once.
    #[inline]
    pub fn look(&self, dataset: &Dataset) -> storage::Result<()> {
        if self.is_empty() {
            return Ok(());
        }
        self.find_ready(dataset)
    }

    #[cold]
    fn find_ready(&self, dataset: &Dataset) -> storage::Result<()> {
        let mut queue = self.queue.lock();
        let mut served = Vec::new();
        // What those before have been promised.
        let mut promised: HashMap<KeyFingerprint, usize> = HashMap::new();
        for turn in queue.touched(dataset) {
            let Some(waiter) = queue.waiters.get_mut(&turn) else {
                continue;
            };
            if waiter.state != State::Waits {
                continue;
            }
            let Ready::For(clients) = ready(dataset, &waiter.request)? else {
                continue;
            };
            if let Some(reply) = read(dataset, &waiter.request)? {
                served.push((turn, reply));
                continue;
            }
            let before = waiter.places.iter().map(|place| promised.get(place));
            if before
                .flatten()
                .max()
                .is_some_and(|taken| *taken >= clients)
            {
                continue;
            }
            for place in &waiter.places {
                *promised.entry(*place).or_default() += 1;
            }
            waiter.state = State::Due;
            queue.due.push(turn);
        }
        if !queue.due.is_empty() {
            self.due.notify_one();
        }
        for (turn, replies) in served {
            let response = RaftCmdResponse {
                replies,
                ..RaftCmdResponse::default()
            };
            self.remove(&mut queue, turn, Waited::Served(response));
        }
        Ok(())
    }

    /// Those for whom there is something, when there are any.
    pub async fn take_due(&self) -> Vec<Take> {
        loop {
            let due = self.queue.lock().take_due();
            if !due.is_empty() {
                return due;
            }
            self.due.notified().await;
        }
    }

    /// A proposed request has come to its end.
    pub fn ended(&self, turn: Turn, verdict: Verdict) {
        let mut queue = self.queue.lock();
        let Some(waiter) = queue.waiters.get_mut(&turn) else {
            return;
        };
        let waited = match verdict {
            Verdict::Executed(response) if !response.still_waits => Waited::Served(response),
            Verdict::Executed(_) if waiter.leaves => Waited::Left,
            Verdict::Executed(_) if std::mem::take(&mut waiter.looks_again) => {
                waiter.state = State::Due;
                queue.due.push(turn);
                self.due.notify_one();
                return;
            }
            Verdict::Executed(_) => {
                waiter.state = State::Waits;
                return;
            }
            Verdict::Lost => Waited::Lost,
            Verdict::Unknown => Waited::Unknown,
        };
        self.remove(&mut queue, turn, waited);
    }

    fn remove(&self, queue: &mut Queue, turn: Turn, waited: Waited) {
        if let Some(waiter) = queue.remove(turn) {
            self.count.store(queue.waiters.len(), Ordering::Relaxed);
            // Whoever waited may be gone.
            let _ = waiter.told.send(waited);
            self.gone.notify_waiters();
        }
    }

    /// The client goes away, unless something is on its way to it.
    fn leave(&self, turn: Turn, waited: Waited) {
        let mut queue = self.queue.lock();
        match queue.waiters.get_mut(&turn) {
            Some(waiter) if waiter.state == State::UnderWay => waiter.leaves = true,
            Some(_) => self.remove(&mut queue, turn, waited),
            None => {}
        }
    }

    /// The client of another Store goes away. Returns when nothing is on its way to it any more.
    pub async fn dismiss(&self, origin: &Origin) {
        let origin = (origin.store_id, origin.number);
        loop {
            let gone = self.gone.notified();
            let turn = self.queue.lock().by_origin.get(&origin).copied();
            let Some(turn) = turn else { return };
            self.leave(turn, Waited::Left);
            if !self.queue.lock().by_origin.contains_key(&origin) {
                return;
            }
            gone.await;
        }
    }
}

/// The keys that a request waits for.
fn keys(request: &Request) -> SmallVec<[Bytes; 1]> {
    let Some(Ok(args)) = batch::iter(&request.commands).next() else {
        return SmallVec::new();
    };
    let waits = Call::find(&args).and_then(|call| call.command.conduct.waits);
    let positions = waits.map(|waits| waits.keys.positions(&args));
    let keys = positions.into_iter().flatten();
    keys.map(|at| Bytes::copy_from_slice(args[at])).collect()
}

/// The reply, if the command only reads.
fn read(dataset: &Dataset, request: &Request) -> storage::Result<Option<Bytes>> {
    let Some(Ok(args)) = batch::iter(&request.commands).next() else {
        return Ok(None);
    };
    let Some(call) = Call::find(&args).filter(|call| !call.writes()) else {
        return Ok(None);
    };
    let mut reply = BytesMut::new();
    let mut out = Writer::new(&mut reply, protocol(request.protocol));
    let view = dataset.view(DbIndex(request.db as u8), dataset.now_ms());
    // Expired keys are left to others.
    let ran = call.read(view, 0, Lead::default(), &mut Traces::default(), &mut out)?;
    Ok((ran == Ran::Answered).then(|| reply.freeze()))
}

impl Queue {
    fn add(&mut self, turn: Turn, waiter: Waiter) {
        for place in &waiter.places {
            self.by_place.entry(*place).or_default().insert(turn);
        }
        for key in &waiter.keys {
            let key = (waiter.request.db, key.clone());
            self.by_key.entry(key).or_default().insert(turn);
        }
        if let Some(origin) = waiter.origin() {
            self.by_origin.insert(origin, turn);
        }
        self.waiters.insert(turn, waiter);
    }

    fn remove(&mut self, turn: Turn) -> Option<Waiter> {
        let waiter = self.waiters.remove(&turn)?;
        for place in &waiter.places {
            if let Some(turns) = self.by_place.get_mut(place) {
                turns.remove(&turn);
                if turns.is_empty() {
                    self.by_place.remove(place);
                }
            }
        }
        for key in &waiter.keys {
            let key = (waiter.request.db, key.clone());
            if let Some(turns) = self.by_key.get_mut(&key) {
                turns.remove(&turn);
                if turns.is_empty() {
                    self.by_key.remove(&key);
                }
            }
        }
        if let Some(origin) = waiter.origin() {
            self.by_origin.remove(&origin);
        }
        Some(waiter)
    }

    /// Who waits for what has changed since the last look, in order.
    fn touched(&mut self, dataset: &Dataset) -> BTreeSet<Turn> {
        let now = LogIndex(dataset.apply_state().applied_index);
        let since = std::mem::replace(&mut self.looked_at, now);
        let mut touched = BTreeSet::new();
        let is_all = dataset.changed_since(since, |place| {
            touched.extend(self.by_place.get(&place).into_iter().flatten());
        });
        if is_all {
            touched
        } else {
            self.waiters.keys().copied().collect()
        }
    }

    /// The request of the first who waits for a key, and has nothing on its way yet.
    fn first_of(&mut self, key: &(u32, Bytes)) -> Option<Take> {
        let turns = self.by_key.get(key)?;
        for turn in turns {
            if let Some(waiter) = self.waiters.get_mut(turn)
                && waiter.state != State::UnderWay
                && writes(&waiter.request)
            {
                waiter.state = State::UnderWay;
                return Some(Take::of(*turn, waiter));
            }
        }
        None
    }

    /// The requests of all who wait for a key that is taken away.
    fn all_of(&mut self, key: &(u32, Bytes)) -> Vec<Take> {
        let turns = self.by_key.get(key).into_iter().flatten();
        let mut takes = Vec::new();
        for turn in turns {
            let Some(waiter) = self.waiters.get_mut(turn) else {
                continue;
            };
            if waiter.state == State::UnderWay {
                waiter.looks_again = true;
            } else if writes(&waiter.request) {
                waiter.state = State::UnderWay;
                takes.push(Take::of(*turn, waiter));
            }
        }
        takes
    }

    fn take_due(&mut self) -> Vec<Take> {
        let mut due = std::mem::take(&mut self.due);
        due.sort_unstable();
        let takes = due.into_iter().filter_map(|turn| {
            let waiter = self.waiters.get_mut(&turn)?;
            if waiter.state != State::Due {
                return None;
            }
            waiter.state = State::UnderWay;
            Some(Take::of(turn, waiter))
        });
        takes.collect()
    }
}

/// Whether the only command of a request writes: who only reads is served by [`Waits::look`].
pub fn writes(request: &Request) -> bool {
    let args = batch::iter(&request.commands).next();
    args.is_some_and(|args| {
        args.is_ok_and(|args| Call::find(&args).is_some_and(|call| call.writes()))
    })
}

impl Take {
    fn of(turn: Turn, waiter: &Waiter) -> Self {
        Self {
            turn,
            header: waiter.header.clone(),
            request: waiter.request.clone(),
        }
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
        self.waits.leave(self.turn, Waited::Left);
    }

    /// The same for who may come again, as this Store leads no more.
    pub fn lose(&self) {
        self.waits.leave(self.turn, Waited::Lost);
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
