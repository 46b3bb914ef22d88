//! The sections of INFO. A field has Redis's name if it means the same as in Redis. A field for something that TinyKV lacks is left out. It
//! is reported as 0 instead if monitoring expects the field and 0 is true.

use base::config::kind::Choice;
use base::config::peers;
use base::process::supervisor;
use base::process::version::{self, TINYKV_VERSION};
use base::stats::process;
use node::services::backups::BackupFacts;
use node::services::imports::ImportsFacts;
use raftstore::EXPIRE_ROUNDS_PER_SECOND;
use state_machine::KeyState;
use transport::SnapshotProgress;

use super::facts::InfoFacts;
use super::text::Text;
use super::{redisraft, regions, replication};

/// One section.
#[derive(Debug)]
pub struct InfoSection {
    /// The heading. INFO's argument is the same word, in any case.
    pub title: &'static str,
    /// Whether INFO without arguments shows it.
    pub is_default: bool,
    /// Writes its lines.
    pub write: fn(&InfoFacts, &mut Text),
}

const fn section(title: &'static str, write: fn(&InfoFacts, &mut Text)) -> InfoSection {
    InfoSection {
        title,
        is_default: true,
        write,
    }
}

impl InfoSection {
    const fn on_request(mut self) -> Self {
        self.is_default = false;
        self
    }
}

/// All sections, in the order of the reply.
pub const SECTIONS: &[InfoSection] = &[
    section("Server", server),
    section("Clients", clients),
    section("Memory", memory),
    section("Persistence", persistence),
    section("Stats", stats),
    section("Replication", replication::write),
    section("CPU", cpu),
    section("Modules", modules),
    section("Search", search),
    section("Commandstats", commandstats).on_request(),
    section("Errorstats", errorstats),
    section("Latencystats", latencystats).on_request(),
    section("Cluster", cluster),
    section("Keyspace", keyspace),
    section("Raft", raft),
];

/// The LRU clock counts seconds in 24 bits, as in Redis.
const LRU_CLOCK_MASK: u64 = 0xff_ffff;

fn server(facts: &InfoFacts, text: &mut Text) {
    text.field("redis_version", version::redis_version(facts.level));
    text.field("tinykv_version", TINYKV_VERSION);
    let (commit, is_dirty) = facts.commit.split_once(':').unwrap_or((facts.commit, "0"));
    text.field("redis_git_sha1", commit);
    text.field("redis_git_dirty", is_dirty);
    text.field("redis_build_id", commit);
    let is_cluster = facts.settings.cluster_enabled;
    text.field(
        "redis_mode",
        if is_cluster { "cluster" } else { "standalone" },
    );
    text.field("os", process::operating_system());
    text.field("arch_bits", usize::BITS);
    text.field("multiplexing_api", "epoll");
    text.field("process_id", std::process::id());
    text.field("process_supervised", supervisor::name(&facts.settings));
    text.field("run_id", &facts.run_id);
    text.field("tcp_port", facts.settings.client_port());
    text.field("server_time_usec", facts.unix_time_us);
    text.field("uptime_in_seconds", facts.uptime_seconds);
    text.field("uptime_in_days", facts.uptime_seconds / 86_400);
    text.field("hz", EXPIRE_ROUNDS_PER_SECOND);
    text.field("configured_hz", EXPIRE_ROUNDS_PER_SECOND);
    text.field(
        "lru_clock",
        (facts.unix_time_us / 1_000_000) & LRU_CLOCK_MASK,
    );
    let executable = std::env::current_exe().unwrap_or_default();
    text.field("executable", executable.display());
    text.field("config_file", &facts.config_file);
    text.field("io_threads_active", 1);
}

fn clients(facts: &InfoFacts, text: &mut Text) {
    text.field("connected_clients", facts.clients.connected);
    text.field(
        "cluster_connections",
        facts.links.iter().filter(|link| link.connected).count(),
    );
    text.field("maxclients", facts.settings.maxclients);
    text.field(
        "client_recent_max_input_buffer",
        facts.clients.largest_input_bytes,
    );
    text.field(
        "client_recent_max_output_buffer",
        facts.clients.largest_output_bytes,
    );
    text.field("blocked_clients", facts.clients.blocked);
    text.field("tracking_clients", facts.clients.tracking.clients);
    text.field("pubsub_clients", facts.clients.subscribers);
    text.field("watching_clients", facts.clients.watching);
    text.field("clients_in_timeout_table", facts.clients.with_timeout);
    text.field("total_watched_keys", facts.data.watched_keys);
    text.field("total_blocking_keys", facts.clients.awaited_keys);
}

/// `used_memory` is the accounted memory: the data set, which `maxmemory` limits, and clients' buffers. It includes data that waits to be
/// written to disk, which a cache's limit does not count (`mem_not_counted_for_evict`). The engines' caches, the log's tail and memory that
/// the allocator holds back are only in `used_memory_rss`. So they raise `mem_fragmentation_ratio`, which is the ratio of the two, as in
/// Redis. The `allocator_*` fields leave all that out: they describe the pages of the keys, as defragmentation last measured them.
fn memory(facts: &InfoFacts, text: &mut Text) {
    let memory = &facts.memory;
    let (used, peak) = (facts.used_bytes(), facts.peak_bytes);
    text.bytes("used_memory", used);
    text.bytes("used_memory_rss", memory.resident_bytes);
    text.bytes("used_memory_peak", peak);
    text.field("used_memory_peak_perc", percent(used, peak));
    text.field("used_memory_overhead", facts.clients.memory_bytes);
    text.field("used_memory_dataset", facts.data.memory_bytes);
    text.field(
        "used_memory_dataset_perc",
        percent(facts.data.memory_bytes, used),
    );
    text.field("mem_clients_slaves", 0);
    text.field("mem_clients_normal", facts.clients.memory_bytes);
    text.bytes("used_memory_lua", facts.lua_bytes);
    text.bytes("used_memory_vm_total", facts.lua_bytes);
    text.bytes("used_memory_scripts", facts.scripts.bytes);
    text.field("number_of_cached_scripts", facts.scripts.scripts);
    text.field("number_of_functions", facts.scripts.functions);
    text.field("number_of_libraries", facts.scripts.libraries);
    text.bytes("total_system_memory", memory.system_bytes);
    text.bytes("maxmemory", facts.settings.maxmemory_bytes);
    text.field("maxmemory_policy", facts.settings.maxmemory_policy.name());
    let pages = facts.defrag.pages;
    text.field("allocator_allocated", pages.allocated_bytes);
    text.field("allocator_active", pages.active_bytes);
    text.field(
        "allocator_frag_ratio",
        format!("{:.2}", facts.defrag.ratio()),
    );
    text.field(
        "allocator_frag_bytes",
        pages.active_bytes.saturating_sub(pages.allocated_bytes),
    );
    let ratio = memory.resident_bytes as f64 / used.max(1) as f64;
    text.field("mem_fragmentation_ratio", format!("{ratio:.2}"));
    text.field(
        "mem_fragmentation_bytes",
        memory.resident_bytes as i64 - used as i64,
    );
    text.zeros(&[
        "used_memory_startup",
        "mem_replication_backlog",
        "mem_total_replication_buffers",
        "mem_aof_buffer",
    ]);
    text.field("mem_not_counted_for_evict", facts.data.waiting_bytes);
    text.field("mem_allocator", "mimalloc");
    text.field("active_defrag_running", facts.defrag.running_percent);
    text.field(
        "lazyfree_pending_objects",
        facts.counters.lazyfree_pending_objects,
    );
    text.field("lazyfreed_objects", facts.counters.lazyfreed_objects);
    text.field("keys_in_memory", facts.data.resident);
    text.field("keys_to_load", facts.counters.keys_to_load);
    text.field("block_cache_size", facts.settings.block_cache_size_bytes);
    text.bytes("maxdisk", facts.settings.maxdisk_bytes);
    if facts.settings.maxdisk_bytes > 0 {
        text.bytes("used_disk", facts.data.used_disk_bytes);
        text.flag("used_disk_counting", facts.data.is_counting_disk);
    }
}

fn percent(part: u64, whole: u64) -> String {
    format!("{:.2}%", part as f64 * 100.0 / whole.max(1) as f64)
}

/// The fields `rdb_*` describe RDB files, and `aof_*` the raft log.
fn persistence(facts: &InfoFacts, text: &mut Text) {
    let persistence = &facts.persistence;
    text.flag("loading", persistence.is_loading);
    text.field("async_loading", 0);
    text.field("rdb_changes_since_last_save", persistence.changes);
    let saves = &persistence.saves;
    let seconds = |seconds: Option<u64>| seconds.map_or(-1, |seconds| seconds as i64);
    text.flag("rdb_bgsave_in_progress", saves.current_seconds.is_some());
    text.field("rdb_last_save_time", saves.last_time_seconds);
    text.field(
        "rdb_last_bgsave_status",
        if saves.failed { "err" } else { "ok" },
    );
    text.field("rdb_last_bgsave_time_sec", seconds(saves.last_seconds));
    text.field(
        "rdb_current_bgsave_time_sec",
        seconds(saves.current_seconds),
    );
    text.field("rdb_saves", saves.count);
    imports(&persistence.imports, text);
    let memory_only = persistence.memory_only;
    text.flag("aof_enabled", !memory_only.is_on);
    text.field("aof_rewrite_in_progress", 0);
    text.field("aof_rewrite_scheduled", 0);
    text.field("aof_last_bgrewrite_status", "ok");
    text.field("aof_last_write_status", "ok");
    text.field("aof_last_rewrite_time_sec", -1);
    text.field("aof_current_rewrite_time_sec", -1);
    // Nothing forks.
    text.zeros(&[
        "aof_rewrites",
        "aof_pending_rewrite",
        "aof_last_cow_size",
        "rdb_last_cow_size",
        "current_cow_size",
        "current_cow_peak",
        "module_fork_in_progress",
        "module_fork_last_cow_size",
    ]);
    text.field("aof_current_size", facts.log_bytes());
    text.flag("checkpoint_in_progress", persistence.is_checkpointing);
    text.field("checkpoint_last_time", persistence.last_checkpoint_seconds);
    text.flag("memory_only", memory_only.is_on);
    text.field("memory_only_keys", memory_only.keys.name());
    if let KeyState::Saving { percent } = memory_only.keys {
        text.field("memory_only_saved_percent", percent);
    }
    text.field("memory_only_resets", memory_only.resets);
    text.field("memory_only_last_reset_time", memory_only.reset_ms / 1000);
    backups(&facts.backups, text);
}

fn backups(backups: &BackupFacts, text: &mut Text) {
    text.field("backup_status", backups.status);
    text.flag("backup_in_progress", backups.is_running);
    text.field("backup_series", &backups.state.series);
    text.field("backup_last_time", backups.state.last_ms / 1000);
    text.field("backup_log_time", backups.state.log_until_ms / 1000);
    text.field("backup_failures", backups.state.failures);
    text.field("backup_gaps", backups.state.survey.gaps);
    text.field("backup_other_series", backups.state.survey.other_series);
    if let Some(problem) = &backups.problem {
        text.field("backup_problem", problem);
    }
    if let Some(warning) = backups.warning() {
        text.field("backup_warning", warning);
    }
}

/// The fields for imports. The progress fields exist only during an import, like Redis's loading fields.
fn imports(imports: &ImportsFacts, text: &mut Text) {
    text.flag("import_in_progress", imports.current.is_some());
    if let Some(progress) = &imports.current {
        text.field("import_file", &progress.file);
        text.field("import_total_bytes", progress.total_bytes);
        text.field("import_loaded_bytes", progress.loaded_bytes);
        text.field(
            "import_loaded_perc",
            percent(progress.loaded_bytes, progress.total_bytes),
        );
        text.field("import_commands", progress.commands);
    }
    match &imports.last {
        Some(Err(error)) => {
            text.field("import_last_status", "err");
            text.field("import_last_error", error);
        }
        Some(Ok(totals)) => {
            text.field("import_last_status", "ok");
            text.field("import_last_keys", totals.keys);
            text.field("import_last_unreadable", totals.unreadable);
        }
        None => text.field("import_last_status", "ok"),
    }
}

fn stats(facts: &InfoFacts, text: &mut Text) {
    let counters = &facts.counters;
    text.field("total_connections_received", counters.connections_received);
    text.field("total_commands_processed", counters.commands_processed);
    text.field("instantaneous_ops_per_sec", counters.rates.commands);
    text.field("total_net_input_bytes", counters.net_input_bytes);
    text.field("total_net_output_bytes", counters.net_output_bytes);
    let kilobytes = |bytes: u64| format!("{:.2}", bytes as f64 / 1024.0);
    text.field(
        "instantaneous_input_kbps",
        kilobytes(counters.rates.input_bytes),
    );
    text.field(
        "instantaneous_output_kbps",
        kilobytes(counters.rates.output_bytes),
    );
    text.field("rejected_connections", counters.rejected_connections);
    text.field("expired_keys", facts.data.expired_keys);
    text.field("expired_subkeys", facts.data.expired_fields);
    text.field("evicted_keys", facts.data.evicted_keys);
    text.field("evicted_clients", counters.evicted_clients);
    text.field("evicted_scripts", facts.data.evicted_scripts);
    text.field(
        "client_query_buffer_limit_disconnections",
        counters.client_query_buffer_limit_disconnections,
    );
    text.field(
        "client_output_buffer_limit_disconnections",
        counters.client_output_buffer_limit_disconnections,
    );
    text.field(
        "total_eviction_exceeded_time",
        counters.eviction_exceeded_ms,
    );
    text.field("keyspace_hits", facts.data.hits);
    text.field("keyspace_misses", facts.data.misses);
    let [channels, patterns, shard_channels] = facts.clients.subscribed;
    text.field("pubsub_channels", channels);
    text.field("pubsub_patterns", patterns);
    text.field("pubsubshard_channels", shard_channels);
    for (name, count) in ["sync_full", "sync_partial_ok", "sync_partial_err"]
        .into_iter()
        .zip(counters.syncs)
    {
        text.field(name, count);
    }
    text.zeros(&[
        "latest_fork_usec",
        "total_forks",
        "migrate_cached_sockets",
        "slave_expires_tracked_keys",
    ]);
    let [hits, misses, key_hits, key_misses] = facts.defrag.counts;
    text.field("active_defrag_hits", hits);
    text.field("active_defrag_misses", misses);
    text.field("active_defrag_key_hits", key_hits);
    text.field("active_defrag_key_misses", key_misses);
    text.field("total_active_defrag_time", facts.defrag.busy_ms);
    let tracking = &facts.clients.tracking;
    text.field("tracking_total_keys", tracking.keys);
    text.field("tracking_total_items", tracking.items);
    text.field("tracking_total_prefixes", tracking.prefixes);
    text.field("total_error_replies", counters.error_replies);
    text.field("log_lines_dropped", os::logging::dropped_lines());
    let failed_commands = facts
        .primary
        .as_ref()
        .map_or(0, |primary| primary.failed_commands);
    text.field("unexpected_error_replies", failed_commands);
    for (what, count) in ["auth", "cmd", "key", "channel", "db"]
        .iter()
        .zip(counters.acl_denials)
    {
        text.field(&format!("acl_access_denied_{what}"), count);
    }
    text.field("keyspace_hits_memory", facts.keyspace_hits_memory());
    text.field("keyspace_hits_disk", facts.data.disk_hits);
    text.field("objects_loaded", facts.data.loads);
    text.field("objects_dropped", facts.data.dropped);
    text.field("follower_reads", counters.follower_reads);
    text.field("follower_read_backoffs", counters.follower_read_backoffs);
    text.field(
        "cross_region_transactions",
        counters.cross_region_transactions,
    );
    text.field("cross_region_batches", counters.cross_region_batches);
    text.field("cross_region_runs", counters.cross_region_runs);
    text.field("cross_region_waits", counters.cross_region_waits);
    for (number, (key, requests)) in facts.crossing_keys.iter().enumerate() {
        // Clients split a value at these signs.
        let name = key
            .escape_ascii()
            .to_string()
            .replace(',', r"\x2c")
            .replace('=', r"\x3d");
        text.field(
            &format!("cross_region_key{number}"),
            format!("name={name},requests={requests}"),
        );
    }
}

/// The CPU time of the process. There are no child processes to count.
fn cpu(facts: &InfoFacts, text: &mut Text) {
    text.field(
        "used_cpu_sys",
        format!("{:.6}", facts.cpu.system.as_secs_f64()),
    );
    text.field(
        "used_cpu_user",
        format!("{:.6}", facts.cpu.user.as_secs_f64()),
    );
    text.field("used_cpu_sys_children", "0.000000");
    text.field("used_cpu_user_children", "0.000000");
}

fn modules(facts: &InfoFacts, text: &mut Text) {
    for (name, version) in version::modules(facts.level) {
        let value =
            format!("name={name},ver={version},api=1,filters=0,usedby=[],using=[],options=[]");
        text.field("module", value);
    }
}

fn search(facts: &InfoFacts, text: &mut Text) {
    text.field("search_number_of_indexes", facts.data.indexes);
    text.field("search_used_memory_indexes", facts.data.index_bytes);
    text.field(
        "search_number_of_active_indexes_indexing",
        facts.index_status.backfills,
    );
    text.field("search_percent_indexed", facts.index_status.percent);
}

fn commandstats(facts: &InfoFacts, text: &mut Text) {
    for command in &facts.commands {
        let (calls, micros) = (command.calls, command.micros);
        let each = micros as f64 / calls.max(1) as f64;
        let value = format!(
            "calls={calls},usec={micros},usec_per_call={each:.2},rejected_calls={},failed_calls={}",
            command.rejected, command.failed
        );
        text.field(&format!("cmdstat_{}", command.name), value);
    }
}

fn latencystats(facts: &InfoFacts, text: &mut Text) {
    let settings = &facts.settings.stats;
    if !settings.latency_tracking || settings.percentiles.is_empty() {
        return;
    }
    for command in facts
        .commands
        .iter()
        .filter(|command| command.latency.count() > 0)
    {
        let describe =
            |percent: &f64| format!("p{percent}={}.000", command.latency.percentile_us(*percent));
        let values: Vec<String> = settings.percentiles.iter().map(describe).collect();
        text.field(
            &format!("latency_percentiles_usec_{}", command.name),
            values.join(","),
        );
    }
}

fn errorstats(facts: &InfoFacts, text: &mut Text) {
    for (code, count) in &facts.errors {
        text.field(&format!("errorstat_{code}"), format!("count={count}"));
    }
}

/// Unless Redis Cluster's dialect is on, any client may use any node.
fn cluster(facts: &InfoFacts, text: &mut Text) {
    text.flag("cluster_enabled", facts.settings.cluster_enabled);
}

fn keyspace(facts: &InfoFacts, text: &mut Text) {
    for database in &facts.databases {
        let value = format!(
            "keys={},expires={},avg_ttl={}",
            database.keys, database.expires, database.avg_ttl_ms
        );
        text.field(&format!("db{}", database.index), value);
    }
}

fn raft(facts: &InfoFacts, text: &mut Text) {
    let raft = &facts.raft;
    text.field("raft_node_id", facts.store_id);
    text.field("raft_role", raft.role.name());
    redisraft::fields(facts, text);
    text.field("raft_term", raft.term);
    text.field(
        "raft_leader_id",
        raft.leader.map_or(0, |leader| leader.get()),
    );
    let (lease, left_ms) = match facts.lease_ns {
        0 => ("none", 0),
        u64::MAX => ("unlimited", 0),
        left_ns => ("valid", left_ns / 1_000_000),
    };
    text.field("raft_lease", lease);
    text.field("raft_lease_left_ms", left_ms);
    text.field("raft_voters", raft.voters);
    text.field("raft_observers", raft.nodes - raft.voters);
    text.field("raft_members", raft.members.list.len());
    text.field("raft_conf_ver", raft.members.conf_ver);
    text.flag("raft_joint", raft.members.is_joint);
    for (number, member) in raft.members.list.iter().enumerate() {
        let value = format!(
            "node={},address={},voter={}",
            member.store,
            peers::host_port(&member.host, member.port),
            u8::from(member.voter)
        );
        text.field(&format!("raft_member{number}"), value);
    }
    text.field("raft_waiting_clients", facts.waiting_clients);
    text.flag("raft_is_cache", facts.is_cache);
    text.field("raft_settings_differ", facts.differing.join(","));
    text.field("raft_level", facts.level);
    text.flag("raft_hold_upgrade", facts.settings.hold_upgrade);
    text.field(
        "raft_rollback_release",
        version::rollback_version(facts.level).unwrap_or("none"),
    );
    text.field(
        "raft_cluster_identity",
        crate::cluster::record::shown_identity(raft.identity),
    );
    text.field("raft_first_index", raft.first_index);
    text.field("raft_last_index", raft.last_index);
    text.field("raft_commit_index", raft.commit_index);
    text.field("raft_applied_index", raft.applied_index);
    text.field("raft_apply_lag_ms", raft.apply_lag_ms);
    text.field("raft_disk_hang_ms", raft.disk_hang_ms);
    text.field("raft_checkpoint_index", raft.checkpoint_index);
    text.field("raft_synced_index", raft.synced_index);
    text.field("raft_checked_index", raft.checked_index);
    text.field("raft_log_bytes", raft.log_bytes);
    text.field("raft_time_ahead_ms", raft.time_skew_ms);
    let apart = raft
        .clocks
        .iter()
        .map(|clock| clock.ahead_ms.unsigned_abs());
    text.field("raft_clocks_apart_ms", apart.max().unwrap_or(0));
    for (number, clock) in raft.clocks.iter().enumerate() {
        let value = format!(
            "node={},ahead_ms={},error_ms={}",
            clock.peer, clock.ahead_ms, clock.error_ms
        );
        text.field(&format!("raft_clock{number}"), value);
    }
    for (number, peer) in raft.peers.iter().enumerate() {
        let value = format!(
            "node={},match={},lag={},active={},voter={},snapshot={},apply_lag_ms={}",
            peer.store,
            peer.matched,
            raft.lag_of(peer),
            u8::from(peer.active),
            u8::from(peer.voter),
            u8::from(peer.snapshot),
            peer.apply_lag_ms
        );
        text.field(&format!("raft_peer{number}"), value);
    }
    let connected = facts.links.iter().filter(|link| link.connected);
    for (number, link) in connected.enumerate() {
        let value = format!("node={},encryption={}", link.store, link.encryption.name());
        text.field(&format!("raft_link{number}"), value);
    }
    catching_up(facts, text);
    regions::fields(facts, text);
}

/// Snapshots under way, and the members that catch up.
fn catching_up(facts: &InfoFacts, text: &mut Text) {
    let left = |seconds: Option<u64>| seconds.map_or("-1".to_owned(), |it| it.to_string());
    let describe = |it: SnapshotProgress| {
        let seconds = left(it.seconds_left);
        format!(
            "percent={},bytes={},seconds_left={seconds}",
            it.percent, it.bytes
        )
    };
    let sent = facts
        .links
        .iter()
        .filter_map(|link| Some((link.store, link.snapshot?)));
    for (number, (store, progress)) in sent.enumerate() {
        let value = format!("node={store},{}", describe(progress));
        text.field(&format!("raft_snapshot_sent{number}"), value);
    }
    if let Some(progress) = facts.receiving {
        text.field("raft_snapshot_received", describe(progress));
    }
    let members = facts
        .rafts()
        .flat_map(|raft| raft.catching_up.iter().map(|member| (raft.region, member)));
    for (number, (region, member)) in members.enumerate() {
        let mut value = format!(
            "node={},stage={},log_bytes={},seconds_left={},stalled={}",
            member.store,
            member.stage.name(),
            member.log_bytes,
            left(member.seconds_left),
            u8::from(member.is_stalled)
        );
        if facts.region_count > 1 {
            value = format!("{value},region={region}");
        }
        text.field(&format!("raft_catching_up{number}"), value);
    }
    let slowed_to = facts.rafts().filter_map(|raft| raft.slowed_to).min();
    text.field("raft_writes_slowed_to", slowed_to.unwrap_or(0));
}
