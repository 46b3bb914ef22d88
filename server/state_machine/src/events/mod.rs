//! Events for subscribers from the entries executed here: key events, and messages that scripts and transactions publish.
//!
//! Each event names its entry. A node may execute an entry long after the client got its reply, and clients that have subscribed in between
//! must not receive the event.
//!
//! Each Region has its own events. [`RegionEvent::After`] and [`RegionEvent::Moved`] mark where their order depends on another Region.
//!
//! In a placed Region, the events of entries go into its [`EventHistory`] instead, and all nodes read them from there.

pub(crate) mod history;
pub(crate) mod invalidations;
pub(crate) mod overwrites;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use base::config::key_events::{KeyEvents, OVERWRITTEN, TYPE_CHANGED};
use base::notify::pubsub::{LogPositions, MessageOrigin, Space};
use keyspace::dataset::{Dataset, KeyEvent, MISSED, Txn};
use parking_lot::{Mutex, RwLock};
use storage::ids::{LogIndex, RegionId, StoreId};
use storage::proto::command::{Request, RequestHeader};
use tokio::sync::Notify;

use crate::events::history::{EventHistory, HistoryRecord, RetentionOptions};

/// The most events that wait for delivery. Beyond it, a [`RegionEvent::Gap`] replaces them.
const MOST_WAITING: usize = 1 << 20;

const TOO_FAST: &str = "messages arrived faster than this node could deliver them";

/// The memory of a waiting event with a short key.
const EVENT_BYTES: usize = 128;

/// An event or message for subscribers, or a marker between them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RegionEvent {
    /// A keyspace event, and the leader that has proposed its entry.
    Event(KeyEvent, StoreId),
    /// A message that an entry has published. Every node executes the entry, and notifies its own subscribers.
    Message {
        /// Channels or shard channels.
        space: Space,
        /// The name of the channel.
        channel: Box<[u8]>,
        /// The payload.
        text: Box<[u8]>,
    },
    /// The events up to here are lost, for this reason.
    Gap(&'static str),
    /// The messages that follow must be delivered after the messages of these entries.
    After(LogPositions),
    /// A move has taken slots away, or has brought some.
    Moved {
        /// The id of the move.
        id: u64,
        /// The Region that had the slots before. Its events come first.
        source: RegionId,
    },
}

/// The result of [`EventQueue::take`].
pub struct TakenEvents {
    /// The events in order, each with its origin.
    pub events: Vec<(MessageOrigin, RegionEvent)>,
    /// Entries up to this one have no further events.
    pub executed: LogIndex,
    /// Slots that left by moves up to this one have no further events either.
    pub last_commit: u64,
}

/// The state that the Regions of a node share.
#[derive(Default)]
struct SharedEventState {
    events_are_wanted: AtomicBool,
    misses_are_wanted: AtomicBool,
    overwrites_are_wanted: AtomicBool,
    fields_are_wanted: AtomicBool,
    /// Entries publish messages, and this node has subscribers.
    messages_are_heard: AtomicBool,
    /// [`EventQueue::newest`] of each Region.
    newest: RwLock<Vec<(RegionId, Arc<AtomicU64>)>>,
}

/// The events of one Region on their way to this node's subscribers.
#[derive(Default)]
pub struct EventQueue {
    region: RegionId,
    common: Arc<SharedEventState>,
    /// The present entry: the one being executed, or else the last one.
    begun: AtomicU64,
    /// The node that has proposed the present entry.
    proposer: AtomicU64,
    executed: AtomicU64,
    newest: Arc<AtomicU64>,
    /// The last move that was noted.
    last_commit: AtomicU64,
    /// The source of the move that was open before the present entry.
    source: AtomicU64,
    /// The index of an entry, and the log positions that its messages must follow.
    after: Mutex<Option<(LogIndex, LogPositions)>>,
    /// Each entry up to this one wakes [`Self::arrived`].
    awaited: AtomicU64,
    waiting: Mutex<Vec<(MessageOrigin, RegionEvent)>>,
    /// The events of a script or transaction that may still be undone.
    buffered: Mutex<Option<Vec<RegionEvent>>>,
    /// A lower limit than [`MOST_WAITING`].
    most_waiting: Option<usize>,
    arrived: Notify,
    history: Option<EventHistory>,
    /// The history keeps the events of the present entry. Other nodes may want any class of them.
    keeps_all_events: AtomicBool,
}

impl EventQueue {
    /// Creates the queue of a node's first Region.
    pub(crate) fn of(dataset: &Dataset) -> Self {
        Self::default().beside(dataset, false)
    }

    /// Creates the queue of a private data set. It keeps all events of changes, because any node may want them, but only `most_bytes`.
    pub(crate) fn private(&self, most_bytes: usize) -> Self {
        Self {
            common: Arc::new(SharedEventState {
                misses_are_wanted: self.misses_are_wanted().into(),
                ..SharedEventState::default()
            }),
            keeps_all_events: true.into(),
            most_waiting: Some(MOST_WAITING.min(most_bytes / EVENT_BYTES)),
            ..Self::default()
        }
    }

    /// Creates the queue of a further Region.
    pub(crate) fn beside(&self, dataset: &Dataset, is_placed: bool) -> Self {
        let applied = dataset.apply_state().applied_index;
        let history = is_placed.then(EventHistory::default);
        history.iter().for_each(|it| it.begin_after(dataset));
        Self {
            begun: applied.into(),
            executed: applied.into(),
            last_commit: dataset.shard().last_commit().into(),
            history,
            ..self.without_replica(dataset.shard().region())
        }
    }

    /// Creates the queue of a Region without a replica here. It knows only the [newest](Self::newest) entry with events.
    pub fn without_replica(&self, region: RegionId) -> Self {
        let events = Self {
            region,
            common: Arc::clone(&self.common),
            ..Self::default()
        };
        self.common
            .newest
            .write()
            .push((events.region, Arc::clone(&events.newest)));
        events
    }

    /// The history of a placed Region. `None` for other Regions.
    #[inline]
    pub fn history(&self) -> Option<&EventHistory> {
        self.history.as_ref()
    }

    /// Unregisters a Region that has ended, so later messages do not name it.
    pub fn end(&self) {
        self.common
            .newest
            .write()
            .retain(|(_, newest)| !Arc::ptr_eq(newest, &self.newest));
    }

    /// Sets which events are kept from the next entry on, in all Regions.
    pub fn want_events(&self, wanted: KeyEvents) {
        let overwrites = ["new", OVERWRITTEN, TYPE_CHANGED]
            .iter()
            .any(|it| wanted.has(it));
        for (flag, value) in [
            (&self.common.events_are_wanted, wanted.is_any()),
            (&self.common.misses_are_wanted, wanted.has(MISSED)),
            (&self.common.overwrites_are_wanted, overwrites),
            (&self.common.fields_are_wanted, wanted.has_fields()),
        ] {
            flag.store(value, Ordering::Relaxed);
        }
    }

    /// Whether events depend on what a key was before a command: see [`crate::events::overwrites`].
    #[inline]
    pub(crate) fn overwrites_are_wanted(&self) -> bool {
        self.common.overwrites_are_wanted.load(Ordering::Relaxed)
            || self.keeps_all_events.load(Ordering::Relaxed)
    }

    /// Whether reads must report the keys that they miss.
    #[inline]
    pub fn misses_are_wanted(&self) -> bool {
        self.common.misses_are_wanted.load(Ordering::Relaxed)
    }

    /// Whether [`Self::want_events`] has turned on any key events.
    pub fn events_are_wanted(&self) -> bool {
        self.common.events_are_wanted.load(Ordering::Relaxed)
    }

    /// Records whether this node has subscribers. Called when an entry has published a message.
    pub fn note_subscribers(&self, are_any: bool) {
        self.common
            .messages_are_heard
            .store(are_any, Ordering::Relaxed);
    }

    /// Whether subscribers wait for events or messages from entries.
    pub(crate) fn are_awaited(&self) -> bool {
        self.events_are_wanted() || self.common.messages_are_heard.load(Ordering::Relaxed)
    }

    /// The entry being executed, or else the last one. This node has sent no reply for later entries.
    pub fn begun(&self) -> LogIndex {
        LogIndex(self.begun.load(Ordering::Acquire))
    }

    /// The last entry that was executed to its end.
    pub fn executed(&self) -> LogIndex {
        LogIndex(self.executed.load(Ordering::SeqCst))
    }

    /// The last entry that may have had events, here or on a leader that has responded to this node; 0 if there was none since the start.
    #[inline]
    pub fn newest(&self) -> LogIndex {
        LogIndex(self.newest.load(Ordering::Acquire))
    }

    /// [`Self::newest`] of every Region. The next messages of this node's clients must follow these entries.
    pub fn newest_of_all(&self) -> LogPositions {
        let mut positions = LogPositions::default();
        for (region, newest) in self.common.newest.read().iter() {
            positions.raise(*region, LogIndex(newest.load(Ordering::Acquire)));
        }
        positions
    }

    /// Records that the entry at `index` may have events.
    pub fn note_newest(&self, index: LogIndex) {
        self.newest.fetch_max(index.get(), Ordering::AcqRel);
    }

    /// Call before the entry at `index` is executed. Returns the optional records that the history keeps for it.
    #[inline]
    pub fn prepare(&self, dataset: &mut Dataset, index: LogIndex) -> RetentionOptions {
        self.begun.store(index.get(), Ordering::Release);
        if let Some(plan) = dataset.shard().open().and_then(|open| open.plan.as_ref()) {
            self.source.store(plan.source, Ordering::Relaxed);
        }
        let mut kept = RetentionOptions::default();
        if let Some(history) = &self.history {
            kept = history.begin(index, self.events_are_wanted());
            self.keeps_all_events.store(kept.events, Ordering::Relaxed);
        }
        let wanted = kept.events || self.events_are_wanted();
        if wanted {
            self.note_newest(index);
        }
        let fields = kept.events || self.common.fields_are_wanted.load(Ordering::Relaxed);
        dataset.observers_mut().record_events(wanted);
        dataset.observers_mut().record_fields(fields);
        kept
    }

    /// Records the proposer of the present entry, and the log positions that its messages must follow.
    pub(crate) fn follow(&self, header: &RequestHeader, requests: &[Request]) {
        let proposer = header.peer.map_or(0, |peer| peer.store_id);
        self.proposer.store(proposer, Ordering::Relaxed);
        let mut positions = LogPositions::default();
        requests
            .iter()
            .for_each(|request| positions.raise_to(&request.after));
        if !positions.is_empty() {
            *self.after.lock() = Some((self.begun(), positions));
        }
    }

    fn present_entry(&self) -> MessageOrigin {
        MessageOrigin::InEntry(self.region, self.begun())
    }

    /// Queues a marker if a move has committed. Call it before adding events: the entry may have brought their keys.
    fn note_move(&self, dataset: &Dataset) {
        let id = dataset.shard().last_commit();
        if id != self.last_commit.load(Ordering::Relaxed) {
            let source = RegionId(self.source.load(Ordering::Relaxed));
            self.add(self.present_entry(), [RegionEvent::Moved { id, source }]);
            self.last_commit.store(id, Ordering::Release);
        }
    }

    /// Queues the present entry's events so far, so that they precede the messages that it publishes next.
    #[inline]
    pub(crate) fn gather_so_far(&self, txn: &mut Txn<'_>) {
        if txn.dataset().observers().records_events() {
            self.note_move(txn.dataset());
            self.add_events(self.present_entry(), txn.observers().take_events());
        }
    }

    /// Queues the remaining events of the present entry, and marks it as executed.
    #[inline]
    pub fn gather(&self, dataset: &mut Dataset) {
        let index = self.begun();
        self.note_move(dataset);
        if dataset.observers().records_events() {
            self.add_events(self.present_entry(), dataset.observers_mut().take_events());
        }
        if let Some(history) = &self.history {
            history.finish(dataset.shard().last_commit());
        }
        self.finish(index);
    }

    #[inline]
    fn finish(&self, index: LogIndex) {
        // Sequentially consistent: either this sees `awaited`, or the `take` that follows its change sees this entry.
        let before = self.executed.swap(index.get(), Ordering::SeqCst);
        if before < self.awaited.load(Ordering::SeqCst) {
            self.arrived.notify_one();
        }
    }

    /// Skips the entries that a snapshot has replaced. Subscribers get a gap.
    pub(crate) fn skip_to(&self, dataset: &Dataset) {
        let applied = LogIndex(dataset.apply_state().applied_index);
        if applied > self.executed() {
            self.begun.store(applied.get(), Ordering::Release);
            let gap = RegionEvent::Gap("this node skipped log entries when its data was replaced");
            match &self.history {
                Some(history) => history.begin_after(dataset),
                None => self.add(MessageOrigin::InEntry(self.region, applied), [gap]),
            }
            self.last_commit
                .store(dataset.shard().last_commit(), Ordering::Release);
            self.finish(applied);
            self.arrived.notify_one();
        }
    }

    /// Queues the events of reads that ran outside the log.
    #[inline]
    pub fn keep(&self, events: Vec<KeyEvent>) {
        if !events.is_empty() {
            self.add_events(MessageOrigin::At(Instant::now()), events);
        }
    }

    /// Queues messages of the present entry.
    pub fn publish(&self, messages: Vec<RegionEvent>) {
        if !messages.is_empty() {
            let index = self.begun();
            self.note_newest(index);
            let after = self
                .after
                .lock()
                .take()
                .filter(|(entry, _)| *entry == index);
            let after = after.map(|(_, positions)| RegionEvent::After(positions));
            self.add(self.present_entry(), after.into_iter().chain(messages));
        }
    }

    fn add_events(&self, origin: MessageOrigin, mut events: Vec<KeyEvent>) {
        let proposer = StoreId(self.proposer.load(Ordering::Relaxed));
        let region_event = |event| RegionEvent::Event(event, proposer);
        if self.history.is_some() {
            // Only the node that serves a read knows of its misses.
            let misses: Vec<_> = events.extract_if(.., |it| it.kind == MISSED).collect();
            if !misses.is_empty() {
                self.add_here(origin, misses.into_iter().map(region_event));
            }
        }
        if !events.is_empty() {
            self.add(origin, events.into_iter().map(region_event));
        }
    }

    /// Keeps the next events and messages of the present entry from subscribers.
    pub(crate) fn begin_buffering(&self) {
        *self.buffered.lock() = Some(Vec::new());
    }

    /// Queues the events and messages since [`Self::begin_buffering`] if they `count`, and drops them otherwise.
    pub(crate) fn end_buffering(&self, count: bool) {
        let mut buffered = self.buffered.lock().take().unwrap_or_default();
        // These markers are for the whole entry.
        buffered
            .retain(|it| count || matches!(it, RegionEvent::After(_) | RegionEvent::Moved { .. }));
        if !buffered.is_empty() {
            self.add(self.present_entry(), buffered);
        }
    }

    fn add(&self, origin: MessageOrigin, events: impl IntoIterator<Item = RegionEvent>) {
        if let (MessageOrigin::InEntry(..), Some(buffered)) = (origin, &mut *self.buffered.lock()) {
            let most = self.most_waiting.unwrap_or(MOST_WAITING);
            for event in events {
                if buffered.len() == most {
                    buffered.push(RegionEvent::Gap(TOO_FAST));
                }
                // Messages have reserved their memory.
                if buffered.len() < most || !matches!(event, RegionEvent::Event(..)) {
                    buffered.push(event);
                }
            }
            return;
        }
        match (&self.history, origin) {
            (Some(history), MessageOrigin::InEntry(..)) => {
                history.add(events.into_iter().map(HistoryRecord::Event))
            }
            _ => self.add_here(origin, events),
        }
    }

    fn add_here(&self, origin: MessageOrigin, events: impl IntoIterator<Item = RegionEvent>) {
        let mut waiting = self.waiting.lock();
        if waiting.len() >= self.most_waiting.unwrap_or(MOST_WAITING) {
            let gap = RegionEvent::Gap(TOO_FAST);
            *waiting = vec![(MessageOrigin::Now, gap)];
        }
        waiting.extend(events.into_iter().map(|event| (origin, event)));
        drop(waiting);
        self.arrived.notify_one();
    }

    /// Makes [`Self::arrived`] wake when the entry at `index` is executed, even if it has no events.
    pub fn await_entry(&self, index: LogIndex) {
        self.awaited.fetch_max(index.get(), Ordering::SeqCst);
        self.arrived.notify_one();
    }

    /// Waits until there may be events, or an awaited entry may have been executed.
    pub async fn arrived(&self) {
        self.arrived.notified().await;
    }

    /// Takes the events since the last call.
    pub fn take(&self) -> TakenEvents {
        // Read this first: an entry adds its events before it counts as executed.
        let executed = self.executed();
        let last_commit = self.last_commit.load(Ordering::Acquire);
        let events = std::mem::take(&mut *self.waiting.lock());
        TakenEvents {
            events,
            executed,
            last_commit,
        }
    }
}
