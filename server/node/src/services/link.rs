//! The state of REPLICAOF as this node saw it last. Findings read it without a Region's lock.
//!
//! It is only a copy of replicated state: a node that starts or catches up has it again after one check. Operators change that state
//! through [`propose_entry`].

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use parking_lot::Mutex;
use storage::ids::RegionId;
use storage::level::Level;
use storage::proto::command::{ReplicationEntry, Request};
use storage::proto::shard::Master;
use storage::proto::store::{LinkState, Primary, StreamPosition};

use super::Shared;
use crate::region::Region;
use crate::region::failure::Failure;

/// The time between two queries for the links of Regions that this node lacks, and the timeout of a query.
const ASK_INTERVAL: Duration = Duration::from_millis(200);
const ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// This node's copy of each Region's REPLICAOF state.
#[derive(Default)]
pub struct PrimaryLink {
    seen: Mutex<BTreeMap<RegionId, LinkSnapshot>>,
}

/// The state of one Region's link at the last check.
#[derive(Clone)]
pub struct LinkSnapshot {
    /// The replicated record.
    pub primary: Primary,
    /// When this node first saw the record's handover.
    handover_since: Instant,
}

impl LinkSnapshot {
    /// Whether a RAFT.SWITCH has passed its time limit without being finished or undone.
    pub fn has_broken_switch(&self) -> bool {
        let limit_ms = self.primary.handover.map(|handover| handover.limit_ms);
        limit_ms.is_some_and(|ms| self.handover_since.elapsed() >= Duration::from_millis(ms))
    }
}

impl PrimaryLink {
    /// The last seen state of a Region's link; `None` without REPLICAOF.
    pub fn seen(&self, region: RegionId) -> Option<LinkSnapshot> {
        self.seen.lock().get(&region).cloned()
    }

    /// Copies the record unless the Region's lock is taken.
    pub fn check(&self, region: &Region) {
        // While this shared lock is held, `link` cannot block.
        if let Some(_free) = region.try_memory(Duration::ZERO) {
            self.note(region.id(), region.link());
        }
    }

    /// Clears the state, because REPLICAOF has ended.
    pub fn forget(&self) {
        self.seen.lock().clear();
    }

    /// Saves a Region's record. Logs an error if the link has newly stopped.
    fn note(&self, region: RegionId, primary: Option<Primary>) {
        let mut seen = self.seen.lock();
        let (before, Some(primary)) = (seen.remove(&region), primary) else {
            return;
        };
        let stop = |of: &Primary| of.is_stopped().then(|| describe_stop(of));
        if let Some(text) = stop(&primary)
            && before.as_ref().and_then(|it| stop(&it.primary)).as_ref() != Some(&text)
        {
            tracing::error!("REPLICAOF {} {}: {text}", primary.host, primary.port);
        }
        let id = |of: &Primary| of.handover.map(|handover| handover.id);
        let same = before.filter(|before| id(&before.primary) == id(&primary));
        let now = LinkSnapshot {
            handover_since: same.map_or_else(Instant::now, |same| same.handover_since),
            primary,
        };
        seen.insert(region, now);
    }

    /// Marks a Region's link as down, because no node reports its state.
    fn doubt(&self, region: RegionId) {
        if let Some(seen) = self.seen.lock().get_mut(&region) {
            seen.primary.set_state(LinkState::Down);
        }
    }
}

/// Asks for the links of the Regions that this node lacks, for as long as it is polled.
pub async fn ask_others(shared: &Shared) -> ! {
    let ask =
        async |id: RegionId| match tokio::time::timeout(ASK_TIMEOUT, shared.regions.link_of(id))
            .await
        {
            Ok(Ok(primary)) => shared.link.note(id, primary),
            _ => shared.link.doubt(id),
        };
    loop {
        let root = shared.regions.root().shard();
        let copying = root.map().masters().iter().map(|it| RegionId(it.region));
        let is_lacked = |id: &RegionId| shared.regions.replica(*id).is_none();
        join_all(copying.filter(is_lacked).map(ask)).await;
        tokio::time::sleep(ASK_INTERVAL).await;
    }
}

/// The server that the cluster copies, as operators see it. The links to the masters of a Redis Cluster count as one link. It has the
/// address and state of the worst link, and the sums of their figures.
pub fn primary(shared: &Shared) -> Option<Primary> {
    let root = shared.regions.root().link()?;
    let links: Vec<_> = masters(shared).into_iter().map(|(_, link)| link).collect();
    let mut primary = together(&links).unwrap_or(root);
    if primary.is_stopped() {
        primary.set_state(LinkState::Down);
        primary.error = describe_stop(&primary);
    }
    Some(primary)
}

/// The masters of the Redis Cluster that is copied, and their links.
pub fn masters(shared: &Shared) -> Vec<(Master, Primary)> {
    let root = shared.regions.root().shard();
    let map = root.map();
    let with_link = |master: &Master| {
        let seen = shared.link.seen(RegionId(master.region));
        let link = seen.map(|it| it.primary).filter(|it| it.copy == map.copy());
        let mut link = link.unwrap_or_default();
        if let Some(first) = master.nodes.first().filter(|_| link.host.is_empty()) {
            (link.host, link.port) = (first.host.clone(), first.port);
            if !map.is_balanced {
                "waiting until the slots are distributed as in the source: see RAFT.SHARD STATUS"
                    .clone_into(&mut link.error);
            }
        }
        (master.clone(), link)
    };
    map.masters().iter().map(with_link).collect()
}

fn together(links: &[Primary]) -> Option<Primary> {
    let rank = |link: &&Primary| (!link.is_stopped(), link.error.is_empty(), link.state);
    let worst = links.iter().min_by_key(rank)?;
    let sum = |figure: fn(&Primary) -> u64| links.iter().map(figure).sum();
    Some(Primary {
        position: worst.position.clone().map(|position| StreamPosition {
            offset: sum(|it| it.position.as_ref().map_or(0, |it| it.offset)),
            ..position
        }),
        copied_bytes: sum(|it| it.copied_bytes),
        copy_bytes: sum(|it| it.copy_bytes),
        failed_commands: sum(|it| it.failed_commands),
        ..worst.clone()
    })
}

/// Why a link is stopped.
pub fn cause_of_stop(primary: &Primary) -> String {
    match primary.error.as_str() {
        // The logs of the first releases continue after a failed command, and record no error.
        "" => format!(
            "{} commands of the primary have failed here; the leader's log names them",
            primary.failed_commands
        ),
        error => error.to_owned(),
    }
}

/// What to do about a stopped link.
pub fn advice_on_stop(primary: &Primary) -> String {
    format!(
        "Remove the cause on the primary, then send REPLICAOF {} {} again for a new copy",
        primary.host, primary.port
    )
}

/// The source in the Root's record, for messages.
pub fn name_of(primary: &Primary) -> String {
    match primary.is_of_cluster() {
        true => "the Redis Cluster".to_owned(),
        false => format!("{} {}", primary.host, primary.port),
    }
}

/// How an operator lets the source take writes again after RAFT.SWITCH.
pub fn how_to_unfence(primary: &Primary) -> &'static str {
    match primary.is_of_cluster() {
        true => "set min-replicas-to-write back on each node of the source",
        false => "send REPLICAOF NO ONE to the primary",
    }
}

/// Why a link is stopped, and what to do: for INFO and the log.
pub fn describe_stop(primary: &Primary) -> String {
    let (cause, advice) = (cause_of_stop(primary), advice_on_stop(primary));
    format!("the link is stopped: {cause}. {advice}")
}

/// Logs a replication entry that needs `level`, from any node. Returns true if it changed the record.
pub async fn propose_entry(
    shared: &Shared,
    entry: ReplicationEntry,
    level: Level,
) -> Result<bool, Failure> {
    let request = Request {
        needs_level: level.0,
        primary: Some(Box::new(entry)),
        ..Request::default()
    };
    let response = shared.regions.log(request).await?;
    Ok(response.replies == ":1\r\n")
}
