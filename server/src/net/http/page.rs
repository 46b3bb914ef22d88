//! The status page: three files in the binary, and the figures that its script requests. The figures' format is private to the page.

use base::stats::{Measure, STAGES};
use node::health::findings;
use node::health::report::Reports;
use node::services::Shared;
use ops::admin::raft::status::ClusterStatus;
use serde_json::{Value, json};
use storage::ids::StoreId;
use storage::proto::changes::ChangeRule;
use storage::proto::stats::{Load, Report, Second, SlowCommand};

use super::cluster::{member, sharding, totals};
use super::{Response, document};

/// Rows of a table of keys or clients.
const HOT_ROWS: usize = 8;
/// A key or a client gets a row if it causes at least 1/`HOT_PARTS` of the load. Below that, the order is mostly chance.
const HOT_PARTS: u64 = 1000;
/// Rows of the slow log.
const SLOW_ROWS: usize = 20;

/// A resource of the status page.
pub(super) enum File {
    Fixed {
        content_type: &'static str,
        text: &'static str,
    },
    Figures,
}

impl File {
    pub(super) fn at(path: &str) -> Option<Self> {
        let (content_type, text) = match path {
            "/" => ("text/html; charset=utf-8", include_str!("page.html")),
            "/page.css" => ("text/css; charset=utf-8", include_str!("page.css")),
            "/page.js" => ("text/javascript; charset=utf-8", include_str!("page.js")),
            "/page.json" => return Some(Self::Figures),
            _ => return None,
        };
        Some(Self::Fixed { content_type, text })
    }

    pub(super) async fn respond(self, shared: &Shared) -> Response {
        match self {
            Self::Fixed { content_type, text } => document(content_type, text.to_owned()),
            Self::Figures => document(
                "application/json",
                figures(shared, &Reports::collect(shared).await).to_string(),
            ),
        }
    }
}

fn figures(shared: &Shared, reports: &Reports) -> Value {
    let (cluster, hot) = (ClusterStatus::of(shared, reports), reports.hot_spots());
    let total = hot.total.unwrap_or_default();
    let crossing = reports.crossing();
    let crossed = crossing.total.unwrap_or_default();
    let found = [
        ("bad", findings::of_cluster(shared, reports)),
        ("warn", findings::of_frequent_slow_commands(shared, reports)),
        (
            "warn",
            Vec::from_iter(findings::of_held_upgrade(shared, reports)),
        ),
    ];
    let found = found.iter().flat_map(|(tone, all)| {
        all.iter()
            .map(move |it| json!({"tone": tone, "problem": it.problem, "advice": it.advice}))
    });
    let (tone, headline) = cluster.headline();
    let slow = reports
        .slow_commands()
        .into_iter()
        .take(SLOW_ROWS)
        .map(slow_command);
    let rules = &shared.regions.root().settings().change_rules;
    let building = reports.answered.iter().filter(|it| it.building_indexes > 0);
    let building = building.map(|it| json!({"node": it.store_id, "indexes": it.building_indexes, "percent": it.indexed_percent}));
    json!({
        "node": shared.store.id.get(),
        "stages": STAGES.map(|stage| stage.name),
        "findings": Value::from_iter(found),
        "headline": {"tone": tone, "text": headline},
        "totals": totals(shared, cluster.overview.as_ref()),
        "members": Value::from_iter(cluster.members().iter().map(member)),
        "sharding": cluster.overview.as_ref().map(sharding),
        "histories": Value::from_iter(reports.answered.iter().map(history)),
        "hotMs": hot.duration_ms,
        "total": load(&total),
        "keys": heaviest(&hot.keys, &total),
        "clients": heaviest(&hot.clients, &total),
        "crossing": {"hotMs": crossing.duration_ms, "total": load(&crossed), "keys": heaviest(&crossing.keys, &crossed)},
        "building": Value::from_iter(building),
        "streams": Value::from_iter(rules.iter().map(|it| change_stream(it, reports))),
        "slow": Value::from_iter(slow),
    })
}

fn change_stream(rule: &ChangeRule, reports: &Reports) -> Value {
    let figures = reports.changes_of(rule.id);
    let of_stream = [
        figures.length,
        figures.lag,
        figures.trimmed_unread,
        figures.dropped,
    ];
    json!({
        "stream": readable(&rule.stream),
        "db": rule.db,
        "prefix": readable(&rule.prefix),
        "maxlen": rule.max_len,
        "figures": figures.has_stream.then_some(of_stream),
        "outboxBytes": figures.outbox_bytes,
    })
}

/// The newest second first.
fn history(report: &Report) -> Value {
    let column =
        |of: &dyn Fn(&Second) -> u64| Value::from_iter(report.history.iter().rev().map(of));
    let stages = (0..STAGES.len())
        .map(|stage| column(&|second| second.stages_us.get(stage).copied().unwrap_or(0)));
    json!({
        "node": report.store_id,
        "commands": column(&|second| second.commands),
        "reads": column(&|second| second.reads),
        "readsUs": column(&|second| second.reads_us),
        "memoryHits": column(&|second| second.memory_hits),
        "diskHits": column(&|second| second.disk_hits),
        "misses": column(&|second| second.misses),
        "writes": column(&|second| second.writes),
        "stagesUs": Value::from_iter(stages),
        "used": column(&|second| second.used_bytes),
        "resident": column(&|second| second.resident_bytes),
    })
}

fn heaviest(loads: &[Load], total: &Load) -> Value {
    let by = |measure: Measure| {
        let heaviest = measure.heaviest(loads, HOT_ROWS).into_iter();
        let least = measure.of(total) / HOT_PARTS;
        Value::from_iter(heaviest.filter(|it| measure.of(it) >= least).map(load))
    };
    json!({"requests": by(Measure::Requests), "bytes": by(Measure::Bytes)})
}

fn load(load: &Load) -> Value {
    json!({"name": readable(&load.name), "requests": load.requests, "bytes": load.bytes})
}

fn slow_command((store, slow): (StoreId, &SlowCommand)) -> Value {
    json!({
        "node": store.get(),
        "unixMs": slow.unix_ms,
        "us": slow.duration_us,
        "args": Value::from_iter(slow.args.iter().map(|arg| readable(arg))),
        "user": slow.user,
        "name": slow.client_name,
        "address": slow.address,
        "batch": slow.batch,
        "stagesUs": slow.stages_us,
    })
}

/// Returns printable text unchanged, and escapes anything else.
fn readable(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains(char::is_control) => text.to_owned(),
        _ => bytes.escape_ascii().to_string(),
    }
}
