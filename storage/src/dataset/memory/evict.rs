//! Eviction: which keys are deleted when the data exceeds its limit and the operator allows it. The server is then a cache, in Redis's sense.
//!
//! **A store and a cache.** With `noeviction` the data set is a store: its data may be larger than memory, and unused objects are only on
//! disk. With another policy and a limit it is a cache: keys beyond the limit are deleted, from memory and disk alike.
//!
//! **The limit.** With `maxdisk`, it is the data on disk that counts, and memory works as in a store. Otherwise it is a *cache in memory*:
//! all keys are in memory, and count towards `maxmemory`.
//!
//! **What may be deleted.** Only a cache's data. The log *declares* the data a cache ([`crate::dataset::CACHE_SETTING`]), whatever a node
//! has in memory. Until then a node may *presume* it: when the data is within the limit, or when the operator agrees
//! ([`Dataset::agree_to_evict`]). A follower presumes it from the leader's evictions. Otherwise objects are dropped, as in a store. A
//! sharded Region presumes nothing, because it holds only a part of the data.
//!
//! The leader chooses victims and proposes their deletion, so that all replicas delete the same keys. As in Redis,
//! it chooses from a sample, but the sample has a few hundred keys. It takes the worst keys of one range of the key space, then of the next
//! range. With `maxdisk`, the sample comes from the disk (`cold::victims`).

use std::cmp::Reverse;
use std::sync::Arc;

use super::database::{Database, SlotTable};
use super::entry::Entry;
use super::recent_uses::RecentUses;
use crate::dataset::Dataset;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::PhysicalDb;
use crate::dataset::object::is_expired;
use crate::ids::{ALL_DB_COUNT, DbIndex, SLOT_COUNT, Slot};
use crate::random;

/// The number of keys in a sample.
pub(crate) const SAMPLE_KEYS: usize = 256;

/// Redis compares `maxmemory-samples` keys for each victim, plus the best of earlier samples. That is about as good as comparing twice as
/// many keys.
const KEYS_PER_SAMPLE: usize = 2;

/// If at least one key in this many expires, volatile policies sample from all keys. Otherwise they sample from the expiry index.
const MANY_EXPIRE_PARTS: u64 = 8;
/// The keys taken from the expiry index at each randomly drawn time.
const KEYS_PER_TIME: usize = 8;

/// A node that does not choose victims, or may not evict, drops saved objects once memory exceeds the limit by the limit divided by this.
/// Examples are a follower with less memory than its leader, and a store's data under a cache's policy.
const SLACK_PARTS: u64 = 5;

/// A cache keeps loading cold keys until memory exceeds the limit by the limit divided by this. The least used keys are then evicted, which
/// makes room for more.
const LOAD_PARTS: u64 = 8;

/// Eviction frees the limit divided by this, beyond the excess. Otherwise every write would need a deletion.
const SPARE_PARTS: u64 = 512;

/// The idle time given to keys that are loaded from the disk after a start. Any key that was used since is worth more.
const UNKNOWN_IDLE_MS: u64 = 3_600_000;

/// A checkpoint starts when the write set takes `maxmemory` divided by this.
const CHECKPOINT_PARTS: u64 = 16;
/// It also starts at `maxdisk` divided by this. Only a checkpoint shows that the data has grown, so it exceeds the limit by about that much.
const DISK_CHECKPOINT_PARTS: u64 = 128;
/// The lower bound of these thresholds.
const MIN_CHECKPOINT_BYTES: usize = 1 << 20;
/// The largest write set while a large string is uploaded.
const UPLOAD_CHECKPOINT_BYTES: usize = 16 << 20;

/// The filters of recent uses take `maxdisk` divided by this: six bits of each filter for a record of 400 bytes.
const USES_DISK_PARTS: u64 = 256;
/// They take at most `maxmemory` divided by this.
const USES_MEMORY_PARTS: u64 = 16;
/// The bounds of their size in one Region. They are made and resized under the lock.
const LEAST_USES_BYTES: u64 = 4 << 10;
const MOST_USES_BYTES: u64 = 64 << 20;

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
    /// Any keys.
    AllKeysRandom,
    /// Of the keys that expire, those that were not used for longest.
    VolatileLru,
    /// Of the keys that expire, those that are used least often.
    VolatileLfu,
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

    /// Whether only keys with an expiry are evicted.
    pub fn is_volatile(self) -> bool {
        matches!(
            self,
            Self::VolatileLru | Self::VolatileLfu | Self::VolatileRandom | Self::VolatileTtl
        )
    }

    /// The higher the result, the sooner the key is evicted.
    pub(crate) fn badness(self, entry: &Entry, now_ms: u64, random: &mut u64) -> u64 {
        let access = entry.access();
        match self {
            Self::NoEviction => 0,
            Self::AllKeysLru | Self::VolatileLru => access.idle_ms(now_ms),
            Self::AllKeysLfu | Self::VolatileLfu => u64::from(u8::MAX - access.frequency(now_ms)),
            Self::AllKeysRandom | Self::VolatileRandom => random::next(random),
            Self::VolatileTtl => u64::MAX - entry.expire_at_ms().unwrap_or(u64::MAX),
        }
    }
}

/// Whether keys may be evicted, and whether this node chooses them.
#[derive(Default)]
pub(crate) struct Eviction {
    policy: EvictionPolicy,
    /// The log declares that the data is a cache.
    is_declared: bool,
    /// The data was written to a cache, or the operator agreed to eviction.
    is_presumed: bool,
    /// Other nodes contradict the policy, so nothing is presumed.
    is_disputed: bool,
    /// The operator agrees to eviction, whatever the data is.
    agreed: bool,
    /// This node chooses the victims.
    chooses: bool,
    /// Present while this node chooses victims on disk.
    recent_uses: Option<Arc<RecentUses>>,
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

/// The slot at which sampling resumes. The caller owns it, so the shared lock is enough.
#[derive(Debug, Default)]
pub struct Chooser {
    slot: u16,
}

impl Dataset {
    /// Sets which keys are deleted above the limit.
    pub fn set_eviction_policy(&mut self, policy: EvictionPolicy) {
        self.eviction.policy = policy;
        self.size_recent_uses();
        self.update_cache_presumption();
    }

    /// Which keys are evicted when memory is full.
    pub fn eviction_policy(&self) -> EvictionPolicy {
        self.eviction.policy
    }

    /// Whether limit and policy ask for eviction. [`Self::is_cache`] says whether this data may be evicted.
    #[inline]
    pub fn is_meant_as_cache(&self) -> bool {
        self.has_cache_limit() && self.primary.is_none()
    }

    /// Whether it is meant as a cache that has all its keys in memory.
    #[inline]
    pub(crate) fn is_memory_cache(&self) -> bool {
        self.is_meant_as_cache() && self.maxdisk() == 0
    }

    /// The limit above which keys are evicted, or else writes are refused. `None` if the data may grow.
    #[inline]
    pub fn data_limit(&self) -> Option<u64> {
        match self.maxdisk() {
            0 => self.is_meant_as_cache().then_some(self.maxmemory_bytes),
            maxdisk => self.primary.is_none().then_some(maxdisk),
        }
    }

    /// The bytes that count for [`Self::data_limit`]. Memory counts only if its keys may be evicted.
    pub fn limited_bytes(&self) -> u64 {
        match self.maxdisk() {
            0 if self.is_cache() => self.data_bytes(),
            _ => self.used_disk(),
        }
    }

    /// The bytes that would count for the limit of a cache, including unsaved changes. `None` while they are not known.
    pub fn bytes_as_cache(&self) -> Option<u64> {
        match self.maxdisk() {
            _ if self.is_empty() => Some(0),
            0 => (!self.has_cold_keys()).then(|| self.data_bytes()),
            _ => (!self.is_counting_disk()).then(|| self.used_disk() + self.unsaved_bytes() as u64),
        }
    }

    #[inline]
    fn may_presume(&self) -> bool {
        self.has_cache_limit() && !self.shard.is_sharded()
    }

    fn has_cache_limit(&self) -> bool {
        self.eviction.policy.evicts() && (self.maxmemory_bytes > 0 || self.maxdisk() > 0)
    }

    /// Whether keys are deleted above the limit.
    #[inline]
    pub fn is_cache(&self) -> bool {
        (self.eviction.is_declared || self.is_presumed_cache()) && self.is_meant_as_cache()
    }

    /// Whether this node presumes, without the log, that the data is a cache.
    pub fn is_presumed_cache(&self) -> bool {
        self.eviction.is_presumed && !self.shard.is_sharded()
    }

    /// Whether a presumption is left from before sharding. [`Self::choose_victims`] clears it, so that it cannot return later.
    pub fn has_void_presumption(&self) -> bool {
        self.eviction.is_presumed && self.shard.is_sharded()
    }

    /// Notes whether the log declares the data a cache. A change ends any presumption.
    pub(crate) fn declare_cache(&mut self, is_declared: bool) {
        self.eviction.is_presumed &= is_declared == self.eviction.is_declared;
        self.eviction.is_declared = is_declared;
    }

    /// Sets whether other nodes contradict this node's policy.
    pub fn dispute_cache(&mut self, is_disputed: bool) {
        self.eviction.is_disputed = is_disputed;
        self.update_cache_presumption();
    }

    /// Whether other nodes contradict this node's policy.
    pub fn is_disputed_cache(&self) -> bool {
        self.eviction.is_disputed
    }

    /// Notes that the data was a cache before the restart. No effect under a store's policy.
    pub fn go_on_as_cache(&mut self) {
        self.eviction.is_presumed = self.may_presume();
    }

    /// Sets whether the operator agrees to evict keys that were written to a store.
    pub fn agree_to_evict(&mut self, agreed: bool) {
        self.eviction.agreed = agreed;
        self.update_cache_presumption();
    }

    /// Sets whether this node chooses victims. It does when it leads, and its memory has all acknowledged writes.
    pub fn choose_victims(&mut self, chooses: bool) {
        self.eviction.chooses = chooses;
        self.size_recent_uses();
        self.update_cache_presumption();
    }

    /// Makes, keeps or drops the filters of recent uses, as role and limits require.
    fn size_recent_uses(&mut self) {
        let of_node = match self.maxmemory_bytes {
            0 => u64::MAX,
            maxmemory => maxmemory / USES_MEMORY_PARTS,
        };
        let of_node = of_node.min(self.maxdisk() / USES_DISK_PARTS);
        let bytes = self.memory.weight.equal_part(of_node);
        let bytes = bytes.clamp(LEAST_USES_BYTES, MOST_USES_BYTES) as usize;
        let are_needed =
            self.eviction.chooses && self.eviction.policy.evicts() && self.maxdisk() > 0;
        let before = self.eviction.recent_uses.take();
        self.eviction.recent_uses = are_needed.then(|| match before {
            // Each resizing makes more unused keys seem used, so a small change of a limit keeps the size.
            Some(uses) if (bytes / 2..=bytes * 2).contains(&uses.memory_bytes()) => uses,
            Some(uses) => Arc::new(uses.resized(bytes)),
            None => Arc::new(RecentUses::new(bytes)),
        });
    }

    /// The uses that guide eviction from the disk. `None` unless this node chooses victims there.
    #[inline]
    pub(crate) fn recent_uses(&self) -> Option<&Arc<RecentUses>> {
        self.eviction.recent_uses.as_ref()
    }

    /// Notes the use of a key, in memory or not, for eviction from the disk. A private data set notes it for the key's Region.
    #[inline]
    pub(crate) fn note_use(&self, db: PhysicalDb, at: Position) {
        if let Some(uses) = self.recent_uses() {
            uses.note(db, at);
        } else if let Some(notes) = &self.private {
            notes.note_use(db, at);
        }
    }

    /// Whether this node chooses victims.
    pub fn chooses_victims(&self) -> bool {
        self.eviction.chooses
    }

    /// Takes over the limits and policy of the data set that this one replaces. This one's data came from another node.
    pub fn succeed(&mut self, before: &Self) {
        self.set_maxmemory(before.maxmemory_bytes);
        self.set_maxdisk(before.maxdisk());
        self.set_command_max_bytes(before.command_max_bytes, before.replies_max_bytes);
        self.data_budget_bytes = before.data_budget_bytes;
        self.memory = before.memory.beside();
        self.large_slots.clone_from(&before.large_slots);
        self.eviction = Eviction {
            policy: before.eviction.policy,
            agreed: before.eviction.agreed,
            is_declared: self.eviction.is_declared,
            is_disputed: before.eviction.is_disputed,
            ..Eviction::default()
        };
    }

    /// Whether the data exceeds a cache's limit, but may not be evicted.
    pub fn is_kept_from_evicting(&self) -> bool {
        let is_over = || match self.maxdisk() {
            0 => self.data_bytes() + self.bytes_of_others() >= self.maxmemory_bytes,
            _ => self.exceeds_maxdisk(),
        };
        self.is_meant_as_cache() && !self.is_cache() && is_over()
    }

    /// Updates the presumption. Becoming a cache loses nothing when the data is within the limit.
    pub(crate) fn update_cache_presumption(&mut self) {
        let Eviction {
            is_presumed,
            is_disputed,
            agreed,
            chooses,
            ..
        } = self.eviction;
        let limit = match self.maxdisk() {
            0 => self.maxmemory_bytes,
            maxdisk => maxdisk,
        };
        let fits = || self.bytes_as_cache().is_some_and(|bytes| bytes <= limit);
        let has_reason = is_presumed || (chooses && (agreed || fits()));
        self.eviction.is_presumed = self.may_presume() && !is_disputed && has_reason;
    }

    /// Notes that the leader has evicted a key. The data is then presumed to be a cache, if all of it is in memory.
    pub(crate) fn note_eviction(&mut self) {
        if !self.is_cache() && self.is_meant_as_cache() && !self.has_cold_keys() {
            self.eviction.is_presumed = self.may_presume() && !self.eviction.is_disputed;
        }
    }

    /// Notes that objects were dropped. Without `maxdisk`, data with cold keys counts as a store, unless this node learns otherwise.
    pub(crate) fn note_drops(&mut self) {
        self.eviction.is_presumed &= self.maxdisk() > 0;
    }

    /// Notes that the size on disk has changed. A follower's data that no leader keeps within `maxdisk` counts as a store.
    pub(crate) fn note_disk_usage(&mut self) {
        let most = self.maxdisk().saturating_add(self.maxdisk() / SLACK_PARTS);
        self.eviction.is_presumed &= self.eviction.chooses || self.used_disk() <= most;
    }

    /// Whether no database has a key.
    pub fn is_empty(&self) -> bool {
        let mut databases = self.databases.iter();
        databases.all(|database| database.counts.total() == 0)
    }

    /// The bytes by which the data exceeds [`Self::data_limit`], if this is the node's only Region.
    pub fn bytes_over_limit(&self) -> u64 {
        self.data_limit()
            .map_or(0, |limit| self.limited_bytes().saturating_sub(limit))
    }

    /// The bytes to free by evicting keys, if this is the node's only Region. 0 if no eviction is needed.
    pub fn bytes_to_evict(&self) -> u64 {
        match self.is_cache() {
            true => self.bytes_over_limit(),
            false => 0,
        }
    }

    /// Whether any key that counts for the limit may be deleted. An expired key counts: its removal makes room too.
    pub fn has_evictable_keys(&self) -> bool {
        let mut databases = self.databases.iter();
        self.is_cache() && databases.any(|database| self.evictable_keys(database) > 0)
    }

    fn evictable_keys(&self, database: &Database) -> u64 {
        match (self.maxdisk(), self.eviction.policy.is_volatile()) {
            (0, true) => database.expiry.keys(),
            (0, false) => database.resident,
            (_, true) => database.expiring,
            (_, false) => database.counts.total(),
        }
    }

    /// An estimate of the bytes of the keys that the policy allows to be evicted.
    pub fn evictable_bytes(&self) -> u64 {
        if !self.is_cache() || self.shard.slots().is_empty() {
            return 0;
        }
        if self.maxdisk() > 0 {
            let databases = || self.databases.iter();
            let all: u64 = databases().map(|it| it.counts.total()).sum();
            let evictable: u64 = databases().map(|it| self.evictable_keys(it)).sum();
            return self.used_disk() / all.max(1) * evictable;
        }
        let used = self
            .databases
            .iter()
            .filter(|database| database.resident > 0);
        used.map(|database| {
            let bytes = database.data_bytes() as u64;
            match self.eviction.policy.is_volatile() {
                true => bytes / database.resident * database.expiry.keys(),
                false => bytes,
            }
        })
        .sum()
    }

    /// Extra bytes to free, so that the next write does not need a deletion.
    pub fn spare_bytes(&self) -> u64 {
        self.data_limit().unwrap_or(0) / SPARE_PARTS
    }

    /// The bytes that are compared with the memory limit. For a cache in memory, these are its keys and values. Otherwise unsaved
    /// changes count too, up to a quarter of the limit. Dropping more objects would not shrink them, and they are written soon
    /// ([`Self::checkpoint_bytes`]).
    pub(crate) fn bytes_to_weigh(&self) -> u64 {
        let counted = match self.is_memory_cache() {
            true => 0,
            false => self.waiting_bytes().min(self.maxmemory_bytes / 4),
        };
        self.data_bytes() + counted
    }

    /// The bytes above which objects are dropped. For a store, this leaves room for the rest of the process.
    pub(crate) fn drop_above_bytes(&self) -> u64 {
        self.memory.weight.allowance(self.store_drops_above_bytes())
    }

    /// Whether the node has too much in memory, and other Regions must drop objects.
    pub fn is_crowded(&self) -> bool {
        let own = self.bytes_to_weigh();
        self.maxmemory_bytes > 0
            && own <= self.drop_above_bytes()
            && own + self.bytes_of_others() > self.store_drops_above_bytes()
    }

    fn store_drops_above_bytes(&self) -> u64 {
        let limit = self.maxmemory_bytes;
        match self.is_memory_cache() {
            true if self.is_cache() && self.eviction.chooses => u64::MAX,
            true => limit.saturating_add(limit / SLACK_PARTS),
            false => limit
                .min(self.data_budget_bytes)
                .saturating_sub(self.headroom_bytes()),
        }
    }

    /// The bytes up to which objects are loaded without a client's request.
    pub(crate) fn load_below_bytes(&self) -> u64 {
        match self.is_memory_cache() {
            true => {
                let limit = self.maxmemory_bytes;
                self.memory
                    .weight
                    .allowance(limit.saturating_add(limit / LOAD_PARTS))
            }
            false if self.maxmemory_bytes == 0 => u64::MAX,
            false => self.drop_above_bytes(),
        }
    }

    /// Whether a cache in memory lacks keys that are on disk, and has room for them.
    pub fn is_to_load_more(&self) -> bool {
        self.is_memory_cache()
            && self.has_cold_keys()
            && self.bytes_to_weigh() < self.load_below_bytes()
    }

    /// The limit of the process's memory, or 0 for no limit. A cache in memory returns 0: its limit counts only its data, as in Redis.
    pub fn process_limit_bytes(&self) -> u64 {
        match self.is_memory_cache() {
            true => 0,
            false => self.maxmemory_bytes,
        }
    }

    /// The idle time to give a key that is loaded from the disk after the start. `None` except for a cache in memory.
    pub(crate) fn unknown_idle_ms(&self) -> Option<u64> {
        self.is_memory_cache().then_some(UNKNOWN_IDLE_MS)
    }

    /// The size of the write set at which a checkpoint is due: `configured`, or less under a small limit.
    pub fn checkpoint_bytes(&self, configured: usize) -> usize {
        // Parts of an upload are never overwritten, so keeping them in memory saves no write.
        let configured = match self.uploads.is_empty() {
            true => configured,
            false => configured.min(UPLOAD_CHECKPOINT_BYTES),
        };
        let part = |limit: u64, parts| match limit {
            0 => usize::MAX,
            _ => ((limit / parts) as usize).max(MIN_CHECKPOINT_BYTES),
        };
        configured
            .min(part(self.maxmemory_bytes, CHECKPOINT_PARTS))
            .min(part(self.maxdisk(), DISK_CHECKPOINT_PARTS))
    }

    /// Counts uses of a key that was read elsewhere. They do not count as lookups. `seed` drives the LFU counter.
    pub fn count_uses(&self, db: DbIndex, key: &[u8], times: u16, now_ms: u64, mut seed: u64) {
        let (db, at) = (self.physical(db), self.hasher.position(key));
        self.note_use(db, at);
        if let Some(entry) = self.database(db).find(at, key) {
            (0..times).for_each(|_| entry.access().touch(now_ms, random::next(&mut seed)));
        }
    }

    /// The worst keys of a sample in memory, until their deletion frees about `bytes`; they may free less. Empty if no key may be deleted.
    /// `samples` is Redis's `maxmemory-samples`: a higher value comes closer to the exact order.
    pub fn victims(
        &self,
        chooser: &mut Chooser,
        bytes: u64,
        samples: usize,
        random: u64,
    ) -> Vec<Victim> {
        let (policy, now_ms, mut random) = (self.eviction.policy, self.now_ms(), random);
        let mut candidates = match policy.is_volatile() {
            true => self.sample_of_expiring(chooser, &mut random),
            false => self.sample(chooser, |_| true),
        };
        candidates.retain(|(_, entry)| !is_expired(entry.expire_at_ms(), now_ms));
        let mut candidates: Vec<(u64, PhysicalDb, &Entry)> = candidates
            .into_iter()
            .map(|(db, entry)| (policy.badness(entry, now_ms, &mut random), db, entry))
            .collect();
        let one_of = match policy {
            // With a choice as strict as the others, a popular key that expires soon would be evicted and missed again and again.
            EvictionPolicy::VolatileTtl => samples.max(1),
            _ => KEYS_PER_SAMPLE * samples.max(1),
        };
        let most = candidates.len().div_ceil(one_of);
        candidates.sort_unstable_by_key(|(badness, ..)| Reverse(*badness));
        let (mut victims, mut freed) = (Vec::new(), 0);
        for (_, db, entry) in candidates.into_iter().take(most) {
            if freed >= bytes {
                break;
            }
            if let Some(db) = self.logical(db) {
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
    fn sample(
        &self,
        chooser: &mut Chooser,
        may_go: impl Fn(&Entry) -> bool,
    ) -> Vec<(PhysicalDb, &Entry)> {
        let databases = (0..ALL_DB_COUNT).map(PhysicalDb);
        let used: Vec<PhysicalDb> = databases
            .filter(|&db| self.database(db).resident > 0)
            .collect();
        let mut found = Vec::with_capacity(2 * SAMPLE_KEYS);
        for _ in 0..SLOT_COUNT {
            chooser.slot = (chooser.slot + 1) % SLOT_COUNT;
            if !self.shard.serves(Slot(chooser.slot)) {
                continue;
            }
            for &db in &used {
                let table = self.database(db).slot(chooser.slot);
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
    fn sample_of_expiring(
        &self,
        chooser: &mut Chooser,
        random: &mut u64,
    ) -> Vec<(PhysicalDb, &Entry)> {
        let databases = || (0..ALL_DB_COUNT).map(PhysicalDb);
        let (mut all, mut expiring) = (0, 0);
        for database in &self.databases {
            all += database.resident;
            expiring += database.expiry.keys();
        }
        if expiring * MANY_EXPIRE_PARTS >= all {
            return self.sample(chooser, |entry| entry.expire_at_ms().is_some());
        }
        let mut found = Vec::new();
        for _ in 0..SAMPLE_KEYS / KEYS_PER_TIME {
            // A key may be found twice. It is still deleted only once.
            let from = random::next(random);
            for db in databases() {
                self.find_expiring(db, from, KEYS_PER_TIME, &mut found);
            }
        }
        found
    }

    fn find_expiring<'a>(
        &'a self,
        db: PhysicalDb,
        from: u64,
        count: usize,
        found: &mut Vec<(PhysicalDb, &'a Entry)>,
    ) {
        let database = self.database(db);
        for at in database.expiry.sample(from, count) {
            let table = database
                .slot(at.slot)
                .filter(|_| self.shard.serves(Slot(at.slot)));
            let entries = table.into_iter().flat_map(|table| table.with_hash(at.hash));
            let expiring = entries.filter(|entry| entry.expire_at_ms().is_some());
            found.extend(expiring.map(|entry| (db, entry)));
        }
    }
}
