//! Load and health of the whole cluster. Each node measures its own clients, and the node that an operator asks collects the reports.
//!
//! A report does not wait for a Region's lock, and needs no leader: it is wanted most when something hangs.

use std::cmp::Reverse;
use std::time::Duration;

use base::process::version::TINYKV_VERSION;
use base::stats::hot;
use os::tls::LinkEncryption;
use storage::ids::{RegionId, StoreId};
use storage::proto::changes::ChangeFigures;
use storage::proto::stats::{HotSpots, MoveReport, RegionReport, Report, SlowCommand};

use super::{changes, findings, survey};
use crate::rpc::remote::get_report;
use crate::services::Shared;
use storage::ids::FIRST_REGION;
use storage::proto::remote::ReportQuery;
pub use storage::proto::remote::ReportTopic as Topic;

/// A node that takes longer is left out.
pub const TIMEOUT: Duration = Duration::from_millis(500);

/// The most slow log entries in a report. It holds the newest ones.
const MAX_SLOW_COMMANDS: usize = 128;

/// The reports of all nodes.
pub struct Reports {
    /// In the order of their ids, this node included.
    pub answered: Vec<Report>,
    /// The nodes that sent no report.
    pub missing: Vec<StoreId>,
}

impl Reports {
    /// Asks all nodes for their health.
    pub async fn collect(shared: &Shared) -> Self {
        Self::on(Topic::Health, shared).await
    }

    /// Asks all nodes.
    pub async fn on(topic: Topic, shared: &Shared) -> Self {
        Self::within(TIMEOUT, topic, shared).await
    }

    /// Asks all nodes, with the given timeout.
    pub async fn within(timeout: Duration, topic: Topic, shared: &Shared) -> Self {
        // The members do not answer a node that was removed, and that is not their fault.
        let others = match shared.regions.was_removed() {
            true => Default::default(),
            false => shared.store.others(),
        };
        let question = get_report(
            FIRST_REGION,
            ReportQuery {
                topic: topic.into(),
            },
        );
        let asked = question.call_each(&shared.store, &others, Some(timeout));
        let (own, answers) = tokio::join!(own(topic, shared), asked);
        let (mut answered, mut missing) = (vec![own], Vec::new());
        for (store, answer) in answers {
            match answer {
                Some(report) => answered.push(report),
                None => missing.push(store),
            }
        }
        answered.sort_unstable_by_key(|report| report.store_id);
        missing.sort_unstable();
        Self { answered, missing }
    }

    /// The report of one node.
    pub fn of(&self, store: StoreId) -> Option<&Report> {
        self.answered.iter().find(|it| it.store_id == store.get())
    }

    /// The node that claims to lead a Region of a sharded cluster, with its report. If two claim it, the one that is behind is deposed.
    pub fn leader_of(&self, region: RegionId) -> Option<(StoreId, &RegionReport)> {
        let leaders = self.answered.iter().filter_map(|report| {
            let mut regions = report.regions.iter();
            let led = regions.find(|it| it.id == region.get() && it.leads)?;
            Some((StoreId(report.store_id), led))
        });
        leaders.max_by_key(|(_, led)| led.commit_index)
    }

    /// The figures of a change stream's rule.
    pub fn changes_of(&self, rule: u64) -> ChangeFigures {
        changes::sum(rule, self.answered.iter().flat_map(|it| &it.changes))
    }

    /// The heaviest keys and clients of all nodes.
    pub fn hot_spots(&self) -> HotSpots {
        hot::merge(
            self.answered
                .iter()
                .filter_map(|report| report.hot.clone())
                .collect(),
        )
    }

    /// The cross-Region transactions of all nodes, and their keys.
    pub fn crossing(&self) -> HotSpots {
        hot::merge(
            self.answered
                .iter()
                .filter_map(|report| report.crossing.clone())
                .collect(),
        )
    }

    /// The slow commands of all nodes, the newest first.
    pub fn slow_commands(&self) -> Vec<(StoreId, &SlowCommand)> {
        let mut all = Vec::new();
        for report in &self.answered {
            all.extend(
                report
                    .slow
                    .iter()
                    .map(|slow| (StoreId(report.store_id), slow)),
            );
        }
        all.sort_by_key(|(_, slow)| Reverse(slow.unix_ms));
        all
    }
}

/// This node's report.
pub async fn own(topic: Topic, shared: &Shared) -> Report {
    match topic {
        Topic::State => state(shared),
        Topic::Health => Report {
            changes: change_figures(shared).await,
            ..health(shared)
        },
        Topic::Survey => Report {
            survey: Some(survey::take(shared).await),
            ..state(shared)
        },
        Topic::Weights => weights(shared).await,
    }
}

/// On another thread, and only briefly, because they need locks and perhaps the disk.
async fn change_figures(shared: &Shared) -> Vec<ChangeFigures> {
    let regions = shared.regions.clone();
    if regions.root().settings().change_rules.is_empty() {
        return Vec::new();
    }
    let read = tokio::task::spawn_blocking(move || changes::of_node(&regions));
    let figures = tokio::time::timeout(TIMEOUT / 2, read).await;
    figures.ok().and_then(Result::ok).unwrap_or_default()
}

async fn weights(shared: &Shared) -> Report {
    let mut report = Report {
        hot: Some(shared.store.stats.hot.report()),
        ..state(shared)
    };
    for led in report.regions.iter_mut().filter(|it| it.leads) {
        if let Some(region) = shared.regions.get(RegionId(led.id)) {
            led.sizes = tokio::task::spawn_blocking(move || region.slot_sizes())
                .await
                .ok();
        }
    }
    report
}

fn state(shared: &Shared) -> Report {
    let root = shared.regions.root();
    let regions = shared
        .regions
        .each()
        .into_iter()
        .filter(|_| shared.regions.is_sharded())
        .map(|region| {
            let status = region.status();
            let data = region
                .is_placed()
                .then(|| region.try_memory(Duration::ZERO))
                .flatten();
            let data = data.map(|dataset| dataset.stats());
            RegionReport {
                leads: region.leads(),
                sizes: None,
                keys: data.as_ref().map(|it| it.keys.iter().sum()),
                memory_bytes: data.map(|it| it.memory_bytes),
                disk_bytes: if region.is_placed() {
                    region.data_disk_bytes()
                } else {
                    0
                },
                id: region.id().get(),
                commit_index: status.commit_index.get(),
                synced_index: status.synced_index.get(),
                outgoing: region.progress().map(|it| MoveReport {
                    id: it.id,
                    copied_keys: it.copied_keys,
                    keys: it.keys,
                    bytes: it.bytes,
                    throttle_ms: it.throttle.as_millis() as u64,
                }),
            }
        });
    // In this order, so that the stream includes the entry.
    let applied_index = root.status().applied_index.get();
    let stream = root.backlog().facts();
    Report {
        zone: shared.store.config.load().zone.clone(),
        site: shared.store.config.load().site.clone(),
        free_disk_bytes: shared.store.reserve.headroom_bytes(),
        is_ready_to_depart: shared.regions.is_ready_to_depart(),
        store_id: shared.store.id.get(),
        applied_index,
        map_revision: root.shard().map().revision,
        regions: regions.collect(),
        is_importing: shared.imports.facts().current.is_some(),
        redis_replicas: stream.as_ref().map_or(0, |it| it.replicas.len() as u64),
        stream_offset: stream.as_ref().map_or(0, |it| it.kept.end),
        stream_id: stream.map(|it| it.id).unwrap_or_default(),
        ..Report::default()
    }
}

fn health(shared: &Shared) -> Report {
    let (stats, status) = (&shared.store.stats, shared.regions.root().status());
    let slow = stats.slow_log.newest(MAX_SLOW_COMMANDS).into_iter();
    let slow: Vec<_> = slow.map(|logged| logged.command).collect();
    let indexes = shared.regions.index_status();
    let links = shared.store.transport().map(|transport| transport.links());
    let connected = links.iter().flatten().filter(|link| link.connected);
    Report {
        links: connected
            .map(|link| (link.store.get(), link.encryption != LinkEncryption::None))
            .collect(),
        building_indexes: indexes.backfills,
        indexed_percent: indexes.percent,
        version: TINYKV_VERSION.to_owned(),
        holds_upgrade: shared.store.config.load().hold_upgrade,
        role: status.role.name().to_owned(),
        clients: shared.clients.len() as u64,
        lag: status
            .peers
            .iter()
            .map(|peer| (peer.store.get(), status.lag_of(peer)))
            .collect(),
        history: stats.history.seconds(),
        crossing: Some(shared.regions.coordinator().hot_keys()),
        hot: Some(stats.hot.report()),
        findings: findings::of_store(shared),
        slow,
        ..state(shared)
    }
}
