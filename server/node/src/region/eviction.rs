//! Making room in a cache: while its data exceeds `maxmemory` or `maxdisk`, the leader proposes the deletion of keys.
//!
//! Eviction runs concurrently with the commands that fill memory, and starts as soon as an entry exceeds the limit. When it lags behind,
//! each writer waits for its own share ([`Region::until_room`]). When no key may be evicted, commands that may need memory are refused
//! ([`Region::is_full`]).
//!
//! A cache with `maxdisk` also evicts for the memory of its search indexes (`indexing::room`).
//!
//! In a placed Region, a follower's node may have more data than the leader's. It then reports its excess to the leader. The leader
//! evicts for it, or refuses writes for as long as a follower above `maxdisk` keeps reporting that nothing may be evicted.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use storage::dataset::{Chooser, Dataset, DiskChooser, Victim};
use storage::ids::LogIndex;
use storage::level::SETTINGS;
use storage::proto::command::commit_step::Step;
use storage::proto::command::{EvictedKey, Request};
use storage::proto::remote::Excess;
use storage::shard::commit::step_of;

use super::Region;
use super::indexing;
use crate::store::stats::Stats;
use crate::store::unreadable;

/// Samples whose victims go in one entry.
const SAMPLES_PER_ENTRY: usize = 64;

/// From this many victims on disk, no further sample goes in the entry. Deleting a cold key takes longer, and readers wait meanwhile.
const DISK_VICTIMS_PER_ENTRY: usize = 256;

/// After this time, no further sample on disk goes in the entry. Writers wait for it.
const CHOOSING_TIME: Duration = Duration::from_millis(10);

/// Writers do not wait if less than the data on disk divided by this may be evicted. Such keys take long to find.
const SCARCE_PARTS: u64 = 16;

/// A follower asks for at most `maxdisk` divided by this at a time. It cannot take a request back, if the limit is raised or other Regions
/// begin to evict.
const ASKED_PARTS: u64 = 64;

/// A follower's report that it is full holds for this long. It repeats the report several times meanwhile.
const FULL_REPORT_LASTS: Duration = Duration::from_millis(500);

/// How long a check waits for a writer that holds the lock.
const LOCK_TIMEOUT: Duration = Duration::from_millis(5);

/// The longest that a write waits for evictions. A stalled disk delays them too, and causes its own refusals.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// The same for a hold of transactions across Regions. After twice this time, their coordinator would take the Region for lost.
const HOLD_TIMEOUT: Duration = Duration::from_millis(50);

/// The leader's state between evictions.
#[derive(Default)]
pub struct Evictor {
    is_over: bool,
    chooser: Chooser,
    disk_chooser: DiskChooser,
}

/// For how long memory has exceeded its limit.
#[derive(Default)]
pub struct Exceeded {
    /// The time of the last check, if memory exceeded its limit then.
    last: Option<Instant>,
}

impl Exceeded {
    /// Counts the time since the last check, if memory exceeded its limit then and does so now.
    pub fn check(&mut self, over: bool, now: Instant, stats: &Stats) {
        if let (true, Some(last)) = (over, self.last) {
            let us = now.duration_since(last).as_micros() as u64;
            stats.eviction_exceeded_us.fetch_add(us, Ordering::Relaxed);
        }
        self.last = over.then_some(now);
    }
}

/// Whether the data is a cache, and why.
pub struct CacheStatus {
    /// The limit and the policy configure a cache.
    pub is_meant_as_cache: bool,
    /// Its keys may be evicted.
    pub is_cache: bool,
    /// It is presumed to be a cache, though the log does not say so.
    pub is_presumed: bool,
    /// Its data on disk keeps it from becoming a cache.
    pub is_kept: bool,
    /// Some keys are only on disk.
    pub has_cold_keys: bool,
    /// The log can say whether it is a cache.
    pub may_declare: bool,
}

impl CacheStatus {
    fn of(dataset: &Dataset) -> Self {
        Self {
            is_meant_as_cache: dataset.is_meant_as_cache(),
            is_cache: dataset.is_cache(),
            is_presumed: dataset.is_presumed_cache(),
            is_kept: dataset.is_kept_from_evicting(),
            has_cold_keys: dataset.has_cold_keys(),
            may_declare: dataset.level() >= SETTINGS,
        }
    }
}

impl Region {
    /// Makes a write that needs memory wait for its share of the room, if eviction lags behind.
    pub async fn until_room(&self, request: &Request) {
        let pressure = self.machine.pressure();
        if pressure.is_high() && self.has_leader_duties() {
            let (bytes, limit) = match self.begins_hold(request) {
                true => (pressure.last_release_bytes(), HOLD_TIMEOUT),
                false => (request.commands.len() as u64, WRITE_TIMEOUT),
            };
            // After the timeout, the write proceeds anyway.
            let _ = tokio::time::timeout(limit, pressure.until_share(bytes)).await;
        }
    }

    /// Whether a request is the first hold of its batch. A further one must not wait, because eviction may wait for the batch.
    pub(super) fn begins_hold(&self, request: &Request) -> bool {
        let Some(Step::Hold(hold)) = step_of(request) else {
            return false;
        };
        let commits = self.machine.commits();
        commits.held().is_none_or(|it| it.part.batch != hold.batch)
    }

    /// Ready when an entry has exceeded the limit, or at [`Self::rouse_eviction`].
    pub async fn until_eviction_is_due(&self) {
        self.machine.pressure().risen().await;
    }

    /// Whether this node's data exceeds its limit.
    pub fn is_over_limit(&self) -> bool {
        self.machine.pressure().is_over()
    }

    /// What the leader should do for this follower: evict some bytes, or refuse writes.
    pub fn excess(&self) -> Option<Excess> {
        if !self.is_placed() {
            return None;
        }
        let (executed, pressure) = (self.events().executed().get(), self.machine.pressure());
        let maxdisk = self.store.config.load().maxdisk_bytes;
        let bytes = match maxdisk {
            0 => pressure.bytes_to_evict(),
            _ => pressure.bytes_to_evict().min(maxdisk.div_ceil(ASKED_PARTS)),
        };
        let is_full = pressure.is_full_here() && maxdisk > 0;
        let bytes = if is_full || pressure.is_far_over() {
            bytes
        } else {
            0
        };
        let index_bytes = self.index_excess(Dataset::index_bytes_to_ask_for);
        let needs_help = is_full || bytes > 0 || index_bytes > 0;
        needs_help.then_some(Excess {
            bytes,
            executed,
            is_on_disk: maxdisk > 0,
            is_full,
            index_bytes,
        })
    }

    /// What `excess` says of the search indexes. 0 while the lock is busy.
    fn index_excess(&self, excess: impl Fn(&Dataset) -> u64) -> u64 {
        let dataset = self
            .machine
            .has_indexes()
            .then(|| self.try_memory(LOCK_TIMEOUT));
        dataset.flatten().map_or(0, |it| excess(&it))
    }

    /// Handles the [`Self::excess`] that a follower has reported.
    pub fn on_excess(&self, excess: Excess) {
        let mut asked = self.machine.pressure().asked();
        if excess.is_full {
            asked.full_at = Some(Instant::now());
            self.machine.pressure().set_full_follower(true);
        }
        // A follower that lacks `maxdisk` must not have the cache cut down to its memory. It drops objects instead.
        let has_same_limit = excess.is_on_disk == (self.store.config.load().maxdisk_bytes > 0);
        if has_same_limit
            && (excess.bytes > 0 || excess.index_bytes > 0)
            && LogIndex(excess.executed) >= asked.evicted_at
        {
            asked.bytes = asked.bytes.max(excess.bytes);
            asked.index_bytes = excess.index_bytes;
            self.rouse_eviction();
        }
    }

    /// Accepts writes again if no follower has reported lately that it is full. It has room now, or is gone.
    pub fn expire_report_of_full_follower(&self) {
        let mut asked = self.machine.pressure().asked();
        let is_old = |at: &mut Instant| at.elapsed() > FULL_REPORT_LASTS;
        if asked.full_at.take_if(is_old).is_some() {
            self.machine.pressure().set_full_follower(false);
        }
    }

    /// Takes over the limit and the policy of the Root, unless a lock is held. CONFIG SET misses a Region that is being opened, or busy.
    pub fn follow_limit_of(&self, root: &Self) {
        let limit = |region: &Self| {
            region.try_memory(Duration::ZERO).map(|it| {
                (
                    (it.maxmemory(), it.maxdisk()),
                    it.eviction_policy(),
                    it.command_max_bytes(),
                    it.replies_max_bytes(),
                )
            })
        };
        if let (Some(own), Some(wanted)) = (limit(self), limit(root))
            && own != wanted
            && let Some(mut dataset) = self.machine.try_change(LOCK_TIMEOUT)
        {
            let ((maxmemory, maxdisk), policy, command_max_bytes, replies_max_bytes) = wanted;
            dataset.set_maxmemory(maxmemory);
            dataset.set_maxdisk(maxdisk);
            dataset.set_eviction_policy(policy);
            dataset.set_command_max_bytes(command_max_bytes, replies_max_bytes);
            self.machine.pressure().check(&dataset);
        }
    }

    /// Wakes eviction, because the limit or the policy may have changed.
    pub fn rouse_eviction(&self) {
        self.machine.pressure().rouse();
    }

    /// Sets whether this node chooses the keys to evict, and whether other nodes dispute its policy. `None` if the lock is busy.
    pub fn choose_victims(&self, leads: bool, is_disputed: Option<bool>) -> Option<CacheStatus> {
        let dataset = self.machine.dataset().try_read_for(LOCK_TIMEOUT)?;
        let cache_status = CacheStatus::of(&dataset);
        let is_disputed = is_disputed.unwrap_or(dataset.is_disputed_cache());
        let is_undecided = leads
            && cache_status.is_meant_as_cache
            && !cache_status.is_cache
            && !is_disputed
            && !self.is_sharded();
        let has_news = dataset.chooses_victims() != leads
            || dataset.is_disputed_cache() != is_disputed
            || dataset.has_void_presumption();
        if !is_undecided && !has_news {
            return Some(cache_status);
        }
        drop(dataset);
        let mut dataset = self.machine.try_change(LOCK_TIMEOUT)?;
        dataset.dispute_cache(is_disputed);
        dataset.choose_victims(leads);
        self.machine.pressure().check(&dataset);
        Some(CacheStatus::of(&dataset))
    }
}

impl Evictor {
    /// Whether the data exceeded its limit at the last check.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Stops evicting because this node does not lead, and releases the writes that wait.
    pub fn give_up(&mut self, region: &Region) {
        region.machine.pressure().set_stalled(true);
        let mut asked = region.machine.pressure().asked();
        (asked.bytes, asked.index_bytes) = (0, 0);
        (self.is_over, self.disk_chooser) = Default::default();
    }

    /// Lets writes go on without waiting, because it is not known yet whether keys may be evicted.
    pub fn hold_back(&self, region: &Region) {
        region.machine.pressure().set_stalled(true);
    }

    /// Deletes some keys if the data exceeds its limit; false if it does not, or nothing may be deleted.
    pub async fn make_room(&mut self, region: &Arc<Region>) -> bool {
        if region.store.pause.mode().is_some() {
            // A pause stops eviction, so writes must not wait for it.
            region.machine.pressure().set_stalled(true);
            return false;
        }
        let has_evicted = self.make_room_for_indexes(region).await;
        self.make_room_for_data(region).await || has_evicted
    }

    async fn make_room_for_indexes(&mut self, region: &Arc<Region>) -> bool {
        let asked = std::mem::take(&mut region.machine.pressure().asked().index_bytes);
        let over = region
            .index_excess(Dataset::index_bytes_to_evict)
            .max(asked);
        if over == 0 {
            return false;
        }
        let victims = self.choose_on_disk(region, move |region, chooser| {
            indexing::room::victims(region, chooser, over)
        });
        let victims = victims.await.unwrap_or_default();
        let keys = Vec::from_iter(
            victims
                .iter()
                .map(|it| (it.db, Bytes::copy_from_slice(&it.key))),
        );
        if keys.is_empty() || !evict(region, victims, true).await {
            return false;
        }
        region.until_unindexed(&keys).await;
        if asked > 0 {
            let mut asked = region.machine.pressure().asked();
            (asked.index_bytes, asked.evicted_at) = (0, region.events().begun());
        }
        true
    }

    async fn make_room_for_data(&mut self, region: &Arc<Region>) -> bool {
        let pressure = region.machine.pressure();
        let Some(Need {
            over,
            is_on_disk,
            has_victims,
            are_scarce,
        }) = Need::of(region)
        else {
            return false;
        };
        self.is_over = over > 0;
        let victims = match over {
            _ if over == 0 || !has_victims => Some(Vec::new()),
            _ if is_on_disk => self.victims_on_disk(region, over).await,
            _ => self.victims_in_memory(region, over),
        };
        let Some(victims) = victims else {
            return false;
        };
        pressure.set_stalled(over > 0 && (are_scarce || victims.is_empty()));
        if victims.is_empty() {
            pressure.asked().bytes = 0;
            return false;
        }
        let freed = bytes_of(&victims);
        let is_done = evict(region, victims, is_on_disk).await;
        match is_done {
            true => pressure.note_evicted(freed),
            false => pressure.set_stalled(true),
        }
        let mut asked = pressure.asked();
        if is_done && asked.bytes > 0 {
            (asked.bytes, asked.evicted_at) =
                (asked.bytes.saturating_sub(freed), region.events().begun());
        }
        is_done
    }

    /// Keys in memory that take about `over` bytes. `None` while a writer holds the lock: the next check retries.
    fn victims_in_memory(&mut self, region: &Region, over: u64) -> Option<Vec<Victim>> {
        let samples = region.store.config.load().maxmemory_samples as usize;
        let (mut victims, mut freed) = (Vec::new(), 0);
        for _ in 0..SAMPLES_PER_ENTRY {
            let left = over.saturating_sub(freed);
            if left == 0 {
                break;
            }
            let dataset = match region.try_memory(LOCK_TIMEOUT) {
                Some(dataset) => dataset,
                // No key was sampled. An empty result would wrongly mean that no key may be evicted.
                None if victims.is_empty() => return None,
                None => break,
            };
            let sample = dataset.victims(&mut self.chooser, left, samples, region.store.random());
            drop(dataset);
            if sample.is_empty() {
                break;
            }
            freed += bytes_of(&sample);
            victims.extend(sample);
        }
        Some(victims)
    }

    /// Keys on disk that take about `over` bytes there. `None` if the node stops.
    async fn victims_on_disk(&mut self, region: &Arc<Region>, over: u64) -> Option<Vec<Victim>> {
        let choose = move |region: &Region, chooser: &mut DiskChooser| {
            let (mut victims, began) = (Vec::new(), Instant::now());
            for _ in 0..SAMPLES_PER_ENTRY {
                let left = over.saturating_sub(bytes_of(&victims));
                if left == 0 || victims.len() >= DISK_VICTIMS_PER_ENTRY {
                    break;
                }
                let sample = chooser.victims(|| region.memory(), left, region.store.random());
                victims.extend(sample.unwrap_or_else(unreadable));
                if began.elapsed() >= CHOOSING_TIME {
                    break;
                }
            }
            victims
        };
        self.choose_on_disk(region, choose).await
    }

    /// Runs `choose` on a thread that may wait for the disk. `None` if the node stops.
    async fn choose_on_disk(
        &mut self,
        region: &Arc<Region>,
        choose: impl FnOnce(&Region, &mut DiskChooser) -> Vec<Victim> + Send + 'static,
    ) -> Option<Vec<Victim>> {
        let (region, mut chooser) = (Arc::clone(region), std::mem::take(&mut self.disk_chooser));
        let chosen = tokio::task::spawn_blocking(move || (choose(&region, &mut chooser), chooser));
        let (victims, chooser) = chosen.await.ok()?;
        self.disk_chooser = chooser;
        Some(victims)
    }
}

/// Proposes the deletion of keys. After a refusal they stay, and may be chosen again.
async fn evict(region: &Region, victims: Vec<Victim>, is_on_disk: bool) -> bool {
    let needs_expiry = region.store.config.load().maxmemory_policy.is_volatile();
    let evicted = |victim: Victim| EvictedKey {
        db: victim.db.get().into(),
        key: Bytes::from(victim.key),
        record_bytes: if is_on_disk { victim.bytes } else { 0 },
        element_bytes: victim.element_bytes,
        needs_expiry,
    };
    let request = Request {
        protocol: 2,
        evicted: victims.into_iter().map(evicted).collect(),
        ..Request::default()
    };
    region.propose(request).await.is_ok()
}

/// What a Region has to evict.
struct Need {
    over: u64,
    /// Whether `over` counts bytes on disk.
    is_on_disk: bool,
    /// Whether the policy allows any key to be evicted.
    has_victims: bool,
    /// Whether such keys take long to find.
    are_scarce: bool,
}

impl Need {
    /// `None` if it is not known now.
    fn of(region: &Region) -> Option<Self> {
        let (dataset, pressure) = (region.try_memory(LOCK_TIMEOUT)?, region.machine.pressure());
        if dataset.maxdisk() != region.store.config.load().maxdisk_bytes {
            // A new Region has yet to follow the Root. It must not cut the cache down to `maxmemory` meanwhile.
            return None;
        }
        // Keys are also loaded without an entry.
        pressure.check(&dataset);
        if dataset.is_counting_disk() {
            pressure.note_old_data();
        }
        Some(Self {
            over: pressure.bytes_to_evict().max(pressure.asked().bytes),
            is_on_disk: dataset.maxdisk() > 0,
            has_victims: dataset.has_evictable_keys(),
            are_scarce: dataset.evictable_bytes() < dataset.used_disk() / SCARCE_PARTS,
        })
    }
}

fn bytes_of(victims: &[Victim]) -> u64 {
    victims.iter().map(|it| it.bytes + it.element_bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_time_between_two_checks_of_full_memory_counts() {
        let (stats, mut exceeded) = (Stats::default(), Exceeded::default());
        let start = Instant::now();
        for (at_us, over) in [(0, true), (5, true), (7, true), (9, false), (20, true)] {
            exceeded.check(over, start + Duration::from_micros(at_us), &stats);
        }
        assert_eq!(stats.eviction_exceeded_us.load(Ordering::Relaxed), 7);
    }
}
