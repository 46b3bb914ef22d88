//! RAFT.CLUSTER SET, UNSET and GET: the settings of the cluster. See [`node::services::settings`].

use base::config::SetError;
use base::config::directives::{self, Directive};
use bytes::BytesMut;
use commands::error::{CommandError, CommandResult};
use commands::glob;
use node::services::AdminCall;
use node::services::settings::{self, Reach};
use os::logging::list;

use crate::admin::answer::{self, encode};
use crate::admin::config;

/// RAFT.CLUSTER SET directive value [directive value ...]
pub(super) async fn set(call: &AdminCall, args: &[&[u8]]) -> CommandResult<BytesMut> {
    let (pairs @ [_, ..], []) = args.as_chunks::<2>() else {
        return Err(CommandError::arity("raft.cluster|set"));
    };
    rows(pairs.iter().map(|[name, _]| *name))?;
    let refusal = |error| match error {
        SetError::Refused { name, reason } => CommandError::reply(format!("ERR {name}: {reason}")),
        SetError::Unknown(_) => CommandError::reply(error.to_string()),
    };
    config::set(call, pairs, Reach::Cluster, refusal).await?;
    answer::ok(call)
}

/// RAFT.CLUSTER UNSET directive [directive ...]
pub(super) async fn unset(call: &AdminCall, names: &[&[u8]]) -> CommandResult<BytesMut> {
    if names.is_empty() {
        return Err(CommandError::arity("raft.cluster|unset"));
    }
    let rows = rows(names.iter().copied())?;
    if let Some(row) = rows.iter().find(|row| row.is_of_users()) {
        return Err(CommandError::reply(format!(
            "ERR {0} belongs to the user default: change it with CONFIG SET {0}",
            row.name
        )));
    }
    settings::unset(&call.shared, &rows).await?;
    let (client, names) = (call.client_id, list(rows.iter().map(|row| row.name)));
    tracing::info!("the client with the id {client} has unset {names}");
    answer::ok(call)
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
            for row in directives::stored() {
                if let Some(set) = settings.get(row.name)
                    && (is_asked(&row.name) || row.aliases.iter().any(is_asked))
                {
                    fields.text(row.name, row.public(&set.value));
                }
            }
        });
    })
}

/// The rows of these names. Fails unless they are cluster-wide, and all different.
fn rows<'a>(names: impl Iterator<Item = &'a [u8]>) -> CommandResult<Vec<&'static Directive>> {
    let mut rows: Vec<&Directive> = Vec::new();
    for name in names.map(String::from_utf8_lossy) {
        let reason = match directives::with_inert().find(|row| row.is_named(&name)) {
            Some(row) if rows.iter().any(|it| it.name == row.name) => {
                format!("{} is given twice", row.name)
            }
            Some(row) if row.is_cluster_wide() => {
                rows.push(row);
                continue;
            }
            Some(row) if row.is_mutable() => {
                format!("{name} describes one machine: send CONFIG SET to each node")
            }
            Some(_) => format!("{name} is not cluster-wide: set it in the file of each node"),
            None => format!("no directive is named '{name}'"),
        };
        return Err(CommandError::reply(format!("ERR {reason}")));
    }
    Ok(rows)
}
