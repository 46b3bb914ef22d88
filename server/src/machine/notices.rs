//! Messages for subscribers from the entries executed here: key events, and messages that scripts and transactions publish.
//!
//! Each notice tells its entry. A Store may execute an entry long after it was answered, and subscribers that came in between must not
//! hear it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use parking_lot::Mutex;
use storage::dataset::{Dataset, Event, MISSED, Txn};
use storage::ids::LogIndex;
use tokio::sync::Notify;

use crate::config::key_events::{KeyEvents, OVERWRITTEN, TYPE_CHANGED};
use crate::notify::pubsub::{Said, Space};

/// Notices that wait at most. Beyond it, a [`Notice::Gap`] replaces them.
const MOST_WAITING: usize = 1 << 20;

/// Something that subscribers are to hear.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// What has happened to a key, for keyspace notifications.
    Event(Event),
    /// A message that an entry has published. Every Store executes the entry, and tells its own subscribers.
    Message {
        /// Channels or shard channels.
        space: Space,
        /// The name of the channel.
        channel: Box<[u8]>,
        /// What is said there.
        text: Box<[u8]>,
    },
    /// Notices up to here are lost, for this reason.
    Gap(&'static str),
}

/// What [`Notices::take`] answers.
pub struct TakenNotices {
    /// In order.
    pub notices: Vec<(Said, Notice)>,
    /// Entries up to this one have no further notices.
    pub executed: LogIndex,
}

/// Notices on their way to this Store's subscribers.
#[derive(Default)]
pub struct Notices {
    events_are_wanted: AtomicBool,
    misses_are_wanted: AtomicBool,
    overwrites_are_wanted: AtomicBool,
    fields_are_wanted: AtomicBool,
    /// Entries publish messages, and this Store has subscribers.
    messages_are_heard: AtomicBool,
    /// The entry that is executed, or was last.
    begun: AtomicU64,
    executed: AtomicU64,
    /// The last entry that may have had notices.
    newest: AtomicU64,
    /// Up to this entry, each one wakes [`Self::take`].
    awaited: AtomicU64,
    waiting: Mutex<Vec<(Said, Notice)>>,
    arrived: Notify,
}

impl Notices {
    /// Of a Store whose memory has the entries up to `applied`.
    pub(super) fn after(applied: LogIndex) -> Self {
        Self {
            begun: applied.get().into(),
            executed: applied.get().into(),
            ..Self::default()
        }
    }

    /// Which events are to be kept from the next entry on.
    pub fn want_events(&self, wanted: KeyEvents) {
        let overwrites = ["new", OVERWRITTEN, TYPE_CHANGED]
            .iter()
            .any(|it| wanted.has(it));
        for (flag, value) in [
            (&self.events_are_wanted, wanted.is_any()),
            (&self.misses_are_wanted, wanted.has(MISSED)),
            (&self.overwrites_are_wanted, overwrites),
            (&self.fields_are_wanted, wanted.has_fields()),
        ] {
            flag.store(value, Ordering::Relaxed);
        }
    }

    /// Whether events depend on what a key was before a command: see [`super::overwrites`].
    #[inline]
    pub(super) fn overwrites_are_wanted(&self) -> bool {
        self.overwrites_are_wanted.load(Ordering::Relaxed)
    }

    /// Whether reads are to tell which keys they have not found.
    #[inline]
    pub fn misses_are_wanted(&self) -> bool {
        self.misses_are_wanted.load(Ordering::Relaxed)
    }

    /// See [`Self::want_events`].
    pub fn events_are_wanted(&self) -> bool {
        self.events_are_wanted.load(Ordering::Relaxed)
    }

    /// An entry has published a message: notes whether this Store has subscribers.
    pub fn note_subscribers(&self, are_any: bool) {
        self.messages_are_heard.store(are_any, Ordering::Relaxed);
    }

    /// Whether subscribers wait for what entries tell.
    pub(super) fn are_awaited(&self) -> bool {
        self.events_are_wanted() || self.messages_are_heard.load(Ordering::Relaxed)
    }

    /// The entry that is executed, or was last. This Store has answered nothing of later ones.
    pub fn begun(&self) -> LogIndex {
        LogIndex(self.begun.load(Ordering::Acquire))
    }

    /// The last entry that was executed to its end.
    pub fn executed(&self) -> LogIndex {
        LogIndex(self.executed.load(Ordering::SeqCst))
    }

    /// The last entry that may have had notices; 0 if none since the start.
    #[inline]
    pub fn newest(&self) -> LogIndex {
        LogIndex(self.newest.load(Ordering::Acquire))
    }

    /// The entry at `index` is about to be executed.
    #[inline]
    pub fn prepare(&self, dataset: &mut Dataset, index: LogIndex) {
        self.begun.store(index.get(), Ordering::Release);
        let wanted = self.events_are_wanted();
        if wanted {
            self.newest.store(index.get(), Ordering::Release);
        }
        if dataset.records_events() != wanted {
            dataset.record_events(wanted);
        }
        dataset.record_fields(self.fields_are_wanted.load(Ordering::Relaxed));
    }

    /// Keeps the events of that entry so far. So they stand before the messages that it publishes next.
    #[inline]
    pub(super) fn gather_so_far(&self, txn: &mut Txn<'_>) {
        if txn.dataset().records_events() {
            self.add_events(Said::InEntry(self.begun()), txn.take_events());
        }
    }

    /// It was executed.
    #[inline]
    pub fn gather(&self, dataset: &mut Dataset) {
        let index = self.begun();
        if dataset.records_events() {
            self.add_events(Said::InEntry(index), dataset.take_events());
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

    /// A snapshot has taken the place of the entries up to `applied`.
    pub(super) fn skip_to(&self, applied: LogIndex) {
        if applied > self.executed() {
            self.begun.store(applied.get(), Ordering::Release);
            let gap = Notice::Gap("a snapshot has replaced entries that this node lacked");
            self.add(Said::InEntry(applied), [gap]);
            self.finish(applied);
        }
    }

    /// Keeps the events of reads beside the log.
    #[inline]
    pub fn keep(&self, events: Vec<Event>) {
        if !events.is_empty() {
            self.add_events(Said::At(Instant::now()), events);
        }
    }

    /// Keeps messages of the entry that is executed.
    pub fn publish(&self, messages: Vec<Notice>) {
        if !messages.is_empty() {
            let index = self.begun();
            self.newest.store(index.get(), Ordering::Release);
            self.add(Said::InEntry(index), messages);
        }
    }

    fn add_events(&self, said: Said, events: Vec<Event>) {
        if !events.is_empty() {
            self.add(said, events.into_iter().map(Notice::Event));
        }
    }

    fn add(&self, said: Said, notices: impl IntoIterator<Item = Notice>) {
        let mut waiting = self.waiting.lock();
        if waiting.len() >= MOST_WAITING {
            let gap = Notice::Gap("they came faster than this node could deliver them");
            *waiting = vec![(Said::Now, gap)];
        }
        waiting.extend(notices.into_iter().map(|notice| (said, notice)));
        drop(waiting);
        self.arrived.notify_one();
    }

    /// Has [`Self::take`] tell when the entry at `index` is executed, even if there are no notices.
    pub fn await_entry(&self, index: LogIndex) {
        self.awaited.fetch_max(index.get(), Ordering::SeqCst);
        self.arrived.notify_one();
    }

    /// The notices since the last call, when there are any or an awaited entry may be executed.
    pub async fn take(&self) -> TakenNotices {
        self.arrived.notified().await;
        // First: an entry adds its notices before it counts as executed.
        let executed = self.executed();
        let notices = std::mem::take(&mut *self.waiting.lock());
        TakenNotices { notices, executed }
    }
}
