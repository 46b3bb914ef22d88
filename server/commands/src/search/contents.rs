//! The contents of an index on one replica, and how they catch up with the keys.
//!
//! One function does all of it, in small steps under the Region's lock: `Contents::advance`. It reads each key as it is now, so it does not
//! matter how or how often the key has changed. It has four kinds of work:
//!
//! | work | after |
//! |---|---|
//! | the dirty keys | any write |
//! | the keys that are due | an expiry of a key or field, before the entry that removes it |
//! | the keys of slots that have left | a move |
//! | a *backfill*, which scans slots | FT.CREATE, FT.ALTER, a start, a snapshot, a move, too many dirty keys, or a lack of memory |
//!
//! A key that cannot be indexed, for lack of memory or because of another limit of TinyKV, stops the backfill of its slot. So searches fail
//! instead of leaving it out.
//!
//! The contents have a [lock of their own](super::access).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use bytes::Bytes;
use keyspace::dataset::{Dataset, NodeLimits, SearchIndex, View, first_cursor, slot_of_cursor};
use keyspace::types::Kind;
use parking_lot::Mutex;
use search::{Document, Index, KeyType, Request, Schema};
use storage::Result;
use storage::ids::SLOT_COUNT;
use storage::proto::shard::SlotRange;
use storage::shard::{Slots, slot_of};
use xxhash_rust::xxh3::Xxh3Default;

use super::access::{ContentsLock, Overlays};
use super::document::KeyDocument;
use super::growth;
use crate::budget::TOO_LARGE_TO_LOAD;

/// The work of looking at a key's name, of indexing a key, and of reading one from the disk. A unit is about a microsecond.
const SCANNED: usize = 1;
const INDEXED: usize = 20;
const READ_FROM_DISK: usize = 100;
/// Indexing takes another unit for this many bytes of a value.
const BYTES_OF_UNIT: u64 = 50;

/// The reason for a key above [`growth::most_of_document`].
const TOO_LARGE_TO_INDEX: &str =
    "Indexing it needs more memory than command-max-memory allows. Raise that limit";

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
    /// The same, but the indexes of the node may not grow, or a key exceeds a limit.
    NoRoom,
    /// It has work that no overlay can do, and a long search has its contents.
    Blocked,
    /// Keys have changed, and other searches have its overlay. That ends soon.
    Busy,
}

/// Why a key cannot be indexed now.
pub(super) enum Unindexable {
    /// The indexes have no room for this estimate.
    NoRoom(usize),
    /// It exceeds another limit. That is the same as long as the key and these limits are.
    BeyondLimits(String, NodeLimits),
}

/// What a replica derives from a definition.
pub struct Derived {
    /// The parsed definition.
    pub schema: Arc<Schema>,
    /// A hash of the definition.
    pub(super) digest: Bytes,
    /// The index. It lasts through FT.ALTER.
    pub contents: Arc<ContentsLock>,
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
    /// Their schema. It follows that of the definition.
    pub(super) schema: Arc<Schema>,
    pub(super) overlays: Mutex<Overlays>,
    /// If FT.ALTER is the only reason for the backfill, the fields before this one are complete.
    first_new_field: Option<usize>,
    /// The key at which the backfill has stopped.
    stopped_at: Option<(Box<[u8]>, Unindexable)>,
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
            contents: Arc::clone(
                stored.contents(|| Arc::new(ContentsLock::new(Contents::new(&schema)))),
            ),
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
            schema: Arc::clone(schema),
            overlays: Mutex::default(),
            first_new_field: None,
            stopped_at: None,
            owned: Slots::default(),
            unscanned: Slots::default(),
            cursor: 0,
            leaving: Vec::new(),
        }
    }

    /// What it lacks of the keys that `view` has. With a `request`, only the fields that this needs count.
    pub fn lag(&self, stored: &SearchIndex, view: &View<'_>, request: Option<&Request<'_>>) -> Lag {
        let Some(dirty) = self.dirty_keys(stored, view) else {
            return Lag::Backfill;
        };
        let is_due = self.index.due(view.now_ms()).next().is_some();
        match dirty + self.leaving.len() + usize::from(is_due) {
            0 => self.lag_of_scan(stored, view, request),
            changes => Lag::Changes(changes),
        }
    }

    /// The same, apart from changed keys.
    pub(super) fn lag_of_scan(
        &self,
        stored: &SearchIndex,
        view: &View<'_>,
        request: Option<&Request<'_>>,
    ) -> Lag {
        let schema = &of(stored).schema;
        let is_altered = !Arc::ptr_eq(schema, &self.schema);
        let has_enough = |(request, first): (&Request<'_>, usize)| {
            (!is_altered || schema.extends(&self.schema))
                && !request.needs_fields_from(schema, first)
        };
        if (self.unscanned.is_empty() && !is_altered)
            || request.zip(self.complete_fields()).is_some_and(has_enough)
        {
            Lag::None
        } else if self.may_scan(view.dataset()) {
            Lag::Backfill
        } else {
            Lag::NoRoom
        }
    }

    fn may_scan(&self, dataset: &Dataset) -> bool {
        match &self.stopped_at {
            None => growth::fits(dataset, 0),
            Some((_, Unindexable::NoRoom(bytes))) => growth::fits(dataset, *bytes),
            Some((_, Unindexable::BeyondLimits(_, limits))) => {
                limits != dataset.limits() && growth::fits(dataset, 0)
            }
        }
    }

    /// The key that keeps the index incomplete although there is room, and the reason.
    pub fn key_beyond_limits(&self) -> Option<(&[u8], &str)> {
        match self.stopped_at.as_ref()? {
            (key, Unindexable::BeyondLimits(reason, _)) => Some((key, reason)),
            (_, Unindexable::NoRoom(_)) => None,
        }
    }

    /// How many fields it has of all keys. `None` if it lacks whole keys.
    fn complete_fields(&self) -> Option<usize> {
        match self.unscanned.is_empty() {
            true => Some(self.schema.fields.len()),
            false => self.first_new_field,
        }
    }

    fn dirty_keys(&self, stored: &SearchIndex, view: &View<'_>) -> Option<usize> {
        stored
            .dirty_keys()
            .filter(|_| self.owned == *view.dataset().shard().slots())
    }

    /// Whether all its outdated keys are dirty or due.
    pub(super) fn knows_changes(&self, stored: &SearchIndex, view: &View<'_>) -> bool {
        self.leaving.is_empty() && self.dirty_keys(stored, view).is_some()
    }

    /// The slots of the Region that are not indexed yet.
    pub fn unscanned_slots(&self, stored: &SearchIndex, view: &View<'_>) -> usize {
        let slots = view.dataset().shard().slots();
        match Arc::ptr_eq(&of(stored).schema, &self.schema) {
            true => slots.without(&self.owned.without(&self.unscanned)).len(),
            false => slots.len(),
        }
    }

    /// Catches up for about `micros` microseconds.
    pub(super) fn advance(
        &mut self,
        stored: &SearchIndex,
        view: &View<'_>,
        micros: usize,
    ) -> Result<()> {
        self.overlays = Mutex::default();
        self.follow_definition(stored);
        self.follow_slots(view.dataset().shard().slots());
        stored.set_bytes(self.index.bytes() as u64);
        let mut work = 0;
        while work < micros {
            let due = || self.index.due(view.now_ms()).next().map(Box::from);
            work += match stored
                .take_dirty()
                .or_else(due)
                .or_else(|| self.leaving.pop())
            {
                Some(key) => self.refresh(stored, view, &key)?,
                None if self.lag_of_scan(stored, view, None) != Lag::Backfill => break,
                None => self.scan(stored, view)?,
            };
        }
        view.dataset().report_memory();
        let percent_left = (100 * self.unscanned.len()).div_ceil(self.owned.len().max(1));
        of(stored)
            .percent_indexed
            .store(100 - percent_left as u64, Ordering::Relaxed);
        Ok(())
    }

    fn follow_definition(&mut self, stored: &SearchIndex) {
        let schema = &of(stored).schema;
        let is_altered = !Arc::ptr_eq(schema, &self.schema);
        // In the catalog, an index that was dropped and created again may look like an altered one.
        if stored.dirty_keys().is_none() || (is_altered && !schema.extends(&self.schema)) {
            *self = Self::new(schema);
            stored.follow();
        } else if is_altered {
            self.first_new_field = self.complete_fields();
            self.index.extend(Arc::clone(schema));
            (self.schema, self.unscanned, self.cursor) =
                (Arc::clone(schema), self.owned.clone(), 0);
        }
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
        self.first_new_field
            .take_if(|_| !owned.without(&self.owned).is_empty());
        self.stopped_at = None;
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
        work += SCANNED * keys.len();
        self.stopped_at = None;
        for found in keys.iter().filter(|it| stored.covers(&it.key)) {
            match put(&mut self.index, &self.schema, &view, &found.key)? {
                Ok(spent) => work += spent,
                Err(why) => {
                    if matches!(why, Unindexable::BeyondLimits(..)) {
                        // The key may have lost its old fields too.
                        self.first_new_field = None;
                    }
                    self.stopped_at = Some((found.key[..].into(), why));
                    return Ok(work);
                }
            }
            stored.set_bytes(self.index.bytes() as u64);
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

    /// Makes the index agree with a key. If it cannot be indexed, a new backfill of its slot has to do that. Returns the work.
    fn refresh(&mut self, stored: &SearchIndex, view: &View<'_>, key: &[u8]) -> Result<usize> {
        self.stopped_at.take_if(|(stopped, _)| **stopped == *key);
        let work = put(&mut self.index, &self.schema, view, key)?.unwrap_or_else(|why| {
            self.index.remove(key);
            self.unscanned.insert(SlotRange::of(slot_of(key)));
            (self.cursor, self.first_new_field) = (0, None);
            self.stopped_at = Some((key.into(), why));
            INDEXED
        });
        stored.set_bytes(self.index.bytes() as u64);
        Ok(work)
    }
}

/// Puts a key into an index as it is now, or removes it. Returns the work, or else why it cannot be indexed.
pub(super) fn put(
    index: &mut Index,
    schema: &Schema,
    view: &View<'_>,
    key: &[u8],
) -> Result<std::result::Result<usize, Unindexable>> {
    let dataset = view.dataset();
    let mut view = dataset.view(view.db(), view.now_ms()).inspecting();
    view.limit_loads();
    let mut work = INDEXED + if view.is_cold(key) { READ_FROM_DISK } else { 0 };
    let kind = match schema.key_type {
        KeyType::Hash => Kind::Hash,
        KeyType::Json => Kind::Json,
    };
    let head = match dataset.shard().slots().has(slot_of(key)) {
        true => view.head(key)?.filter(|it| it.kind() == kind),
        false => None,
    };
    let object = match head {
        Some(_) => view.lookup(key)?,
        None => None,
    };
    view.forget_lookups();
    let Some(head) = head else {
        index.remove(key);
        return Ok(Ok(work));
    };
    let document = object
        .as_ref()
        .and_then(|it| KeyDocument::of(&view, it, schema.key_type));
    let beyond_limits = |reason: &str| {
        let reason = reason.trim_start_matches("SEARCH_LIMIT_OVER ").to_owned();
        Ok(Err(Unindexable::BeyondLimits(reason, *dataset.limits())))
    };
    let Some(document) = document else {
        return beyond_limits(TOO_LARGE_TO_LOAD);
    };
    let most_bytes = growth::most_of_document(dataset);
    let bytes = match index.growth(key, &document, most_bytes) {
        Ok(bytes) if bytes <= most_bytes => key.len() + bytes,
        Ok(_) => return beyond_limits(TOO_LARGE_TO_INDEX),
        Err(reason) => return beyond_limits(&reason),
    };
    if !growth::fits(dataset, bytes) {
        return Ok(Err(Unindexable::NoRoom(bytes)));
    }
    let expiries = head
        .expire_at_ms()
        .into_iter()
        .chain(document.next_field_expiry_ms(schema));
    let began = Instant::now();
    if let Some(reason) = index.put(key, &document, expiries.min()) {
        return beyond_limits(&reason);
    }
    index.note_time(began.elapsed());
    work += document.work().map_or(0, |it| it.spent_ns() / 1000) as usize;
    // Several fields may name one value.
    let read = object
        .map_or(0, |it| it.element_bytes())
        .max((bytes / Schema::MOST_GROWTH_OF_BYTE) as u64);
    Ok(Ok(work + (read / BYTES_OF_UNIT) as usize))
}
