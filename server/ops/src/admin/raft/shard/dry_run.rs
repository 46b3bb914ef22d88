//! RAFT.SHARD ON DRYRUN and OFF DRYRUN: what the order would do to the cluster and its programs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::spread::Spread;
use commands::table::data_commands;
use node::health::report::{Reports, Topic};
use node::health::survey;
use node::services::Shared;
use storage::proto::stats::Survey;
use storage::proto::stats::affected::Effect;

use super::obstacles;
use super::status::Overview;
use crate::admin::info::text::human;
use crate::admin::raft::memory_fit::lack_of_memory;
use crate::admin::raft::report::{CheckReport, listed};
use crate::sharding::balancer::MOST_REGIONS;

/// How long the clients are watched: by default, and at most.
const DEFAULT_SECONDS: i64 = 3;
const MAX_SECONDS: i64 = 600;

/// The timeout for a node's response, after its survey.
const TIMEOUT: Duration = Duration::from_secs(1);

/// A sharded cluster refuses these, whatever their arguments are.
const REFUSED: &[&str] = &[
    "bgsave",
    "psync",
    "replicaof",
    "save",
    "slaveof",
    "swapdb",
    "sync",
];

/// These also write to the destinations of compaction rules, which their arguments do not show.
const RUN_RULES: &[&str] = &["ts.add", "ts.decrby", "ts.del", "ts.incrby", "ts.madd"];

/// Takes `SAMPLE seconds`.
pub(super) fn seconds(args: &mut Args<'_>) -> CommandResult<i64> {
    if !args.flag("SAMPLE") {
        return Ok(DEFAULT_SECONDS);
    }
    match args.int()? {
        seconds @ 1..=MAX_SECONDS => Ok(seconds),
        _ => Err(CommandError::reply(format!(
            "ERR SAMPLE takes 1 to {MAX_SECONDS} seconds"
        ))),
    }
}

pub(super) async fn of_on(shared: &Shared, seconds: i64) -> String {
    let mut report = CheckReport::default();
    report.turn_to("cluster");
    for found in obstacles(shared, &Reports::on(Topic::State, shared).await) {
        report.obstacle(found.problem, found.advice + ".");
    }
    let per_node = shared.store.config.load().regions_per_node_here();
    match shared.regions.root().status().nodes * per_node as usize {
        1 => report.warning(
            "there would be only one Region, so nothing is gained",
            "Raise regions-per-node, or add nodes.",
        ),
        regions => report.fine(format!(
            "there would be {} Regions (regions-per-node: {per_node})",
            regions.min(MOST_REGIONS)
        )),
    }
    if shared.regions.is_sharded() {
        report.unchecked(
            "it is sharded already, and commands that it refuses are not seen",
            "INFO errorstats counts the CROSSSLOT errors of a node.",
        );
    }
    let traffic = SurveyedTraffic::watch(shared, seconds).await;
    let is_ordered = shared.store.config.load().ordered_pipelines;
    traffic.report_sample(seconds, is_ordered, &mut report);
    traffic.report_counts(shared.store.cluster_enabled, &mut report);
    report.turn_to("pipelines");
    if shared.store.cluster_enabled {
        report.fine("their commands keep their order within a slot, as in Redis Cluster");
    } else if is_ordered {
        report.fine("their commands keep their order");
    } else {
        report.warning(
            "their commands keep their order only within a slot",
            "If other clients must see a pipeline's writes in order, send RAFT.CLUSTER SET ordered-pipelines yes.",
        );
    }
    report.to_string()
}

/// The surveys of all nodes.
#[derive(Default)]
struct SurveyedTraffic {
    commands: u64,
    /// Calls by command and program.
    affected: BTreeMap<Effect, BTreeMap<(String, String), u64>>,
    /// The last survey of each node.
    last: BTreeMap<u64, Survey>,
    /// Nodes that have missed a survey.
    missing: BTreeSet<u64>,
}

impl SurveyedTraffic {
    async fn watch(shared: &Shared, seconds: i64) -> Self {
        let mut traffic = Self::default();
        for _ in 0..seconds {
            let reports = Reports::within(survey::DURATION + TIMEOUT, Topic::Survey, shared).await;
            traffic
                .missing
                .extend(reports.missing.iter().map(|store| store.get()));
            for report in reports.answered {
                let Some(mut survey) = report.survey else {
                    traffic.missing.insert(report.store_id);
                    continue;
                };
                traffic.commands += survey.commands;
                for it in survey.affected.drain(..) {
                    *traffic
                        .affected
                        .entry(it.effect())
                        .or_default()
                        .entry((it.command, it.program))
                        .or_default() += it.calls;
                }
                traffic.last.insert(report.store_id, survey);
            }
        }
        traffic
    }

    fn report_sample(&self, seconds: i64, is_ordered: bool, report: &mut CheckReport) {
        report.turn_to("sample");
        let nodes = listed(self.last.keys().map(u64::to_string));
        let text = format!(
            "{} commands of clients and scripts were watched for {seconds} s (nodes: {nodes})",
            self.commands
        );
        match self.commands {
            0 => report.unchecked(
                text,
                "Repeat this while your programs run. SAMPLE sets a longer time.",
            ),
            _ => report.fine(text),
        }
        for node in &self.missing {
            report.unchecked(
                format!("node {node} has not reported its clients' commands"),
                "Start it.",
            );
        }
        for (effect, calls) in &self.affected {
            let (subject, what, advice) = explain(*effect, is_ordered);
            let calls = calls
                .iter()
                .map(|((command, program), calls)| format!("{command} ({calls} by {program})"));
            let text = format!("{what}: {}", listed(calls));
            report.turn_to(subject);
            match effect {
                Effect::Divided | Effect::CrossesRegions => report.warning(text, advice),
                _ => report.obstacle(text, advice),
            }
        }
    }

    /// The counters reach further back than the sample, but know no keys.
    fn report_counts(&self, cluster_enabled: bool, report: &mut CheckReport) {
        let mut calls = BTreeMap::<&str, u64>::new();
        for (name, count) in self.last.values().flat_map(|survey| &survey.calls) {
            *calls.entry(name).or_default() += count;
        }
        let named = |test: fn(&str) -> bool| {
            let found = calls.iter().filter(|(name, _)| test(name));
            Some(listed(found.map(|(name, count)| {
                format!("{} ({count})", name.to_uppercase())
            })))
            .filter(|list| !list.is_empty())
        };
        report.turn_to("counters");
        if let Some(list) = named(|name| REFUSED.contains(&name)) {
            report.warning(
                format!("used since the nodes started, and would be refused: {list}"),
                "Make sure that nothing needs them any more. Backups replace RDB files.",
            );
        }
        if let Some(list) = named(may_cross_slots) {
            report.warning(
                format!(
                    "used since the nodes started, and are slower if their keys are in several slots: {list}"
                ),
                "Check the code that did not run during the sample, such as nightly jobs.",
            );
        }
        if let Some(list) = named(|name| RUN_RULES.contains(&name)) {
            let effect = if cluster_enabled {
                "would fail"
            } else {
                "are slower"
            };
            report.warning(
                format!("used since the nodes started, and {effect} if a compaction rule leads to another slot: {list}"),
                "TS.INFO shows the rules, also those of ts-compaction-policy. Give the keys of each one hash tag: RENAME keeps the rule.",
            );
        }
        report.otherwise_fine("no command that could fail was used since the nodes started");
    }
}

fn may_cross_slots(name: &str) -> bool {
    let takes_several_keys = |row: &commands::spec::DataCommand| {
        let keys = row
            .spec
            .doc
            .iter()
            .flat_map(|doc| doc.arguments)
            .flat_map(|it| it.with_nested())
            .filter(|it| it.key_spec().is_some());
        row.spec.keys.first != row.spec.keys.last
            || keys.map(|it| 1 + usize::from(it.multiple)).sum::<usize>() > 1
    };
    name == "multi"
        || data_commands()
            .by_full_name(name)
            .is_some_and(|row| row.traits.spread == Spread::OneSlot && takes_several_keys(row))
}

/// The subject in the report, what would happen, and what to do.
fn explain(effect: Effect, is_ordered: bool) -> (&'static str, &'static str, &'static str) {
    match effect {
        Effect::CrossSlot => (
            "slots",
            "would fail with CROSSSLOT",
            "Give keys that are used together one hash tag, as in {user1}:name and {user1}:mail.",
        ),
        Effect::UndeclaredKey => (
            "scripts",
            "would fail on a key outside the declared slot",
            "Give all keys of the script one hash tag, or declare a key without that tag.",
        ),
        Effect::NotAtomic => (
            "one step",
            "would fail in a transaction or a script",
            "Send these commands by themselves.",
        ),
        Effect::Refused => (
            "refused",
            "would be refused",
            "Let the clients SELECT the other database instead.",
        ),
        Effect::CrossesRegions => (
            "cross-Region",
            "would work as transactions across Regions, which take several times as long, and share one core",
            "If that is too slow, give keys that are used together one hash tag, as in {user1}:name and {user1}:mail.",
        ),
        Effect::Divided if is_ordered => (
            "divided",
            "would stay atomic, but their writes to several Regions would take several times as long, and share one core",
            "If that is too slow, give their keys one hash tag. A cache may set ordered-pipelines to no instead.",
        ),
        Effect::Divided => (
            "divided",
            "would work, but not as one step",
            "If other clients must never see a part of such a command, send it inside MULTI, or give its keys one hash tag.",
        ),
    }
}

pub(super) async fn of_off(shared: &Shared) -> String {
    let mut report = CheckReport::default();
    report.turn_to("cluster");
    let reports = Reports::on(Topic::State, shared).await;
    let Some(overview) = Overview::of(shared, &reports) else {
        report.fine("it is not sharded, so nothing would change");
        return report.to_string();
    };
    for found in &overview.hindrances {
        report.obstacle(found.problem.trim_end_matches('.'), &found.advice);
    }
    if let Some(found) = lack_of_memory(shared, &reports.answered, 1, 1) {
        report.obstacle(found.problem, format!("{}.", found.advice));
    }
    let others = || overview.regions.iter().skip(1);
    let slots: usize = others().map(|it| it.slots.len()).sum();
    let keys: u64 = others().filter_map(|it| it.keys).sum();
    report.fine(format!(
        "{slots} slots with {keys} keys would move to Region 1, and the other Regions would be removed"
    ));
    report.turn_to("disk");
    // The sources free their space only by later compactions.
    let needed = others().filter_map(|it| it.disk_bytes).sum();
    let free = shared.store.reserve.headroom_bytes();
    let text = format!(
        "each node may need {} more for a while, and this one has {}",
        human(needed),
        human(free)
    );
    if needed <= free {
        report.fine(text);
    } else {
        report.warning(text, "Free some space first.");
    }
    let settings = shared.store.config.snapshot();
    let (directive, bytes) = settings.cache_limit();
    let limits_data =
        settings.maxdisk_bytes > 0 || (bytes > 0 && settings.maxmemory_policy.evicts());
    if limits_data && shared.regions.root().shard().map().is_placed() {
        report.warning(
            format!("each node would hold all data, within its {directive} of {}", human(bytes)),
            format!("Raise {directive} if the data does not fit. A cache would evict the rest, and a store would refuse writes."),
        );
    }
    report.turn_to("programs");
    report.fine("no command would fail. One thread would execute all writes");
    if !overview.pins.is_empty() {
        report.turn_to("pins");
        report.warning(
            "the pins of RAFT.SHARD MOVE would be forgotten",
            "Note them from RAFT.SHARD STATUS, if you need them again.",
        );
    }
    report.to_string()
}
