//! ROLE, WAIT and WAITAOF.

use std::time::Duration;

use bytes::BytesMut;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::script::{parse_wait, parse_wait_aof};
use commands::spec::{Flags, Group};
use node::services::link::primary;
use node::services::members::Topology;
use node::services::{AdminCall, AdminCommand, AdminFuture, Shared};
use resp::Writer;
use state_machine::backlog::StreamMark;
use storage::proto::store::LinkState;
use tokio::time::Instant;

use super::answer::{self, encode, now};
use super::copies::{POLL_INTERVAL, WrittenPositions, ask_all, is_left};
use super::replicas::Replicas;
use super::{ANY_TIME, row};

/// How long ROLE and INFO wait for this node to catch up.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(1);

/// ROLE, WAIT and WAITAOF.
pub static COMMANDS: &[AdminCommand] = &[
    row("role", 1, |call| with_current_offset(call, role))
        .flags(ANY_TIME.with(Flags::NOSCRIPT))
        .fast(),
    AdminCommand::new("wait", 3, Group::Generic, |call| Box::pin(wait(call)))
        .waits_on_purpose()
        .flags(Flags::BLOCKING),
    AdminCommand::new("waitaof", 4, Group::Generic, |call| {
        Box::pin(wait_aof(call))
    })
    .waits_on_purpose()
    .flags(Flags::BLOCKING),
];

/// Replies once the offset for Redis replicas covers all acknowledged writes: a move back to Redis relies on it.
fn with_current_offset(
    call: AdminCall,
    write: fn(&AdminCall, &mut Args<'_>, &mut Writer<'_>) -> CommandResult,
) -> AdminFuture {
    Box::pin(async move {
        await_current_offset(&call.shared).await;
        now(call, write).await
    })
}

/// The wait of [`with_current_offset`].
pub(super) async fn await_current_offset(shared: &Shared) {
    if shared.regions.root().backlog().facts().is_some() {
        // Reply even without a leader: the operator needs it most then.
        let _ = tokio::time::timeout(CATCH_UP_LIMIT, shared.regions.root().barrier()).await;
    }
}

/// ROLE: this node serves every client as a master would, unless it copies a Redis server or its clients look for the one master.
fn role(call: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let shared = &call.shared;
    let stream = shared.regions.root().backlog().facts();
    if let Some(primary) = primary(shared) {
        let offset = primary
            .position
            .as_ref()
            .map_or(-1, |position| position.offset as i64);
        replica_role(&primary.host, primary.port, primary.state(), offset, out);
    } else if shared.says_replica() {
        let members = Topology::of(shared).seen_by(call.is_tls);
        let (host, port) = members
            .leader()
            .map_or(("", 0), |leader| (leader.host.as_str(), leader.port));
        let state = members.leader.map_or(LinkState::Down, |_| LinkState::Up);
        replica_role(
            host,
            port.into(),
            state,
            members.own().map_or(0, |own| own.offset as i64),
            out,
        );
    } else if let Some(stream) = stream.filter(|stream| !stream.replicas.is_empty()) {
        let replicas = stream.replicas.into_iter();
        let replicas = replicas.map(|it| {
            (
                it.host,
                it.port,
                it.acknowledged.map_or(0, |(offset, _)| offset),
            )
        });
        master_role(stream.kept.end, replicas, out);
    } else {
        let status = shared.regions.root().status();
        let members = Replicas::listed(shared, &status).online.into_iter();
        master_role(
            status.commit_index.get(),
            members.map(|it| (it.host, it.port, it.matched.get())),
            out,
        );
    }
    Ok(())
}

fn master_role(
    offset: u64,
    replicas: impl ExactSizeIterator<Item = (String, u16, u64)>,
    out: &mut Writer<'_>,
) {
    out.array(3);
    out.bulk(b"master");
    out.integer(offset as i64);
    out.array(replicas.len());
    for (host, port, offset) in replicas {
        out.array(3);
        out.bulk(host.as_bytes());
        out.bulk_integer(port.into());
        out.bulk_integer(offset as i64);
    }
}

fn replica_role(host: &str, port: u32, state: LinkState, offset: i64, out: &mut Writer<'_>) {
    out.array(5);
    out.bulk(b"slave");
    out.bulk(host.as_bytes());
    out.integer(port.into());
    out.bulk(match state {
        LinkState::Down => b"connect",
        LinkState::Copying => b"sync",
        LinkState::Up => b"connected",
    });
    out.integer(offset);
}

/// WAIT numreplicas timeout: how many voters besides the leader hold this connection's writes; durably, with `appendfsync always`.
///
/// Acknowledged writes have been applied here or at the leader. The leader counts the voters that have the log up to its applied index,
/// which includes these writes. Another node returns what an acknowledgement itself proves: a majority. If the voters are too few, the
/// Redis replicas that follow this node count too. For a sharded cluster, see [`super::copies`].
async fn wait(call: AdminCall) -> CommandResult<BytesMut> {
    let (wanted, timeout) = parse_wait(&call.slices())?;
    let written = WrittenPositions::applied(&call.shared);
    let deadline = timeout.map(|timeout| Instant::now() + timeout);
    let (mut mark, mut current) = (None, None);
    let held = loop {
        let mut held = written.holding(&call.shared, &[]);
        if (held as i64) < wanted && call.shared.regions.is_sharded() {
            if current.is_none() {
                current = WrittenPositions::acknowledged(&call.shared, deadline).await;
            }
            if let Some(current) = &current {
                held = current.holding(&call.shared, &ask_all(&call.shared, deadline).await);
            }
        }
        if (held as i64) < wanted {
            let replicas = acknowledging(&call.shared, &mut mark, deadline).await;
            held += replicas.unwrap_or(0);
        }
        if held as i64 >= wanted || !is_left(deadline) {
            break held;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    answer::integer(&call, held)
}

/// WAITAOF numlocal numreplicas timeout: whether this connection's writes are on the leader's disk, and on how many other voters'.
///
/// Every node answers for its leader, because it serves clients in the leader's place. The leader uses the voters' reports, another node
/// the leader's report of a majority. In the weaker fsync modes, all nodes sync their logs when a client waits here.
async fn wait_aof(call: AdminCall) -> CommandResult<BytesMut> {
    let (local, wanted, timeout) = parse_wait_aof(&call.slices())?;
    let deadline = timeout.map(|timeout| Instant::now() + timeout);
    let shared = &call.shared;
    let mut found = (0, 0);
    let has_no_log =
        || shared.store.config.load().memory_only || shared.regions.root().memory_only().is_on;
    if has_no_log() && local > 0 {
        return Err(CommandError::reply(
            "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.",
        ));
    }
    // As in Redis, a client may wait for replicas that will never have its writes on disk.
    while has_no_log() && wanted > 0 && is_left(deadline) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let written = match (local, wanted) {
        _ if has_no_log() => None,
        (0, 0) => Some(WrittenPositions::applied(shared)),
        _ => WrittenPositions::acknowledged(shared, deadline).await,
    };
    if let Some(written) = written {
        found = written.synced(shared, &[]);
        let is_enough = |found: (u64, u64)| found.0 >= local && found.1 as i64 >= wanted;
        while !is_enough(found) && is_left(deadline) {
            written.want_synced(shared, deadline).await;
            tokio::time::sleep(POLL_INTERVAL).await;
            found = written.synced(shared, &ask_all(shared, deadline).await);
        }
    }
    encode(&call, |out| {
        out.array(2);
        out.integer(found.0 as i64);
        out.integer(found.1 as i64);
    })
}

/// How many Redis replicas have executed the stream up to `mark`. The first call sets `mark` after all acknowledged writes. `None` without
/// a stream or a leader.
async fn acknowledging(
    shared: &Shared,
    mark: &mut Option<StreamMark>,
    deadline: Option<Instant>,
) -> Option<u64> {
    let backlog = shared.regions.root().backlog();
    let count = |mark: &Option<StreamMark>| backlog.count_acknowledgements(mark.as_ref()?);
    if count(mark).is_none() && backlog.facts().is_some() {
        WrittenPositions::acknowledged(shared, deadline).await?;
        *mark = backlog.ask_for_acknowledgements();
    }
    count(mark)
}
