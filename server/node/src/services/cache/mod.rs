//! Whether the cluster is a cache, and the task that evicts its keys ([`crate::region::eviction`]).
//!
//! A store's data is evicted only if the operator agrees. The log records whether the cluster is a cache (`vote`). Until it does,
//! [`keyspace::dataset`] may presume so, and a marker file keeps that presumption across a restart ([`mark`]).
//!
//! In a sharded cluster the Root's leader decides, based on the data of all Regions. The leader of each Region evicts.

pub mod mark;
mod vote;

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use base::config::Settings;
use base::config::kind::{Choice, format_memory};
use futures_util::future::join_all;
use keyspace::dataset::{CACHE_SETTING, CacheStatus, ReceivedValues};
use os::allocator::resident;
use os::beat;
use os::logging::Recurring;
use storage::ids::{FIRST_REGION, RegionId};
use storage::level;
use storage::proto::command::SettingChange;

use super::{Shared, settings};
use crate::region::Region;
use crate::region::eviction::{EvictionDriver, Exceeded};
use crate::rpc::remote::{data_fits, report_excess};
use vote::Vote;

/// The poll interval while memory is full, or eviction is undecided. A new leader must decide before much is written.
const INTERVAL: Duration = Duration::from_millis(10);

/// The poll interval otherwise. An entry that exceeds the limit, or a new limit, triggers a check at once.
const SETTLED_INTERVAL: Duration = Duration::from_millis(100);

/// Keeps the data within its limit, for as long as it is polled.
pub async fn keep_room(shared: &Shared) -> ! {
    shared
        .regions
        .for_each_region(|region| async move { keep_room_in(shared, &region).await })
        .await
}

async fn keep_room_in(shared: &Shared, region: &Arc<Region>) -> ! {
    let (mut state, mut evictor) = (CacheState::default(), EvictionDriver::default());
    let mut leads = false;
    loop {
        // A lapsed lease does not end this role. A follower drops keys from memory, and dropped keys do not count for the limit.
        leads = region.has_leader_duties() || (leads && region.leads());
        let is_known = match region.id() {
            FIRST_REGION => state.update_cache_status(shared, leads).await,
            _ => state.follow_root(shared, region, leads),
        };
        region.expire_report_of_full_follower();
        if region.is_over_reduced_limit() {
            note_lack_of_memory(shared);
        }
        if !region.is_witness() {
            region.snapshot_room_bytes.store(0, Ordering::Relaxed);
        }
        if !leads {
            evictor.give_up(region);
            send_excess(shared, region).await;
        } else if !is_known {
            evictor.hold_back(region);
        }
        if !leads || !is_known || !evictor.make_room(region).await {
            let asks_to_evict = region
                .excess()
                .is_some_and(|it| it.bytes > 0 || it.index_bytes > 0 || it.most_data_bytes > 0);
            let has_maxdisk = shared.store.config.load().maxdisk_bytes > 0;
            let interval = match state.is_settled && !evictor.is_over() && !asks_to_evict {
                true if state.is_plain_store && !has_maxdisk => beat::SLOW,
                true => SETTLED_INTERVAL,
                false => INTERVAL,
            };
            tokio::select! {
                () = beat::next(interval) => {}
                () = region.until_eviction_is_due() => {}
            }
        }
    }
}

/// The receiver of a Region's snapshot from memory. Its values count towards `maxmemory` as they arrive, so a full node evicts keys of its
/// other Regions in time.
pub fn receive_values(shared: &Arc<Shared>, region: RegionId) -> ReceivedValues {
    let (shared, reservation) = (Arc::clone(shared), OnceLock::new());
    ReceivedValues::new(move |bytes| {
        let reserve = || {
            shared
                .regions
                .root()
                .memory()
                .capacity()
                .arrival_reservation()
        };
        reservation.get_or_init(reserve).set(bytes);
        has_room_for_snapshot(&shared, region, bytes)
    })
}

/// Whether the process can hold the `bytes` that a snapshot from memory has brought so far. If not, it asks its leader for a smaller one.
fn has_room_for_snapshot(shared: &Shared, region: RegionId, bytes: u64) -> bool {
    /// The next snapshot must be smaller by this part, because the leader's data grows between two reports.
    const SPARE_PARTS: u64 = 8;
    let budget = resident::cache_budget_bytes(shared.store.config.load().machine_bytes);
    if budget.is_none_or(|budget_bytes| bytes <= budget_bytes) {
        return true;
    }
    if let Some(region) = shared.regions.get(region) {
        (region.snapshot_room_bytes).store(bytes - bytes / SPARE_PARTS, Ordering::Relaxed);
    }
    note_lack_of_memory(shared);
    false
}

/// Records that the data is cut below `maxmemory`, for the log and for MEMORY DOCTOR.
fn note_lack_of_memory(shared: &Shared) {
    static LACKS_MEMORY: Recurring = Recurring::new();
    let (store, machine_mb) = (
        &shared.store,
        shared.store.config.load().machine_bytes >> 20,
    );
    (store.counters.lacked_memory_ms).store(store.time.now_ms(), Ordering::Relaxed);
    LACKS_MEMORY.warn(
        "the process is about to run out of memory, so it holds less data than maxmemory allows. Give the machine or container more memory, or \
         lower maxmemory: see docs/sizing.md",
        format!("its limit is {machine_mb} MB"),
    );
}

async fn send_excess(shared: &Shared, region: &Region) {
    // The primary site evicts nothing for a standby node, which keeps its keys on disk.
    if let Some((excess, leader)) = region.excess().zip(region.leader())
        && !shared.regions.root().members().is_standby(shared.store.id)
    {
        let report = report_excess(region.id(), excess);
        // After a failure, the next check reports it again.
        let _ = tokio::time::timeout(SETTLED_INTERVAL, report.call(&shared.store, leader)).await;
    }
}

/// The state that is kept between checks.
#[derive(Default)]
struct CacheState {
    /// Either no key is ever evicted, or this node chooses the keys to evict.
    is_settled: bool,
    /// Neither this node's policy nor the log asks for a cache.
    is_plain_store: bool,
    /// Whether the marker file is set.
    marked: Option<bool>,
    exceeded: Exceeded,
}

impl CacheState {
    /// Makes a Region follow the Root's limit and decision. Returns false if its keys may not be evicted.
    fn follow_root(&mut self, shared: &Shared, region: &Region, leads: bool) -> bool {
        let root = shared.regions.root();
        region.follow_limit_of(root);
        self.is_settled = region.set_cache_role(leads, None).is_some();
        self.is_plain_store = !shared.store.config.load().maxmemory_policy.evicts();
        // Use the Root's settings: the Region's own copy may be older.
        let settings = root.settings();
        shared.settings.adopted() == settings.version && settings.values.contains_key(CACHE_SETTING)
    }

    /// Brings the data set, the marker file and the log up to date with the role and the votes. False if it is not known yet whether
    /// keys may be evicted.
    async fn update_cache_status(&mut self, shared: &Shared, leads: bool) -> bool {
        self.is_settled = false;
        let is_over = shared
            .regions
            .any(|region| region.is_over_limit() && region.has_leader_duties());
        self.exceeded
            .check(is_over, Instant::now(), &shared.store.stats.metrics);
        let Some(vote) = Vote::count(shared) else {
            return false;
        };
        let is_disputed = vote.disputes();
        let Some((cache, is_kept)) = shared.regions.root().set_cache_role(leads, is_disputed)
        else {
            return vote.is_declared || is_disputed == Some(false);
        };
        // A new cache must be declared at once: a copy of a primary may fill it at once, and end the presumption.
        let awaits_level = !shared.regions.root().machine().has_level(level::PREVIOUS);
        self.is_settled = !(awaits_level && cache.is_presumed())
            && (!cache.is_wanted() || (leads && cache.evicts()));
        self.is_plain_store =
            !vote.is_declared && !shared.store.config.load().maxmemory_policy.evicts();
        if self.marked != Some(cache.evicts()) {
            self.marked = Some(cache.evicts());
            set_mark(shared, cache.evicts()).await;
        }
        if leads
            && !awaits_level
            && let Some(change) = vote.declaration()
            && (change.value.is_none()
                || cache.is_presumed()
                || (cache.is_wanted() && may_become_sharded_cache(shared).await))
        {
            declare(shared, change).await;
        }
        note_held_back(shared, cache, is_kept);
        vote.is_known()
    }
}

/// Whether the cluster is sharded, and either the operator agrees to evict or no data that was written to the store would be lost.
async fn may_become_sharded_cache(shared: &Shared) -> bool {
    let (regions, settings) = (&shared.regions, shared.store.config.snapshot());
    let (_, limit) = settings.cache_limit();
    regions.is_sharded()
        && (settings.evict_stored_data
            || (regions.data_fits(limit).await && fits_on_all_others(shared, limit).await))
}

/// Whether the data fits on all other nodes. Without placed Regions, all nodes have the same data, so none is asked.
async fn fits_on_all_others(shared: &Shared, limit: u64) -> bool {
    if !shared.regions.is_placed() {
        return true;
    }
    let question = data_fits(FIRST_REGION, limit);
    let ask = |store| question.call(&shared.store, store);
    let answers = join_all(shared.store.others().into_iter().map(ask)).await;
    let fits = answers.iter().all(|answer| *answer == Ok(true));
    if !fits {
        tokio::time::sleep(SETTLED_INTERVAL).await;
    }
    fits
}

/// Records for the findings whether this node leads and may not evict data that exceeds its limit.
fn note_held_back(shared: &Shared, cache: CacheStatus, is_kept: bool) {
    let leads = shared.regions.root().leads();
    let was = shared.eviction_is_held_back.load(Ordering::Relaxed);
    // Memory falls below the limit for a moment when objects are dropped. And the Root of a placed cluster has no keys.
    let goes_on = (was || shared.regions.is_placed())
        && cache.is_held_back()
        && shared.store.config.load().maxdisk_bytes == 0
        && shared.regions.any(Region::may_be_cold);
    let is = leads && (is_kept || goes_on);
    shared.eviction_is_held_back.store(is, Ordering::Relaxed);
    if is && !was {
        let (problem, advice) = why_held_back(&shared.store.config.load());
        tracing::warn!("{problem} {advice}");
    }
}

/// Logs whether the cluster is a cache. If that fails, the next check or the next leader tries again.
async fn declare(shared: &Shared, change: SettingChange) {
    let news = match change.value {
        Some(_) => "a cache: keys above its limit are evicted",
        None => "a store: no key is evicted",
    };
    if shared
        .regions
        .root()
        .propose(settings::request(vec![change]))
        .await
        .is_ok()
    {
        tracing::info!("from now on the cluster is {news}");
    }
}

/// Records in the data directory whether its data belongs to a cache.
async fn set_mark(shared: &Shared, is_cache: bool) {
    let dir = shared.store.config.load().dir.clone();
    let marked = tokio::task::spawn_blocking(move || mark::set(&dir, is_cache)).await;
    if let Ok(Err(error)) = marked {
        tracing::warn!("cannot update the file `cache` in the data directory: {error}");
    }
}

/// Returns the problem and the advice for a leader that is configured as a cache, exceeds its limit, and may not evict.
pub fn why_held_back(settings: &Settings) -> (String, String) {
    let (directive, bytes) = settings.cache_limit();
    let limit = format!("{directive} {}", format_memory(bytes));
    let consequence = match settings.maxdisk_bytes {
        0 => "The data grows on disk",
        _ => "Writes are refused",
    };
    let policy = settings.maxmemory_policy.name();
    (
        format!(
            "The data exceeds {limit}, but {policy} evicts nothing, because the cluster is a store. {consequence}."
        ),
        format!(
            "To cut the data down and make it a cache, send CONFIG SET {limit} maxmemory-policy {policy} \
             evict-stored-data yes. To keep all of it, send CONFIG SET maxmemory-policy noeviction."
        ),
    )
}
