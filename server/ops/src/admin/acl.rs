//! ACL: users and their permissions. A change applies to the whole cluster. Each node has its own ACL LOG and `aclfile`.

use std::path::Path;

use base::acl::{DEFAULT_USER, Selector, Users};
use base::config;
use bytes::BytesMut;
use commands::args::Args;
use commands::docs;
use commands::error::{CommandError, CommandResult};
use commands::spec::Flags;
use node::services::registry::Lookup;
use node::services::{AdminCall, AdminCommand, Shared, users};
use resp::{MapFields, Writer};

use super::answer::{self, subcommand_now};
use super::{ANY_TIME, row};

const ANYBODY: Flags = ANY_TIME.with(Flags::NOSCRIPT);
const OPERATORS: Flags = ANYBODY.with(Flags::ADMIN);

/// The default count of ACL LOG.
const LOG_ENTRIES: i64 = 10;
/// The default and the maximum number of bits of ACL GENPASS.
const PASSWORD_BITS: i64 = 256;
const MAX_PASSWORD_BITS: i64 = 4096;

/// ACL and its subcommands.
pub static COMMANDS: &[AdminCommand] = &[row("acl", -2, |call| subcommand_now(call, help))
    .subcommands(&[
        row("acl|cat", -2, |call| subcommand_now(call, cat)).flags(ANYBODY),
        row("acl|deluser", -3, |call| Box::pin(deluser(call))).flags(OPERATORS),
        row("acl|dryrun", -4, |call| subcommand_now(call, dryrun)).flags(OPERATORS),
        row("acl|genpass", -2, |call| subcommand_now(call, genpass)).flags(ANYBODY),
        row("acl|getuser", 3, |call| {
            Box::pin(with_hashes(call, getuser))
        })
        .flags(OPERATORS),
        row("acl|help", 2, |call| subcommand_now(call, help)).flags(ANY_TIME),
        row("acl|list", 2, |call| Box::pin(with_hashes(call, list))).flags(OPERATORS),
        row("acl|load", 2, |call| Box::pin(load(call))).flags(OPERATORS),
        row("acl|log", -2, |call| subcommand_now(call, log)).flags(OPERATORS),
        row("acl|save", 2, |call| Box::pin(save(call))).flags(OPERATORS),
        row("acl|setuser", -3, |call| Box::pin(setuser(call))).flags(OPERATORS),
        row("acl|users", 2, |call| subcommand_now(call, names)).flags(OPERATORS),
        row("acl|whoami", 2, |call| subcommand_now(call, whoami)).flags(ANYBODY),
    ])];

/// Runs a subcommand that shows the hashes of passwords.
async fn with_hashes(
    call: AdminCall,
    subcommand: fn(&AdminCall, &mut Args<'_>, &mut Writer<'_>) -> CommandResult,
) -> CommandResult<BytesMut> {
    users::confirm_caller(&call).await?;
    subcommand_now(call, subcommand).await
}

/// ACL CAT [category]
fn cat(call: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    at_most_one(args)?;
    let mut categories = docs::CATEGORIES.iter().map(|category| &category[1..]);
    let Some(name) = args.peek() else {
        write_all(categories, out);
        return Ok(());
    };
    let category = categories.find(|known| known.as_bytes().eq_ignore_ascii_case(name));
    let category =
        category.ok_or_else(|| CommandError::quoting([b"ERR Unknown category '", name, b"'"]))?;
    let specs = call
        .shared
        .registry
        .entries()
        .iter()
        .map(|entry| entry.spec);
    let specs = specs.filter(|spec| docs::categories(spec).any(|own| own[1..] == *category));
    write_all(specs.map(|spec| spec.name), out);
    Ok(())
}

/// ACL DELUSER username [username ...]
async fn deluser(call: AdminCall) -> CommandResult<BytesMut> {
    let names = &call.args[2..];
    if names.iter().any(|name| name == DEFAULT_USER) {
        return Err(CommandError::reply(
            "ERR The 'default' user cannot be removed",
        ));
    }
    let remove = |users: &mut Users| Ok(names.iter().filter(|name| users.remove(name)).count());
    let removed = users::change(&call.shared, remove).await?;
    tracing::info!(
        "ACL DELUSER by client {}: {}",
        call.client_id,
        names.join(&b' ').escape_ascii()
    );
    answer::integer(&call, removed as u64)
}

/// ACL DRYRUN username command [arg ...]
fn dryrun(call: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let (name, request) = (args.bytes()?, args.rest());
    let users = call.shared.store.users.newest();
    let user = users
        .get(name)
        .ok_or_else(|| CommandError::quoting([b"ERR User '", name, b"' not found"]))?;
    let Lookup::Command(entry, _) = call.shared.registry.find(request) else {
        return Err(CommandError::quoting([
            b"ERR Command '",
            request[0],
            b"' not found",
        ]));
    };
    if !entry.spec.accepts(request.len()) {
        return Err(CommandError::arity(entry.spec.name));
    }
    match user.check(&entry.profile, request, call.db) {
        Ok(()) => out.ok(),
        Err(denial) => out.bulk(denial.detailed(user, &entry.profile, request).as_bytes()),
    }
    Ok(())
}

/// ACL GENPASS [bits]
fn genpass(_: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    at_most_one(args)?;
    let bits = int_or(args, PASSWORD_BITS)?;
    if !(1..=MAX_PASSWORD_BITS).contains(&bits) {
        return Err(CommandError::reply(format!(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to {MAX_PASSWORD_BITS}"
        )));
    }
    let mut digits = vec![0; (bits as usize).div_ceil(4)];
    getrandom::fill(&mut digits).map_err(|error| {
        CommandError::reply(format!("ERR cannot generate random numbers: {error}"))
    })?;
    for digit in &mut digits {
        *digit = b"0123456789abcdef"[usize::from(*digit % 16)];
    }
    out.bulk(&digits);
    Ok(())
}

/// ACL GETUSER username
fn getuser(call: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let users = call.shared.store.users.newest();
    let Some(user) = users.get(args.bytes()?) else {
        out.null();
        return Ok(());
    };
    let user = users.with_requirepass(user, call.shared.store.config.load().requirepass.expose());
    let (flags, selectors) = (user.flags(), user.selectors());
    let passwords = user.passwords().unwrap_or_default();
    out.map_of(|map| {
        let out = map.field("flags");
        out.set(flags.len());
        flags.iter().for_each(|flag| out.bulk(flag.as_bytes()));
        map.field("passwords")
            .bulks(passwords.iter().map(|hash| hash.as_bytes()));
        write_selector(&selectors[0], map);
        let out = map.field("selectors");
        out.array(selectors.len() - 1);
        for selector in &selectors[1..] {
            out.map_of(|map| write_selector(selector, map));
        }
    });
    Ok(())
}

/// As in Redis, `databases` is left out if the selector allows all.
fn write_selector(selector: &Selector, map: &mut MapFields<'_, '_>) {
    map.field("commands").bulk(&selector.describe_commands());
    map.field("keys").bulk(&selector.describe_keys());
    map.field("channels").bulk(&selector.describe_channels());
    if let Some(databases) = selector.describe_databases() {
        // Valkey shows no rule for an empty list, as for keys and channels.
        map.field("databases").bulk(if databases == b"resetdbs" {
            b""
        } else {
            &databases
        });
    }
}

/// ACL HELP
fn help(_: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let lines = [
        (
            "CAT [<category>]",
            "List the categories, or the commands of one.",
        ),
        (
            "DELUSER <username> [<username> ...]",
            "Delete users, and close their connections.",
        ),
        (
            "DRYRUN <username> <command> [<arg> ...]",
            "Check whether a user may run a command.",
        ),
        (
            "GENPASS [<bits>]",
            "Make a random password, of 256 bits by default.",
        ),
        ("GETUSER <username>", "Show the rules of a user."),
        ("LIST", "Show all users as the lines of an ACL file."),
        ("LOAD", "Replace all users by those in this node's aclfile."),
        (
            "LOG [<count> | RESET]",
            "Show the commands and logins that this node has refused, or clear that log.",
        ),
        ("SAVE", "Write all users to this node's aclfile."),
        (
            "SETUSER <username> [<rule> ...]",
            "Create or change a user, on all nodes.",
        ),
        ("USERS", "List the names of all users."),
        ("WHOAMI", "Return the user of this connection."),
    ];
    answer::help("ACL", &lines, out);
    Ok(())
}

/// ACL LIST
fn list(call: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let users = call.shared.store.users.newest();
    let settings = call.shared.store.config.load();
    let requirepass = settings.requirepass.expose();
    write_all(
        users
            .iter()
            .map(|user| users.with_requirepass(user, requirepass).describe()),
        out,
    );
    Ok(())
}

/// ACL LOAD
async fn load(call: AdminCall) -> CommandResult<BytesMut> {
    let file = aclfile(&call.shared)?;
    let channels = call.shared.store.config.load().acl_pubsub_default;
    let loaded = Users::of_file(&file, channels).map_err(|mistakes| {
        CommandError::reply(format!(
            "ERR {mistakes}. WARNING: ACL errors detected, no change to the previously active ACL rules was performed"
        ))
    })?;
    users::files::load(&call.shared, loaded).await?;
    tracing::info!("ACL LOAD by client {}", call.client_id);
    answer::ok(&call)
}

/// ACL LOG [count | RESET]
fn log(call: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    at_most_one(args)?;
    let log = &call.shared.store.users.log;
    if args.flag("RESET") {
        log.clear();
        out.ok();
    } else {
        let count = int_or(args, LOG_ENTRIES)?;
        log.write(usize::try_from(count).unwrap_or(0), out);
    }
    Ok(())
}

/// ACL SAVE
async fn save(call: AdminCall) -> CommandResult<BytesMut> {
    let file = aclfile(&call.shared)?;
    let write = |users: &Users| {
        let text: Vec<u8> = users
            .iter()
            .flat_map(|user| user.describe().into_iter().chain(*b"\n"))
            .collect();
        config::replace_file(Path::new(&file), &text).map_err(|error| {
            CommandError::reply(format!(
                "ERR There was an error trying to save the ACLs to {file}: {error}"
            ))
        })
    };
    users::files::save(&call.shared, write).await?;
    answer::ok(&call)
}

/// ACL SETUSER username [rule ...]
async fn setuser(call: AdminCall) -> CommandResult<BytesMut> {
    let args = call.slices();
    set(&call.shared, args[2], &args[3..]).await?;
    tracing::info!(
        "ACL SETUSER by client {}: {}",
        call.client_id,
        args[2].escape_ascii()
    );
    answer::ok(&call)
}

async fn set(shared: &Shared, name: &[u8], rules: &[&[u8]]) -> CommandResult {
    let settings = shared.store.config.snapshot();
    let edit = |users: &mut Users| {
        let set = users.set(
            name,
            rules,
            settings.acl_pubsub_default,
            settings.requirepass.expose(),
        );
        set.map_err(|error| CommandError::reply(format!("ERR {error}")))
    };
    users::change(shared, edit).await
}

/// Makes this node's `requirepass` the password of `default`, on all nodes.
pub(super) async fn follow_requirepass(shared: &Shared) -> CommandResult {
    users::files::follow_requirepass(shared).await
}

/// ACL USERS
fn names(call: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let users = call.shared.store.users.newest();
    write_all(users.iter().map(|user| user.name()), out);
    Ok(())
}

/// ACL WHOAMI
fn whoami(call: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    out.bulk(&call.user);
    Ok(())
}

fn aclfile(shared: &Shared) -> CommandResult<String> {
    let file = Some(shared.store.config.load().aclfile.clone());
    file.filter(|file| !file.is_empty()).ok_or(CommandError::reply(
        "ERR This Redis instance is not configured to use an ACL file. Users are replicated and durable without one; set aclfile to \
         load or save them",
    ))
}

fn at_most_one(args: &Args<'_>) -> CommandResult {
    if args.remaining() <= 1 {
        return Ok(());
    }
    Err(CommandError::wrong_subcommand("ACL", args.all()[1]))
}

fn int_or(args: &mut Args<'_>, default: i64) -> CommandResult<i64> {
    match args.is_empty() {
        true => Ok(default),
        false => args.int(),
    }
}

fn write_all(texts: impl Iterator<Item = impl AsRef<[u8]>>, out: &mut Writer<'_>) {
    let texts: Vec<_> = texts.collect();
    out.bulks(texts.iter());
}
