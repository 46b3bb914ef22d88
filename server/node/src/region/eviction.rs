//! Making room in a cache: while its data exceeds `maxmemory` or `maxdisk`, the leader proposes the deletion of keys.
//!
//! Eviction runs concurrently with the commands that fill memory, and starts as soon as an entry exceeds the limit. When it lags behind,
//! each writer waits for its own share ([`super::obstacle::until_room`]). When no key may be evicted, commands that may need memory are
//! refused ([`Region::is_full`]).
//!
//! A cache with `maxdisk` also evicts for the memory of its search indexes. [`Evictor`] chooses the keys for all three limits.
//!
//! In a placed Region, a follower's node may have more data than the leader's. Any follower may have a lower limit, if its process is about to
//! run out of memory. It then reports its excess to the leader. The leader evicts for it, or refuses writes for as long as the follower keeps
//! reporting that nothing may be evicted. A follower that has no room for a snapshot from memory reports the size that would fit.

pub(crate) mod large_values;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use base::stats::metrics::MetricsRecorder;
use keyspace::dataset::{CacheStatus, Dataset, NodeLimits, Resource};
use os::logging::Recurring;
use state_machine::{Eviction, Evictor};
use storage::ids::LogIndex;
use storage::proto::remote::Excess;

use super::Region;
use crate::store::unreadable;

/// After this time, no further sample on disk goes in the entry. Writers wait for it.
const CHOOSING_TIME: Duration = Duration::from_millis(10);

/// A follower asks for at most `maxdisk` divided by this at a time, or `maxmemory` for indexes. It cannot take a request back, if the
/// limit is raised or other Regions begin to evict.
const ASKED_PARTS: u64 = 64;

/// The usual lag of the leaders explains an excess of the indexes of `maxmemory` divided by this.
const INDEX_SLACK_PARTS: u64 = 32;

/// A follower's report that it is full counts for this long. It repeats the report several times meanwhile.
const FULL_REPORT_LASTS: Duration = Duration::from_millis(500);

/// How long a check waits for a writer that holds the lock.
const LOCK_TIMEOUT: Duration = Duration::from_millis(5);

/// Drives a Region's [`Evictor`].
#[derive(Default)]
pub struct EvictionDriver {
    is_over: bool,
    evictor: Evictor,
}

/// For how long memory has exceeded its limit.
#[derive(Default)]
pub struct Exceeded {
    /// The time of the last check, if memory exceeded its limit then.
    last: Option<Instant>,
}

impl Exceeded {
    /// Counts the time since the last check, if memory exceeded its limit then and does so now.
    pub fn check(&mut self, over: bool, now: Instant, metrics: &MetricsRecorder) {
        if let (true, Some(last)) = (over, self.last) {
            let ns = now.duration_since(last).as_nanos() as u64;
            metrics.add("total_eviction_exceeded_time", ns);
        }
        self.last = over.then_some(now);
    }
}

impl Region {
    /// Ready when an entry has exceeded the limit, or at [`Self::wake_eviction`].
    pub async fn until_eviction_is_due(&self) {
        self.machine.pressure().risen().await;
    }

    /// Whether this node's data exceeds its limit.
    pub fn is_over_limit(&self) -> bool {
        self.machine.pressure().is_over()
    }

    /// Whether the data must shrink below `maxmemory`, because the process is about to run out of memory.
    pub fn is_over_reduced_limit(&self) -> bool {
        self.machine.pressure().is_over_reduced_limit()
    }

    /// What the leader should do for this follower: evict some bytes, or refuse writes.
    pub fn excess(&self) -> Option<Excess> {
        let most_data_bytes = self.snapshot_room_bytes.load(Ordering::Relaxed);
        if most_data_bytes > 0 {
            return Some(Excess {
                most_data_bytes,
                ..Excess::default()
            });
        }
        let pressure = self.machine.pressure();
        let is_reduced = pressure.is_over_reduced_limit();
        if !self.is_placed() && !is_reduced {
            return None;
        }
        let executed = self.events().executed().get();
        let maxdisk = self.store.config.load().maxdisk_bytes;
        let bytes = match maxdisk {
            0 => pressure.bytes_to_evict(),
            _ => pressure.bytes_to_evict().min(maxdisk.div_ceil(ASKED_PARTS)),
        };
        let is_full = pressure.is_full_here() && (maxdisk > 0 || is_reduced);
        let bytes = if is_full || is_reduced || pressure.is_far_over() {
            bytes
        } else {
            0
        };
        let index_bytes = self.index_excess().unwrap_or(0);
        let needs_help = is_full || bytes > 0 || index_bytes > 0;
        needs_help.then_some(Excess {
            bytes,
            executed,
            is_on_disk: maxdisk > 0,
            is_full,
            index_bytes,
            most_data_bytes,
        })
    }

    /// The memory that the leader should free in this follower's indexes. `None` without indexes, and while the lock is busy.
    fn index_excess(&self) -> Option<u64> {
        let lock = || self.try_memory(LOCK_TIMEOUT);
        let dataset = self.machine.has_index_memory().then(lock)??;
        let limit = dataset.limit(Resource::Indexes);
        let maxmemory = dataset.limits().maxmemory_bytes;
        let bytes = limit.bytes_to_evict(maxmemory / INDEX_SLACK_PARTS);
        Some(bytes.min(maxmemory / ASKED_PARTS))
    }

    /// Handles the [`Self::excess`] that a follower has reported.
    pub fn on_excess(&self, mut excess: Excess) {
        static FOLLOWER_LACKS_MEMORY: Recurring = Recurring::new();
        if !self.is_placed() {
            FOLLOWER_LACKS_MEMORY.warn(
                "a follower is about to run out of memory, so the cache must hold less than maxmemory",
                "MEMORY DOCTOR on that node shows it",
            );
        }
        if excess.most_data_bytes > 0
            && let Some(dataset) = self.try_memory(LOCK_TIMEOUT)
        {
            excess.bytes = dataset.data_bytes().saturating_sub(excess.most_data_bytes);
            excess.executed = dataset.apply_state().applied_index;
        }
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
            self.wake_eviction();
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
        let limit = |region: &Self| region.try_memory(Duration::ZERO).map(|it| *it.limits());
        if let (Some(own), Some(wanted)) = (limit(self), limit(root))
            && own != wanted
            && let Some(mut dataset) = self.machine.try_change(LOCK_TIMEOUT)
        {
            dataset.set_limits(wanted);
            self.machine.pressure().check(&dataset);
        }
    }

    /// Wakes eviction, because the limit or the policy may have changed.
    pub fn wake_eviction(&self) {
        self.machine.pressure().wake();
    }

    /// Sets whether this node chooses the keys to evict, and whether other nodes dispute its policy. Also returns whether the data exceeds
    /// a cache's limit, but may not be evicted. `None` if the lock is busy.
    pub fn set_cache_role(
        &self,
        leads: bool,
        is_disputed: Option<bool>,
    ) -> Option<(CacheStatus, bool)> {
        let status = |it: &Dataset| {
            let is_kept = it.cache().is_held_back() && it.data_limit().is_exceeded();
            Some((it.cache(), is_kept))
        };
        let dataset = self.try_memory(LOCK_TIMEOUT)?;
        let is_disputed = is_disputed.unwrap_or(dataset.cache().is_disputed);
        if dataset.has_cache_role(leads, is_disputed) {
            return status(&dataset);
        }
        drop(dataset);
        let mut dataset = self.machine.try_change(LOCK_TIMEOUT)?;
        dataset.set_cache_role(leads, is_disputed);
        self.machine.pressure().check(&dataset);
        status(&dataset)
    }
}

impl EvictionDriver {
    /// Whether the data exceeded its limit at the last check.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Stops evicting because this node does not lead, and releases the writes that wait.
    pub fn give_up(&mut self, region: &Region) {
        self.evictor.give_up(&region.machine);
        self.is_over = false;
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
        let has_evicted = self.evict(region, |_| Resource::Indexes).await.is_some();
        self.evict(region, NodeLimits::resource).await.is_some() || has_evicted
    }

    /// One round of eviction for a resource. `None` if no key was deleted.
    async fn evict(
        &mut self,
        region: &Arc<Region>,
        resource: fn(&NodeLimits) -> Resource,
    ) -> Option<()> {
        let limits = region.store.config.load().node_limits();
        let resource = resource(&limits);
        let due = Eviction::due(&region.machine, resource, limits.maxdisk_bytes)?;
        if resource != Resource::Indexes {
            self.is_over = due.bytes > 0;
        }
        let eviction = self.choose(Arc::clone(region), due).await?;
        let request = eviction.request(region.store.config.load().maxmemory_policy);
        let is_executed = region.propose(request).await.is_ok();
        if is_executed && resource == Resource::Indexes {
            region.until_unindexed(&eviction.victims).await;
        }
        eviction.finish(&region.machine, is_executed);
        is_executed.then_some(())
    }

    /// Chooses the victims, on another thread if that reads the disk.
    async fn choose(&mut self, region: Arc<Region>, due: Eviction) -> Option<Eviction> {
        let (reads_disk, mut evictor) = (due.reads_disk(), std::mem::take(&mut self.evictor));
        let choose = move || {
            let (store, began) = (&region.store, Instant::now());
            let samples = store.config.load().maxmemory_samples as usize;
            let is_late = || began.elapsed() >= CHOOSING_TIME;
            let chosen = evictor.choose(&region.machine, due, samples, || store.random(), is_late);
            (chosen.unwrap_or_else(unreadable), evictor)
        };
        let (chosen, evictor) = match reads_disk {
            true => tokio::task::spawn_blocking(choose).await.ok()?,
            false => choose(),
        };
        self.evictor = evictor;
        chosen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_time_between_two_checks_of_full_memory_counts() {
        let (metrics, mut exceeded) = (MetricsRecorder::default(), Exceeded::default());
        let start = Instant::now();
        for (at_us, over) in [(0, true), (5, true), (7, true), (9, false), (20, true)] {
            exceeded.check(over, start + Duration::from_micros(at_us), &metrics);
        }
        let ns = metrics.counter("total_eviction_exceeded_time");
        assert_eq!(ns.load(Ordering::Relaxed), 7000);
    }
}
