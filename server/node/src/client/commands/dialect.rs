//! READONLY READWRITE ASKING: where a connection's reads run, in the words of Redis Cluster.

use std::sync::atomic::Ordering;

use base::session::{Reads, Session};
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::spec::{Flags, Group};
use resp::Writer;

use crate::services::{SessionCommand, SessionHandler, Shared};

/// The command table of this file.
pub static COMMANDS: &[SessionCommand] = &[
    row("readonly", readonly).flags(Flags::LOADING.with(Flags::STALE).with(Flags::FAST)),
    row("readwrite", readwrite).flags(Flags::LOADING.with(Flags::STALE).with(Flags::FAST)),
    row("asking", asking).flags(Flags::FAST),
];

const fn row(name: &'static str, handler: SessionHandler) -> SessionCommand {
    SessionCommand::new(name, 1, Group::Cluster, handler)
}

/// The error for cluster commands on a server that is not in cluster mode.
pub const CLUSTER_DISABLED: &str = "ERR This instance has cluster support disabled";

/// READONLY: in every mode, because every node can read.
fn readonly(
    session: &mut Session,
    _: &Shared,
    _: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    session.reads = Reads::Here;
    session.client.is_readonly.store(true, Ordering::Relaxed);
    out.ok();
    Ok(())
}

/// READWRITE
fn readwrite(
    session: &mut Session,
    _: &Shared,
    _: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    session.reads = Reads::Leader;
    session.client.is_readonly.store(false, Ordering::Relaxed);
    out.ok();
    Ok(())
}

/// ASKING: it has no effect, because no node ever replies with ASK.
fn asking(
    _: &mut Session,
    shared: &Shared,
    _: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    if !shared.store.cluster_enabled {
        return Err(CommandError::reply(CLUSTER_DISABLED));
    }
    out.ok();
    Ok(())
}
