//! The contents of an index on one replica, and how they catch up with the keys.
//!
//! One function does all of it, in small steps under the Region's lock: [`Contents::advance`]. It reads each key as it is now, so it does not
//! matter how or how often the key has changed. It has four kinds of work:
//!
//! | work | after |
//! |---|---|
//! | the dirty keys | any write |
//! | the keys that are due | an expiry of a key or field, before the entry that removes it |
//! | the keys of slots that have left | a move |
//! | a *backfill*, which scans slots | FT.CREATE, a start, a snapshot, a move, too many dirty keys, or a lack of memory |
//!
//! The contents have a lock of their own. Its holder may wait for the Region's lock only for a limited time, because an entry that searches
//! takes the two the other way round.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use search::{Index, Schema};
use storage::Result;
use storage::dataset::{IndexRoom, SearchIndex, View, first_cursor, slot_of, slot_of_cursor};
use storage::ids::SLOT_COUNT;
use storage::proto::shard::SlotRange;
use storage::shard::Slots;
use xxhash_rust::xxh3::Xxh3Default;

use super::document::KeyDocument;
use crate::budget::TOO_LARGE_TO_LOAD;

/// The work of looking at a key's name, of indexing a key, and of reading one from the disk. A unit is about a microsecond.
const SCANNED: usize = 1;
const INDEXED: usize = 20;
const READ_FROM_DISK: usize = 100;
/// Indexing takes another unit for this many bytes of a value.
const BYTES_OF_UNIT: u64 = 50;

/// The keys that a backfill lists at a time.
const SCAN_STEP: usize = 16;

/// What an index still has to do before a search may use it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lag {
    /// Nothing.
    None,
    /// About this many keys have changed.
    Changes(usize),
    /// Slots are still to be scanned.
    Backfill,
    /// The same, but the indexes of the node may not grow.
    NoRoom,
}

/// What a replica derives from a definition.
pub struct Derived {
    /// The parsed definition.
    pub schema: Arc<Schema>,
    /// A hash of the definition.
    pub(super) digest: Bytes,
    /// The index.
    pub contents: RwLock<Contents>,
    /// Where the next [sample](Index::sample) for eviction begins.
    pub eviction_hand: Mutex<u32>,
    percent_indexed: AtomicU64,
}

impl Derived {
    /// The progress of the backfill, from 0 to 100. Takes no lock.
    pub fn percent_indexed(&self) -> u64 {
        self.percent_indexed.load(Ordering::Relaxed)
    }
}

/// An index, and how far it has got.
pub struct Contents {
    /// The documents.
    pub index: Index,
    /// The Region's slots when it last looked.
    owned: Slots,
    /// Those of them that the backfill has not finished.
    unscanned: Slots,
    /// The backfill has seen the keys of unscanned slots up to here.
    cursor: u64,
    /// Indexed keys whose slots have left.
    leaving: Vec<Box<[u8]>>,
}

/// The contents of an index, which are empty at first.
pub fn of(stored: &SearchIndex) -> &Derived {
    stored.derived(|| {
        let arguments = Vec::from_iter(stored.arguments.iter().map(|it| &it[..]));
        let schema = Arc::new(Schema::parse(&arguments).expect("FT.CREATE has checked it"));
        let mut hasher = Xxh3Default::new();
        arguments.iter().for_each(|it| hasher.update(it));
        Derived {
            contents: Contents::new(&schema).into(),
            schema,
            digest: hasher.digest().to_le_bytes().to_vec().into(),
            eviction_hand: Mutex::new(0),
            percent_indexed: AtomicU64::new(0),
        }
    })
}

impl Contents {
    fn new(schema: &Arc<Schema>) -> Self {
        Self {
            index: Index::new(Arc::clone(schema)),
            owned: Slots::default(),
            unscanned: Slots::default(),
            cursor: 0,
            leaving: Vec::new(),
        }
    }

    /// What it lacks of the keys that `view` has.
    pub fn lag(&self, stored: &SearchIndex, view: &View<'_>) -> Lag {
        let Some(dirty) = stored
            .dirty_keys()
            .filter(|_| self.owned == *view.dataset().shard().slots())
        else {
            return Lag::Backfill;
        };
        let changes = dirty
            + self.leaving.len()
            + usize::from(self.index.due(view.now_ms()).next().is_some());
        match (self.unscanned.is_empty(), changes) {
            (true, 0) => Lag::None,
            (false, 0) if view.dataset().index_room() == IndexRoom::None => Lag::NoRoom,
            (false, 0) => Lag::Backfill,
            (_, changes) => Lag::Changes(changes),
        }
    }

    /// The slots of the Region that are not indexed yet.
    pub fn unscanned_slots(&self, view: &View<'_>) -> usize {
        view.dataset()
            .shard()
            .slots()
            .without(&self.owned.without(&self.unscanned))
            .len()
    }

    /// Catches up for about `micros` microseconds, and returns what is left.
    pub fn advance(&mut self, stored: &SearchIndex, view: &View<'_>, micros: usize) -> Result<Lag> {
        if stored.dirty_keys().is_none() {
            *self = Self::new(&of(stored).schema);
            stored.follow();
        }
        self.follow_slots(view.dataset().shard().slots());
        let (mut work, mut is_backfilled) = (0, self.unscanned.is_empty());
        while work < micros {
            let has_room = view.dataset().index_room() != IndexRoom::None;
            let due = || self.index.due(view.now_ms()).next().map(Box::from);
            work += match stored
                .take_dirty()
                .or_else(due)
                .or_else(|| self.leaving.pop())
            {
                Some(key) => self.refresh(stored, view, &key, has_room)?,
                None if is_backfilled || !has_room => break,
                None => self.scan(stored, view)?,
            };
            is_backfilled = self.unscanned.is_empty();
            stored.set_bytes(self.index.bytes() as u64);
        }
        view.dataset().report_memory();
        let percent_left = (100 * self.unscanned.len()).div_ceil(self.owned.len().max(1));
        of(stored)
            .percent_indexed
            .store(100 - percent_left as u64, Ordering::Relaxed);
        Ok(self.lag(stored, view))
    }

    fn follow_slots(&mut self, owned: &Slots) {
        if self.owned == *owned {
            return;
        }
        if !self.owned.without(owned).is_empty() {
            self.leaving = self
                .index
                .keys()
                .filter(|key| !owned.has(slot_of(key)))
                .map(Box::from)
                .chain(self.leaving.drain(..))
                .collect();
        }
        let scanned = self.owned.without(&self.unscanned);
        (self.unscanned, self.cursor) = (owned.without(&scanned), 0);
        self.owned.clone_from(owned);
    }

    /// Indexes the next keys of the backfill. Returns the work.
    fn scan(&mut self, stored: &SearchIndex, view: &View<'_>) -> Result<usize> {
        let first = self.unscanned.iter().next().expect("the backfill goes on");
        let view = view.dataset().view(view.db(), view.now_ms());
        let (next, keys) = view.scan(self.cursor.max(first_cursor(first)), SCAN_STEP)?;
        let mut work = 10
            + if view.is_complete() {
                0
            } else {
                READ_FROM_DISK
            };
        for found in keys {
            work += if stored.covers(&found.key) {
                self.refresh(stored, &view, &found.key, true)?
            } else {
                SCANNED
            };
        }
        let end = slot_of_cursor(next)
            .filter(|_| next > 0)
            .map_or(SLOT_COUNT, |it| it.get());
        if let Some(last) = end.checked_sub(1).filter(|it| *it >= first.get()) {
            self.unscanned.remove(SlotRange {
                first: first.get().into(),
                last: last.into(),
            });
        }
        self.cursor = next;
        Ok(work)
    }

    /// Makes the index agree with a key. Without room, a new backfill of its slot has to do that. Returns the work.
    fn refresh(
        &mut self,
        stored: &SearchIndex,
        view: &View<'_>,
        key: &[u8],
        has_room: bool,
    ) -> Result<usize> {
        let (schema, slot) = (&of(stored).schema, slot_of(key));
        let mut view = view.dataset().view(view.db(), view.now_ms()).inspecting();
        view.limit_loads();
        let mut work = INDEXED + if view.is_cold(key) { READ_FROM_DISK } else { 0 };
        let head = if self.owned.has(slot) {
            view.head(key)?
        } else {
            None
        };
        let is_of_type = |kind| {
            matches!(
                (kind, schema.key_type),
                (storage::types::Kind::Hash, search::KeyType::Hash)
                    | (storage::types::Kind::Json, search::KeyType::Json)
            )
        };
        match head.filter(|it| is_of_type(it.kind())) {
            None => self.index.remove(key),
            Some(_) if !has_room => {
                self.index.remove(key);
                self.unscanned.insert(SlotRange::of(slot));
                self.cursor = 0;
            }
            Some(head) => {
                let object = view.lookup(key)?;
                match object
                    .as_ref()
                    .and_then(|it| KeyDocument::of(&view, it, schema.key_type))
                {
                    Some(document) => {
                        let changes_at_ms = head
                            .expire_at_ms()
                            .into_iter()
                            .chain(document.next_field_expiry_ms(schema))
                            .min();
                        self.index.put(key, &document, changes_at_ms);
                    }
                    None => self.index.put_failure(
                        key,
                        TOO_LARGE_TO_LOAD.to_owned(),
                        head.expire_at_ms(),
                    ),
                }
                work += object.map_or(0, |it| (it.element_bytes() / BYTES_OF_UNIT) as usize);
            }
        }
        view.forget_lookups();
        Ok(work)
    }
}
