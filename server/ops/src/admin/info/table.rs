//! The table of statistics: every field of INFO, in the order of the reply, and every metric of Prometheus.
//!
//! A new counter takes a row `counter("name")`, and a call of `stats.metrics.add` with that name. With `.metric`, Prometheus gets it too.
//!
//! A field has Redis's name if it means the same as in Redis. A field for something that TinyKV lacks is left out. It is reported as 0
//! instead if monitoring expects the field and 0 is true.

use std::sync::atomic::Ordering::{Acquire, Relaxed};

use base::config::kind::Choice;
use base::notify::pubsub::Space;
use base::process::{supervisor, version};
use base::stats::process;
use commands::script::lua_bytes;
use keyspace::dataset::CACHE_SETTING;
use node::health::findings;
use node::region::Region;
use node::services::standby::{StandbyFigures, StandbyStatus};
use raftstore::{EXPIRE_ROUNDS_PER_SECOND, Role};
use storage::proto::store::LinkState;

use super::exposition::MetricKind::{Counter, Histogram};
use super::facts::Facts;
use super::fields::{self, percent, seconds, yes};
use super::regions::Sharding;
use super::row::{
    Row, Section, bytes, counter, family, fixed, flag, group, metric, number, recorded, section,
    text, timer,
};
use super::{changes, replication, samples};
use crate::cluster::record::shown_identity;

/// The sections of INFO.
#[rustfmt::skip]
pub(super) static SECTIONS: &[Section] = &[
    section("Server", SERVER),
    section("Clients", CLIENTS),
    section("Memory", MEMORY),
    section("Persistence", PERSISTENCE),
    section("Stats", STATS),
    section("Replication", &[group(replication::write)]),
    section("CPU", CPU),
    section("Modules", &[group(fields::modules)]),
    section("Search", SEARCH),
    section("Commandstats", &[group(|f, text| fields::commands(f.commands(), text))]).on_request(),
    section("Errorstats", &[group(fields::errors)]),
    section("Latencystats", &[group(fields::latencies)]).on_request(),
    section("Cluster", &[flag("cluster_enabled", |f| f.settings.cluster_enabled)]),
    section("Keyspace", &[group(|f, text| fields::databases(&f.keyspace(), text))]),
    section("Raft", RAFT),
    section("Changes", CHANGES),
];

/// All rows.
pub(in crate::admin) fn rows() -> impl Iterator<Item = &'static Row> {
    SECTIONS.iter().flat_map(|it| it.rows).chain(NOT_IN_INFO)
}

#[rustfmt::skip]
const CHANGES: &[Row] = &[
    number("change_rules", |f| f.root().settings().change_rules.len() as u64),
    group(changes::fields),
    family("change_stream_max_length", "The MAXLEN of a change stream's rule.",
        |f, page| changes::samples(f, page, |rule, _| Some(rule.max_len))),
    family("change_stream_length", "Records in a change stream.",
        |f, page| changes::samples(f, page, |_, it| it.has_stream.then_some(it.length))),
    family("change_stream_lag", "Records that the slowest consumer group has not been given yet.",
        |f, page| changes::samples(f, page, |_, it| it.has_stream.then_some(it.lag))),
    family("change_stream_trimmed_unread_total", "Records that were trimmed before the slowest consumer group got them.",
        |f, page| changes::samples(f, page, |_, it| it.has_stream.then_some(it.trimmed_unread))),
    family("change_stream_dropped_total", "Records that were dropped, because the key of the stream has another type or no IDs left.",
        |f, page| changes::samples(f, page, |_, it| it.has_stream.then_some(it.dropped))),
    family("change_stream_outbox_bytes", "Records in this node's Regions that wait for the Region of their stream.",
        |f, page| changes::samples(f, page, |_, it| Some(it.outbox_bytes))),
];

#[rustfmt::skip]
const SERVER: &[Row] = &[
    text("redis_version", |f| version::redis_version(f.root().level()).into()),
    fixed("tinykv_version", version::TINYKV_VERSION),
    text("redis_git_sha1", |f| fields::commit(f).0.into()),
    text("redis_git_dirty", |f| fields::commit(f).1.into()),
    text("redis_build_id", |f| fields::commit(f).0.into()),
    text("redis_mode", |f| if f.settings.cluster_enabled { "cluster" } else { "standalone" }.into()),
    text("os", |_| process::operating_system()),
    number("arch_bits", |_| usize::BITS.into()),
    fixed("multiplexing_api", "epoll"),
    number("process_id", |_| std::process::id().into()),
    text("process_supervised", |f| supervisor::name(&f.settings).into()),
    text("run_id", |f| f.shared.store.run_id.clone()),
    number("tcp_port", |f| f.settings.client_port().into()),
    number("server_time_usec", |f| f.unix_time_us),
    number("uptime_in_seconds", |f| f.shared.store.started.elapsed().as_secs()).metric("uptime_seconds", "Time since the process started."),
    number("uptime_in_days", |f| f.shared.store.started.elapsed().as_secs() / 86_400),
    text("hz", |_| EXPIRE_ROUNDS_PER_SECOND.to_string()),
    text("configured_hz", |_| EXPIRE_ROUNDS_PER_SECOND.to_string()),
    // Seconds in 24 bits, as in Redis.
    number("lru_clock", |f| (f.unix_time_us / 1_000_000) & 0xff_ffff),
    text("executable", |_| std::env::current_exe().unwrap_or_default().display().to_string()),
    text("config_file", |f| f.shared.store.config.file().map(|file| file.display().to_string()).unwrap_or_default()),
    fixed("io_threads_active", "1"),
];

#[rustfmt::skip]
const CLIENTS: &[Row] = &[
    number("connected_clients", |f| f.count_clients(|_| true)).metric("clients", "Open connections of clients."),
    number("cluster_connections", |f| f.links().iter().filter(|link| link.connected).count() as u64),
    number("maxclients", |f| f.settings.maxclients).metric("clients_limit", "The value of maxclients."),
    number("client_recent_max_input_buffer", |f| f.clients(|it| it.buffers()).map(|it| it.query + it.query_free).max().unwrap_or(0) as u64),
    number("client_recent_max_output_buffer", |f| f.clients(|it| it.buffers().output).max().unwrap_or(0) as u64),
    number("blocked_clients", |f| f.shared.clients.waiting()).metric("clients_blocked", "Clients that wait in a blocking command."),
    number("tracking_clients", |f| f.tracking().clients as u64),
    number("pubsub_clients", |f| f.count_clients(|it| it.subscribed.is_any())),
    number("watching_clients", |f| f.count_clients(|it| it.watched_keys() > 0)),
    number("clients_in_timeout_table", |f| f.count_clients(|it| it.blocked.has_timeout())),
    number("total_watched_keys", |f| f.data().watched_keys),
    // The leader knows the keys that the clients of all nodes wait for.
    number("total_blocking_keys", |f| f.each(|it| it.waiting().1 as u64).sum()),
];

/// `used_memory` is the accounted memory: the data set, which `maxmemory` limits, and clients' buffers. It includes data that waits to be
/// written to disk, which a cache's limit does not count (`mem_not_counted_for_evict`). The engines' caches, the log's tail and memory that
/// the allocator holds back are only in `used_memory_rss`. So they raise `mem_fragmentation_ratio`, which is the ratio of the two, as in
/// Redis. The `allocator_*` fields leave all that out: they describe the pages of the keys, as defragmentation last measured them.
#[rustfmt::skip]
const MEMORY: &[Row] = &[
    bytes("used_memory", |f| f.used_bytes()).metric("memory_used_bytes", "Memory used by the data and by the buffers of clients."),
    bytes("used_memory_rss", |f| f.memory().resident_bytes).metric("memory_resident_bytes", "Resident memory of the whole process."),
    bytes("used_memory_peak", |f| f.peak_bytes()),
    text("used_memory_peak_perc", |f| percent(f.used_bytes(), f.peak_bytes())),
    number("used_memory_overhead", |f| f.client_bytes()),
    number("used_memory_dataset", |f| f.data().memory_bytes),
    text("used_memory_dataset_perc", |f| percent(f.data().memory_bytes, f.used_bytes())),
    fixed("mem_clients_slaves", "0"),
    number("mem_clients_normal", |f| f.client_bytes()),
    bytes("used_memory_lua", |_| lua_bytes()),
    bytes("used_memory_vm_total", |_| lua_bytes()),
    bytes("used_memory_scripts", |f| f.scripts().bytes),
    number("number_of_cached_scripts", |f| f.scripts().scripts),
    number("number_of_functions", |f| f.scripts().functions),
    number("number_of_libraries", |f| f.scripts().libraries),
    bytes("total_system_memory", |f| f.memory().system_bytes),
    bytes("maxmemory", |f| f.settings.maxmemory_bytes).metric("memory_limit_bytes", "The value of maxmemory; 0 means no limit."),
    text("maxmemory_policy", |f| f.settings.maxmemory_policy.name().into()),
    number("allocator_allocated", |f| f.pages().allocated_bytes),
    number("allocator_active", |f| f.pages().active_bytes),
    text("allocator_frag_ratio", |f| format!("{:.2}", f.page_ratio())),
    number("allocator_frag_bytes", |f| f.pages().active_bytes.saturating_sub(f.pages().allocated_bytes)),
    text("mem_fragmentation_ratio", |f| format!("{:.2}", f.memory().resident_bytes as f64 / f.used_bytes().max(1) as f64)),
    text("mem_fragmentation_bytes", |f| (f.memory().resident_bytes as i64 - f.used_bytes() as i64).to_string()),
    fixed("used_memory_startup", "0"),
    fixed("mem_replication_backlog", "0"),
    fixed("mem_total_replication_buffers", "0"),
    fixed("mem_aof_buffer", "0"),
    number("mem_not_counted_for_evict", |f| f.data().waiting_bytes)
        .metric("checkpoint_pending_bytes", "Size of the changes that wait for a checkpoint."),
    fixed("mem_allocator", "mimalloc"),
    number("active_defrag_running", |f| f.stats().defrag.running_percent.load(Relaxed).into()),
    number("lazyfree_pending_objects", |f| f.data().garbage + f.stats().objects_to_free.load(Acquire)),
    counter("lazyfreed_objects"),
    number("keys_in_memory", |f| f.data().resident).metric("keys_in_memory", "Keys that are in memory."),
    number("keys_to_load", |f| f.stats().keys_to_load.load(Relaxed)),
    number("block_cache_size", |f| f.settings.block_cache_size_bytes),
    bytes("maxdisk", |f| f.settings.maxdisk_bytes).metric("data_limit_bytes", "The value of maxdisk; 0 means no limit."),
    bytes("used_disk", |f| f.data().used_disk_bytes).when(|f| f.settings.maxdisk_bytes > 0)
        .metric("data_used_bytes", "Size of the data on disk, as maxdisk counts it; 0 without maxdisk."),
    flag("used_disk_counting", |f| f.data().is_counting_disk).when(|f| f.settings.maxdisk_bytes > 0),
];

/// The fields `rdb_*` describe RDB files, and `aof_*` the Raft log. Nothing forks.
#[rustfmt::skip]
const PERSISTENCE: &[Row] = &[
    flag("loading", |f| f.is_loading()),
    fixed("async_loading", "0"),
    number("rdb_changes_since_last_save", |f| f.data().changes.saturating_sub(f.saves().changes)),
    flag("rdb_bgsave_in_progress", |f| f.saves().current_seconds.is_some()),
    number("rdb_last_save_time", |f| f.saves().last_time_seconds),
    text("rdb_last_bgsave_status", |f| if f.saves().failed { "err" } else { "ok" }.into()),
    text("rdb_last_bgsave_time_sec", |f| seconds(f.saves().last_seconds)),
    text("rdb_current_bgsave_time_sec", |f| seconds(f.saves().current_seconds)),
    number("rdb_saves", |f| f.saves().count),
    group(|f, text| fields::imports(&f.shared.imports.facts(), text)),
    flag("aof_enabled", |f| !f.memory_only().is_on),
    fixed("aof_rewrite_in_progress", "0"),
    fixed("aof_rewrite_scheduled", "0"),
    fixed("aof_last_bgrewrite_status", "ok"),
    fixed("aof_last_write_status", "ok"),
    fixed("aof_last_rewrite_time_sec", "-1"),
    fixed("aof_current_rewrite_time_sec", "-1"),
    fixed("aof_rewrites", "0"),
    fixed("aof_pending_rewrite", "0"),
    fixed("aof_last_cow_size", "0"),
    fixed("rdb_last_cow_size", "0"),
    fixed("current_cow_size", "0"),
    fixed("current_cow_peak", "0"),
    fixed("module_fork_in_progress", "0"),
    fixed("module_fork_last_cow_size", "0"),
    number("aof_current_size", |f| f.rafts().map(|it| it.log_bytes).sum()).metric("raft_log_bytes", "Size of the log's entries."),
    flag("checkpoint_in_progress", |f| f.regions().iter().any(|it| it.is_checkpointing)),
    number("checkpoint_last_time", |f| f.each(Region::last_checkpoint_ms).min().unwrap_or(0) / 1000)
        .metric("checkpoint_last_timestamp_seconds", "Unix time of the last checkpoint, or else of the start."),
    flag("memory_only", |f| f.memory_only().is_on).metric("memory_only", "1 while all nodes run with memory-only."),
    group(fields::memory_only_keys),
    number("memory_only_resets", |f| f.memory_only().resets)
        .metric("memory_only_resets_total", "Times that the cluster has gone on empty, because a majority had lost its memory."),
    number("memory_only_last_reset_time", |f| f.memory_only().reset_ms / 1000),
    text("backup_status", |f| f.backups().status.into()),
    flag("backup_in_progress", |f| f.backups().is_running),
    text("backup_series", |f| f.backups().state.series.clone()),
    number("backup_last_time", |f| f.backups().state.last_ms / 1000)
        .metric("backup_last_timestamp_seconds", "Unix time of the newest backup; 0 if there is none."),
    number("backup_log_time", |f| f.backups().state.log_until_ms / 1000)
        .metric("backup_log_timestamp_seconds", "Unix time up to which the log is backed up."),
    number("backup_failures", |f| f.backups().state.failures).metric("backup_failures_total", "Failed attempts to save a backup or the log."),
    text("backup_gaps", |f| f.backups().state.survey.gaps.to_string()),
    text("backup_other_series", |f| f.backups().state.survey.other_series.to_string()),
    group(fields::backup_problems),
];

#[rustfmt::skip]
const STATS: &[Row] = &[
    counter("total_connections_received").metric("connections_total", "Connections accepted."),
    number("total_commands_processed", |f| f.calls()),
    number("instantaneous_ops_per_sec", |f| f.rates().commands),
    counter("total_net_input_bytes").metric("clients_received_bytes_total", "Bytes received from clients."),
    counter("total_net_output_bytes").metric("clients_sent_bytes_total", "Bytes sent to clients."),
    text("instantaneous_input_kbps", |f| format!("{:.2}", f.rates().input_bytes as f64 / 1024.0)),
    text("instantaneous_output_kbps", |f| format!("{:.2}", f.rates().output_bytes as f64 / 1024.0)),
    counter("rejected_connections").metric("connections_rejected_total", "Connections refused by maxclients."),
    number("expired_keys", |f| f.data().expired_keys).metric("keys_expired_total", "Keys deleted because they expired."),
    number("expired_subkeys", |f| f.data().expired_fields),
    number("evicted_keys", |f| f.data().evicted_keys).metric("keys_evicted_total", "Keys deleted to make room."),
    number("blessed_keys", |f| f.data().blessed_keys),
    counter("evicted_clients").metric("clients_evicted_total", "Connections closed by maxmemory-clients."),
    number("evicted_scripts", |f| f.data().evicted_scripts),
    counter("client_query_buffer_limit_disconnections"),
    counter("client_output_buffer_limit_disconnections"),
    timer("total_eviction_exceeded_time"),
    number("keyspace_hits", |f| f.data().hits).metric("keyspace_hits_total", "Reads that found their key."),
    number("keyspace_misses", |f| f.data().misses).metric("keyspace_misses_total", "Reads that did not find their key."),
    number("pubsub_channels", |f| f.shared.pubsub.broker.count(Space::Channels) as u64),
    number("pubsub_patterns", |f| f.shared.pubsub.broker.count(Space::Patterns) as u64),
    number("pubsubshard_channels", |f| f.shared.pubsub.broker.count(Space::ShardChannels) as u64),
    counter("sync_full"),
    counter("sync_partial_ok"),
    counter("sync_partial_err"),
    fixed("latest_fork_usec", "0"),
    fixed("total_forks", "0"),
    fixed("migrate_cached_sockets", "0"),
    fixed("slave_expires_tracked_keys", "0"),
    counter("active_defrag_hits"),
    counter("active_defrag_misses"),
    counter("active_defrag_key_hits"),
    counter("active_defrag_key_misses"),
    timer("total_active_defrag_time"),
    number("tracking_total_keys", |f| f.tracking().keys as u64),
    number("tracking_total_items", |f| f.tracking().items as u64),
    number("tracking_total_prefixes", |f| f.tracking().prefixes as u64),
    number("total_error_replies", |f| f.errors().values().sum()),
    number("log_lines_dropped", |_| os::logging::dropped_lines())
        .metric("log_lines_dropped_total", "Log lines that were dropped because the output was blocked."),
    number("unexpected_error_replies", |f| f.primary().map_or(0, |it| it.failed_commands)),
    group(fields::denials),
    number("keyspace_hits_memory", |f| f.data().hits.saturating_sub(f.data().disk_hits))
        .metric("keyspace_hits_memory_total", "Reads that found their key in memory."),
    number("keyspace_hits_disk", |f| f.data().disk_hits).metric("keyspace_hits_disk_total", "Reads that found their key only on disk."),
    number("objects_loaded", |f| f.data().loads).metric("keys_loaded_total", "Keys read from disk into memory."),
    number("objects_dropped", |f| f.data().dropped).metric("keys_unloaded_total", "Keys that left memory and stay on disk."),
    counter("follower_reads").metric("follower_reads_total", "Reads that this node has answered as a follower."),
    counter("follower_read_backoffs")
        .metric("follower_read_backoffs_total", "Times that this follower has fallen back to forwarding all reads to the leader."),
    counter("cross_region_transactions")
        .metric("cross_region_transactions_total", "Cross-Region transactions that this node has committed as the coordinator."),
    counter("cross_region_batches").metric("cross_region_batches_total", "The batches of those transactions."),
    counter("cross_region_runs").metric("cross_region_runs_total", "Runs of those batches, including repeated ones."),
    counter("cross_region_waits").metric("cross_region_waits_total", "Requests that have waited here for a held slot."),
    group(fields::crossing_keys),
];

/// There are no child processes to count.
#[rustfmt::skip]
const CPU: &[Row] = &[
    text("used_cpu_sys", |f| format!("{:.6}", f.cpu().system.as_secs_f64())),
    text("used_cpu_user", |f| format!("{:.6}", f.cpu().user.as_secs_f64())),
    fixed("used_cpu_sys_children", "0.000000"),
    fixed("used_cpu_user_children", "0.000000"),
];

#[rustfmt::skip]
const SEARCH: &[Row] = &[
    number("search_number_of_indexes", |f| f.data().indexes).metric("search_indexes", "Search indexes of all databases."),
    number("search_used_memory_indexes", |f| f.data().index_bytes).metric("search_memory_bytes", "Memory used by search indexes."),
    number("search_number_of_active_indexes_indexing", |f| f.indexing().backfills)
        .metric("search_indexes_building", "Search indexes that this node is building."),
    text("search_percent_indexed", |f| f.indexing().percent.to_string()),
];

/// Most fields describe the Root. RAFT.INFO returns them without the prefix `raft_`.
#[rustfmt::skip]
const RAFT: &[Row] = &[
    number("raft_node_id", |f| f.shared.store.id.get()),
    text("raft_role", |f| f.raft().role.name().into()),
    // The names of RedisRaft, up to `raft_node1` and so on.
    text("raft_state", |f| if f.raft().members.list.is_empty() { "joining" } else if f.is_loading() { "loading" } else { "up" }.into()),
    text("raft_is_voting", |f| yes(f.raft().members.get(f.shared.store.id).is_some_and(|it| it.voter)).into()),
    number("raft_current_term", |f| f.raft().term.get()),
    number("raft_num_nodes", |f| f.raft().members.list.len() as u64),
    number("raft_num_voting_nodes", |f| f.raft().voters as u64),
    number("raft_log_entries", |f| (f.raft().last_index.get() + 1).saturating_sub(f.raft().first_index.get())),
    number("raft_current_index", |f| f.raft().last_index.get()),
    number("raft_last_applied_index", |f| f.raft().applied_index.get()),
    group(fields::nodes),
    number("raft_term", |f| f.raft().term.get()).metric("raft_term", "The Raft term. It rises with each election."),
    number("raft_leader_id", |f| f.raft().leader.map_or(0, |leader| leader.get())),
    group(|f, text| fields::lease(f.lease_ns(), text)),
    number("raft_voters", |f| f.raft().voters as u64).metric("raft_voters", "Members that vote."),
    number("raft_observers", |f| f.raft().nodes.saturating_sub(f.raft().voters) as u64),
    number("raft_members", |f| f.raft().members.list.len() as u64),
    text("raft_conf_ver", |f| f.raft().members.conf_ver.to_string()),
    flag("raft_joint", |f| f.raft().members.is_joint),
    group(fields::members),
    text("raft_site", |f| f.raft().members.site_of(f.shared.store.id).into()).when(has_standby),
    text("raft_primary_site", |f| f.raft().members.sites.primary.clone()).when(has_standby),
    number("standby_nodes", |f| f.raft().members.sites.standby_stores.len() as u64).when(has_standby)
        .metric("standby_nodes", "Members at the standby site."),
    text("standby_status", |f| StandbyFigures::of(f.shared).map_or("", |it| it.status.name()).into()).when(has_standby),
    number("standby_lag_ms", |f| StandbyFigures::of(f.shared).map_or(0, |it| it.lag_ms)).when(has_standby)
        .metric("standby_lag_milliseconds", "The age of the data that a promotion of the standby site would yield."),
    number("raft_waiting_clients", |f| f.each(|it| it.waiting().0 as u64).sum()),
    flag("raft_is_cache", |f| f.root().settings().values.contains_key(CACHE_SETTING)),
    text("raft_settings_differ", fields::differing_settings),
    number("raft_level", |f| f.root().level().0.into()).metric("raft_level", "The feature level in force."),
    flag("raft_hold_upgrade", |f| f.settings.hold_upgrade).metric("raft_hold_upgrade", "1 while this node keeps the feature level from rising."),
    text("raft_rollback_release", |f| version::rollback_version(f.root().level()).unwrap_or("none").into()),
    text("raft_cluster_identity", |f| shown_identity(f.raft().identity)),
    number("raft_first_index", |f| f.raft().first_index.get()),
    number("raft_last_index", |f| f.raft().last_index.get()).metric("raft_last_index", "Index of the last entry of the log."),
    number("raft_commit_index", |f| f.raft().commit_index.get()).metric("raft_commit_index", "Index of the last entry that a majority has."),
    number("raft_applied_index", |f| f.raft().applied_index.get()).metric("raft_applied_index", "Index of the last entry that was executed."),
    number("raft_apply_lag_ms", |f| f.raft().apply_lag_ms),
    number("raft_disk_hang_ms", |f| f.raft().disk_hang_ms),
    number("raft_checkpoint_index", |f| f.raft().checkpoint_index.get())
        .metric("raft_checkpoint_index", "Index of the last entry that is in a checkpoint."),
    number("raft_synced_index", |f| f.raft().synced_index.get()),
    number("raft_checked_index", |f| f.raft().checked_index.get()),
    number("raft_log_bytes", |f| f.raft().log_bytes),
    number("raft_time_ahead_ms", |f| f.raft().time_skew_ms),
    number("raft_clocks_apart_ms", |f| f.raft().clocks.iter().map(|it| it.ahead_ms.unsigned_abs()).max().unwrap_or(0)),
    group(|f, text| fields::clocks_and_peers(f.raft(), text)),
    group(|f, text| fields::links(f.links(), text)),
    group(fields::catching_up),
    number("raft_writes_slowed_to", |f| f.rafts().filter_map(|it| it.slowed_to).min().unwrap_or(0)),
    number("raft_regions", |f| f.region_count()).metric("raft_regions", "Regions of the cluster; 1 without sharding."),
    text("raft_sharding", |f| f.sharding().name().into()),
    number("raft_shard_replicas", |f| f.root().shard().map().replicas.into()).when(|f| f.sharding() != Sharding::Off),
    number("raft_missing_copies", |f| findings::missing_copies(f.shared) as u64).when(|f| f.sharding() != Sharding::Off),
    group(fields::regions).when(|f| f.sharding() != Sharding::Off),
];

/// The metrics that INFO lacks, or shows in another form.
#[rustfmt::skip]
const NOT_IN_INFO: &[Row] = &[
    metric("access_denied_total", "Refused logins and commands.", |f| f.shared.store.users.log.totals().iter().sum()),
    metric("keys", "Keys of all databases.", |f| f.keys()),
    metric("slow_commands_total", "Entries added to the slow log.", |f| f.stats().slow_log.total()),
    metric("disk_headroom_bytes", "Disk space that is left until writes are refused.", |f| f.shared.store.reserve.headroom_bytes()),
    metric("backup_problem", "1 while backups fail or are late.", |f| f.backups().problem.is_some().into()),
    metric("primary_configured", "1 if REPLICAOF has set a primary.", |f| f.primary().is_some().into()),
    metric("primary_link_up", "1 while the link to the primary is up.", |f| f.primary().is_some_and(|it| it.state() == LinkState::Up).into()),
    metric("replicas", "Redis replicas that are connected to this node.", |f| f.root().backlog().facts().map_or(0, |it| it.replicas.len() as u64)),
    metric("sharding_moving", "1 while slots have yet to move between Regions.", |f| (f.sharding() == Sharding::Moving).into()),
    metric("standby_not_ready", "1 while the standby site has no whole copy, or no majority that answers.",
        |f| StandbyFigures::of(f.shared).is_some_and(|it| it.status != StandbyStatus::Ok).into()),
    metric("raft_removed", "1 if this node was removed from its cluster.", |f| f.shared.regions.was_removed().into()),
    metric("raft_is_leader", "1 if this node leads.", |f| (f.raft().role == Role::Leader).into()),
    metric("raft_has_leader", "1 if this node knows the leader of every Region.", |f| f.rafts().all(|it| it.leader.is_some()).into()),
    metric("raft_has_lease", "1 if this node may answer reads on its own.", |f| (f.lease_ns() > 0).into()),
    metric("raft_writes_slowed", "1 while this leader slows writes for a member that catches up.",
        |f| f.rafts().any(|it| it.slowed_to.is_some()).into()),
    metric("raft_disk_hangs", "1 while a read or write of this node's disk does not return.", |f| f.rafts().any(|it| it.disk_hang_ms > 0).into()),
    family("raft_apply_lag_seconds", "How long this node's oldest committed entry has waited to be applied.",
        |f, page| page.plain(f.rafts().map(|it| it.apply_lag_ms).max().unwrap_or(0) as f64 / 1000.0)),
    family("raft_member_lag_entries", "Entries that a member lacks. Only the leader reports it.",
        |f, page| samples::members(f, page, |it| f.raft().lag_of(it))),
    family("raft_member_apply_lag_seconds", "How long a member's oldest committed entry has waited to be applied. Only the leader reports it.",
        |f, page| samples::members(f, page, |it| it.apply_lag_ms as f64 / 1000.0)),
    family("raft_member_up", "1 if a member answers. Only the leader reports it.", |f, page| samples::members(f, page, |it| u8::from(it.active))),
    family("clock_ahead_seconds", "Time by which a member's clock is ahead of this node's; negative if it is behind.", samples::clocks),
    family("cpu_seconds_total", "CPU time of the process.", |f, page| page.plain((f.cpu().user + f.cpu().system).as_secs_f64())),
    family("commands_total", "Commands that this node's clients sent.",
        |f, page| page.by("command", f.commands().iter().map(|it| (it.name, it.calls)))),
    family("errors_total", "Error replies, by their first word.", |f, page| page.by("code", f.errors())),
    family("engine_disk_bytes", "Size of a storage engine's files.",
        |f, page| page.by("engine", [("kv", f.each(Region::data_disk_bytes).sum()), ("raft", f.root().log_disk_bytes())])),
    family("tls_certificate_expiry_timestamp_seconds",
        "Unix time at which this node's server certificate, its client certificate, or their CA expires.",
        |f, page| page.by("certificate", f.shared.store.tls.expiries().iter().map(|it| (it.label(), it.unix_seconds)))),
    family("findings", "Problems of this node that LATENCY DOCTOR names.",
        |f, page| page.by("subject", findings::SUBJECTS.iter().map(|(subject, check)| (subject, check(f.shared).len())))),
    family("region_slots", "Slots that a Region serves.", |f, page| samples::regions(f, page, |it| it.slots as u64)),
    family("region_keys", "Keys of a Region.", |f, page| samples::regions(f, page, |it| it.keys().unwrap_or(0))),
    family("region_memory_bytes", "Memory used by the data of a Region.", |f, page| samples::regions(f, page, |it| it.memory_bytes().unwrap_or(0))),
    family("region_is_leader", "1 if this node leads a Region.", |f, page| samples::regions(f, page, |it| (it.raft.role == Role::Leader).into())),
    family("region_term", "The Raft term of a Region.", |f, page| samples::regions(f, page, |it| it.raft.term.get())),
    family("region_commit_index", "Index of a Region's last entry that a majority has.",
        |f, page| samples::regions(f, page, |it| it.raft.commit_index.get())),
    family("region_applied_index", "Index of a Region's last entry that was executed.",
        |f, page| samples::regions(f, page, |it| it.raft.applied_index.get())),
    family("read_duration_seconds", "Time that the reads of this node's clients took.", |f, page| page.durations("", &f.latencies().reads)),
    family("write_duration_seconds", "Time that the writes of this node's clients took.", |f, page| page.durations("", &f.latencies().writes)),
    family("write_stage_duration_seconds", "Time that the writes of this node's clients spent in a stage.", samples::write_stages),
    family("event_duration_seconds", "Time that fsyncs, checkpoints, compactions, elections and loads of collections took.", samples::events),
    // The counters of the transport were released without `_total`, and keep their names. New counters end with `_total`.
    recorded(Counter, "transport_sent_bytes", "Bytes sent to other nodes."),
    recorded(Counter, "transport_received_bytes", "Bytes received from other nodes."),
    recorded(Counter, "transport_messages_sent", "Raft messages sent to a node."),
    recorded(Counter, "transport_messages_dropped", "Raft messages to a node that were dropped before they were sent."),
    recorded(Counter, "transport_forwarded", "Requests forwarded to a node."),
    recorded(Counter, "transport_connects", "Connections opened to a node."),
    recorded(Counter, "transport_refused", "Connections that the cluster port refused."),
    recorded(Counter, "raft_messages_dropped_total", "Raft messages that this node received and dropped."),
    recorded(Histogram, "checkpoint_seconds", "Time to write a checkpoint."),
];

fn has_standby(facts: &Facts<'_>) -> bool {
    facts.raft().members.has_standby()
}
