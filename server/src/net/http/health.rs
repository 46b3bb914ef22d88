//! Health checks for load balancers and service managers at `metrics-port`: `/readyz` and `/leader`. 200 means yes and 503 means
//! no. A line of text gives the reason.

use std::sync::atomic::Ordering;
use std::time::Duration;

use base::process::version::BELOW_FLOOR;
use futures_util::future::join_all;
use node::region::Region;
use node::services::Shared;
use node::services::members::AbsentNodes;
use raftstore::{Member, Role};
use storage::ids::{FIRST_REGION, RegionId};
use tokio::time::timeout;

/// The timeout for a leader to confirm its majority, or for a follower to catch up. Callers often wait only a second.
const PROOF_LIMIT: Duration = Duration::from_millis(500);

/// The result of a probe: yes or no, with the reason.
pub(super) type ProbeResult = Result<String, String>;

/// Whether `path` is a probe's. `/healthz` needs no running node, so this module does not answer it.
pub(super) fn is_probe(path: &str) -> bool {
    ["/healthz", "/readyz", "/leader"].contains(&path)
}

/// Answers the probe at `path`. Returns `None` for any other path.
pub(super) async fn answer(shared: &Shared, path: &[u8]) -> Option<ProbeResult> {
    match path {
        b"/readyz" => Some(ready(shared).await),
        b"/leader" => Some(leads(shared.regions.root()).await),
        _ => None,
    }
}

/// Whether this node can serve commands now, and would count for the majority if another node stopped.
async fn ready(shared: &Shared) -> ProbeResult {
    if !shared.accepts_clients.load(Ordering::Relaxed) {
        return Err("clients are not served: this node is starting or stopping".to_owned());
    }
    if shared.store.is_drained.load(Ordering::Relaxed) {
        return Err("this node is drained until its restart".to_owned());
    }
    if let Some(progress) = shared.imports.progress() {
        return Err(progress);
    }
    if shared.regions.was_removed() {
        return Err("this node was removed from the cluster".to_owned());
    }
    if let hang_ms @ 1.. = shared.regions.disk_hang_ms() {
        return Err(format!(
            "the disk has not completed a request for {hang_ms} ms"
        ));
    }
    let how = ready_in_all(shared).await?;
    if shared.regions.is_below_floor() {
        return Err(BELOW_FLOOR.join(" "));
    }
    match shared.regions.has_built_first_indexes() {
        true => Ok(how),
        false => Err(format!(
            "search indexes are being built: {} % done",
            shared.regions.index_status().percent
        )),
    }
}

/// Checks this node's readiness in all Regions in which it votes.
async fn ready_in_all(shared: &Shared) -> ProbeResult {
    let root = shared.regions.root();
    let (shard, owners) = (root.shard(), shared.regions.owners());
    let votes = |id: &RegionId| {
        let placement = shard.map().placement(*id);
        placement.is_none_or(|it| it.taken().any(|store| store == shared.store.id))
    };
    let others = shard.map().regions.iter().map(|it| RegionId(it.id));
    // A Region without slots is being created or ended, on all nodes at once. That must not take them all out of service.
    let others: Vec<_> = others
        .filter(|id| votes(id) && !owners.slots_of(*id).is_empty())
        .collect();
    let of_others = join_all(
        others
            .into_iter()
            .map(async |id| (id, ready_in_other(shared, id).await)),
    );
    let (of_root, mut answers) = tokio::join!(ready_in(shared, root), of_others);
    answers.insert(0, (FIRST_REGION, of_root.clone()));
    // No node can serve a Region that has lost its majority. The other Regions still need this one.
    let absent = AbsentNodes::of(shared);
    let is_stopped = |id| shared.regions.target(id).is_some_and(|it| absent.stop(&it));
    answers
        .into_iter()
        .filter(|(id, answer)| answer.is_ok() || !is_stopped(*id))
        .map(|(_, answer)| answer)
        .min_by_key(Result::is_ok)
        .unwrap_or(of_root)
}

async fn ready_in_other(shared: &Shared, id: RegionId) -> ProbeResult {
    let region = shared
        .regions
        .get(id)
        .ok_or(format!("this node does not have Region {id} yet"))?;
    // Leaders are handed over to spread them. That takes milliseconds, and would fail the probes of all nodes at once.
    let _ = timeout(
        PROOF_LIMIT / 2,
        region.subscribe_leader().wait_for(Option::is_some),
    )
    .await;
    ready_in(shared, &region)
        .await
        .map(|how| format!("Region {id}: {how}"))
        .map_err(|why| format!("Region {id}: {why}"))
}

/// Checks this node's readiness in one Region.
async fn ready_in(shared: &Shared, region: &Region) -> ProbeResult {
    let Some(leader) = region.leader() else {
        return Err(
            "there is no leader: no majority of the nodes is reachable, or an election is under way"
                .to_owned(),
        );
    };
    if leader == shared.store.id {
        return leads(region).await;
    }
    // With placed Regions, the snapshot may belong to a Region in which this node does not vote yet.
    if let Some(progress) = shared.store.transport().and_then(|links| links.receiving())
        && !shared.regions.is_placed()
    {
        return Err(format!("this node is receiving a snapshot: {progress}"));
    }
    // A rolling upgrade must not count on a member that cannot vote.
    let members = region.status().members;
    if !members.get(shared.store.id).is_some_and(Member::has_joined) {
        return Err("this node is joining, and does not vote yet".to_owned());
    }
    let links = shared.store.transport().map(|transport| transport.links());
    let mut links = links.into_iter().flatten();
    if !links.any(|link| link.store == leader && link.connected) {
        return Err(format!(
            "node {leader} leads and cannot be reached from here"
        ));
    }
    if has_all_writes(region).await {
        Ok(format!("node {leader} leads"))
    } else {
        Err(format!(
            "node {leader} leads, and this node has not caught up with it"
        ))
    }
}

/// Whether a majority confirms the leader, and this node executes all that is committed, in time.
async fn has_all_writes(region: &Region) -> bool {
    matches!(timeout(PROOF_LIMIT, region.barrier()).await, Ok(Ok(())))
}

/// Whether this node leads, and a majority follows it.
async fn leads(region: &Region) -> ProbeResult {
    let status = region.status();
    if status.role != Role::Leader {
        return Err(match status.leader {
            Some(leader) => format!("node {leader} leads"),
            None => "there is no leader".to_owned(),
        });
    }
    if region.has_lease() || has_all_writes(region).await {
        Ok("this node leads".to_owned())
    } else {
        Err("this node was the leader, but cannot reach a majority of the nodes".to_owned())
    }
}
