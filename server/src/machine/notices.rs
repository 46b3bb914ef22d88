//! Messages for subscribers from the entries executed here: key events, and messages that scripts publish.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use storage::dataset::{Dataset, Event};
use storage::ids::LogIndex;
use tokio::sync::Notify;

use crate::pubsub::Space;

/// Notices that wait at most; if there are more, nobody takes them, and the oldest are dropped.
const MOST_WAITING: usize = 1 << 20;

/// Something that subscribers are to hear.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// What has happened to a key, for keyspace notifications.
    Event(Event),
    /// A message that a script has published. Every Store executes the script, and tells its own subscribers.
    Message {
        /// Channels or shard channels.
        space: Space,
        /// The name of the channel.
        channel: Box<[u8]>,
        /// What is said there.
        text: Box<[u8]>,
    },
}

/// Notices on their way to this Store's subscribers.
#[derive(Default)]
pub struct Notices {
    events_are_wanted: AtomicBool,
    misses_are_wanted: AtomicBool,
    /// Entries up to this one were in the log before the Store started: whoever was connected then was told of them, or has lost his
    /// connection.
    told_up_to: AtomicU64,
    /// Such an entry is executed.
    is_told: AtomicBool,
    waiting: Mutex<Vec<Notice>>,
    arrived: Notify,
    /// How often notices were added, and how many of these times they have reached their subscribers.
    added: AtomicU64,
    told: AtomicU64,
    were_told: Notify,
}

impl Notices {
    /// Whether events are to be kept from the next entry on, and those of keys that reads do not find.
    pub fn want_events(&self, wanted: bool, misses: bool) {
        self.events_are_wanted.store(wanted, Ordering::Relaxed);
        self.misses_are_wanted.store(misses, Ordering::Relaxed);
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

    /// The Store starts, and executes entries once more that it had executed before: up to this one nobody is told of them.
    pub fn begin_after(&self, index: LogIndex) {
        self.told_up_to.store(index.get(), Ordering::Relaxed);
    }

    /// The entry at `index` is about to be executed.
    #[inline]
    pub fn prepare(&self, dataset: &mut Dataset, index: LogIndex) {
        let is_told = index.get() <= self.told_up_to.load(Ordering::Relaxed);
        self.is_told.store(is_told, Ordering::Relaxed);
        let wanted = self.events_are_wanted() && !is_told;
        if dataset.records_events() != wanted {
            dataset.record_events(wanted);
        }
    }

    /// It was executed.
    #[inline]
    pub fn gather(&self, dataset: &mut Dataset) {
        if dataset.records_events() {
            self.keep(dataset.take_events());
        }
    }

    /// Keeps events that have happened.
    pub fn keep(&self, events: Vec<Event>) {
        if !events.is_empty() {
            self.add(events.into_iter().map(Notice::Event));
        }
    }

    /// Keeps messages of the entry that is executed.
    pub fn publish(&self, messages: Vec<Notice>) {
        if !messages.is_empty() && !self.is_told.load(Ordering::Relaxed) {
            self.add(messages.into_iter());
        }
    }

    fn add(&self, notices: impl Iterator<Item = Notice>) {
        let mut waiting = self.waiting.lock();
        waiting.extend(notices);
        let excess = waiting.len().saturating_sub(MOST_WAITING);
        waiting.drain(..excess);
        self.added.fetch_add(1, Ordering::Relaxed);
        drop(waiting);
        self.arrived.notify_one();
    }

    /// The notices since the last call, when there are any. Those of the last call have reached their subscribers.
    pub async fn take(&self, taken: &mut u64) -> Vec<Notice> {
        self.told.store(*taken, Ordering::Release);
        self.were_told.notify_waiters();
        loop {
            {
                let mut waiting = self.waiting.lock();
                *taken = self.added.load(Ordering::Relaxed);
                if !waiting.is_empty() {
                    return std::mem::take(&mut *waiting);
                }
            }
            self.arrived.notified().await;
        }
    }

    /// Waits until the notices that there are now have reached their subscribers: whoever publishes next stands behind them.
    pub async fn are_told(&self) {
        let added = self.added.load(Ordering::Acquire);
        while self.told.load(Ordering::Acquire) < added {
            let mut told = pin!(self.were_told.notified());
            told.as_mut().enable();
            if self.told.load(Ordering::Acquire) < added {
                told.await;
            }
        }
    }
}
