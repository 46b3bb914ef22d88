//! The status page: three files in the binary, and the figures that its script asks for. The form of the figures is the page's own affair.

use serde_json::{Value, json};
use storage::ids::StoreId;
use storage::proto::insight::{Load, Report, Second, SlowCommand};
use storage::shard::Slots;

use super::{Response, document};
use crate::admin::raft::shard::status::Overview;
use crate::config::peers::host_port;
use crate::health::findings;
use crate::health::report::Reports;
use crate::insight::{Measure, STAGES};
use crate::services::Shared;
use crate::store::others::NoAnswer;

/// Rows of a table of keys or clients.
const HOT_ROWS: usize = 8;
/// Rows of the slow log.
const SLOW_ROWS: usize = 20;

/// Something that belongs to the page.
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
    let hot = reports.hot_spots();
    let found = findings::of_cluster(reports)
        .into_iter()
        .map(|found| json!({"problem": found.problem, "advice": found.advice}));
    let slow = reports
        .slow_commands()
        .into_iter()
        .take(SLOW_ROWS)
        .map(slow_command);
    json!({
        "node": shared.store.id.get(),
        "stages": STAGES.map(|stage| stage.name),
        "findings": Value::from_iter(found),
        "members": members(shared, reports),
        "sharding": Overview::of(shared, reports).as_ref().map(sharding),
        "histories": Value::from_iter(reports.answered.iter().map(history)),
        "hotMs": hot.duration_ms,
        "total": load(&hot.total.unwrap_or_default()),
        "keys": heaviest(&hot.keys),
        "clients": heaviest(&hot.clients),
        "slow": Value::from_iter(slow),
    })
}

fn members(shared: &Shared, reports: &Reports) -> Value {
    let status = shared.regions.root().status();
    let report_of = |store: StoreId| {
        reports
            .answered
            .iter()
            .find(|report| report.store_id == store.get())
    };
    let was_removed = shared.regions.was_removed();
    let of_leader = status.leader.and_then(report_of);
    let rows = status.members.list.iter().map(|member| {
        let report = report_of(member.store);
        let role = match report {
            Some(_) if was_removed => "removed",
            Some(report) => report.role.as_str(),
            None if was_removed => "not known here",
            None if reports.missing.contains(&(member.store, NoAnswer::Older)) => "older version",
            None => "no answer",
        };
        json!({
            "node": member.store.get(),
            "address": (!member.host.is_empty()).then(|| host_port(&member.host, member.port)),
            "role": role,
            "lag": of_leader.and_then(|leader| leader.lag.get(&member.store.get())),
            "clients": report.map(|report| report.clients),
            "version": report.map(|report| &report.version),
        })
    });
    rows.collect()
}

fn sharding(overview: &Overview) -> Value {
    let ranges =
        |slots: &Slots| Value::from_iter(slots.ranges().iter().map(|it| [it.first, it.last]));
    let regions = overview.regions.iter().map(|region| {
        json!({
            "id": region.id.get(),
            "leader": region.leader.map(StoreId::get),
            "slots": region.slots.len(),
            "ranges": ranges(&region.slots),
            "keys": region.keys,
            "memory": region.memory_bytes,
            "disk": region.disk_bytes,
        })
    });
    let moves = overview.moves.iter().map(|row| {
        json!({"target": row.target.get(), "ranges": ranges(&row.slots), "percent": row.percent, "text": row.text})
    });
    json!({
        "text": overview.summary,
        "percent": overview.percent,
        "regions": Value::from_iter(regions),
        "moves": Value::from_iter(moves),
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
        "writes": column(&|second| second.writes),
        "stagesUs": Value::from_iter(stages),
        "used": column(&|second| second.used_bytes),
        "resident": column(&|second| second.resident_bytes),
    })
}

fn heaviest(loads: &[Load]) -> Value {
    let by = |measure: Measure| {
        Value::from_iter(measure.heaviest(loads, HOT_ROWS).into_iter().map(load))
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

/// Text as it is, and anything else with escapes.
fn readable(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains(char::is_control) => text.to_owned(),
        _ => bytes.escape_ascii().to_string(),
    }
}
