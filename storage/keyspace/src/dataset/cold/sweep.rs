//! Walks the records on disk to find the expiries of cold keys that the [schedule](super::schedule) does not have.
//!
//! Every replica knows a lower bound for these expiries in each group of slots. The sweep reads a group only when that time is near, and
//! schedules its keys. The bounds are not saved, so the first sweep after a start or a snapshot reads all groups.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use storage::ids::{ALL_DB_COUNT, SLOT_COUNT};
use storage::proto::command::ExpiredKey;
use storage::{Error, Result, keys};

use super::schedule::{Schedule, first_expiry_ms};
use super::{DiskPosition, SLICE_BYTES};
use crate::dataset::Dataset;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{self, ParsedKey, PhysicalDb, RecordKey, Stored};
use crate::dataset::object::is_expired;

/// The cost of a seek, counted in records.
const SEEK_COST: usize = 16;

/// The slots that share a bound.
const GROUP_SLOTS: u16 = 16;

/// What is known about the expiries of cold keys and of their fields.
#[derive(Default)]
pub(crate) struct ColdExpiries {
    pub(super) schedule: Schedule,
    /// For each group of slots, a time before which only scheduled keys expire.
    bounds: Box<[AtomicU64]>,
}

impl ColdExpiries {
    /// Nothing is known about the keys that are on disk already.
    pub(crate) fn new(has_keys: bool) -> Self {
        let bound = |_| AtomicU64::new(if has_keys { 0 } else { u64::MAX });
        Self {
            schedule: Schedule::default(),
            bounds: (0..SLOT_COUNT / GROUP_SLOTS).map(bound).collect(),
        }
    }

    fn of(&self, slot: u16) -> Option<&AtomicU64> {
        self.bounds.get(usize::from(slot / GROUP_SLOTS))
    }

    /// Leaves the expiry of a cold key, or of its first field, to the sweep.
    pub(crate) fn note(&self, slot: u16, at_ms: Option<u64>) {
        if let Some((bound, at_ms)) = self.of(slot).zip(at_ms) {
            bound.fetch_min(at_ms, Ordering::Relaxed);
        }
    }

    /// Whether the sweep is to read this slot. If it begins a group with it, the group's bound is learned anew.
    fn enter(&self, slot: u16, horizon_ms: u64, cursor: &mut SweepCursor) -> bool {
        if let Some(bound) = self.of(slot).filter(|_| slot >= cursor.next_group)
            && bound.load(Ordering::Relaxed) < horizon_ms
        {
            bound.store(u64::MAX, Ordering::Relaxed);
            cursor.next_group = next_group(slot);
        }
        slot < cursor.next_group
    }
}

fn next_group(slot: u16) -> u16 {
    (slot + 1).next_multiple_of(GROUP_SLOTS)
}

/// The slot and the first expiry of a large collection, if this is its own record. No other key changes while it is cold.
#[inline]
pub(crate) fn expiry_of_large(key: &[u8], value: &Bytes) -> Option<(u16, u64)> {
    if !Stored::may_be_large(value) {
        return None;
    }
    let ParsedKey::Meta { position, .. } = record::parse_key(key).ok()? else {
        return None;
    };
    Some((
        position.slot,
        first_expiry_ms(&Stored::decode(value).ok()?)?,
    ))
}

/// Where a sweep resumes. The default is the beginning. While keys are cold, a sweep must go on to its end, or some would be forgotten.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SweepCursor {
    place: DiskPosition,
    /// The first slot after the last group that was begun.
    next_group: u16,
}

/// The result of one slice of a sweep.
#[derive(Clone, Debug, Default)]
pub struct Swept {
    /// Where the next slice resumes. `None` at the end.
    pub next: Option<SweepCursor>,
    /// Keys that have expired. [`crate::dataset::Txn::remove_expired`] spares a key that changes meanwhile.
    pub expired: Vec<ExpiredKey>,
    /// The number of records read, plus the cost of seeks.
    pub cost: usize,
    /// The number of keys read.
    pub records: usize,
    /// The bytes read.
    pub bytes: u64,
}

impl Swept {
    fn is_enough(&self, budget: usize) -> bool {
        self.cost >= budget || self.bytes >= SLICE_BYTES
    }
}

impl Dataset {
    /// True when some keys are only on disk.
    pub fn has_cold_keys(&self) -> bool {
        self.databases
            .iter()
            .any(|database| database.resident < database.counts.total())
    }

    /// Reads about `budget` records of slots in which a cold key may expire soon, and fewer if they are large. Finds the keys that have
    /// expired at `now_ms`, and the hashes with expired fields. Schedules the other keys for [`Self::expired_on_schedule`].
    pub fn expired_on_disk(&self, from: SweepCursor, now_ms: u64, budget: usize) -> Result<Swept> {
        let horizon_ms = self.removal_time_ms(self.sweep_horizon_ms(now_ms));
        let now_ms = self.removal_time_ms(now_ms);
        let mut swept = Swept::default();
        let mut cursor = from;
        while !swept.is_enough(budget) {
            let Some(next) = self.next_incomplete(cursor.place) else {
                return Ok(swept);
            };
            cursor.place = next;
            cursor.place = match self.cold_expiries.enter(next.slot, horizon_ms, &mut cursor) {
                true => self.sweep_from(&mut cursor, (now_ms, horizon_ms), budget, &mut swept)?,
                false => DiskPosition {
                    slot: next_group(next.slot),
                    ..DiskPosition::default()
                },
            };
        }
        swept.next = Some(cursor);
        Ok(swept)
    }

    /// Walks the records from the cursor on, until the budget is used up or records can be skipped. Returns where to resume.
    fn sweep_from(
        &self,
        cursor: &mut SweepCursor,
        (now_ms, horizon_ms): (u64, u64),
        budget: usize,
        swept: &mut Swept,
    ) -> Result<DiskPosition> {
        let from = cursor.place;
        let start = record::prefix(PhysicalDb(from.db), from.position());
        let (_, end) = keys::data_records(0, SLOT_COUNT);
        let mut last = from;
        swept.cost += SEEK_COST;
        for pair in self.engine.scan(&start, &end) {
            let (key, value) = pair?;
            let is_enough = swept.is_enough(budget);
            swept.bytes += value.len() as u64;
            let ParsedKey::Meta { db, position, rest } = record::parse_key(&key)? else {
                // Elements come after all keys of their slot and database.
                return Ok(last.next_database());
            };
            if db.0 >= ALL_DB_COUNT {
                return Err(Error::corrupt("record key", format!("database {}", db.0)));
            }
            let place = DiskPosition::of(db, position);
            let left_out = !place.is_with(last) && self.database(db).is_complete(position.slot);
            // Keys with the same position are read together, or the next slice would not know where to resume.
            if left_out
                || (is_enough && place != last)
                || !self.cold_expiries.enter(place.slot, horizon_ms, cursor)
            {
                return Ok(place);
            }
            last = place;
            swept.cost += 1;
            swept.records += 1;
            self.sweep_record(db, position, rest, &value, now_ms, swept)?;
        }
        Ok(DiskPosition::END)
    }

    fn sweep_record(
        &self,
        db: PhysicalDb,
        at: Position,
        rest: &[u8],
        value: &Bytes,
        now_ms: u64,
        swept: &mut Swept,
    ) -> Result<()> {
        let saved = Stored::decode(value)?;
        let key = saved.long_key.as_deref().unwrap_or(rest);
        if self.database(db).find(at, key).is_some() {
            return Ok(());
        }
        let record_key = RecordKey::new(&self.hasher, db, at, key);
        let unsaved = match self.layers(db).waiting(&record_key) {
            Some(Some(newer)) => Some(Stored::decode(&newer)?),
            Some(None) => return Ok(()),
            None => None,
        };
        let stored = unsaved.as_ref().unwrap_or(&saved);
        let first_ms = first_expiry_ms(stored).filter(|_| !self.database(db).hides(stored));
        if !is_expired(first_ms, now_ms) {
            self.schedule_expiry(db, at, first_ms);
            return Ok(());
        }
        // Its removal may be rejected.
        self.cold_expiries.note(at.slot, first_ms);
        if let Some(expired) = self.expired_key((db, at), key, stored, now_ms) {
            // An entry removes a bounded number of fields. The others must not wait for the next sweep.
            if expired.fields && !stored.encoding.is_flat() {
                self.schedule_recheck(db, at, now_ms);
            }
            swept.expired.push(expired);
        }
        Ok(())
    }

    /// The removal to propose for a cold key that has expired, or has expired fields. `None` if the key is not this Region's to remove.
    pub(super) fn expired_key(
        &self,
        (db, at): (PhysicalDb, Position),
        key: &[u8],
        stored: &Stored,
        now_ms: u64,
    ) -> Option<ExpiredKey> {
        let logical = self.databases.logical(db).filter(|_| self.owns(at.slot))?;
        let over = |at_ms: &u64| is_expired(Some(*at_ms), now_ms);
        let (own, (first, last)) = (stored.expire_at_ms.filter(over), stored.field_expiries_ms());
        Some(ExpiredKey {
            db: logical.get().into(),
            key: Bytes::copy_from_slice(key),
            expire_at_ms: own.or(last.filter(over)).or(first)?,
            fields: own.is_none(),
        })
    }
}
