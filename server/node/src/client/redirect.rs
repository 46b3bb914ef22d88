//! Redirects some clients to the leader instead of forwarding their commands: clients of Redis Cluster's dialect, and clients that sent
//! `CLIENT CAPA redirect`.
//!
//! While the leader is unknown, the command is not redirected. It waits for a leader, like any other client's command.
//!
//! | state of a connection | when its slot gets another master |
//! |---|---|
//! | a watch | stays, and commands for its slot are forwarded. A client that followed MOVED would run its transaction unwatched |
//! | a subscription to a shard channel | ends with `sunsubscribe`, unless this node counts as a replica of that master |

use std::sync::Arc;

use base::notify::pubsub::Space;
use base::session::{Session, SessionWatch};
use commands::error::{CommandError, CommandResult};
use commands::spec::{DataCommand, DataHandler};
use state_machine::shuns_cluster;
use storage::ids::{Slot, StoreId};
use storage::shard::slot_of;

use crate::route::Target;
use crate::services::registry::{CommandHandler, RegistryEntry, Verb};
use crate::services::{Shared, members};

/// Refuses a command that this node does not run for this client. The error names the node that does.
pub(super) fn check(
    entry: &RegistryEntry,
    shared: &Shared,
    session: &Session,
    args: &[&[u8]],
) -> CommandResult {
    match entry.runs {
        _ if shared.store.cluster_enabled => check_slot(entry, shared, session, args),
        // Such a client knows one primary, and a sharded cluster has none.
        CommandHandler::Data(command) if session.redirects() && !shared.regions.is_sharded() => {
            match shared.regions.root().leader() {
                Some(leader)
                    if leader != shared.store.id && !reads_here(session, command, args) =>
                {
                    Err(redirect(shared, session, leader, "REDIRECT"))
                }
                _ => Ok(()),
            }
        }
        _ => Ok(()),
    }
}

fn check_slot(
    entry: &RegistryEntry,
    shared: &Shared,
    session: &Session,
    args: &[&[u8]],
) -> CommandResult {
    let is_any_store_right = match entry.runs {
        CommandHandler::Data(command) => {
            exists_in_cluster(shared, command, args)?;
            reads_here(session, command, args)
        }
        _ if entry.is(Verb::Watch) => session.reads.are_local() && has_all_slots(shared),
        // As in Redis, any node takes SUNSUBSCRIBE.
        _ if matches!(entry.spec.name, "ssubscribe" | "spublish") => has_all_slots(shared),
        _ => return Ok(()),
    };
    let Some(slot) = one_slot(entry, args)?.filter(|_| !is_any_store_right) else {
        return Ok(());
    };
    let Some(master) = other_master(shared, slot).filter(|_| !watches(session, slot)) else {
        return Ok(());
    };
    if let Some(region) = shared.regions.of(slot) {
        shared.regions.refresh_slots(region);
    }
    Err(redirect(shared, session, master, &format!("MOVED {slot}")))
}

/// The shard channels of a session that belong to another master by now.
pub(super) fn moved_channels(shared: &Shared, session: &Session) -> Vec<Vec<u8>> {
    if has_all_slots(shared) {
        return Vec::new();
    }
    let mut names = session.subscriptions.names(Space::ShardChannels);
    names.retain(|name| other_master(shared, slot_of(name)).is_some());
    names
}

/// Whether clients see this node as the only master, or as its replica.
fn has_all_slots(shared: &Shared) -> bool {
    !shared.regions.is_sharded() && !shared.regions.was_removed()
}

/// The node that clients are sent to for a slot, if it is not this one.
fn other_master(shared: &Shared, slot: Slot) -> Option<StoreId> {
    let regions = &shared.regions;
    match regions.of(slot).and_then(|it| regions.master_of(&it)) {
        Some(leader) if leader == shared.store.id => None,
        // The nodes learn of a move one after the other, and would send the client back and forth.
        Some(leader) if !regions.is_moving(slot) => Some(leader),
        // A removed node never learns of a new leader. Any member knows more.
        _ if regions.was_removed() => {
            let mut others = members::voters(
                &regions.root().members(),
                &Target::Replica(Arc::clone(regions.root())),
            );
            others.retain(|store| *store != shared.store.id);
            Some(others[(shared.store.random() as usize).checked_rem(others.len())?])
        }
        _ => None,
    }
}

fn watches(session: &Session, slot: Slot) -> bool {
    let mut keys = session.watch.iter().flat_map(SessionWatch::keys);
    keys.any(|watched| slot_of(&watched.key) == slot)
}

fn reads_here(session: &Session, command: &DataCommand, args: &[&[u8]]) -> bool {
    session.reads.are_local() && !command.handler.writes(args)
}

/// Refuses the commands that Redis Cluster does not allow.
fn exists_in_cluster(shared: &Shared, command: &DataCommand, args: &[&[u8]]) -> CommandResult {
    if let Some(text) = command.spec.databases.in_cluster.and_then(|ask| ask(args)) {
        return Err(CommandError::reply(text));
    }
    if let DataHandler::Program(program) = command.handler
        && shuns_cluster(&shared.regions.root().memory(), program, args[1])
    {
        let text = "ERR Can not run script on cluster, 'no-cluster' flag is set.";
        return Err(CommandError::reply(text));
    }
    Ok(())
}

/// The slot of all keys; `None` without keys.
fn one_slot(entry: &RegistryEntry, args: &[&[u8]]) -> CommandResult<Option<Slot>> {
    let mut positions = entry.spec.keys.positions(args);
    let Some(first) = positions.next() else {
        return Ok(None);
    };
    let slot = slot_of(args[first]);
    if positions.any(|at| slot_of(args[at]) != slot) {
        return Err(CommandError::CROSS_SLOT);
    }
    Ok(Some(slot))
}

fn redirect(shared: &Shared, session: &Session, leader: StoreId, prefix: &str) -> CommandError {
    match members::address(shared, leader, session.client.address.is_tls) {
        Some(address) => CommandError::reply(format!("{prefix} {address}")),
        // A redirect needs a known address. The client retries.
        None => CommandError::reply("TRYAGAIN The leader's address is not known yet"),
    }
}
