//! Opens the engines and the data of a node, and starts its Peers.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::Context;
use base::config::{AppendFsync, Settings};
use base::process::folders;
use base::process::{open_files, privacy};
use base::stats::{LatencyEvent, Stats};
use keyspace::dataset::{Dataset, DatasetOptions, FlushedRecords, RECORD_FORMAT};
use node::services::cache;
use ops::cluster::directory::{self, Contents};
use ops::cluster::identity;
use os::allocator;
use raftstore::{
    CheckpointHold, LogPin, OpenDataset, PeerConfig, ReadLeases, RegionThreads, SharedIdentity,
    SharedLimits, SharedPriority, StoreOptions, StoreThread, UpgradeHold, boot,
};
use state_machine::Machine;
use storage::dirs;
use storage::engine::lsm::{LsmEngine, LsmOptions, SharedCache};
use storage::engine::reserve::Reserve;
use storage::engine::{Durability, Engine, Engines};
use storage::ids::{FIRST_REGION, PeerId, RegionId, StoreId};
use storage::level;
use storage::peer_storage::{PeerStorage, PeerStorageOptions};

use super::links::StoreLinks;

/// Length of Raft's tick. Heartbeats and election time-outs are multiples of it.
const TICK_MS: u64 = 10;

/// Entries kept in memory for followers that are a little behind.
const LOG_CACHE_BYTES: usize = 4 << 20;

/// With `maxmemory`, the block cache takes at most `maxmemory` divided by this. Cold keys are read through that cache.
const BLOCK_CACHE_PARTS: u64 = 8;
/// The divisor of `maxmemory` for the cache of log entries.
const LOG_CACHE_PARTS: u64 = 32;
/// `maxmemory` shrinks neither cache below this size.
const MIN_CACHE_BYTES: u64 = 1 << 20;

/// The log's engine has few tables. It may hold open the total number of tables divided by this.
const LOG_PART_OF_TABLES: usize = 8;

/// A collection with at least this many elements takes milliseconds to load. So it is loaded before its command, without the lock.
const PRELOAD_FROM_ELEMENTS: u64 = 4096;

/// A command that visits more small elements than this runs without the lock. This many take about 10 ms.
const LONGEST_WORK: u64 = 50_000;

/// Limits a cache of `bytes` to `maxmemory` divided by `parts`, if `maxmemory` is set.
fn part_of_memory(settings: &Settings, bytes: u64, parts: u64) -> u64 {
    match settings.maxmemory_bytes / parts {
        0 => bytes,
        part => bytes.min(part.max(MIN_CACHE_BYTES)),
    }
}

/// Creates the data directory if needed, and reserves disk space there.
pub(super) fn open_reserve(settings: &Settings) -> anyhow::Result<Arc<Reserve>> {
    let dir = &settings.dir;
    dirs::make(dir).with_context(|| cannot_create(settings))?;
    let reserve = match settings.is_disposable {
        true => Reserve::open_empty(dir),
        false => Reserve::open(dir),
    };
    Ok(Arc::new(reserve.with_context(|| {
        format!("cannot reserve disk space in {}", dir.display())
    })?))
}

fn cannot_create(settings: &Settings) -> String {
    format!(
        "cannot create the data directory {}",
        settings.dir.display()
    )
}

/// What the kv engines of all Regions share.
pub(super) struct KvEngines {
    cache: SharedCache,
    /// The tables that all engines may hold open.
    tables: usize,
    reserve: Arc<Reserve>,
    stats: Arc<Stats>,
}

/// Opens the Root's engines. No engine is created or changed if the data directory is incomplete.
pub(super) fn open_engines(
    settings: &Settings,
    contents: Contents,
    obsolete: &FlushedRecords,
    kv: &KvEngines,
) -> anyhow::Result<Engines> {
    let raft = LsmOptions {
        open_tables: kv.tables / LOG_PART_OF_TABLES,
        unsynced_tail: settings.appendfsync != AppendFsync::Always,
        zeros_ahead: settings.appendfsync == AppendFsync::Always,
        reserve: Some(Arc::clone(&kv.reserve)),
        before_rest: allocator::collect_own,
        ..LsmOptions::raft()
    };
    let open_raft = || open_engine(&directory::of_log(settings), raft.clone());
    let open_kv = || kv.open(settings, FIRST_REGION, 1, obsolete);
    let raft = contents.has_log.then(open_raft).transpose()?;
    let mut data = None;
    if let Some(raft) = &raft {
        directory::check_data(settings, contents, raft.as_ref())?;
    } else if contents.has_data {
        directory::check_without_log(settings, data.insert(open_kv()?).as_ref())?;
    }
    privacy::make_directories(settings).with_context(|| cannot_create(settings))?;
    Ok(Engines {
        kv: data.map_or_else(open_kv, Ok)?,
        raft: raft.map_or_else(open_raft, Ok)?,
    })
}

fn open_engine(path: &Path, options: LsmOptions) -> anyhow::Result<Arc<dyn Engine>> {
    let engine = LsmEngine::open(path, options)
        .with_context(|| format!("cannot open {}", path.display()))?;
    Ok(Arc::new(engine))
}

impl KvEngines {
    pub(super) fn new(settings: &Settings, reserve: &Arc<Reserve>, stats: &Arc<Stats>) -> Self {
        Self {
            cache: SharedCache::default(),
            tables: open_files::for_tables(settings) as usize,
            reserve: Arc::clone(reserve),
            stats: Arc::clone(stats),
        }
    }

    /// Opens the engine of a Region's records. The node is going to have at least `planned` Regions.
    pub(super) fn open(
        &self,
        settings: &Settings,
        region: RegionId,
        planned: usize,
        obsolete: &FlushedRecords,
    ) -> anyhow::Result<Arc<dyn Engine>> {
        let obsolete = obsolete.clone();
        let regions = planned.max(1 + folders::listed(&settings.dir)?.len());
        let kv = LsmOptions {
            open_tables: open_files::for_region(
                settings,
                self.tables - self.tables / LOG_PART_OF_TABLES,
                regions,
            ),
            shared_cache: Some(self.cache.clone()),
            cache_bytes: part_of_memory(
                settings,
                settings.block_cache_size_bytes,
                BLOCK_CACHE_PARTS,
            ),
            obsolete: Some(Arc::new(move |key, value| obsolete.is_obsolete(key, value))),
            reserve: Some(Arc::clone(&self.reserve)),
            stopwatch: Some(self.stats.stopwatch(LatencyEvent::Compaction)),
            read_timer: Some(self.stats.read_timer()),
            before_rest: allocator::collect_own,
            ..LsmOptions::kv()
        };
        open_engine(&directory::of_data(settings, region), kv)
    }
}

pub(super) fn open_dataset(
    region: RegionId,
    engines: &Engines,
    settings: &Settings,
    obsolete: &FlushedRecords,
) -> OpenDataset {
    let options = DatasetOptions {
        limits: settings.node_limits(),
        preload_from_elements: PRELOAD_FROM_ELEMENTS,
        longest_work: LONGEST_WORK,
        hash_seed: [0; 16],
    };
    let (obsolete, engines) = (obsolete.clone(), engines.clone());
    Arc::new(move |values| {
        let options = DatasetOptions {
            hash_seed: identity::hash_seed_of(&engines, region)?,
            ..options.clone()
        };
        let mut dataset = Dataset::open_with(region, Arc::clone(&engines.kv), options, values)?;
        dataset.set_obsolete(obsolete.clone());
        Ok(dataset)
    })
}

/// Opens a Region's dataset. If it `is_new` and empty, it can be a cache without `evict-stored-data`.
pub(super) fn first_dataset(
    open: &OpenDataset,
    settings: &Settings,
    is_new: bool,
) -> storage::Result<Dataset> {
    let mut dataset = open(None)?;
    dataset.agree_to_evict(settings.evict_stored_data);
    if (is_new && dataset.is_empty()) || cache::mark::is_set(&settings.dir) {
        dataset.presume_cache();
    }
    Ok(dataset)
}

/// Refuses `memory-only` if the Root's data shows a use that needs the keys on disk.
pub(super) fn check_memory_only(settings: &Settings, root: &Dataset) -> anyhow::Result<()> {
    let of_cluster = |name| root.catalog().settings().get(name);
    let conflicts = [
        (
            root.primary().is_some(),
            "copies a primary",
            "REPLICAOF NO ONE",
        ),
        (
            of_cluster("maxdisk").is_some_and(|it| it.value != "0"),
            "has maxdisk",
            "RAFT.CLUSTER SET maxdisk 0",
        ),
        (
            of_cluster("backup-url").is_some_and(|it| !it.value.is_empty()),
            "has backup-url",
            "RAFT.CLUSTER UNSET backup-url",
        ),
    ];
    if let Some((_, what, command)) = conflicts
        .iter()
        .find(|(is_so, ..)| settings.memory_only && *is_so)
    {
        anyhow::bail!(
            "memory-only does not work while the cluster {what}, which needs the keys on disk: start without it, and send {command} first"
        );
    }
    Ok(())
}

/// The store thread, and what all its Peers share.
pub(super) struct Opener {
    pub(super) store: StoreId,
    pub(super) thread: StoreThread,
    pub(super) links: Arc<StoreLinks>,
    pub(super) active_expire: Arc<AtomicBool>,
    pub(super) limits: SharedLimits,
    pub(super) priority: SharedPriority,
    pub(super) read_leases: ReadLeases,
    pub(super) upgrade_hold: UpgradeHold,
    pub(super) identity: SharedIdentity,
    pub(super) reserve: Arc<Reserve>,
    checkpoint_hold: CheckpointHold,
    /// Every log gets a sibling of it, because backups can be turned on at any time.
    log_pin: LogPin,
}

/// Opens a Region's log, and finishes the installation of a snapshot if a crash has interrupted one. Call it before `first_dataset`.
pub(super) fn open_storage(
    region: RegionId,
    engines: &Engines,
    settings: &Settings,
) -> storage::Result<PeerStorage> {
    let always = settings.appendfsync == AppendFsync::Always;
    let options = PeerStorageOptions {
        durability: if always {
            Durability::Synced
        } else {
            Durability::Buffered
        },
        log_cache_bytes: part_of_memory(settings, LOG_CACHE_BYTES as u64, LOG_CACHE_PARTS) as usize,
        snapshot_dir: identity::snapshot_dir(&settings.dir),
        boot: boot::present(),
        record_format: RECORD_FORMAT,
    };
    PeerStorage::open(engines.clone(), region, options)
}

impl Opener {
    /// Starts the store thread.
    pub(super) fn start(
        settings: &Settings,
        store: StoreId,
        raft: &Arc<dyn Engine>,
        reserve: Arc<Reserve>,
        checkpoint_hold: CheckpointHold,
    ) -> std::io::Result<Self> {
        let (links, tick) = (StoreLinks::new()?, Duration::from_millis(TICK_MS));
        let sync_interval =
            (settings.appendfsync == AppendFsync::EverySecond).then(|| Duration::from_secs(1));
        Ok(Self {
            store,
            thread: StoreThread::start(
                Arc::clone(raft),
                Arc::clone(&reserve),
                tick,
                sync_interval,
                Arc::clone(&links) as _,
                Arc::clone(&links.poller),
            )?,
            links,
            active_expire: Arc::new(AtomicBool::new(true)),
            limits: entry_limits(settings),
            priority: SharedPriority::new(settings.priority()),
            read_leases: ReadLeases::default(),
            upgrade_hold: UpgradeHold::new(settings.hold_upgrade),
            identity: SharedIdentity::default(),
            log_pin: LogPin::default(),
            checkpoint_hold,
            reserve,
        })
    }

    /// Starts a Region's Peer, with `replica_id` as its replica id. Messages from other nodes reach it from now on.
    pub(super) fn start_peer(
        &self,
        settings: &Settings,
        (storage, replica_id): (PeerStorage, u64),
        machine: &Machine,
        open: OpenDataset,
    ) -> anyhow::Result<RegionThreads> {
        let region = storage.region_id();
        let ticks = |ms: u64| (ms / TICK_MS).max(1) as usize;
        let config = PeerConfig {
            region,
            replica_id,
            peer: PeerId(self.store.get()),
            store: self.store,
            tick_ms: TICK_MS,
            heartbeat_ticks: ticks(settings.heartbeat_interval_ms),
            heartbeat_min_ticks: ticks(settings.heartbeat_interval_min_ms),
            loyalty_ticks: ticks(settings.election_timeout_min_ms),
            election_ticks: ticks(settings.election_timeout_ms),
            seed: identity::random_u64()?,
            log_retention_bytes: settings.raft_log_retention_bytes,
            limits: self.limits.clone(),
            executes: level::NEWEST,
            upgrade_hold: self.upgrade_hold.clone(),
            identity: self.identity.clone(),
            memory_only: settings.memory_only,
            priority: self.priority.clone(),
            read_leases: self.read_leases.clone(),
        };
        let options = StoreOptions {
            reserve: Arc::clone(&self.reserve),
            checkpoint_bytes: settings.checkpoint_size_bytes as usize,
            checkpoint_interval: Duration::from_millis(settings.checkpoint_interval_ms),
            log_pin: Some(self.log_pin.sibling()),
            checkpoint_hold: self.checkpoint_hold.clone(),
            active_expire: Arc::clone(&self.active_expire),
        };
        let threads = self
            .thread
            .add(config, options, storage, machine.clone(), open)?;
        self.links.add(region, threads.router());
        Ok(threads)
    }
}

fn entry_limits(settings: &Settings) -> SharedLimits {
    let limits = SharedLimits::new(settings.entry_limits());
    limits.set_series(&settings.series);
    limits
}
