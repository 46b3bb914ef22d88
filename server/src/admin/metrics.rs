//! The metrics that are read when Prometheus asks, in its text format.
//!
//! They do not go through the crate `metrics`, which counts the links' traffic. Its histograms keep every value until the next scrape, and
//! its gauges outlive the member or the leadership that they describe.

use std::fmt::{Display, Write as _};

use storage::proto::store::LinkState;

use super::info::facts::Facts;
use super::info::gather;
use crate::dispatch::Shared;
use crate::insight::{Event, Histogram, Insight, STAGES};
use crate::raftstore::Role;

/// Buckets end at these powers of two of microseconds: from 4 µs to 67 s.
const BUCKET_POWERS: std::ops::RangeInclusive<u32> = 2..=26;

/// The name behind `tinykv_`, the help, and the value. A name that ends with `_total` is a counter.
type Plain = (&'static str, &'static str, fn(&Facts) -> u64);

#[rustfmt::skip]
const PLAIN: &[Plain] = &[
    ("uptime_seconds", "Time since the start.", |f| f.uptime_seconds),
    ("clients", "Open connections of clients.", |f| f.clients.connected),
    ("clients_blocked", "Clients whose command waits.", |f| f.clients.blocked),
    ("clients_limit", "maxclients.", |f| f.settings.maxclients),
    ("connections_total", "Connections accepted.", |f| f.counters.connections_received),
    ("connections_rejected_total", "Connections refused by maxclients.", |f| f.counters.rejected_connections),
    ("clients_evicted_total", "Connections closed by maxmemory-clients.", |f| f.counters.evicted_clients),
    ("clients_received_bytes_total", "Bytes from clients.", |f| f.counters.net_input_bytes),
    ("clients_sent_bytes_total", "Bytes to clients.", |f| f.counters.net_output_bytes),
    ("access_denied_total", "Refused logins and commands.", |f| f.counters.acl_denials.iter().sum()),
    ("memory_used_bytes", "Data and buffers of clients.", Facts::used_bytes),
    ("memory_resident_bytes", "The whole process.", |f| f.memory.resident_bytes),
    ("memory_limit_bytes", "maxmemory; 0 is none.", |f| f.settings.maxmemory_bytes),
    ("keys", "Keys of all databases.", Facts::keys),
    ("keys_in_memory", "Keys that are in memory.", |f| f.resident_keys),
    ("keys_expired_total", "Keys removed at their time.", |f| f.counters.expired_keys),
    ("keys_evicted_total", "Keys deleted to make room.", |f| f.counters.evicted_keys),
    ("keys_loaded_total", "Keys read from disk into memory.", |f| f.counters.objects_loaded),
    ("keys_unloaded_total", "Keys that left memory and stay on disk.", |f| f.counters.objects_dropped),
    ("keyspace_hits_total", "Reads that found their key.", |f| f.counters.keyspace_hits),
    ("keyspace_misses_total", "Reads that did not.", |f| f.counters.keyspace_misses),
    ("raft_is_leader", "1 if this node leads.", |f| (f.raft.role == Role::Leader).into()),
    ("raft_has_leader", "1 if this node knows a leader.", |f| f.raft.leader.is_some().into()),
    ("raft_has_lease", "1 if this node may answer reads on its own.", |f| (f.lease_ns > 0).into()),
    ("raft_term", "Rises with each election.", |f| f.raft.term.get()),
    ("raft_voters", "Members that vote.", |f| f.raft.voters as u64),
    ("raft_log_bytes", "Size of the log's entries.", |f| f.raft.log_bytes),
    ("raft_last_index", "The last entry of the log.", |f| f.raft.last_index.get()),
    ("raft_commit_index", "The last entry that a majority has.", |f| f.raft.commit_index.get()),
    ("raft_applied_index", "The last entry executed.", |f| f.raft.applied_index.get()),
    ("raft_checkpoint_index", "The last entry in a checkpoint.", |f| f.raft.checkpoint_index.get()),
    ("backup_problem", "1 while backups fail or are late.", |f| f.backups.problem.is_some().into()),
    ("backup_failures_total", "Failed attempts to save a backup or the log.", |f| f.backups.state.failures),
    ("backup_last_timestamp_seconds", "The newest backup; 0 is none.", |f| f.backups.state.last_ms / 1000),
    ("backup_log_timestamp_seconds", "The log is saved up to this time.", |f| f.backups.state.log_until_ms / 1000),
    ("primary_configured", "1 after REPLICAOF host port.", |f| f.primary.is_some().into()),
    ("primary_link_up", "1 while that server's writes arrive.", |f| f.primary.iter().any(|it| it.state() == LinkState::Up).into()),
    ("replicas", "Replicas of Redis at this node.", |f| f.backlog.as_ref().map_or(0, |it| it.replicas.len() as u64)),
    ("checkpoint_pending_bytes", "Changes that wait for a checkpoint.", |f| f.waiting_bytes),
    ("checkpoint_last_timestamp_seconds", "The last checkpoint, or the start.", |f| f.persistence.last_checkpoint_seconds),
];

/// All of them. Waits for the Region's lock and for the engines.
pub fn render(shared: &Shared) -> String {
    let (facts, mut text) = (gather::facts(shared), Exposition::default());
    for (name, help, value) in PLAIN {
        text.family(name, help).plain(value(&facts));
    }
    text.family("cpu_seconds_total", "CPU time of the process.")
        .plain((facts.cpu.user + facts.cpu.system).as_secs_f64());
    let commands = facts
        .commands
        .iter()
        .map(|command| (&command.name, command.calls));
    text.family("commands_total", "Commands of this node's clients.")
        .by("command", commands);
    text.family("errors_total", "Error replies.")
        .by("code", facts.errors.iter().cloned());
    let peers = || facts.raft.peers.iter();
    text.family(
        "raft_member_lag_entries",
        "Entries that a member lacks; from the leader.",
    )
    .by(
        "store",
        peers().map(|peer| (peer.store, facts.raft.lag_of(peer))),
    );
    text.family("raft_member_up", "1 if a member answers; from the leader.")
        .by(
            "store",
            peers().map(|peer| (peer.store, peer.active.into())),
        );
    let engines = [
        ("kv", shared.engines.kv.disk_bytes()),
        ("raft", shared.engines.raft.disk_bytes()),
    ];
    text.family("engine_disk_bytes", "Files of an engine.")
        .by("engine", engines);
    text.family(
        "disk_headroom_bytes",
        "Free space until writes are refused.",
    )
    .plain(shared.reserve.headroom_bytes());
    durations(shared.machine.insight(), &mut text);
    text.text
}

fn durations(insight: &Insight, text: &mut Exposition) {
    let latencies = insight.counts.latencies();
    text.family("slow_commands_total", "Entries added to the slow log.")
        .plain(insight.slow_log.total());
    text.family("read_duration_seconds", "Reads of this node's clients.")
        .histogram("", &latencies.reads);
    text.family("write_duration_seconds", "Writes of this node's clients.")
        .histogram("", &latencies.writes);
    text.family(
        "write_stage_duration_seconds",
        "The stages of those writes.",
    );
    for (stage, histogram) in STAGES.iter().zip(&latencies.stages) {
        text.histogram(&label("stage", stage.name), histogram);
    }
    text.family(
        "event_duration_seconds",
        "What takes time besides commands.",
    );
    for event in Event::ALL {
        if !matches!(event, Event::Command | Event::FastCommand) {
            text.histogram(
                &label("event", event.name()),
                &insight.events.histogram(event),
            );
        }
    }
}

fn label(name: &str, value: impl Display) -> String {
    // A script can choose the code of its error.
    let value = value
        .to_string()
        .replace('\\', r"\\")
        .replace('"', r#"\""#)
        .replace('\n', r"\n");
    format!(r#"{name}="{value}""#)
}

#[derive(Default)]
struct Exposition {
    text: String,
    /// Of the family that is being written.
    name: &'static str,
}

impl Exposition {
    /// Begins a family. Its type follows from the end of its name.
    fn family(&mut self, name: &'static str, help: &str) -> &mut Self {
        let kind = match name {
            _ if name.ends_with("_total") => "counter",
            _ if name.ends_with("_duration_seconds") => "histogram",
            _ => "gauge",
        };
        self.name = name;
        // Writing to a String does not fail.
        let _ = writeln!(
            self.text,
            "# HELP tinykv_{name} {help}\n# TYPE tinykv_{name} {kind}"
        );
        self
    }

    fn line(&mut self, suffix: &str, labels: &str, value: impl Display) {
        let _ = match labels {
            "" => writeln!(self.text, "tinykv_{}{suffix} {value}", self.name),
            _ => writeln!(
                self.text,
                "tinykv_{}{suffix}{{{labels}}} {value}",
                self.name
            ),
        };
    }

    fn plain(&mut self, value: impl Display) {
        self.line("", "", value);
    }

    fn by(&mut self, name: &str, values: impl IntoIterator<Item = (impl Display, u64)>) {
        for (which, value) in values {
            self.line("", &label(name, which), value);
        }
    }

    fn histogram(&mut self, labels: &str, histogram: &Histogram) {
        let seconds = |us: u64| us as f64 / 1e6;
        let bounds = BUCKET_POWERS.map(|power| {
            (
                label("le", seconds(1 << power)),
                histogram.count_up_to(1 << power),
            )
        });
        for (bound, count) in bounds.chain([(label("le", "+Inf"), histogram.count())]) {
            self.line(
                "_bucket",
                format!("{labels},{bound}").trim_start_matches(','),
                count,
            );
        }
        self.line("_sum", labels, seconds(histogram.sum_us()));
        self.line("_count", labels, histogram.count());
    }
}
