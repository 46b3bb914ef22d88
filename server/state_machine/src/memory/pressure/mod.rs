//! How far the data exceeds its limit, as seen by the thread that executes an entry. The limit is `maxdisk`, or else a cache's `maxmemory`.
//! Eviction starts as soon as the limit is exceeded, and writers wait when eviction lags behind. The node is *full* when eviction cannot
//! make room.
//!
//! Every replica computes the pressure from the Region's memory before an entry's responses leave. So the pressure is never older than a
//! reply, and a new leader knows it from its first entry on.
//!
//! An oversized value does not count towards the excess. It is evicted by itself, or else makes the node full.
//!
//! The limit applies to the whole node. With several Regions, an entry of one changes the pressure on all of them (`parts`).

mod parts;
mod shares;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use keyspace::dataset::{Dataset, LargeKey, Resource};
use parking_lot::{Mutex, MutexGuard};
use storage::ids::LogIndex;
use tokio::sync::{Notify, watch};

use self::parts::{DOUBT_PARTS, MemorySplit, RegionUsage};
use self::shares::Shares;

/// Writers wait for their shares once the excess is above the limit divided by this, until it has fallen to half of that.
const HIGH_PARTS: u64 = 64;

/// While a move keeps keys in memory twice, memory is full only when the excess is above the limit divided by this.
const MOVING_PARTS: u64 = 8;

/// The memory pressure on one Region. Shared by the threads that execute entries, the eviction, and waiting writers.
pub struct Pressure {
    own: Arc<Gauge>,
    store: Arc<SharedPressure>,
}

#[derive(Default)]
struct Gauge {
    part_bytes: AtomicU64,
    is_full: AtomicBool,
    has_full_follower: AtomicBool,
    /// A copy of [`Shares::is_high`] that is cheap to read.
    is_high: AtomicBool,
    shares: watch::Sender<Shares>,
    /// The size of the last change set.
    released_bytes: AtomicU64,
    /// See [`Pressure::room_of_any_value`]. Stored as its complement, so that the default is no limit.
    value_room_complement: AtomicU64,
    risen: Notify,
    asked: Mutex<Asked>,
}

/// The eviction that a leader does for nodes that have more data than its own node.
#[derive(Default)]
pub struct Asked {
    /// Bytes still to be evicted.
    pub bytes: u64,
    /// The same for the memory of search indexes.
    pub index_bytes: u64,
    /// The last entry that has evicted some of them. A follower that has not executed it would ask for the same bytes twice.
    pub evicted_at: LogIndex,
    /// When a follower last reported that it is full.
    pub full_at: Option<Instant>,
}

#[derive(Default)]
struct SharedPressure {
    regions: Mutex<Vec<RegionPressure>>,
    /// The node exceeds its limit.
    is_over: AtomicBool,
    /// The excess is more than the usual lag of the leaders explains.
    is_far_over: AtomicBool,
    /// It exceeds a limit that is below `maxmemory`, because the process is about to be killed.
    is_over_reduced_limit: AtomicBool,
    /// Makes all Regions drop the objects that do not fit.
    make_room: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

#[derive(Default)]
struct RegionPressure {
    gauge: Arc<Gauge>,
    usage: RegionUsage,
    is_moving: bool,
    /// The blessed keys, and the others that may be evicted.
    keys: (u64, u64),
    oversized: Oversized,
}

/// A Region's values that each exceed the whole limit.
#[derive(Clone, Copy, Default)]
struct Oversized {
    bytes: u64,
    has_evictable: bool,
    has_unevictable: bool,
}

impl Oversized {
    fn among(keys: &[LargeKey]) -> Self {
        let oversized = || keys.iter().filter(|it| it.is_oversized);
        Self {
            bytes: oversized().map(|it| it.victim.bytes).sum(),
            has_evictable: oversized().any(|it| it.is_evictable),
            has_unevictable: oversized().any(|it| !it.is_evictable),
        }
    }
}

/// As in Redis, blessed keys may exceed the limit by a quarter. A few other keys do not count: a writer may add them with each request.
fn is_full_of_blessed(over: u64, limit: u64, (blessed, others): (u64, u64)) -> bool {
    const FEW_KEYS: u64 = 16;
    over > limit / 4 && blessed > 0 && others <= FEW_KEYS
}

impl Default for Pressure {
    fn default() -> Self {
        Self::of(Arc::default(), false)
    }
}

impl Drop for Pressure {
    fn drop(&mut self) {
        self.store
            .regions
            .lock()
            .retain(|it| !Arc::ptr_eq(&it.gauge, &self.own));
    }
}

impl Gauge {
    /// Records that the node is `over` bytes above its `limit`, and that this Region must evict `part`.
    fn set(&self, limit: u64, over: u64, part: u64, is_full: bool) {
        if self.part_bytes.swap(part, Ordering::Relaxed) == 0 && part > 0 {
            self.risen.notify_one();
        }
        self.is_full.store(is_full, Ordering::Relaxed);
        let was_high = self.is_high.load(Ordering::Relaxed);
        let bound = limit / HIGH_PARTS;
        let is_high = !is_full && part > 0 && over > if was_high { bound / 2 } else { bound };
        if is_high || was_high {
            self.shares.send_if_modified(|shares| {
                shares.note_excess(over, bound);
                shares.is_high = is_high;
                self.is_high.store(is_high, Ordering::Relaxed);
                !is_high
            });
        }
    }
}

impl Pressure {
    fn of(store: Arc<SharedPressure>, is_placed: bool) -> Self {
        let mut member = RegionPressure::default();
        member.usage.is_placed = is_placed;
        let own = Arc::clone(&member.gauge);
        store.regions.lock().push(member);
        Self { own, store }
    }

    /// Creates the pressure of another Region of this node.
    pub(crate) fn beside(&self, is_placed: bool) -> Self {
        Self::of(Arc::clone(&self.store), is_placed)
    }

    /// Whether the node has other Regions.
    pub fn is_shared(&self) -> bool {
        Arc::strong_count(&self.store) > 1
    }

    /// Recomputes the pressure. Call it under the lock whenever the data, the limit or the policy may have changed.
    pub fn check(&self, dataset: &Dataset) {
        let (data, large_keys) = (dataset.data_limit(), dataset.large_keys());
        let value_room = match dataset.most_value_bytes() {
            None => u64::MAX,
            Some(most_bytes) if large_keys.is_empty() => most_bytes / 2,
            Some(_) => 0,
        };
        if value_room != self.room_of_any_value() {
            (self.own.value_room_complement).store(!value_room, Ordering::Relaxed);
        }
        if data.max_bytes().is_none() && !self.is_over() {
            return;
        }
        let oversized = Oversized::among(&large_keys);
        if self.is_shared() {
            return self.check_all(dataset, oversized);
        }
        let limit = data.max_bytes().unwrap_or(u64::MAX);
        let over = data.used_bytes().saturating_sub(oversized.bytes);
        let over = over.saturating_sub(limit);
        let is_over = over > 0 || oversized.bytes > 0;
        if is_over || self.is_over() {
            self.store.is_over.store(is_over, Ordering::Relaxed);
            self.note_reduced_limit(dataset, over);
            let part = if over > 0 && dataset.cache().evicts() {
                over + data.spare_bytes()
            } else {
                0
            };
            // A few keys that expire take long to find among many on disk, so new ones could keep coming.
            // In memory, writers that add a few such keys with each request would never find that none is left.
            let are_too_few = || match data.resource {
                Resource::Disk => over > data.evictable_bytes() + limit / DOUBT_PARTS,
                _ => {
                    over > limit / HIGH_PARTS
                        && data.few_evictable_bytes().is_some_and(|it| over > it)
                }
            };
            let is_blessed = || is_full_of_blessed(over, limit, data.blessed_and_other_keys());
            let is_full = over > 0 && (!data.has_victims() || are_too_few() || is_blessed());
            let part = part.max(oversized.has_evictable.into());
            (self.own).set(limit, over, part, is_full || oversized.has_unevictable);
        }
    }

    fn check_all(&self, dataset: &Dataset, oversized: Oversized) {
        let data = dataset.data_limit();
        let exact_bytes = (self.is_high() || self.is_full_here())
            .then(|| data.few_evictable_bytes())
            .flatten();
        let evictable_bytes = exact_bytes.unwrap_or_else(|| data.evictable_bytes());
        let bytes = data.used_bytes().saturating_sub(oversized.bytes);
        // The search for leftovers is slow, and matters only when memory may be full.
        let is_moving = dataset.shard().open().is_some()
            || (evictable_bytes == 0 && self.is_over() && dataset.has_leftovers());
        let mut regions = self.store.regions.lock();
        if let Some(own) = regions
            .iter_mut()
            .find(|it| Arc::ptr_eq(&it.gauge, &self.own))
        {
            own.usage.intake_bytes += bytes.saturating_sub(own.usage.bytes);
            (own.usage.bytes, own.usage.evictable_bytes) = (bytes, evictable_bytes);
            (own.is_moving, own.oversized) = (is_moving, oversized);
            if self.is_over() {
                own.keys = data.blessed_and_other_keys();
            }
        }
        let limit = data.max_bytes().unwrap_or(u64::MAX);
        let split = MemorySplit::new(limit, regions.iter().map(|it| it.usage));
        if split.all.intake_bytes > limit {
            regions.iter_mut().for_each(|it| it.usage.intake_bytes /= 2);
        }
        let over = split.over();
        self.store
            .is_far_over
            .store(split.is_far_over(), Ordering::Relaxed);
        let is_over = over > 0 || regions.iter().any(|it| it.oversized.bytes > 0);
        if self.store.is_over.swap(is_over, Ordering::Relaxed) || is_over {
            self.note_reduced_limit(dataset, over);
            let tolerated = if regions.iter().any(|it| it.is_moving) {
                limit / MOVING_PARTS
            } else {
                0
            };
            let keys =
                (regions.iter()).fold((0, 0), |sum, it| (sum.0 + it.keys.0, sum.1 + it.keys.1));
            let is_full = split.is_full(tolerated)
                || is_full_of_blessed(over, limit, keys)
                || regions.iter().any(|it| it.oversized.has_unevictable);
            for region in regions.iter() {
                let part = split.part(region.usage, data.spare_bytes());
                let part = part.max(region.oversized.has_evictable.into());
                region.gauge.set(limit, over, part, is_full);
            }
        }
    }

    fn note_reduced_limit(&self, dataset: &Dataset, over: u64) {
        let is_over = over > 0 && dataset.capacity().reduced_limit_bytes().is_some();
        (self.store.is_over_reduced_limit).store(is_over, Ordering::Relaxed);
    }

    /// Whether the data must shrink below `maxmemory`, because the process is near the memory limit of its machine or container.
    pub fn is_over_reduced_limit(&self) -> bool {
        self.store.is_over_reduced_limit.load(Ordering::Relaxed)
    }

    /// Whether the node's data exceeds the limit.
    pub fn is_over(&self) -> bool {
        self.store.is_over.load(Ordering::Relaxed)
    }

    /// Whether a node with several Regions exceeds the limit by more than the usual lag of their leaders.
    pub fn is_far_over(&self) -> bool {
        self.store.is_far_over.load(Ordering::Relaxed)
    }

    /// The bytes that any key of the Region can gain without exceeding [`Dataset::most_value_bytes`].
    #[inline]
    pub fn room_of_any_value(&self) -> u64 {
        !self.own.value_room_complement.load(Ordering::Relaxed)
    }

    /// What the followers ask this Region to evict.
    pub fn asked(&self) -> MutexGuard<'_, Asked> {
        self.own.asked.lock()
    }

    /// The bytes that this Region has to evict.
    pub fn bytes_to_evict(&self) -> u64 {
        self.own.part_bytes.load(Ordering::Relaxed)
    }

    /// Sets the function that [`Self::ask_others_for_room`] calls. Only the first call on a node has an effect.
    pub fn on_lack_of_room(&self, make_room: impl Fn() + Send + Sync + 'static) {
        self.store.make_room.get_or_init(|| Box::new(make_room));
    }

    /// Asks the other Regions to drop objects soon, if a store (not a cache) has no room for them.
    pub fn ask_others_for_room(&self) {
        if let Some(make_room) = self.store.make_room.get().filter(|_| self.is_shared()) {
            make_room();
        }
    }

    /// Wakes [`Self::risen`], because the limit or the policy has changed.
    pub fn wake(&self) {
        self.own.risen.notify_one();
    }

    /// Waits until the limit is newly exceeded, or has changed.
    pub async fn risen(&self) {
        self.own.risen.notified().await;
    }

    /// Whether the limit is exceeded and eviction cannot make room, here or on a follower's node.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.is_full_here() || self.has_full_follower()
    }

    /// Whether this node is full.
    #[inline]
    pub fn is_full_here(&self) -> bool {
        self.own.is_full.load(Ordering::Relaxed)
    }

    /// Whether a follower has reported lately that its node is full.
    #[inline]
    pub fn has_full_follower(&self) -> bool {
        self.own.has_full_follower.load(Ordering::Relaxed)
    }

    /// Sets [`Self::has_full_follower`].
    pub fn set_full_follower(&self, is_full: bool) {
        self.own.has_full_follower.store(is_full, Ordering::Relaxed);
    }

    /// Whether writers may have to wait.
    #[inline]
    pub fn is_high(&self) -> bool {
        self.own.is_high.load(Ordering::Relaxed)
    }

    /// Waits until eviction has made room for a request of this size, or cannot.
    pub async fn until_share(&self, request_bytes: u64) {
        let mut asked = 0;
        self.own.shares.send_if_modified(|shares| {
            asked = shares.ask(request_bytes);
            false
        });
        // Cannot fail: `self` owns the sender.
        let _ = self
            .own
            .shares
            .subscribe()
            .wait_for(|it| it.allows(asked))
            .await;
    }

    /// Gives the room that an eviction has made to the writers.
    pub fn note_evicted(&self, bytes: u64) {
        let waiting = self.own.shares.receiver_count();
        self.own.shares.send_modify(|it| it.grant(bytes, waiting));
    }

    /// Notes that the excess grows because old data is counted. The writers do not pay for that.
    pub fn note_old_data(&self) {
        self.own.shares.send_modify(Shares::reset_factor);
    }

    /// Notes the size of a change set of transactions across Regions. It cannot wait for room, so the next hold does.
    pub fn note_release(&self, bytes: u64) {
        self.own.released_bytes.store(bytes, Ordering::Relaxed);
    }

    /// The size that [`Self::note_release`] has noted.
    pub fn last_release_bytes(&self) -> u64 {
        self.own.released_bytes.load(Ordering::Relaxed)
    }

    /// Sets whether this node makes no room soon. Meanwhile no writer waits.
    pub fn set_stalled(&self, is_stalled: bool) {
        self.own
            .shares
            .send_if_modified(|it| std::mem::replace(&mut it.is_stalled, is_stalled) != is_stalled);
    }
}
