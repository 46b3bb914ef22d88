//! Defragmentation: returns the pages that only a few keys still use. It is local to a node, and changes no data.
//!
//! The *overhead* is the resident memory that the data does not account for. While it does not grow, nothing else is done (`trigger`). A
//! *run* then takes turns between two passes over all keys of all Regions, which share the pages:
//!
//! 1. A census counts the live bytes of each page. The run ends if too little is to be gained.
//! 2. The second pass copies the values out of the sparsest pages. The allocator fills other pages with them.
//!
//! A pass holds a Region's lock for a fraction of a millisecond at a time, and sleeps in between. The more memory is wasted, the less it
//! sleeps, so that it keeps up with clients that make holes quickly.

mod trigger;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use keyspace::dataset::{DefragCursor, DefragStep};
use keyspace::types::Block;
use os::allocator::{self, PageCensus};
use os::{beat, system};
use parking_lot::RwLockWriteGuard;

use self::trigger::{Outcome, Trigger};
use super::Shared;
use crate::region::Region;
use crate::store::StopMode;

/// How often the overhead is checked while it changes. Otherwise it is checked at each [`beat::SLOW`].
const INTERVAL: Duration = Duration::from_millis(100);

/// A smaller change of the overhead counts as none.
const NOISE_BYTES: u64 = 1 << 20;

/// How long a check waits for a Region's lock.
const LOCK_TIMEOUT: Duration = Duration::from_millis(1);

/// A pass sleeps after it has held locks for this long.
const SLICE: Duration = Duration::from_millis(1);

/// One pass moves at most the keys' memory divided by this, or else [`LEAST_MOVED_BYTES`]. It may need that much in addition.
const MOVED_PARTS: u64 = 16;
const LEAST_MOVED_BYTES: u64 = 8 << 20;

/// Watches the overhead, and defragments when it has grown. Never returns.
pub async fn run(shared: Arc<Shared>) {
    let (mut trigger, mut interval, mut last_bytes) = (Trigger::default(), beat::SLOW, 0);
    let stats = &shared.store.stats.defrag;
    loop {
        beat::next(interval).await;
        let Some((overhead_bytes, data_bytes)) = measure(&shared) else {
            continue;
        };
        let changes = std::mem::replace(&mut last_bytes, overhead_bytes).abs_diff(overhead_bytes);
        interval = if changes < NOISE_BYTES {
            beat::SLOW
        } else {
            INTERVAL
        };
        let settings = shared.store.config.load().defrag;
        let threshold_bytes = settings.threshold_bytes(data_bytes);
        let is_requested = stats.is_requested.swap(false, Ordering::Relaxed);
        let is_due = trigger.is_due(
            overhead_bytes,
            threshold_bytes,
            settings.is_on,
            Instant::now(),
        );
        // After a flush, INFO and MEMORY DOCTOR would otherwise keep reporting the waste of keys that are gone.
        let is_outdated =
            stats.fragmentation().reclaimable_bytes > overhead_bytes + threshold_bytes;
        if !(is_due || is_requested || is_outdated) {
            continue;
        }
        let run = Run {
            shared: Arc::clone(&shared),
            least_gain_bytes: if is_requested {
                NOISE_BYTES
            } else {
                threshold_bytes / 2
            },
            is_requested,
            waste_bytes: threshold_bytes,
            overhead_bytes,
            cpu_percent: settings.cpu_percent(threshold_bytes, data_bytes),
            paced: Instant::now(),
            busy: Duration::ZERO,
            unpaid: Duration::ZERO,
        };
        // It fails when the process ends.
        if let Ok((outcome, counted_bytes)) = tokio::task::spawn_blocking(|| run.finish()).await {
            // What has been added since the last census began is not accounted for.
            let left_bytes = measure(&shared).map_or(u64::MAX, |(bytes, _)| bytes);
            trigger.note_run(outcome, left_bytes.min(counted_bytes), Instant::now());
        }
    }
}

/// The overhead, and the memory of the data. `None` while a lock is busy.
fn measure(shared: &Shared) -> Option<(u64, u64)> {
    let used = |region: &Arc<Region>| Some(region.try_memory(LOCK_TIMEOUT)?.memory_used());
    let data_bytes: u64 = shared.regions.each().iter().map(used).sum::<Option<_>>()?;
    let overhead_bytes = system::resident_bytes()?.saturating_sub(data_bytes);
    Some((overhead_bytes, data_bytes))
}

/// A number that changes with each executed entry.
fn log_position(shared: &Shared) -> u64 {
    let regions = shared.regions.each();
    regions.iter().map(|it| it.events().executed().get()).sum()
}

/// The state before a pass that has moved values.
struct LastPass {
    census: PageCensus,
    /// The waste that is left if the pass has freed half of what it aimed at.
    expected_bytes: u64,
    position: u64,
}

impl LastPass {
    /// False if values have only moved from one sparse page to another. Writes may have made new holes meanwhile: by deleting values, or by
    /// replacing them with others of another size, which fill as much memory in other pages.
    fn has_gained(&self, census: &PageCensus, position: u64) -> bool {
        let (before, found) = (self.census.fragmentation(), census.fragmentation());
        let deleted_bytes = before.allocated_bytes.saturating_sub(found.allocated_bytes);
        let new_hole_bytes = match position == self.position {
            true => 0,
            false => deleted_bytes + census.filled_since(&self.census),
        };
        found.reclaimable_bytes <= self.expected_bytes + new_hole_bytes
    }
}

/// One run, on a thread that may block.
struct Run {
    shared: Arc<Shared>,
    /// It ends when less than this can be freed.
    least_gain_bytes: u64,
    /// MEMORY PURGE has asked for it, so it moves values even with `activedefrag no`.
    is_requested: bool,
    /// The waste at the last census, and the overhead when that began.
    waste_bytes: u64,
    overhead_bytes: u64,
    /// Its present speed, and when that was chosen.
    cpu_percent: u32,
    paced: Instant,
    /// The time in which it has held locks.
    busy: Duration,
    /// The part of that time for which it has not slept yet.
    unpaid: Duration,
}

impl Run {
    /// Also returns the overhead at the start of its last census.
    fn finish(mut self) -> (Outcome, u64) {
        let shared = Arc::clone(&self.shared);
        let stats = &shared.store.stats.defrag;
        let mut outcome = Outcome::default();
        let mut last: Option<LastPass> = None;
        let mut counted_bytes = self.overhead_bytes;
        while let Some(census) = self.take_census() {
            let found = census.fragmentation();
            stats.note_fragmentation(found);
            self.waste_bytes = found.reclaimable_bytes;
            self.overhead_bytes = counted_bytes;
            self.choose_speed();
            let left_bytes =
                Some(found.reclaimable_bytes).filter(|it| *it >= self.least_gain_bytes);
            let position = log_position(&shared);
            let has_gained = last.take().map(|it| it.has_gained(&census, position));
            outcome.has_gained |= has_gained == Some(true);
            outcome.left_bytes = left_bytes.unwrap_or(0);
            let settings = shared.store.config.load().defrag;
            if left_bytes.is_none()
                || has_gained == Some(false)
                || !(settings.is_on || self.is_requested)
            {
                break;
            }
            let pages = census.choose((found.allocated_bytes / MOVED_PARTS).max(LEAST_MOVED_BYTES));
            last = Some(LastPass {
                census,
                expected_bytes: found.reclaimable_bytes - pages.reclaimable_bytes / 2,
                position,
            });
            (stats.running_percent).store(self.cpu_percent, Ordering::Relaxed);
            self.pass(
                &mut |block| pages.hold(block.address, block.bytes),
                |step| {
                    let (blocks, keys) = (step.moved_blocks, step.moved_keys);
                    let metrics = &shared.store.stats.metrics;
                    metrics.add("active_defrag_hits", blocks);
                    metrics.add("active_defrag_misses", step.blocks - blocks);
                    metrics.add("active_defrag_key_hits", keys);
                    metrics.add("active_defrag_key_misses", step.keys - keys);
                },
            );
            allocator::release();
            counted_bytes = measure(&shared).map_or(counted_bytes, |(bytes, _)| bytes);
        }
        stats.running_percent.store(0, Ordering::Relaxed);
        allocator::release();
        outcome.busy = self.busy;
        (outcome, counted_bytes)
    }

    /// `None` if the node stops.
    fn take_census(&mut self) -> Option<PageCensus> {
        let mut census = PageCensus::default();
        let mut count = |block: Block| {
            census.add(block.address, block.bytes);
            false
        };
        self.pass(&mut count, drop).then_some(census)
    }

    /// Offers all allocations of all keys to `is_sparse`. Returns false if the node stops.
    fn pass(
        &mut self,
        is_sparse: &mut dyn FnMut(Block) -> bool,
        note: impl Fn(DefragStep),
    ) -> bool {
        let shared = Arc::clone(&self.shared);
        for region in shared.regions.each().iter() {
            let mut next = Some(DefragCursor::default());
            while let Some(cursor) = next {
                let mut dataset = region.machine().change();
                let began = Instant::now();
                let step = dataset.defragment(cursor, is_sparse);
                // Waiting readers and writers go first.
                RwLockWriteGuard::unlock_fair(dataset);
                self.pace(began.elapsed());
                note(step);
                next = step.next;
                if *shared.store.stop.borrow() == StopMode::Now {
                    return false;
                }
            }
        }
        true
    }

    /// What the overhead has grown by since the last census is taken for waste.
    fn choose_speed(&mut self) {
        if let Some((overhead_bytes, data_bytes)) = measure(&self.shared) {
            let waste_bytes =
                (self.waste_bytes + overhead_bytes).saturating_sub(self.overhead_bytes);
            let settings = self.shared.store.config.load().defrag;
            (self.cpu_percent, self.paced) = (
                settings.cpu_percent(waste_bytes, data_bytes),
                Instant::now(),
            );
        }
    }

    /// Sleeps for a step that `took` this long.
    fn pace(&mut self, took: Duration) {
        let metrics = &self.shared.store.stats.metrics;
        metrics.add("total_active_defrag_time", took.as_nanos() as u64);
        self.busy += took;
        self.unpaid += took;
        if self.unpaid >= SLICE {
            if self.paced.elapsed() >= INTERVAL {
                self.choose_speed();
            }
            let percent = self.cpu_percent;
            // A step also seems long if its thread was descheduled.
            let unpaid = std::mem::take(&mut self.unpaid).min(4 * SLICE);
            allocator::collect_own();
            std::thread::sleep(unpaid * (100 - percent) / percent);
        }
    }
}
