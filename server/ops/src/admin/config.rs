//! CONFIG: reads and changes the configuration.

use base::config::directives;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::glob;
use commands::spec::Flags;
use node::services::{AdminCall, AdminCommand, overrides, users};
use os::logging::list;
use resp::Writer;

use super::answer::{self, subcommand_now};
use super::{ANY_TIME, row};

const OPERATORS: Flags = ANY_TIME.with(Flags::ADMIN).with(Flags::NOSCRIPT);

/// CONFIG and its subcommands.
pub static COMMANDS: &[AdminCommand] =
    &[
        row("config", -2, |call| subcommand_now(call, config_help)).subcommands(&[
            row("config|get", -3, |call| Box::pin(config_get(call))).flags(OPERATORS),
            row("config|set", -4, |call| Box::pin(set_with_users(call))).flags(OPERATORS),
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
async fn config_get(call: AdminCall) -> CommandResult<bytes::BytesMut> {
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

/// CONFIG SET. As in Redis, `requirepass` replaces all passwords of the user `default`, which may be replicated.
async fn set_with_users(call: AdminCall) -> CommandResult<bytes::BytesMut> {
    let names = call.args.iter().skip(2).step_by(2);
    let rows =
        Vec::from_iter(names.filter_map(|name| directives::lookup(str::from_utf8(name).ok()?)));
    let sets_password = rows.iter().any(|row| row.name == "requirepass");
    if sets_password {
        // Without a leader, the password would change on this node alone.
        users::confirm_caller(&call).await?;
    }
    let shared = std::sync::Arc::clone(&call.shared);
    let reply = overrides::config_set(&shared, &rows, || subcommand_now(call, config_set)).await?;
    // The new settings may ask for more key events.
    node::services::feeds::prepare(&shared, None).await;
    if sets_password {
        super::acl::follow_requirepass(&shared).await?;
    }
    Ok(reply)
}

/// CONFIG SET parameter value [parameter value ...]
fn config_set(call: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let (pairs, []) = args.rest().as_chunks::<2>() else {
        return Err(CommandError::arity("config|set"));
    };
    // A value that is not UTF-8 is refused by name; an unknown name is echoed as it came.
    let texts = pairs
        .iter()
        .map(|[name, value]| {
            let name = String::from_utf8_lossy(name).into_owned();
            match std::str::from_utf8(value) {
                Ok(value) => Ok((name, value)),
                Err(_) => Err(CommandError::reply(format!(
                    "ERR CONFIG SET failed (possibly related to argument '{name}') - argument must be UTF-8 text"
                ))),
            }
        })
        .collect::<Result<Vec<_>, _>>()?;
    let pairs = texts
        .iter()
        .map(|(name, value)| (name.as_str(), *value))
        .collect::<Vec<_>>();
    call.shared
        .store
        .config
        .set(&pairs)
        .map_err(|error| CommandError::reply(error.to_string()))?;
    let names = list(texts.iter().map(|(name, _)| name));
    tracing::info!(
        "the client with the id {} has changed {names} by CONFIG SET",
        call.client_id
    );
    out.ok();
    Ok(())
}

/// CONFIG RESETSTAT
fn config_resetstat(call: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    for region in call.shared.regions.each() {
        region.tune(|dataset| dataset.reset_stats())?;
    }
    call.shared.store.counters.reset();
    call.shared.store.stats.reset();
    call.shared.regions.coordinator().counts.reset();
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
            "SET <directive> <value> [<directive> <value> ...]",
            "Change directives until this node restarts, all or none. RAFT.CLUSTER SET changes all nodes durably.",
        ),
        ("RESETSTAT", "Set the counters of INFO back to zero."),
        (
            "REWRITE",
            "Write this node's own values into the file that the server was started with.",
        ),
    ];
    answer::help("CONFIG", LINES, out);
    Ok(())
}
