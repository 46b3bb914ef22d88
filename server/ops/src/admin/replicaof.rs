//! REPLICAOF: sets the Redis server that the whole cluster copies, or the Redis Cluster if it is sharded. The leaders then connect
//! (`crate::transfer::replicaof`). RAFT.SWITCH ends the copy without losing a write, and RAFT.SWITCH BACK passes the writes
//! to a replica of this cluster.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::number::parse_i64;
use commands::spec::{Flags, Group};
use node::health::report::Reports;
use node::region::failure::Failure;
use node::services::{AdminCall, AdminCommand, Shared, link};
use storage::ids::{FIRST_REGION, RegionId};
use storage::level::{GUARDED_LINK, PREVIOUS};
use storage::proto::command::{PrimaryAction, ReplicationEntry};
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Address, Master, Source};
use storage::proto::store::Primary;
use tokio::time::{sleep, timeout};

use super::answer::{self, encode};
use super::row;
use crate::sharding::balancer;
use crate::standby;
use crate::transfer::replicaof::cluster::{self, ClusterSurvey, NoCluster};
use crate::transfer::replicaof::entries;
use crate::transfer::replicaof::switch::{self, SwitchOptions};

/// How long the reply waits for nodes that are behind.
const SPREAD_LIMIT: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The most tries of the shard command that begins the copy of a Redis Cluster.
const MOST_TRIES: usize = 100;

/// The longest pause of RAFT.SWITCH: without TIMEOUT, and with it.
const DEFAULT_PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE_MS: i64 = 60_000;

const FLAGS: Flags = Flags::ADMIN
    .with(Flags::NOSCRIPT)
    .with(Flags::STALE)
    .with(Flags::NO_ASYNC_LOADING);

/// REPLICAOF, SLAVEOF and RAFT.SWITCH.
pub static COMMANDS: &[AdminCommand] = &[
    row("replicaof", 3, |call| Box::pin(replicaof(call))).flags(FLAGS),
    row("slaveof", 3, |call| Box::pin(replicaof(call))).flags(FLAGS),
    AdminCommand::new("raft.switch", -1, Group::Cluster, |call| {
        Box::pin(raft_switch(call))
    })
    .flags(Flags::ADMIN.with(Flags::NOSCRIPT).with(Flags::NO_MULTI))
    .waits_on_purpose(),
];

/// REPLICAOF host port | NO ONE
async fn replicaof(call: AdminCall) -> CommandResult<BytesMut> {
    let (shared, entry) = (&call.shared, parse(&call.args[1], &call.args[2])?);

    let wanted = entry.reported.clone();
    let stopped = link::primary(shared).filter(Primary::is_stopped);
    let follows = wanted.is_some();
    let mut is_news = link::propose_entry(shared, entry, PREVIOUS).await?;
    if let Some(Primary { host, port, .. }) = wanted.filter(|_| !is_news) {
        // The log has decided, so RAFT.SHARD ON cannot come in between.
        shared.regions.catch_up_in(shared.regions.root()).await?;
        if shared.regions.is_sharded() {
            is_news = follow_cluster(shared, Address { host, port }).await?;
        }
    }
    if is_news {
        let words = call.args[1..].join(&b' ');
        tracing::info!(
            "REPLICAOF {}, from client {}",
            words.escape_ascii(),
            call.client_id
        );
        // A Region without a leader gets it from its next one.
        let _ = shared.regions.spread_catalog().await;
    }
    if !follows && let Some(stopped) = stopped {
        tracing::warn!(
            "REPLICAOF NO ONE: the data lacks writes of {} {}, because the link was stopped",
            stopped.host,
            stopped.port
        );
    }
    // A node that stays behind refuses writes until it has caught up.
    let _ = timeout(SPREAD_LIMIT, until_all_know(shared)).await;
    encode(&call, |out| match follows && !is_news {
        true => out.simple("OK Already connected to specified master"),
        false => out.ok(),
    })
}

/// Begins to copy the Redis Cluster of the node at `address`. False if it is being copied already.
async fn follow_cluster(shared: &Arc<Shared>, address: Address) -> CommandResult<bool> {
    let own = Arc::clone(shared);
    let survey = tokio::task::spawn_blocking(move || cluster::survey(&own, address)).await;
    let ClusterSurvey { masters, functions } =
        survey.map_err(|_| Failure::Unknown)?.map_err(refusal)?;
    if is_copied(shared, &masters).await? {
        return Ok(false);
    }
    if masters.len() > balancer::MOST_REGIONS {
        let most = balancer::MOST_REGIONS;
        return Err(CommandError::reply(format!(
            "ERR a source may have {most} masters at most"
        )));
    }

    let copy = begin_copy(shared, masters).await?;
    cluster::replace_functions(shared, copy, functions).await.map_err(|error| {
        CommandError::reply(format!("UNCERTAIN the copy has begun, but its functions may come only with the switch: {error:#}"))
    })?;
    Ok(true)
}

fn refusal(error: anyhow::Error) -> CommandError {
    CommandError::reply(match error.is::<NoCluster>() {
        true => "ERR a sharded cluster cannot copy a server, only a Redis Cluster. Send RAFT.SHARD OFF, copy, and shard again. \
                 Or load a file with RAFT.IMPORT".to_owned(),
        false => format!("ERR a sharded cluster copies only a Redis Cluster that it can read: {error:#}").replace(char::is_control, " "),
    })
}

/// Whether these are the masters of the present copy, and none of its links is stopped.
async fn is_copied(shared: &Shared, masters: &[Master]) -> CommandResult<bool> {
    let known = shared.regions.root().shard().map().masters().to_vec();
    if known.len() != masters.len() {
        return Ok(false);
    }
    for (known, master) in known.iter().zip(masters) {
        let is_same =
            known.slots == master.slots && master.nodes.iter().any(|it| known.nodes.contains(it));
        let link = shared.regions.link_of(RegionId(known.region)).await?;
        if !is_same || link.is_some_and(|it| it.is_stopped()) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Gives each master a Region. Returns the number of the copy.
async fn begin_copy(shared: &Shared, mut masters: Vec<Master>) -> CommandResult<u64> {
    let regions = &shared.regions;
    // It fails only while the balancer changes the map at the same moment.
    for _ in 0..MOST_TRIES {
        regions.catch_up_in(regions.root()).await?;
        let root = regions.root().shard();
        let map = root.map();
        if !map.is_wanted || map.is_paused {
            return Err(CommandError::reply(
                "ERR the slots cannot move to where the source has them. Send RAFT.SHARD ON, or RAFT.SHARD RESUME",
            ));
        }
        if regions
            .root()
            .primary()
            .is_some_and(|it| it.handover.is_some())
        {
            return Err(CommandError::reply(
                "ERR a switch is under way, or is being rolled back. Try again in a few seconds, or see LATENCY DOCTOR",
            ));
        }
        let wanted = balancer::wanted(map, masters.len());
        for (master, region) in masters.iter_mut().zip(wanted) {
            master.region = region.get();
        }
        let follow = Action::Follow(Source {
            copy: 0,
            masters: masters.clone(),
        });
        let outcome = regions
            .propose_at_revision(FIRST_REGION, follow, map.revision)
            .await?;
        if outcome.took_effect {
            return Ok(outcome
                .state
                .and_then(|it| it.map)
                .map_or(0, |map| map.copy()));
        }
    }
    Err(CommandError::reply(
        "ERR slots are moving right now. Try again",
    ))
}

fn parse(host: &[u8], port: &[u8]) -> CommandResult<ReplicationEntry> {
    if host.eq_ignore_ascii_case(b"no") && port.eq_ignore_ascii_case(b"one") {
        return Ok(ReplicationEntry {
            action: PrimaryAction::Leave.into(),
            ..ReplicationEntry::default()
        });
    }
    let Address { host, port } = parse_address(host, port)?;
    let reported = Primary {
        host,
        port,
        ..Primary::default()
    };
    Ok(entries::entry(PrimaryAction::Follow, reported))
}

fn parse_address(host: &[u8], port: &[u8]) -> CommandResult<Address> {
    let port = parse_i64(port).and_then(|port| u16::try_from(port).ok());
    let port = port.ok_or(CommandError::reply("ERR Invalid master port"))?;
    if host.is_empty() || !host.iter().all(u8::is_ascii_graphic) {
        return Err(CommandError::reply("ERR Invalid master host"));
    }
    Ok(Address {
        host: String::from_utf8_lossy(host).into_owned(),
        port: port.into(),
    })
}

/// RAFT.SWITCH [BACK host port] [TIMEOUT milliseconds] [WRITERS-STOPPED] [SKIP-INDEXES] [SKIP-USERS]
async fn raft_switch(call: AdminCall) -> CommandResult<BytesMut> {
    let (shared, options) = (&call.shared, parse_switch_options(&call)?);
    let root = shared.regions.root();
    if options.back_to.is_none() && !root.has_primary() && root.members().has_standby() {
        standby::switch::run(shared)
            .await
            .map_err(CommandError::reply)?;
        return answer::ok(&call);
    }
    if options.back_to.is_some() {
        shared.regions.require(GUARDED_LINK).await?;
    }
    switch::run(shared, options).await?;
    let _ = timeout(SPREAD_LIMIT, until_all_know(shared)).await;
    answer::ok(&call)
}

fn parse_switch_options(call: &AdminCall) -> CommandResult<SwitchOptions> {
    let (slices, directory) = (call.slices(), &call.shared.store.users);
    let mut args = Args::new(&slices);
    let mut options = SwitchOptions {
        timeout: DEFAULT_PAUSE,
        writers_are_stopped: false,
        skips_indexes: false,
        skips_users: false,
        may_create_users: directory.allows(&call.login, &[b"acl", b"setuser"], call.db),
        back_to: None,
    };
    while !args.is_empty() {
        if args.flag("WRITERS-STOPPED") {
            options.writers_are_stopped = true;
        } else if args.flag("SKIP-INDEXES") {
            options.skips_indexes = true;
        } else if args.flag("SKIP-USERS") {
            options.skips_users = true;
        } else if args.remaining() > 2 && args.flag("BACK") {
            options.back_to = Some(parse_address(args.bytes()?, args.bytes()?)?);
        } else if args.flag("TIMEOUT") && !args.is_empty() {
            let timeout_ms = args.int()?;
            if !(1..=MAX_PAUSE_MS).contains(&timeout_ms) {
                let error = format!("ERR TIMEOUT must be from 1 to {MAX_PAUSE_MS} milliseconds");
                return Err(CommandError::reply(error));
            }
            options.timeout = Duration::from_millis(timeout_ms as u64);
        } else {
            return Err(CommandError::SYNTAX);
        }
    }
    match (options.writers_are_stopped || options.skips_users) && options.back_to.is_some() {
        true => Err(CommandError::SYNTAX),
        false => Ok(options),
    }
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
        sleep(POLL_INTERVAL).await;
    }
}
