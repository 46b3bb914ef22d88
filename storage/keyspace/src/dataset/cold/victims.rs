//! Chooses the keys to evict from a cache with `maxdisk`, where most keys are only on disk.
//!
//! Like the hand of a clock, the chooser goes through the records on disk in order, a sample at a time. A key that was used recently
//! gets a second chance (`memory::recent_uses`). Of the unused keys, the half that was written first is evicted. The disk is read without
//! the lock.
//!
//! When search indexes take too much memory, the sample is of their keys instead.

use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use storage::engine::Reader;
use storage::ids::{DbIndex, LogIndex, SLOT_COUNT, Slot};
use storage::{Result, keys, random};

use super::{DiskPosition, footprint};
use crate::dataset::Dataset;
use crate::dataset::checkpoint::disk_usage::size_of_record;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{
    self, ElementPlace, ParsedKey, PhysicalDb, RecordKey, Stored,
};
use crate::dataset::memory::evict::{EvictionPolicy, SAMPLE_KEYS, Victim};
use crate::dataset::memory::recent_uses::LastUse;
use crate::dataset::object::is_expired;

/// A sample of large values ends at this many bytes, if it has [`LEAST_PARTS`] keys.
const SAMPLE_BYTES: u64 = 16 << 20;

/// At least one in this many keys of a sample is evicted, even if all are in use. That bounds the reading for each victim.
const LEAST_PARTS: usize = 16;

/// Uses age each time that the data's size divided by this has been evicted. So a use counts until half to all of the data is replaced.
const AGING_PARTS: u64 = 2;

/// If more than the data's size divided by this has to go, the limit was lowered. No data is replaced then, so uses do not age.
const CUT_PARTS: u64 = 4;

/// The leader's place among the records on disk.
#[derive(Debug, Default)]
pub struct DiskChooser {
    /// The engine key at which the next sample begins. Empty before the first one.
    next: Bytes,
    /// The bytes of the victims since the uses last aged.
    chosen_bytes: u64,
}

/// A key of a sample, as its record on disk describes it.
struct Candidate {
    db: PhysicalDb,
    at: Position,
    key: Box<[u8]>,
    written: LogIndex,
    expire_at_ms: Option<u64>,
    record_bytes: u64,
    elements: Option<ElementPlace>,
    /// The bytes of the elements, if the key's record tells them.
    element_bytes: Option<u64>,
    /// The length of a long string, document or filter. Its zeros may have no records.
    length: u64,
}

impl Candidate {
    /// `rest` is the key, or as much of it as its engine key has.
    fn of_record(
        (db, at, rest): (PhysicalDb, Position, &[u8]),
        key: &[u8],
        value: &Bytes,
    ) -> Result<Self> {
        let stored = Stored::decode(value)?;
        let elements = (!stored.encoding.is_flat())
            .then(|| stored.elements(db, at.slot))
            .transpose()?;
        Ok(Self {
            db,
            at,
            key: stored.long_key.as_deref().unwrap_or(rest).into(),
            written: stored.index,
            expire_at_ms: stored.expire_at_ms,
            record_bytes: size_of_record(key, value)
                + stored
                    .detached_string(key)
                    .map_or(0, |(key, len)| key.len() as u64 + len),
            elements: elements.map(|(place, _)| place),
            element_bytes: elements.zip(stored.size()).map(|((_, meta), size)| {
                footprint::on_disk(stored.kind, record::elements_of(meta), size)
            }),
            length: match footprint::counts_bytes(stored.kind) {
                true => stored.guessed_footprint(),
                false => 0,
            },
        })
    }

    /// If the size of its elements is unknown, they are counted up to `enough_bytes`.
    fn into_victim(self, db: DbIndex, engine: &dyn Reader, enough_bytes: u64) -> Result<Victim> {
        let element_bytes = match (self.elements, self.element_bytes) {
            (Some(place), None) => match size_of_elements(engine, place, enough_bytes)? {
                all if all < enough_bytes => all,
                // If the rest did not count, other keys would be evicted for it until the cleanup.
                first => first.max(self.length),
            },
            (_, recorded) => recorded.unwrap_or(0),
        };
        Ok(Victim {
            db,
            key: self.key,
            bytes: self.record_bytes,
            element_bytes,
        })
    }
}

#[derive(Default)]
struct Sample {
    candidates: Vec<Candidate>,
    bytes: u64,
}

impl DiskChooser {
    /// The worst keys of the next sample, until their deletion frees about `bytes`. Empty if the sample has no key that may be deleted.
    /// `lock` takes the Region's shared lock.
    pub fn victims<D: Deref<Target = Dataset>>(
        &mut self,
        lock: impl Fn() -> D,
        bytes: u64,
        mut random: u64,
    ) -> Result<Vec<Victim>> {
        let engine = Arc::clone(&lock().engine);
        let sample = self.next_sample(&*engine, &mut random)?;
        let worst = lock().worst_of(sample.candidates, &mut random);
        let (mut victims, mut freed) = (Vec::new(), 0);
        for (db, candidate) in worst {
            if freed >= bytes {
                break;
            }
            let victim = candidate.into_victim(db, &*engine, bytes - freed)?;
            freed += victim.bytes + victim.element_bytes;
            victims.push(victim);
        }
        let is_cut = bytes > lock().used_disk() / CUT_PARTS;
        self.count_replaced(lock, if is_cut { 0 } else { freed });
        Ok(victims)
    }

    /// The worst of these keys, and at most `most`.
    pub fn victims_among<D: Deref<Target = Dataset>>(
        &mut self,
        lock: impl Fn() -> D,
        (db, keys): (DbIndex, Vec<Box<[u8]>>),
        most: usize,
        mut random: u64,
    ) -> Result<Vec<Victim>> {
        let dataset = lock();
        let (engine, hasher) = (Arc::clone(&dataset.engine), dataset.hasher.clone());
        let db = dataset.physical(db);
        drop(dataset);
        let candidate = |key: Box<[u8]>| {
            let at = hasher.position(&key);
            let record_key = RecordKey::new(&hasher, db, at, &key).to_vec();
            match engine.get(&record_key)? {
                Some(value) => Candidate::of_record((db, at, &key), &record_key, &value),
                // It is newer than the checkpoint.
                None => Ok(Candidate {
                    db,
                    at,
                    key,
                    written: LogIndex(u64::MAX),
                    expire_at_ms: None,
                    record_bytes: 0,
                    elements: None,
                    element_bytes: None,
                    length: 0,
                }),
            }
        };
        let mut sample = Sample::default();
        for key in keys {
            let candidate = candidate(key)?;
            sample.bytes += candidate.record_bytes;
            sample.candidates.push(candidate);
            if sample.is_large() {
                break;
            }
        }
        let worst = lock().worst_of(sample.candidates, &mut random);
        let worst = worst.into_iter().take(most);
        let victims = worst.map(|(db, it)| it.into_victim(db, &*engine, SAMPLE_BYTES));
        let victims: Vec<_> = victims.collect::<Result<_>>()?;
        self.count_replaced(lock, Victim::total_bytes(&victims));
        Ok(victims)
    }

    /// Lets uses age when enough data has been replaced.
    fn count_replaced<D: Deref<Target = Dataset>>(&mut self, lock: impl Fn() -> D, bytes: u64) {
        self.chosen_bytes += bytes;
        let uses = {
            let dataset = lock();
            let is_due = self.chosen_bytes >= dataset.used_disk() / AGING_PARTS;
            dataset.capacity.recent_uses().filter(|_| is_due).cloned()
        };
        if let Some(uses) = uses {
            self.chosen_bytes = 0;
            uses.age();
        }
    }

    /// Reads the next keys. After the last record it goes on with the first, so that no sample is needlessly small.
    fn next_sample(&mut self, engine: &dyn Reader, random: &mut u64) -> Result<Sample> {
        let (first, end) = keys::data_records(0, SLOT_COUNT);
        if self.next.is_empty() {
            // If every new leader began at the first slot, keys there would live less long.
            let slot = random::next(random) % u64::from(SLOT_COUNT);
            self.next = keys::data_records(slot as u16, SLOT_COUNT).0;
        }
        let (from, mut sample) = (self.next.clone(), Sample::default());
        for (start, end) in [(&from, &end), (&first, &from)] {
            if let Some(next) = sample.fill(engine, start.clone(), end)? {
                self.next = next;
                break;
            }
        }
        Ok(sample)
    }
}

impl Sample {
    fn is_full(&self) -> bool {
        self.candidates.len() >= SAMPLE_KEYS || self.is_large()
    }

    fn is_large(&self) -> bool {
        self.candidates.len() >= LEAST_PARTS && self.bytes >= SAMPLE_BYTES
    }

    /// Adds the keys between two engine keys. Returns the first engine key that has no room any more.
    fn fill(&mut self, engine: &dyn Reader, start: Bytes, end: &[u8]) -> Result<Option<Bytes>> {
        let mut records = engine.scan(&start, end);
        while let Some((key, value)) = records.next().transpose()? {
            if self.is_full() {
                return Ok(Some(Bytes::copy_from_slice(&key)));
            }
            match record::parse_key(&key)? {
                ParsedKey::Meta { db, position, rest } => {
                    self.bytes += size_of_record(&key, &value);
                    self.candidates
                        .push(Candidate::of_record((db, position, rest), &key, &value)?);
                }
                // Elements come after all keys of their slot and database.
                ParsedKey::Element { db, .. } => {
                    let slot = keys::slot_of_record(&key).unwrap_or(SLOT_COUNT);
                    let next = DiskPosition::of(db, Position { slot, hash: 0 }).next_database();
                    records =
                        engine.scan(&record::prefix(PhysicalDb(next.db), next.position()), end);
                }
            }
        }
        Ok(None)
    }
}

/// The bytes of a large collection's elements. Stops reading at `enough_bytes`.
fn size_of_elements(engine: &dyn Reader, place: ElementPlace, enough_bytes: u64) -> Result<u64> {
    let (mut records, mut bytes) = (engine.scan(&place.prefix(), &place.end_of_all()), 0);
    while bytes < enough_bytes
        && let Some((key, value)) = records.next().transpose()?
    {
        bytes += size_of_record(&key, &value);
    }
    Ok(bytes)
}

impl Dataset {
    /// The keys of a sample that are to be evicted, the worst first.
    fn worst_of(&self, sample: Vec<Candidate>, random: &mut u64) -> Vec<(DbIndex, Candidate)> {
        let mut ranked: Vec<_> = sample
            .into_iter()
            .filter_map(|candidate| {
                let db = self.databases.logical(candidate.db);
                let db = db.filter(|db| !db.is_staging())?;
                Some((self.rank(&candidate, random)?, db, candidate))
            })
            .collect();
        ranked.sort_unstable_by_key(|(rank, ..)| *rank);
        let unused = ranked.partition_point(|((last_use, _), ..)| *last_use == LastUse::Unknown);
        ranked.truncate((unused / 2).max(ranked.len().div_ceil(LEAST_PARTS)));
        ranked.into_iter().map(|(_, db, it)| (db, it)).collect()
    }

    /// The lower the rank, the sooner the key is evicted. `None` if it is deleted already, or may not be evicted.
    fn rank(&self, candidate: &Candidate, random: &mut u64) -> Option<(LastUse, u64)> {
        let Candidate { db, at, key, .. } = candidate;
        let (database, policy) = (self.database(*db), self.limits().policy);
        if !self.cache().evicts()
            || !self.shard.serves(Slot(at.slot))
            || candidate.written < database.flushed_at
            || self.is_spared(*db, key)
        {
            return None;
        }
        let record_key = RecordKey::new(&self.hasher, *db, *at, key);
        let may_go = |expire_at_ms: Option<u64>| expire_at_ms.is_some() || !policy.is_volatile();
        if self.is_pending(*db, &record_key) {
            // It has changed since the checkpoint. It is not spared, or a key that changes all the time could grow for ever.
            let expire_at_ms = match database.find(*at, key) {
                Some(entry) => entry.expire_at_ms(),
                None => {
                    Stored::decode(&self.layers(*db).waiting(&record_key)??)
                        .ok()?
                        .expire_at_ms
                }
            };
            return may_go(expire_at_ms).then_some((LastUse::Recent, u64::MAX));
        }
        if is_expired(candidate.expire_at_ms, self.now_ms()) {
            return Some((LastUse::Unknown, 0));
        }
        let last_use = self.capacity.recent_uses()?.last_use(*db, *at);
        let order = match (policy, database.find(*at, key)) {
            (EvictionPolicy::AllKeysRandom | EvictionPolicy::VolatileRandom, _) => {
                random::next(random)
            }
            (EvictionPolicy::VolatileTtl, _) => candidate.expire_at_ms?,
            // All keys may count as used, as when each gets an EXPIRE after its write. The memory then knows better which still are.
            (_, Some(entry)) if last_use != LastUse::Unknown => {
                u64::MAX - 1 - policy.eviction_score(entry, self.now_ms(), random)
            }
            _ => candidate.written.get(),
        };
        may_go(candidate.expire_at_ms).then_some((last_use, order))
    }
}
