//! One node of the simulated world: its disk, its clock, and its running process.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use keyspace::dataset::RECORD_FORMAT;
use keyspace::types::Limits;
use raftstore::clock::Now;
use raftstore::{
    CheckpointHold, Lease, Peer, PeerConfig, ReadLeases, SharedLimits, SharedPriority, UpgradeHold,
};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use storage::engine::memory::MemoryEngine;
use storage::engine::{Durability, Engine, Engines};
use storage::ids::{FIRST_REGION, PeerId, RegionId, StoreId};
use storage::level::Level;
use storage::peer_storage::marks::Boot;
use storage::peer_storage::{PeerStorage, PeerStorageOptions};
use storage::proto::standby::StandbyState;
use storage::proto::store::StoreIdent;

use super::accidents::DiskImage;
use super::process::StoreProcess;
use super::sabotage::{Disk, Fuse};
use super::{Options, Sabotage};

/// Time between two syncs of a log whose entries are not synced one by one.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// The seed of every hash table: one per cluster.
pub(super) const HASH_SEED: [u8; 16] = *b"simulated world!";

/// The number of a machine's first boot.
const FIRST_BOOT: u64 = 100;

/// The id of the simulated cluster, until a promotion.
const CLUSTER_ID: [u8; 16] = [7; 16];

/// How a node stops abruptly, which decides what remains on its disk.
#[derive(Debug)]
pub(super) enum End {
    /// The operating system keeps every write.
    Killed,
    /// Unsynced writes up to a random point may have reached the disk.
    PowerFailed,
    /// Every unsynced write is lost.
    AllUnsyncedLost,
}

/// A node's clock, with its own drift and its own wall-clock offset.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    offset_ns: u64,
    drift_ppm: i64,
    pub(super) wall_offset_ms: i64,
    /// The length of all its stops, and the end of the last one.
    stopped_ns: u64,
    stopped_until_ns: u64,
}

impl Clock {
    fn new(rng: &mut ChaCha8Rng) -> Self {
        Self {
            offset_ns: rng.random_range(1_000_000_000..1_000_000_000_000),
            drift_ppm: rng.random_range(-500..500),
            wall_offset_ms: rng.random_range(-5_000..5_000),
            stopped_ns: 0,
            stopped_until_ns: 0,
        }
    }

    /// Stops both clocks from the world's `time_ns` until `until_ns`.
    pub(super) fn stopped(mut self, time_ns: u64, until_ns: u64) -> Self {
        self.stopped_ns += until_ns.saturating_sub(time_ns.max(self.stopped_until_ns));
        self.stopped_until_ns = until_ns.max(self.stopped_until_ns);
        self
    }

    /// What this node's clocks show at the world's `time_ns`.
    pub(super) fn now(&self, time_ns: u64) -> Now {
        let time_ns = time_ns.max(self.stopped_until_ns) - self.stopped_ns;
        let drift = (time_ns as i64) / 1_000_000 * self.drift_ppm;
        Now {
            monotonic_ns: (self.offset_ns + time_ns).saturating_add_signed(drift),
            wall_ms: Self::right_ms(time_ns).saturating_add_signed(self.wall_offset_ms),
        }
    }

    /// The true wall-clock time at the world's `time_ns`.
    pub(super) fn right_ms(time_ns: u64) -> u64 {
        1_700_000_000_000 + time_ns / 1_000_000
    }
}

/// The tick length, and the heartbeat and election timing of a node's Peers. See [`PeerConfig`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    pub(super) tick_ms: u64,
    pub(super) heartbeat_ticks: usize,
    pub(super) loyalty_ticks: usize,
    pub(super) election_ticks: usize,
}

impl Timing {
    /// Few ticks, and quick elections.
    const QUICK: Self = Self {
        tick_ms: 25,
        heartbeat_ticks: 2,
        loyalty_ticks: 8,
        election_ticks: 12,
    };
}

/// One node.
pub(super) struct Node {
    pub(super) store: StoreId,
    pub(super) kv: BTreeMap<RegionId, Arc<MemoryEngine>>,
    pub(super) raft: Arc<MemoryEngine>,
    pub(super) clock: Rc<Cell<Clock>>,
    pub(super) timing: Timing,
    /// Counts the node's starts.
    incarnation: u64,
    /// The apply worker executes nothing before this time.
    pub(super) applies_from_ns: u64,
    /// How long its store thread stalls when it wakes next.
    pub(super) next_stall_ns: u64,
    pub(super) priority: SharedPriority,
    pub(super) read_leases: ReadLeases,
    /// The level that the installed version supports.
    pub(super) executes: Level,
    pub(super) upgrade_hold: UpgradeHold,
    /// The directive `memory-only`.
    pub(super) memory_only: bool,
    pub(super) process: Option<StoreProcess>,
    /// The duration of a write of the log. If the range is empty, a write takes no time.
    pub(super) write_ns: Range<u64>,
    pub(super) disk_hangs_until_ns: u64,
    /// A test has made its data diverge, so the node is allowed to stop.
    pub(super) is_wrong: bool,
    /// Its apply worker skips the next command, as a bug or faulty memory might.
    pub(super) forgets: bool,
    /// The node has lost its disk once, and must be replaced.
    pub(super) is_lost: bool,
    /// The node belongs to a second cluster.
    pub(super) is_foreign: bool,
    /// Why it has stopped for good, if it has: its disk was lost.
    pub(super) refusal: Option<String>,
    /// The directive `site`.
    pub(super) site: &'static str,
    /// The file `standby`.
    pub(super) standby: StandbyState,
    pub(super) hold: CheckpointHold,
    pub(super) cluster_id: [u8; 16],
    /// Identifies the node's current disk.
    birth: u64,
    /// Decides when the power fails.
    pub(super) fuse: Fuse,
    durability: Durability,
    /// Counts the boots of the node's machine.
    boots: u64,
    /// While the node is down: it may have lost its log's tail.
    pub(super) lost_tail: bool,
    seed: u64,
    /// The cluster's initial members. Empty for a node that joins.
    initial_members: Vec<StoreId>,
    log_retention_bytes: u64,
}

impl Node {
    pub(super) fn new(
        store: StoreId,
        initial_members: Vec<StoreId>,
        options: &Options,
        rng: &mut ChaCha8Rng,
    ) -> Self {
        let (mut clock, read_leases) = (Clock::new(rng), ReadLeases::default());
        if options.has_right_clocks {
            clock.wall_offset_ms = 0;
        }
        read_leases.set(options.read_leases);
        Self {
            store,
            kv: BTreeMap::new(),
            raft: MemoryEngine::new(),
            clock: Rc::new(clock.into()),
            timing: Timing::QUICK,
            incarnation: 0,
            applies_from_ns: 0,
            next_stall_ns: 0,
            priority: SharedPriority::default(),
            read_leases,
            executes: options.executes,
            upgrade_hold: UpgradeHold::default(),
            memory_only: options.memory_only,
            process: None,
            write_ns: 0..options.longest_write_ms * 1_000_000,
            disk_hangs_until_ns: 0,
            is_wrong: false,
            forgets: false,
            is_lost: false,
            is_foreign: false,
            refusal: None,
            site: "",
            standby: StandbyState::default(),
            hold: CheckpointHold::default(),
            cluster_id: CLUSTER_ID,
            birth: rng.random(),
            fuse: Fuse::default(),
            durability: options.durability,
            boots: 0,
            lost_tail: false,
            seed: rng.random(),
            initial_members,
            log_retention_bytes: options.log_retention_bytes,
        }
    }

    pub(super) fn now(&self, time_ns: u64) -> Now {
        self.clock.get().now(time_ns)
    }

    pub(super) fn process(&mut self) -> &mut StoreProcess {
        self.process.as_mut().expect("the node runs")
    }

    fn disk(&self, engine: &Arc<MemoryEngine>, sabotage: Sabotage) -> Arc<Disk> {
        Arc::new(Disk {
            engine: engine.clone(),
            sabotage,
            fuse: self.fuse.clone(),
        })
    }

    /// The engines of a Region. Creates its kv engine if it has none.
    pub(super) fn engines(&mut self, region: RegionId, sabotage: Sabotage) -> Engines {
        let (of_records, of_log) = match sabotage {
            Sabotage::CompactBeyondCheckpoint
            | Sabotage::InstallWithoutMark
            | Sabotage::CallPartialFull
            | Sabotage::KeepOldRecords => (sabotage, Sabotage::None),
            _ => (Sabotage::None, sabotage),
        };
        let kv = Arc::clone(self.kv.entry(region).or_default());
        Engines {
            kv: self.disk(&kv, of_records),
            raft: self.disk(&self.raft, of_log),
        }
    }

    /// A Region whose voters are the cluster's initial members.
    fn initial_region(&self) -> storage::proto::store::Region {
        let peers: Vec<(StoreId, PeerId)> = self
            .initial_members
            .iter()
            .map(|store| (*store, PeerId(store.get())))
            .collect();
        bootstrap_region(&peers)
    }

    /// Starts a process without Regions, and bootstraps the disk.
    pub(super) fn bootstrap(&mut self, time_ns: u64, sabotage: Sabotage) -> storage::Result<()> {
        self.incarnation += 1;
        self.hold = CheckpointHold::default();
        self.hold.follow(&self.standby);
        self.process = Some(StoreProcess::new(
            self.engines(FIRST_REGION, sabotage).raft,
            Duration::from_millis(self.timing.tick_ms),
            (self.durability == Durability::Buffered).then_some(SYNC_INTERVAL),
            self.now(time_ns),
        ));
        let ident = StoreIdent {
            line: 0,
            format: 0,
            cluster_id: self.cluster_id.to_vec().into(),
            store_id: self.store.get(),
            birth: self.birth,
        };
        PeerStorage::bootstrap(
            &self.engines(FIRST_REGION, sabotage),
            &ident,
            &self.initial_region(),
        )
    }

    pub(super) fn storage_options(
        &self,
        snapshots: &Path,
        sabotage: Sabotage,
    ) -> PeerStorageOptions {
        PeerStorageOptions {
            durability: self.durability,
            // With `memory-only`, entries should lose their data soon.
            log_cache_bytes: if self.memory_only { 2 << 10 } else { 64 << 10 },
            snapshot_dir: snapshots.join(self.store.to_string()),
            record_format: RECORD_FORMAT,
            boot: match sabotage {
                Sabotage::IgnorePowerCuts => Boot::new(FIRST_BOOT),
                _ => Boot::new(FIRST_BOOT + self.boots),
            },
        }
    }

    /// Opens the Peer of a Region. An error means that the power has failed.
    pub(super) fn open(
        &mut self,
        region: RegionId,
        replica_id: u64,
        time_ns: u64,
        snapshots: &Path,
        sabotage: Sabotage,
    ) -> storage::Result<Peer> {
        let options = self.storage_options(snapshots, sabotage);
        let storage = match PeerStorage::open(self.engines(region, sabotage), region, options) {
            Err(error) if self.fuse.has_burnt() => return Err(error),
            other => other.expect("the disk holds a consistent state"),
        };
        let lease = Arc::new(Lease::new(self.read_leases.clone()));
        let config = PeerConfig {
            replica_id,
            region,
            peer: PeerId(self.store.get()),
            store: self.store,
            tick_ms: self.timing.tick_ms,
            heartbeat_ticks: self.timing.heartbeat_ticks,
            heartbeat_min_ticks: 1,
            loyalty_ticks: self.timing.loyalty_ticks,
            election_ticks: self.timing.election_ticks,
            seed: self
                .seed
                .wrapping_mul(region.get())
                .wrapping_add(self.incarnation),
            log_retention_bytes: self.log_retention_bytes,
            limits: SharedLimits::new(limits()),
            executes: self.executes,
            upgrade_hold: self.upgrade_hold.clone(),
            identity: self.process().identity.clone(),
            memory_only: self.memory_only,
            priority: self.priority.clone(),
            read_leases: self.read_leases.clone(),
        };
        let now = self.now(time_ns);
        let started = match sabotage {
            // As if it had started long ago.
            Sabotage::ForgetLoyalty => Now {
                monotonic_ns: 0,
                ..now
            },
            _ => now,
        };
        Ok(Peer::new(config, storage, lease, started).expect("raft accepts its state"))
    }

    /// The number of this process's first forwarded request.
    pub(super) fn first_request(&self) -> u64 {
        self.seed.wrapping_add(self.incarnation << 32)
    }

    /// Stops at once.
    pub(super) fn end(&mut self, end: &End, rng: &mut ChaCha8Rng) {
        (self.process, self.disk_hangs_until_ns) = Default::default();
        self.fuse.clear();
        for engine in self.kv.values_mut().chain([&mut self.raft]) {
            *engine = match end {
                End::Killed => engine.kill(),
                End::PowerFailed => engine.power_cut(Some(rng.random())),
                End::AllUnsyncedLost => engine.power_cut(None),
            };
        }
        if matches!(end, End::Killed) {
            return;
        }
        self.boots += 1;
        self.lost_tail |= self.durability == Durability::Buffered;
    }

    /// Replaces a lost disk with an empty one.
    pub(super) fn replace_disk(&mut self, rng: &mut ChaCha8Rng) {
        assert!(self.process.is_none(), "{} runs", self.store);
        self.kv.clear();
        self.raft = MemoryEngine::new();
        self.birth = rng.random();
        self.is_lost = true;
    }

    /// A copy of the disk.
    pub(super) fn copy_disk(&mut self, snapshots: Vec<(PathBuf, Vec<u8>)>) -> DiskImage {
        // A power cut ends the use of an engine, so the node gets a copy too.
        let copy = |engine: &mut Arc<MemoryEngine>| {
            engine.sync().expect("it works");
            let image = engine.power_cut(None);
            *engine = engine.power_cut(None);
            image
        };
        DiskImage {
            kv: self
                .kv
                .iter_mut()
                .map(|(region, engine)| (*region, copy(engine)))
                .collect(),
            raft: copy(&mut self.raft),
            birth: self.birth,
            snapshots,
        }
    }

    /// Replaces the disk with a copy from the first cluster.
    pub(super) fn insert_disk(&mut self, image: DiskImage) {
        assert!(self.process.is_none(), "{} runs", self.store);
        (self.kv, self.raft, self.birth) = (image.kv, image.raft, image.birth);
        (self.is_lost, self.is_foreign, self.refusal) = (false, false, None);
    }
}

/// The Region that a node is bootstrapped with. It has no peers if the node joins.
fn bootstrap_region(peers: &[(StoreId, PeerId)]) -> storage::proto::store::Region {
    use storage::proto::store::{Peer, Region, RegionEpoch};
    Region {
        id: FIRST_REGION.get(),
        start_slot: 0,
        end_slot: storage::ids::SLOT_COUNT.into(),
        epoch: Some(RegionEpoch {
            conf_ver: 1,
            version: 1,
        }),
        peers: peers
            .iter()
            .map(|(store, peer)| Peer {
                replica_id: 0,
                id: peer.get(),
                store_id: store.get(),
            })
            .collect(),
        hash_seed: HASH_SEED.to_vec().into(),
        ..Region::default()
    }
}

/// Small limits, so that a collection of a few elements counts as large.
pub(super) fn limits() -> Limits {
    Limits {
        hash_max_listpack_entries: 8,
        set_max_intset_entries: 6,
        set_max_listpack_entries: 8,
        zset_max_listpack_entries: 8,
        list_max_listpack_size: 10,
        ..Limits::default()
    }
}
