//! Gives CONFIG SET its effect whichever node leads.
//!
//! Only a leader applies `maxmemory-policy` and similar directives. So the node that gets CONFIG SET logs its new value as an [`Override`],
//! and all nodes follow the newest one.
//!
//! | event | the override |
//! |---|---|
//! | the leader changes, or another node restarts or joins | holds |
//! | its node is down | holds |
//! | its node restarts with another value, or is removed | ends |
//! | the directive is set for the cluster | ends |
//! | its node is the only member, or a member runs an older version | is logged once that changes |

use base::config::directives::{self, Directive};
use base::config::search;
use commands::error::{CommandError, CommandResult};
use os::logging::list;
use storage::level::{OVERRIDES, SEARCH_PAGES};
use storage::overrides::Override;
use storage::proto::command::SettingChange;

use super::{Shared, settings};
use crate::region::failure::{self, Failure, Refusal};

/// A leader applies these too. But they describe one machine, and could cut the data down or exhaust the memory of another.
const OF_ONE_MACHINE: [&str; 3] = ["maxmemory", "maxdisk", "evict-stored-data"];

/// Runs `set`, which changes `rows` on this node, and makes all nodes follow. Without a leader, nothing changes.
pub async fn config_set<T>(
    shared: &Shared,
    rows: &[&Directive],
    set: impl AsyncFnOnce() -> CommandResult<T>,
) -> CommandResult<T> {
    let of_leader = Vec::from_iter(rows.iter().filter(|it| it.is_of_leader()));
    // Any node runs searches, so one node's own value would make results depend on the node.
    if are_needed(shared)
        && let Some(row) = rows
            .iter()
            .find(|row| search::ROWS.iter().any(|it| it.name == row.name))
    {
        shared.regions.require(SEARCH_PAGES, row.name).await?;
    }
    let mut turn = None;
    if !of_leader.is_empty() && are_needed(shared) && are_possible(shared).await? {
        turn = Some(shared.settings.overriding.lock().await);
        catch_up(shared).await?;
    }
    let reply = set().await?;
    let is_local = |row: &&&Directive| {
        OF_ONE_MACHINE.contains(&row.name) || (row.is_of_leader() && turn.is_none())
    };
    let local = list(rows.iter().filter(is_local).map(|row| row.name));
    if !local.is_empty() && are_needed(shared) {
        tracing::warn!(
            "CONFIG SET has changed {local} only on this node. If another node becomes the leader, it uses its own value. \
             RAFT.CLUSTER SET changes all nodes"
        );
    }
    if turn.is_some() {
        let changes = of_leader.iter().map(|row| own(shared, row)).collect();
        settings::change(shared, changes).await.map_err(|failure| {
            let why = failure::text(&failure);
            CommandError::reply(format!("ERR CONFIG SET has changed this node, but may not have reached the others: send it again ({why})"))
        })?;
    }
    Ok(reply)
}

/// False on a single node, unless it has overrides from the time when it had others.
fn are_needed(shared: &Shared) -> bool {
    let root = shared.regions.root();
    root.members().list.len() != 1 || root.settings().overrides().next().is_some()
}

/// False while a member runs an older version.
async fn are_possible(shared: &Shared) -> Result<bool, Failure> {
    match shared.regions.require(OVERRIDES, "overrides").await {
        Err(Failure::Refused(Refusal::Remote(_))) => Ok(false),
        result => result.map(|()| true),
    }
}

/// Adopts all acknowledged changes, so that none of them undoes a later command.
async fn catch_up(shared: &Shared) -> Result<(), Failure> {
    let root = shared.regions.root();
    shared.regions.catch_up_in(root).await?;
    shared.settings.until_adopted(root.settings().version).await;
    Ok(())
}

/// The change that makes this node's value an override.
fn own(shared: &Shared, row: &Directive) -> SettingChange {
    SettingChange {
        name: Override::key(row.name, shared.store.id),
        value: shared.store.config.base_value(row.name),
    }
}

fn removal(ended: Override<'_>) -> SettingChange {
    SettingChange {
        name: Override::key(ended.name, ended.store),
        value: None,
    }
}

/// The removals of the overrides whose directives `changes` set for the cluster.
pub(super) fn ended_by(shared: &Shared, changes: &[SettingChange]) -> Vec<SettingChange> {
    let is_set = |it: &Override<'_>| {
        changes
            .iter()
            .any(|change| change.name == it.name && change.value.is_some())
    };
    shared
        .regions
        .root()
        .settings()
        .overrides()
        .filter(is_set)
        .map(removal)
        .collect()
}

/// Logs the overrides that have ended, or are missing. After a failure, the next call tries again.
pub(super) async fn reconcile(shared: &Shared) {
    let Ok(_turn) = shared.settings.overriding.try_lock() else {
        return;
    };
    if !due_changes(shared).is_empty()
        && catch_up(shared).await.is_ok()
        && let changes = due_changes(shared)
        && !changes.is_empty()
    {
        let _ = settings::change(shared, changes).await;
    }
}

fn due_changes(shared: &Shared) -> Vec<SettingChange> {
    let (root, config) = (shared.regions.root(), &shared.store.config);
    let (logged, members) = (root.settings(), root.members());
    if root.level() < OVERRIDES
        || !are_needed(shared)
        || shared.settings.adopted() != logged.version
    {
        return Vec::new();
    }
    let has_ended = |it: &Override<'_>| match it.store == shared.store.id {
        true => config.base_value(it.name).as_deref() != Some(it.value),
        false => root.leads() && members.get(it.store).is_none(),
    };
    let is_missing = |row: &&Directive| {
        row.is_of_leader() && config.is_set_here(row.name) && logged.override_of(row.name).is_none()
    };
    let missing = directives::all()
        .filter(is_missing)
        .map(|row| own(shared, row));
    logged
        .overrides()
        .filter(has_ended)
        .map(removal)
        .chain(missing)
        .collect()
}
