//! The keys that a command on an excerpt finds by a pattern: those of SORT's BY and GET.
//!
//! They may be millions, so the excerpt holds none of them. It reads them in the Region's memory, a few at a time under the shared lock.
//! Entries run in between. Before one touches a key that matches a pattern, it keeps the old value for the excerpt. So the command sees all
//! keys as of one moment.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock, RwLockReadGuard};

use super::Dataset;
use super::object::{Object, is_expired};
use super::part::{Point, Selection};
use super::record::PhysicalDb;
use super::view::View;
use crate::Result;
use crate::ids::{DbIndex, LogIndex};
use crate::types::Kind;
use crate::types::table::{Keyed, Table};

/// Patterns of one excerpt. Every write compares its keys with each. A command with more runs under the lock.
pub const MOST_PATTERNS: usize = 64;

/// The [work](Object::work) of reading a key that is only on disk. That of a key in memory is 1.
pub const COLD_KEY_WORK: u64 = 64;

/// Work under the lock at a time: about a millisecond.
const WORK_PER_LOCK: u64 = 2048;

/// Copying this many bytes of a value is one unit of work.
const BYTES_PER_WORK: usize = 1024;

/// Old values may take this much for each element of the excerpt, which is about what sorting takes. Beyond it the excerpt is void.
const KEPT_BYTES_PER_ELEMENT: u64 = 128;

/// They may always take this much.
const KEPT_BYTES_AT_LEAST: u64 = 8 << 20;

/// Makes a key of an element, and names the string there, or a field of the hash there.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyPattern {
    /// What the key begins with. The element follows.
    pub before: Box<[u8]>,
    /// What the key ends with.
    pub after: Box<[u8]>,
    /// `None` names a string.
    pub field: Option<Box<[u8]>>,
}

impl KeyPattern {
    /// Sets `key` to the key of an element.
    pub fn write_key(&self, element: &[u8], key: &mut Vec<u8>) {
        key.clear();
        for part in [&self.before, element, &self.after] {
            key.extend_from_slice(part);
        }
    }

    /// Whether `key` is the key of some element.
    pub fn matches(&self, key: &[u8]) -> bool {
        let rest = key.strip_prefix(&*self.before);
        rest.is_some_and(|rest| rest.ends_with(&self.after))
    }

    /// Appends what it names in the value of a key. False if there is no such thing.
    pub fn append(&self, view: &View<'_>, object: Option<&Object<'_>>, out: &mut Vec<u8>) -> bool {
        let appended = object.and_then(|object| {
            match &self.field {
                None => out.extend_from_slice(&object.string()?),
                Some(field) => {
                    let value = object.hash()?.get(field, |it| view.element_hash(it))?;
                    out.extend_from_slice(value.bytes(&mut itoa::Buffer::new()));
                }
            }
            Some(())
        });
        appended.is_some()
    }

    /// Looks `key` up. Of a large collection that is only on disk it reads no more than [`Self::append`] needs.
    fn look_up<'a>(&self, view: &mut View<'a>, key: &[u8]) -> Result<Option<Object<'a>>> {
        if !view.is_cold(key) {
            return view.lookup(key);
        }
        let named = self.field.as_ref().map_or(Kind::String, |_| Kind::Hash);
        match view.head(key)? {
            Some(head) if head.kind() == named && !head.encoding().is_flat() => {}
            whole => return Ok(whole),
        }
        view.forget_lookups();
        if let Some(field) = &self.field {
            let selection = Selection::Elements([&**field].into_iter().collect());
            view.focus([Point { key, selection }], 0);
        }
        view.lookup(key)
    }
}

/// What an excerpt needs to read keys by patterns.
pub struct Lookups {
    /// The Region's memory.
    pub memory: Arc<RwLock<Dataset>>,
    /// At most [`MOST_PATTERNS`].
    pub patterns: Vec<KeyPattern>,
    /// Keys that have expired at this time are absent.
    pub now_ms: u64,
}

/// What a pattern named at a key when the excerpt was made.
enum OldValue {
    Absent,
    Bytes(Box<[u8]>),
    /// A string in pieces, which takes too long to copy; or the disk has failed. The excerpt is void if it needs this.
    Unknown,
}

/// A key that an entry has looked at since the excerpt was made.
struct TouchedKey {
    key: Box<[u8]>,
    value: OldValue,
}

impl Keyed for TouchedKey {
    fn key(&self) -> &[u8] {
        &self.key
    }

    fn prefetch(&self) {}
}

/// The keys of a database that match the patterns of an excerpt.
pub(super) struct Matches {
    lookups: Lookups,
    /// The old values of each pattern.
    kept: Vec<Mutex<Table<TouchedKey>>>,
    /// How much more they may take.
    room_bytes: AtomicU64,
    db: DbIndex,
    physical: PhysicalDb,
    flushed_at: LogIndex,
    /// The earliest expiry among the keys that were read, and their fields.
    first_expiry_ms: AtomicU64,
    has_changed: AtomicBool,
    is_void: AtomicBool,
}

impl Matches {
    /// Whether some value was not read as it was. The command's result means nothing then.
    pub(super) fn is_void(&self) -> bool {
        self.is_void.load(Ordering::Relaxed)
    }

    /// Whether `memory` still has the values that were read.
    pub(super) fn are_current(&self, memory: &Dataset) -> bool {
        self.can_be_read_in(memory) && !self.has_changed.load(Ordering::Relaxed)
    }

    /// Whether a key that was read, or a field of one, has expired at `now_ms`.
    pub(super) fn has_expired(&self, now_ms: u64) -> bool {
        is_expired(Some(self.first_expiry_ms.load(Ordering::Relaxed)), now_ms)
    }

    fn make_void(&self) {
        self.is_void.store(true, Ordering::Relaxed);
    }

    /// A flush, a swap and a snapshot replace all keys, and keep no old values.
    fn can_be_read_in(&self, memory: &Dataset) -> bool {
        let is_followed = |it: &Weak<Self>| std::ptr::eq(it.as_ptr(), self);
        if memory.physical(self.db) != self.physical
            || memory.database(self.physical).flushed_at != self.flushed_at
            || !memory.matches_of_excerpts.iter().any(is_followed)
        {
            self.make_void();
        }
        !self.is_void()
    }

    fn each(&self) -> impl Iterator<Item = (&KeyPattern, &Mutex<Table<TouchedKey>>)> {
        self.lookups.patterns.iter().zip(&self.kept)
    }

    /// Appends what a pattern names at `key` now.
    fn read(
        &self,
        view: &mut View<'_>,
        pattern: &KeyPattern,
        key: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<bool> {
        let object = pattern.look_up(view, key)?;
        if let Some(at_ms) = object.as_ref().and_then(Object::first_expiry_ms) {
            self.first_expiry_ms.fetch_min(at_ms, Ordering::Relaxed);
        }
        Ok(pattern.append(view, object.as_ref(), out))
    }

    /// Appends what a pattern named at `key` before an entry touched it. `None` if none has.
    fn append_kept(
        &self,
        memory: &Dataset,
        pattern: &KeyPattern,
        key: &[u8],
        out: &mut Vec<u8>,
    ) -> Option<bool> {
        let followed = self.each().find(|(it, _)| *it == pattern);
        debug_assert!(followed.is_some(), "an excerpt knows its patterns");
        if let Some((_, kept)) = followed.filter(|_| self.can_be_read_in(memory)) {
            let kept = Some(kept.lock()).filter(|kept| !kept.is_empty())?;
            match &kept.find(memory.hasher.hash(key), key)?.value {
                OldValue::Absent => return Some(false),
                OldValue::Bytes(bytes) => {
                    out.extend_from_slice(bytes);
                    return Some(true);
                }
                OldValue::Unknown => {}
            }
        }
        self.make_void();
        Some(false)
    }

    /// Keeps what the patterns name at `key`, unless that is kept already.
    fn keep(&self, memory: &Dataset, key: &[u8]) {
        for (pattern, kept) in self.each().filter(|(pattern, _)| pattern.matches(key)) {
            let (hash, mut kept) = (memory.hasher.hash(key), kept.lock());
            if kept.find(hash, key).is_some() || !self.can_be_read_in(memory) {
                continue;
            }
            let mut view = memory.view(self.db, self.lookups.now_ms).without_touching();
            let value = self.old_value(&mut view, pattern, key);
            let value = value.unwrap_or(OldValue::Unknown);
            view.forget_lookups();
            let mut bytes = size_of::<TouchedKey>() + key.len();
            if let OldValue::Bytes(value) = &value {
                bytes += value.len();
            }
            let take = |room: u64| room.checked_sub(bytes as u64);
            let order = Ordering::Relaxed;
            if self.room_bytes.fetch_update(order, order, take).is_err() {
                return self.make_void();
            }
            let key = key.into();
            kept.insert(hash, TouchedKey { key, value });
        }
    }

    fn old_value(&self, view: &mut View<'_>, pattern: &KeyPattern, key: &[u8]) -> Result<OldValue> {
        let is_in_pieces = |it: Object<'_>| it.kind() == Kind::String && !it.encoding().is_flat();
        if pattern.field.is_none() && view.head(key)?.is_some_and(is_in_pieces) {
            return Ok(OldValue::Unknown);
        }
        let mut bytes = Vec::new();
        Ok(match self.read(view, pattern, key, &mut bytes)? {
            true => OldValue::Bytes(bytes.into()),
            false => OldValue::Absent,
        })
    }

    fn note_change(&self, memory: &Dataset, key: &[u8]) {
        for (_, kept) in self.each().filter(|(pattern, _)| pattern.matches(key)) {
            self.has_changed.store(true, Ordering::Relaxed);
            debug_assert!(
                self.is_void() || kept.lock().find(memory.hasher.hash(key), key).is_some(),
                "an old value is kept before its key changes"
            );
        }
    }
}

impl Dataset {
    /// Whether this is an excerpt that reads keys by patterns: see [`PatternReader`].
    pub fn reads_patterns_elsewhere(&self) -> bool {
        self.own_matches.is_some()
    }

    /// Follows the keys that match from now on, for an excerpt of so many elements.
    pub(super) fn follow_patterns(
        &mut self,
        db: DbIndex,
        mut lookups: Lookups,
        elements: u64,
    ) -> Arc<Matches> {
        assert!(lookups.patterns.len() <= MOST_PATTERNS);
        // BY and GET often have the same one.
        lookups.patterns.sort_unstable();
        lookups.patterns.dedup();
        let physical = self.physical(db);
        let room_bytes = (elements * KEPT_BYTES_PER_ELEMENT).max(KEPT_BYTES_AT_LEAST);
        let matches = Arc::new(Matches {
            kept: lookups.patterns.iter().map(|_| Mutex::default()).collect(),
            lookups,
            room_bytes: room_bytes.into(),
            db,
            physical,
            flushed_at: self.database(physical).flushed_at,
            first_expiry_ms: u64::MAX.into(),
            has_changed: false.into(),
            is_void: false.into(),
        });
        self.matches_of_excerpts.retain(|it| it.strong_count() > 0);
        self.matches_of_excerpts.push(Arc::downgrade(&matches));
        matches
    }

    /// An entry is about to look at `key` in some database, and may change it.
    #[cold]
    pub(super) fn keep_old_values(&mut self, key: &[u8]) {
        self.matches_of_excerpts.retain(|it| it.strong_count() > 0);
        for matches in self.matches_of_excerpts.iter().filter_map(Weak::upgrade) {
            matches.keep(self, key);
        }
    }

    /// Tells excerpts that an entry has changed `key`, or removed what has expired of it.
    #[inline]
    pub(super) fn note_change_of_match(&self, db: PhysicalDb, key: &[u8]) {
        for matches in self.matches_of_excerpts.iter().filter_map(Weak::upgrade) {
            if matches.physical == db {
                matches.note_change(self, key);
            }
        }
    }
}

/// Reads keys by patterns for a view. For one of an excerpt it holds the shared lock between calls: drop it before other long work.
pub struct PatternReader<'v> {
    view: &'v View<'v>,
    memory: Option<RwLockReadGuard<'v, Dataset>>,
    /// Since the lock was taken.
    work: u64,
}

impl<'v> PatternReader<'v> {
    /// Takes no lock yet.
    pub fn new(view: &'v View<'v>) -> Self {
        Self {
            view,
            memory: None,
            work: 0,
        }
    }

    /// Appends what `pattern` names at `key`. False if there is no such thing, or the excerpt is void.
    pub fn append(&mut self, pattern: &KeyPattern, key: &[u8], out: &mut Vec<u8>) -> Result<bool> {
        let Some(matches) = self.view.dataset().own_matches.as_deref() else {
            return Ok(pattern.append(self.view, self.view.lookup(key)?.as_ref(), out));
        };
        if self.work >= WORK_PER_LOCK {
            (self.memory, self.work) = (None, 0);
        }
        let lock = || matches.lookups.memory.read();
        let memory = &**self.memory.get_or_insert_with(lock);
        let before = out.len();
        let is_there = match matches.append_kept(memory, pattern, key, out) {
            Some(is_there) => is_there,
            None => {
                let mut view = self.view.of_other(memory, matches.lookups.now_ms);
                if view.is_cold(key) {
                    self.work += COLD_KEY_WORK;
                }
                let is_there = matches.read(&mut view, pattern, key, out)?;
                self.view.add_missed(view.take_missed());
                if let Some(used) = view.take_used() {
                    self.view.add_used(used);
                }
                is_there
            }
        };
        self.work += 1 + ((out.len() - before) / BYTES_PER_WORK) as u64;
        Ok(is_there)
    }
}
