//! The page `/metrics`, for Prometheus.
//!
//! Most values exist for INFO and LATENCY anyway, and are read when Prometheus asks. So they add no cost to a command, and a gauge ends
//! with the member that it describes. The transport and the Raft threads count the rest with the `metrics` crate, into `recorder`.
//! `text` writes both. `metrics-exporter-prometheus` takes no finished histograms, and cannot drop the series of a removed node.

mod recorder;
mod text;

use anyhow::anyhow;
use base::stats::{Histogram, LatencyEvent, STAGES, Stats};
use node::health::findings::SUBJECTS;
use node::services::Shared;
use raftstore::Role;
use storage::proto::store::LinkState;

use self::recorder::RECORDER;
use self::text::{Exposition, label};
use super::info::facts::InfoFacts;
use super::info::gather;
use super::info::regions::{RegionFacts, Sharding};

/// Buckets end at these powers of two of microseconds: from 4 µs to 67 s.
const BUCKET_POWERS: std::ops::RangeInclusive<u32> = 2..=26;

/// The name after `tinykv_`, the help, and the value. A name that ends with `_total` is a counter.
type Plain = (&'static str, &'static str, fn(&InfoFacts) -> u64);

#[rustfmt::skip]
const PLAIN: &[Plain] = &[
    ("uptime_seconds", "Time since the process started.", |f| f.uptime_seconds),
    ("clients", "Open connections of clients.", |f| f.clients.connected),
    ("clients_blocked", "Clients that wait in a blocking command.", |f| f.clients.blocked),
    ("clients_limit", "The value of maxclients.", |f| f.settings.maxclients),
    ("connections_total", "Connections accepted.", |f| f.counters.connections_received),
    ("connections_rejected_total", "Connections refused by maxclients.", |f| f.counters.rejected_connections),
    ("clients_evicted_total", "Connections closed by maxmemory-clients.", |f| f.counters.evicted_clients),
    ("clients_received_bytes_total", "Bytes received from clients.", |f| f.counters.net_input_bytes),
    ("clients_sent_bytes_total", "Bytes sent to clients.", |f| f.counters.net_output_bytes),
    ("access_denied_total", "Refused logins and commands.", |f| f.counters.acl_denials.iter().sum()),
    ("log_lines_dropped_total", "Log lines that were dropped because the output was blocked.", |_| os::logging::dropped_lines()),
    ("memory_used_bytes", "Memory used by the data and by the buffers of clients.", InfoFacts::used_bytes),
    ("memory_resident_bytes", "Resident memory of the whole process.", |f| f.memory.resident_bytes),
    ("memory_limit_bytes", "The value of maxmemory; 0 means no limit.", |f| f.settings.maxmemory_bytes),
    ("data_used_bytes", "Size of the data on disk, as maxdisk counts it; 0 without maxdisk.", |f| f.data.used_disk_bytes),
    ("data_limit_bytes", "The value of maxdisk; 0 means no limit.", |f| f.settings.maxdisk_bytes),
    ("keys", "Keys of all databases.", InfoFacts::keys),
    ("keys_in_memory", "Keys that are in memory.", |f| f.data.resident),
    ("keys_expired_total", "Keys deleted because they expired.", |f| f.data.expired_keys),
    ("keys_evicted_total", "Keys deleted to make room.", |f| f.data.evicted_keys),
    ("keys_loaded_total", "Keys read from disk into memory.", |f| f.data.loads),
    ("keys_unloaded_total", "Keys that left memory and stay on disk.", |f| f.data.dropped),
    ("keyspace_hits_total", "Reads that found their key.", |f| f.data.hits),
    ("keyspace_hits_memory_total", "Reads that found their key in memory.", InfoFacts::keyspace_hits_memory),
    ("keyspace_hits_disk_total", "Reads that found their key only on disk.", |f| f.data.disk_hits),
    ("keyspace_misses_total", "Reads that did not find their key.", |f| f.data.misses),
    ("follower_reads_total", "Reads that this node has answered as a follower.", |f| f.counters.follower_reads),
    ("follower_read_backoffs_total", "Times that this follower has fallen back to forwarding all reads to the leader.", |f| f.counters.follower_read_backoffs),
    ("cross_region_transactions_total", "Cross-Region transactions that this node has committed as the coordinator.",
        |f| f.counters.cross_region_transactions),
    ("cross_region_batches_total", "The batches of those transactions.",
        |f| f.counters.cross_region_batches),
    ("cross_region_runs_total", "Runs of those batches, including repeated ones.",
        |f| f.counters.cross_region_runs),
    ("cross_region_waits_total", "Requests that have waited here for a held slot.",
        |f| f.counters.cross_region_waits),
    ("search_indexes", "Search indexes of all databases.", |f| f.data.indexes),
    ("search_memory_bytes", "Memory used by search indexes.", |f| f.data.index_bytes),
    ("search_indexes_building", "Search indexes that this node is building.", |f| f.index_status.backfills),
    ("raft_is_leader", "1 if this node leads.", |f| (f.raft.role == Role::Leader).into()),
    ("raft_has_leader", "1 if this node knows the leader of every Region.", |f| f.rafts().all(|it| it.leader.is_some()).into()),
    ("raft_has_lease", "1 if this node may answer reads on its own.", |f| (f.lease_ns > 0).into()),
    ("raft_term", "The Raft term. It rises with each election.", |f| f.raft.term.get()),
    ("raft_voters", "Members that vote.", |f| f.raft.voters as u64),
    ("raft_level", "The feature level in force.", |f| f.level.0.into()),
    ("raft_hold_upgrade", "1 while this node keeps the feature level from rising.", |f| f.settings.hold_upgrade.into()),
    ("raft_writes_slowed", "1 while this leader slows writes for a member that catches up.",
        |f| f.rafts().any(|it| it.slowed_to.is_some()).into()),
    ("raft_log_bytes", "Size of the log's entries.", InfoFacts::log_bytes),
    ("raft_regions", "Regions of the cluster; 1 without sharding.", |f| f.region_count as u64),
    ("sharding_moving", "1 while slots have yet to move between Regions.", |f| (f.sharding == Sharding::Moving).into()),
    ("raft_last_index", "Index of the last entry of the log.", |f| f.raft.last_index.get()),
    ("raft_commit_index", "Index of the last entry that a majority has.", |f| f.raft.commit_index.get()),
    ("raft_applied_index", "Index of the last entry that was executed.", |f| f.raft.applied_index.get()),
    ("raft_disk_hangs", "1 while a read or write of this node's disk does not return.", |f| f.rafts().any(|it| it.disk_hang_ms > 0).into()),
    ("raft_checkpoint_index", "Index of the last entry that is in a checkpoint.", |f| f.raft.checkpoint_index.get()),
    ("backup_problem", "1 while backups fail or are late.", |f| f.backups.problem.is_some().into()),
    ("backup_failures_total", "Failed attempts to save a backup or the log.", |f| f.backups.state.failures),
    ("backup_last_timestamp_seconds", "Unix time of the newest backup; 0 if there is none.", |f| f.backups.state.last_ms / 1000),
    ("backup_log_timestamp_seconds", "Unix time up to which the log is backed up.", |f| f.backups.state.log_until_ms / 1000),
    ("primary_configured", "1 if REPLICAOF has set a primary.", |f| f.primary.is_some().into()),
    ("primary_link_up", "1 while the link to the primary is up.", |f| f.primary.iter().any(|it| it.state() == LinkState::Up).into()),
    ("replicas", "Redis replicas that are connected to this node.", |f| f.backlog.as_ref().map_or(0, |it| it.replicas.len() as u64)),
    ("memory_only", "1 while all nodes run with memory-only.", |f| f.persistence.memory_only.is_on.into()),
    ("memory_only_resets_total", "Times that the cluster has gone on empty, because a majority had lost its memory.",
        |f| f.persistence.memory_only.resets),
    ("checkpoint_pending_bytes", "Size of the changes that wait for a checkpoint.", |f| f.data.waiting_bytes),
    ("checkpoint_last_timestamp_seconds", "Unix time of the last checkpoint, or else of the start.", |f| f.persistence.last_checkpoint_seconds),
];

/// Name, help and value of a metric with the label `region`.
type OfRegion = (&'static str, &'static str, fn(&RegionFacts) -> u64);

#[rustfmt::skip]
const OF_REGION: &[OfRegion] = &[
    ("region_slots", "Slots that a Region serves.", |r| r.slots as u64),
    ("region_keys", "Keys of a Region.", |r| r.keys().unwrap_or(0)),
    ("region_memory_bytes", "Memory used by the data of a Region.", |r| r.memory_bytes().unwrap_or(0)),
    ("region_is_leader", "1 if this node leads a Region.", |r| (r.raft.role == Role::Leader).into()),
    ("region_term", "The Raft term of a Region.", |r| r.raft.term.get()),
    ("region_commit_index", "Index of a Region's last entry that a majority has.", |r| r.raft.commit_index.get()),
    ("region_applied_index", "Index of a Region's last entry that was executed.", |r| r.raft.applied_index.get()),
];

/// Makes the `metrics` crate count for this page. A handle that was made earlier counts nowhere. Fails if it is called twice.
pub fn start_recording() -> anyhow::Result<()> {
    metrics::set_global_recorder(&RECORDER)
        .map_err(|_| anyhow!("a metrics recorder is already installed"))
}

/// The whole page. Waits for the Region's lock and for the engines.
pub fn render(shared: &Shared) -> String {
    let (mut facts, mut text) = (gather::facts(shared), Exposition::default());
    let was_removed = shared.regions.was_removed();
    if was_removed {
        // A removed node no longer hears from the others, and must not raise alerts about them.
        facts.raft.peers.clear();
        facts.raft.clocks.clear();
        facts.links.clear();
    }
    text.family(
        "raft_removed",
        "1 if this node was removed from its cluster.",
    )
    .plain(u8::from(was_removed));
    for (name, help, value) in PLAIN {
        text.family(name, help).plain(value(&facts));
    }
    text.family("cpu_seconds_total", "CPU time of the process.")
        .plain((facts.cpu.user + facts.cpu.system).as_secs_f64());
    let apply_lag_ms = facts.rafts().map(|it| it.apply_lag_ms).max();
    text.family(
        "raft_apply_lag_seconds",
        "How long this node's oldest committed entry has waited to be applied.",
    )
    .plain(apply_lag_ms.unwrap_or(0) as f64 / 1000.0);
    let commands = facts
        .commands
        .iter()
        .map(|command| (&command.name, command.calls));
    text.family("commands_total", "Commands that this node's clients sent.")
        .by("command", commands);
    text.family("errors_total", "Error replies, by their first word.")
        .by("code", facts.errors.iter().cloned());
    let peers = || facts.raft.peers.iter();
    text.family(
        "raft_member_lag_entries",
        "Entries that a member lacks. Only the leader reports it.",
    )
    .by(
        "store",
        peers().map(|peer| (peer.store, facts.raft.lag_of(peer))),
    );
    text.family(
        "raft_member_apply_lag_seconds",
        "How long a member's oldest committed entry has waited to be applied. Only the leader reports it.",
    )
    .by(
        "store",
        peers().map(|peer| (peer.store, peer.apply_lag_ms as f64 / 1000.0)),
    );
    text.family(
        "raft_member_up",
        "1 if a member answers. Only the leader reports it.",
    )
    .by(
        "store",
        peers().map(|peer| (peer.store, u8::from(peer.active))),
    );
    let clocks = facts.raft.clocks.iter();
    text.family(
        "clock_ahead_seconds",
        "Time by which a member's clock is ahead of this node's; negative if it is behind.",
    )
    .by(
        "store",
        clocks.map(|clock| (clock.peer, clock.ahead_ms as f64 / 1e3)),
    );
    let engines = [
        (
            "kv",
            shared
                .regions
                .each()
                .iter()
                .map(|region| region.data_disk_bytes())
                .sum(),
        ),
        ("raft", shared.regions.root().log_disk_bytes()),
    ];
    text.family("engine_disk_bytes", "Size of a storage engine's files.")
        .by("engine", engines);
    text.family(
        "disk_headroom_bytes",
        "Disk space that is left until writes are refused.",
    )
    .plain(shared.store.reserve.headroom_bytes());
    let expiries = shared.store.tls.expiries();
    text.family(
        "tls_certificate_expiry_timestamp_seconds",
        "Unix time at which this node's server certificate, its client certificate, or their CA expires.",
    )
    .by("certificate", expiries.iter().map(|it| (it.label(), it.unix_seconds)));
    let findings = SUBJECTS
        .iter()
        .map(|(subject, check)| (subject, check(shared).len()));
    text.family(
        "findings",
        "Problems of this node that LATENCY DOCTOR names.",
    )
    .by("subject", findings);
    regions(&facts.regions, &mut text);
    durations(&shared.store.stats, &mut text);
    let others = facts.links.iter().map(|link| link.store.to_string());
    RECORDER.write(&others.collect::<Vec<_>>(), &mut text);
    text.text
}

fn regions(regions: &[RegionFacts], text: &mut Exposition) {
    for (name, help, value) in OF_REGION {
        text.family(name, help).by(
            "region",
            regions.iter().map(|region| (region.id, value(region))),
        );
    }
}

fn durations(stats: &Stats, text: &mut Exposition) {
    let latencies = stats.counts.latencies();
    text.family("slow_commands_total", "Entries added to the slow log.")
        .plain(stats.slow_log.total());
    text.family(
        "read_duration_seconds",
        "Time that the reads of this node's clients took.",
    );
    write_histogram(text, "", &latencies.reads);
    text.family(
        "write_duration_seconds",
        "Time that the writes of this node's clients took.",
    );
    write_histogram(text, "", &latencies.writes);
    text.family(
        "write_stage_duration_seconds",
        "Time that the writes of this node's clients spent in a stage.",
    );
    for (stage, histogram) in STAGES.iter().zip(&latencies.stages) {
        write_histogram(text, &label("stage", stage.name), histogram);
    }
    text.family(
        "event_duration_seconds",
        "Time that fsyncs, checkpoints, compactions, elections and loads of collections took.",
    );
    for event in LatencyEvent::ALL {
        if !matches!(event, LatencyEvent::Command | LatencyEvent::FastCommand) {
            write_histogram(
                text,
                &label("event", event.name()),
                &stats.events.histogram(event),
            );
        }
    }
}

fn write_histogram(text: &mut Exposition, labels: &str, histogram: &Histogram) {
    let seconds = |us: u64| us as f64 / 1e6;
    let bounds_us = BUCKET_POWERS.map(|power| 1 << power);
    let buckets = bounds_us.map(|us| (seconds(us), histogram.count_up_to(us)));
    text.histogram(
        labels,
        buckets,
        seconds(histogram.sum_us()),
        histogram.count(),
    );
}
