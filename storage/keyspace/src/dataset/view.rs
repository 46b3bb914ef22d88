//! Reads of one database at one logical time.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::num::{NonZeroU8, NonZeroUsize};

use storage::Result;
use storage::ids::DbIndex;
use storage::proto::command::ExpiredKey;
use storage::random;

use super::Dataset;
use super::cold::fetching::{Fetched, UnreadKey};
use super::cold::footprint;
use super::cold::part::{Effort, ElementNames, Focus, KeyNeed, PagedObject, Selection};
use super::format::position::Position;
use super::format::record::{PhysicalDb, Stored};
use super::memory::collection::LargeValue;
use super::memory::evict::EvictionPolicy;
use super::object::{Object, is_expired};
use super::position_cache::PositionCache;
use super::warm::Ahead;
use crate::types::Kind;
use crate::types::table::TableOrder;

mod keys;

pub use keys::ScannedKey;

/// The most bytes of expired keys that one view notes. Further keys wait for the next view, or for the leader's own search.
const MET_MAX_BYTES: usize = 64 << 10;

/// Reads one database at one logical time. Expired keys are invisible. The view counts hits and misses, and adds them to the data set's
/// counters when it is dropped.
pub struct View<'a> {
    dataset: &'a Dataset,
    db: DbIndex,
    physical: PhysicalDb,
    now_ms: u64,
    /// The clock skew of the entry or the RDB file for which the view reads.
    skew_ms: u64,
    touches: bool,
    order: TableOrder,
    /// The `command-max-memory` of the entry for which the view reads.
    entry_max_bytes: Option<NonZeroUsize>,
    hits: Cell<u64>,
    /// The hits of keys that are not in memory.
    disk_hits: Cell<u64>,
    misses: Cell<u64>,
    random: Cell<u64>,
    met: RefCell<Met>,
    focus: Cow<'a, [Focus]>,
    /// See [`Self::expect_type`].
    expected: Option<Kind>,
    /// Whether the view may read a whole large collection from the disk: see [`Self::without_loading`].
    loads: bool,
    /// Bytes of the collections that the view has read whole. Counted only after [`Self::limit_loads`].
    loaded_bytes: Cell<Option<u64>>,
    notes_missed: bool,
    noted_uses: NotedUses,
    fetched: &'a [Fetched],
    /// Whether fetched parts are used even if their keys have changed since.
    as_of_fetch: bool,
    /// Whether reading a cold key counts towards loading it into memory.
    promotes: bool,
    /// The transaction's positions. A script measures a key before its command looks it up.
    positions: Option<&'a PositionCache>,
}

/// The uses of keys that a view notes, for another replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotedUses {
    /// No use.
    None,
    /// A key's first use in each interval of this many seconds.
    FirstIn(NonZeroU8),
    /// The uses that raise the counter of a key that is used often.
    Raising,
    /// Every use.
    All,
}

/// The keys that a view has noted during its lookups.
#[derive(Default)]
struct Met {
    /// Expired keys.
    keys: Vec<ExpiredKey>,
    bytes: usize,
    /// Keys that were not found.
    missed: Vec<Box<[u8]>>,
    /// Keys that were used.
    used: Vec<Box<[u8]>>,
    /// The first collection that was needed but not read, for [`View::take_unread`].
    unread: Option<Box<UnreadKey>>,
}

impl<'a> View<'a> {
    pub(super) fn new(dataset: &'a Dataset, db: DbIndex, now_ms: u64) -> Self {
        Self {
            dataset,
            db,
            physical: dataset.physical(db),
            now_ms,
            skew_ms: 0,
            touches: true,
            order: TableOrder::Any,
            entry_max_bytes: None,
            hits: Cell::new(0),
            disk_hits: Cell::new(0),
            misses: Cell::new(0),
            random: Cell::new(now_ms),
            met: RefCell::default(),
            focus: Cow::Borrowed(&[]),
            expected: None,
            loads: true,
            loaded_bytes: Cell::new(None),
            notes_missed: false,
            noted_uses: NotedUses::None,
            fetched: &[],
            as_of_fetch: false,
            promotes: true,
            positions: None,
        }
    }

    /// Sets whether the view notes missing keys, for [`Self::take_missed`].
    pub fn noting_missed(mut self, notes: bool) -> Self {
        self.notes_missed = notes;
        self
    }

    /// Takes the keys that lookups did not find.
    pub fn take_missed(&self) -> Vec<Box<[u8]>> {
        match self.notes_missed {
            true => std::mem::take(&mut self.met.borrow_mut().missed),
            false => Vec::new(),
        }
    }

    /// Sets which uses of keys the view notes, for [`Self::take_used`].
    pub fn noting_used(mut self, noted: NotedUses) -> Self {
        self.noted_uses = noted;
        self
    }

    /// Keys that were used, once for each noted use. `None` if no uses are noted.
    #[inline]
    pub fn take_used(&self) -> Option<Vec<Box<[u8]>>> {
        (self.noted_uses != NotedUses::None)
            .then(|| std::mem::take(&mut self.met.borrow_mut().used))
    }

    /// Notes a use of `object`. For [`NotedUses::FirstIn`], it must not have been touched yet.
    #[cold]
    fn note_used(&self, key: &[u8], at: Position, object: &Object<'_>) {
        if let NotedUses::FirstIn(seconds) = self.noted_uses {
            // Each key has its own intervals, so that not all are noted at the same moment.
            let interval = |ms: u64| (ms / 1000 + u64::from(at.hash)) / u64::from(seconds.get());
            if interval(self.now_ms.saturating_sub(object.idle_ms())) == interval(self.now_ms) {
                return;
            }
        }
        self.met.borrow_mut().used.push(key.into());
    }

    /// Declares the elements that the command will ask for, like [`super::Txn::focus`]. `seed` seeds the random draws of elements.
    pub fn focus<'m>(&mut self, needs: impl IntoIterator<Item = KeyNeed<'m>>, seed: u64) {
        let mut focus = Vec::new();
        for need in needs {
            let at = self.dataset.hasher.position(need.key);
            if self.dataset.is_cold_at(self.physical, at, need.key) {
                focus.push(
                    Focus::to_read(need, seed).within(self.dataset.limits().read_load_max_bytes()),
                );
            }
        }
        self.focus = Cow::Owned(focus);
    }

    /// Declares that the command reads only values of this type, so that no other is read just to find that it is wrong. A command for
    /// sorted sets may also read sets.
    pub fn expect_type(&mut self, kind: Option<Kind>) {
        self.expected = kind;
    }

    fn is_wrong_type(&self, kind: Kind) -> bool {
        self.expected
            .is_some_and(|expected| kind != expected && (expected, kind) != (Kind::ZSet, Kind::Set))
    }

    /// Whether all keys of the database are in memory. A focus then has no effect.
    pub fn is_complete(&self) -> bool {
        self.dataset.database(self.physical).is_all_in_memory()
    }

    /// Another view of the same moment, which reads database `db` by the same rules.
    pub fn again(&self, db: DbIndex) -> Self {
        let mut view = Self::new(self.dataset, db, self.now_ms);
        view.skew_ms = self.skew_ms;
        view.touches = self.touches;
        view.order = self.order;
        view.entry_max_bytes = self.entry_max_bytes;
        view.loads = self.loads;
        view.loaded_bytes.set(self.loaded_bytes.get().map(|_| 0));
        view.notes_missed = self.notes_missed;
        view.noted_uses = self.noted_uses;
        view.fetched = self.fetched;
        view
    }

    /// Whether `key` may exist, and is not in memory.
    pub fn is_cold(&self, key: &[u8]) -> bool {
        let dataset = self.dataset;
        !self.is_complete() && dataset.is_cold_at(self.physical, dataset.hasher.position(key), key)
    }

    /// Discards the hits and misses so far, because the command will run again.
    pub fn forget_lookups(&self) {
        self.hits.set(0);
        self.disk_hits.set(0);
        self.misses.set(0);
    }

    /// The order in which the elements of large collections come.
    pub fn order(&self) -> TableOrder {
        self.order
    }

    /// The database that is read.
    pub fn db(&self) -> DbIndex {
        self.db
    }

    /// Whether the view reads for a log entry.
    pub fn is_in_entry(&self) -> bool {
        self.entry_max_bytes.is_some()
    }

    /// The `command-max-memory` of the view's entry, or else of this node.
    #[inline]
    pub fn command_max_bytes(&self) -> usize {
        self.entry_max_bytes
            .map_or(self.dataset.limits().command_max_bytes, NonZeroUsize::get)
    }

    /// Sets the element order, the memory limit and the clock skew of an entry.
    pub(super) fn in_entry(mut self, order: TableOrder, max_bytes: usize, skew_ms: u64) -> Self {
        self.skew_ms = skew_ms;
        self.entry_max_bytes = NonZeroUsize::new(max_bytes);
        self.order = order;
        self
    }

    /// Sets the clock skew for [`Self::for_each_value`].
    pub(crate) fn with_skew_ms(mut self, skew_ms: u64) -> Self {
        self.skew_ms = skew_ms;
        self
    }

    /// Uses the positions that a transaction has computed.
    pub(super) fn with_positions(mut self, positions: &'a PositionCache) -> Self {
        self.positions = Some(positions);
        self
    }

    /// Uses the focus of a transaction.
    pub(super) fn with_focus(mut self, focus: &'a [Focus]) -> Self {
        self.focus = Cow::Borrowed(focus);
        self
    }

    /// Forbids reading a whole large collection from the disk. The view shows such a key as missing, and notes it. The caller must check
    /// [`Self::take_unread`] before it uses a result.
    pub fn without_loading(mut self) -> Self {
        self.loads = false;
        self
    }

    /// From now on, the view shows collections that are too large for memory as missing. The caller must check [`Self::has_refused_load`]
    /// before it uses a result.
    #[inline]
    pub fn limit_loads(&mut self) {
        self.loaded_bytes.set(Some(0));
    }

    /// Whether the view has hidden a collection because of [`Self::limit_loads`].
    #[inline]
    pub fn has_refused_load(&self) -> bool {
        let is_too_much = |bytes| bytes > 0 && bytes > self.dataset.limits().read_load_max_bytes();
        self.loaded_bytes.get().is_some_and(is_too_much)
    }

    /// Takes the collection that was needed but not read. If there is one, the result is invalid: load the collection first.
    #[inline]
    pub fn take_unread(&self) -> Option<Box<UnreadKey>> {
        if self.loads {
            return None;
        }
        self.met.borrow_mut().unread.take()
    }

    /// Adds the parts that were fetched for the caller after an earlier attempt. With `as_of_then`, a part is used even if its key has
    /// changed since. A command on a single key then sees that key as it was at some moment after the command arrived.
    pub fn with_fetched(mut self, fetched: &'a [Fetched], as_of_then: bool) -> Self {
        self.fetched = fetched;
        self.as_of_fetch = as_of_then;
        self
    }

    /// Stops counting lookups as uses of the keys (CLIENT NO-TOUCH).
    pub fn without_touching(mut self) -> Self {
        self.touches = false;
        self
    }

    /// Makes lookups leave no trace: they are no uses, and bring no key into memory.
    pub fn inspecting(mut self) -> Self {
        self.promotes = false;
        self.without_touching()
    }

    /// Takes the expired keys, and the hashes with expired fields, that lookups have found since the last call. They are invisible, but
    /// take memory and are counted until an entry removes them. The leader proposes their deletion.
    pub fn take_expired(&self) -> Vec<ExpiredKey> {
        let mut met = self.met.borrow_mut();
        met.bytes = 0;
        std::mem::take(&mut met.keys)
    }

    /// False for an expired key, or a hash whose fields have all expired. Both are noted for deletion, and so is a hash with some expired
    /// fields.
    #[inline]
    fn is_there(&self, key: &[u8], object: &Object<'_>) -> bool {
        if object.is_expired() {
            self.note_expired(key, object.expire_at_ms(), false);
            return false;
        }
        let (next, last) = object.field_expiries_ms();
        if !is_expired(next, self.now_ms) {
            return true;
        }
        self.note_expired(key, next, true);
        !is_expired(last, self.now_ms)
    }

    #[cold]
    fn note_expired(&self, key: &[u8], expire_at_ms: Option<u64>, fields: bool) {
        let mut met = self.met.borrow_mut();
        if let Some(expire_at_ms) = expire_at_ms
            && met.bytes < MET_MAX_BYTES
            && self.dataset.removes_expired()
        {
            met.bytes += size_of::<ExpiredKey>() + key.len();
            met.keys.push(ExpiredKey {
                db: self.db.get().into(),
                key: bytes::Bytes::copy_from_slice(key),
                expire_at_ms,
                fields,
            });
        }
    }

    /// Which keys are evicted when memory is full.
    pub fn eviction_policy(&self) -> EvictionPolicy {
        self.dataset.limits().policy
    }

    /// The keyed hash of an element, for lookups in collections.
    #[inline]
    pub fn element_hash(&self, element: &[u8]) -> u32 {
        self.dataset.hasher.hash(element)
    }

    /// The time of the view, in milliseconds of Unix time.
    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// In an entry: the view's time by the wall clock, as in [`super::Txn::unix_now_ms`].
    pub fn unix_now_ms(&self) -> u64 {
        self.now_ms.saturating_sub(self.skew_ms)
    }

    /// The data set that is read, for its statistics.
    pub fn dataset(&self) -> &'a Dataset {
        self.dataset
    }

    /// Prefetches the memory of the first 16 of these keys, which are about to be looked up. For many keys this is several times faster
    /// than one lookup after another. Changes nothing.
    pub fn warm<'k>(&self, keys: impl IntoIterator<Item = &'k [u8]>) {
        self.warm_commands(keys.into_iter().map(|key| (key, &[][..])));
    }

    /// Like [`Self::warm`], but also prefetches the members and fields that the commands look for in large collections.
    pub fn warm_commands<'k>(&self, commands: impl IntoIterator<Item = Ahead<'k>>) {
        let database = self.dataset.database(self.physical);
        database.warm(&self.dataset.hasher, commands, false, |_, _| ());
    }

    /// The value of `key`; counts as a use of it.
    #[inline]
    pub fn lookup(&self, key: &[u8]) -> Result<Option<Object<'a>>> {
        self.find(key, self.touches, true)
    }

    /// [`Self::lookup`] of a key that the command does not name, and of which it needs only a part.
    pub fn lookup_part(&self, need: KeyNeed<'_>) -> Result<Option<Object<'a>>> {
        self.find_part(need.key, self.touches, || need.selection)
    }

    /// [`Self::peek`] at the part of `key` that `selection` gives, whatever the focus is.
    pub fn peek_part<'k>(
        &self,
        key: &'k [u8],
        selection: impl FnOnce() -> Selection<ElementNames<'k>>,
    ) -> Result<Option<Object<'a>>> {
        self.find_part(key, false, selection)
    }

    fn find_part<'k>(
        &self,
        key: &'k [u8],
        touch: bool,
        selection: impl FnOnce() -> Selection<ElementNames<'k>>,
    ) -> Result<Option<Object<'a>>> {
        let focus = self.is_cold(key).then(|| {
            Focus::to_read(
                KeyNeed {
                    key,
                    selection: selection(),
                },
                0,
            )
        });
        self.find_focused(key, touch, true, focus.as_slice())
    }

    /// [`Self::lookup`] of a paged value. It needs no focus, and reads no page yet.
    #[inline]
    pub fn lookup_pages(&self, key: &[u8]) -> Result<Option<PagedObject<'a>>> {
        self.find_pages(key, self.touches)
    }

    /// Like [`Self::lookup_pages`], without counting as a use.
    pub fn peek_pages(&self, key: &[u8]) -> Result<Option<PagedObject<'a>>> {
        self.find_pages(key, false)
    }

    fn find_pages(&self, key: &[u8], touch: bool) -> Result<Option<PagedObject<'a>>> {
        let with_pages = |object| PagedObject::new(self.dataset, self.physical, key, object);
        self.find(key, touch, false)?.map(with_pages).transpose()
    }

    /// The bytes that `key` and its value take in memory, or about what they would take there. Does not count as a use.
    pub fn memory_usage(&self, key: &[u8]) -> Result<Option<u64>> {
        let Some(object) = self.head(key)? else {
            return Ok(None);
        };
        let mut bytes = object.memory_bytes() as u64;
        if let Some(stored) = object.stored().filter(|it| !it.encoding.is_flat()) {
            let (place, _) =
                stored.elements(self.physical, self.dataset.hasher.position(key).slot)?;
            bytes += footprint::likely(&self.dataset.reader(place, stored), stored)?;
        }
        Ok(Some(bytes))
    }

    /// The value of `key`; counts as a use of it whatever [`Self::without_touching`] says (TOUCH).
    pub fn touch(&self, key: &[u8]) -> Result<Option<Object<'a>>> {
        self.find(key, true, true)
    }

    /// Counts a use of `key`, without reading the elements of a large collection. It is neither a hit nor a miss.
    pub fn note_use(&self, key: &[u8]) -> Result<()> {
        self.find(key, self.touches, false)
            .map(|_| self.forget_lookups())
    }

    /// The value of `key`, without counting as a use of it (TYPE, TTL, OBJECT).
    pub fn peek(&self, key: &[u8]) -> Result<Option<Object<'a>>> {
        self.find(key, false, true)
    }

    /// Whether `key` exists. Does not count as a use, and reads no elements of a large collection.
    pub fn exists(&self, key: &[u8]) -> Result<bool> {
        Ok(self.find(key, false, false)?.is_some())
    }

    /// The type of `key` and its number of elements. Does not count as a use.
    pub fn size(&self, key: &[u8]) -> Result<Option<(Kind, usize)>> {
        let object = self.head(key)?;
        Ok(object.map(|object| (object.kind(), object.element_count() as usize)))
    }

    /// The value of `key` without the elements of a large collection. Does not count as a use.
    pub fn head(&self, key: &[u8]) -> Result<Option<Object<'a>>> {
        self.find(key, false, false)
    }

    #[inline]
    fn find(&self, key: &[u8], touch: bool, elements: bool) -> Result<Option<Object<'a>>> {
        self.find_focused(key, touch, elements, &self.focus)
    }

    #[inline]
    fn find_focused(
        &self,
        key: &[u8],
        touch: bool,
        elements: bool,
        focus: &[Focus],
    ) -> Result<Option<Object<'a>>> {
        let known = self.positions.and_then(|it| it.last(key));
        let at = known.unwrap_or_else(|| self.dataset.hasher.position(key));
        let database = self.dataset.database(self.physical);
        let in_memory = database.find(at, key);
        let found = match in_memory {
            Some(entry) => Some(Object::memory(entry, self.now_ms)),
            None if database.is_complete(at.slot) => None,
            None => self.find_cold(at, key, elements, focus)?,
        };
        let found = found.filter(|object| self.is_there(key, object));
        match &found {
            Some(object) => {
                self.hits.set(self.hits.get() + 1);
                if in_memory.is_none() {
                    self.disk_hits.set(self.disk_hits.get() + 1);
                }
                if touch && self.dataset.counts_lookups() {
                    if !matches!(self.noted_uses, NotedUses::None | NotedUses::Raising) {
                        self.note_used(key, at, object);
                    }
                    let mut state = self.random.get();
                    if object.touch(random::next(&mut state))
                        && self.noted_uses == NotedUses::Raising
                    {
                        self.note_used(key, at, object);
                    }
                    self.random.set(state);
                    self.dataset.note_use(self.physical, at);
                }
            }
            None if self.met.borrow().unread.is_some() || self.has_refused_load() => {}
            None => {
                self.misses.set(self.misses.get() + 1);
                if self.notes_missed {
                    self.met.borrow_mut().missed.push(key.into());
                }
            }
        }
        Ok(found.map(|object| object.in_order(self.order)))
    }

    #[cold]
    fn find_cold(
        &self,
        at: Position,
        key: &[u8],
        elements: bool,
        focus: &[Focus],
    ) -> Result<Option<Object<'a>>> {
        let focus = focus.iter().find(|focus| focus.covers(key));
        let mut all = self.fetched.iter();
        let fetched = all.find(|fetched| fetched.is_for(self.physical, key, focus));
        let show = |fetched: &'a Fetched| Some(Object::fetched(&fetched.found, self.now_ms));
        if let Some(fetched) = fetched.filter(|_| self.as_of_fetch) {
            return Ok(show(fetched));
        }
        let Some(stored) = self.dataset.read_cold(self.physical, at, key)? else {
            return Ok(None);
        };
        let (_, last) = stored.field_expiries_ms();
        if is_expired(stored.expire_at_ms, self.now_ms) || is_expired(last, self.now_ms) {
            return Ok(Some(Object::disk(stored, None, self.now_ms)));
        }
        let has_parts = !stored.encoding.is_flat();
        if has_parts && (!elements || self.is_wrong_type(stored.kind)) {
            self.dataset.note_use_of_part(self.physical, key, &stored);
            return Ok(Some(Object::disk(stored, None, self.now_ms)));
        }
        if let Some(fetched) = fetched.filter(|fetched| fetched.is_as(&stored)) {
            return Ok(show(fetched));
        }
        if let Some(focus) = focus
            && has_parts
            && let Some((_, part)) = self.dataset.part_within(
                self.effort_for(&stored, focus)?,
                (self.physical, at.slot),
                &stored,
                focus,
                self.now_ms,
            )?
        {
            self.dataset.note_use_of_part(self.physical, key, &stored);
            return Ok(Some(Object::disk(stored, Some(part), self.now_ms)));
        }
        let mut object = None;
        if has_parts {
            object = self.read_collection(at, key, &stored, focus)?;
            if object.is_none() {
                return Ok(None);
            }
        }
        if self.promotes {
            self.dataset.note_cold_use(self.physical, key, &stored);
        }
        Ok(Some(Object::disk(stored, object, self.now_ms)))
    }

    /// A long part is not read here if the caller can fetch it without the lock.
    fn effort_for(&self, stored: &Stored, focus: &Focus) -> Result<Effort> {
        let is_fetched = !self.loads
            && self.dataset.has_many(stored)?
            && self.dataset.long_selection(stored, Some(focus)).is_some();
        Ok(if is_fetched {
            Effort::QUICK
        } else {
            self.dataset.effort_for(stored)
        })
    }

    /// Reads all of a large collection. `None` if this view [must not](Self::without_loading), or if it is
    /// [too large](Self::limit_loads).
    fn read_collection(
        &self,
        at: Position,
        key: &[u8],
        stored: &Stored,
        focus: Option<&Focus>,
    ) -> Result<Option<LargeValue>> {
        let (dataset, db) = (self.dataset, self.physical);
        let takes_long = dataset.takes_long(db, at.slot, stored)?;
        if takes_long && !self.loads {
            let unread = || {
                Box::new(UnreadKey {
                    db: self.db,
                    key: key.into(),
                    selection: dataset.long_selection(stored, focus),
                })
            };
            self.met.borrow_mut().unread.get_or_insert_with(unread);
            return Ok(None);
        }
        let most_bytes = dataset.limits().read_load_max_bytes();
        if let Some(loaded) = self
            .loaded_bytes
            .get()
            .filter(|_| takes_long && most_bytes < u64::MAX)
        {
            let (place, _) = stored.elements(db, at.slot)?;
            let left = most_bytes.saturating_sub(loaded);
            let bytes = footprint::of(&dataset.reader(place, stored), stored, left)?;
            self.loaded_bytes.set(Some(loaded + bytes));
            if self.has_refused_load() {
                return Ok(None);
            }
        }
        let (_, object) = dataset.read_elements(db, at.slot, stored)?;
        Ok(Some(object))
    }

    /// The number of keys. As in Redis, it includes expired keys that are not removed yet.
    pub fn len(&self) -> u64 {
        self.dataset
            .count_owned(self.dataset.database(self.physical))
    }

    /// Whether the database has no keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of keys that have an expiry.
    pub fn expires_len(&self) -> u64 {
        self.dataset.database(self.physical).expiring
    }
}

impl Drop for View<'_> {
    fn drop(&mut self) {
        let counters = &self.dataset.counters;
        counters.add_lookups(self.hits.get(), self.misses.get());
        counters.add_disk_hits(self.disk_hits.get());
    }
}
