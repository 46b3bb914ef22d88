//! REPLCONF, SYNC and PSYNC: this node as the primary of a Redis server, or of a tool that reads the replication stream.
//!
//! The commands only note what is wanted. The connection then stops being a client's: it calls [`begin`], and sends the rest
//! (`net::replica`).

use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use base::session::Client;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::number::parse_i64;
use commands::spec::Flags;
use keyspace::rdb::Dialect;
use node::services::link::primary;
use node::services::members::is_linked;
use node::services::{AdminCall, AdminCommand, Shared};
use resp::Writer;
use state_machine::backlog::{BacklogReader, RedisReplica};
use storage::ids::FIRST_REGION;
use storage::proto::store::LinkState;

use super::answer::now;
use super::save::{WholeSave, on_thread, prepare, refuse_if_sharded};
use super::{ANY_TIME, row};
use crate::transfer::replicaof::{NO_PORT, READS_REDIS_8, origin, own_capability};

/// REPLCONF, SYNC and PSYNC.
pub static COMMANDS: &[AdminCommand] = &[
    row("replconf", -1, |call| now(call, replconf)).flags(
        ANY_TIME
            .with(Flags::ADMIN)
            .with(Flags::NOSCRIPT)
            .with(Flags::ALLOW_BUSY),
    ),
    row("sync", 1, |call| now(call, sync)).flags(SYNC),
    row("psync", -3, |call| now(call, sync)).flags(SYNC),
];

const SYNC: Flags = Flags::ADMIN
    .with(Flags::NOSCRIPT)
    .with(Flags::NO_ASYNC_LOADING)
    .with(Flags::NO_MULTI);

fn client(call: &AdminCall) -> CommandResult<Arc<Client>> {
    let client = call.shared.clients.get(call.client_id);
    client.ok_or(CommandError::reply("ERR the connection is closed"))
}

/// REPLCONF [option value ...]
fn replconf(call: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let client = client(call)?;
    let mut options = client.replica.lock();
    while !args.is_empty() {
        let option = args.bytes()?.to_ascii_lowercase();
        let value = args.bytes().map_err(|_| CommandError::SYNTAX)?;
        match (option.as_slice(), value) {
            (b"capa", _) if value == own_capability(&call.shared).as_bytes() => {
                return Err(CommandError::reply("ERR a cluster cannot copy itself"));
            }
            (b"capa", _) if value == READS_REDIS_8.as_bytes() => options.dialect = Dialect::Redis,
            (b"capa", _) | (b"rdb-filter-only", b"") => {}
            // Valkey sends its version, and so does TinyKV. Redis does not.
            (b"version", _) => options.dialect = Dialect::Valkey,
            (b"rdb-only", b"0" | b"1") => options.file_only = value == b"1",
            (b"rdb-filter-only", _) if value.eq_ignore_ascii_case(b"functions") => {
                options.functions_only = true
            }
            (b"rdb-filter-only", _) => {
                return Err(CommandError::quoting([
                    b"ERR Unsupported rdb-filter-only option: ",
                    value,
                ]));
            }
            (b"listening-port", _) => {
                let port = parse_i64(value).and_then(|port| port.try_into().ok());
                options.port = port.ok_or(CommandError::NOT_INTEGER)?;
            }
            (b"ip-address", _) => options.host = Some(value.escape_ascii().to_string()),
            _ => {
                return Err(CommandError::quoting([
                    b"ERR Unrecognized REPLCONF option: ",
                    &option,
                ]));
            }
        }
    }
    out.ok();
    Ok(())
}

/// SYNC, and PSYNC replicationid offset
fn sync(call: &AdminCall, args: &mut Args<'_>, _: &mut Writer<'_>) -> CommandResult {
    let resumes = match args.is_empty() {
        true => None,
        false => Some((args.bytes()?.to_vec(), args.int()?)),
    };
    args.finish()?;
    refuse_if_sharded(call.shared.regions.is_sharded())?;
    if primary(&call.shared).is_some_and(|primary| primary.state() != LinkState::Up) {
        return Err(CommandError::reply(
            "NOMASTERLINK Can't SYNC while not connected with my master",
        ));
    }
    let client = client(call)?;
    let mut options = client.replica.lock();
    if options.functions_only && !options.file_only {
        return Err(CommandError::reply("ERR Filtered replica must be rdb-only"));
    }
    options.resumes = resumes;
    client.is_replica.store(true, Ordering::Relaxed);
    Ok(())
}

/// Whether this node still receives all writes for its replicas. A cluster that a switch has made read-only has none to miss.
pub(super) fn is_current(shared: &Shared) -> bool {
    let is_fed = shared.link.seen(FIRST_REGION).is_none_or(|seen| {
        let link = seen.primary;
        link.state() == LinkState::Up || link.port == u32::from(NO_PORT) || link.is_switching_back()
    });
    // A node without a vote starts no election, so it remembers a leader that it has lost.
    let is_reached = |leader| leader == shared.store.id || is_linked(shared, leader);
    is_fed
        && !shared.regions.was_removed()
        && shared.regions.root().leader().is_some_and(is_reached)
}

/// What a replica gets, in this order.
pub struct SyncTransfer {
    /// The reply, up to the length of the file.
    pub head: String,
    /// Its copy of the data.
    pub file: Option<File>,
    /// The writes since.
    pub stream: Option<BacklogReader>,
}

/// Prepares the answer to SYNC or PSYNC, which may take as long as SAVE.
pub async fn begin(shared: &Arc<Shared>, client: &Client) -> CommandResult<SyncTransfer> {
    // Without a quorum this node gets no writes, and its replica must not report a healthy link.
    shared.regions.catch_up().await.map_err(|failure| {
        CommandError::reply(format!(
            "NOMASTERLINK Can't SYNC while this node is not connected with a majority of its cluster. Replicate from another node ({})",
            CommandError::from(failure)
        ))
    })?;
    let (options, backlog) = (
        client.replica.lock().clone(),
        shared.regions.root().backlog(),
    );
    let remote = client.address.remote.rsplit_once(':').unwrap_or_default().0;
    let host = options
        .host
        .unwrap_or_else(|| remote.trim_matches(['[', ']']).to_owned());
    let replica = RedisReplica::new(host, options.port, options.resumes.is_some());
    let metrics = &shared.store.stats.metrics;
    if let Some((id, next)) = options.resumes.as_ref().filter(|(id, _)| id != b"?") {
        let stream = backlog.resume(client.id, replica.clone(), id, next.wrapping_sub(1) as u64);
        if stream.is_some() {
            metrics.add("sync_partial_ok", 1);
            return Ok(SyncTransfer {
                head: "+CONTINUE\r\n".to_owned(),
                file: None,
                stream,
            });
        }
        metrics.add("sync_partial_err", 1);
    }
    metrics.add("sync_full", 1);
    let identity = shared.regions.root().status().identity;
    let new_id = origin::new_stream_id(identity)
        .map_err(|error| CommandError::reply(format!("ERR {error}")))?;
    let mut position = (new_id.clone(), 0);
    // Before the checkpoint, so that every entry is in the file or in the stream.
    let stream = (!options.file_only)
        .then(|| backlog.attach(client.id, replica, new_id, shared.store.config.snapshot()));
    let mut save = prepare(shared).await?;
    save.facts.with_keys = !options.functions_only;
    save.dialect = options.dialect;
    if let Some(stream) = &stream {
        // The stream deletes expired keys, or prolongs them.
        save.facts.expiry_ms = 0;
        let skipped = stream.skip_to(save.dataset.checkpoint_index());
        position = skipped.ok_or(CommandError::reply(
            "LOADING the stream was interrupted: try again",
        ))?;
    }
    let (file, len) = write_file(shared, save, client.id).await?;
    let head = match (options.resumes, position) {
        (Some(_), (id, offset)) => format!("+FULLRESYNC {id} {offset}\r\n${len}\r\n"),
        (None, _) => format!("${len}\r\n"),
    };
    Ok(SyncTransfer {
        head,
        file: Some(file),
        stream,
    })
}

async fn write_file(shared: &Shared, save: WholeSave, client: u64) -> CommandResult<(File, u64)> {
    let name = format!("temp-sync-{client}.rdb");
    let path = shared.store.config.load().dir.join(name);
    let written = on_thread(move || write_unlinked(&save, &path)).await?;
    written.map_err(|error| CommandError::reply(format!("ERR cannot write the file: {error}")))
}

/// Writes the file and unlinks it, so that it is gone when the connection is. Also returns its length in bytes.
fn write_unlinked(write: &WholeSave, path: &Path) -> anyhow::Result<(File, u64)> {
    let opened = write
        .write(path)
        .map_err(anyhow::Error::from)
        .and_then(|_| {
            let file = File::open(path)?;
            let len = file.metadata()?.len();
            Ok((file, len))
        });
    // It may never have been made.
    let _ = fs::remove_file(path);
    opened
}
