//! How the settings of the cluster reach all nodes, and how nodes find out that they differ.
//!
//! **A change** in a cluster ([`set`]) is an entry of the log, so a node that restarts, lags or joins gets it with the data. Each node then
//! adopts it as its configuration ([`follow`]). The change is acknowledged when every node has done so, or has been silent for `TIMEOUT`.
//! An older version stores every setting alike, but adopts only those that it knows as cluster-wide. The comparison shows that.
//!
//! **A comparison** is made by each node: it asks the others for their values ([`compare`]). Only the last round counts, so a node that is
//! silent or behind shows no difference. A node with new values says so when it asks, and the others ask in return. So
//! while nothing changes, rounds can be rare.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::config::directives::{self, Directive};
use base::config::{Change, Conflict, backup};
use bytes::Buf;
use commands::error::{CommandError, CommandResult};
use os::beat;
use parking_lot::Mutex;
use storage::ids::StoreId;
use storage::level::ALL_SETTINGS;
use storage::proto::command::{Request, SettingChange, StoreSettings};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{Shared, feeds};
use crate::region::failure::{self, Failure};
use crate::rpc::remote::get_settings;
use crate::rpc::{Fallback, Rpc};
use storage::ids::FIRST_REGION;
use storage::proto::remote::SettingsQuery;

/// The directive on which all nodes must agree, because it decides whether data is kept.
pub(super) const POLICY: &str = "maxmemory-policy";

/// The operator's consent to evict data that was stored without eviction.
const CONSENT: &str = "evict-stored-data";

/// The longest value in the log, because every checkpoint and every Region carries all settings. A longer one is refused.
const MAX_VALUE_BYTES: usize = 64 << 10;

/// A node that takes longer to adopt the settings and answer is left out.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The time between two checks whether a comparison is due.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// After this many checks a comparison is due anyway.
const MOST_POLLS: usize = 5;

/// The time between two attempts to adopt the settings while a long script holds the lock.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// What this node knows of its own settings and those of the others.
#[derive(Default)]
pub struct SettingsComparison {
    /// The version that is in force here.
    adopted: watch::Sender<u64>,
    /// Keeps an older version from being adopted after a newer one.
    adopting: Mutex<()>,
    last: Mutex<ComparisonRound>,
    /// Another node has new values since the last round began.
    is_outdated: AtomicBool,
}

/// The other nodes that have answered for one version of the settings.
#[derive(Clone, Default)]
pub(super) struct ComparisonRound {
    version: u64,
    pub(super) answers: Vec<(StoreId, StoreSettings)>,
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
    async fn until_adopted(&self, version: u64) {
        let mut adopted = self.adopted.subscribe();
        let _ = timeout(TIMEOUT, adopted.wait_for(|adopted| *adopted >= version)).await;
    }
}

/// Which nodes a change of cluster-wide directives is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// All nodes of a cluster. A single node changes as Redis does, until it restarts.
    Usual,
    /// All nodes, and durably even on a single node.
    Cluster,
    /// Only this node, until it restarts. That needs no quorum.
    Node,
}

/// Makes a change on the nodes that `reach` names. A directive that describes one machine changes only here. If the log does not take
/// the change, nothing changes here either.
pub async fn set(shared: &Shared, change: &Change, reach: Reach) -> CommandResult {
    let (root, config) = (shared.regions.root(), &shared.store.config);
    // A node with a secret may be the first of several.
    let is_cluster = config.load().has_cluster_secret() || root.members().list.len() > 1;
    let is_shared = |row: &Directive| {
        let is_set = root.settings().get(row.name).is_some();
        row.is_cluster_wide() && (is_cluster || is_set || reach == Reach::Cluster)
    };
    let (mut logged, mut local) = (Vec::new(), Vec::new());
    for (row, given) in &change.values {
        let (name, value) = (row.name, row.kind.get(&change.after));
        let refusal = match (is_shared(row), reach) {
            (true, Reach::Node) if must_agree(row) => {
                "must be the same on all nodes: send CONFIG SET without LOCAL"
            }
            (true, Reach::Usual | Reach::Cluster) if row.is_stored() => {
                if value.len() <= MAX_VALUE_BYTES {
                    logged.push((name, Some(value)));
                    continue;
                }
                "is too long for a setting of the cluster"
            }
            _ => {
                local.push((*row, given.clone()));
                continue;
            }
        };
        return Err(CommandError::reply(format!("ERR {name} {refusal}")));
    }
    if !logged.is_empty() {
        log(shared, logged).await.map_err(|failure| {
            let error = failure::text(&failure);
            CommandError::reply(match change.values.iter().any(|(row, _)| must_agree(row)) {
                true => error,
                false => format!(
                    "{}. CONFIG SET LOCAL changes only this node, and needs no other",
                    error.trim_end_matches('.')
                ),
            })
        })?;
    }
    if !local.is_empty() {
        let applied = config.apply(&local);
        applied.map_err(|error| CommandError::reply(error.to_string()))?;
        // A setting of the cluster may have needed one of these values.
        adopt(shared);
    }
    // The new settings may ask for more key events.
    feeds::prepare(shared, None).await;
    Ok(())
}

/// Whether one node's own value could delete data, or give away access or backups.
fn must_agree(row: &Directive) -> bool {
    row.name == POLICY || row.is_of_users() || backup::LOCATION.contains(&row.name)
}

/// Lets each node use its own values of these directives again.
pub async fn unset(shared: &Shared, rows: &[&Directive]) -> Result<(), Failure> {
    log(shared, rows.iter().map(|row| (row.name, None)).collect()).await
}

/// Changes the settings of the cluster, atomically.
async fn log(shared: &Shared, mut values: Vec<(&str, Option<String>)>) -> Result<(), Failure> {
    let (regions, root) = (&shared.regions, shared.regions.root());
    if values
        .iter()
        .any(|(name, _)| backup::LOCATION.contains(name))
    {
        // A node that ignores this setting would write backups to another place.
        regions.require(ALL_SETTINGS).await?;
    }
    // Also makes sure that a node without a quorum appends nothing, and so can say that nothing has changed.
    regions.catch_up_in(root).await?;
    let settings = root.settings();
    // A consent is about the data of its time.
    if values.contains(&(POLICY, Some("noeviction".to_owned())))
        && values.iter().all(|(name, _)| *name != CONSENT)
        && settings.get(CONSENT).is_some_and(|it| it.value == "yes")
    {
        values.push((CONSENT, None));
    }
    let mut changes = Vec::new();
    for (name, value) in values {
        let removals = settings.overrides(name).map(|(key, _)| (key.clone(), None));
        let all = removals.chain([(name.to_owned(), value)]);
        changes.extend(all.map(|(name, value)| SettingChange { name, value }));
    }
    let mut reply = regions.log(request(changes)).await?.replies;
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
        ..Request::default()
    }
}

/// Applies the settings that are stored in this node's data. Returns false while a long script holds the lock.
pub fn adopt(shared: &Shared) -> bool {
    let _turn = shared.settings.adopting.lock();
    let settings = shared.regions.root().settings();
    if shared.store.config.adopt(&settings).is_err() {
        return false;
    }
    if shared.settings.adopted() != settings.version {
        shared.settings.adopted.send_replace(settings.version);
    }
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
        let is_unapplied = |(_, it): &(_, Conflict)| matches!(it, Conflict::Unapplied(_));
        if config.conflicts().iter().any(is_unapplied) {
            adopt(&shared);
        }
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
    get_settings(
        FIRST_REGION,
        SettingsQuery {
            version,
            has_changed,
        },
    )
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
        let reported = answer.filter(|it| it.version == version);
        round.answers.extend(reported.map(|it| (store, it)));
    }
    round
}

/// Answers another node.
pub async fn answer(shared: &Shared, query: SettingsQuery) -> StoreSettings {
    if query.has_changed {
        shared.settings.is_outdated.store(true, Ordering::Relaxed);
    }
    shared.settings.until_adopted(query.version).await;
    shared.store.config.compared()
}

/// A directive that does not have the same value everywhere.
pub struct Difference {
    /// The directive's row.
    pub row: &'static Directive,
    /// Each value in force, and the nodes that have it. `None` stands for an older version that ignores the cluster's setting.
    pub values: BTreeMap<Option<String>, Vec<StoreId>>,
    /// The value that is set for the cluster.
    pub of_cluster: Option<String>,
}

/// Returns the directives on which the nodes differ from each other, or from the settings of the cluster.
pub fn differences(shared: &Shared) -> Vec<Difference> {
    let own = shared.store.config.compared();
    let cluster = shared.regions.root().settings();
    if own.version != cluster.version {
        return Vec::new();
    }
    let mut stores = shared.settings.round(own.version).answers;
    stores.push((shared.store.id, own));
    stores.sort_unstable_by_key(|(store, _)| *store);
    let difference = |row: &'static Directive| {
        let of_cluster = cluster.get(row.name);
        let of_cluster = of_cluster.map(|set| row.public(&set.value).to_owned());
        let mut values = BTreeMap::<_, Vec<StoreId>>::new();
        for (store, reported) in &stores {
            let value = reported.values.get(row.name).cloned();
            if value.is_some() || of_cluster.is_some() {
                values.entry(value).or_default().push(*store);
            }
        }
        let is_replaced = of_cluster.is_some() && !values.contains_key(&of_cluster);
        (values.len() > 1 || is_replaced).then_some(Difference {
            row,
            values,
            of_cluster,
        })
    };
    directives::compared().filter_map(difference).collect()
}
