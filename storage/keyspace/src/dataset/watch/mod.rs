//! WATCH: whether keys have changed since a client began to watch them.
//!
//! A transaction runs only if no watched key has changed between WATCH and its execution. Three mechanisms decide that together:
//!
//! - [`Watchers`] are local to this node, and track the keys that its clients watch, entry by entry. They cover any length of time, up to
//!   the last entry that was executed here when EXEC arrives.
//! - [`RecentChanges`] holds the newest changes of all keys. It is replicated state: checkpoints write it, and snapshots carry it. So all
//!   replicas decide alike about the few entries between EXEC's arrival and EXEC's own entry. If the list does not reach back far enough,
//!   the keys count as changed.
//! - A transaction that fails for this reason [pins](pins) its keys. Its node knows that they are unchanged, and sends it again. The pins
//!   then decide it, however many other keys have changed.
//!
//! Changes are noted by a fingerprint of the key. If two keys share one, a transaction may fail needlessly, but never succeeds wrongly.
//!
//! Removing an expired key does not count as a change. A key that the client saw counts as changed from its expiry on, by the clock alone.
//! A key that had expired before WATCH is absent before and after.

mod deferred;
pub(super) mod observers;
pub(super) mod pins;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::Mutex;
use smallvec::SmallVec;
use storage::ids::{DB_COUNT, DbIndex, LogIndex, RegionId};
use storage::proto::command::WatchedKey;
use storage::shard::{Shard, Slots, slot_of};
use storage::{Result, level};

use self::deferred::Deferred;
use super::Dataset;
use super::format::position::Position;
use super::format::record::{put_varint, take_varint};
use super::object::{Object, is_expired};

/// The most changes that [`RecentChanges`] holds, and the most entries that it reaches back. Under full load, the slowest follower that
/// serves clients lags the leader by less.
const MOST_CHANGES: usize = 16 << 10;
const MOST_ENTRIES: u64 = 4 << 10;

/// What happened, in the lowest bits of a [`KeyChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Happened {
    /// The key was created or changed.
    Written = 0,
    /// The key was deleted. That is no change for a client that saw no key there.
    Deleted = 1,
    /// All keys of the database were deleted.
    Flushed = 2,
    /// The database was exchanged.
    Swapped = 3,
}

/// Database, place of a key, and what happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct KeyChange(u64);

const HAPPENED_BITS: u32 = 2;
const PLACE_BITS: u32 = 46;

impl KeyChange {
    fn new(db: DbIndex, at: Position, happened: Happened) -> Self {
        Self((place(db, at) << HAPPENED_BITS) | happened as u64)
    }

    fn of_database(db: DbIndex, happened: Happened) -> Self {
        Self::new(db, Position { slot: 0, hash: 0 }, happened)
    }

    fn place(self) -> u64 {
        self.0 >> HAPPENED_BITS
    }

    fn is_of_database(self) -> bool {
        self.0 & 3 > Happened::Deleted as u64
    }

    /// Whether the change is in the same database as the key at `place`.
    fn is_beside(self, place: u64) -> bool {
        self.place() >> PLACE_BITS == place >> PLACE_BITS
    }

    /// Whether the change affects a client that watches the key at `place`. `was_there` says whether the client saw that key.
    fn concerns(self, place: u64, was_there: bool) -> bool {
        let is_same = self.place() == place;
        let is_same_db = self.is_beside(place);
        match self.0 & 3 {
            0 => is_same,
            1 => is_same && was_there,
            2 => is_same_db && was_there,
            _ => is_same_db,
        }
    }
}

/// A key as written, in the form of [`decode_change`].
pub(super) fn encode_key(db: DbIndex, at: Position) -> u64 {
    KeyChange::new(db, at, Happened::Written).0
}

/// The change of one key. `None` for the change of a database.
pub(super) fn decode_change(bits: u64) -> Option<(DbIndex, Position, Happened)> {
    let change = KeyChange(bits);
    let db = DbIndex((change.place() >> PLACE_BITS) as u8);
    let at = Position::from_cursor(change.place() % (1 << PLACE_BITS))?;
    let mut kinds = [Happened::Written, Happened::Deleted].into_iter();
    Some((
        db,
        at,
        kinds.find(|it| change == KeyChange::new(db, at, *it))?,
    ))
}

fn place(db: DbIndex, at: Position) -> u64 {
    (u64::from(db.get()) << PLACE_BITS) | at.cursor()
}

/// The database, slot and hash of a key. Two keys may share a fingerprint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct KeyFingerprint(u64);

impl KeyFingerprint {
    #[inline]
    pub(super) fn new(db: DbIndex, at: Position) -> Self {
        Self(place(db, at))
    }
}

/// The newest changes, and the entries that made them.
#[derive(Debug, Default)]
pub(super) struct RecentChanges {
    changes: VecDeque<(LogIndex, KeyChange)>,
    /// The list has all changes after this entry.
    known_since: LogIndex,
}

impl RecentChanges {
    /// Starts the list at `index`. Not all replicas know the earlier changes.
    pub(super) fn begin(&mut self, index: LogIndex) {
        self.changes.clear();
        self.known_since = index;
    }

    #[inline]
    fn note(&mut self, index: LogIndex, change: KeyChange) {
        if self.changes.back() == Some(&(index, change)) {
            return;
        }
        while let Some(&(oldest, _)) = self.changes.front()
            && (self.changes.len() >= MOST_CHANGES || oldest.get() + MOST_ENTRIES < index.get())
        {
            self.known_since = oldest;
            self.changes.pop_front();
        }
        self.changes.push_back((index, change));
    }

    /// What has happened to one key, in order. `None` if another key has changed too.
    pub(super) fn only_of(&self, db: DbIndex, at: Position) -> Option<Vec<Happened>> {
        let happened = |&(_, change): &(LogIndex, KeyChange)| {
            [Happened::Written, Happened::Deleted]
                .into_iter()
                .find(|&happened| change == KeyChange::new(db, at, happened))
        };
        self.changes.iter().map(happened).collect()
    }

    /// The changes for [`decode_change`], if the list has all of them after the entry `since`, and no others.
    pub(super) fn all_after(&self, since: LogIndex) -> Option<Vec<u64>> {
        (self.known_since == since)
            .then(|| self.changes.iter().map(|(_, change)| change.0).collect())
    }

    fn has_changed(&self, since: LogIndex, place: u64, was_there: bool) -> bool {
        let newer = self.changes.iter().rev();
        since < self.known_since
            || newer
                .take_while(|(index, _)| *index > since)
                .any(|(_, change)| change.concerns(place, was_there))
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(8 * (2 + self.changes.len()));
        put_varint(&mut bytes, self.known_since.get());
        let mut last = self.known_since.get();
        for (index, change) in &self.changes {
            put_varint(&mut bytes, index.get() - last);
            put_varint(&mut bytes, change.0);
            last = index.get();
        }
        bytes
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let known_since = LogIndex(take_varint(&mut bytes)?);
        let (mut changes, mut last) = (VecDeque::new(), known_since.get());
        while !bytes.is_empty() {
            last = last.checked_add(take_varint(&mut bytes)?)?;
            changes.push_back((LogIndex(last), KeyChange(take_varint(&mut bytes)?)));
        }
        Some(Self {
            changes,
            known_since,
        })
    }
}

/// One key that one client watches.
struct KeyWatcher {
    db: DbIndex,
    key: Box<[u8]>,
    was_there: bool,
    /// The client has seen the changes up to this entry.
    since: LogIndex,
    changed: Arc<AtomicBool>,
    /// Whether quiet changes count too: see [`Watch::include_quiet_changes`].
    includes_quiet: bool,
}

impl KeyWatcher {
    fn notify(&self, index: LogIndex) {
        if index > self.since {
            self.changed.store(true, Ordering::Relaxed);
        }
    }
}

/// The keys that clients of this node watch.
#[derive(Default)]
struct Watchers {
    /// The number of watchers. It is nearly always 0, and a change then costs one check.
    count: AtomicUsize,
    by_place: Mutex<BTreeMap<u64, SmallVec<KeyWatcher, 1>>>,
}

impl Watchers {
    fn add(&self, place: u64, watcher: KeyWatcher) {
        self.by_place.lock().entry(place).or_default().push(watcher);
        self.count.fetch_add(1, Ordering::Relaxed);
    }

    fn remove(&self, place: u64, changed: &Arc<AtomicBool>) {
        let mut by_place = self.by_place.lock();
        let Some(watchers) = by_place.get_mut(&place) else {
            return;
        };
        let before = watchers.len();
        watchers.retain(|watcher| !Arc::ptr_eq(&watcher.changed, changed));
        self.count
            .fetch_sub(before - watchers.len(), Ordering::Relaxed);
        if watchers.is_empty() {
            by_place.remove(&place);
        }
    }

    #[inline]
    fn is_empty(&self) -> bool {
        self.count.load(Ordering::Relaxed) == 0
    }

    #[cold]
    fn notify(&self, index: LogIndex, change: KeyChange) {
        let place = change.place();
        for watcher in self.by_place.lock().get(&place).into_iter().flatten() {
            if change.concerns(place, watcher.was_there) {
                watcher.notify(index);
            }
        }
    }

    #[cold]
    fn notify_quiet(&self, index: LogIndex, place: u64) {
        for watcher in self.by_place.lock().get(&place).into_iter().flatten() {
            if watcher.includes_quiet {
                watcher.notify(index);
            }
        }
    }

    /// Notifies the watchers of those keys in `db` for which `is_changed` returns true. With `deferred`, clients are only listed there.
    fn notify_all(
        &self,
        index: LogIndex,
        db: DbIndex,
        mut deferred: Option<&mut Deferred>,
        mut is_changed: impl FnMut(&[u8], bool) -> Result<bool>,
    ) -> Result<()> {
        for watcher in self.by_place.lock().values().flatten() {
            if watcher.db == db && is_changed(&watcher.key, watcher.was_there)? {
                match deferred.as_mut().filter(|_| !watcher.includes_quiet) {
                    Some(deferred) => deferred.add_watcher(index, watcher),
                    None => watcher.notify(index),
                }
            }
        }
        Ok(())
    }
}

/// The keys that one client watches, until it is dropped.
pub struct Watch {
    region: RegionId,
    /// The Region's newest move when the first key was watched.
    pub last_commit: u64,
    watchers: Arc<Watchers>,
    changed: Arc<AtomicBool>,
    /// The earliest entry as of which a watched key was read.
    since: LogIndex,
    keys: Vec<(u64, WatchedKey)>,
}

impl Watch {
    /// Whether a move has taken one of the keys out of the watched Region.
    pub fn has_moved(&self, shard: &Shard) -> bool {
        self.keys
            .iter()
            .any(|(_, watched)| shard.has_moved_since(&watched.key, self.last_commit))
    }

    /// The Region that had the keys.
    pub fn region(&self) -> RegionId {
        self.region
    }

    /// The watched keys, as they were when the watch began.
    pub fn keys(&self) -> Vec<WatchedKey> {
        self.keys.iter().map(|(_, key)| key.clone()).collect()
    }

    /// Makes changes of a stream's groups count too. WATCH ignores them.
    pub(super) fn include_quiet_changes(&self) {
        let mut by_place = self.watchers.by_place.lock();
        for (place, _) in &self.keys {
            for watcher in by_place.get_mut(place).into_iter().flatten() {
                watcher.includes_quiet |= Arc::ptr_eq(&watcher.changed, &self.changed);
            }
        }
    }

    /// Makes the watch count as if one of its keys had changed.
    pub fn count_as_changed(&self) {
        self.changed.store(true, Ordering::Relaxed);
    }

    /// Whether one of the keys, or a field of one, has expired at `now_ms`.
    pub fn has_expired(&self, now_ms: u64) -> bool {
        let mut times = self.keys.iter().map(|(_, key)| key.until_ms);
        times.any(|until_ms| until_ms > 0 && is_expired(Some(until_ms), now_ms))
    }

    /// How many keys it watches.
    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// The bytes that the watch takes, including its entries in the Region's watchers.
    pub fn memory_bytes(&self) -> usize {
        let keys = self.keys.iter();
        let names: usize = keys.map(|(_, key)| 2 * key.key.len()).sum();
        names + self.keys.len() * (size_of::<(u64, WatchedKey)>() + size_of::<KeyWatcher>())
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        for (place, _) in &self.keys {
            self.watchers.remove(*place, &self.changed);
        }
    }
}

/// The state that a watch remembers of a key with this value.
pub(super) fn watched(db: DbIndex, key: &[u8], object: Option<Object<'_>>) -> WatchedKey {
    WatchedKey {
        db: db.get().into(),
        key: bytes::Bytes::copy_from_slice(key),
        was_there: object.is_some(),
        until_ms: object.and_then(|it| it.first_expiry_ms()).unwrap_or(0),
    }
}

/// All that decides whether a watched key has changed.
#[derive(Default)]
pub struct Watches {
    watchers: Arc<Watchers>,
    deferred: Deferred,
    /// This field and the next are replicated.
    pub(super) recent: RecentChanges,
    pub(super) pins: pins::Pins,
}

impl Watches {
    /// Whether the list of recent changes holds all changes after the entry `since`.
    pub fn remembers_changes_since(&self, since: LogIndex) -> bool {
        since >= self.recent.known_since
    }

    /// The fingerprints of the recent changes after the entry `since`, newest first. Tests compare replicas by them.
    pub fn changed_since(&self, since: LogIndex) -> Vec<KeyFingerprint> {
        let newer = self.recent.changes.iter().rev();
        let newer = newer.take_while(|(index, _)| *index > since);
        newer.map(|(_, it)| KeyFingerprint(it.place())).collect()
    }

    /// Notes a change in the state that all replicas share.
    #[inline]
    fn record_change(&mut self, index: LogIndex, change: KeyChange) {
        if let Some(deferred) = self.deferred.if_on() {
            return deferred.add_change(change);
        }
        self.recent.note(index, change);
        if !self.pins.is_empty() {
            self.unpin(change);
        }
    }

    #[cold]
    fn unpin(&mut self, change: KeyChange) {
        match change.is_of_database() {
            true => self.pins.remove_where(|place| change.is_beside(place)),
            false => self.pins.remove(change.place()),
        }
    }

    /// Notes a change of the key at `at`.
    #[inline]
    pub(super) fn note_change(
        &mut self,
        index: LogIndex,
        db: DbIndex,
        at: Position,
        happened: Happened,
    ) {
        let change = KeyChange::new(db, at, happened);
        self.record_change(index, change);
        if !self.watchers.is_empty() {
            match self.deferred.if_on() {
                // A later command must not take a speculative result that this change has outdated.
                Some(_) => self.watchers.notify_quiet(index, change.place()),
                None => self.watchers.notify(index, change),
            }
        }
    }

    /// Notes a change of the key at `at` that WATCH ignores.
    #[inline]
    pub(super) fn note_quiet_change(&mut self, index: LogIndex, db: DbIndex, at: Position) {
        if !self.watchers.is_empty() {
            self.watchers.notify_quiet(index, place(db, at));
        }
    }

    /// Notes that all keys of a database are about to be deleted.
    pub(super) fn note_flush(&mut self, index: LogIndex, db: DbIndex) {
        self.record_change(index, KeyChange::of_database(db, Happened::Flushed));
        // The closure reads no key, so this cannot fail.
        let _ = self
            .watchers
            .notify_all(index, db, self.deferred.if_on(), |_, was_there| {
                Ok(was_there)
            });
    }

    /// Notes that a move has brought these slots. A client that watched one of their keys earlier has not seen its value.
    pub(super) fn note_arrival(&self, index: LogIndex, slots: &Slots) {
        for db in (0..DB_COUNT).map(DbIndex) {
            // The closure reads no value, so this cannot fail.
            let _ = self
                .watchers
                .notify_all(index, db, None, |key, _| Ok(slots.has(slot_of(key))));
        }
    }

    /// The number of keys that clients watch. The sources of speculative executions do not count.
    pub(super) fn keys_of_clients(&self) -> u64 {
        let by_place = self.watchers.by_place.lock();
        let is_of_client = |watcher: &KeyWatcher| !watcher.includes_quiet;
        by_place
            .values()
            .filter(|all| all.iter().any(is_of_client))
            .count() as u64
    }
}

impl Dataset {
    /// The current state of a key, as WATCH must remember it.
    pub fn watched(&self, db: DbIndex, key: &[u8], now_ms: u64) -> Result<WatchedKey> {
        Ok(watched(db, key, self.view(db, now_ms).head(key)?))
    }

    /// Adds `keys`, in their state as of the entry `since`, to `watch`. That state may come from the leader, which can be behind this node
    /// or ahead of it.
    pub fn watch(&self, keys: Vec<WatchedKey>, since: LogIndex, watch: &mut Option<Watch>) {
        let watch = watch.get_or_insert_with(|| Watch {
            region: self.region,
            last_commit: self.shard.last_commit(),
            watchers: Arc::clone(&self.watches.watchers),
            changed: Arc::default(),
            since: LogIndex(u64::MAX),
            keys: Vec::new(),
        });
        if !Arc::ptr_eq(&watch.watchers, &self.watches.watchers) {
            // The watched data set was replaced. The watch has failed already, so more keys make no difference.
            return;
        }
        for watched in keys {
            let db = DbIndex(watched.db as u8);
            let place = place(db, self.hasher.position(&watched.key));
            let is_same =
                |(known, other): &(u64, WatchedKey)| *known == place && other.key == watched.key;
            if watch.keys.iter().any(is_same) {
                continue;
            }
            if self
                .watches
                .recent
                .has_changed(since, place, watched.was_there)
            {
                watch.count_as_changed();
            }
            self.watches.watchers.add(
                place,
                KeyWatcher {
                    db,
                    key: watched.key.as_ref().into(),
                    was_there: watched.was_there,
                    since,
                    changed: Arc::clone(&watch.changed),
                    includes_quiet: false,
                },
            );
            watch.since = watch.since.min(since);
            watch.keys.push((place, watched));
        }
    }

    /// The entry up to which this node knows the watched keys to be unchanged. `None` if one may have changed.
    pub fn unchanged_up_to(&self, watch: &Watch) -> Option<LogIndex> {
        // A snapshot may have replaced the watched data set.
        let is_known = Arc::ptr_eq(&watch.watchers, &self.watches.watchers);
        let is_unchanged = is_known && !watch.changed.load(Ordering::Relaxed);
        is_unchanged.then_some(watch.since.max(LogIndex(self.applied.applied_index)))
    }

    /// The fingerprint of a key.
    pub fn place(&self, db: DbIndex, key: &[u8]) -> KeyFingerprint {
        KeyFingerprint(place(db, self.hasher.position(key)))
    }

    /// Whether one of these keys may have changed after the entry `since`, or has expired at `now_ms`.
    pub fn may_have_changed(&self, keys: &[WatchedKey], since: LogIndex, now_ms: u64) -> bool {
        keys.iter().any(|watched| {
            let until_ms = Some(watched.until_ms).filter(|until_ms| *until_ms > 0);
            let place = self.place_of(watched);
            is_expired(until_ms, now_ms)
                || (!self.watches.pins.prove_unchanged(place, since)
                    && self
                        .watches
                        .recent
                        .has_changed(since, place, watched.was_there))
        })
    }

    fn place_of(&self, watched: &WatchedKey) -> u64 {
        self.place(DbIndex(watched.db as u8), &watched.key).0
    }

    /// Decides a transaction in the entry that is being executed: see [`super::Txn::decide_watch`].
    pub(super) fn decide_watch(&mut self, keys: &[WatchedKey], since: LogIndex) -> bool {
        let (index, now_ms) = (LogIndex(self.applied.applied_index), self.applied.now_ms);
        let holds = !self.may_have_changed(keys, since, now_ms);
        if !holds && !self.watches.remembers_changes_since(since) && self.level() >= level::PINS {
            let places: Vec<u64> = keys.iter().map(|key| self.place_of(key)).collect();
            self.watches.pins.add(&places, index, now_ms);
        }
        holds
    }

    /// Notes that two databases are about to be exchanged. A watched key that exists in neither does not count as changed.
    pub(super) fn note_swap(&mut self, index: LogIndex, a: DbIndex, b: DbIndex) -> Result<()> {
        if a == b {
            return Ok(());
        }
        let now_ms = self.applied.now_ms;
        for (db, other) in [(a, b), (b, a)] {
            self.watches
                .record_change(index, KeyChange::of_database(db, Happened::Swapped));
            let mut deferred = std::mem::take(&mut self.watches.deferred);
            let notified = {
                let (own, other) = (self.view(db, now_ms), self.view(other, now_ms));
                let watchers = &self.watches.watchers;
                watchers.notify_all(index, db, deferred.if_on(), |key, was_there| {
                    Ok((was_there && own.exists(key)?) || other.exists(key)?)
                })
            };
            self.watches.deferred = deferred;
            notified?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DB: DbIndex = DbIndex(3);

    fn at(hash: u32) -> Position {
        Position { slot: 7, hash }
    }

    #[test]
    fn a_deletion_is_a_change_only_if_the_watched_key_existed() {
        let mut recent = RecentChanges::default();
        recent.note(LogIndex(5), KeyChange::new(DB, at(1), Happened::Deleted));
        let key = place(DB, at(1));
        assert!(recent.has_changed(LogIndex(4), key, true));
        assert!(!recent.has_changed(LogIndex(4), key, false));
        assert!(!recent.has_changed(LogIndex(5), key, true));
        assert!(!recent.has_changed(LogIndex(4), place(DB, at(2)), true));
        assert!(!recent.has_changed(LogIndex(4), place(DbIndex(4), at(1)), true));
        recent.note(LogIndex(6), KeyChange::new(DB, at(1), Happened::Written));
        assert!(recent.has_changed(LogIndex(5), key, false));
    }

    #[test]
    fn a_change_of_a_database_affects_all_its_keys() {
        let mut recent = RecentChanges::default();
        let (key, other) = (place(DB, at(1)), place(DbIndex(4), at(1)));
        recent.note(LogIndex(5), KeyChange::of_database(DB, Happened::Flushed));
        assert!(recent.has_changed(LogIndex(4), key, true));
        assert!(!recent.has_changed(LogIndex(4), key, false));
        recent.note(LogIndex(6), KeyChange::of_database(DB, Happened::Swapped));
        assert!(recent.has_changed(LogIndex(4), key, false));
        assert!(!recent.has_changed(LogIndex(4), other, true));
    }

    #[test]
    fn keys_count_as_changed_once_their_history_is_dropped() {
        let mut recent = RecentChanges::default();
        for index in 1..=MOST_ENTRIES + 100 {
            recent.note(
                LogIndex(index),
                KeyChange::new(DB, at(index as u32), Happened::Written),
            );
        }
        let other = place(DB, at(0));
        let known_since = recent.known_since;
        assert_eq!(known_since, LogIndex(99));
        assert!(!recent.has_changed(known_since, other, true));
        assert!(recent.has_changed(LogIndex(known_since.get() - 1), other, true));
        let copy = RecentChanges::decode(&recent.encode()).expect("what was encoded");
        assert_eq!(copy.known_since, recent.known_since);
        assert_eq!(copy.changes, recent.changes);
        assert!(RecentChanges::decode(&recent.encode()[..9]).is_none());
        // One entry may change more than is kept.
        for key in 0..2 * MOST_CHANGES as u32 {
            recent.note(
                LogIndex(MOST_ENTRIES + 101),
                KeyChange::new(DB, at(key), Happened::Written),
            );
        }
        assert!(recent.has_changed(LogIndex(MOST_ENTRIES + 100), other, true));
    }
}
