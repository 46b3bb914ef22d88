//! REPLICAOF: the leader acts as a replica of a Redis server, the *source*. Its *link* puts everything it receives into the Raft log.
//!
//! The source's address and the executed offset are replicated state (`state_machine::admin::primary`). So the link keeps no state of its own.
//! After a broken connection, a restart or an election, the leader reads the position and asks the primary for the rest.
//! A write that cannot be executed here stops the link. The stop is replicated too.
//!
//! A sharded cluster copies a Redis Cluster. Then the leader of each Region has such a link to one master.
//!
//! | module | what it does |
//! |---|---|
//! | `login` | connects and logs in; RAFT.SOURCE CHECK uses it too |
//! | `entries` | proposes replication entries in order, and checks their replies |
//! | `copy` | loads the RDB file of a full sync into the staging databases |
//! | `stream` | follows the writes after the file |
//! | `precheck` | detects a failing command before it reaches the log |
//! | `json` | detects the primary's JSON module |
//! | `functions`, `indexes` | copy the source's function libraries and search indexes |
//! | `switch`, `fence`, `fences` | RAFT.SWITCH; how it stops the source's writers |
//! | `verify` | finds and copies what the source has not replicated, for RAFT.SWITCH |
//! | `users` | copies and compares the source's users, for RAFT.SWITCH |
//! | `back` | RAFT.SWITCH BACK |
//! | `origin` | notices that the source has been replaced |
//! | `source` | sends commands to one server, on a second connection |
//! | `cluster`, `nodes` | the nodes of a Redis Cluster; one reply to CLUSTER NODES |
//! | `locator` | tracks a master through failovers, and detects slot migrations |

mod back;
pub(crate) mod cluster;
mod copy;
pub(crate) mod entries;
mod fence;
mod fences;
mod functions;
pub(crate) mod indexes;
mod json;
mod locator;
pub(crate) mod login;
pub(crate) mod nodes;
pub(crate) mod origin;
mod precheck;
pub(crate) mod source;
mod stream;
pub(crate) mod switch;
pub(crate) mod users;
mod verify;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use node::region::Region;
use node::route::Target;
use node::services::{Shared, link};
use node::store::StopMode;
use os::beat;
use os::outbound::Outbound;
use raftstore::region_span;
use storage::ids::RegionId;
use storage::proto::shard::Master;
use storage::proto::store::{JsonModule, Primary, StreamPosition};

use entries::EntryProposer;
use locator::Locator;
use stream::KeepAlive;

/// The interval at which this node checks whether it should run a link.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The least time between the starts of two connections.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Each full sync costs the primary a fork. So while syncs fail or the stream is stuck, the retry interval doubles up to this.
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(64);

/// The replication id that is recorded if the primary has not sent one.
const UNKNOWN_STREAM: &str = "0000000000000000000000000000000000000000";

/// No server listens on this port. REPLICAOF with it makes a server read-only, and leaves its data alone.
pub(crate) const NO_PORT: u16 = 0;

/// The primary has sent something that TinyKV cannot execute. A new connection would fail at the same place.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Stuck(String);

impl Stuck {
    fn at(cause: impl Display) -> Self {
        Self(format!("{cause:#}").replace(char::is_control, " "))
    }
}

/// The capability for a TinyKV primary: this link reads Redis's newest formats, although it announces a version as Valkey does.
pub(crate) const READS_REDIS_8: &str = "tinykv-redis-8";

/// The `REPLCONF capa` value that names this cluster, so that a node can refuse a link from its own cluster. Redis ignores it.
pub(crate) fn own_capability(shared: &Shared) -> String {
    format!("tinykv-{}", hex::encode(shared.store.cluster_id))
}

/// This node's threads: a link for each Region that it leads, and one that rolls back an interrupted switch.
#[derive(Default)]
struct LinkThreads {
    links: BTreeMap<RegionId, Option<JoinHandle<()>>>,
    repair: Option<JoinHandle<()>>,
}

/// Runs the links of the Regions that this node leads, and rolls back an interrupted switch.
pub async fn keep_links(shared: &Arc<Shared>) -> ! {
    let (root, mut threads) = (shared.regions.root(), LinkThreads::default());
    loop {
        root.until_primary().await;
        let while_it_copies = async {
            while root.has_primary() {
                threads.check(shared);
                beat::next(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = while_it_copies => shared.link.forget(),
            never = link::ask_others(shared) => never,
        }
    }
}

impl LinkThreads {
    fn check(&mut self, shared: &Arc<Shared>) {
        let targets = shared.regions.targets();
        for region in targets.iter().filter_map(Target::replica) {
            shared.link.check(region);
            let Some(seen) = shared.link.seen(region.id()) else {
                continue;
            };
            if is_due(shared, region, &seen.primary) {
                let (thread, region) = (self.links.entry(region.id()), Arc::clone(region));
                keep_running(thread.or_default(), shared, move |it| follow(it, &region));
            }
            if seen.has_broken_switch() && leads(shared, region) {
                keep_running(&mut self.repair, shared, switch::repair);
            }
        }
    }
}

/// Starts `work` on a thread, unless `thread` still runs.
fn keep_running(
    thread: &mut Option<JoinHandle<()>>,
    shared: &Arc<Shared>,
    work: impl FnOnce(&Shared) + Send + 'static,
) {
    if thread.as_ref().is_some_and(|thread| !thread.is_finished()) {
        return;
    }
    let own = Arc::clone(shared);
    let builder = std::thread::Builder::new().name("replicaof".to_owned());
    match builder.spawn(move || work(&own)) {
        Ok(spawned) => *thread = Some(spawned),
        Err(error) => tracing::warn!("REPLICAOF: cannot start a thread for the link: {error}"),
    }
}

fn leads(shared: &Shared, region: &Region) -> bool {
    region.leads() && !region.has_ended() && *shared.store.stop.borrow() == StopMode::No
}

/// Whether this node should run the Region's link.
fn is_due(shared: &Shared, region: &Region, primary: &Primary) -> bool {
    leads(shared, region)
        && !primary.is_stopped()
        && !primary.is_switching_back()
        && (!primary.is_of_cluster() || master_of(shared, region, primary).is_some())
}

/// The master that a Region copies. The first sync waits until slots and leaders are balanced.
fn master_of(shared: &Shared, region: &Region, primary: &Primary) -> Option<Master> {
    let root = shared.regions.root().shard();
    let (map, has_begun) = (root.map(), primary.link != 0 || primary.position.is_some());
    let master = map.master_of(region.id()).cloned();
    master.filter(|_| map.copy() == primary.copy && (has_begun || map.is_balanced))
}

/// The primary as of this node's last applied entry, if this node should connect to it.
fn wanted(shared: &Shared, region: &Region) -> Option<Primary> {
    region.primary().filter(|it| is_due(shared, region, it))
}

/// Keeps reconnecting until the link is stopped, the source changes, or another node leads.
fn follow(shared: &Shared, region: &Region) {
    let _named = region_span(region.id()).entered();
    let Some(primary) = &wanted(shared, region) else {
        return;
    };
    let mut locator =
        master_of(shared, region, primary).map(|it| Locator::new(shared, &it, primary));
    let current = || wanted(shared, region).filter(|now| now.is_same_as(primary));
    let is_wanted = || current().is_some();
    let (mut interval, mut has_copy_failed) = (RETRY_INTERVAL, false);
    while let Some(known) = current() {
        let (started, mut entries) = (Instant::now(), EntryProposer::new(shared, region, &known));
        entries.follows_failed_copy = has_copy_failed;
        let Err(error) = match &mut locator {
            Some(locator) => locator.run_link(&mut entries, &is_wanted),
            None => run_link(&mut entries, &is_wanted),
        };
        has_copy_failed = error.is::<copy::CopyError>();
        interval = match has_copy_failed || error.is::<Stuck>() {
            true => (interval * 2).min(MAX_RETRY_INTERVAL),
            false => RETRY_INTERVAL,
        };
        let text = format!("{error:#}").replace(char::is_control, " ");
        match error.downcast() {
            Ok(Stuck(cause)) => entries.stop(cause),
            Err(_) if current().is_some_and(|now| now.error != text) => {
                let Primary { host, port, .. } = &entries.primary;
                tracing::warn!("REPLICAOF {host} {port}: {text}");
                entries.disconnect(text);
            }
            Err(_) => {}
        }
        while started.elapsed() < interval && is_wanted() {
            std::thread::sleep(POLL_INTERVAL);
            // A new REPLICAOF between two checks has cleared the error.
            if current().is_some_and(|now| now.error.is_empty()) {
                interval = RETRY_INTERVAL;
            }
        }
    }
}

/// Runs one connection until it fails.
fn run_link(
    entries: &mut EntryProposer<'_>,
    is_wanted: &(dyn Fn() -> bool + Sync),
) -> anyhow::Result<!> {
    let (shared, primary) = (entries.shared, entries.primary.clone());
    let (host, port) = (primary.host.as_str(), u16::try_from(primary.port)?);
    ensure!(
        port != NO_PORT,
        "port {NO_PORT} names no server, and only keeps the cluster read-only"
    );
    let timeout = Duration::from_secs(shared.store.config.snapshot().replication.timeout_seconds);
    let mut server = login::connect(shared, (host, port), timeout, is_wanted)?;
    let keep_alive = introduce(entries, &mut server)?;
    let modules = json::ask_modules(&mut server)?;
    let json_module = modules.iter().find_map(|it| JsonModule::of_info(it));
    let has_search = modules.iter().any(|it| it.starts_with("name=search,"));
    let ask_indexes = || match has_search {
        true => indexes::ask(
            &mut login::connect(shared, (host, port), timeout, is_wanted)?,
            &shared.store.config.snapshot(),
            primary.is_of_cluster(),
        ),
        false => Ok(Vec::new()),
    };
    let reached = entries.connect()?;
    let json_module = json::with_path_creation(&mut server, json_module, entries.level())?;
    let mut position = match ask_for_stream(&mut server, reached.clone())? {
        SyncStart::Resume(position) => position,
        SyncStart::Copy(position) => {
            tracing::info!("REPLICAOF {host} {port}: copying all data");
            copy::run(&mut server, entries, reached, position, ask_indexes)
                .context(copy::CopyError)?
        }
    };
    position.is_replaceable = false;
    position.json_module = json_module.or(position.json_module);
    tracing::info!(
        "REPLICAOF {host} {port}: following from offset {}",
        position.offset
    );
    stream::run(
        &mut server,
        entries,
        position,
        keep_alive,
        timeout,
        is_wanted,
    )
}

/// How the primary starts the replication.
enum SyncStart {
    /// A partial resync: the stream continues from this position.
    Resume(StreamPosition),
    /// A full sync: an RDB file as of this position. SYNC does not report the position.
    Copy(Option<StreamPosition>),
}

/// Requests everything after `known`, with PSYNC or else SYNC.
fn ask_for_stream(
    server: &mut Outbound<'_>,
    known: Option<StreamPosition>,
) -> anyhow::Result<SyncStart> {
    let reply = match &known {
        Some(known) => server.call(&["PSYNC", &known.id, &(known.offset + 1).to_string()])?,
        None => server.call(&["PSYNC", "?", "-1"])?,
    };
    let reply = match reply {
        Ok(reply) => reply,
        // Other errors, such as LOADING and NOMASTERLINK, are temporary.
        Err(error) if error.starts_with("ERR") || error.starts_with("NOPERM") => {
            tracing::warn!(
                "REPLICAOF: PSYNC is refused ({error}). With SYNC, each break of the link needs a full copy"
            );
            server.send(&["SYNC"])?;
            return Ok(SyncStart::Copy(None));
        }
        Err(error) => bail!("PSYNC is refused: {error}"),
    };
    Ok(match (&reply.split(' ').collect::<Vec<_>>()[..], known) {
        (["CONTINUE"], Some(known)) => SyncStart::Resume(known),
        (["CONTINUE", id], Some(known)) => SyncStart::Resume(StreamPosition {
            id: (*id).to_owned(),
            ..known
        }),
        (["FULLRESYNC", id, offset], _) => SyncStart::Copy(Some(StreamPosition {
            id: (*id).to_owned(),
            offset: offset.parse()?,
            ..StreamPosition::default()
        })),
        _ => bail!("PSYNC is answered with {reply:?}"),
    })
}

/// Announces this replica's capabilities. A primary may refuse any of them.
fn introduce(entries: &EntryProposer<'_>, server: &mut Outbound<'_>) -> anyhow::Result<KeepAlive> {
    let shared = entries.shared;
    let port = shared.store.config.snapshot().client_port().to_string();
    let keep_alive = match server.call(&["REPLCONF", "listening-port", &port])? {
        Ok(_) => KeepAlive::Acknowledgement,
        Err(_) => KeepAlive::EmptyLine,
    };
    // Only Valkey knows REPLCONF version. It sends expiring fields to replicas of version 9.0 or later. To a replica below 9.2 it sends no
    // forkless sync, which cannot be read here, but it breaks off the file at a path hash without giving a reason. So the next attempt
    // asks for the file of 9.2, and stops with the name of the key.
    let version = if entries.follows_failed_copy {
        "9.2.0"
    } else {
        "9.0.0"
    };
    let _refused_or_not = server.call(&["REPLCONF", "version", version])?;
    let own = own_capability(shared);
    let capabilities = [
        "REPLCONF",
        "capa",
        "eof",
        "capa",
        "psync2",
        "capa",
        &own,
        "capa",
        READS_REDIS_8,
    ];
    match server.call(&capabilities)? {
        Err(error) if error.contains("cannot copy itself") => bail!("REPLCONF is refused: {error}"),
        _ => Ok(keep_alive),
    }
}
