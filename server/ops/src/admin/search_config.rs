//! FT.CONFIG: the directives `search-*`, with the names, values and errors that they had before Redis 8.

use base::config::directives::Directive;
use base::config::kind::DirectiveKind;
use base::config::search::{UNLIMITED_ROWS, limits_rows, options};
use base::config::{SetError, Settings};
use bytes::BytesMut;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::spec::{Flags, Group};
use node::services::settings::Reach;
use node::services::{AdminCall, AdminCommand, AdminHandler};
use resp::{Protocol, Writer};

use super::answer::{self, subcommand_now};

const FLAGS: Flags = Flags::MODULE.with(Flags::NOSCRIPT);

const fn row(name: &'static str, arity: i32, handler: AdminHandler) -> AdminCommand {
    AdminCommand::new(name, arity, Group::Search, handler).flags(FLAGS)
}

/// FT.CONFIG and its subcommands.
pub(super) static COMMANDS: &[AdminCommand] =
    &[
        row("ft.config", -2, |call| subcommand_now(call, show::<true>)).subcommands(&[
            row("ft.config|get", -3, |call| {
                subcommand_now(call, show::<false>)
            }),
            row("ft.config|help", -3, |call| {
                subcommand_now(call, show::<true>)
            }),
            row("ft.config|set", -3, |call| Box::pin(set(call))).flags(FLAGS.with(Flags::ADMIN)),
        ]),
    ];

/// FT.CONFIG GET option, FT.CONFIG HELP option
fn show<const EXPLAINS: bool>(
    call: &AdminCall,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (asked, settings) = (args.bytes()?, call.shared.store.config.load());
    let found = Vec::from_iter(
        options().filter(|(name, _)| asked == b"*" || asked.eq_ignore_ascii_case(name.as_bytes())),
    );
    let has_maps = out.protocol() == Protocol::Resp3;
    match has_maps {
        true => out.map(found.len()),
        false => out.array(found.len()),
    }
    for (name, row) in found {
        if !has_maps {
            out.array(if EXPLAINS { 5 } else { 2 });
        }
        out.simple(&name);
        if EXPLAINS {
            if has_maps {
                out.map(2);
            }
            out.simple("Description");
            out.simple(&row.doc.replace('`', ""));
            out.simple("Value");
        }
        write_value(row, &settings, out);
    }
    Ok(())
}

fn write_value(row: &Directive, settings: &Settings, out: &mut Writer<'_>) {
    match row.kind.get(settings).as_str() {
        "" => out.null(),
        "yes" => out.bulk(b"true"),
        "no" => out.bulk(b"false"),
        rows if limits_rows(row) && rows.parse() == Ok(UNLIMITED_ROWS) => out.bulk(b"unlimited"),
        value => out.bulk(value.as_bytes()),
    }
}

/// FT.CONFIG SET option value
async fn set(call: AdminCall) -> CommandResult<BytesMut> {
    let found = options().find(|(name, _)| call.args[2].eq_ignore_ascii_case(name.as_bytes()));
    let (name, row) = found.ok_or(CommandError::of_text(
        "SEARCH_OPTION_INVALID Invalid option",
    ))?;
    if !row.is_mutable() {
        return Err(CommandError::of_text(
            "SEARCH_OPTION_BAD Not modifiable at runtime",
        ));
    }
    let given = call.args.get(3).ok_or(CommandError::of_text(
        "SEARCH_PARSE_ARGS Expected an argument, but none provided",
    ))?;
    let given = String::from_utf8_lossy(given).to_ascii_lowercase();
    let is_unlimited = given == "unlimited"
        || given
            .parse::<i64>()
            .is_ok_and(|it| it.cast_unsigned() > UNLIMITED_ROWS);
    let value = match given.as_str() {
        "true" => "yes".to_owned(),
        "false" => "no".to_owned(),
        _ if is_unlimited && limits_rows(row) => UNLIMITED_ROWS.to_string(),
        _ => given,
    };
    let pair = [row.name.as_bytes(), value.as_bytes()];
    let refusal = |error| refusal(&name, row, &value, &error);
    super::config::set(&call, &[pair], Reach::Usual, refusal).await?;
    answer::encode(&call, |out| {
        out.simple(if call.args.len() > 4 {
            "EXCESSARGS"
        } else {
            "OK"
        })
    })
}

/// The text of Redis, and then the values that are valid.
fn refusal(name: &str, row: &Directive, value: &str, error: &SetError) -> CommandError {
    let SetError::Refused { reason, .. } = error else {
        return CommandError::reply(error.to_string());
    };
    let reason = reason.replace("argument must", &format!("{name} must"));
    let is_number = |text: &str| text.parse::<i64>().is_ok();
    CommandError::reply(match (is_number(row.default), is_number(value)) {
        (true, true) => {
            let text = match (row.name, value.starts_with('-')) {
                ("search-min-stem-len", false) if value.len() == 1 => {
                    "Minimum stem length cannot be lower than 2"
                }
                ("search-workers", false) => "Number of worker threads cannot exceed 16",
                ("search-_numeric-ranges-parents", false) => {
                    "Max depth for range cannot be higher than max depth for balance"
                }
                _ => "Value is outside acceptable bounds",
            };
            format!("SEARCH_PARSE_ARGS {text}: {reason}")
        }
        (true, false) => "SEARCH_PARSE_ARGS Could not convert argument to expected type".to_owned(),
        _ if matches!(row.kind, DirectiveKind::Choice { .. }) => {
            format!("SEARCH_VALUE_BAD {reason}")
        }
        _ => format!("SEARCH_VALUE_BAD Invalid {name} value: {reason}"),
    })
}
