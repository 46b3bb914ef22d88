//! How the settings of the cluster reach all nodes, and how nodes find out that they differ.
//!
//! **A change** is an entry of the log, so a node that restarts, lags or joins gets it with the data. Each node then adopts it as its
//! configuration ([`follow`]). The change is acknowledged when every node has done so, or has been silent for `TIMEOUT`.
//!
//! **A comparison** is made by each node: it asks the others for their values ([`compare`]). Only the last round counts, so a node that is
//! silent, behind or of an older version shows no difference. A node with new values says so when it asks, and the others ask in return. So
//! while nothing changes, rounds can be rare.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::config::directives::{self, Directive};
use base::config::key_events;
use base::config::kind::Choice;
use bytes::Buf;
use keyspace::dataset::EvictionPolicy;
use os::beat;
use parking_lot::Mutex;
use state_machine::framing;
use storage::ids::StoreId;
use storage::level::{
    IMPORT_MODE, LRM_POLICIES, MAXDISK, PAGED_TYPES, READS_WITHOUT_LEASES, REDIS_8, SEARCH_PAGES,
    SETTINGS,
};
use storage::proto::command::{Request, SettingChange, StoreSettings};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{Shared, overrides};
use crate::region::failure::Failure;
use crate::rpc::marks::GET_SETTINGS;
use crate::rpc::{self, Fallback, NoAnswer, Rpc};

/// A node that takes longer to adopt the settings and answer is left out.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The time between two checks whether a comparison is due.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// After this many checks a comparison is due anyway.
const MOST_POLLS: usize = 5;

/// The time between two attempts to adopt the settings while a long script holds the lock.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The only command of a question. Its argument is the version that the node is to adopt first.
const QUESTION: &[u8] = b"settings";

/// A further argument: the node that asks has new values.
const CHANGED: &[u8] = b"changed";

/// What this node knows of its own settings and those of the others.
#[derive(Default)]
pub struct SettingsComparison {
    /// The version that is in force here.
    adopted: watch::Sender<u64>,
    last: Mutex<ComparisonRound>,
    /// Another node has new values since the last round began.
    is_outdated: AtomicBool,
    /// Lets this node make one change of its overrides at a time.
    pub(super) overriding: tokio::sync::Mutex<()>,
}

/// The other nodes that have answered for one version of the settings.
#[derive(Clone, Default)]
pub(super) struct ComparisonRound {
    version: u64,
    pub(super) answers: Vec<(StoreId, StoreSettings)>,
    /// The nodes whose version cannot report its settings.
    pub(super) older: Vec<StoreId>,
}

impl SettingsComparison {
    /// The version of the cluster's settings that is in force here.
    pub(super) fn adopted(&self) -> u64 {
        *self.adopted.borrow()
    }

    /// The last round, or an empty one if that was about another version.
    pub(super) fn round(&self, version: u64) -> ComparisonRound {
        let last = self.last.lock();
        match last.version == version {
            true => last.clone(),
            false => ComparisonRound::default(),
        }
    }

    /// Waits until `version` is in force here, for [`TIMEOUT`] at most.
    pub(super) async fn until_adopted(&self, version: u64) {
        let mut adopted = self.adopted.subscribe();
        let _ = timeout(TIMEOUT, adopted.wait_for(|adopted| *adopted >= version)).await;
    }
}

/// Changes the settings of the cluster, atomically.
pub async fn change(shared: &Shared, mut changes: Vec<SettingChange>) -> Result<(), Failure> {
    shared
        .regions
        .require(SETTINGS, "settings of the cluster")
        .await?;
    let is_newer = |it: &SettingChange| key_events::needs_redis_8(&it.name, it.value());
    if changes.iter().any(is_newer) {
        shared
            .regions
            .require(REDIS_8, "these keyspace events")
            .await?;
    }
    if changes.iter().any(|it| {
        it.name == "maxmemory-policy"
            && EvictionPolicy::parse(it.value()).is_ok_and(EvictionPolicy::is_lrm)
    }) {
        shared.regions.require(LRM_POLICIES, "this policy").await?;
    }
    let of_search = base::config::search::ROWS
        .iter()
        .map(|row| (row.name, SEARCH_PAGES));
    let of_series = base::config::series::ROWS
        .iter()
        .map(|row| (row.name, PAGED_TYPES));
    for (name, level) in of_search.chain(of_series).chain([
        ("maxdisk", MAXDISK),
        ("import-mode", IMPORT_MODE),
        ("read-leases", READS_WITHOUT_LEASES),
    ]) {
        if changes.iter().any(|it| it.name == name) {
            shared.regions.require(level, name).await?;
        }
    }
    changes.extend(overrides::ended_by(shared, &changes));
    let mut reply = shared.regions.log(request(changes)).await?.replies;
    let version = reply.try_get_u64().map_err(|_| Failure::Unknown)?;
    let change = question(version, false);
    tokio::join!(
        shared.settings.until_adopted(version),
        change.until_all_have(&shared.store, Fallback::Log(TIMEOUT))
    );
    Ok(())
}

/// Builds the request that logs these changes.
pub(super) fn request(changes: Vec<SettingChange>) -> Request {
    Request {
        settings: changes,
        needs_level: SETTINGS.0,
        ..Request::default()
    }
}

/// Applies the settings that are stored in this node's data. Returns false while a long script holds the lock.
pub fn adopt(shared: &Shared) -> bool {
    let settings = shared.regions.root().settings();
    if shared.store.config.adopt(&settings).is_err() {
        return false;
    }
    shared.settings.adopted.send_replace(settings.version);
    shared.regions.root().wake_eviction();
    true
}

/// Adopts each change.
pub async fn follow(shared: Arc<Shared>) {
    let mut changes = shared.regions.root().subscribe_settings();
    loop {
        while !adopt(&shared) {
            sleep(RETRY_INTERVAL).await;
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// Asks the other nodes for their values: at intervals, and at once after a change of the settings or of the leader.
pub async fn compare(shared: Arc<Shared>) {
    let mut leaders = shared.regions.root().subscribe_leader();
    let mut adopted = shared.settings.adopted.subscribe();
    let (comparison, config) = (&shared.settings, &shared.store.config);
    // This node's settings, as of the last round that all have answered.
    let mut reported = None;
    loop {
        let (version, own) = (*adopted.borrow_and_update(), config.snapshot());
        leaders.mark_unchanged();
        comparison.is_outdated.store(false, Ordering::Relaxed);
        let has_changed = reported.as_ref().is_none_or(|it| !Arc::ptr_eq(it, &own));
        let round = ask(&shared, version, has_changed).await;
        let is_whole = round.answers.len() == shared.store.others().len();
        reported = is_whole.then(|| Arc::clone(&own)).or(reported);
        *comparison.last.lock() = round;
        overrides::reconcile(&shared).await;
        let due = async {
            for _ in 0..MOST_POLLS {
                beat::next(POLL_INTERVAL).await;
                let is_outdated = comparison.is_outdated.load(Ordering::Relaxed);
                if !is_whole || is_outdated || !Arc::ptr_eq(&own, &config.snapshot()) {
                    return;
                }
            }
        };
        tokio::select! {
            () = due => {}
            Ok(()) = adopted.changed() => {}
            Ok(()) = leaders.changed() => {}
        }
    }
}

/// Asks a node for its values, once it has adopted `version`.
fn question(version: u64, has_changed: bool) -> Rpc<StoreSettings> {
    let words = [QUESTION, &version.to_be_bytes(), CHANGED];
    GET_SETTINGS.with(rpc::commands(&[&words[..2 + usize::from(has_changed)]]))
}

/// One round of the comparison.
async fn ask(shared: &Shared, version: u64, has_changed: bool) -> ComparisonRound {
    let mut round = ComparisonRound {
        version,
        ..ComparisonRound::default()
    };
    let (question, others) = (question(version, has_changed), shared.store.others());
    let answers = question.call_each(&shared.store, &others, Some(TIMEOUT));
    for (store, answer) in answers.await {
        match answer {
            Ok(reported) if reported.version == version => round.answers.push((store, reported)),
            Err(NoAnswer::Older) => round.older.push(store),
            _ => {}
        }
    }
    round
}

/// Answers another node.
pub async fn answer(shared: &Shared, question: &Request) -> StoreSettings {
    let args = framing::iter(&question.commands).flatten().next();
    let arg = |at: usize| args.as_ref()?.get(at).copied();
    let version = arg(1).and_then(|mut it| it.try_get_u64().ok());
    if arg(2) == Some(CHANGED) {
        shared.settings.is_outdated.store(true, Ordering::Relaxed);
    }
    shared.settings.until_adopted(version.unwrap_or(0)).await;
    shared.store.config.cluster_wide()
}

/// A directive that does not have the same value everywhere.
pub struct Difference {
    /// The directive's row.
    pub row: &'static Directive,
    /// Each value that would be in force without overrides, and the nodes that have it.
    pub values: BTreeMap<String, Vec<StoreId>>,
    /// The value that is set for the cluster.
    pub of_cluster: Option<String>,
    /// The node whose value all follow, after CONFIG SET.
    pub followed: Option<StoreId>,
}

/// Returns the directives on which the nodes differ from each other, or from the settings of the cluster.
pub fn differences(shared: &Shared) -> Vec<Difference> {
    let own = shared.store.config.cluster_wide();
    let cluster = shared.regions.root().settings();
    if own.version != cluster.version {
        return Vec::new();
    }
    let mut stores = shared.settings.round(own.version).answers;
    stores.push((shared.store.id, own));
    stores.sort_unstable_by_key(|(store, _)| *store);
    let difference = |row: &'static Directive| {
        let mut values = BTreeMap::<String, Vec<StoreId>>::new();
        for (store, reported) in &stores {
            if let Some(value) = reported.values.get(row.name) {
                values.entry(value.clone()).or_default().push(*store);
            }
        }
        let of_cluster = cluster.values.get(row.name).map(|set| set.value.clone());
        let is_overridden = of_cluster
            .as_ref()
            .is_some_and(|set| !values.contains_key(set));
        (values.len() > 1 || is_overridden).then_some(Difference {
            row,
            values,
            of_cluster,
            followed: cluster.override_of(row.name).map(|it| it.store),
        })
    };
    directives::cluster_wide().filter_map(difference).collect()
}
