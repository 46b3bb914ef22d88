//! Writes of collections.

use storage::level;
use storage::{Error, Result};

use super::Txn;
use super::parts::Part;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{PhysicalDb, RecordKey};
use crate::dataset::memory::access::{self, Access};
use crate::dataset::memory::collection::{ElementRecords, IsCollected, LargeValue};
use crate::dataset::memory::entry::{BoxedValue, Entry, Flat};
use crate::dataset::watch::Happened;
use crate::types::stream::{IdmpWindow, Stream, Trimmed};
use crate::types::{self, Edit, Limits, Parts, Records, collected};

macro_rules! editors {
    ($($name:ident = $code:literal, $word:literal, $type:ty, $ref:ty, $read:ident $(, $edit:ident)?;)*) => {
        impl Txn<'_> {$($(
            #[doc = concat!("Changes the ", $word, " at `key`; an empty one if there is none. The caller has checked the type.")]
            ///
            /// The expiry stays. If the value ends up empty, the key is deleted, unless its type allows empty values.
            pub fn $edit<R>(&mut self, key: &[u8], change: impl FnOnce(&mut $type, &mut Edit<'_>) -> R) -> Result<R> {
                self.edit(key, change)
            }
        )?)*}
    };
}
collected!(editors);

impl Txn<'_> {
    /// Changes the consumer groups or the counters of the stream at `key`. As in Redis, WATCH ignores this: it reacts only to changes of
    /// the stream's entries.
    pub fn edit_groups<R>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(&mut Stream, &mut Edit<'_>) -> R,
    ) -> Result<R> {
        self.quiet = true;
        let result = self.edit_stream(key, change);
        self.quiet = false;
        result
    }

    /// Makes WATCH see the last [`Self::edit_groups`] as a change, because it has deleted entries too.
    pub fn note_entries_changed(&mut self, key: &[u8]) {
        let at = self.position(key);
        self.note_change(self.physical, at, key, Happened::Written);
    }

    /// The result of the last trim of a stream. The command stores it here for its effects, because its reply lacks it.
    pub fn trimmed(&mut self) -> &mut Trimmed {
        &mut self.trimmed
    }

    /// Notes a change of an existing collection.
    pub(super) fn note_edit(&mut self, db: PhysicalDb, at: Position, key: &[u8]) {
        match self.quiet {
            true => {
                if !self.dataset.counts_lookups() {
                    self.dataset.note_modified(db, at, key);
                }
                self.note_quiet_change(db, at);
            }
            false => self.note_change(db, at, key, Happened::Written),
        }
    }

    /// The entry's limits, such as the sizes at which flat collections become large.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Sets [`Self::limits`], which are Redis's defaults at first.
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
        self.limits.serves_backlogs = self.level() >= level::BACKLOGS;
        self.limits.stream_trims_past_pending = self.level() >= level::REDIS_8_12;
        self.limits.tables_merge = self.level() >= level::REDIS_8;
        if self.level() < level::PARTIAL_CHANGES {
            self.limits.string_max_edited_bytes = usize::MAX;
        }
        if self.level() < level::LARGE_VALUES {
            self.limits.string_max_flat_bytes = usize::MAX;
        }
        if self.level() < level::BOUNDED_COMMANDS {
            self.limits.command_max_bytes = usize::MAX;
            self.limits.load_max_bytes = usize::MAX;
            self.limits.stream_load_max_bytes = usize::MAX;
        }
        if self.level() < level::REDIS_8 {
            self.limits.stream_idmp = IdmpWindow::default();
            self.limits.stream_has_turns = false;
            self.limits.stream_drops_empty_nodes = false;
        }
    }

    pub(super) fn edit<C: IsCollected, R>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(&mut C, &mut Edit<'_>) -> R,
    ) -> Result<R> {
        let at = self.position(key);
        match self.part_to_edit(at, key)? {
            Some(part) => self.edit_part(at, key, part, change),
            None => self.edit_whole(at, key, change),
        }
    }

    /// The part on which an edit works, if the focus gives one.
    #[inline]
    pub(super) fn part_to_edit(&mut self, at: Position, key: &[u8]) -> Result<Option<Part>> {
        if self.focus.is_empty() {
            return Ok(None);
        }
        self.avoid_copy(at, key)?;
        self.part(at, key)
    }

    #[inline]
    pub(super) fn edit_whole<C: IsCollected, R>(
        &mut self,
        at: Position,
        key: &[u8],
        change: impl FnOnce(&mut C, &mut Edit<'_>) -> R,
    ) -> Result<R> {
        if self.bring(self.physical, at, key)? {
            self.edit_present(self.physical, at, key, change)
        } else {
            self.edit_absent(at, key, change)
        }
    }

    pub(super) fn edit_present<C: IsCollected, R>(
        &mut self,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
        change: impl FnOnce(&mut C, &mut Edit<'_>) -> R,
    ) -> Result<R> {
        let (now_ms, expiry_ms, index) = (self.now_ms, self.expiry_ms, self.index);
        let unix_ms = self.unix_now_ms();
        let (dataset, limits) = (&mut *self.dataset, &self.limits);
        let (hasher, scratch) = (&dataset.hasher, &mut dataset.scratch);
        let database = dataset.databases.of_mut(db);
        let omits = database.omits(at);
        let edited = database.edit(at, key, |entry, write_set, dead| {
            if entry.kind() != C::KIND {
                return None;
            }
            if self.touches {
                entry.access().touch(now_ms, access::chance(at.hash, index));
            }
            let mut records = ElementRecords {
                write_set,
                dead,
                hasher,
                incarnations: &mut self.incarnations,
                db,
                slot: at.slot,
                place: entry.collected().map(|(place, _)| place),
                omits,
            };
            let had_records = entry.has_element_records();
            let is_small = |(_, object): (_, &LargeValue)| object.is_far_below_limit();
            if omits && had_records && entry.collected().is_some_and(is_small) {
                // A new incarnation, which has no records.
                records.begin();
            }
            let mut value = take::<C>(entry, scratch)?;
            let mut edit =
                Edit::new(limits, hasher, unix_ms, &mut records).with_expiry_ms(expiry_ms);
            let result = change(&mut value, &mut edit);
            let changed = edit.is_changed();
            let vacant = value.is_vacant();
            put(entry, value, &records, scratch);
            Some((
                result,
                changed,
                vacant,
                had_records && !entry.has_element_records(),
            ))
        });
        let (result, changed, vacant, is_flattened) =
            edited.flatten().ok_or_else(|| wrong_type(key))?;
        if is_flattened {
            database.note_flattened(&RecordKey::new(hasher, db, at, key));
        }
        if vacant {
            self.erase(db, at, key);
            self.note_change(db, at, key, Happened::Deleted);
        } else if changed {
            self.write_back_later(db, at, key, false);
            self.note_edit(db, at, key);
        }
        Ok(result)
    }

    fn edit_absent<C: IsCollected, R>(
        &mut self,
        at: Position,
        key: &[u8],
        change: impl FnOnce(&mut C, &mut Edit<'_>) -> R,
    ) -> Result<R> {
        let (db, now_ms, expiry_ms) = (self.physical, self.now_ms, self.expiry_ms);
        let unix_ms = self.unix_now_ms();
        let (dataset, limits) = (&mut *self.dataset, &self.limits);
        let hasher = &dataset.hasher;
        let database = dataset.databases.of_mut(db);
        let mut records = ElementRecords {
            omits: database.omits(at),
            write_set: &mut database.write_set,
            dead: &mut database.dead,
            hasher,
            incarnations: &mut self.incarnations,
            db,
            slot: at.slot,
            place: None,
        };
        let mut value = C::default();
        if C::KIND.is_always_large() {
            records.begin();
        }
        let mut edit = Edit::new(limits, hasher, unix_ms, &mut records).with_expiry_ms(expiry_ms);
        let result = change(&mut value, &mut edit);
        if !edit.is_changed() || value.is_vacant() {
            // Discard its element records, if it has any.
            records.end();
            return Ok(result);
        }
        let place = records.place;
        let access = Access::new(now_ms);
        let entry = match (value.into_parts(), place) {
            (Parts::Flat(encoding, bytes), _) => {
                let parts = Flat {
                    value: &bytes,
                    kind: C::KIND,
                    encoding,
                    expire_at_ms: None,
                };
                Entry::flat(key, parts, access)
            }
            (Parts::Large(large), Some(place)) => {
                let value = BoxedValue::Elements {
                    place,
                    object: C::wrap(large),
                };
                Entry::large(key, value, None, access)
            }
            (Parts::Large(_), None) => return Err(wrong_type(key)),
        };
        database.count_new(at, key, None);
        database.insert(at, entry);
        self.note_new(db, key);
        self.write_back_later(db, at, key, true);
        self.note_change(db, at, key, Happened::Written);
        Ok(result)
    }
}

/// Takes a collection out of its entry. The caller must then call [`put`].
fn take<C: IsCollected>(entry: &mut Entry, scratch: &mut Vec<u8>) -> Option<C> {
    let encoding = entry.encoding();
    if encoding.is_flat() {
        return Some(C::from_flat(encoding, entry.take_bytes(scratch)));
    }
    Some(C::from_large(C::unwrap(entry.take_collected()?)?))
}

/// Puts a collection back into its entry.
fn put<C: IsCollected>(
    entry: &mut Entry,
    value: C,
    records: &ElementRecords<'_>,
    scratch: &mut Vec<u8>,
) {
    match (value.into_parts(), records.place) {
        (Parts::Flat(encoding, bytes), _) => entry.put_bytes(C::KIND, encoding, bytes, scratch),
        (Parts::Large(large), Some(place)) => {
            entry.set_collected(place, C::wrap(large));
        }
        (Parts::Large(_), None) => debug_assert!(false, "what is large has begun an incarnation"),
    }
}

#[cold]
pub(super) fn wrong_type(key: &[u8]) -> Error {
    Error::corrupt(
        "data set",
        format!("{} is edited as another type", key.escape_ascii()),
    )
}
