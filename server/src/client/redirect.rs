//! Redirects some clients to the leader instead of forwarding their commands: clients of Redis Cluster's dialect, and clients that sent
//! `CLIENT CAPA redirect`.
//!
//! While the leader is unknown, the command is not redirected. It waits for a leader, like any other client's command.

use storage::dataset::slot_of;
use storage::ids::{Slot, StoreId};

use crate::machine::shuns_cluster;
use crate::services::registry::{Entry, Runs};
use crate::services::{Shared, members};
use crate::session::Session;
use commands::error::{CommandError, CommandResult};
use commands::spec::{DataCommand, DataHandler};

/// Refuses a command that this Store does not run for this client, with the place that does.
pub(super) fn check(
    entry: &Entry,
    shared: &Shared,
    session: &Session,
    args: &[&[u8]],
) -> CommandResult {
    if !shared.store.cluster_enabled && !session.redirects() {
        return Ok(());
    }
    let Runs::Data(command) = entry.runs else {
        return Ok(());
    };
    if !shared.store.cluster_enabled {
        // Such a client knows one primary, and a sharded cluster has none.
        let leader = shared
            .regions
            .root()
            .leader()
            .filter(|_| !shared.regions.is_sharded());
        return match elsewhere(shared, session, leader, command, args) {
            None => Ok(()),
            Some(leader) => Err(redirect(shared, session, leader, |address| {
                format!("REDIRECT {address}")
            })),
        };
    }
    if let Some(text) = command.spec.databases.in_cluster.and_then(|ask| ask(args)) {
        return Err(CommandError::reply(text));
    }
    if let DataHandler::Program(program) = command.handler
        && shuns_cluster(&shared.regions.root().memory(), program, args[1])
    {
        let text = "ERR Can not run script on cluster, 'no-cluster' flag is set.";
        return Err(CommandError::reply(text));
    }
    let Some(slot) = one_slot(entry, args)? else {
        return Ok(());
    };
    let Some(region) = shared.regions.of(slot) else {
        return Ok(());
    };
    // The Stores learn of a move one after the other, and would send the client back and forth.
    let Some(leader) = elsewhere(shared, session, region.leader(), command, args)
        .filter(|_| !shared.regions.is_moving(slot))
    else {
        return Ok(());
    };
    shared.regions.doubt(region);
    Err(redirect(shared, session, leader, |address| {
        format!("MOVED {slot} {address}")
    }))
}

/// The slot of all keys; none without keys.
fn one_slot(entry: &Entry, args: &[&[u8]]) -> CommandResult<Option<Slot>> {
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

/// The leader, if it is another Store and this one may not answer the command.
fn elsewhere(
    shared: &Shared,
    session: &Session,
    leader: Option<StoreId>,
    command: &DataCommand,
    args: &[&[u8]],
) -> Option<StoreId> {
    let leader = leader?;
    let runs_here =
        leader == shared.store.id || (session.reads.are_local() && !command.handler.writes(args));
    (!runs_here).then_some(leader)
}

fn redirect(
    shared: &Shared,
    session: &Session,
    leader: StoreId,
    text: impl FnOnce(String) -> String,
) -> CommandError {
    match members::address(shared, leader, session.client.address.is_tls) {
        Some(address) => CommandError::reply(text(address)),
        // Nobody is sent to an address that is not known; the client asks again.
        None => CommandError::reply("TRYAGAIN The leader's address is not known yet"),
    }
}
