//! RAFT.CLUSTER SET, UNSET and GET: the settings of the cluster. See [`node::services::settings`].

use base::config::{cluster_row, cluster_value, directives, sharding};
use bytes::BytesMut;
use commands::error::{CommandError, CommandResult};
use commands::glob;
use node::services::{AdminCall, settings};
use storage::proto::command::SettingChange;

use crate::admin::answer::{self, encode};

/// RAFT.CLUSTER SET directive value [directive value ...]
pub(super) async fn set(call: &AdminCall, args: &[&[u8]]) -> CommandResult<BytesMut> {
    let (pairs @ [_, ..], []) = args.as_chunks::<2>() else {
        return Err(CommandError::arity("raft.cluster|set"));
    };
    let changes = pairs.iter().map(|[name, value]| checked(name, Some(value)));
    change(call, changes.collect::<CommandResult<_>>()?).await
}

/// RAFT.CLUSTER UNSET directive [directive ...]
pub(super) async fn unset(call: &AdminCall, names: &[&[u8]]) -> CommandResult<BytesMut> {
    if names.is_empty() {
        return Err(CommandError::arity("raft.cluster|unset"));
    }
    let changes = names.iter().map(|name| checked(name, None));
    change(call, changes.collect::<CommandResult<_>>()?).await
}

/// RAFT.CLUSTER GET [pattern ...]
pub(super) async fn get(call: &AdminCall, patterns: &[&[u8]]) -> CommandResult<BytesMut> {
    call.shared.regions.catch_up().await?;
    let settings = call.shared.regions.root().settings();
    let is_asked = |name: &&str| {
        let matches =
            |pattern: &&[u8]| glob::matches(&pattern.to_ascii_lowercase(), name.as_bytes());
        patterns.is_empty() || patterns.iter().any(matches)
    };
    encode(call, |out| {
        out.map_of(|fields| {
            for row in directives::cluster_wide() {
                if let Some(set) = settings.values.get(row.name)
                    && (is_asked(&row.name) || row.aliases.iter().any(is_asked))
                {
                    fields.text(row.name, &set.value);
                }
            }
        });
    })
}

fn checked(name: &[u8], value: Option<&[u8]>) -> CommandResult<SettingChange> {
    let refusal = |reason| CommandError::reply(format!("ERR {reason}"));
    let row = cluster_row(&String::from_utf8_lossy(name)).map_err(refusal)?;
    let value = value.map(|value| cluster_value(row, &String::from_utf8_lossy(value)));
    Ok(SettingChange {
        name: row.name.to_owned(),
        value: value.transpose().map_err(refusal)?,
    })
}

async fn change(call: &AdminCall, changes: Vec<SettingChange>) -> CommandResult<BytesMut> {
    let mut names = Vec::new();
    for SettingChange { name, .. } in &changes {
        if names.contains(name) {
            return Err(CommandError::reply(format!("ERR {name} is given twice")));
        }
        names.push(name.clone());
    }
    let mut after = base::config::Settings::clone(&call.shared.store.config.load());
    for change in &changes {
        if let Some((row, value)) = directives::lookup(&change.name).zip(change.value.as_ref()) {
            let is_valid = row
                .kind
                .set_at_run_time(&mut after, value)
                .and_then(|()| after.check_memory_only());
            is_valid.map_err(|reason| CommandError::reply(format!("ERR {reason}")))?;
        }
    }
    if let Some(level) = names.iter().filter_map(|it| sharding::level_of(it)).max() {
        call.shared
            .regions
            .require(level, "the directives of sharding")
            .await?;
    }
    settings::change(&call.shared, changes).await?;
    let (client, names) = (call.client_id, names.join(", "));
    tracing::info!("client {client} has changed settings of the cluster: {names}");
    answer::ok(call)
}
