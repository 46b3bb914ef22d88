//! Reads the state of the running node into [`InfoFacts`].

use std::sync::atomic::Ordering;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use base::notify::pubsub::Space;
use base::stats::{DefragStats, Measure, process};
use commands::script::{Kept, lua_bytes};
use keyspace::dataset::{CACHE_SETTING, DatasetStats};
use node::health::findings;
use node::services::backups::BackupFacts;
use node::services::members::Topology;
use node::services::settings::differences;
use node::services::{Shared, link};
use raftstore::Status;

use super::facts::{
    ClientFacts, CommandCounters, CounterFacts, DatabaseFacts, DefragFacts, InfoFacts, Persistence,
};
use super::regions::{RegionFacts, Sharding, sum};
use crate::admin::replicas::Replicas;

/// The facts of this moment.
pub fn facts(shared: &Shared) -> InfoFacts {
    let settings = shared.store.config.snapshot();
    // Under one lock, so that a Region that is ending counts exactly once.
    let (each, ended) = {
        let ended = shared.store.counters.ended_regions.lock();
        (shared.regions.each(), ended.clone())
    };
    let root = shared.regions.root();
    let (raft, shard) = (root.status(), root.shard());
    let regions: Vec<_> = each.iter().map(|region| RegionFacts::of(region)).collect();
    let mut data = sum(regions.iter());
    data.add_counts(&ended);
    // A master of a Redis Cluster reports only the keys of the Regions that it leads.
    let is_counted = |region: &&RegionFacts| {
        !shared.is_one_of_masters() || region.raft.leader == Some(shared.store.id)
    };
    let last_checkpoint_ms = each.iter().map(|region| region.last_checkpoint_ms()).min();
    let scripts = Kept::of(&root.memory());
    let saves = shared.saves.facts();
    let config_file = shared
        .store
        .config
        .file()
        .map(|file| file.display().to_string());
    let unix_time = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let (commands, clients) = (commands(shared), clients(shared));
    InfoFacts {
        level: root.level(),
        config_file: config_file.unwrap_or_default(),
        commit: shared.commit,
        run_id: shared.store.run_id.clone(),
        unix_time_us: unix_time.as_micros() as u64,
        uptime_seconds: shared.store.started.elapsed().as_secs(),
        peak_bytes: peak_bytes(
            shared,
            data.memory_bytes + scripts.compiled_bytes + clients.memory_bytes,
        ),
        clients,
        index_status: shared.regions.index_status(),
        cluster_id: shared.store.cluster_id,
        memory: process::memory(),
        defrag: defrag(&shared.store.stats.defrag),
        scripts,
        lua_bytes: lua_bytes(),
        persistence: Persistence {
            is_loading: is_loading(&raft) || shared.imports.progress().is_some(),
            is_checkpointing: regions.iter().any(|region| region.is_checkpointing),
            changes: data.changes.saturating_sub(saves.changes),
            last_checkpoint_seconds: last_checkpoint_ms.unwrap_or(0) / 1000,
            saves,
            imports: shared.imports.facts(),
            memory_only: shared.regions.memory_only(),
        },
        counters: counters(shared, &data, calls(&commands)),
        cpu: process::cpu_times(),
        lease_ns: root.lease_left_ns(),
        waiting_clients: each.iter().map(|region| region.waiting().0).sum(),
        is_cache: root.settings().values.contains_key(CACHE_SETTING),
        differing: differences(shared)
            .iter()
            .map(|found| found.row.name)
            .collect(),
        links: shared
            .store
            .transport()
            .map_or_else(Vec::new, |transport| transport.links()),
        receiving: shared
            .store
            .transport()
            .and_then(|transport| transport.receiving()),
        replicas: Replicas::listed(shared, &raft),
        good_replicas: node::services::good_replicas::count(shared),
        master: shared.says_replica().then(|| master(shared)),
        primary: link::primary(shared),
        masters: link::masters(shared),
        backlog: root.backlog().facts(),
        backups: BackupFacts::of(shared),
        store_id: shared.store.id,
        commands,
        errors: errors(shared),
        crossing_keys: crossing_keys(shared),
        databases: databases(&sum(regions.iter().filter(is_counted))),
        sharding: Sharding::of(&shard),
        region_count: 1 + shard.map().regions.len(),
        shard_replicas: shard.map().replicas,
        missing_copies: findings::missing_copies(shared),
        data,
        regions,
        raft,
        settings,
    }
}

fn clients(shared: &Shared) -> ClientFacts {
    let all = shared.clients.all();
    let buffers = || all.iter().map(|client| client.buffers());
    let largest = |bytes: Option<usize>| bytes.unwrap_or_default() as u64;
    ClientFacts {
        connected: all.len() as u64,
        tracking: shared.store.tracking.figures(),
        subscribed: Space::ALL.map(|space| shared.pubsub.broker.count(space)),
        subscribers: all.iter().filter(|it| it.subscribed.is_any()).count(),
        watching: all.iter().filter(|it| it.watched_keys() > 0).count(),
        blocked: shared.clients.waiting(),
        with_timeout: all
            .iter()
            .filter(|client| client.blocked.has_timeout())
            .count(),
        awaited_keys: shared
            .regions
            .each()
            .iter()
            .map(|region| region.waiting().1)
            .sum(),
        memory_bytes: shared.clients.memory_bytes(),
        largest_input_bytes: largest(buffers().map(|held| held.query + held.query_free).max()),
        largest_output_bytes: largest(buffers().map(|held| held.output).max()),
    }
}

/// The peak of used memory, including `used`. A peak that was shown once never falls.
fn peak_bytes(shared: &Shared, used: u64) -> u64 {
    let peak = &shared.store.counters.memory_peak_bytes;
    peak.fetch_max(used, Ordering::Relaxed).max(used)
}

/// The leader's address; empty if the leader has just been lost.
fn master(shared: &Shared) -> (String, u16) {
    let members = Topology::of(shared);
    members.leader().map_or_else(Default::default, |leader| {
        (leader.host.clone(), leader.port)
    })
}

/// INFO reports `loading` while no leader is known: until the first election, and while no majority is reachable.
fn is_loading(raft: &Status) -> bool {
    raft.leader.is_none()
}

/// Samples the rates per second, so that INFO shows the last second's rates even after a long time without INFO.
pub fn sample_rates(shared: &Shared) {
    shared
        .store
        .counters
        .rates(Instant::now(), calls(&commands(shared)));
}

fn calls(commands: &[CommandCounters]) -> u64 {
    commands.iter().map(|command| command.calls).sum()
}

fn counters(shared: &Shared, data: &DatasetStats, commands_processed: u64) -> CounterFacts {
    let stats = &shared.store.stats;
    let counters = &shared.store.counters;
    let crossing = &shared.regions.coordinator().counts;
    let called = &shared.store.called;
    let rates = counters.rates(Instant::now(), commands_processed);
    let errors_in_scripts: u64 = called.errors().values().sum();
    CounterFacts {
        connections_received: counters.connections_received.load(Ordering::Relaxed),
        commands_processed,
        net_input_bytes: counters.net_input_bytes.load(Ordering::Relaxed),
        net_output_bytes: counters.net_output_bytes.load(Ordering::Relaxed),
        rates,
        syncs: [
            &counters.full_syncs,
            &counters.partial_syncs,
            &counters.refused_partial_syncs,
        ]
        .map(|count| count.load(Ordering::Relaxed)),
        rejected_connections: counters.rejected_connections.load(Ordering::Relaxed),
        evicted_clients: counters.evicted_clients.load(Ordering::Relaxed),
        client_query_buffer_limit_disconnections: counters
            .query_limit_disconnections
            .load(Ordering::Relaxed),
        client_output_buffer_limit_disconnections: counters
            .output_limit_disconnections
            .load(Ordering::Relaxed),
        eviction_exceeded_ms: counters.eviction_exceeded_us.load(Ordering::Relaxed) / 1000,
        error_replies: counters.error_replies.load(Ordering::Relaxed) + errors_in_scripts,
        lazyfree_pending_objects: data.garbage + stats.objects_to_free.load(Ordering::Acquire),
        lazyfreed_objects: stats.objects_freed.load(Ordering::Relaxed),
        keys_to_load: stats.keys_to_load.load(Ordering::Relaxed),
        acl_denials: shared.store.users.log.totals(),
        follower_reads: counters.follower_reads.load(Ordering::Relaxed),
        follower_read_backoffs: counters.follower_read_backoffs.load(Ordering::Relaxed),
        cross_region_transactions: crossing.transactions.load(Ordering::Relaxed),
        cross_region_batches: crossing.batches.load(Ordering::Relaxed),
        cross_region_runs: crossing.runs.load(Ordering::Relaxed),
        cross_region_waits: stats.hold_waits.load(Ordering::Relaxed),
    }
}

/// The counters of each command that was used, by clients or by scripts.
fn commands(shared: &Shared) -> Vec<CommandCounters> {
    let entries = shared.registry.entries();
    let times = shared.store.stats.counts.by_id(entries.len());
    let figures = entries.iter().zip(times).map(|(entry, times)| {
        let mut figures = shared.store.counters.command(entry.id);
        figures += shared.store.called.command(entry.spec.name);
        CommandCounters {
            name: entry.spec.name.to_owned(),
            calls: figures.calls + times.calls,
            micros: figures.usec + times.shares_ns / 1000,
            latency: times.latency,
            rejected: figures.rejected,
            failed: figures.failed,
        }
    });
    figures
        .filter(|command| command.calls + command.rejected + command.failed > 0)
        .collect()
}

/// Error counts of clients and of scripts.
fn errors(shared: &Shared) -> Vec<(String, u64)> {
    let mut errors = shared.store.counters.errors();
    for (code, count) in shared.store.called.errors() {
        *errors.entry(code).or_default() += count;
    }
    errors.into_iter().collect()
}

fn databases(data: &DatasetStats) -> Vec<DatabaseFacts> {
    let used = (0..data.keys.len()).filter(|db| data.keys[*db] > 0);
    let facts = |db: usize| DatabaseFacts {
        index: db as u8,
        keys: data.keys[db],
        expires: data.expires[db],
        avg_ttl_ms: data.avg_ttl_ms[db],
    };
    used.map(facts).collect()
}

fn crossing_keys(shared: &Shared) -> Vec<(Vec<u8>, u64)> {
    const NAMED_KEYS: usize = 5;
    let hot = shared.regions.coordinator().hot_keys();
    let keys = Measure::Requests
        .heaviest(&hot.keys, NAMED_KEYS)
        .into_iter();
    keys.map(|it| (it.name.to_vec(), it.requests)).collect()
}

fn defrag(stats: &DefragStats) -> DefragFacts {
    DefragFacts {
        pages: stats.fragmentation(),
        running_percent: stats.running_percent.load(Ordering::Relaxed),
        busy_ms: stats.busy_ns.load(Ordering::Relaxed) / 1_000_000,
        counts: stats.counts().map(|count| count.load(Ordering::Relaxed)),
    }
}
