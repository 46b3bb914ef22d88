//! The queue of blocked clients (waiters), grouped into lines.
//!
//! A *line* holds the waiters with the same wait condition on one key. If the first finds nothing, the others would too. Invariants:
//!
//! 1. A waiter is counted in the line of each of its keys, and is among the `idle` ones of these lines exactly while its state is `Idle`.
//! 2. If a key can serve an idle waiter, either the key is `touched`, or a waiter that was called for it has not returned yet. When that
//!    waiter returns or leaves, the key is touched again: the waiter may have popped from another key, or not at all.
//!    A waiter that only looks leaves when it is told of an element, and the key gets an alarm.
//! 3. If a key will be able to serve an idle waiter as time passes, it is `touched` too, or has an alarm.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use commands::waiting::{Supply, Want};
use keyspace::dataset::{Dataset, KeyFingerprint, Touches};
use parking_lot::Mutex;
use smallvec::SmallVec;
use storage::ids::{DbIndex, StoreId};
use storage::level::NEWEST;
use storage::proto::command::{Origin, RaftCmdResponse, Request, RequestHeader};
use tokio::sync::oneshot;

use super::alarms::Alarms;
use super::condition::{self, ReadResult, WaitCondition};
use super::{Pop, QueuePosition, Waited};
use crate::Outcome;

/// A waiter that only looks has this long to take the element that it was told of. Then the next waiter is told, in case the first has gone.
const TIME_TO_TAKE_MS: u64 = 50;

/// The reply to the readers of a time series that is deleted while they wait, even if it was created only after they began.
const EMPTY_ARRAY: &[u8] = b"*0\r\n";

/// Sends the response to a request.
pub type Responder = Box<dyn FnOnce() + Send>;

/// The delayed responses of one entry. They are sent when the last waiter that delays them is done.
pub(super) struct DelayedAnswers(Mutex<Vec<Responder>>);

impl Drop for DelayedAnswers {
    fn drop(&mut self) {
        self.0.get_mut().drain(..).for_each(|answer| answer());
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WaiterState {
    Idle,
    /// A key can serve the waiter.
    Due,
    /// Its request is on its way into the log.
    UnderWay,
}

pub(super) struct Waiter {
    request: Request,
    header: Option<Box<RequestHeader>>,
    condition: WaitCondition,
    state: WaiterState,
    /// The key for which the waiter was called. `None` while it is idle.
    called_for: Option<Bytes>,
    delays: Option<Arc<DelayedAnswers>>,
    /// How its wait ends if its request finds nothing.
    leaves: Option<Waited>,
    sender: oneshot::Sender<Waited>,
}

impl Waiter {
    pub(super) fn new(
        request: Request,
        header: Option<Box<RequestHeader>>,
        sender: oneshot::Sender<Waited>,
    ) -> Self {
        let condition = WaitCondition::of(&request, NEWEST).unwrap_or_else(|| WaitCondition {
            db: request.db,
            want: Want::List,
            keys: SmallVec::new(),
        });
        Self {
            request,
            header,
            condition,
            state: WaiterState::Idle,
            called_for: None,
            delays: None,
            leaves: None,
            sender,
        }
    }

    fn origin(&self) -> Option<(u64, u64)> {
        let origin = self.request.origin.as_ref()?;
        Some((origin.store_id, origin.number))
    }
}

/// Names a line: key, database and wait condition.
pub(super) struct LineName(Bytes, (u32, Want));

struct WaitLine {
    place: KeyFingerprint,
    waiters: usize,
    idle: BTreeSet<QueuePosition>,
    /// For readers: the key's supply at the last check. Unless it is unknown, they have nothing new to read until it changes.
    seen: Option<Supply>,
}

/// The lines at one key, by database and wait condition.
type WaitLines = BTreeMap<(u32, Want), WaitLine>;

#[derive(Default)]
pub(super) struct WaitQueue {
    next: u64,
    /// Boxed, because the nodes of the map are half empty.
    waiters: BTreeMap<QueuePosition, Box<Waiter>>,
    readers: usize,
    keys: HashMap<Bytes, WaitLines>,
    /// The key of each line, by fingerprint. Lines share a fingerprint if only their wait conditions differ, and rarely by collision.
    by_place: HashMap<KeyFingerprint, BTreeMap<Bytes, usize>>,
    by_origin: BTreeMap<(u64, u64), QueuePosition>,
    /// Keys that may be able to serve a blocked pop.
    touched: BTreeSet<Bytes>,
    /// A key was touched outside an entry, so no check after an entry will cover it.
    pub(super) needs_check: bool,
    pub(super) alarms: Alarms,
    due: Vec<QueuePosition>,
    /// The delayed responses of the entry that is being executed.
    pub(super) delayed: Vec<Responder>,
    /// To be dropped without the lock.
    pub(super) released: Vec<Arc<DelayedAnswers>>,
}

impl WaitQueue {
    pub(super) fn len(&self) -> usize {
        self.waiters.len()
    }

    pub(super) fn count_keys(&self) -> usize {
        self.by_place.values().map(BTreeMap::len).sum()
    }

    pub(super) fn has_readers(&self) -> bool {
        self.readers > 0
    }

    pub(super) fn has_work(&self) -> bool {
        self.needs_check || !self.due.is_empty()
    }

    pub(super) fn turn_of(&self, origin: &Origin) -> Option<QueuePosition> {
        self.by_origin
            .get(&(origin.store_id, origin.number))
            .copied()
    }

    pub(super) fn turns_of(&self, store: StoreId) -> Vec<QueuePosition> {
        let all = (store.get(), 0)..=(store.get(), u64::MAX);
        self.by_origin.range(all).map(|(_, turn)| *turn).collect()
    }

    pub(super) fn turns_where(&self, test: impl Fn(&Request) -> bool) -> Vec<QueuePosition> {
        let found = self
            .waiters
            .iter()
            .filter(|(_, waiter)| test(&waiter.request));
        found.map(|(turn, _)| *turn).collect()
    }

    pub(super) fn add(
        &mut self,
        dataset: &Dataset,
        since_ms: i64,
        waiter: Waiter,
    ) -> QueuePosition {
        self.next += 1;
        let turn = QueuePosition(since_ms, self.next);
        let WaitCondition { db, want, keys } = &waiter.condition;
        for key in keys {
            // A copy: the line may outlive the buffer of this request.
            let key = Bytes::copy_from_slice(key);
            let lines = self.keys.entry(key.clone()).or_default();
            let line = lines.entry((*db, want.clone())).or_insert_with(|| {
                let place = dataset.place(DbIndex(*db as u8), &key);
                *self
                    .by_place
                    .entry(place)
                    .or_default()
                    .entry(key)
                    .or_default() += 1;
                WaitLine {
                    place,
                    waiters: 0,
                    idle: BTreeSet::new(),
                    seen: None,
                }
            });
            line.waiters += 1;
            line.idle.insert(turn);
        }
        if let Some(origin) = waiter.origin() {
            self.by_origin.insert(origin, turn);
        }
        self.readers += usize::from(want.only_reads());
        self.waiters.insert(turn, Box::new(waiter));
        self.ask_for_alarms(turn);
        turn
    }

    /// Call when a waiter becomes idle. If time alone may serve it, the next check of its keys sets their alarms.
    fn ask_for_alarms(&mut self, turn: QueuePosition) {
        let condition = &self.waiters[&turn].condition;
        if condition.want.comes_with_time() {
            self.touched.extend(condition.keys.iter().cloned());
            self.needs_check = true;
        }
    }

    /// Touches the keys whose alarms are due. True if a key must be checked.
    pub(super) fn take_needs_check(&mut self, now_ms: u64) -> bool {
        while let Some(key) = self.alarms.take(now_ms) {
            self.touched.insert(key);
            self.needs_check = true;
        }
        std::mem::take(&mut self.needs_check)
    }

    fn remove(&mut self, turn: QueuePosition, waited: Waited) {
        let waiter = self.waiters.remove(&turn).expect("it is in the queue");
        let id = (waiter.condition.db, waiter.condition.want.clone());
        for key in &waiter.condition.keys {
            let lines = self.keys.get_mut(key).expect("its key is there");
            let line = lines.get_mut(&id).expect("its line is there");
            line.idle.remove(&turn);
            line.waiters -= 1;
            if line.waiters > 0 {
                continue;
            }
            let place = line.place;
            lines.remove(&id);
            if lines.is_empty() {
                self.keys.remove(key);
                self.touched.remove(key);
                self.alarms.set(key, None);
            }
            self.forget_place(place, key);
        }
        if let Some(origin) = waiter.origin() {
            self.by_origin.remove(&origin);
        }
        self.readers -= usize::from(id.1.only_reads());
        // The receiver may be gone.
        let _ = waiter.sender.send(waited);
    }

    fn forget_place(&mut self, place: KeyFingerprint, key: &Bytes) {
        let keys = self.by_place.get_mut(&place).expect("a line has a place");
        let lines = keys.get_mut(key).expect("a line has a place");
        *lines -= 1;
        if *lines == 0 {
            keys.remove(key);
        }
        if keys.is_empty() {
            self.by_place.remove(&place);
        }
    }

    fn set_state(&mut self, turn: QueuePosition, state: WaiterState) -> &mut Waiter {
        let waiter = self.waiters.get_mut(&turn).expect("it is in the queue");
        let was_idle = std::mem::replace(&mut waiter.state, state) == WaiterState::Idle;
        if was_idle != (state == WaiterState::Idle) {
            let id = (waiter.condition.db, waiter.condition.want.clone());
            for key in &waiter.condition.keys {
                let line = self.keys.get_mut(key).and_then(|lines| lines.get_mut(&id));
                let idle = &mut line.expect("its line is there").idle;
                let is_moved = match was_idle {
                    true => idle.remove(&turn),
                    false => idle.insert(turn),
                };
                assert!(is_moved, "a line and its waiter disagree");
            }
        }
        waiter
    }

    /// Marks a waiter as under way, and returns its request to be proposed.
    pub(super) fn send(&mut self, turn: QueuePosition, called_for: Option<&Bytes>) -> Pop {
        let waiter = self.set_state(turn, WaiterState::UnderWay);
        if let Some(key) = called_for {
            waiter.called_for = Some(key.clone());
        }
        Pop {
            turn,
            header: waiter.header.clone(),
            request: waiter.request.clone(),
        }
    }

    /// Marks the first idle waiter of a line as under way, and returns its request. `None` if that waiter only looks.
    pub(super) fn send_first(&mut self, LineName(key, id): &LineName) -> Option<Pop> {
        let first = *self.keys.get(key)?.get(id)?.idle.first()?;
        let takes = !self.waiters[&first].request.only_looks;
        takes.then(|| self.send(first, Some(key)))
    }

    /// The lines at a key whose waiters write: in one database, or in all.
    pub(super) fn lines_of_blocked_clients(
        &self,
        key: &[u8],
        db: Option<u32>,
    ) -> SmallVec<LineName, 1> {
        let Some((key, lines)) = self.keys.get_key_value(key) else {
            return SmallVec::new();
        };
        let is_meant =
            |(of, want): &&(u32, Want)| !want.only_reads() && db.is_none_or(|db| db == *of);
        let ids = lines.keys().filter(is_meant);
        ids.map(|id| LineName(key.clone(), id.clone())).collect()
    }

    pub(super) fn take_due(&mut self) -> Vec<Pop> {
        let mut due = std::mem::take(&mut self.due);
        // Some have left meanwhile.
        due.retain(|turn| self.waiters.contains_key(turn));
        due.sort_unstable();
        due.into_iter().map(|turn| self.send(turn, None)).collect()
    }

    /// Records the touched keys, and serves their readers.
    pub(super) fn serve_readers(
        &mut self,
        touches: Touches,
        dataset: &Dataset,
        now_ms: u64,
    ) -> storage::Result<()> {
        let keys: BTreeSet<Bytes> = match touches {
            Touches::All => self.keys.keys().cloned().collect(),
            Touches::Keys(places) => {
                let awaited = places.iter().filter_map(|place| self.by_place.get(place));
                awaited.flat_map(BTreeMap::keys).cloned().collect()
            }
        };
        self.touched.extend(keys.iter().cloned());
        if self.has_readers() {
            for key in &keys {
                self.serve_readers_of(key, dataset, now_ms)?;
            }
        }
        Ok(())
    }

    fn serve_readers_of(
        &mut self,
        key: &Bytes,
        dataset: &Dataset,
        now_ms: u64,
    ) -> storage::Result<()> {
        let mut readers = Vec::new();
        let lines = self.keys.get_mut(key).into_iter().flatten();
        for ((db, want), line) in lines.filter(|((_, want), _)| want.only_reads()) {
            let view = dataset.view(DbIndex(*db as u8), now_ms);
            let supply = want.supply(&view, key, line.idle.len())?;
            let before = line.seen.replace(supply);
            if before != Some(supply) || supply == Supply::Unknown {
                let is_deleted = before == Some(Supply::Unknown) && before != Some(supply);
                readers.extend(line.idle.iter().map(|turn| (*turn, is_deleted)));
            }
        }
        for (turn, is_deleted) in readers {
            let request = &self.waiters[&turn].request;
            let result = match is_deleted {
                // A key that has moved only looks deleted. Its readers are about to follow it.
                _ if !dataset.shard().accepts(request) => ReadResult::Nothing,
                true => ReadResult::Reply(Bytes::from_static(EMPTY_ARRAY)),
                false => condition::read(dataset, now_ms, request)?,
            };
            match result {
                ReadResult::Nothing => {}
                ReadResult::OnDisk => _ = self.call(turn, key),
                ReadResult::Reply(replies) => {
                    let response = RaftCmdResponse {
                        replies,
                        ..RaftCmdResponse::default()
                    };
                    self.remove(turn, Waited::Served(response));
                }
            }
        }
        Ok(())
    }

    /// Makes as many waiters due as the touched keys have elements for. These waiters delay the entry's responses.
    pub(super) fn wake_blocked_clients(
        &mut self,
        dataset: &Dataset,
        now_ms: u64,
    ) -> storage::Result<()> {
        let delayed = (!self.delayed.is_empty()).then(|| std::mem::take(&mut self.delayed));
        let delayed = delayed.map(|answers| Arc::new(DelayedAnswers(Mutex::new(answers))));
        for key in std::mem::take(&mut self.touched) {
            let mut alarm_ms: Option<u64> = None;
            for LineName(_, id) in self.lines_of_blocked_clients(&key, None) {
                let idle = &self.keys[&key][&id].idle;
                if idle.is_empty() {
                    continue;
                }
                let view = dataset.view(DbIndex(id.0 as u8), now_ms);
                let count = match id.1.supply(&view, &key, idle.len())? {
                    Supply::For(count) => count,
                    Supply::From(at_ms) => {
                        alarm_ms = Some(at_ms.min(alarm_ms.unwrap_or(at_ms)));
                        0
                    }
                    Supply::UpTo(_) | Supply::Unknown => 0,
                };
                for turn in idle.iter().take(count).copied().collect::<Vec<_>>() {
                    if self.waiters[&turn].request.only_looks {
                        self.remove(turn, Waited::Served(RaftCmdResponse::default()));
                        alarm_ms = Some(alarm_ms.unwrap_or(u64::MAX).min(now_ms + TIME_TO_TAKE_MS));
                    } else {
                        self.call(turn, &key).delays.clone_from(&delayed);
                    }
                }
            }
            self.alarms.set(&key, alarm_ms);
        }
        self.released.extend(delayed);
        Ok(())
    }

    fn call(&mut self, turn: QueuePosition, key: &Bytes) -> &mut Waiter {
        self.due.push(turn);
        let waiter = self.set_state(turn, WaiterState::Due);
        waiter.called_for = Some(key.clone());
        waiter
    }

    /// Call when a called waiter returns or leaves. True if its key must be checked again.
    fn end_call(&mut self, turn: QueuePosition) -> bool {
        let waiter = self.waiters.get_mut(&turn).expect("it is in the queue");
        self.released.extend(waiter.delays.take());
        let key = waiter.called_for.take();
        key.map(|key| self.touched.insert(key)).is_some()
    }

    /// Handles the outcome of a waiter's request.
    pub(super) fn ended(&mut self, turn: QueuePosition, outcome: Outcome) {
        assert_eq!(self.waiters[&turn].state, WaiterState::UnderWay);
        self.needs_check |= self.end_call(turn) && !matches!(outcome, Outcome::Executed(_));
        let leaves = self.waiters.get_mut(&turn).and_then(|it| it.leaves.take());
        match (outcome, leaves) {
            (Outcome::Executed(response), _) if !response.still_waits => {
                self.remove(turn, Waited::Served(response));
            }
            (Outcome::Unknown, _) => self.remove(turn, Waited::Unknown),
            (_, Some(waited)) => self.remove(turn, waited),
            (Outcome::Lost, None) => self.remove(turn, Waited::Lost),
            (Outcome::Executed(_), None) => {
                self.set_state(turn, WaiterState::Idle);
                self.ask_for_alarms(turn);
            }
        }
    }

    /// Removes a waiter. False if its request is under way: the waiter is then removed once the outcome is known.
    pub(super) fn leave(&mut self, turn: QueuePosition, waited: Waited) -> bool {
        let Some(waiter) = self.waiters.get_mut(&turn) else {
            return true;
        };
        if waiter.state == WaiterState::UnderWay {
            // A client that has left does not come again.
            if waiter.leaves != Some(Waited::Left) {
                waiter.leaves = Some(waited);
            }
            return false;
        }
        self.needs_check |= self.end_call(turn);
        self.remove(turn, waited);
        true
    }
}
