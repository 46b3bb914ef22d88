//! A *capture* reads the values in memory as they were at one log index, while later entries change them.
//!
//! A cursor walks over the positions of the keys, which have a stable order. Before a position ahead of the cursor first changes, its values
//! are saved and the position is marked, so that the walk skips it. So each value is read exactly once, and no fork or version is needed.
//!
//! A long value is not copied when its expiry or some of its elements change. Only [the way back](super::former) is saved then.
//!
//! Saved values are read before the walk continues. They and the marks are the *backlog*, and a capture whose backlog exceeds its limit is
//! abandoned. Writes never wait here: the leader throttles them while the backlog is large.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use storage::engine::Reader;
use storage::snapshot::Backlog;

use super::entry::Entry;
use super::former::{Change, FormerCollection};
use super::slots::{SlotTable, visit_some};
use super::value_stream::put_value;
use crate::dataset::checkpoint::write_set::LARGE_BYTES;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::PhysicalDb;
use crate::types::{KeyHasher, RecordChanges};

/// The memory of a mark in its tree.
const MARK_BYTES: usize = 20;

/// The memory of an [`Edited`] value without its records.
const EDITED_BYTES: usize = 256;

const DAMAGED: &str = "the former state of a changed key could not be restored";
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
    /// The values that have changed in place. Each is the only one at its position.
    edited: BTreeMap<(PhysicalDb, Position), Edited>,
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

/// What a long value was before it changed in place.
enum Edited {
    /// A flat value had this expiry.
    Expiry(Option<u64>),
    Collection(FormerCollection),
}

impl Edited {
    /// `None` if the value must be copied before this change.
    fn of(entry: &Entry, change: Change) -> Option<Self> {
        let is_long = entry.bytes().len() > LARGE_BYTES;
        match change {
            _ if entry.has_element_records() => None,
            Change::Expiry if is_long => Some(Self::Expiry(entry.expire_at_ms())),
            Change::Expiry | Change::Edit => FormerCollection::of(entry).map(Self::Collection),
            Change::Whole => None,
        }
    }

    /// Whether it still leads back after this change.
    fn survives(&self, change: Change) -> bool {
        change == Change::Expiry || (change == Change::Edit && matches!(self, Self::Collection(_)))
    }

    fn memory_bytes(&self) -> usize {
        match self {
            Self::Expiry(_) => EDITED_BYTES,
            Self::Collection(former) => EDITED_BYTES + former.records.memory_bytes(),
        }
    }

    fn into_entry(self, present: &Entry, hasher: &KeyHasher) -> Option<Entry> {
        match self {
            Self::Expiry(expire_at_ms) => {
                let mut entry = present.with_key(present.key(), present.access().clone())?;
                entry.set_expire(expire_at_ms);
                Some(entry)
            }
            Self::Collection(former) => {
                let copy = || Some(present.collected()?.1.duplicate());
                former.into_entry(present.key(), hasher, copy).ok()
            }
        }
    }
}

fn entries_at(slots: &[SlotTable], at: Position) -> impl Iterator<Item = &Entry> {
    let table = slots.get(usize::from(at.slot));
    table.into_iter().flat_map(move |it| it.with_hash(at.hash))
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
            edited: BTreeMap::new(),
            batch_bytes,
            most_backlog_bytes,
            walked_keys: 0,
            view: None,
            abandoned: None,
        }
    }

    /// How near the backlog is to its limit.
    pub(crate) fn backlog(&self) -> Backlog {
        match self.backlog_bytes * 4 / self.most_backlog_bytes {
            0 => Backlog::Small,
            1 => Backlog::Large,
            _ => Backlog::Critical,
        }
    }

    /// Whether it was abandoned because of its backlog.
    pub(crate) fn has_overflowed(&self) -> bool {
        self.abandoned == Some(OVERFLOW)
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
        if let Some(&(db, at)) = self.edited.keys().next() {
            let flushed = self.unread.get(&db).and_then(|it| it.flushed.clone());
            let slots = match &flushed {
                Some((slots, _)) => slots,
                None => slots_of(db),
            };
            let mut batch = Vec::new();
            if let Some(entry) = self.restore((db, at), entries_at(slots, at).next()) {
                put_value(&mut batch, &self.hasher, (db, at), &entry);
            }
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

    fn before_change(&mut self, db: PhysicalDb, slots: &[SlotTable], at: Position, change: Change) {
        let mut entries = entries_at(slots, at);
        if let Some(edited) = self.edited.get(&(db, at)) {
            if !edited.survives(change) {
                self.save_edited((db, at), entries.next());
            }
            return;
        }
        let is_first_change = |it: &mut Unread| at >= it.next && it.marks.insert(at);
        if !self.unread.get_mut(&db).is_some_and(is_first_change) {
            return;
        }
        let only = entries.next().filter(|_| entries.next().is_none());
        let bytes = match only.and_then(|entry| Edited::of(entry, change)) {
            Some(edited) => {
                self.edited.insert((db, at), edited);
                EDITED_BYTES
            }
            None => self.save((db, at), entries_at(slots, at)),
        };
        self.add_to_backlog(MARK_BYTES + bytes, OVERFLOW);
    }

    fn after_edit(
        &mut self,
        place: (PhysicalDb, Position),
        entry: &Entry,
        records: &RecordChanges,
    ) {
        let Some(Edited::Collection(former)) = self.edited.get_mut(&place) else {
            return;
        };
        let old_bytes = former.records.memory_bytes();
        former.records.extend(records);
        let bytes = former.records.memory_bytes() - old_bytes;
        self.add_to_backlog(bytes, OVERFLOW);
        if records.is_whole {
            self.save_edited(place, Some(entry));
        }
    }

    /// Copies a value as it was before its edits, because the way back is about to be lost.
    fn save_edited(&mut self, place: (PhysicalDb, Position), present: Option<&Entry>) {
        if let Some(entry) = self.restore(place, present) {
            let bytes = self.save(place, std::iter::once(&entry));
            self.add_to_backlog(bytes, OVERFLOW);
        }
    }

    /// Takes an edited value out of the backlog.
    fn restore(&mut self, place: (PhysicalDb, Position), present: Option<&Entry>) -> Option<Entry> {
        let edited = self.edited.remove(&place)?;
        self.backlog_bytes -= edited.memory_bytes();
        let entry = present.and_then(|it| edited.into_entry(it, &self.hasher));
        debug_assert!(entry.is_some(), "{DAMAGED}");
        if entry.is_none() {
            self.abandon(DAMAGED);
        }
        entry
    }

    /// Adds values to the batches that are ready. Returns their size.
    fn save<'e>(
        &mut self,
        place: (PhysicalDb, Position),
        entries: impl Iterator<Item = &'e Entry>,
    ) -> usize {
        let has_room = |batch: &Vec<u8>| batch.len() < self.batch_bytes;
        let mut batch = self
            .saved
            .pop_back_if(|it| has_room(it))
            .unwrap_or_default();
        let old_len = batch.len();
        for entry in entries {
            put_value(&mut batch, &self.hasher, place, entry);
        }
        if !has_room(&batch) {
            batch.shrink_to_fit();
        }
        let bytes = batch.len() - old_len;
        self.saved.push_back(batch);
        bytes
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
        (self.unread, self.saved, self.edited, self.backlog_bytes) = Default::default();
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
    pub(crate) fn before_change(&mut self, slots: &[SlotTable], at: Position, change: Change) {
        if !self.0.is_empty() {
            self.update(|state, db| state.before_change(db, slots, at, change));
        }
    }

    /// Whether a capture needs the former records of an edit at this position. [`Self::after_edit`] must then follow.
    #[inline]
    pub(crate) fn follow(&mut self, at: Position) -> bool {
        let mut is_needed = false;
        if !self.0.is_empty() {
            self.update(|state, db| is_needed |= state.edited.contains_key(&(db, at)));
        }
        is_needed
    }

    /// Takes the former `records` of an edit that has led to `entry`.
    pub(crate) fn after_edit(&mut self, at: Position, entry: &Entry, records: &RecordChanges) {
        self.update(|state, db| state.after_edit((db, at), entry, records));
    }

    /// Visits the captures, and forgets those that have finished with this database.
    #[cold]
    fn update(&mut self, mut visit: impl FnMut(&mut CaptureState, PhysicalDb)) {
        self.0.retain(|link| {
            let state = link.state.upgrade();
            state.is_some_and(|state| {
                let mut state = state.lock();
                visit(&mut state, link.db);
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
