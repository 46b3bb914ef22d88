//! COMMAND: what the server can do, for client libraries and for redis-cli's hints. Everything comes from the registry's
//! rows and their documentation.

use commands::args::Args;
use commands::docs;
use commands::error::{CommandError, CommandResult};
use commands::glob;
use commands::spec::{Flags, Group, Spec};
use node::services::registry::{Lookup, Registry, RegistryEntry};
use node::services::{AdminCall, AdminCommand, AdminFuture, AdminHandler};
use resp::Writer;

use super::ANY_TIME;
use super::answer::{self, now, subcommand_now};

/// COMMAND and its subcommands.
pub static COMMANDS: &[AdminCommand] = &[AdminCommand::new("command", -1, Group::Server, |call| {
    now(call, |call, args, out| {
        info(&call.shared.registry, args, out)
    })
})
.flags(ANY_TIME)
.subcommands(&[
    row("command|count", 2, |call| answer(call, count)),
    row("command|docs", -2, |call| answer(call, command_docs)),
    row("command|getkeys", -3, |call| answer(call, getkeys)),
    row("command|getkeysandflags", -3, |call| {
        answer(call, getkeysandflags)
    }),
    row("command|help", 2, |call| answer(call, help)),
    row("command|info", -2, |call| answer(call, info)),
    row("command|list", -2, |call| answer(call, list)),
])];

const fn row(name: &'static str, arity: i32, handler: AdminHandler) -> AdminCommand {
    AdminCommand::new(name, arity, Group::Server, handler).flags(ANY_TIME)
}

/// Runs a subcommand that reads only the registry.
fn answer(
    call: AdminCall,
    write: fn(&Registry, &mut Args<'_>, &mut Writer<'_>) -> CommandResult,
) -> AdminFuture {
    subcommand_now(call, |call, args, out| {
        write(&call.shared.registry, args, out)
    })
}

/// COMMAND, COMMAND INFO [name ...]
fn info(registry: &Registry, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    if args.is_empty() {
        out.array(registry.commands().count());
        for entry in registry.commands() {
            docs::write_info(entry.spec, &subcommands(registry, entry), out);
        }
        return Ok(());
    }
    let names = args.rest();
    out.array(names.len());
    for name in names {
        match registry.by_full_name(name) {
            Some(entry) => docs::write_info(entry.spec, &subcommands(registry, entry), out),
            None => out.null(),
        }
    }
    Ok(())
}

fn subcommands<'r>(registry: &'r Registry, entry: &RegistryEntry) -> Vec<&'r Spec> {
    let subcommands = registry.subcommands(entry);
    subcommands.map(|subcommand| subcommand.spec).collect()
}

/// COMMAND COUNT
fn count(registry: &Registry, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    out.integer(registry.commands().count() as i64);
    Ok(())
}

/// COMMAND DOCS [name ...]: unknown names are ignored.
fn command_docs(registry: &Registry, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let entries: Vec<&RegistryEntry> = match args.rest() {
        [] => registry.commands().collect(),
        names => names
            .iter()
            .filter_map(|name| registry.by_full_name(name))
            .collect(),
    };
    out.map(entries.len());
    for entry in entries {
        out.bulk(entry.spec.name.as_bytes());
        docs::write_docs(entry.spec, &subcommands(registry, entry), out);
    }
    Ok(())
}

/// COMMAND LIST [FILTERBY MODULE name | ACLCAT category | PATTERN pattern]
fn list(registry: &Registry, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let filter = filter(args)?;
    let matching = registry
        .entries()
        .iter()
        .filter(|entry| filter.accepts(entry))
        .collect::<Vec<_>>();
    out.bulks(matching.iter().map(|entry| entry.spec.name));
    Ok(())
}

/// What COMMAND LIST is restricted to.
enum CommandFilter {
    All,
    Module(Vec<u8>),
    Category(Vec<u8>),
    Pattern(Vec<u8>),
}

fn filter(args: &mut Args<'_>) -> CommandResult<CommandFilter> {
    if args.is_empty() {
        return Ok(CommandFilter::All);
    }
    if !args.flag("FILTERBY") {
        return Err(CommandError::SYNTAX);
    }
    let filter = if args.flag("MODULE") {
        CommandFilter::Module(args.bytes()?.to_vec())
    } else if args.flag("ACLCAT") {
        CommandFilter::Category(args.bytes()?.to_ascii_lowercase())
    } else if args.flag("PATTERN") {
        CommandFilter::Pattern(args.bytes()?.to_ascii_lowercase())
    } else {
        return Err(CommandError::SYNTAX);
    };
    args.finish()?;
    Ok(filter)
}

impl CommandFilter {
    fn accepts(&self, entry: &RegistryEntry) -> bool {
        match self {
            Self::All => true,
            Self::Module(name) => entry.spec.group.module().map(str::as_bytes) == Some(name),
            Self::Category(wanted) => docs::categories(entry.spec)
                .any(|category| category.trim_start_matches('@').as_bytes() == wanted),
            Self::Pattern(pattern) => glob::matches(pattern, entry.spec.name.as_bytes()),
        }
    }
}

/// COMMAND GETKEYS command [arg ...]
fn getkeys(registry: &Registry, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let request = args.rest();
    let (_, positions) = keys_of(registry, request)?;
    out.bulks(positions.into_iter().map(|at| request[at]));
    Ok(())
}

/// COMMAND GETKEYSANDFLAGS command [arg ...]
fn getkeysandflags(
    registry: &Registry,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let request = args.rest();
    let (entry, positions) = keys_of(registry, request)?;
    out.array(positions.len());
    for position in positions {
        let flags = entry.spec.key_flags(request, position);
        out.array(2);
        out.bulk(request[position]);
        out.set(flags.len());
        for flag in flags {
            out.simple(flag);
        }
    }
    Ok(())
}

/// The command that `request` asks for, and the positions of its keys.
fn keys_of<'r>(
    registry: &'r Registry,
    request: &[&[u8]],
) -> CommandResult<(&'r RegistryEntry, Vec<usize>)> {
    let Lookup::Command(entry, _) = registry.find(request) else {
        return Err(CommandError::reply("ERR Invalid command specified"));
    };
    if entry.spec.keys.is_none() {
        return Err(CommandError::reply("ERR The command has no key arguments"));
    }
    if !entry.spec.accepts(request.len()) {
        return Err(CommandError::reply(
            "ERR Invalid number of arguments specified for command",
        ));
    }
    let positions = entry.spec.keys.positions(request).collect::<Vec<_>>();
    if positions.is_empty() && !entry.spec.flags.has(Flags::NO_MANDATORY_KEYS) {
        return Err(CommandError::reply(
            "ERR Invalid arguments specified for command",
        ));
    }
    Ok((entry, positions))
}

/// COMMAND HELP
fn help(_: &Registry, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    const LINES: &[(&str, &str)] = &[
        ("(no subcommand)", "Describe all commands for programs."),
        ("COUNT", "Count the commands."),
        (
            "DOCS [<command-name> ...]",
            "Document all or some commands.",
        ),
        ("GETKEYS <full-command>", "Find the keys in a command."),
        (
            "GETKEYSANDFLAGS <full-command>",
            "Find the keys in a command, and what is done with them.",
        ),
        (
            "INFO [<command-name> ...]",
            "Describe all or some commands for programs.",
        ),
        (
            "LIST [FILTERBY MODULE|ACLCAT|PATTERN <arg>]",
            "Name all or some commands.",
        ),
    ];
    answer::help("COMMAND", LINES, out);
    Ok(())
}

#[cfg(test)]
mod tests;
