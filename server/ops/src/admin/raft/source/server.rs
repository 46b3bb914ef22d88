//! Checks the source's version and mode, and that it allows the commands that a copy and the switch need.
//!
//! The check must not run PSYNC, SYNC or CLIENT PAUSE. It sends them with arguments that every version refuses. The error shows
//! whether they exist.

use commands::error::{CommandError, CommandResult};
use keyspace::rdb::{self, PayloadError};
use resp::Frame;
use storage::ids::SLOT_COUNT;
use storage::level;
use storage::proto::shard::Address;

use super::Check;
use super::connection::{Info, SourceError, SourceResult, part, shown};
use super::report::listed;
use crate::transfer::replicaof::cluster::addresses_of_masters;
use crate::transfer::replicaof::nodes::RedisNodes;
use crate::transfer::replicaof::own_capability;
use crate::transfer::replicaof::source::COUNT_SENTINELS;

const BY_FILE: &str = "Stop the writers, export an RDB file and import it: see docs/migration.md.";

const AS_CLUSTER: &str =
    "Start the nodes with cluster-enabled yes, so that its clients can stay as they are.";

/// The major version of Redis that the source is compatible with.
pub(super) fn major_version(info: &Info) -> SourceResult<u32> {
    let major = info.text("redis_version")?.split('.').next();
    let major = major.and_then(|major| major.parse().ok());
    major.ok_or_else(|| SourceError::unexpected_reply("INFO"))
}

/// Fails for a Sentinel, which has no data. The error names the servers that it watches.
pub(super) fn refuse_sentinel(info: &Info) -> CommandResult {
    if info.get("sentinel_masters").is_none() {
        return Ok(());
    }
    let primaries = info.fields().filter_map(|(_, value)| {
        let (name, address) = (part(value, "name")?, part(value, "address")?);
        Some(format!("{} at {}", shown(name), shown(address)))
    });
    Err(CommandError::reply(format!(
        "ERR this is a Sentinel. Check the primary that it watches: {}",
        listed(primaries)
    )))
}

pub(super) fn version(check: &mut Check<'_>) -> SourceResult<()> {
    let info = check.info()?;
    let product = match (info.get("tinykv_version"), info.get("valkey_version")) {
        (Some(version), _) => format!("TinyKV {}", shown(version)),
        (_, Some(version)) => format!("Valkey {}", shown(version)),
        _ => format!("Redis {}", shown(info.text("redis_version")?)),
    };
    if major_version(&info)? < 7 {
        check.report.warning(
            format!("{product} can be copied, but it cannot read TinyKV's data"),
            "To be able to migrate back, keep a Redis 7.0 or later available.",
        );
        return Ok(());
    }
    // Every dump names the version of the source's format, and FUNCTION DUMP needs no key.
    let payload = check.source.ask(&["FUNCTION", "DUMP"]).map_err(|why| {
        SourceError::Other(format!(
            "the data format of {product} is not known, because {why}"
        ))
    })?;
    let payload = payload.as_bytes().unwrap_or_default();
    let read = rdb::restore_functions(payload, level::NEWEST);
    match read {
        _ if rdb::is_of_future_version(payload) => check.report.warning(
            format!("{product} has a newer data format than TinyKV knows"),
            "Try REPLICAOF. It copies the types that exist here, and stops with an error at a newer one.",
        ),
        Err(PayloadError::VersionOrChecksum) => check.report.obstacle(
            format!("{product} has a data format that TinyKV cannot read"),
            "Upgrade TinyKV. Or stop the writers, have the source write commands (CONFIG SET aof-use-rdb-preamble no, then \
             BGREWRITEAOF), and import its appendonlydir.",
        ),
        _ => check.report.fine(product),
    }
    Ok(())
}

/// The masters that REPLICAOF would copy. Empty unless this cluster is sharded, and the source at `address` lists them.
pub(super) fn masters(check: &mut Check<'_>, address: &Address) -> Vec<Address> {
    let nodes = check
        .shared
        .regions
        .is_sharded()
        .then(|| nodes(check, address));
    let nodes = nodes.and_then(Result::ok);
    nodes.map_or_else(Vec::new, |nodes| addresses_of_masters(check.shared, nodes))
}

fn nodes(check: &mut Check<'_>, address: &Address) -> SourceResult<RedisNodes> {
    let reply = check.source.ask(&["CLUSTER", "NODES"])?;
    RedisNodes::parse(reply.as_str().unwrap_or_default(), address)
        .map_err(|_| SourceError::unexpected_reply("CLUSTER NODES"))
}

/// The step [`mode`] for a master of a Redis Cluster that is copied as a whole.
fn master(check: &mut Check<'_>) -> SourceResult<()> {
    let nodes = nodes(check, &Address::default())?;
    let slots: usize = nodes.all().map(|it| it.slots.len()).sum();
    if nodes.own.moves_slots || slots != usize::from(SLOT_COUNT) {
        check.report.obstacle(
            "slots are being migrated, or have no master",
            "Wait until the resharding has finished, and redis-cli --cluster check finds no fault.",
        );
    }
    let text = format!("a Redis Cluster of {} masters", check.masters);
    match check.shared.store.cluster_enabled {
        true => check.report.fine(text),
        false => check.report.warning(text, AS_CLUSTER),
    }
    Ok(())
}

pub(super) fn mode(check: &mut Check<'_>) -> SourceResult<()> {
    let info = check.info()?;
    let is_cluster = info.get("cluster_enabled") == Some("1");
    if check.shared.regions.is_sharded() && is_cluster {
        return master(check);
    } else if check.shared.regions.is_sharded() {
        check.report.obstacle(
            "this cluster is sharded, so it copies only a Redis Cluster",
            "Send RAFT.SHARD OFF, and shard it again after the switch.",
        );
    } else if is_cluster {
        let shards = check.source.info(&["CLUSTER", "INFO"]);
        match shards.and_then(|cluster| cluster.number("cluster_size")) {
            Ok(1) if check.shared.store.cluster_enabled => {}
            Ok(1) => check.report.warning("the source is a Redis Cluster of one shard", AS_CLUSTER),
            _ => check.report.obstacle(
                "the source is part of a Redis Cluster, and REPLICAOF would copy only its shard",
                "Send RAFT.SHARD ON here. A sharded cluster copies all masters: see docs/migration.md.",
            ),
        }
    }
    if info.text("role")? != "master" {
        let field = |name| shown(info.get(name).unwrap_or("?"));
        let primary = format!("{} {}", field("master_host"), field("master_port"));
        check.report.unchecked(
            "the source is a replica, so the commands of the writers do not show as they were sent",
            format!("Check and copy its primary, {primary}: the switch has to pause that one."),
        );
    }
    check.report.otherwise_fine("one primary has all keys");
    Ok(())
}

/// Sends a command with wrong arguments, to see from the error whether it exists. The inner `Err` says why it is unavailable.
fn probe(check: &mut Check<'_>, wrong: &[&str]) -> SourceResult<SourceResult<()>> {
    match check.source.ask(wrong) {
        Err(SourceError::Arguments(_)) => Ok(Ok(())),
        Err(why @ SourceError::Other(_)) => Err(why),
        Err(why) => Ok(Err(why)),
        Ok(_) => Err(SourceError::unexpected_reply(wrong[0])),
    }
}

/// Checks that the user may run `command`. [`probe`] cannot see permissions if the number of arguments is wrong.
fn allows(
    check: &mut Check<'_>,
    command: &[&str],
    wrong: &[&str],
) -> SourceResult<SourceResult<()>> {
    if let Err(why) = probe(check, wrong)? {
        return Ok(Err(why));
    }
    // Users came with Redis 6.
    if major_version(&*check.info()?)? < 6 {
        return Ok(Ok(()));
    }
    let settings = check.shared.store.config.snapshot();
    let login = &settings.replication;
    let user = match login.user.is_empty() || login.password.expose().is_empty() {
        true => "default",
        false => &login.user,
    };
    let name = command[0];
    match check
        .source
        .ask(&[&["ACL", "DRYRUN", user], command].concat())
    {
        Ok(reply) if reply.as_str() == Some("OK") => Ok(Ok(())),
        Ok(_) => Ok(Err(SourceError::Forbidden(name.to_owned()))),
        Err(why) => Err(SourceError::Other(format!(
            "{name} exists, but the user's permission is not known, because {why}"
        ))),
    }
}

pub(super) fn replication(check: &mut Check<'_>) -> SourceResult<()> {
    let own = own_capability(check.shared);
    match check.source.ask(&["REPLCONF", "capa", &own]) {
        Ok(_) => {}
        Err(why @ SourceError::Other(_)) => return Err(why),
        Err(SourceError::Refused(..)) if check.info()?.get("tinykv_version").is_some() => {
            let advice = "Name the server that this cluster should copy.";
            check.report.obstacle("the source is a node of this cluster", advice);
            return Ok(());
        }
        Err(why) => check.report.warning(
            why.to_string(),
            "Allow REPLCONF. Without it the source does not learn how far the copy is, and may close the link.",
        ),
    }
    let Err(no_psync) = allows(check, &["PSYNC", "?", "-1"], &["PSYNC"])? else {
        check.report.fine("PSYNC is allowed");
        return Ok(());
    };
    match allows(check, &["SYNC"], &["SYNC", "?"])? {
        Ok(()) => check.report.warning(
            format!("only SYNC is allowed, because {no_psync}"),
            "Allow PSYNC if you can. With SYNC, each break of the link needs a full copy.",
        ),
        Err(no_sync) => check.report.obstacle(
            format!("{no_psync}; {no_sync}"),
            format!(
                "Give masteruser +psync +replconf. A hosted service may not offer them. {BY_FILE}"
            ),
        ),
    }
    Ok(())
}

pub(super) fn pause(check: &mut Check<'_>) -> SourceResult<()> {
    match probe(check, &["CLIENT", "PAUSE", "never", "WRITE"])? {
        Ok(()) => check.report.fine("CLIENT PAUSE WRITE is allowed"),
        Err(why) => check.report.warning(
            format!("the writers cannot be paused for the switch, because {why}"),
            "Give masteruser +client|pause +client|unpause (Redis 6.2 or later). Or stop the writers yourself before the switch.",
        ),
    }
    Ok(())
}

pub(super) fn sentinels(check: &mut Check<'_>) -> SourceResult<()> {
    let reply = check.source.list(COUNT_SENTINELS)?;
    match reply.get(1).and_then(Frame::as_integer) {
        None => return Err(SourceError::unexpected_reply("PUBSUB NUMSUB")),
        Some(0) => check.report.fine("no Sentinel watches the source"),
        Some(count) => check.report.warning(
            format!("Sentinels watch the source: {count}"),
            "They never promote the copy, but they can replace the source, and they interfere with migrating back. Retire them \
             for the switch: see docs/migration.md.",
        ),
    }
    Ok(())
}
