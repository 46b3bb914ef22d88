//! A *capture* reads the values in memory as they were at one log index, while later entries change them.
//!
//! A cursor walks over the positions of the keys, which have a stable order. Before a position ahead of the cursor first changes, its values
//! are saved and the position is marked, so that the walk skips it. So each value is read exactly once, and no fork or version is needed.
//!
//! Saved values are read before the walk continues. They and the marks are the *backlog*, and a capture whose backlog exceeds its limit is
//! abandoned. Writes never wait here: the leader throttles them while a capture is congested.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use storage::engine::Reader;

use super::slots::{SlotTable, visit_some};
use super::value_stream::put_value;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::PhysicalDb;
use crate::types::KeyHasher;

/// The memory of a mark in its tree.
const MARK_BYTES: usize = 20;

const OVERFLOW: &str = "clients change keys faster than the snapshot is sent";
const FLUSHED: &str = "a large database was flushed";
const ENDED: &str = "the keys are being saved, or were lost";

/// The state of one capture.
pub(crate) struct CaptureState {
    hasher: KeyHasher,
    /// The databases that the walk has yet to finish, each with its cursor.
    unread: BTreeMap<PhysicalDb, Unread>,
    /// Batches that are ready to be read.
    saved: VecDeque<Vec<u8>>,
    batch_bytes: usize,
    backlog_bytes: usize,
    most_backlog_bytes: usize,
    /// The keys that the walk has passed.
    pub(crate) walked_keys: u64,
    /// The kv engine at the index of the capture, once the checkpoint of that index is durable.
    pub(crate) view: Option<Arc<dyn Reader>>,
    /// Why the capture cannot be completed.
    pub(crate) abandoned: Option<&'static str>,
}

/// The part of a database that the walk has not passed.
struct Unread {
    next: Position,
    /// The positions from `next` on whose values are saved, or that had none.
    marks: BTreeSet<Position>,
    /// If the database was flushed: its former tables, and their memory.
    flushed: Option<(Arc<Vec<SlotTable>>, usize)>,
}

impl CaptureState {
    /// A capture of no database yet, which begins with the batch `first`.
    pub(crate) fn new(
        hasher: KeyHasher,
        first: Vec<u8>,
        batch_bytes: usize,
        most_backlog_bytes: usize,
    ) -> Self {
        Self {
            hasher,
            unread: BTreeMap::new(),
            backlog_bytes: first.len(),
            saved: VecDeque::from([first]),
            batch_bytes,
            most_backlog_bytes,
            walked_keys: 0,
            view: None,
            abandoned: None,
        }
    }

    /// Whether writers should slow down, so that the backlog does not reach its limit.
    pub(crate) fn is_congested(&self) -> bool {
        self.backlog_bytes > self.most_backlog_bytes / 4
    }

    /// The next batch, which may be empty. `None` when all values are read. `slots_of` returns the present tables of a database.
    pub(crate) fn next_batch<'d>(
        &mut self,
        slots_of: impl FnOnce(PhysicalDb) -> &'d [SlotTable],
    ) -> Option<Vec<u8>> {
        if let Some(batch) = self.saved.pop_front() {
            self.backlog_bytes -= batch.len();
            return Some(batch);
        }
        let mut first = self.unread.first_entry()?;
        let (db, unread) = (*first.key(), first.get_mut());
        let slots = match &unread.flushed {
            Some((slots, _)) => slots,
            None => slots_of(db),
        };
        let mut batch = Vec::with_capacity(self.batch_bytes);
        let next = visit_some(slots, unread.next, self.batch_bytes, |at, entry| {
            self.walked_keys += 1;
            if !unread.marks.contains(&at) {
                put_value(&mut batch, &self.hasher, (db, at), entry);
            }
        });
        while unread
            .marks
            .first()
            .is_some_and(|at| next.is_none_or(|next| *at < next))
        {
            unread.marks.pop_first();
            self.backlog_bytes -= MARK_BYTES;
        }
        match next {
            Some(next) => unread.next = next,
            None => self.backlog_bytes -= first.remove().flushed.map_or(0, |(_, bytes)| bytes),
        }
        Some(batch)
    }

    fn save(&mut self, db: PhysicalDb, slots: &[SlotTable], at: Position) {
        let is_first_change = |it: &mut Unread| at >= it.next && it.marks.insert(at);
        if !self.unread.get_mut(&db).is_some_and(is_first_change) {
            return;
        }
        let has_room = |batch: &Vec<u8>| batch.len() < self.batch_bytes;
        let open = self
            .saved
            .back()
            .is_some_and(has_room)
            .then(|| self.saved.pop_back());
        let mut batch = open.flatten().unwrap_or_default();
        let old_len = batch.len();
        for entry in slots
            .get(usize::from(at.slot))
            .into_iter()
            .flat_map(|it| it.with_hash(at.hash))
        {
            put_value(&mut batch, &self.hasher, (db, at), entry);
        }
        if !has_room(&batch) {
            batch.shrink_to_fit();
        }
        let bytes = MARK_BYTES + batch.len() - old_len;
        self.saved.push_back(batch);
        self.add_to_backlog(bytes, OVERFLOW);
    }

    fn keep_flushed(&mut self, db: PhysicalDb, slots: &Arc<Vec<SlotTable>>, bytes: usize) {
        if let Some(unread) = self.unread.get_mut(&db) {
            unread.flushed = Some((Arc::clone(slots), bytes));
            self.add_to_backlog(bytes, FLUSHED);
        }
    }

    fn add_to_backlog(&mut self, bytes: usize, reason: &'static str) {
        self.backlog_bytes += bytes;
        if self.backlog_bytes > self.most_backlog_bytes {
            self.abandon(reason);
        }
    }

    fn abandon(&mut self, reason: &'static str) {
        self.abandoned.get_or_insert(reason);
        (self.unread, self.saved, self.backlog_bytes) = Default::default();
    }
}

/// A data set's end of a capture. The reader owns the state, so a capture ends when its reader is dropped.
struct CaptureLink {
    state: Weak<Mutex<CaptureState>>,
    db: PhysicalDb,
}

impl Drop for CaptureLink {
    /// Nothing would save the values from now on.
    fn drop(&mut self) {
        if let Some(state) = self.state.upgrade() {
            let mut state = state.lock();
            let unread = state.unread.get(&self.db);
            if unread.is_some_and(|it| it.flushed.is_none()) {
                state.abandon(ENDED);
            }
        }
    }
}

/// The captures that read one database. Dropping this abandons those that have not finished with it.
#[derive(Default)]
pub(crate) struct CaptureLinks(Vec<CaptureLink>);

impl CaptureLinks {
    /// Adds this database, whose number is `db`, to a new capture.
    pub(crate) fn add(&mut self, state: &Arc<Mutex<CaptureState>>, db: PhysicalDb) {
        let unread = Unread {
            next: Position::FIRST,
            marks: BTreeSet::new(),
            flushed: None,
        };
        state.lock().unread.insert(db, unread);
        let state = Arc::downgrade(state);
        self.0.push(CaptureLink { state, db });
    }

    /// Call it before a key at this position is added, changed or removed.
    #[inline]
    pub(crate) fn before_change(&mut self, slots: &[SlotTable], at: Position) {
        if !self.0.is_empty() {
            self.save(slots, at);
        }
    }

    #[cold]
    fn save(&mut self, slots: &[SlotTable], at: Position) {
        self.0.retain(|link| {
            let state = link.state.upgrade();
            state.is_some_and(|state| {
                let mut state = state.lock();
                state.save(link.db, slots, at);
                state.unread.contains_key(&link.db)
            })
        });
    }

    /// Shares the tables that a flush has taken out, and that take `bytes`, with the captures.
    pub(crate) fn before_flush(
        &mut self,
        slots: Vec<SlotTable>,
        bytes: usize,
    ) -> Arc<Vec<SlotTable>> {
        let slots = Arc::new(slots);
        for link in self.0.drain(..) {
            if let Some(state) = link.state.upgrade() {
                state.lock().keep_flushed(link.db, &slots, bytes);
            }
        }
        slots
    }
}
