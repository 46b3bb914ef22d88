//! REPLICAOF: tells the whole cluster which Redis server to copy. The leader then connects (`crate::transfer::replicaof`).
//! RAFT.SWITCH ends the copy without losing a write.

use std::time::Duration;

use storage::level::{EXACT_LINK, REPLICATION};
use storage::proto::command::{PrimaryAction, PrimaryStep};
use storage::proto::store::{LinkState, Primary};
use tokio::time::{sleep, timeout};

use super::answer::encode;
use crate::health::report::Reports;
use crate::services::{AdminCall, AdminCommand, AdminFuture, Shared, link};
use crate::transfer::replicaof::switch::{self, Wishes};
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::number::parse_i64;
use commands::spec::{Flags, Group};

/// How long the reply waits for Stores that are behind.
const SPREAD_LIMIT: Duration = Duration::from_millis(500);
const LOOK_INTERVAL: Duration = Duration::from_millis(5);

/// The longest pause of RAFT.SWITCH: without TIMEOUT, and with it.
const DEFAULT_PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE_MS: i64 = 60_000;

const FLAGS: Flags = Flags::ADMIN
    .with(Flags::NOSCRIPT)
    .with(Flags::STALE)
    .with(Flags::NO_ASYNC_LOADING);

/// The family.
pub static COMMANDS: &[AdminCommand] = &[
    AdminCommand::new("replicaof", 3, Group::Server, replicaof).flags(FLAGS),
    AdminCommand::new("slaveof", 3, Group::Server, replicaof).flags(FLAGS),
    AdminCommand::new("raft.switch", -1, Group::Cluster, raft_switch)
        .flags(Flags::ADMIN.with(Flags::NOSCRIPT).with(Flags::NO_MULTI))
        .waits_on_purpose(),
];

/// The server that the cluster copies. The link of an earlier leader counts as down.
pub(super) fn primary(shared: &Shared) -> Option<Primary> {
    let mut primary = shared.regions.root().primary()?;
    let status = shared.regions.root().status();
    if primary.term < status.term.get() || status.leader.is_none() {
        primary.set_state(LinkState::Down);
    }
    if primary.is_stopped() {
        primary.set_state(LinkState::Down);
        primary.error = link::describe_stop(&primary);
    }
    Some(primary)
}

/// REPLICAOF host port | NO ONE
fn replicaof(call: AdminCall) -> AdminFuture {
    Box::pin(async move {
        let (shared, step) = (&call.shared, parse(&call.args[1], &call.args[2])?);
        let follows = step.action() == PrimaryAction::Follow;
        shared
            .regions
            .require(REPLICATION, "copies of Redis")
            .await?;
        let stopped = primary(shared).filter(Primary::is_stopped);
        if follows && stopped.is_some() && shared.regions.root().level() < EXACT_LINK {
            return Err(CommandError::reply(
                "ERR the link is stopped. Until all nodes are updated, a new copy needs REPLICAOF NO ONE first",
            ));
        }
        let is_news = link::take_step(shared, step, REPLICATION).await?;
        if follows && !is_news {
            // The log has decided, so RAFT.SHARD ON cannot come in between.
            shared.regions.catch_up_in(shared.regions.root()).await?;
            if shared.regions.is_sharded() {
                return Err(CommandError::reply(
                    "ERR a sharded cluster cannot copy a server. Send RAFT.SHARD OFF, copy, and shard again. \
                     Or load a file with RAFT.IMPORT",
                ));
            }
        }
        if is_news {
            let words = call.args[1..].join(&b' ');
            tracing::info!(
                "REPLICAOF {}, from client {}",
                words.escape_ascii(),
                call.client_id
            );
        }
        if !follows && let Some(stopped) = stopped {
            tracing::warn!(
                "REPLICAOF NO ONE: the data lacks writes of {} {}, because the link was stopped",
                stopped.host,
                stopped.port
            );
        }
        // A Store that stays behind refuses writes until it has caught up.
        let _ = timeout(SPREAD_LIMIT, until_all_know(shared)).await;
        encode(&call, |out| {
            match follows && !is_news {
                true => out.simple("OK Already connected to specified master"),
                false => out.ok(),
            }
            Ok(())
        })
    })
}

fn parse(host: &[u8], port: &[u8]) -> CommandResult<PrimaryStep> {
    if host.eq_ignore_ascii_case(b"no") && port.eq_ignore_ascii_case(b"one") {
        return Ok(PrimaryStep {
            action: PrimaryAction::Leave.into(),
            told: None,
        });
    }
    let port = parse_i64(port).and_then(|port| u16::try_from(port).ok());
    let port = port.ok_or(CommandError::reply("ERR Invalid master port"))?;
    if host.is_empty() || !host.iter().all(u8::is_ascii_graphic) {
        return Err(CommandError::reply("ERR Invalid master host"));
    }
    let told = Primary {
        host: String::from_utf8_lossy(host).into_owned(),
        port: port.into(),
        ..Primary::default()
    };
    Ok(PrimaryStep {
        action: PrimaryAction::Follow.into(),
        told: Some(told),
    })
}

/// RAFT.SWITCH [TIMEOUT milliseconds] [WRITERS-STOPPED]
fn raft_switch(call: AdminCall) -> AdminFuture {
    Box::pin(async move {
        let (shared, wishes) = (&call.shared, parse_wishes(&call.slices())?);
        shared.regions.require(EXACT_LINK, "switches").await?;
        switch::run(shared, wishes).await?;
        let _ = timeout(SPREAD_LIMIT, until_all_know(shared)).await;
        encode(&call, |out| {
            out.ok();
            Ok(())
        })
    })
}

fn parse_wishes(args: &[&[u8]]) -> CommandResult<Wishes> {
    let mut args = Args::new(args);
    let mut wishes = Wishes {
        timeout: DEFAULT_PAUSE,
        writers_are_stopped: false,
    };
    while !args.is_empty() {
        if args.flag("WRITERS-STOPPED") {
            wishes.writers_are_stopped = true;
        } else if args.flag("TIMEOUT") && !args.is_empty() {
            let timeout_ms = args.int()?;
            if !(1..=MAX_PAUSE_MS).contains(&timeout_ms) {
                let error = format!("ERR TIMEOUT must be from 1 to {MAX_PAUSE_MS} milliseconds");
                return Err(CommandError::reply(error));
            }
            wishes.timeout = Duration::from_millis(timeout_ms as u64);
        } else {
            return Err(CommandError::SYNTAX);
        }
    }
    Ok(wishes)
}

async fn until_all_know(shared: &Shared) -> CommandResult {
    shared.regions.catch_up().await?;
    let index = shared.regions.root().memory().apply_state().applied_index;
    loop {
        let reports = Reports::collect(shared).await.answered;
        if reports
            .iter()
            .all(|report| report.store_id == shared.store.id.get() || report.applied_index >= index)
        {
            return Ok(());
        }
        sleep(LOOK_INTERVAL).await;
    }
}
