//! The lock of an index's contents. Nobody waits for a long search that has it.
//!
//! Such a search says so, with a [`Hold`]. Until it ends the contents stay as they are, and changed keys stay dirty. Other searches read
//! the contents too, with an *overlay*: a small second index of the keys that have changed. It is dropped when the contents catch up.
//!
//! An entry that searches has the Region's lock first, and a search on its own thread has this one first. So without a hold, the latter
//! may wait for the Region's lock only for a limited time.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use keyspace::dataset::{SearchIndex, View};
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use search::{Index, Part, Request, Source};
use storage::Result;

use super::contents::{self, Contents, Lag};

/// A search that has had the lock for this long takes a [`Hold`], or leaves. For shorter ones, waiting costs less than an overlay.
pub const LONG_SEARCH: Duration = Duration::from_millis(100);

/// The contents of an index, behind their lock.
pub struct ContentsLock {
    lock: RwLock<Contents>,
    holds: AtomicUsize,
}

/// The mark of a long search.
pub struct Hold<'c>(&'c ContentsLock);

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        self.0.holds.fetch_sub(1, Ordering::Relaxed);
    }
}

impl ContentsLock {
    pub(super) fn new(contents: Contents) -> Self {
        Self {
            lock: contents.into(),
            holds: AtomicUsize::new(0),
        }
    }

    /// The contents as they are.
    pub fn read(&self) -> Reading<'_> {
        self.lock.read().into()
    }

    /// The same, if that needs no waiting.
    pub fn try_read(&self) -> Option<Reading<'_>> {
        self.lock.try_read().map(Reading::from)
    }

    /// The contents, to change them. `None` while a long search has them.
    pub fn write(&self) -> Option<RwLockWriteGuard<'_, Contents>> {
        match self.access() {
            Access::Alone(contents) => Some(contents),
            Access::Beside(_) => None,
        }
    }

    /// The right to catch up.
    pub fn access(&self) -> Access<'_> {
        // New readers wait meanwhile, and each earlier one ends or becomes long.
        self.access_within(LONG_SEARCH + LONG_SEARCH / 5)
    }

    /// The same for the holder of the Region's lock. A search that waits for that lock takes a hold early, so this looks more often.
    pub(super) fn access_under_lock(&self) -> Access<'_> {
        self.access_within(LONG_SEARCH / 20)
    }

    fn access_within(&self, interval: Duration) -> Access<'_> {
        while !self.is_held() {
            if let Some(contents) = self.lock.try_write_for(interval) {
                return Access::Alone(contents);
            }
        }
        // A writer that has not noticed the hold yet would keep a plain reader out.
        Access::Beside(self.lock.read_recursive().into())
    }

    /// The same, if nobody has the lock.
    pub(super) fn try_access(&self) -> Option<Access<'_>> {
        self.lock.try_write().map(Access::Alone)
    }

    /// Tells others not to wait for the caller, who reads the contents.
    pub fn hold(&self) -> Hold<'_> {
        self.holds.fetch_add(1, Ordering::Relaxed);
        Hold(self)
    }

    /// Whether a [`Hold`] exists.
    pub fn is_held(&self) -> bool {
        self.holds.load(Ordering::Relaxed) > 0
    }
}

/// How an index may catch up.
pub enum Access<'c> {
    /// In its contents.
    Alone(RwLockWriteGuard<'c, Contents>),
    /// In an overlay, beside a long search.
    Beside(Reading<'c>),
}

impl<'c> Access<'c> {
    /// The contents, without any overlay.
    pub fn contents(&self) -> &Contents {
        match self {
            Self::Alone(contents) => contents,
            Self::Beside(reading) => reading,
        }
    }

    /// Catches up for about `micros` microseconds. Returns what is left, as [`Contents::lag`] does.
    pub fn advance(
        &mut self,
        stored: &SearchIndex,
        view: &View<'_>,
        request: Option<&Request<'_>>,
        micros: usize,
    ) -> Result<Lag> {
        match self {
            Self::Alone(contents) => {
                contents.advance(stored, view, micros)?;
                Ok(contents.lag(stored, view, request))
            }
            Self::Beside(Reading { contents, overlay }) => {
                *overlay = None;
                if !contents.knows_changes(stored, view) {
                    return Ok(Lag::Blocked);
                }
                let mut overlays = contents.overlays.lock();
                let lag = overlays.advance(contents, stored, view, micros)?;
                if lag != Lag::None {
                    return Ok(lag);
                }
                *overlay = overlays.all.last().cloned();
                Ok(contents.lag_of_scan(stored, view, request))
            }
        }
    }

    /// Whether another [`Self::advance`] has work to do, after one that has left this lag.
    pub fn can_reduce(&self, lag: Lag) -> bool {
        matches!(
            (self, lag),
            (_, Lag::Changes(_)) | (Self::Alone(_), Lag::Backfill)
        )
    }

    /// Keeps the state that the last [`Self::advance`] has reached, for a search.
    pub fn into_reading(self) -> Reading<'c> {
        match self {
            Self::Alone(contents) => RwLockWriteGuard::downgrade(contents).into(),
            Self::Beside(reading) => reading,
        }
    }

    /// Gives the lock to those who wait for it.
    pub fn release(self) {
        if let Self::Alone(contents) = self {
            RwLockWriteGuard::unlock_fair(contents);
        }
    }
}

/// An index as of one moment.
pub struct Reading<'c> {
    contents: RwLockReadGuard<'c, Contents>,
    overlay: Option<Arc<Overlay>>,
}

impl<'c> From<RwLockReadGuard<'c, Contents>> for Reading<'c> {
    fn from(contents: RwLockReadGuard<'c, Contents>) -> Self {
        Self {
            contents,
            overlay: None,
        }
    }
}

impl Deref for Reading<'_> {
    type Target = Contents;

    fn deref(&self) -> &Contents {
        &self.contents
    }
}

impl Reading<'_> {
    pub(super) fn run(
        &self,
        request: &Request<'_>,
        source: &mut dyn Source,
    ) -> search::Result<Part> {
        let Some(overlay) = &self.overlay else {
            return self.index.run(request, source);
        };
        let stale = Vec::from_iter(overlay.stale.iter().map(|it| &it[..]));
        self.index.run_with(&overlay.index, &stale, request, source)
    }
}

struct Overlay {
    /// The present state of the stale keys.
    index: Index,
    /// The keys for which the contents do not count.
    stale: BTreeSet<Box<[u8]>>,
    /// The work that has built it.
    micros: usize,
}

/// The overlays of one state of the contents.
#[derive(Default)]
pub(super) struct Overlays {
    /// The last one follows the changes. The others are still in use, each by one of the few searches that run at once.
    all: Vec<Arc<Overlay>>,
    /// The keys that the last one lacks, up to the change with the number `change`.
    pending: Vec<Box<[u8]>>,
    change: u64,
    /// Since when searches have kept the last one from changing.
    blocked_since: Option<Instant>,
}

impl Overlays {
    fn advance(
        &mut self,
        contents: &Contents,
        stored: &SearchIndex,
        view: &View<'_>,
        micros: usize,
    ) -> Result<Lag> {
        let mut work = 0;
        while self.find_pending(contents, stored, view) {
            if work >= micros {
                return Ok(Lag::Changes(
                    self.pending.len() + (stored.last_change() - self.change) as usize,
                ));
            }
            let (Some(overlay), Some(key)) = (
                self.all.last_mut().and_then(Arc::get_mut),
                self.pending.last(),
            ) else {
                match self.begin_anew(contents) {
                    true => continue,
                    false => return Ok(Lag::Busy),
                }
            };
            let Ok(spent) = contents::put(&mut overlay.index, &contents.schema, view, key)? else {
                return Ok(Lag::Blocked);
            };
            (work, overlay.micros, self.blocked_since) =
                (work + spent, overlay.micros + spent, None);
            overlay.stale.extend(self.pending.pop());
            let bytes: usize = self.all.iter().map(|it| it.index.bytes()).sum();
            stored.set_bytes((contents.index.bytes() + bytes) as u64);
            view.dataset().report_memory();
        }
        Ok(Lag::None)
    }

    /// Returns whether the last overlay lacks a key.
    fn find_pending(&mut self, contents: &Contents, stored: &SearchIndex, view: &View<'_>) -> bool {
        if self.pending.is_empty() {
            (self.pending, self.change) = (stored.dirty_after(self.change), stored.last_change());
            let (last, now_ms) = (self.all.last(), view.now_ms());
            let due = contents
                .index
                .due(now_ms)
                .filter(|key| last.is_none_or(|it| !it.stale.contains(*key)));
            let due = due.chain(last.into_iter().flat_map(|it| it.index.due(now_ms)));
            self.pending.extend(due.map(Box::from));
        }
        !self.pending.is_empty()
    }

    /// Begins another overlay, once waiting for the last one has taken as long as building it.
    fn begin_anew(&mut self, contents: &Contents) -> bool {
        let waited = self
            .blocked_since
            .get_or_insert_with(Instant::now)
            .elapsed();
        if self
            .all
            .last()
            .is_some_and(|it| waited.as_micros() < it.micros as u128)
        {
            return false;
        }
        self.all.retain(|it| Arc::strong_count(it) > 1);
        self.all.push(Arc::new(Overlay {
            index: Index::new(Arc::clone(&contents.schema)),
            stale: BTreeSet::new(),
            micros: 0,
        }));
        (self.pending, self.change) = (Vec::new(), 0);
        true
    }
}
