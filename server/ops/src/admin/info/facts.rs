//! The state of the node, as the rows of one reply read it.
//!
//! A part that takes a lock, a copy or a system call is read when the first row needs it, and then kept. So a reply costs only what its
//! rows need, and the rows that read one part agree with each other.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Instant, UNIX_EPOCH};

use base::config::Settings;
use base::notify::tracking::Figures;
use base::session::clients::Client;
use base::stats::process::{self, CpuTimes, ProcessMemory};
use base::stats::{Histogram, Latencies, Stats};
use commands::script::Kept;
use keyspace::dataset::DatasetStats;
use node::health::changes;
use node::region::{IndexStatus, Region, Root};
use node::services::backups::BackupFacts;
use node::services::saves::SavesFacts;
use node::services::{Shared, link};
use node::store::counters::Rates;
use os::allocator::Fragmentation;
use raftstore::Status;
use state_machine::MemoryOnlyStatus;
use storage::proto::changes::ChangeFigures;
use storage::proto::store::Primary;
use transport::LinkStatus;

use super::regions::{RegionFacts, Sharding, sum};

/// What the rows of one reply read.
pub(in crate::admin) struct Facts<'s> {
    pub(super) shared: &'s Shared,
    pub(super) settings: Arc<Settings>,
    pub(super) unix_time_us: u64,
    kept: Parts,
}

#[derive(Default)]
struct Parts {
    clients: OnceCell<Vec<Arc<Client>>>,
    client_bytes: OnceCell<u64>,
    tracking: OnceCell<Figures>,
    memory: OnceCell<ProcessMemory>,
    pages: OnceCell<Fragmentation>,
    cpu: OnceCell<CpuTimes>,
    data: OnceCell<(Vec<RegionFacts>, DatasetStats)>,
    scripts: OnceCell<Kept>,
    indexing: OnceCell<IndexStatus>,
    saves: OnceCell<SavesFacts>,
    memory_only: OnceCell<MemoryOnlyStatus>,
    backups: OnceCell<BackupFacts>,
    raft: OnceCell<Status>,
    other_rafts: OnceCell<Vec<Status>>,
    lease_ns: OnceCell<u64>,
    links: OnceCell<Vec<LinkStatus>>,
    primary: OnceCell<Option<Primary>>,
    calls: OnceCell<u64>,
    commands: OnceCell<Vec<CommandCounters>>,
    latencies: OnceCell<Latencies>,
    changes: OnceCell<Vec<ChangeFigures>>,
}

/// One command in `commandstats`.
pub(super) struct CommandCounters {
    /// `get`, `config|set`.
    pub(super) name: &'static str,
    /// Executed.
    pub(super) calls: u64,
    /// Total execution time.
    pub(super) micros: u64,
    /// Refused before it was executed.
    pub(super) rejected: u64,
    /// Executed and answered with an error.
    pub(super) failed: u64,
    /// How long clients waited for it.
    pub(super) latency: Histogram,
}

impl<'s> Facts<'s> {
    pub(in crate::admin) fn of(shared: &'s Shared) -> Self {
        Self {
            shared,
            settings: shared.store.config.snapshot(),
            unix_time_us: UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64,
            kept: Parts::default(),
        }
    }

    pub(super) fn stats(&self) -> &Stats {
        &self.shared.store.stats
    }

    pub(super) fn root(&self) -> &Root {
        self.shared.regions.root()
    }

    /// A figure of each Region of this node.
    pub(super) fn each<T>(&self, read: fn(&Region) -> T) -> impl Iterator<Item = T> {
        let each = self.shared.regions.each();
        each.into_iter().map(move |region| read(&region))
    }

    /// A figure of each client.
    pub(super) fn clients<T>(&self, read: fn(&Client) -> T) -> impl Iterator<Item = T> {
        let all = self.kept.clients.get_or_init(|| self.shared.clients.all());
        all.iter().map(move |client| read(client))
    }

    pub(super) fn count_clients(&self, is_counted: fn(&Client) -> bool) -> u64 {
        self.clients(is_counted).map(u64::from).sum()
    }

    /// Memory of all connections.
    pub(in crate::admin) fn client_bytes(&self) -> u64 {
        *(self.kept.client_bytes).get_or_init(|| self.shared.clients.memory_bytes())
    }

    pub(super) fn tracking(&self) -> &Figures {
        (self.kept.tracking).get_or_init(|| self.shared.store.tracking.figures())
    }

    /// Memory of the process and of the machine.
    pub(in crate::admin) fn memory(&self) -> &ProcessMemory {
        self.kept.memory.get_or_init(process::memory)
    }

    /// `used_memory`: the data set and the buffers of clients.
    pub(in crate::admin) fn used_bytes(&self) -> u64 {
        self.data().memory_bytes + self.scripts().compiled_bytes + self.client_bytes()
    }

    /// The peak of used memory, including the present. A peak that was shown once never falls.
    pub(in crate::admin) fn peak_bytes(&self) -> u64 {
        let (counters, used) = (&self.shared.store.counters, self.used_bytes());
        let peak = &counters.memory_peak_bytes;
        peak.fetch_max(used, Ordering::Relaxed).max(used)
    }

    /// The pages of the keys, as defragmentation has last measured them.
    pub(in crate::admin) fn pages(&self) -> &Fragmentation {
        (self.kept.pages).get_or_init(|| self.stats().defrag.fragmentation())
    }

    /// The memory of the keys' pages, divided by that of the keys. 1 before the first measurement.
    pub(in crate::admin) fn page_ratio(&self) -> f64 {
        self.pages().active_bytes.max(1) as f64 / self.pages().allocated_bytes.max(1) as f64
    }

    pub(super) fn cpu(&self) -> &CpuTimes {
        self.kept.cpu.get_or_init(process::cpu_times)
    }

    /// The Regions that this node has, the Root first. Waits for their locks.
    pub(super) fn regions(&self) -> &[RegionFacts] {
        &self.regions_and_sum().0
    }

    /// The sum over [`Self::regions`]. The counters include Regions that have ended.
    pub(in crate::admin) fn data(&self) -> &DatasetStats {
        &self.regions_and_sum().1
    }

    fn regions_and_sum(&self) -> &(Vec<RegionFacts>, DatasetStats) {
        self.kept.data.get_or_init(|| {
            // Under one lock, so that a Region that is ending counts exactly once.
            let (each, ended) = {
                let ended = self.shared.store.counters.ended_regions.lock();
                (self.shared.regions.each(), ended.clone())
            };
            let regions = Vec::from_iter(each.iter().map(|region| RegionFacts::of(region)));
            let mut data = sum(regions.iter());
            data.add_counts(&ended);
            (regions, data)
        })
    }

    /// The number of keys in all databases.
    pub(in crate::admin) fn keys(&self) -> u64 {
        self.data().keys.iter().sum()
    }

    /// The sum over the Regions that DBSIZE counts. A master of a Redis Cluster reports only the Regions that it leads.
    pub(in crate::admin) fn keyspace(&self) -> DatasetStats {
        let (counts_all, own) = (!self.shared.is_one_of_masters(), self.shared.store.id);
        let regions = self.regions().iter();
        sum(regions.filter(|region| counts_all || region.raft.leader == Some(own)))
    }

    /// Scripts and functions.
    pub(in crate::admin) fn scripts(&self) -> &Kept {
        (self.kept.scripts).get_or_init(|| Kept::of(&self.root().memory()))
    }

    /// The indexes that this node is building.
    pub(super) fn indexing(&self) -> &IndexStatus {
        (self.kept.indexing).get_or_init(|| self.shared.regions.index_status())
    }

    pub(super) fn saves(&self) -> &SavesFacts {
        self.kept.saves.get_or_init(|| self.shared.saves.facts())
    }

    pub(super) fn memory_only(&self) -> &MemoryOnlyStatus {
        (self.kept.memory_only).get_or_init(|| self.shared.regions.memory_only())
    }

    pub(super) fn backups(&self) -> &BackupFacts {
        (self.kept.backups).get_or_init(|| BackupFacts::of(self.shared))
    }

    /// During an import, and while no leader is known: until the first election, and while no majority is reachable.
    pub(super) fn is_loading(&self) -> bool {
        self.raft().leader.is_none() || self.shared.imports.progress().is_some()
    }

    /// The Root's Peer.
    pub(super) fn raft(&self) -> &Status {
        self.kept.raft.get_or_init(|| self.root().status())
    }

    /// The Peers of all Regions, the Root's first.
    pub(super) fn rafts(&self) -> impl Iterator<Item = &Status> {
        let read = || {
            let each = self.shared.regions.each();
            each.iter().skip(1).map(|it| it.status()).collect()
        };
        std::iter::once(self.raft()).chain(self.kept.other_rafts.get_or_init(read))
    }

    /// How long this node may answer reads on its own; `u64::MAX` if unlimited.
    pub(super) fn lease_ns(&self) -> u64 {
        *(self.kept.lease_ns).get_or_init(|| self.root().lease_left_ns())
    }

    pub(super) fn sharding(&self) -> Sharding {
        Sharding::of(&self.root().shard())
    }

    /// The number of Regions in the cluster.
    pub(super) fn region_count(&self) -> u64 {
        1 + self.root().shard().map().regions.len() as u64
    }

    /// The links to the other nodes.
    pub(super) fn links(&self) -> &[LinkStatus] {
        let transport = self.shared.store.transport();
        (self.kept.links).get_or_init(|| transport.map_or_else(Vec::new, |it| it.links()))
    }

    /// Whether Prometheus gets series about other nodes. A removed node no longer hears from them, and must not raise alerts about them.
    pub(super) fn reports_others(&self) -> bool {
        !self.shared.regions.was_removed()
    }

    /// The ids of the nodes whose recorded series Prometheus gets.
    pub(super) fn linked_nodes(&self) -> Vec<String> {
        let links = self.links().iter().filter(|_| self.reports_others());
        links.map(|link| link.store.to_string()).collect()
    }

    /// The Redis server that the cluster copies.
    pub(super) fn primary(&self) -> Option<&Primary> {
        let primary = self.kept.primary.get_or_init(|| link::primary(self.shared));
        primary.as_ref()
    }

    /// The number of commands that clients and scripts have called.
    pub(super) fn calls(&self) -> u64 {
        let count = || self.stats().counts.calls() + self.shared.store.called.calls();
        *self.kept.calls.get_or_init(count)
    }

    /// The rates per second since the last sample. Takes a new sample if that is old enough.
    pub(in crate::admin) fn rates(&self) -> Rates {
        let counters = &self.shared.store.counters;
        counters.rates(Instant::now(), self.calls())
    }

    /// The counters of each command that was used, by clients or by scripts.
    pub(super) fn commands(&self) -> &[CommandCounters] {
        self.kept.commands.get_or_init(|| {
            let (store, entries) = (&self.shared.store, self.shared.registry.entries());
            let times = store.stats.counts.by_id(entries.len());
            let all = entries.iter().zip(times).map(|(entry, times)| {
                let mut figures = store.counters.command(entry.id);
                figures += store.called.command(entry.spec.name);
                CommandCounters {
                    name: entry.spec.name,
                    calls: figures.calls + times.calls,
                    micros: figures.usec + times.shares_ns / 1000,
                    latency: times.latency,
                    rejected: figures.rejected,
                    failed: figures.failed,
                }
            });
            all.filter(|it| it.calls + it.rejected + it.failed > 0)
                .collect()
        })
    }

    /// The error replies to clients and to scripts, by their code.
    pub(super) fn errors(&self) -> BTreeMap<String, u64> {
        let mut errors = self.shared.store.counters.errors();
        for (code, count) in self.shared.store.called.errors() {
            *errors.entry(code).or_default() += count;
        }
        errors
    }

    /// The figures of change streams in each Region of this node.
    pub(super) fn changes(&self) -> &[ChangeFigures] {
        (self.kept.changes).get_or_init(|| changes::of_node(&self.shared.regions))
    }

    pub(super) fn latencies(&self) -> &Latencies {
        (self.kept.latencies).get_or_init(|| self.stats().counts.latencies())
    }
}
