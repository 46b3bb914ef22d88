//! The groups of INFO's fields whose names or number depend on the node's state, and the formats of values.

use base::config::peers;
use base::process::version;
use base::stats::Measure;
use keyspace::dataset::DatasetStats;
use node::services::imports::ImportsFacts;
use node::services::settings::differences;
use raftstore::Status;
use state_machine::KeyState;
use transport::{LinkStatus, SnapshotProgress};

use super::facts::{CommandCounters, Facts};
use super::text::Text;

/// The most fields `cross_region_key…`.
const NAMED_KEYS: usize = 5;

pub(super) fn percent(part: u64, whole: u64) -> String {
    format!("{:.2}%", part as f64 * 100.0 / whole.max(1) as f64)
}

/// -1 stands for none.
pub(super) fn seconds(seconds: Option<u64>) -> String {
    seconds.map_or("-1".to_owned(), |it| it.to_string())
}

pub(super) fn yes(is_so: bool) -> &'static str {
    if is_so { "yes" } else { "no" }
}

/// The commit of this build, and 1 if its files were changed.
pub(super) fn commit(facts: &Facts<'_>) -> (&'static str, &'static str) {
    let commit = facts.shared.commit;
    commit.split_once(':').unwrap_or((commit, "0"))
}

/// The cluster-wide directives in which the nodes differ.
pub(super) fn differing_settings(facts: &Facts<'_>) -> String {
    Vec::from_iter(differences(facts.shared).iter().map(|it| it.row.name)).join(",")
}

/// The fields for imports. The progress fields exist only during an import, like Redis's loading fields.
pub(super) fn imports(imports: &ImportsFacts, text: &mut Text) {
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

pub(super) fn memory_only_keys(facts: &Facts<'_>, text: &mut Text) {
    let keys = facts.memory_only().keys;
    text.field("memory_only_keys", keys.name());
    if let KeyState::Saving { percent } = keys {
        text.field("memory_only_saved_percent", percent);
    }
}

pub(super) fn backup_problems(facts: &Facts<'_>, text: &mut Text) {
    if let Some(problem) = &facts.backups().problem {
        text.field("backup_problem", problem);
    }
    if let Some(warning) = facts.backups().warning() {
        text.field("backup_warning", warning);
    }
}

pub(super) fn denials(facts: &Facts<'_>, text: &mut Text) {
    let totals = facts.shared.store.users.log.totals();
    for (what, count) in ["auth", "cmd", "key", "channel", "db"].iter().zip(totals) {
        text.field(&format!("acl_access_denied_{what}"), count);
    }
}

/// The keys that this node's cross-Region transactions have used most in the last minute.
pub(super) fn crossing_keys(facts: &Facts<'_>, text: &mut Text) {
    let hot = facts.shared.regions.coordinator().hot_keys();
    let keys = Measure::Requests.heaviest(&hot.keys, NAMED_KEYS);
    for (number, key) in keys.iter().enumerate() {
        let value = format!("name={},requests={}", escape(&key.name), key.requests);
        text.field(&format!("cross_region_key{number}"), value);
    }
}

/// Also escapes the signs at which clients split a value.
pub(super) fn escape(key: &[u8]) -> String {
    let text = key.escape_ascii().to_string();
    text.replace(',', r"\x2c").replace('=', r"\x3d")
}

pub(super) fn modules(_: &Facts<'_>, text: &mut Text) {
    for (name, version) in version::MODULES {
        let value =
            format!("name={name},ver={version},api=1,filters=0,usedby=[],using=[],options=[]");
        text.field("module", value);
    }
}

pub(super) fn commands(commands: &[CommandCounters], text: &mut Text) {
    for command in commands {
        let (calls, micros) = (command.calls, command.micros);
        let each = micros as f64 / calls.max(1) as f64;
        let value = format!(
            "calls={calls},usec={micros},usec_per_call={each:.2},rejected_calls={},failed_calls={}",
            command.rejected, command.failed
        );
        text.field(&format!("cmdstat_{}", command.name), value);
    }
}

pub(super) fn latencies(facts: &Facts<'_>, text: &mut Text) {
    let settings = &facts.settings.stats;
    if !settings.latency_tracking || settings.percentiles.is_empty() {
        return;
    }
    for command in facts
        .commands()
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

pub(super) fn errors(facts: &Facts<'_>, text: &mut Text) {
    for (code, count) in facts.errors() {
        text.field(&format!("errorstat_{code}"), format!("count={count}"));
    }
}

/// The databases that have keys.
pub(super) fn databases(data: &DatasetStats, text: &mut Text) {
    for (db, keys) in data.keys.iter().enumerate().filter(|(_, keys)| **keys > 0) {
        let (expires, ttl_ms) = (data.expires[db], data.avg_ttl_ms[db]);
        let value = format!("keys={keys},expires={expires},avg_ttl={ttl_ms}");
        text.field(&format!("db{db}"), value);
    }
}

/// The other members, in RedisRaft's form.
pub(super) fn nodes(facts: &Facts<'_>, text: &mut Text) {
    let (members, own) = (&facts.raft().members, facts.shared.store.id);
    let others = members.list.iter().filter(|member| member.store != own);
    for (number, member) in (1..).zip(others) {
        let link = facts.links().iter().find(|link| link.store == member.store);
        let is_connected = link.is_some_and(|link| link.connected);
        let since = link.and_then(|link| link.last_dial_ok);
        let since = seconds(since.map(|since| since.as_secs()));
        let value = format!(
            "id={},state={},voting={},addr={},port={},last_conn_secs={since},conn_errors={},conn_oks={}",
            member.store,
            if is_connected {
                "connected"
            } else {
                "disconnected"
            },
            yes(member.voter),
            member.host,
            member.port,
            link.map_or(0, |link| link.dials_failed),
            link.map_or(0, |link| link.dials_ok),
        );
        text.field(&format!("raft_node{number}"), value);
    }
}

pub(super) fn lease(lease_ns: u64, text: &mut Text) {
    let (lease, left_ms) = match lease_ns {
        0 => ("none", 0),
        u64::MAX => ("unlimited", 0),
        left_ns => ("valid", left_ns / 1_000_000),
    };
    text.field("raft_lease", lease);
    text.field("raft_lease_left_ms", left_ms);
}

pub(super) fn members(facts: &Facts<'_>, text: &mut Text) {
    for (number, member) in facts.raft().members.list.iter().enumerate() {
        let value = format!(
            "node={},address={},voter={}",
            member.store,
            peers::host_port(&member.host, member.port),
            u8::from(member.voter)
        );
        text.field(&format!("raft_member{number}"), value);
    }
}

pub(super) fn clocks_and_peers(raft: &Status, text: &mut Text) {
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
}

/// The connected links, and the snapshots that are sent on them.
pub(super) fn links(links: &[LinkStatus], text: &mut Text) {
    let connected = links.iter().filter(|link| link.connected);
    for (number, link) in connected.enumerate() {
        let value = format!("node={},encryption={}", link.store, link.encryption.name());
        text.field(&format!("raft_link{number}"), value);
    }
    let sent = links
        .iter()
        .filter_map(|link| Some((link.store, link.snapshot?)));
    for (number, (store, progress)) in sent.enumerate() {
        let value = format!("node={store},{}", describe(progress));
        text.field(&format!("raft_snapshot_sent{number}"), value);
    }
}

fn describe(it: SnapshotProgress) -> String {
    let (percent, bytes, left) = (it.percent, it.bytes, seconds(it.seconds_left));
    format!("percent={percent},bytes={bytes},seconds_left={left}")
}

/// The snapshot that this node receives, and the members that catch up.
pub(super) fn catching_up(facts: &Facts<'_>, text: &mut Text) {
    if let Some(progress) = facts.shared.store.transport().and_then(|it| it.receiving()) {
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
            seconds(member.seconds_left),
            u8::from(member.is_stalled)
        );
        if facts.region_count() > 1 {
            value = format!("{value},region={region}");
        }
        text.field(&format!("raft_catching_up{number}"), value);
    }
}

pub(super) fn regions(facts: &Facts<'_>, text: &mut Text) {
    for (number, region) in facts.regions().iter().enumerate() {
        let raft = &region.raft;
        let value = format!(
            "id={},leader={},role={},term={},slots={},keys={},memory={},commit_index={},applied_index={},log_bytes={}",
            region.id,
            raft.leader.map_or(0, |leader| leader.get()),
            raft.role.name(),
            raft.term,
            region.slots,
            region.keys().unwrap_or(0),
            region.memory_bytes().unwrap_or(0),
            raft.commit_index,
            raft.applied_index,
            raft.log_bytes
        );
        text.field(&format!("raft_region{number}"), value);
    }
}
