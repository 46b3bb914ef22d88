//! Finds expired cold keys by walking the records on disk. Keys in memory have an expiry index instead.

use bytes::Bytes;

use super::DiskPosition;
use super::fetching::UnreadKey;
use crate::dataset::Dataset;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{self, ParsedKey, PhysicalDb, RecordKey, Stored};
use crate::dataset::object::is_expired;
use crate::ids::{ALL_DB_COUNT, SLOT_COUNT};
use crate::proto::command::ExpiredKey;
use crate::{Error, Result, keys};

/// The cost of a seek, counted in records.
const SEEK_COST: usize = 16;

/// Where a sweep resumes. The default is the beginning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SweepCursor(DiskPosition);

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
}

impl Dataset {
    /// True when some keys are only on disk.
    pub fn has_cold_keys(&self) -> bool {
        self.databases
            .iter()
            .any(|database| database.resident < database.counts.total())
    }

    /// Reads about `budget` records of slots that are not wholly in memory. Finds the keys that have expired at `now_ms`, and the hashes
    /// with expired fields.
    pub fn expired_on_disk(&self, from: SweepCursor, now_ms: u64, budget: usize) -> Result<Swept> {
        let now_ms = self.removal_time_ms(now_ms);
        let mut swept = Swept::default();
        let mut place = from.0;
        while swept.cost < budget {
            match self.next_incomplete(place) {
                Some(next) => place = self.sweep_from(next, now_ms, budget, &mut swept)?,
                None => return Ok(swept),
            }
        }
        swept.next = Some(SweepCursor(place));
        Ok(swept)
    }

    /// Walks the records from `from` on, until the budget is used up or records can be skipped. Returns where to resume.
    fn sweep_from(
        &self,
        from: DiskPosition,
        now_ms: u64,
        budget: usize,
        swept: &mut Swept,
    ) -> Result<DiskPosition> {
        let start = record::prefix(PhysicalDb(from.db), from.position());
        let (_, end) = keys::data_records(0, SLOT_COUNT);
        let mut last = from;
        swept.cost += SEEK_COST;
        for pair in self.engine.scan(&start, &end) {
            let (key, value) = pair?;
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
            if left_out || (swept.cost >= budget && place != last) {
                return Ok(place);
            }
            last = place;
            swept.cost += 1;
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
        let over = |at_ms: &u64| is_expired(Some(*at_ms), now_ms);
        let own = stored.expire_at_ms.filter(over);
        let (next, last) = stored.field_expiries_ms();
        let Some(expire_at_ms) = own.or(next.filter(over)) else {
            return Ok(());
        };
        let key = stored.long_key.as_deref().unwrap_or(rest);
        let is_cold = self.owns(at.slot)
            && stored.index >= self.database(db).flushed_at
            && self.database(db).find(at, key).is_none()
            && !self.is_pending(db, &RecordKey::new(&self.hasher, db, at, key));
        let Some(logical) = self.logical(db).filter(|_| is_cold) else {
            return Ok(());
        };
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
            expire_at_ms: whole.unwrap_or(expire_at_ms),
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
