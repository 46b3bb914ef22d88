//! The link of REPLICAOF: the leader is a replica of a Redis server, and puts all that it receives into the log.
//!
//! Which server that is, and how far its stream is executed, is replicated state (`machine::primary`). So the link needs no memory of
//! its own: after a broken connection, a restart or an election, the leader reads the position and asks the primary for the rest.
//!
//! | module | what it does |
//! |---|---|
//! | `steps` | proposes in order, and looks at the replies |
//! | `copy` | the RDB file of a full sync, into the staging databases |
//! | `stream` | the writes behind it |

mod copy;
mod steps;
mod stream;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail};
use storage::proto::store::{Primary, StreamPosition};
use tokio::sync::oneshot;

use crate::dispatch::Shared;
use crate::dispatch::shared::Stop;
use crate::outbound::Outbound;
use steps::Steps;

/// Between two looks whether this Store is to have the link.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// Between the starts of two connections.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Each copy costs the primary a fork. While copies fail or the stream is stuck, the interval doubles up to this.
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(64);

/// What the link adds to `REPLCONF capa`, so that a node can refuse its own cluster. Redis ignores it.
pub(crate) fn own_capability(shared: &Shared) -> String {
    format!("tinykv-{:032x}", u128::from_be_bytes(shared.cluster_id))
}

/// Has the link whenever this Store leads a Region with a primary.
pub(crate) async fn keep_link(shared: &Arc<Shared>) -> Infallible {
    loop {
        tokio::time::sleep(LOOK_INTERVAL).await;
        let Some(primary) = wanted(shared) else {
            continue;
        };
        let (own, (ended, wait)) = (Arc::clone(shared), oneshot::channel());
        let thread = std::thread::Builder::new().name("replicaof".to_owned());
        let spawned = thread.spawn(move || {
            follow(&own, &primary);
            ended.send(())
        });
        if let Err(error) = spawned {
            tracing::warn!("REPLICAOF: no thread for the link: {error}");
        }
        let _ = wait.await;
    }
}

/// The primary, if this Store is to connect to it.
fn wanted(shared: &Shared) -> Option<Primary> {
    let is_wanted = shared.machine.has_primary()
        && shared.router.leader() == Some(shared.store)
        && *shared.stop.borrow() == Stop::No;
    is_wanted.then(|| shared.machine.dataset().read().primary().cloned())?
}

/// Connects again and again, until another server is wanted or another Store leads.
fn follow(shared: &Shared, primary: &Primary) {
    let (host, port) = (&primary.host, primary.port);
    let current = || wanted(shared).filter(|now| (&now.host, now.port) == (host, port));
    let is_wanted = || current().is_some();
    let mut interval = RETRY_INTERVAL;
    while is_wanted() {
        let (started, mut steps) = (Instant::now(), Steps::new(shared, primary));
        let Err(error) = run_link(shared, primary, &mut steps, &is_wanted);
        interval = match error.is::<copy::Failed>() || error.is::<stream::Stuck>() {
            true => (interval * 2).min(MAX_RETRY_INTERVAL),
            false => RETRY_INTERVAL,
        };
        let error = format!("{error:#}").replace(char::is_control, " ");
        if current().is_some_and(|now| now.error != error) {
            tracing::warn!("REPLICAOF {host} {port}: {error}");
            steps.disconnect(error);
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

/// One connection, until it fails.
fn run_link(
    shared: &Shared,
    primary: &Primary,
    steps: &mut Steps<'_>,
    is_wanted: &(dyn Fn() -> bool + Sync),
) -> anyhow::Result<Infallible> {
    let settings = shared.config.snapshot();
    let (host, port) = (primary.host.as_str(), u16::try_from(primary.port)?);
    let timeout = Duration::from_secs(settings.replication.timeout_seconds);
    let tls = settings.tls.replication.then_some(&*shared.tls);
    let mut server =
        Outbound::connect((host, port), tls, timeout, is_wanted).context("cannot connect")?;
    introduce(shared, &mut server)?;
    let known = steps.connect()?;
    let reply = match &known {
        Some(known) => server.call(&["PSYNC", &known.id, &(known.offset + 1).to_string()])?,
        None => server.call(&["PSYNC", "?", "-1"])?,
    };
    let reply = reply.map_err(|error| anyhow!("PSYNC is refused: {error}"))?;
    let position = match (&reply.split(' ').collect::<Vec<_>>()[..], known) {
        (["CONTINUE"], Some(known)) => known,
        (["CONTINUE", id], Some(known)) => StreamPosition {
            id: (*id).to_owned(),
            ..known
        },
        (["FULLRESYNC", id, offset], _) => {
            tracing::info!("REPLICAOF {host} {port}: copying all data");
            let position = StreamPosition {
                id: (*id).to_owned(),
                offset: offset.parse()?,
                db: 0,
            };
            copy::run(shared, &mut server, steps, position).context(copy::Failed)?
        }
        _ => bail!("PSYNC is answered with {reply:?}"),
    };
    tracing::info!(
        "REPLICAOF {host} {port}: following from offset {}",
        position.offset
    );
    stream::run(&mut server, steps, position, timeout)
}

/// Logs in, and tells what this replica can read.
fn introduce(shared: &Shared, server: &mut Outbound<'_>) -> anyhow::Result<()> {
    let settings = shared.config.snapshot();
    let login = match (
        settings.replication.user.as_str(),
        settings.replication.password.expose(),
    ) {
        (_, "") => server.call(&["PING"]),
        ("", password) => server.call(&["AUTH", password]),
        (user, password) => server.call(&["AUTH", user, password]),
    };
    match login.context("no answer (a port with TLS needs tls-replication yes)")? {
        Err(error) if error.starts_with("LOADING") => bail!(error),
        // Only the code: an error may repeat the arguments.
        Err(error) => bail!(
            "the login is refused with {}: check masteruser and masterauth on node {}",
            error.split(' ').next().unwrap_or_default(),
            shared.store
        ),
        Ok(_) => {}
    }
    // Only Valkey knows of versions: it sends fields that expire to those from 9.0 on.
    let port = settings.client_port().to_string();
    for [option, value] in [["listening-port", &port], ["version", "9.0.0"]] {
        let _refused_or_not = server.call(&["REPLCONF", option, value])?;
    }
    let own = own_capability(shared);
    let reply = server.call(&["REPLCONF", "capa", "eof", "capa", "psync2", "capa", &own])?;
    reply
        .map(drop)
        .map_err(|error| anyhow!("REPLCONF is refused: {error}"))
}
