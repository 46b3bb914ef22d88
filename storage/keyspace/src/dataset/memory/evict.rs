//! Which keys a cache deletes when its data exceeds the limit.
//!
//! The leader chooses victims and proposes their deletion, so that all replicas delete the same keys. As in Redis,
//! it chooses from a sample, but the sample has a few hundred keys. It takes the worst keys of one range of the key space, then of the next
//! range. With `maxdisk`, the sample comes from the disk (`cold::victims`).

use std::cmp::Reverse;

use storage::ids::{ALL_DB_COUNT, DbIndex, SLOT_COUNT, Slot};
use storage::random;

use super::entry::Entry;
use super::slots::SlotTable;
use crate::dataset::Dataset;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::PhysicalDb;
use crate::dataset::object::is_expired;

/// The number of keys in a sample.
pub(crate) const SAMPLE_KEYS: usize = 256;

/// Redis compares `maxmemory-samples` keys for each victim, plus the best of earlier samples. That is about as good as comparing twice as
/// many keys.
const KEYS_PER_SAMPLE: usize = 2;

/// If at least one key in this many expires, volatile policies sample from all keys. Otherwise they sample from the expiry index.
const MANY_EXPIRE_PARTS: u64 = 8;
/// The keys taken from the expiry index at each randomly drawn time.
const KEYS_PER_TIME: usize = 8;

/// `maxmemory-policy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EvictionPolicy {
    /// No key is deleted to make room.
    #[default]
    NoEviction,
    /// The keys that were not used for longest.
    AllKeysLru,
    /// The keys that are used least often.
    AllKeysLfu,
    /// The keys that were not modified for longest.
    AllKeysLrm,
    /// Any keys.
    AllKeysRandom,
    /// Of the keys that expire, those that were not used for longest.
    VolatileLru,
    /// Of the keys that expire, those that are used least often.
    VolatileLfu,
    /// Of the keys that expire, those that were not modified for longest.
    VolatileLrm,
    /// Of the keys that expire, any.
    VolatileRandom,
    /// The keys that expire next. The order is not exact, or a key that is written again and again would be evicted each time.
    VolatileTtl,
}

impl EvictionPolicy {
    /// Whether keys are deleted to make room.
    pub fn evicts(self) -> bool {
        self != Self::NoEviction
    }

    /// Whether the least often used keys are evicted.
    pub fn is_lfu(self) -> bool {
        matches!(self, Self::AllKeysLfu | Self::VolatileLfu)
    }

    /// Whether only a change counts as a use of a key.
    #[inline]
    pub fn is_lrm(self) -> bool {
        matches!(self, Self::AllKeysLrm | Self::VolatileLrm)
    }

    /// Whether only keys with an expiry are evicted.
    pub fn is_volatile(self) -> bool {
        matches!(
            self,
            Self::VolatileLru
                | Self::VolatileLfu
                | Self::VolatileLrm
                | Self::VolatileRandom
                | Self::VolatileTtl
        )
    }

    /// The higher the result, the sooner the key is evicted.
    pub(crate) fn eviction_score(self, entry: &Entry, now_ms: u64, random: &mut u64) -> u64 {
        let access = entry.access();
        match self {
            Self::NoEviction => 0,
            Self::AllKeysLru | Self::VolatileLru | Self::AllKeysLrm | Self::VolatileLrm => {
                access.idle_ms(now_ms)
            }
            Self::AllKeysLfu | Self::VolatileLfu => u64::from(u8::MAX - access.frequency(now_ms)),
            Self::AllKeysRandom | Self::VolatileRandom => random::next(random),
            Self::VolatileTtl => u64::MAX - entry.expire_at_ms().unwrap_or(u64::MAX),
        }
    }
}

/// A key to be deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Victim {
    /// The logical database.
    pub db: DbIndex,
    /// The key.
    pub key: Box<[u8]>,
    /// The bytes that it takes in memory, or with `maxdisk` those of its own record.
    pub bytes: u64,
    /// With `maxdisk`, the bytes of the records of its elements.
    pub element_bytes: u64,
}

impl Victim {
    /// The bytes that the deletion of these keys frees.
    pub fn total_bytes(victims: &[Self]) -> u64 {
        victims.iter().map(|it| it.bytes + it.element_bytes).sum()
    }
}

/// The slot at which sampling resumes. The caller owns it, so the shared lock is enough.
#[derive(Debug, Default)]
pub struct Chooser {
    slot: u16,
}

impl Dataset {
    /// Whether a lookup counts as a use of its key. Otherwise only [`Self::note_modified`] does.
    #[inline]
    pub(crate) fn counts_lookups(&self) -> bool {
        !self.limits().policy.is_lrm()
    }

    /// Notes the change of a key under a policy that counts no lookups. On disk, its record tells when it was written.
    #[inline(never)]
    pub(crate) fn note_modified(&self, db: PhysicalDb, at: Position, key: &[u8]) {
        if let Some(entry) = self.database(db).find(at, key) {
            entry.access().touch(self.now_ms(), u64::MAX);
        }
    }

    /// Notes the use of a key, in memory or not, for eviction from the disk. A private data set notes it for the key's Region.
    #[inline]
    pub(crate) fn note_use(&self, db: PhysicalDb, at: Position) {
        if let Some(uses) = self.capacity.recent_uses() {
            uses.note(db, at);
        } else if let Some(notes) = &self.private {
            notes.note_use(db, at);
        }
    }

    /// Counts uses of a key that was read elsewhere. They do not count as lookups. `seed` drives the LFU counter. Returns true if they have
    /// raised the counter of a key that is used often.
    pub fn count_uses(
        &self,
        db: DbIndex,
        key: &[u8],
        times: u16,
        now_ms: u64,
        mut seed: u64,
    ) -> bool {
        if !self.counts_lookups() {
            return false;
        }
        let (db, at) = (self.physical(db), self.hasher.position(key));
        self.note_use(db, at);
        self.database(db).find(at, key).is_some_and(|entry| {
            let raises = (0..times).map(|_| entry.access().touch(now_ms, random::next(&mut seed)));
            raises.filter(|has_raised| *has_raised).count() > 0
        })
    }

    /// The LFU counter of a key in memory.
    pub fn frequency(&self, db: DbIndex, key: &[u8], now_ms: u64) -> Option<u8> {
        let entry = self
            .database(self.physical(db))
            .find(self.hasher.position(key), key)?;
        Some(entry.access().frequency(now_ms))
    }

    /// Raises the LFU counter of a key in memory to the leader's, which has just used the key.
    pub fn raise_frequency(&self, db: DbIndex, key: &[u8], counter: u8, now_ms: u64) {
        let found = self
            .database(self.physical(db))
            .find(self.hasher.position(key), key);
        if let Some(access) = found.map(Entry::access) {
            access.pretend(now_ms, None, Some(counter.max(access.frequency(now_ms))));
        }
    }
}

impl Chooser {
    /// The worst keys of a sample in memory, until their deletion frees about `bytes`; they may free less. Empty if no key may be deleted.
    /// `samples` is Redis's `maxmemory-samples`: a higher value comes closer to the exact order.
    pub fn victims(
        &mut self,
        dataset: &Dataset,
        bytes: u64,
        samples: usize,
        random: u64,
    ) -> Vec<Victim> {
        let (policy, now_ms, mut random) = (dataset.limits().policy, dataset.now_ms(), random);
        let mut candidates = match policy.is_volatile() {
            true => self.sample_of_expiring(dataset, &mut random),
            false => self.sample(dataset, |_| true),
        };
        candidates.retain(|(db, entry)| {
            !is_expired(entry.expire_at_ms(), now_ms) && !dataset.is_spared(*db, entry.key())
        });
        let mut candidates: Vec<(u64, PhysicalDb, &Entry)> = candidates
            .into_iter()
            .map(|(db, entry)| (policy.eviction_score(entry, now_ms, &mut random), db, entry))
            .collect();
        let one_of = match policy {
            // With a choice as strict as the others, a popular key that expires soon would be evicted and missed again and again.
            EvictionPolicy::VolatileTtl => samples.max(1),
            _ => KEYS_PER_SAMPLE * samples.max(1),
        };
        let most = match policy.is_volatile() && dataset.expiring_keys() <= SAMPLE_KEYS as u64 {
            // The sample has all keys that may go, so its order is exact.
            true => candidates.len(),
            false => candidates.len().div_ceil(one_of),
        };
        candidates.sort_unstable_by_key(|(eviction_score, ..)| Reverse(*eviction_score));
        let (mut victims, mut freed) = (Vec::new(), 0);
        for (_, db, entry) in candidates.into_iter().take(most) {
            if freed >= bytes {
                break;
            }
            if let Some(db) = dataset.databases.logical(db) {
                let bytes = entry.allocated_bytes() as u64;
                freed += bytes;
                let key = entry.key().into();
                victims.push(Victim {
                    db,
                    key,
                    bytes,
                    element_bytes: 0,
                });
            }
        }
        victims
    }

    /// A sample of keys for which `may_go` is true, from the next slots that the Region serves, in all databases.
    fn sample<'a>(
        &mut self,
        dataset: &'a Dataset,
        may_go: impl Fn(&Entry) -> bool,
    ) -> Vec<(PhysicalDb, &'a Entry)> {
        let databases = (0..ALL_DB_COUNT).map(PhysicalDb);
        let used: Vec<PhysicalDb> = databases
            .filter(|&db| dataset.database(db).resident > 0)
            .collect();
        let mut found = Vec::with_capacity(2 * SAMPLE_KEYS);
        for _ in 0..SLOT_COUNT {
            self.slot = (self.slot + 1) % SLOT_COUNT;
            if !dataset.shard.serves(Slot(self.slot)) {
                continue;
            }
            for &db in &used {
                let table = dataset.database(db).slot(self.slot);
                let entries = table.into_iter().flat_map(SlotTable::iter);
                found.extend(
                    entries
                        .filter(|entry| may_go(entry))
                        .map(|entry| (db, entry)),
                );
            }
            if found.len() >= SAMPLE_KEYS {
                break;
            }
        }
        found
    }

    /// A sample of keys that have an expiry, however far away.
    fn sample_of_expiring<'a>(
        &mut self,
        dataset: &'a Dataset,
        random: &mut u64,
    ) -> Vec<(PhysicalDb, &'a Entry)> {
        let expiring = dataset.expiring_keys();
        if expiring <= SAMPLE_KEYS as u64 {
            return dataset.expiring_from(0, SAMPLE_KEYS).collect();
        }
        let all: u64 = dataset.databases.iter().map(|it| it.resident).sum();
        if expiring * MANY_EXPIRE_PARTS >= all {
            return self.sample(dataset, |entry| entry.expire_at_ms().is_some());
        }
        // A key may be found twice. It is still deleted only once.
        (0..SAMPLE_KEYS / KEYS_PER_TIME)
            .flat_map(|_| dataset.expiring_from(random::next(random), KEYS_PER_TIME))
            .collect()
    }
}

impl Dataset {
    /// Whether a key is never evicted. A change stream would take its groups and its undelivered records along.
    pub(crate) fn is_spared(&self, db: PhysicalDb, key: &[u8]) -> bool {
        let is_stream = |db| self.changes.is_stream(db, key);
        self.is_blessed(db, key)
            || (self.changes.has_rules() && self.databases.logical(db).is_some_and(is_stream))
    }

    /// Whether BLESS protects a key. It may have expired.
    #[inline]
    pub(crate) fn is_blessed(&self, db: PhysicalDb, key: &[u8]) -> bool {
        let blessed = &self.database(db).blessed;
        !blessed.is_unused() && blessed.has(self.hasher.position(key), key)
    }

    /// The number of keys in memory that have an expiry.
    pub(crate) fn expiring_keys(&self) -> u64 {
        self.databases.iter().map(|it| it.expiry.keys()).sum()
    }

    /// Up to `count` such keys of each database, in the order of their expiry. `random` picks the time of the first; 0 picks the earliest.
    pub(crate) fn expiring_from(
        &self,
        random: u64,
        count: usize,
    ) -> impl Iterator<Item = (PhysicalDb, &Entry)> {
        (0..ALL_DB_COUNT).map(PhysicalDb).flat_map(move |db| {
            let database = self.database(db);
            let positions = database.expiry.sample(random, count);
            let served = positions.filter(|at| self.shard.serves(Slot(at.slot)));
            let entries = served.flat_map(|at| {
                let table = database.slot(at.slot).into_iter();
                table.flat_map(move |table| table.with_hash(at.hash))
            });
            let expiring = entries.filter(|entry| entry.expire_at_ms().is_some());
            expiring.map(move |entry| (db, entry))
        })
    }
}
