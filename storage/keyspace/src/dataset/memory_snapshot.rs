//! Snapshots from memory: with `memory-only`, a replica sends its keys to another one without writing them to either disk.
//!
//! Such a snapshot has two parts, both at the same log index. A partial checkpoint has the system records, and the collections that have
//! records. A [capture](super::memory::capture) has all other values. The receiver builds those in memory as they arrive, installs the
//! checkpoint like any snapshot, and joins both in [`Dataset::open_with`].

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use storage::ids::{ALL_DB_COUNT, LogIndex};
use storage::snapshot::{Backlog, ValueSink, ValueStep};
use storage::{Error, Result};

use super::Dataset;
use super::checkpoint::fill::FlatRecords;
use super::format::record::PhysicalDb;
use super::memory::capture::CaptureState;
use super::memory::database::Database;
use super::memory::value_stream::{self, Item};
use super::watch::RecentChanges;

/// The backlog of a capture may take the data's memory divided by this...
const BACKLOG_PARTS: u64 = 16;
/// ...or this much, if that is more.
const LEAST_BACKLOG_BYTES: u64 = 32 << 20;

/// The values that a checkpoint omits, as they were when it began. Clones share the position of the reader. Dropping the last clone ends
/// the capture, and frees its memory.
#[derive(Clone)]
pub struct Capture {
    state: Arc<Mutex<CaptureState>>,
    keys: u64,
}

impl Capture {
    /// How many changed values wait to be read.
    pub fn backlog(&self) -> Backlog {
        self.state.lock().backlog()
    }

    /// Whether it was abandoned because too many of them waited.
    pub fn has_overflowed(&self) -> bool {
        self.state.lock().has_overflowed()
    }

    /// An estimate of how much was read, from 0 to 99.
    pub fn percent(&self) -> u8 {
        (self.state.lock().walked_keys * 100 / self.keys.max(1)).min(99) as u8
    }
}

impl Dataset {
    /// Whether [`Self::capture`] is possible after the next [`Self::freeze`]. The disk must not have old records of the omitted values.
    pub fn may_capture(&self) -> bool {
        self.flat_records == FlatRecords::Omitted
    }

    /// Begins a capture whose batches have about `batch_bytes`. `None` unless the newest checkpoint is at the applied index, and
    /// [`Self::may_capture`]. Its cost does not depend on the number of keys.
    pub fn capture(&mut self, batch_bytes: usize) -> Option<Capture> {
        let newest = self.frozen.as_ref().map(|frozen| frozen.index);
        if !self.may_capture()
            || newest.unwrap_or(self.checkpoint_index) != LogIndex(self.applied.applied_index)
        {
            return None;
        }
        let backlog_bytes = (self.data_bytes() / BACKLOG_PARTS).max(LEAST_BACKLOG_BYTES) as usize;
        let (hasher, first) = (self.hasher.clone(), self.omitted_system_records());
        let mut state = CaptureState::new(hasher, first, batch_bytes, backlog_bytes);
        state.view = newest.is_none().then(|| self.disk_view());
        let (state, mut keys) = (Arc::new(Mutex::new(state)), 0);
        for (number, database) in (0..).zip(self.databases.iter_mut()) {
            if database.resident > 0 {
                database.captures.add(&state, PhysicalDb(number));
                keys += database.resident;
            }
        }
        if newest.is_some() {
            self.captures_without_view.push(Arc::downgrade(&state));
        }
        Some(Capture { state, keys })
    }

    fn omitted_system_records(&self) -> Vec<u8> {
        let mut batch = Vec::new();
        value_stream::put_recent_changes(&mut batch, &self.watches.recent.encode());
        for (number, database) in (0..).zip(self.databases.iter()) {
            for (chunk, counts) in database.counts.used_chunks() {
                value_stream::put_counts(&mut batch, PhysicalDb(number), chunk, &counts);
            }
        }
        batch
    }

    /// Reads the next part of a capture of this data set. Fails with [`Error::Abandoned`] if the capture cannot be completed.
    pub fn read_capture(&self, capture: &Capture) -> Result<ValueStep> {
        let mut state = capture.state.lock();
        if let Some(reason) = state.abandoned {
            return Err(Error::Abandoned(reason));
        }
        if let Some(batch) = state.next_batch(|db| self.database(db).slots()) {
            return Ok(ValueStep::Batch(batch));
        }
        let is_own =
            |it: &_| std::ptr::eq(std::sync::Weak::as_ptr(it), Arc::as_ptr(&capture.state));
        match state.view.clone() {
            Some(view) => Ok(ValueStep::Done(view)),
            None if self.captures_without_view.iter().any(is_own) => Ok(ValueStep::Waiting),
            None => Err(Error::Abandoned("the sender has received a snapshot")),
        }
    }

    /// Gives this new data set the values that its partial checkpoint omits.
    pub(super) fn adopt(&mut self, values: ReceivedValues) -> Result<()> {
        let corrupt = |detail: &str| Error::corrupt("snapshot from memory", detail);
        self.watches.recent = values.recent.ok_or_else(|| corrupt("no recent changes"))?;
        for (database, mut received) in self.databases.iter_mut().zip(values.databases) {
            database
                .counts
                .replace(std::mem::take(&mut received.counts));
            if received.resident > database.counts.total() {
                return Err(corrupt("it has more values than keys"));
            }
            database.adopt_entries(received);
        }
        for (slot, work) in values.most_work {
            self.work.note_work(slot, work);
        }
        self.omit_values(FlatRecords::Omitted);
        Ok(())
    }
}

/// The values of a snapshot from memory, on the node that receives it.
pub struct ReceivedValues {
    /// By physical number. Only their entries and counts are used.
    databases: Vec<Database>,
    recent: Option<RecentChanges>,
    /// The work of the largest collection of each slot that has one.
    most_work: BTreeMap<u16, u64>,
    has_room: Box<dyn Fn(u64) -> bool + Send>,
}

impl Default for ReceivedValues {
    fn default() -> Self {
        Self::new(|_| true)
    }
}

impl ReceivedValues {
    /// After each batch, `has_room` gets the memory of the values so far. If it returns false, the snapshot fails.
    pub fn new(has_room: impl Fn(u64) -> bool + Send + 'static) -> Self {
        Self {
            databases: (0..ALL_DB_COUNT).map(|_| Database::default()).collect(),
            recent: None,
            most_work: BTreeMap::new(),
            has_room: Box::new(has_room),
        }
    }

    /// The values that a snapshot's receiver has collected in `sink`.
    pub(super) fn of(sink: Box<dyn ValueSink>) -> Result<Self> {
        let values = (sink as Box<dyn Any>).downcast();
        let other_type = |_| Error::corrupt("snapshot from memory", "its values have another type");
        values.map(|values| *values).map_err(other_type)
    }

    fn add(&mut self, item: Item<'_>) -> Option<()> {
        match item {
            Item::RecentChanges(record) => self.recent = Some(RecentChanges::decode(record)?),
            Item::Counts(db, chunk, record) => {
                let database = self.databases.get_mut(usize::from(db.0))?;
                database.counts.load_chunk(chunk, record)?;
            }
            Item::Value(db, at, entry) => {
                if let Some((_, object)) = entry.collected() {
                    let most = self.most_work.entry(at.slot).or_default();
                    *most = object.work(usize::MAX).max(*most);
                }
                let database = self.databases.get_mut(usize::from(db.0))?;
                debug_assert!(database.find(at, entry.key()).is_none(), "a key came twice");
                database.insert(at, entry);
            }
        }
        Some(())
    }
}

impl ValueSink for ReceivedValues {
    fn accept(&mut self, mut batch: &[u8]) -> Result<()> {
        while !batch.is_empty() {
            let added = value_stream::take_item(&mut batch).and_then(|item| self.add(item));
            added.ok_or_else(|| Error::corrupt("snapshot from memory", "a malformed value"))?;
        }
        let bytes: usize = self.databases.iter().map(Database::data_bytes).sum();
        match (self.has_room)(bytes as u64) {
            true => Ok(()),
            false => Err(Error::Abandoned(
                "the keys do not fit into the receiver's memory",
            )),
        }
    }
}
