//! Events for subscribers from the entries executed here: key events, and messages that scripts and transactions publish.
//!
//! Each event names its entry. A node may execute an entry long after the client got its reply, and clients that have subscribed in between
//! must not receive the event.
//!
//! Each Region has its own events. [`Notice::Behind`] and [`Notice::Moved`] mark where their order depends on another Region.
//!
//! In a placed Region, the events of entries go into its [`History`] instead, and all nodes read them from there.

pub(crate) mod history;
pub(crate) mod overwrites;
pub(crate) mod told;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use base::config::key_events::{KeyEvents, OVERWRITTEN, TYPE_CHANGED};
use base::notify::pubsub::{Places, Said, Space};
use parking_lot::{Mutex, RwLock};
use storage::dataset::{Dataset, Event, MISSED, Txn};
use storage::ids::{LogIndex, RegionId, StoreId};
use storage::proto::command::{Request, RequestHeader};
use tokio::sync::Notify;

use crate::notices::history::{History, Record, Wishes};

/// The most events that wait for delivery. Beyond it, a [`Notice::Gap`] replaces them.
const MOST_WAITING: usize = 1 << 20;

/// An event or message for subscribers, or a marker between them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// A keyspace event, and the leader that has proposed its entry.
    Event(Event, StoreId),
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
    Behind(Places),
    /// A move has taken slots away, or has brought some.
    Moved {
        /// The id of the move.
        id: u64,
        /// The Region that had the slots before. Its events come first.
        source: RegionId,
    },
}

/// The result of [`Notices::take`].
pub struct TakenNotices {
    /// The events in order, each with its origin.
    pub notices: Vec<(Said, Notice)>,
    /// Entries up to this one have no further events.
    pub executed: LogIndex,
    /// Slots that left by moves up to this one have no further events either.
    pub last_commit: u64,
}

/// The state that the Regions of a node share.
#[derive(Default)]
struct Common {
    events_are_wanted: AtomicBool,
    misses_are_wanted: AtomicBool,
    overwrites_are_wanted: AtomicBool,
    fields_are_wanted: AtomicBool,
    /// Entries publish messages, and this node has subscribers.
    messages_are_heard: AtomicBool,
    /// [`Notices::newest`] of each Region.
    newest: RwLock<Vec<(RegionId, Arc<AtomicU64>)>>,
}

/// The events of one Region on their way to this node's subscribers.
#[derive(Default)]
pub struct Notices {
    region: RegionId,
    common: Arc<Common>,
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
    behind: Mutex<Option<(LogIndex, Places)>>,
    /// Each entry up to this one wakes [`Self::arrived`].
    awaited: AtomicU64,
    waiting: Mutex<Vec<(Said, Notice)>>,
    arrived: Notify,
    history: Option<History>,
    /// The history keeps the events of the present entry. Other nodes may want any class of them.
    keeps_all_events: AtomicBool,
}

impl Notices {
    /// Creates the queue of a node's first Region.
    pub(crate) fn of(dataset: &Dataset) -> Self {
        Self::default().beside(dataset, false)
    }

    /// Creates the queue of a further Region.
    pub(crate) fn beside(&self, dataset: &Dataset, has_seats: bool) -> Self {
        let applied = dataset.apply_state().applied_index;
        let history = has_seats.then(History::default);
        history.iter().for_each(|it| it.begin_behind(dataset));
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
        let notices = Self {
            region,
            common: Arc::clone(&self.common),
            ..Self::default()
        };
        self.common
            .newest
            .write()
            .push((notices.region, Arc::clone(&notices.newest)));
        notices
    }

    /// The history of a placed Region. `None` for other Regions.
    #[inline]
    pub fn history(&self) -> Option<&History> {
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

    /// Whether events depend on what a key was before a command: see [`crate::notices::overwrites`].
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
    pub fn newest_of_all(&self) -> Places {
        let mut places = Places::default();
        for (region, newest) in self.common.newest.read().iter() {
            places.raise(*region, LogIndex(newest.load(Ordering::Acquire)));
        }
        places
    }

    /// Records that the entry at `index` may have events.
    pub fn note_newest(&self, index: LogIndex) {
        self.newest.fetch_max(index.get(), Ordering::AcqRel);
    }

    /// Call before the entry at `index` is executed. Returns the optional records that the history keeps for it.
    #[inline]
    pub fn prepare(&self, dataset: &mut Dataset, index: LogIndex) -> Wishes {
        self.begun.store(index.get(), Ordering::Release);
        if let Some(plan) = dataset.shard().open().and_then(|open| open.plan.as_ref()) {
            self.source.store(plan.source, Ordering::Relaxed);
        }
        let mut kept = Wishes::default();
        if let Some(history) = &self.history {
            kept = history.begin(index, self.events_are_wanted());
            self.keeps_all_events.store(kept.events, Ordering::Relaxed);
        }
        let wanted = kept.events || self.events_are_wanted();
        if wanted {
            self.note_newest(index);
        }
        if dataset.records_events() != wanted {
            dataset.record_events(wanted);
        }
        dataset.record_fields(kept.events || self.common.fields_are_wanted.load(Ordering::Relaxed));
        kept
    }

    /// Records the proposer of the present entry, and the log positions that its messages must follow.
    pub(crate) fn follow(&self, header: &RequestHeader, requests: &[Request]) {
        let proposer = header.peer.map_or(0, |peer| peer.store_id);
        self.proposer.store(proposer, Ordering::Relaxed);
        let mut places = Places::default();
        requests
            .iter()
            .for_each(|request| places.raise_to(&request.behind));
        if !places.is_empty() {
            *self.behind.lock() = Some((self.begun(), places));
        }
    }

    /// Queues a marker if a move has committed. Call it before adding events: the entry may have brought their keys.
    fn note_move(&self, dataset: &Dataset) {
        let id = dataset.shard().last_commit();
        if id != self.last_commit.load(Ordering::Relaxed) {
            let source = RegionId(self.source.load(Ordering::Relaxed));
            self.add(
                Said::InEntry(self.region, self.begun()),
                [Notice::Moved { id, source }],
            );
            self.last_commit.store(id, Ordering::Release);
        }
    }

    /// Queues the present entry's events so far, so that they precede the messages that it publishes next.
    #[inline]
    pub(crate) fn gather_so_far(&self, txn: &mut Txn<'_>) {
        if txn.dataset().records_events() {
            self.note_move(txn.dataset());
            self.add_events(Said::InEntry(self.region, self.begun()), txn.take_events());
        }
    }

    /// Queues the remaining events of the present entry, and marks it as executed.
    #[inline]
    pub fn gather(&self, dataset: &mut Dataset) {
        let index = self.begun();
        self.note_move(dataset);
        if dataset.records_events() {
            self.add_events(Said::InEntry(self.region, index), dataset.take_events());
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
            let gap = Notice::Gap("a snapshot has replaced entries that this node lacked");
            match &self.history {
                Some(history) => history.begin_behind(dataset),
                None => self.add(Said::InEntry(self.region, applied), [gap]),
            }
            self.last_commit
                .store(dataset.shard().last_commit(), Ordering::Release);
            self.finish(applied);
            self.arrived.notify_one();
        }
    }

    /// Queues the events of reads that ran outside the log.
    #[inline]
    pub fn keep(&self, events: Vec<Event>) {
        if !events.is_empty() {
            self.add_events(Said::At(Instant::now()), events);
        }
    }

    /// Queues messages of the present entry.
    pub fn publish(&self, messages: Vec<Notice>) {
        if !messages.is_empty() {
            let index = self.begun();
            self.note_newest(index);
            let behind = self
                .behind
                .lock()
                .take()
                .filter(|(entry, _)| *entry == index);
            let behind = behind.map(|(_, places)| Notice::Behind(places));
            self.add(
                Said::InEntry(self.region, index),
                behind.into_iter().chain(messages),
            );
        }
    }

    fn add_events(&self, said: Said, mut events: Vec<Event>) {
        let proposer = StoreId(self.proposer.load(Ordering::Relaxed));
        let notice = |event| Notice::Event(event, proposer);
        if self.history.is_some() {
            // Only the node that serves a read knows of its misses.
            let misses: Vec<_> = events.extract_if(.., |it| it.kind == MISSED).collect();
            if !misses.is_empty() {
                self.add_here(said, misses.into_iter().map(notice));
            }
        }
        if !events.is_empty() {
            self.add(said, events.into_iter().map(notice));
        }
    }

    fn add(&self, said: Said, notices: impl IntoIterator<Item = Notice>) {
        match (&self.history, said) {
            (Some(history), Said::InEntry(..)) => {
                history.add(notices.into_iter().map(Record::Notice))
            }
            _ => self.add_here(said, notices),
        }
    }

    fn add_here(&self, said: Said, notices: impl IntoIterator<Item = Notice>) {
        let mut waiting = self.waiting.lock();
        if waiting.len() >= MOST_WAITING {
            let gap = Notice::Gap("they came faster than this node could deliver them");
            *waiting = vec![(Said::Now, gap)];
        }
        waiting.extend(notices.into_iter().map(|notice| (said, notice)));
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
    pub fn take(&self) -> TakenNotices {
        // Read this first: an entry adds its events before it counts as executed.
        let executed = self.executed();
        let last_commit = self.last_commit.load(Ordering::Acquire);
        let notices = std::mem::take(&mut *self.waiting.lock());
        TakenNotices {
            notices,
            executed,
            last_commit,
        }
    }
}
