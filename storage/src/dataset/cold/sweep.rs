//! Finds expired cold keys by walking the records on disk. Keys in memory have an expiry index instead.
//!
//! Every replica knows a lower bound for the expiries of the cold keys in each group of slots. The sweep reads a group only after that
//! time, and learns the next bound. The bounds are not saved, so the first sweep after a start or a snapshot reads all groups.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use super::fetching::UnreadKey;
use super::{DiskPosition, SLICE_BYTES};
use crate::dataset::Dataset;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{self, ParsedKey, PhysicalDb, RecordKey, Stored};
use crate::dataset::memory::entry::Entry;
use crate::dataset::object::is_expired;
use crate::ids::{ALL_DB_COUNT, SLOT_COUNT};
use crate::proto::command::ExpiredKey;
use crate::{Error, Result, keys};

/// The cost of a seek, counted in records.
const SEEK_COST: usize = 16;

/// The slots that share a bound.
const GROUP_SLOTS: u16 = 16;

/// For each group of slots, a time before which no saved cold key expires, nor a field of one.
#[derive(Default)]
pub(crate) struct ColdExpiries(Box<[AtomicU64]>);

impl ColdExpiries {
    /// Nothing is known about the keys that are on disk already.
    pub(crate) fn new(has_keys: bool) -> Self {
        let bound = |_| AtomicU64::new(if has_keys { 0 } else { u64::MAX });
        Self((0..SLOT_COUNT / GROUP_SLOTS).map(bound).collect())
    }

    fn of(&self, slot: u16) -> Option<&AtomicU64> {
        self.0.get(usize::from(slot / GROUP_SLOTS))
    }

    /// Notes the expiry of a key that is cold, or of its first field.
    pub(crate) fn note(&self, slot: u16, at_ms: Option<u64>) {
        if let Some((bound, at_ms)) = self.of(slot).zip(at_ms) {
            bound.fetch_min(at_ms, Ordering::Relaxed);
        }
    }

    /// Notes a key that leaves memory.
    pub(super) fn note_drop(&self, slot: u16, entry: &Entry) {
        self.note(slot, entry.expire_at_ms());
        self.note(slot, entry.next_field_expiry_ms());
    }

    /// Whether the sweep is to read this slot. If it begins a group with it, the group's bound is learned anew.
    fn enter(&self, slot: u16, now_ms: u64, cursor: &mut SweepCursor) -> bool {
        if let Some(bound) = self.of(slot).filter(|_| slot >= cursor.next_group)
            && bound.load(Ordering::Relaxed) < now_ms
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

fn first_expiry_ms(stored: &Stored) -> Option<u64> {
    let (of_field, _) = stored.field_expiries_ms();
    stored.expire_at_ms.into_iter().chain(of_field).min()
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
    /// The large hashes in `expired` with only some expired fields. An entry removes a bounded number, so more may be left.
    pub partly: Vec<UnreadKey>,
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

    /// Reads about `budget` records of slots in which a cold key may have expired, and fewer if they are large. Finds the keys that have
    /// expired at `now_ms`, and the hashes with expired fields.
    pub fn expired_on_disk(&self, from: SweepCursor, now_ms: u64, budget: usize) -> Result<Swept> {
        let now_ms = self.removal_time_ms(now_ms);
        let mut swept = Swept::default();
        let mut cursor = from;
        while !swept.is_enough(budget) {
            let Some(next) = self.next_incomplete(cursor.place) else {
                return Ok(swept);
            };
            cursor.place = next;
            cursor.place = match self.cold_expiries.enter(next.slot, now_ms, &mut cursor) {
                true => self.sweep_from(&mut cursor, now_ms, budget, &mut swept)?,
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
        now_ms: u64,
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
                || !self.cold_expiries.enter(place.slot, now_ms, cursor)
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
        let stored = Stored::decode(value)?;
        let Some(first_ms) = first_expiry_ms(&stored) else {
            return Ok(());
        };
        let key = stored.long_key.as_deref().unwrap_or(rest);
        let is_cold = !self.database(db).hides(&stored)
            && self.database(db).find(at, key).is_none()
            && !self.is_pending(db, &RecordKey::new(&self.hasher, db, at, key));
        if !is_cold {
            return Ok(());
        }
        // Also if it has expired, because its removal may be refused.
        self.cold_expiries.note(at.slot, Some(first_ms));
        let over = |at_ms: &u64| is_expired(Some(*at_ms), now_ms);
        let Some(logical) = self
            .databases
            .logical(db)
            .filter(|_| over(&first_ms) && self.owns(at.slot))
        else {
            return Ok(());
        };
        let (own, (_, last)) = (stored.expire_at_ms.filter(over), stored.field_expiries_ms());
        let whole = own.or(last.filter(over));
        if whole.is_none() && !stored.encoding.is_flat() {
            swept.partly.push(UnreadKey {
                db: logical,
                key: key.into(),
                selection: None,
            });
        }
        swept.expired.push(ExpiredKey {
            db: logical.get().into(),
            key: Bytes::copy_from_slice(key),
            expire_at_ms: whole.unwrap_or(first_ms),
            fields: own.is_none(),
        });
        Ok(())
    }

    /// The large hash at `key`, if it is cold and has fields that have expired at `now_ms`.
    pub fn expired_fields_on_disk(
        &self,
        key: &UnreadKey,
        now_ms: u64,
    ) -> Result<Option<ExpiredKey>> {
        let (db, name) = (self.physical(key.db), &*key.key);
        let at = self.hasher.position(name);
        let stored = self.read_if_cold(db, at, name)?.filter(|stored| {
            !stored.encoding.is_flat() && !is_expired(stored.expire_at_ms, now_ms)
        });
        let next = stored.and_then(|stored| stored.field_expiries_ms().0);
        let expired = next.filter(|at_ms| is_expired(Some(*at_ms), now_ms));
        Ok(expired.map(|expire_at_ms| ExpiredKey {
            db: key.db.get().into(),
            key: Bytes::copy_from_slice(name),
            expire_at_ms,
            fields: true,
        }))
    }
}
