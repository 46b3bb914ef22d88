//! The link of REPLICAOF: the leader is a replica of a Redis server, and puts all that it receives into the log.
//!
//! Which server that is, and how far its stream is executed, is replicated state (`machine::primary`). So the link needs no memory of
//! its own: after a broken connection, a restart or an election, the leader reads the position and asks the primary for the rest.
//! What cannot be executed here stops the link, and that is replicated too.
//!
//! | module | what it does |
//! |---|---|
//! | `login` | connects and logs in; RAFT.SOURCE CHECK uses it too |
//! | `steps` | proposes in order, and looks at the replies |
//! | `copy` | the RDB file of a full sync, into the staging databases |
//! | `stream` | the writes behind it |
//! | `precheck` | finds out ahead of the log that a command fails |
//! | `switch`, `source` | RAFT.SWITCH; what it asks of the primary |

mod copy;
pub(crate) mod login;
mod precheck;
mod source;
mod steps;
mod stream;
pub(crate) mod switch;

use std::convert::Infallible;
use std::fmt::Display;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use storage::level::REDIS_8;
use storage::proto::store::{Primary, StreamPosition};

use crate::os::beat;
use crate::os::outbound::Outbound;
use crate::services::Shared;
use crate::store::Stop;
use steps::Steps;
use stream::Sign;

/// Between two looks whether this Store is to have the link.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// Between the starts of two connections.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Each copy costs the primary a fork. While copies fail or the stream is stuck, the interval doubles up to this.
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(64);

/// The id of a stream whose primary has not told one.
const UNKNOWN_STREAM: &str = "0000000000000000000000000000000000000000";

/// No server listens on this port. REPLICAOF with it makes a server read-only, and leaves its data alone.
const NO_PORT: u16 = 0;

/// The primary has sent something that cannot be taken. The next connection would end at the same place.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Stuck(String);

impl Stuck {
    fn at(cause: impl Display) -> Self {
        Self(format!("{cause:#}").replace(char::is_control, " "))
    }
}

/// Tells a primary of TinyKV that this link reads the newest formats of Redis, though it has named a version as Valkey does.
pub(crate) const READS_REDIS_8: &str = "tinykv-redis-8";

/// What the link adds to `REPLCONF capa`, so that a node can refuse its own cluster. Redis ignores it.
pub(crate) fn own_capability(shared: &Shared) -> String {
    format!(
        "tinykv-{:032x}",
        u128::from_be_bytes(shared.store.cluster_id)
    )
}

/// Has the link whenever this Store leads a Region with a primary, and takes back a switch that has broken off.
pub(crate) async fn keep_link(shared: &Arc<Shared>) -> Infallible {
    let (mut link, mut repair) = (None, None);
    loop {
        if shared.link.seen().is_none() {
            shared.regions.root().until_primary().await;
        }
        beat::next(LOOK_INTERVAL).await;
        shared.link.look(shared.regions.root());
        let Some(seen) = shared.link.seen().filter(|_| leads(shared)) else {
            continue;
        };
        if !seen.primary.is_stopped() {
            keep_running(&mut link, shared, follow);
        }
        if seen.has_broken_switch() {
            keep_running(&mut repair, shared, switch::repair);
        }
    }
}

/// Starts `work` on a thread, unless `thread` still runs.
fn keep_running(thread: &mut Option<JoinHandle<()>>, shared: &Arc<Shared>, work: fn(&Shared)) {
    if thread.as_ref().is_some_and(|thread| !thread.is_finished()) {
        return;
    }
    let own = Arc::clone(shared);
    let builder = std::thread::Builder::new().name("replicaof".to_owned());
    match builder.spawn(move || work(&own)) {
        Ok(spawned) => *thread = Some(spawned),
        Err(error) => tracing::warn!("REPLICAOF: no thread for the link: {error}"),
    }
}

fn leads(shared: &Shared) -> bool {
    shared.regions.root().leads() && *shared.store.stop.borrow() == Stop::No
}

/// The primary, as of the last entry that this Store has executed.
fn known(shared: &Shared) -> Option<Primary> {
    shared.regions.root().primary()
}

/// The primary, if this Store is to connect to it.
fn wanted(shared: &Shared) -> Option<Primary> {
    known(shared).filter(|primary| leads(shared) && !primary.is_stopped())
}

/// Connects again and again, until the link is stopped, another server is wanted or another Store leads.
fn follow(shared: &Shared) {
    let Some(primary) = &wanted(shared) else {
        return;
    };
    let (host, port) = (&primary.host, primary.port);
    let current = || wanted(shared).filter(|now| (&now.host, now.port) == (host, port));
    let is_wanted = || current().is_some();
    let mut interval = RETRY_INTERVAL;
    while is_wanted() {
        let (started, mut steps) = (Instant::now(), Steps::new(shared, primary));
        let Err(error) = run_link(shared, primary, &mut steps, &is_wanted);
        interval = match error.is::<copy::Failed>() || error.is::<Stuck>() {
            true => (interval * 2).min(MAX_RETRY_INTERVAL),
            false => RETRY_INTERVAL,
        };
        let text = format!("{error:#}").replace(char::is_control, " ");
        match error.downcast() {
            Ok(Stuck(cause)) => stop(shared, steps, cause),
            Err(_) if current().is_some_and(|now| now.error != text) => {
                tracing::warn!("REPLICAOF {host} {port}: {text}");
                steps.disconnect(text);
            }
            Err(_) => {}
        }
        while started.elapsed() < interval && is_wanted() {
            std::thread::sleep(LOOK_INTERVAL);
            // REPLICAOF was given anew between two looks, which clears the error.
            if current().is_some_and(|now| now.error.is_empty()) {
                interval = RETRY_INTERVAL;
            }
        }
    }
}

/// Stops the link for all members, as far as their level allows.
fn stop(shared: &Shared, steps: Steps<'_>, cause: String) {
    if steps.are_exact() {
        steps.stop(cause);
    } else if known(shared).is_some_and(|primary| primary.is_stopped()) {
        steps.disconnect(format!("{cause}, and later writes may be executed"));
    } else {
        // The record cannot say so yet. The position is still right, so every new connection ends at the same place.
        let error = format!(
            "{cause}. Remove the cause on the primary, then send REPLICAOF NO ONE and REPLICAOF again"
        );
        tracing::error!("REPLICAOF: {error}");
        steps.disconnect(error);
    }
}

/// One connection, until it fails.
fn run_link(
    shared: &Shared,
    primary: &Primary,
    steps: &mut Steps<'_>,
    is_wanted: &(dyn Fn() -> bool + Sync),
) -> anyhow::Result<Infallible> {
    let (host, port) = (primary.host.as_str(), u16::try_from(primary.port)?);
    ensure!(
        port != NO_PORT,
        "port {NO_PORT} names no server, and only keeps the cluster read-only"
    );
    let timeout = Duration::from_secs(shared.store.config.snapshot().replication.timeout_seconds);
    let mut server = login::connect(shared, (host, port), timeout, is_wanted)?;
    let sign = introduce(shared, &mut server)?;
    let position = match ask_for_stream(&mut server, steps.connect()?)? {
        Start::Resume(position) => position,
        Start::Copy(position) => {
            tracing::info!("REPLICAOF {host} {port}: copying all data");
            copy::run(shared, &mut server, steps, position).context(copy::Failed)?
        }
    };
    tracing::info!(
        "REPLICAOF {host} {port}: following from offset {}",
        position.offset
    );
    stream::run(&mut server, steps, position, sign, timeout)
}

/// What the primary sends first.
enum Start {
    /// The stream from here on.
    Resume(StreamPosition),
    /// A file, which stands for this position. SYNC does not tell it.
    Copy(Option<StreamPosition>),
}

/// Asks for all that lies behind `known`.
fn ask_for_stream(
    server: &mut Outbound<'_>,
    known: Option<StreamPosition>,
) -> anyhow::Result<Start> {
    let reply = match &known {
        Some(known) => server.call(&["PSYNC", &known.id, &(known.offset + 1).to_string()])?,
        None => server.call(&["PSYNC", "?", "-1"])?,
    };
    let reply = match reply {
        Ok(reply) => reply,
        // Other errors pass, such as LOADING and NOMASTERLINK.
        Err(error) if error.starts_with("ERR") || error.starts_with("NOPERM") => {
            tracing::warn!(
                "REPLICAOF: PSYNC is refused ({error}). With SYNC, each break of the link needs a full copy"
            );
            server.send(&["SYNC"])?;
            return Ok(Start::Copy(None));
        }
        Err(error) => bail!("PSYNC is refused: {error}"),
    };
    Ok(match (&reply.split(' ').collect::<Vec<_>>()[..], known) {
        (["CONTINUE"], Some(known)) => Start::Resume(known),
        (["CONTINUE", id], Some(known)) => Start::Resume(StreamPosition {
            id: (*id).to_owned(),
            ..known
        }),
        (["FULLRESYNC", id, offset], _) => Start::Copy(Some(StreamPosition {
            id: (*id).to_owned(),
            offset: offset.parse()?,
            db: 0,
        })),
        _ => bail!("PSYNC is answered with {reply:?}"),
    })
}

/// Tells what this replica can read. A primary may refuse any of it.
fn introduce(shared: &Shared, server: &mut Outbound<'_>) -> anyhow::Result<Sign> {
    let port = shared.store.config.snapshot().client_port().to_string();
    let sign = match server.call(&["REPLCONF", "listening-port", &port])? {
        Ok(_) => Sign::Acknowledgement,
        Err(_) => Sign::EmptyLine,
    };
    // Only Valkey knows of versions: it sends fields that expire to those from 9.0 on.
    let _refused_or_not = server.call(&["REPLCONF", "version", "9.0.0"])?;
    let own = own_capability(shared);
    let mut capabilities = vec!["REPLCONF", "capa", "eof", "capa", "psync2", "capa", &own];
    if shared.regions.root().level() >= REDIS_8 {
        capabilities.extend(["capa", READS_REDIS_8]);
    }
    match server.call(&capabilities)? {
        Err(error) if error.contains("cannot copy itself") => bail!("REPLCONF is refused: {error}"),
        _ => Ok(sign),
    }
}
