//! Making room in a cache: while its data exceeds `maxmemory`, the leader proposes the deletion of keys.
//!
//! Eviction runs concurrently with the commands that fill memory, and starts as soon as an entry exceeds the limit. Writers wait when it
//! lags behind ([`Region::until_room`]), so the excess stays small. When no key may be evicted, commands that may need memory are refused
//! ([`Region::is_out_of_memory`]).
//!
//! In a placed Region, a follower's node may have more data than the leader's. It then reports its excess to the leader.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use storage::dataset::{Chooser, Dataset};
use storage::ids::LogIndex;
use storage::level::SETTINGS;
use storage::proto::command::{EvictedKey, Request};
use storage::proto::remote::Excess;

use super::Region;
use crate::store::stats::Stats;

/// Samples whose victims go in one entry.
const SAMPLES_PER_ENTRY: usize = 64;

/// How long a check waits for a writer that holds the lock.
const LOCK_TIMEOUT: Duration = Duration::from_millis(5);

/// The longest that a write waits for evictions. A stalled disk delays them too, and causes its own refusals.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// The leader's state between evictions.
#[derive(Default)]
pub struct Evictor {
    is_over: bool,
    chooser: Chooser,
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
    /// Makes a write that needs memory wait until eviction has caught up with earlier writes.
    pub async fn until_room(&self) {
        if self.machine.pressure().is_high() && self.has_leader_duties() {
            // After the timeout, the write proceeds anyway.
            let _ = tokio::time::timeout(WRITE_TIMEOUT, self.machine.pressure().relieved()).await;
        }
    }

    /// Ready when an entry has exceeded the limit, or at [`Self::rouse_eviction`].
    pub async fn until_eviction_is_due(&self) {
        self.machine.pressure().risen().await;
    }

    /// Whether this node's data is a cache, and exceeds the limit.
    pub fn is_over_limit(&self) -> bool {
        self.machine.pressure().is_over()
    }

    /// The bytes that the leader should evict for this follower.
    pub fn excess(&self) -> Option<Excess> {
        let (executed, pressure) = (self.events().executed().get(), self.machine.pressure());
        let bytes = pressure.bytes_to_evict();
        (bytes > 0 && pressure.is_far_over() && self.is_placed())
            .then_some(Excess { bytes, executed })
    }

    /// Handles the [`Self::excess`] that a follower has reported.
    pub fn on_excess(&self, excess: Excess) {
        let mut asked = self.machine.pressure().asked();
        if LogIndex(excess.executed) >= asked.evicted_at {
            asked.bytes = asked.bytes.max(excess.bytes);
            self.rouse_eviction();
        }
    }

    /// Takes over the limit and the policy of the Root, unless a lock is held. CONFIG SET misses a Region that is being opened, or busy.
    pub fn follow_limit_of(&self, root: &Self) {
        let limit = |region: &Self| {
            region.try_memory(Duration::ZERO).map(|it| {
                (
                    it.maxmemory(),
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
            dataset.set_maxmemory(wanted.0);
            dataset.set_eviction_policy(wanted.1);
            dataset.set_command_max_bytes(wanted.2, wanted.3);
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
    /// Whether memory exceeded its limit at the last check.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Stops evicting because this node does not lead, and releases the writes that wait.
    pub fn give_up(&mut self, region: &Region) {
        region.machine.pressure().give_up();
        region.machine.pressure().asked().bytes = 0;
        self.is_over = false;
    }

    /// Deletes some keys if memory is full; false if it is not, or nothing may be deleted.
    pub async fn make_room(&mut self, region: &Region) -> bool {
        if region.store.pause.mode().is_some() {
            // A pause stops eviction, so writes must not wait for it.
            region.machine.pressure().give_up();
            return false;
        }
        let asked = || region.machine.pressure().asked();
        let Some((over, victims, freed)) = self.victims(region) else {
            return false;
        };
        self.is_over = over;
        if victims.is_empty() {
            asked().bytes = 0;
            return false;
        }
        let request = Request {
            protocol: 2,
            evicted: victims,
            ..Request::default()
        };
        // After a refusal the keys stay, and may be chosen again.
        let is_done = region.propose(request).await.is_ok();
        let mut asked = asked();
        if is_done && asked.bytes > 0 {
            (asked.bytes, asked.evicted_at) =
                (asked.bytes.saturating_sub(freed), region.events().begun());
        }
        is_done
    }

    /// Returns whether memory is full, the keys to evict, and their bytes. `None` while a writer holds the lock: the next check retries.
    fn victims(&mut self, region: &Region) -> Option<(bool, Vec<EvictedKey>, u64)> {
        let dataset = || region.machine.dataset().try_read_for(LOCK_TIMEOUT);
        let pressure = region.machine.pressure();
        // Keys are also loaded without an entry.
        pressure.check(&*dataset()?);
        let over = pressure.bytes_to_evict().max(pressure.asked().bytes);
        if over == 0 {
            return Some((false, Vec::new(), 0));
        }
        let samples = region.store.config.load().maxmemory_samples as usize;
        let (mut victims, mut freed) = (Vec::new(), 0);
        for _ in 0..SAMPLES_PER_ENTRY {
            let left = over.saturating_sub(freed);
            if left == 0 {
                break;
            }
            let dataset = match dataset() {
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
            freed += sample.iter().map(|victim| victim.bytes).sum::<u64>();
            victims.extend(sample.into_iter().map(|victim| EvictedKey {
                db: victim.db.get().into(),
                key: Bytes::from(victim.key),
            }));
        }
        Some((true, victims, freed))
    }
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
