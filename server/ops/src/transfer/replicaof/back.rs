//! RAFT.SWITCH BACK: a replica of this cluster takes over, with all acknowledged writes or not at all.
//!
//! The node that gets the command does the work. The replica may get its stream from any member.
//!
//! 1. It checks the replica, and waits until that is close behind.
//! 2. It begins a handover in the log, which makes the cluster read-only.
//! 3. It waits until the replica's node has executed that entry, and until the replica has reached the end of that node's stream.
//! 4. It records this position in the log.
//! 5. It promotes the replica, and ends the handover. The cluster stays read-only.
//!
//! Until step 4, any leader may make the cluster writable again. After it, only the node itself may, because no other node knows whether
//! the promotion is on its way. So the two sides never accept writes at the same time.
//!
//! | failure | what happens |
//! |---|---|
//! | the client leaves, a check fails, or the replica refuses | this node makes the cluster writable |
//! | the leader fails | the switch goes on if there is time |
//! | this node fails, or loses the majority | the leader undoes the switch, or completes it after step 4 ([`repair`]) |
//! | the replica does not answer in step 5 | the reply is UNCERTAIN. The leader completes the switch when the replica is back with all writes |

use std::time::Instant;

use anyhow::{Context, anyhow, bail, ensure};
use node::health::report::{self, Reports, Topic};
use node::services::Shared;
use storage::proto::command::PrimaryAction;
use storage::proto::shard::Address;
use storage::proto::stats::Report;
use storage::proto::store::{Handover, Primary, StreamPosition};
use tokio::time::sleep;

use super::locator::address_of;
use super::source::{PrimaryConnection, Refused, field};
use super::switch::{
    ANOTHER, GRACE, HandoverLog, LOG_WAIT, NOT_WANTED, POLL_INTERVAL, SwitchOptions, Uncertain,
    in_time,
};
use super::verify::indexes;
use crate::cluster::identity;

const ALLOW: &str = "Give masteruser +info +replicaof there";

pub(super) async fn switch(
    shared: &Shared,
    address: &Address,
    options: &SwitchOptions,
    is_wanted: &dyn Fn() -> bool,
) -> anyhow::Result<()> {
    in_time(options.timeout, shared.regions.catch_up()).await?;
    check_cluster(shared)?;
    let mut replica = Replica::at(shared, address.clone());
    replica.until_complete(options, is_wanted).await?;
    let primary = Primary {
        host: address.host.clone(),
        port: address.port,
        ..Primary::default()
    };
    let log = HandoverLog {
        shared,
        primary: &primary,
        handover: Handover {
            id: identity::random_u64()?,
            limit_ms: (options.timeout + GRACE).as_millis() as u64,
            is_back: true,
            ..Handover::default()
        },
    };
    let release = async {
        ensure!(log.propose(PrimaryAction::BeginHandover).await?, ANOTHER);
        let position = replica.until_complete(options, is_wanted).await?;
        let is_recorded = log.propose_with(PrimaryAction::BeginHandover, Some(position));
        ensure!(
            is_recorded.await?,
            "the switch took too long, or REPLICAOF has ended it"
        );
        Ok(())
    };
    if let Err(error) = release.await {
        return Err(undo(log, error).await);
    }
    match replica.promote() {
        Ok(()) => {}
        Err(error) if error.is::<Refused>() => return Err(undo(log, error).await),
        Err(error) => bail!(uncertain(&error)),
    }
    // The replica has taken over in any case. If this entry is lost, the leader repeats it.
    let _ = log.propose(PrimaryAction::ForgetHandover).await;
    let name = &replica.server.name;
    tracing::info!("RAFT.SWITCH BACK: {name} has taken over, and this cluster is read-only");
    Ok(())
}

fn check_cluster(shared: &Shared) -> anyhow::Result<()> {
    ensure!(
        !shared.regions.is_sharded(),
        "a sharded cluster has no replicas. Send RAFT.SHARD OFF, and let the server replicate first"
    );
    match shared.regions.root().primary() {
        Some(primary) if primary.handover.is_some() => bail!(ANOTHER),
        Some(_) => bail!(
            "this cluster is already read-only, after REPLICAOF or an earlier switch. ROLE on the other server shows whether that accepts writes"
        ),
        None => Ok(()),
    }
}

/// Makes the cluster writable again after `error`, which came before any promotion. Returns the error for the client.
async fn undo(log: HandoverLog<'_>, error: anyhow::Error) -> anyhow::Error {
    let regions = &log.shared.regions;
    let is_undone = async {
        if !log.propose(PrimaryAction::FinishHandover).await? {
            // The handover has never begun, or the leader has taken it over.
            in_time(LOG_WAIT, regions.catch_up()).await?;
            return Ok(!regions.root().has_primary());
        }
        anyhow::Ok(true)
    };
    match is_undone.await {
        Ok(true) => error,
        _ => anyhow!(uncertain(&error)),
    }
}

fn uncertain(error: &anyhow::Error) -> Uncertain {
    Uncertain(format!(
        "{error:#}. The leader completes or undoes the switch, and then exactly one side accepts writes. Until then, see LATENCY DOCTOR"
    ))
}

/// Ends a handover that its node has left unfinished.
pub(super) async fn repair(
    shared: &Shared,
    primary: &Primary,
    handover: Handover,
) -> anyhow::Result<()> {
    let handover = Handover {
        is_given_up: true,
        ..handover
    };
    let log = HandoverLog {
        shared,
        primary,
        handover,
    };
    // From here on, the handover's own node can neither record a position nor undo the switch.
    ensure!(log.propose(PrimaryAction::GiveUpHandover).await?, ANOTHER);
    in_time(LOG_WAIT, shared.regions.catch_up()).await?;
    let record = shared.regions.root().primary();
    let record = record.filter(|it| it.handover == Some(handover));
    let Some(position) = record.context(ANOTHER)?.position else {
        ensure!(log.propose(PrimaryAction::FinishHandover).await?, ANOTHER);
        tracing::warn!(
            "RAFT.SWITCH BACK was interrupted, and has been undone: this cluster accepts writes"
        );
        return Ok(());
    };
    let mut replica = Replica::at(shared, address_of(primary));
    if !replica.was_promoted_at(&position)? {
        let now = replica.position()?;
        ensure!(
            now.id == position.id && now.offset >= position.offset,
            "the replica has lost writes"
        );
        replica.promote()?;
    }
    ensure!(log.propose(PrimaryAction::ForgetHandover).await?, ANOTHER);
    let name = &replica.server.name;
    tracing::warn!(
        "RAFT.SWITCH BACK was interrupted, and has been completed: {name} accepts writes"
    );
    Ok(())
}

/// The server that takes over. Calls to it block.
struct Replica<'a> {
    shared: &'a Shared,
    server: PrimaryConnection<'a>,
}

impl<'a> Replica<'a> {
    fn at(shared: &'a Shared, address: Address) -> Self {
        let server = PrimaryConnection::of_replica(shared, address);
        Self { shared, server }
    }

    /// Waits until the replica has all writes that were acknowledged before this call. Returns the position after them.
    async fn until_complete(
        &mut self,
        options: &SwitchOptions,
        is_wanted: &dyn Fn() -> bool,
    ) -> anyhow::Result<StreamPosition> {
        let (deadline, regions) = (Instant::now() + options.timeout, &self.shared.regions);
        let wait = async |late: String| {
            ensure!(is_wanted(), NOT_WANTED);
            ensure!(Instant::now() < deadline, late);
            sleep(POLL_INTERVAL).await;
            Ok(())
        };
        in_time(options.timeout, regions.catch_up()).await?;
        let index = regions.root().memory().apply_state().applied_index;
        let (id, name) = (self.position()?.id, self.server.name.clone());
        let offset = loop {
            let node = node_with_stream(self.shared, &id).await.with_context(|| {
                format!(
                    "{name} does not replicate from a reachable member of this cluster. Send it REPLICAOF with the address of one, and \
                     wait until it has master_link_status:up"
                )
            })?;
            if node.applied_index >= index {
                break node.stream_offset;
            }
            let node = node.store_id;
            wait(format!("{name} replicates from node {node}, which is behind. Let it replicate from the leader")).await?;
        };
        loop {
            let now = self.position()?;
            ensure!(
                now.id == id,
                "{name} has begun a full sync. Try again when it has master_link_status:up"
            );
            match offset.saturating_sub(now.offset) {
                0 => break,
                lag => wait(format!("{name} still lacks {lag} bytes. Check its link, or try again with a longer TIMEOUT")).await?,
            }
        }
        self.check_errors()?;
        if !options.skips_indexes {
            indexes::check_there(self.shared, &mut self.server).await?;
        }
        ensure!(is_wanted(), NOT_WANTED);
        Ok(StreamPosition {
            id,
            offset,
            ..StreamPosition::default()
        })
    }

    /// How far the server has executed its primary's stream.
    fn position(&mut self) -> anyhow::Result<StreamPosition> {
        let info = self.server.ask(&["INFO", "replication"], ALLOW)?;
        let offset = field(&info, "slave_repl_offset").and_then(|it| it.parse().ok());
        let Some((id, offset)) = field(&info, "master_replid").zip(offset) else {
            bail!(
                "{} is not a replica. Send it REPLICAOF with the address of a node of this cluster, which replaces its data",
                self.server.name
            );
        };
        Ok(StreamPosition {
            id: id.to_owned(),
            offset,
            ..StreamPosition::default()
        })
    }

    /// A replica skips a write that it cannot execute, and only counts it.
    fn check_errors(&mut self) -> anyhow::Result<()> {
        let info = self.server.ask(&["INFO", "stats"], ALLOW)?;
        match field(&info, "unexpected_error_replies") {
            Some("0") => Ok(()),
            Some(count) => bail!(
                "{} has failed to execute {count} replicated writes, which its log names. Remove the cause, and restart it without its \
                 data for a full sync",
                self.server.name
            ),
            None => bail!(
                "{} does not report whether it has executed all writes. Update it",
                self.server.name
            ),
        }
    }

    fn was_promoted_at(&mut self, position: &StreamPosition) -> anyhow::Result<bool> {
        let info = self.server.ask(&["INFO", "replication"], ALLOW)?;
        let next = field(&info, "second_repl_offset").and_then(|it| it.parse::<u64>().ok());
        Ok(field(&info, "role") == Some("master")
            && field(&info, "master_replid2") == Some(&position.id)
            && next > Some(position.offset))
    }

    fn promote(&mut self) -> anyhow::Result<()> {
        self.server
            .ask(&["REPLICAOF", "NO", "ONE"], ALLOW)
            .map(drop)
    }
}

/// The report of the member whose replication stream has this id.
async fn node_with_stream(shared: &Shared, id: &str) -> Option<Report> {
    let own = report::own(Topic::State, shared).await;
    if own.stream_id == id {
        return Some(own);
    }
    let reports = Reports::on(Topic::State, shared).await.answered;
    reports.into_iter().find(|it| it.stream_id == id)
}
