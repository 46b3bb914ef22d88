//! CONFIG: reads and changes the configuration.

use base::config::SetError;
use base::config::backup::LOCATION;
use bytes::BytesMut;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::glob;
use commands::spec::Flags;
use node::services::settings::{self, Reach};
use node::services::{AdminCall, AdminCommand, users};
use os::logging::list;
use resp::Writer;

use super::answer::{self, subcommand_now};
use super::{ANY_TIME, row};
use crate::transfer::backup;

const OPERATORS: Flags = ANY_TIME.with(Flags::ADMIN).with(Flags::NOSCRIPT);

/// CONFIG and its subcommands.
pub static COMMANDS: &[AdminCommand] =
    &[
        row("config", -2, |call| subcommand_now(call, config_help)).subcommands(&[
            row("config|get", -3, |call| Box::pin(config_get(call))).flags(OPERATORS),
            row("config|set", -4, |call| Box::pin(config_set(call))).flags(OPERATORS),
            row("config|resetstat", 2, |call| {
                subcommand_now(call, config_resetstat)
            })
            .flags(OPERATORS),
            row("config|rewrite", 2, |call| {
                subcommand_now(call, config_rewrite)
            })
            .flags(OPERATORS),
            row("config|help", 2, |call| subcommand_now(call, config_help)).flags(ANY_TIME),
        ]),
    ];

/// CONFIG GET pattern [pattern ...]
async fn config_get(call: AdminCall) -> CommandResult<BytesMut> {
    let patterns = &call.args[2..];
    let lower = patterns
        .iter()
        .map(|pattern| pattern.to_ascii_lowercase())
        .collect::<Vec<_>>();
    let exact = patterns
        .iter()
        .filter_map(|name| std::str::from_utf8(name).ok())
        .collect::<Vec<_>>();
    let mut found = call.shared.store.config.get(&exact, |name| {
        lower
            .iter()
            .any(|pattern| glob::matches(pattern, name.as_bytes()))
    });
    users::withhold_secrets(&call, &exact, &mut found).await?;
    answer::encode(&call, |out| {
        out.map(found.len());
        for (name, value) in &found {
            out.field(name).bulk(value.as_bytes());
        }
    })
}

/// CONFIG SET [LOCAL] parameter value [parameter value ...]
async fn config_set(call: AdminCall) -> CommandResult<BytesMut> {
    let args = call.slices();
    let (reach, pairs) = match args[2..].as_rchunks::<2>() {
        ([], pairs) => (Reach::Usual, pairs),
        ([word], pairs) if word.eq_ignore_ascii_case(b"local") => (Reach::Node, pairs),
        _ => return Err(CommandError::arity("config|set")),
    };
    let refusal = |error: SetError| CommandError::reply(error.to_string());
    set(&call, pairs, reach, refusal).await?;
    answer::ok(&call)
}

/// Changes directives, for every command that does. `refusal` words the error for a wrong name or value.
pub(super) async fn set(
    call: &AdminCall,
    pairs: &[[&[u8]; 2]],
    reach: Reach,
    refusal: impl Fn(SetError) -> CommandError,
) -> CommandResult {
    let shared = &call.shared;
    // A value that is not UTF-8 is refused by name; an unknown name is echoed as it came.
    let mut texts = Vec::new();
    for [name, value] in pairs {
        let name = String::from_utf8_lossy(name);
        let Ok(value) = str::from_utf8(value) else {
            return Err(CommandError::reply(format!(
                "ERR CONFIG SET failed (possibly related to argument '{name}') - argument must be UTF-8 text"
            )));
        };
        texts.push((name, value));
    }
    let pairs = Vec::from_iter(texts.iter().map(|(name, value)| (name.as_ref(), *value)));
    let change = shared.store.config.prepare(&pairs).map_err(&refusal)?;
    let names = Vec::from_iter(change.values.iter().map(|(row, _)| row.name));
    // Only here. A node that kept its old `backup-key-file` because it lacks the new one could write backups without encryption.
    if let Some(name) = names.iter().copied().find(|name| LOCATION.contains(name)) {
        backup::check_location(&change.after.backup).map_err(|error| {
            let reason = format!("{error:#}");
            refusal(SetError::Refused { name, reason })
        })?;
    }
    let sets_password = names.contains(&"requirepass");
    if sets_password {
        // Without a leader, the password would change on this node alone.
        users::confirm_caller(call).await?;
    }
    settings::set(shared, &change, reach).await?;
    // As in Redis, `requirepass` replaces all passwords of the user `default`.
    if sets_password {
        super::acl::follow_requirepass(shared).await?;
    }
    let (client, names) = (call.client_id, list(pairs.iter().map(|(name, _)| name)));
    tracing::info!("the client with the id {client} has changed {names}");
    Ok(())
}

/// CONFIG RESETSTAT
fn config_resetstat(call: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    for region in call.shared.regions.each() {
        region.tune(|dataset| dataset.reset_stats())?;
    }
    call.shared.store.counters.reset();
    call.shared.store.stats.reset();
    call.shared.store.users.log.reset_totals();
    call.shared.store.called.reset();
    out.ok();
    Ok(())
}

/// CONFIG REWRITE
fn config_rewrite(call: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    call.shared.store.config.rewrite().map_err(|error| {
        tracing::warn!("CONFIG REWRITE: {error}");
        CommandError::reply(error.to_string())
    })?;
    tracing::info!("CONFIG REWRITE by client {}", call.client_id);
    out.ok();
    Ok(())
}

/// CONFIG HELP
fn config_help(_: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    const LINES: &[(&str, &str)] = &[
        (
            "GET <pattern> [<pattern> ...]",
            "Return the directives whose names match, and their values.",
        ),
        (
            "SET [LOCAL] <directive> <value> [<directive> <value> ...]",
            "Change directives, all or none. A cluster changes on all nodes, durably. With LOCAL, only this node changes, until it restarts.",
        ),
        ("RESETSTAT", "Set the counters of INFO back to zero."),
        (
            "REWRITE",
            "Write the values in force into the file that the server was started with.",
        ),
    ];
    answer::help("CONFIG", LINES, out);
    Ok(())
}
