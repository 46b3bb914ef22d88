//! The chain of checks before every command. Clients can observe their order, which is Redis's (`processCommand`). An unknown command is
//! reported first, then a wrong number of arguments, then a missing password, then a missing permission.

use std::sync::atomic::Ordering;

use base::session::{Multi, Session};
use commands::error::{CommandError, CommandResult};
use commands::spec::{Flags, Group};

use storage::proto::store::LinkState;

use super::{pause, redirect};
use crate::region::Region;
use crate::region::failure::{Failure, Refusal};
use crate::services::registry::{CommandHandler, Lookup, Registry, RegistryEntry, Verb};
use crate::services::{Shared, good_replicas, link};

/// The most bytes of a client's input that an error quotes.
const MAX_QUOTED: usize = 128;

/// The command that these arguments ask for, if this session may run it now, and the position of its first argument.
pub fn pass<'r>(
    shared: &'r Shared,
    session: &Session,
    args: &[&[u8]],
) -> CommandResult<(&'r RegistryEntry, usize)> {
    let (entry, first) = exists(&shared.registry, args)?;
    check_call(entry, first, shared, session, args)?;
    check_command(entry, shared, session)?;
    Ok((entry, first))
}

/// The first half of the chain, which sees the arguments.
#[inline]
pub(super) fn check_call(
    entry: &RegistryEntry,
    first: usize,
    shared: &Shared,
    session: &Session,
    args: &[&[u8]],
) -> CommandResult {
    arity(entry, args)?;
    authenticated(entry, session)?;
    permitted(entry, shared, session, args)?;
    redirect::check(entry, shared, session, args)?;
    check_atomic(entry, first, shared, session, args)?;
    memory(entry, first, shared, args)?;
    unsupervised(entry, shared, session, args)
}

/// The second half. Its result holds for all calls of the command that run together.
#[inline]
fn check_command(entry: &RegistryEntry, shared: &Shared, session: &Session) -> CommandResult {
    disk(entry, shared)?;
    replicated(entry, shared, session)?;
    writable(entry, shared)?;
    heard(entry, shared)?;
    subscribed(entry, session)?;
    fresh(entry, shared, session)?;
    loading(entry, shared)?;
    busy(entry, shared)?;
    if entry.spec.group == Group::Scripting {
        session.client.uses_scripts.store(true, Ordering::Relaxed);
    }
    monitoring(entry, session)
}

/// Whether this session's user may run the command `name`, which has no keys.
pub fn permission(shared: &Shared, session: &Session, name: &str) -> CommandResult {
    let args = [name.as_bytes()];
    let (entry, _) = exists(&shared.registry, &args)?;
    permitted(entry, shared, session, &args)
}

fn exists<'r>(registry: &'r Registry, args: &[&[u8]]) -> CommandResult<(&'r RegistryEntry, usize)> {
    match registry.find(args) {
        Lookup::Command(entry, first) => Ok((entry, first)),
        Lookup::Unknown => Err(unknown_command(args)),
        Lookup::UnknownSubcommand(container) => Err(unknown_subcommand(
            container.spec.name,
            args.get(1).copied().unwrap_or_default(),
        )),
    }
}

fn arity(entry: &RegistryEntry, args: &[&[u8]]) -> CommandResult {
    // A container's arity also decides whether it runs without a subcommand, as COMMAND does.
    if entry.spec.accepts(args.len()) {
        Ok(())
    } else {
        Err(CommandError::arity(entry.spec.name))
    }
}

fn authenticated(entry: &RegistryEntry, session: &Session) -> CommandResult {
    if session.authenticated || entry.spec.flags.has(Flags::NO_AUTH) {
        Ok(())
    } else {
        Err(CommandError::NO_AUTH)
    }
}

#[inline]
fn permitted(
    entry: &RegistryEntry,
    shared: &Shared,
    session: &Session,
    args: &[&[u8]],
) -> CommandResult {
    let user = &session.login.user;
    if user.is_unrestricted() {
        return Ok(());
    }
    user.check(&entry.profile, args, session.next_db())
        .map_err(|denial| denial.error(user, &entry.profile))?;
    let is_query = matches!(entry.runs, CommandHandler::Data(it) if it.traits.query.is_some());
    if (entry.runs_script() || entry.spec.group == Group::Search || is_query)
        && shared.store.users.version() == 0
    {
        return Err(CommandError::reply(
            "TRYAGAIN scripts and searches of this user can run when the users are replicated: start or update all nodes",
        ));
    }
    Ok(())
}

/// Whether this command passes `test`, or is the EXEC of one that does.
#[inline]
fn involves(
    entry: &RegistryEntry,
    shared: &Shared,
    session: &Session,
    test: impl Fn(&RegistryEntry) -> bool,
) -> bool {
    match &session.multi {
        Multi::Queueing(queue) if entry.is(Verb::Exec) => {
            let entries = shared.registry.entries();
            queue.iter().any(|queued| test(&entries[queued.id]))
        }
        _ => test(entry),
    }
}

/// In a sharded cluster, a command that cannot be part of a transaction discards the transaction at once, as in Redis Cluster.
#[inline]
fn check_atomic(
    entry: &RegistryEntry,
    first: usize,
    shared: &Shared,
    session: &Session,
    args: &[&[u8]],
) -> CommandResult {
    if matches!(session.multi, Multi::Queueing(_))
        && shared.regions.is_sharded()
        && let Some(call) = entry.call(args, first)
    {
        shared
            .regions
            .check_atomic(call)
            .map_err(CommandError::reply)?;
    }
    Ok(())
}

fn memory(entry: &RegistryEntry, first: usize, shared: &Shared, args: &[&[u8]]) -> CommandResult {
    let is_full = || match entry.call(args, first) {
        Some(call) => shared.regions.is_full_for(call),
        None => shared.regions.any(Region::is_full),
    };
    if entry.spec.flags.has(Flags::DENYOOM) && is_full() {
        shared.regions.refuse_if_full()?;
    }
    Ok(())
}

/// `min-replicas-to-write`. A script is refused when it writes.
#[inline]
fn replicated(entry: &RegistryEntry, shared: &Shared, session: &Session) -> CommandResult {
    let writes = |entry: &RegistryEntry| entry.spec.flags.has(Flags::WRITE);
    if shared.good_replicas.may_be_too_few()
        && involves(entry, shared, session, writes)
        && good_replicas::are_too_few(shared)
    {
        Err(CommandError::NO_REPLICAS)
    } else {
        Ok(())
    }
}

/// While this cluster copies a server, that server's Sentinels see it as a replica. After a failover they may point it to the new primary.
/// They may not end the copy, or restart it after the switch: that would replace all data written since.
///
/// A refusal here also discards the rest of their transaction, which disconnects all clients.
#[inline]
fn unsupervised(
    entry: &RegistryEntry,
    shared: &Shared,
    session: &Session,
    args: &[&[u8]],
) -> CommandResult {
    let is_replicaof = matches!(entry.runs, CommandHandler::Admin(_))
        && matches!(entry.spec.name, "replicaof" | "slaveof");
    if !is_replicaof || !session.client.is_redis_sentinel() {
        return Ok(());
    }
    if shared.regions.root().has_primary() && !args[1].eq_ignore_ascii_case(b"no") {
        return Ok(());
    }
    let address = &session.client.address.remote;
    tracing::warn!(
        "REPLICAOF from the Redis Sentinel at {address} is refused: retire that Sentinel"
    );
    Err(CommandError::reply(
        "ERR A Sentinel may not start or stop replication here: only an operator may send REPLICAOF",
    ))
}

/// `replica-serve-stale-data no`. The commands that run the cluster stay available.
#[inline]
fn fresh(entry: &RegistryEntry, shared: &Shared, session: &Session) -> CommandResult {
    let needs_link = |entry: &RegistryEntry| {
        entry.runs_script()
            || !(entry.spec.flags.has(Flags::STALE) || entry.spec.name.starts_with("raft."))
    };
    if shared.regions.root().has_primary()
        && !shared.store.config.load().replication.serves_stale_data
        && involves(entry, shared, session, needs_link)
        && link::primary(shared).is_some_and(|it| it.state() != LinkState::Up)
    {
        return Err(CommandError::reply(
            "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
        ));
    }
    Ok(())
}

/// The state machine refuses such a write too; this keeps it out of the log.
fn writable(entry: &RegistryEntry, shared: &Shared) -> CommandResult {
    if entry.spec.flags.has(Flags::WRITE) && shared.regions.root().has_primary() {
        Err(CommandError::READ_ONLY)
    } else {
        Ok(())
    }
}

/// Refuses PUBLISH on a removed node, which reaches no other node.
#[inline]
fn heard(entry: &RegistryEntry, shared: &Shared) -> CommandResult {
    if entry.publishes() && shared.store.transport().is_some_and(|it| it.is_expelled()) {
        Err(Failure::Refused(Refusal::NoMember).into())
    } else {
        Ok(())
    }
}

fn subscribed(entry: &RegistryEntry, session: &Session) -> CommandResult {
    let is_allowed =
        |runs| matches!(runs, CommandHandler::Session(command) if command.traits.while_subscribed);
    if !session.only_subscribes() || is_allowed(entry.runs) {
        return Ok(());
    }
    let name = entry.spec.name;
    Err(CommandError::reply(format!(
        "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
    )))
}

/// Clients must not see partial data while a node imports its initial data.
#[inline]
fn loading(entry: &RegistryEntry, shared: &Shared) -> CommandResult {
    match shared.imports.progress() {
        Some(progress) if !entry.spec.flags.has(Flags::LOADING) => {
            match shared.store.cluster_identity.bootstrap_gate().wait() {
                // The import may wait for RAFT.CLUSTER INIT.
                Some(_) if entry.spec.name == "raft.cluster" => Ok(()),
                Some(wait) => Err(CommandError::reply(format!("LOADING {wait}"))),
                None => Err(CommandError::reply(format!("LOADING {progress}"))),
            }
        }
        _ => Ok(()),
    }
}

/// Refuses commands while a script has been running for too long.
fn busy(entry: &RegistryEntry, shared: &Shared) -> CommandResult {
    if entry.spec.flags.has(Flags::ALLOW_BUSY) {
        return Ok(());
    }
    shared.regions.check_busy()
}

/// In Redis a monitor is a kind of replica.
fn monitoring(entry: &RegistryEntry, session: &Session) -> CommandResult {
    if session.monitor.is_some() && pause::concerns_data(entry) {
        let text = "ERR Replica can't interact with the keyspace";
        return Err(CommandError::reply(text));
    }
    Ok(())
}

/// A full disk refuses only commands that may add data, so that a user can delete keys. Redis refuses all writes when it cannot
/// persist, because it does not know why.
fn disk(entry: &RegistryEntry, shared: &Shared) -> CommandResult {
    let adds_data = entry.spec.flags.has(Flags::DENYOOM) && entry.spec.group != Group::PubSub;
    if adds_data && shared.regions.any(Region::is_low_on_disk) {
        Err(CommandError::DISK_FULL)
    } else {
        Ok(())
    }
}

/// The part of `text` that an error quotes. It ends at a zero byte, as in Redis.
fn quote(text: &[u8], limit: usize) -> &[u8] {
    let text = &text[..text.len().min(limit)];
    text.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// The refusal of a command that does not exist.
pub fn unknown_command(args: &[&[u8]]) -> CommandError {
    if args
        .first()
        .is_some_and(|name| name.eq_ignore_ascii_case(b"backup"))
    {
        return CommandError::of_text(
            "ERR unknown command 'BACKUP'. Use RAFT.BACKUP, which backs up the whole cluster",
        );
    }
    let mut beginning = Vec::new();
    for arg in args.iter().skip(1) {
        if beginning.len() >= MAX_QUOTED {
            break;
        }
        let room = MAX_QUOTED - beginning.len();
        beginning.extend_from_slice(&[b"'", quote(arg, room), b"' "].concat());
    }
    let name = quote(args.first().copied().unwrap_or_default(), MAX_QUOTED);
    CommandError::quoting([
        b"ERR unknown command '",
        name,
        match args.len() {
            ..2 => b"'",
            _ => b"', with args beginning with: ",
        },
        &beginning,
    ])
}

/// The refusal of a subcommand that `container` (lower case) does not have.
pub fn unknown_subcommand(container: &str, name: &[u8]) -> CommandError {
    let advice = commands::docs::instead_of(container, name).map(|advice| format!(" {advice}"));
    let (name, container) = (quote(name, MAX_QUOTED), container.to_ascii_uppercase());
    CommandError::quoting([
        b"ERR unknown subcommand '",
        name,
        b"'. Try ",
        container.as_bytes(),
        b" HELP.",
        advice.unwrap_or_default().as_bytes(),
    ])
}
