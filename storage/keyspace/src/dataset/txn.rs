//! Writes: the execution of one log entry.

mod arrival;
mod blessing;
mod capture;
mod catalog;
mod change_set;
mod change_stream;
mod changed_elements;
mod collections;
mod discards;
mod fields;
mod indexes;
mod keyspace;
mod loaded;
mod paged;
mod parts;
mod primary;
mod recent;
mod relay;
mod reserved;
mod savepoint;
mod shard;
mod strings;
mod too_large;
mod transfer;
mod upload;

use storage::Result;
use storage::ids::{DbIndex, LogIndex};
use storage::level::{self, Level};
use storage::proto::command::SeriesDefaults;
use storage::proto::command::WatchedKey;
use storage::proto::store::JsonModule;
use storage::random;

pub(super) use self::loaded::LoadedKeys;
pub use self::too_large::SourceKey;
use super::Dataset;
use super::checkpoint::uploads::PendingUpload;
use super::cold::part::{Focus, KeyNeed};
use super::format::position::Position;
use super::format::record::{PhysicalDb, RecordKey, Stored};
use super::memory::collection::Incarnations;
use super::object::{Object, is_expired};
use super::position_cache::PositionCache;
use super::view::View;
use super::warm::{Ahead, Taken};
use super::watch::observers::{Changed, Observers};
use super::watch::{Happened, KeyFingerprint};
use crate::types::stream::Trimmed;
use crate::types::table::TableOrder;
use crate::types::{Kind, Limits};

/// What happens to a key's expiry when its value is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// The key does not expire any more.
    Clear,
    /// The expiry stays as it was (KEEPTTL).
    Keep,
    /// At a time in milliseconds of Unix time.
    AtMs(u64),
}

/// The event for a key that a read did not find. Only the node that serves the read publishes it.
pub const MISSED: &str = "keymiss";

/// A write that no command has named, such as an expiry or an append to a change stream. A Redis replica must be sent each one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SideEffect {
    /// The logical database.
    pub db: DbIndex,
    /// The command that has the same effect, its name first.
    pub args: Vec<Vec<u8>>,
}

/// Executes one log entry. Everything here is deterministic: the same entries on the same state give the same state.
///
/// A key that has expired at the entry's time is removed when a command accesses it. The removal is counted, and noted as an event.
///
/// The commands of an entry often change one collection many times. So the record of its key goes to the write set only when another
/// collection is changed, or at the end of the entry: see `write_back_later`.
pub struct Txn<'a> {
    dataset: &'a mut Dataset,
    db: DbIndex,
    physical: PhysicalDb,
    index: LogIndex,
    /// See [`Self::set_term`].
    term: u64,
    now_ms: u64,
    expiry_ms: u64,
    /// The present access to a cold key has removed its share of expired fields, and must load the key after all.
    has_removed_fields: bool,
    /// See [`Self::skew_ms`].
    skew_ms: u64,
    /// Whether expired keys and fields stay visible: see [`Self::suspend_expiry`].
    suspends_expiry: bool,
    /// The module whose rules JSON commands follow: see [`Self::set_json_module`].
    json_module: Option<JsonModule>,
    /// The delivery time of stream entries, if it is not the entry's time: see [`Self::set_delivery_ms`].
    delivery_ms: Option<u64>,
    /// `Some` after [`Self::record_side_effects`].
    side_effects: Option<Vec<SideEffect>>,
    captured: capture::Captured,
    /// The result of the last trim of a stream: see [`Self::trimmed`].
    trimmed: Trimmed,
    seed: u64,
    touches: bool,
    /// Whether WATCH ignores the current edit.
    quiet: bool,
    limits: Limits,
    series_defaults: Option<&'a SeriesDefaults>,
    reserved: reserved::Reserved,
    loaded: LoadedKeys,
    /// The memory of the collections that this entry has copied.
    copied_bytes: u64,
    incarnations: Incarnations,
    /// How many more expired fields this entry may remove at the leader's request.
    removable_fields: usize,
    recent: PositionCache,
    /// The collection whose own record is still to be written.
    unwritten: Option<recent::Unwritten>,
    /// The elements of cold keys that the current command needs.
    focus: Vec<Focus>,
    cached_part: Option<parts::CachedPart>,
    /// The upload that supplies the next string value: see [`Self::use_upload`].
    upload: Option<PendingUpload>,
    savepoint: Option<savepoint::Savepoint>,
}

impl Drop for Txn<'_> {
    fn drop(&mut self) {
        self.write_back_now();
    }
}

impl<'a> Txn<'a> {
    pub(super) fn new(dataset: &'a mut Dataset, seed: u64) -> Self {
        let db = DbIndex(0);
        let physical = dataset.physical(db);
        let (index, now_ms) = (LogIndex(dataset.applied.applied_index), dataset.now_ms());
        let mut txn = Self {
            dataset,
            db,
            physical,
            index,
            term: 0,
            now_ms,
            expiry_ms: now_ms,
            has_removed_fields: false,
            skew_ms: 0,
            suspends_expiry: false,
            json_module: None,
            delivery_ms: None,
            side_effects: None,
            captured: capture::Captured::default(),
            trimmed: Trimmed::default(),
            seed,
            touches: true,
            quiet: false,
            limits: Limits::default(),
            series_defaults: None,
            reserved: reserved::Reserved::default(),
            loaded: LoadedKeys::default(),
            copied_bytes: 0,
            incarnations: Incarnations { index, begun: 0 },
            removable_fields: fields::REMOVED_FIELDS,
            recent: PositionCache::default(),
            unwritten: None,
            focus: Vec::new(),
            cached_part: None,
            upload: None,
            savepoint: None,
        };
        txn.set_limits(Limits::default());
        txn.set_touching(true);
        txn
    }

    /// The entry's directives `ts-*`. `None` if all have their defaults.
    pub fn series_defaults(&self) -> Option<&'a SeriesDefaults> {
        self.series_defaults
    }

    /// Sets [`Self::series_defaults`].
    pub fn set_series_defaults(&mut self, defaults: Option<&'a SeriesDefaults>) {
        self.series_defaults = defaults;
    }

    /// Works on another database from now on.
    pub fn select(&mut self, db: DbIndex) {
        self.db = db;
        self.physical = self.dataset.physical(db);
        self.save_database();
    }

    /// Sets whether lookups count as uses of keys (CLIENT NO-TOUCH). They do at first.
    pub fn set_touching(&mut self, touches: bool) {
        self.touches = touches && self.dataset.counts_lookups();
    }

    /// Adds a write's reply to the digest of replies, with [`Dataset::note_reply`].
    pub fn note_reply(&mut self, reply: &[u8]) {
        self.dataset.note_reply(reply);
    }

    /// The feature level in force: see [`Dataset::level`].
    pub fn level(&self) -> Level {
        self.dataset.level()
    }

    /// Brings a level into force, permanently. A level that this version does not know stops the process, because it could not execute the
    /// entries that follow.
    pub fn raise_level(&mut self, level: Level) -> Result<()> {
        super::known(level)?;
        let before = self.dataset.level();
        if before < level::TRANSACTIONS && level >= level::TRANSACTIONS {
            self.dataset.watches.recent.begin(self.index);
        }
        self.dataset.applied.level = before.max(level).0;
        Ok(())
    }

    /// Whether a transaction may run: no watched key has expired, or changed after the entry `since`. All replicas decide alike. If `since`
    /// is too old to decide, it returns false, and pins the keys for the next try.
    pub fn decide_watch(&mut self, keys: &[WatchedKey], since: LogIndex) -> bool {
        self.dataset.decide_watch(keys, since)
    }

    /// The selected database.
    pub fn db(&self) -> DbIndex {
        self.db
    }

    /// The entry's index.
    pub fn index(&self) -> LogIndex {
        self.index
    }

    /// The Region's time at this entry, in milliseconds. It never goes back, so expiry and idle times use it.
    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// The entry's time by the wall clock, for timestamps that clients see. It goes back if the clock is set back.
    #[inline]
    pub fn unix_now_ms(&self) -> u64 {
        self.now_ms.saturating_sub(self.skew_ms)
    }

    /// How far [`Self::now_ms`] is ahead of [`Self::unix_now_ms`]. 0 below [`level::WALL_CLOCK_TIMES`].
    pub fn skew_ms(&self) -> u64 {
        self.skew_ms
    }

    /// Sets the entry's [clock skew](crate::skew). Call it after [`Self::raise_level`].
    #[inline]
    pub fn set_skew_ms(&mut self, skew_ms: u64) {
        if self.level() >= level::WALL_CLOCK_TIMES {
            self.skew_ms = skew_ms;
        }
    }

    /// Keys and fields that expire before this time are gone. It is the entry's time, except for [`Self::suspend_expiry`].
    pub fn expiry_ms(&self) -> u64 {
        self.expiry_ms
    }

    /// The time at which XREADGROUP and XAUTOCLAIM deliver entries of streams.
    pub fn delivery_ms(&self) -> u64 {
        self.delivery_ms.unwrap_or(self.now_ms)
    }

    /// Sets the delivery time to that of a speculative execution. `None` restores the entry's time.
    #[inline]
    pub fn set_delivery_ms(&mut self, at_ms: Option<u64>) {
        self.delivery_ms = at_ms;
    }

    /// Keeps a list of this entry's side effects.
    pub fn record_side_effects(&mut self) {
        self.side_effects = Some(Vec::new());
    }

    /// Takes the side effects recorded since the last call.
    pub fn take_side_effects(&mut self) -> Vec<SideEffect> {
        let recorded = self.side_effects.as_mut();
        recorded.map(std::mem::take).unwrap_or_default()
    }

    /// A counter that rises with each [`Self::notify`].
    pub fn changes(&self) -> u64 {
        self.dataset.counters.changes
    }

    /// A number from the entry's seed; each call gives another.
    pub fn random(&mut self) -> u64 {
        random::next(&mut self.seed)
    }

    /// The state of [`Self::random`].
    pub fn seed_mut(&mut self) -> &mut u64 {
        &mut self.seed
    }

    /// Prefetches these keys, which are about to be read and written. See [`View::warm`].
    pub fn warm<'k>(&mut self, keys: impl IntoIterator<Item = &'k [u8]>) {
        self.warm_commands(keys.into_iter().map(|key| (key, &[][..])));
    }

    /// Like [`Self::warm`], but also prefetches the members and fields that the commands look for in large collections.
    pub fn warm_commands<'k>(&mut self, commands: impl IntoIterator<Item = Ahead<'k>>) {
        let (dataset, recent) = (&*self.dataset, &mut self.recent);
        let database = dataset.database(self.physical);
        recent.forget();
        database.warm(&dataset.hasher, commands, true, |key, at| {
            recent.announce(key, at);
        });
    }

    /// Prefetches the elements that the next `commands` commands will pop from the collection at `key`, one each. They pop from an end, or
    /// at random. A random draw is seeded by the number that [`Self::random`] gives the command.
    pub fn warm_taken(&mut self, key: &[u8], taken: Taken, commands: usize) {
        let place = (self.position(key), key);
        let dataset = &self.dataset;
        let database = dataset.database(self.physical);
        database.warm_taken(&dataset.hasher, place, taken, commands, self.seed);
    }

    /// Reads the selected database at the entry's time.
    pub fn view(&self) -> View<'_> {
        let view = self.view_of(self.db).with_focus(&self.focus);
        if self.touches && self.expiry_ms == self.now_ms {
            view
        } else {
            view.without_touching()
        }
    }

    /// False if `key` certainly has no flat value of `bytes` or more. Much cheaper than a [`View`], and counts as no lookup.
    #[inline]
    pub fn may_have_flat_bytes(&mut self, key: &[u8], bytes: usize) -> bool {
        let at = self.position(key);
        let database = self.dataset.database(self.physical);
        match database.find(at, key) {
            Some(entry) => Object::memory(entry, self.expiry_ms).flat_bytes() >= bytes,
            None => !database.is_complete(at.slot),
        }
    }

    /// Reads another database at the entry's time.
    pub fn view_of(&self, db: DbIndex) -> View<'_> {
        self.view_at(db, self.expiry_ms)
    }

    #[inline]
    fn view_at(&self, db: DbIndex, at_ms: u64) -> View<'_> {
        let max_bytes = self.limits.command_max_bytes;
        View::new(self.dataset, db, at_ms)
            .in_entry(self.order(), max_bytes, self.skew_ms)
            .with_positions(&self.recent)
    }

    /// An entry's reads may decide its writes and replies, so all replicas must see elements in the same order.
    #[inline]
    fn order(&self) -> TableOrder {
        match self.level() >= level::LARGE_VALUES {
            true => TableOrder::Common,
            false => TableOrder::Any,
        }
    }

    /// The data set, for its statistics.
    pub fn dataset(&self) -> &Dataset {
        self.dataset
    }

    /// What the entry has changed so far.
    #[inline]
    pub fn observers(&mut self) -> &mut Observers {
        &mut self.dataset.observers
    }

    /// Notes an event of a key in the selected database, if events are recorded. Counts as a change.
    pub fn notify(&mut self, kind: &'static str, key: &[u8]) {
        self.dataset.counters.changes += 1;
        self.dataset.observers.note_event(kind, self.db, key);
    }

    /// Like [`Self::notify`], for an event that concerns these fields of a hash.
    #[inline]
    pub fn notify_fields<'f>(
        &mut self,
        kind: &'static str,
        key: &[u8],
        fields: impl IntoIterator<Item = &'f [u8]>,
    ) {
        self.notify(kind, key);
        self.dataset
            .observers
            .name_fields(self.db, fields.into_iter().map(<[u8]>::to_vec));
    }

    /// Notes the event of keys that a read of this transaction has not found.
    pub fn notify_missed(&mut self, keys: Vec<Box<[u8]>>) {
        for key in keys {
            self.dataset.observers.note_event(MISSED, self.db, &key);
        }
    }

    /// The value of `key`, brought into memory; counts as a use of it.
    pub fn lookup(&mut self, key: &[u8]) -> Result<Option<Object<'_>>> {
        if let Some(part) = self.focused_part(key)? {
            let at = self.position(key);
            self.note_use(at, key);
            return Ok(Some(self.part_object(key, part)));
        }
        let found = self.peek_at(key)?.inspect(|at| self.note_use(*at, key));
        let random = self.now_ms.wrapping_mul(self.index.get()).wrapping_add(1);
        let object = found.and_then(|at| self.object(at, key));
        let touches = self.touches && self.expiry_ms == self.now_ms;
        if touches && let Some(object) = &object {
            object.touch(random::next(&mut { random }));
        }
        Ok(object)
    }

    /// A key that was just written is among the last to be evicted anyway. If its EXPIRE counted, all keys would seem to be in use.
    #[inline]
    fn note_use(&self, at: Position, key: &[u8]) {
        let is_fresh = || self.dataset.capacity.recent_uses().is_some() && self.is_unsaved(at, key);
        if self.touches && !is_fresh() {
            self.dataset.note_use(self.physical, at);
        }
    }

    /// The value of `key`, brought into memory, without counting as a use of it.
    pub fn peek(&mut self, key: &[u8]) -> Result<Option<Object<'_>>> {
        if let Some(part) = self.focused_part(key)? {
            return Ok(Some(self.part_object(key, part)));
        }
        let found = self.peek_at(key)?;
        Ok(found.and_then(|at| self.object(at, key)))
    }

    /// Whether `key` exists. Does not count as a use.
    pub fn exists(&mut self, key: &[u8]) -> Result<bool> {
        if let Some(part) = self.focused_part(key)? {
            self.part_object(key, part);
            return Ok(true);
        }
        Ok(self.peek_at(key)?.is_some())
    }

    /// Loads a large cold collection into memory. Otherwise a view would read all of it again at each lookup. Commands see no difference.
    /// With a `need`, it is loaded only if it fits, and no quick part is enough.
    pub fn preload(&mut self, key: &[u8], need: Option<&KeyNeed<'_>>) -> Result<()> {
        self.unfocus();
        let (db, at) = (self.physical, self.position(key));
        let dataset = &*self.dataset;
        let is_wanted = |stored: &Stored| match need {
            // A geo search usually needs only a part.
            _ if stored.kind == Kind::ZSet && !dataset.has_room_for(stored, 1) => Ok(false),
            Some(_) if dataset.effort_for(stored).is_quick() => {
                dataset.is_to_be_loaded(self.db, key, need)
            }
            _ => Ok(need.is_none()),
        };
        match self.dataset.read_if_cold(db, at, key)? {
            Some(stored)
                if !stored.encoding.is_flat()
                    && !is_expired(stored.expire_at_ms, self.expiry_ms)
                    && is_wanted(&stored)? =>
            {
                self.install_record(db, at, key, &stored)
            }
            _ => Ok(()),
        }
    }

    /// Like [`Self::part`], but costs nothing without a focus.
    #[inline]
    fn focused_part(&mut self, key: &[u8]) -> Result<Option<parts::Part>> {
        if self.focus.is_empty() {
            return Ok(None);
        }
        let at = self.position(key);
        self.part(at, key)
    }

    fn peek_at(&mut self, key: &[u8]) -> Result<Option<Position>> {
        let at = self.position(key);
        Ok(self.bring(self.physical, at, key)?.then_some(at))
    }

    fn object(&self, at: Position, key: &[u8]) -> Option<Object<'_>> {
        let entry = self.dataset.database(self.physical).find(at, key)?;
        Some(Object::memory(entry, self.expiry_ms).in_order(self.order()))
    }

    /// Slot and hash of `key`.
    #[inline]
    fn position(&mut self, key: &[u8]) -> Position {
        self.recent.position(&self.dataset.hasher, key)
    }

    #[inline]
    fn record_key<'k>(&self, db: PhysicalDb, at: Position, key: &'k [u8]) -> RecordKey<'k> {
        RecordKey::new(&self.dataset.hasher, db, at, key)
    }

    /// Loads `key` into memory if it exists. Removes it if it has expired, or else its expired fields. Returns whether it exists
    /// afterwards.
    #[inline]
    fn bring(&mut self, db: PhysicalDb, at: Position, key: &[u8]) -> Result<bool> {
        let database = self.dataset.database(db);
        let entry = match database.find(at, key) {
            Some(entry) => entry,
            None if database.is_complete(at.slot) => return Ok(false),
            None => {
                if !self.load(db, at, key)? {
                    return Ok(false);
                }
                match self.dataset.database(db).find(at, key) {
                    Some(entry) => entry,
                    None => return Ok(false),
                }
            }
        };
        let (expire_at_ms, fields) = (entry.expire_at_ms(), entry.next_field_expiry_ms());
        if is_expired(expire_at_ms, self.expiry_ms) {
            self.capture_expiry(db, at, key)?;
            self.erase(db, at, key);
            self.note_expired(db, key);
            return Ok(false);
        }
        if is_expired(fields, self.expiry_ms) && !std::mem::take(&mut self.has_removed_fields) {
            let removed = self.remove_fields(db, at, key, fields::EXPIRED_FIELDS_PER_WRITE)?;
            return Ok(removed.is_some());
        }
        Ok(true)
    }

    /// Loads a key from the disk, and returns whether it exists. An expired key is deleted without being loaded, and so is a large hash
    /// whose fields have all expired.
    #[cold]
    fn load(&mut self, db: PhysicalDb, at: Position, key: &[u8]) -> Result<bool> {
        let Some(stored) = self.dataset.read_cold(db, at, key)? else {
            return Ok(false);
        };
        if is_expired(stored.expire_at_ms, self.expiry_ms) {
            self.capture_expiry(db, at, key)?;
            self.erase_cold(db, at, key, &stored)?;
            self.note_expired(db, key);
            return Ok(false);
        }
        let (_, last) = stored.field_expiries_ms();
        if !stored.encoding.is_flat() && is_expired(last, self.expiry_ms) && db == self.physical {
            self.erase_expired_hash(at, key, &stored)?;
            return Ok(false);
        }
        self.install_record(db, at, key, &stored)?;
        Ok(true)
    }

    /// Deletes a key that is in memory.
    fn erase(&mut self, db: PhysicalDb, at: Position, key: &[u8]) {
        let record_key = self.record_key(db, at, key);
        self.dataset.database_mut(db).erase(&record_key, key);
    }

    #[cold]
    fn note_expired(&mut self, db: PhysicalDb, key: &[u8]) {
        self.dataset.counters.expired_keys += 1;
        let expired = self.dataset.place(self.logical(db), key);
        self.dataset.observers.note_touch(expired);
        self.note(db, "expired", key);
        self.note_removal(db, key);
    }

    /// Notes that the server has removed a key.
    fn note_removal(&mut self, db: PhysicalDb, key: &[u8]) {
        self.note_side_effect(self.logical(db), || vec![b"DEL".into(), key.into()]);
    }

    fn note_side_effect(&mut self, db: DbIndex, args: impl FnOnce() -> Vec<Vec<u8>>) {
        if let Some(side_effects) = &mut self.side_effects {
            side_effects.push(SideEffect { db, args: args() });
        }
    }

    /// Notes an event that an expiry caused, in any database.
    fn note(&mut self, db: PhysicalDb, kind: &'static str, key: &[u8]) {
        self.dataset.counters.changes += 1;
        self.dataset
            .observers
            .note_changed(|| Changed::Expired(key.into()));
        let logical = self.logical(db);
        self.dataset.observers.note_event(kind, logical, key);
    }

    /// Notes the `new` event for a key that did not exist.
    #[inline]
    pub(super) fn note_new(&mut self, db: PhysicalDb, key: &[u8]) {
        let logical = self.logical(db);
        self.dataset.observers.note_event("new", logical, key);
    }

    /// The logical database that a physical one is now.
    #[inline]
    fn logical(&self, db: PhysicalDb) -> DbIndex {
        if db == self.physical {
            return self.db;
        }
        self.dataset.databases.logical(db).unwrap_or(DbIndex(0))
    }

    /// Notes a change that matters only to speculative executions and blocked clients.
    #[inline]
    pub(super) fn note_quiet_change(&mut self, db: PhysicalDb, at: Position) {
        let logical = self.logical(db);
        let dataset = &mut *self.dataset;
        dataset.counters.quiet_changes += 1;
        dataset.watches.note_quiet_change(self.index, logical, at);
        dataset
            .observers
            .note_touch(KeyFingerprint::new(logical, at));
    }

    /// Notes a change of a key in any database, for WATCH, client-side caching and change streams. Not for expiry: see [`super::watch`].
    #[inline]
    pub(super) fn note_change(
        &mut self,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
        happened: Happened,
    ) {
        let logical = self.logical(db);
        if logical.is_staging() {
            return;
        }
        if self.dataset.changes.has_rules() {
            self.capture_write(logical, at, key);
        }
        if !self.dataset.counts_lookups() {
            self.dataset.note_modified(db, at, key);
        }
        if happened != Happened::Deleted {
            self.dataset.note_if_large(db, at, key);
        }
        self.dataset
            .watches
            .note_change(self.index, logical, at, happened);
        self.dataset
            .observers
            .note_changed(|| Changed::Key(key.into()));
        self.dataset
            .observers
            .note_touch(KeyFingerprint::new(logical, at));
    }
}
