//! Load and health of the whole cluster. Each Store measures its own clients, and the Store that an operator asks collects the reports.
//!
//! A report does not take the Region's lock, and needs no leader: it is wanted most when something hangs.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use prost::Message;
use storage::ids::StoreId;
use storage::proto::command::Request;
use storage::proto::insight::{HotSpots, Report, SlowCommand};

use super::findings;
use crate::insight::hot;
use crate::machine::batch;
use crate::os::version::TINYKV_VERSION;
use crate::services::Shared;
use crate::store::others::{self, NoAnswer};
use crate::transport::ForwardReply;

/// A Store that takes longer is left out.
const PATIENCE: Duration = Duration::from_millis(500);

/// The newest entries of the slow log that a report holds.
const MAX_SLOW_COMMANDS: usize = 128;

/// What all Stores have said.
pub struct Reports {
    /// In the order of their ids, this Store included.
    pub answered: Vec<Report>,
    /// The others.
    pub missing: Vec<(StoreId, NoAnswer)>,
}

impl Reports {
    /// Asks all Stores.
    pub async fn collect(shared: &Shared) -> Self {
        let mut reports = Self {
            answered: vec![own(shared)],
            missing: Vec::new(),
        };
        // The members do not answer a Store that was removed, and that is not their fault.
        let Some(transport) = shared
            .store
            .transport()
            .filter(|_| !shared.regions.was_removed())
        else {
            return reports;
        };
        let mut commands = BytesMut::new();
        batch::push(&mut commands, &[b"report"]);
        let question = Request {
            commands: commands.freeze(),
            asks_for_report: true,
            ..Request::default()
        };
        for (store, answer) in
            others::ask(transport, &transport.others(), &question, Some(PATIENCE)).await
        {
            match answer.and_then(|bytes| Report::decode(bytes).map_err(|_| NoAnswer::Older)) {
                Ok(report) => reports.answered.push(report),
                Err(why) => reports.missing.push((store, why)),
            }
        }
        reports
            .answered
            .sort_unstable_by_key(|report| report.store_id);
        reports.missing.sort_unstable_by_key(|(store, _)| *store);
        reports
    }

    /// The heaviest keys and clients of all Stores.
    pub fn hot_spots(&self) -> HotSpots {
        hot::merge(
            self.answered
                .iter()
                .filter_map(|report| report.hot.clone())
                .collect(),
        )
    }

    /// The slow commands of all Stores, the newest first.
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

/// Answers another Store.
pub fn arrived(shared: &Arc<Shared>, reply: ForwardReply) {
    let asked = Arc::clone(shared);
    shared.store.background.spawn(async move {
        let mut answer = others::begin_answer();
        answer.extend_from_slice(&own(&asked).encode_to_vec());
        reply(Ok(others::respond(answer)));
    });
}

fn own(shared: &Shared) -> Report {
    let (insight, status) = (&shared.store.insight, shared.regions.root().status());
    let slow = insight.slow_log.newest(MAX_SLOW_COMMANDS).into_iter();
    let slow: Vec<_> = slow.map(|logged| logged.command).collect();
    Report {
        store_id: shared.store.id.get(),
        version: TINYKV_VERSION.to_owned(),
        role: status.role.name().to_owned(),
        clients: shared.clients.len() as u64,
        lag: status
            .peers
            .iter()
            .map(|peer| (peer.store.get(), status.lag_of(peer)))
            .collect(),
        history: insight.history.seconds(),
        hot: Some(insight.hot.report()),
        findings: findings::of_store(shared, &slow),
        slow,
        applied_index: status.applied_index.get(),
    }
}
