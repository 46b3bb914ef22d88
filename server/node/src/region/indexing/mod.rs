//! Keeps the search indexes of a replica up to date, in the background. See [`commands::search::contents`].
//!
//! A search never depends on this task, because it catches up by itself. The task only keeps that short. It first indexes keys, and then
//! links vectors into their graphs. Without an index it sleeps, and takes no thread.
//!
//! [`room`] and [`reservation`] keep the indexes within their memory, and [`graph_files`] keeps their graphs across a restart.

mod graph_files;
pub(super) mod reservation;
pub(super) mod room;

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use commands::search::access::Access;
use commands::search::contents::{self, Lag};
use keyspace::dataset::{Dataset, IndexRoom, Resource, SearchIndex};
use parking_lot::{Mutex, RwLockReadGuard, RwLockWriteGuard};
use storage::ids::DbIndex;
use storage::sum::SumShare;
use tokio::time::{sleep, timeout};

use super::Region;
use crate::store::unreadable;

/// The work under one hold of the locks.
pub(super) const SLICE: Duration = Duration::from_millis(1);
/// The work of one turn on a thread. If changed keys are left after it, writers are slowed.
const ROUND: Duration = Duration::from_millis(50);
/// The pause after a round that has left nothing, so that a round serves many entries.
const PAUSE: Duration = Duration::from_millis(5);
/// Writers are also slowed if a long search has kept this many keys dirty. Each search beside it has to hide them all.
const MOST_STALE: usize = 50_000;
/// How often indexes that lack room look for it.
const ROOM_INTERVAL: Duration = Duration::from_secs(1);
/// How long the holder of an index's lock waits for the Region's. An entry that has the Region's lock may be waiting for the index.
pub(super) const LOCK_TIMEOUT: Duration = Duration::from_millis(20);

/// What the last round has found.
#[derive(Default)]
pub(super) struct Indexing {
    lags: AtomicBool,
    lacks_room: AtomicBool,
    /// An index is incomplete for lack of room, if only for one large document.
    waits_for_room: AtomicBool,
    /// A write has waited in vain for evictions. No other waits until there is room again.
    has_timed_out: AtomicBool,
    /// Held by the first of the requests that wait for a reservation.
    queue: tokio::sync::Mutex<()>,
    /// The reservations of executed requests whose keys may not be indexed yet.
    unindexed: Mutex<Vec<Arc<SumShare>>>,
    /// Stands in while the Region's lock is busy.
    last_status: Mutex<IndexStatus>,
    files: graph_files::GraphFiles,
}

/// The indexes of a replica or a node, for operators.
#[derive(Clone, Copy, Debug)]
pub struct IndexStatus {
    /// How many are being built.
    pub backfills: u64,
    /// The progress of the one that has done least, from 0 to 100.
    pub percent: u64,
    /// They take so much memory that writes to them are refused.
    pub lacks_room: bool,
}

impl Default for IndexStatus {
    fn default() -> Self {
        Self {
            backfills: 0,
            percent: 100,
            lacks_room: false,
        }
    }
}

impl IndexStatus {
    fn of(dataset: &Dataset) -> Self {
        let percents = || {
            dataset
                .all_indexes()
                .map(|(_, it)| contents::of(it).percent_indexed())
        };
        Self {
            backfills: percents().filter(|it| *it < 100).count() as u64,
            percent: percents().min().unwrap_or(100),
            lacks_room: dataset.index_room() != IndexRoom::Free,
        }
    }

    /// The status of two replicas together. They have the same indexes, each for its own slots.
    pub(crate) fn and(self, other: Self) -> Self {
        Self {
            backfills: self.backfills.max(other.backfills),
            percent: self.percent.min(other.percent),
            lacks_room: self.lacks_room || other.lacks_room,
        }
    }
}

impl Indexing {
    fn status(&self, dataset: &Dataset) -> IndexStatus {
        let mut last = self.last_status.lock();
        *last = IndexStatus::of(dataset);
        *last
    }

    /// Whether [`Region::admit_to_indexes`] may have something to do.
    #[inline]
    pub(super) fn may_delay(&self) -> bool {
        self.lags.load(Ordering::Relaxed) || self.lacks_room.load(Ordering::Relaxed)
    }
}

pub(super) async fn serve(region: Arc<Region>) {
    region.spawn(graph_files::serve(Arc::clone(&region)));
    let mut has_work = region.machine.has_indexes();
    loop {
        if !has_work {
            sleep(PAUSE).await;
            let lag = region.machine.until_indexes_lag();
            // Room also comes without an entry here: from a higher `maxmemory`, or from another Region.
            let state = &region.indexing;
            match state.lacks_room.load(Ordering::Relaxed)
                || state.waits_for_room.load(Ordering::Relaxed)
            {
                true => drop(timeout(ROOM_INTERVAL, lag).await),
                false => lag.await,
            }
        }
        let region = Arc::clone(&region);
        // An error means that the runtime is about to stop.
        has_work = tokio::task::spawn_blocking(move || round(&region))
            .await
            .unwrap_or(false);
    }
}

/// Returns whether work is left.
fn round(region: &Region) -> bool {
    let (began, state) = (Instant::now(), &region.indexing);
    // Asked first, so that the indexes have all that the replica had then.
    let may_link = state.files.allow_links();
    let reservations = std::mem::take(&mut *state.unindexed.lock());
    let mut open: Vec<_> = region
        .memory()
        .all_indexes()
        .map(|(db, index)| (db, Arc::clone(index), Lag::Backfill))
        .collect();
    let has_work = |lag: &Lag| matches!(lag, Lag::Changes(_) | Lag::Backfill);
    // Keys that wait may not fit any more, so writers must not get far ahead.
    let length = if region.memory().are_indexes_half_full() {
        PAUSE
    } else {
        ROUND
    };
    // Each index gets a slice in turn, and at least one.
    loop {
        for (db, index, lag) in open.iter_mut().filter(|it| has_work(&it.2)) {
            *lag = advance(region, *db, index).unwrap_or(*lag);
        }
        if began.elapsed() > length || !open.iter().any(|it| has_work(&it.2)) {
            break;
        }
    }
    let lags = |index: &SearchIndex, lag| match lag {
        Lag::Blocked => index.dirty_keys().is_some_and(|it| it > MOST_STALE),
        lag => matches!(lag, Lag::Changes(_)),
    };
    state
        .lags
        .store(open.iter().any(|it| lags(&it.1, it.2)), Ordering::Relaxed);
    state
        .waits_for_room
        .store(open.iter().any(|it| it.2 == Lag::NoRoom), Ordering::Relaxed);
    let (status, bytes_to_evict) = {
        let dataset = region.memory();
        let limit = dataset.limit(Resource::Indexes);
        (state.status(&dataset), limit.bytes_to_evict(0))
    };
    state.lacks_room.store(status.lacks_room, Ordering::Relaxed);
    state
        .has_timed_out
        .fetch_and(status.lacks_room, Ordering::Relaxed);
    keep_if_behind(state, reservations, &open);
    if bytes_to_evict > 0 {
        region.wake_eviction();
    }
    state.files.note_change();
    if open.iter().any(|it| has_work(&it.2)) {
        return true;
    }
    for (db, index, lag) in open
        .iter_mut()
        .filter(|it| may_link && it.2 != Lag::Blocked)
    {
        *lag = link(region, *db, index);
    }
    let goes_on = open.iter().any(|it| has_work(&it.2));
    let is_blocked = open.iter().any(|it| it.2 == Lag::Blocked);
    if is_blocked && !goes_on {
        std::thread::sleep(PAUSE);
    }
    goes_on || is_blocked
}

/// Ends the reservations from before a round, unless an index still has changed keys. A long search must not stop transactions, so an
/// index that it holds does not count.
fn keep_if_behind(
    state: &Indexing,
    reservations: Vec<Arc<SumShare>>,
    indexes: &[(DbIndex, Arc<SearchIndex>, Lag)],
) {
    let is_behind = indexes.iter().any(|(_, index, lag)| {
        matches!(lag, Lag::Changes(_) | Lag::Backfill)
            && index.dirty_keys().is_some_and(|it| it > 0)
    });
    if is_behind {
        state.unindexed.lock().extend(reservations);
    }
}

/// Does a slice of an index's work. Returns what is left. `None` if the Region's lock was busy.
fn advance(region: &Region, db: DbIndex, index: &Arc<SearchIndex>) -> Option<Lag> {
    let lock = &contents::of(index).contents;
    // Searches need not make way if there is nothing to do. The log's time is never ahead of a search's.
    if let Some((contents, dataset)) = lock.try_read().zip(region.try_memory(Duration::ZERO))
        && contents.lag(index, &dataset.view(db, dataset.now_ms()), None) == Lag::None
    {
        return Some(Lag::None);
    }
    let mut access = lock.access();
    let Some(dataset) = region.try_memory(LOCK_TIMEOUT) else {
        access.release();
        return None;
    };
    if !is_in(&dataset, db, index) {
        return Some(Lag::None);
    }
    let view = dataset.view(db, dataset.now_ms());
    let lag = access
        .advance(index, &view, None, SLICE.as_micros() as usize)
        .unwrap_or_else(unreadable);
    drop(view);
    RwLockReadGuard::unlock_fair(dataset);
    // The contents have yet to get what the overlay has.
    let is_blocked = matches!(access, Access::Beside(_)) && !access.can_reduce(lag);
    access.release();
    Some(if is_blocked { Lag::Blocked } else { lag })
}

/// Works on the graphs of an index for a few slices. Returns what is left.
fn link(region: &Region, db: DbIndex, index: &SearchIndex) -> Lag {
    let lock = &contents::of(index).contents;
    if !lock.read().index.needs_upkeep() {
        return Lag::None;
    }
    let lacks_graphs = lock.read().index.lacks_graphs();
    if lock.is_held() || (lacks_graphs && !graph_files::adopt(region, db, index)) {
        return Lag::Blocked;
    }
    let began = Instant::now();
    while let Some(mut contents) = lock.write() {
        let goes_on = contents.index.upkeep();
        RwLockWriteGuard::unlock_fair(contents);
        if !goes_on || began.elapsed() > PAUSE {
            break;
        }
    }
    Lag::Backfill
}

/// Whether a database still has this index. A flush, SWAPDB or a snapshot may have taken it away.
pub(super) fn is_in(
    dataset: &impl Deref<Target = Dataset>,
    db: DbIndex,
    index: &Arc<SearchIndex>,
) -> bool {
    dataset
        .indexes(db)
        .named(&index.name)
        .is_some_and(|it| Arc::ptr_eq(it, index))
}

impl Region {
    /// The state of its search indexes.
    pub fn index_status(&self) -> IndexStatus {
        match self.try_memory(Duration::ZERO) {
            Some(dataset) => self.indexing.status(&dataset),
            None => *self.indexing.last_status.lock(),
        }
    }

    /// Whether a backfill may be under way. One that lacks room does not count, because no waiting ends it.
    pub(crate) fn may_backfill(&self) -> bool {
        let goes_on = |it: &Dataset| {
            self.indexing.status(it).backfills > 0
                && !self.indexing.waits_for_room.load(Ordering::Relaxed)
        };
        self.machine.has_indexes() && self.try_memory(LOCK_TIMEOUT).is_none_or(|it| goes_on(&it))
    }
}
