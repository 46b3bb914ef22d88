//! Valkey's COMMANDLOG, and SLOWLOG, which is its log `slow`.
//!
//! GET returns exactly Redis's six fields, because clients count them. SLOWLOG STAGES returns the rest.

use base::stats::command_log::Logged;
use base::stats::{CommandLog, STAGES};
use bytes::BytesMut;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::spec::Flags;
use node::health::report::Reports;
use node::services::{AdminCall, AdminCommand};
use resp::Writer;

use super::answer::{self, encode, subcommand_now};
use super::{ANY_TIME, row};

const OPERATORS: Flags = ANY_TIME.with(Flags::ADMIN);

const DEFAULT_COUNT: usize = 10;

/// COMMANDLOG and SLOWLOG.
pub static COMMANDS: &[AdminCommand] = &[
    row("commandlog", -2, |call| subcommand_now(call, help)).subcommands(&[
        row("commandlog|get", 4, |call| subcommand_now(call, get)).flags(OPERATORS),
        row("commandlog|len", 3, |call| subcommand_now(call, len)).flags(OPERATORS),
        row("commandlog|reset", 3, |call| subcommand_now(call, reset)).flags(OPERATORS),
        row("commandlog|help", 2, |call| subcommand_now(call, help)).flags(ANY_TIME),
    ]),
    row("slowlog", -2, |call| subcommand_now(call, slow_help)).subcommands(&[
        row("slowlog|get", -2, |call| subcommand_now(call, slow_get)).flags(OPERATORS),
        row("slowlog|stages", -2, |call| Box::pin(stages(call))).flags(OPERATORS),
        row("slowlog|len", 2, |call| subcommand_now(call, len)).flags(OPERATORS),
        row("slowlog|reset", 2, |call| subcommand_now(call, reset)).flags(OPERATORS),
        row("slowlog|help", 2, |call| subcommand_now(call, slow_help)).flags(ANY_TIME),
    ]),
];

/// The log that the last argument names. SLOWLOG has no such argument.
fn log<'c>(call: &'c AdminCall, args: &mut Args<'_>) -> CommandResult<&'c CommandLog> {
    let stats = &call.shared.store.stats;
    if args.is_empty() || args.flag("SLOW") {
        Ok(&stats.slow_log)
    } else if args.flag("LARGE-REQUEST") {
        Ok(&stats.large_requests)
    } else if args.flag("LARGE-REPLY") {
        Ok(&stats.large_replies)
    } else {
        Err(CommandError::reply(
            "ERR type should be one of the following: slow, large-request, large-reply",
        ))
    }
}

/// A number of entries; -1 means all.
fn count(args: &mut Args<'_>) -> CommandResult<usize> {
    match args.int() {
        Ok(count @ -1..) => Ok(usize::try_from(count).unwrap_or(usize::MAX)),
        _ => Err(CommandError::reply(
            "ERR count should be greater than or equal to -1",
        )),
    }
}

fn optional_count(args: &mut Args<'_>) -> CommandResult<usize> {
    match args.remaining() {
        0 => Ok(DEFAULT_COUNT),
        1 => count(args),
        _ => Err(CommandError::wrong_subcommand("SLOWLOG", args.all()[1])),
    }
}

fn write_entries(entries: Vec<Logged>, out: &mut Writer<'_>) {
    out.array(entries.len());
    for Logged { amount, command } in entries {
        out.array(6);
        for number in [command.id, command.unix_ms / 1000, amount] {
            out.integer(number as i64);
        }
        out.bulks(command.args.iter());
        out.bulk(command.address.as_bytes());
        out.bulk(command.client_name.as_bytes());
    }
}

/// COMMANDLOG GET count SLOW | LARGE-REQUEST | LARGE-REPLY
fn get(call: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let count = count(args)?;
    write_entries(log(call, args)?.newest(count), out);
    Ok(())
}

/// `SLOWLOG GET [count]`
fn slow_get(call: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let count = optional_count(args)?;
    write_entries(call.shared.store.stats.slow_log.newest(count), out);
    Ok(())
}

/// `SLOWLOG STAGES [count]`
async fn stages(call: AdminCall) -> CommandResult<BytesMut> {
    let count = optional_count(&mut Args::of_subcommand(&call.slices()))?;
    let reports = Reports::collect(&call.shared).await;
    let mut entries = reports.slow_commands();
    entries.truncate(count);
    encode(&call, |out| {
        out.array(entries.len());
        for (store, entry) in entries {
            out.map_of(|map| {
                map.number("node", store.get());
                map.number("id", entry.id);
                map.number("time-unix-ms", entry.unix_ms);
                map.field("command").bulks(entry.args.iter());
                map.text("user", &entry.user);
                map.text("client-addr", &entry.address);
                map.text("client-name", &entry.client_name);
                map.number("batch", entry.batch);
                map.number("duration-us", entry.duration_us);
                for (stage, us) in STAGES.iter().zip(&entry.stages_us) {
                    map.number(&format!("{}-us", stage.name), *us);
                }
            });
        }
    })
}

/// COMMANDLOG LEN type, SLOWLOG LEN
fn len(call: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    out.integer(log(call, args)?.kept() as i64);
    Ok(())
}

/// COMMANDLOG RESET type, SLOWLOG RESET
fn reset(call: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    log(call, args)?.clear();
    out.ok();
    Ok(())
}

/// COMMANDLOG HELP
fn help(_: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    const LINES: &[(&str, &str)] = &[
        (
            "GET <count> (SLOW|LARGE-REQUEST|LARGE-REPLY)",
            "The newest entries of a log of this node, or all with -1. Their third field is in microseconds or bytes.",
        ),
        ("LEN (SLOW|LARGE-REQUEST|LARGE-REPLY)", "Count the entries."),
        (
            "RESET (SLOW|LARGE-REQUEST|LARGE-REPLY)",
            "Delete the entries.",
        ),
    ];
    answer::help("COMMANDLOG", LINES, out);
    Ok(())
}

/// SLOWLOG HELP
fn slow_help(_: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    const LINES: &[(&str, &str)] = &[
        (
            "GET [<count>]",
            "The newest slow commands of this node: 10, or all with -1.",
        ),
        (
            "STAGES [<count>]",
            "The same for all nodes, with the user and the time in each stage of a write.",
        ),
        ("LEN", "Count the entries of this node."),
        ("RESET", "Delete the entries."),
    ];
    answer::help("SLOWLOG", LINES, out);
    Ok(())
}
