//! One node of the simulated world: its disk, its clock, and its running process.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use keyspace::dataset::RECORD_FORMAT;
use keyspace::types::Limits;
use parking_lot::{Mutex, RwLock};
use prost::Message as _;
use raft::eraftpb::{Entry, EntryType};
use raftstore::clock::Now;
use raftstore::{
    ApplyTask, DriverOptions, Lease, Peer, PeerConfig, ReadLeases, SharedLimits, SharedPriority,
    UpgradeHold,
};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use state_machine::{Machine, PendingRequests};
use storage::engine::memory::MemoryEngine;
use storage::engine::{Durability, Engines};
use storage::ids::{FIRST_REGION, LogIndex, PeerId, RegionId, StoreId};
use storage::level::{self, Level};
use storage::peer_storage::marks::Boot;
use storage::peer_storage::{PeerStorage, PeerStorageOptions, is_stub};
use storage::proto::command::RaftCmdRequest;
use storage::proto::store::StoreIdent;

use super::accidents::DiskImage;
use super::client::Outcome;
use super::power::End;
use super::process::StoreProcess;
use super::replica::{Running, Worker, open_dataset};
use super::sabotage::{Disk, Fuse, Sabotage};
use super::world::TICK_MS;

/// Time between two syncs of a log whose entries are not synced one by one.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// The seed of every hash table: one per cluster.
pub(super) const HASH_SEED: [u8; 16] = *b"simulated world!";

/// The number of a machine's first boot.
const FIRST_BOOT: u64 = 100;

/// The id of the simulated cluster.
const CLUSTER_ID: [u8; 16] = [7; 16];

/// Outcomes of operations that callbacks have reported and the world has not yet recorded.
pub(super) type Outcomes = Arc<Mutex<Vec<(u64, Outcome)>>>;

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
    pub(super) fn stop(&mut self, time_ns: u64, until_ns: u64) {
        self.stopped_ns += until_ns.saturating_sub(time_ns.max(self.stopped_until_ns));
        self.stopped_until_ns = until_ns.max(self.stopped_until_ns);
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
        tick_ms: TICK_MS,
        heartbeat_ticks: 2,
        loyalty_ticks: 8,
        election_ticks: 12,
    };
}

/// An applied entry, for the check that all replicas apply the same log.
pub(super) struct AppliedEntry {
    pub(super) index: u64,
    pub(super) term: u64,
    /// `None` for a stub.
    pub(super) data: Option<bytes::Bytes>,
}

impl AppliedEntry {
    pub(super) fn of(entry: &Entry) -> Self {
        Self {
            index: entry.index,
            term: entry.term,
            data: (!is_stub(entry)).then(|| entry.data.clone()),
        }
    }
}

/// One node.
pub(super) struct Node {
    pub(super) store: StoreId,
    pub(super) kv: BTreeMap<RegionId, Arc<MemoryEngine>>,
    pub(super) raft: Arc<MemoryEngine>,
    pub(super) clock: Clock,
    pub(super) timing: Timing,
    /// The Root's replica. A sharded world keeps its replicas itself.
    pub(super) running: Option<Running>,
    /// Counts the node's starts. Events for an earlier start are void.
    pub(super) incarnation: u64,
    pub(super) paused_until_ns: u64,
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
    /// When the store thread wakes next.
    pub(super) wakes_ns: Option<u64>,
    /// The duration of a write of the log. If the range is empty, a write ends within the event that causes it.
    pub(super) write_ns: Range<u64>,
    pub(super) disk_hangs_until_ns: u64,
    /// A test has made its data diverge, so the node is allowed to stop.
    pub(super) is_wrong: bool,
    /// The node has lost its disk once, and must be replaced.
    pub(super) is_lost: bool,
    /// The node belongs to a second cluster.
    pub(super) is_foreign: bool,
    /// Why it has stopped for good, if it has: its disk was lost.
    pub(super) refusal: Option<String>,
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
        retention: u64,
        durability: Durability,
        rng: &mut ChaCha8Rng,
    ) -> Self {
        Self {
            store,
            kv: BTreeMap::new(),
            raft: MemoryEngine::new(),
            clock: Clock::new(rng),
            timing: Timing::QUICK,
            running: None,
            incarnation: 0,
            paused_until_ns: 0,
            applies_from_ns: 0,
            next_stall_ns: 0,
            priority: SharedPriority::default(),
            read_leases: ReadLeases::default(),
            executes: level::NEWEST,
            upgrade_hold: UpgradeHold::default(),
            memory_only: false,
            process: None,
            wakes_ns: None,
            write_ns: 0..0,
            disk_hangs_until_ns: 0,
            is_wrong: false,
            is_lost: false,
            is_foreign: false,
            refusal: None,
            birth: rng.random(),
            fuse: Fuse::default(),
            durability,
            boots: 0,
            lost_tail: false,
            seed: rng.random(),
            initial_members,
            log_retention_bytes: retention,
        }
    }

    pub(super) fn now(&self, time_ns: u64) -> Now {
        self.clock.now(time_ns)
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

    /// Starts from the contents of the disk. An error means that the power has failed again during the start.
    ///
    /// # Panics
    /// When the disk does not hold a consistent state.
    pub(super) fn start(
        &mut self,
        time_ns: u64,
        snapshots: &Path,
        sabotage: Sabotage,
    ) -> storage::Result<()> {
        assert!(self.running.is_none(), "{} runs already", self.store);
        self.bootstrap(time_ns, sabotage)?;
        self.running = Some(self.open(FIRST_REGION, 0, None, time_ns, snapshots, sabotage)?);
        Ok(())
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
        self.process = Some(StoreProcess::new(
            self.engines(FIRST_REGION, sabotage).raft,
            Duration::from_millis(self.timing.tick_ms),
            (self.durability == Durability::Buffered).then_some(SYNC_INTERVAL),
            self.now(time_ns),
        ));
        let ident = StoreIdent {
            line: 0,
            format: 0,
            cluster_id: CLUSTER_ID.to_vec().into(),
            store_id: self.store.get(),
            birth: self.birth,
        };
        PeerStorage::bootstrap(
            &self.engines(FIRST_REGION, sabotage),
            &ident,
            &self.initial_region(),
        )
    }

    /// Opens the replica of a Region. For any Region but the Root, `root` is the Root's replica.
    pub(super) fn open(
        &mut self,
        region: RegionId,
        replica_id: u64,
        root: Option<&Running>,
        time_ns: u64,
        snapshots: &Path,
        sabotage: Sabotage,
    ) -> storage::Result<Running> {
        let options = PeerStorageOptions {
            durability: self.durability,
            // With `memory-only`, entries should lose their data soon.
            log_cache_bytes: if self.memory_only { 2 << 10 } else { 64 << 10 },
            snapshot_dir: snapshots.join(self.store.to_string()),
            record_format: RECORD_FORMAT,
            boot: match sabotage {
                Sabotage::IgnorePowerCuts => Boot::new(FIRST_BOOT),
                _ => Boot::new(FIRST_BOOT + self.boots),
            },
        };
        let storage = match PeerStorage::open(self.engines(region, sabotage), region, options) {
            Err(error) if self.fuse.has_burnt() => return Err(error),
            other => other.expect("the disk holds a consistent state"),
        };
        let kv = Arc::clone(&self.kv[&region]);
        let dataset = open_dataset(region, &kv).expect("the kv engine holds a consistent state");
        let first = self.seed.wrapping_add(self.incarnation << 32);
        let pending_requests = PendingRequests::of(self.store, first);
        let machine = match root {
            None => Machine::new(Arc::new(RwLock::new(dataset))).recognising(pending_requests),
            Some(root) => root
                .machine
                .beside(dataset, pending_requests, replica_id > 0)?,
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
            identity: Default::default(),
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
        let mut worker = Worker::default();
        worker.checked = storage.applied_index();
        let peer = Peer::new(config, storage, lease, started).expect("raft accepts its state");
        let options = DriverOptions {
            active_expire: Arc::new((sabotage != Sabotage::KeepExpiredKeys).into()),
            log_pin: None,
        };
        let event_loop = Rc::clone(&self.process().at(now).event_loop);
        let links = event_loop.borrow_mut().add(peer, machine.clone(), options);
        Ok(Running {
            event_loop,
            region,
            router: links.router,
            link: links.worker,
            replica_id,
            machine,
            turns: Rc::default(),
            kv,
            worker,
        })
    }

    /// Stops at once.
    pub(super) fn end(&mut self, end: &End, rng: &mut ChaCha8Rng) {
        self.lost_tail = self.may_lack_tail();
        self.running = None;
        (self.process, self.wakes_ns, self.disk_hangs_until_ns) = Default::default();
        self.fuse.clear();
        self.paused_until_ns = 0;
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

    /// Whether the node may have lost its log's tail, or will lose it.
    pub(super) fn may_lack_tail(&self) -> bool {
        let running = self.running.as_ref();
        let lost_tail = running.map_or(self.lost_tail, |running| running.peer().may_lack_tail());
        lost_tail || self.durability == Durability::Buffered && self.fuse.is_set()
    }

    /// Replaces a lost disk with an empty one.
    pub(super) fn replace_disk(&mut self, rng: &mut ChaCha8Rng) {
        assert!(self.running.is_none(), "{} runs", self.store);
        self.kv.clear();
        self.raft = MemoryEngine::new();
        self.birth = rng.random();
        self.is_lost = true;
    }

    /// A copy of what is synced on the disk.
    pub(super) fn copy_disk(&mut self, snapshots: Vec<(PathBuf, Vec<u8>)>) -> DiskImage {
        // A power cut ends the use of an engine, so the node gets a copy too.
        let copy = |engine: &mut Arc<MemoryEngine>| {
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
        assert!(self.running.is_none(), "{} runs", self.store);
        (self.kv, self.raft, self.birth) = (image.kv, image.raft, image.birth);
        (self.is_lost, self.is_foreign, self.refusal) = (false, false, None);
    }

    pub(super) fn applied(&self) -> LogIndex {
        self.running
            .as_ref()
            .map_or(LogIndex(0), |running| running.peer().applied())
    }
}

/// The Region that a node is bootstrapped with. It has no peers if the node joins.
fn bootstrap_region(peers: &[(StoreId, PeerId)]) -> storage::proto::store::Region {
    use storage::proto::store::{Peer, Region, RegionEpoch};
    Region {
        stores: Vec::new(),
        next_store_id: 0,
        observers: Vec::new(),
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
    }
}

/// The entries of a task, in the form in which the checker compares them across replicas.
pub(super) fn entries_of(task: &ApplyTask) -> Vec<AppliedEntry> {
    (task.entries.iter())
        .map(|committed| AppliedEntry::of(&committed.entry))
        .collect()
}

/// Empties the first entry that has commands and no callback. Returns false if there is no such entry.
pub(super) fn lose_command(task: &mut ApplyTask) -> bool {
    let lost = task.entries.iter_mut().find(|committed| {
        let entry = &committed.entry;
        let has_requests = RaftCmdRequest::decode(entry.data.clone())
            .is_ok_and(|request| !request.requests.is_empty());
        entry.get_entry_type() == EntryType::EntryNormal
            && has_requests
            && committed.callbacks.is_empty()
    });
    lost.map(|committed| committed.entry.data.clear()).is_some()
}

/// Makes this replica draw different random numbers from the others.
pub(super) fn draw_anew(task: &mut ApplyTask, store: StoreId) {
    for committed in &mut task.entries {
        let entry = &mut committed.entry;
        if entry.get_entry_type() != EntryType::EntryNormal || entry.data.is_empty() {
            continue;
        }
        let mut request = RaftCmdRequest::decode(entry.data.clone()).expect("an entry");
        if let Some(header) = &mut request.header {
            header.seed ^= store.get();
        }
        entry.data = request.encode_to_vec().into();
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
